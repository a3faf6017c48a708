//! Wakes the readers of a key when that key gets a record, and leaves all other readers asleep.
//!
//! For each log with such readers, one task on the node reads every new batch once and looks up its keys. The task
//! passes on no records: a reader only learns in which range of offsets its key occurs, and then reads the key index.
//! A wake-up without a record is therefore harmless, and the task wakes all readers whenever it cannot read the log.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::log_state::Generation;
use tidegate_model::tasks::spawn;
use tidegate_types::{BatchError, Codec, Key, Offset, StoredBatches};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::context::FetchContext;
use crate::forward::Log;
use crate::limits::Limit;
use crate::partition::PartitionOffsets;
use crate::stored::{ReadRange, compute_on};

const READ_BYTES: usize = 256 << 10;
/// If more than this is unread, the task skips it and wakes all readers, because the index is then faster.
const LAG_BYTES_MAX: u64 = 64 << 20;
/// At this interval, the task ends if it has no readers. Otherwise it wakes them if the log has grown, so that their
/// clients get a recent cursor, which retention will not soon overtake.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// A log's address and generation.
type LogId = (usize, Option<Generation>);

/// The tasks of this node that watch logs for keys.
#[derive(Debug, Default)]
pub(crate) struct KeyWatches(Arc<Mutex<HashMap<LogId, Arc<Mutex<Watched>>>>>);

/// The readers of one log.
#[derive(Debug, Default)]
struct Watched {
    /// The log has been searched up to this offset.
    end: Offset,
    /// The offset after the last transaction marker, or after the last range that was skipped.
    markers_end: Offset,
    readers: HashMap<Key, BTreeMap<u64, Reader>>,
    next_id: u64,
}

#[derive(Debug)]
struct Reader {
    /// From this offset to [`Watched::end`], the key occurs only in `unread`.
    known_from: Offset,
    /// From the first record that the reader may not have read to the end of the key's last record.
    unread: Range<Offset>,
    /// Where the key's last read stopped at an open transaction, and the high watermark of that read.
    blocked: Option<Range<Offset>>,
    /// Dropped when the log is closed.
    changes: Option<watch::Sender<PartitionOffsets>>,
}

impl Reader {
    fn note(&mut self, offsets: &Range<Offset>) {
        let start = if self.unread.is_empty() { offsets.start } else { self.unread.start };
        self.unread = start..offsets.end.max(self.unread.end);
        self.wake();
    }

    fn wake(&self) {
        self.changes.iter().for_each(|changes| changes.send_modify(|_| ()));
    }

    /// Returns the first offset from `next` on at which the key may occur.
    fn skip(&mut self, next: Offset, searched_end: Offset) -> Offset {
        if next < self.known_from {
            return next;
        }
        self.known_from = next;
        self.unread.start = self.unread.start.max(next);
        if self.unread.is_empty() { next.max(searched_end) } else { self.unread.start }
    }
}

impl Watched {
    fn all_readers(&mut self) -> impl Iterator<Item = &mut Reader> {
        self.readers.values_mut().flat_map(BTreeMap::values_mut)
    }

    /// Advances to `end` as if every key and a transaction marker occurred on the way.
    fn skip_to(&mut self, end: Offset) {
        let skipped = self.end..end;
        self.all_readers().for_each(|reader| reader.note(&skipped));
        self.end = end;
        self.markers_end = end;
    }
}

/// Wakes the readers of the keys in `batches`, which are the log's next batches and end at `end`.
fn search(watched: &Mutex<Watched>, batches: Bytes, end: Offset) -> Result<(), BatchError> {
    for batch in StoredBatches::new(batches) {
        let batch = batch?;
        let records = batch.records()?;
        let watched = &mut *watched.lock();
        let start = watched.end;

        // A key can have many readers and many records, so its readers are visited once for each batch.
        let mut found = HashMap::<&[u8], Range<Offset>>::new();
        for record in records.iter().filter(|_| !batch.header.is_control()) {
            let record = record?;
            if let Some(key) = record.key.filter(|key| record.offset >= start && watched.readers.contains_key(*key)) {
                found.entry(key).or_insert(record.offset..record.offset).end = record.offset.next();
            }
        }
        for (key, offsets) in found {
            watched.readers.get_mut(key).into_iter().flatten().for_each(|(_, reader)| reader.note(&offsets));
        }

        watched.end = batch.header.last_offset().next().min(end).max(start);
        if batch.header.is_control() {
            watched.markers_end = watched.end;
        }
    }
    watched.lock().end = end;
    Ok(())
}

impl KeyWatches {
    /// Registers a reader of `key`. Register before reading, so that no record is missed in between. `cores` limits the
    /// threads that decompress batches.
    pub(crate) fn watch(&self, log: &Log, key: &Key, context: &Arc<FetchContext>, cores: &Limit) -> KeyWatch {
        let id = (log.address(), log.generation());
        let offsets = log.offsets();
        let mut all = self.0.lock();
        let shared = all.entry(id).or_insert_with(|| {
            let watched = Arc::new(Mutex::new(Watched { end: offsets.high_watermark, ..Watched::default() }));
            let task = Task {
                all: Self(Arc::clone(&self.0)),
                id,
                watched: Arc::clone(&watched),
                log: log.clone(),
                context: Arc::clone(context),
                cores: cores.clone(),
            };
            spawn(task.run());
            watched
        });

        let mut watched = shared.lock();
        let (sender, changes) = watch::channel(offsets);
        let known_from = watched.end.max(offsets.high_watermark);
        let reader = Reader { known_from, unread: known_from..known_from, blocked: None, changes: Some(sender) };
        let id = watched.next_id;
        watched.next_id += 1;
        watched.readers.entry(key.clone()).or_default().insert(id, reader);
        KeyWatch { watched: Arc::clone(shared), key: key.clone(), id, changes }
    }
}

