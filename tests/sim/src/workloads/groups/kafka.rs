//! A Kafka consumer that uses either KIP-848 or the classic protocol with eager rebalancing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use tidegate_cluster::{
    ClassicJoin, ClassicMember, ClassicProtocol, ClassicSync, ConsumerHeartbeat, Error, Gateway, JoinOutcome,
    KafkaMember, KafkaOffset, MemberError, MemberProtocol, StartPosition,
};
use tidegate_model::security::Resource;
use tidegate_types::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicName};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::ledger::{Ledger, TOPIC, group_id, is_disrupted, partition_count, partition_of};
use crate::client::{self, Failure, decode, request, request_to};
use crate::{os, random};

/// Long enough that only the session timeout removes members.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

struct Consumer<'l> {
    ledger: &'l Ledger,
    protocol: MemberProtocol,
    coordinator: Option<NodeId>,
    member: KafkaMember,
    /// The assigned partitions. A position is `None` until the committed offset has been fetched.
    positions: BTreeMap<u32, Option<u64>>,
    /// The KIP-848 assignment, as the next heartbeat reports it.
    owned: BTreeMap<TopicId, BTreeSet<PartitionIndex>>,
    /// The topic's partition count in the last classic rebalance; `None` if the member has to join.
    synced_count: Option<u32>,
}

/// Runs one member until it leaves, dies or is removed.
pub async fn run(ledger: &Ledger, protocol: MemberProtocol) {
    let is_classic = protocol == MemberProtocol::Classic;
    let member_id = if is_classic { String::new() } else { format!("consumer-{:x}", random::number(..)) };
    let mut consumer = Consumer {
        ledger,
        protocol,
        coordinator: None,
        member: KafkaMember { member_id, instance_id: None, generation: ConsumerHeartbeat::JOIN },
        positions: BTreeMap::new(),
        owned: BTreeMap::new(),
        synced_count: None,
    };

    while !ledger.is_finished() {
        let sent_at = os::now();
        let result = consumer.step().await;
        let id = &consumer.member.member_id;
        match result {
            Ok(()) if is_disrupted(100) => return debug!("{id} dies"),
            Ok(()) if is_disrupted(40) => return consumer.leave().await,
            Ok(()) => {}
            Err(Failure::Error(Error::Member(MemberError::Unknown(_)))) => {
                debug!("{id} is no longer a member");
                if ledger.check_removal(id, sent_at) {
                    consumer.check_fenced().await;
                }
                return;
            }
            Err(Failure::Error(Error::Member(MemberError::Fenced { .. }))) => return debug!("{id} is fenced"),
            Err(failure) if failure.code() == Some(ErrorCode::FencedMemberEpoch) => consumer.synced_count = None,
            Err(failure) => {
                let is_new_partition = failure.code() == Some(ErrorCode::PartitionNotFound);
                assert!(failure.is_transient() || is_new_partition, "a request of {id} failed with {failure}");
            }
        }
    }
}

