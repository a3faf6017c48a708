//! The clients of a run. Each workload uses its own topics, and checks the guarantees of one feature.
//!
//! A workload works while [`World::is_running`](crate::world::World::is_running), and panics when it sees a violation.
//! It then shows that it can still make progress, verifies the final state, and returns.

mod accounts;
pub mod durable_streams;
mod groups;
mod kafka_records;
mod keys;
mod queues;
mod records;
mod streams;
mod transactions;

use futures_util::future::LocalBoxFuture;

use crate::{random, settings};

#[derive(Clone, Copy)]
pub struct Workload {
    pub name: &'static str,
    pub run: fn() -> LocalBoxFuture<'static, ()>,
}

impl std::fmt::Debug for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

const ALL: &[Workload] = &[
    Workload { name: "records", run: || Box::pin(records::run(records::Cleanup::Trim)) },
    Workload { name: "retention", run: || Box::pin(records::run(records::Cleanup::Retention)) },
    Workload { name: "compaction", run: || Box::pin(records::run(records::Cleanup::Compaction)) },
    Workload { name: "streams", run: || Box::pin(streams::run()) },
    Workload { name: "keys", run: || Box::pin(keys::run_lookup()) },
    Workload { name: "key-history", run: || Box::pin(keys::run_history()) },
    Workload { name: "durable-streams", run: || Box::pin(durable_streams::run()) },
    Workload { name: "kafka-records", run: || Box::pin(kafka_records::run()) },
    Workload { name: "groups", run: || Box::pin(groups::run()) },
    Workload { name: "transactions", run: || Box::pin(transactions::http::run()) },
    Workload { name: "kafka-transactions", run: || Box::pin(transactions::kafka::run()) },
    Workload { name: "queues", run: || Box::pin(queues::run()) },
    Workload { name: "accounts", run: || Box::pin(accounts::run()) },
];

/// Draws the run's workloads, unless `WORKLOADS` names them.
pub fn draw() -> Vec<Workload> {
    let drawn = random::shuffled(ALL).into_iter().take(random::pick(&[1, 2, 3])).copied().collect();
    settings::choices("WORKLOADS", ALL).unwrap_or(drawn)
}
