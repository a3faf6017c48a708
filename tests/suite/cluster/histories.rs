//! Short runs of the fault campaign, with all its workloads. `make faults` has all faults, many times.

use tidegate_tests::campaigns::histories::{self, Event, Plan};

/// All writers, readers and workers keep working, and none sees an anomaly.
#[test]
fn no_client_sees_an_anomaly() {
    histories::run(&Plan::once(&[Event::Kill, Event::TopicAgain])).unwrap();
}

/// The same holds when a node hangs, is cut off, stops, loses its disk or gives up its partitions, and when all nodes
/// are killed.
#[test]
#[ignore = "make test-long"]
fn no_acknowledged_record_is_lost() {
    let events = [Event::Kill, Event::Pause, Event::CutOff, Event::Restart, Event::Wipe, Event::Move, Event::KillAll];
    histories::run(&Plan::once(&events)).unwrap();
}
