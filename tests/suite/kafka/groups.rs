//! Kafka clients as consumer group members, alone and together with HTTP members.

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable as _, StrBytes};
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::kafka::Client;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::oracle;
use tidegate_tests::process::Process;
use tidegate_tests::wait::until;

use super::offsets;
use crate::groups::{Member, partitions};

const NO_DELAY: [&str; 2] = ["--set", "group.initial.rebalance.delay.ms=0"];
/// A subscription to the topic `t`, and an assignment of its three partitions.
const SUBSCRIPTION: &[u8] = b"\0\0\0\0\0\x01\0\x01t\0\0\0\0";
const ASSIGNMENT: &[u8] = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x03\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\0";

fn start() -> (TempDir, Process, Caller, Client) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), &NO_DELAY).unwrap();
    let http = Caller::anonymous(node.address());
    http.must("PUT", "/v1/topics/t", &json!({"partitions": 3})).unwrap();
    let client = Client::connect(node.kafka_address()).unwrap();
    (data, node, http, client)
}

fn group() -> GroupId {
    GroupId("g".into())
}

fn join(protocol_type: &'static str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(SUBSCRIPTION.into());
    JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(60_000)
        .with_protocol_type(protocol_type.into())
        .with_protocols(vec![protocol])
}

/// A leader takes all partitions.
fn sync(joined: &JoinGroupResponse) -> SyncGroupRequest {
    let all = SyncGroupRequestAssignment::default().with_member_id(joined.leader.clone());
    SyncGroupRequest::default()
        .with_group_id(group())
        .with_member_id(joined.member_id.clone())
        .with_generation_id(joined.generation_id)
        .with_assignments(vec![all.with_assignment(ASSIGNMENT.into())])
}

fn heartbeat(joined: &JoinGroupResponse) -> HeartbeatRequest {
    let request = HeartbeatRequest::default().with_group_id(group());
    request.with_member_id(joined.member_id.clone()).with_generation_id(joined.generation_id)
}

fn beat(epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id("new".into())
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName("t".into())]))
        .with_topic_partitions(Some(Vec::new()))
}

fn describe() -> DescribeGroupsRequest {
    DescribeGroupsRequest::default().with_groups(vec![group(), group()])
}

fn describe_consumers() -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest::default().with_group_ids(vec![group()])
}

fn delete() -> DeleteGroupsRequest {
    DeleteGroupsRequest::default().with_groups_names(vec![group()])
}

fn assigned(response: ConsumerGroupHeartbeatResponse) -> Vec<i32> {
    response.assignment.unwrap().topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
}

fn synced(assignment: &Bytes) -> Vec<i32> {
    let topics = ConsumerProtocolAssignment::decode(&mut assignment.slice(2..), 0).unwrap().assigned_partitions;
    topics.into_iter().flat_map(|topic| topic.partitions).collect()
}

#[test]
fn a_classic_group_lives_in_each_version() {
    let (_data, _node, http, mut client) = start();
    for version in 0..=9 {
        assert_eq!(client.call(version, &join("connect").with_session_timeout_ms(1)).unwrap().error_code, 26);
        let mut joined = client.call(version, &join("connect")).unwrap();
        if version >= 4 {
            assert_eq!(joined.error_code, 79);
            joined = client.call(version, &join("connect").with_member_id(joined.member_id)).unwrap();
        }
        assert_eq!((joined.error_code, joined.generation_id, &joined.leader), (0, 1, &joined.member_id));
        assert_eq!(joined.members[0].metadata, SUBSCRIPTION);
        assert_eq!(client.call(version.min(5), &sync(&joined)).unwrap().assignment, ASSIGNMENT);
        assert_eq!(client.call(version.min(4), &heartbeat(&joined)).unwrap().error_code, 0);
        assert_eq!(client.call(version.min(4), &heartbeat(&joined).with_generation_id(2)).unwrap().error_code, 22);

        let [described] = <[_; 1]>::try_from(client.call(version.min(6), &describe()).unwrap().groups).unwrap();
        assert_eq!((&*described.group_state, &*described.protocol_data), ("Stable", "range"));
        assert_eq!(described.members[0].member_assignment, ASSIGNMENT);
        let listed = client.call(version.min(5), &ListGroupsRequest::default()).unwrap();
        assert_eq!(&*listed.groups[0].protocol_type, "connect");

        // It takes only its own kind.
        assert_eq!(client.call(version, &join("consumer")).unwrap().error_code, 23);
        assert_eq!(client.call(1, &beat(0)).unwrap().error_code, 69);
        let refused = http.call("PUT", "/v1/groups/g/members/h", &json!({"topics": ["t"]})).unwrap();
        assert_eq!((refused.status, refused.code().as_str()), (409, "inconsistent-assignor"));
        assert_eq!(client.call(version.min(2), &delete()).unwrap().results[0].error_code, 68);

        let leave = LeaveGroupRequest::default().with_group_id(group());
        let leave = match version {
            ..3 => leave.with_member_id(joined.member_id),
            3.. => leave.with_members(vec![MemberIdentity::default().with_member_id(joined.member_id)]),
        };
        for (left, deleted) in [(0, 0), (25, 69)] {
            let response = client.call(version.min(5), &leave).unwrap();
            assert_eq!(response.members.first().map_or(response.error_code, |member| member.error_code), left);
            assert_eq!(client.call(version.min(2), &delete()).unwrap().results[0].error_code, deleted);
        }
        let dead = client.call(version.min(6), &describe()).unwrap().groups.remove(0);
        assert_eq!((&*dead.group_state, dead.error_code), ("Dead", if version < 6 { 0 } else { 69 }));
    }
}

