//! The produce path. Records are validated and encoded while the request is read, and then queued in all of their
//! partitions or in none.
//!
//! A request with an idempotency key or a sequence number may be a retry that was valid at its first attempt. If such a
//! request fails validation, its partitions are first asked whether they already have the records.

mod conditions;
pub(super) mod error;
pub(super) mod in_order;
pub(super) mod options;
mod part;
mod partitioner;
pub(super) mod pending;
pub(super) mod producers;
pub(super) mod request_identity;
pub(super) mod response;
pub(super) mod schedule;
mod stored_batches;
pub(super) mod topic_rules;

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::{AccessError, Identity};
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::record::Header;
use tidegate_types::{Limits, PartitionIndex, ProducerSequence, RecordBatch, RecordSet, RecordSetBuilder, Timestamp};

use self::error::ProduceError;
use self::options::{KeyRouting, ProduceOptions, key_scope};
use self::part::Part;
use self::partitioner::Partitioner;
use self::pending::{LeaderCheck, PendingProduce, State};
use self::request_identity::{RequestIdentity, RequestProducer};
use self::response::RecordPlacement;
use self::topic_rules::{NewRecord, RecordError, RecordErrors, TopicRules, limit_error};
use super::Gateway;
use super::topics::restore::check_restored;
use super::topics::violation;
use crate::forward::Slot;
use crate::idempotence::{KeyScope, producer_of_key};
use crate::partition::Partition;
use crate::stored::append::{Acks, BatchSequences, Conditions, Payload};

/// A produce request whose records are being read. Nothing is written before [`Produce::submit`].
#[derive(Debug)]
pub struct Produce<'g> {
    gateway: &'g Gateway,
    topic: Arc<Topic>,
    rules: TopicRules<'g>,
    options: ProduceOptions,
    producer: Option<RequestProducer>,
    partitioner: Partitioner,
    /// The caller's identity, if its token's scope restricts which records it may write or read.
    identity: Option<Arc<Identity>>,
    parts: Vec<Part<'g>>,
    /// For each partition, the index of its batch builder in `parts`. The value 0 means that the partition has no
    /// builder, unless it is the partition of `parts[0]`. The vector stays empty while the request writes to only one
    /// partition.
    places: Vec<u32>,
    /// The partition of each record. Incomplete if the request is certain to be rejected (`is_final`).
    records: Vec<RecordPlacement>,
    record_count: usize,
    /// The size of the encoded records.
    encoded_bytes: usize,
    batches: StoredPart,
    conditions: Conditions,
    errors: RecordErrors,
    /// The first error that applies to the request as a whole rather than to one record.
    refusal: Option<ProduceError>,
    /// Whether the request would be invalid under any topic config. If so, it cannot be a retry of a successful write,
    /// and is rejected without checking for one.
    is_final: bool,
}

/// A produce request's validated and encoded records, ready to be written as part of a transaction.
#[derive(Debug)]
pub(super) struct CheckedRecords {
    pub(super) topic: Arc<Topic>,
    pub(super) conditions: Conditions,
    /// One batch for each partition.
    pub(super) sets: Vec<(PartitionIndex, RecordSet)>,
    pub(super) placements: Vec<RecordPlacement>,
}

impl CheckedRecords {
    pub(super) fn shares_a_partition(&self, other: &Self) -> bool {
        let has = |wanted| self.sets.iter().any(|(partition, _)| *partition == wanted);
        self.topic.id == other.topic.id && other.sets.iter().any(|(partition, _)| has(*partition))
    }
}

/// The batches that the client encoded itself. They all go to the partition that the request names.
#[derive(Debug, Default)]
pub(super) struct StoredPart {
    batches: Vec<RecordBatch>,
    /// The producer id, epoch, sequence and record count of each batch that has a producer id.
    sequences: BatchSequences,
    /// The number of batches that have been read.
    count: usize,
}

