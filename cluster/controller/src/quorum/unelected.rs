//! Works around a stuck state in openraft 0.9.25. On slow disks, a node has been observed in the leader state with an
//! uncommitted vote. It starts no election in that state, and only a higher vote makes it a follower.

use openraft::{ServerState, Vote};

/// A node id that no real node has, used as the candidate of a synthetic vote.
const NOBODY: u64 = u64::MAX;

/// Works around an openraft state in which this node is marked as leader without having won the election. Returns a
/// vote in the same term for a candidate that does not exist, or `None` if the node is not in that state. Granting that
/// vote turns the node into a follower.
pub(super) fn way_out(state: ServerState, own: Vote<u64>) -> Option<Vote<u64>> {
    (state == ServerState::Leader && !own.committed).then(|| Vote::new(own.leader_id.term, NOBODY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_without_an_election_votes_for_nobody() {
        let candidacy = Vote::new(7, 2);
        assert_eq!(way_out(ServerState::Leader, Vote::new_committed(7, 2)), None);
        assert_eq!(way_out(ServerState::Candidate, candidacy), None);
        assert_eq!(way_out(ServerState::Follower, candidacy), None);

        let vote = way_out(ServerState::Leader, candidacy).unwrap();
        assert!(vote > candidacy && vote.leader_id.node_id != 2 && !vote.committed);
        assert!(vote < Vote::new(8, 0), "it does not keep any node from winning the next term");
    }
}
