//! A fast path that passes produce and fetch requests to their handlers without the router, which accounts for a fifth
//! of the instructions of a small request.
//!
//! Both paths use the same middleware and handlers. A request with an invalid path or query goes through the router, so
//! those errors are produced only by the extractors.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::{Method, Version};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tidegate_types::{PartitionIndex, TopicName};

use super::produce::raw::{ProduceRawQuery, produce_raw};
use super::produce::records::{ProduceQuery, ProduceToPartitionQuery, produce_records, produce_to_partition};
use super::read::fetch::query::{FetchBatchesQuery, FetchQuery};
use super::read::fetch::{fetch_batches, fetch_records};
use super::streams;
use crate::connection::Shortcut;
use crate::error::ApiError;
use crate::middleware::MiddlewareLayer;
use crate::request::{PartitionPath, Query, TopicPath, parse_query, path_number};
use crate::state::ApiState;

/// Builds the fast path that passes produce and fetch requests to their handlers without the router.
pub(crate) fn to_records(state: ApiState, middleware: MiddlewareLayer) -> Shortcut {
    Arc::new(move |request, client| match Route::of(&request) {
        Some(route) => {
            let template = Some(route.template());
            let state = state.clone();
            let handle = |request, caller| route.call(state.for_caller(caller), request).map(respond);
            ControlFlow::Break(middleware.around(request, template, client, handle))
        }
        None => ControlFlow::Continue(request),
    })
}

fn respond(result: Result<Response, ApiError>) -> Result<Response, Infallible> {
    Ok(result.unwrap_or_else(IntoResponse::into_response))
}

/// A produce or fetch route that can bypass the router, with its parsed path and query parameters.
enum Route {
    Raw(TopicPath, ProduceRawQuery),
    Records(TopicPath, ProduceQuery),
    ToPartition(PartitionPath, ProduceToPartitionQuery),
    Fetch(PartitionPath, FetchQuery),
    FetchBatches(PartitionPath, FetchBatchesQuery),
    AppendToStream,
}

impl Route {
    /// Matches a request against the fast-path routes. Returns `None` if it must go through the router.
    fn of(request: &Request) -> Option<Self> {
        if request.version() != Version::HTTP_11 {
            return None;
        }
        // Only the router prepares upgrades.
        if request.headers().get(CONNECTION).is_some_and(|value| !value.as_bytes().eq_ignore_ascii_case(b"keep-alive"))
        {
            return None;
        }
        if let Some(name) = request.uri().path().strip_prefix(streams::DEFAULT_PREFIX) {
            let is_plain = !name.is_empty() && !name.starts_with('/') && !name.ends_with('/');
            return (is_plain && request.method() == Method::POST).then_some(Self::AppendToStream);
        }
        let (topic, rest) = request.uri().path().strip_prefix("/v1/topics/")?.split_once(['/'])?;
        let topic = TopicName::new(topic).ok()?;
        let query = request.uri().query().unwrap_or_default();
        let in_partition = |route: &str| {
            let number = rest.strip_prefix("partitions/")?.strip_suffix(route)?;
            Some(PartitionIndex::new(path_number(number)?))
        };

        Some(match (request.method(), rest) {
            (&Method::POST, "raw") => Self::Raw(TopicPath { topic }, parse_query(query).ok()?),
            (&Method::POST, "records") => Self::Records(TopicPath { topic }, parse_query(query).ok()?),
            (&Method::POST, _) => Self::ToPartition(
                PartitionPath { topic, partition: in_partition("/records")? },
                parse_query(query).ok()?,
            ),
            (&Method::GET, _) => match in_partition("/records") {
                Some(partition) => Self::Fetch(PartitionPath { topic, partition }, parse_query(query).ok()?),
                None => {
                    let partition = in_partition("/batches")?;
                    Self::FetchBatches(PartitionPath { topic, partition }, parse_query(query).ok()?)
                }
            },
            _ => return None,
        })
    }

    /// The path of the route in the OpenAPI document.
    fn template(&self) -> &'static str {
        match self {
            Self::Raw(..) => "/v1/topics/{topic}/raw",
            Self::Records(..) => "/v1/topics/{topic}/records",
            Self::ToPartition(..) | Self::Fetch(..) => "/v1/topics/{topic}/partitions/{partition}/records",
            Self::FetchBatches(..) => "/v1/topics/{topic}/partitions/{partition}/batches",
            Self::AppendToStream => streams::DEFAULT_TEMPLATE,
        }
    }

    fn call(self, state: ApiState, request: Request) -> BoxFuture<'static, Result<Response, ApiError>> {
        match self {
            Self::Raw(path, query) => Box::pin(produce_raw(state, path, Query(query), request)),
            Self::Records(path, query) => Box::pin(produce_records(state, path, Query(query), request)),
            Self::ToPartition(path, query) => Box::pin(produce_to_partition(state, path, Query(query), request)),
            Self::Fetch(path, query) => Box::pin(fetch_records(state, path, Query(query), request)),
            Self::FetchBatches(path, query) => Box::pin(fetch_batches(state, path, Query(query), request)),
            Self::AppendToStream => Box::pin(streams::append(state, request)),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn operation(method: &str, uri: &str) -> Option<String> {
        let template = Route::of(&Request::builder().method(method).uri(uri).body(Body::empty()).unwrap())?.template();
        let document = crate::routes::router().into_openapi();
        let item = &document.paths.paths[template];
        if method == "GET" { &item.get } else { &item.post }.as_ref().unwrap().operation_id.clone()
    }

    /// Each fast-path route reports the same path template as its handler's regular route.
    #[test]
    fn shortcuts_have_their_routes() {
        assert_eq!(operation("POST", "/v1/topics/t/raw?partition=1").unwrap(), "produceRaw");
        assert_eq!(operation("POST", "/v1/topics/t/records").unwrap(), "produceRecords");
        assert_eq!(operation("POST", "/v1/topics/t/partitions/10/records?acks=none").unwrap(), "produceToPartition");
        assert_eq!(operation("GET", "/v1/topics/t/partitions/0/records?offset=1").unwrap(), "fetchRecords");
        assert_eq!(operation("GET", "/v1/topics/t/partitions/0/batches?offset=1").unwrap(), "fetchBatches");
        assert_eq!(operation("POST", "/v1/stream/a/b").unwrap(), "appendToStream");
    }

    /// Other operations take the router, and so do paths and queries that need decoding or are wrong.
    #[test]
    fn other_requests_take_the_router() {
        assert_eq!(operation("GET", "/v1/topics/t/records"), None);
        assert_eq!(operation("POST", "/v1/topics/t/partitions/0/batches"), None);
        assert_eq!(operation("GET", "/v1/topics/t/partitions/0/records/1"), None);
        for rest in [
            "t/records/stream",
            "t/raw/",
            "%74/raw",
            "/raw",
            "t/raw?partition=x",
            "t/records?other",
            "t/partitions/01/records",
        ] {
            assert_eq!(operation("POST", &format!("/v1/topics/{rest}")), None, "{rest}");
        }
    }
}
