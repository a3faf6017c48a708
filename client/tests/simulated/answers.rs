//! Tests how the client handles oversized, damaged and inconsistent responses, and in which order it reports errors.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tidegate_client::{Client, Error, Fetch, ProduceOptions, StartPosition, Until};

use crate::fake::{Fake, Says, batch, cluster, offsets, problem, topic_of};

/// The resident memory of this process in bytes.
fn resident_bytes() -> usize {
    let pages =
        std::fs::read_to_string("/proc/self/statm").unwrap().split(' ').nth(1).unwrap().parse::<usize>().unwrap();
    pages * 4_096
}

/// A client reads no more bytes than the response can have, whatever its length header says.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_are_limited() {
    // Other tests would count in the memory of this process, so the test runs itself in a child.
    const IS_CHILD: &str = "TEST_HAS_OWN_PROCESS";
    if std::env::var_os(IS_CHILD).is_none() {
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.args(["--exact", "answers::responses_are_limited"]).env(IS_CHILD, "1").output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        return assert!(printed.contains("ok. 1 passed;"), "{printed}");
    }

    for announced in [None, Some(500 << 20), Some(usize::MAX / 2)] {
        let fake = Fake::start(move |_: &str, _: &[u8]| Says::Flood(announced)).await;
        let client = fake.client();
        let before = resident_bytes();
        let fetch = Fetch { max_bytes: Some(1 << 20), ..Fetch::from_offset(0) };
        let errors = [
            client.fetch_batches("t", 0, &fetch).await.unwrap_err(),
            client.describe_topic("t").await.unwrap_err(),
            client.offsets("t", 0, None).await.unwrap_err(),
            client.produce("t", &[], &ProduceOptions::default()).await.unwrap_err(),
            client.fetch_value("t", 0, 0).await.unwrap_err(),
        ];
        let grown = resident_bytes().saturating_sub(before);
        for error in errors {
            assert!(matches!(&error, Error::BadResponse { reason, .. } if reason.contains("more than the")), "{error}");
        }
        assert!(grown < 100 << 20, "memory grew by {grown} bytes");
    }
}

/// A single batch may be larger than requested.
#[tokio::test]
async fn large_batch() {
    let large = batch(0, 200_000);
    assert!(large.len() > 1 << 20);
    let one = large.clone();
    let two = [large.clone(), batch(200_000, 200_000)].concat();
    let fake = Fake::start(move |line: &str, _: &[u8]| match line {
        line if line.contains("offset=0") => Says::Batches(one.clone(), 200_000),
        _ => Says::Batches(two.clone(), 400_000),
    })
    .await;
    let fetch = |offset| Fetch { max_bytes: Some(1 << 20), ..Fetch::from_offset(offset) };
    assert_eq!(fake.client().fetch_batches("t", 0, &fetch(0)).await.unwrap().bytes, large);
    let error = fake.client().fetch_batches("t", 0, &fetch(1)).await.unwrap_err();
    assert!(matches!(error, Error::BadResponse { .. }), "{error}");
}

/// A damaged, incomplete or inconsistent response is an error. None of its records is returned, and the request is not
/// retried forever.
#[tokio::test]
async fn damaged_responses() {
    let whole = || batch(0, 3);
    let responses: [(Vec<u8>, u64); 7] = [
        ([whole(), vec![0; 500]].concat(), 3),
        (vec![0; 500], 500),
        ([whole(), b"more".to_vec()].concat(), 3),
        (whole()[..whole().len() - 1].to_vec(), 3),
        (whole(), 5),
        (whole(), 0),
        (Vec::new(), 5),
    ];
    for (number, (bytes, next)) in responses.into_iter().enumerate() {
        let fetches = Arc::new(Mutex::new(0));
        let seen = Arc::clone(&fetches);
        let fake = Fake::start(move |line: &str, _: &[u8]| match line {
            line if line.contains("/batches?") => {
                *seen.lock() += 1;
                Says::Batches(bytes.clone(), next)
            }
            line if line.contains("/offsets") => offsets(5),
            line if line.contains("/nodes") => Says::Json(200, cluster(&[])),
            _ => Says::Json(200, topic_of(1, 1)),
        })
        .await;
        let error = fake.client().fetch_batches("t", 0, &Fetch::from_offset(0)).await.unwrap_err();
        assert!(matches!(error, Error::BadResponse { .. }), "{number}: {error}");
        let mut consumer = fake.client().consumer().topic("t").until(Until::Latest).build().await.unwrap();
        let told =
            tokio::time::timeout(Duration::from_secs(10), consumer.next()).await.expect("it does not ask for ever");
        assert!(matches!(told.unwrap_err().error, Error::BadResponse { .. }), "{number}");
        assert_eq!((consumer.position("t", 0), *fetches.lock()), (Some(0), 2), "{number}");
        assert!(consumer.next().await.unwrap().is_none(), "{number}: told once");
    }
}

