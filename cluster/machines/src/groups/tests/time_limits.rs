//! Tests when members and offsets expire, including across a change of coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::Timestamp;

use super::super::member_state::MemberTimeout;
use super::super::state::GroupSubscription;
use super::{Act, Simulation, image, member, subscription};

impl Simulation {
    /// Plays events of member 0, which are separated by spaces.
    fn play(&mut self, events: &str) {
        let group = self.group.clone();
        let mut call = 0;
        for event in events.split(' ') {
            match event {
                "join" => self.act(Act::Join { member: 0, is_lost: false }),
                "call" => call = self.call(0, self.clients[0].presented.unwrap(), &[]).unwrap().call,
                "records" => self.in_batch(|coordinator, batch| {
                    coordinator.end_call(batch, &group, &member(0), call, MemberTimeout::Processing).unwrap()
                }),
                "away" => self.act(Act::Leave { member: 0, is_away: true }),
                "move" => self.act(Act::Fail),
                seconds => self.act(Act::Pass { seconds: seconds.parse().unwrap() }),
            }
        }
    }
}

/// A new coordinator waits 60 s for a member that may be processing records, and for any other only the session timeout
/// of 45 s.
#[test]
fn a_new_coordinator_knows_the_time_limit() {
    for (events, limit) in [
        ("join move", 45),
        ("join call move", 45),
        ("join call records move", 60),
        ("join call records 10 move", 60),
        ("join call records call 3 move", 45),
        ("join call records call 1 call 1 call 1 move", 45),
        ("join call records call 3 records move", 60),
        ("join call records call 1 records 3 move", 60),
        ("join call records away move", 45),
        ("join call move records", 60),
        ("join call move records move", 60),
    ] {
        let mut simulation = Simulation::new();
        simulation.play(events);

        simulation.act(Act::Pass { seconds: limit - 1 });
        assert_eq!(simulation.coordinator.list()[0].members, 1, "{events}");
        simulation.act(Act::Pass { seconds: 2 });
        assert_eq!(simulation.coordinator.list()[0].members, 0, "{events}");
    }
}

/// The records of a poll must not reach a member whose partitions another client may have by now.
#[test]
fn a_poll_ends_only_for_its_member() {
    for events in ["join call away", "join call join", "join call 1 44 2"] {
        let mut simulation = Simulation::new();
        simulation.play(events);

        let group = simulation.group.clone();
        let ended = simulation.in_batch(|coordinator, batch| {
            coordinator.end_call(batch, &group, &member(0), 1, MemberTimeout::Processing)
        });
        assert!(ended.is_err(), "{events}");
    }
}

/// The log gets no record about the time limit while a member stays busy, or stays idle.
#[test]
fn steady_members_write_nothing() {
    for events in ["call 1 records 5", "call 25"] {
        let mut simulation = Simulation::new();
        simulation.play("join");
        simulation.play(events);

        let written = simulation.log.len();
        simulation.play(events);
        assert_eq!(simulation.log.len(), written, "{events}");
    }
}

/// Offsets expire five minutes after their topic was dropped, however old they are. Each letter is a minute in which
/// the member rejoins, and either reads the topic (`r`) or does not (`-`).
#[test]
fn offsets_of_a_dropped_topic_expire() {
    for (minutes, are_kept) in [("rrrrrrrr", true), ("rrrrrrrr-----", true), ("r------", false), ("r----r-----", true)]
    {
        let mut simulation = Simulation::new();
        let group = simulation.group.clone();
        let config = BTreeMap::from([("offsets.retention.minutes".to_owned(), "5".to_owned())]);
        let image =
            Arc::new(MetadataImage { config: Some(config), ..MetadataImage::clone(&image(simulation.partitions)) });

        for (minute, letter) in (0..).zip(minutes.chars()) {
            let topics = if letter == 'r' { subscription(0).topics } else { BTreeSet::new() };
            simulation.now += Duration::from_mins(1);
            simulation.replace_coordinator();
            simulation.in_batch(|coordinator, batch| {
                batch.wall = Timestamp::from_millis(minute * 60_000);
                batch.time_for_ages = batch.wall;
                coordinator.refresh(Arc::clone(&image), batch);
                coordinator
                    .join(batch, (&group, &member(0)), None, &GroupSubscription { topics, ..subscription(0) }, &[])
                    .unwrap();
                coordinator.expire(batch);
            });
        }
        assert_eq!(simulation.coordinator.groups[&group].offsets.len(), if are_kept { 6 } else { 0 }, "{minutes}");
    }
}
