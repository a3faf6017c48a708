//! Clients of the Durable Streams protocol. Several writers and readers race on each stream until it is closed.
//!
//! Checks that each acknowledged message is stored once and in order, that a fenced producer and a closed stream get no
//! more messages, that readers skip and repeat nothing, that an offset of a deleted stream is refused, and that unused
//! streams expire, but never early.

pub mod calls;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::{Gateway, StreamAddress, StreamError, StreamStart};
use tidegate_model::streams::{Action, StreamReply};
use tidegate_types::StreamOffset;
use tokio::time::sleep;
use tracing::debug;

use self::calls::{Received, address, append, creation, read, stream_error, write};
use crate::client::{self, request, retry};
use crate::faults::FaultKind;
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

const TOPIC: &str = "durable-streams";
const TTL: Duration = Duration::from_secs(10);
/// A clock that is wrong by three seconds is not noticed, and clocks drift.
const EXPIRY_AGE_MIN: Duration = TTL.saturating_sub(Duration::from_secs(4));
/// How late a stream may expire in a healthy cluster. This includes a failover.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(40);
/// The names of the streams that have a TTL start with this.
const EXPIRING: &str = "ttl/";

pub async fn run() {
    let config = [
        ("key.index", "streams"),
        ("segment.ms", pick(&["700", "2500"])),
        ("max.compaction.lag.ms", pick(&["1000", "5000"])),
        ("delete.retention.ms", pick(&["1000", "4000"])),
    ];
    client::create_topic(TOPIC, pick(&[1, 2, 3]), &config).await;

    join_all([EXPIRING, EXPIRING, "kept/"].map(use_streams)).await;
    // The cluster must still work after the faults.
    Stream::new("last", false).run(None).await.expect("a stream without a TTL stays");
    until_expired().await;
}

/// Uses one stream after another. A name is used again only if no lost request can still reach it.
async fn use_streams(prefix: &str) {
    let mut name = String::new();
    let mut old_offset = None;
    while world().is_running() {
        if old_offset.is_none() {
            name = format!("{prefix}{}", random::number(..));
        }
        let stream = Stream::new(&name, prefix == EXPIRING);
        let end = stream.run(old_offset).await;

        let is_deleted = !one_in(3) && stream.send(Action::Delete, Vec::new()).await.is_ok();
        old_offset = end.filter(|_| is_deleted && !stream.has_lost_request.get());
    }
}

/// A node that doubts its clock may keep streams for longer, so a run with a clock jump need not expire them.
async fn until_expired() {
    let list = |gateway: &'static Gateway| async move {
        Ok(gateway.list_keys(&*gateway.topic(TOPIC)?, EXPIRING.as_bytes(), None, 4).await?)
    };
    let deadline = os::now() + TTL + EXPIRY_DELAY_MAX;
    while !world().plan.has(FaultKind::ClockJump)
        && let Some(listed) = retry("list streams", list).await.unwrap().keys.pop()
    {
        assert!(os::now() < deadline, "the unused stream {:?} does not expire", listed.key);
        sleep(Duration::from_secs(1)).await;
    }
}

/// One stream from its creation on, and what its clients were told.
struct Stream {
    address: StreamAddress,
    has_ttl: bool,
    /// When the latest request was sent that has certainly renewed the stream.
    used_at: Cell<Duration>,
    has_lost_request: Cell<bool>,
    has_expired: Cell<bool>,
    /// The last message of each acknowledged request, with the position after it if that is known.
    acknowledged: RefCell<BTreeMap<String, Option<StreamOffset>>>,
    rejected: RefCell<BTreeSet<String>>,
    /// The ends that responses have reported for the closed stream.
    closed_ends: RefCell<BTreeSet<StreamOffset>>,
}

impl Stream {
    fn new(name: &str, has_ttl: bool) -> Self {
        Self {
            address: address(TOPIC, name),
            has_ttl,
            used_at: Cell::new(os::now()),
            has_lost_request: Cell::new(false),
            has_expired: Cell::new(false),
            acknowledged: RefCell::default(),
            rejected: RefCell::default(),
            closed_ends: RefCell::default(),
        }
    }

