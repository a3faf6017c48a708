//! Checks a node over HTTP: its readiness, clock, version, cluster and Kafka listeners.

use std::time::Duration;

use tidegate_cli::{Server, is_foreign, problems_of};
use tidegate_client::{Client, ClusterDescription, Error, NodeDescription, Problem};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

use super::check::{Check, Status};

/// The largest clock skew that is ignored, because the HTTP `Date` header has a resolution of only one second.
const SKEW_FINE_MS: i64 = 1_500;
/// A clock skew above this breaks retention and the check for timestamps in the future.
const SKEW_BAD_MS: i64 = 30_000;

/// Runs the checks that send requests to the node. If the node does not respond, the remaining checks are skipped.
pub(super) async fn checks(client: &Client, server: &Server) -> Vec<Check> {
    let clock = SystemClock::new();
    let started = clock.monotonic();
    let before = clock.wall().millis();
    let response = client.liveness().await;
    let took = clock.monotonic().saturating_sub(started);
    let date = match response {
        Ok(liveness) => liveness.date,
        Err(error) => {
            let skipped = |check| Check::skipped(check, "needs a node that answers");
            return [unreachable(&error, server)]
                .into_iter()
                .chain(["ready", "clock", "version", "cluster", "kafka"].map(skipped))
                .collect();
        }
    };
    let half = i64::try_from(took.as_millis() / 2).unwrap_or(i64::MAX);
    let description = client.describe_cluster().await;
    let kafka = description
        .as_ref()
        .map_or_else(|_| Check::skipped("kafka", "needs the list of nodes"), |cluster| kafka(&cluster.nodes));
    vec![
        Check::ok("reachable", format!("{} answers in {}", server.url, shown(took))),
        ready(client.readiness().await),
        skew(date.as_deref(), before.saturating_add(half)),
        version(client.server_version().await),
        cluster(description),
        kafka,
    ]
}

fn shown(duration: Duration) -> String {
    format!("{:.1} ms", duration.as_secs_f64() * 1000.0)
}

fn unreachable(error: &Error, server: &Server) -> Check {
    let named = format!("check the address, which comes from {}", server.origin);
    let (detail, fix) = match error {
        Error::Connect { .. } => (error.to_string(), format!("start the node, or {named}")),
        Error::Certificate { .. } => {
            (error.to_string(), "pass --ca FILE to trust the certificates in that file".to_owned())
        }
        Error::Timeout(_) => {
            (format!("{} gives {error}", server.url), "the node is hung or overloaded: see its log".to_owned())
        }
        error if is_foreign(error) => (format!("the server at {} is not a Tidegate node", server.url), named),
        Error::Problem(_) => (format!("{} says: {error}", server.url), "see the node's log".to_owned()),
        _ => (format!("{}: {error}", server.url), "see the node's log".to_owned()),
    };
    Check::not_ok(Status::Fail, "reachable", detail, fix)
}

fn ready(response: Result<(), Error>) -> Check {
    match response {
        Ok(()) => Check::ok("ready", "the node accepts requests"),
        Err(error) => {
            let list = |problem: &Problem| {
                let checks = problem.extras.get("checks")?.as_array()?;
                Some(checks.iter().filter_map(|check| check.as_str()).collect::<Vec<_>>().join(", "))
            };
            let failing = error.problem().and_then(list).map(|checks| format!(" ({checks})")).unwrap_or_default();
            Check::not_ok(
                Status::Fail,
                "ready",
                format!("{error}{failing}"),
                "wait, and see the node's log if this persists",
            )
        }
    }
}

fn skew(date: Option<&str>, local_millis: i64) -> Check {
    let Some(date) = date else { return Check::skipped("clock", "the node's response has no date") };
    let Ok(node) = jiff::fmt::rfc2822::parse(date) else {
        return Check::skipped("clock", format!("'{date}' is not a date"));
    };
    // `Date` is rounded down, by half a second on average.
    let skew = node.timestamp().as_millisecond().saturating_add(500).saturating_sub(local_millis);
    let amount = format!("{:.1} s", skew.unsigned_abs() as f64 / 1000.0);
    let words = if skew > 0 {
        format!("the node's clock is {amount} ahead of this one")
    } else {
        format!("the node's clock is {amount} behind this one")
    };
    let amount_ms = skew.saturating_abs();
    if amount_ms <= SKEW_FINE_MS {
        Check::ok("clock", "the node's clock and this one agree (to the second)")
    } else if amount_ms <= SKEW_BAD_MS {
        Check::not_ok(Status::Warning, "clock", words, "synchronize both with NTP")
    } else {
        Check::not_ok(
            Status::Fail,
            "clock",
            words,
            "synchronize both with NTP: retention and timestamps depend on the clock",
        )
    }
}

