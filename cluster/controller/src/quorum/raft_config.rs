//! The configuration of a [`RaftQuorum`](super::RaftQuorum).

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_model::metadata::quorum::QuorumError;
use tidegate_types::ClusterId;

/// Timeouts of the quorum, by the monotonic clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTimeouts {
    /// The interval between the quorum leader's Raft heartbeats.
    pub heartbeat: Duration,
    /// The base election timeout: how long the follower with the lowest node id waits without a message from the leader
    /// before it starts an election. Voters with higher ids wait longer, which avoids split votes.
    pub election: Duration,
    /// The timeout of a vote request, including the time to connect.
    pub vote_call: Duration,
    /// The timeout for sending one part of a Raft snapshot. For the last part, it includes installing the snapshot.
    pub snapshot_call: Duration,
    /// The time after which a proposed command fails with [`QuorumError::Timeout`].
    pub propose: Duration,
    /// How long a sole voter may take to become the leader at startup.
    pub start: Duration,
}

impl Default for RaftTimeouts {
    fn default() -> Self {
        Self::with_election(Duration::from_millis(600))
    }
}

impl RaftTimeouts {
    /// Derives all Raft timeouts from the election timeout. For example, 600 ms gives a heartbeat interval of 100 ms
    /// and a vote request timeout of 200 ms.
    pub fn with_election(election: Duration) -> Self {
        Self {
            heartbeat: election / 6,
            election,
            vote_call: election / 3,
            snapshot_call: Duration::from_secs(30),
            propose: Duration::from_secs(10).max(8 * election),
            start: Duration::from_secs(30),
        }
    }

    /// How long a voter refuses to vote after the leader's last message. This is shorter than any election timeout.
    pub(super) fn lease(&self) -> Duration {
        self.election - self.heartbeat / 2
    }

    /// How long a restarted voter must have been running before its pre-vote can count while other voters are not
    /// responding. The delay gives those voters time to respond, because the restarted voter may have lost log entries.
    pub(super) fn start_grace(&self) -> Duration {
        self.election * 8
    }

    /// A voter's election timeout: how long it waits without a message from the leader before it starts an election.
    /// The timeout grows with `rank`, so that voters do not start elections together. `rank` is the voter's position
    /// among the followers, sorted by node id. `draw` adds random jitter.
    pub(super) fn election_after(&self, rank: usize, draw: u8) -> Duration {
        let rank = u32::try_from(rank).unwrap_or(u32::MAX);
        self.election + 2 * self.heartbeat * rank + self.heartbeat * 3 / 2 * u32::from(draw) / u32::from(u8::MAX)
    }

    /// How long a leader may go without responses from a majority before it stops acting as the controller.
    pub(super) fn demotion(&self) -> Duration {
        2 * self.lease()
    }

    /// Extra time allowed for the disk writes of an election, estimated from the duration of this node's `last_write`.
    /// The extra time grows with the number of failed `attempts`.
    pub(super) fn slack(&self, last_write: Duration, attempts: u32) -> Duration {
        let backoff = self.election * ((1 << attempts.clamp(1, 4)) / 2 - 1);
        (4 * last_write + backoff).min(32 * self.election)
    }

    /// How long one write may take before the leader's disk counts as stalled. The leader then lets the other voters
    /// elect a new leader.
    pub(super) fn stall(&self, last_write: Duration) -> Duration {
        8 * self.election + self.slack(last_write, 0)
    }

