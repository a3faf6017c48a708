//! The fault campaign: runs several workloads against one cluster of real processes while injecting one fault after
//! another, and then checks the responses that the clients received.
//!
//! | module | subject |
//! |---|---|
//! | `plan`, `events` | the settings of a run; the faults |
//! | `stages` | what a workload does at each stage of the campaign |
//! | `records` | plain writers and readers |
//! | `transactions` | transactions and every kind of reader |
//! | `queues` | the workers of queues |

mod events;
mod plan;
mod queues;
mod records;
mod stages;
mod transactions;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread;

use anyhow::{Context as _, anyhow, ensure};
use serde_json::json;

pub use self::events::Event;
use self::events::Scene;
pub use self::plan::{Plan, Workload};
use self::stages::{Fault, Stages};
use crate::nodes::Nodes;

struct Campaign {
    scene: Scene,
    workloads: BTreeMap<Workload, Box<dyn Stages>>,
    happened: BTreeMap<Event, usize>,
    errors: Vec<anyhow::Error>,
}

/// Returns the report of the run.
///
/// # Errors
/// The cluster or a client does not recover, a client has done no work, or a history has anomalies. The error includes
/// the report, and names the folder with the histories.
pub fn run(plan: &Plan) -> anyhow::Result<String> {
    let mut campaign = Campaign::start(plan)?;
    let suffered = campaign.suffer(plan);
    campaign.errors.extend(suffered.err());
    campaign.finish();

    let mut report = campaign.report(plan);
    if plan.keeps_files || !campaign.errors.is_empty() {
        let folder = campaign.keep()?;
        report += &format!("\n\nSEED={}. The histories, the logs and the data are in {}", plan.seed, folder.display());
    }

    let errors = String::from_iter(campaign.errors.iter().map(|error| format!("{error:#}\n")));
    ensure!(errors.is_empty(), "{errors}\n{report}");
    Ok(report)
}

impl Campaign {
    fn start(plan: &Plan) -> anyhow::Result<Self> {
        let mut nodes = Nodes::new(plan.nodes)?;
        let mut starters = Vec::new();
        for workload in &plan.workloads {
            let prepare = match workload {
                Workload::Records => records::prepare,
                Workload::Transactions => transactions::prepare,
                Workload::Queues => queues::prepare,
            };
            starters.push((*workload, prepare(&mut nodes, plan)?));
        }

        let mut scene = plan.start(nodes)?;
        let mut workloads = BTreeMap::new();
        for (workload, start) in starters {
            workloads.insert(workload, start(&mut scene)?);
        }
        Ok(Self { scene, workloads, happened: BTreeMap::new(), errors: Vec::new() })
    }

    fn suffer(&mut self, plan: &Plan) -> anyhow::Result<()> {
        self.scene.same_tables()?;
        self.scene.progress()?;

        for event in plan.schedule(&self.scene) {
            let victim = self.scene.any_node();
            let controller = self.scene.nodes.healthy()?;
            self.scene.must(controller, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
            for stages in self.workloads.values_mut() {
                stages.before_fault(&self.scene, Fault { event, victim, controller })?;
            }

            self.scene.begin(event, victim)?;
            self.scene.avoid(victim);
            self.workloads.values_mut().for_each(|stages| stages.during_fault());
            self.scene.outlast(event, victim)?;
            *self.happened.entry(event).or_default() += 1;

            self.scene.avoid(0);
            self.scene.note("the cluster is healthy");
            self.concurrently(|stages, scene| stages.recover(scene));
            if !self.errors.is_empty() {
                break;
            }
            self.scene.note("all clients have caught up");
        }
        Ok(())
    }

    /// Also runs after a failure, because an anomaly in a history often explains the failure.
    fn finish(&mut self) {
        self.scene.stall = None;
        self.concurrently(|stages, scene| stages.drain(scene));
        self.scene.note("all clients have ended");

        for (workload, stages) in &mut self.workloads {
            let checked = stages.check(&mut self.scene);
            self.errors.extend(checked.with_context(|| format!("{workload:?}")).err());
        }

        let nodes = &self.scene.nodes;
        let panicked = nodes.ids().into_iter().filter(|node| nodes.log(*node).contains("panicked"));
        self.errors.extend(panicked.map(|node| anyhow!("node {node} has had a panic")));
    }

    /// Runs a stage of all workloads at once, so that waiting for one workload does not extend another's deadlines.
    fn concurrently(&mut self, stage: fn(&mut dyn Stages, &Scene) -> anyhow::Result<()>) {
        let scene = &self.scene;
        thread::scope(|scope| {
            let threads = Vec::from_iter(self.workloads.iter_mut().map(|(workload, stages)| {
                scope.spawn(move || stage(stages.as_mut(), scene).with_context(|| format!("{workload:?}")))
            }));
            for thread in threads {
                let result = thread.join().unwrap_or_else(|_| Err(anyhow!("a workload has had a panic")));
                self.errors.extend(result.err());
            }
        });
    }

    fn report(&self, plan: &Plan) -> String {
        let mut parts = Vec::new();
        for (workload, stages) in &self.workloads {
            parts.push(format!("## {workload:?}\n\n{}", stages.report()));
        }
        parts.push(format!("events: {:?}", self.happened));

        let skipped = plan.skipped(&self.scene);
        if !skipped.is_empty() {
            parts.push(format!("SKIPPED, because this machine cannot do them: {skipped:?}"));
        }
        parts.join("\n\n")
    }

    fn keep(&self) -> anyhow::Result<PathBuf> {
        let folder = self.scene.keep()?;
        for (workload, stages) in &self.workloads {
            let own = folder.join(format!("{workload:?}").to_lowercase());
            std::fs::create_dir(&own)?;
            stages.save(&own)?;
        }
        Ok(folder)
    }
}