#[test]
fn consumers_pass_partitions_on() {
    let (_data, _node, _, mut client) = start();
    let pattern =
        |text: &'static str| beat(0).with_subscribed_topic_names(None).with_subscribed_topic_regex(Some(text.into()));
    for (request, code) in [
        (pattern("("), 128),
        (beat(0).with_server_assignor(Some("none".into())), 112),
        (beat(0).with_topic_partitions(None), 42),
        (beat(0).with_member_id(StrBytes::default()), 42),
        (beat(-2), 42),
        (beat(1), 25),
    ] {
        assert_eq!(client.call(1, &request).unwrap().error_code, code, "{request:?}");
    }

    let first = client.call(1, &pattern("[s-u]")).unwrap().assignment.unwrap().topic_partitions.remove(0);
    let second = client.call(0, &beat(0).with_member_id(StrBytes::default())).unwrap();
    let second = beat(second.member_epoch).with_member_id(second.member_id.unwrap());
    for (owned, passed) in [(first.partitions, vec![]), (vec![0, 1], vec![2])] {
        let owned = TopicPartitions::default().with_topic_id(first.topic_id).with_partitions(owned);
        assert_eq!(assigned(client.call(1, &beat(1).with_topic_partitions(Some(vec![owned]))).unwrap()), [0, 1]);
        assert_eq!(assigned(client.call(0, &second).unwrap()), passed);
    }
    assert_eq!(client.call(1, &beat(9)).unwrap().error_code, 110);

    for version in 0..=1 {
        let described = client.call(version, &describe_consumers()).unwrap().groups.remove(0);
        assert_eq!(
            (&*described.group_state, &*described.assignor_name, described.members.len()),
            ("Stable", "uniform", 2)
        );
    }
    for (state, kind, count) in [("STABLE", "Consumer", 1), ("Empty", "consumer", 0), ("Stable", "classic", 0)] {
        let request = ListGroupsRequest::default().with_states_filter(vec![state.into()]);
        assert_eq!(client.call(5, &request.with_types_filter(vec![kind.into()])).unwrap().groups.len(), count);
    }
}

#[test]
fn three_protocols_share_a_group() {
    let (_data, node, http, mut client) = start();
    let joined = client.call(3, &join("consumer")).unwrap();
    client.call(5, &sync(&joined)).unwrap();
    http.must("POST", "/v1/topics/t/records", &json!({"records": [{"text": "a"}]})).unwrap();
    let shown = http.must("GET", "/v1/groups/g", &Value::Null).unwrap();
    assert_eq!([&shown["members"][0]["kafka_protocol"], &shown["members"][0]["assignor"]], ["classic", "range"]);
    assert_eq!(shown["partitions"][2]["member_id"], *joined.member_id);
    assert_eq!((&shown["lag_records"], shown["partitions"][2].get("next_offset")), (&json!(1), None));

    let mut polling = Member::join(&node, "g", "h", &json!({"topics": ["t"]}));
    let epoch = client.call(1, &beat(0)).unwrap().member_epoch;
    assert!(partitions(&polling.poll(0)).is_empty(), "the classic member has all partitions yet");
    assert_eq!(client.call(4, &heartbeat(&joined)).unwrap().error_code, 27);

    let again = join("consumer").with_member_id(joined.member_id);
    let joined = client.call(9, &again).unwrap();
    let mut per_member = [
        synced(&client.call(5, &sync(&joined)).unwrap().assignment),
        assigned(client.call(1, &beat(epoch)).unwrap()),
        partitions(&polling.poll(0)).into_iter().map(|number| i32::try_from(number).unwrap()).collect(),
    ];
    per_member.sort();
    assert_eq!(per_member, [[0], [1], [2]]);

    polling.leave();
    client.call(1, &beat(-1)).unwrap();
    assert_eq!(client.call(1, &describe_consumers()).unwrap().groups[0].error_code, 69);
    assert_eq!(client.call(4, &heartbeat(&joined)).unwrap().error_code, 27);
    assert_eq!(client.call(9, &again).unwrap().leader, joined.member_id);
}

