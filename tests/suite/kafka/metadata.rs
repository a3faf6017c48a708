//! Finding brokers, topics, leaders and coordinators.

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeTopicPartitionsRequest, FindCoordinatorRequest, ListGroupsRequest, MetadataRequest,
    TopicName,
};
use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::kafka::Client;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::Process;
use tidegate_types::GroupId;

use crate::cluster::place;

/// The bits of all operations that Kafka has for topics, and for the cluster.
const ALL_OF_TOPIC: i32 = 0b1101_1111_1000;
const ALL_OF_CLUSTER: i32 = 0b1_1111_1010_0000;

/// A node with the topics `a` and `b`, which have three partitions each.
fn start() -> Guarded {
    let node = Guarded::start(&["--set", "num.partitions=3", "--set", "broker.rack=r"]).unwrap();
    for topic in ["/v1/topics/a", "/v1/topics/b"] {
        node.admin.must("PUT", topic, &json!({})).unwrap();
    }
    node
}

fn connect(node: &Guarded, user: &str, caller: &Caller) -> Client {
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login(user, &caller.token).unwrap();
    client
}

fn name(text: &'static str) -> TopicName {
    TopicName(text.into())
}

fn by_name(names: &[&'static str]) -> MetadataRequest {
    let topics = names.iter().map(|text| MetadataRequestTopic::default().with_name(Some(name(text))));
    MetadataRequest::default().with_topics(Some(topics.collect()))
}

fn by_id(node: &Guarded, topic: &str) -> MetadataRequest {
    let described = node.admin.must("GET", &format!("/v1/topics/{topic}"), &Value::Null).unwrap();
    let topic = MetadataRequestTopic::default().with_topic_id(described["topic_id"].as_str().unwrap().parse().unwrap());
    MetadataRequest::default().with_topics(Some(vec![topic.clone(), topic.with_name(None)]))
}

fn errors(client: &mut Client, version: i16, request: &MetadataRequest) -> Vec<Option<Kafka>> {
    client.call(version, request).unwrap().topics.iter().map(|topic| Kafka::try_from_code(topic.error_code)).collect()
}

/// The id and the address of a coordinator.
fn find(client: &mut Client, version: i16, key_type: i8, key: &'static str) -> Result<String, Kafka> {
    let request = FindCoordinatorRequest::default().with_key_type(key_type);
    let (code, node, host, port) = if version < 4 {
        let found = client.call(version, &request.with_key(key.into())).unwrap();
        (found.error_code, found.node_id, found.host, found.port)
    } else {
        let response = client.call(version, &request.with_coordinator_keys(vec![key.into(); 2])).unwrap();
        let [found] = &response.coordinators[..] else { panic!("{response:?}") };
        assert_eq!(found.key.as_str(), key);
        (found.error_code, found.node_id, found.host.clone(), found.port)
    };
    Kafka::try_from_code(code).map_or(Ok(format!("{}@{host}:{port}", *node)), Err)
}

#[test]
fn all_versions_describe_the_node_and_its_topics() {
    let node = start();
    let mut client = connect(&node, "admin", &node.admin);
    let cluster = node.admin.must("GET", "/v1/cluster", &Value::Null).unwrap();
    let address = node.process.kafka_address();

    for version in 0..=13 {
        let request = by_name(&["a", "missing", "a", "a b"])
            .with_include_topic_authorized_operations(version >= 8)
            .with_include_cluster_authorized_operations((8..=10).contains(&version));
        let expected = [None, Some(Kafka::UnknownTopicOrPartition), Some(Kafka::InvalidTopicException)];
        assert_eq!(errors(&mut client, version, &request), expected);
        assert_eq!(errors(&mut client, version, &by_name(&[])).is_empty(), version > 0);

        let response = client.call(version, &request).unwrap();
        assert_eq!(format!("{}:{}", response.brokers[0].host, response.brokers[0].port), address.to_string());
        assert_eq!(response.cluster_id.as_deref(), cluster["cluster_id"].as_str().filter(|_| version >= 2));
        assert_eq!(response.topics[0].topic_authorized_operations == ALL_OF_TOPIC, version >= 8);
        let last = &response.topics[0].partitions[2];
        assert!(last.partition_index == 2 && last.leader_id == 1 && last.isr_nodes == [1], "{last:?}");
    }

    let describe = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    for version in 0..=2 {
        let response = client.call(version, &describe).unwrap();
        assert_eq!(response.cluster_id.as_str(), cluster["cluster_id"]);
        assert_eq!((*response.controller_id, response.brokers[0].rack.as_deref()), (1, Some("r")));
        assert_eq!(response.cluster_authorized_operations, ALL_OF_CLUSTER);
    }
    assert_eq!(
        client.call(2, &describe.with_endpoint_type(2)).unwrap().error_code,
        Kafka::MismatchedEndpointType.code()
    );

    for version in 0..=6 {
        assert_eq!(find(&mut client, version, 0, "g"), Ok(format!("1@{address}")));
        assert_eq!(find(&mut client, version.max(1), 1, ""), Ok(format!("1@{address}")));
    }
    assert_eq!(find(&mut client, 6, 9, "g"), Err(Kafka::InvalidRequest));
    let internal = client.call(13, &by_name(&["__consumer_offsets", "__transaction_state"])).unwrap();
    assert!(internal.topics[0].is_internal && internal.topics[1].is_internal);
}

#[test]
fn an_id_ends_with_its_topic() {
    let node = start();
    let mut client = connect(&node, "admin", &node.admin);
    let request = by_id(&node, "a");
    assert_eq!(client.call(12, &request).unwrap().topics[0].name, Some(name("a")));
    assert_eq!(errors(&mut client, 11, &request), [Some(Kafka::InvalidRequest)]);

    node.admin.must("DELETE", "/v1/topics/a", &Value::Null).unwrap();
    node.admin.must("PUT", "/v1/topics/a", &json!({})).unwrap();
    assert_eq!(errors(&mut client, 12, &request), [Some(Kafka::UnknownTopicId)]);
}

/// Pages of any size have each partition once, and each missing topic.
#[test]
fn partitions_come_in_pages() {
    let node = start();
    let mut client = connect(&node, "admin", &node.admin);
    let topics = ["b", "aa", "a", "b"].map(|text| TopicRequest::default().with_name(name(text)));
    let mut request = DescribeTopicPartitionsRequest::default().with_topics(topics.into());

    for (limit, expected_pages) in [(-1, 6), (2, 3), (3, 2), (4, 2), (6, 1)] {
        request.response_partition_limit = limit;
        let mut seen = Vec::new();
        for page in 1..=expected_pages {
            let response = client.call(0, &request).unwrap();
            for topic in response.topics {
                let name = topic.name.unwrap().to_string();
                seen.extend(topic.partitions.iter().map(|partition| format!("{name}{}", partition.partition_index)));
                seen.extend((topic.error_code == Kafka::UnknownTopicOrPartition.code()).then_some(name));
            }
            request.cursor = response.next_cursor.map(|next| {
                Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index)
            });
            assert_eq!(request.cursor.is_none(), page == expected_pages);
        }
        assert_eq!(seen.join(" "), "a0 a1 a2 aa b0 b1 b2");
    }

    request.cursor = Some(Cursor::default().with_topic_name(name("c")));
    assert_eq!(client.call(0, &request).unwrap().topics[0].error_code, Kafka::InvalidRequest.code());
}

