//! Routes that list and describe transactions.

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::paging::{end_page, read_limit, wrong_page_token};
use tidegate_api::request::{NoParameters, Query, TransactionPath};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{AbortReason, TransactionDescription, TransactionState};
use tidegate_types::{Offset, Timestamp, TransactionId};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list_transactions)).routes(routes!(get_transaction))
}

/// A transaction's state and what it writes to. Once the transaction has completed, `partitions` and `groups` are
/// empty.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "transaction_id": "10c7f3a95e21b04d0007019aa4f05c3a", "state": "open", "begun_at": 1_763_709_600_000_i64,
    "expires_at": 1_763_709_630_000_i64, "age_ms": 120, "steps": 1,
    "partitions": [{"topic": "invoices", "partition": 1, "first_offset": 7}], "groups": ["billing"]
}))]
struct TransactionDetail {
    /// The transaction's id.
    transaction_id: String,
    /// `open`, `committed` or `aborted`; `committing` or `aborting` until all partitions know the decision.
    #[schema(value_type = String)]
    state: TransactionState,
    /// Why the transaction was aborted: `requested`, `timeout`, `fenced`, `step_failed`, `administrator`, `revoked` or
    /// `coordinator_changed`.
    #[schema(nullable = false, value_type = Option<String>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<AbortReason>,
    /// The transactional id under which the transaction runs.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    transactional_id: Option<String>,
    /// The user that started the transaction. Absent if authentication is disabled.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    caller: Option<String>,
    /// When the transaction started, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    begun_at: i64,
    /// When the transaction times out, in ms since 1970-01-01 UTC. Present while it is open.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<i64>,
    /// The time since the transaction started, in ms.
    #[schema(value_type = u64, maximum = 9_007_199_254_740_991_i64)]
    age_ms: u128,
    /// The number of steps (requests within the transaction) that have been written.
    steps: u32,
    /// The partitions that the transaction writes to. Topics that the caller may not describe are omitted.
    partitions: Vec<TransactionPartition>,
    /// The groups whose offsets the transaction commits. Groups that the caller may not describe are omitted.
    groups: Vec<String>,
}

/// A partition that a transaction writes.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "invoices", "partition": 1, "first_offset": 7}))]
struct TransactionPartition {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset of the transaction's first record, at which readers of committed records wait. Absent until that
    /// record is written.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    first_offset: Option<u64>,
}

impl From<TransactionDescription> for TransactionDetail {
    fn from(described: TransactionDescription) -> Self {
        let partitions = described.partitions.iter().map(|written| TransactionPartition {
            topic: written.partition.topic.to_string(),
            partition: written.partition.partition.get(),
            first_offset: written.first_offset.map(Offset::get),
        });
        Self {
            transaction_id: described.id.to_string(),
            state: described.state,
            reason: described.reason,
            transactional_id: described.transactional_id.map(|name| name.to_string()),
            caller: described.caller.map(|caller| caller.to_string()),
            begun_at: described.id.begun_at.millis(),
            expires_at: described.expires_at.map(Timestamp::millis),
            age_ms: described.age.as_millis(),
            steps: described.steps,
            partitions: partitions.collect(),
            groups: described.groups.iter().map(ToString::to_string).collect(),
        }
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ListTransactionsQuery {
    /// Only transactions that write this topic.
    #[param(nullable = false)]
    topic: Option<String>,
    /// Maximum number of transactions in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A page of transactions.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct TransactionPage {
    /// The transactions, the oldest first.
    items: Vec<TransactionDetail>,
    /// The `page_token` of the next page. Absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// List transactions
///
/// Returns the transactions that have not completed. A caller with `describe` on the cluster sees all of them. Other
/// callers see only their own, or none if their token has a scope.
#[utoipa::path(
    get, path = "/v1/transactions", operation_id = "listTransactions", tag = "transactions",
    params(ListTransactionsQuery),
    responses((status = 200, description = "A page of transactions", body = TransactionPage))
)]
async fn list_transactions(
    state: ApiState,
    Query(query): Query<ListTransactionsQuery>,
) -> Result<JsonBody<TransactionPage>, ApiError> {
    let limit = read_limit(query.limit)?;
    let after =
        query.page_token.map(|text| text.parse::<TransactionId>().map_err(|_| wrong_page_token())).transpose()?;

    let mut listed = state.gateway()?.list_transactions().await?;
    listed.retain(|described| Some(described.id) > after);
    if let Some(topic) = query.topic {
        listed.retain(|described| described.partitions.iter().any(|it| it.partition.topic.as_str() == topic));
    }

    let next_page_token = end_page(&mut listed, limit, |last| last.id.to_string());
    Ok(JsonBody(TransactionPage { items: listed.into_iter().map(Into::into).collect(), next_page_token }))
}

/// Describe a transaction
///
/// Describing another user's transaction requires `describe` on the cluster. A completed transaction can be described
/// for ten minutes; after that, the response is 404 `transaction-not-found`. A single-request transaction
/// (`executeTransaction`) is remembered only if it had an idempotency key.
#[utoipa::path(
    get, path = "/v1/transactions/{transaction_id}", operation_id = "getTransaction", tag = "transactions",
    params(TransactionPath), responses((status = 200, description = "The transaction", body = TransactionDetail))
)]
async fn get_transaction(
    state: ApiState,
    path: TransactionPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<TransactionDetail>, ApiError> {
    Ok(JsonBody(state.gateway()?.describe_transaction(path.transaction_id).await?.into()))
}
