//! `log repair --metadata`: restores lost metadata from the partitions' directories.

use std::path::Path;
use std::sync::Arc;

use serde_json::json;
use tidegate_cli::{Failure, Invocation};
use tidegate_controller::rebuild::{configs_of, rebuild};
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_storage::inspect::{FoundTopic, LostMetadata};
use tidegate_storage::io::RealIo;
use tidegate_storage::kv::KvStore;
use tidegate_transfer::terminal::output::table;
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;
use uuid::Uuid;

use super::findings::failure;
use crate::commands::serve::keep_files_private;

/// The warning about what cannot be recovered when the metadata is rebuilt from the partition directories.
const LOST: &str = "Topic configs and bound producer names are lost. Every topic gets cleanup.policy=delete, retention.ms=-1\n\
                    and retention.bytes=-1, so that nothing is deleted: set the configs again with `tidegate topic config set` (for compacted topics, set cleanup.policy=compact first).\n\
                    Earlier idempotency keys are no longer recognised.";

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn local(error: tidegate_storage::Error) -> Failure {
    Failure::Local(error.to_string())
}

/// Lists the topics found in the partition directories and, with `--yes`, rebuilds the metadata from them.
pub(super) fn run(path: &Path, yes: bool, invocation: &Invocation) -> Result<(), Failure> {
    keep_files_private();
    let lost = LostMetadata::inspect(Arc::new(RealIo), path).map_err(failure)?;
    let topics = lost.topics().to_vec();
    if !yes {
        show(&topics, false, invocation)?;
        return Err(Failure::Unconfirmed("nothing was changed; confirm with --yes".to_owned()));
    }
    let kv = KvStore::open(&lost.begin().map_err(local)?, lost.identity().node_id, Uuid::new_v4()).map_err(local)?;
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|error| Failure::Local(format!("cannot get random bytes: {error}")))?;
    invocation.block_on(async {
        let made = Box::pin(rebuild(&lost, kv, ClusterSecret::new(secret), SystemClock::new().wall())).await;
        made.map_err(|error| Failure::Local(format!("{error}\n  nothing was changed")))
    })?;
    lost.finish().map_err(local)?;
    show(&topics, true, invocation)
}

fn show(topics: &[FoundTopic], is_done: bool, invocation: &Invocation) -> Result<(), Failure> {
    let entry = |topic: &FoundTopic| {
        json!({
            "name": topic.name, "topic_id": topic.id, "partitions": topic.partitions, "missing_partitions": topic.missing,
            "was_compacted": topic.was_compacted, "config": configs_of(topic), "applied": is_done,
        })
    };
    let entries: Vec<_> = topics.iter().map(entry).collect();
    invocation.output.list(
        &entries,
        |entry| entry["name"].as_str().unwrap_or_default().to_owned(),
        |_| {
            let would = if is_done { "was" } else { "would be" };
            let row = |topic: &FoundTopic| {
                vec![topic.name.to_string(), topic.partitions.to_string(), topic.id.to_string(), note(topic)]
            };
            let table = table(&["TOPIC", "PARTITIONS", "ID", "NOTE"], topics.iter().map(row));
            format!("the metadata {would} rebuilt from the partitions:\n{table}\n{LOST}\n")
        },
    )
}

fn note(topic: &FoundTopic) -> String {
    let missing = match topic.missing.as_slice() {
        [] => None,
        [one] => Some(format!("partition {one} has no directory: it will be empty")),
        [first, ..] => Some(format!(
            "{} partitions have no directory, the first is {first}: they will be empty",
            topic.missing.len()
        )),
    };
    let kind = if topic.history.is_some() {
        Some("it keeps its key.index, and gets key.idle.ms=-1 instead of the configs below")
    } else {
        topic.was_compacted.then_some("it was compacted")
    };
    missing.into_iter().chain(kind.map(str::to_owned)).collect::<Vec<_>>().join("; ")
}
