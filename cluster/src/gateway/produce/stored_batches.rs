//! Produces batches that are already in the storage format: batches that a producer encoded itself, and copies that
//! keep their offsets, as in a restore.

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::batch::chain_copies;
use tidegate_types::record::Record;
use tidegate_types::{BatchError, Limits, Offset, ProducerSequence, RecordBatch, StoredBatch};

use super::Produce;
use super::error::ProduceError;
use super::request_identity::RequestIdentity;
use super::topic_rules::{RecordError, RecordErrors, RecordField, RecordRule};
use crate::idempotence::{check_assigned, producer_of_key};

impl Produce<'_> {
    /// Adds record batches that the client encoded itself, for the partition that the request names. The batches get
    /// new offsets. Their producer ids are removed unless `keeps_producers` is set. `check_value` validates values that
    /// are marked as JSON.
    ///
    /// # Errors
    /// [`ProduceError::TooMany`], [`ProduceError::Batch`], [`ProduceError::StoredRecords`],
    /// [`ProduceError::DecompressedTooLarge`] or [`ProduceError::TwoIdentities`]. If a batch only violates the topic's
    /// config, [`Produce::submit`] returns the error.
    pub fn push_batches(
        &mut self,
        batches: &Bytes,
        keeps_producers: bool,
        check_value: impl Fn(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<(), ProduceError> {
        self.gateway.refuse_record_rules("write stored batches")?;
        self.add_content(batches);
        self.add_content(&self.options.partition.map_or(0, |partition| partition.get()).to_be_bytes());
        // The first error counts.
        self.read_batches(batches, keeps_producers, check_value).map_err(|error| self.refusal.take().unwrap_or(error))
    }

    fn read_batches(
        &mut self,
        batches: &Bytes,
        keeps_producers: bool,
        check_value: impl Fn(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<(), ProduceError> {
        let mut reader = BatchReader::new(batches, self.rules.limits);
        while let Some(stored) = reader.next()? {
            let validated = match self.validate(&mut reader, &stored, keeps_producers, &check_value) {
                Err(error) if !depends_on_topic(&error) => return Err(error),
                validated => validated,
            };
            let own = stored.header.producer().filter(|_| keeps_producers);
            let given = self.producer_of_key(self.batches.count, own)?;
            self.batches.count += 1;
            self.batches
                .sequences
                .extend(own.or(given).map(|producer| (producer, stored.header.record_count.unsigned_abs())));
            match validated {
                Ok(batch) => self.batches.batches.push(match given {
                    Some(producer) => batch.with_producer(producer),
                    None => batch,
                }),
                Err(error) => self.refusal = self.refusal.take().or(Some(error)),
            }
            if reader.decompressed > reader.limits.body_bytes {
                return Err(ProduceError::DecompressedTooLarge { limit: reader.limits.body_bytes });
            }
        }
        Ok(())
    }

    fn validate(
        &self,
        reader: &mut BatchReader<'_>,
        stored: &StoredBatch,
        keeps_producer: bool,
        check_value: impl Fn(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<RecordBatch, ProduceError> {
        let batch = reader.count - 1;
        let actual = stored.bytes().len();
        let limit = self.rules.batch_bytes_max;
        if actual > limit {
            let error = stored.verify().err().unwrap_or(BatchError::TooLarge { actual, limit });
            return Err(ProduceError::Batch { batch, error });
        }
        let mut errors = RecordErrors::default();
        let validated = RecordBatch::validate(stored, keeps_producer, |record| {
            reader.decompressed += record_bytes(record);
            let checked = self.check_stored_key(record).and_then(|()| self.rules.check_stored(record));
            let checked = checked.and_then(|()| check_value(record).map_err(not_json));
            checked.map_err(|error| errors.keep(stored, record, error))
        });
        validated.map_err(|error| refused(batch, error, errors))
    }

    fn check_stored_key(&self, record: &Record<'_>) -> Result<(), RecordError> {
        self.options.partition.map_or(Ok(()), |partition| self.rules.check_key(record.key, partition))
    }

    /// Derives the producer id, epoch and sequence that deduplicate the batch at `index` in a request with an
    /// `Idempotency-Key`; `None` without a key. The sequence is a hash of all the request's batches, so reusing the key
    /// with different content is detected.
    fn producer_of_key(
        &self,
        index: usize,
        own: Option<ProducerSequence>,
    ) -> Result<Option<ProducerSequence>, ProduceError> {
        match (&self.options.identity, &self.producer) {
            (RequestIdentity::Key(_), _) if own.is_some() => Err(ProduceError::TwoIdentities),
            (RequestIdentity::Key(key), Some(producer)) => {
                let image = self.gateway.metadata().image;
                let content = producer.finish().sequence;
                Ok(Some(producer_of_key(&image, self.gateway.caller(), self.key_scope(), key, index as u64, content)?))
            }
            _ => Ok(None),
        }
    }

    /// Validates the producer ids in client-encoded batches. An id must have been assigned by `POST /v1/producers`. A
    /// request that uses a producer id must contain exactly one batch, because with several batches, some could be
    /// written and others not.
    pub(super) fn check_batch_producers(&self) -> Result<(), Error> {
        match self.batches.sequences.iter().find(|(producer, _)| !producer.is_idempotency_key()) {
            None => Ok(()),
            Some(_) if self.batches.count > 1 => {
                Err(BatchError::Rule("a request with a producer id must have exactly one batch").into())
            }
            Some((producer, _)) => check_assigned(&self.gateway.metadata().image, *producer),
        }
    }

    /// Adds copies of batches that another log has accepted. The copies are written only if the partition's log ends at
    /// `expected`, and keep their offsets, timestamps and compression, but not their producer ids. The rules of the
    /// topic do not apply to them, nor do the limits on keys and headers.
    ///
    /// # Errors
    /// As [`Produce::push_batches`], and [`ProduceError::CopiesOutOfPlace`].
    pub fn push_copies(
        &mut self,
        batches: &Bytes,
        expected: Offset,
        check_value: impl Fn(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<(), ProduceError> {
        self.gateway.refuse_record_rules("write stored batches")?;
        // Copies skip the rules of the topic and can leave gaps, which only a restore needs.
        if self.gateway.has_scope() {
            self.gateway.authorize(Operation::Create, Resource::topic(self.topic.name.as_str()))?;
        }
        let limits = self.rules.limits;
        let mut reader = BatchReader::new(batches, limits);
        let mut copies = Vec::new();
        while let Some(stored) = reader.next()? {
            let mut errors = RecordErrors::default();
            let copy = RecordBatch::validate_copy(&stored, |record| {
                reader.decompressed += record_bytes(record);
                // After a restore, the leaders check where the keys are.
                let checked = if self.topic.history.is_restoring { Ok(()) } else { self.check_stored_key(record) };
                let checked = checked.and_then(|()| check_value(record).map_err(not_json));
                checked.map_err(|error| errors.keep(&stored, record, error))
            });
            copies.push(copy.map_err(|error| refused(copies.len(), error, errors))?);
            // A single batch may exceed the limit when decompressed, because its source log accepted it.
            if reader.decompressed > limits.body_bytes && copies.len() > 1 {
                return Err(ProduceError::DecompressedTooLarge { limit: limits.body_bytes });
            }
        }
        self.batches.count = copies.len();
        self.batches.batches = chain_copies(expected, copies).map_err(ProduceError::CopiesOutOfPlace)?;
        Ok(())
    }
}

/// Reads the batches of a request one after the other.
struct BatchReader<'l> {
    rest: Bytes,
    limits: &'l Limits,
    /// The number of batches so far.
    count: usize,
    /// The decompressed size of the keys, values and headers read so far.
    decompressed: usize,
}

impl<'l> BatchReader<'l> {
    fn new(batches: &Bytes, limits: &'l Limits) -> Self {
        Self { rest: batches.clone(), limits, count: 0, decompressed: 0 }
    }

    fn next(&mut self) -> Result<Option<StoredBatch>, ProduceError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let batch = self.count;
        let limit = self.limits.records_per_request;
        if batch >= limit {
            return Err(ProduceError::TooMany { what: "batches", limit });
        }
        let stored = StoredBatch::parse_sent(&self.rest).map_err(|error| ProduceError::Batch { batch, error })?;
        self.rest = self.rest.slice(stored.bytes().len()..);
        self.count += 1;
        Ok(Some(stored))
    }
}

impl RecordErrors {
    /// Saves the validation error of a record in a client-encoded batch, and returns the violated rule.
    pub(super) fn keep(&mut self, stored: &StoredBatch, record: &Record<'_>, error: RecordError) -> &'static str {
        let rule = error.rule.name();
        let index = usize::try_from(record.offset.since(stored.header.first_offset())).unwrap_or(usize::MAX);
        self.push(RecordError { index, ..error });
        rule
    }
}

fn record_bytes(record: &Record<'_>) -> usize {
    record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len) + record.headers.encoded_len()
}

fn not_json(reason: &'static str) -> RecordError {
    RecordError::new(RecordField::Record, RecordRule::NotJson, reason)
}

/// Builds the error for a rejected batch. `errors` lists its invalid records; if there are none, its format is invalid.
pub(super) fn refused(batch: usize, error: BatchError, errors: RecordErrors) -> ProduceError {
    let BatchError::Refused(refused) = error else { return ProduceError::Batch { batch, error } };
    let mut known = errors.listed.into_iter().peekable();
    let mut errors = RecordErrors::default();
    for (index, reason) in refused {
        let invalid =
            || RecordError { index, ..RecordError::new(RecordField::Record, RecordRule::InvalidRecord, reason) };
        errors.push(known.next_if(|error| error.index == index).unwrap_or_else(invalid));
    }
    ProduceError::StoredRecords { batch, errors }
}

/// Whether a rejected batch may have been valid under an earlier topic config. If so, the request may be a retry of a
/// successful write.
fn depends_on_topic(error: &ProduceError) -> bool {
    match error {
        ProduceError::Batch { error: BatchError::TooLarge { .. }, .. } => true,
        ProduceError::StoredRecords { errors, .. } => errors.listed.iter().all(|error| error.rule.depends_on_topic()),
        _ => false,
    }
}
