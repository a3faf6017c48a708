//! Transactions of worker processes that are killed.

use tidegate_tests::campaigns::bank;
use tidegate_tests::flights;

/// Each transfer is booked once on both sides, although workers and a node are killed and responses are lost.
#[test]
#[ignore = "make test-long"]
fn a_bank_books_each_transfer_once() {
    bank::run(bank::Plan { worker_kills: 5, node_kills: 1, seed: 1 }, &flights::sample().unwrap()).unwrap();
}
