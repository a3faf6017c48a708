//! Runs a whole cluster in a deterministic simulation. `docs/SIMULATION.md` describes the design and the settings.
//!
//! With `SEED`, this process plays that seed. Otherwise it starts one process for each of many seeds.

mod checks;
mod client;
mod disk;
mod faults;
mod network;
mod node;
mod operator;
mod os;
mod plan;
mod random;
mod runner;
mod scenarios;
mod settings;
mod trace;
mod workloads;
mod world;

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use tidegate_storage::io::Crash;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::plan::Plan;
use crate::world::{World, world};

const CPU_SECONDS_MAX: u64 = 600;

fn main() -> ExitCode {
    os::exit_on_closed_pipe();
    let Some(seed) = settings::number("SEED") else { return runner::run() };
    let level = settings::text("LOG").as_deref().unwrap_or("info").parse();
    let level = level.unwrap_or_else(|_| settings::reject("LOG must be off, error, warn, info or debug"));

    os::pin_to_cpu(settings::number("SIM_WORKER").unwrap_or(std::process::id().into()) as usize);
    os::limit_cpu_time(CPU_SECONDS_MAX);
    random::seed(seed);
    os::start();
    trace::start(seed, level);

    World::create(Plan::draw());
    tracing::debug!("{:?}", world().plan);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let tasks = LocalSet::new();
    tasks.block_on(&runtime, play(seed));
    trace::finish(seed, 0)
}

async fn play(seed: u64) {
    for machine in &world().machines {
        spawn_local(machine.supervise());
    }
    spawn_local(checks::watch_metadata());
    checks::until_healthy().await;
    finishes("the setup", client::create_topic(checks::PROBE_TOPIC, world().plan.nodes as u32, &[])).await;

    if let Some(scenario) = scenarios::chosen(seed) {
        info!("playing the scenario {scenario:?}");
        world().healed.cancel();
        finishes(scenario.name, (scenario.run)()).await;
    } else {
        run_workloads().await;
    }

    checks::until_healthy().await;
    checks::eventually(checks::is_idle).await;
    checks::eventually(checks::replicas_are_equal).await;
}

async fn run_workloads() {
    println!("faults={}", world().plan.faults.len());
    let workloads = workloads::draw();
    info!("{} nodes, with the workloads {workloads:?}", world().plan.nodes);
    let clients = Vec::from_iter(workloads.iter().map(|workload| spawn_local((workload.run)())));
    let operator = spawn_local(async {
        sleep(Duration::from_secs(4)).await;
        operator::run().await;
    });
    spawn_local(operator::repair());
    faults::run().await;

    info!("the faults have ended");
    world().healed.cancel();
    finishes("the operator", operator).await;
    checks::until_healthy().await;

    // The workloads must also be able to finish while a minority of the nodes is dead.
    let dead = (world().plan.nodes > 1 && random::one_in(5)).then(|| world().machine(world().random_node()));
    if let Some(machine) = dead {
        info!("node {} stays down until the workloads have finished", machine.id);
        machine.crash(Crash::Kill, Duration::MAX);
    }

    // Requests that the network has delayed arrive within this time.
    sleep(Duration::from_secs(2)).await;
    world().finishing.cancel();
    for (workload, client) in workloads.iter().zip(clients) {
        finishes(workload.name, client).await;
    }

    if let Some(machine) = dead {
        machine.state.lock().down_until = os::now();
    }
}

async fn finishes(name: &str, task: impl Future) {
    let mut task = pin!(task);
    let mut limit = checks::RECOVERY_MAX;
    while timeout(limit, &mut task).await.is_err() {
        limit = std::mem::take(&mut *world().idle_time.lock());
        assert!(
            !limit.is_zero(),
            "{name} has not finished; health: {:?}; errors: {:?}",
            checks::is_healthy(),
            world().last_errors.lock()
        );
    }
}
