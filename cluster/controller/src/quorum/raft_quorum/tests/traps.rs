//! Tests of multi-node quorums within one process. A test named `trap_…` covers a known weakness of openraft 0.9.25, or
//! a responsibility that openraft leaves to the application.

use parking_lot::Mutex;
use tidegate_cluster::peer::message::PeerResponse;
use tidegate_cluster::peer::{CallFailure, PeerAddress, Unreachable};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

/// What happens to the calls from one node to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// Requests never arrive, and the sender keeps waiting.
    Hang,
    /// Requests arrive, but their responses are lost.
    LoseResponses,
    /// Snapshots arrive without their last part.
    CutSnapshots,
}

/// The nodes of this process by id.
#[derive(Debug, Default)]
struct InMemory {
    nodes: Mutex<BTreeMap<u64, Arc<RaftQuorum>>>,
    faults: Mutex<BTreeMap<(u64, u64), Fault>>,
    /// The size of each call with a part of a snapshot.
    snapshot_parts: Mutex<Vec<usize>>,
}

impl Transport for InMemory {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            let request = PeerRequest::decode(&request).unwrap();
            let fault = self.faults.lock().get(&(request.from.node_id.get(), to.node_id.get())).copied();
            let mut node = self.nodes.lock().get(&to.node_id.get()).cloned();
            if request.kind == Kind::RaftSnapshot {
                self.snapshot_parts.lock().push(request.body.len());
                node.take_if(|_| fault == Some(Fault::CutSnapshots) && request.body.len() < 1 << 20);
            }
            let node = node.ok_or_else(|| Unreachable {
                node_id: to.node_id,
                failure: CallFailure::Refused,
                reason: String::new(),
            })?;
            let result = if fault == Some(Fault::Hang) { Ok(Bytes::new()) } else { node.answer(&request).await };
            if matches!(fault, Some(Fault::Hang | Fault::LoseResponses)) {
                std::future::pending::<()>().await;
            }
            Ok(PeerResponse { from: node.me, result }.encode())
        })
    }
}

struct Quorum {
    network: Arc<InMemory>,
    directories: BTreeMap<u64, TempDir>,
    /// The config of each node, apart from its address and its first start.
    config: RaftConfig,
}

impl Quorum {
    /// Node 1 leads, and all nodes vote.
    async fn of(voters: u64, config: RaftConfig) -> Self {
        let mut quorum = Self { network: Arc::default(), directories: BTreeMap::new(), config };
        quorum.start(1, new_cluster(1).first_start).await;
        done(&quorum.node(1), register(1)).await;
        for id in 2..=voters {
            quorum.add(1, id).await;
        }
        quorum.node(1).set_voters(&(1..=voters).map(NodeId::new).collect(), true).await.unwrap();
        quorum.all_have(done(&quorum.node(1), register(1)).await).await;
        quorum
    }

    /// Starts a node with an empty store.
    async fn start(&mut self, id: u64, first_start: Bootstrap) -> Arc<RaftQuorum> {
        let directory = tempfile::tempdir().unwrap();
        let kv = Arc::new(KvStore::open(&directory.path().join("metadata"), NodeId::new(id), Uuid::new_v4()).unwrap());
        let config = RaftConfig { peer_address: Some(format!("node{id}")), first_start, ..self.config.clone() };
        let node = Arc::new(RaftQuorum::start(config, kv, Arc::clone(&self.network) as _).await.unwrap());
        let old = self.network.nodes.lock().insert(id, Arc::clone(&node));
        if let Some(old) = old {
            old.shutdown().await;
        }
        self.directories.insert(id, directory);
        node
    }

    async fn add(&mut self, leader: u64, id: u64) -> Arc<RaftQuorum> {
        let node = self.start(id, Bootstrap::WaitToBeAdded).await;
        self.node(leader).set_member(node.me, Some(format!("node{id}"))).await.unwrap();
        node
    }

    fn node(&self, id: u64) -> Arc<RaftQuorum> {
        Arc::clone(&self.network.nodes.lock()[&id])
    }

