//! Builds the responses to `ShareFetch` and `ShareAcknowledge`.

use std::collections::BTreeMap;
use std::fmt::Display;

use bytes::BufMut as _;
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::share_acknowledge_response::{self as acknowledged, ShareAcknowledgeTopicResponse};
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{ShareAcknowledgeResponse, ShareFetchResponse};
use kafka_protocol::protocol::{Encodable as _, StrBytes};
use tidegate_cluster::{Error, Job};
use tidegate_kafka::errors::{code, message};
use tidegate_kafka::share_session::PartitionKey;
use tidegate_kafka::wire::{Body, WireError};
use tidegate_types::batch::BatchBase;

/// The protocol version in which share responses are encoded, even for version 2 requests, because the protocol library
/// supports only version 1. A `ShareFetch` response has the same format in both versions. For a version 2
/// `ShareAcknowledge` response, one more field is inserted after encoding.
const ENCODED_VERSION: i16 = 1;

/// An error that fails a whole share request rather than one partition.
pub(super) struct Refused {
    code: i16,
    message: Option<StrBytes>,
}

impl Refused {
    pub(super) fn new(error: Kafka, detail: &impl Display) -> Self {
        Self { code: error.code(), message: message(detail) }
    }

    pub(super) fn of(error: &Error) -> Self {
        Self { code: code(error), message: message(error) }
    }

    pub(super) fn of_fetch(self) -> Result<Body, WireError> {
        Body::of(
            &ShareFetchResponse::default().with_error_code(self.code).with_error_message(self.message),
            ENCODED_VERSION,
        )
    }

    pub(super) fn of_acknowledge(self, version: i16) -> Result<Body, WireError> {
        let response = ShareAcknowledgeResponse::default().with_error_code(self.code).with_error_message(self.message);
        encode_acknowledged(&response, 0, version)
    }
}

/// The per-partition results of a response.
#[derive(Default)]
pub(super) struct PartitionResponses(BTreeMap<PartitionKey, PartitionResponse>);

pub(super) struct PartitionResponse(PartitionData);

impl PartitionResponses {
    pub(super) fn of(&mut self, at: PartitionKey) -> &mut PartitionResponse {
        let Self(all) = self;
        all.entry(at).or_insert_with(|| {
            let leader = LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1);
            let data = PartitionData::default().with_partition_index(at.index).with_current_leader(leader);
            PartitionResponse(data.with_records(Some(Default::default())))
        })
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        let Self(all) = self;
        all.keys().copied()
    }

    fn by_topic(self) -> impl Iterator<Item = (uuid::Uuid, Vec<PartitionData>)> {
        let Self(all) = self;
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        all.into_iter().for_each(|(at, PartitionResponse(data))| topics.entry(at.topic_id).or_default().push(data));
        topics.into_iter()
    }

    pub(super) fn of_fetch(self, lease_ms: u32) -> Result<Body, WireError> {
        let topic =
            |(id, partitions)| ShareFetchableTopicResponse::default().with_topic_id(id).with_partitions(partitions);
        let response = ShareFetchResponse::default().with_acquisition_lock_timeout_ms(lease_ms.cast_signed());
        Body::of(&response.with_responses(self.by_topic().map(topic).collect()), ENCODED_VERSION)
    }

    pub(super) fn of_acknowledge(self, lease_ms: u32, version: i16) -> Result<Body, WireError> {
        let partition = |data: PartitionData| {
            acknowledged::PartitionData::default()
                .with_partition_index(data.partition_index)
                .with_error_code(data.acknowledge_error_code)
                .with_error_message(data.acknowledge_error_message)
                .with_current_leader(acknowledged::LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1))
        };
        let topics = self.by_topic().map(|(id, partitions)| {
            let partitions = partitions.into_iter().map(partition).collect();
            ShareAcknowledgeTopicResponse::default().with_topic_id(id).with_partitions(partitions)
        });
        encode_acknowledged(&ShareAcknowledgeResponse::default().with_responses(topics.collect()), lease_ms, version)
    }
}

/// Encodes a `ShareAcknowledge` response. Version 2 inserts the acquisition lock timeout before the topics (KIP-1222).
fn encode_acknowledged(response: &ShareAcknowledgeResponse, lease_ms: u32, version: i16) -> Result<Body, WireError> {
    let mut body = Body::of(response, ENCODED_VERSION)?;
    if version > ENCODED_VERSION {
        // Without topics, a response ends with two empty lists and no tagged field.
        let head = ShareAcknowledgeResponse::default().with_error_message(response.error_message.clone());
        let head_bytes =
            head.compute_size(ENCODED_VERSION).map_err(|error| WireError::Encoding(error.to_string()))? - 3;

        let rest = body.bytes().split_off(head_bytes);
        body.bytes().put_u32(lease_ms);
        body.bytes().extend_from_slice(&rest);
    }
    Ok(body)
}

impl PartitionResponse {
    /// Sets this partition's fetch error.
    pub(super) fn fail(&mut self, code: i16, detail: &impl Display) {
        let Self(data) = self;
        data.error_code = code;
        data.error_message = message(detail);
    }

    /// Sets the acknowledgement error, unless one is already set.
    pub(super) fn refuse(&mut self, code: i16, detail: &impl Display) {
        let Self(data) = self;
        if data.acknowledge_error_code == 0 {
            data.acknowledge_error_code = code;
            data.acknowledge_error_message = message(detail);
        }
    }

    /// Encodes the acquired records, which must be in offset order, into new uncompressed batches for the response.
    pub(super) fn add_records<'j>(&mut self, jobs: impl Iterator<Item = &'j Job>) {
        let Self(data) = self;
        let mut rest = jobs.map(|job| (job.record.record.get(), job.delivery.number)).peekable();
        let mut batches = Vec::new();
        while let Some((first, _)) = rest.peek() {
            let excerpt = BatchBase { base_offset: first.offset, base_timestamp: first.timestamp };
            let mut encoded = Vec::new();
            let mut targets = Vec::new();
            while let Some((record, delivery)) = rest.next_if(|(record, _)| excerpt.put_record(&mut encoded, record)) {
                targets.push((record.offset, record.timestamp));
                acquire(&mut data.acquired_records, record.offset.to_i64(), delivery.try_into().unwrap_or(i16::MAX));
            }
            excerpt.put_batch(&mut batches, &encoded, targets.into_iter());
        }
        data.records = Some(batches.into());
    }
}

fn acquire(runs: &mut Vec<AcquiredRecords>, offset: i64, delivery: i16) {
    match runs.last_mut().filter(|run| run.last_offset + 1 == offset && run.delivery_count == delivery) {
        Some(run) => run.last_offset = offset,
        None => runs.push(
            AcquiredRecords::default().with_first_offset(offset).with_last_offset(offset).with_delivery_count(delivery),
        ),
    }
}
