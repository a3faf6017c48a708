//! Writes that are conditional on the end of a key, and the deletion of a key.

use std::collections::BTreeSet;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::Operation;
use tidegate_types::{Encoding, Key, Offset, PartitionIndex};

use super::error::ProduceError;
use super::options::ProduceOptions;
use super::part::Part;
use super::pending::PendingProduce;
use super::topic_rules::NewRecord;
use super::{CheckedRecords, Produce};
use crate::gateway::Gateway;
use crate::gateway::topics::violation;
use crate::stored::append::{Acks, Conditions, KeyCondition};

/// The maximum number of conditions in one request, each of which may need a disk read on the leader.
const CONDITIONS_MAX: usize = 1_000;

impl Conditions {
    /// The conditions that apply to one of the topic's partitions.
    pub(in crate::gateway) fn of_partition(&self, topic: &Topic, partition: PartitionIndex) -> Self {
        let keys = self.keys.iter().filter(|it| it.key.partition(topic.partition_count()) == partition);
        Self { keys: keys.cloned().collect(), ..*self }
    }
}

impl CheckedRecords {
    /// Whether these records have a key on which `later` has a condition.
    pub(in crate::gateway) fn writes_conditional_key(&self, later: &Self) -> bool {
        if self.topic.id != later.topic.id || later.conditions.keys.is_empty() {
            return false;
        }
        let conditional = BTreeSet::from_iter(later.conditions.keys.iter().map(|it| it.key.as_bytes()));
        self.sets
            .iter()
            .flat_map(|(_, set)| set.keys())
            .any(|(key, _)| key.is_some_and(|key| conditional.contains(key)))
    }
}

impl Produce<'_> {
    /// Makes the request conditional: it is written only if `key`, the key of the record that is pushed next, ends at
    /// `expected` and has no record in another open transaction. All conditions are checked against the state before
    /// the request.
    ///
    /// # Errors
    /// [`Error::Key`] if the topic's key index cannot be used; [`Error::Access`] unless the caller may read the key;
    /// [`Error::Invalid`] with `acks=none`;
    /// [`ProduceError::TooMany`].
    pub fn expect_key_end(&mut self, key: Option<&[u8]>, expected: Offset) -> Result<(), ProduceError> {
        self.add_content(b"expected_key_end");
        self.add_content(&expected.get().to_be_bytes());
        self.add_condition(key, Some(expected))
    }

    fn add_condition(&mut self, key: Option<&[u8]>, expected: Option<Offset>) -> Result<(), ProduceError> {
        self.topic.check_key_index().map_err(Error::from)?;
        if self.options.acks == Acks::None {
            let detail = "expected_key_end cannot be used with acks=none, because a mismatch could not be reported";
            return Err(violation("/expected_key_end", "needs-acks", detail).into());
        }
        if self.conditions.keys.len() >= CONDITIONS_MAX {
            return Err(ProduceError::TooMany { what: "records with expected_key_end", limit: CONDITIONS_MAX });
        }

        // A token can supply the key. A record that still has no valid key is rejected when it is pushed.
        let rule = self.identity.as_ref().and_then(|identity| identity.scope.as_ref()?.writes.as_ref());
        let key = rule.map_or(key, |rule| rule.check(key, std::iter::empty()).unwrap_or(key));
        // A mismatch reveals the key's end.
        if let Some(key) = key.filter(|_| expected.is_some()) {
            self.gateway.authorize_key(Operation::Read, self.topic.name.as_str(), key)?;
            if self.gateway.read_filter().is_some() {
                self.gateway.refuse_record_rules("use expected_key_end, because its filter may hide the key")?;
            }
        }

        let index = u32::try_from(self.record_count).unwrap_or(u32::MAX);
        let key = key.and_then(|key| Key::new(key).ok());
        self.conditions.keys.extend(key.map(|key| KeyCondition { key, expected, index }));
        Ok(())
    }

    /// Rejects a conditional request that is not written at once, as one batch in one partition.
    pub(super) fn check_conditions(&self) -> Result<(), Error> {
        if self.conditions.keys.is_empty() {
            return Ok(());
        }
        // After a crash between two batches, a retry would write the rest without checking the conditions again.
        if self.parts.iter().any(Part::is_divided) {
            let detail = "the records of a request with expected_key_end must fit into one batch; send fewer";
            return Err(violation("/records", "several-batches", detail));
        }
        if self.parts.len() <= 1 {
            return Ok(());
        }
        let detail = "a request with expected_key_end must write to one partition, but its keys belong to several; \
                      use a transaction";
        Err(violation("/records", "several-partitions", detail))
    }
}

impl Gateway {
    /// Submits a tombstone for a key, optionally on the condition that the key ends at `expected`. The write fails if
    /// the key has records in an open transaction.
    ///
    /// # Errors
    /// As [`Gateway::produce`], [`Produce::expect_key_end`] and [`Produce::submit`].
    pub fn delete_key(
        &self,
        topic: &Topic,
        key: &Key,
        expected: Option<Offset>,
        options: ProduceOptions,
    ) -> Result<PendingProduce, ProduceError> {
        self.authorize_key(Operation::Delete, topic.name.as_str(), key.as_bytes())?;
        let mut produce = self.produce(topic, options)?;
        produce.add_content(b"delete");
        produce.add_content(key.as_bytes());

        let key = Some(key.as_bytes());
        match expected {
            Some(expected) => produce.expect_key_end(key, expected)?,
            None => produce.add_condition(key, None)?,
        }

        let encoding = Encoding::Unknown;
        produce.push(&NewRecord { partition: None, key, encoding, value: None, headers: &[], timestamp: None })?;
        produce.submit()
    }
}