    fn set(&self, from: &[u64], to: &[u64], fault: Fault) {
        self.network.faults.lock().extend(from.iter().flat_map(|from| to.iter().map(move |to| ((*from, *to), fault))));
    }

    fn split(&self, some: &[u64], others: &[u64]) {
        self.set(some, others, Fault::Hang);
        self.set(others, some, Fault::Hang);
    }

    fn heal(&self) {
        self.network.faults.lock().clear();
    }

    /// Waits until the controller that a node knows, which may be `None`, satisfies `is_meant`.
    async fn sees(&self, id: u64, is_meant: impl Fn(Option<u64>) -> bool) -> Option<u64> {
        let mut leaders = self.node(id).leaders();
        let seen = tokio::time::timeout(TIMEOUT, leaders.wait_for(|leader| is_meant(leader.map(NodeId::get)))).await;
        seen.unwrap().unwrap().map(NodeId::get)
    }

    async fn all_have(&self, version: u64) {
        for id in self.directories.keys() {
            let mut watch = self.node(*id).watch();
            tokio::time::timeout(TIMEOUT, watch.wait_for(|published| published.version >= version))
                .await
                .unwrap()
                .unwrap();
        }
    }

    /// Lets a node pass several election timeouts. Nothing is expected to happen, so there is no event to wait for.
    async fn idle(&self) {
        tokio::time::sleep(4 * RaftTimeouts::default().election).await;
    }

    async fn stop(self) {
        let nodes = std::mem::take(&mut *self.network.nodes.lock());
        for node in nodes.values() {
            node.shutdown().await;
        }
    }
}

async fn three() -> Quorum {
    Quorum::of(3, new_cluster(1)).await
}

/// A follower passes a command to the leader, and shows its result when it returns. Without a leader it waits for the
/// next one.
#[tokio::test(flavor = "multi_thread")]
async fn any_member_proposes() {
    let quorum = three().await;
    for n in 0..20 {
        done(&quorum.node(2), create(n, &format!("t{n}"))).await;
        assert_eq!(
            quorum.node(3).propose(create(99, &format!("t{n}"))).await,
            Ok(CommandResult::Refused(CommandRejection::TopicExists))
        );
        assert!([2, 3].iter().all(|id| image(&quorum.node(*id)).topic(&format!("t{n}")).is_some()));
    }
    let leader = quorum.network.nodes.lock().remove(&1).unwrap();
    leader.shutdown().await;
    done(&quorum.node(3), create(50, "after")).await;
    quorum.stop().await;
}

/// openraft has no pre-vote: a voter that is cut off would raise its term, and end the leader's term when it returns.
#[tokio::test(flavor = "multi_thread")]
async fn trap_a_returning_voter_does_not_disturb_the_leader() {
    let quorum = three().await;
    let term = quorum.node(3).metrics().term;
    quorum.split(&[3], &[1, 2]);
    quorum.sees(3, |leader| leader.is_none()).await;
    quorum.idle().await;
    assert_eq!(quorum.node(3).metrics().term, term);
    // Now it reaches a voter, but one that hears the leader.
    quorum.heal();
    quorum.split(&[3], &[1]);
    quorum.idle().await;
    assert_eq!([1, 2, 3].map(|id| quorum.node(id).metrics().term), [term; 3]);
    quorum.stop().await;
}

/// In openraft, a leader that loses its majority remains the leader. Here it stops being the controller and rejects
/// commands. It also stops sending, because voters that still hear it would never elect another leader.
#[tokio::test(flavor = "multi_thread")]
async fn trap_a_leader_without_a_majority_steps_down() {
    let quorum = three().await;
    quorum.set(&[1], &[2, 3], Fault::LoseResponses);
    quorum.sees(1, |leader| leader != Some(1)).await;
    assert!(quorum.node(1).check_leading().is_err());
    let next = quorum.sees(2, |leader| leader.is_some_and(|id| id != 1)).await.unwrap();
    quorum.all_have(done(&quorum.node(next), create(1, "t")).await).await;
    quorum.stop().await;
}

