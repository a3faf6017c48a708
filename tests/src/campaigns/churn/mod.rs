//! Members join and leave a consumer group while records arrive, first without faults and then over a faulty network
//! while the node is killed repeatedly. Checks that no partition ever has two owners, no record is skipped, and no
//! committed offset is lost.
//!
//! ```text
//!   producer ──> proxy ──> node, killed and started again
//!   members  ──>   │         │
//!      └── every response ──> history: owners, processed records, committed offsets, waiting times
//! ```
//!
//! | module | subject |
//! |---|---|
//! | `member` | the clients, and how they end |
//! | `history` | what the clients observed, and the consistency check |

mod history;
mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::history::{Commit, History};
use self::member::{Member, Phase, Shared, positions};
use super::chaos::{Deaths, KillSchedule, Scene};
use crate::http::Request;
use crate::ledger::Contradiction;
use crate::proxy::{Counts, Faults, Random};

const TOPIC: &str = "churn";
const GROUP: &str = "churn";
/// The time between two records of a partition.
const RECORD_EVERY: Duration = Duration::from_millis(25);
/// The time between two looks at the group.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// How long a client waits for a response. Polls wait for 300 ms at most.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The size of a run.
#[derive(Debug, Clone, Copy)]
pub struct ChurnConfig {
    pub members: usize,
    pub partitions: u32,
    /// How long members come and go without faults.
    pub calm: Duration,
    /// How long they do with faults and kills.
    pub stormy: Duration,
    pub faults: Faults,
    pub kill_every: Duration,
    /// Members can process records for this time, and be silent for this time.
    pub session_timeout: Duration,
    /// The length of every 20th pause of a member. The other pauses are a little longer than the session timeout.
    pub long_pause: Duration,
    /// The longest time until all members that stay have all partitions and no lag.
    pub patience: Duration,
    /// The seed of all random decisions.
    pub seed: u64,
}

/// The result of a run.
#[derive(Debug)]
pub struct ChurnAccount {
    config: ChurnConfig,
    /// How many memberships have begun.
    pub memberships: usize,
    pub records: u64,
    /// Responses to members by status; 0 are failed requests.
    pub answers: BTreeMap<u16, u64>,
    /// The longest time that a member waited for records of a partition that it kept, without faults and kills.
    pub longest_gap: Duration,
    /// The time until the group was stable without lag.
    pub settled_after: Duration,
    pub network: Counts,
    pub deaths: Deaths,
    pub outcome: Result<(), Contradiction>,
}

impl fmt::Display for ChurnAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ChurnConfig { members, partitions, seed, .. } = self.config;
        write!(f, "group members={members} partitions={partitions} seed={seed} | {} | ", self.network)?;
        write!(f, "kills={} stops={} | memberships={} ", self.deaths.kills, self.deaths.stops, self.memberships)?;
        write!(f, "records={} answers={:?} longest_gap={:?} ", self.records, self.answers, self.longest_gap)?;
        write!(f, "settled_after={:?} | ", self.settled_after)?;
        match &self.outcome {
            Ok(()) => write!(f, "ONE OWNER, NOTHING SKIPPED"),
            Err(contradiction) => write!(f, "CONTRADICTION: {contradiction}"),
        }
    }
}

