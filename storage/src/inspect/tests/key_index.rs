//! Tests of verifying and repairing a partition that has a key index.

use std::collections::BTreeSet;

use tidegate_types::topic_config::KeyIndexMode;

use super::*;
use crate::keys::{KeyIndexConfig, KeyIndexResources};

/// Intact and unfinished runs cause no findings. A damaged run is reported, and a repair removes the index's files.
#[test]
fn a_repair_removes_a_damaged_key_index() {
    let disk = stopped();
    let (mut log, _) = open(&disk).unwrap();
    let config = KeyIndexConfig {
        generation: 1,
        partition: PartitionIndex::new(0),
        partition_count: 1,
        mode: KeyIndexMode::Lookup,
    };
    let index = log.open_key_index(config, &KeyIndexResources::new(1 << 20, 1, || ())).unwrap();
    while index.catch_up().unwrap() {
        index.freeze();
        index.flush(log.log_end()).unwrap();
    }
    log.close().unwrap();

    let disk = disk.after_crash(Crash::KeepAll);
    disk.create(&directory().join(file_name(at(34), "99.keys.tmp"))).unwrap();
    let index_files = || {
        let all = files(&disk, &directory()).into_iter();
        BTreeSet::from_iter(all.filter(|path| path.to_str().unwrap().contains(".keys")))
    };
    assert_eq!(find_all(&disk), (vec![], vec![]));
    assert!(repair(&disk, false).unwrap().iter().all(|plan| plan.actions.is_empty()));

    let run = index_files().pop_first().unwrap();
    disk.flip_bit(&run, 20, 0).unwrap();
    let (damage, notes) = find_all(&disk);
    assert_eq!(damage, []);
    assert_eq!(Vec::from_iter(notes.into_iter().map(|note| (note.kind, note.path))), [(Kind::KeyIndex, run)]);

    let actions = Vec::from_iter(repair(&disk, false).unwrap().into_iter().flat_map(|plan| plan.actions));
    assert_eq!(actions, [RepairAction::RemoveKeyIndex]);
    assert!(index_files().is_empty());
    assert_eq!(find_all(&disk), (vec![], vec![]));
}
