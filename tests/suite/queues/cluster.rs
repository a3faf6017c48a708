//! A queue on three nodes.

use serde_json::json;
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::endpoint::Endpoint;
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;
use tidegate_types::GroupId;

use super::{Queue, fill, values};

/// Leases, failures and pushes go on when the coordinator is killed, and each node takes each receipt.
#[test]
fn a_queue_survives_its_coordinator() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("push.allowed.networks", "127.0.0.1/32").start_all().unwrap();
    let at = nodes.at;
    let through = |node| Queue::named(&Caller::anonymous(at.client(node)), "q");
    let caller = Caller::anonymous(at.client(1));
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    Queue::create(&caller, "q", &json!({"backoff": {"first_ms": 0}}));
    nodes.same_metadata().unwrap();
    fill(&caller, 4);

    let records = [1, 2, 3].map(|node| through(node).next());
    assert_eq!(values(&records), json!([0, 1, 2]));
    assert_eq!([through(2).settle("ack", &records[0]), through(1).settle("nack", &records[1])], ["ok", "ok"]);

    let partition = GroupId::new("q").unwrap().partition(16).into();
    let victim = nodes.until("a coordinator", || load::leader(at, 1, "__queue_state", partition)).unwrap();
    let survivor = victim % 3 + 1;
    nodes.kill(victim).unwrap();
    let queue = through(survivor);
    queue.until(&json!({"leased": 1, "ready": 2, "totals/acknowledged": 1, "stalls": []}));
    assert_eq!(queue.settle("ack", &records[2]), "ok");

    let endpoint = Endpoint::start(|_| Some((200, &[]))).unwrap();
    let push = json!({"push": {"url": endpoint.url()}});
    nodes.until("the queue is changed", || (queue.call("PATCH", "", &push).status == 200).then_some(())).unwrap();
    let pushed = endpoint.until_requests(2).into_iter().flat_map(|request| request.records());
    let mut deliveries = Vec::from_iter(pushed.map(|it| (it["value"].as_u64(), it["delivery"].as_u64())));
    deliveries.sort_unstable();
    assert_eq!(deliveries, [(Some(1), Some(2)), (Some(3), Some(1))]);
}