/// A JSON page with offsets outside its range is an error.
#[tokio::test]
async fn inconsistent_pages() {
    let page = |offsets: &[u64], next: u64| {
        let records: Vec<_> =
            offsets.iter().map(|n| json!({"partition": 0, "offset": n, "timestamp": 1, "text": "x"})).collect();
        json!({"records": records, "next_offset": next, "high_watermark": 9, "log_start_offset": 0, "caught_up": false})
    };
    for (page, is_good) in [
        (page(&[4, 5], 6), true),
        (page(&[5], 9), true),
        (page(&[], 4), true),
        (page(&[], 8), true),
        (page(&[3], 6), false),
        (page(&[5, 5], 6), false),
        (page(&[5], 5), false),
        (page(&[], 3), false),
        (page(&[u64::MAX], u64::MAX), false),
        (page(&[], u64::MAX), false),
    ] {
        let response = page.clone();
        let fake = Fake::start(move |_: &str, _: &[u8]| Says::Json(200, response.clone())).await;
        let fetched = fake.client().fetch("t", 0, &Fetch::from_offset(4)).await;
        assert!(
            fetched.is_ok() == is_good && matches!(&fetched, Ok(_) | Err(Error::BadResponse { .. })),
            "{page}: {fetched:?}"
        );
    }
}

/// Records that were fetched before an error are returned before it, also after a pause.
#[tokio::test]
async fn errors_come_last() {
    // The offsets of the second partition are only returned after the first one has failed.
    let failed = Arc::new(Mutex::new(false));
    let seen = Arc::clone(&failed);
    let script = move |line: &str, _: &[u8]| {
        let mut failed = seen.lock();
        match line {
            line if line.contains("/partitions/0/batches?") && line.contains("offset=0") => {
                Says::Batches([batch(0, 3), batch(3, 1)].concat(), 4)
            }
            line if line.contains("/partitions/0/batches?") => {
                *failed = true;
                problem(404, "topic-not-found", false, "none")
            }
            line if line.contains("/partitions/1/batches?") => Says::Silence,
            line if line.contains("/partitions/1/offsets") && !*failed => {
                problem(503, "leader-unavailable", true, "none")
            }
            line if line.contains("/offsets") => offsets(0),
            line if line.contains("/nodes") => Says::Json(200, cluster(&[])),
            _ => Says::Json(200, topic_of(2, 1)),
        }
    };
    let fake = Fake::start(script).await;
    let client = Client::builder(&fake.url()).build().unwrap();
    for is_paused in [false, true] {
        *failed.lock() = false;
        let mut consumer = client.consumer().topic("t").retry_backoff(Duration::from_millis(20)).build().await.unwrap();
        if is_paused {
            consumer.pause("t", 0).unwrap();
            tokio::time::timeout(Duration::from_millis(50), consumer.next()).await.unwrap_err();
            consumer.resume("t", 0).unwrap();
        }
        let mut counts = Vec::new();
        let error = loop {
            match consumer.next().await {
                Ok(batch) => counts.push(batch.unwrap().len()),
                Err(error) => break error,
            }
        };
        assert_eq!((counts, error.partition, consumer.position("t", 0)), (vec![3, 1], 0, Some(4)), "{error}");
    }
}

/// Every request, including the first, is limited to its partition's portion of `prefetch_bytes`.
#[tokio::test]
async fn the_prefetch_is_divided() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&asked);
    let fake = Fake::start(move |line: &str, _: &[u8]| match line {
        line if line.contains("/batches?") => {
            let bytes = line.split("max_bytes=").nth(1).unwrap().split(['&', ' ']).next().unwrap();
            seen.lock().push(bytes.parse::<usize>().unwrap());
            Says::Silence
        }
        line if line.contains("/offsets") => offsets(5),
        line if line.contains("/nodes") => Says::Json(200, cluster(&[])),
        _ => Says::Json(200, topic_of(2, 1)),
    })
    .await;
    let consumer =
        fake.client().consumer().topic("t").topic("u").topic("v").prefetch_bytes(1_200_000).build().await.unwrap();
    while asked.lock().len() < 6 {
        tokio::task::yield_now().await;
    }
    assert_eq!(*asked.lock(), [100_000; 6]);
    drop(consumer);
}

/// The leader is replaced during a snapshot. The new one does not know yet that the last records were acknowledged.
#[tokio::test]
async fn a_snapshot_does_not_end_at_a_low_high_watermark() {
    let has_asked = AtomicBool::new(false);
    let fake = Fake::start(move |line: &str, _: &[u8]| match line {
        line if line.contains("/batches?") => Says::Batches(Vec::new(), 1000),
        line if line.contains("/offsets") && has_asked.swap(true, Ordering::Relaxed) => {
            problem(503, "leader-unavailable", true, "none")
        }
        line if line.contains("/offsets") => offsets(1005),
        line if line.contains("/nodes") => Says::Json(200, cluster(&[])),
        _ => Says::Json(200, topic_of(1, 1)),
    })
    .await;

    let builder = fake.client().consumer().snapshot(true).retry_timeout(Some(Duration::from_millis(100)));
    let mut consumer =
        builder.partition_between("t", 0, StartPosition::Offset(1000), Until::Latest).build().await.unwrap();
    let stopped = consumer.next().await.map(|batch| batch.is_some()).unwrap_err();
    assert_eq!(stopped.error.problem().unwrap().code, "leader-unavailable");
}
