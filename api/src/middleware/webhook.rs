//! The CloudEvents webhook validation handshake (CloudEvents HTTP webhooks, section 4). Services such as Azure Event
//! Grid ask for permission with an `OPTIONS` request before they deliver events. The node grants permission on all
//! paths that accept events, because each delivery is authorized separately.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::ALLOW;
use axum::http::{HeaderName, HeaderValue, Method};
use axum::response::Response;

const REQUEST_ORIGIN: HeaderName = HeaderName::from_static("webhook-request-origin");
const ALLOWED_ORIGIN: HeaderName = HeaderName::from_static("webhook-allowed-origin");
const ALLOWED_RATE: HeaderName = HeaderName::from_static("webhook-allowed-rate");

/// The response to a webhook validation request; `None` for all other requests.
pub(super) fn permission(request: &Request) -> Option<Response> {
    let takes_events =
        |path: &str| path.starts_with("/v1/topics/") && (path.ends_with("/raw") || path.ends_with("/values"));
    if request.method() != Method::OPTIONS || !takes_events(request.uri().path()) {
        return None;
    }
    let origin = request.headers().get(REQUEST_ORIGIN)?.clone();
    let mut response = Response::new(Body::empty());
    let headers = response.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static("POST"));
    headers.insert(ALLOWED_ORIGIN, origin);
    headers.insert(ALLOWED_RATE, HeaderValue::from_static("*"));
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only webhook validation requests get this response.
    #[test]
    fn permission_is_given_to_senders_of_events() {
        let request = |method, path: &str, name| {
            Request::builder().method(method).uri(path).header(name, "a.example").body(Body::empty()).unwrap()
        };
        let response = permission(&request(Method::OPTIONS, "/v1/topics/t/raw", REQUEST_ORIGIN)).unwrap();
        assert_eq!(response.headers()[ALLOWED_ORIGIN], "a.example");
        for other in [
            request(Method::POST, "/v1/topics/t/raw", REQUEST_ORIGIN),
            request(Method::OPTIONS, "/v1/topics/t/records", REQUEST_ORIGIN),
            request(Method::OPTIONS, "/v1/topics/t/raw", ALLOW),
        ] {
            assert!(permission(&other).is_none(), "{other:?}");
        }
    }
}
