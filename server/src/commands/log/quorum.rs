//! `log repair --quorum`: makes a stopped node the only voter of its cluster.

use std::path::Path;

use serde_json::json;
use tidegate_cli::{Failure, Invocation};
use tidegate_controller::quorum::sole_voter::Plan;
use tidegate_model::metadata::quorum::QuorumError;
use tidegate_storage::inspect::open_metadata;
use tidegate_storage::io::RealIo;
use tidegate_types::TopicPartition;
use uuid::Uuid;

use super::findings::failure;
use crate::commands::serve::keep_files_private;

/// The maximum number of partitions that the command's output names in one list.
const NAMES_MAX: usize = 20;

const NEXT_STEPS: &str = "Do this on one node only: the one with the highest metadata version. Then:\n  \
    1. Empty the data directories of the other nodes. Otherwise a majority of them could form a second cluster.\n  \
    2. Start all nodes, and run `tidegate cluster replace NODE` for each of the others.";

/// Shows which data may be lost by making this node the only voter and, with `--yes`, makes that change.
pub(super) fn run(path: &Path, yes: bool, invocation: &Invocation) -> Result<(), Failure> {
    keep_files_private();
    let (mut kv, _lock) = open_metadata(&RealIo, path).map_err(failure)?;
    let plan = Plan::read(&kv).map_err(refusal)?;
    if yes {
        plan.carry_out(&mut kv, Uuid::new_v4()).map_err(refusal)?;
    }

    let result = json!({
        "node_id": plan.node_id, "other_nodes": plan.others, "metadata_version": plan.metadata_version, "partitions_in_sync": plan.in_sync,
        "partitions_behind": plan.behind, "partitions_absent": plan.absent, "applied": yes,
    });
    invocation.output.named(&plan.node_id.to_string(), &result, |_| text(&plan, yes))?;
    if yes { Ok(()) } else { Err(Failure::Unconfirmed("nothing was changed; confirm with --yes".to_owned())) }
}

fn refusal(error: QuorumError) -> Failure {
    Failure::Local(if let QuorumError::Start(reason) = error { reason } else { error.to_string() })
}

fn text(plan: &Plan, is_done: bool) -> String {
    let others: Vec<_> = plan.others.iter().map(ToString::to_string).collect();
    let lines = [
        format!(
            "node {} {} the only voter; treated as lost: node {}",
            plan.node_id,
            if is_done { "is" } else { "would be" },
            others.join(", ")
        ),
        "What may be missing:".to_owned(),
        format!(
            "  changes to topics, configs and accounts after metadata version {}; keys revoked since then work again",
            plan.metadata_version
        ),
        format!("  records written since this node last ran, in the partitions that were in sync: {}", plan.in_sync),
        format!("  earlier records too, in the partitions that were not in sync: {}", names(&plan.behind)),
        format!("  all records, in the partitions without a replica here: {}", names(&plan.absent)),
        NEXT_STEPS.to_owned(),
    ];
    lines.join("\n") + "\n"
}

fn names(partitions: &[TopicPartition]) -> String {
    let named: Vec<_> = partitions.iter().take(NAMES_MAX).map(ToString::to_string).collect();
    match partitions.len() {
        0 => "none".to_owned(),
        count if count > NAMES_MAX => format!("{} and {} more", named.join(", "), count - NAMES_MAX),
        _ => named.join(", "),
    }
}
