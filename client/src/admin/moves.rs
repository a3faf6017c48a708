//! Calls that move the replicas and the leaders of partitions.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// What [`Client::plan_moves`] is to achieve.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MoveGoal {
    /// The topics to spread; `None` for all that the caller may describe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The brokers that get the replicas; `None` for all that are online and not drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Vec<u64>>,
    /// Partitions with fewer replicas get this number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_replication_factor: Option<u16>,
}

/// A move that a node proposes. Collect such moves into a [`MovePlan`] to begin them.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ProposedMove {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The replicas before the move.
    pub from: Vec<u64>,
    /// The replicas after it, the preferred leader first.
    pub to: Vec<u64>,
    /// The size of the leader's log; `None` if no leader answers.
    pub size_bytes: Option<u64>,
}

/// The replicas that partitions are to have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MovePlan {
    /// The partitions.
    pub partitions: Vec<PlannedMove>,
    /// The limit for copying, for each node that gets replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_second: Option<u64>,
}

impl FromIterator<ProposedMove> for MovePlan {
    fn from_iter<I: IntoIterator<Item = ProposedMove>>(moves: I) -> Self {
        let planned = |ProposedMove { topic, partition, to, .. }| PlannedMove { topic, partition, replicas: to };
        Self { partitions: moves.into_iter().map(planned).collect(), throttle_bytes_per_second: None }
    }
}

/// The replicas that a partition is to have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedMove {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The ids of the nodes, the preferred leader first.
    pub replicas: Vec<u64>,
}

/// A plan that is being carried out, or has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    /// Its id.
    pub reassignment_id: u64,
    /// `running`, `completed` or `cancelled`.
    pub state: String,
    /// The number of partitions in the plan.
    pub partition_count: u32,
    /// The limit for copying to each node, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle_bytes_per_second: Option<u64>,
    /// The partitions that are still being moved.
    pub moving: Vec<MovingPartition>,
}

/// A partition that is being moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovingPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The replicas before the move.
    pub from: Vec<u64>,
    /// The replicas after it.
    pub to: Vec<u64>,
    /// Those of them that are not in sync yet.
    pub waiting_for: Vec<u64>,
}

/// The result of an election for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// `elected`, `not-needed` or `not-available`.
    pub result: String,
    /// The leader afterwards, if there is one.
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
    /// A problem `validation-failed` or `topic-not-found`; else as any call.
    pub async fn plan_moves(&self, goal: &MoveGoal) -> Result<Vec<ProposedMove>, Error> {
        let call = Call::new(Method::POST, ["reassignments", "plan"]).json(goal)?;
        Ok(self.send(&call).await?.json::<List<_>>()?.items)
    }

    /// Begins to move partitions.
    ///
    /// # Errors
    /// A problem `validation-failed` or `reassignment-in-progress`; else as any call.
    pub async fn reassign(&self, plan: &MovePlan) -> Result<Reassignment, Error> {
        self.send(&Call::new(Method::POST, ["reassignments"]).json(plan)?).await?.json()
    }

    /// Returns the reassignments in progress, and the last ones that have ended.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn reassignments(&self) -> Result<Vec<Reassignment>, Error> {
        Ok(self.send(&Call::new(Method::GET, ["reassignments"])).await?.json::<List<_>>()?.items)
    }

    /// Returns one reassignment.
    ///
    /// # Errors
    /// A problem `reassignment-not-found`; else as any call.
    pub async fn reassignment(&self, id: u64) -> Result<Reassignment, Error> {
        self.send(&Call::new(Method::GET, ["reassignments", &id.to_string()])).await?.json()
    }

    /// Gives the partitions that are still being moved their former replicas back.
    ///
    /// # Errors
    /// A problem `reassignment-not-found` or `cluster-change-refused`; else as any call.
    pub async fn cancel_reassignment(&self, id: u64) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["reassignments", &id.to_string()])).await.map(|_| ())
    }

    /// Makes the first replicas the leaders of one partition, or of all. An unclean election instead gives partitions
    /// without a leader one that may lack acknowledged records.
    ///
    /// # Errors
    /// A problem `validation-failed`; else as any call.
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
