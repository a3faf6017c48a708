//! The messages of a pre-vote, and their count. It has no clock and does no I/O.
//!
//! | a voter that agrees | counts |
//! |---|---|
//! | has known a leader since its start | at once |
//! | has restarted | when all were asked, and none is ahead; it waits some seconds for voters that do not answer |
//! | is an older copy, or may be one that the others missed | when all have answered, and none is ahead |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::Membership;
use serde::{Deserialize, Serialize};
use tidegate_model::metadata::name_nodes;
use tidegate_types::NodeId;
use uuid::Uuid;

use super::generations::StoreGenerations;
use super::raft::{LogIdRecord, Member};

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
    pub(super) generations: StoreGenerations,
    #[serde(default)]
    pub(super) view: VoterView,
}

/// What a voter knows of itself and of the nodes that were away.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct VoterView {
    /// Whether it has not caught up with a controller since its start.
    pub(super) is_starting: bool,
    /// The version of its metadata.
    pub(super) version: u64,
    /// The nodes that are fenced in it.
    pub(super) offline: BTreeSet<u64>,
    /// Those of them that have registered again, and are starting.
    pub(super) registered: BTreeSet<u64>,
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
    pub(super) generations: StoreGenerations,
    pub(super) view: VoterView,
}

/// The replies by voter, the candidate included. `None` is a voter that has not answered in time.
#[derive(Debug)]
pub(super) struct PreVotes {
    /// The voters and, while they are being changed, the new ones.
    configs: Vec<BTreeSet<u64>>,
    replies: BTreeMap<u64, Option<PreVote>>,
}

