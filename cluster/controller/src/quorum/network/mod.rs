//! Sends and handles Raft's RPCs between nodes, over [`tidegate_cluster::peer`].
//!
//! The store ids of both nodes must match the membership. A node that has lost its store has forgotten its votes, so
//! the other nodes neither accept its messages nor send it any until that node is replaced.

use std::fmt;
use std::future::Future;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, SnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{Entry, LogId, OptionalSend, Raft, Snapshot, SnapshotMeta, Vote};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidegate_cluster::peer::Transport;
use tidegate_cluster::peer::client::{CallError, PeerClient};
use tidegate_cluster::peer::message::{self, Kind, NodeIdentity, PeerError, PeerRequest, json, parse};
use tidegate_types::NodeId;
use tokio::time::Instant;

use super::contacts::Contacts;
use super::raft::{EntryRecord, LogIdRecord, Member, SnapshotRecord, TypeConfig, VoteRecord};

/// The pause before the next Raft RPC to a node that could not be reached.
const BACKOFF: Duration = Duration::from_millis(200);

/// The size of one part of a snapshot, in bytes.
const SNAPSHOT_PART_BYTES: usize = 1 << 20;

/// The size of the largest snapshot that a node accepts, in bytes. A million partitions need about 100 MiB.
const SNAPSHOT_BYTES_MAX: usize = 1 << 30;

#[derive(Serialize, Deserialize)]
struct VoteCall {
    vote: VoteRecord,
    #[serde(default)]
    last: Option<LogIdRecord>,
}

#[derive(Serialize, Deserialize)]
struct VoteReply {
    vote: VoteRecord,
    granted: bool,
    #[serde(default)]
    last: Option<LogIdRecord>,
}

#[derive(Serialize, Deserialize)]
struct AppendCall {
    vote: VoteRecord,
    #[serde(default)]
    previous: Option<LogIdRecord>,
    #[serde(default)]
    commit: Option<LogIdRecord>,
    #[serde(default)]
    entries: Vec<EntryRecord>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AppendEntriesReply {
    Success,
    PartialSuccess { matching: Option<LogIdRecord> },
    Conflict,
    HigherVote { vote: VoteRecord },
}

/// The header of one part of a snapshot. The data follows it.
#[derive(Serialize, Deserialize)]
struct SnapshotCall {
    vote: VoteRecord,
    snapshot: SnapshotRecord,
    /// The byte offset of this part within the snapshot.
    position: usize,
    is_last: bool,
}

/// The parts of a snapshot that have arrived. Only a complete snapshot is installed.
#[derive(Debug, Default)]
pub(super) struct SnapshotInbox(Mutex<Option<PartialSnapshot>>);

#[derive(Debug)]
struct PartialSnapshot {
    vote: VoteRecord,
    snapshot: SnapshotRecord,
    data: Vec<u8>,
}

impl SnapshotInbox {
    /// Adds a part. Returns the whole snapshot if this was the last part.
    fn add(&self, call: &SnapshotCall, part: &[u8]) -> Result<Option<Vec<u8>>, PeerError> {
        let mut inbox = self.0.lock();
        if call.position == 0 {
            *inbox = Some(PartialSnapshot { vote: call.vote, snapshot: call.snapshot.clone(), data: Vec::new() });
        }
        let is_next = |partial: &&mut PartialSnapshot| {
            partial.vote == call.vote && partial.snapshot == call.snapshot && partial.data.len() == call.position
        };
        let Some(PartialSnapshot { data, .. }) =
            inbox.as_mut().filter(is_next).filter(|_| call.position + part.len() <= SNAPSHOT_BYTES_MAX)
        else {
            return Err(PeerError::Malformed(
                "the part does not continue the snapshot that is being received".to_owned(),
            ));
        };
        data.extend_from_slice(part);
        Ok(inbox.take_if(|_| call.is_last).map(|complete| complete.data))
    }
}

#[derive(Serialize, Deserialize)]
struct SnapshotReply {
    vote: VoteRecord,
}

/// The factory from which openraft gets an RPC client for each quorum member.
#[derive(Debug, Clone)]
pub(super) struct Network {
    pub(super) me: NodeIdentity,
    pub(super) transport: Arc<dyn Transport>,
    /// The timeout of a request for a vote, including the connection.
    pub(super) vote_timeout: Duration,
    pub(super) contacts: Arc<Contacts>,
}

impl Network {
    /// Returns the RPC client for a quorum member.
    pub(super) fn client(&self, id: u64, member: &Member) -> PeerClient {
        let to = NodeIdentity { node_id: NodeId::new(id), store_id: member.store_id };
        PeerClient { transport: Arc::clone(&self.transport), from: self.me, to, address: member.peer_address.clone() }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, target: u64, node: &Member) -> MemberClient {
        MemberClient {
            peer: self.client(target, node),
            vote_timeout: self.vote_timeout,
            contacts: Arc::clone(&self.contacts),
        }
    }
}

/// Sends Raft RPCs to one member of the metadata quorum.
#[derive(Debug)]
pub(super) struct MemberClient {
    peer: PeerClient,
    vote_timeout: Duration,
    contacts: Arc<Contacts>,
}

impl MemberClient {
    /// Sends a snapshot in parts. Returns the member's current Raft vote, which shows whether it knows a newer leader.
    async fn send_snapshot(
        &self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        timeout: Duration,
    ) -> Result<Vote<u64>, CallError> {
        let data = snapshot.snapshot.get_ref();
        let mut position = 0;
        loop {
            let end = data.len().min(position + SNAPSHOT_PART_BYTES);
            let head = SnapshotCall {
                vote: vote.into(),
                snapshot: (&snapshot.meta).into(),
                position,
                is_last: end == data.len(),
            };
            let reply =
                self.peer.call(Kind::RaftSnapshot, message::frame(&head, &data[position..end]), timeout).await?;
            if head.is_last {
                let reply: SnapshotReply =
                    serde_json::from_slice(&reply).map_err(|error| CallError::Body(error.to_string()))?;
                return Ok(reply.vote.into());
            }
            position = end;
        }
    }
}

/// Asks a voter for its vote. Returns whether the voter has granted and stored the vote.
pub(super) async fn ask_for_vote(
    voter: &PeerClient,
    vote: Vote<u64>,
    last: Option<LogId<u64>>,
    timeout: Duration,
) -> bool {
    let call = VoteCall { vote: vote.into(), last: last.map(LogIdRecord::from) };
    voter.call_json::<VoteReply>(Kind::RaftVote, &call, timeout).await.is_ok_and(|reply| reply.granted)
}

type RpcError<E> = RPCError<u64, Member, E>;

/// Converts an error for openraft, which retries immediately after a timeout and backs off after any other error.
fn rpc_error<E: std::error::Error>(error: &CallError) -> RpcError<E> {
    match error {
        CallError::Timeout { .. } => NetworkError::new(error).into(),
        CallError::NoAddress
        | CallError::Unreachable(_)
        | CallError::Refused { .. }
        | CallError::Stranger { .. }
        | CallError::Message(_)
        | CallError::Body(_) => Unreachable::new(error).into(),
    }
}

impl RaftNetwork<TypeConfig> for MemberClient {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError<RaftError<u64>>> {
        if self.contacts.is_muted() {
            return Err(
                Unreachable::new(&std::io::Error::other("this leader cannot reach a majority of the voters")).into()
            );
        }
        let call = AppendCall {
            vote: rpc.vote.into(),
            previous: rpc.prev_log_id.map(LogIdRecord::from),
            commit: rpc.leader_commit.map(LogIdRecord::from),
            entries: rpc.entries.into_iter().map(EntryRecord::from).collect(),
        };
        let sent_at = Instant::now();
        let reply =
            self.peer.call_json(Kind::RaftAppend, &call, option.hard_ttl()).await.map_err(|error| rpc_error(&error))?;
        if !matches!(reply, AppendEntriesReply::HigherVote { .. }) {
            self.contacts.note_accepted(self.peer.to.node_id.get(), sent_at);
        }