#[test]
fn an_http_member_skips_nothing_that_kafkas_members_have_yet_to_commit() {
    let lags = [true, false].map(|is_classic| {
        let (_data, node, http, mut client) = start();
        http.must("PUT", "/v1/topics/other", &json!({"partitions": 1})).unwrap();
        if is_classic {
            let joined = client.call(3, &join("consumer")).unwrap();
            assert_eq!(client.call(5, &sync(&joined)).unwrap().error_code, 0);
        } else {
            assert_eq!(assigned(client.call(1, &beat(0)).unwrap()), [0, 1, 2]);
        }
        http.must("POST", "/v1/topics/t/records", &json!({"records": [{"text": "a"}, {"text": "b"}]})).unwrap();
        http.must("POST", "/v1/topics/other/records", &json!({"records": [{"text": "c"}]})).unwrap();

        // Only the other topic is new to the group.
        let _member = Member::join(&node, "g", "h", &json!({"topics": ["t", "other"], "offset_reset": "latest"}));
        http.must("GET", "/v1/groups/g", &Value::Null).unwrap()["lag_records"].as_u64()
    });
    assert_eq!(lags, [Some(2); 2]);
}

#[test]
fn members_need_permissions() {
    let node = Guarded::start(&NO_DELAY).unwrap();
    let user = node.admin.user("alice", &[]).unwrap();
    let connect = || {
        let mut client = Client::connect(node.process.kafka_address()).unwrap();
        client.login("alice", &user.token).map(|()| client).unwrap()
    };
    node.admin.must("PUT", "/v1/groups/g/members/h", &json!({"topics": ["t"]})).unwrap();

    let mut client = connect();
    let nobody = JoinGroupResponse::default();
    let codes = [
        client.call(9, &join("consumer")).unwrap().error_code,
        client.call(5, &sync(&nobody)).unwrap().error_code,
        client.call(4, &heartbeat(&nobody)).unwrap().error_code,
        client.call(5, &LeaveGroupRequest::default().with_group_id(group())).unwrap().error_code,
        client.call(1, &beat(0)).unwrap().error_code,
        client.call(6, &describe()).unwrap().groups[0].error_code,
        client.call(1, &describe_consumers()).unwrap().groups[0].error_code,
        client.call(2, &delete()).unwrap().results[0].error_code,
    ];
    assert_eq!(codes, [30; 8]);
    assert!(client.call(5, &ListGroupsRequest::default()).unwrap().groups.is_empty());

    node.admin.alter("add", "alice", &["allow read group g"]).unwrap();
    let mut client = connect();
    assert_eq!(client.call(1, &beat(0)).unwrap().error_code, 29);
    assert_eq!(client.call(3, &join("consumer")).unwrap().error_code, 29);
    assert!(client.call(1, &describe_consumers()).unwrap().groups[0].members[0].subscribed_topic_names.is_empty());
    assert_eq!(client.call(2, &delete()).unwrap().results[0].error_code, 30);

    node.admin.alter("add", "alice", &["allow describe topic t"]).unwrap();
    assert_eq!(connect().call(3, &join("consumer")).unwrap().error_code, 0);
}

/// The first member to join waits for all others, however many they are.
#[test]
fn a_group_can_be_larger_than_its_quota_of_requests_in_flight() {
    let node = Guarded::start(&NO_DELAY).unwrap();
    let limited = node.admin.mint(&json!({"rate": {"in_flight": 1}})).unwrap();
    let mut leader = offsets::connect(&node, &limited);
    let request = join("connect").with_rebalance_timeout_ms(600_000);
    let joined = leader.call(3, &request).unwrap();

    let mut others = Vec::from_iter((0..120).map(|_| offsets::connect(&node, &limited)));
    others.iter_mut().for_each(|other| other.send(3, &request).unwrap());
    let count = || Some(node.admin.must("GET", "/v1/groups/g", &Value::Null).ok()?["members"].as_array()?.len());
    node.process.until("all members have joined", || count() == Some(121));
    assert_eq!(leader.call(3, &request.with_member_id(joined.member_id)).unwrap().members.len(), 121);
}

