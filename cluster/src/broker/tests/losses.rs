//! Tests that a partition whose only replica has lost its records never restarts at offset 0 by itself.

use futures_util::future::BoxFuture;
use tidegate_model::metadata::command::{Command, CommandResult};
use tidegate_model::metadata::image::{MetadataImage, VersionedImage};
use tidegate_model::metadata::quorum::{QuorumError, QuorumMembership, QuorumMetrics};
use tidegate_storage::io::write_atomically;
use tokio::sync::watch;

use super::*;
use crate::faults::FaultKind;

/// A quorum that stops when the node is about to go online, and never answers a claim of producer ids.
#[derive(Debug)]
struct NeverOnline(Arc<dyn MetadataQuorum>);

impl MetadataQuorum for NeverOnline {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>> {
        match command {
            Command::UnfenceNode { .. } => Box::pin(async { Err(QuorumError::Stopped("planned".to_owned())) }),
            Command::ClaimProducerIds { .. } => Box::pin(std::future::pending()),
            command => self.0.propose(command),
        }
    }

    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>> {
        self.0.barrier()
    }

    fn watch(&self) -> watch::Receiver<VersionedImage> {
        self.0.watch()
    }

    fn image_at_start(&self) -> Arc<MetadataImage> {
        self.0.image_at_start()
    }

    fn membership(&self) -> QuorumMembership {
        self.0.membership()
    }

    fn metrics(&self) -> QuorumMetrics {
        self.0.metrics()
    }
}

const METADATA: &str = "/data/t-0/partition.metadata";
/// A directory with this id is moved away, and an empty log takes its place.
const OTHER_TOPIC: &[u8] = b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n";

async fn stopped_with_records() -> Node {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.produce(&topic, &["a", "b"]).await.unwrap();
    node.broker.stop().await;
    node
}

fn faults(node: &Node) -> Vec<FaultKind> {
    node.broker.health().faults.iter().map(|fault| fault.kind).collect()
}

#[tokio::test]
async fn an_interrupted_start_forgets_no_loss() {
    let node = stopped_with_records().await;
    let disk = node.disk.after_crash(Crash::Kill);
    write_atomically(&disk, Path::new(METADATA), OTHER_TOPIC).unwrap();

    let parts = Node::parts(&node.clock, &disk, &node.metadata);
    let quorum = Arc::new(NeverOnline(Arc::clone(&parts.quorum)));
    let interrupted = Broker::start(BrokerParts { quorum, ..parts }).await;
    assert!(matches!(interrupted, Err(Error::Quorum(_))));

    let node = Node::start_by(node.clock, disk.after_crash(Crash::Kill), node.metadata, |_| {}).await;
    assert_eq!(faults(&node), [FaultKind::NoLeader]);
}

/// The log cannot be opened at the start. The next attempt finds the loss.
#[tokio::test]
async fn a_loss_that_is_found_later_keeps_the_log_closed() {
    let node = stopped_with_records().await;
    let disk = node.disk.after_crash(Crash::Kill);
    write_atomically(&disk, Path::new(METADATA), b"damaged").unwrap();
    let node = Node::start_by(node.clock, disk, node.metadata, |_| {}).await;

    write_atomically(&node.disk, Path::new(METADATA), OTHER_TOPIC).unwrap();
    node.broker.partitions().reopen_failed().await;
    assert_eq!(faults(&node), [FaultKind::PartitionOffline]);
    assert_eq!(faults(&node.crash(Crash::Kill).await), [FaultKind::NoLeader]);
}

#[tokio::test]
async fn a_request_for_a_producer_id_does_not_wait_for_ever_behind_another_one() {
    let node = Node::start(Faulty::new()).await;
    let quorum = Node::parts(&node.clock, &Faulty::new(), &node.metadata).quorum;
    let ids = crate::idempotence::ProducerIds::new(Arc::new(NeverOnline(quorum)));
    let first_result = futures_util::future::select_all([Box::pin(ids.assign()), Box::pin(ids.assign())]);
    let (result, ..) = tokio::time::timeout(LONG, first_result).await.unwrap();
    assert!(matches!(result, Err(Error::NoController)), "{result:?}");
}
