//! Which Kafka requests a scoped token may make, and what stops working when a token is revoked.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::kafka::Client;
use tidegate_types::acl::scoped::{Protocol, ScopeRule};
use tidegate_types::{BatchBuilder, Encoding, Limits, RecordSetBuilder, Timestamp};

use super::{TOPIC, get};
use crate::kafka::offsets::{connect, named};

const NO_DELAY: [&str; 2] = ["--set", "group.initial.rebalance.delay.ms=0"];

const LOG: &str = "secret-topic";
const GROUP: &str = "secret-group";
const QUEUE: &str = "secret-queue";
const WRITER: &str = "secret-writer";

/// Sets fields. `field [..]` is a list of one item, whose fields are in the brackets.
macro_rules! set {
    ($target:expr; $($field:ident $([$($inner:tt)*])? $(: $value:expr)?),*) => {
        $(
            $($target.$field = vec![Default::default()]; set!($target.$field[0]; $($inner)*);)?
            $($target.$field = $value;)?
        )*
    };
}

/// A request whose other fields have their defaults.
macro_rules! request {
    ($kind:ident;) => { $kind::default() };
    ($kind:ident; $($fields:tt)+) => {{
        let mut request = $kind::default();
        set!(request; $($fields)+);
        request
    }};
}

/// A row for each request, with its version and its fields.
macro_rules! rows {
    ($($kind:ident $version:literal { $($fields:tt)* })*) => { vec![$(row($version, request!($kind; $($fields)*))),*] };
}

/// Sends a request on the caller's connection, and returns the response as text.
type Exchange = Box<dyn Fn(&mut Client, &Caller) -> anyhow::Result<String>>;

/// Sends a request in the given version, and decodes the response.
type ExchangeIn = Box<dyn Fn(&mut Client, i16) -> anyhow::Result<()>>;

pub(super) struct Row {
    pub(super) key: i16,
    exchange: Exchange,
    /// Sends the row's request, or a request with default values in a version that lacks some of the row's fields.
    pub(super) exchange_in: ExchangeIn,
}

fn row<R: Request<Response: std::fmt::Debug> + Clone + Default + 'static>(version: i16, request: R) -> Row {
    let own = request.clone();
    let exchange_in = Box::new(move |client: &mut Client, version: i16| {
        let request = if own.encode(&mut Vec::new(), version).is_ok() { own.clone() } else { R::default() };
        client.call(version, &request).map(drop)
    });
    Row {
        key: R::KEY,
        exchange: Box::new(move |client, _| Ok(format!("{:?}", client.call(version, &request)?))),
        exchange_in,
    }
}

fn log_in_again(client: &mut Client, caller: &Caller) -> anyhow::Result<String> {
    Ok(format!("{:?}", client.begin_login("PLAIN", format!("\0\0{}", caller.token))?))
}

pub(super) fn batch() -> Bytes {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 0);
    set.push(Timestamp::from_millis(1), Encoding::Unknown, None, Some(b"v"), [].into_iter()).unwrap();
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    builder.finish().into_bytes()
}

fn join() -> JoinGroupRequest {
    request! {
        JoinGroupRequest; group_id: named(GROUP), session_timeout_ms: 1_800_000,
        protocol_type: named("connect"), protocols [name: named("range")]
    }
}

fn init() -> InitProducerIdRequest {
    request! { InitProducerIdRequest; transactional_id: Some(named(WRITER)), transaction_timeout_ms: 600_000 }
}

fn add_partition() -> AddPartitionsToTxnRequest {
    request! {
        AddPartitionsToTxnRequest; v3_and_below_transactional_id: named(WRITER),
        v3_and_below_topics [name: named(LOG), partitions: vec![0]]
    }
}

fn commit() -> OffsetCommitRequest {
    request! { OffsetCommitRequest; group_id: named(GROUP), topics [name: named(LOG), partitions []] }
}

