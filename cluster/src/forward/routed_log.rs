//! A routed log is a read handle that follows a partition's leader from node to node. All readers of a partition on
//! this node share one routed log, and therefore one long poll of the leader.
//!
//! The handle stays open across leader changes. It is closed if previously readable records are lost.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::log_state::{Generation, LogState, PartitionRef};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::tasks::spawn;
use tidegate_storage::keys::KeyWindow;
use tidegate_types::{NodeId, Offset, Timestamp, TopicPartition};
use tokio::sync::watch;

use super::leaders::{Leaders, Retry, state_in};
use super::messages::{PartitionCall, Search, markers_end};
use crate::limits::Limit;
use crate::partition::{PartitionOffsets, RoleChange};
use crate::stored::keys::{KeyBatches, KeyPosition, KeyRead};
use crate::stored::{Batches as _, ReadRange};

/// While a partition's leader cannot open the partition's log, this node asks the leader again at this interval.
const CLOSED_PAUSE: Duration = Duration::from_secs(1);

/// Whether an error from fetching a partition's offsets means that the leader cannot open the log.
pub(crate) fn is_closed_log(error: &Error) -> bool {
    matches!(error, Error::Storage(_) | Error::OnLeader { .. })
}

/// This node's shared read handles, one per partition that has readers. A handle stays open across leader changes.
#[derive(Debug, Default)]
pub(super) struct RoutedLogs(Mutex<HashMap<PartitionRef, Weak<RoutedLog>>>);

#[derive(Debug)]
pub(crate) struct RoutedLog {
    leaders: Arc<Leaders>,
    of: PartitionRef,
    pub(super) id: TopicPartition,
    /// The leader epoch, and the number of times that a disk repair had shortened the log, when this handle was opened.
    pub(super) generation: Generation,
    current: Mutex<Current>,
    pub(super) offsets: watch::Receiver<PartitionOffsets>,
}

#[derive(Debug)]
struct Current {
    state: Arc<LogState>,
    /// Dropped when the log is closed, which notifies the readers.
    offsets_sender: Option<watch::Sender<PartitionOffsets>>,
}

impl RoutedLogs {
    /// Returns the partition's shared read handle, or creates one if none is open. `state` has the offsets that the
    /// leader has just reported.
    pub(super) fn open(self: &Arc<Self>, leaders: &Arc<Leaders>, of: PartitionRef, state: &LogState) -> Arc<RoutedLog> {
        let mut logs = self.0.lock();
        if let Some(log) = logs.get(&of).and_then(Weak::upgrade).filter(|log| log.update(state)) {
            return log;
        }
        let log = self.begin(leaders, of.clone(), state);
        logs.insert(of, Arc::downgrade(&log));
        log
    }

    /// Creates a read handle that stays open across leader changes, but is not shared with other readers.
    pub(super) fn begin(
        self: &Arc<Self>,
        leaders: &Arc<Leaders>,
        of: PartitionRef,
        state: &LogState,
    ) -> Arc<RoutedLog> {
        let (sender, offsets) = watch::channel(offsets_of(state));
        let id = of.name();
        let generation = state.generation();
        let current = Mutex::new(Current { state: Arc::new(state.clone()), offsets_sender: Some(sender) });
        let log = Arc::new(RoutedLog { leaders: Arc::clone(leaders), of, id, generation, current, offsets });
        spawn(Arc::clone(self).watch(Arc::clone(&log)));
        log
    }