    /// Returns the stream's end, unless the stream was given up. `old_offset` is from its deleted predecessor.
    async fn run(&self, old_offset: Option<StreamOffset>) -> Option<StreamOffset> {
        self.send(creation(self.has_ttl.then_some(TTL)), Vec::new()).await.expect("a creation is not rejected");
        // A lost creation could start a second stream after this one has expired.
        if self.has_ttl && self.has_lost_request.get() {
            return None;
        }

        let time = random::millis(..pick(&[300, 3_000, 20_000]));
        let close = async {
            world().finishing.run_until_cancelled(sleep(time)).await;
            _ = self.send(append(None, true), Vec::new()).await;
        };
        let take_over = async {
            sleep(time.mul_f64(pick(&[0.0, 0.3, 0.6]))).await;
            self.produce("p", 1).await;
        };
        let writers =
            async { tokio::join!(close, self.produce("p", 0), take_over, self.produce("q", 0), self.append()) };
        // Without a live reader, only the appends renew the stream.
        let readers = (0..pick(&[0, 2, 2])).map(|_| self.follow(None));
        let (_, followed) = tokio::join!(writers, join_all(readers));

        let whole = self.follow(None).await?;
        self.check(&whole);
        assert!(
            followed.iter().flatten().all(|got| *got == whole),
            "{:?}: {followed:?} is not {whole:?}",
            self.address
        );
        self.check_offsets(&whole, old_offset).await;
        whole.next.filter(|_| !self.has_expired.get())
    }

    /// Sends a request once. Returns `None` if it has failed because of a fault.
    async fn attempt(&self, action: Action, texts: Vec<String>) -> Option<Result<StreamReply, StreamError>> {
        let sent_at = os::now();
        let result =
            request("stream write", |gateway| write(gateway, self.address.clone(), action.clone(), texts)).await;
        debug!("{:?}: {action:?} got {result:?}", self.address.name);
        match result {
            Ok(reply) => {
                self.used_at.set(self.used_at.get().max(if reply.is_written { sent_at } else { Duration::ZERO }));
                self.closed_ends.borrow_mut().extend(reply.end.filter(|_| reply.is_closed));
                Some(Ok(reply))
            }
            Err(failure) => {
                let error = stream_error(&failure);
                assert!(error.is_some() || failure.is_transient(), "{:?}: {action:?} got {failure}", self.address);
                self.has_lost_request.set(self.has_lost_request.get() || failure.may_have_effect());
                match error? {
                    StreamError::NotFound if action != Action::Delete => self.note_expiry(),
                    StreamError::Closed { end } => _ = self.closed_ends.borrow_mut().insert(end),
                    _ => {}
                }
                error.map(Err)
            }
        }
    }

    /// Repeats a request until it has a result.
    async fn send(&self, action: Action, texts: Vec<String>) -> Result<StreamReply, StreamError> {
        loop {
            if let Some(result) = self.attempt(action.clone(), texts.clone()).await {
                return result;
            }
        }
    }

    fn note_expiry(&self) {
        let age = os::now() - self.used_at.get();
        assert!(self.has_ttl && age >= EXPIRY_AGE_MIN, "{:?} is gone {age:?} after its last use", self.address);
        self.has_expired.set(true);
    }

    fn acknowledge(&self, text: String, reply: StreamReply) {
        self.acknowledged.borrow_mut().insert(text, reply.end.filter(|_| reply.is_written));
    }

    /// Writes `ID EPOCH SEQ` until the producer is fenced or the stream is closed. Some requests have two messages.
    async fn produce(&self, id: &str, epoch: u64) {
        let pause_max_ms = pick(&[50, 1_000]);
        for seq in 0.. {
            let text = format!("{id} {epoch} {seq:06}");
            let texts = one_in(3).then(|| format!("before {text}")).into_iter().chain([text.clone()]).collect();
            match self.send(append(Some((id, epoch, seq)), false), texts).await {
                Ok(reply) => self.acknowledge(text, reply),
                Err(StreamError::Closed { .. }) => {
                    self.rejected.borrow_mut().insert(text);
                    return;
                }
                Err(StreamError::Fenced { current: 1 }) if (id, epoch) == ("p", 0) => return,
                Err(StreamError::NotFound) => return,
                Err(error) => panic!("{:?}: {text} is rejected: {error}", self.address),
            }
            sleep(random::millis(..pause_max_ms)).await;
        }
    }

