//! Handles `DescribeConfigs` and `ListConfigResources`.

use std::collections::{BTreeSet, HashSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use tidegate_cluster::Gateway;
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::topic_config::ConfigType;
use tokio::task::coop::consume_budget;

use super::entries::{Entry, Setting};
use super::target::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC, Target};
use crate::admin::items::{CONFIG_BYTES, Status, check_count};

pub(crate) async fn describe_configs(context: &Context, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    // Only groups need a limit, because any name is a valid group. Other resources must exist in the metadata.
    let counted = check_count(request.resources.iter().filter(|it| it.resource_type == GROUP).count(), "groups");

    let mut seen = HashSet::new();
    let mut memory = Vec::new();
    let mut results = Vec::new();
    for resource in &request.resources {
        if !seen.insert((resource.resource_type, &resource.resource_name)) {
            continue;
        }
        let configs = counted.clone().and_then(|()| {
            let configs = describe(&context.gateway, resource, &request)?;
            memory.push(context.gateway.response_memory().admit(configs.iter().map(response_bytes).sum())?);
            Ok(configs)
        });
        let Status { code, message } = Status::of(&configs);
        results.push(
            DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_error_code(code)
                .with_error_message(message)
                .with_configs(configs.unwrap_or_default()),
        );
        consume_budget().await;
    }
    DescribeConfigsResponse::default().with_results(results)
}

fn response_bytes(config: &DescribeConfigsResourceResult) -> usize {
    let values = config.synonyms.iter().map(|synonym| &synonym.value).chain([&config.value]);
    values.map(|value| CONFIG_BYTES + value.as_ref().map_or(0, |value| value.len())).sum()
}

fn describe(
    gateway: &Gateway,
    resource: &DescribeConfigsResource,
    request: &DescribeConfigsRequest,
) -> Result<Vec<DescribeConfigsResourceResult>, Status> {
    let target = Target::to_describe(gateway, resource.resource_type, &resource.resource_name)?;
    let names = resource.configuration_keys.as_ref().filter(|names| !names.is_empty());
    let is_wanted =
        |entry: &&Entry| names.map_or(entry.is_listed, |names| names.iter().any(|name| name.as_str() == entry.name));

    let synonym = |setting: &Setting| {
        DescribeConfigsSynonym::default()
            .with_name(setting.name.into())
            .with_value(Some(text(&setting.value)))
            .with_source(setting.source as i8)
    };
    let config = |entry: &Entry| {
        let synonyms = entry.overrides.iter().chain([&entry.default]).filter(|_| request.include_synonyms);
        DescribeConfigsResourceResult::default()
            .with_name(entry.name.into())
            .with_value(Some(text(&entry.current().value)))
            .with_read_only(entry.is_read_only)
            .with_config_source(entry.current().source as i8)
            .with_synonyms(synonyms.map(synonym).collect())
            .with_config_type(type_code(entry.kind))
            .with_documentation(request.include_documentation.then(|| entry.description.into()))
    };
    Ok(target.entries(gateway, &gateway.metadata().image).iter().filter(is_wanted).map(config).collect())
}

/// Converts a config's type to the type code in a `DescribeConfigs` response.
fn type_code(kind: ConfigType) -> i8 {
    match kind {
        ConfigType::Boolean | ConfigType::Only("false") => 1,
        ConfigType::OneOf(_) => 2,
        ConfigType::Integer { max, .. } if i32::try_from(max).is_ok() => 3,
        ConfigType::Integer { .. } | ConfigType::Only(_) => 5,
        ConfigType::Ratio => 6,
        ConfigType::ListOf(_) | ConfigType::Networks | ConfigType::Replicas => 7,
    }
}

pub(crate) async fn list_config_resources(
    context: &Context,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let types = match context.version {
        0 => BTreeSet::from([CLIENT_METRICS]),
        _ if request.resource_types.is_empty() => BTreeSet::from([TOPIC, BROKER, GROUP]),
        _ => BTreeSet::from_iter(request.resource_types),
    };
    let resources = list(&context.gateway, types);
    ListConfigResourcesResponse::default()
        .with_error_code(Status::of(&resources).code)
        .with_config_resources(resources.unwrap_or_default())
}

fn list(gateway: &Gateway, types: BTreeSet<i8>) -> Result<Vec<ConfigResource>, Status> {
    gateway.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;

    let image = gateway.metadata().image;
    let mut resources = Vec::new();
    for resource_type in types {
        let names = match resource_type {
            TOPIC => image.topics.keys().filter(|name| gateway.sees_topic(name.as_str())).map(text).collect(),
            BROKER => image.brokers().map(|node| text(node.node_id)).collect(),
            GROUP => image.group_configs.keys().map(text).collect(),
            BROKER_LOGGER | CLIENT_METRICS => Vec::new(),
            _ => return Err(Status::new(ResponseError::UnsupportedVersion, "the resource type is unknown")),
        };
        let resource = |name| ConfigResource::default().with_resource_type(resource_type).with_resource_name(name);
        resources.extend(names.into_iter().map(resource));
    }
    Ok(resources)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list of throttled replicas can have 32 KiB, and each synonym has a value of its own.
    #[test]
    fn long_values_count_as_memory() {
        let value = Some(text("0".repeat(30_000)));
        let synonym = DescribeConfigsSynonym::default().with_value(value.clone());
        let config = DescribeConfigsResourceResult::default().with_value(value).with_synonyms(vec![synonym]);
        assert_eq!(response_bytes(&config), 2 * (CONFIG_BYTES + 30_000));
    }
}