/// A caller learns neither the name nor the existence of what it may not describe.
#[test]
fn callers_see_what_they_may_describe() {
    let node = start();
    let user = node.admin.user("anna", &["allow read topic a", "allow read group g"]).unwrap();
    let mut client = connect(&node, "anna", &user);
    let refused = Some(Kafka::TopicAuthorizationFailed);

    assert_eq!(errors(&mut client, 13, &by_name(&["a", "b", "missing"])), [None, refused, refused]);
    assert_eq!(errors(&mut client, 13, &MetadataRequest::default().with_topics(None)), [None]);
    let hidden = client.call(13, &by_id(&node, "b")).unwrap().topics.remove(0);
    assert_eq!((Kafka::try_from_code(hidden.error_code), hidden.name), (refused, None));

    let all = client.call(0, &DescribeTopicPartitionsRequest::default().with_response_partition_limit(3)).unwrap();
    assert_eq!((all.topics.len(), all.next_cursor), (1, None));
    assert_eq!(all.topics[0].topic_authorized_operations, (1 << 3) | (1 << 8));
    let describe = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    assert_eq!(client.call(2, &describe).unwrap().cluster_authorized_operations, 0);

    assert!(find(&mut client, 6, 0, "g").is_ok());
    assert_eq!(find(&mut client, 6, 0, "other"), Err(Kafka::GroupAuthorizationFailed));
    assert_eq!(find(&mut client, 3, 1, "g"), Err(Kafka::TransactionalIdAuthorizationFailed));
}

/// A topic is created only if the cluster, the request and the caller's permissions allow it.
#[test]
fn topics_are_created_by_asking() {
    let node = start();
    let user = node.admin.user("anna", &["allow create topic new", "allow write topic other"]).unwrap();
    let mut client = connect(&node, "anna", &user);
    let request = by_name(&["other", "new"]);
    let unknown = Some(Kafka::UnknownTopicOrPartition);
    assert_eq!(errors(&mut client, 13, &request), [unknown; 2]);

    node.admin.must("PATCH", "/v1/cluster/config", &json!({"config": {"auto.create.topics.enable": "true"}})).unwrap();
    assert_eq!(errors(&mut client, 13, &request.clone().with_allow_auto_topic_creation(false)), [unknown; 2]);
    assert_eq!(errors(&mut client, 13, &request), [Some(Kafka::TopicAuthorizationFailed), None]);
    assert_eq!(client.call(13, &request).unwrap().topics[1].partitions.len(), 3);

    let mut admin = connect(&node, "admin", &node.admin);
    assert_eq!(errors(&mut admin, 0, &by_name(&["__queue_state", "other"])), [unknown, None]);
}

