//! Requests for partition reassignments and leader elections.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The input of [`Client::plan_moves`]: which topics to balance across which brokers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MoveGoal {
    /// The topics whose replicas are to be balanced; `None` for all topics that the caller may describe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The brokers that get the replicas; `None` for all that are online and not drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Vec<u64>>,
    /// Partitions with fewer replicas than this are raised to this replication factor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_replication_factor: Option<u16>,
}

/// A partition move that the server proposes. To carry out proposed moves, collect them into a [`MovePlan`].
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ProposedMove {
    pub topic: String,
    pub partition: u32,
    /// The replicas before the move.
    pub from: Vec<u64>,
    /// The replicas after the move, with the preferred leader first.
    pub to: Vec<u64>,
    /// The size of the leader's log; `None` if no leader responds.
    pub size_bytes: Option<u64>,
}

/// A reassignment request: the target replicas of each listed partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MovePlan {
    pub partitions: Vec<PlannedMove>,
    /// The replication throttle for each node that receives replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_second: Option<u64>,
}

impl FromIterator<ProposedMove> for MovePlan {
    fn from_iter<I: IntoIterator<Item = ProposedMove>>(moves: I) -> Self {
        let planned = |ProposedMove { topic, partition, to, .. }| PlannedMove { topic, partition, replicas: to };
        Self { partitions: moves.into_iter().map(planned).collect(), throttle_bytes_per_second: None }
    }
}

/// The target replicas of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedMove {
    pub topic: String,
    pub partition: u32,
    /// The ids of the nodes, the preferred leader first.
    pub replicas: Vec<u64>,
}

/// A running or finished partition reassignment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub reassignment_id: u64,
    /// The state of the reassignment: `running`, `completed` or `cancelled`.
    pub state: String,
    /// The number of partitions in the plan.
    pub partition_count: u32,
    /// The replication throttle for each node that receives replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_second: Option<u64>,
    /// The partitions that are still being moved.
    pub moving: Vec<MovingPartition>,
}

/// A partition that is being moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovingPartition {
    pub topic: String,
    pub partition: u32,
    /// The replicas before the move.
    pub from: Vec<u64>,
    /// The replicas after the move.
    pub to: Vec<u64>,
    /// The target replicas that are not in sync yet.
    pub waiting_for: Vec<u64>,
}

/// The result of an election for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    pub topic: String,
    pub partition: u32,
    /// The outcome of the election: `elected`, `not-needed` or `not-available` (no replica can be elected now). A
    /// preferred election is not needed if the preferred replica already leads. An unclean election is not needed if
    /// the partition has a leader.
    pub result: String,
    /// The partition's leader after the election, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
}

#[derive(Deserialize)]
struct List<T> {
    #[serde(alias = "partitions")]
    items: Vec<T>,
}

impl Client {
    /// Returns the moves that spread topics over nodes and racks. The call changes nothing.
    ///
    /// # Errors
    /// Fails with `validation-failed` or `topic-not-found`. The common request errors also apply.
    pub async fn plan_moves(&self, goal: &MoveGoal) -> Result<Vec<ProposedMove>, Error> {
        let call = Call::new(Method::POST, ["reassignments", "plan"]).json(goal)?;
        Ok(self.send(&call).await?.json::<List<_>>()?.items)
    }

    /// Starts a partition reassignment.
    ///
    /// # Errors
    /// Fails with `validation-failed` or `reassignment-in-progress`. The common request errors also apply.
    pub async fn reassign(&self, plan: &MovePlan) -> Result<Reassignment, Error> {
        self.send(&Call::new(Method::POST, ["reassignments"]).json(plan)?).await?.json()
    }

    /// Returns the running reassignments and the most recently finished ones.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn reassignments(&self) -> Result<Vec<Reassignment>, Error> {
        Ok(self.send(&Call::new(Method::GET, ["reassignments"])).await?.json::<List<_>>()?.items)
    }

    /// Returns one reassignment.
    ///
    /// # Errors
    /// Fails with `reassignment-not-found`. The common request errors also apply.
    pub async fn reassignment(&self, id: u64) -> Result<Reassignment, Error> {
        self.send(&Call::new(Method::GET, ["reassignments", &id.to_string()])).await?.json()
    }

    /// Cancels a reassignment. Partitions that are still being moved return to their original replicas.
    ///
    /// # Errors
    /// Fails with `reassignment-not-found` or `cluster-change-refused`. The common request errors also apply.
    pub async fn cancel_reassignment(&self, id: u64) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["reassignments", &id.to_string()])).await.map(|_| ())
    }

    /// Runs a preferred leader election for one partition or for all. With `is_unclean`, it instead elects leaders for
    /// partitions that have none, even if the new leader may lack acknowledged records.
    ///
    /// # Errors
    /// Fails with `validation-failed`. The common request errors also apply.
    pub async fn elect_leaders(
        &self,
        partition: Option<(&str, u32)>,
        is_unclean: bool,
    ) -> Result<Vec<Election>, Error> {
        let mut body = json!({"kind": if is_unclean { "unclean" } else { "preferred" }});
        if let Some((topic, partition)) = partition {
            body["partitions"] = json!([{"topic": topic, "partition": partition}]);
        }
        Ok(self.send(&Call::new(Method::POST, ["leader-elections"]).json(&body)?).await?.json::<List<_>>()?.items)
    }
}