impl Consumer<'_> {
    async fn step(&mut self) -> Result<(), Failure> {
        let sent_at = os::now();
        let assigned = match self.protocol {
            MemberProtocol::Classic if self.synced_count < Some(partition_count()) => self.rebalance().await?,
            MemberProtocol::Classic => self.classic_heartbeat().await?,
            _ => self.consumer_heartbeat().await?,
        };
        self.positions = assigned.iter().map(|it| (*it, self.positions.get(it).copied().flatten())).collect();

        let id = &self.member.member_id;
        debug!("{id} is at {:?} in generation {}", self.positions, self.member.generation);
        self.ledger.renew(id, assigned, sent_at);
        self.ledger.pause(id).await;

        match random::shuffled(self.positions.keys().copied()).pop() {
            Some(partition) => self.consume(partition).await,
            None => Ok(()),
        }
    }

    /// Sends a request to the coordinator. Kafka's protocols rely on the order of a member's requests, so a request
    /// that the client has given up never arrives later.
    async fn call<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &mut self,
        name: &'static str,
        handler: impl FnOnce(&'static Gateway, KafkaMember) -> F,
    ) -> Result<T, Failure> {
        let find = |gateway: &'static Gateway| async move {
            Ok(gateway.find_coordinator(Resource::group(group_id().as_str())).await?.ok_or(Error::LeaderUnavailable)?)
        };
        let node = match self.coordinator {
            Some(node) => node,
            None => request("find coordinator", find).await?,
        };

        let closed = CancellationToken::new();
        let _connection = closed.clone().drop_guard();
        let send = |gateway| {
            let response = handler(gateway, self.member.clone());
            async move {
                tokio::select! {
                    biased;
                    () = closed.cancelled() => Err(Failure::NoResponse),
                    result = response => Ok(result?),
                }
            }
        };

        let result = request_to(node, name, send).await;
        self.coordinator = result.is_ok().then_some(node);
        result
    }

    async fn consumer_heartbeat(&mut self) -> Result<BTreeSet<u32>, Failure> {
        let beat = ConsumerHeartbeat {
            rebalance_timeout_ms: Some(REBALANCE_TIMEOUT_MS),
            topics: Some(BTreeSet::from([TopicName::new(TOPIC).unwrap()])),
            owned: Some(self.owned.clone()),
            ..ConsumerHeartbeat::default()
        };
        let send = |gateway: &'static Gateway, member| async move {
            gateway.consumer_heartbeat(&group_id(), ConsumerHeartbeat { member, ..beat }).await
        };
        let state = self.call("consumer heartbeat", send).await?;

        let assignment = state.assignment.expect("the response to a full heartbeat has the assignment");
        self.member.generation = state.epoch;
        self.owned = assignment.into_iter().map(|topic| (topic.id, topic.partitions)).collect();
        Ok(self.owned.values().flatten().map(|partition| partition.get()).collect())
    }

    async fn classic_heartbeat(&mut self) -> Result<BTreeSet<u32>, Failure> {
        let send =
            |gateway: &'static Gateway, member| async move { gateway.classic_heartbeat(&group_id(), member).await };
        self.call("classic heartbeat", send).await?;
        Ok(self.positions.keys().copied().collect())
    }

    /// Gives up all partitions, joins the next generation, and returns the new assignment.
    async fn rebalance(&mut self) -> Result<BTreeSet<u32>, Failure> {
        self.ledger.release(&self.member.member_id);
        self.positions.clear();
        self.synced_count = None;

        let joined = loop {
            let timeout_ms = self.ledger.session_timeout_ms;
            match self.call("classic join", |gateway, member| join(gateway, member.member_id, timeout_ms)).await? {
                JoinOutcome::Offered(id) => self.member.member_id = id.to_string(),
                JoinOutcome::Joined(joined) => break joined,
            }
        };
        self.member.member_id = joined.member.to_string();
        self.member.generation = joined.generation;

        let count = partition_count();
        let mut sync = ClassicSync::default();
        for (first, member) in (0..).zip(&joined.members) {
            let partitions = Vec::from_iter((first..count).step_by(joined.members.len()));
            debug!("the leader of generation {} assigns {partitions:?} to {}", joined.generation, member.id);
            sync.assignments.insert(member.id.clone(), encode(Some(&partitions)));
        }
        let send = |gateway: &'static Gateway, member| async move {
            gateway.classic_sync(&group_id(), ClassicSync { member, ..sync }).await
        };

        let synced = self.call("classic sync", send).await?;
        self.synced_count = Some(count);
        Ok(decode_assignment(&synced.assignment))
    }

    async fn consume(&mut self, partition: u32) -> Result<(), Failure> {
        let position = match self.positions[&partition] {
            Some(position) => position,
            None => self.fetch_offset(partition).await?,
        };
        let batches = client::fetch(TOPIC, partition, StartPosition::Offset(position), Duration::ZERO).await?.batches;
        let next = self.ledger.deliver(partition, position, &decode(&batches, position));
        self.positions.insert(partition, Some(next));
        drop(batches);

        // A Kafka commit may lower the offset, so a member that is behind an earlier owner first catches up.
        if next == self.ledger.delivered(partition) && next > self.ledger.committed(partition) {
            self.commit(partition, next).await?;
            self.ledger.note_commit(partition, next);
        }
        Ok(())
    }

    async fn fetch_offset(&mut self, partition: u32) -> Result<u64, Failure> {
        let sent_at = os::now();
        let send = |gateway: &'static Gateway, member| async move {
            let wanted = Some(vec![partition_of(TOPIC, partition)]);
            gateway.fetch_kafka_offsets(&group_id(), member, wanted).await?.into_values().next().unwrap()
        };

        let offset = self.call("Kafka offset fetch", send).await?.committed.map_or(0, |it| it.offset as u64);
        self.ledger.check_committed(partition, offset, sent_at);
        Ok(offset)
    }

    async fn commit(&mut self, partition: u32, offset: u64) -> Result<(), Failure> {
        let offset = KafkaOffset { offset: offset as i64, leader_epoch: None, metadata: String::new() };
        let offsets = BTreeMap::from([(partition_of(TOPIC, partition), offset)]);
        let send = |gateway: &'static Gateway, member| async move {
            let rejected = gateway.commit_kafka_offsets(&group_id(), member, None, offsets).await?;
            rejected.into_values().next().map_or(Ok(()), Err)
        };
        self.call("Kafka offset commit", send).await
    }

    async fn leave(&mut self) {
        self.ledger.release(&self.member.member_id);
        let protocol = self.protocol;
        let send = |gateway: &'static Gateway, member| async move {
            let member = KafkaMember { generation: ConsumerHeartbeat::LEAVE, ..member };
            if protocol == MemberProtocol::Classic {
                return Ok(gateway.remove_members(&group_id(), vec![member]).await?.remove(0)?);
            }
            let beat = ConsumerHeartbeat { member, ..ConsumerHeartbeat::default() };
            gateway.consumer_heartbeat(&group_id(), beat).await.map(drop)
        };

        if self.call("Kafka leave", send).await.is_ok() {
            debug!("{} has left", self.member.member_id);
            self.check_fenced().await;
        }
    }

    /// Tries to commit offset 0, so that the other checks notice an accepted commit even if its response is lost.
    async fn check_fenced(&mut self) {
        let partition = self.positions.keys().next().copied().unwrap_or(0);
        let result = self.commit(partition, 0).await;
        assert!(result.is_err(), "{} has committed although it is no longer a member", self.member.member_id);
    }
}

