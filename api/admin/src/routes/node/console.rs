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

/// The console's `Content-Security-Policy`. It allows only the console's own files and the node's API, plus inline
/// styles, because the UI library sets styles from scripts.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'self'; form-action 'none'; connect-src 'self'";
/// The start of the `<base>` element in the console's `index.html`. The console resolves the URLs of its files, its
/// pages and the API against this element.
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

/// Serves a console file. Every path outside `assets/` is a client-side route, and returns `index.html`.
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
    // The file name contains a hash of the content, so the file can be cached indefinitely.
    let head = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "public, max-age=31536000, immutable"),
        (VARY, ACCEPT_ENCODING.as_str()),
    ];
    respond(head, compressed, &headers)
}

/// The content security policy, extended so that the page can reach the identity providers used for sign-in.
fn policy(state: &ApiState) -> String {
    let issuers = state.config().issuers.iter().flat_map(|issuers| issuers.configs());
    issuers.filter_map(IssuerConfig::console_origin).fold(POLICY.to_owned(), |policy, origin| policy + " " + &origin)
}

/// Serves the TypeScript client. Any page may import it; `cors.origins` decides which pages may send API requests.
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
        "there is no such file in the web console"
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
