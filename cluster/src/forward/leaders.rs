//! Finds a partition's leader, sends requests to it, and retries them when the leadership changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::marker::{Marker, MarkerReceipt};
use tidegate_model::metadata::image::{MetadataImage, NodeState, PartitionState, Topic, VersionedImage};
use tidegate_model::streams::StreamReply;
use tidegate_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::answers::OwnPartitions;
use super::messages::{Envelope, PartitionCall, Reply, WRITE_WAIT, decode, encode};
use crate::limits::Permits;
use crate::node::rates::NodeTraffic;
use crate::partition::HAND_OVER_MAX;
use crate::peer::message::{Kind, PeerError, PeerRequest};
use crate::replica_manager::PartitionRegistry;
use crate::stored::streams::StreamAttempt;

/// How long a request without a timeout waits for a partition to get a leader.
pub(super) const LEADER_WAIT: Duration = Duration::from_secs(10);
/// How much longer a forwarded request waits for a response from a replaced leader. This wait starts when the old
/// leader is fenced, or has used up the time allowed for transferring the leadership (`HAND_OVER_MAX`).
const FORMER_LEADER_WAIT: Duration = Duration::from_millis(250);
/// How long a node that receives a forwarded request waits to catch up with the sender's metadata version. After that,
/// it continues with the metadata that it has.
const VERSION_WAIT: Duration = Duration::from_secs(1);
/// A forwarded request's timeout is the maximum time that the leader may take to process it, plus this margin.
const CALL_MARGIN: Duration = Duration::from_secs(5);
/// The timeout of a read from a follower.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Routes requests to partition leaders, on this node or on other nodes.
#[derive(Debug)]
pub(crate) struct Leaders {
    pub(super) own: OwnPartitions,
    pub(super) metadata: watch::Receiver<VersionedImage>,
    draining: CancellationToken,
}

/// The leader of a partition, as the metadata names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderAndEpoch {
    pub(crate) node: NodeId,
    pub(crate) epoch: LeaderEpoch,
}

/// The backoff state for retrying one request.
#[derive(Debug)]
pub(crate) struct Retry {
    /// The time at which retrying stops. It is set only after the first attempt has failed, because the first attempt
    /// may be a long poll, which would otherwise use up the time allowed for retries.
    deadline: Option<Instant>,
    pause: Duration,
}

impl Retry {
    pub(crate) fn new() -> Self {
        Self { deadline: None, pause: PAUSE_MIN }
    }

    /// Waits for the retry backoff or a metadata change, and returns true. Returns false immediately if the deadline
    /// has passed, the cluster has no other node, or this node is stopping.
    pub(crate) async fn again(&mut self, leaders: &Leaders) -> bool {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + LEADER_WAIT);
        let is_worthwhile = Instant::now() < deadline && !leaders.is_alone() && !leaders.is_stopping();
        if is_worthwhile {
            self.pause(leaders).await;
        }
        is_worthwhile
    }

    /// Sleeps for an increasing backoff, or until the metadata changes.
    pub(crate) async fn pause(&mut self, leaders: &Leaders) {
        let mut metadata = leaders.metadata.clone();
        metadata.mark_unchanged();
        tokio::select! {
            Ok(()) = metadata.changed() => self.pause = PAUSE_MIN,
            () = sleep(self.pause) => self.pause = PAUSE_MAX.min(2 * self.pause),
        }
    }
}

