//! openraft's log, stored with `storage::kv`.
//!
//! If Raft relies on a write, the call returns only after the data is on disk. The blocking calls run on tokio's
//! blocking threads.

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    AnyError, Entry, ErrorSubject, ErrorVerb, LogId, LogState, OptionalSend, RaftLogReader, StorageError,
    StorageIOError, Vote,
};
use tidegate_machines::metadata::codec::{self, CodecError};
use tidegate_model::tasks::PerNode;
use tidegate_storage::kv::{KvStore, LogRecord};
use tokio::runtime::{Builder, Runtime};

use super::contacts::Contacts;
use super::raft::{EntryRecord, LogIdRecord, TypeConfig, VoteRecord};

/// The maximum size of one read for replication, in bytes. openraft asks for up to 300 entries, and each may create a
/// large topic.
const READ_BYTES_MAX: usize = 1 << 20;

/// A storage error. It stops openraft until the node restarts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Storage(#[from] tidegate_storage::Error),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("a metadata storage task did not finish: {0}")]
    Blocking(String),
}

impl Failure {
    pub(super) fn on(self, subject: ErrorSubject<u64>, verb: ErrorVerb) -> StorageError<u64> {
        StorageIOError::new(subject, verb, AnyError::new(&self)).into()
    }
}

/// A separate runtime that is used only for its blocking threads. The main runtime's blocking threads can all be
/// waiting for a slow disk, and a vote must not queue behind them.
static STORE_THREADS: PerNode<Runtime> = PerNode::new(|| {
    Builder::new_current_thread().thread_name("tidegate-raft").build().expect("a runtime without I/O opens nothing")
});

/// Runs a blocking call on a thread that only the metadata store uses.
pub(super) async fn blocking<T, E>(
    kv: &Arc<KvStore>,
    work: impl FnOnce(&KvStore) -> Result<T, E> + Send + 'static,
) -> Result<T, Failure>
where
    T: Send + 'static,
    E: Send + 'static,
    Failure: From<E>,
{
    let kv = Arc::clone(kv);
    match STORE_THREADS.get().spawn_blocking(move || work(&kv)).await {
        Ok(result) => result.map_err(Failure::from),
        Err(error) => Err(Failure::Blocking(error.to_string())),
    }
}

/// The Raft log on disk. Clones share the same store.
#[derive(Clone)]
pub(super) struct LogStore {
    kv: Arc<KvStore>,
    pub(super) contacts: Arc<Contacts>,
}

impl fmt::Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogStore")
    }
}

impl LogStore {
    pub(super) fn new(kv: Arc<KvStore>) -> Self {
        Self { kv, contacts: Arc::default() }
    }

