//! Typed keys and values: serializers, and a producer and a consumer that use them.
//!
//! ```no_run
//! # use tidegate_client::serializer::{Json, Text, TypedConsumer, TypedProducer};
//! # use tidegate_client::Client;
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let producer = TypedProducer::new(client.producer().build()?, Text, Json);
//! producer.send("readings", Some("sensor-1"), &vec![20.5, 21.0]).await?.await?;
//!
//! let mut consumer = TypedConsumer::new(client.consumer().topic("readings").build().await?, Text, Json);
//! let records: Option<Vec<_>> = consumer.next::<String, Vec<f64>>().await?;
//! # Ok(())
//! # }
//! ```

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_types::{Encoding, Record};

use crate::consumer::{Consumer, ConsumerError};
use crate::error::Error;
use crate::producer::{Delivery, Producer, ProducerError};
use crate::record::{Header, NewRecord, Value};

/// Serializes a `T` as a record value. A key is serialized in the same way, and only the resulting bytes are used.
pub trait Serializer<T: ?Sized> {
    /// Serializes `value` as a record value.
    ///
    /// # Errors
    /// [`Error::Input`] if `value` cannot be converted.
    fn serialize(&self, value: &T) -> Result<Value, Error>;
}

/// Converts bytes into a `T`.
pub trait Deserializer<T> {
    /// Deserializes a record's key or value. `encoding` is the format that the record's producer declared, and is
    /// always `Unknown` for keys. It is only a hint, so an implementation must be prepared for arbitrary `bytes`.
    ///
    /// # Errors
    /// [`Error::Input`] if the bytes cannot be converted.
    fn deserialize(&self, encoding: Encoding, bytes: &[u8]) -> Result<T, Error>;
}

/// Serializes and deserializes values as JSON.
#[derive(Debug, Clone, Copy, Default)]
pub struct Json;

impl<T: Serialize + ?Sized> Serializer<T> for Json {
    fn serialize(&self, value: &T) -> Result<Value, Error> {
        serde_json::value::to_raw_value(value).map(Value::Json).map_err(|error| Error::Input(error.to_string()))
    }
}

impl<T: DeserializeOwned> Deserializer<T> for Json {
    fn deserialize(&self, _: Encoding, bytes: &[u8]) -> Result<T, Error> {
        serde_json::from_slice(bytes).map_err(|error| Error::Input(error.to_string()))
    }
}

/// Serializes and deserializes strings as UTF-8.
#[derive(Debug, Clone, Copy, Default)]
pub struct Text;

impl<T: AsRef<str> + ?Sized> Serializer<T> for Text {
    fn serialize(&self, value: &T) -> Result<Value, Error> {
        Ok(Value::Text(value.as_ref().to_owned()))
    }
}

impl Deserializer<String> for Text {
    fn deserialize(&self, _: Encoding, bytes: &[u8]) -> Result<String, Error> {
        std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| Error::Input(error.to_string()))
    }
}

/// Passes bytes through unchanged.
#[derive(Debug, Clone, Copy, Default)]
pub struct Raw;

impl<T: AsRef<[u8]> + ?Sized> Serializer<T> for Raw {
    fn serialize(&self, value: &T) -> Result<Value, Error> {
        Ok(Value::Bytes(Bytes::copy_from_slice(value.as_ref())))
    }
}

impl Deserializer<Bytes> for Raw {
    fn deserialize(&self, _: Encoding, bytes: &[u8]) -> Result<Bytes, Error> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}

impl Deserializer<Vec<u8>> for Raw {
    fn deserialize(&self, _: Encoding, bytes: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(bytes.to_vec())
    }
}

/// Returns the bytes of a serialized value for use as a key.
fn key_bytes(value: Value) -> Option<Bytes> {
    match value {
        Value::Json(json) => Some(Box::<str>::from(json).into_boxed_bytes().into()),
        Value::Text(text) => Some(text.into()),
        Value::Bytes(bytes) => Some(bytes),
        Value::Tombstone => None,
    }
}

/// A [`Producer`] of typed keys and values.
#[derive(Debug, Clone)]
pub struct TypedProducer<K, V> {
    producer: Producer,
    keys: K,
    values: V,
}

impl<K, V> TypedProducer<K, V> {
    /// Returns a producer that converts keys with `keys` and values with `values`.
    pub const fn new(producer: Producer, keys: K, values: V) -> Self {
        Self { producer, keys, values }
    }

    /// Returns the underlying producer, for calling `flush`, `close` or `metrics`.
    pub const fn producer(&self) -> &Producer {
        &self.producer
    }