struct Task {
    all: KeyWatches,
    id: LogId,
    watched: Arc<Mutex<Watched>>,
    log: Log,
    context: Arc<FetchContext>,
    cores: Limit,
}

impl Task {
    async fn run(self) {
        let mut offsets = self.log.watch();
        let mut idle = interval_at(Instant::now() + IDLE_INTERVAL, IDLE_INTERVAL);
        idle.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut role = offsets.borrow().role;
        let mut reported_end = self.watched.lock().end;
        while self.log.generation() == self.id.1 {
            let now = *offsets.borrow_and_update();
            if std::mem::replace(&mut role, now.role) != now.role {
                // A reader stops reading a partition while it has no leader.
                self.watched.lock().all_readers().for_each(|reader| reader.wake());
            }
            self.search_to(now.high_watermark).await;

            tokio::select! {
                biased;
                _ = idle.tick() => {
                    let mut all = self.all.0.lock();
                    let mut watched = self.watched.lock();
                    if watched.readers.is_empty() {
                        all.remove(&self.id);
                        return;
                    }
                    if std::mem::replace(&mut reported_end, watched.end) != watched.end {
                        watched.all_readers().for_each(|reader| reader.wake());
                    }
                }
                changed = offsets.changed() => if changed.is_err() { break },
            }
        }

        self.all.0.lock().remove(&self.id);
        self.watched.lock().all_readers().for_each(|reader| reader.changes = None);
    }

    async fn search_to(&self, end: Offset) {
        loop {
            let (start, markers_end, has_readers) = {
                let watched = self.watched.lock();
                (watched.end, watched.markers_end, !watched.readers.is_empty())
            };
            if start >= end {
                return;
            }

            let is_searched = has_readers && self.log.bytes_from(start) <= LAG_BYTES_MAX;
            if !is_searched || self.search_from(start, end).await.is_err() {
                return self.watched.lock().skip_to(end);
            }
            {
                let mut watched = self.watched.lock();
                if watched.markers_end > markers_end {
                    watched.all_readers().filter(|reader| reader.blocked.is_some()).for_each(|reader| reader.wake());
                }
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn search_from(&self, start: Offset, end: Offset) -> Result<(), Error> {
        let range = ReadRange::uncommitted(start, end, READ_BYTES);
        let found = self.log.read::<Bytes>(range, &self.context.leaders, &self.context.memory).await?;
        let found = found.filter(|found| found.next > start).ok_or(Error::LeaderUnavailable)?;

        let is_compressed =
            StoredBatches::new(found.batches.clone()).flatten().any(|it| it.header.codec() != Codec::None);
        let watched = Arc::clone(&self.watched);
        let search = move || search(&watched, found.batches, found.next.min(end));
        Ok(if is_compressed { Box::pin(compute_on(&self.cores, search)).await? } else { search() }?)
    }
}

/// One reader's registration for a key. Dropping it ends the registration.
#[derive(Debug)]
pub(crate) struct KeyWatch {
    watched: Arc<Mutex<Watched>>,
    key: Key,
    id: u64,
    changes: watch::Receiver<PartitionOffsets>,
}

impl KeyWatch {
    pub(crate) fn key(&self) -> &Key {
        &self.key
    }

    /// Is notified when the key may have more to read, and closed with the log. Its value is not kept current.
    pub(crate) fn changes(&self) -> watch::Receiver<PartitionOffsets> {
        self.changes.clone()
    }

    /// Calls `with` with the reader, the end of the search and the end of the transaction markers.
    fn with_reader<T>(&self, with: impl FnOnce(&mut Reader, Offset, Offset) -> T) -> T {
        let Watched { readers, end, markers_end, .. } = &mut *self.watched.lock();
        let reader = readers.get_mut(&self.key).and_then(|readers| readers.get_mut(&self.id));
        with(reader.expect("a reader is registered until it is dropped"), *end, *markers_end)
    }

    /// The offset up to which the reader has something to read.
    pub(crate) fn end(&self) -> Offset {
        self.with_reader(|reader, _, markers_end| {
            reader.blocked.take_if(|blocked| markers_end > blocked.end);
            reader.blocked.as_ref().map_or(reader.unread.end, |blocked| blocked.start)
        })
    }

    /// Returns the first offset from `next` on at which the key may have a record.
    pub(crate) fn skip(&self, next: Offset) -> Offset {
        self.with_reader(|reader, searched_end, _| reader.skip(next, searched_end))
    }

    /// Records how far a read at `high_watermark` could read the key. If an open transaction has stopped it, the
    /// reader is woken by the next transaction marker.
    pub(crate) fn note_readable(&self, readable_end: Offset, high_watermark: Offset) {
        self.with_reader(|reader, _, markers_end| {
            reader.blocked = Some(readable_end..high_watermark).filter(|blocked| !blocked.is_empty());
            if reader.blocked.is_some() && markers_end > high_watermark {
                reader.wake();
            }
        });
    }
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        let mut watched = self.watched.lock();
        if watched
            .readers
            .get_mut(&self.key)
            .is_some_and(|readers| readers.remove(&self.id).is_some() && readers.is_empty())
        {
            watched.readers.remove(&self.key);
        }
    }
}