impl Gateway {
    /// Begins a produce to `topic`, under the topic's current configuration.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`] if the topic was deleted, even if a new topic has the same name; [`Error::Invalid`] for
    /// an internal topic, or for a producer epoch that the cluster has not assigned; [`Error::ProducerFenced`];
    /// [`Error::LeaderUnavailable`] while the cluster starts for the first time.
    pub fn produce(&self, topic: &Topic, options: ProduceOptions) -> Result<Produce<'_>, Error> {
        self.produce_within(topic, options, &self.broker.config().limits)
    }

    /// As [`Gateway::produce`], but with the given limits instead of the node's.
    pub(super) fn produce_within<'g>(
        &'g self,
        topic: &Topic,
        mut options: ProduceOptions,
        limits: &'g Limits,
    ) -> Result<Produce<'g>, Error> {
        let current = Some(self.topic_for_records(topic.name.as_str())?).filter(|current| current.id == topic.id);
        let topic = current.ok_or_else(|| Error::TopicNotFound(topic.name.to_string()))?;
        self.check_not_internal(&topic.name)?;
        if options.expected_offset.is_some() && options.partition.is_none() {
            return Err(violation(
                "/expected_offset",
                "needs-partition",
                "expected_offset requires an explicit partition",
            ));
        }
        let identity = self.bound_identity();
        match &mut options.identity {
            RequestIdentity::Key(key) if self.has_scope() => *key = self.own_key(key),
            // Another web page with the same scope could consume this producer's sequence numbers.
            RequestIdentity::Sequence { producer, .. } if self.has_scope() => {
                self.refuse_record_rules("use sequence numbers; send an Idempotency-Key instead")?;
                *producer = self.own_key(producer);
            }
            _ => {}
        }
        options.routing = KeyRouting::of(&topic, &options);
        let routed_over = options.routing.map(|routing| routing.used);
        let partition_count = routed_over.unwrap_or(topic.partition_count());
        let producer = RequestProducer::new(self, key_scope(&topic, routed_over), &options.identity, options.piece)?;
        // A retry has to go to the same partition.
        let keyless = options
            .keyless_partition
            .or_else(|| producer.as_ref().map(|producer| producer.keyless_partition(partition_count)));
        Ok(Produce {
            gateway: self,
            rules: TopicRules::new(&topic.config, limits, self.broker.now(), self.clock().bounds()).with_index(&topic),
            partitioner: Partitioner::new(options.partition, keyless, partition_count),
            parts: Vec::new(),
            places: Vec::new(),
            records: Vec::new(),
            record_count: 0,
            encoded_bytes: 0,
            batches: StoredPart::default(),
            conditions: Conditions {
                expected_offset: options.expected_offset,
                keys: Vec::new(),
                key_index: topic.key_index_generation(),
            },
            errors: RecordErrors::default(),
            refusal: None,
            is_final: false,
            topic,
            options,
            producer,
            identity,
        })
    }
}

impl<'g> Produce<'g> {
    /// Adds a field to the hash of the request's content, which must match when the request is retried with the same
    /// `Idempotency-Key`.
    pub fn add_content(&mut self, field: &[u8]) {
        if let Some(producer) = &mut self.producer {
            producer.add_content(field);
        }
    }

    /// Adds a record to the request. Most validation errors are not returned here, but collected for all records and
    /// returned by [`Produce::submit`].
    ///
    /// # Errors
    /// [`ProduceError::TooMany`], [`ProduceError::PartitionNotFound`], [`ProduceError::TooLarge`],
    /// [`ProduceError::RecordsTooLarge`]; [`Error::Access`] if the scope of the caller's token does not allow the
    /// record. After any of these errors, the caller need not read the rest of the request.
    pub fn push(&mut self, record: &NewRecord<'_>) -> Result<(), ProduceError> {
        let identity = self.identity.clone();
        let Some(scope) = identity.as_ref().and_then(|it| it.scope.as_ref()) else { return self.add(record) };
        let Some(rule) = &scope.writes else {
            scope.check_key(record.key, record.value.is_none()).map_err(Error::from)?;
            return self.add(record);
        };

        let key = rule.check(record.key, record.headers.iter().map(|header| header.name));
        let key = key.map_err(|detail| Error::from(AccessError::forbidden(detail)))?;
        scope.check_key(key, record.value.is_none()).map_err(Error::from)?;
        let added = rule.headers.iter().map(|(name, value)| Header { name, value: Some(value.as_bytes()) });
        let headers = Vec::from_iter(record.headers.iter().copied().chain(added));
        self.add(&NewRecord { key, headers: &headers, ..*record })
    }

