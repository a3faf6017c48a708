use tidegate_types::time::SystemClock;
use tidegate_types::{Clock as _, PartitionIndex, TopicName};

use super::*;
use crate::io::{Crash, FaultPlan, Faulty, RealIo, write_atomically};

fn tp(topic: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex::new(0) }
}

/// Two processes cannot use the same data directory; the second one gets an error.
#[test]
fn a_second_node_on_the_same_directory_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Store::open(Arc::new(RealIo), directory.path(), NodeId::new(1), Uuid::new_v4());
    let first = open().unwrap();
    let error = open().unwrap_err().to_string();
    assert!(error.contains("another process has it open"), "{error}");
    let id = first.identity().directory_id;
    drop(first);
    assert_eq!(open().unwrap().identity().directory_id, id, "an identity is drawn once");
}

/// A directory of another node, version or cluster is rejected and not changed.
#[test]
fn a_foreign_directory_is_refused() {
    let io: Arc<dyn Io> = Arc::new(Faulty::new());
    let root = Path::new("/data");
    let open = |node| Store::open(Arc::clone(&io), root, NodeId::new(node), Uuid::nil());
    let cluster = ClusterId::new(Uuid::from_u128(7));
    open(1).unwrap().join_cluster(cluster).unwrap();
    assert!(open(2).unwrap_err().to_string().contains("node 1, not to node 2"));
    let store = open(1).unwrap();
    assert_eq!(store.identity().cluster_id, Some(cluster));
    assert!(store.join_cluster(ClusterId::new(Uuid::nil())).is_err());
    drop(store);
    for (bad, why) in [
        ("tidegate.format=99\n", "version is 99"),
        ("garbage", "no format version"),
        ("tidegate.format=1\n", "development build"),
        ("tidegate.format=2\n", "development build"),
        ("tidegate.format=3\n", "an id is missing"),
    ] {
        write_atomically(io.as_ref(), &root.join("meta.properties"), bad.as_bytes()).unwrap();
        let error = open(1).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

/// A topic that is deleted and created again with the same name starts empty. The directory has the id of its topic.
#[test]
fn a_topic_created_again_starts_empty() {
    let io: Arc<dyn Io> = Arc::new(Faulty::new());
    let store = Store::open(Arc::clone(&io), Path::new("/data"), NodeId::new(1), Uuid::nil()).unwrap();
    let long = "x".repeat(249);
    for name in ["orders", long.as_str()] {
        let first = TopicId::new(Uuid::from_u128(1));
        let second = TopicId::new(Uuid::from_u128(2));
        store.open_log(&tp(name), first, &TopicConfig::default(), Moment::default()).unwrap();
        let metadata = Path::new("/data").join(tp(name).to_string()).join("partition.metadata");
        assert_eq!(
            read_small(io.as_ref(), &metadata).unwrap().unwrap(),
            b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n"
        );
        store.open_log(&tp(name), second, &TopicConfig::default(), Moment::default()).unwrap();
        assert_eq!(store.partition_directories().unwrap(), [tp(name).to_string()]);
        store.remove_log(&tp(name)).unwrap();
        store.remove_log(&tp(name)).unwrap();
        assert!(store.partition_directories().unwrap().is_empty());
    }
}

/// A process is killed while it creates a log, and the power fails while the next one completes it.
#[test]
fn two_crashes_during_a_creation_leave_a_log_that_opens() {
    let open = |disk: &Faulty, cut_after: Option<u64>| {
        let store = Store::open(Arc::new(disk.clone()), Path::new("/data"), NodeId::new(1), Uuid::nil()).unwrap();
        disk.set_plan(FaultPlan { cut_at: cut_after.map(|steps| disk.steps() + steps), ..FaultPlan::default() });
        let now = SystemClock::new().moment();
        store.open_log(&tp("t"), TopicId::new(Uuid::nil()), &TopicConfig::default(), now).map(drop)
    };

    for killed_after in 0.. {
        let first = Faulty::new();
        if open(&first, Some(killed_after)).is_ok() {
            break;
        }
        for cut_after in 0.. {
            let second = first.after_crash(Crash::Kill);
            if open(&second, Some(cut_after)).is_ok() {
                break;
            }
            for seed in 0..32 {
                let opened = open(&second.after_crash(Crash::Random(seed)), None);
                assert!(opened.is_ok(), "after {killed_after} and {cut_after} steps, seed {seed}: {opened:?}");
            }
        }
    }
}
