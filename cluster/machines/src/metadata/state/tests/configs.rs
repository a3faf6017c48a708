//! Tests group configs and cluster configs.

use tidegate_model::metadata::command::{Command, CommandRejection, CommandResult};
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_model::metadata::version::FIRST;
use tidegate_types::{ClusterId, GroupId};
use uuid::Uuid;

use crate::metadata::state::{GROUP_CONFIGS_MAX, MetadataState};

/// Reads a command, whose bytes must not change.
fn command(json: &str) -> Command {
    let command = serde_json::from_str(json).unwrap();
    assert_eq!(serde_json::to_string(&command).unwrap(), json);
    command
}

fn cluster_config(name: &str, value: &str) -> Command {
    command(&format!(r#"{{"alter_cluster_config":{{"set":{{"{name}":"{value}"}}}}}}"#))
}

fn group_timeout(group: usize, value: &str) -> Command {
    let config = format!(r#"{{"consumer.session.timeout.ms":{value}}}"#);
    command(&format!(r#"{{"alter_group_config":{{"group":"{group}","config":{config}}}}}"#))
}

fn cluster() -> MetadataState {
    let mut state = MetadataState::default();
    let cluster_id = ClusterId::new(Uuid::nil());
    let _ = state.apply(1, &Command::InitCluster { cluster_id, secret: ClusterSecret::new([7; 32]), version: FIRST });
    state
}

/// A group's value comes before the cluster's. The configs are in snapshots, and their number is limited.
#[test]
fn groups_have_configs() {
    let mut state = cluster();
    let _ = state.apply(2, &cluster_config("group.consumer.session.timeout.ms", "30000"));
    let mut apply = |group, value| state.apply(3, &group_timeout(group, value)).outcome;
    let full = CommandResult::Refused(CommandRejection::TooManyGroupConfigs);
    assert_eq!((0..=GROUP_CONFIGS_MAX).position(|group| apply(group, r#""6000""#) == full), Some(GROUP_CONFIGS_MAX));
    assert_ne!(apply(0, "null"), full);
    assert_ne!(apply(GROUP_CONFIGS_MAX, r#""6000""#), full);

    let state = MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap();
    let configs = ["0", "1"].map(|group| state.image().group_config(&GroupId::new(group).unwrap()));
    assert_eq!(configs.map(|it| [it.session_timeout.as_secs(), it.heartbeat_interval.as_secs()]), [[30, 5], [6, 2]]);
}

/// The cluster's throttle applies to the reassignments without one, also to those that have begun.
#[test]
fn the_cluster_has_a_default_throttle() {
    let mut state = cluster();
    let _ = state.apply(2, &Command::Reassign { moves: Vec::new(), throttle: None });
    let _ = state.apply(3, &Command::Reassign { moves: Vec::new(), throttle: Some(9) });
    assert_eq!(state.image().throttle_of(2), None);

    let _ = state.apply(4, &cluster_config("follower.replication.throttled.rate", "5"));
    assert_eq!([2, 3].map(|id| state.image().throttle_of(id)), [Some(5), Some(9)]);
}
