//! Routes that create, list, describe, change and delete topics.

pub(super) mod json;
mod offsets;
mod restore;
mod trim;

use std::ops::Bound;

use axum::Extension;
use axum::http::header::LOCATION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use tidegate_api::auth::audit::NothingChanged;
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, Query, TopicPath, require_range};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{EnsureOutcome, Gateway, MetadataImage, NewTopic};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::json::{
    AlterQuery, AlterTopic, CreateTopic, EnsureTopic, ListTopicsQuery, TopicDetail, TopicPage, TopicSummary,
    page_token, read_page_token,
};

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(create_topic, list_topics))
        .routes(routes!(get_topic, ensure_topic, alter_topic, delete_topic))
        .merge(trim::router())
        .merge(restore::router())
        .merge(offsets::router())
}

/// Create a topic
///
/// The topic accepts records as soon as this request returns.
#[utoipa::path(
    post, path = "/v1/topics", operation_id = "createTopic", tag = "topics",
    request_body(content = CreateTopic, content_type = "application/json"),
    responses(
        (status = 201, description = "The topic was created", body = TopicDetail, headers(("Location" = String, description = "The topic's URL, relative to the request URL"))),
    )
)]
async fn create_topic(state: ApiState, _: Query<NoParameters>, body: Json<CreateTopic>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let topic = gateway.create_topic(NewTopic::try_from(body.value)?).await?;
    Ok((body.ignored, created(gateway, topic.name.as_str(), "topics/").await?).into_response())
}

/// List topics
///
/// Returns the topics in pages, ordered by name.
#[utoipa::path(
    get, path = "/v1/topics", operation_id = "listTopics", tag = "topics", params(ListTopicsQuery),
    responses((status = 200, description = "A page of topics", body = TopicPage))
)]
async fn list_topics(state: ApiState, Query(query): Query<ListTopicsQuery>) -> Result<Response, ApiError> {
    require_range("?limit", query.limit, 1, 1000)?;
    let after = query.page_token.as_deref().map(read_page_token).transpose()?;
    let gateway = state.gateway()?;
    let limit = usize::try_from(query.limit).unwrap_or(usize::MAX);
    Ok(JsonBody(page(&gateway.metadata().image, &query.prefix, after.as_deref(), limit, |name| {
        gateway.sees_topic(name)
    }))
    .into_response())
}

/// Describe a topic
///
/// Returns the partitions with their offsets and sizes, and all configs with their sources.
#[utoipa::path(
    get, path = "/v1/topics/{topic}", operation_id = "getTopic", tag = "topics", params(TopicPath),
    responses((status = 200, description = "The topic", body = TopicDetail))
)]
async fn get_topic(state: ApiState, path: TopicPath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    Ok(JsonBody(described(state.gateway()?, path.topic.as_str()).await?).into_response())
}

/// Ensure a topic
///
/// Creates the topic if it does not exist. If it exists with other settings, nothing is changed: the response is 409
/// `topic-differs`, and its `differences` field lists the settings that differ. The request is safe to retry.
#[utoipa::path(
    put, path = "/v1/topics/{topic}", operation_id = "ensureTopic", tag = "topics", params(TopicPath),
    request_body(content = EnsureTopic, content_type = "application/json"),
    responses(
        (status = 200, description = "The topic exists with the requested settings", body = TopicDetail),
        (status = 201, description = "The topic was created", body = TopicDetail, headers(("Location" = String, description = "The topic's URL, relative to the request URL"))),
    )
)]
async fn ensure_topic(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
    body: Json<EnsureTopic>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let response = match gateway.ensure_topic(body.value.named(path.topic)).await? {
        EnsureOutcome::Created(topic) => created(gateway, topic.name.as_str(), "").await?,
        EnsureOutcome::Unchanged(topic) => {
            (Extension(NothingChanged), JsonBody(described(gateway, topic.name.as_str()).await?)).into_response()
        }
    };
    Ok((body.ignored, response).into_response())
}

/// Change a topic
///
/// Adds partitions and changes configs. To reset a config to its default, set it to `null` in `config`, or list its
/// name in `reset`.
#[utoipa::path(
    patch, path = "/v1/topics/{topic}", operation_id = "alterTopic", tag = "topics", params(TopicPath, AlterQuery),
    request_body(content = AlterTopic, content_type = "application/json"),
    responses((status = 200, description = "The topic after the change", body = TopicDetail))
)]
async fn alter_topic(
    state: ApiState,
    path: TopicPath,
    Query(query): Query<AlterQuery>,
    body: Json<AlterTopic>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    if query.dry_run {
        let planned = gateway.plan_topic_change(path.topic.as_str(), body.value.try_into()?).await?;
        return Ok((body.ignored, JsonBody(TopicDetail::from(&planned))).into_response());
    }
    let topic = gateway.alter_topic(path.topic.as_str(), body.value.try_into()?).await?;
    Ok((body.ignored, JsonBody(described(gateway, topic.name.as_str()).await?)).into_response())
}