        Ok(match reply {
            AppendEntriesReply::Success => AppendEntriesResponse::Success,
            AppendEntriesReply::PartialSuccess { matching } => {
                AppendEntriesResponse::PartialSuccess(matching.map(LogId::from))
            }
            AppendEntriesReply::Conflict => AppendEntriesResponse::Conflict,
            AppendEntriesReply::HigherVote { vote } => AppendEntriesResponse::HigherVote(vote.into()),
        })
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RpcError<RaftError<u64, InstallSnapshotError>>> {
        // openraft calls this only from its own `full_snapshot`, which is replaced below.
        Err(rpc_error(&CallError::Body("snapshots are sent by `full_snapshot`".to_owned())))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcError<RaftError<u64>>> {
        let call = VoteCall { vote: rpc.vote.into(), last: rpc.last_log_id.map(LogIdRecord::from) };
        let reply: VoteReply =
            self.peer.call_json(Kind::RaftVote, &call, self.vote_timeout).await.map_err(|error| rpc_error(&error))?;
        Ok(VoteResponse {
            vote: reply.vote.into(),
            vote_granted: reply.granted,
            last_log_id: reply.last.map(LogId::from),
        })
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, openraft::error::Fatal<u64>>> {
        let sent = self.send_snapshot(vote, snapshot, option.hard_ttl());
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sent => match sent {
                Ok(vote) => Ok(SnapshotResponse { vote }),
                Err(error) => Err(Unreachable::new(&error).into()),
            },
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

/// Handles an RPC from another node's [`MemberClient`].
///
/// Every metadata store has an id, which changes if a node loses its store. The sender's store id is not checked in
/// RPCs from a leader, because a lagging receiver may still know the leader by an earlier store id. Skipping the check
/// is safe: a node that has lost its store starts no election and gets no vote, so it never leads.
pub(super) async fn answer(
    raft: &Raft<TypeConfig>,
    contacts: &Contacts,
    inbox: &SnapshotInbox,
    request: &PeerRequest,
) -> Result<Bytes, PeerError> {
    match request.kind {
        Kind::RaftVote if contacts.is_forked() => Err(stopped("this node's metadata differs from the controller's")),
        Kind::RaftVote => {
            let call: VoteCall = parse(&request.body)?;
            check_candidate(raft, request.from, call.last)?;
            let rpc = VoteRequest { vote: call.vote.into(), last_log_id: call.last.map(LogId::from) };
            let response = raft.vote(rpc).await.map_err(stopped)?;
            // A candidate asks twice for the same vote.
            let is_new = response.vote_granted && contacts.hear(response.vote) != response.vote;
            metrics::counter!("tidegate_raft_votes_granted_total").increment(is_new.into());
            let last = response.last_log_id.map(LogIdRecord::from);
            Ok(json(&VoteReply { vote: response.vote.into(), granted: response.vote_granted, last }))
        }
        Kind::RaftAppend => {
            let rpc = append_request(parse(&request.body)?);
            let ids = rpc.prev_log_id.into_iter().chain(rpc.entries.iter().map(|entry| entry.log_id));
            hear_leader(raft, contacts, rpc.vote, ids)?;
            let response = raft.append_entries(rpc).await.map_err(stopped)?;
            Ok(json(&append_reply(&response)))
        }
        Kind::RaftSnapshot => {
            let (call, part): (SnapshotCall, _) =
                message::unframe(&request.body).map_err(|error| PeerError::Malformed(error.to_string()))?;
            hear_leader(raft, contacts, call.vote.into(), SnapshotMeta::from(call.snapshot.clone()).last_log_id)?;
            let Some(data) = inbox.add(&call, &part)? else { return Ok(Bytes::new()) };
            let snapshot = Snapshot { meta: call.snapshot.into(), snapshot: Box::new(Cursor::new(data)) };
            let response = raft.install_full_snapshot(call.vote.into(), snapshot).await.map_err(stopped)?;
            Ok(json(&SnapshotReply { vote: response.vote.into() }))
        }
        Kind::RaftKeepAlive => {
            Ok(json(&hear_leader(raft, contacts, parse::<VoteRecord>(&request.body)?.into(), None)?))
        }
        _ => Err(PeerError::UnknownKind),
    }
}

/// Notes that this node has heard from a leader, and checks that the log ids in the leader's request do not conflict
/// with entries that this node has applied. Returns false if this node knows of a later leader.
///
/// # Errors
/// [`PeerError::Stopped`] if the leader has replaced an entry that this node has applied. Such a leader can be elected
/// only if a majority of the voters has lost entries. The request is not passed to openraft, because openraft does not
/// expect such a loss, and because this node may have the last copy of those entries.
fn hear_leader(
    raft: &Raft<TypeConfig>,
    contacts: &Contacts,
    vote: Vote<u64>,
    ids: impl IntoIterator<Item = LogId<u64>>,
) -> Result<bool, PeerError> {
    if vote < raft.server_metrics().borrow().vote && !contacts.is_forked() {
        return Ok(false);
    }

    let applied = raft.data_metrics().borrow().last_applied;
    let replaces =
        |id: LogId<u64>| applied.is_some_and(|applied| id.index <= applied.index && id.leader_id > applied.leader_id);
    if ids.into_iter().any(replaces) {
        contacts.note_fork();
    }
    if contacts.is_forked() {
        return Err(stopped("this node's metadata differs from the controller's"));
    }
    Ok(contacts.hear(vote) <= vote)
}

/// Rejects a vote request from a candidate whose metadata store id differs from the id in the quorum's membership,
/// because that node has lost its store.
///
/// This node's view of the membership may be outdated, so two kinds of candidate are accepted anyway: a candidate whose
/// log is ahead of this node's log, and a candidate that the membership does not list.
pub(super) fn check_candidate(
    raft: &Raft<TypeConfig>,
    from: NodeIdentity,
    last: Option<LogIdRecord>,
) -> Result<(), PeerError> {
    let is_ahead = last.map(LogId::from) > raft.data_metrics().borrow().last_log;
    let metrics = raft.metrics();
    let metrics = metrics.borrow();
    match metrics.membership_config.membership().get_node(&from.node_id.get()) {
        Some(member) if member.store_id != from.store_id && !is_ahead => Err(PeerError::UnknownStore),
        _ => Ok(()),
    }
}

pub(super) fn stopped(error: impl fmt::Display) -> PeerError {
    PeerError::Stopped(error.to_string())
}

fn append_request(call: AppendCall) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: call.vote.into(),
        prev_log_id: call.previous.map(LogId::from),
        leader_commit: call.commit.map(LogId::from),
        entries: call.entries.into_iter().map(Entry::from).collect(),
    }
}

fn append_reply(response: &AppendEntriesResponse<u64>) -> AppendEntriesReply {
    match response {
        AppendEntriesResponse::Success => AppendEntriesReply::Success,
        AppendEntriesResponse::PartialSuccess(matching) => {
            AppendEntriesReply::PartialSuccess { matching: matching.map(LogIdRecord::from) }
        }
        AppendEntriesResponse::Conflict => AppendEntriesReply::Conflict,
        AppendEntriesResponse::HigherVote(vote) => AppendEntriesReply::HigherVote { vote: (*vote).into() },
    }
}

#[cfg(test)]
mod tests;