/// A leader without a majority is the controller again when a voter returns, even if only it has the latest entries.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stepped_down_returns() {
    let quorum = three().await;
    quorum.split(&[1], &[2, 3]);
    quorum.split(&[2], &[3]);
    let node = quorum.node(1);
    let proposed = tokio::spawn(async move { node.propose(create(1, "t")).await });
    quorum.sees(1, |leader| leader.is_none()).await;
    quorum.idle().await;
    quorum.heal();
    quorum.split(&[3], &[1, 2]);
    assert_eq!(quorum.sees(2, |leader| leader.is_some()).await, Some(1));
    assert!(matches!(proposed.await.unwrap(), Ok(CommandResult::Done { .. }) | Err(QuorumError::Timeout)));
    quorum.stop().await;
}

/// Before 0.9.25, a call to a follower that hangs could stop the leader (openraft #1810), and five voters could commit
/// without a majority (#1802). A new controller has all committed commands applied before it acts.
#[tokio::test(flavor = "multi_thread")]
async fn trap_five_voters_commit_with_three_and_not_with_two() {
    let quorum = Quorum::of(5, new_cluster(1)).await;
    quorum.split(&[4, 5], &[1, 2, 3]);
    done(&quorum.node(1), create(1, "committed")).await;
    quorum.heal();
    quorum.split(&[1, 2], &[3, 4, 5]);
    let node = quorum.node(1);
    let minority = tokio::spawn(async move { node.propose(create(2, "lost")).await });
    assert_eq!(
        quorum.sees(3, |leader| leader.is_some_and(|id| id != 1)).await,
        Some(3),
        "only node 3 has the whole log"
    );
    assert!(image(&quorum.node(3)).topic("committed").is_some());
    let version = done(&quorum.node(4), create(3, "after")).await;
    quorum.heal();
    assert_eq!(minority.await.unwrap(), Err(QuorumError::Timeout));
    quorum.all_have(version).await;
    assert!((1..=5).all(|id| image(&quorum.node(id)).topic("lost").is_none()));
    quorum.stop().await;
}

/// A snapshot is sent in parts, and changes nothing before its last part. It brings the membership with it (openraft
/// #1808).
#[tokio::test(flavor = "multi_thread")]
async fn trap_snapshots_are_streamed_and_atomic() {
    // On a busy machine, code without optimisation takes longer for these entries than the default timeout of an
    // election.
    let timings = RaftTimeouts::with_election(Duration::from_secs(5));
    let compaction = RaftSnapshotPolicy { snapshot_after: 4, keep: 0 };
    let mut quorum = Quorum::of(3, RaftConfig { timings, compaction, ..new_cluster(1) }).await;
    for n in 0..12 {
        let mut command = create(n, &format!("t{n}"));
        if let Command::CreateTopic { assignments, .. } = &mut command {
            *assignments = vec![vec![NodeId::new(1)]; 3_000];
        }
        done(&quorum.node(1), command).await;
    }
    let leader = quorum.node(1);
    // Entries that arrive while a snapshot is built start no further one.
    let wait = leader.raft.wait(Some(Duration::from_millis(500)));
    let start = std::time::Instant::now();
    while wait.metrics(|metrics| metrics.purged.is_some_and(|id| id.index > 16), "purged").await.is_err() {
        assert!(start.elapsed() < TIMEOUT, "the log is not purged");
        leader.raft.trigger().snapshot().await.unwrap();
    }
    quorum.set(&[1, 2, 3], &[4], Fault::CutSnapshots);
    quorum.network.snapshot_parts.lock().clear();
    let new = quorum.add(1, 4).await;
    while quorum.network.snapshot_parts.lock().len() < 6 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(new.watch().borrow().version, 0);
    quorum.heal();
    quorum.all_have(done(&leader, delete(0)).await).await;
    assert_eq!((image(&new), new.membership().voters), (image(&leader), leader.membership().voters));
    assert!(quorum.network.snapshot_parts.lock().iter().all(|bytes| *bytes < (1 << 20) + 4_096));
    quorum.stop().await;
}

