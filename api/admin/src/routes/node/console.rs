//! Serves the web console and the TypeScript client from the files in the binary. All links are relative, because a
//! proxy may have put a prefix before the paths.

use std::io::Read as _;

use axum::Router;
use axum::http::header::{
    ACCEPT_ENCODING, ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY,
    CONTENT_TYPE, VARY,
};
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, IntoResponseParts, Redirect, Response};
use axum::routing::get;
use flate2::read::GzDecoder;
use tidegate_api::error::ApiError;
use tidegate_api::request::{ContentCoding, accepts_coding};
use tidegate_api::state::ApiState;
use tidegate_listener::jwt::IssuerConfig;
use tidegate_types::ErrorCode;

/// Allows only the page's own files and the node's API. The UI kit sets styles from scripts.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'self'; form-action 'none'; connect-src 'self'";
/// The page finds its files, its routes and the API relative to this element.
const BASE: &str = r#"<base href="./""#;
const CONTENT_TYPES: [(&str, &str); 3] =
    [(".js", "text/javascript; charset=utf-8"), (".css", "text/css; charset=utf-8"), (".svg", "image/svg+xml")];

pub(crate) fn pages() -> Router<ApiState> {
    Router::new()
        .route("/console", get(async || Redirect::permanent("console/")))
        .route("/console/", get(serve))
        .route("/console/{*path}", get(serve))
        .route("/tidegate.js", get(serve_client))
}

/// Every path outside `assets/` is a view, and gets the one page.
async fn serve(state: ApiState, uri: Uri, headers: HeaderMap) -> Result<Response, ApiError> {
    let path = uri.path().strip_prefix("/console/").unwrap_or_default();
    let name = if path.starts_with("assets/") { path } else { "index.html" };
    let compressed = file(&state, name)?;
    if name != path || name == "index.html" {
        let base = format!(r#"<base href="./{}""#, "../".repeat(path.matches('/').count()));
        let policy = policy(&state);
        let head = [
            (CONTENT_TYPE, "text/html; charset=utf-8"),
            (CACHE_CONTROL, "no-cache"),
            (CONTENT_SECURITY_POLICY, &policy),
        ];
        return Ok((head, String::from_utf8_lossy(&decompress(compressed)?).replacen(BASE, &base, 1)).into_response());
    }
    let content_type =
        CONTENT_TYPES.iter().find(|(ending, _)| name.ends_with(ending)).map_or("application/octet-stream", |it| it.1);
    // The name has a hash of the content.
    let head = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "public, max-age=31536000, immutable"),
        (VARY, ACCEPT_ENCODING.as_str()),
    ];
    respond(head, compressed, &headers)
}

/// The page may also call the identity providers at which people sign in.
fn policy(state: &ApiState) -> String {
    let issuers = state.config().issuers.iter().flat_map(|issuers| issuers.configs());
    issuers.filter_map(IssuerConfig::console_origin).fold(POLICY.to_owned(), |policy, origin| policy + " " + &origin)
}

/// Any page may import the client. Whether it may call the node is decided by `cors.origins`.
async fn serve_client(state: ApiState, headers: HeaderMap) -> Result<Response, ApiError> {
    let head = [
        (CONTENT_TYPE, "text/javascript; charset=utf-8"),
        (CACHE_CONTROL, "public, max-age=300"),
        (VARY, ACCEPT_ENCODING.as_str()),
        (ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ];
    respond(head, file(&state, "tidegate.js")?, &headers)
}

fn file(state: &ApiState, name: &str) -> Result<&'static [u8], ApiError> {
    let files = state.config().console;
    let detail = if files.is_empty() {
        "this binary was built without the console: run `make run`"
    } else {
        "there is no such file"
    };
    let found = files.iter().find_map(|&(own, compressed)| (own == name).then_some(compressed));
    found.ok_or_else(|| ApiError::new(ErrorCode::RouteNotFound, detail))
}

fn respond(head: impl IntoResponseParts, compressed: &'static [u8], request: &HeaderMap) -> Result<Response, ApiError> {
    if accepts_coding(request, ContentCoding::Gzip) {
        return Ok((head, [(CONTENT_ENCODING, "gzip")], compressed).into_response());
    }
    Ok((head, decompress(compressed)?).into_response())
}

fn decompress(compressed: &[u8]) -> Result<Vec<u8>, ApiError> {
    let mut plain = Vec::new();
    GzDecoder::new(compressed).read_to_end(&mut plain).map_err(|error| ApiError::fault(ErrorCode::Internal, error))?;
    Ok(plain)
}
