//! Routes requests to partition leaders. A topic's *route* lists its leaders' addresses. It is built from the topic and
//! node descriptions, and cached until it proves stale.
//!
//! ```text
//!   leader known  ──> the leader's address ──(no connection, not-leader)──> refresh ──> the new leader, or any server
//!        │                  └──(timeout, broken connection, 502-504)──> the request fails; the next refreshes first
//!   one node, or leader unknown ────────────────────────────────────────────────────> any server
//! ```
//!
//! Requests to a single-node cluster always go to the configured address, not to the address that the node advertises.
//! The same applies if there may be a proxy in between; see [`is_direct`].

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use reqwest::{Method, Url};
use tidegate_types::ErrorCode;
use tidegate_types::limits::{BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX};
use tokio::time::Instant as Deadline;

use super::address::{is_direct, parse_server};
use super::backoff::deadline;
use super::call::{Call, HttpResponse, Page};
use crate::admin::description::{NodeDescription, TopicDescription};
use crate::error::Error;
use crate::transport::Transport;

/// The minimum interval between two refreshes of a topic's cached leaders.
const REFRESH_PAUSE: Duration = Duration::from_millis(200);
/// The timeout for describing a topic while there are other servers left to try. The last server gets the full request
/// timeout.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long reads go to the leader after a read from a follower replica in the client's rack has failed.
const AVOID_TIME: Duration = Duration::from_secs(300);

/// The leaders of a topic's partitions.
#[derive(Debug)]
pub(crate) struct TopicRoute {
    pub(crate) name: Arc<str>,
    /// The address of each partition's leader. With `None`, the partition's requests go to any configured server.
    leaders: Vec<Option<Url>>,
    /// The address of an in-sync follower in the client's rack, for each partition whose leader is not in that rack.
    followers: HashMap<u32, Url>,
    /// The topic's `max.message.bytes`.
    pub(crate) max_batch_bytes: usize,
    pub(crate) learned: Instant,
    /// Whether the cached leaders may be stale, because a leader failed to respond. The next request then refreshes
    /// them.
    is_doubtful: AtomicBool,
}

impl TopicRoute {
    /// The number of partitions.
    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.leaders.len()).unwrap_or(u32::MAX)
    }

    fn leader(&self, partition: u32) -> Option<&Url> {
        self.leaders.get(partition as usize)?.as_ref()
    }

    fn new(
        name: &Arc<str>,
        topic: &TopicDescription,
        cluster: &[NodeDescription],
        servers: &[Url],
        rack: Option<&str>,
    ) -> Self {
        let mut nodes = HashMap::new();
        if cluster.len() > 1 {
            // Requests for a node without a usable address go to any server.
            let address =
                |node: &NodeDescription| parse_server(&node.client_address).ok().filter(|url| is_direct(servers, url));
            nodes.extend(cluster.iter().filter_map(|node| Some((node.node_id, address(node)?))));
        }
        let leaders = topic.partitions.iter().map(|partition| nodes.get(&partition.leader?).cloned()).collect();
        let is_near = |id: &&u64| {
            rack.is_some() && cluster.iter().any(|node| node.node_id == **id && node.rack.as_deref() == rack)
        };
        let far = topic.partitions.iter().filter(|partition| partition.leader.iter().all(|leader| !is_near(&leader)));
        let followers = far
            .filter_map(|of| Some((of.partition, nodes.get(of.in_sync_replicas.iter().find(is_near)?)?.clone())))
            .collect();
        let limit = topic.config.get("max.message.bytes").and_then(|entry| entry.value.parse().ok());
        Self {
            name: Arc::clone(name),
            leaders,
            followers,
            max_batch_bytes: limit.unwrap_or(BATCH_BYTES_DEFAULT).min(BATCH_BYTES_MAX),
            learned: Instant::now(),
            is_doubtful: AtomicBool::new(false),
        }
    }
}

