//! Measures failovers: one of three nodes with default settings fails repeatedly while clients write.

pub mod load;

use std::fmt;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use self::load::{Checked, Load};
use crate::http;
use crate::nodes::{Network, Nodes};

/// How a node fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// `kill -9`, and a new start.
    Kill,
    /// SIGSTOP, and SIGCONT.
    Pause,
    /// No byte reaches the other nodes or comes from them. Clients still reach the node.
    Partition,
}

/// The rounds in which the controller has failed, or those in which another node has.
#[derive(Debug, Default)]
pub struct Rounds {
    /// From the fault until another node is the active controller. Empty if the controller has not failed.
    pub controller: Vec<Duration>,
    /// From the fault until the node is fenced, and other nodes lead its partitions.
    pub leaders: Vec<Duration>,
    /// The new terms of each round, the node's return included. Each election begins one.
    pub terms: Vec<u64>,
    /// The votes that the two other nodes have granted in all rounds.
    pub votes: f64,
}

/// The result of a run.
#[derive(Debug)]
pub struct Account {
    pub fault: Fault,
    pub of_controller: Rounds,
    pub of_follower: Rounds,
    pub checked: Checked,
}

/// Lets the controller fail `rounds` times, and another node as often.
///
/// # Errors
/// The cluster does not recover, has lost something that it has acknowledged, or has had two controllers in one term.
pub fn run(fault: Fault, rounds: usize) -> anyhow::Result<Account> {
    let mut nodes = if fault == Fault::Partition { Nodes::new(3)?.with_links()? } else { Nodes::new(3)? };
    nodes.start_all()?;
    let load = Load::start(&nodes, &[1, 2, 3])?;
    let mut of_controller = Rounds::default();
    let mut of_follower = Rounds::default();
    for step in [1, 2].into_iter().cycle().take(rounds) {
        load.progresses(&nodes)?;
        round(&mut nodes, fault, 0, &mut of_controller)?;
        load.progresses(&nodes)?;
        round(&mut nodes, fault, step, &mut of_follower)?;
    }
    let checked = load.check(&nodes, 1)?;
    nodes.same_metadata()?;
    Ok(Account { fault, of_controller, of_follower, checked })
}

/// Lets the node fail that is `step` places after the controller, and brings it back.
fn round(nodes: &mut Nodes, fault: Fault, step: u8, rounds: &mut Rounds) -> anyhow::Result<()> {
    let at = nodes.at;
    let victim = (nodes.healthy()? - 1 + step) % 3 + 1;
    let others = [victim % 3 + 1, (victim + 1) % 3 + 1];
    let votes = || {
        others
            .iter()
            .map(|node| http::metric(at.client(*node), "tidegate_raft_votes_granted_total"))
            .sum::<Result<f64, _>>()
    };
    let term = |nodes: &Nodes| nodes.until("a term", || at.probe(others[0], "/v1/cluster/quorum")?["term"].as_u64());
    let votes_before = votes()?;
    let term_before = term(nodes)?;
    let begun = Instant::now();
    match fault {
        Fault::Kill => nodes.kill(victim)?,
        Fault::Pause => nodes.signal(victim, Signal::STOP)?,
        Fault::Partition => nodes.cut_off(victim)?,
    }
    if step == 0 {
        let is_controller =
            |node: &u8| at.probe(*node, "/v1/cluster").is_some_and(|cluster| cluster["controller"] == *node);
        nodes.until("another node is the controller", || others.into_iter().find(is_controller))?;
        rounds.controller.push(begun.elapsed());
    }
    let is_replaced = |cluster: &Value| {
        cluster["nodes"][usize::from(victim) - 1]["state"] == "fenced" && cluster["offline_partitions"] == 0
    };
    nodes.shows(others[0], "/v1/cluster", is_replaced)?;
    rounds.leaders.push(begun.elapsed());
    match fault {
        Fault::Kill => nodes.start(victim)?,
        Fault::Pause => nodes.signal(victim, Signal::CONT)?,
        Fault::Partition => nodes.network(|network| *network = Network::default())?,
    }
    // The node may still show what it knew before the fault.
    nodes.shows(others[0], "/v1/cluster", |cluster| cluster["nodes"][usize::from(victim) - 1]["state"] == "online")?;
    nodes.healthy()?;
    rounds.terms.push(term(nodes)? - term_before);
    rounds.votes += votes()? - votes_before;
    Ok(())
}

/// The median, the 99th percentile and the maximum, in ms.
pub(crate) fn percentiles(times: &[Duration]) -> String {
    let mut times = times.to_vec();
    times.sort_unstable();
    let at = |percent: usize| {
        times.get((times.len() * percent).div_ceil(100).saturating_sub(1)).map_or(0, Duration::as_millis)
    };
    if times.is_empty() { "-".to_owned() } else { format!("{} / {} / {}", at(50), at(99), at(100)) }
}

impl Account {
    /// The head of a table whose rows are accounts.
    pub const HEAD: &str = "| fault | node | rounds | new controller, ms (p50 / p99 / max) | new leaders, ms | elections (most in a round) | votes |\n|---|---|---|---|---|---|---|";
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (node, rounds) in [("controller", &self.of_controller), ("follower", &self.of_follower)] {
            let controller = percentiles(&rounds.controller);
            let leaders = percentiles(&rounds.leaders);
            let votes = rounds.votes;
            let elections = rounds.terms.iter().sum::<u64>();
            let most = rounds.terms.iter().max().unwrap_or(&0);
            writeln!(
                f,
                "| {:?} | {node} | {} | {controller} | {leaders} | {elections} ({most}) | {votes} |",
                self.fault,
                rounds.terms.len()
            )?;
        }
        Ok(())
    }
}
