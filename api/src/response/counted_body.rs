//! Response bodies whose memory counts as in use until they are sent.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Extensions, HeaderMap};
use axum::response::Response;
use bytes::Bytes;
use tidegate_cluster::Permit;

/// The permit of a response's body, among the response's extensions: a middleware that replaces the body needs it for
/// the new one.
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

/// Bytes that keep `permit` until the last clone is dropped.
pub(crate) fn counted(bytes: impl AsRef<[u8]> + Send + 'static, permit: Arc<Permit>) -> Bytes {
    Bytes::from_owner(CountedBytes { bytes, _permit: permit })
}

/// A response with status 200 whose body keeps `permit` until it is sent.
pub fn response(headers: HeaderMap, bytes: impl AsRef<[u8]> + Send + 'static, permit: Permit) -> Response {
    let permit = Arc::new(permit);
    let mut response = Response::new(Body::from(counted(bytes, Arc::clone(&permit))));
    *response.headers_mut() = headers;
    response.extensions_mut().insert(BodyPermit(permit));
    response
}

/// A new body for the response with these extensions. It keeps the permit of the old one.
pub(crate) fn replacement(extensions: &mut Extensions, bytes: Vec<u8>) -> Body {
    match extensions.remove::<BodyPermit>() {
        Some(BodyPermit(permit)) => Body::from(counted(bytes, permit)),
        None => Body::from(bytes),
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::Admission;

    use super::*;

    /// The permit is given back when the last bytes of the body are dropped, also if another body has replaced the
    /// first.
    #[tokio::test]
    async fn bodies_keep_their_permit() {
        let admission = Admission::new("test", 100);
        let permit = || admission.admit(60).unwrap();
        let (parts, body) = response(HeaderMap::new(), b"plain".to_vec(), permit()).into_parts();
        drop(parts);
        let bytes = axum::body::to_bytes(body, 100).await.unwrap();
        assert_eq!((bytes.as_ref(), admission.used()), (&b"plain"[..], 60));
        drop(bytes);
        assert_eq!(admission.used(), 0);
        let (mut parts, plain) = response(HeaderMap::new(), b"plain".to_vec(), permit()).into_parts();
        let coded = replacement(&mut parts.extensions, b"coded".to_vec());
        drop((plain, parts));
        assert_eq!(admission.used(), 60);
        drop(coded);
        assert_eq!(admission.used(), 0);
    }
}