    /// Long-polls the leader to keep a log's offsets current for as long as the log has readers.
    async fn watch(self: Arc<Self>, log: Arc<RoutedLog>) {
        loop {
            let state = log.state();
            let of = log.of.clone();
            let call = PartitionCall::Watch {
                of,
                generation: state.generation(),
                log_start: state.log_start,
                high_watermark: state.high_watermark,
            };
            let is_open = match log.leaders.call(&log.of, call, true).await {
                Ok(state) => log.update(&state),
                Err(Error::LeaderUnavailable) => log.leaders.may_return(&log.of),
                Err(error) if is_closed_log(&error) => {
                    tokio::time::sleep(CLOSED_PAUSE).await;
                    !log.leaders.is_stopping()
                }
                Err(_) => false,
            };
            // Under this lock no reader is added.
            let mut logs = self.0.lock();
            if !is_open || Arc::strong_count(&log) == 1 {
                log.current.lock().offsets_sender = None;
                if logs.get(&log.of).is_some_and(|listed| listed.as_ptr() == Arc::as_ptr(&log)) {
                    logs.remove(&log.of);
                }
                return;
            }
        }
    }
}

impl RoutedLog {
    pub(super) fn state(&self) -> Arc<LogState> {
        Arc::clone(&self.current.lock().state)
    }

    /// Applies the state that the leader has reported. Returns whether the log is still open.
    fn update(&self, described: &LogState) -> bool {
        let Current { state, offsets_sender } = &mut *self.current.lock();
        match state.merge(described).zip(offsets_sender.as_ref()) {
            Some((merged, _)) if merged == **state => {}
            Some((merged, sender)) => {
                *state = Arc::new(merged);
                sender.send_replace(offsets_of(state));
            }
            None => *offsets_sender = None,
        }
        offsets_sender.is_some()
    }

    /// Estimates the number of bytes between offset `next` and the high watermark, using the log's mean record size.
    /// The result is at least 1.
    pub(super) fn bytes_from(&self, next: Offset) -> u64 {
        let state = self.state();
        let estimate = u128::from(state.size_bytes) * u128::from(state.high_watermark.since(next.max(state.log_start)))
            / u128::from(state.log_end.since(state.log_start).max(1));
        u64::try_from(estimate).unwrap_or(state.size_bytes).max(1)
    }

    /// Whether the partition has no leader in the metadata `image`.
    pub(super) fn is_offline_in(&self, image: &MetadataImage) -> bool {
        state_in(image, &self.of).is_ok_and(|state| state.leader.is_none())
    }

    pub(super) fn count_read(&self, records: u64, bytes: u64) {
        self.leaders.own.registry.count_read(self.of.id, records, bytes);
    }

