//! Long-lived readers of a growing topic, which gets multi-partition writes and conditional appends. Checks that each
//! record is stored once, that conditions hold, and that readers skip nothing, repeat nothing and are always woken.
//! Nothing is deleted from the topic, so any gap is a violation.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tidegate_cluster::{
    Error, Gateway, LogChanges, LogHandle, LogPosition, OffsetReset, ProduceOptions, ProduceResponse, ReadBound,
    RequestIdentity, StartPosition, Topic, TopicChange, TopicCursor, TransactionError,
};
use tidegate_types::{ErrorCode, Offset, PartitionIndex, TopicPartition};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::client::{self, Failure, Record, decode, fetch_limits, new_record, retry};
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

const TOPIC: &str = "streams";
/// How long a reader in a healthy cluster may take to get the last records.
const DELIVERY_MAX: Duration = Duration::from_secs(20);
/// Longer than any run, so that no timeout hides a missed wake-up.
const FOREVER: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    partition: u32,
    offset: u64,
}

/// What the clients know about the topic. Each record's value is a unique number.
#[derive(Default)]
struct Ledger {
    values: BTreeMap<Place, u64>,
    places: BTreeMap<u64, Place>,
    /// The offset after each partition's last record that was acknowledged or read.
    ends: BTreeMap<u32, u64>,
    /// The values whose condition has failed.
    rejected: BTreeSet<u64>,
}

impl Ledger {
    fn observe(&mut self, place: Place, value: u64) {
        assert_eq!(*self.values.entry(place).or_insert(value), value, "streams: the value at {place:?} has changed");
        assert_eq!(*self.places.entry(value).or_insert(place), place, "streams: value {value} is stored twice");

        let end = self.ends.entry(place.partition).or_default();
        *end = (place.offset + 1).max(*end);
    }
}

#[derive(Debug, Clone, Copy)]
enum Interface {
    Subscription,
    LogHandle,
}

#[derive(Debug, Clone)]
struct Reader {
    interface: Interface,
    /// Whether the reader often moves to another node without having had an error.
    reconnects: bool,
    offsets: BTreeMap<u32, u64>,
    cursor: BTreeMap<u32, LogPosition>,
}

/// A message from a node to a reader.
struct Frame {
    partition: u32,
    records: Vec<Record>,
    position: Option<LogPosition>,
}

pub async fn run() {
    let partitions = pick(&[1, 2, 3]);
    client::create_topic(TOPIC, partitions, &[]).await;

    let ledger = &RefCell::default();
    let new = |interface, reconnects| {
        RefCell::new(Reader { interface, reconnects, offsets: BTreeMap::new(), cursor: BTreeMap::new() })
    };
    let readers =
        [new(Interface::Subscription, one_in(2)), new(Interface::LogHandle, false), new(Interface::LogHandle, true)];
    tokio::select! {
        biased;
        _ = join_all(readers.iter().map(|reader| read(ledger, reader))) => {}
        () = write_and_verify(ledger, &readers, partitions) => {}
    }
}

async fn write_and_verify(ledger: &RefCell<Ledger>, readers: &[RefCell<Reader>], partitions: u32) {
    let pause_max_ms = pick(&[300, 1_500]);
    let produce = async |is_conditional| {
        while world().finishing.run_until_cancelled(sleep(random::millis(..pause_max_ms))).await.is_some() {
            if is_conditional { compete(ledger).await } else { write(ledger, ProduceOptions::default()).await }
        }
    };
    let (partitions, _) = tokio::join!(grow(partitions), join_all([false, false, true].map(produce)));

    // The first wait comes before the last writes, because they would wake a reader that has missed a notification.
    until_delivered(ledger, readers).await;
    let options = |index| ProduceOptions { partition: Some(PartitionIndex::new(index)), ..ProduceOptions::default() };
    join_all((0..partitions).map(|index| write(ledger, options(index)))).await;
    until_delivered(ledger, readers).await;

    let ledger = ledger.borrow();
    let stored = ledger.rejected.iter().find_map(|value| ledger.places.get_key_value(value));
    assert_eq!(stored, None, "streams: a value is stored although its condition has failed");
}

async fn until_delivered(ledger: &RefCell<Ledger>, readers: &[RefCell<Reader>]) {
    let deadline = os::now() + DELIVERY_MAX;
    while let Some(reader) = readers.iter().find(|reader| reader.borrow().offsets != ledger.borrow().ends) {
        assert!(os::now() < deadline, "streams: {:?} has not reached {:?}", reader.borrow(), ledger.borrow().ends);
        sleep(Duration::from_millis(50)).await;
    }
}

