//! The requests of the Durable Streams protocol, as a front end passes them to the gateway.

use std::time::Duration;

use tidegate_cluster::{Error, Gateway, StreamAddress, StreamError, StreamStart};
use tidegate_model::streams::{Action, ContentType, Lifetime, Messages, ProducerPosition, StreamProducer, StreamReply};
use tidegate_types::{StreamName, StreamOffset, TopicName};
use tokio::time::Instant;

use crate::client::Failure;

pub fn address(topic: &str, name: &str) -> StreamAddress {
    StreamAddress { topic: TopicName::new(topic).unwrap(), name: StreamName::new(name.as_bytes()).unwrap() }
}

pub fn creation(ttl: Option<Duration>) -> Action {
    let lifetime = ttl.map(|ttl| Lifetime::TtlMs(ttl.as_millis() as i64));
    Action::Create { content_type: ContentType("text/plain".to_owned()), lifetime, closes: false }
}

pub fn append(producer: Option<(&str, u64, u64)>, closes: bool) -> Action {
    let producer = producer
        .map(|(id, epoch, seq)| StreamProducer { id: id.to_owned(), position: ProducerPosition { epoch, seq } });
    Action::Append { content_type: None, seq: None, producer, closes }
}

pub fn stream_error(failure: &Failure) -> Option<StreamError> {
    if let Failure::Error(Error::Stream(error)) = failure { Some(*error) } else { None }
}

pub async fn write(
    gateway: &Gateway,
    address: StreamAddress,
    action: Action,
    texts: Vec<String>,
) -> Result<StreamReply, Failure> {
    let mut messages = Messages::default();
    texts.iter().for_each(|text| messages.push(text.as_bytes()));
    Ok(gateway.write_stream(&address, action, messages).await?)
}

/// What a reader has received.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Received {
    pub texts: Vec<String>,
    pub next: Option<StreamOffset>,
    pub is_closed: bool,
}

/// Reads from `start` until the reader is up to date, and then follows the stream for `time` or until it is closed.
pub async fn read(
    gateway: &Gateway,
    address: StreamAddress,
    start: StreamStart,
    time: Duration,
) -> Result<Received, Failure> {
    let deadline = Instant::now() + time;
    let mut reader = gateway.open_stream(address, start, !time.is_zero()).await?;
    let mut received = Received::default();
    loop {
        let page = reader.next(deadline).await?;
        received.texts.extend(page.messages.iter().map(|text| String::from_utf8_lossy(text).into_owned()));
        assert!(received.next <= Some(page.next), "a stream's offset has gone back");
        received.next = Some(page.next);
        received.is_closed = page.is_closed;
        if page.is_closed || gateway.is_draining() || (page.is_up_to_date && Instant::now() >= deadline) {
            return Ok(received);
        }
    }
}
