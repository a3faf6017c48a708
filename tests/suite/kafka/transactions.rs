//! Transactions before and after KIP-890. They write to partition 0 of `t`, and commit for the group `g`.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, DescribeProducersRequest,
    DescribeTransactionsRequest, EndTxnRequest, InitProducerIdRequest, ListTransactionsRequest, ProduceRequest,
    TxnOffsetCommitRequest,
};
use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::kafka::Client;
use tidegate_tests::nodes::Nodes;
use tidegate_types::{BatchBuilder, Encoding, Limits, ProducerEpoch, RecordSetBuilder, Timestamp};

use super::offsets::{committing, connect, fetch, named, offset, start};

/// The version from which each transaction has its own epoch.
const NEW: i16 = 5;

/// Each request returns its error code.
#[derive(Clone, Copy)]
struct Producer {
    name: &'static str,
    /// The version of `EndTxn`. The other requests have a version of the same age.
    version: i16,
    own: ProducerEpoch,
    sequence: i32,
}

impl Producer {
    fn new(name: &'static str, version: i16) -> Self {
        Self { name, version, own: ProducerEpoch { id: 0, epoch: 0 }, sequence: 0 }
    }

    fn init(&mut self, client: &mut Client) -> i16 {
        let request = InitProducerIdRequest::default().with_transactional_id(Some(named(self.name)));
        let response = client.call(self.version, &request.with_transaction_timeout_ms(600_000)).unwrap();
        if response.error_code == 0 {
            self.own = ProducerEpoch { id: *response.producer_id, epoch: response.producer_epoch };
        }
        response.error_code
    }

    fn add(&self, client: &mut Client, partitions: &[i32]) -> Vec<i16> {
        let topic = AddPartitionsToTxnTopic::default().with_name(named("t")).with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(named(self.name))
            .with_v3_and_below_producer_id(self.own.id.into())
            .with_v3_and_below_producer_epoch(self.own.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let topics = client.call(self.version.min(3), &request).unwrap().results_by_topic_v3_and_below;
        topics[0].results_by_partition.iter().map(|it| it.partition_error_code).collect()
    }

    fn add_group(&self, client: &mut Client) -> i16 {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(named(self.name))
            .with_producer_id(self.own.id.into())
            .with_producer_epoch(self.own.epoch);
        client.call(self.version.min(4), &request.with_group_id(named("g"))).unwrap().error_code
    }

    fn produce(&mut self, client: &mut Client, value: i64) -> i16 {
        let limits = Limits::default();
        let mut set = RecordSetBuilder::with_capacity(&limits, 1, 0);
        let value = value.to_string();
        let time = Timestamp::from_millis(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap());
        set.push(time, Encoding::Unknown, None, Some(value.as_bytes()), [].into_iter()).unwrap();
        let mut batch = BatchBuilder::with_capacity(0);
        batch.push(&set.finish());

        let records = batch.finish_transactional(self.own.with_sequence(self.sequence)).into_bytes();
        let data = PartitionProduceData::default().with_records(Some(records));
        let request = ProduceRequest::default()
            .with_transactional_id(Some(named(self.name)))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![TopicProduceData::default().with_name(named("t")).with_partition_data(vec![data])]);
        let code = client.call(self.version + 7, &request).unwrap().responses[0].partition_responses[0].error_code;
        self.sequence += i32::from(code == 0);
        code
    }

