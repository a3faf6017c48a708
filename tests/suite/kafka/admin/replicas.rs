//! Reassignments, elections, data directories and the quorum.

use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeQuorumRequest,
    ElectLeadersRequest, ListPartitionReassignmentsRequest,
};
use serde_json::json;
use tidegate_tests::kafka::Client;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::wait::until;

use super::{BROKER, SET, alter, assigned, brokers, create, name, start, text, topic, user};

fn moves(partitions: &[(i32, Option<&[i32]>)]) -> AlterPartitionReassignmentsRequest {
    let partitions = partitions.iter().map(|(index, replicas)| {
        ReassignablePartition::default().with_partition_index(*index).with_replicas(replicas.map(brokers))
    });
    let topic = ReassignableTopic::default().with_name(name("t")).with_partitions(partitions.collect());
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

fn reassign(client: &mut Client, version: i16, request: &AlterPartitionReassignmentsRequest) -> Vec<i16> {
    client.call(version, request).unwrap().responses[0].partitions.iter().map(|it| it.error_code).collect()
}

fn moving(client: &mut Client) -> Vec<String> {
    let response = client.call(0, &ListPartitionReassignmentsRequest::default()).unwrap();
    assert_eq!(response.error_code, 0);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|it| format!("{} +{:?} -{:?}", it.partition_index, it.adding_replicas, it.removing_replicas))
        .collect()
}

/// Elects the preferred leaders of partition 0 and of one that is missing.
fn elect(client: &mut Client, version: i16) -> Vec<i16> {
    let partitions = TopicPartitions::default().with_topic(name("t")).with_partitions(vec![0, 9]);
    let response = client.call(version, &ElectLeadersRequest::default().with_topic_partitions(Some(vec![partitions])));
    response.unwrap().replica_election_results[0].partition_result.iter().map(|it| it.error_code).collect()
}

/// Asks for a directory for partition 0 and for one that is missing.
fn place(client: &mut Client, version: i16, path: &str) -> Vec<i16> {
    let topic = AlterReplicaLogDirTopic::default().with_name(name("t")).with_partitions(vec![0, 9]);
    let directory = AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![topic]);
    let response = client.call(version, &AlterReplicaLogDirsRequest::default().with_dirs(vec![directory])).unwrap();
    response.results[0].partitions.iter().map(|it| it.error_code).collect()
}

fn quorum() -> DescribeQuorumRequest {
    let topic = TopicData::default().with_topic_name(name("__cluster_metadata"));
    DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![PartitionData::default()])])
}

/// A node that is not the controller answers for it. A move is cancelled or replaced without the others of its request.
#[test]
fn any_node_moves_partitions_and_elects_leaders() {
    let mut nodes = Nodes::new(3).unwrap();
    let controller = nodes.start_all().unwrap();
    let asked = controller % 3 + 1;
    let down = asked % 3 + 1;
    let [a, b, c] = [controller, asked, down].map(i32::from);
    let client = &mut Client::connect(nodes.at.kafka(asked)).unwrap();

    let log = client.call(2, &quorum()).unwrap().topics[0].partitions.remove(0);
    assert_eq!((*log.leader_id, log.current_voters.iter().filter(|it| it.log_end_offset > 0).count()), (a, 3));
    assert_eq!(alter(client, BROKER, "1", &[(SET, "log.retention.ms", "1")]), 42);
    assert_eq!(alter(client, BROKER, "1", &[(SET, "follower.replication.throttled.rate", "1000000")]), 0);
    assert_eq!(create(client, topic("t").with_assignments(vec![assigned(0, &[a]), assigned(1, &[b])])), 0);

    // A move to a node that is down does not end.
    nodes.kill(down).unwrap();
    assert_eq!(reassign(client, 0, &moves(&[(0, None), (1, Some(&[7])), (2, Some(&[a]))])), [85, 39, 3]);
    assert_eq!(reassign(client, 0, &moves(&[(0, Some(&[c])), (1, Some(&[b, c]))])), [0, 0]);
    assert_eq!(moving(client), [format!("0 +[{c}] -[{a}]"), format!("1 +[{c}] -[]")]);
    assert_eq!(reassign(client, 1, &moves(&[(1, None)])), [0]);
    assert_eq!(moving(client), [format!("0 +[{c}] -[{a}]")]);

    let replacement = moves(&[(0, Some(&[b, a]))]);
    assert_eq!(reassign(client, 1, &replacement.clone().with_allow_replication_factor_change(false)), [38]);
    assert_eq!(reassign(client, 1, &replacement), [0]);
    until("the move is complete", || moving(client).is_empty());
    assert_eq!(elect(client, 2), [0, 3]);

    let partitions = &nodes.shows(asked, "/v1/topics/t", |_| true).unwrap()["partitions"];
    assert_eq!([&partitions[0]["replicas"], &partitions[1]["replicas"]], [&json!([b, a]), &json!([b])]);
    assert_eq!(elect(client, 2), [84, 3]);
}

/// Each version works on a single node, and each request needs a permission on the cluster.
#[test]
fn one_node_describes_its_directory_and_its_quorum() {
    let (node, mut admin) = start();
    let mut ann = user(&node, &["allow all topic t"]);
    assert_eq!(create(&mut admin, topic("t")), 0);
    node.admin.must("POST", "/v1/topics/t/records", &json!({"records": [{"value": 1}]})).unwrap();

    let all = DescribeLogDirsRequest::default().with_topics(None);
    for version in 1..=4 {
        let directory = admin.call(version, &all).unwrap().results.remove(0);
        assert_eq!(Some(directory.log_dir.as_str()), node.data().to_str());
        assert!(directory.topics.iter().any(|it| it.name == name("t") && it.partitions[0].partition_size > 0));
        assert_eq!(directory.usable_bytes > 0, version == 4);
        assert_eq!(ann.call(version, &all).unwrap().results, []);
    }
    assert_eq!(admin.call(4, &all.with_topics(Some(Vec::new()))).unwrap().results[0].topics, []);
    assert_eq!(place(&mut admin, 1, node.data().to_str().unwrap()), [0, 9]);
    assert_eq!(place(&mut admin, 2, "/other"), [57, 57]);
    assert_eq!(place(&mut ann, 2, "/other"), [31, 31]);

    for version in 0..=2 {
        assert_eq!(admin.call(version, &quorum()).unwrap().topics[0].partitions[0].current_voters.len(), 1);
        assert_eq!(ann.call(version, &quorum()).unwrap().error_code, 31);
        assert_eq!(elect(&mut admin, version), [84, 3]);
        assert_eq!(elect(&mut ann, version), [31, 31]);
    }
    assert_eq!(reassign(&mut ann, 0, &moves(&[(0, Some(&[1]))])), [31]);
    assert_eq!(ann.call(0, &ListPartitionReassignmentsRequest::default()).unwrap().error_code, 31);
}
