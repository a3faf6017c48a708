//! Kafka's share consumers, request by request. `make test-outside` runs real ones.

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{GroupId, ShareFetchRequest, ShareGroupHeartbeatRequest, TopicName};
use kafka_protocol::records::RecordBatchDecoder;
use serde_json::json;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::kafka::Client;
use uuid::Uuid;

use super::{Queue, fill, produce, start};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

struct Consumer {
    client: Client,
    name: &'static str,
    topic: Uuid,
    epoch: i32,
}

fn join(member: &'static str, topic: &'static str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId("q".into()))
        .with_member_id(member.into())
        .with_subscribed_topic_names(Some(vec![TopicName(topic.into())]))
}

impl Consumer {
    /// Joins the group `q` for the topic `t`.
    fn join(node: &Guarded, name: &'static str) -> Self {
        let mut client = Client::connect(node.process.kafka_address()).unwrap();
        client.login("admin", &node.admin.token).unwrap();
        let join = join(name, "t");
        let assigned = tidegate_tests::wait::poll(tidegate_tests::wait::TIMEOUT, || {
            client.call(1, &join).unwrap().assignment?.topic_partitions.pop()
        });
        Self { client, name, topic: assigned.unwrap().topic_id, epoch: 0 }
    }

    /// Acknowledges single offsets, and fetches.
    fn call(&mut self, acks: &[(i64, i8)], max_wait_ms: i32) -> PartitionData {
        let batch = |&(offset, kind): &(i64, i8)| {
            AcknowledgementBatch::default()
                .with_first_offset(offset)
                .with_last_offset(offset)
                .with_acknowledge_types(vec![kind])
        };
        let partition = FetchPartition::default().with_acknowledgement_batches(acks.iter().map(batch).collect());
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId("q".into())))
            .with_member_id(Some(self.name.into()))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(max_wait_ms)
            .with_max_records(10)
            .with_topics(vec![FetchTopic::default().with_topic_id(self.topic).with_partitions(vec![partition])]);
        self.epoch += 1;

        let mut response = self.client.call(1, &request).unwrap();
        assert_eq!(response.error_code, 0, "{response:?}");
        response.responses.remove(0).partitions.remove(0)
    }

    /// The acquired offsets with their delivery counts. The batches have exactly these records.
    fn fetch(&mut self, acks: &[(i64, i8)]) -> Vec<(i64, i16)> {
        let data = self.call(acks, 30_000);
        assert_eq!((data.error_code, data.acknowledge_error_code), (0, 0), "{data:?}");
        let ranges = data.acquired_records.iter();
        let acquired =
            Vec::from_iter(ranges.flat_map(|it| (it.first_offset..=it.last_offset).map(|at| (at, it.delivery_count))));

        let batches = RecordBatchDecoder::decode_all(&mut data.records.unwrap_or_default()).unwrap();
        let offsets = batches.into_iter().flat_map(|batch| batch.records).map(|record| record.offset);
        assert!(offsets.eq(acquired.iter().map(|(offset, _)| *offset)));
        acquired
    }
}

/// A share consumer works beside an HTTP worker, and gets the order and the dead letters of the queue.
#[test]
fn share_consumers_work_on_a_queue() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key", "backoff": {"first_ms": 0}}));
    produce(&node.admin, &["a", "b", "c", "b"].iter().map(|key| json!({"key": key, "value": 1})).collect());
    assert_eq!(queue.next()["offset"], 0);

    let mut first = Consumer::join(&node, "first");
    let mut second = Consumer::join(&node, "second");
    assert_eq!(first.fetch(&[]), [(1, 1), (2, 1)]);
    assert!(second.call(&[], 0).acquired_records.is_empty());
    assert_eq!(second.call(&[(1, ACCEPT)], 0).acknowledge_error_code, Kafka::InvalidRecordState.code());

    assert_eq!(first.fetch(&[(1, RELEASE), (2, REJECT)]), [(1, 2)]);
    assert_eq!(first.fetch(&[(1, ACCEPT)]), [(3, 1)]);
    queue.until(&json!({"share_consumers": 2, "dead": 1, "totals/acknowledged": 1}));

    first.epoch = -1;
    first.call(&[], 0);
    assert_eq!(second.fetch(&[]), [(3, 2)]);
}

/// A new share group begins at the end, as in Kafka. That position is stored at once.
#[test]
fn a_share_group_is_a_new_queue() {
    let node = start();
    fill(&node.admin, 1);
    Consumer::join(&node, "first");
    let node = node.restart(&[]).unwrap();

    fill(&node.admin, 1);
    assert_eq!(Consumer::join(&node, "second").fetch(&[]), [(1, 1)]);
    let described = Queue::named(&node.admin, "q").must("GET", "", &json!(null));
    assert_eq!((&described["max_deliveries"], &described["dead_letter_topic"]), (&json!(5), &json!("")));
}

/// A topic that the other workers may not read would lock them out.
#[test]
fn only_the_owner_adds_topics_by_subscribing() {
    let node = start();
    node.admin.must("PUT", "/v1/topics/own", &json!({})).unwrap();
    Consumer::join(&node, "first");

    let other = node.admin.user("eve", &["allow read group q", "allow read topic *"]).unwrap();
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login("eve", &other.token).unwrap();
    assert_eq!(client.call(1, &join("eve", "t")).unwrap().error_code, 0);
    assert_eq!(client.call(1, &join("eve", "own")).unwrap().error_code, Kafka::GroupAuthorizationFailed.code());
}

/// No consumer can be given a record of a topic that is gone, so the record fails and dies again.
#[test]
fn a_redriven_record_without_its_topic_fails() {
    let node = start();
    node.admin.must("PUT", "/v1/topics/old", &json!({})).unwrap();
    node.admin.must("POST", "/v1/topics/old/records", &json!({"records": [{"value": 1}]})).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({"topics": ["t", "old"], "max_deliveries": 1}));
    queue.settle("reject", &queue.next());
    queue.until(&json!({"dead": 1}));
    node.admin.must("DELETE", "/v1/topics/old", &json!(null)).unwrap();

    queue.must("POST", "/redrive", &json!({}));
    assert!(Consumer::join(&node, "first").call(&[], 30_000).acquired_records.is_empty());
    queue.until(&json!({"totals/dead": 2}));
}

/// An HTTP worker's would count. Kafka's clients expect the record again.
#[test]
fn late_acknowledgements_are_refused() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"lease_ms": 100, "backoff": {"first_ms": 500}}));
    fill(&node.admin, 1);
    let mut consumer = Consumer::join(&node, "first");
    assert_eq!(consumer.fetch(&[]), [(0, 1)]);
    queue.must("PATCH", "", &json!({"lease_ms": 600_000}));
    queue.until(&json!({"ready": 1}));
    let late = consumer.call(&[(0, ACCEPT)], 30_000);
    assert_eq!((late.acknowledge_error_code, late.acquired_records.len()), (Kafka::InvalidRecordState.code(), 1));
}

#[test]
fn an_acknowledgement_names_its_deleted_topic() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 1);
    let mut consumer = Consumer::join(&node, "first");
    assert_eq!(consumer.fetch(&[]), [(0, 1)]);
    node.admin.must("DELETE", "/v1/topics/t", &json!(null)).unwrap();
    assert_eq!(consumer.call(&[(0, ACCEPT)], 0).acknowledge_error_code, Kafka::UnknownTopicId.code());
}