/// Adds partitions during the faults, and returns their final number.
async fn grow(mut count: u32) -> u32 {
    while count < 6 && world().healed.run_until_cancelled(sleep(random::millis(..12_000))).await.is_some() {
        count += 1;
        let alter = move |gateway: &'static Gateway| async move {
            Ok(gateway.alter_topic(TOPIC, TopicChange { partitions: Some(count), config: BTreeMap::new() }).await?)
        };
        while let Err(failure) = retry("add partition", alter).await {
            assert_eq!(failure.code(), Some(ErrorCode::ValidationFailed), "streams: growing failed with {failure}");
            debug!("streams: the node had an old partition count");
        }
        debug!("streams: the topic has {count} partitions");
    }
    count
}

/// Sends two appends with the same condition.
async fn compete(ledger: &RefCell<Ledger>) {
    let options = ProduceOptions {
        partition: Some(PartitionIndex::new(0)),
        expected_offset: Offset::new(ledger.borrow().ends.get(&0).copied().unwrap_or(0)),
        ..ProduceOptions::default()
    };
    tokio::join!(write(ledger, options.clone()), write(ledger, options));
}

async fn write(ledger: &RefCell<Ledger>, options: ProduceOptions) {
    let values = Vec::from_iter((0..random::number(1..5)).map(|_| random::number(..)));
    let options = ProduceOptions { identity: RequestIdentity::Key(values[0].to_string()), ..options };
    debug!("streams: writing {values:?} with the condition {:?}", options.expected_offset);

    match retry("keyed produce", |gateway| append(gateway, options.clone(), values.clone())).await {
        Ok(response) => {
            for (part, result) in response.partitions.iter().enumerate() {
                let first = result.receipt.as_ref().unwrap().base_offset;
                assert_eq!(first, options.expected_offset.unwrap_or(first), "streams: a condition was ignored");

                let own = values.iter().zip(&response.records).filter(|(_, record)| record.part == part);
                for (offset, (value, _)) in (first.get()..).zip(own) {
                    ledger.borrow_mut().observe(Place { partition: result.partition.get(), offset }, *value);
                }
            }
        }
        Err(Failure::Error(Error::Transaction(TransactionError::ConditionFailed { expected, records_end }))) => {
            debug!("streams: {values:?} expected offset {expected}, but the records end at {records_end}");
            assert!(records_end > expected, "streams: the condition {expected} failed with the end {records_end}");
            ledger.borrow_mut().rejected.extend(values);
        }
        Err(failure) => panic!("streams: writing {values:?} failed with {failure}"),
    }
}

async fn append(gateway: &Gateway, options: ProduceOptions, values: Vec<u64>) -> Result<ProduceResponse, Failure> {
    let timeout = Duration::from_secs(4);
    let topic = gateway.topic(TOPIC)?;
    let options = gateway.route(&topic, ProduceOptions { timeout: Some(timeout), ..options }).await?;

    let mut produce = gateway.produce(&topic, options)?;
    for value in values {
        let bytes = value.to_be_bytes();
        produce.push(&new_record((value % 8 > 0).then_some(&bytes), Some(&bytes)))?;
    }
    Ok(produce.submit()?.wait(timeout).await?)
}

/// Connects a reader to one node after another.
async fn read(ledger: &RefCell<Ledger>, reader: &RefCell<Reader>) {
    loop {
        sleep(random::millis(10..100)).await;
        let machine = world().machine(world().random_node());
        let Some((process, gateway)) = machine.process().zip(machine.gateway()) else { continue };

        debug!(
            "streams: a {:?} on node {} resumes at {:?}",
            reader.borrow().interface,
            machine.id,
            reader.borrow().offsets
        );
        let (sender, mut frames) = channel(1);
        process.requests.spawn_on(serve(gateway, reader.borrow().clone(), sender), process.runtime());

        let reconnects = reader.borrow().reconnects && world().is_running();
        let receive = process.ended.run_until_cancelled(async {
            while let Some(frame) = frames.recv().await {
                // The next node may not know a new partition yet.
                let is_new_partition = frame.records.first().is_some_and(|record| record.offset == 0);
                reader.borrow_mut().receive(&mut ledger.borrow_mut(), frame);
                if reconnects && is_new_partition {
                    break;
                }
            }
        });
        let _ = timeout(if reconnects { random::millis(..1_500) } else { FOREVER }, receive).await;
    }
}

impl Reader {
    fn receive(&mut self, ledger: &mut Ledger, Frame { partition, records, position }: Frame) {
        for Record { offset, value, .. } in records {
            let next = self.offsets.entry(partition).or_default();
            assert_eq!(offset, *next, "streams-{partition}: a {:?} skips or repeats records", self.interface);
            *next += 1;
            ledger.observe(Place { partition, offset }, u64::from_be_bytes(*value.unwrap().first_chunk().unwrap()));
        }
        self.cursor.extend(position.map(|position| (partition, position)));
    }
}

