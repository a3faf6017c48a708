//! `make faults`: runs the fault campaign with the settings from the environment.
//!
//! | variable | meaning |
//! |---|---|
//! | `WORKLOADS`, `EVENTS` | Names with commas between them. The default is all of them. |
//! | `MINUTES`, `ROUNDS` | The run ends after this time, or when each event has happened this many times. |
//! | `SEED` | Chooses the order of the events, and their nodes. |
//! | `HOLD` | The usual duration of a fault in seconds. |
//! | `NODES` | The size of the cluster. |
//! | `ACCOUNTS=1` | The cluster needs credentials. |
//! | `KAFKA=1` | Adds Kafka's clients to the workload `transactions`. |
//! | `KEEP=1` | Keeps the histories, the logs and the data even if the run succeeds. |

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, ensure};
use tidegate_tests::campaigns::histories::{self, Event, Plan, Workload};

use crate::settings::setting;

pub(crate) fn run() -> anyhow::Result<()> {
    let plan = Plan {
        workloads: BTreeSet::from_iter(chosen("WORKLOADS", &Workload::ALL)?),
        events: chosen("EVENTS", &Event::ALL)?,
        rounds: setting("ROUNDS", usize::MAX)?,
        duration: Duration::from_secs(60 * setting("MINUTES", 60_u64)?),
        seed: setting("SEED", u64::try_from(UNIX_EPOCH.elapsed()?.as_micros())?)?,
        hold: Duration::from_secs(setting("HOLD", 15)?),
        nodes: setting("NODES", 3)?,
        has_accounts: setting("ACCOUNTS", 0_u8)? > 0,
        has_kafka: setting("KAFKA", 0_u8)? > 0,
        keeps_files: setting("KEEP", 0_u8)? > 0,
    };
    ensure!(
        !plan.has_kafka || plan.workloads.contains(&Workload::Transactions),
        "KAFKA=1 needs the workload 'transactions'; add it to WORKLOADS"
    );

    println!("SEED={}; a fault that the cluster need not overcome usually lasts {:?}", plan.seed, plan.hold);
    println!("{}", histories::run(&plan)?);
    Ok(())
}

/// The choices that a variable names, or all of them if it is empty. Case and hyphens in a name are ignored.
fn chosen<T: Copy + Debug>(variable: &str, all: &[T]) -> anyhow::Result<Vec<T>> {
    let names = setting(variable, String::new())?;
    let named = |name: &str| {
        let choice = all.iter().find(|choice| format!("{choice:?}").eq_ignore_ascii_case(&name.replace('-', "")));
        choice.copied().with_context(|| format!("{variable}: there is no '{name}', only {all:?}"))
    };
    if names.is_empty() { Ok(all.to_vec()) } else { names.split(',').map(named).collect() }
}