async fn join(gateway: &Gateway, member_id: String, session_timeout_ms: i32) -> Result<JoinOutcome, Error> {
    let member = ClassicMember {
        instance_id: None,
        client_id: "classic".to_owned(),
        client_host: String::new(),
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        session_timeout_ms,
        protocols: vec![ClassicProtocol { name: "roundrobin".to_owned(), metadata: encode(None) }],
    };
    let protocol_type = "consumer".to_owned();
    let join = ClassicJoin { member_id, protocol_type, member, takes_offer: true, can_skip_assignment: false };
    gateway.classic_join(&group_id(), join).await
}

/// Encodes version 0 of Kafka's `ConsumerProtocolAssignment` or, without partitions, `ConsumerProtocolSubscription`.
fn encode(partitions: Option<&[u32]>) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_u16(0); // The version.
    bytes.put_u32(1); // The number of topics.
    bytes.put_u16(TOPIC.len() as u16);
    bytes.put_slice(TOPIC.as_bytes());
    if let Some(partitions) = partitions {
        bytes.put_u32(partitions.len() as u32);
        partitions.iter().for_each(|partition| bytes.put_u32(*partition));
    }
    bytes.put_u32(0); // The length of the user data.
    bytes.into()
}

fn decode_assignment(bytes: &[u8]) -> BTreeSet<u32> {
    let after_topic = bytes.get(8 + TOPIC.len()..).unwrap_or_default();
    let mut numbers = after_topic.as_chunks().0.iter().copied().map(u32::from_be_bytes);
    let count = numbers.next().unwrap_or(0);
    numbers.take(count as usize).collect()
}