    pub(super) fn validate(&self) -> Result<(), QuorumError> {
        // If a candidate began a new term before its request to a dead voter has failed, no candidate could ever win.
        if self.election < 2 * self.vote_call {
            return Err(QuorumError::Start(
                "the election timeout must be at least twice the timeout of a vote".to_owned(),
            ));
        }
        if self.election < 4 * self.heartbeat {
            return Err(QuorumError::Start(
                "the election timeout must be at least four heartbeat intervals".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Settings for when to take a snapshot and remove old entries from the Raft log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftSnapshotPolicy {
    /// The number of new entries that triggers a snapshot and the removal of old entries.
    pub snapshot_after: u64,
    /// The number of log entries kept after a snapshot, so that slightly lagging nodes can catch up without the
    /// snapshot.
    pub keep: u64,
}

impl Default for RaftSnapshotPolicy {
    fn default() -> Self {
        Self { snapshot_after: 5_000, keep: 1_000 }
    }
}

/// How a node with an empty metadata store gets into a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bootstrap {
    /// The node creates a cluster with itself as the only voter. The caller generates both values at random, and later
    /// starts ignore them.
    NewCluster { cluster_id: ClusterId, secret: ClusterSecret },
    /// The node waits until a cluster adds it, or until
    /// [`RaftQuorum::create_cluster`](super::RaftQuorum::create_cluster) is called.
    WaitToBeAdded,
}

/// The configuration of a [`RaftQuorum`](super::RaftQuorum).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftConfig {
    /// The address of this node for its peers; `None` if it accepts no peers.
    pub peer_address: Option<String>,
    /// Whether the node creates a cluster or waits to be added, if its metadata store is empty.
    pub first_start: Bootstrap,
    pub timings: RaftTimeouts,
    /// When a snapshot replaces old entries of the log.
    pub compaction: RaftSnapshotPolicy,
}

impl RaftConfig {
    /// Converts this configuration to openraft's.
    pub(super) fn to_openraft(&self) -> Result<Config, QuorumError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let lease = self.timings.lease();
        let heartbeat = self.timings.heartbeat;
        let config = Config {
            cluster_name: "tidegate".to_owned(),
            // The `elections` module sends heartbeats and starts elections. openraft 0.9.25 still uses the heartbeat
            // interval as the timeout of an append request, the minimum election timeout as the timeout of a vote, and
            // the maximum as the leader lease.
            enable_heartbeat: false,
            enable_elect: false,
            heartbeat_interval: millis(lease - heartbeat),
            election_timeout_min: millis(lease - heartbeat / 2),
            election_timeout_max: millis(lease),
            install_snapshot_timeout: millis(self.timings.snapshot_call),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.compaction.snapshot_after),
            max_in_snapshot_log_to_keep: self.compaction.keep,
            // A node that is further behind gets the snapshot, because the log may no longer have the entries that it
            // needs.
            replication_lag_threshold: self.compaction.snapshot_after.saturating_add(self.compaction.keep),
            ..Config::default()
        };
        config.validate().map_err(|error| QuorumError::Start(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A candidate would never win if it began a new term before its vote request to a dead voter had timed out.
    /// Timeout settings that allow this are rejected.
    #[test]
    fn trap_a_vote_must_end_before_the_next_election() {
        let base = RaftTimeouts::default();
        assert_eq!(base.validate(), Ok(()));
        for timeouts in [
            RaftTimeouts { vote_call: base.election, ..base.clone() },
            RaftTimeouts { heartbeat: base.election, ..base.clone() },
        ] {
            assert!(timeouts.validate().is_err(), "{timeouts:?}");
        }
    }

    /// openraft draws its election timeout once for each process, so two voters can tie again and again. Here each
    /// election gets a new random timeout, the voters' timeout ranges do not overlap, and the lease ends before any
    /// timeout.
    #[test]
    fn trap_election_timeouts_cannot_tie() {
        let timeouts = RaftTimeouts::default();
        let range = |rank| [0, u8::MAX].map(|draw| timeouts.election_after(rank, draw).as_millis());
        assert_eq!([range(0), range(1), range(2)], [[600, 750], [800, 950], [1_000, 1_150]]);
        assert!(timeouts.lease() < timeouts.election_after(0, 0));
    }

    /// Elections wait longer on a slow disk and after each failure, up to a limit.
    #[test]
    fn timers_back_off() {
        let timeouts = RaftTimeouts::default();
        let slack = |write_ms, attempts| timeouts.slack(Duration::from_millis(write_ms), attempts).as_millis();
        assert_eq!([0, 1, 2, 3, 4, u32::MAX].map(|attempts| slack(0, attempts)), [0, 0, 600, 1_800, 4_200, 4_200]);
        assert_eq!([1, 1_500, 60_000].map(|write_ms| slack(write_ms, 0)), [4, 6_000, 19_200]);
    }

    /// With openraft's feature `single-term-leader`, two votes of the same term cannot be compared, and a tie has no
    /// winner.
    #[test]
    fn trap_votes_of_one_term_are_ordered() {
        assert!(openraft::Vote::new(7, 1_u64) < openraft::Vote::new(7, 2));
    }
}
