//! Kafka requests while a partition's leader changes.

use tidegate_tests::nodes::Nodes;

use super::*;
use crate::cluster::place;

#[test]
fn batches_in_flight_survive_their_leader() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[3, 2, 1]], &json!({}));
    let mut clients = [1, 2, 3].map(|node| Client::connect(nodes.at.kafka(node)).unwrap());
    let [follower, _, leader] = &mut clients;
    let id = producer_id(follower);
    assert_eq!([produce(follower, 0, keyed(&["a"])).err(), fetch(follower, 9).err()], [Some(6); 2]);

    nodes.until("the leader writes", || produce(leader, 0, numbered(id, 0, 0)).ok()).unwrap();
    nodes.until("the leader is confirmed", || (fetch(leader, 9) == Err(1)).then_some(())).unwrap();
    (1..=5).for_each(|sequence| leader.send(12, &producing([(0, numbered(id, 0, sequence))])).unwrap());
    leader.receive::<ProduceRequest>(12).unwrap();
    nodes.kill(3).unwrap();

    let connect = |node| Client::connect(nodes.at.kafka(node)).ok();
    for sequence in 1..=6 {
        let request = producing([(0, numbered(id, 0, sequence))]);
        let send = |node| produced(&connect(node)?.call(12, &request).ok()?)[0].ok();
        assert_eq!(nodes.until("a leader answers", || (1..=2).find_map(send)).unwrap(), i64::from(sequence));
    }
    assert_eq!((1..=2).find_map(|node| fetch(&mut connect(node)?, 0).ok()), Some(Vec::from_iter(0..=6)));
}

/// Node 2 becomes the only replica, and has forgotten that the record was acknowledged.
#[test]
fn a_leader_with_an_unknown_end_resets_no_reader() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[3, 2]], &json!({}));
    let mut client = Client::connect(nodes.at.kafka(3)).unwrap();
    nodes.until("the leader writes", || produce(&mut client, 0, keyed(&["a"])).ok()).unwrap();

    nodes.kill_all().unwrap();
    std::fs::remove_file(nodes.data(2).join("replication-offset-checkpoint")).unwrap();
    nodes.start(1).unwrap();
    nodes.start(2).unwrap();
    let election = json!({"kind": "unclean", "partitions": [{"topic": "t", "partition": 0}]});
    let elect = || {
        nodes.at.call(2, "POST", "/v1/leader-elections", &election).ok()?;
        let mut client = Client::connect(nodes.at.kafka(2)).ok()?;
        (client.call(10, &listing(-2)).ok()?.topics[0].partitions[0].error_code == 0).then_some(client)
    };
    let client = &mut nodes.until("node 2 leads", elect).unwrap();

    assert_eq!([0, 1, 9].map(|offset| fetch(client, offset).err()), [Some(6); 3]);
    assert_eq!([-1, -3, 0].map(|timestamp| list(client, 10, &listing(timestamp))), [Err(78); 3]);
    assert_eq!(list(client, 4, &listing(-1)), Err(5));

    nodes.start(3).unwrap();
    assert_eq!(nodes.until("the end is known", || fetch(client, 0).ok()).unwrap()[0], 0);
}