    fn add(&mut self, record: &NewRecord<'_>) -> Result<(), ProduceError> {
        let index = self.record_count;
        let limit = self.divisible_records().unwrap_or(self.rules.limits.records_per_request);
        if index >= limit {
            return Err(ProduceError::TooMany { what: "records", limit });
        }
        let partition = match self.partitioner.partition_of(self.gateway, &self.topic, record) {
            Ok(partition) => partition,
            Err(error) => {
                self.reject(error);
                return Ok(());
            }
        };
        let place =
            self.part_of(partition, record).map_err(|error| ProduceError::PartitionNotFound { index, error })?;
        if self.divisible_records().is_some() {
            self.parts[place].make_room(record.encoded_bytes_max(), &self.rules);
        }
        let timestamp = self.encode(place, record)?;
        self.parts[place].records += 1;
        self.records.push(RecordPlacement { part: place, timestamp });
        self.record_count += 1;
        Ok(())
    }

    /// If the request may be split into several batches per partition, returns the maximum number of records that it
    /// may have; otherwise `None`. Requests with sequence numbers are never split, because a partition deduplicates
    /// only a producer's last few batches.
    fn divisible_records(&self) -> Option<usize> {
        self.options.divisible_records.filter(|_| !matches!(self.options.identity, RequestIdentity::Sequence { .. }))
    }

    /// Reports a record that the protocol could not parse. The request is then rejected regardless of the topic's
    /// config.
    pub fn reject(&mut self, error: RecordError) {
        self.note(error);
        self.record_count += 1;
    }

    /// The number of records added to the request so far.
    pub fn record_count(&self) -> usize {
        self.record_count
    }

    /// The request's validation error, if any. The client gets this error, except when the request turns out to be a
    /// retry of a successful write, in which case it gets the original result.
    pub fn refusal(&self) -> Option<ProduceError> {
        let records = || (self.errors.count > 0).then(|| ProduceError::Records(self.errors.clone()));
        self.refusal.clone().or_else(records)
    }

    /// Whether the request has a client-encoded batch with a producer id and sequence number.
    pub fn is_numbered_batch(&self) -> bool {
        self.batches.sequences.iter().any(|(producer, _)| !producer.is_idempotency_key())
    }

    /// Queues the records in all of their partitions, or in none. Requests are written in the order of submission.
    ///
    /// # Errors
    /// Validation errors; [`Error::IdempotencyKeyReused`], [`Error::Overloaded`], [`Error::LeaderUnavailable`],
    /// [`Error::Draining`], or the error that stopped a partition's writer. Nothing was written.
    pub fn submit(mut self) -> Result<PendingProduce, ProduceError> {
        let broker = &self.gateway.broker;
        if broker.is_draining() {
            return Err(Error::Draining.into());
        }
        // Check the node lease again, because a request's body may arrive long after its headers.
        if broker.node_lease().is_expired() {
            return Err(Error::NodeLeaseExpired.into());
        }
        if self.record_count == 0 && self.batches.count == 0 {
            return Err(ProduceError::Empty);
        }
        if self.batches.batches.first().and_then(RecordBatch::kept_offset).is_none() {
            check_restored(&self.topic)?;
        }
        self.check_batch_producers()?;
        self.check_batch_sizes();
        let producer = self.producer.as_ref().map(RequestProducer::finish);
        let sequences = self.parts.iter().map(|part| self.sequences_of(part)).collect::<Result<Vec<_>, _>>()?;
        if let Some(refusal) = self.refusal() {
            return self.search(refusal, producer, sequences);
        }
        self.check_conditions()?;
        let next_sequence = self.next_sequence(producer);
        let is_keyed = self.options.identity.is_key();
        let depends_on_log = next_sequence.is_some() || self.conditions.can_fail();
        let leader_check = if depends_on_log { self.leader_check(&sequences) } else { None };
        let now = broker.clock().moment().wall;
        // With `acks=none` the request ends before its records are written, and the client may send the next one.
        let is_awaited = self.options.acks != Acks::None;
        let timeout = self.options.timeout.filter(|_| is_awaited);
        let may_redirect = is_awaited && !self.options.is_pipelined && !broker.leaders().is_alone();
        let known_partitions = self.options.routing.map(|routing| routing.known);
        let mut slots = Vec::with_capacity(self.parts.len().max(1));
        for (partition, payload) in payloads(self.parts, &sequences, self.batches, self.options.partition) {
            let bytes = payload.bytes();
            let forward = || broker.appends().to(PartitionRef::new(&self.topic, partition), timeout, known_partitions);
            let slot = match self.gateway.led_here(&self.topic, partition)? {
                Some(open) => {
                    check_keys(&open, payload.sequences(), now)?;
                    let mut slot = open.reserve(bytes, self.gateway.request_memory())?;
                    slot.redirect = may_redirect.then(|| Box::new(forward()) as _);
                    slot.known_partitions = known_partitions;
                    Slot::Local(slot)
                }
                None => forward().reserve(bytes, self.gateway.request_memory())?,
            };
            slots.push((partition, slot.expecting(self.conditions.clone()), payload, bytes));
        }
        let acks = self.options.acks;
        let appends =
            slots.into_iter().map(|(partition, slot, payload, bytes)| (partition, slot.send(payload, bytes, acks)));
        Ok(PendingProduce {
            acks,
            state: State::Writing(appends.collect()),
            records: self.records,
            next_sequence,
            is_keyed,
            leader_check,
        })
    }

