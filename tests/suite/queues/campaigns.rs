//! Queues with killed workers, with a large backlog, and with an endpoint that is down.

use std::time::Duration;

use tidegate_tests::campaigns::queues::{flights, outage, scale};

#[test]
#[ignore = "make test-long"]
fn killed_workers_do_each_flight_in_order() {
    let plan = flights::Plan { workers: 5, kill_every: Duration::from_millis(500), seed: 1 };
    flights::run(plan, &tidegate_tests::flights::sample().unwrap()).unwrap();
}

/// Twice as many records wait as a queue reads ahead.
#[test]
fn a_stuck_key_blocks_only_itself() {
    scale::stuck(20_000).unwrap();
}

#[test]
fn an_outage_makes_no_dead_letter() {
    outage::run(Duration::from_secs(2)).unwrap();
}

#[test]
#[ignore = "make test-long"]
fn a_long_outage_is_a_stall() {
    outage::run(Duration::from_secs(75)).unwrap();
}
