//! Requests that address one key of a topic with a key index: its latest value, its records, conditional appends and
//! deletion, and the listing of a topic's keys.
//!
//! These requests are retried after transient errors, including `index-building`, until the client's timeout has
//! passed, but for at most five minutes. Writes carry an idempotency key, so retries create no duplicates.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use reqwest::Method;
use serde::de::Error as _;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tidegate_types::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use tidegate_types::{ErrorCode, Key};

use crate::client::Client;
use crate::error::Error;
use crate::fetch::{Fetch, FetchedRecords};
use crate::produce::{ProduceOptions, Produced};
use crate::record::{ConditionalRecord, NewRecord, from_either, serialize_bytes};
use crate::retry;
use crate::transport::call::{Call, PAGE_ITEMS, ResponseLimit};

/// The latest value of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    pub bytes: Bytes,
    /// The value's media type, if the server knows it.
    pub content_type: Option<String>,
    pub partition: u32,
    /// The offset of the record that has this value.
    pub offset: u64,
    /// The offset after the key's last record. Pass it as `expected_key_end` to write only if the key is unchanged.
    pub key_end: u64,
}

/// A page of one key's records.
#[derive(Debug, Clone, PartialEq)]
pub struct KeyRecords {
    /// The records, and the offset at which the next page starts.
    pub page: FetchedRecords,
    pub partition: u32,
    /// The offset after the key's last record, which may be on a later page. It is 0 if the key has no record, or if
    /// its last record is a tombstone.
    pub key_end: u64,
}

/// A page of a topic's keys, sorted by their bytes.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct KeyPage {
    /// The keys. A page can be empty even though more pages follow.
    pub items: Vec<ListedKey>,
    /// The token for the next page; `None` on the last page.
    pub next_page_token: Option<String>,
}

/// A key that has records and is not deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedKey {
    pub key: Bytes,
    pub partition: u32,
    /// The offset after the key's last record.
    pub key_end: u64,
}

impl<'de> Deserialize<'de> for ListedKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Wire {
            key: Option<String>,
            key_base64: Option<String>,
            partition: u32,
            key_end: u64,
        }

        let Wire { key, key_base64, partition, key_end } = Wire::deserialize(deserializer)?;
        let key = from_either::<D::Error>(key, key_base64)?.ok_or_else(|| D::Error::missing_field("key"))?;
        Ok(Self { key, partition, key_end })
    }
}

impl Serialize for ListedKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        serialize_bytes(&mut map, &self.key, "key", "key_base64")?;
        map.serialize_entry("partition", &self.partition)?;
        map.serialize_entry("key_end", &self.key_end)?;
        map.end()
    }
}

/// Builds a request for a key, or for the resource `below` it. The key is sent in base64url, because a URL path cannot
/// carry every key: it may be `..`, or not be UTF-8.
fn key_call(method: Method, topic: &str, key: &[u8], below: Option<&str>) -> Result<Call, Error> {
    Key::new(key).map_err(|error| Error::Input(error.to_string()))?;
    let encoded = URL_SAFE_NO_PAD.encode(key);
    let path = ["topics", topic, "keys", encoded.as_str()].into_iter().chain(below);
    Ok(Call::new(method, path).query("key_encoding", "base64url"))
}

impl Client {
    /// Returns the latest value of a key; `None` if the key has no record or is deleted.
    ///
    /// # Errors
    /// Fails with `topic-not-found` or `no-key-index`; [`Error::Input`] if the key does not have 1 to 1,024 bytes. The
    /// common request errors also apply.
    pub async fn key_value(&self, topic: &str, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        let call = key_call(Method::GET, topic, key, None)?.bounded(ResponseLimit::Bytes(BATCH_DECOMPRESSED_BYTES_MAX));
        let response = match retry::send(self, &call).await {
            Err(Error::Problem(problem)) if problem.known_code() == Some(ErrorCode::KeyNotFound) => return Ok(None),
            response => response?,
        };
        Ok(Some(KeyValue {
            content_type: response.header("content-type").ok(),
            partition: response.header("record-partition")?,
            offset: response.header("record-offset")?,
            key_end: response.header("key-end")?,
            bytes: response.body,
        }))
    }

