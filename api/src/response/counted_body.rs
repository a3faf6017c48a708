//! Response bodies that count against the node's memory limit until they have been sent.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Extensions, HeaderMap, Version};
use axum::response::Response;
use bytes::Bytes;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tidegate_cluster::{Error, Gateway, Permit};

/// The largest body that needs no memory permit. The connection limit bounds the total size of such bodies.
const UNCOUNTED_BYTES_MAX: u64 = 64 << 10;
/// The largest body that needs no permit on HTTP/2, where one connection can have hundreds of responses in flight.
const UNCOUNTED_STREAM_BYTES_MAX: u64 = 1 << 10;

/// A response extension with the body's memory permit, so that middleware can move the permit to a replacement body.
#[derive(Debug, Clone)]
struct BodyPermit(Arc<Permit>);

struct CountedBytes<B> {
    bytes: B,
    _permit: Arc<Permit>,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for CountedBytes<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

/// Wraps `bytes` so that their memory reservation, `permit`, is released only when the last clone is dropped.
pub(crate) fn counted(bytes: impl AsRef<[u8]> + Send + 'static, permit: Arc<Permit>) -> Bytes {
    Bytes::from_owner(CountedBytes { bytes, _permit: permit })
}

/// Builds a 200 response whose memory reservation, `permit`, is held until the body is sent.
pub fn response(headers: HeaderMap, bytes: impl AsRef<[u8]> + Send + 'static, permit: Permit) -> Response {
    let permit = Arc::new(permit);
    let mut response = Response::new(Body::from(counted(bytes, Arc::clone(&permit))));
    *response.headers_mut() = headers;
    response.extensions_mut().insert(BodyPermit(permit));
    response
}

/// Reserves memory for a large response body, unless the handler already has. `is_refusable` is false if the response
/// must be sent because the client needs the request's outcome. If such a response does not fit, it is charged to the
/// caller's limit for request bodies instead.
///
/// # Errors
/// [`Error::Overloaded`] if it does not fit and `is_refusable`.
pub(crate) async fn count(
    response: &mut Response,
    caller: &Gateway,
    version: Version,
    is_refusable: bool,
) -> Result<(), Error> {
    let uncounted = if version == Version::HTTP_2 { UNCOUNTED_STREAM_BYTES_MAX } else { UNCOUNTED_BYTES_MAX };
    let is_large = response.body().size_hint().exact().is_some_and(|bytes| bytes > uncounted);
    if !is_large || response.extensions().get::<BodyPermit>().is_some() {
        return Ok(());
    }

    let collected = std::mem::take(response.body_mut()).collect().await;
    let bytes = collected.map_err(|error| Error::Internal(format!("cannot build a response: {error}")))?.to_bytes();
    let permit = Arc::new(match caller.response_memory().admit(bytes.len()) {
        Err(_) if !is_refusable => caller.request_memory().overdraw(bytes.len()),
        admitted => admitted?,
    });
    *response.body_mut() = Body::from(counted(bytes, Arc::clone(&permit)));
    response.extensions_mut().insert(BodyPermit(permit));
    Ok(())
}

/// Builds a replacement response body that takes over the old body's memory reservation from `extensions`.
pub(crate) fn replacement(extensions: &Extensions, bytes: Vec<u8>) -> Body {
    match extensions.get::<BodyPermit>() {
        Some(BodyPermit(permit)) => Body::from(counted(bytes, Arc::clone(permit))),
        None => Body::from(bytes),
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::{Limit, LimitKind};

    use super::*;

    /// The permit is given back when the last bytes of the body are dropped, also if another body has replaced the
    /// first.
    #[tokio::test]
    async fn bodies_keep_their_permit() {
        let admission = Limit::new(LimitKind::Requests, 100);
        let permit = || admission.admit(60).unwrap();
        let (parts, body) = response(HeaderMap::new(), b"plain".to_vec(), permit()).into_parts();
        drop(parts);
        let bytes = axum::body::to_bytes(body, 100).await.unwrap();
        assert_eq!((bytes.as_ref(), admission.used()), (&b"plain"[..], 60));
        drop(bytes);
        assert_eq!(admission.used(), 0);
        let (parts, plain) = response(HeaderMap::new(), b"plain".to_vec(), permit()).into_parts();
        let coded = replacement(&parts.extensions, b"coded".to_vec());
        drop((plain, parts));
        assert_eq!(admission.used(), 60);
        drop(coded);
        assert_eq!(admission.used(), 0);
    }
}
