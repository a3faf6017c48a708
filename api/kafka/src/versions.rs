//! Handles `ApiVersions`, which tells clients the supported request versions and features.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};

use crate::wire::APIS;

/// The feature levels that `ApiVersions` advertises. Clients use them to choose their protocols for groups (KIP-848,
/// KIP-932) and transactions (KIP-890). Consoles such as kafbat UI choose their pages by `metadata.version`.
const FEATURES: [(&str, i16); 4] =
    [("group.version", 1), ("metadata.version", RELEASE_LEVEL), ("share.version", 1), ("transaction.version", 2)];

/// The Kafka release that the node reports to tools, under its name in Kafka's `MetadataVersion`. It is the newest
/// release whose versions of `Produce` and `Fetch` the node serves.
pub const RELEASE: &str = "4.0-IV3";
/// The level of `metadata.version` for [`RELEASE`].
const RELEASE_LEVEL: i16 = 25;

pub(crate) fn api_versions() -> ApiVersionsResponse {
    let supported = |(name, level): (&'static str, _)| {
        SupportedFeatureKey::default().with_name(name.into()).with_min_version(level).with_max_version(level)
    };
    let finalized = |(name, level): (&'static str, _)| {
        FinalizedFeatureKey::default()
            .with_name(name.into())
            .with_min_version_level(level)
            .with_max_version_level(level)
    };
    ApiVersionsResponse::default()
        .with_api_keys(offered())
        .with_supported_features(FEATURES.map(supported).into())
        .with_finalized_features(FEATURES.map(finalized).into())
        .with_finalized_features_epoch(1)
}

/// The response to an unsupported version of `ApiVersions`. It is encoded as version 0.
pub(crate) fn for_newer_client() -> ApiVersionsResponse {
    let mut own = offered();
    own.retain(|api| api.api_key == ApiKey::ApiVersions as i16);
    ApiVersionsResponse::default().with_error_code(ResponseError::UnsupportedVersion.code()).with_api_keys(own)
}

fn offered() -> Vec<ApiVersion> {
    let mut offered = Vec::from_iter(APIS.iter().map(|api| {
        ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(*api.versions.start())
            .with_max_version(*api.versions.end())
    }));
    offered.sort_by_key(|api| api.api_key);
    offered
}
