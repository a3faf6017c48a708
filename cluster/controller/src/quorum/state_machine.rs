//! openraft's state machine, stored with `storage::kv`. It applies committed entries, stores the changed records, and
//! publishes the image before the proposers get their results.

use std::collections::BTreeSet;
use std::fmt;
use std::io::Cursor;
use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use openraft::{
    Entry, EntryPayload, ErrorSubject, ErrorVerb, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError, StoredMembership,
};
use tidegate_machines::metadata::codec;
use tidegate_machines::metadata::election::{Effect, ElectionKind};
use tidegate_machines::metadata::state::{MetadataState, RecordSum};
use tidegate_model::metadata::command::CommandResult;
use tidegate_model::metadata::image::{MetadataImage, VersionedImage};
use tidegate_storage::kv::{KvStore, MetadataBatch, MetadataKey, StoredSnapshot};
use tokio::sync::watch;

use super::log_store::{Failure, blocking};
use super::raft::{AppliedRecord, Member, SnapshotRecord, StoredRaftState, TypeConfig};

pub(super) struct StateMachine {
    kv: Arc<KvStore>,
    state: MetadataState,
    sum: RecordSum,
    progress: StoredRaftState,
    published: watch::Sender<VersionedImage>,
}

impl fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateMachine").field("progress", &self.progress).finish_non_exhaustive()
    }
}

impl StateMachine {
    /// Reads the stored state.
    pub(super) async fn load(kv: Arc<KvStore>) -> Result<Self, Failure> {
        let (state, sum, progress) = blocking(&kv, |kv| -> Result<_, Failure> {
            let progress = match kv.applied()? {
                Some(applied) => codec::decode::<AppliedRecord>("the applied position", &applied)?.into(),
                None => StoredRaftState::default(),
            };
            let state = MetadataState::from_records(&kv.metadata()?)?;
            let sum = RecordSum::of(&state);
            Ok((state, sum, progress))
        })
        .await?;
        let (published, _) = watch::channel(published(&state, &sum, &progress));
        Ok(Self { kv, state, sum, progress, published })
    }

    /// Subscribes to the metadata image, which is republished after entries are applied.
    pub(super) fn watch(&self) -> watch::Receiver<VersionedImage> {
        self.published.subscribe()
    }

    fn publish(&self) {
        self.published.send_replace(published(&self.state, &self.sum, &self.progress));
    }

    fn apply_one(&mut self, entry: Entry<TypeConfig>, changed: &mut BTreeSet<MetadataKey>) -> CommandResult {
        let index = entry.log_id.index;
        self.progress.last_applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => CommandResult::Done { version: index },
            EntryPayload::Normal(command) => {
                let applied = self.state.apply(index, &command);
                changed.extend(applied.changed);
                // Each effect is counted once in the cluster: by the node that has written the entry.
                if entry.log_id.leader_id.node_id == self.kv.node_id().get() {
                    applied.effects.iter().for_each(report);
                }
                applied.outcome
            }
            EntryPayload::Membership(membership) => {
                self.progress.membership = StoredMembership::new(Some(entry.log_id), membership);
                CommandResult::Done { version: index }
            }
        }
    }
}

fn report(effect: &Effect) {
    match effect {
        Effect::Elected { partition, leader, kind } => {
            metrics::counter!("tidegate_leader_elections_total", "kind" => kind.as_str()).increment(1);
            if *kind == ElectionKind::Unclean {
                tracing::warn!(%partition, %leader, "unclean election: acknowledged records that the new leader lacks are lost");
            }
        }
        Effect::Fenced => metrics::counter!("tidegate_nodes_fenced_total").increment(1),
        Effect::InSyncShrunk(replicas) => metrics::counter!("tidegate_isr_shrinks_total").increment(*replicas as u64),
        Effect::InSyncExpanded(replicas) => metrics::counter!("tidegate_isr_expands_total").increment(*replicas as u64),
    }
}

fn published(state: &MetadataState, sum: &RecordSum, progress: &StoredRaftState) -> VersionedImage {
    let version = progress.last_applied.map_or(0, |id| id.index);
    VersionedImage { version, image: Arc::clone(state.image()), record_sum: sum.get() }
}