    /// Prepares the check of whether a rejection came from a leader that has been replaced. `None` in a single-node
    /// cluster.
    fn leader_check(&self, sequences: &[BatchSequences]) -> Option<Box<LeaderCheck>> {
        let broker = Some(&self.gateway.broker).filter(|broker| !broker.leaders().is_alone())?.clone();
        let producer = sequences.iter().flatten().next().map(|(producer, _)| *producer);
        let sequences = sequences.first().filter(|it| !it.is_empty() && self.conditions.can_fail()).cloned();
        Some(Box::new(LeaderCheck { broker, topic: Arc::clone(&self.topic), sequences, producer }))
    }

    /// Returns the validated records without writing them.
    ///
    /// # Errors
    /// Validation errors.
    pub(super) fn into_checked(mut self) -> Result<CheckedRecords, ProduceError> {
        assert!(self.batches.count == 0 && self.divisible_records().is_none(), "each partition has one set of records");
        if self.record_count == 0 {
            return Err(ProduceError::Empty);
        }
        check_restored(&self.topic)?;
        self.check_batch_sizes();
        if let Some(refusal) = self.refusal() {
            return Err(refusal);
        }

        let sets = self.parts.into_iter().map(|part| (part.partition, part.set.finish())).collect();
        Ok(CheckedRecords { topic: self.topic, conditions: self.conditions, sets, placements: self.records })
    }

    /// The producer id, epoch and sequence of each batch for one partition. Empty if the request is not deduplicated.
    fn sequences_of(&self, part: &Part<'_>) -> Result<BatchSequences, Error> {
        let Some(producer) = &self.producer else { return Ok(BatchSequences::new()) };
        let RequestIdentity::Key(key) = &self.options.identity else {
            return Ok(vec![(producer.finish(), part.records)]);
        };
        if !part.is_divided() {
            return Ok(vec![(producer.finish(), part.records)]);
        }
        let image = self.gateway.metadata().image;
        let of_batch = |(piece, records): (u64, u32)| {
            // If `max.message.bytes` was changed to or from less than 1 MiB, a retry is split into different batches.
            // It is rejected, because some of its records could be written twice.
            let content = producer.content_with(&records.to_be_bytes());
            Ok((producer_of_key(&image, self.gateway.caller(), self.key_scope(), key, piece, content)?, records))
        };
        (self.options.piece..).zip(part.batches()).map(of_batch).collect()
    }

    pub(super) fn key_scope(&self) -> KeyScope {
        key_scope(&self.topic, self.options.routing.map(|routing| routing.used))
    }