impl Leaders {
    pub(crate) fn new(
        registry: Arc<PartitionRegistry>,
        metadata: watch::Receiver<VersionedImage>,
        draining: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            own: OwnPartitions { registry, metadata: metadata.clone(), traffic: Mutex::default() },
            metadata,
            draining,
        })
    }

    /// Whether the cluster has no other node. Nothing is forwarded then, and no request waits for a leader.
    pub(crate) fn is_alone(&self) -> bool {
        self.metadata.borrow().image.nodes.len() <= 1
    }

    /// Whether the node is stopping, in which case no request waits for a leader.
    pub(crate) fn is_stopping(&self) -> bool {
        self.draining.is_cancelled()
    }

    /// Whether a reader should keep waiting for a partition whose leader has not responded. True if the partition still
    /// exists, the cluster has other nodes, and this node is not stopping.
    pub(super) fn may_return(&self, of: &PartitionRef) -> bool {
        !self.is_alone() && !self.is_stopping() && state_in(&self.metadata.borrow().image, of).is_ok()
    }

    pub(crate) fn is_me(&self, node: NodeId) -> bool {
        self.own.registry.links().node().node_id == node
    }

    /// Looks up a partition's topic in the current metadata.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`].
    pub(super) fn find(&self, partition: &TopicPartition) -> Result<PartitionRef, Error> {
        let topic = partition.topic.as_str();
        let found =
            self.metadata.borrow().image.topic(topic).map(|topic| PartitionRef::new(topic, partition.partition));
        found.ok_or_else(|| Error::TopicNotFound(topic.to_owned()))
    }

    /// The leader of a partition, and its epoch.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::PartitionNotFound`], [`Error::LeaderUnavailable`].
    pub(crate) fn of(&self, partition: &PartitionRef) -> Result<LeaderAndEpoch, Error> {
        leader_in(&self.metadata.borrow().image, partition)
    }

    /// Sends a request to a partition's leader, which may be this node. Retries if no leader was available to handle
    /// the request. If `is_repeatable` is set, also retries when the response is lost.
    ///
    /// # Errors
    /// As [`Leaders::of`] and [`Leaders::call_node`].
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        of: &PartitionRef,
        call: PartitionCall,
        is_repeatable: bool,
    ) -> Result<T, Error> {
        let mut retry = Retry::new();
        let mut last = Error::LeaderUnavailable;
        loop {
            match self.call_once(of, call.clone(), &[]).await {
                Err(Error::LeaderUnavailable) => {}
                Err(Error::WriteTimeout) if is_repeatable && call.is_change() => last = Error::WriteTimeout,
                Err(Error::WriteTimeout) if is_repeatable => {}
                result => return Ok(result?.0),
            }
            if !retry.again(self).await {
                return Err(last);
            }
        }
    }

    /// Asks the partitions whether they have seen any of `ids`, which are the producer ids derived from an idempotency
    /// key. Returns an id that a partition has seen, or `None`. Each attempt sends one request per leader.
    ///
    /// # Errors
    /// As [`Leaders::call`].
    pub(crate) fn find_key<'a>(
        &'a self,
        topic: &'a Topic,
        partitions: Vec<PartitionIndex>,
        ids: &'a [i64],
    ) -> BoxFuture<'a, Result<Option<i64>, Error>> {
        Box::pin(async move {
            let mut retry = Retry::new();
            loop {
                let mut by_leader = BTreeMap::<_, Vec<_>>::new();
                for partition in &partitions {
                    let leader = self.of(&PartitionRef::new(topic, *partition)).ok().map(|leader| leader.node);
                    by_leader.entry(leader).or_default().push(*partition);
                }

                let ask = async |partitions: Vec<PartitionIndex>| {
                    let of = PartitionRef::new(topic, partitions[0]);
                    let call = PartitionCall::FindKey {
                        of: of.clone(),
                        partitions,
                        partition_count: topic.partition_count(),
                        ids: ids.to_vec(),
                    };
                    self.call_once::<Option<i64>>(&of, call, &[]).await.map(|(found, _)| found)
                };
                let responses = join_all(Vec::from_iter(by_leader.into_values().map(ask))).await;
                if let Some(id) = responses.iter().flatten().flatten().next() {
                    return Ok(Some(*id));
                }

                match responses.into_iter().find_map(Result::err) {
                    None => return Ok(None),
                    Some(Error::LeaderUnavailable | Error::WriteTimeout) if retry.again(self).await => {}
                    Some(Error::WriteTimeout) => return Err(Error::LeaderUnavailable),
                    Some(error) => return Err(error),
                }
            }
        })
    }

    /// Makes one attempt to end a transaction in a partition, and waits until that is acknowledged. Returns whether the
    /// last stable offset has reached `visible_at`.
    ///
    /// # Errors
    /// As [`Leaders::call`]. It is safe to retry after any error.
    pub(crate) async fn end_transaction(
        &self,
        of: &PartitionRef,
        marker: Marker,
        visible_at: Option<Offset>,
    ) -> Result<MarkerReceipt, Error> {
        let leader = self.of(of)?;
        if self.is_me(leader.node) {
            return self.own.end_transaction(of, marker, visible_at).await;
        }

        let call = PartitionCall::EndTransaction { of: of.clone(), marker, visible_at };
        let (receipt, _) = self.call_node(of, leader, &call, &[]).await?.read()?;
        Ok(receipt)
    }

    /// Sends one attempt of a request for a stream to `leader`, which may be this node.
    ///
    /// # Errors
    /// [`Error::Stream`]; otherwise as [`Leaders::call_node`].
    pub(crate) async fn write_stream(
        &self,
        of: &PartitionRef,
        leader: LeaderAndEpoch,
        attempt: StreamAttempt,
        memory: &Arc<Permits>,
        deadline: Instant,
    ) -> Result<StreamReply, Error> {
        if self.is_me(leader.node) {
            return self.own.write_stream(of, leader.epoch, attempt, memory, deadline).await;
        }

        let messages = [Bytes::copy_from_slice(attempt.request.messages.encoded())];
        let call = PartitionCall::WriteStream { of: of.clone(), epoch: leader.epoch, attempt };
        let sent = self.call_node(of, leader, &call, &messages);
        drop(messages);
        let (reply, _) = timeout_at(deadline, sent).await.map_err(|_| Error::WriteTimeout)??.read()?;
        Ok(reply)
    }

    /// Sends a request to a partition's leader once, without retries. Both the request and the response can carry
    /// record batches.
    pub(super) async fn call_once<T: DeserializeOwned>(
        &self,
        of: &PartitionRef,
        call: PartitionCall,
        batches: &[Bytes],
    ) -> Result<(T, Bytes), Error> {
        let leader = self.of(of)?;
        if self.is_me(leader.node) {
            return Reply::of(&self.own.answer(call, batches.concat().into()).await)?.read();
        }
        self.call_node(of, leader, &call, batches).await?.read()
    }

    /// Sends a request to another node, and waits until that node responds or loses the partition's leadership.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the request had no effect, [`Error::WriteTimeout`] if the response is lost, or
    /// the leader's error.
    pub(super) fn call_node<'a>(
        &'a self,
        of: &'a PartitionRef,
        leader: LeaderAndEpoch,
        call: &PartitionCall,
        batches: &[Bytes],
    ) -> BoxFuture<'a, Result<Reply, Error>> {
        Box::pin(self.send(of, leader, Kind::Partition, self.encode(call, batches), call.wait()))
    }

    /// Like [`Leaders::call_node`], but sends the request to the coordinator that runs on the partition's leader.
    pub(crate) fn call_coordinator<'a>(
        &'a self,
        of: &'a PartitionRef,
        leader: LeaderAndEpoch,
        kind: Kind,
        call: &RawValue,
    ) -> BoxFuture<'a, Result<Reply, Error>> {
        let body = encode(&Envelope { version: self.metadata.borrow().version, call: (of, call) }, &[]);
        Box::pin(self.send(of, leader, kind, body, WRITE_WAIT))
    }

    fn encode(&self, call: &PartitionCall, batches: &[Bytes]) -> Bytes {
        encode(&Envelope { version: self.metadata.borrow().version, call }, batches)
    }

    /// Sends an encoded request to a leader, which may take up to `wait` to process it.
    async fn send(
        &self,
        of: &PartitionRef,
        leader: LeaderAndEpoch,
        kind: Kind,
        body: Bytes,
        wait: Duration,
    ) -> Result<Reply, Error> {
        let client = self.own.registry.links().client(leader.node).map_err(|_| Error::LeaderUnavailable)?;
        let mut metadata = self.metadata.clone();
        let replaced = async {
            let _ = metadata.wait_for(|now| leader_in(&now.image, of).ok() != Some(leader)).await;
            let is_fenced = |now: &VersionedImage| {
                now.image.nodes.get(&leader.node).is_none_or(|node| node.state == NodeState::Fenced)
            };
            let _ = timeout(HAND_OVER_MAX, metadata.wait_for(is_fenced)).await;
            sleep(FORMER_LEADER_WAIT).await;
        };
        metrics::counter!("tidegate_forwarded_requests_total").increment(1);
        tokio::select! {
            answer = Box::pin(client.call(kind, body, wait + CALL_MARGIN)) => match answer {
                Ok(answer) => Reply::of(&answer),
                Err(error) => {
                    tracing::debug!(leader = %leader.node, %error, "a forwarded request failed");
                    Err(if error.may_have_effect() { Error::WriteTimeout } else { Error::LeaderUnavailable })
                }
            },
            () = replaced => Err(Error::WriteTimeout),
        }
    }

    /// Sends a request to a follower. Returns `None` if it does not respond in time; the caller must then ask the
    /// leader.
    pub(crate) async fn ask_follower<T: DeserializeOwned>(
        &self,
        node: NodeId,
        call: &PartitionCall,
    ) -> Option<(T, Bytes)> {
        let client = self.own.registry.links().client(node).ok()?;
        let response = Box::pin(client.call(Kind::Partition, self.encode(call, &[]), FOLLOWER_TIMEOUT)).await.ok()?;
        Reply::of(&response).ok()?.read().ok()
    }

    /// Publishes this node's latest throughput statistics, which [`Leaders::traffic_of`] returns.
    pub(crate) fn publish_traffic(&self, traffic: NodeTraffic) {
        *self.own.traffic.lock() = traffic;
    }

    /// Fetches a node's latest traffic statistics. Returns `None` if the node does not respond in time.
    pub(crate) async fn traffic_of(&self, node: NodeId) -> Option<NodeTraffic> {
        if self.is_me(node) {
            return Some(self.own.traffic.lock().clone());
        }
        let (traffic, _) = self.ask_follower(node, &PartitionCall::Traffic).await?;
        Some(traffic)
    }

    /// Reads from the in-sync followers, one after the other, because the leader's log is damaged. `None` if none has
    /// the records.
    pub(super) async fn read_from_followers(&self, of: &PartitionRef, read: &PartitionCall) -> Option<(Bytes, Offset)> {
        let state = state_in(&self.metadata.borrow().image, of).ok()?.clone();
        for node in state.in_sync.into_iter().filter(|node| Some(*node) != state.leader && !self.is_me(*node)) {
            if let Some((Some(next), batches)) = self.ask_follower(node, read).await {
                return Some((batches, next));
            }
        }
        None
    }

    /// Decodes a request from another node, and waits a limited time for this node to reach the sender's metadata
    /// version.
    ///
    /// # Errors
    /// [`PeerError::NotMe`] if the request is addressed to another node, [`PeerError::Malformed`] if it cannot be
    /// decoded, and [`PeerError::OldSession`] if the sending node is fenced or unknown.
    pub(crate) async fn receive<C: DeserializeOwned>(&self, request: &PeerRequest) -> Result<(C, Bytes), PeerError> {
        if request.to != self.own.registry.links().node() {
            return Err(PeerError::NotMe);
        }
        let (Envelope { version, call }, batches) = decode(&request.body).map_err(PeerError::Malformed)?;
        let mut metadata = self.metadata.clone();
        let _ = timeout(VERSION_WAIT, metadata.wait_for(|now| now.version >= version)).await;

        let image = &metadata.borrow().image;
        let is_fenced = image.nodes.get(&request.from.node_id).is_none_or(|caller| caller.state == NodeState::Fenced);
        if is_fenced { Err(PeerError::OldSession) } else { Ok((call, batches)) }
    }

    /// Handles a [`PartitionCall`] from another node.
    ///
    /// # Errors
    /// As [`Leaders::receive`].
    pub(crate) async fn answer(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        let (call, batches) = self.receive(request).await?;
        Ok(self.own.answer(call, batches).await)
    }
}

pub(super) fn state_in<'i>(image: &'i MetadataImage, of: &PartitionRef) -> Result<&'i PartitionState, Error> {
    let topic = image
        .topic(of.topic.as_str())
        .filter(|topic| topic.id == of.id)
        .ok_or_else(|| Error::TopicNotFound(of.topic.to_string()))?;
    let missing = || Error::PartitionNotFound {
        topic: of.topic.clone(),
        partition: of.partition,
        partitions: topic.partition_count(),
    };
    topic.partition(of.partition).ok_or_else(missing)
}

fn leader_in(image: &MetadataImage, of: &PartitionRef) -> Result<LeaderAndEpoch, Error> {
    let state = state_in(image, of)?;
    Ok(LeaderAndEpoch { node: state.leader.ok_or(Error::LeaderUnavailable)?, epoch: state.leader_epoch })
}
