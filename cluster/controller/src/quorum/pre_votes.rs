//! Defines the pre-vote messages and counts the replies. A pre-vote asks whether an election could succeed, without
//! raising the term. This module reads no clock and does no I/O.
//!
//! | if the voter | its agreement counts |
//! |---|---|
//! | has known a leader since it started | immediately |
//! | has restarted | once all voters were asked and no log is ahead; missing voters get a few seconds |
//! | has an older copy of its store, or nobody can rule that out | once all voters have replied and no log is ahead |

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
    /// Milliseconds since the voter's process started; `None` if the voter has learned of a leader since then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restarted_ms: Option<u64>,
    /// The generation counters that the voter has saved for its own and the other metadata stores. They reveal a store
    /// that was restored from an older copy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) generations: StoreGenerations,
    #[serde(default)]
    pub(super) view: VoterView,
}

/// A voter's own startup state, and the nodes that are offline according to its metadata.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct VoterView {
    /// True until the voter has caught up with a controller for the first time since it started.
    pub(super) is_starting: bool,
    /// The voter's metadata version.
    pub(super) version: u64,
    /// The nodes that are fenced in the voter's metadata.
    pub(super) offline: BTreeSet<u64>,
    /// The nodes in `offline` that have registered again and are starting.
    pub(super) registered: BTreeSet<u64>,
}

/// One voter's pre-vote reply, as evaluated by the candidate.
#[derive(Debug, Clone, Default)]
pub(super) struct PreVote {
    pub(super) agrees: bool,
    /// Whether the voter's log is ahead of the candidate's.
    pub(super) is_ahead: bool,
    /// Whether the voter's Raft log lacks the voter's own registration. A node goes online only after applying its
    /// registration. If the voter has been online, a missing registration therefore proves that its log has lost
    /// entries.
    pub(super) lacks_registration: bool,
    /// Milliseconds since the voter's process started; `None` if the voter has learned of a leader since then.
    pub(super) restarted_ms: Option<u64>,
    pub(super) store_id: Uuid,
    pub(super) generations: StoreGenerations,
    pub(super) view: VoterView,
}

/// The replies to one pre-vote, by voter and including the candidate. `None` means that a voter did not respond in
/// time.
#[derive(Debug)]
pub(super) struct PreVotes {
    /// The set of voters or, during a membership change, both the old and the new set.
    configs: Vec<BTreeSet<u64>>,
    replies: BTreeMap<u64, Option<PreVote>>,
    /// The voters that have responded with a different metadata store id, as happens after a node loses its disk.
    pub(super) replaced: BTreeSet<u64>,
}

impl PreVotes {
    pub(super) fn of(configs: Vec<BTreeSet<u64>>) -> Self {
        Self { configs, replies: BTreeMap::new(), replaced: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, voter: u64, vote: Option<PreVote>) {
        self.replies.insert(voter, vote);
    }

    /// The voters that have granted the pre-vote and can be counted immediately. Such a voter has been in contact with
    /// a leader since it started, and its metadata store is not suspected of being an older copy.
    pub(super) fn trusted(&self) -> BTreeSet<u64> {
        self.select(|vote| vote.agrees && vote.restarted_ms.is_none() && !self.may_be_old(vote))
    }

    /// The voters that count in favour of an election, once every pre-vote request has returned or timed out.
    ///
    /// A voter that has just restarted may have lost log entries. Its pre-vote therefore counts only if none of the
    /// voters that replied has a log that is ahead of the candidate's. If some voters did not reply, there are two more
    /// conditions: the restarted voter has been running for `grace`, and its store is not suspected of being an older
    /// copy.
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

    /// Explains to the operator why the election is blocked, if a voter's store may be an older copy and other voters
    /// have not replied.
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
                    "{unverified} has restarted, and the responding voters were offline and cannot tell whether its \
                     data is current"
                )
            }
        };
        Some(format!(
            "{reason}, so the election waits for {missing}. If a missing node cannot be brought back, stop all nodes \
             and run `tidegate log repair --quorum DATA_DIR` on the node with the latest data"
        ))
    }

    /// The voters that have not responded so far.
    fn missing(&self) -> BTreeSet<u64> {
        &self.configs.iter().flatten().copied().collect() - &self.select(|_| true)
    }

    fn has_majority(&self, nodes: &BTreeSet<u64>) -> bool {
        self.configs.iter().any(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }

    fn may_be_old(&self, vote: &PreVote) -> bool {
        self.is_old(vote) || self.is_unverified(vote)
    }

    /// Whether a restarted voter could have been restored from an older copy of its store without the responding voters
    /// noticing. For example, nodes 2 and 3 may have committed entries while node 1 was offline. If node 2 restarts and
    /// node 3 does not respond, node 1 cannot tell whether node 2 still has those entries.
    fn is_unverified(&self, vote: &PreVote) -> bool {
        let views = self.replies.values().flatten().map(|vote| &vote.view);
        let Some(latest) = views.max_by_key(|view| view.version).filter(|_| vote.view.is_starting) else {
            return false;
        };

        // A node that registered while all missing voters were offline is at least as current as they are.
        let missing = self.missing();
        let fenced = &latest.offline - &latest.registered;
        let away = if missing.is_subset(&fenced) { &fenced } else { &latest.offline };

        // Waiting is useless if the missing voters have lost their stores, because they can no longer confirm anything.
        if !missing.is_empty() && missing.is_subset(&self.replaced) {
            return false;
        }

        let own = self.select(|other| other.store_id == vote.store_id);
        let others = self.select(|other| other.store_id != vote.store_id);
        others.is_subset(away) && self.has_majority(&(&missing | &own))
    }

    /// Whether a voter's metadata store appears to be an older copy, which may lack entries that the voter has
    /// acknowledged. True if its log lacks its own registration, or if another voter has seen a higher value of the
    /// store's generation counter.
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

    /// `counts` holds the generations that the voter knows for stores 1 and 2.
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

    /// Node 1 has the latest metadata. All responding voters are past their grace period.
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

    /// Node 2 has the older copy. It may be the candidate, and is past its grace period or has heard from a leader.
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