    /// For an invalid request that may be a retry, asks the partitions whether they already have its records.
    fn search(
        self,
        refusal: ProduceError,
        producer: Option<ProducerSequence>,
        sequences: Vec<BatchSequences>,
    ) -> Result<PendingProduce, ProduceError> {
        let has_identity =
            producer.is_some() || (self.batches.count > 0 && self.batches.sequences.len() == self.batches.count);
        if self.is_final || !has_identity {
            return Err(refusal);
        }
        let next_sequence = self.next_sequence(producer);
        let is_keyed = self.options.identity.is_key();
        let broker = &self.gateway.broker;
        let records = self.parts.iter().map(|part| part.partition).zip(sequences);
        let stored = self
            .options
            .partition
            .filter(|_| self.batches.count > 0)
            .map(|partition| (partition, self.batches.sequences));
        let mut partitions = Vec::with_capacity(self.parts.len().max(1));
        for (partition, sequences) in records.chain(stored) {
            if let Some(open) = self.gateway.led_here(&self.topic, partition)? {
                check_keys(&open, sequences.iter().copied(), broker.clock().moment().wall)?;
            }
            partitions.push((PartitionRef::new(&self.topic, partition), sequences));
        }
        let state = State::Searching { broker: broker.clone(), partitions, refusal: Box::new(refusal) };
        Ok(PendingProduce {
            acks: self.options.acks,
            state,
            records: self.records,
            next_sequence,
            is_keyed,
            leader_check: None,
        })
    }

    /// Encodes a record into its partition's batch and returns its timestamp. A validation error is saved for later.
    fn encode(&mut self, place: usize, record: &NewRecord<'_>) -> Result<i64, ProduceError> {
        let unchecked = record.timestamp.unwrap_or_default();
        if let Some(actual) = self.rules.excess_bytes(record) {
            let error =
                ProduceError::TooLarge { index: Some(self.record_count), actual, limit: self.rules.batch_bytes_max };
            if self.producer.is_none() {
                return Err(error);
            }
            self.refusal.get_or_insert(error);
            return Ok(unchecked);
        }
        let checked = self.rules.check_key(record.key, self.parts[place].partition);
        let timestamp = match checked.and_then(|()| self.rules.check(record.key.is_some(), record.timestamp)) {
            Ok(timestamp) => timestamp,
            Err(error) => {
                self.note(error);
                return Ok(unchecked);
            }
        };
        let headers = record.headers.iter().copied();
        let before = self.parts[place].set.bytes();
        if let Err(exceeded) = self.parts[place].set.push(timestamp, record.encoding, record.key, record.value, headers)
        {
            self.note(limit_error(&exceeded));
        }
        if self.divisible_records().is_some() || self.identity.is_some() {
            self.check_growth(place, before)?;
        }
        Ok(timestamp.millis())
    }

    /// Checks the request's memory limit and the batch size limit after a record was added. `place` is the batch's
    /// index in `parts`, and `before` is its previous size in bytes.
    fn check_growth(&mut self, place: usize, before: usize) -> Result<(), ProduceError> {
        let bytes = self.parts[place].set.bytes();
        // Small records, and headers that each record repeats, take far more memory than in the request.
        self.encoded_bytes += bytes.saturating_sub(before);
        let limit = self.rules.limits.partition_in_flight_bytes;
        if self.encoded_bytes > limit {
            return Err(ProduceError::RecordsTooLarge { limit });
        }
        let actual = BATCH_HEADER_BYTES + bytes;
        let limit = self.rules.batch_bytes_max;
        if actual > limit && self.divisible_records().is_some() {
            // The record has a batch of its own.
            self.refusal.get_or_insert(ProduceError::TooLarge { index: Some(self.record_count), actual, limit });
        }
        Ok(())
    }

    /// Saves a validation error for the current record.
    fn note(&mut self, error: RecordError) {
        self.is_final |= !error.rule.depends_on_topic();
        self.errors.push(RecordError { index: self.record_count, ..error });
    }