    fn commit_offset(&self, client: &mut Client, offset: i64) -> i16 {
        let offset = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(named("t")).with_partitions(vec![offset]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(named(self.name))
            .with_producer_id(self.own.id.into())
            .with_producer_epoch(self.own.epoch)
            .with_group_id(named("g"));
        client.call(self.version, &request.with_topics(vec![topic])).unwrap().topics[0].partitions[0].error_code
    }

    fn end_request(&self, commits: bool) -> EndTxnRequest {
        let request = EndTxnRequest::default().with_transactional_id(named(self.name)).with_committed(commits);
        request.with_producer_id(self.own.id.into()).with_producer_epoch(self.own.epoch)
    }

    /// A closed connection counts as `NETWORK_EXCEPTION`.
    fn end(&mut self, client: &mut Client, commits: bool) -> i16 {
        let Ok(response) = client.call(self.version, &self.end_request(commits)) else { return 13 };
        if response.error_code == 0 && self.version == NEW {
            self.own = ProducerEpoch { id: *response.producer_id, epoch: response.producer_epoch };
            self.sequence = 0;
        }
        response.error_code
    }

    /// Writes a number as a record and as an offset. Partition 1 gets no batch.
    fn write(&mut self, client: &mut Client, value: i64) {
        if self.version < NEW {
            assert_eq!((self.add(client, &[0, 1]), self.add_group(client)), (vec![0, 0], 0));
        }
        assert_eq!((self.produce(client, value), self.commit_offset(client, value)), (0, 0));
    }
}

/// The committed numbers, once no transaction is unfinished.
fn values(caller: &Caller) -> Vec<i64> {
    let get = |target| caller.must("GET", target, &Value::Null).unwrap();
    tidegate_tests::wait::until("all markers are written", || get("/v1/transactions")["items"] == json!([]));
    let page = get("/v1/topics/t/partitions/0/records?offset=0");
    page["records"].as_array().unwrap().iter().map(|record| record["text"].as_str().unwrap().parse().unwrap()).collect()
}

/// After each end come its repetition, its opposite, a late batch and a late offset.
#[test]
fn transactions_end_whole_in_each_version() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    let mut committed = Vec::new();
    for (version, late_code) in (0..=NEW).zip([48, 48, 48, 48, 120, 47]) {
        let mut producer = Producer::new("p", version);
        assert_eq!((producer.init(client), producer.end(client, true)), (0, 48));

        for (value, commits) in (i64::from(version) * 10..).zip([true, false, true]) {
            producer.write(client, value);
            assert_eq!(fetch(client, 7, 0), Err(88));
            assert_eq!(fetch(client, 6, 0), Ok(committed.last().copied().unwrap_or(-1)));

            let mut late = producer;
            assert_eq!(producer.end(client, commits), 0);
            assert_eq!([late.produce(client, 99), late.commit_offset(client, 99)], [late_code; 2]);
            assert_eq!([late.end(client, !commits), late.end(client, commits)], [48, 0]);
            assert_eq!(late.own, producer.own);

            committed.extend(commits.then_some(value));
            assert_eq!(values(&node.admin), committed);
            assert_eq!(fetch(client, 9, 0).ok(), committed.last().copied());
        }
    }
}

/// The late copy of a commit is on the first connection.
#[test]
fn a_late_commit_does_not_end_the_next_transaction() {
    let node = start();
    for (version, code) in [(3, 13), (NEW, 90)] {
        let [first, second] = &mut [(); 2].map(|()| connect(&node, &node.admin));
        let mut producer = Producer::new("p", version);
        producer.init(first);
        producer.write(first, 1);
        let mut late = producer;
        assert_eq!(producer.end(&mut connect(&node, &node.admin), true), 0);

        producer.write(second, 2);
        assert_eq!(late.end(first, true), code);
        assert_eq!(producer.end(second, false), 0);
    }
    assert_eq!(values(&node.admin), [1, 1]);
}

/// The client has missed a response, aborts, and gives the same sequence to its next record.
#[test]
fn a_batch_of_an_earlier_transaction_acknowledges_no_other() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    let mut producer = Producer::new("p", 3);
    producer.init(client);
    let mut unaware = producer;
    producer.write(client, 1);
    assert_eq!((producer.end(client, false), producer.add(client, &[0])), (0, vec![0]));
    assert_eq!(unaware.produce(client, 2), 45);

    let mut copy = producer;
    assert_eq!([producer.produce(client, 3), copy.produce(client, 3), unaware.produce(client, 2)], [0, 0, 45]);
    assert_eq!((producer.end(client, true), values(&node.admin)), (0, vec![3]));
}

