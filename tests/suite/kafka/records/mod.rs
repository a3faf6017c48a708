//! Writing, reading and deleting records. All requests here are for the topic `t`.

mod fetch;
mod leaders;
mod limits;
mod offsets;
mod produce;

use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    DeleteRecordsRequest, FetchRequest, FetchResponse, InitProducerIdRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest, ProduceResponse, TopicName,
};
use serde_json::{Value, json};
use tidegate_tests::guarded::Guarded;
use tidegate_tests::kafka::Client;
use tidegate_types::{
    BatchBuilder, Encoding, Limits, ProducerSequence, RecordBatch, RecordSetBuilder, StoredBatches, Timestamp,
};

/// The result for one partition, or its error code.
type Outcome<T> = Result<T, i16>;

fn outcome<T>(code: i16, value: T) -> Outcome<T> {
    if code == 0 { Ok(value) } else { Err(code) }
}

fn name() -> TopicName {
    TopicName("t".into())
}

/// A node whose topic has three partitions, and a connection of its administrator.
fn start(arguments: &[&str], config: &Value) -> (Guarded, Client) {
    let node = Guarded::start(arguments).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 3, "config": config})).unwrap();
    let client = connect(&node);
    (node, client)
}

fn connect(node: &Guarded) -> Client {
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login("admin", &node.admin.token).unwrap();
    client
}

/// A batch of records with these keys and timestamps.
pub(crate) fn batch_of(records: &[(Option<&str>, i64)]) -> RecordBatch {
    let limits = Limits { key_bytes: usize::MAX, ..Limits::default() };
    let mut set = RecordSetBuilder::with_capacity(&limits, 0, 0);
    for (key, millis) in records {
        let key = key.map(str::as_bytes);
        set.push(Timestamp::from_millis(*millis), Encoding::Unknown, key, Some(b"v"), [].into_iter()).unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    builder.finish()
}

fn keyed(keys: &[&str]) -> Bytes {
    batch_of(&Vec::from_iter(keys.iter().map(|key| (Some(*key), 1)))).into_bytes()
}

fn numbered(id: i64, epoch: i16, sequence: i32) -> Bytes {
    batch_of(&[(None, 1)]).with_producer(ProducerSequence { id, epoch, sequence }).into_bytes()
}

fn producer_id(client: &mut Client) -> i64 {
    let response = client.call(4, &InitProducerIdRequest::default().with_transactional_id(None)).unwrap();
    outcome(response.error_code, *response.producer_id).unwrap()
}

fn producing(batches: impl IntoIterator<Item = (i32, Bytes)>) -> ProduceRequest {
    let part = |(index, bytes)| PartitionProduceData::default().with_index(index).with_records(Some(bytes));
    let parts = batches.into_iter().map(part).collect();
    let topic = TopicProduceData::default().with_name(name()).with_partition_data(parts);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

fn produced(response: &ProduceResponse) -> Vec<Outcome<i64>> {
    response.responses[0].partition_responses.iter().map(|it| outcome(it.error_code, it.base_offset)).collect()
}

pub(crate) fn produce(client: &mut Client, partition: i32, batch: Bytes) -> Outcome<i64> {
    produced(&client.call(12, &producing([(partition, batch)])).unwrap())[0]
}

/// A request for these partitions and offsets that does not wait.
fn fetching(from: &[(i32, i64)]) -> FetchRequest {
    let part = |&(index, offset): &(i32, i64)| {
        FetchPartition::default().with_partition(index).with_fetch_offset(offset).with_partition_max_bytes(1 << 20)
    };
    let topic = FetchTopic::default().with_topic(name()).with_partitions(from.iter().map(part).collect());
    FetchRequest::default().with_min_bytes(1).with_topics(vec![topic])
}

/// Each partition of a response, with the offsets of its records.
fn fetched(response: &FetchResponse) -> Vec<(i32, Outcome<Vec<i64>>)> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| (it.partition_index, outcome(it.error_code, batches(it).concat()))).collect()
}

/// The offsets of the records of each batch.
fn batches(response: &PartitionData) -> Vec<Vec<i64>> {
    let batches = StoredBatches::new(response.records.clone().unwrap()).map(Result::unwrap);
    let records = batches.map(|batch| batch.verify().and(batch.records()).unwrap());
    records.map(|records| records.iter().map(|record| record.unwrap().offset.to_i64()).collect()).collect()
}

/// This and the next functions ask for partition 0.
fn fetch(client: &mut Client, offset: i64) -> Outcome<Vec<i64>> {
    let (_, records) = fetched(&client.call(12, &fetching(&[(0, offset)])).unwrap()).remove(0);
    records
}

fn listing(timestamp: i64) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
    ListOffsetsRequest::default()
        .with_topics(vec![ListOffsetsTopic::default().with_name(name()).with_partitions(partitions)])
}

/// The offset, and its epoch.
fn list(client: &mut Client, version: i16, request: &ListOffsetsRequest) -> Outcome<(i64, i32)> {
    let response = client.call(version, request).unwrap().topics.remove(0).partitions.remove(0);
    outcome(response.error_code, (response.offset, response.leader_epoch))
}

fn epoch_end(client: &mut Client, version: i16, epoch: i32) -> Outcome<(i64, i32)> {
    let partitions = vec![OffsetForLeaderPartition::default().with_leader_epoch(epoch)];
    let topics = vec![OffsetForLeaderTopic::default().with_topic(name()).with_partitions(partitions)];
    let response = client.call(version, &OffsetForLeaderEpochRequest::default().with_topics(topics)).unwrap();
    let answer = &response.topics[0].partitions[0];
    outcome(answer.error_code, (answer.end_offset, answer.leader_epoch))
}

fn delete(client: &mut Client, version: i16, before: i64) -> Outcome<i64> {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(before)];
    let topics = vec![DeleteRecordsTopic::default().with_name(name()).with_partitions(partitions)];
    let response = client.call(version, &DeleteRecordsRequest::default().with_topics(topics)).unwrap();
    let answer = &response.topics[0].partitions[0];
    outcome(answer.error_code, answer.low_watermark)
}

#[test]
fn each_request_needs_its_permission() {
    let (node, _) = start(&[], &json!({}));
    for (permission, topic, allowed) in [
        ("all", "other", [false; 5]),
        ("describe", "t", [false, false, false, true, true]),
        ("write", "t", [true, false, false, true, true]),
        ("read", "t", [false, true, false, true, true]),
        ("delete", "t", [false, false, true, true, true]),
    ] {
        let user = node.admin.user(permission, &[&format!("allow {permission} topic {topic}")]).unwrap();
        let client = &mut Client::connect(node.process.kafka_address()).unwrap();
        client.login(permission, &user.token).unwrap();

        let errors = [
            produce(client, 0, keyed(&["a"])).err(),
            fetch(client, 0).err(),
            delete(client, 2, 0).err(),
            list(client, 10, &listing(-1)).err(),
            epoch_end(client, 4, 0).err(),
        ];
        assert_eq!(errors, allowed.map(|is_allowed| (!is_allowed).then_some(29)), "{permission}");
    }
}
