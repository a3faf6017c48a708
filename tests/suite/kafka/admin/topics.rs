//! Creating, growing and deleting topics.

use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use serde_json::json;

use super::{assigned, brokers, create, get, name, start, text, topic, user};
use crate::security::audited;

fn growth(topic: &str, count: i32, replica: Option<i32>) -> CreatePartitionsRequest {
    let assignments = replica.map(|id| vec![CreatePartitionsAssignment::default().with_broker_ids(brokers(&[id]))]);
    let topic = CreatePartitionsTopic::default().with_name(name(topic)).with_count(count).with_assignments(assignments);
    CreatePartitionsRequest::default().with_topics(vec![topic])
}

/// Each version works, a dry run changes nothing, and each change has its audit event.
#[test]
fn topics_are_created_grown_and_deleted() {
    let (node, mut client) = start();
    for version in 2..=7 {
        let own = format!("t{version}");
        let path = format!("/v1/topics/{own}");
        let request = CreateTopicsRequest::default().with_topics(vec![topic(&own)]);
        assert_eq!(client.call(version, &request.clone().with_validate_only(true)).unwrap().topics[0].error_code, 0);
        let created = client.call(version, &request).unwrap().topics.remove(0);
        assert_eq!((created.error_code, created.num_partitions), (0, if version < 5 { -1 } else { 1 }));

        for (request, code) in [
            (growth(&own, 9, None).with_validate_only(true), 0),
            (growth(&own, 1, None), 37),
            (growth(&own, 2, Some(7)), 39),
            (growth(&own, 3, Some(1)), 39),
            (growth("missing", 2, None), 3),
            (growth(&own, 2, Some(1)), 0),
        ] {
            assert_eq!(client.call(version % 4, &request).unwrap().results[0].error_code, code, "{request:?}");
        }
        assert_eq!(get(&node, &path)["partitions"].as_array().unwrap().len(), 2);

        let by_id = vec![DeleteTopicState::default().with_topic_id(created.topic_id)];
        let (request, missing) = match version {
            7 => (DeleteTopicsRequest::default().with_topics(by_id), 100),
            _ => (DeleteTopicsRequest::default().with_topic_names(vec![name(&own)]), 3),
        };
        for code in [0, missing] {
            assert_eq!(client.call(version - 1, &request).unwrap().responses[0].error_code, code);
        }
    }

    let events = audited(&node.admin, 0, &json!({"operation": "DeleteTopics", "path": "t7"}));
    let of_last = events.iter().filter(|event| event["path"] == "t7").map(|event| &event["operation"]);
    assert_eq!(Vec::from_iter(of_last), ["CreateTopics", "CreatePartitions", "DeleteTopics"]);
}

/// A wrong topic gets Kafka's error, and does not hinder the others of its request.
#[test]
fn each_topic_has_its_own_result() {
    let (_node, mut client) = start();
    assert_eq!(create(&mut client, topic("old")), 0);
    let config = |name, value: Option<&str>| {
        vec![CreatableTopicConfig::default().with_name(text(name)).with_value(value.map(text))]
    };
    let cases = [
        (topic("twice"), 42),
        (topic("old").with_replication_factor(3), 36),
        (topic("a b"), 17),
        (topic("__queue_state"), 17),
        (topic("__tidegate_later"), 17),
        (topic("a").with_num_partitions(0), 37),
        (topic("b").with_num_partitions(-2), 37),
        (topic("c").with_replication_factor(2), 38),
        (topic("d").with_assignments(vec![assigned(1, &[1])]), 39),
        (topic("e").with_assignments(vec![assigned(0, &[1, 1])]), 39),
        (topic("f").with_assignments(vec![assigned(0, &[])]), 39),
        (topic("g").with_assignments(vec![assigned(0, &[1])]).with_num_partitions(1), 42),
        (topic("h").with_configs(config("no.such", Some("1"))), 40),
        (topic("i").with_configs(config("retention.ms", Some("long"))), 40),
        (topic("j").with_configs(config("retention.ms", None)), 40),
        (topic("k").with_configs(config("preallocate", Some("false"))), 0),
        (topic("l").with_assignments(vec![assigned(1, &[1]), assigned(0, &[1])]), 0),
    ];
    let topics = cases.iter().map(|(topic, _)| topic.clone()).chain([topic("twice")]).collect();
    let results = client.call(7, &CreateTopicsRequest::default().with_topics(topics)).unwrap().topics;
    assert_eq!(Vec::from_iter(results.iter().map(|result| result.error_code)), cases.map(|(_, code)| code));
    assert_eq!(create(&mut client, topic("large").with_num_partitions(10_001)), 44);
}

/// A name with `__` is a name like any other. A user without permissions learns no name from an id.
#[test]
fn topics_need_permissions() {
    let (node, mut admin) = start();
    let mut ann = user(&node, &["allow create topic __debezium*"]);
    let own = "__debezium-heartbeat.shop";
    assert_eq!(create(&mut ann, topic(own)), 0);
    assert_eq!(get(&node, &format!("/v1/topics/{own}"))["internal"], false);
    assert_eq!(ann.call(3, &growth(own, 2, None)).unwrap().results[0].error_code, 29);

    let secret = admin.call(7, &CreateTopicsRequest::default().with_topics(vec![topic("secret")])).unwrap();
    assert_eq!(create(&mut ann, topic("secret")), 29);
    let topics = vec![
        DeleteTopicState::default().with_topic_id(secret.topics[0].topic_id),
        DeleteTopicState::default().with_name(Some(name(own))),
    ];
    let results = ann.call(6, &DeleteTopicsRequest::default().with_topics(topics)).unwrap().responses;
    assert_eq!([results[0].error_code, results[1].error_code], [29, 29]);
    assert!(!format!("{results:?}").contains("secret"));
    audited(&node.admin, 1, &json!({"operation": "DeleteTopics", "principal": "User:ann"}));
}
