//! Routes that export the accounts for a backup and import them during a restore.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, Query, Unaudited};
use tidegate_api::response::counted_body;
use tidegate_api::state::ApiState;
use tidegate_cluster::{Permit, Work};
use tidegate_model::security::{Accounts, ImportPart};
use tidegate_types::ErrorCode;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use uuid::Uuid;

/// Maximum size of the account data in one import request. It is limited because the whole request is written as one
/// entry of the metadata log.
const PART_BYTES_MAX: usize = 1 << 20;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(export_accounts)).routes(routes!(import_accounts))
}

/// A consistent snapshot of all accounts (users, keys, tokens, ACLs and quotas), for a backup.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"export_id": "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60", "entries": []}))]
struct AccountExport {
    /// A unique id for this export.
    export_id: Uuid,
    /// Users, keys, tokens, ACLs and quotas, as opaque strings. They contain password hashes, so store them encrypted.
    entries: Vec<String>,
}

/// A request to restore accounts from a backup. It carries all of an account export's `entries`, or a consecutive range
/// of them.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"export_id": "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60", "first": 0, "last": true, "entries": []}))]
struct AccountImport {
    /// The `export_id` of the account export that is being imported.
    export_id: Uuid,
    /// The position of this request's first account entry in the export's `entries`, counted from 0.
    first: u32,
    /// Whether this request carries the last entries of the account export.
    last: bool,
    /// The exported account entries (users, keys, tokens, ACLs and quotas) in their original order, at most 1 MiB.
    entries: Vec<String>,
}

/// Export the accounts
///
/// Returns all accounts for a backup. The cluster stores only hashes of passwords and other secrets, so the export
/// contains these hashes rather than the secrets.
#[utoipa::path(
    post, path = "/v1/security/export", operation_id = "exportAccounts", tag = "security",
    responses((status = 200, description = "The accounts", body = AccountExport))
)]
async fn export_accounts(state: ApiState, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let accounts = gateway.export_accounts().await?;
    let mut permit = gateway.response_memory().admit(0)?;

    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let respond = move || encode(&accounts, &mut permit).map(|body| counted_body::response(headers, body, permit));
    gateway.compute(Work::Heavy, respond).await?
}

fn encode(accounts: &Accounts, permit: &mut Permit) -> Result<Vec<u8>, ApiError> {
    let fault = |error| ApiError::fault(ErrorCode::Internal, error);
    let mut entries = Vec::new();
    for entry in accounts.export() {
        let text = serde_json::to_string(&entry).map_err(fault)?;
        permit.grow(text.len())?;
        entries.push(text);
    }
    serde_json::to_vec(&AccountExport { export_id: Uuid::new_v4(), entries }).map_err(fault)
}

/// Import accounts
///
/// Adds the entries of an export to the accounts. Send all entries in order, in one request or in several. The cluster
/// applies each entry only once, so a request is safe to retry. Once it has imported a complete export, the cluster
/// rejects any other export with 422 and the rule `imported-before`. If an imported user's name is already taken by a
/// different user, the response is 409 `cluster-change-refused`. The name `admin` is exempt from this check.
#[utoipa::path(
    post, path = "/v1/security/import", operation_id = "importAccounts", tag = "security",
    request_body(content = AccountImport, content_type = "application/json"),
    responses((status = 204, description = "The entries were imported"))
)]
async fn import_accounts(
    state: ApiState,
    _: Query<NoParameters>,
    Unaudited(body): Unaudited<AccountImport>,
) -> Result<StatusCode, ApiError> {
    let AccountImport { export_id, first, last, entries } = body.value;
    if entries.iter().map(String::len).sum::<usize>() > PART_BYTES_MAX {
        return Err(ApiError::invalid(
            "/entries",
            "too-long",
            format!(
                "cannot import the accounts: the entries exceed {PART_BYTES_MAX} bytes; split them over \
                 several requests"
            ),
        ));
    }

    let unreadable = |index| {
        ApiError::invalid(
            format!("/entries/{index}"),
            "invalid-entry",
            "cannot import this account entry: it is damaged or from a newer node",
        )
    };
    let entries =
        entries.iter().enumerate().map(|(index, text)| serde_json::from_str(text).map_err(|_| unreadable(index)));
    let part = ImportPart { export_id, first, is_last: last, entries: entries.collect::<Result<_, _>>()? };

    state.gateway()?.import_accounts(part).await?;
    Ok(StatusCode::NO_CONTENT)
}