#[test]
fn an_empty_instance_id_is_none_in_commits_too() {
    let (_data, _node, _, mut client) = start();
    let request = join("consumer").with_group_instance_id(Some("".into()));
    let offered = client.call(5, &request).unwrap().member_id;
    let joined = client.call(5, &request.with_member_id(offered)).unwrap();
    client.call(3, &sync(&joined)).unwrap();

    let commit = offsets::committing(vec![offsets::offset(0, 1)])
        .with_member_id(joined.member_id)
        .with_generation_id_or_member_epoch(joined.generation_id)
        .with_group_instance_id(Some("".into()));
    assert_eq!(client.call(7, &commit).unwrap().topics[0].partitions[0].error_code, 0);
}

#[test]
fn the_coordinator_decodes_a_limited_number_of_topics() {
    let (_data, _node, _, mut client) = start();
    client.call(1, &beat(0)).unwrap();

    for (count, code) in [(50_000_u16, 0), (50_001, 23)] {
        let names = b"\0\x01t".repeat(count.into());
        let mut request = join("consumer");
        request.protocols[0].metadata = [vec![0; 4], count.to_be_bytes().to_vec(), names, vec![0; 4]].concat().into();
        assert_eq!(client.call(3, &request).unwrap().error_code, code);
    }
}

#[test]
fn a_stopping_node_answers_a_waiting_join() {
    let (_data, node, _, mut client) = start();
    let joined = client.call(3, &join("consumer")).unwrap();
    let mut second = Client::connect(node.kafka_address()).unwrap();
    second.send(3, &join("consumer")).unwrap();
    until("a rebalance", || client.call(4, &heartbeat(&joined)).unwrap().error_code == 27);

    node.terminate().unwrap();
    assert_eq!(second.receive::<JoinGroupRequest>(3).unwrap().error_code, 16);
}

#[test]
fn a_generation_survives_its_coordinator() {
    let mut nodes = Nodes::running(3).unwrap();
    let at = nodes.at;
    let connect = |node| Client::connect(at.kafka(node)).unwrap();
    connect(1).call(3, &FindCoordinatorRequest::default().with_key("g".into())).unwrap();
    let partition = tidegate_types::GroupId::new("g").unwrap().partition(50);
    let first = nodes.until("a coordinator", || load::leader(at, 1, "__consumer_offsets", partition.into())).unwrap();
    let others = (1..=3).filter(|node| *node != first);

    let joined =
        nodes.until("a join", || connect(first).call(3, &join("consumer")).ok().filter(|it| it.error_code == 0));
    let joined = joined.unwrap();
    assert_eq!(connect(first).call(5, &sync(&joined)).unwrap().error_code, 0);
    for node in others.clone() {
        assert_eq!(connect(node).call(4, &heartbeat(&joined)).unwrap().error_code, 16);
        assert!(connect(node).call(5, &ListGroupsRequest::default()).unwrap().groups.is_empty());
        nodes.shows(node, "/v1/groups/g", |group| group["members"][0]["kafka_protocol"] == "classic").unwrap();
    }

    nodes.kill(first).unwrap();
    let is_stable = |node: &u8| connect(*node).call(4, &heartbeat(&joined)).is_ok_and(|it| it.error_code == 0);
    let next = nodes.until("the next coordinator", || others.clone().find(is_stable)).unwrap();
    assert_eq!(connect(next).call(5, &sync(&joined).with_assignments(Vec::new())).unwrap().assignment, ASSIGNMENT);
}

#[test]
#[ignore = "needs Kafka's jars: make test-outside"]
fn kafkas_tool_reads_the_records_of_its_clients() {
    let (data, node, _, mut client) = start();
    let joined = client.call(9, &join("consumer").with_group_instance_id(Some("pod".into()))).unwrap();
    client.call(5, &sync(&joined)).unwrap();
    client.call(1, &beat(0)).unwrap();
    node.terminate().unwrap();
    node.wait().unwrap();

    let log = crate::groups::files::groups_log(data.path());
    let arguments = ["--offsets-decoder", "--files", log.to_str().unwrap()];
    let said = oracle::kafka_tool("org.apache.kafka.tools.DumpLogSegments", &arguments).unwrap();
    assert!(!said.contains("Exception") && !said.contains("rror"), "{said}");
    for expected in [
        r#"{"version":"3","data":{"protocolType":"consumer","generation":1,"protocol":"range","leader":"pod-"#,
        r#""groupInstanceId":"pod","clientId":"test","clientHost":"/127.0.0.1","rebalanceTimeout":60000"#,
        r#""classicMemberMetadata":{"sessionTimeoutMs":60000,"supportedProtocols":[{"name":"range","#,
        r#""partitions":[0,1,2],"assignmentEpochs":[1,1,1]"#,
    ] {
        assert!(said.contains(expected), "{expected}\n{said}");
    }
}