    /// Sends each append only once, so only the node's own retries could repeat it.
    async fn append(&self) {
        while self.closed_ends.borrow().is_empty() && !self.has_expired.get() {
            let send = async |_| {
                let text = format!("plain {}", random::number(..));
                match self.attempt(append(None, false), vec![text.clone()]).await {
                    Some(Ok(reply)) => self.acknowledge(text, reply),
                    Some(Err(_)) => _ = self.rejected.borrow_mut().insert(text),
                    None => {}
                }
            };
            // Requests that arrive together become one write of the leader.
            join_all((0..pick(&[1, 3])).map(send)).await;
            sleep(random::millis(..500)).await;
        }
    }

    /// Reads through one node after another until the stream is closed. Returns `None` if it has expired.
    async fn follow(&self, start: Option<StreamOffset>) -> Option<Received> {
        let mut all = Received { next: start, ..Received::default() };
        while !all.is_closed {
            let start = all.next.map_or(StreamStart::Beginning, StreamStart::After);
            let time = random::millis(..pick(&[1, 4_000]));
            match request("stream read", |gateway| read(gateway, self.address.clone(), start, time)).await {
                Ok(received) => all = Received { texts: [all.texts, received.texts].concat(), ..received },
                Err(failure) if stream_error(&failure) == Some(StreamError::NotFound) => {
                    self.note_expiry();
                    return None;
                }
                Err(failure) => assert!(failure.is_transient(), "{:?}: {start:?} got {failure}", self.address),
            }
            sleep(random::millis(..100)).await;
        }
        Some(all)
    }

    fn check(&self, whole: &Received) {
        let name = &self.address.name;
        let stored = BTreeSet::from_iter(&whole.texts);
        assert_eq!(stored.len(), whole.texts.len(), "{name:?} has a message twice: {whole:?}");
        for text in self.acknowledged.borrow().keys() {
            assert!(stored.contains(text), "{name:?} lacks the acknowledged message {text}");
        }
        for text in self.rejected.borrow().iter() {
            assert!(!stored.contains(text), "{name:?} has the rejected message {text}");
        }

        for id in ["p ", "q "] {
            let own = Vec::from_iter(whole.texts.iter().filter(|text| text.starts_with(id)));
            assert!(own.is_sorted(), "{name:?} has a producer out of order, or after it was fenced: {own:?}");
        }
        for (place, text) in whole.texts.iter().enumerate() {
            let partner = text.strip_prefix("before ");
            assert!(
                partner.is_none() || whole.texts.get(place + 1).map(String::as_str) == partner,
                "{name:?} splits {text}"
            );
        }
        let ends = self.closed_ends.borrow();
        assert!(
            ends.iter().all(|end| Some(*end) == whole.next),
            "{name:?} was closed at {ends:?}, not at {:?}",
            whole.next
        );
    }

    /// A response's offset is the position after its messages, and an offset of the predecessor is refused.
    async fn check_offsets(&self, whole: &Received, old_offset: Option<StreamOffset>) {
        let known = random::shuffled(Vec::from_iter(self.acknowledged.borrow().clone()));
        if let Some((text, offset)) = known.into_iter().find(|(_, offset)| offset.is_some())
            && let Some(rest) = self.follow(offset).await
        {
            let expected = whole.texts.iter().skip_while(|other| **other != text).skip(1);
            assert!(rest.texts.iter().eq(expected), "{:?}: the offset after {text} leads to {rest:?}", self.address);
        }

        if let Some(start) = old_offset.map(StreamStart::After) {
            let result =
                retry("stream read", |gateway| read(gateway, self.address.clone(), start, Duration::ZERO)).await;
            match result.as_ref().map_err(stream_error) {
                Err(Some(StreamError::OffsetGone)) => {}
                Err(Some(StreamError::NotFound)) => self.note_expiry(),
                _ => panic!("{:?}: an offset of its predecessor got {result:?}", self.address),
            }
        }
    }
}
