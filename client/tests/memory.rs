//! Tests a producer's memory use while its node is unavailable. The test has its own binary because it measures the
//! memory of the whole process.

#![allow(clippy::unwrap_used, reason = "a failure here is a failed test")]

mod fake;

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fake::{Fake, Says, cluster, topic_of};
use tidegate_client::{NewRecord, Producer, ProducerError};

const PARTITIONS: u32 = 10_000;

/// The resident memory of this process in bytes.
fn resident_bytes() -> usize {
    let pages =
        std::fs::read_to_string("/proc/self/statm").unwrap().split(' ').nth(1).unwrap().parse::<usize>().unwrap();
    pages * 4_096
}

/// A producer that has the topic's route, and whose node does not respond.
async fn orphan(buffer_bytes: usize, linger: Duration) -> Producer {
    let fake = Fake::start(|line: &str, _: &[u8]| match line {
        line if line.contains("/nodes") => Says::Json(200, cluster(&[])),
        line if line.starts_with("get ") => Says::Json(200, topic_of(PARTITIONS, 1)),
        _ => Says::End,
    })
    .await;
    let producer = fake
        .client()
        .producer()
        .buffer_bytes(buffer_bytes)
        .linger(linger)
        .max_block(Duration::from_secs(2))
        .retry_backoff(Duration::from_millis(100))
        .build()
        .unwrap();

    // The error for a missing partition shows that the route is known. On a busy machine, learning the route of so
    // many partitions takes longer than one send may block.
    let mut errors = Vec::new();
    while errors.len() < 30 {
        match producer.send_to("t", PARTITIONS, NewRecord::text("x")).await.unwrap_err() {
            ProducerError::Input(_) => return producer,
            error => errors.push(error),
        }
    }
    panic!("{errors:?}");
}

/// Sends records of one byte until the buffer is full. Returns their number.
async fn fill(producer: &Producer, mut after_each: impl FnMut()) -> u32 {
    let mut taken = 0;
    loop {
        match producer.send_to("t", taken % PARTITIONS, NewRecord::text("x")).await {
            Ok(delivery) => drop(delivery),
            Err(ProducerError::BufferFull(_)) => return taken,
            Err(error) => panic!("{error}"),
        }
        taken += 1;
        after_each();
    }
}

/// Small records take at most three times the buffer, whether in 10,000 partitions or each in its own batch.
#[tokio::test]
async fn memory_of_small_records() {
    const WIDE: usize = 32 << 20;
    let producer = orphan(WIDE, Duration::from_secs(60)).await;
    let before = resident_bytes();
    let taken = fill(&producer, || ()).await;
    let grown = resident_bytes().saturating_sub(before);
    println!("{taken} records in {PARTITIONS} partitions take {} MiB; {:?}", grown >> 20, producer.metrics());
    assert!(taken > 500_000 && producer.metrics().buffered_bytes <= WIDE);
    assert!(grown < 3 * WIDE, "{taken} records take {grown} bytes");

    const NARROW: usize = 8 << 20;
    let flushed = orphan(NARROW, Duration::from_secs(60)).await;
    let before = resident_bytes();
    let flush = || {
        let flushing = pin!(flushed.flush());
        assert!(
            matches!(flushing.poll(&mut Context::from_waker(Waker::noop())), Poll::Pending),
            "nobody takes anything"
        );
    };
    let taken = fill(&flushed, flush).await;
    let grown = resident_bytes().saturating_sub(before);
    println!("{taken} batches take {} MiB; {:?}", grown >> 20, flushed.metrics());
    assert!(taken > 5_000 && flushed.metrics().buffered_bytes <= NARROW);
    assert!(grown < 3 * NARROW, "{taken} batches take {grown} bytes");
}
