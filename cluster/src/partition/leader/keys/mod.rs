//! Checks the appends that are conditional on a key, and holds the states of streams.
//!
//! The leader does no I/O, so the log task first looks up the keys that the queued appends need. The leader then keeps
//! those states current while it plans one write, and forgets them afterwards.

mod last_records;

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use tidegate_model::error::{Error, KeyError, TransactionError};
use tidegate_model::streams::StreamState;
use tidegate_storage::ReadMode;
use tidegate_storage::keys::{KeyIndex, KeyState, LookupError};
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{Codec, Key, Offset, RecordBatch};

use self::last_records::LastRecords;
use crate::stored::append::{Append, KeyCondition, Payload};

/// The states of some keys at the end of the log, including the write that is being planned.
#[derive(Debug, Default)]
pub(in crate::partition) struct KeyStates {
    states: HashMap<Key, KeyState>,
    /// In a topic with streams, the state in each key's last record. These replace `states`.
    streams: HashMap<Key, Result<Option<StreamState>, Error>>,
    /// Why the keys could not be looked up. All conditional appends of the write fail with this error.
    failure: Option<Error>,
}

impl KeyStates {
    /// Looks up `keys`. Returns `None` if that needs the disk, and `mode` does not allow it.
    pub(in crate::partition) fn load(index: Option<&KeyIndex>, keys: &[Key], mode: ReadMode) -> Option<Self> {
        let load = |key: &Key| Ok((key.clone(), index.ok_or(LookupError::NotReady)?.state(key.as_bytes(), mode)?));
        let failure = match keys.iter().map(load).collect() {
            Ok(states) => return Self::of(index, states, mode),
            Err(LookupError::WouldBlock) => return None,
            Err(LookupError::NotReady) => KeyError::Building.into(),
            Err(LookupError::Failed(error)) => error.into(),
        };
        Some(Self { failure: Some(failure), ..Self::default() })
    }

    fn of(index: Option<&KeyIndex>, mut states: Vec<(Key, KeyState)>, mode: ReadMode) -> Option<Self> {
        let Some(index) = index.filter(|index| index.config().mode == KeyIndexMode::Streams) else {
            return Some(Self { states: HashMap::from_iter(states), ..Self::default() });
        };

        states.sort_unstable_by_key(|(_, state)| state.key_end);
        let mut records = LastRecords::new(index, mode);
        let mut streams = HashMap::with_capacity(states.len());
        for (key, KeyState { key_end, .. }) in states {
            if let Entry::Vacant(entry) = streams.entry(key) {
                let state = records.state(entry.key(), key_end)?;
                entry.insert(state);
            }
        }
        Some(Self { streams, ..Self::default() })
    }

    /// The state in the last record of a stream or a producer, for an append that [`KeyStates::covers`].
    pub(super) fn stream(&self, key: &Key) -> Result<Option<&StreamState>, Error> {
        let state = self.streams.get(key).ok_or_else(|| self.failure.clone().unwrap_or(KeyError::Building.into()))?;
        state.as_ref().map(Option::as_ref).map_err(Error::clone)
    }

    /// Applies a stream's write. `keys` are those of the stream and of the write's producer.
    pub(super) fn set_stream<'k>(&mut self, mut keys: impl Iterator<Item = &'k Key>, state: StreamState) {
        let name = keys.next().cloned();
        self.streams.extend(keys.map(|producer| (producer.clone(), Ok(Some(state.clone())))));
        self.streams.extend(name.map(|name| (name, Ok(Some(state)))));
    }

    pub(super) fn delete_stream(&mut self, name: &Key) {
        self.streams.insert(name.clone(), Ok(None));
    }

    /// Whether the append can be decided now. Otherwise it waits for the next write.
    pub(super) fn covers(&self, append: &Append) -> bool {
        self.failure.is_some()
            || append.keys().all(|key| self.states.contains_key(key) || self.streams.contains_key(key))
    }

    /// Checks the conditions of an append that [`KeyStates::covers`]. The earlier records of the append's own
    /// transaction count as committed.
    fn check(&self, append: &Append) -> Result<(), Error> {
        let own_id = append.transactional_batch().and_then(RecordBatch::producer).map(|producer| producer.id);
        for KeyCondition { key, expected, index } in &append.conditions.keys {
            let Some(state) = self.states.get(key) else {
                return Err(self.failure.clone().unwrap_or(KeyError::Building.into()));
            };
            if state.open_producers.iter().any(|id| Some(*id) != own_id) {
                return Err(TransactionError::Conflict.into());
            }
            if let Some(expected) = expected.filter(|expected| *expected != state.key_end) {
                metrics::counter!("tidegate_key_conflicts_total").increment(1);
                return Err(KeyError::Changed { index: *index, expected, key_end: state.key_end }.into());
            }
        }
        Ok(())
    }

    /// Applies the records that are about to be written from `offset` on. Returns `None` if their keys are not known,
    /// in which case further conditional appends must wait for the next write.
    pub(super) fn note(&mut self, payload: &Payload, mut offset: Offset) -> Option<()> {
        match payload {
            Payload::Records { set, .. } => {
                for (key, is_tombstone) in set.keys() {
                    offset = offset.checked_add(1)?;
                    self.note_record(key, if is_tombstone { Offset::ZERO } else { offset }, None);
                }
            }
            Payload::Batches(batches) => {
                for batch in batches {
                    self.note_batch(batch, offset)?;
                    offset = offset.checked_add(batch.offset_count())?;
                }
            }
            Payload::Marker(_) | Payload::Stream(_) => return None,
        }
        Some(())
    }

    /// Returns `None` for a batch that cannot be read here, because decompressing it would block the runtime.
    fn note_batch(&mut self, batch: &RecordBatch, start: Offset) -> Option<()> {
        let records = (batch.codec() == Codec::None).then(|| batch.records())?.ok()?;
        let producer_id = batch.producer().filter(|_| batch.is_transactional()).map(|producer| producer.id);
        for record in &records {
            let record = record.ok()?;
            let end = start.checked_add(record.offset.get() + 1)?;
            self.note_record(record.key, record.value.map_or(Offset::ZERO, |_| end), producer_id);
        }
        Some(())
    }

    fn note_record(&mut self, key: Option<&[u8]>, key_end: Offset, producer_id: Option<i64>) {
        if let Some(state) = key.and_then(|key| self.states.get_mut(key)) {
            state.key_end = key_end;
            state.open_producers.extend(producer_id.filter(|id| !state.open_producers.contains(id)));
        }
    }
}

/// Checks an append that is not a duplicate against the topic's key index. `generation` identifies that index.
pub(super) fn check(append: &Append, generation: Option<u32>, states: Option<&KeyStates>) -> Result<(), Error> {
    if append.payload.is_some() && generation.is_some() && generation != append.conditions.key_index {
        return Err(KeyError::Building.into());
    }
    states.map_or(Ok(()), |states| states.check(append))
}

#[cfg(test)]
mod tests;