/// Unless the config is set, only a node on loopback without accounts creates topics.
#[test]
fn a_development_node_creates_topics_by_default() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let anyone = Caller::anonymous(node.address());
    let mut client = Client::connect(node.kafka_address()).unwrap();
    let unknown = Some(Kafka::UnknownTopicOrPartition);
    assert_eq!(errors(&mut client, 13, &by_name(&["a"]).with_allow_auto_topic_creation(false)), [unknown]);
    assert_eq!(errors(&mut client, 13, &by_name(&["a"])), [None]);

    let config = anyone.must("GET", "/v1/cluster/config", &Value::Null).unwrap();
    assert_eq!(config["config"]["auto.create.topics.enable"], json!({"value": "true", "source": "default"}));
    anyone.must("PATCH", "/v1/cluster/config", &json!({"config": {"auto.create.topics.enable": "false"}})).unwrap();
    assert_eq!(errors(&mut client, 13, &by_name(&["b"])), [unknown]);
}

/// However often clients ask for a topic that is not created, the log names it once.
#[test]
fn a_missing_topic_is_logged_with_the_setting() {
    let node = start();
    for topic in ["typo", "typo", "last"] {
        let mut client = connect(&node, "admin", &node.admin);
        assert_eq!(errors(&mut client, 13, &by_name(&[topic])), [Some(Kafka::UnknownTopicOrPartition)]);
    }
    assert!(node.process.prints("the topic 'last'") && node.process.prints("auto.create.topics.enable=true"));
    assert_eq!(node.process.output().matches("the topic 'typo'").count(), 1);
}

/// A monitor that starts before the first group finds the coordinators' topics, even if automatic creation is off.
#[test]
fn asking_creates_the_coordinators_topics() {
    let node = start();
    let request = by_name(&["__consumer_offsets", "__transaction_state"]);
    let user = node.admin.user("anna", &["allow all topic *"]).unwrap();
    assert_eq!(errors(&mut connect(&node, "anna", &user), 13, &request), [Some(Kafka::TopicAuthorizationFailed); 2]);

    let mut admin = connect(&node, "admin", &node.admin);
    let only_asking = request.clone().with_allow_auto_topic_creation(false);
    assert_eq!(errors(&mut admin, 13, &only_asking), [Some(Kafka::UnknownTopicOrPartition); 2]);
    assert_eq!(errors(&mut admin, 13, &request), [None; 2]);
}

/// Clients are sent only to nodes that are online and have a Kafka listener. Only its coordinator lists a queue.
#[test]
fn leaders_and_coordinators_follow_the_cluster() {
    let mut nodes = Nodes::running(3).unwrap();
    let at = nodes.at;
    place(&nodes, "t", &[&[3]], &json!({}));
    let client = |node| Client::connect(at.kafka(node)).unwrap();

    for (node, key) in [(1, "a"), (2, "b"), (3, "c")] {
        let found = nodes.until("the group has a coordinator", || find(&mut client(node), 6, 0, key).ok()).unwrap();
        let response = client(node).call(13, &by_name(&["__consumer_offsets"])).unwrap();
        let partition = &response.topics[0].partitions[GroupId::new(key).unwrap().partition(50) as usize];
        let leader = u8::try_from(*partition.leader_id).unwrap();
        assert_eq!(found, format!("{leader}@{}", at.kafka(leader)));
        assert_eq!((response.brokers.len(), *response.controller_id), (3, node.into()));
    }

    let anyone = Caller::anonymous(at.client(1));
    anyone.must("PUT", "/v1/queues/q", &json!({"topics": ["t"]})).unwrap();
    for node in 1..=3 {
        nodes.shows(node, "/v1/queues/q", |queue| queue["name"] == "q").unwrap();
    }
    let listed = |node| client(node).call(5, &ListGroupsRequest::default()).unwrap().groups.len();
    nodes.until("one node lists the queue", || ((1..=3).map(listed).sum::<usize>() == 1).then_some(())).unwrap();

    let has_no_leader = |nodes: &Nodes, version, error: Kafka| {
        let ask = || client(1).call(version, &by_name(&["t"])).ok();
        let probe = || ask().filter(|response| response.topics[0].partitions[0].error_code == error.code());
        let response = nodes.until("the partition has the error", probe).unwrap();
        let partition = &response.topics[0].partitions[0];
        assert!(response.brokers.len() == 2 && partition.leader_id == -1 && partition.offline_replicas == [3]);
    };
    nodes.kill(3).unwrap();
    has_no_leader(&nodes, 13, Kafka::LeaderNotAvailable);
    let describe = DescribeClusterRequest::default();
    assert_eq!(client(1).call(0, &describe).unwrap().brokers.len(), 2);
    assert!(client(1).call(2, &describe.with_include_fenced_brokers(true)).unwrap().brokers[2].is_fenced);

    nodes.set(3, "listeners", &format!("CLIENT://{},PEER://{}", at.client(3), at.peer(3))).start_all().unwrap();
    has_no_leader(&nodes, 6, Kafka::ListenerNotFound);
    has_no_leader(&nodes, 5, Kafka::LeaderNotAvailable);
}
