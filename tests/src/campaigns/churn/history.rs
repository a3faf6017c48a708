//! Records what a group's members observed, and checks it for consistency. Times are relative to the start of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ledger::Contradiction;

/// A successful response to a member.
#[derive(Debug, Clone)]
pub(super) struct Answer {
    /// When the client sent the request.
    pub sent: Duration,
    pub received: Duration,
    /// The member's partitions.
    pub partitions: BTreeSet<u32>,
    /// The partitions of the records in the response.
    pub read: BTreeSet<u32>,
}

/// One client as a member, from joining to its end.
#[derive(Debug, Clone, Default)]
pub(super) struct Membership {
    pub member: String,
    pub answers: Vec<Answer>,
    /// When the client stopped using its partitions: it left, crashed, or was refused.
    pub ended: Duration,
}

/// What the node has said of committed offsets.
#[derive(Debug, Clone)]
pub(super) enum Commit {
    /// The response to a member that had acknowledged this position.
    Acknowledged { received: Duration, partition: u32, next_offset: u64 },
    /// The description of the group.
    Described { sent: Duration, received: Duration, offsets: BTreeMap<u32, u64> },
}

/// What the clients of a group have seen.
#[derive(Debug, Default)]
pub(super) struct History {
    pub memberships: Vec<Membership>,
    /// The offsets that clients have processed, by partition.
    pub processed: BTreeMap<u32, BTreeSet<u64>>,
    pub commits: Vec<Commit>,
}

/// A time in which a client could use a partition.
#[derive(Debug, Clone, Copy)]
struct Claim {
    begin: Duration,
    end: Duration,
    membership: usize,
}

impl Membership {
    /// The times in which the client legitimately used each partition. The node takes a partition from a silent member
    /// after `session_timeout` at the earliest.
    fn claims(&self, session_timeout: Duration) -> impl Iterator<Item = (u32, Duration, Duration)> + '_ {
        self.answers.iter().enumerate().flat_map(move |(index, answer)| {
            // A later success shows that the member was there all the time.
            let end = self
                .answers
                .get(index + 1)
                .map_or_else(|| self.ended.min(answer.sent + session_timeout), |next| next.received);
            answer.partitions.iter().map(move |partition| (*partition, answer.received, end))
        })
    }
}

impl History {
    /// Checks that no two clients could use a partition at the same time.
    ///
    /// # Errors
    /// The first two that could.
    pub(super) fn check_owners(&self, session_timeout: Duration) -> Result<(), Contradiction> {
        let mut claims = BTreeMap::<u32, Vec<Claim>>::new();
        for (membership, seen) in self.memberships.iter().enumerate() {
            for (partition, begin, end) in seen.claims(session_timeout).filter(|(_, begin, end)| begin < end) {
                claims.entry(partition).or_default().push(Claim { begin, end, membership });
            }
        }
        for (partition, mut claims) in claims {
            claims.sort_by_key(|claim| claim.begin);
            let mut last = claims[0];
            for claim in claims {
                if claim.membership != last.membership && claim.begin < last.end {
                    let [first, second] = [last, claim]
                        .map(|at| format!("{} {:?}..{:?}", self.memberships[at.membership].member, at.begin, at.end));
                    return Err(Contradiction(format!("partition {partition} had two owners: {first} and {second}")));
                }
                if claim.end > last.end {
                    last = claim;
                }
            }
        }
        Ok(())
    }

    /// Checks that each record was processed. `ends` has the number of records of each partition.
    ///
    /// # Errors
    /// The first record that was skipped.
    pub(super) fn check_delivery(&self, ends: &BTreeMap<u32, u64>) -> Result<(), Contradiction> {
        for (partition, end) in ends {
            let processed = self.processed.get(partition);
            if let Some(skipped) = (0..*end).find(|offset| processed.is_none_or(|offsets| !offsets.contains(offset))) {
                return Err(Contradiction(format!(
                    "partition {partition}: offset {skipped} of {end} was processed by no member"
                )));
            }
        }
        Ok(())
    }

