//! The client's producer and consumer over a bad network and with a missing or killed node: acknowledged records are
//! not lost, their order is kept, and memory and waits are limited.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tidegate_client::{Client, Delivery, NewRecord, NewTopic, Producer, ProducerError, Until};
use tidegate_tests::process::{Process, in_own_process};
use tidegate_tests::proxy::{Faults, Proxy};
use tidegate_types::SideEffects;
use tokio::sync::Mutex;

const PARTITIONS: u32 = 4;
/// These tests measure memory and time, so they run one after the other.
static ALONE: Mutex<()> = Mutex::const_new(());

async fn make_topic(node: &Process) {
    let topic = NewTopic { partitions: Some(PARTITIONS), ..NewTopic::default() };
    Client::new(&node.url()).unwrap().ensure_topic("t", &topic).await.unwrap();
}

fn record(number: u64) -> NewRecord {
    NewRecord::bytes(number.to_be_bytes().to_vec())
}

fn partition_of(number: u64) -> u32 {
    u32::try_from(number % u64::from(PARTITIONS)).unwrap()
}

/// All numbers in the log, by partition and in the order of their offsets, which must have no gap. `url` may be a
/// proxy.
async fn read_all(url: &str) -> Vec<Vec<u64>> {
    let client = Client::new(url).unwrap();
    let mut consumer = client
        .consumer()
        .topic("t")
        .until(Until::Latest)
        .retry_backoff(Duration::from_millis(5))
        .build()
        .await
        .unwrap();
    let mut found = vec![Vec::new(); PARTITIONS as usize];
    while let Some(batch) = consumer.next().await.unwrap() {
        let log = &mut found[batch.partition as usize];
        for record in batch.iter() {
            assert_eq!(record.offset.get(), log.len() as u64, "no gap and no repetition");
            log.push(u64::from_be_bytes(record.value.unwrap().try_into().unwrap()));
        }
    }
    println!("read {} records; {:?}", found.iter().map(Vec::len).sum::<usize>(), consumer.metrics());
    found
}

/// Sends the numbers `[from, to)`, each to its partition, and waits for all deliveries, whose offsets must rise.
/// Returns those that failed.
async fn send_all(producer: &Producer, from: u64, to: u64) -> Vec<(u64, ProducerError)> {
    send(producer, from, to, Some(vec![None; PARTITIONS as usize])).await
}

/// The same. If the offsets of deliveries must rise, `next` has the lowest possible offset for each partition.
async fn send(
    producer: &Producer,
    from: u64,
    to: u64,
    mut next: Option<Vec<Option<u64>>>,
) -> Vec<(u64, ProducerError)> {
    let mut open = VecDeque::new();
    let mut failed = Vec::new();
    for number in from..to {
        open.push_back((number, producer.send_to("t", partition_of(number), record(number)).await.unwrap()));
        if open.len() > 100_000 {
            let (number, delivery) = open.pop_front().unwrap();
            hear(number, delivery, next.as_deref_mut(), &mut failed).await;
        }
    }
    producer.flush().await.unwrap_or_else(|error| println!("a flush saw a failure: {error}"));
    for (number, delivery) in open {
        hear(number, delivery, next.as_deref_mut(), &mut failed).await;
    }
    failed
}

async fn hear(
    number: u64,
    delivery: Delivery,
    next: Option<&mut [Option<u64>]>,
    failed: &mut Vec<(u64, ProducerError)>,
) {
    match delivery.await {
        Ok(position) => {
            let partition = position.partition as usize;
            assert_eq!(position.partition, partition_of(number));
            if let Some(next) = next {
                assert!(next[partition] < Some(position.offset), "deliveries rise with the order of sending");
                next[partition] = Some(position.offset);
            }
        }
        Err(error) => failed.push((number, error)),
    }
}

