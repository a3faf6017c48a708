//! Calls that move the replicas and the leaders of partitions.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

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
