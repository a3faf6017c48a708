//! The messages of a pre-vote, and their count. It has no clock and does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::Membership;
use serde::{Deserialize, Serialize};

use crate::metadata::raft::{LogIdRecord, Member};

#[derive(Serialize, Deserialize)]
pub(super) struct PreVoteCall {
    #[serde(default)]
    pub(super) last: Option<LogIdRecord>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct PreVoteReply {
    pub(super) granted: bool,
    #[serde(default)]
    pub(super) last: Option<LogIdRecord>,
    /// The time since the voter's start in ms, if it has known no leader since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restarted_ms: Option<u64>,
}

/// What the reply of one voter means.
#[derive(Debug, Clone, Copy)]
pub(super) struct PreVote {
    pub(super) agrees: bool,
    /// Whether its log is ahead of the candidate's.
    pub(super) is_ahead: bool,
    /// As [`PreVoteReply::restarted_ms`].
    pub(super) restarted_ms: Option<u64>,
}

/// The replies by voter, the candidate included. `None` is a voter that has not answered in time.
#[derive(Debug)]
pub(super) struct PreVotes(BTreeMap<u64, Option<PreVote>>);

impl PreVotes {
    pub(super) fn new(candidate: u64, restarted_ms: Option<u64>) -> Self {
        Self(BTreeMap::from([(candidate, Some(PreVote { agrees: true, is_ahead: false, restarted_ms }))]))
    }

    pub(super) fn add(&mut self, voter: u64, vote: Option<PreVote>) {
        self.0.insert(voter, vote);
    }

    /// The voters whose agreement counts at once.
    pub(super) fn trusted(&self) -> BTreeSet<u64> {
        self.agreeing(|vote| vote.restarted_ms.is_none())
    }

    /// The voters whose agreement counts when all were asked. One that has restarted does not count while another voter is ahead, or while
    /// another is missing and `grace` has not passed since its start.
    pub(super) fn after_all_replies(&self, grace: Duration) -> BTreeSet<u64> {
        let is_any_ahead = self.0.values().flatten().any(|vote| vote.is_ahead);
        let is_any_missing = self.0.values().any(Option::is_none);
        self.agreeing(|vote| vote.restarted_ms.is_none_or(|ms| !is_any_ahead && (!is_any_missing || Duration::from_millis(ms) >= grace)))
    }

    fn agreeing(&self, counts: impl Fn(&PreVote) -> bool) -> BTreeSet<u64> {
        self.0.iter().filter(|(_, vote)| vote.is_some_and(|vote| vote.agrees && counts(&vote))).map(|(voter, _)| *voter).collect()
    }
}

/// Whether `nodes` are a majority of the voters and, while the voters are being changed, of the new voters too.
pub(super) fn is_majority(membership: &Membership<u64, Member>, nodes: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 has stayed up and is the candidate. Node 2 agrees.
    #[test]
    fn a_restarted_voter_counts_only_after_the_others() {
        let refusal = |is_ahead| Some(PreVote { agrees: false, is_ahead, restarted_ms: None });
        for (restarted_ms, third, counts) in [
            (None, refusal(true), true),
            (Some(0), refusal(false), true),
            (Some(9_000), refusal(true), false),
            (Some(4_999), None, false),
            (Some(5_000), None, true),
        ] {
            let mut votes = PreVotes::new(1, None);
            votes.add(2, Some(PreVote { agrees: true, is_ahead: false, restarted_ms }));
            assert_eq!(votes.trusted().contains(&2), restarted_ms.is_none());

            votes.add(3, third);
            assert_eq!(votes.after_all_replies(Duration::from_secs(5)).contains(&2), counts, "{restarted_ms:?} {third:?}");
        }
    }
}