/// The numbers in the order of their first copies, and the number of further copies.
fn first_copies(log: &[u64], count: u64) -> (Vec<u64>, usize) {
    let mut seen = vec![false; usize::try_from(count).unwrap()];
    let first: Vec<u64> =
        log.iter().copied().filter(|n| !std::mem::replace(&mut seen[usize::try_from(*n).unwrap()], true)).collect();
    let repeated = log.len() - first.len();
    (first, repeated)
}

/// Checks that each partition has its numbers below `count` once and in order.
fn assert_once_in_order(logs: &[Vec<u64>], count: u64) {
    for (partition, log) in logs.iter().enumerate() {
        let wanted = (0..count).filter(|number| partition_of(*number) as usize == partition);
        assert!(
            log.iter().copied().eq(wanted),
            "partition {partition}: {} of {}",
            log.len(),
            count / u64::from(PARTITIONS)
        );
    }
}

/// A million records over a bad network, with five requests in progress for each partition, are written once and in
/// order. A consumer over the same network reads each of them once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_million_records_over_a_bad_network() {
    const COUNT: u64 = 1_000_000;
    let _alone = ALONE.lock().await;
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make_topic(&node).await;
    let seed = uuid::Uuid::new_v4().as_u64_pair().0;
    println!("seed {seed}");
    let proxy = Proxy::start(node.address(), seed).await.unwrap();
    let client = Client::new(&proxy.url()).unwrap();
    let producer = client
        .producer()
        .batch_bytes(16 << 10)
        .retry_backoff(Duration::from_millis(2))
        .retry_backoff_max(Duration::from_millis(20))
        .build()
        .unwrap();
    proxy.set_faults(Faults::each(20));
    let start = Instant::now();
    let failed = send_all(&producer, 0, COUNT).await;
    producer.close().await.unwrap();
    println!("sent in {:?}: {:?}; {:?}", start.elapsed(), producer.metrics(), proxy.counts());
    assert!(failed.is_empty(), "{:?}", failed.first());
    assert!(proxy.counts().broken() > 20, "the network was bad: {:?}", proxy.counts());
    assert!(producer.metrics().retries >= proxy.counts().lost_answers);

    let found = read_all(&node.url()).await;
    assert_once_in_order(&found, COUNT);
    let broken = proxy.counts().broken();
    proxy.set_faults(Faults::each(60));
    for turn in 0.. {
        assert!(read_all(&proxy.url()).await == found, "a bad network changes nothing of what is read");
        // If few fetches are needed, none of them may hit a fault.
        if proxy.counts().broken() > broken {
            break;
        }
        assert!(turn < 50, "the network was never bad for the consumer");
    }
}

/// Without idempotence and with five requests in progress, a million records over a bad network are all written. A
/// record can be overtaken only by the four batches that are sent at the same time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-long"]
async fn a_million_records_without_idempotence() {
    const COUNT: u64 = 1_000_000;
    const IN_FLIGHT: u64 = 5;
    const BATCH_BYTES: u64 = 4 << 10;
    // A record with eight bytes of value counts as 32 bytes.
    const RECORDS: u64 = BATCH_BYTES / 32;
    let _alone = ALONE.lock().await;
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make_topic(&node).await;
    let seed = uuid::Uuid::new_v4().as_u64_pair().0;
    println!("seed {seed}");
    let proxy = Proxy::start(node.address(), seed).await.unwrap();
    let client = Client::new(&proxy.url()).unwrap();
    let producer = client
        .producer()
        .idempotent(false)
        .max_in_flight(usize::try_from(IN_FLIGHT).unwrap())
        .batch_bytes(usize::try_from(BATCH_BYTES).unwrap())
        .retry_backoff(Duration::from_millis(2))
        .retry_backoff_max(Duration::from_millis(20))
        .build()
        .unwrap();
    proxy.set_faults(Faults::each(20));
    let failed = send(&producer, 0, COUNT, None).await;
    producer.close().await.unwrap();
    println!("{:?}; {:?}", producer.metrics(), proxy.counts());
    assert!(failed.is_empty(), "{:?}", failed.first());
    assert!(proxy.counts().broken() > 20, "the network was bad: {:?}", proxy.counts());
    let mut overtaken = 0;
    let mut farthest = 0;
    for (partition, log) in read_all(&node.url()).await.iter().enumerate() {
        let (first, _) = first_copies(log, COUNT);
        let mut highest = 0;
        for number in &first {
            highest = highest.max(*number);
            overtaken += u64::from(highest > *number);
            farthest = farthest.max((highest - number) / u64::from(PARTITIONS));
        }
        let mut all = first;
        all.sort_unstable();
        let wanted = (0..COUNT).filter(|number| partition_of(*number) as usize == partition);
        assert!(
            all.iter().copied().eq(wanted),
            "partition {partition}: {} of {}",
            all.len(),
            COUNT / u64::from(PARTITIONS)
        );
    }
    println!("{overtaken} records were overtaken, by {farthest} places at most");
    assert!(overtaken > 0, "failures were felt");
    assert!(farthest <= IN_FLIGHT * RECORDS, "a record was overtaken by one that stood {farthest} places behind it");
}