    /// Sends a record, like [`Producer::send`].
    ///
    /// # Errors
    /// [`ProducerError::Input`] if the key or the value cannot be converted; errors of [`Producer::send`].
    pub async fn send<A: ?Sized, B: ?Sized>(
        &self,
        topic: &str,
        key: Option<&A>,
        value: &B,
    ) -> Result<Delivery, ProducerError>
    where
        K: Serializer<A>,
        V: Serializer<B>,
    {
        let input = |error: Error| ProducerError::Input(error.to_string());
        let mut record = NewRecord::new(self.values.serialize(value).map_err(input)?);
        record.key = key.map(|key| self.keys.serialize(key)).transpose().map_err(input)?.and_then(key_bytes);
        self.producer.send(topic, record).await
    }
}

/// A record with its converted key and value.
#[derive(Debug, Clone, PartialEq)]
pub struct TypedRecord<A, B> {
    pub topic: Arc<str>,
    pub partition: u32,
    /// The offset in the partition.
    pub offset: u64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The key, if there is one.
    pub key: Option<A>,
    /// The value; `None` for a tombstone.
    pub value: Option<B>,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

/// A [`Consumer`] of typed keys and values.
#[derive(Debug)]
pub struct TypedConsumer<K, V> {
    consumer: Consumer,
    keys: K,
    values: V,
}

impl<K, V> TypedConsumer<K, V> {
    /// Returns a consumer that converts keys with `keys` and values with `values`.
    pub const fn new(consumer: Consumer, keys: K, values: V) -> Self {
        Self { consumer, keys, values }
    }

    /// Returns the underlying consumer, for calling `seek`, `pause` or `position`.
    pub const fn consumer(&mut self) -> &mut Consumer {
        &mut self.consumer
    }

    /// Returns the next records, like [`Consumer::next`].
    ///
    /// # Errors
    /// [`Error::Input`] with the offset of a record that cannot be converted. The consumer has then moved past that
    /// record's batch; use [`Consumer::seek`] to go back. The errors of [`Consumer::next`] also apply.
    pub async fn next<A, B>(&mut self) -> Result<Option<Vec<TypedRecord<A, B>>>, ConsumerError>
    where
        K: Deserializer<A>,
        V: Deserializer<B>,
    {
        let Some(batch) = self.consumer.next().await? else { return Ok(None) };
        let read = |record: Record<'_>| {
            let offset = record.offset.get();
            self.read(&batch.topic, batch.partition, &record).map_err(|error| ConsumerError {
                topic: Arc::clone(&batch.topic),
                partition: batch.partition,
                error: Error::Input(format!("the record at offset {offset} cannot be read: {error}")),
            })
        };
        batch.iter().map(read).collect::<Result<_, _>>().map(Some)
    }

    fn read<A, B>(&self, topic: &Arc<str>, partition: u32, record: &Record<'_>) -> Result<TypedRecord<A, B>, Error>
    where
        K: Deserializer<A>,
        V: Deserializer<B>,
    {
        let header = |h: tidegate_types::record::Header<'_>| Header {
            name: h.name.to_owned(),
            value: h.value.map(Bytes::copy_from_slice),
        };
        Ok(TypedRecord {
            topic: Arc::clone(topic),
            partition,
            offset: record.offset.get(),
            timestamp: record.timestamp.millis(),
            key: record.key.map(|key| self.keys.deserialize(Encoding::Unknown, key)).transpose()?,
            value: record.value.map(|value| self.values.deserialize(record.encoding, value)).transpose()?,
            headers: record.headers.iter().map(header).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values are the same after conversion to bytes and back. Invalid bytes are an error.
    #[test]
    fn conversions() {
        let json: Value = Json.serialize(&("a", 1)).unwrap();
        let pair: (String, u8) = Json.deserialize(Encoding::Json, json.as_bytes().unwrap()).unwrap();
        assert_eq!(pair, ("a".to_owned(), 1));
        let text: Value = Text.serialize("é").unwrap();
        assert_eq!(Text.deserialize(Encoding::Text, text.as_bytes().unwrap()).unwrap(), "é");
        let raw: Value = Raw.serialize(&[0xff_u8, 0]).unwrap();
        let back: Vec<u8> = Raw.deserialize(Encoding::Bytes, raw.as_bytes().unwrap()).unwrap();
        assert_eq!(back, [0xff, 0]);
        assert!(Text.deserialize(Encoding::Text, &[0xff]).is_err());
        assert!(Deserializer::<u8>::deserialize(&Json, Encoding::Json, b"{").is_err());
        assert_eq!(key_bytes(Json.serialize(&1).unwrap()).as_deref(), Some(&b"1"[..]));
    }
}