/// Sends requests to partition leaders, and caches the leaders' addresses for every topic that has been used.
#[derive(Debug)]
pub(crate) struct Router {
    transport: Transport,
    rack: Option<String>,
    /// When a read from each follower last failed. Reads avoid that follower for `AVOID_TIME` afterwards.
    avoided: Mutex<HashMap<Url, Instant>>,
    topics: RwLock<HashMap<Arc<str>, Arc<TopicRoute>>>,
    /// A lock held while topic metadata is refreshed, so that concurrent callers wait for the result instead of sending
    /// the same requests.
    refreshing: tokio::sync::Mutex<()>,
}

impl Router {
    pub(crate) fn new(transport: Transport, rack: Option<String>) -> Self {
        Self {
            transport,
            rack,
            avoided: Mutex::default(),
            topics: RwLock::default(),
            refreshing: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) const fn transport(&self) -> &Transport {
        &self.transport
    }

    pub(crate) fn known(&self, topic: &str) -> Option<Arc<TopicRoute>> {
        self.topics.read().get(topic).cloned()
    }

    pub(crate) fn forget(&self, topic: &str) {
        self.topics.write().remove(topic);
    }

    /// Returns the topic's partition leaders from the cache, or fetches them if they are not cached.
    pub(crate) async fn route(&self, topic: &str) -> Result<Arc<TopicRoute>, Error> {
        match self.known(topic) {
            Some(route) => Ok(route),
            None => self.refresh(topic, None).await,
        }
    }

    /// Fetches the topic's partition leaders to replace the stale cache entry `old`. If another request has already
    /// replaced that entry, returns the cached leaders instead.
    pub(crate) async fn refresh(&self, topic: &str, old: Option<&Arc<TopicRoute>>) -> Result<Arc<TopicRoute>, Error> {
        self.refresh_within(topic, old, Duration::MAX).await
    }

    async fn refresh_within(
        &self,
        topic: &str,
        old: Option<&Arc<TopicRoute>>,
        timeout: Duration,
    ) -> Result<Arc<TopicRoute>, Error> {
        let end = deadline(timeout);
        let late = |_| Error::Timeout(timeout);
        tokio::time::timeout_at(end, self.refresh_until(topic, old, end)).await.map_err(late)?
    }

    async fn refresh_until(
        &self,
        topic: &str,
        old: Option<&Arc<TopicRoute>>,
        end: Deadline,
    ) -> Result<Arc<TopicRoute>, Error> {
        let _guard = self.refreshing.lock().await;
        if let Some(known) = self.known(topic)
            && (known.learned.elapsed() < REFRESH_PAUSE || old.is_none_or(|old| old.learned < known.learned))
        {
            return Ok(known);
        }
        let (described, cluster) = match self.describe_anywhere(topic, end).await {
            Ok(descriptions) => descriptions,
            Err(error) => {
                if error.problem().and_then(|problem| problem.known_code()) == Some(ErrorCode::TopicNotFound) {
                    self.forget(topic);
                }
                return Err(error);
            }
        };
        let is_numbered = (0_u32..).zip(&described.partitions).all(|(index, partition)| partition.partition == index);
        if described.partitions.is_empty() || !is_numbered {
            let reason = "the topic has no partitions, or they are not numbered consecutively from 0";
            return Err(Error::BadResponse { call: format!("GET /v1/topics/{topic}"), reason: reason.to_owned() });
        }
        let name: Arc<str> = old.map_or_else(|| topic.into(), |old| Arc::clone(&old.name));
        let route =
            Arc::new(TopicRoute::new(&name, &described, &cluster, self.transport.servers(), self.rack.as_deref()));
        self.topics.write().insert(Arc::clone(&route.name), Arc::clone(&route));
        Ok(route)
    }

    /// Asks one server after the other for the descriptions of the topic and the nodes, until one responds.
    async fn describe_anywhere(
        &self,
        topic: &str,
        end: Deadline,
    ) -> Result<(TopicDescription, Vec<NodeDescription>), Error> {
        let mut others = self.transport.servers().len() - 1;
        loop {
            let timeout = if others > 0 { DESCRIBE_TIMEOUT.min(time_slice(end, others)) } else { Duration::MAX };
            match self.describe(topic, timeout).await {
                Err(error) if others > 0 && error.is_transient() => others -= 1,
                other => return other,
            }
        }
    }

    async fn describe(
        &self,
        topic: &str,
        timeout: Duration,
    ) -> Result<(TopicDescription, Vec<NodeDescription>), Error> {
        let limited = |call: Call| {
            let limit = self.transport.timeout_of(&call).min(timeout / 2);
            call.within(limit)
        };
        let described = self.transport.send(&limited(Call::new(Method::GET, ["topics", topic]))).await?.json()?;
        // List the nodes, which any valid credential may do. Describing the cluster would require an ACL.
        let nodes: Page<_> = self.transport.send(&limited(Call::new(Method::GET, ["nodes"]))).await?.json()?;
        Ok((described, nodes.items))
    }

    /// Sends a request to the partition's leader, or to any server if the leader is unknown.
    ///
    /// If the connection cannot be opened or the node is no longer the leader, the request is retried once on the new
    /// leader. A request that was sent but got no response fails, and the next request looks up the leader again. The
    /// request's timeout covers all these steps.
    pub(crate) async fn send_to_leader(&self, topic: &str, partition: u32, call: &Call) -> Result<HttpResponse, Error> {
        let limit = self.transport.timeout_of(call);
        let end = deadline(limit);
        let Some(mut route) = self.known(topic) else { return self.transport.send(call).await };
        if route.is_doubtful.load(Ordering::Relaxed)
            && let Ok(fresh) = self.refresh_within(topic, Some(&route), limit / 2).await
        {
            route = fresh;
        }
        let leader = route.leader(partition);
        let error = match self.send_until(end, leader, call).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        match reaction(&error, leader.is_some()) {
            RetryAction::Fail => return Err(error),
            RetryAction::FailAndRefresh => {
                route.is_doubtful.store(true, Ordering::Relaxed);
                return Err(error);
            }
            RetryAction::Redirect => {}
        }
        // If the refresh fails, the first error is more useful.
        let Ok(fresh) = self.refresh_within(topic, Some(&route), end - Deadline::now()).await else {
            return Err(error);
        };
        let Some(server) = redirect(&error, leader, fresh.leader(partition)) else { return Err(error) };
        self.send_until(end, server, call).await
    }

    /// Sends a read to the partition's follower replica in the client's rack. Uses the leader instead if there is no
    /// such follower, or if that follower fails or has failed in the last five minutes.
    pub(crate) async fn send_to_replica(
        &self,
        topic: &str,
        partition: u32,
        call: &Call,
    ) -> Result<HttpResponse, Error> {
        let avoided = || self.avoided.lock();
        let follower = self.known(topic).and_then(|route| route.followers.get(&partition).cloned());
        if let Some(follower) =
            follower.filter(|follower| avoided().get(follower).is_none_or(|since| since.elapsed() > AVOID_TIME))
        {
            match self.transport.send_to_follower(&follower, call).await {
                Err(error) if reaction(&error, true) != RetryAction::Fail => {
                    _ = avoided().insert(follower, Instant::now())
                }
                answer => return answer,
            }
        }
        self.send_to_leader(topic, partition, call).await
    }

    async fn send_until(&self, end: Deadline, server: Option<&Url>, call: &Call) -> Result<HttpResponse, Error> {
        tokio::time::timeout_at(end, self.transport.send_to(server, call)).await.unwrap_or_else(|_| {
            self.transport.skip_server(server);
            Err(Error::Timeout(self.transport.timeout_of(call)))
        })
    }
}

/// Returns the timeout for asking one server, so that time remains before `end` to try `others` more servers.
fn time_slice(end: Deadline, others: usize) -> Duration {
    (end - Deadline::now()) / u32::try_from(others + 1).unwrap_or(u32::MAX)
}

/// What to do after a request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetryAction {
    /// Return the error, because it does not indicate a leader change.
    Fail,
    /// Return the error without a retry, because the request may have had an effect. The next request first looks up
    /// the leader again.
    FailAndRefresh,
    /// The request had no effect and should be sent to another node.
    Redirect,
}