/// While the node is unreachable, `send` waits and then fails because the buffer is full. The buffer and the process's
/// memory stay within their limits, and accepted records fail after their timeout. When the node is back, sending
/// continues.
#[test]
fn an_unreachable_node() {
    let _alone = ALONE.blocking_lock();
    in_own_process(send_to_an_unreachable_node);
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn send_to_an_unreachable_node() {
    const BUFFER: usize = 1 << 20;
    const MAX_BLOCK: Duration = Duration::from_millis(300);
    const DELIVERY: Duration = Duration::from_secs(2);
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make_topic(&node).await;
    let proxy = Proxy::start(node.address(), 1).await.unwrap();
    let client = Client::new(&proxy.url()).unwrap();
    let producer =
        client.producer().buffer_bytes(BUFFER).max_block(MAX_BLOCK).delivery_timeout(DELIVERY).build().unwrap();
    producer.send("t", record(0)).await.unwrap().await.unwrap();

    proxy.set_gone(true).await.unwrap();
    let large = |n: u8| NewRecord::bytes(vec![n; 10_000]);
    let start = Instant::now();
    let mut taken = Vec::new();
    let (error, waited) = loop {
        let before = Instant::now();
        match producer.send("t", large(1)).await {
            Ok(delivery) => taken.push(delivery),
            Err(error) => break (error, before.elapsed()),
        }
        assert!(producer.metrics().buffered_bytes <= BUFFER);
    };
    assert!(matches!(error, ProducerError::BufferFull(waited) if waited == MAX_BLOCK), "{error}");
    assert!(waited >= MAX_BLOCK && waited < DELIVERY, "{waited:?}");
    assert!(taken.len() > 90 && taken.len() * 10_000 < BUFFER, "{} taken", taken.len());
    let mut last = None;
    let mut certain = 0;
    for delivery in taken {
        let error = delivery.await.unwrap_err();
        // Records in progress when the connection broke may have been written.
        let ProducerError::Expired { after: DELIVERY, side_effects, .. } = &error else { panic!("{error}") };
        certain += u32::from(*side_effects == SideEffects::None);
        last = error.cause().map(ToString::to_string);
    }
    assert!(certain > 0, "most were never sent");
    assert!(last.is_some_and(|cause| cause.contains("cannot connect to")), "the error has the reason");
    assert!((DELIVERY..DELIVERY * 3).contains(&start.elapsed()), "{:?}", start.elapsed());
    assert_eq!(producer.metrics().buffered_bytes, 0);

    offer_half_a_gigabyte(&client, BUFFER).await;

    proxy.set_gone(false).await.unwrap();
    let delivery = loop {
        match producer.send("t", record(1)).await {
            Ok(delivery) => break delivery,
            Err(ProducerError::BufferFull(_)) => {}
            Err(error) => panic!("{error}"),
        }
    };
    delivery.await.unwrap();
    producer.flush().await.ok();
    assert_eq!(producer.metrics().buffered_bytes, 0);
}

/// Many tasks send half a gigabyte to a producer whose node is unreachable. All records beyond the buffer are refused,
/// and memory stays within its limit.
async fn offer_half_a_gigabyte(client: &Client, buffer: usize) {
    const TASKS: usize = 500;
    const EACH: usize = 100;
    const BYTES: usize = 10_000;
    let lasting = Duration::from_secs(600);
    let producer = client
        .producer()
        .buffer_bytes(buffer)
        .max_block(Duration::from_millis(20))
        .delivery_timeout(lasting)
        .build()
        .unwrap();
    // The client knows the topic's partitions from before.
    let before = resident_bytes();
    let mut offers = tokio::task::JoinSet::new();
    for _ in 0..TASKS {
        let producer = producer.clone();
        offers.spawn(async move {
            let mut refused = 0;
            for _ in 0..EACH {
                match producer.send("t", NewRecord::bytes(vec![2; BYTES])).await {
                    Ok(delivery) => drop(delivery),
                    Err(ProducerError::BufferFull(_)) => refused += 1,
                    Err(error) => panic!("{error}"),
                }
            }
            refused
        });
    }
    let mut refused = 0;
    let mut most = 0;
    loop {
        most = most.max(resident_bytes());
        assert!(producer.metrics().buffered_bytes <= buffer);
        match tokio::time::timeout(Duration::from_millis(5), offers.join_next()).await {
            Ok(Some(count)) => refused += count.unwrap(),
            Ok(None) => break,
            Err(_) => {}
        }
    }
    let grown = most.saturating_sub(before);
    let taken = TASKS * EACH - refused;
    println!(
        "{refused} of {} offers were refused; memory grew by {} KiB; {:?}",
        TASKS * EACH,
        grown >> 10,
        producer.metrics()
    );
    assert!(taken > 0 && taken * BYTES <= buffer && refused > TASKS * EACH * 9 / 10, "{refused} were refused");
    assert!(grown < 64 << 20, "memory grew by {grown} bytes");
}

/// The resident memory of this process.
fn resident_bytes() -> usize {
    let pages =
        std::fs::read_to_string("/proc/self/statm").unwrap().split(' ').nth(1).unwrap().parse::<usize>().unwrap();
    pages * 4_096
}

/// If the node is killed repeatedly while records are sent, no acknowledged record is lost, none is written twice, and
/// the producer continues by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_kills() {
    const LIVES: u64 = 4;
    const COUNT: u64 = 60_000;
    let _alone = ALONE.lock().await;
    let data = tempfile::tempdir().unwrap();
    let mut node = Process::start(data.path()).unwrap();
    make_topic(&node).await;
    let proxy = Proxy::start(node.address(), 7).await.unwrap();
    let client = Client::new(&proxy.url()).unwrap();
    let producer = client.producer().batch_bytes(4 << 10).build().unwrap();
    for life in 0..LIVES {
        let sending = {
            let producer = producer.clone();
            tokio::spawn(async move { send_all(&producer, life * COUNT, (life + 1) * COUNT).await })
        };
        // The node is killed when a part of this round's records is acknowledged.
        let part = life * COUNT + COUNT / 5;
        while producer.metrics().acknowledged_records < part {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let _refusing = node.port();
        node.kill().unwrap();
        node = Process::start(data.path()).unwrap();
        proxy.set_node(node.address());
        let failed = sending.await.unwrap();
        assert!(failed.is_empty(), "{:?}", failed.first());
    }
    producer.close().await.unwrap();
    println!("{:?}", producer.metrics());
    assert!(producer.metrics().retries >= LIVES, "kills caused no retries");
    assert_once_in_order(&read_all(&node.url()).await, LIVES * COUNT);
}
