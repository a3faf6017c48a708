//! Chooses the voters of the metadata quorum. Their number goes from 1 to 3 to 5 and back, never to an even number.

use std::collections::BTreeSet;

use tidegate_types::NodeId;

/// A quorum member that may become a voter: it has the `controller` role, is online, and lags the metadata log by at
/// most 100 entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VoterCandidate<'a> {
    pub(super) node_id: NodeId,
    pub(super) rack: Option<&'a str>,
}

/// Chooses the next set of voters, aiming for `size` (`controller.quorum.size`) and an odd count.
///
/// Voters are removed only if there are more than `size`. A voter that is down is not replaced automatically.
pub(super) fn next_voters(
    voters: &BTreeSet<NodeId>,
    leader: NodeId,
    candidates: &[VoterCandidate<'_>],
    size: usize,
) -> BTreeSet<NodeId> {
    if voters.len() > size {
        let healthy_voters: Vec<_> = candidates.iter().copied().filter(|node| voters.contains(&node.node_id)).collect();
        return fill(BTreeSet::from([leader]), &healthy_voters, size).unwrap_or_else(|| voters.clone());
    }
    let odd_sizes = (voters.len() + 1..=size).rev().filter(|size| size % 2 == 1);
    odd_sizes.into_iter().find_map(|size| fill(voters.clone(), candidates, size)).unwrap_or_else(|| voters.clone())
}

/// Adds candidates to `chosen` until it has `size` members, preferring racks with the fewest voters. Returns `None` if
/// there are too few candidates.
pub(super) fn fill(
    mut chosen: BTreeSet<NodeId>,
    candidates: &[VoterCandidate<'_>],
    size: usize,
) -> Option<BTreeSet<NodeId>> {
    while chosen.len() < size {
        let in_rack = |rack| {
            candidates
                .iter()
                .filter(|other| chosen.contains(&other.node_id) && other.rack.is_some() && other.rack == rack)
                .count()
        };
        let next =
            candidates.iter().filter(|node| !chosen.contains(&node.node_id)).min_by_key(|node| in_rack(node.rack))?;
        chosen.insert(next.node_id);
    }
    Some(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(voters: &[u64], candidates: &[u64], size: usize) -> Vec<u64> {
        let racks = ["a", "a", "b", "b", "c", "c"];
        let candidates: Vec<_> = candidates
            .iter()
            .map(|id| VoterCandidate {
                node_id: NodeId::new(*id),
                rack: Some(racks[usize::try_from(*id).unwrap() - 1]),
            })
            .collect();
        let voters: BTreeSet<_> = voters.iter().copied().map(NodeId::new).collect();
        next_voters(&voters, *voters.last().unwrap(), &candidates, size).into_iter().map(NodeId::get).collect()
    }

    #[test]
    fn the_number_of_voters_stays_odd() {
        assert_eq!(next(&[1], &[1, 2], 3), [1], "two voters are no better than one");
        assert_eq!(next(&[1], &[1, 2, 3], 3), [1, 2, 3]);
        assert_eq!(next(&[1], &[1, 2, 3], 1), [1]);
        assert_eq!(next(&[1], &[1, 2, 3, 4, 5, 6], 3), [1, 3, 5], "one in each rack");
        assert_eq!(next(&[1, 2, 3], &[1, 2, 3, 4], 5), [1, 2, 3]);
        assert_eq!(next(&[1, 2, 3], &[1, 2, 3, 4, 5], 5), [1, 2, 3, 4, 5]);
        assert_eq!(next(&[1, 2, 3], &[2, 3, 4], 3), [1, 2, 3], "a voter that is down stays");
        assert_eq!(next(&[1, 2], &[1, 2], 3), [1, 2], "a replacement is not fit yet");
        assert_eq!(next(&[1, 2], &[1, 2, 3], 5), [1, 2, 3]);
        assert_eq!(next(&[1, 2, 3, 4, 5], &[2, 4, 5], 3), [2, 4, 5], "the leader and the fit voters stay");
        assert_eq!(next(&[1, 2, 3, 4, 5], &[4, 5], 3), [1, 2, 3, 4, 5]);
    }
}