    /// Saves an error if one partition's records make a batch larger than the topic's `max.message.bytes`.
    fn check_batch_sizes(&mut self) {
        let limit = self.rules.batch_bytes_max;
        let sizes = self.parts.iter().map(|part| BATCH_HEADER_BYTES + part.set.bytes());
        let Some((place, actual)) = sizes.enumerate().find(|(_, actual)| *actual > limit) else { return };
        if self.refusal().is_none() {
            // Name a record only if it is alone. Otherwise no single record is too large, and the client can split the
            // request.
            let mut of_part =
                self.records.iter().enumerate().filter(|(_, record)| record.part == place).map(|(index, _)| index);
            let index = of_part.next().filter(|_| of_part.next().is_none());
            self.refusal = Some(ProduceError::TooLarge { index, actual, limit });
        }
    }

    /// The producer's next sequence number after this request, if it uses sequence numbers.
    fn next_sequence(&self, producer: Option<ProducerSequence>) -> Option<i32> {
        let records = u32::try_from(self.record_count).unwrap_or(u32::MAX);
        let (producer, records) =
            producer.map(|producer| (producer, records)).or_else(|| self.batches.sequences.first().copied())?;
        (!producer.is_idempotency_key()).then(|| producer.advanced_by(records).sequence)
    }

    fn place_of(&self, partition: PartitionIndex) -> Option<usize> {
        if self.parts.first()?.partition == partition {
            return Some(0);
        }
        self.places.get(partition.get() as usize).map(|place| *place as usize).filter(|place| *place > 0)
    }

    /// Returns the index in `parts` of the batch builder for a partition. A missing builder is created with room for
    /// `record`.
    fn part_of(&mut self, partition: PartitionIndex, record: &NewRecord<'_>) -> Result<usize, Error> {
        if let Some(place) = self.place_of(partition) {
            return Ok(place);
        }
        let batch_bytes_max = self.divisible_records().map_or(usize::MAX, |_| self.rules.batch_bytes_max);
        if self.topic.partition(partition).is_none() {
            return Err(Error::PartitionNotFound {
                topic: self.topic.name.clone(),
                partition,
                partitions: self.topic.partition_count(),
            });
        }
        // The records of one request seldom spread over all partitions. A record of a few bytes takes about 100 bytes
        // in a request.
        let divisor = if self.options.partition.is_some() { 1 } else { self.topic.partitions.len().clamp(1, 8) };
        let records = (self.options.request_bytes / 100 + 1).min(self.rules.limits.records_per_request);
        if self.parts.is_empty() {
            self.records.reserve(records);
        } else {
            self.places.resize(self.topic.partitions.len(), 0);
            self.places[partition.get() as usize] = u32::try_from(self.parts.len()).unwrap_or(u32::MAX);
        }
        let bytes = self.options.request_bytes.min(batch_bytes_max) / divisor + 64;
        let bytes = bytes.max(record.encoded_bytes_max().min(self.rules.batch_bytes_max));
        self.parts.push(Part::new(
            partition,
            RecordSetBuilder::with_capacity(self.rules.limits, records / divisor + 1, bytes),
        ));
        Ok(self.parts.len() - 1)
    }
}

/// Rejects a request if this partition has seen its `Idempotency-Key` with different content. The check runs before any
/// of the request's records are queued, so that a rejected request is not written to its other partitions either.
fn check_keys(
    partition: &Partition,
    mut sequences: impl Iterator<Item = (ProducerSequence, u32)>,
    now: Timestamp,
) -> Result<(), Error> {
    let is_other = |(producer, _): (ProducerSequence, u32)| {
        producer.is_idempotency_key() && partition.keys().is_other(producer, now.millis())
    };
    if sequences.any(is_other) { Err(Error::IdempotencyKeyReused) } else { Ok(()) }
}

/// Builds the payload to append to each partition.
fn payloads(
    parts: Vec<Part<'_>>,
    sequences: &[BatchSequences],
    stored: StoredPart,
    partition: Option<PartitionIndex>,
) -> impl Iterator<Item = (PartitionIndex, Payload)> {
    let records =
        parts.into_iter().zip(sequences).map(|(part, sequences)| (part.partition, part.into_payload(sequences)));
    let stored = Some(stored.batches).filter(|batches| !batches.is_empty()).map(Payload::Batches);
    records.chain(partition.zip(stored))
}
