//! Builds and signs push requests according to [Standard Webhooks](https://www.standardwebhooks.com), version 1.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use ring::{digest, hmac};
use serde_json::json;
use tidegate_cluster::{Error, Job, Limit};
use tidegate_model::queues::{PushFormat, PushHeaders, QueueDefinition, SigningKey};
use tidegate_types::Timestamp;
use uuid::Uuid;

use crate::records::write_jobs::{DeliveryFields, JobWriter, raw_value};
use crate::records::write_json::ValueFormat;
use crate::response::counted_body::counted;

const ID: HeaderName = HeaderName::from_static("webhook-id");
const TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");
const SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");
/// The headers that control the connection or describe the body's framing. A queue cannot set them.
const RESERVED_HEADERS: &str = "connection content-encoding content-length expect host keep-alive proxy-connection te trailer transfer-encoding upgrade";
const CUSTOM_HEADERS_MAX: usize = 16;
const CUSTOM_HEADER_BYTES_MAX: usize = 8_192;

/// Formats a key as the Standard Webhooks libraries expect it. The JavaScript library needs the base64 padding.
pub fn secret_text(key: &SigningKey) -> String {
    format!("whsec_{}", STANDARD.encode(&key.bytes))
}

/// Parses a secret that another system has generated; `None` unless it is `whsec_` and 24 to 64 bytes in base64.
pub fn read_secret(text: &str) -> Option<SigningKey> {
    let bytes = STANDARD_NO_PAD.decode(text.strip_prefix("whsec_")?.trim_end_matches('=')).ok()?;
    (24..=64).contains(&bytes.len()).then_some(SigningKey { bytes, ends_at: None })
}

/// Converts the custom headers of a queue's pushes.
///
/// # Errors
/// A message that says why the headers are not allowed. It never contains a header's value.
pub fn custom_headers(PushHeaders(headers): &PushHeaders) -> Result<HeaderMap, String> {
    let bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    if headers.len() > CUSTOM_HEADERS_MAX || bytes > CUSTOM_HEADER_BYTES_MAX {
        return Err(format!(
            "there can be at most {CUSTOM_HEADERS_MAX} headers, with {CUSTOM_HEADER_BYTES_MAX} bytes in all"
        ));
    }

    let convert = |(name, value): (&String, &String)| {
        let name = HeaderName::try_from(name).map_err(|_| "a header's name is empty or has an invalid character")?;
        if [ID, TIMESTAMP, SIGNATURE].contains(&name) || RESERVED_HEADERS.split(' ').any(|reserved| name == reserved) {
            return Err(format!("the header {name} is reserved"));
        }
        let mut value =
            HeaderValue::try_from(value).map_err(|_| format!("the value of {name} has a control character"))?;
        value.set_sensitive(true);
        Ok((name, value))
    };
    headers.iter().map(convert).collect()
}

/// A webhook request for a queue's endpoint, before it is signed.
#[derive(Debug)]
pub(super) struct Message {
    /// The webhook message id, which stays the same when the same records are retried.
    pub(super) id: String,
    pub(super) records: usize,
    headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Message {
    /// Builds the webhook request that delivers a queue's records.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn of(
        queue: &QueueDefinition,
        jobs: &[Job],
        now: Timestamp,
        format: ValueFormat,
        memory: &Limit,
    ) -> Result<Self, Error> {
        let id = id_of(jobs);
        let is_raw = queue.settings.push.as_ref().is_some_and(|push| push.format == PushFormat::Raw);
        if let ([job], true) = (jobs, is_raw) {
            let (mut headers, body) = raw_value(job);
            // These headers only protect browsers, so an endpoint does not need them.
            for name in [CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS] {
                headers.remove(name);
            }
            return Ok(Self { id, records: 1, headers, body });
        }

        let head = head("tidegate.records", queue, now);
        let mut writer = JobWriter::new(head.as_bytes(), jobs.iter().map(|job| &job.record), format, memory)?;
        jobs.iter().try_for_each(|job| writer.push(&job.record, &DeliveryFields::without_receipt(job)))?;
        let (body, permit) = writer.finish(b"}}");
        Ok(Self::json(id, jobs.len(), counted(body, permit.into())))
    }

    pub(super) fn test(queue: &QueueDefinition, now: Timestamp) -> Self {
        Self::json(format!("test-{}", Uuid::new_v4()), 0, (head("tidegate.test", queue, now) + "]}}").into())
    }

    fn json(id: String, records: usize, body: Bytes) -> Self {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        Self { id, records, headers, body }
    }

    /// The headers for one attempt, with one signature for each valid key.
    pub(super) fn signed_headers(&self, keys: &[SigningKey], now: Timestamp) -> HeaderMap {
        let seconds = (now.millis() / 1_000).to_string();
        let valid = keys.iter().filter(|key| key.ends_at.is_none_or(|end| now < end));
        let signatures = Vec::from_iter(valid.map(|key| sign(&key.bytes, &self.id, &seconds, &self.body))).join(" ");

        let mut headers = self.headers.clone();
        for (name, text) in [(ID, &self.id), (TIMESTAMP, &seconds), (SIGNATURE, &signatures)] {
            headers.extend(HeaderValue::from_str(text).ok().map(|value| (name, value)));
        }
        headers
    }
}

/// Builds the start of a webhook's JSON body, up to the first record.
fn head(kind: &str, queue: &QueueDefinition, now: Timestamp) -> String {
    let time = jiff::Timestamp::from_millisecond(now.millis()).unwrap_or_default();
    format!(r#"{{"type":"{kind}","timestamp":"{time}","data":{{"queue":{},"records":["#, json!(queue.name))
}

fn id_of(jobs: &[Job]) -> String {
    if let [job] = jobs {
        return job.record.id.clone();
    }
    let ids = Vec::from_iter(jobs.iter().map(|job| job.record.id.as_str())).join(" ");
    format!("batch-{}", URL_SAFE_NO_PAD.encode(&digest::digest(&digest::SHA256, ids.as_bytes()).as_ref()[..18]))
}

fn sign(key: &[u8], id: &str, seconds: &str, body: &[u8]) -> String {
    let mut signature = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    [id.as_bytes(), b".", seconds.as_bytes(), b".", body].iter().for_each(|part| signature.update(part));
    format!("v1,{}", STANDARD.encode(signature.sign()))
}
