//! The routes that write, commit and abort transactions, and claim transactional ids.

use axum::Extension;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_cluster::Work;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::auth::audit::NothingChanged;
use crate::error::ApiError;
use crate::produce::idempotency_headers::{IdempotencyHeaders, KeyHeader, read_key};
use crate::produce::submit::utf8;
use crate::produce::transaction::{ReadStep, committed, is_audited_abort, read_options};
use crate::records::read_error::UnknownFields;
use crate::request::{
    BodyMemory, Handling, IgnoredFields, Json, NoParameters, Query, StepPath, TransactionPath, TransactionalIdPath,
    parse_json_as, read_body, require_json,
};
use crate::response::json::JsonBody;
use crate::schemas::transactions::{
    BeginTransaction, CommitTransaction, ExecuteTransaction, StepWritten, TransactionAborted, TransactionBegun,
    TransactionCommitted, WriteStep,
};
use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(execute_transaction))
        .routes(routes!(begin_transaction))
        .routes(routes!(write_step))
        .routes(routes!(commit_transaction))
        .routes(routes!(abort_transaction))
        .routes(routes!(claim_transactional_id))
}

/// Execute a transaction
///
/// Atomically commits records for several topics, a group's offsets, and acknowledgements of queue records. After a 4xx
/// or 503 response the request has committed nothing, and the problem's `pointer` identifies the part at fault. After a
/// 504 the outcome is unknown. Using a `group` or a `queue` requires `read` on it and on its topics.
///
/// A request with an `Idempotency-Key` is safe to retry: the retry returns the original response, even if its
/// conditions no longer hold. A transaction that advances a group member's offsets needs no idempotency key, because a
/// duplicate is rejected with 409 `offset-changed`. If the member's offsets stay the same, a request with records needs
/// an idempotency key or an `expected_offset`.
#[utoipa::path(
    post, path = "/v1/transactions/execute", operation_id = "executeTransaction", tag = "transactions",
    params(KeyHeader), request_body(content = ExecuteTransaction, content_type = "application/json"),
    responses((status = 200, description = "The transaction is committed", body = TransactionCommitted))
)]
async fn execute_transaction(state: ApiState, _: Query<NoParameters>, request: Request) -> Result<Response, ApiError> {
    let key = read_key(request.headers())?;
    let split = |ExecuteTransaction { produce, group, queue, timeout_ms, transactional_id, epoch }| {
        (WriteStep { produce, group, queue }, BeginTransaction { timeout_ms, transactional_id, epoch })
    };
    let body = read_step(&state, request, key.is_some(), split).await?;

    let done = body.step.execute(state.gateway()?, body.rest, key.as_deref()).await?;
    let headers = IdempotencyHeaders::of_transaction(done.key_window_ms, done.is_replay).into_headers();
    Ok((headers, body.ignored, JsonBody(done.answer)).into_response())
}

/// Begin a long transaction
///
/// Opens a transaction that spans several requests. Only the user who opened it can write to it and commit it. Those
/// requests can go to any node. Keep it short, because readers of a partition wait at the first record of an open
/// transaction. The transaction is aborted if its coordinator changes.
#[utoipa::path(
    post, path = "/v1/transactions", operation_id = "beginTransaction", tag = "transactions",
    request_body(content = BeginTransaction, content_type = "application/json"),
    responses((status = 201, description = "The transaction is open", body = TransactionBegun))
)]
async fn begin_transaction(
    state: ApiState,
    _: Query<NoParameters>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    require_json(&headers)?;
    let (body, _memory) = read_body(&state, &headers, body).await?;
    let (begin, ignored) = parse_json_as(if body.is_empty() { b"{}" } else { &body }, Handling::of(&headers))?;

    let begun = state.gateway()?.begin_transaction(read_options(&begin)?).await?;
    let response = TransactionBegun { transaction_id: begun.id.to_string(), expires_at: begun.expires_at.millis() };
    Ok((StatusCode::CREATED, ignored, JsonBody(response)).into_response())
}

/// Write a step of a transaction
///
/// A step is one write request of an open transaction. The client numbers the steps from 0 and sends them in order. The
/// latest step can be retried unchanged; any other out-of-order number returns 409 `sequence-gap`.
///
/// If a step is rejected before it starts writing, the transaction stays open. Any later failure, such as an
/// `expected_offset` that does not match, aborts the transaction.
#[utoipa::path(
    put, path = "/v1/transactions/{transaction_id}/steps/{step}", operation_id = "writeTransactionStep",
    tag = "transactions", params(TransactionPath, StepPath),
    request_body(content = WriteStep, content_type = "application/json"),
    responses((status = 200, description = "The step is written", body = StepWritten))
)]
async fn write_step(
    state: ApiState,
    path: TransactionPath,
    StepPath { step: number }: StepPath,
    _: Query<NoParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let body = read_step(&state, request, true, |step| (step, ())).await?;
    let produced = body.step.write(state.gateway()?, path.transaction_id, number).await?;
    Ok((body.ignored, JsonBody(StepWritten { produced })).into_response())
}

