//! Decodes `Produce` requests and encodes their responses, including versions 0 to 2, which the protocol library lacks.
//! The node serves those versions because librdkafka compresses batches only for a broker that offers version 0.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::{Decodable as _, Encodable as _};

/// The first version that the protocol library supports. It added record batches and the transactional id.
pub(crate) const BATCH_VERSION: i16 = 3;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Decodes a validated request body.
pub(super) fn decode(body: &mut Bytes, version: i16) -> Result<ProduceRequest, Failure> {
    if version >= BATCH_VERSION {
        return Ok(ProduceRequest::decode(body, version)?);
    }

    let acks = body.try_get_i16()?;
    let timeout_ms = body.try_get_i32()?;
    let topic_count = u32::try_from(body.try_get_i32()?)?;
    let topics = (0..topic_count).map(|_| TopicProduceData::decode(body, BATCH_VERSION)).collect::<Result<_, _>>()?;
    Ok(ProduceRequest::default().with_acks(acks).with_timeout_ms(timeout_ms).with_topic_data(topics))
}

pub(super) fn encode(response: &ProduceResponse, version: i16, body: &mut BytesMut) -> Result<(), Failure> {
    // The response of version 2 is the same as in version 3.
    if version >= 2 {
        return Ok(response.encode(body, version.max(BATCH_VERSION))?);
    }

    body.put_i32(response.responses.len().try_into()?);
    for topic in &response.responses {
        body.put_i16(topic.name.len().try_into()?);
        body.put_slice(topic.name.as_bytes());
        body.put_i32(topic.partition_responses.len().try_into()?);
        for partition in &topic.partition_responses {
            body.put_i32(partition.index);
            body.put_i16(partition.error_code);
            body.put_i64(partition.base_offset);
        }
    }
    if version == 1 {
        body.put_i32(response.throttle_time_ms);
    }
    Ok(())
}