/// One request of each kind. It names a secret resource, or asks for all.
pub(super) fn all_rows() -> Vec<Row> {
    let mut rows = rows! {
        ApiVersionsRequest 0 {}
        SaslHandshakeRequest 1 { mechanism: named("PLAIN") }
        DescribeClusterRequest 2 {}
        MetadataRequest 12 { topics: None }
        DescribeTopicPartitionsRequest 0 {}
        FindCoordinatorRequest 3 { key: named(GROUP) }

        ProduceRequest 12 { acks: -1, timeout_ms: 30_000,
            topic_data [name: named(LOG), partition_data [records: Some(batch())]] }
        FetchRequest 12 { topics [topic: named(LOG), partitions [partition_max_bytes: 1_024]] }
        ListOffsetsRequest 7 { topics [name: named(LOG), partitions []] }
        OffsetForLeaderEpochRequest 4 { topics [topic: named(LOG), partitions []] }
        DeleteRecordsRequest 2 { topics [name: named(LOG), partitions []] }

        ListGroupsRequest 5 {}
        SyncGroupRequest 3 { group_id: named(GROUP), member_id: named("m") }
        HeartbeatRequest 4 { group_id: named(GROUP), member_id: named("m") }
        LeaveGroupRequest 2 { group_id: named(GROUP), member_id: named("m") }
        ConsumerGroupHeartbeatRequest 1 { group_id: named(GROUP), member_id: named("m"), member_epoch: 1 }
        DescribeGroupsRequest 5 { groups: vec![named(GROUP)] }
        ConsumerGroupDescribeRequest 1 { group_ids: vec![named(GROUP)] }
        OffsetFetchRequest 7 { group_id: named(GROUP), topics: None }
        OffsetDeleteRequest 0 { group_id: named(GROUP), topics [name: named(LOG), partitions []] }
        DeleteGroupsRequest 2 { groups_names: vec![named(GROUP)] }

        ShareGroupHeartbeatRequest 1 { group_id: named(QUEUE), member_id: named("m"), member_epoch: 1 }
        ShareGroupDescribeRequest 1 { group_ids: vec![named(QUEUE)] }
        ShareFetchRequest 1 { group_id: Some(named(QUEUE)), member_id: Some(named("m")) }
        ShareAcknowledgeRequest 1 { group_id: Some(named(QUEUE)), member_id: Some(named("m")), share_session_epoch: 1 }
        DescribeShareGroupOffsetsRequest 0 { groups [group_id: named(QUEUE), topics: None] }
        AlterShareGroupOffsetsRequest 0 { group_id: named(QUEUE), topics [topic_name: named(LOG), partitions []] }
        DeleteShareGroupOffsetsRequest 0 { group_id: named(QUEUE), topics [topic_name: named(LOG)] }

        ListTransactionsRequest 0 {}
        AddOffsetsToTxnRequest 3 { transactional_id: named(WRITER), group_id: named(GROUP) }
        TxnOffsetCommitRequest 3 { transactional_id: named(WRITER), group_id: named(GROUP),
            topics [name: named(LOG), partitions []] }
        EndTxnRequest 3 { transactional_id: named(WRITER) }
        DescribeProducersRequest 0 { topics [name: named(LOG), partition_indexes: vec![0]] }
        DescribeTransactionsRequest 0 { transactional_ids: vec![named(WRITER)] }
    };
    rows.extend([row(5, join()), row(8, commit()), row(4, init()), row(3, add_partition())]);
    rows.push(Row { exchange: Box::new(log_in_again), ..row(2, SaslAuthenticateRequest::default()) });
    rows.extend(administration_rows());
    rows
}

