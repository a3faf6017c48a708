//! Short runs of `make faults WHAT=transactions` and `WHAT=bank`.

use tidegate_tests::campaigns::bank;
use tidegate_tests::campaigns::histories::{Event, Plan, transactions};
use tidegate_tests::flights;

/// All workloads and readers work, and none sees an anomaly.
#[test]
fn no_reader_sees_an_anomaly() {
    transactions::run(&Plan::once(&[Event::Kill, Event::TopicAgain])).unwrap();
}

/// Each transfer is booked once on both sides, although workers and a node are killed and responses are lost.
#[test]
#[ignore = "make test-long"]
fn a_bank_books_each_transfer_once() {
    bank::run(bank::Plan { worker_kills: 5, node_kills: 1, seed: 1 }, &flights::sample().unwrap()).unwrap();
}