impl PreVotes {
    pub(super) fn of(configs: Vec<BTreeSet<u64>>) -> Self {
        Self { configs, replies: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, voter: u64, vote: Option<PreVote>) {
        self.replies.insert(voter, vote);
    }

    /// The voters whose agreement counts at once.
    pub(super) fn trusted(&self) -> BTreeSet<u64> {
        self.select(|vote| vote.agrees && vote.restarted_ms.is_none() && !self.may_be_old(vote))
    }

    /// The voters whose agreement counts when all were asked. A voter that has restarted waits for missing ones until
    /// `grace` has passed.
    pub(super) fn after_all_replies(&self, grace: Duration) -> BTreeSet<u64> {
        let is_any_ahead = self.replies.values().flatten().any(|vote| vote.is_ahead);
        let is_any_missing = self.replies.values().any(Option::is_none);
        let has_waited = |vote: &PreVote| {
            !self.may_be_old(vote) && vote.restarted_ms.is_some_and(|ms| Duration::from_millis(ms) >= grace)
        };

        let mut voters = self.trusted();
        voters.extend(self.select(|vote| vote.agrees && !is_any_ahead && (!is_any_missing || has_waited(vote))));
        voters
    }

    /// Names the voters that may be older copies and the missing ones, if there are both.
    pub(super) fn why_waiting(&self) -> Option<String> {
        let named = |voters: BTreeSet<u64>| {
            (!voters.is_empty()).then(|| name_nodes(&voters.into_iter().map(NodeId::new).collect::<BTreeSet<_>>()))
        };
        let missing = named(self.missing())?;
        let reason = match named(self.select(|vote| self.is_old(vote))) {
            Some(old) => format!("the metadata store of {old} is an older copy"),
            None if self.has_majority(&self.missing()) => return None,
            None => {
                let unverified = named(self.select(|vote| self.is_unverified(vote)))?;
                format!(
                    "{unverified} has restarted, and the voters that answer were away and cannot tell whether its data is current"
                )
            }
        };
        Some(format!(
            "{reason}, so the election waits for {missing}. If that cannot return, stop all nodes and run \
             `tidegate log repair --quorum DATA_DIR` on the node with the latest data"
        ))
    }

    /// The voters that have not answered so far.
    fn missing(&self) -> BTreeSet<u64> {
        &self.configs.iter().flatten().copied().collect() - &self.select(|_| true)
    }

    fn has_majority(&self, nodes: &BTreeSet<u64>) -> bool {
        self.configs.iter().any(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }

    fn may_be_old(&self, vote: &PreVote) -> bool {
        self.is_old(vote) || self.is_unverified(vote)
    }

    /// Whether a voter that has restarted may have committed entries with the missing voters alone, while all that
    /// answer were away. Their stamps would then not show that it is an older copy.
    fn is_unverified(&self, vote: &PreVote) -> bool {
        let views = self.replies.values().flatten().map(|vote| &vote.view);
        let Some(latest) = views.max_by_key(|view| view.version).filter(|_| vote.view.is_starting) else {
            return false;
        };

        // A node that has registered while all missing voters were offline has not been away for longer than they.
        let missing = self.missing();
        let fenced = &latest.offline - &latest.registered;
        let away = if missing.is_subset(&fenced) { &fenced } else { &latest.offline };

        let own = self.select(|other| other.store_id == vote.store_id);
        let others = self.select(|other| other.store_id != vote.store_id);
        others.is_subset(away) && self.has_majority(&(&missing | &own))
    }

    /// Whether the store of a voter may have forgotten entries that it has acknowledged.
    fn is_old(&self, vote: &PreVote) -> bool {
        let own = vote.generations.get(&vote.store_id);
        vote.lacks_registration
            || self.replies.values().flatten().any(|other| other.generations.get(&vote.store_id) > own)
    }

    fn select(&self, is_selected: impl Fn(&PreVote) -> bool) -> BTreeSet<u64> {
        self.replies
            .iter()
            .filter(|(_, vote)| vote.as_ref().is_some_and(&is_selected))
            .map(|(voter, _)| *voter)
            .collect()
    }
}

/// Whether `nodes` are a majority of the voters and, while the voters are being changed, of the new voters too.
pub(super) fn is_majority(membership: &Membership<u64, Member>, nodes: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::generations::StoreGeneration;

    const GRACE: Duration = Duration::from_secs(5);

    /// `counts` has the stamps that the voter knows for the stores 1 and 2.
    fn agreement(voter: u128, counts: [u64; 2]) -> PreVote {
        let generations = (1..)
            .zip(counts)
            .map(|(store, count)| (Uuid::from_u128(store), StoreGeneration { broker_epoch: 7, count }))
            .collect();
        PreVote { agrees: true, store_id: Uuid::from_u128(voter), generations, ..PreVote::default() }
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
            let mut votes = PreVotes::of(vec![[1, 2, 3].into()]);
            votes.add(1, Some(agreement(1, [5, 4])));
            votes.add(2, Some(PreVote { restarted_ms, ..agreement(2, [5, 5]) }));
            assert_eq!(votes.trusted().contains(&2), restarted_ms.is_none());

            votes.add(3, third);
            assert_eq!(votes.after_all_replies(GRACE).contains(&2), counts, "{votes:?}");
            assert_eq!(votes.why_waiting(), None);
        }
    }

    /// Node 1 has the latest metadata. All that answer have waited long for the others.
    #[test]
    fn a_restarted_voter_needs_one_that_was_not_away() {
        for (voters, answering, is_starting, offline, registered, counts) in [
            (3, 2, true, &[2][..], &[][..], false),
            (3, 2, true, &[2], &[2], false),
            (3, 2, true, &[2, 3], &[2], true),
            (3, 2, true, &[], &[], true),
            (3, 2, true, &[3], &[], true),
            (3, 2, false, &[2], &[], true),
            (3, 3, true, &[2], &[], true),
            (5, 3, true, &[2, 3], &[], false),
            (5, 3, true, &[2], &[], true),
        ] {
            let set = |nodes: &[u64]| nodes.iter().copied().collect();
            let latest = VoterView { is_starting, version: 9, offline: set(offline), registered: set(registered) };
            let mut votes = PreVotes::of(vec![(1..=voters).collect()]);
            for voter in 1..=voters {
                let view = if voter == 1 { latest.clone() } else { VoterView::default() };
                let vote = PreVote { restarted_ms: Some(60_000), view, ..agreement(voter.into(), [5, 5]) };
                votes.add(voter, (voter <= answering).then_some(vote));
            }
            assert_eq!(votes.after_all_replies(GRACE).contains(&1), counts, "{votes:?}");
            assert_eq!(votes.why_waiting().is_none(), counts);
        }
    }

    /// Node 2 is the older copy. It is the candidate or not, and has waited long or has heard a leader.
    #[test]
    fn an_older_copy_counts_only_when_all_have_answered() {
        let copies = [
            agreement(2, [3, 3]),
            PreVote { generations: StoreGenerations::new(), ..agreement(2, [3, 3]) },
            PreVote { lacks_registration: true, ..agreement(2, [5, 5]) },
        ];
        for (copy, restarted_ms) in copies.iter().flat_map(|copy| [(copy, None), (copy, Some(60_000))]) {
            for (third, counts) in [(None, false), (refusal(true), false), (refusal(false), true)] {
                let is_missing = third.is_none();
                let mut votes = PreVotes::of(vec![[1, 2, 3].into()]);
                votes.add(1, Some(agreement(1, [5, 4])));
                votes.add(2, Some(PreVote { restarted_ms, ..copy.clone() }));
                assert_eq!(votes.trusted(), BTreeSet::from([1]));

                votes.add(3, third);
                assert_eq!(votes.after_all_replies(GRACE).contains(&2), counts, "{votes:?}");
                let why = "the metadata store of node 2 is an older copy, so the election waits for node 3";
                assert_eq!(votes.why_waiting().map(|text| text.starts_with(why)), is_missing.then_some(true));
            }
        }
    }
}
