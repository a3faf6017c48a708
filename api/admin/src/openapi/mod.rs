//! The OpenAPI 3.1 document, generated from the handlers, so that no route can be missing.
//!
//! Only tests compile this module. The node serves the committed `openapi/openapi.json`, which a test here compares
//! with the generated document. `make openapi` updates it.

mod common;
mod frames;
mod generator_rules;

use crate::routes;
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Tidegate",
        description = "A durable event log over plain HTTP. The body of every error response is a problem (RFC 9457). Its `retryable` field says whether the same request can succeed later, and `side_effects` whether the failed request may have changed something.\n\nAny node of a cluster can handle any request. Two request headers apply to all operations. Copy `Metadata-Version` from an earlier response to make the node wait until it has that version of the metadata. With `Route: direct`, a request for one partition or key gets 421 `not-leader` instead of being forwarded.\n\nA node on loopback needs no credentials by default. On other nodes each operation requires the permission that its description lists after `Access`.",
        license(name = "Apache-2.0", identifier = "Apache-2.0")
    ),
    tags(
        (name = "records", description = "Produce and fetch records"),
        (name = "keys", description = "Read, list and delete the keys of a topic that has a key index"),
        (name = "streams", description = "The Durable Streams protocol: one resumable stream for each answer, run or document"),
        (name = "topics", description = "Create, change, list and delete topics"),
        (name = "groups", description = "Consumer groups: clients share the partitions of topics, and the group stores their offsets"),
        (name = "queues", description = "Queues: each record goes to one of many workers, with retries, delays and dead letters"),
        (name = "transactions", description = "Atomically commit records in several topics and a group's offsets"),
        (name = "live", description = "Follow topics as they are written: server-sent events, NDJSON and WebSocket"),
        (name = "producers", description = "Producer ids and epochs: a producer can retry requests without creating duplicates"),
        (name = "cluster", description = "Nodes, the metadata quorum, leaders and replicas of partitions, configs and limits"),
        (name = "security", description = "Users, API keys, tokens, ACLs and quotas"),
        (name = "stats", description = "Sizes, rates and lag, now and in the last hour"),
        (name = "kafka-rest", description = "Produce records with senders that are made for the Kafka REST proxy, version 2"),
        (name = "health", description = "Health checks, metrics and the OpenAPI document"),
    ),
    components(schemas(tidegate_api::schemas::problem::Problem, tidegate_api::schemas::problem::ProblemItem))
)]
struct Base;

fn document() -> utoipa::openapi::OpenApi {
    let mut document = OpenApiRouter::with_openapi(Base::openapi())
        .merge(tidegate_api::routes::router())
        .merge(routes::router())
        .into_openapi();
    frames::add_to(&mut document);
    common::apply(&mut document);
    document
}

/// The document as JSON, indented and with a line feed at its end.
fn document_json() -> String {
    to_json(&document())
}

/// The AsyncAPI 3 document of the frames of live streams, as JSON.
fn async_api_json() -> String {
    to_json(&frames::async_api(&document()))
}

fn to_json(document: &impl serde::Serialize) -> String {
    let mut json =
        serde_json::to_string_pretty(document).unwrap_or_else(|error| panic!("the document is JSON: {error}"));
    json.push('\n');
    json
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The committed documents match the generated ones. `UPDATE=1` regenerates them.
    #[test]
    fn the_committed_documents_are_current() {
        for (name, generated) in [("openapi.json", document_json()), ("asyncapi.json", async_api_json())] {
            let path = format!("{}/../../openapi/{name}", env!("CARGO_MANIFEST_DIR"));
            if std::env::var_os("UPDATE").is_some() {
                std::fs::write(&path, &generated).unwrap();
            }
            assert!(std::fs::read_to_string(&path).unwrap() == generated, "{name} is out of date: `make openapi`");
        }
    }

    /// Each operation has a unique name in lowerCamelCase, one described tag, and a default response.
    #[test]
    fn operations_suit_generators() {
        let document = serde_json::to_value(document()).unwrap();
        let tags = Vec::from_iter(document["tags"].as_array().unwrap().iter().map(|tag| &tag["name"]));
        let mut names = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let name =
                    operation["operationId"].as_str().unwrap_or_else(|| panic!("{method} {path} has no operationId"));
                assert!(names.insert(name), "{name} names two operations");
                assert!(
                    name.starts_with(|c: char| c.is_ascii_lowercase())
                        && name.chars().all(|c| c.is_ascii_alphanumeric()),
                    "{name}"
                );
                assert!(matches!(&operation["tags"].as_array().unwrap()[..], [tag] if tags.contains(&tag)), "{name}");
                assert!(operation["responses"].get("default").is_some(), "{name}");
            }
        }
        assert!(names.len() > 4, "{names:?}");
    }

    /// All references lead to something in the document.
    #[test]
    fn references_resolve() {
        let json: serde_json::Value = serde_json::from_str(&document_json()).unwrap();
        let text = json.to_string();
        let references: BTreeSet<&str> =
            text.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert!(!references.is_empty());
        for reference in references {
            assert!(json.pointer(reference).is_some(), "{reference} does not exist");
        }
    }
}
