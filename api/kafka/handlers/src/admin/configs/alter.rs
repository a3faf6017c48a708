//! Handles `AlterConfigs` and `IncrementalAlterConfigs`. The configs of one resource are changed atomically.

use std::collections::{BTreeMap, HashSet};

use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs_request, alter_configs_response, incremental_alter_configs_response,
};
use serde_json::json;
use tidegate_cluster::{Error, Gateway, TopicChange};
use tidegate_kafka::context::Context;
use tidegate_types::cluster_config::{self, REASSIGNMENT_THROTTLE};
use tidegate_types::topic_config::{ConfigEffect, ConfigType};

use super::entries::{Entry, Source};
use super::target::Target;
use super::translate::{self, refuse, words};
use crate::admin::items::{Status, distinct};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The new value of each config. `None` resets the config.
type Change = BTreeMap<String, Option<String>>;

#[derive(Debug, Clone, Copy)]
struct Mode {
    /// Whether configs that the request omits are reset to their defaults: true for `AlterConfigs`, false for
    /// `IncrementalAlterConfigs`. Omitted cluster configs are never reset.
    replaces: bool,
    is_dry_run: bool,
}

pub(crate) async fn incremental_alter_configs(
    context: &Context,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let mode = Mode { replaces: false, is_dry_run: request.validate_only };
    let responses = alter_all(context, &request.resources, mode).await.into_iter().map(|(resource, status)| {
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(status.code)
            .with_error_message(status.message)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

pub(crate) async fn alter_configs(context: &Context, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mode = Mode { replaces: true, is_dry_run: request.validate_only };
    let resources: Vec<_> = request.resources.into_iter().map(as_incremental).collect();
    let responses = alter_all(context, &resources, mode).await.into_iter().map(|(resource, status)| {
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(status.code)
            .with_error_message(status.message)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

fn as_incremental(resource: alter_configs_request::AlterConfigsResource) -> AlterConfigsResource {
    let set = AlterableConfig::default().with_config_operation(SET);
    let configs =
        resource.configs.into_iter().map(|config| set.clone().with_name(config.name).with_value(config.value));
    AlterConfigsResource::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name)
        .with_configs(configs.collect())
}

async fn alter_all<'r>(
    context: &Context,
    resources: &'r [AlterConfigsResource],
    mode: Mode,
) -> Vec<(&'r AlterConfigsResource, Status)> {
    let mut results = Vec::new();
    for (resource, admitted) in distinct(resources, |resource| (resource.resource_type, &resource.resource_name)) {
        let altered = if admitted.is_ok() { alter(context, resource, mode).await } else { admitted };
        results.push((resource, Status::of(&altered)));
    }
    results
}

async fn alter(context: &Context, resource: &AlterConfigsResource, mode: Mode) -> Result<(), Status> {
    let target = &Target::to_alter(&context.gateway, resource.resource_type, &resource.resource_name).await?;
    let image = context.gateway.metadata().image;
    let change = change_of(target, &target.entries(&context.gateway, &image), &resource.configs, mode)?;

    // Kafka's tool for reassignments sets the same throttle on each broker.
    let is_for_one_of_many = matches!(target, Target::Node(_)) && image.brokers().count() > 1;
    let has_effect = |name: &str| cluster_config::definition(name).is_none_or(|it| it.effect() != ConfigEffect::None);
    if is_for_one_of_many && change.keys().any(|name| name != REASSIGNMENT_THROTTLE && has_effect(name)) {
        return Err(Status::invalid("all nodes share their configs; change the default broker (--entity-default)"));
    }
    // MirrorMaker sends the configs of all its topics again and again.
    if change.is_empty() {
        return Ok(());
    }
    if mode.is_dry_run {
        return Ok(check(&context.gateway, target, change)?);
    }

    let resource_type = match target {
        Target::Topic(_) => "topic",
        Target::Cluster | Target::Node(_) => "cluster",
        Target::Group(_) => "group",
    };
    let body = json!({"resource_type": resource_type, "config": change});
    let operation = if mode.replaces { "AlterConfigs" } else { "IncrementalAlterConfigs" };
    Ok(context.audited(operation, &resource.resource_name, body, |gateway| apply(gateway, target, change)).await?)
}

fn check(gateway: &Gateway, target: &Target, config: Change) -> Result<(), Error> {
    match target {
        Target::Topic(topic) => {
            gateway.check_topic_change(topic.name.as_str(), TopicChange { partitions: None, config }, None)
        }
        Target::Cluster | Target::Node(_) => gateway.plan_cluster_config(&config).map(drop),
        Target::Group(_) => gateway.check_group_config(&config),
    }
}

async fn apply(gateway: Gateway, target: &Target, config: Change) -> Result<(), Error> {
    match target {
        Target::Topic(topic) => {
            gateway.alter_topic(topic.name.as_str(), TopicChange { partitions: None, config }).await.map(drop)
        }
        Target::Cluster | Target::Node(_) => gateway.alter_cluster_config(&config).await,
        Target::Group(group) => gateway.alter_group_config(group, config).await,
    }
}

/// Computes which configs to set or reset, from the requested changes (`configs`) and the resource's current configs
/// (`entries`). Resetting a config that is not set changes nothing.
fn change_of(target: &Target, entries: &[Entry], configs: &[AlterableConfig], mode: Mode) -> Result<Change, Status> {
    let mut seen = HashSet::new();
    if !configs.iter().all(|config| seen.insert(&config.name)) {
        return Err(Status::invalid("the request names a config twice"));
    }

    let source = match target {
        Target::Topic(_) => Source::Topic,
        Target::Cluster | Target::Node(_) => Source::Cluster,
        Target::Group(_) => Source::Group,
    };
    let entry = |name: &str| {
        let alias = cluster_config::definition(name).filter(|_| source == Source::Cluster);
        entries.iter().find(|entry| entry.name == alias.map_or(name, |definition| definition.name))
    };

    let mut change = Change::new();
    // Never reset cluster configs that the request omits: they include values from the initial configuration file, and
    // Kafka also keeps the values from its file.
    if mode.replaces && source != Source::Cluster {
        change.extend(entries.iter().filter(|entry| entry.is_listed).map(|entry| (entry.name.to_owned(), None)));
    }
    for config in configs {
        let name = config.name.as_str();
        let value = match (new_value(config, entry(name))?, target) {
            (None, _) => None,
            (Some(value), Target::Topic(_)) => Some(translate::topic_value(name, &value)?),
            (Some(value), Target::Cluster | Target::Node(_)) => Some(translate::cluster_value(name, &value)?),
            (Some(value), Target::Group(_)) => Some(translate::group_value(name, &value)?),
        };
        change.insert(name.to_owned(), value);
    }

    let own = |name: &str| entry(name).map(Entry::current).filter(|setting| setting.source == source);
    change.retain(|name, value| value.is_some() || own(name).is_some());
    let is_same = |(name, value): (&String, &Option<String>)| {
        own(name).is_some_and(|own| own.name == name && Some(&own.value) == value.as_ref())
    };
    Ok(if change.iter().all(is_same) { Change::new() } else { change })
}

/// Returns a config's value after a set, delete, append or subtract operation; `None` if the config is reset.
fn new_value(config: &AlterableConfig, entry: Option<&Entry>) -> Result<Option<String>, Status> {
    let name = &config.name;
    match (config.config_operation, config.value.as_deref()) {
        (DELETE, _) => Ok(None),
        (SET, Some(value)) => Ok(Some(value.to_owned())),
        (operation @ (APPEND | SUBTRACT), Some(given)) => {
            let list = entry.filter(|entry| {
                matches!(entry.kind, ConfigType::ListOf(_) | ConfigType::Networks | ConfigType::Replicas)
            });
            let old = &list
                .ok_or_else(|| refuse(format!("cannot append or subtract: {name} is not a list")))?
                .current()
                .value;

            let old_words: HashSet<_> = words(old).collect();
            let removed: HashSet<_> =
                words(given).filter(|word| operation == SUBTRACT && old_words.contains(word)).collect();
            let kept = words(old).filter(|word| !removed.contains(word));
            let added = words(given).filter(|word| operation == APPEND && !old_words.contains(word));
            Ok(Some(kept.chain(added).flat_map(|word| [",", word]).skip(1).collect()))
        }
        (_, None) => Err(Status::invalid(format!("cannot change the config: {name} has no value"))),
        (other, _) => Err(Status::invalid(format!("there is no operation {other} for changing a config"))),
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::time::{Duration, Instant};

    use tidegate_kafka::errors::text;

    use super::super::entries::Setting;
    use super::*;

    fn replicas(partitions: Range<u32>) -> String {
        Vec::from_iter(partitions.map(|partition| format!("{partition}:1"))).join(",")
    }

    /// Comparing each element of one list with each of the other would take a billion steps, or minutes.
    #[test]
    fn long_lists_are_changed_in_linear_time() {
        let name = "leader.replication.throttled.replicas";
        let entry = Entry {
            name,
            kind: ConfigType::Replicas,
            description: "",
            is_listed: true,
            is_read_only: false,
            overrides: Vec::new(),
            default: Setting { name, value: replicas(0..4_000), source: Source::Default },
        };
        let config = AlterableConfig::default().with_value(Some(text(replicas(3_999..250_000))));

        for (operation, expected) in [(APPEND, replicas(0..250_000)), (SUBTRACT, replicas(0..3_999))] {
            let begun = Instant::now();
            let value = new_value(&config.clone().with_config_operation(operation), Some(&entry));
            let elapsed = begun.elapsed();

            assert!(value.is_ok_and(|value| value == Some(expected)), "operation {operation} has a wrong result");
            assert!(elapsed < Duration::from_secs(20), "operation {operation} took {elapsed:?}");
        }
    }
}