/// Delete a topic
///
/// Deletes the topic and all its records.
#[utoipa::path(
    delete, path = "/v1/topics/{topic}", operation_id = "deleteTopic", tag = "topics", params(TopicPath),
    responses((status = 204, description = "The topic was deleted"))
)]
async fn delete_topic(state: ApiState, path: TopicPath, _: Query<NoParameters>) -> Result<StatusCode, ApiError> {
    state.gateway()?.delete_topic(path.topic.as_str()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn described(gateway: &Gateway, topic: &str) -> Result<TopicDetail, ApiError> {
    Ok(TopicDetail::from(&gateway.describe_topic(topic).await?))
}

/// Builds the 201 response for a new topic. Its `Location` header is `folder`, such as `topics/`, followed by the
/// topic's name. The header is relative to the request URL and never starts with `/`, because a proxy may serve the API
/// under a path prefix.
async fn created(gateway: &Gateway, topic: &str, folder: &str) -> Result<Response, ApiError> {
    let mut response = (StatusCode::CREATED, JsonBody(described(gateway, topic).await?)).into_response();
    // Topic names need no escapes in paths and headers.
    if let Ok(location) = HeaderValue::try_from(format!("{folder}{topic}")) {
        response.headers_mut().insert(LOCATION, location);
    }
    Ok(response)
}

/// Returns up to `limit` visible topics whose names start with `prefix` and sort after `after`.
fn page(
    image: &MetadataImage,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
    is_visible: impl Fn(&str) -> bool,
) -> TopicPage {
    let start = match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    };
    let mut matching = image
        .topics
        .range::<str, _>((start, Bound::Unbounded))
        .take_while(|(name, _)| name.as_str().starts_with(prefix))
        .filter(|(name, _)| is_visible(name.as_str()))
        .map(|(_, topic)| topic);
    let items: Vec<TopicSummary> =
        matching.by_ref().take(limit).map(|topic| TopicSummary::from(topic.as_ref())).collect();
    let has_more = matching.next().is_some();
    let next_page_token = items.last().filter(|_| has_more).map(|last| page_token(&last.name));
    TopicPage { items, next_page_token }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidegate_cluster::Topic;
    use tidegate_types::{Timestamp, TopicConfig, TopicId, TopicName};

    use super::*;

    fn image(names: &[&str]) -> MetadataImage {
        let topic = |name: &&str| {
            let name = TopicName::new(name).unwrap();
            let topic = Topic {
                id: TopicId::new(uuid::Uuid::nil()),
                name: name.clone(),
                partitions: Default::default(),
                replication_factor: 1,
                overrides: std::collections::BTreeMap::new(),
                config: TopicConfig::default(),
                created_at: Timestamp::from_millis(0),
                growth: tidegate_cluster::Growth::default(),
                history: Arc::default(),
                owner: None,
            };
            (name, Arc::new(topic))
        };
        MetadataImage { topics: names.iter().map(topic).collect(), ..MetadataImage::default() }
    }

    /// Successive pages list every topic with the prefix once. The last page has no token.
    #[test]
    fn pages_list_each_topic_once() {
        let image = image(&["a", "b", "ba", "bb", "bbb", "bc", "c", "z"]);
        for (prefix, expected) in [
            ("b", &["b", "ba", "bb", "bbb"][..]),
            ("", &["a", "b", "ba", "bb", "bbb", "c", "z"]),
            ("bb", &["bb", "bbb"]),
            ("x", &[]),
        ] {
            for limit in 1..9 {
                let mut after = None;
                let mut listed = Vec::new();
                let mut pages = 0;
                loop {
                    let page = page(&image, prefix, after.as_deref(), limit, |name| name != "bc");
                    listed.extend(page.items.into_iter().map(|item| item.name));
                    pages += 1;
                    assert!(pages < 10, "the pages end");
                    let Some(token) = page.next_page_token else { break };
                    after = Some(read_page_token(&token).unwrap());
                }
                assert_eq!(listed, expected, "{prefix} {limit}");
                assert_eq!(pages, expected.len().div_ceil(limit).max(1), "no page is empty but the only one");
            }
        }
    }
}