/// Commit a transaction
///
/// The request can be retried for ten minutes. After a 504, retry it to learn the outcome. If the transaction was
/// aborted, the response is 409 `transaction-aborted` with the `reason`.
#[utoipa::path(
    post, path = "/v1/transactions/{transaction_id}/commit", operation_id = "commitTransaction", tag = "transactions",
    params(TransactionPath), request_body(content = CommitTransaction, content_type = "application/json"),
    responses((status = 200, description = "The transaction is committed", body = TransactionCommitted))
)]
async fn commit_transaction(
    state: ApiState,
    path: TransactionPath,
    _: Query<NoParameters>,
    body: Json<CommitTransaction>,
) -> Result<Response, ApiError> {
    let done = state.gateway()?.commit_transaction(path.transaction_id, body.value.steps).await?;
    Ok((body.ignored, JsonBody(committed(&done))).into_response())
}

/// Abort a transaction
///
/// The request is safe to retry. If the transaction has committed, the response is 409 `transaction-committed`.
/// Aborting another user's transaction requires `alter` on the cluster, and is audited.
#[utoipa::path(
    post, path = "/v1/transactions/{transaction_id}/abort", operation_id = "abortTransaction", tag = "transactions",
    params(TransactionPath),
    responses((status = 200, description = "The transaction is aborted", body = TransactionAborted))
)]
async fn abort_transaction(
    state: ApiState,
    path: TransactionPath,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let reason = gateway.abort_transaction(path.transaction_id).await?;

    let unaudited = (!is_audited_abort(gateway, reason)).then_some(Extension(NothingChanged));
    let transaction_id = path.transaction_id.to_string();
    let response = TransactionAborted { transaction_id, state: "aborted", reason: reason.as_str() };
    Ok((unaudited, JsonBody(response)).into_response())
}

/// A claimed transactional id. Pass both fields to `beginTransaction` or `executeTransaction`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"transactional_id": "billing-1", "epoch": 7}))]
struct TransactionalIdClaimed {
    /// The transactional id.
    transactional_id: String,
    /// The caller's epoch, which is higher than all earlier epochs of this transactional id.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    epoch: i64,
}

/// Claim a transactional id
///
/// Makes the caller the holder of a transactional id. Any open transaction with this id is aborted, and earlier holders
/// get 409 `producer-fenced`. A producer claims its id once, at startup.
#[utoipa::path(
    post, path = "/v1/transactional-ids/{transactional_id}", operation_id = "claimTransactionalId",
    tag = "transactions", params(TransactionalIdPath),
    responses((status = 200, description = "The caller holds the transactional id", body = TransactionalIdClaimed))
)]
async fn claim_transactional_id(
    state: ApiState,
    path: TransactionalIdPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<TransactionalIdClaimed>, ApiError> {
    let epoch = state.gateway()?.claim_transactional_id(&path.transactional_id).await?;
    Ok(JsonBody(TransactionalIdClaimed { transactional_id: path.transactional_id.to_string(), epoch }))
}

/// The parsed body of a request that writes to a transaction.
struct StepBody<R> {
    step: ReadStep,
    /// The request's fields other than the data to write, such as the transaction's options.
    rest: R,
    ignored: IgnoredFields,
    _memory: BodyMemory,
}

/// Parses a transaction request's body as a `B`. `split` separates the data to write from the other fields.
async fn read_step<B: DeserializeOwned + 'static, R: Send + 'static>(
    state: &ApiState,
    request: Request,
    is_repeatable: bool,
    split: fn(B) -> (WriteStep, R),
) -> Result<StepBody<R>, ApiError> {
    let (head, body) = request.into_parts();
    require_json(&head.headers)?;
    let (body, memory) = read_body(state, &head.headers, body).await?;

    let gateway = state.gateway()?.clone();
    let handling = Handling::of(&head.headers);
    let json_depth = state.limits().json_depth;
    let work = Work::Bytes(body.len());
    let read = move || {
        let (value, mut ignored) = parse_json_as(utf8(&body)?.as_bytes(), handling)?;
        // The parts have copies of their records, which `memory` counts from now on.
        drop(body);

        let (step, rest) = split(value);
        let mut unknown = UnknownFields::new(handling);
        let step = ReadStep::new(&gateway, step, is_repeatable, json_depth, &mut unknown)?;
        ignored.0.extend(unknown.into_ignored().0);
        Ok(StepBody { step, rest, ignored, _memory: memory })
    };
    state.gateway()?.compute(work, read).await?
}
