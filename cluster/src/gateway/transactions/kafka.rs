//! Transactions of Kafka clients (`docs/decisions/transactions.md`). These clients contact their coordinator and the
//! partition leaders directly. Any other node returns [`Error::LeaderUnavailable`].

use std::time::Duration;

use futures_util::future::try_join_all;
use tidegate_machines::groups::{GroupCall, GroupReply, OFFSETS_TOPIC, compile};
use tidegate_machines::transactions::{
    Call, ClientConnection, GuardsRevoked, KafkaCall, NameDescription, NamedProducer, Reply, TRANSACTIONS_TOPIC,
};
use tidegate_model::error::{Error, TransactionError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::{Operation, Resource};
use tidegate_model::verification::{KafkaProducer, VerificationGuard};
use tidegate_storage::ProducerDescription;
use tidegate_types::{GroupId, Offset, Outcome, PartitionIndex, ProducerEpoch, TopicPartition, TransactionalId};
use tokio::time::timeout;

use super::{BUSY_WAIT, TransactionOptions, unexpected};
use crate::forward::PartitionCall;
use crate::gateway::topics::violation;
use crate::gateway::{Gateway, Work};

const PATTERN_BYTES_MAX: usize = 4_096;

impl Gateway {
    /// Handles `InitProducerId` for a transactional id: claims the id and aborts its open transaction. If the client
    /// `presented` a producer id and epoch, they must be the current ones.
    ///
    /// # Errors
    /// [`Error::Invalid`] for the timeout, [`Error::ProducerFenced`], and coordinator errors.
    pub async fn init_transactions(
        &self,
        name: &TransactionalId,
        timeout: Duration,
        presented: Option<ProducerEpoch>,
    ) -> Result<ProducerEpoch, Error> {
        let named = NamedProducer { id: name.clone(), epoch: 0 };
        self.check_options(&TransactionOptions { timeout: Some(timeout), name: Some(named) }, timeout)?;
        self.ask_here(name, KafkaCall::Init { owner: self.owner(), timeout, presented }, None).await
    }

    /// Checks that the caller may add a partition to a transaction.
    ///
    /// # Errors
    /// [`Error::Access`], [`Error::TopicNotFound`], [`Error::PartitionNotFound`]; [`Error::Invalid`] if it is internal.
    pub fn check_writable(&self, at: &TopicPartition) -> Result<(), Error> {
        self.writable(at).map(drop)
    }

    fn writable(&self, at: &TopicPartition) -> Result<PartitionRef, Error> {
        let of = self.partition_for(Operation::Write, at)?;
        self.check_not_internal(&of.topic).map(|()| of)
    }

    /// Finds a partition, after checking the caller's permission on its topic.
    pub(in crate::gateway) fn partition_for(
        &self,
        operation: Operation,
        at: &TopicPartition,
    ) -> Result<PartitionRef, Error> {
        let topic = self.topic_for(operation, at.topic.as_str())?;
        if topic.partition(at.partition).is_some() {
            return Ok(PartitionRef::new(&topic, at.partition));
        }
        let TopicPartition { topic: name, partition } = at.clone();
        Err(Error::PartitionNotFound { topic: name, partition, partitions: topic.partition_count() })
    }

    /// Adds partitions and a group to the open transaction, or begins one with them.
    ///
    /// # Errors
    /// As [`Gateway::check_writable`] and [`Gateway::end_transaction`].
    pub async fn add_to_transaction(
        &self,
        client: &KafkaProducer,
        partitions: &[TopicPartition],
        group: Option<GroupId>,
        connection: ClientConnection,
    ) -> Result<(), Error> {
        self.authorize_name(&client.name)?;
        let mut partitions = partitions.iter().map(|at| self.writable(at)).collect::<Result<Vec<_>, _>>()?;
        if let Some(group) = &group {
            self.authorize_member(group, [])?;
            partitions.push(self.coordinator(group).await?);
        }

        let add = KafkaCall::Add { producer: client.producer, partitions, group, credential: self.credential() };
        self.ask_here(&client.name, add, Some(connection)).await.map(drop)
    }

    /// Commits or aborts a transaction, and waits up to a second for its markers to be written. Returns the producer id
    /// and epoch for the next transaction.
    ///
    /// # Errors
    /// [`Error::ProducerFenced`], [`Error::Transaction`], and coordinator errors. Safe to retry.
    pub async fn end_transaction(
        &self,
        client: &KafkaProducer,
        outcome: Outcome,
        connection: ClientConnection,
    ) -> Result<ProducerEpoch, Error> {
        self.authorize_name(&client.name)?;
        let end = KafkaCall::End { producer: client.producer, outcome, keeps_epoch: client.keeps_epoch, revoked: None };
        self.ask_here(&client.name, end, Some(connection)).await
    }

    /// Returns a verification guard (KIP-890) for each of these partitions, which this node must lead.
    ///
    /// For partitions whose guard is not valid yet, first asks the transaction coordinator to confirm that they belong
    /// to the client's open transaction.
    ///
    /// # Errors
    /// A missing permission on the transactional id, or the coordinator's error.
    pub async fn verification_guards(
        &self,
        client: &KafkaProducer,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Result<VerificationGuard, Error>>, Error> {
        self.authorize_name(&client.name)?;
        let mut unconfirmed = Vec::new();
        let take = |at: &TopicPartition| -> Result<VerificationGuard, Error> {
            self.check_writable(at)?;
            let topic = self.broker.topic(at.topic.as_str())?;
            let guard = self.broker.partitions().leading(&topic, at.partition)?.guard(client);
            unconfirmed.extend((!guard.is_valid()).then(|| PartitionRef::new(&topic, at.partition)));
            Ok(guard)
        };
        let guards = Vec::from_iter(partitions.iter().map(take));

        if !unconfirmed.is_empty() {
            self.verify_with_coordinator(client, unconfirmed, None).await?;
            guards.iter().flatten().for_each(VerificationGuard::confirm);
        }
        Ok(guards)
    }

    /// Asks the coordinator to ensure that the open transaction includes the given partitions. If the client bumps its
    /// producer epoch with each transaction (KIP-890), the coordinator adds the partitions. For other clients, the
    /// coordinator only verifies that the client has already added them. Such a client uses the same epoch for
    /// consecutive transactions, so a delayed batch from a finished transaction could otherwise start a new one.
    pub(in crate::gateway) async fn verify_with_coordinator(
        &self,
        client: &KafkaProducer,
        partitions: Vec<PartitionRef>,
        group: Option<GroupId>,
    ) -> Result<(), Error> {
        let KafkaProducer { producer, name, keeps_epoch } = client.clone();
        let call = if keeps_epoch {
            KafkaCall::Verify { producer, partitions }
        } else {
            KafkaCall::Add { producer, partitions, group, credential: self.credential() }
        };

        let at = self.coordinator_of_name(&name).await?;
        Box::pin(self.ask(&at, Call::Kafka { name, call, connection: None })).await.map(drop)
    }

    /// Sends a request to the transaction coordinator on this node, and retries for up to 15 s while the coordinator is
    /// busy. Before it ends a transaction, the coordinator may ask for the verification guards (KIP-890) to be revoked,
    /// which stops late writes. This function then revokes the guards and retries.
    async fn ask_here(
        &self,
        name: &TransactionalId,
        mut call: KafkaCall,
        connection: Option<ClientConnection>,
    ) -> Result<ProducerEpoch, Error> {
        let at = self.coordinator_of_name(name).await?;
        let decided = async {
            loop {
                let asked = Call::Kafka { name: name.clone(), call: call.clone(), connection };
                match (self.broker.transactions().call_local(&at, asked).await?, &mut call) {
                    (Reply::Producer(next), _) => return Ok(next),
                    (Reply::Busy, _) => {}
                    (Reply::RevokeGuards { round, partitions }, KafkaCall::End { producer, revoked, .. }) => {
                        let first_offsets = self.revoke_all_guards(partitions, *producer).await.map_err(|error| {
                            tracing::debug!(%name, %error, "could not revoke a transaction's verification guard");
                            TransactionError::Conflict
                        })?;
                        *revoked = Some(GuardsRevoked { round, first_offsets });
                    }
                    _ => return Err(unexpected()),
                }
            }
        };

        tokio::select! {
            decided = timeout(BUSY_WAIT, Box::pin(decided)) => decided.map_err(|_| TransactionError::Conflict)?,
            () = self.until_draining() => Err(Error::Draining),
        }
    }

    /// Revokes the transaction's verification guards to stop late writes. Returns the transaction's first offset in
    /// each partition that it wrote to.
    async fn revoke_all_guards(
        &self,
        mut left: Vec<PartitionRef>,
        producer: ProducerEpoch,
    ) -> Result<Vec<(PartitionRef, Offset)>, Error> {
        let mut first_offsets = Vec::new();
        for is_current in [false, true] {
            // A replaced leader may never have seen the batches.
            if is_current && !left.is_empty() {
                self.broker.quorum().barrier().await?;
            }

            let found = try_join_all(Vec::from_iter(left.iter().map(|of| self.revoke_guards(of, producer)))).await?;
            for (of, found) in std::mem::take(&mut left).into_iter().zip(found) {
                match found {
                    Some(first_offset) => first_offsets.push((of, first_offset)),
                    None => left.push(of),
                }
            }
        }
        Ok(first_offsets)
    }

    async fn revoke_guards(&self, of: &PartitionRef, producer: ProducerEpoch) -> Result<Option<Offset>, Error> {
        if of.topic.as_str() == OFFSETS_TOPIC {
            let reply = self.broker.groups().call(of, GroupCall::RevokeGuards { producer }).await?;
            return if let GroupReply::GuardsRevoked(first_offset) = reply {
                Ok(first_offset)
            } else {
                Err(unexpected())
            };
        }

        match self.broker.leaders().call(of, PartitionCall::RevokeGuards { of: of.clone(), producer }, true).await {
            Err(Error::TopicNotFound(_)) => Ok(None),
            revoked => revoked,
        }
    }

    /// Describes a transactional id, without the topics that the caller may not describe.
    ///
    /// # Errors
    /// [`Error::Access`], and coordinator errors.
    pub async fn describe_transactional_id(&self, name: &TransactionalId) -> Result<Option<NameDescription>, Error> {
        self.authorize(Operation::Describe, Resource::transactional_id(name.as_str()))?;
        Ok(self.names_at(&self.coordinator_of_name(name).await?, Some(name.clone())).await?.pop())
    }

    /// The transactional ids that this node coordinates, that the caller may describe, and that match a pattern.
    ///
    /// # Errors
    /// [`Error::Invalid`] for the pattern, and coordinator errors.
    pub async fn local_transactional_ids(&self, pattern: Option<String>) -> Result<Vec<NameDescription>, Error> {
        if pattern.as_ref().is_some_and(|pattern| pattern.len() > PATTERN_BYTES_MAX) {
            return Err(violation(
                "",
                "too-long",
                format!("a transactional id pattern can have at most {PATTERN_BYTES_MAX} bytes"),
            ));
        }

        let mut all = Vec::new();
        if let Ok(topic) = self.broker.topic(TRANSACTIONS_TOPIC) {
            for index in 0..topic.partition_count() {
                let at = PartitionRef::new(&topic, PartitionIndex::new(index));
                if self.broker.transactions().is_local(&at) {
                    all.extend(self.names_at(&at, None).await?);
                }
            }
        }

        let Some(pattern) = pattern else { return Ok(all) };
        let select = move || -> Result<Vec<NameDescription>, Error> {
            let regex = compile(&pattern).map_err(|error| violation("", "invalid-pattern", error.to_string()))?;
            all.retain(|described| regex.is_match(described.name.as_str()));
            Ok(all)
        };
        self.compute(Work::Heavy, select).await?
    }

    async fn names_at(&self, at: &PartitionRef, only: Option<TransactionalId>) -> Result<Vec<NameDescription>, Error> {
        let Reply::Names(mut names) = self.broker.transactions().call_local(at, Call::Names { only }).await? else {
            return Err(unexpected());
        };
        names.retain_mut(|described| {
            described.partitions.retain(|at| self.sees_topic(at.topic.as_str()));
            self.may(Operation::Describe, Resource::transactional_id(described.name.as_str()))
        });
        Ok(names)
    }

    /// The producers of a partition that this node leads.
    ///
    /// # Errors
    /// [`Error::Access`] without `read` on the topic, [`Error::NotLeader`], or that there is no such partition.
    pub async fn describe_producers(&self, at: &TopicPartition) -> Result<Vec<ProducerDescription>, Error> {
        let topic = self.topic_for(Operation::Read, at.topic.as_str())?;
        let partition = self.broker.partitions().leading(&topic, at.partition)?;
        partition.with_log_counted(|log| log.producers().describe()).await
    }
}
