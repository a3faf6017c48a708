//! Writers and readers of all kinds on random nodes during faults. `make faults` has all faults, many times.

use std::time::Duration;

use tidegate_tests::campaigns::histories::{self, Event, Plan};

#[test]
#[ignore = "make test-long"]
fn no_acknowledged_record_is_lost() {
    let events = [Event::Kill, Event::Pause, Event::CutOff, Event::Restart, Event::Wipe, Event::Move, Event::KillAll];
    histories::run(&Plan::once(&events)).unwrap();
}

#[test]
fn records_survive_a_kill_and_a_cut() {
    histories::run(&Plan { hold: Duration::from_secs(3), ..Plan::once(&[Event::Kill, Event::CutOff]) }).unwrap();
}