    async fn read(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<Entry<TypeConfig>>, StorageError<u64>> {
        let read = blocking(&self.kv, move |kv| -> Result<_, Failure> {
            let records = kv.read_entries(start..end, bytes_max)?;
            records.iter().map(decode_entry).collect()
        });
        read.await.map_err(|failure| failure.on(ErrorSubject::Logs, ErrorVerb::Read))
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<TypeConfig>>, StorageError<u64>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry<TypeConfig>>, StorageError<u64>> {
        self.read(start, end, READ_BYTES_MAX).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError<u64>> {
        let state = blocking(&self.kv, |kv| -> Result<_, Failure> {
            let last_purged_log_id = decode_log_id(kv.last_purged()?)?;
            let last_log_id = match kv.last_entry()? {
                Some(record) => Some(decode_entry(&record)?.log_id),
                None => last_purged_log_id,
            };
            Ok(LogState { last_purged_log_id, last_log_id })
        });
        state.await.map_err(|failure| failure.on(ErrorSubject::Logs, ErrorVerb::Read))
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), StorageError<u64>> {
        let vote = codec::encode(&VoteRecord::from(*vote));
        let saved = self.contacts.timed(blocking(&self.kv, move |kv| kv.save_vote(&vote))).await;
        saved.map_err(|failure| failure.on(ErrorSubject::Vote, ErrorVerb::Write))
    }

    /// Reads this node's Raft vote from disk. A node that was the leader before it restarted does not resume leading,
    /// and must win a new election. Its store may have been restored from an older copy, and if the node went on
    /// leading in the same term, it could reuse log ids for different entries.
    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, StorageError<u64>> {
        let vote = blocking(&self.kv, |kv| -> Result<_, Failure> {
            let Some(vote) = kv.vote()? else {
                return Ok(None);
            };
            let mut vote = Vote::from(codec::decode::<VoteRecord>("the vote", &vote)?);
            vote.committed &= vote.leader_id.node_id != kv.node_id().get();
            Ok(Some(vote))
        });
        vote.await.map_err(|failure| failure.on(ErrorSubject::Vote, ErrorVerb::Read))
    }

    async fn save_committed(&mut self, committed: Option<LogId<u64>>) -> Result<(), StorageError<u64>> {
        let committed = committed.map(|id| codec::encode(&LogIdRecord::from(id)));
        let saved = blocking(&self.kv, move |kv| kv.save_committed(committed.as_deref())).await;
        saved.map_err(|failure| failure.on(ErrorSubject::Logs, ErrorVerb::Write))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<u64>>, StorageError<u64>> {
        let committed = blocking(&self.kv, |kv| -> Result<_, Failure> { Ok(decode_log_id(kv.committed()?)?) });
        committed.await.map_err(|failure| failure.on(ErrorSubject::Logs, ErrorVerb::Read))
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError<u64>>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<_> = entries.into_iter().map(encode_entry).collect();
        match self.contacts.timed(blocking(&self.kv, move |kv| kv.append_entries(&records))).await {
            Ok(()) => {
                callback.log_io_completed(Ok(()));
                Ok(())
            }
            Err(failure) => {
                callback.log_io_completed(Err(std::io::Error::other(failure.to_string())));
                Err(failure.on(ErrorSubject::Logs, ErrorVerb::Write))
            }
        }
    }

    async fn truncate(&mut self, log_id: LogId<u64>) -> Result<(), StorageError<u64>> {
        let truncated = blocking(&self.kv, move |kv| kv.truncate_entries(log_id.index)).await;
        truncated.map_err(|failure| failure.on(ErrorSubject::Log(log_id), ErrorVerb::Delete))
    }

    async fn purge(&mut self, log_id: LogId<u64>) -> Result<(), StorageError<u64>> {
        let last_purged = codec::encode(&LogIdRecord::from(log_id));
        let purged = blocking(&self.kv, move |kv| kv.purge_entries(log_id.index, &last_purged)).await;
        purged.map_err(|failure| failure.on(ErrorSubject::Log(log_id), ErrorVerb::Delete))
    }
}

pub(super) fn encode_entry(entry: Entry<TypeConfig>) -> LogRecord {
    LogRecord { index: entry.log_id.index, value: codec::encode(&EntryRecord::from(entry)) }
}

pub(super) fn decode_entry(record: &LogRecord) -> Result<Entry<TypeConfig>, Failure> {
    let entry = Entry::from(codec::decode::<EntryRecord>("a log entry", &record.value)?);
    if entry.log_id.index != record.index {
        let reason = format!("it has index {} but is stored at index {}", entry.log_id.index, record.index);
        return Err(CodecError::Malformed { what: "a log entry", reason }.into());
    }
    Ok(entry)
}

fn decode_log_id(stored: Option<Vec<u8>>) -> Result<Option<LogId<u64>>, CodecError> {
    let Some(stored) = stored else {
        return Ok(None);
    };
    Ok(Some(codec::decode::<LogIdRecord>("a log id", &stored)?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_needs_no_thread_of_the_node() {
        let directory = tempfile::tempdir().unwrap();
        let node = tidegate_types::NodeId::new(1);
        let kv = Arc::new(KvStore::open(&directory.path().join("metadata"), node, uuid::Uuid::nil()).unwrap());
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        let busy = runtime.spawn_blocking(move || receiver.recv_timeout(std::time::Duration::from_secs(60)));

        runtime.block_on(blocking(&kv, move |_| Ok::<_, Failure>(sender.send(())))).unwrap().unwrap();
        runtime.block_on(busy).unwrap().unwrap();
    }
}