    /// Reads from this node's replica if that has the records, else from a follower in this node's rack, else from the
    /// leader.
    pub(super) fn read<'a>(
        &'a self,
        range: ReadRange,
        memory: &'a Limit,
    ) -> BoxFuture<'a, Result<Option<(Bytes, Offset)>, Error>> {
        Box::pin(async move {
            let ReadRange { from, max_bytes, .. } = range;
            let markers_end = markers_end(range, self.state().high_watermark);
            let mut retry = Retry::new();
            if from < self.state().log_start {
                return Ok(None);
            }
            if let Some(found) =
                self.leaders.own.read_replica(&self.of, self.state().epoch, range, markers_end, memory).await
            {
                return Ok(Some(found));
            }
            let mut permit =
                memory.admit(max_bytes.min(usize::try_from(self.bytes_from(from)).unwrap_or(usize::MAX)))?;
            let mut follower = self.follower_in_rack();
            while self.offsets.has_changed().is_ok() {
                let call = PartitionCall::read(self.of.clone(), self.state().generation(), range, markers_end);
                let nearby = match follower.take() {
                    Some(node) => self
                        .leaders
                        .ask_follower::<Option<Offset>>(node, &call)
                        .await
                        .filter(|(next, _)| next.is_some()),
                    None => None,
                };
                let response = if let Some(response) = nearby {
                    Ok(response)
                } else {
                    self.leaders.call_once(&self.of, call.clone(), &[]).await
                };
                let response = match response {
                    Err(error) if error.is_damage() => self
                        .leaders
                        .read_from_followers(&self.of, &call)
                        .await
                        .map(|(batches, next)| (Some(next), batches))
                        .ok_or(error),
                    response => response,
                };
                match response {
                    Ok((Some(next), batches)) => {
                        permit.grow(batches.len().saturating_sub(permit.amount()))?;
                        return Ok(Some((batches.counted(permit), next)));
                    }
                    Ok((None, _)) if from < self.state().log_start => return Ok(None),
                    // Retry: the watch task will deliver the new log start or the new epoch.
                    Ok((None, _)) | Err(Error::LeaderUnavailable | Error::WriteTimeout) => {}
                    Err(error) => return Err(error),
                }
                if !retry.again(&self.leaders).await {
                    break;
                }
            }
            Err(Error::LeaderUnavailable)
        })
    }

    /// Makes one attempt to read a key: from this node's replica if that has the records, else from the leader.
    pub(super) async fn read_key(&self, read: KeyRead, memory: &Limit) -> Result<Option<KeyBatches>, Error> {
        let state = self.state();
        let is_trimmed = |window| matches!(window, KeyWindow::From(from) if from < self.state().log_start);
        let window = read.window;
        if is_trimmed(window) {
            return Ok(None);
        }
        // A follower trims its log after its leader, so it may still have the key's last record.
        let is_current = |found: &KeyBatches| {
            let KeyPosition { offsets, key_end, .. } = &found.position;
            offsets.start >= state.log_start && (*key_end == Offset::ZERO || *key_end > state.log_start)
        };
        let found = self.leaders.own.read_replica_key(&self.of, state.epoch, &read, memory).await;
        if let Some(found) = found.filter(is_current) {
            return Ok(Some(found));
        }

        let call = PartitionCall::ReadKey { of: self.of.clone(), generation: state.generation(), read };
        match self.leaders.call_once::<Option<KeyPosition>>(&self.of, call, &[]).await {
            Ok((Some(position), batches)) => {
                let permit = memory.admit(batches.len())?;
                Ok(Some(KeyBatches { batches: batches.counted(permit), position }))
            }
            Ok((None, _)) if is_trimmed(window) => Ok(None),
            // The watch task will deliver the new log start or the new epoch.
            Ok((None, _)) | Err(Error::WriteTimeout) => Err(Error::LeaderUnavailable),
            Err(error) => Err(error),
        }
    }

    /// Returns the in-sync follower that serves reads for this node's rack, which avoids traffic between racks. `None`
    /// if the rack has no such replica, or if that replica is the leader or is on this node.
    fn follower_in_rack(&self) -> Option<NodeId> {
        let image = &self.leaders.metadata.borrow().image;
        let rack = image.nodes.get(&self.leaders.own.registry.links().node().node_id)?.rack.as_deref()?;
        let state = state_in(image, &self.of).ok()?;
        image.replica_in(state, rack).filter(|node| Some(*node) != state.leader && !self.leaders.is_me(*node))
    }

    pub(super) fn tail(&self, count: u64, end: Offset) -> BoxFuture<'_, Result<Offset, Error>> {
        Box::pin(async move {
            self.leaders.call(&self.of, PartitionCall::Tail { of: self.of.clone(), count, end }, true).await
        })
    }

    pub(super) fn search(
        &self,
        search: Search,
        end: Offset,
    ) -> BoxFuture<'_, Result<Option<(Offset, Timestamp)>, Error>> {
        Box::pin(async move {
            self.leaders.call(&self.of, PartitionCall::Search { of: self.of.clone(), search, end }, true).await
        })
    }
}

fn offsets_of(state: &LogState) -> PartitionOffsets {
    let LogState { high_watermark, last_stable, records_end, log_end, epoch, repairs, .. } = *state;
    let role = RoleChange::Following { leader: None, epoch };
    PartitionOffsets {
        high_watermark,
        last_stable,
        records_end,
        batches_end: state.batches_end,
        latest_start: state.latest_start,
        log_end,
        synced_end: high_watermark,
        role,
        role_start: state.known_end().unwrap_or(log_end),
        repairs,
        is_matched: false,
        is_confirmed: false,
        is_abandoned: false,
        is_under_min_isr: false,
        followers: None,
    }
}
