//! The JSON types for health reports, and the query parameters of the readiness check.

use serde::Serialize;
use tidegate_cluster::Fault;
use utoipa::{IntoParams, ToSchema};

/// The health of the cluster or of a topic.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"status": "healthy", "faults": [], "fault_count": 0}))]
pub struct Health {
    /// `healthy`, or `degraded` if there is any problem, such as an offline partition or a full disk.
    #[schema(value_type = String)]
    status: &'static str,
    /// Up to 100 current problems, such as offline partitions or full disks, ordered by severity.
    faults: Vec<FaultDetail>,
    /// The total number of current health problems. `faults` lists at most 100 of them.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    fault_count: u64,
}

/// A health problem of a partition or a node, such as a missing leader or a full disk.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "code": "partition-read-only", "topic": "flights", "partition": 0, "since": 1_763_709_600_000_i64,
    "detail": "sync /var/lib/tidegate/flights-0/00000000000000000000.log: Input/output error (os error 5)",
    "advice": "check the disk and the kernel's log"
}))]
pub(crate) struct FaultDetail {
    /// The kind of fault: `node-lease-expired`, `metadata-differs`, `no-controller`, `node-unresponsive`,
    /// `partition-offline`, `no-leader`, `partition-read-only`, `not-enough-replicas`, `replica-diverged`,
    /// `replica-damaged`, `peer-unreachable`, `disk-stalled`, `disk-full`, `replica-stalled`, `limit-exhausted` or
    /// `compaction-failed`. Later versions may add kinds.
    #[schema(value_type = String)]
    code: &'static str,
    /// The node that has the fault. Absent for `no-leader` and `not-enough-replicas`.
    #[schema(nullable = false, value_type = Option<u32>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    node_id: Option<u64>,
    /// The affected topic. Absent if the fault concerns the whole node.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// The affected partition. Absent if the fault concerns the whole node.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    /// The time at which the fault was detected, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    since: i64,
    /// A description of the fault's cause, including the path of any affected file.
    detail: String,
    /// How to repair the fault.
    #[schema(value_type = String)]
    advice: &'static str,
}

impl From<&tidegate_cluster::Health> for Health {
    fn from(health: &tidegate_cluster::Health) -> Self {
        Self {
            status: if health.is_healthy() { "healthy" } else { "degraded" },
            faults: health.faults.iter().map(FaultDetail::from).collect(),
            fault_count: health.fault_count as u64,
        }
    }
}

impl From<&Fault> for FaultDetail {
    fn from(fault: &Fault) -> Self {
        Self {
            code: fault.kind.as_str(),
            node_id: fault.node.map(|node| node.get()),
            topic: fault.partition.as_ref().map(|tp| tp.topic.to_string()),
            partition: fault.partition.as_ref().map(|tp| tp.partition.get()),
            since: fault.since.millis(),
            detail: fault.detail.clone(),
            advice: fault.kind.advice(),
        }
    }
}

/// The query of `/readyz`.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReadinessQuery {
    /// Whether the response lists current problems, such as offline partitions or a full disk. Any value except `false`
    /// enables this, and so does the parameter alone (`/readyz?verbose`).
    #[param(nullable = false)]
    pub(crate) verbose: Option<String>,
    /// Makes the node report ready only if there is a controller and all of the node's replicas are in sync. Any value
    /// except `false` enables this. A rolling restart waits for this before it stops the next node.
    #[param(nullable = false)]
    pub(crate) in_sync: Option<String>,
}

impl ReadinessQuery {
    /// Reads a query string. Other parameters are ignored: a probe with an unknown one must not take the node out of
    /// service.
    pub(crate) fn read(query: &str) -> Self {
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let value = |wanted| pairs.clone().find(|(name, _)| *name == wanted).map(|(_, value)| value.to_owned());
        Self { verbose: value("verbose"), in_sync: value("in_sync") }
    }

    pub(crate) fn demands_in_sync(&self) -> bool {
        self.in_sync.as_ref().is_some_and(|value| value != "false")
    }

    pub(crate) fn is_verbose(&self) -> bool {
        self.verbose.as_ref().is_some_and(|value| value != "false")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `/readyz?verbose` needs no value, and unknown query parameters are ignored.
    #[test]
    fn verbose_needs_no_value() {
        for (query, is_verbose) in
            [("", false), ("verbose", true), ("a=b&verbose=&%ff", true), ("verbose=1", true), ("verbose=false", false)]
        {
            assert_eq!(ReadinessQuery::read(query).is_verbose(), is_verbose, "{query}");
        }
    }
}
