//! Sends a metadata command to the quorum's leader, and waits for the result.
//!
//! A command is retried only if it certainly was not appended to any log. If it may have been appended, the caller gets
//! [`QuorumError::Timeout`] and decides whether to retry.

use std::time::Duration;

use bytes::Bytes;
use openraft::error::RaftError;
use serde::{Deserialize, Serialize};
use tidegate_cluster::peer::message::{Kind, PeerError, PeerRequest, json, parse};
use tidegate_model::metadata::command::{Command, CommandResult};
use tidegate_model::metadata::quorum::QuorumError;
use tidegate_types::NodeId;
use tokio::time::{Instant, timeout, timeout_at};

use super::{RaftQuorum, stopped};

/// The pause before a request to the quorum's leader is retried. The pause ends early if a new leader is elected.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The result of a proposed metadata command, and the metadata version at which it was accepted or rejected.
#[derive(Debug, Serialize, Deserialize)]
struct ProposalResult {
    result: CommandResult,
    version: u64,
}

impl RaftQuorum {
    pub(super) async fn write(&self, command: Command) -> Result<CommandResult, QuorumError> {
        let command = &command;
        let written = async {
            // The leader may run an older release that cannot decode the command. However, this node may simply not
            // have applied an upgrade yet.
            if self.refuse_too_new(command).is_some() {
                self.catch_up().await?;
                if let Some(refusal) = self.refuse_too_new(command) {
                    return Ok(refusal.result);
                }
            }

            let decided = self.on_leader(|leader| self.write_by(leader, command)).await?;
            self.published.clone().wait_for(|published| published.version >= decided.version).await.map_err(stopped)?;
            Ok(decided.result)
        };
        timeout(self.config.timings.propose, written).await.map_err(|_| QuorumError::Timeout)?
    }

    /// Gets the index of the last committed entry from the leader, and waits until this node has applied it.
    pub(super) async fn catch_up(&self) -> Result<u64, QuorumError> {
        let ask = |leader| async move {
            if leader == self.me.node_id {
                self.read_barrier().await
            } else {
                self.pass_on(leader, Kind::Barrier, &()).await
            }
        };
        let caught_up = async {
            let index = self.on_leader(ask).await?;
            self.published.clone().wait_for(|published| published.version >= index).await.map_err(stopped)?;
            Ok(index)
        };
        timeout(self.config.timings.propose, caught_up).await.map_err(|_| QuorumError::Timeout)?
    }

    /// Runs `call` with the leader's id. Retries on [`QuorumError::NotLeader`] for up to half of the proposal timeout.
    pub(crate) async fn on_leader<T, F>(&self, call: impl Fn(NodeId) -> F) -> Result<T, QuorumError>
    where
        F: Future<Output = Result<T, QuorumError>>,
    {
        let mut leaders = self.leaders();
        let deadline = Instant::now() + self.config.timings.propose / 2;
        loop {
            self.raft.metrics().borrow().running_state.clone().map_err(stopped)?;
            let leader = *leaders.borrow_and_update();
            if let Some(leader) = leader {
                let result = tokio::select! {
                    biased;
                    result = call(leader) => result,
                    // A leader that is paused or cut off does not respond.
                    _ = leaders.wait_for(|now| now.is_some_and(|now| now != leader)) => Err(QuorumError::Timeout),
                };
                if !matches!(result, Err(QuorumError::NotLeader { .. })) {
                    return result;
                }
            }
            if Instant::now() >= deadline {
                return Err(QuorumError::NotLeader { leader: None });
            }
            let _ = timeout_at(Instant::now() + RETRY_PAUSE, leaders.changed()).await;
        }
    }

    /// Forwards a request to the leader, and returns the leader's result.
    pub(crate) async fn pass_on<T: serde::de::DeserializeOwned>(
        &self,
        leader: NodeId,
        kind: Kind,
        call: &impl Serialize,
    ) -> Result<T, QuorumError> {
        let client = self.client(leader).ok_or(QuorumError::NotLeader { leader: None })?;
        match client.call_json::<Result<T, QuorumError>>(kind, call, self.config.timings.propose).await {
            // `Stopped` is reserved for a failure of this node's own store.
            Ok(Err(QuorumError::Stopped(_) | QuorumError::Start(_))) => Err(QuorumError::Timeout),
            Ok(reply) => reply,
            Err(error) if error.may_have_effect() => Err(QuorumError::Timeout),
            Err(_) => Err(QuorumError::NotLeader { leader: None }),
        }
    }

    /// Checks that this node is the active controller.
    ///
    /// # Errors
    /// [`QuorumError::NotLeader`] unless this node is the active controller.
    pub(crate) fn check_leading(&self) -> Result<(), QuorumError> {
        let leader = *self.leaders().borrow();
        if leader == Some(self.me.node_id) { Ok(()) } else { Err(QuorumError::NotLeader { leader }) }
    }

    pub(super) async fn answer_proposal(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        if !self.is_member(request.from) {
            return Err(PeerError::UnknownStore);
        }
        Ok(json(&self.write_here(parse(&request.body)?).await))
    }

    /// Returns a rejection if the command needs a higher cluster version than the one in this node's metadata.
    fn refuse_too_new(&self, command: &Command) -> Option<ProposalResult> {
        let published = self.published.borrow();
        let rejection = command.rejection_at(published.image.cluster_version)?;
        Some(ProposalResult { result: CommandResult::Refused(rejection), version: published.version })
    }

    async fn write_by(&self, leader: NodeId, command: &Command) -> Result<ProposalResult, QuorumError> {
        if leader == self.me.node_id {
            self.write_here(command.clone()).await
        } else {
            self.pass_on(leader, Kind::Propose, command).await
        }
    }

    async fn write_here(&self, command: Command) -> Result<ProposalResult, QuorumError> {
        self.check_leading()?;
        // The command must stay out of the log even if it would be rejected, because an older release could not decode
        // the entry.
        if let Some(refusal) = self.refuse_too_new(&command) {
            return Ok(refusal);
        }
        let start = Instant::now();
        let response = self.raft.client_write(command).await.map_err(|error| match error {
            // This node has lost its leadership. Another node may have the entry, and commit it.
            RaftError::APIError(_) => QuorumError::Timeout,
            RaftError::Fatal(fatal) => stopped(fatal),
        })?;
        metrics::histogram!("tidegate_raft_commit_seconds").record(start.elapsed());
        Ok(ProposalResult { result: response.data, version: response.log_id.index })
    }
}