/// The node's side of a connection.
async fn serve(gateway: &Gateway, reader: Reader, frames: Sender<Frame>) {
    let stream = async {
        gateway.check_lease().await?;
        let topic = gateway.topic(TOPIC)?;
        match reader.interface {
            Interface::Subscription => subscribe(gateway, &topic, &reader, &frames).await,
            Interface::LogHandle => follow_topic(gateway, topic, &reader, &frames).await,
        }
    };
    tokio::select! {
        biased;
        () = frames.closed() => {}
        () = gateway.until_draining() => debug!("streams: a stream ends because its node stops"),
        () = gateway.until_lease_expires() => debug!("streams: a stream ends with its node's lease"),
        result = stream => if let Err(failure) = result {
            assert!(failure.is_transient(), "streams: {failure} has ended the stream of {reader:?}");
            debug!("streams: a {:?} ends with {failure}", reader.interface);
        }
    }
}

/// Reads all partitions with one subscription, until the topic grows.
async fn subscribe(gateway: &Gateway, topic: &Topic, reader: &Reader, frames: &Sender<Frame>) -> Result<(), Failure> {
    let start = |name: TopicPartition| {
        let offset = reader.offsets.get(&name.partition.get()).copied().unwrap_or(0);
        (name, StartPosition::Offset(offset))
    };
    let from = topic.partition_names().map(start).collect();
    let mut subscription = gateway.subscribe(from, OffsetReset::Error, ReadBound::LastStable).await?;

    loop {
        let results = tokio::select! {
            biased;
            _ = gateway.until_grown(topic) => return Ok(()),
            results = subscription.next(fetch_limits(FOREVER)) => results?,
            // `next` is cancel safe.
            () = sleep(random::millis(..3)), if one_in(5) => continue,
        };
        for fetched in results {
            let records = decode(&fetched.batches, fetched.start.get());
            let _ = frames.send(Frame { partition: fetched.partition.partition.get(), records, position: None }).await;
        }
    }
}

/// Resumes from a cursor as `api/src/live` does, and reads partitions that are added later from their beginning.
async fn follow_topic(
    gateway: &Gateway,
    mut topic: Arc<Topic>,
    reader: &Reader,
    frames: &Sender<Frame>,
) -> Result<(), Failure> {
    let cursor =
        TopicCursor { is_whole: true, is_in_state: false, positions: reader.cursor.values().copied().collect() };
    let mut positions = gateway.read_cursor(&cursor.encode(topic.id), &topic).await?.cursor.positions;

    let mut logs = FuturesUnordered::new();
    loop {
        for partition in (logs.len() as u32..topic.partition_count()).map(PartitionIndex::new) {
            let log = gateway.open_or_await_log(&topic, partition).await?;
            let saved = positions.iter().copied().find(|position| position.partition == partition);
            logs.push(follow_log(gateway, log, saved, frames));
        }
        positions.clear();

        topic = tokio::select! {
            biased;
            grown = gateway.until_grown(&topic) => grown?,
            Some(result) = logs.next() => return result,
        };
        debug!("streams: a stream adds partitions");
    }
}

async fn follow_log(
    gateway: &Gateway,
    log: LogHandle,
    saved: Option<LogPosition>,
    frames: &Sender<Frame>,
) -> Result<(), Failure> {
    let name = log.id();
    let mut changes = LogChanges::default();
    changes.add(0, &log);
    while !log.is_known() {
        debug!("{name}: a stream waits for a leader");
        until_changed(&mut changes).await?;
    }

    let mut next = saved.map_or(Offset::ZERO, |saved| saved.next_offset);
    if let Some(saved) = saved {
        assert_eq!(log.resume_at(saved)?, next, "{name}: a cursor from epoch {} gets a truncation gap", saved.epoch);
    }

    loop {
        let mut records = Vec::new();
        if next >= log.readable()?.end || log.is_offline() {
            until_changed(&mut changes).await?;
        } else {
            let read = tokio::select! {
                biased;
                read = log.read(next, pick(&[200, 20_000]), gateway.response_memory()) => read?,
                () = log.until_offline() => continue,
            };
            let (batches, end) = read.expect("no record is deleted");
            records = decode(&batches, next.get());
            next = end;
        }
        let _ =
            frames.send(Frame { partition: name.partition.get(), records, position: Some(log.position(next)) }).await;
    }
}

async fn until_changed(changes: &mut LogChanges) -> Result<(), Error> {
    let (_, is_closed) = poll_fn(|context| changes.poll_next(context)).await;
    if is_closed { Err(Error::LeaderUnavailable) } else { Ok(()) }
}