    /// Checks that committed offsets never move back, and hold what was acknowledged before.
    ///
    /// # Errors
    /// The first offset that did.
    pub(super) fn check_commits(&self) -> Result<(), Contradiction> {
        let mut least = Vec::new();
        for commit in &self.commits {
            match commit {
                Commit::Acknowledged { received, partition, next_offset } => {
                    least.push((*received, *partition, *next_offset))
                }
                Commit::Described { received, offsets, .. } => {
                    least.extend(offsets.iter().map(|(partition, at)| (*received, *partition, *at)))
                }
            }
        }
        least.sort_unstable();
        let mut described: Vec<_> = self
            .commits
            .iter()
            .filter_map(|commit| match commit {
                Commit::Described { sent, offsets, .. } => Some((*sent, offsets)),
                Commit::Acknowledged { .. } => None,
            })
            .collect();
        described.sort_by_key(|(sent, _)| *sent);
        let mut floor = BTreeMap::<u32, u64>::new();
        let mut least = least.into_iter().peekable();
        for (sent, offsets) in described {
            while let Some((_, partition, offset)) = least.next_if(|(received, ..)| *received < sent) {
                let known = floor.entry(partition).or_default();
                *known = offset.max(*known);
            }
            for (partition, before) in &floor {
                let now = offsets.get(partition).copied().unwrap_or(0);
                if now < *before {
                    return Err(Contradiction(format!(
                        "partition {partition}: the committed offset {before} moved back to {now}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// The longest time up to `until` that a member has waited for records of a partition that it had all the time.
    /// Records must arrive steadily. The time that clients need for themselves does not count.
    pub(super) fn longest_gap(&self, until: Duration) -> Duration {
        let mut longest = Duration::ZERO;
        for membership in &self.memberships {
            let mut waited = BTreeMap::<u32, Duration>::new();
            for response in membership.answers.iter().take_while(|response| response.received < until) {
                waited.retain(|partition, _| response.partitions.contains(partition));
                for partition in &response.partitions {
                    let Some(waited) = waited.get_mut(partition) else {
                        waited.insert(*partition, Duration::ZERO);
                        continue;
                    };
                    *waited += response.received - response.sent;
                    longest = longest.max(*waited);
                    if response.read.contains(partition) {
                        *waited = Duration::ZERO;
                    }
                }
            }
        }
        longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(100);

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// A member whose responses have these times, partitions and partitions with records.
    fn member(answers: &[(u64, u64, &[u32], &[u32])], ended: u64) -> Membership {
        let response = |(sent, received, partitions, read): &(u64, u64, &[u32], &[u32])| Answer {
            sent: ms(*sent),
            received: ms(*received),
            partitions: partitions.iter().copied().collect(),
            read: read.iter().copied().collect(),
        };
        Membership { member: "m".to_owned(), answers: answers.iter().map(response).collect(), ended: ms(ended) }
    }

    fn owners(memberships: Vec<Membership>) -> Result<(), Contradiction> {
        History { memberships, ..History::default() }.check_owners(TIMEOUT)
    }

    /// A partition may have a new owner after the old one knows that it lost the partition, has left, or was silent for
    /// too long.
    #[test]
    fn two_owners_are_found() {
        let first = || member(&[(0, 10, &[0, 1], &[]), (20, 30, &[0], &[])], 1_000);
        assert_eq!(owners(vec![first(), member(&[(25, 31, &[1], &[])], 50)]), Ok(()));
        assert_eq!(owners(vec![first(), member(&[(121, 125, &[0], &[])], 150)]), Ok(()));
        assert!(owners(vec![first(), member(&[(20, 29, &[1], &[])], 50)]).is_err(), "too early");
        assert!(owners(vec![first(), member(&[(100, 110, &[0], &[])], 150)]).is_err(), "before the session timeout");
        // The member was silent for longer, but its next call succeeds.
        let silent = member(&[(0, 10, &[0], &[]), (300, 310, &[], &[])], 1_000);
        assert!(owners(vec![silent, member(&[(200, 210, &[0], &[])], 220)]).is_err());
        // An owner between two others that overlap.
        let long = member(&[(0, 1, &[0], &[]), (90, 95, &[0], &[])], 100);
        assert!(owners(vec![long, member(&[(97, 98, &[0], &[])], 99)]).is_err());
    }

    /// A record that no member has processed is found.
    #[test]
    fn skipped_records_are_found() {
        let history = |offsets: &[u64]| History {
            processed: BTreeMap::from([(3, offsets.iter().copied().collect())]),
            ..History::default()
        };
        assert_eq!(history(&[0, 1, 2]).check_delivery(&BTreeMap::from([(3, 3)])), Ok(()));
        assert!(history(&[0, 2]).check_delivery(&BTreeMap::from([(3, 3)])).is_err());
        assert!(history(&[0, 1]).check_delivery(&BTreeMap::from([(3, 2), (4, 1)])).is_err());
    }

    /// An offset that moves back, or that was acknowledged and is gone, is found.
    #[test]
    fn lost_commits_are_found() {
        let described = |at, offset| Commit::Described {
            sent: ms(at),
            received: ms(at + 5),
            offsets: BTreeMap::from([(0, offset)]),
        };
        let acknowledged = |at, next_offset| Commit::Acknowledged { received: ms(at), partition: 0, next_offset };
        let check = |commits: Vec<Commit>| History { commits, ..History::default() }.check_commits();
        assert_eq!(check(vec![described(0, 1), acknowledged(12, 7), described(10, 3), described(20, 7)]), Ok(()));
        assert!(check(vec![described(0, 5), described(10, 4)]).is_err());
        assert!(check(vec![acknowledged(3, 7), described(10, 6)]).is_err());
    }

    /// Only waiting for a partition that the member keeps counts.
    #[test]
    fn gaps_are_measured() {
        let responses: &[(u64, u64, &[u32], &[u32])] = &[
            (0, 10, &[0], &[0]),
            (500, 530, &[0, 1], &[]),
            (530, 570, &[0, 1], &[0]),
            (600, 640, &[0, 1], &[1]),
            (700, 900, &[0], &[]),
        ];
        let history = History { memberships: vec![member(responses, 1_000)], ..History::default() };
        assert_eq!((history.longest_gap(ms(650)), history.longest_gap(ms(1_000))), (ms(80), ms(240)));
    }
}
