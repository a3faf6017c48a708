//! The documentation of the API: `/openapi.json` for programs and `/docs` for people. Both are part of the binary and
//! load nothing from elsewhere.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::Path;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use tidegate_api::error::ApiError;
use tidegate_api::request::etag_matches;
use tidegate_api::state::ApiState;
use tidegate_types::ErrorCode;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use utoipa_swagger_ui::Config;

/// The `Content-Security-Policy` of the API documentation page. It allows only the page's own files, plus the inline
/// styles and `data:` images that its scripts need.
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; font-src 'self'; connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// The files of the page that embeds Swagger UI, each as (name, content type, content).
const OWN_FILES: [(&str, &str, &str); 4] = [
    ("index.html", "text/html; charset=utf-8", include_str!("index.html")),
    ("page.js", "text/javascript; charset=utf-8", include_str!("page.js")),
    ("page.css", "text/css; charset=utf-8", include_str!("page.css")),
    ("logo.svg", "image/svg+xml", include_str!("logo.svg")),
];

/// The OpenAPI document as checked into the repository. A test verifies that it matches the handlers.
const OPEN_API: &str = include_str!("../../../../../../openapi/openapi.json");
const ASYNC_API: &str = include_str!("../../../../../../openapi/asyncapi.json");

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_open_api))
}

/// Returns the routes of the documentation pages, which the OpenAPI document does not list. The pages use only relative
/// links, because a proxy may add a path prefix.
pub(crate) fn pages() -> Router<ApiState> {
    Router::new()
        .route("/asyncapi.json", get(async || ([(CONTENT_TYPE, "application/json")], ASYNC_API)))
        .route("/docs", get(async || Redirect::permanent("docs/")))
        .route("/docs/", get(async || page("index.html")))
        .route(
            "/docs/openapi.json",
            get(async || ([(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-cache")], PAGE_DOCUMENT.as_str())),
        )
        .route("/docs/{*file}", get(async |Path(file): Path<String>| page(&file)))
}

/// The document at `/docs/openapi.json`. Its server URL is relative to that path, so that the page finds the API behind
/// any proxy.
static PAGE_DOCUMENT: LazyLock<String> = LazyLock::new(|| OPEN_API.replacen('{', r#"{"servers": [{"url": ".."}],"#, 1));

static OPEN_API_ETAG: LazyLock<HeaderValue> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    OPEN_API.hash(&mut hasher);
    HeaderValue::from_str(&format!("\"{:016x}\"", hasher.finish())).unwrap_or(HeaderValue::from_static("\"0\""))
});

/// An OpenAPI document.
#[derive(Debug, ToSchema)]
#[schema(value_type = Value)]
pub(crate) struct OpenApiDocument(());

/// Get the OpenAPI document
#[utoipa::path(
    get, path = "/openapi.json", operation_id = "getOpenApi", tag = "health",
    responses(
        (status = 200, description = "The OpenAPI document", body = OpenApiDocument, content_type = "application/json"),
        (status = 304, description = "The document matches `If-None-Match`"),
    )
)]
async fn get_open_api(headers: HeaderMap) -> Response {
    let cache = [(ETAG, OPEN_API_ETAG.clone()), (CACHE_CONTROL, HeaderValue::from_static("no-cache"))];
    if etag_matches(&headers, &OPEN_API_ETAG) {
        return (StatusCode::NOT_MODIFIED, cache).into_response();
    }
    (cache, [(CONTENT_TYPE, "application/json")], OPEN_API).into_response()
}

fn page(file: &str) -> Result<Response, ApiError> {
    if let Some((_, content_type, content)) = OWN_FILES.into_iter().find(|(name, ..)| *name == file) {
        let headers =
            [(CONTENT_TYPE, content_type), (CONTENT_SECURITY_POLICY, PAGE_POLICY), (CACHE_CONTROL, "no-cache")];
        return Ok((headers, content).into_response());
    }
    let found = utoipa_swagger_ui::serve(file, Arc::new(Config::from("openapi.json").validator_url("none")))
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
    let found =
        found.ok_or_else(|| ApiError::new(ErrorCode::RouteNotFound, "there is no such page in the API docs"))?;
    let headers = [
        (
            CONTENT_TYPE,
            HeaderValue::try_from(&found.content_type).unwrap_or(HeaderValue::from_static("application/octet-stream")),
        ),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static(PAGE_POLICY)),
        (CACHE_CONTROL, HeaderValue::from_static("max-age=3600")),
    ];
    Ok((headers, found.bytes.into_owned()).into_response())
}