fn administration_rows() -> Vec<Row> {
    rows! {
        CreateTopicsRequest 7 { topics [name: named("secret-new"), num_partitions: 1, replication_factor: 1] }
        CreatePartitionsRequest 3 { topics [name: named(LOG), count: 2, assignments: None] }
        DeleteTopicsRequest 5 { topic_names: vec![named(LOG)] }
        DescribeConfigsRequest 4 { resources [resource_type: TOPIC, resource_name: named(LOG)] }
        AlterConfigsRequest 2 { resources [resource_type: TOPIC, resource_name: named(LOG)] }
        IncrementalAlterConfigsRequest 1 { resources [resource_type: TOPIC, resource_name: named(LOG)] }
        ListConfigResourcesRequest 1 {}

        ElectLeadersRequest 2 { topic_partitions: None }
        AlterPartitionReassignmentsRequest 0 { topics [name: named(LOG), partitions [replicas: None]] }
        ListPartitionReassignmentsRequest 0 { topics: None }
        AlterReplicaLogDirsRequest 2 { dirs [path: named("/data"), topics [name: named(LOG), partitions: vec![0]]] }
        DescribeLogDirsRequest 4 { topics: None }
        DescribeQuorumRequest 2 { topics [topic_name: named("__cluster_metadata"), partitions []] }

        // The ACL allows Ann to read the topic. In a filter, 1 means any.
        CreateAclsRequest 3 { creations [resource_type: TOPIC, resource_name: named(LOG), resource_pattern_type: 3,
            principal: named("User:ann"), host: named("*"), operation: 3, permission_type: 3] }
        DescribeAclsRequest 3 { resource_type_filter: TOPIC, resource_name_filter: Some(named(LOG)),
            principal_filter: None, host_filter: None, operation: 1, permission_type: 1 }
        DeleteAclsRequest 3 { filters [resource_type_filter: TOPIC, resource_name_filter: Some(named(LOG)),
            principal_filter: None, host_filter: None, operation: 1, permission_type: 1] }
        DescribeClientQuotasRequest 1 {}
        AlterClientQuotasRequest 1 { entries [entity [entity_type: named("user"), entity_name: Some(named("ann"))],
            ops [key: named("producer_byte_rate"), value: 1e6]] }
        DescribeUserScramCredentialsRequest 0 {}
        AlterUserScramCredentialsRequest 0 { deletions [name: named("ann"), mechanism: 1] }
        CreateDelegationTokenRequest 2 {}
        RenewDelegationTokenRequest 2 {}
        ExpireDelegationTokenRequest 2 {}
        DescribeDelegationTokenRequest 2 {}
    }
}

pub(super) fn start() -> Guarded {
    let node = Guarded::start(&NO_DELAY).unwrap();
    node.admin.must("PUT", &format!("/v1/topics/{LOG}"), &json!({"partitions": 1})).unwrap();
    node
}

/// A token of the administrator that may do everything with the names that have this prefix.
pub(super) fn mint(node: &Guarded, prefix: &str, cluster: bool) -> Caller {
    let names = json!([{"prefix": prefix}]);
    let scope =
        json!({"actions": ["all"], "topics": names, "groups": names, "transactional_ids": names, "cluster": cluster});
    node.admin.mint(&json!({"scope": scope})).unwrap()
}

/// Whether a permission on a topic, a group, the cluster or a transactional id was missing.
fn is_refusal(response: &str) -> bool {
    [29, 30, 31, 53].iter().any(|code| response.contains(&format!("error_code: {code},")))
}

#[test]
fn each_request_follows_its_rule_for_scopes() {
    let node = start();
    node.admin.must("PUT", &format!("/v1/queues/{QUEUE}"), &json!({"topics": [LOG]})).unwrap();
    let mut admin = connect(&node, &node.admin);
    assert_eq!(admin.call(8, &commit()).unwrap().topics[0].partitions[0].error_code, 0);
    assert_eq!(admin.call(4, &init()).unwrap().error_code, 0);

    let unrelated = mint(&node, "other", false);
    let widest = mint(&node, "", true);
    let rows = all_rows();
    for api in admin.call(0, &ApiVersionsRequest::default()).unwrap().api_keys {
        let name = format!("{:?}", ApiKey::try_from(api.api_key).unwrap());
        let rule = ScopeRule::of(Protocol::Kafka, &name).unwrap_or_else(|| panic!("{name} has no stated rule"));
        let row = rows.iter().find(|row| row.key == api.api_key).unwrap_or_else(|| panic!("{name} has no row"));
        let ask = |caller: &Caller| (row.exchange)(&mut connect(&node, caller), caller).expect(&name);

        let response = ask(&unrelated);
        let hides_secrets = !is_refusal(&response) && !response.contains("secret");
        match rule {
            ScopeRule::Open => assert!(hides_secrets && response.contains("error_code: 0,"), "{name}: {response}"),
            ScopeRule::Filtered => {
                node.process.until(&format!("{name} shows a secret"), || ask(&node.admin).contains("secret"));
                let response = ask(&unrelated);
                assert!(hides_secrets && !response.contains("secret"), "{name}: {response}");
            }
            ScopeRule::WithinScope => assert!(is_refusal(&response), "{name}: {response}"),
            ScopeRule::Refused => {
                for response in [response, ask(&widest)] {
                    assert!(is_refusal(&response), "{name}: {response}");
                }
                assert!(!is_refusal(&ask(&node.admin)), "{name} is refused without a scope too");
            }
            ScopeRule::OwnState => panic!("this test cannot check the rule of {name}"),
        }
    }

    // A scope with the resources is enough. This comes last, because it deletes them.
    for row in rows {
        let name = format!("{:?}", ApiKey::try_from(row.key).unwrap());
        if ScopeRule::of(Protocol::Kafka, &name) == Some(ScopeRule::WithinScope) {
            let response = (row.exchange)(&mut connect(&node, &widest), &widest).expect(&name);
            assert!(!is_refusal(&response), "{name}: {response}");
        }
    }
}