fn version(response: Result<String, Error>) -> Check {
    let own = env!("CARGO_PKG_VERSION");
    match response {
        Ok(node) if node == own => Check::ok("version", format!("the node and this command are both {own}")),
        Ok(node) => Check::not_ok(
            Status::Warning,
            "version",
            format!("the node is {node}, this command is {own}"),
            "use a tidegate binary of the same version as the node",
        ),
        Err(error) => Check::skipped("version", error.to_string()),
    }
}

fn cluster(response: Result<ClusterDescription, Error>) -> Check {
    let cluster = match response {
        Ok(cluster) => cluster,
        Err(error) if error.problem().is_some_and(|problem| matches!(problem.status, Some(401 | 403))) => {
            return Check::skipped("cluster", format!("{error}; `tidegate login` stores a credential"));
        }
        Err(error) => return Check::not_ok(Status::Fail, "cluster", error.to_string(), "see the node's log"),
    };
    match problems_of(&cluster) {
        problems if problems.is_empty() => Check::ok(
            "cluster",
            format!("healthy, {} node{}", cluster.nodes.len(), if cluster.nodes.len() == 1 { "" } else { "s" }),
        ),
        problems => {
            let mut advice: Vec<_> = cluster.health.faults.iter().map(|fault| fault.advice.as_str()).collect();
            advice.dedup();
            let fix = if advice.is_empty() {
                "tidegate topic health names the partitions that are affected".to_owned()
            } else {
                advice.join("; ")
            };
            Check::not_ok(Status::Fail, "cluster", problems.join("; "), fix)
        }
    }
}

/// Checks that each broker advertises its own Kafka address, because Kafka clients connect to each partition's leader.
fn kafka(nodes: &[NodeDescription]) -> Check {
    let brokers = nodes.iter().filter(|node| node.state != "fenced" && node.roles.iter().any(|role| role == "broker"));
    let addresses: Vec<_> = brokers.clone().filter_map(|node| node.kafka_address.as_deref()).collect();
    if addresses.is_empty() {
        return Check::ok("kafka", "no node serves Kafka's clients");
    }

    for node in brokers {
        let (detail, fix) = match node.kafka_address.as_deref() {
            None => ("has no Kafka listener", "add KAFKA://host:port to its listeners"),
            Some(own) if addresses.iter().filter(|address| **address == own).count() > 1 => {
                ("has the Kafka address of another node", "set KAFKA://host:port in its advertised.listeners")
            }
            Some(_) => continue,
        };
        return Check::not_ok(Status::Warning, "kafka", format!("node {} {detail}", node.node_id), fix);
    }
    Check::ok("kafka", format!("bootstrap.servers={}", addresses.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All brokers have Kafka addresses of their own, or none has one.
    #[test]
    fn kafka_addresses() {
        let node = |address: Option<&str>| {
            let json =
                serde_json::json!({"node_id": 1, "roles": ["broker"], "client_address": "", "kafka_address": address});
            serde_json::from_value::<NodeDescription>(json).unwrap()
        };
        for (addresses, status) in [
            ([None, None], Status::Ok),
            ([Some("a:1"), Some("b:1")], Status::Ok),
            ([Some("a:1"), None], Status::Warning),
            ([Some("a:1"), Some("a:1")], Status::Warning),
        ] {
            assert_eq!(kafka(&addresses.map(node)).status, status, "{addresses:?}");
        }
    }

    /// Clock skew is detected in either direction. The fraction of a second that `Date` omits does not count as skew.
    #[test]
    fn skews() {
        let date = Some("Tue, 14 Nov 2023 22:13:20 GMT");
        let at = 1_700_000_000_000;
        for (local, status) in [
            (at, Status::Ok),
            (at + 999, Status::Ok),
            (at + 5_000, Status::Warning),
            (at - 5_000, Status::Warning),
            (at + 60_000, Status::Fail),
            (at - 60_000, Status::Fail),
        ] {
            assert_eq!(skew(date, local).status, status, "{}", local - at);
        }
        assert_eq!(skew(None, at).status, Status::Skipped);
        assert_eq!(skew(Some("yesterday"), at).status, Status::Skipped);
    }
}
