//! Routes that read and change the cluster's configs, which are the defaults for topics that do not override them.

use std::collections::BTreeMap;

use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::Gateway;
use tidegate_types::cluster_config::{self, ClusterConfigDefinition};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::routes::topics::json::{AlterQuery, ConfigValue, config_change};

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_cluster_config, alter_cluster_config))
}

/// Show the cluster's configs
///
/// Returns the defaults for all topics, with their sources.
#[utoipa::path(
    get, path = "/v1/cluster/config", operation_id = "getClusterConfig", tag = "cluster",
    responses((status = 200, description = "All configs of the cluster", body = ClusterConfig))
)]
async fn get_cluster_config(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<ClusterConfig>, ApiError> {
    let gateway = state.gateway()?;
    Ok(JsonBody(ClusterConfig::new(gateway.metadata().image.config.as_ref(), gateway)))
}

/// Change the cluster's configs
///
/// The change applies immediately to every topic that does not override the config. `log.retention.hours`,
/// `log.retention.minutes` and `log.roll.hours` are also accepted, and are stored as milliseconds.
#[utoipa::path(
    patch, path = "/v1/cluster/config", operation_id = "alterClusterConfig", tag = "cluster", params(AlterQuery),
    request_body(content = AlterClusterConfig, content_type = "application/json"),
    responses((status = 200, description = "The configs after the change", body = ClusterConfig))
)]
async fn alter_cluster_config(
    state: ApiState,
    Query(query): Query<AlterQuery>,
    body: Json<AlterClusterConfig>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let change = config_change(body.value.config, body.value.reset)?;
    if query.dry_run {
        let planned = gateway.plan_cluster_config(&change)?;
        return Ok((body.ignored, JsonBody(ClusterConfig::new(Some(&planned), gateway))).into_response());
    }
    gateway.alter_cluster_config(&change).await?;
    let image = gateway.metadata().image;
    Ok((body.ignored, JsonBody(ClusterConfig::new(image.config.as_ref(), gateway))).into_response())
}

/// A change to the cluster's configs.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"config": {"log.retention.hours": "24"}, "reset": ["num.partitions"]}))]
pub(crate) struct AlterClusterConfig {
    /// Configs to set, with their values as strings. `null` resets a config to its default.
    #[serde(default)]
    #[schema(required = false)]
    config: BTreeMap<String, Option<String>>,
    /// Names of configs to reset to their defaults, like `null` in `config`.
    #[serde(default)]
    #[schema(required = false)]
    reset: Vec<String>,
}

/// The configs of the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"config": {
    "log.retention.ms": {"value": "86400000", "source": "cluster"}, "num.partitions": {"value": "1", "source": "default"}
}}))]
pub(crate) struct ClusterConfig {
    /// All configs by name: `num.partitions`, and the defaults for topic configs under the names that Kafka's brokers
    /// use.
    config: BTreeMap<String, ConfigValue>,
}

impl ClusterConfig {
    fn new(set: Option<&BTreeMap<String, String>>, gateway: &Gateway) -> Self {
        let one = |definition: ClusterConfigDefinition| {
            let set = set.and_then(|config| config.get(definition.name));
            let value = match set {
                Some(value) => ConfigValue { value: value.clone(), source: "cluster" },
                None => ConfigValue { value: gateway.cluster_default(definition), source: "default" },
            };
            (definition.name.to_owned(), value)
        };
        Self { config: cluster_config::listed(set).map(one).collect() }
    }
}