/// The transaction is older than the node's last start. No timeout ends it or the session while the test waits.
#[test]
fn revoking_a_token_aborts_its_transaction_and_removes_its_member() {
    let node = start();
    let caller = mint(&node, "secret", false);
    let token_path = caller.token_path().unwrap();
    let mut writer = connect(&node, &caller);
    let producer = writer.call(4, &init()).unwrap();
    assert_eq!(producer.error_code, 0);
    let add = add_partition()
        .with_v3_and_below_producer_id(producer.producer_id)
        .with_v3_and_below_producer_epoch(producer.producer_epoch);
    let added = writer.call(3, &add).unwrap().results_by_topic_v3_and_below;
    assert_eq!(added[0].results_by_partition[0].partition_error_code, 0);

    let node = node.restart(&NO_DELAY).unwrap();
    let transactions = || get(&node, "/v1/transactions")["items"].clone();
    node.process.until("the transaction is open again", || transactions()[0]["state"] == "open");
    let id = transactions()[0]["transaction_id"].clone();

    let mut member = connect(&node, &caller);
    let joined = member.call(3, &join()).unwrap();
    assert_eq!(joined.error_code, 0);
    let sync = SyncGroupRequest::default().with_group_id(named(GROUP)).with_generation_id(joined.generation_id);
    assert_eq!(member.call(3, &sync.with_member_id(joined.member_id)).unwrap().error_code, 0);

    let mut admin = connect(&node, &node.admin);
    let describe = DescribeGroupsRequest::default().with_groups(vec![named(GROUP)]);
    let mut members = || {
        let group = admin.call(5, &describe).unwrap().groups.remove(0);
        (group.error_code == 0).then_some(group.members.len())
    };
    assert_eq!(members(), Some(1));

    let revoked = node.admin.must("DELETE", &token_path, &Value::Null).unwrap();
    // A slow coordinator leaves the list out.
    assert!(revoked.get("aborted_transactions").is_none_or(|listed| *listed == json!([id])), "{revoked}");
    node.process.until("the transaction has ended", || transactions() == json!([]));
    node.process.until("the group has no member", || members() == Some(0));
}

#[test]
fn a_scoped_worker_adds_no_topic_to_a_queue() {
    let node = start();
    let path = format!("/v1/queues/{QUEUE}");
    node.admin.must("PUT", "/v1/topics/secret-other", &json!({})).unwrap();
    node.admin.must("PUT", &path, &json!({"topics": [LOG], "dead_letter_topic": ""})).unwrap();
    let names = json!([{"prefix": "secret"}]);
    let worker = node.admin.mint(&json!({"scope": {"actions": ["read"], "topics": names, "groups": names}})).unwrap();

    let join = request! {
        ShareGroupHeartbeatRequest; group_id: named(QUEUE), member_id: named("m"),
        subscribed_topic_names: Some(vec![named(LOG), named("secret-other")])
    };
    let response = format!("{:?}", connect(&node, &worker).call(1, &join).unwrap());
    assert!(is_refusal(&response), "{response}");
    assert!(!get(&node, &path).to_string().contains("secret-other"));
}
