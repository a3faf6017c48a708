//! Tests of the list of faults.

use std::time::Duration;

use tidegate_model::metadata::image::{PartitionList, Topic};
use tidegate_types::time::ManualClock;
use tidegate_types::{TopicConfig, TopicName};
use uuid::Uuid;

use super::*;

fn topic(name: &str, id: u128) -> Arc<Topic> {
    Arc::new(Topic {
        id: TopicId::new(Uuid::from_u128(id)),
        name: TopicName::new(name).unwrap(),
        partitions: PartitionList::default(),
        replication_factor: 1,
        overrides: BTreeMap::new(),
        config: TopicConfig::default(),
        created_at: Timestamp::from_millis(0),
        growth: crate::Growth::default(),
        history: Arc::default(),
        owner: None,
    })
}

/// The worst fault comes first, with the time when it was found. Faults beyond the limit are counted. A deleted topic
/// has no faults.
#[test]
fn the_worst_comes_first_and_the_rest_is_counted() {
    let clock = Arc::new(ManualClock::at(Timestamp::from_millis(5)));
    let faults = Faults::new(Arc::clone(&clock) as Arc<dyn Clock>);
    let a = topic("a", 1);
    let gone = topic("gone", 2);
    let image =
        MetadataImage { topics: BTreeMap::from([(a.name.clone(), Arc::clone(&a))]), ..MetadataImage::default() };
    let reporter = |topic: &Topic, n| {
        faults.reporter(topic.id, TopicPartition { topic: topic.name.clone(), partition: PartitionIndex::new(n) })
    };
    for n in 0..150 {
        reporter(&a, n).raise(FaultKind::PartitionReadOnly, "sync failed".to_owned());
    }
    reporter(&gone, 0).raise(FaultKind::PartitionOffline, "gone".to_owned());
    clock.advance(Duration::from_millis(1));
    faults.set(FaultKind::DiskFull, Some("full".to_owned()));
    reporter(&a, 149).raise(FaultKind::PartitionOffline, "no such file".to_owned());
    reporter(&a, 0).raise(FaultKind::PartitionReadOnly, "sync failed again".to_owned());
    let current = || Health::of(faults.list(&image, NodeId::new(1)), 0);
    let health = current();
    assert_eq!((health.fault_count, health.faults.len(), health.is_healthy()), (152, FAULTS_SHOWN, false));
    let summary = |fault: &Fault| (fault.kind.as_str(), fault.since.millis(), fault.detail.clone());
    assert_eq!(summary(&health.faults[0]), ("partition-offline", 6, "no such file".to_owned()));
    assert_eq!(summary(&health.faults[1]), ("partition-read-only", 5, "sync failed again".to_owned()));
    assert_eq!(faults.availability(a.id, PartitionIndex::new(149)), Availability::Offline);
    faults.forget(a.id);
    assert_eq!(current().faults[0].kind, FaultKind::DiskFull);
    faults.set(FaultKind::DiskFull, None);
    assert!(current().is_healthy());
}