/// Adds the position in the Raft log to the changes that lead up to it.
fn with_progress(changes: MetadataBatch, progress: &StoredRaftState) -> MetadataBatch {
    MetadataBatch { applied: codec::encode(&AppliedRecord::from(progress)), ..changes }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, Member>), StorageError<u64>> {
        Ok((self.progress.last_applied, self.progress.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<CommandResult>, StorageError<u64>>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut changed = BTreeSet::new();
        let outcomes = entries.into_iter().map(|entry| self.apply_one(entry, &mut changed)).collect();
        let batch = with_progress(self.sum.update(&self.state, changed), &self.progress);
        let written = blocking(&self.kv, move |kv| kv.write_metadata(batch)).await;
        written.map_err(|failure| failure.on(ErrorSubject::StateMachine, ErrorVerb::Write))?;
        // A proposer that gets its result must find the change in the image.
        self.publish();
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            kv: Arc::clone(&self.kv),
            image: Arc::clone(self.state.image()),
            progress: self.progress.clone(),
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError<u64>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, Member>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError<u64>> {
        let failed = |failure: Failure| failure.on(ErrorSubject::Snapshot(Some(meta.signature())), ErrorVerb::Write);
        let data = snapshot.into_inner();
        let state = MetadataState::from_snapshot(&data).map_err(|error| failed(error.into()))?;
        let progress = StoredRaftState { last_applied: meta.last_log_id, membership: meta.last_membership.clone() };
        let mut sum = RecordSum::default();
        let batch = with_progress(sum.update(&state, state.keys()), &progress);
        let stored = stored_snapshot(meta, data);
        blocking(&self.kv, move |kv| kv.replace_metadata(batch, &stored)).await.map_err(failed)?;
        self.state = state;
        self.sum = sum;
        self.progress = progress;
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError<u64>> {
        let read = blocking(&self.kv, |kv| -> Result<_, Failure> {
            let Some(stored) = kv.snapshot()? else {
                return Ok(None);
            };
            let record: SnapshotRecord = codec::decode("a snapshot's header", &stored.header)?;
            Ok(Some(Snapshot { meta: record.into(), snapshot: Box::new(Cursor::new(stored.data)) }))
        });
        read.await.map_err(|failure| failure.on(ErrorSubject::Snapshot(None), ErrorVerb::Read))
    }
}

/// Makes a snapshot of the state at one moment. Later changes of the state do not change it.
pub(super) struct SnapshotBuilder {
    kv: Arc<KvStore>,
    image: Arc<MetadataImage>,
    progress: StoredRaftState,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError<u64>> {
        let meta = SnapshotMeta {
            last_log_id: self.progress.last_applied,
            last_membership: self.progress.membership.clone(),
            snapshot_id: snapshot_id(self.progress.last_applied),
        };
        let image = Arc::clone(&self.image);
        let to_store = meta.clone();
        let built = blocking(&self.kv, move |kv| -> Result<_, Failure> {
            let stored = stored_snapshot(&to_store, MetadataState::snapshot_of(&image));
            kv.save_snapshot(&stored)?;
            Ok(stored.data)
        });
        let data = built
            .await
            .map_err(|failure| failure.on(ErrorSubject::Snapshot(Some(meta.signature())), ErrorVerb::Write))?;
        Ok(Snapshot { meta, snapshot: Box::new(Cursor::new(data)) })
    }
}

/// The id of a snapshot is its position in the log, because the same position always has the same state.
fn snapshot_id(last: Option<LogId<u64>>) -> String {
    last.map_or_else(|| "empty".to_owned(), |id| format!("{}-{}-{}", id.leader_id.term, id.leader_id.node_id, id.index))
}

fn stored_snapshot(meta: &SnapshotMeta<u64, Member>, data: Vec<u8>) -> StoredSnapshot {
    let end_index = meta.last_log_id.map_or(0, |id| id.index.saturating_add(1));
    StoredSnapshot { end_index, header: codec::encode(&SnapshotRecord::from(meta)), data }
}

#[cfg(test)]
mod tests {
    use openraft::testing::{StoreBuilder, Suite};
    use tidegate_types::NodeId;
    use uuid::Uuid;

    use super::super::log_store::LogStore;
    use super::*;

    struct InTemporaryDirectories;

    impl StoreBuilder<TypeConfig, LogStore, StateMachine, tempfile::TempDir> for InTemporaryDirectories {
        async fn build(&self) -> Result<(tempfile::TempDir, LogStore, StateMachine), StorageError<u64>> {
            let directory = tempfile::tempdir().unwrap();
            let kv = Arc::new(
                KvStore::open(&directory.path().join("metadata"), NodeId::new(0), Uuid::from_u128(7)).unwrap(),
            );
            let state_machine = StateMachine::load(Arc::clone(&kv)).await.unwrap();
            Ok((directory, LogStore::new(kv), state_machine))
        }
    }

    /// The storage passes openraft's own test suite.
    #[test]
    fn openrafts_suite_passes() {
        Suite::test_all(InTemporaryDirectories).unwrap();
    }

    /// An installed snapshot replaces the whole state, is published at once, and survives a restart.
    #[tokio::test]
    async fn an_installed_snapshot_is_the_state() {
        let (_giver_directory, _, mut giver) = InTemporaryDirectories.build().await.unwrap();
        let (_directory, _, mut taker) = InTemporaryDirectories.build().await.unwrap();
        let register = |node_id: u64, index: u64| Entry::<TypeConfig> {
            log_id: LogId::new(openraft::CommittedLeaderId::new(1, 1), index),
            payload: EntryPayload::Normal(tidegate_model::metadata::command::Command::RegisterNode {
                node_id: NodeId::new(node_id),
                client_address: "h:1".to_owned(),
                peer_address: None,
                rack: None,
                directory_id: Uuid::from_u128(1),
                process: tidegate_model::metadata::image::NodeProcess::new(Uuid::nil()),
            }),
        };
        giver.apply([register(1, 1), register(2, 2)]).await.unwrap();
        taker.apply([register(3, 1)]).await.unwrap();
        let watch = taker.watch();
        let snapshot = giver.get_snapshot_builder().await.build_snapshot().await.unwrap();
        taker.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
        assert_eq!(*watch.borrow(), *giver.watch().borrow());
        let restarted = StateMachine::load(Arc::clone(&taker.kv)).await.unwrap();
        assert_eq!(*restarted.watch().borrow(), *giver.watch().borrow());
    }
}