fn reaction(error: &Error, had_leader: bool) -> RetryAction {
    match error {
        // A client behind a proxy may not trust the certificate authority that the nodes use.
        Error::Connect { .. } | Error::Certificate { .. } if had_leader => RetryAction::Redirect,
        Error::Problem(problem)
            if problem.status == Some(421) || problem.known_code() == Some(ErrorCode::NotLeader) =>
        {
            RetryAction::Redirect
        }
        Error::Problem(problem) if had_leader && problem.known_code() == Some(ErrorCode::NodeLeaseExpired) => {
            RetryAction::Redirect
        }
        // An overloaded leader still leads.
        Error::Problem(problem) if problem.known_code() == Some(ErrorCode::Overloaded) => RetryAction::Fail,
        Error::Problem(problem) if had_leader && matches!(problem.status, Some(502..=504)) => {
            RetryAction::FailAndRefresh
        }
        Error::Timeout(_) | Error::Broken(_) if had_leader => RetryAction::FailAndRefresh,
        Error::Connect { .. }
        | Error::Problem(_)
        | Error::Timeout(_)
        | Error::Broken(_)
        | Error::Address { .. }
        | Error::Certificate { .. }
        | Error::Input(_)
        | Error::BadResponse { .. } => RetryAction::Fail,
    }
}

