//! Requests with a producer's sequence: their order, and fencing by epochs.

use super::*;

/// Requests of a producer that arrive out of order are written in order. If an earlier one does not arrive in time, the
/// later one is refused.
#[test]
fn early_requests_wait_for_earlier_ones() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let address = node.address();
    for round in 0..20 {
        let first = 5 * round;
        let answers: Vec<_> = std::thread::scope(|scope| {
            let sending: Vec<_> =
                (0..5).rev().map(|n| scope.spawn(move || send(&numbered(0, first + n, 1), address))).collect();
            sending.into_iter().map(|answer| answer.join().unwrap()).collect()
        });
        for (n, answer) in (0..5).rev().zip(&answers) {
            let offset = answer.json()["results"][0]["offset"].as_i64();
            assert_eq!((answer.status, offset), (200, Some(first + n)), "{}", answer.text());
        }
    }
    let begun = Instant::now();
    assert_eq!(send(&numbered(0, 101, 1), address).code(), "sequence-gap");
    assert!(begun.elapsed() >= Duration::from_millis(900), "it has waited for its predecessor");
    assert_eq!(log_end(&node), 100);
    node.kill().unwrap();
}

/// Binding a producer's name fences all writers with an earlier epoch, also in partitions that have not seen the new
/// one. No epoch is given out twice, even if the name was forgotten in between.
#[test]
fn binding_fences_earlier_epochs() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let bind = |address| send(&Request::new("PUT", "/v1/producers/meter-7"), address).json();
    assert_eq!(send(&numbered(0, 0, 1), node.address()).status, 200, "an unbound name needs nobody");
    assert_eq!(send(&numbered(32_767, 0, 1), node.address()).status, 200, "nor for another epoch");
    assert_eq!(send(&numbered(32_768, 0, 1), node.address()).code(), "validation-failed", "but those are given out");
    let bound = bind(node.address());
    assert_eq!((bound["name"].as_str(), bound["epoch"].as_i64()), (Some("meter-7"), Some(32_768)));
    for epoch in [0, 1, 32_767] {
        assert_eq!(
            send(&numbered(epoch, 1, 1), node.address()).code(),
            "producer-fenced",
            "whoever was there before, with epoch {epoch}"
        );
    }
    assert_eq!(send(&numbered(32_768, 0, 1), node.address()).json()["results"][0]["offset"], json!(2));
    assert_eq!(bind(node.address())["epoch"].as_i64(), Some(32_769));
    let fenced = send(&numbered(32_768, 1, 1), node.address());
    assert_eq!((fenced.code().as_str(), fenced.header("producer-epoch")), ("producer-fenced", Some("32769")));
    assert_eq!(send(&numbered(32_770, 0, 1), node.address()).code(), "validation-failed");
    node.kill().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(bind(node.address())["epoch"].as_i64(), Some(32_770), "bindings outlive a kill");
    assert_eq!(bind(node.address())["producer_id"], bound["producer_id"]);
    for _ in 0..2 {
        assert_eq!(send(&Request::new("DELETE", "/v1/producers/meter-7"), node.address()).status, 204);
    }
    let again = bind(node.address());
    assert!(again["epoch"].as_i64() == Some(32_772) && again["producer_id"] != bound["producer_id"], "{again}");
    assert_eq!(send(&numbered(32_771, 0, 1), node.address()).code(), "producer-fenced");
    node.kill().unwrap();
}

/// A request that waits for an earlier one is refused if its epoch ends meanwhile.
#[test]
fn waiting_requests_are_fenced() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let address = node.address();
    for epoch in [1, 32_768] {
        let zombie = std::thread::spawn(move || send(&numbered(epoch, 7, 1), address));
        // It waits for one second. If it arrives only after the binding, it is refused at once.
        assert_eq!(send(&Request::new("PUT", "/v1/producers/meter-7"), address).status, 200);
        assert_eq!(log_end(&node), 0);
        let answer = zombie.join().unwrap();
        assert_ne!(answer.status, 200, "{}", answer.text());
        assert_eq!(log_end(&node), 0);
    }
    node.kill().unwrap();
}

/// A batch with a producer id that was not given out, or that belongs to a name, is refused, because it could be
/// confused with another producer's batch.
#[test]
fn unknown_producer_ids_are_refused() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let write =
        |id: i64| send(&batches(batch(ProducerStamp { id, epoch: 0, sequence: 0 }, "x")), node.address()).status;
    assert_eq!([0, 1, 1 << 20, 1 << 60].map(write), [422; 4]);
    let given = send(&Request::new("POST", "/v1/producers"), node.address()).json()["producer_id"].as_i64().unwrap();
    let bound =
        send(&Request::new("PUT", "/v1/producers/meter-7"), node.address()).json()["producer_id"].as_i64().unwrap();
    assert_eq!([given, bound].map(write), [200, 422]);
    let copied = Request::new("POST", "/v1/topics/t/partitions/0/batches?producers=drop")
        .header("content-type", "application/vnd.tidegate.batches");
    assert_eq!(
        send(&copied.body(batch(ProducerStamp { id: 0, epoch: 0, sequence: 0 }, "x")), node.address()).status,
        200
    );
    assert_eq!(log_end(&node), 2);
    node.kill().unwrap();
}
