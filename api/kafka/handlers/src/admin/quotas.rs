//! Handles `DescribeClientQuotas` and `AlterClientQuotas`. Only users have quotas.

use std::collections::HashSet;
use std::num::NonZeroU64;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    alter_client_quotas_request, alter_client_quotas_response,
};
use serde_json::json;
use tidegate_cluster::{Gateway, Principal};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::Rate;

use super::items::{Status, distinct};

const USER: &str = "user";
const BYTES_IN: &str = "producer_byte_rate";
const BYTES_OUT: &str = "consumer_byte_rate";
/// The maximum quota value: the largest integer that JSON and a double represent exactly.
const RATE_MAX: f64 = 9_007_199_254_740_991.0;

// Kafka's codes for the match type of a filter component.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) async fn describe_client_quotas(
    context: &Context,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let entries = describe_quotas(&context.gateway, &request);
    let Status { code, message } = Status::of(&entries);
    DescribeClientQuotasResponse::default().with_error_code(code).with_error_message(message).with_entries(entries.ok())
}

fn describe_quotas(gateway: &Gateway, request: &DescribeClientQuotasRequest) -> Result<Vec<EntryData>, Status> {
    let accounts = gateway.describe_accounts()?;
    check_filter(&request.components)?;

    let entry = |(principal, rate): (&Principal, &Rate)| {
        let name = (*principal != Principal::ANY_USER).then(|| text(principal.short_name()));
        let is_selected = match request.components.as_slice() {
            [] => !request.strict,
            [only] => only.entity_type.as_str() == USER && (only.match_type == ANY || only._match == name),
            _ => false,
        };

        let limits = [(BYTES_IN, rate.bytes_in_per_second), (BYTES_OUT, rate.bytes_out_per_second)];
        let values: Vec<_> = limits
            .into_iter()
            .filter_map(|(key, limit)| Some(ValueData::default().with_key(key.into()).with_value(limit?.get() as f64)))
            .collect();
        let entity = EntityData::default().with_entity_type(USER.into()).with_entity_name(name);
        (is_selected && !values.is_empty()).then(|| EntryData::default().with_entity(vec![entity]).with_values(values))
    };
    Ok(accounts.quotas().filter_map(entry).collect())
}

fn check_filter(components: &[ComponentData]) -> Result<(), Status> {
    let mut seen = HashSet::new();
    for component in components {
        let entity_type = component.entity_type.as_str();
        if ![USER, "client-id", "ip"].contains(&entity_type) {
            return Err(Status::new(
                ResponseError::UnsupportedVersion,
                format!("unknown quota entity type '{entity_type}'"),
            ));
        }
        if !seen.insert(entity_type) {
            return Err(Status::invalid(format!("the quota filter names '{entity_type}' twice")));
        }
        if !matches!((component.match_type, &component._match), (EXACT, Some(_)) | (DEFAULT | ANY, None)) {
            return Err(Status::invalid(
                "in a quota filter, an exact match needs a name and other match types take none",
            ));
        }
    }
    Ok(())
}

pub(crate) async fn alter_client_quotas(
    context: &Context,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let entries = distinct(&request.entries, |entry| {
        Vec::from_iter(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))
    });

    let mut results = Vec::new();
    for (entry, admitted) in entries {
        let altered =
            if admitted.is_ok() { alter_quota(context, entry, request.validate_only).await } else { admitted };
        let Status { code, message } = Status::of(&altered);
        let entity = entry.entity.iter().map(|part| {
            alter_client_quotas_response::EntityData::default()
                .with_entity_type(part.entity_type.clone())
                .with_entity_name(part.entity_name.clone())
        });
        let result = alter_client_quotas_response::EntryData::default().with_entity(entity.collect());
        results.push(result.with_error_code(code).with_error_message(message));
    }
    AlterClientQuotasResponse::default().with_entries(results)
}

async fn alter_quota(
    context: &Context,
    entry: &alter_client_quotas_request::EntryData,
    is_dry_run: bool,
) -> Result<(), Status> {
    context.gateway.authorize_administrator()?;
    let principal = match entry.entity.as_slice() {
        [only] if only.entity_type.as_str() == USER => {
            let principal = only.entity_name.as_deref().map_or(Some(Principal::ANY_USER), Principal::user);
            principal.ok_or_else(|| Status::invalid("the user name is not valid"))?
        }
        _ => return Err(Status::invalid("only users have quotas; use the entity type 'user'")),
    };

    // Sync first, because the limits that the request omits are written back with their current values.
    context.gateway.sync_metadata().await?;
    let accounts = context.gateway.describe_accounts()?;
    let mut rate = accounts.quota(&principal).unwrap_or_default();
    for (operation, admitted) in distinct(&entry.ops, |operation| &operation.key) {
        admitted?;
        let limit = (!operation.remove).then(|| read_limit(operation.value)).transpose();
        match operation.key.as_str() {
            BYTES_IN => rate.bytes_in_per_second = limit?,
            BYTES_OUT => rate.bytes_out_per_second = limit?,
            _ if operation.remove => {}
            other => {
                return Err(Status::invalid(format!(
                    "the supported quotas are {BYTES_IN} and {BYTES_OUT}, not {other}"
                )));
            }
        }
    }
    if is_dry_run {
        return Ok(());
    }

    let path = principal.to_string();
    let set = |gateway: Gateway| async move { gateway.set_quota(principal, rate).await };
    Ok(context.audited("AlterClientQuotas", &path, json!({"rate": rate}), set).await?)
}

fn read_limit(value: f64) -> Result<NonZeroU64, Status> {
    let limit = value.to_string().parse().ok().filter(|_| value <= RATE_MAX);
    limit.ok_or_else(|| Status::invalid(format!("a quota must be an integer from 1 to {RATE_MAX}, not {value}")))
}