#[test]
fn a_repeated_add_does_not_record_the_partitions_again() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    let mut producer = Producer::new("p", 3);
    producer.init(client);
    assert_eq!([0, 0, 1, 1].map(|partition| producer.add(client, &[partition])[0]), [0; 4]);

    let get = |target: &str| node.admin.must("GET", target, &Value::Null).unwrap();
    let partition = tidegate_types::TransactionalId::new("p").unwrap().partition(50);
    let page = get(&format!("/v1/topics/__transaction_state/partitions/{partition}/records?offset=0"));
    let states = page["records"].as_array().unwrap().iter().filter(|record| record["tombstone"] != true);
    assert_eq!(states.count(), 3);
}

/// Neither a member with its current epoch can do that, nor a producer that names no member.
#[test]
fn no_client_commits_the_partition_of_an_http_member() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    node.admin.must("PUT", "/v1/groups/g/members/h", &json!({"topics": ["t"]})).unwrap();
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(named("g"))
        .with_member_id(named("k"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![named("t")]))
        .with_topic_partitions(Some(Vec::new()));
    let epoch = client.call(1, &join).unwrap().member_epoch;

    let commit = committing(vec![offset(0, 7)]).with_member_id(named("k")).with_generation_id_or_member_epoch(epoch);
    let of_member = client.call(9, &commit).unwrap().topics[0].partitions[0].error_code;
    let mut producer = Producer::new("p", NEW);
    producer.init(client);
    assert_eq!((of_member, producer.commit_offset(client, 7), fetch(client, 9, 0)), (113, 25, Ok(0)));
}

#[test]
fn a_new_holder_aborts_and_fences() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    for (version, fenced) in [(1, 47), (3, 90), (NEW, 90)] {
        let mut old = Producer::new("p", version);
        old.init(client);
        assert_eq!(old.add(client, &[0, 2]), [55, 3]);
        old.write(client, 1);

        assert_eq!(Producer::new("p", version).init(client), 0);
        assert_eq!([old.produce(client, 2), old.commit_offset(client, 2)], [47; 2]);
        assert_eq!([old.add_group(client), old.end(client, true), old.end(client, false)], [fenced; 3]);
    }
    assert_eq!((values(&node.admin), fetch(client, 9, 0)), (Vec::new(), Ok(-1)));

    let request = InitProducerIdRequest::default().with_transaction_timeout_ms(i32::MAX);
    let mut init =
        |name: Option<&str>| client.call(4, &request.clone().with_transactional_id(name.map(named))).unwrap();
    assert_eq!([None, Some(""), Some("p")].map(|name| init(name).error_code), [0, 42, 50]);
}

fn producers() -> DescribeProducersRequest {
    let topic = TopicRequest::default().with_name(named("t")).with_partition_indexes(vec![0]);
    DescribeProducersRequest::default().with_topics(vec![topic])
}

/// The other user knows the id and epoch of the open transaction, and has a name of its own.
#[test]
fn a_producer_id_gives_no_permissions() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    let other = &mut connect(&node, &node.admin.user("eve", &["allow write transactional_id own"]).unwrap());
    let mut own = Producer::new("own", NEW);
    assert_eq!([own.init(other), own.add(other, &[0])[0], own.produce(other, 2)], [0, 29, 29]);
    assert_eq!([own.add_group(other), own.commit_offset(other, 2)], [30; 2]);
    assert_eq!(other.call(0, &producers()).unwrap().topics[0].partitions[0].error_code, 29);
    assert_eq!(other.call(4, &InitProducerIdRequest::default().with_transactional_id(None)).unwrap().error_code, 31);

    node.admin.alter("add", "eve", &["allow write topic t", "allow read topic t", "allow read group g"]).unwrap();
    let mut producer = Producer::new("p", NEW);
    assert_eq!([producer.init(other), producer.init(client)], [53, 0]);
    producer.write(client, 1);
    for (name, code) in [("p", 53), ("own", 49)] {
        let mut copy = Producer { name, ..producer };
        assert_eq!([copy.add(other, &[0])[0], copy.add_group(other), copy.produce(other, 2)], [code; 3]);
        assert_eq!([copy.commit_offset(other, 2), copy.end(other, false)], [code; 2]);
    }

    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![named("p")]);
    assert_eq!(other.call(0, &describe).unwrap().transaction_states[0].error_code, 53);
    assert_eq!(other.call(0, &ListTransactionsRequest::default()).unwrap().transaction_states.len(), 1);
    assert_eq!((producer.end(client, true), values(&node.admin)), (0, vec![1]));
}