/// openraft does not notice a voter that has lost its store. Here such a node gets no entry, gives no vote, and gets
/// none.
#[tokio::test(flavor = "multi_thread")]
async fn trap_a_voter_that_forgot_does_not_count() {
    let mut quorum = three().await;
    quorum.split(&[3], &[1, 2]);
    done(&quorum.node(1), create(1, "only-on-1-and-2")).await;
    let forgot = quorum.start(2, Bootstrap::WaitToBeAdded).await;
    quorum.heal();
    quorum.split(&[1], &[3]);
    quorum.sees(1, |leader| leader.is_none()).await;
    quorum.idle().await;
    assert_eq!((quorum.node(3).metrics().leader, forgot.is_empty().await), (None, Ok(true)));
    let body = Bytes::from_static(br#"{"vote":{"term":99,"node":2,"committed":false}}"#);
    for kind in [Kind::RaftPreVote, Kind::RaftVote, Kind::Propose] {
        let request = PeerRequest { kind, from: forgot.me, to: quorum.node(3).me, body: body.clone() };
        assert_eq!(quorum.node(3).answer(&request).await, Err(PeerError::UnknownStore));
    }
    quorum.stop().await;
}

/// A node that replaces the first voter replays the old log, in which its id is the only voter. It must not elect
/// itself at that point.
#[tokio::test(flavor = "multi_thread")]
async fn trap_a_replacement_does_not_take_the_place_of_an_old_voter() {
    let mut quorum = Quorum::of(1, new_cluster(1)).await;
    let old = quorum.node(1).me;
    let new = quorum.start(1, Bootstrap::WaitToBeAdded).await;
    let membership = format!(r#"{{"voters":[[1]],"nodes":{{"1":{{"store_id":"{}"}}}}}}"#, old.store_id);
    let first = format!(r#"{{"id":{{"term":0,"leader":0,"index":0}},"payload":{{"membership":{membership}}}}}"#);
    let body = format!(r#"{{"vote":{{"term":5,"node":2,"committed":true}},"entries":[{first}]}}"#).into();
    new.answer(&PeerRequest {
        kind: Kind::RaftAppend,
        from: NodeIdentity { node_id: NodeId::new(2), ..old },
        to: new.me,
        body,
    })
    .await
    .unwrap();
    quorum.idle().await;
    assert_eq!((new.membership().voters, new.metrics().term, new.metrics().leader), (vec![NodeId::new(1)], 5, None));
    quorum.stop().await;
}

/// Calls for another node or store, of unknown kinds, or with malformed bodies are refused.
#[tokio::test(flavor = "multi_thread")]
async fn bad_calls_are_refused() {
    let quorum = Quorum::of(1, new_cluster(1)).await;
    let node = quorum.node(1);
    let malformed = PeerError::Malformed(String::new());
    for (to, kind, body, expected) in [
        (NodeIdentity { store_id: Uuid::nil(), ..node.me }, Kind::RaftVote, "{}", PeerError::NotMe),
        (NodeIdentity { node_id: NodeId::new(3), ..node.me }, Kind::RaftVote, "{}", PeerError::NotMe),
        (node.me, Kind::Unknown, "{}", PeerError::UnknownKind),
        (node.me, Kind::RaftVote, "{", malformed.clone()),
        (node.me, Kind::RaftAppend, "[]", malformed.clone()),
        (node.me, Kind::RaftSnapshot, "\x01", malformed.clone()),
        (node.me, Kind::Propose, r#"{"split_topic":{}}"#, malformed),
    ] {
        let refused = node.answer(&PeerRequest { kind, from: node.me, to, body: body.into() }).await.unwrap_err();
        assert_eq!(std::mem::discriminant(&refused), std::mem::discriminant(&expected), "{refused}");
    }
    quorum.stop().await;
}