/// Runs a group on a new node, and checks what its members have seen.
///
/// # Errors
/// The run has no result: the node does not start, or a response is malformed.
pub async fn run(config: ChurnConfig) -> anyhow::Result<ChurnAccount> {
    let mut scene = Scene::start(config.seed).await?;
    let topic = json!({"name": TOPIC, "partitions": config.partitions});
    let response = Request::json("/v1/topics", topic.to_string()).send(scene.node()?.address())?;
    ensure!(response.status == 201, "{}", response.text());

    let (phase, phases) = watch::channel(Phase::Churn);
    let shared = Shared {
        http: crate::http::library().timeout(TIMEOUT).build()?,
        url: scene.proxy().url(),
        session_timeout: config.session_timeout,
        long_pause: config.long_pause,
        begun: Instant::now(),
        phase: phases,
        history: Arc::new(Mutex::new(History::default())),
        answers: Arc::default(),
    };
    let mut members = JoinSet::new();
    for number in 0..config.members {
        let random = Random::stream(config.seed, number as u64);
        members.spawn(Member { shared: shared.clone(), number, random, is_steady: number % 4 == 0 }.live());
    }
    let producer = tokio::spawn(produce(shared.clone(), config.partitions));
    let observer = tokio::spawn(observe(shared.clone()));

    sleep(config.calm).await;
    let calm_until = shared.elapsed();
    scene.proxy().set_faults(config.faults);
    scene.kill_during(tokio::spawn(sleep(config.stormy)), KillSchedule::Every(config.kill_every)).await?;
    scene.proxy().set_faults(Faults::default());
    phase.send_replace(Phase::Settle);
    producer.await??;
    let settling = Instant::now();
    let settled = timeout(config.patience, settle(&shared, config)).await;
    let settled_after = settling.elapsed();
    phase.send_replace(Phase::End);
    while let Some(member) = members.join_next().await {
        member??;
    }
    observer.await??;

    let group = shared.call(Method::GET, &format!("/v1/groups/{GROUP}"), None).await.body;
    let ends: BTreeMap<u32, u64> = positions(&group["partitions"], "latest_offset")?.into_iter().collect();
    let history = std::mem::take(&mut *shared.history.lock());
    let answers = std::mem::take(&mut *shared.answers.lock());
    let outcome = match settled {
        Err(_) => Err(Contradiction(format!("the group does not settle: {group}"))),
        Ok(ended) => {
            ended?;
            history
                .check_owners(config.session_timeout)
                .and_then(|()| history.check_commits())
                .and_then(|()| history.check_delivery(&ends))
        }
    };
    let network = scene.proxy().counts();
    let deaths = scene.deaths();
    scene.finish().await?;
    Ok(ChurnAccount {
        config,
        memberships: history.memberships.len(),
        records: ends.values().sum(),
        answers,
        longest_gap: history.longest_gap(calm_until),
        settled_after,
        network,
        deaths,
        outcome,
    })
}

/// Writes a record to each partition at a steady rate.
async fn produce(shared: Shared, partitions: u32) -> anyhow::Result<()> {
    let mut phase = shared.phase.clone();
    for number in 0_u64.. {
        let records: Vec<Value> =
            (0..partitions).map(|partition| json!({"partition": partition, "value": number})).collect();
        let reply =
            shared.call(Method::POST, &format!("/v1/topics/{TOPIC}/records"), Some(&json!({"records": records}))).await;
        ensure!(reply.status.is_success(), "the records were answered with {}: {}", reply.status, reply.body);
        if timeout(RECORD_EVERY, phase.wait_for(|phase| *phase != Phase::Churn)).await.is_ok() {
            break;
        }
    }
    Ok(())
}

/// Looks at the committed offsets all the time.
async fn observe(shared: Shared) -> anyhow::Result<()> {
    let mut phase = shared.phase.clone();
    while timeout(POLL_EVERY, phase.wait_for(|phase| *phase == Phase::End)).await.is_err() {
        let reply = shared.call(Method::GET, &format!("/v1/groups/{GROUP}"), None).await;
        if !reply.status.is_success() {
            // No member has joined yet.
            continue;
        }
        let partitions = reply.body["partitions"].as_array().context("no partitions")?;
        // Partitions without a committed offset have none in the description.
        let committed = partitions.iter().filter(|at| at["next_offset"].is_u64()).cloned().collect();
        let offsets = positions(&Value::Array(committed), "next_offset")?.into_iter().collect();
        shared.note(|history| {
            history.commits.push(Commit::Described { sent: reply.sent, received: reply.received, offsets })
        });
    }
    Ok(())
}

/// Waits until all members have balanced assignments, and have read everything.
async fn settle(shared: &Shared, config: ChurnConfig) -> anyhow::Result<()> {
    loop {
        let group = shared.call(Method::GET, &format!("/v1/groups/{GROUP}"), None).await.body;
        let members = group["members"].as_array().context("no members")?;
        let per_member: BTreeSet<usize> =
            members.iter().filter_map(|member| Some(member["assignment"].as_array()?.len())).collect();
        let is_even = per_member.last().zip(per_member.first()).is_some_and(|(most, least)| most - least <= 1);
        let owned: usize = members.iter().filter_map(|member| Some(member["assignment"].as_array()?.len())).sum();
        let is_whole = members.len() == config.members && owned == config.partitions as usize;
        if is_even && is_whole && group["state"] == "stable" && group["lag_records"] == 0 {
            return Ok(());
        }
        sleep(POLL_EVERY).await;
    }
}
