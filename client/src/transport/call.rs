//! Types for an HTTP request, independent of the server that it is sent to, and for its response.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidegate_types::BatchHeader;
use tidegate_types::limits::BATCH_HEADER_BYTES;

use crate::error::Error;

/// The size limit for responses without records. Describing a topic with 10,000 partitions takes 3 MiB.
pub(crate) const RESPONSE_BYTES: usize = 16 << 20;

/// The page size for list requests, which is the largest that the server allows.
pub(crate) const PAGE_ITEMS: u32 = 1000;

/// The largest accepted response. It depends on what the request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseLimit {
    /// The response body may have at most this many bytes.
    Bytes(usize),
    /// The response may contain record batches up to this total size, or a single larger batch.
    Batches(usize),
}

impl ResponseLimit {
    /// Returns the size limit for a response whose first bytes are `start`. The limit can grow once the first batch's
    /// header has arrived, because a single batch may exceed the requested size.
    pub(crate) fn bytes(self, start: &[u8]) -> usize {
        match self {
            Self::Bytes(bytes) => bytes,
            // The header is incomplete, so the size of the batch is not known yet.
            Self::Batches(bytes) if start.len() < BATCH_HEADER_BYTES => bytes.max(BATCH_HEADER_BYTES),
            Self::Batches(bytes) => BatchHeader::parse(start).map_or(bytes, |header| header.total_bytes().max(bytes)),
        }
    }
}

/// An HTTP request that can be sent to any server. It does not implement `Debug`, because its headers and body can
/// contain a password.
pub(crate) struct Call {
    pub(crate) method: Method,
    /// The API version that starts the URL path (`v1`); `None` for paths outside the versioned API.
    pub(crate) version: Option<&'static str>,
    pub(crate) path: Vec<String>,
    pub(crate) query: Vec<(&'static str, String)>,
    pub(crate) body: Option<RequestBody>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) bound: ResponseLimit,
    pub(crate) headers: Vec<(&'static str, String)>,
}

#[derive(Clone)]
pub(crate) struct RequestBody {
    pub(crate) content_type: HeaderValue,
    pub(crate) bytes: Bytes,
}

impl Call {
    /// A request for `path` under `/v1/`, without a body.
    pub(crate) fn new<S: AsRef<str>>(method: Method, path: impl IntoIterator<Item = S>) -> Self {
        Self {
            method,
            version: Some("v1"),
            path: path.into_iter().map(|s| s.as_ref().to_owned()).collect(),
            query: Vec::new(),
            body: None,
            timeout: None,
            headers: Vec::new(),
            bound: ResponseLimit::Bytes(RESPONSE_BYTES),
        }
    }

    /// A request for `/name`, outside the versioned API.
    pub(crate) fn unversioned(method: Method, name: &str) -> Self {
        Self { version: None, ..Self::new(method, [name]) }
    }

    pub(crate) fn query(mut self, name: &'static str, value: &(impl ToString + ?Sized)) -> Self {
        self.query.push((name, value.to_string()));
        self
    }

    pub(crate) fn query_if<T: ToString>(self, name: &'static str, value: Option<T>) -> Self {
        match value {
            Some(value) => self.query(name, &value),
            None => self,
        }
    }

    pub(crate) fn body(mut self, content_type: &'static str, body: Bytes) -> Self {
        self.body = Some(RequestBody { content_type: HeaderValue::from_static(content_type), bytes: body });
        self
    }

    pub(crate) fn json(self, body: &impl Serialize) -> Result<Self, Error> {
        let body = serde_json::to_vec(body).map_err(|error| Error::Input(error.to_string()))?;
        Ok(self.body("application/json", body.into()))
    }

    /// Overrides the client's timeout for this request.
    pub(crate) fn within(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the size limit for a response that contains records.
    pub(crate) fn bounded(mut self, bound: ResponseLimit) -> Self {
        self.bound = bound;
        self
    }

    pub(crate) fn describe(&self) -> String {
        let path = self.version.into_iter().chain(self.path.iter().map(String::as_str)).collect::<Vec<_>>().join("/");
        format!("{} /{path}", self.method)
    }
}

/// A page of a listing.
#[derive(Debug, Deserialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    pub(crate) next_page_token: Option<String>,
}

/// A complete response with a 2xx status.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) call: String,
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpResponse {
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body)
            .map_err(|error| self.unexpected(&self.foreign().unwrap_or_else(|| error.to_string())))
    }

    /// Returns an explanation if the response is not JSON, which suggests that the server is not a Tidegate node.
    fn foreign(&self) -> Option<String> {
        let kind =
            self.headers.get(CONTENT_TYPE).map_or("without a content type", |value| value.to_str().unwrap_or_default());
        (!kind.contains("json")).then(|| format!("it is {kind}, not JSON; is the server a Tidegate node?"))
    }

    /// Parses a required header.
    pub(crate) fn header<T: std::str::FromStr>(&self, name: &str) -> Result<T, Error> {
        let text = self.headers.get(name).and_then(|value| value.to_str().ok());
        text.and_then(|text| text.parse().ok())
            .ok_or_else(|| self.unexpected(&format!("its header '{name}' is missing or unreadable")))
    }

    pub(crate) fn unexpected(&self, reason: &str) -> Error {
        Error::BadResponse { call: self.call.clone(), reason: reason.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::Codec;

    use super::*;
    use crate::record::NewRecord;

    /// Only a single batch may be larger than requested, and only as large as its header says.
    #[test]
    fn limits() {
        let batch = crate::batch::encode(&[NewRecord::bytes(vec![1; 5_000]).timestamp(1)], Codec::None).unwrap();
        assert_eq!(ResponseLimit::Bytes(7).bytes(&batch), 7);
        assert_eq!(ResponseLimit::Batches(1_000).bytes(&batch), batch.len());
        assert_eq!(ResponseLimit::Batches(1_000).bytes(&batch[..60]), 1_000);
        assert_eq!(ResponseLimit::Batches(1).bytes(&[]), BATCH_HEADER_BYTES);
        assert_eq!(ResponseLimit::Batches(9_000).bytes(&batch), 9_000);
        assert_eq!(ResponseLimit::Batches(1_000).bytes(&[0; 100]), 1_000);
    }
}
