//! Keep-alive messages, which prevent an election while slow disks delay the leader's Raft heartbeats or the responses
//! to them. A member responds to a keep-alive without accessing its disk.

use std::collections::BTreeSet;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::{Raft, ServerState};
use tidegate_cluster::peer::client::PeerClient;
use tidegate_cluster::peer::message::Kind;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::network::Network;
use super::raft::{TypeConfig, VoteRecord};
use super::raft_config::RaftTimeouts;

/// Runs on the quorum's leader, and keeps slow disks from causing an election. If a member has acknowledged nothing for
/// 1.5 Raft heartbeat intervals, it is sent a keep-alive, a message that needs no disk access. A leader that is letting
/// another voter take over sends none.
pub(super) async fn send_keep_alives(raft: &Raft<TypeConfig>, network: &Network, timings: &RaftTimeouts) {
    let contacts = &network.contacts;
    let keep_alive = async |member: PeerClient, vote: VoteRecord| {
        let id = member.to.node_id.get();
        let sent_at = Instant::now();
        if let Ok(true) = member.call_json(Kind::RaftKeepAlive, &vote, timings.election).await {
            contacts.note_accepted(id, sent_at);
        }
        id
    };

    let mut ticks = interval(timings.heartbeat);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut calls = FuturesUnordered::new();
    let mut called = BTreeSet::new();
    loop {
        tokio::select! {
            Some(id) = calls.next() => {
                called.remove(&id);
            }
            _ = ticks.tick() => {
                let metrics = raft.server_metrics().borrow().clone();
                if metrics.state != ServerState::Leader || contacts.is_muted() {
                    continue;
                }

                let recent = contacts.accepting(timings.heartbeat * 3 / 2);
                let members = metrics.membership_config.nodes();
                let silent = members.filter(|(id, _)| **id != metrics.id && !recent.contains(id));
                for (id, member) in silent.filter(|(id, _)| called.insert(**id)) {
                    calls.push(keep_alive(network.client(*id, member), metrics.vote.into()));
                }
            }
        }
    }
}
