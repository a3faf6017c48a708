//! Tests when followers leave and join the in-sync replicas.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::metadata::image::{MetadataImage, Node, NodeProcess, NodeState};
use tidegate_types::LeaderEpoch;

use super::*;
use crate::partition::role::RoleChange;

const TWO: NodeId = NodeId::new(2);
const THREE: NodeId = NodeId::new(3);
/// The entry that has put both followers online.
const SINCE: u64 = 7;

fn online(node: NodeId) -> OnlineNode {
    OnlineNode { node, online_since: SINCE }
}

fn ends(end: u64) -> LogEnds {
    LogEnds { log_end: Offset::new(end + 1).unwrap(), synced_end: Offset::new(end).unwrap() }
}

fn with_room(ends: LogEnds, log_start: u64) -> FollowerReport {
    FollowerReport { ends, log_start, is_full: false, added_by: None }
}

fn assignment(in_sync: &[NodeId], partition_epoch: u32) -> Assignment {
    let all = Assignment::all_in_sync(RoleChange::Leading { epoch: LeaderEpoch::ZERO }, &[TWO, THREE]);
    Assignment { in_sync: in_sync.to_vec(), in_sync_min: 2, partition_epoch, ..all }
}

fn leader_of(in_sync: &[NodeId]) -> InSync {
    let mut followers = InSync::default();
    followers.assign(&assignment(in_sync, 0));
    followers
}

/// Reviews with the leader's log ending at `log_end`, and all acknowledged records below `complete`.
fn review(
    followers: &mut InSync,
    now: fn() -> Instant,
    complete: u64,
    log_end: u64,
) -> Option<(Vec<NodeId>, Vec<OnlineNode>)> {
    let node = |node_id| Node {
        node_id,
        client_address: String::new(),
        kafka_address: None,
        peer_address: None,
        rack: None,
        directory_id: uuid::Uuid::nil(),
        broker_epoch: 1,
        process: NodeProcess::new(uuid::Uuid::nil()),
        state: NodeState::Online,
        since: SINCE,
        is_drained: false,
    };
    let image = MetadataImage { nodes: [TWO, THREE].map(|id| (id, node(id))).into(), ..MetadataImage::default() };
    let metadata = &watch::channel(VersionedImage { version: 9, image: Arc::new(image), record_sum: 0 }).1;
    let own = OwnOffsets {
        has_appends: false,
        high_watermark: ends(complete).synced_end,
        role_start: Offset::ZERO,
        log_end: ends(log_end).synced_end,
    };
    let (proposal, _) = followers.review(InSyncContext { now, metadata }, Durability::Fsync, own);
    proposal.map(|proposal| (proposal.leaving, proposal.joining))
}

fn much_later() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn replicated(followers: &InSync) -> Option<u64> {
    followers.replicated(ends(100), Durability::Fsync).map(Offset::get)
}

/// A follower that does not reach an earlier end of the leader's log in time leaves, but counts until the controller
/// has decided. One that is always a little behind stays.
#[test]
fn lagging_followers_leave() {
    let mut followers = leader_of(&[TWO, THREE]);
    assert_eq!(review(&mut followers, Instant::now, 0, 10), None);
    followers.report(online(TWO), with_room(ends(10), 0));
    followers.report(online(THREE), with_room(ends(9), 0));
    assert_eq!(review(&mut followers, much_later, 9, 20), Some((vec![THREE], vec![])));
    assert_eq!((review(&mut followers, much_later, 9, 20), replicated(&followers)), (None, Some(9)));
    followers.assign(&assignment(&[TWO], 1));
    assert_eq!(replicated(&followers), Some(10));
    followers.assign(&assignment(&[], 2));
    assert_eq!((replicated(&followers), followers.shortage()), (None, Some((1, 2))));
}

/// A follower joins when it has synced all acknowledged records, as the process that is online. It counts from the
/// proposal on.
#[test]
fn followers_join_when_they_have_caught_up() {
    let mut followers = leader_of(&[TWO]);
    followers.report(online(TWO), with_room(ends(50), 0));
    for (since, end) in [(SINCE, 9), (SINCE - 1, 10)] {
        followers.report(OnlineNode { node: THREE, online_since: since }, with_room(ends(end), 0));
        assert_eq!((review(&mut followers, Instant::now, 10, 50), replicated(&followers)), (None, Some(50)));
    }
    followers.report(online(THREE), with_room(ends(10), 0));
    assert_eq!(review(&mut followers, Instant::now, 10, 50), Some((vec![], vec![online(THREE)])));
    followers.assign(&assignment(&[TWO], 0));
    assert_eq!(replicated(&followers), Some(10), "the controller may have added it");
    followers.assign(&assignment(&[TWO], 1));
    assert_eq!(replicated(&followers), Some(50), "it has not");
}

/// A follower that does not delete what the leader has deleted leaves too. It returns only after it has made progress.
#[test]
fn stuck_followers_stay_out() {
    let mut followers = leader_of(&[TWO]);
    followers.log_start = 4;
    followers.report(online(TWO), with_room(ends(10), 0));
    assert_eq!(review(&mut followers, Instant::now, 10, 10), None);
    assert_eq!(review(&mut followers, much_later, 10, 10), Some((vec![TWO], vec![])));
    followers.assign(&assignment(&[], 1));
    followers.report(online(TWO), with_room(ends(10), 0));
    assert_eq!(review(&mut followers, much_later, 10, 10), None);
    followers.report(online(TWO), with_room(ends(10), 4));
    assert_eq!(review(&mut followers, much_later, 10, 10), Some((vec![], vec![online(TWO)])));
}
