//! A validated Kafka request frame. Unvalidated bytes never reach a decoder.

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, ProduceRequest};
use kafka_protocol::protocol::{Decodable, StrBytes};

use super::apis::APIS;
use super::layout::{FrameCursor, LayoutError};
use super::produce;

/// Approximate memory for one decoded element and its part of the response.
const ELEMENT_BYTES: usize = 256;

/// Why a frame cannot be read or written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("this node does not serve version {version} of the Kafka request type with API key {key}")]
    Unknown { key: i16, version: i16 },
    /// The client sent `ApiVersions` in a version that is newer than this node supports. The response lists the
    /// versions that the client can use instead.
    #[error("this node does not serve the requested version of ApiVersions; use an older version")]
    NewerClient { correlation_id: i32 },
    #[error("a request frame is too short to contain an API key and a version")]
    Unnamed,
    #[error("version {version} of request {key:?} is malformed: {reason}")]
    Malformed { key: ApiKey, version: i16, reason: String },
    #[error("a response cannot be encoded: {0}")]
    Encoding(String),
}

#[derive(Debug)]
pub struct Request {
    pub key: ApiKey,
    pub version: i16,
    pub(crate) correlation_id: i32,
    pub client_id: StrBytes,
    /// The memory that the decoded request needs in addition to its frame.
    pub(crate) decoded_bytes: usize,
    pub(super) body: Bytes,
}

impl Request {
    /// Validates a frame, given without its length prefix. As in Kafka, bytes after the last field are ignored.
    pub fn of(frame: &Bytes) -> Result<Self, WireError> {
        let mut walk = FrameCursor { rest: frame, ..FrameCursor::default() };
        let key = i16::from_be_bytes(walk.fixed().map_err(|_| WireError::Unnamed)?);
        let version = i16::from_be_bytes(walk.fixed().map_err(|_| WireError::Unnamed)?);
        let api = APIS.iter().find(|api| api.key as i16 == key).ok_or(WireError::Unknown { key, version })?;
        let malformed = |fault: LayoutError| WireError::Malformed { key: api.key, version, reason: fault.to_owned() };

        let correlation_id = i32::from_be_bytes(walk.fixed().map_err(malformed)?);
        if !api.versions.contains(&version) {
            return Err(match api.key {
                ApiKey::ApiVersions => WireError::NewerClient { correlation_id },
                _ => WireError::Unknown { key, version },
            });
        }

        // The client's id has the old encoding in all versions.
        let client_id = StrBytes::from_utf8(frame.slice_ref(walk.text().map_err(malformed)?)).unwrap_or_default();
        walk.version = version;
        walk.is_flexible = api.key.request_header_version(version) >= 2;
        walk.row(&[]).map_err(malformed)?;

        let start = frame.len() - walk.rest.len();
        walk.row(api.fields).map_err(malformed)?;
        let body = frame.slice(start..frame.len() - walk.rest.len());
        Ok(Self {
            key: api.key,
            version,
            correlation_id,
            client_id,
            decoded_bytes: walk.elements * ELEMENT_BYTES,
            body,
        })
    }

    /// Decodes the request body without copying: strings and byte fields are slices of the frame.
    pub fn decode<R: Decodable>(&self) -> Result<R, WireError> {
        let (mut body, version) = self.decodable();
        R::decode(&mut body, version).map_err(|error| self.malformed(&error))
    }

    /// As [`Request::decode`], for a `Produce` request of any version.
    pub(crate) fn decode_produce(&self) -> Result<ProduceRequest, WireError> {
        produce::decode(&mut self.body.clone(), self.version).map_err(|error| self.malformed(&error))
    }

    fn malformed(&self, reason: &impl ToString) -> WireError {
        WireError::Malformed { key: self.key, version: self.version, reason: reason.to_string() }
    }

    /// Returns the request body and the version in which to decode it. Version 2 of `ShareFetch` and `ShareAcknowledge`
    /// is converted to version 1, which the protocol library supports. The flags that version 2 adds make no difference
    /// to Tidegate.
    pub(super) fn decodable(&self) -> (Bytes, i16) {
        let (number_bytes, flag_bytes) = match (self.key, self.version) {
            (ApiKey::ShareFetch, 2) => (24, 2),
            (ApiKey::ShareAcknowledge, 2) => (4, 1),
            _ => return (self.body.clone(), self.version),
        };

        // The body is valid, and begins with the group, the member and some numbers.
        let mut walk = FrameCursor { rest: &self.body, is_flexible: true, ..FrameCursor::default() };
        let _ = walk.text().and(walk.text());
        let flags = self.body.len() - walk.rest.len() + number_bytes;
        ([&self.body[..flags], &self.body[flags + flag_bytes..]].concat().into(), 1)
    }
}