/// Chooses where to retry a failed request, given the partition's leader `before` and after (`now`) a metadata refresh.
///
/// - `Some(now)`: the leader has changed, so retry there.
/// - `Some(None)`: the same leader is unreachable, so retry on any server.
/// - `None`: the same leader rejected the request, so do not retry.
fn redirect<'u>(error: &Error, before: Option<&'u Url>, now: Option<&'u Url>) -> Option<Option<&'u Url>> {
    match (before == now, error) {
        (false, _) => Some(now),
        (true, Error::Problem(_)) => None,
        (true, _) => Some(None),
    }
}

#[cfg(test)]
impl TopicRoute {
    /// Creates metadata for a test topic whose leaders are unknown.
    pub(crate) fn made_up(name: &str, partitions: usize) -> Self {
        Self {
            name: name.into(),
            leaders: vec![None; partitions],
            followers: HashMap::new(),
            max_batch_bytes: BATCH_BYTES_DEFAULT,
            learned: Instant::now(),
            is_doubtful: AtomicBool::new(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::error::Problem;

    fn problem(status: u16, code: &str) -> Error {
        Error::Problem(Box::new(serde_json::from_value::<Problem>(json!({"status": status, "code": code})).unwrap()))
    }

    fn described(leaders: &[Option<u64>], config: &serde_json::Value) -> TopicDescription {
        let partition = |(index, leader): (usize, &Option<u64>)| {
            let mut partition = json!({"partition": index, "replicas": [1], "in_sync_replicas": [1]});
            if let Some(leader) = leader {
                partition["leader"] = (*leader).into();
            }
            partition
        };
        let partitions: Vec<_> = leaders.iter().enumerate().map(partition).collect();
        let topic = json!({"name": "t", "topic_id": "x", "partitions": partitions, "replication_factor": 1, "config": config, "internal": false});
        serde_json::from_value(topic).unwrap()
    }

    fn cluster(nodes: &[(u64, &str)]) -> Vec<NodeDescription> {
        nodes
            .iter()
            .map(|(id, address)| serde_json::from_value(json!({"node_id": id, "client_address": address})).unwrap())
            .collect()
    }

    /// Requests go to the leader's address if that is known and the cluster has several nodes.
    #[test]
    fn leaders_are_found() {
        let nodes = [(1, "10.0.0.1:80"), (2, "http://10.0.0.2:8080"), (3, "no address"), (4, "ftp://x")];
        let leaders = [Some(1), Some(2), Some(3), Some(4), Some(9), None];
        let route = TopicRoute::new(&"t".into(), &described(&leaders, &json!({})), &cluster(&nodes), &[], None);
        let found: Vec<_> = (0..7).map(|partition| route.leader(partition).map(Url::as_str)).collect();
        assert_eq!(found, [Some("http://10.0.0.1/"), Some("http://10.0.0.2:8080/"), None, None, None, None, None]);
        assert_eq!((route.partitions(), route.max_batch_bytes), (6, BATCH_BYTES_DEFAULT));
        let small = json!({"max.message.bytes": {"value": "5000", "source": "topic"}});
        let alone = TopicRoute::new(&"t".into(), &described(&leaders, &small), &cluster(&nodes[..1]), &[], None);
        assert_eq!((alone.leader(0), alone.max_batch_bytes), (None, 5_000));
        let odd = json!({"max.message.bytes": {"value": "many", "source": "topic"}});
        let odd = TopicRoute::new(&"t".into(), &described(&leaders, &odd), &cluster(&[]), &[], None);
        assert_eq!(odd.max_batch_bytes, BATCH_BYTES_DEFAULT);
    }

    #[test]
    fn no_batch_is_larger_than_a_node_stores() {
        let config = json!({"max.message.bytes": {"value": "104857600", "source": "topic"}});
        let route = TopicRoute::new(&"t".into(), &described(&[None], &config), &cluster(&[]), &[], None);
        assert_eq!(route.max_batch_bytes, BATCH_BYTES_MAX);
    }

    /// A request is redirected only if it certainly had no effect.
    #[test]
    fn reactions() {
        let connect = || Error::Connect { addresses: String::new(), reason: String::new() };
        for (error, with_leader, without) in [
            (connect(), RetryAction::Redirect, RetryAction::Fail),
            (
                Error::Certificate { address: String::new(), reason: String::new() },
                RetryAction::Redirect,
                RetryAction::Fail,
            ),
            (problem(421, "not-leader"), RetryAction::Redirect, RetryAction::Redirect),
            (problem(421, Problem::FOREIGN), RetryAction::Redirect, RetryAction::Redirect),
            (Error::Timeout(Duration::ZERO), RetryAction::FailAndRefresh, RetryAction::Fail),
            (Error::Broken(String::new()), RetryAction::FailAndRefresh, RetryAction::Fail),
            (problem(502, Problem::FOREIGN), RetryAction::FailAndRefresh, RetryAction::Fail),
            (problem(503, "draining"), RetryAction::FailAndRefresh, RetryAction::Fail),
            (problem(503, "overloaded"), RetryAction::Fail, RetryAction::Fail),
            (problem(504, Problem::FOREIGN), RetryAction::FailAndRefresh, RetryAction::Fail),
            (problem(404, "topic-not-found"), RetryAction::Fail, RetryAction::Fail),
            (problem(500, "internal-error"), RetryAction::Fail, RetryAction::Fail),
            (Error::Input(String::new()), RetryAction::Fail, RetryAction::Fail),
            (Error::BadResponse { call: String::new(), reason: String::new() }, RetryAction::Fail, RetryAction::Fail),
        ] {
            assert_eq!((reaction(&error, true), reaction(&error, false)), (with_leader, without), "{error:?}");
            let is_certain = error.side_effects() == tidegate_types::SideEffects::None
                || matches!(&error, Error::Problem(p) if p.status == Some(421));
            assert!(reaction(&error, true) != RetryAction::Redirect || is_certain, "{error:?}");
        }
    }

    /// A redirected request goes to the new leader. It does not go back to a leader that rejected it.
    #[test]
    fn redirects() {
        let a = parse_server("a:1").unwrap();
        let b = parse_server("b:1").unwrap();
        let a = Some(&a);
        let b = Some(&b);
        let connect = Error::Connect { addresses: String::new(), reason: String::new() };
        let no = problem(421, "not-leader");
        for (error, before, now, wanted) in [
            (&connect, a, b, Some(b)),
            (&connect, a, None, Some(None)),
            (&connect, a, a, Some(None)),
            (&no, a, b, Some(b)),
            (&no, None, a, Some(a)),
            (&no, a, None, Some(None)),
            (&no, a, a, None),
            (&no, None, None, None),
        ] {
            assert_eq!(redirect(error, before, now), wanted, "{error:?}, {before:?}, {now:?}");
        }
    }
}