    /// Returns a page of a key's records, oldest first. Waits for new records if [`Fetch::max_wait`] is set.
    ///
    /// [`crate::StartPosition::Tail`] counts only the key's records, and [`Fetch::min_bytes`] has no effect. An unknown
    /// key has an empty page.
    ///
    /// # Errors
    /// Same as [`Client::key_value`], and `offset-out-of-range`.
    pub async fn key_records(&self, topic: &str, key: &[u8], fetch: &Fetch) -> Result<KeyRecords, Error> {
        #[derive(Deserialize)]
        struct Position {
            partition: u32,
            key_end: u64,
        }

        let fetch = Fetch { min_bytes: None, ..*fetch };
        let call = fetch.on_records(key_call(Method::GET, topic, key, Some("records"))?);
        let limit = self.router().transport().timeout_of(&call).saturating_add(fetch.max_wait.unwrap_or_default());
        let response = retry::send(self, &call.within(limit)).await?;

        // `serde(flatten)` would not preserve the bytes of JSON values, so the body is parsed twice.
        let Position { partition, key_end } = response.json()?;
        Ok(KeyRecords { page: FetchedRecords::read(&response, fetch.start())?, partition, key_end })
    }

    /// Appends records to a key. The records' own keys are ignored. The key's new `key_end` is the last record's offset
    /// plus 1.
    ///
    /// With `expected_key_end`, the records are written only if that is still the key's `key_end`. Use 0 for a key that
    /// must not exist yet. The options must not have [`crate::Acks::None`].
    ///
    /// # Errors
    /// Fails with `key-changed` if the condition is not met. Nothing was written then, and [`Error::key_end`] returns
    /// the current value. See also [`Client::key_value`] and [`Client::produce`].
    pub async fn append_to_key(
        &self,
        topic: &str,
        key: &[u8],
        expected_key_end: Option<u64>,
        records: &[NewRecord],
        options: &ProduceOptions,
    ) -> Result<Produced, Error> {
        #[derive(Serialize)]
        struct Envelope {
            records: Vec<ConditionalRecord>,
        }

        let key = Bytes::copy_from_slice(key);
        let body = Envelope { records: ConditionalRecord::of_key(&key, expected_key_end, records.iter().cloned()) };
        let call = Call::new(Method::POST, ["topics", topic, "records"]).json(&body)?;
        self.write_once(call, records.len(), options).await
    }

    /// Deletes a key by writing a tombstone. With `expected_key_end`, it does so only if the key is unchanged.
    ///
    /// # Errors
    /// Same as [`Client::append_to_key`].
    pub async fn delete_key(&self, topic: &str, key: &[u8], expected_key_end: Option<u64>) -> Result<Produced, Error> {
        let call = key_call(Method::DELETE, topic, key, None)?.query_if("expected_key_end", expected_key_end);
        self.write_once(call, 1, &ProduceOptions::default()).await
    }

    /// Deletes a stream of the Durable Streams protocol, which is a key of a topic with `key.index=streams`.
    ///
    /// # Errors
    /// Fails with `topic-not-found`, `no-key-index` or `stream-not-found`. The common request errors also apply.
    pub async fn delete_stream(&self, topic: &str, name: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["topics", topic, "streams", name])).await.map(drop)
    }

    async fn write_once(&self, call: Call, records: usize, options: &ProduceOptions) -> Result<Produced, Error> {
        let mut call = options.on(call);
        call.headers.push(("idempotency-key", retry::new_key()));
        Produced::read(&retry::send(self, &call).await?, options.acks, records)
    }

    /// Returns a page of up to 1,000 keys that start with `prefix`. To get the next page, repeat the call with this
    /// page's `next_page_token`.
    ///
    /// # Errors
    /// Fails with `topic-not-found` or `no-key-index`. The common request errors also apply.
    pub async fn list_keys(&self, topic: &str, prefix: &[u8], page_token: Option<&str>) -> Result<KeyPage, Error> {
        let call = Call::new(Method::GET, ["topics", topic, "keys"])
            .query("key_encoding", "base64url")
            .query_if("prefix", (!prefix.is_empty()).then(|| URL_SAFE_NO_PAD.encode(prefix)))
            .query("limit", &PAGE_ITEMS)
            .query_if("page_token", page_token);
        let response = retry::send(self, &call).await?;

        let page: KeyPage = response.json()?;
        if page_token.is_some() && page.next_page_token.as_deref() == page_token {
            return Err(response.unexpected("its page token does not advance"));
        }
        Ok(page)
    }
}
