//! The messages of a pre-vote, and their count. It has no clock and does no I/O.
//!
//! | a voter that agrees | counts |
//! |---|---|
//! | has known a leader since its start | at once |
//! | has restarted | when all were asked, and none is ahead; it waits some seconds for voters that do not answer |
//! | is known to be an older copy | when all have answered, and none is ahead |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::Membership;
use serde::{Deserialize, Serialize};
use tidegate_model::metadata::name_nodes;
use tidegate_types::NodeId;
use uuid::Uuid;

use super::raft::{LogIdRecord, Member};
use super::stamps::Stamps;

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
    /// The stamp of the voter's store, and those that it has for the others.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) stamps: Stamps,
}

/// What the reply of one voter means.
#[derive(Debug, Clone, Default)]
pub(super) struct PreVote {
    pub(super) agrees: bool,
    /// Whether its log is ahead of the candidate's.
    pub(super) is_ahead: bool,
    /// Whether its log ends before a registration with which it has gone online.
    pub(super) lacks_registration: bool,
    /// As [`PreVoteReply::restarted_ms`].
    pub(super) restarted_ms: Option<u64>,
    pub(super) store_id: Uuid,
    pub(super) stamps: Stamps,
}

/// The replies by voter, the candidate included. `None` is a voter that has not answered in time.
#[derive(Debug, Default)]
pub(super) struct PreVotes(BTreeMap<u64, Option<PreVote>>);

impl PreVotes {
    pub(super) fn add(&mut self, voter: u64, vote: Option<PreVote>) {
        self.0.insert(voter, vote);
    }

    /// The voters whose agreement counts at once.
    pub(super) fn trusted(&self) -> BTreeSet<u64> {
        self.select(|vote| vote.agrees && vote.restarted_ms.is_none() && !self.is_old(vote))
    }

    /// The voters whose agreement counts when all were asked. A voter that has restarted waits for missing ones until
    /// `grace` has passed.
    pub(super) fn after_all_replies(&self, grace: Duration) -> BTreeSet<u64> {
        let is_any_ahead = self.0.values().flatten().any(|vote| vote.is_ahead);
        let is_any_missing = self.0.values().any(Option::is_none);
        let has_waited = |vote: &PreVote| {
            !self.is_old(vote) && vote.restarted_ms.is_some_and(|ms| Duration::from_millis(ms) >= grace)
        };

        let mut voters = self.trusted();
        voters.extend(self.select(|vote| vote.agrees && !is_any_ahead && (!is_any_missing || has_waited(vote))));
        voters
    }

    /// Names the older copies and the missing voters, if there are both.
    pub(super) fn why_waiting(&self) -> Option<String> {
        let old: BTreeSet<_> = self.select(|vote| self.is_old(vote)).into_iter().map(NodeId::new).collect();
        let missing: BTreeSet<_> =
            self.0.iter().filter(|(_, vote)| vote.is_none()).map(|(voter, _)| NodeId::new(*voter)).collect();
        if old.is_empty() || missing.is_empty() {
            return None;
        }
        Some(format!(
            "the metadata store of {} is an older copy, so the election waits for {}",
            name_nodes(&old),
            name_nodes(&missing)
        ))
    }

    /// Whether the store of a voter may have forgotten entries that it has acknowledged.
    fn is_old(&self, vote: &PreVote) -> bool {
        let own = vote.stamps.get(&vote.store_id);
        vote.lacks_registration || self.0.values().flatten().any(|other| other.stamps.get(&vote.store_id) > own)
    }

    fn select(&self, is_selected: impl Fn(&PreVote) -> bool) -> BTreeSet<u64> {
        self.0.iter().filter(|(_, vote)| vote.as_ref().is_some_and(&is_selected)).map(|(voter, _)| *voter).collect()
    }
}

/// Whether `nodes` are a majority of the voters and, while the voters are being changed, of the new voters too.
pub(super) fn is_majority(membership: &Membership<u64, Member>, nodes: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::stamps::Stamp;

    const GRACE: Duration = Duration::from_secs(5);

    /// `counts` has the stamps that the voter knows for the stores 1 and 2.
    fn agreement(voter: u128, counts: [u64; 2]) -> PreVote {
        let stamps = (1..)
            .zip(counts)
            .map(|(store, count)| (Uuid::from_u128(store), Stamp { broker_epoch: 7, count }))
            .collect();
        PreVote { agrees: true, store_id: Uuid::from_u128(voter), stamps, ..PreVote::default() }
    }

    fn refusal(is_ahead: bool) -> Option<PreVote> {
        Some(PreVote { is_ahead, ..PreVote::default() })
    }

    /// Node 1 has stayed up and is the candidate. Node 2 agrees.
    #[test]
    fn a_restarted_voter_counts_only_after_the_others() {
        for (restarted_ms, third, counts) in [
            (None, refusal(true), true),
            (Some(0), refusal(false), true),
            (Some(9_000), refusal(true), false),
            (Some(4_999), None, false),
            (Some(5_000), None, true),
        ] {
            let mut votes = PreVotes::default();
            votes.add(1, Some(agreement(1, [5, 4])));
            votes.add(2, Some(PreVote { restarted_ms, ..agreement(2, [5, 5]) }));
            assert_eq!(votes.trusted().contains(&2), restarted_ms.is_none());

            votes.add(3, third);
            assert_eq!(votes.after_all_replies(GRACE).contains(&2), counts, "{votes:?}");
            assert_eq!(votes.why_waiting(), None);
        }
    }

    /// Node 2 is the older copy. It is the candidate or not, and has waited long or has heard a leader.
    #[test]
    fn an_older_copy_counts_only_when_all_have_answered() {
        let copies = [
            agreement(2, [3, 3]),
            PreVote { stamps: Stamps::new(), ..agreement(2, [3, 3]) },
            PreVote { lacks_registration: true, ..agreement(2, [5, 5]) },
        ];
        for (copy, restarted_ms) in copies.iter().flat_map(|copy| [(copy, None), (copy, Some(60_000))]) {
            for (third, counts) in [(None, false), (refusal(true), false), (refusal(false), true)] {
                let is_missing = third.is_none();
                let mut votes = PreVotes::default();
                votes.add(1, Some(agreement(1, [5, 4])));
                votes.add(2, Some(PreVote { restarted_ms, ..copy.clone() }));
                assert_eq!(votes.trusted(), BTreeSet::from([1]));

                votes.add(3, third);
                assert_eq!(votes.after_all_replies(GRACE).contains(&2), counts, "{votes:?}");
                let why = "the metadata store of node 2 is an older copy, so the election waits for node 3";
                assert_eq!(votes.why_waiting().as_deref(), is_missing.then_some(why));
            }
        }
    }
}