#[test]
fn administrators_see_and_abort_transactions() {
    let node = start();
    let client = &mut connect(&node, &node.admin);
    let mut producer = Producer::new("p", NEW);
    assert_eq!([producer.init(client), Producer::new("idle", NEW).init(client)], [0; 2]);
    producer.write(client, 1);

    let active = &client.call(0, &producers()).unwrap().topics[0].partitions[0].active_producers[0];
    assert_eq!((*active.producer_id, active.last_sequence, active.current_txn_start_offset), (producer.own.id, 0, 0));
    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![named("p"), named("q")]);
    let states = client.call(0, &describe).unwrap().transaction_states;
    assert_eq!((&*states[0].transaction_state, states[0].topics.len(), states[1].error_code), ("Ongoing", 2, 105));

    let all = ListTransactionsRequest::default;
    for (version, request, name) in [
        (0, all().with_state_filters(vec![named("Ongoing")]), "p"),
        (0, all().with_producer_id_filters(vec![producer.own.id.into()]), "p"),
        (1, all().with_duration_filter(600_000), "idle"),
        (2, all().with_transactional_id_pattern(Some(named("i.*"))), "idle"),
    ] {
        let listed = client.call(version, &request).unwrap().transaction_states;
        assert_eq!(Vec::from_iter(listed.iter().map(|it| it.transactional_id.as_str())), [name]);
    }
    assert_eq!(client.call(2, &all().with_transactional_id_pattern(Some(named("(")))).unwrap().error_code, 128);

    let listed = node.admin.must("GET", "/v1/transactions", &Value::Null).unwrap();
    let abort = format!("/v1/transactions/{}/abort", listed["items"][0]["transaction_id"].as_str().unwrap());
    node.admin.must("POST", &abort, &Value::Null).unwrap();
    assert_eq!([producer.end(client, true), producer.end(client, false)], [48, 0]);
    producer.write(client, 2);
    assert_eq!((producer.end(client, true), values(&node.admin)), (0, vec![2]));
}

/// Sends a request to all nodes until one takes it. Returns that node.
fn on_any(nodes: &Nodes, mut request: impl FnMut(&mut Client) -> i16) -> u8 {
    let mut takes = |node: &u8| {
        let code = Client::connect(nodes.at.kafka(*node)).map_or(13, |mut client| request(&mut client));
        assert!([0, 3, 6, 7, 13, 14, 15, 16, 19, 51].contains(&code), "no client tries again after {code}");
        code == 0
    };
    nodes.until("a node takes the request", || (1..=3).find(&mut takes)).unwrap()
}

#[test]
fn open_transactions_outlast_their_coordinator() {
    let mut nodes = Nodes::running(3).unwrap();
    Caller::anonymous(nodes.at.client(1)).must("PUT", "/v1/topics/t", &json!({"partitions": 2})).unwrap();
    // The names have the same hash, and so the same coordinator.
    let mut producers = [Producer::new("Aa", 3), Producer::new("BB", NEW)];
    let mut coordinator = 0;
    for (value, producer) in (1..).zip(&mut producers) {
        coordinator = on_any(&nodes, |client| producer.init(client));
        if producer.version < NEW {
            on_any(&nodes, |client| producer.add(client, &[0, 1])[0]);
            on_any(&nodes, |client| producer.add_group(client));
        }
        on_any(&nodes, |client| producer.produce(client, value));
        on_any(&nodes, |client| producer.commit_offset(client, value));
    }

    nodes.kill(coordinator).unwrap();
    for (value, producer) in (3..).zip(&mut producers) {
        on_any(&nodes, |client| producer.produce(client, value));
        coordinator = on_any(&nodes, |client| producer.end(client, true));
    }
    assert_eq!(values(&Caller::anonymous(nodes.at.client(coordinator))), [1, 2, 3, 4]);
    on_any(&nodes, |client| fetch(client, 9, 0).map(|offset| assert_eq!(offset, 2)).err().unwrap_or(0));
}
