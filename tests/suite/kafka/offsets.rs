//! Committed offsets of the group `g` in the topic `t`.

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::kafka::Client;

pub(super) fn named<T: From<StrBytes>>(name: &str) -> T {
    StrBytes::from_string(name.to_owned()).into()
}

pub(super) fn start() -> Guarded {
    let node = Guarded::start(&[]).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 2})).unwrap();
    node
}

pub(super) fn connect(node: &Guarded, caller: &Caller) -> Client {
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login("", &caller.token).unwrap();
    client
}

pub(super) fn offset(partition: i32, offset: i64) -> OffsetCommitRequestPartition {
    OffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset)
}

pub(super) fn committing(offsets: Vec<OffsetCommitRequestPartition>) -> OffsetCommitRequest {
    let topic = OffsetCommitRequestTopic::default().with_name(named("t")).with_partitions(offsets);
    OffsetCommitRequest::default().with_group_id(named("g")).with_topics(vec![topic])
}

fn commit(client: &mut Client, version: i16, offsets: Vec<OffsetCommitRequestPartition>) -> Vec<i16> {
    client.call(version, &committing(offsets)).unwrap().topics[0].partitions.iter().map(|it| it.error_code).collect()
}

/// The offset of a partition, or its error code. From version 7 on it must be stable.
pub(super) fn fetch(client: &mut Client, version: i16, partition: i32) -> Result<i64, i16> {
    let request = OffsetFetchRequest::default().with_require_stable(version >= 7);
    let (code, offset) = if version < 8 {
        let topic = OffsetFetchRequestTopic::default().with_name(named("t")).with_partition_indexes(vec![partition]);
        let response = client.call(version, &request.with_group_id(named("g")).with_topics(Some(vec![topic]))).unwrap();
        let found = &response.topics.first().ok_or(response.error_code)?.partitions[0];
        (found.error_code, found.committed_offset)
    } else {
        let topic = OffsetFetchRequestTopics::default().with_name(named("t")).with_partition_indexes(vec![partition]);
        let group = OffsetFetchRequestGroup::default().with_group_id(named("g")).with_topics(Some(vec![topic]));
        let response = client.call(version, &request.with_groups(vec![group])).unwrap().groups.remove(0);
        let found = &response.topics.first().ok_or(response.error_code)?.partitions[0];
        (found.error_code, found.committed_offset)
    };
    if code == 0 { Ok(offset) } else { Err(code) }
}

fn all_offsets() -> OffsetFetchRequest {
    OffsetFetchRequest::default().with_group_id(named("g")).with_topics(None)
}

fn delete(client: &mut Client, partition: i32) -> i16 {
    let partition = OffsetDeleteRequestPartition::default().with_partition_index(partition);
    let topic = OffsetDeleteRequestTopic::default().with_name(named("t")).with_partitions(vec![partition]);
    let request = OffsetDeleteRequest::default().with_group_id(named("g")).with_topics(vec![topic]);
    let response = client.call(0, &request).unwrap();
    response.topics.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
}

/// A restart and a new topic with the same name are the moments at which HTTP groups get their missing offsets.
#[test]
fn offsets_are_stored_as_they_come_and_no_others() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    assert_eq!((fetch(client, 1, 0), delete(client, 0)), (Ok(-1), 69));
    for (version, number) in (2..=9).zip([5, 0, -7, 1_000, 3, 2, 1, 4]) {
        let too_long = offset(1, 1).with_committed_metadata(Some(named(&"x".repeat(4_097))));
        assert_eq!(commit(client, version, vec![offset(0, number), too_long, offset(2, 1)]), [0, 12, 3]);
        assert_eq!([0, 1, 2].map(|partition| fetch(client, version, partition)), [Ok(number), Ok(-1), Ok(-1)]);
    }
    let last = offset(0, i64::MAX).with_committed_leader_epoch(77).with_committed_metadata(Some(named("é")));
    assert_eq!(commit(client, 9, vec![last]), [0]);

    let node = node.restart(&[]).unwrap();
    let client = &mut connect(&node, &node.admin);
    let all = client.call(7, &all_offsets()).unwrap();
    let [only] = &all.topics[0].partitions[..] else { panic!("{all:?}") };
    assert_eq!(
        (only.committed_offset, only.committed_leader_epoch, only.metadata.as_deref()),
        (i64::MAX, 77, Some("é"))
    );

    assert_eq!(commit(client, 9, vec![offset(1, 1)]), [0]);
    assert_eq!([0, 2].map(|partition| delete(client, partition)), [0, 3]);
    assert_eq!([0, 1].map(|partition| fetch(client, 9, partition)), [Ok(-1), Ok(1)]);

    node.admin.must("DELETE", "/v1/topics/t", &Value::Null).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 2})).unwrap();
    assert_eq!(client.call(7, &all_offsets()).unwrap().topics, []);
}

/// One offset is beyond its log and from an unknown epoch. The other partition has none.
#[test]
fn an_http_member_goes_on_from_any_offset() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    let http = |method, target: &str, body| node.admin.must(method, target, &body).unwrap();
    let produce = |partition: u8| {
        http("POST", &format!("/v1/topics/t/partitions/{partition}/records"), json!({"records": [{"value": 1}]}))
    };
    produce(1);
    assert_eq!(commit(client, 9, vec![offset(0, i64::MAX).with_committed_leader_epoch(77)]), [0]);
    http("GET", "/v1/groups/g/offsets", Value::Null);

    let mut last = http("PUT", "/v1/groups/g/members/a", json!({"topics": ["t"]}));
    let mut read = 0;
    for _ in 0..2 {
        produce(0);
        last = http("POST", "/v1/groups/g/members/a/poll", json!({"cursor": last["cursor"], "max_wait_ms": 0}));
        read += last["records"].as_array().unwrap().len();
    }
    assert_eq!(read, 3);
    assert_eq!([0, 1].map(|partition| fetch(client, 9, partition)), [Ok(1); 2]);
    assert_eq!((commit(client, 9, vec![offset(0, 0)])[0], delete(client, 0)), (25, 86));
}

#[test]
fn offsets_need_permissions_on_the_group_and_the_topic() {
    let node = start();
    assert_eq!(commit(&mut connect(&node, &node.admin), 9, vec![offset(0, 1)]), [0]);
    let client = &mut connect(&node, &node.admin.user("alice", &["allow read group other"]).unwrap());

    for (permission, committed, fetched, deleted) in [
        ("allow read topic other", 30, Err(30), 30),
        ("allow describe group g", 30, Err(29), 30),
        ("allow read group g", 29, Err(29), 30),
        ("allow delete group g", 29, Err(29), 29),
        ("allow describe topic t", 29, Ok(1), 29),
        ("allow read topic t", 0, Ok(2), 0),
    ] {
        node.admin.alter("add", "alice", &[permission]).unwrap();
        assert_eq!(commit(client, 9, vec![offset(0, 2)]), [committed], "{permission}");
        assert_eq!([1, 7, 9].map(|version| fetch(client, version, 0)), [fetched; 3], "{permission}");
        assert_eq!(client.call(7, &all_offsets()).unwrap().topics.is_empty(), fetched.is_err(), "{permission}");
        assert_eq!(delete(client, 0), deleted, "{permission}");
    }
}

/// A client may match the responses to its partitions by position.
#[test]
fn partitions_are_answered_in_the_order_of_the_request() {
    let node = start();
    let codes = commit(&mut connect(&node, &node.admin), 9, vec![offset(2, 1), offset(1, 1), offset(0, 1)]);
    assert_eq!(codes, [3, 0, 0]);
}
