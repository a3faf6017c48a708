//! Implements the coordinator state machine trait for consumer groups.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::{BatchHeader, Offset, Outcome, ProducerEpoch, Record};
use tokio::time::Instant;

use super::all_groups::{CallBatch, GroupCoordinator};
use super::calls::{GroupCall, GroupReply};
use super::log_record::{self, GroupRecord, LogEntry};
use crate::coordinator::wire::WireError;
use crate::coordinator::{BatchKind, CallResponse, InternalTopic, Producers, StateMachine};
use crate::json_messages;

/// The topic with the state of all groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

json_messages!(GroupCall, GroupReply);

impl StateMachine for GroupCoordinator {
    /// `__consumer_offsets`, set up as in Kafka.
    const TOPIC: InternalTopic = InternalTopic {
        name: OFFSETS_TOPIC,
        partitions: 50,
        config: &[("cleanup.policy", "compact"), ("segment.bytes", "104857600")],
    };
    const QUEUE: &'static str = "requests waiting for the coordinator of the group";

    type Call = GroupCall;
    type Reply = GroupReply;
    type Effect = std::convert::Infallible;
    type Record = LogEntry;

    fn encode(entry: &LogEntry) -> (Vec<u8>, Option<Vec<u8>>) {
        match entry {
            LogEntry::Plain(group, record) => log_record::encode(group, record),
            LogEntry::Pending { number, group, record, .. } => log_record::encode_in_step(group, record, *number),
            LogEntry::Marker { .. } => (Vec::new(), None),
        }
    }

    fn large_bytes(entry: &LogEntry) -> usize {
        match entry {
            LogEntry::Plain(_, GroupRecord::Barrier(Some(generation))) => generation.bytes(),
            LogEntry::Plain(_, GroupRecord::Subscription { value: Some(subscription), .. }) => subscription.bytes(),
            LogEntry::Plain(_, GroupRecord::Offset { value: Some(offset), .. })
            | LogEntry::Pending { record: GroupRecord::Offset { value: Some(offset), .. }, .. } => {
                offset.metadata.len()
            }
            _ => 0,
        }
    }

    fn batch_kind(entry: &LogEntry) -> BatchKind {
        match *entry {
            LogEntry::Plain(..) => BatchKind::Plain,
            LogEntry::Pending { producer_sequence, .. } => BatchKind::Transactional(producer_sequence),
            LogEntry::Marker { marker, timestamp } => BatchKind::Marker { marker, timestamp },
        }
    }

    fn note_written(&mut self, entries: &[LogEntry], first: Offset) {
        let mut offset = first;
        for entry in entries {
            if let LogEntry::Pending { producer_sequence, .. } = *entry {
                self.producers.note_offset(producer_sequence.into(), offset);
            }
            offset = offset.next();
        }
    }

    fn note_producers(&mut self, producers: Vec<ProducerEpoch>) {
        self.producers = Producers::with_epochs(producers);
    }

    fn replay(&mut self, batch: &BatchHeader, record: &Record<'_>) -> Result<(), WireError> {
        let Some(key) = record.key else { return Ok(()) };
        if batch.is_control() {
            // The key has a version and a type, each of two bytes.
            match key {
                [_, _, 0, 0, ..] => self.replay_marker(batch.producer_id, Outcome::Abort),
                [_, _, 0, 1, ..] => self.replay_marker(batch.producer_id, Outcome::Commit),
                _ => {}
            }
            return Ok(());
        }

        let Some((group, entry)) = log_record::decode(key, record.value)? else { return Ok(()) };
        if batch.is_transactional() {
            let producer = ProducerEpoch { id: batch.producer_id, epoch: batch.producer_epoch };
            let number = record.value.map_or(Ok(0), log_record::decode_step)?;
            self.producers.note_records(producer, number, Some(&group), 1, record.timestamp);
            self.producers.note_offset(producer, batch.first_offset());
            self.groups.entry(group).or_default().apply_pending(producer.id, &entry);
        } else {
            self.apply(group, &entry, record.timestamp);
        }
        Ok(())
    }

    fn begin(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        Self::begin(self, image, batch);
    }

    fn refresh(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        Self::refresh(self, image, batch);
    }

    fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    fn answer(&mut self, call: GroupCall, batch: &mut CallBatch) -> Result<CallResponse<GroupReply>, Error> {
        if let GroupCall::News { group, member, call, wait } = &call
            && let Some(change) = self.news(group.clone(), member.clone(), *call)
        {
            return Ok(CallResponse::After { change, at_most: *wait, reply: GroupReply::Done });
        }
        self.decide(batch, call).map(CallResponse::Now)
    }

    /// Sends the replies to waiting `JoinGroup` and `SyncGroup` requests. Always returns an empty list, because a group
    /// coordinator starts no background work.
    fn take_effects(&mut self) -> Vec<Self::Effect> {
        self.waiting.send();
        Vec::new()
    }

    fn is_repeatable(call: &GroupCall) -> bool {
        use GroupCall::{Commit, Delete, DeleteOffsets, Leave};
        !matches!(call, Leave { .. } | Commit { .. } | Delete { .. } | DeleteOffsets { .. })
    }

    fn expire(&mut self, batch: &mut CallBatch) {
        Self::expire(self, batch);
    }

    fn next_check(&self) -> Option<Instant> {
        Self::next_check(self)
    }
}
