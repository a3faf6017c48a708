//! Exactly once: clients repeat each request until they get a response, over a network that loses, repeats, delays and
//! reorders requests, while the node is killed repeatedly. Each record exists once, at the offset of its response.

use std::time::Duration;

use tidegate_tests::campaigns::chaos::{self, Account, Form, Mode, RunConfig, Work};
use tidegate_tests::proxy::Faults;
use tokio::sync::Mutex;

/// These tests run one after the other, because they need all cores.
static ALONE: Mutex<()> = Mutex::const_new(());

async fn run(work: Work, answers_per_kill: u64) -> Account {
    let _alone = ALONE.lock().await;
    let seed = uuid::Uuid::new_v4().as_u64_pair().0 >> 1;
    let config = RunConfig {
        faults: Faults::every(20, RunConfig::LATE),
        answers_per_kill,
        seed,
        patience: Duration::from_secs(120),
    };
    let account = chaos::run(work, config).await.unwrap_or_else(|error| panic!("{work} seed={seed}: {error:#}"));
    println!("{account}");
    account
}

/// All records were acknowledged and exist once.
fn assert_once(account: &Account) {
    assert!(
        account.outcome.as_ref().is_ok_and(|summary| summary.found > 0 && summary.found == summary.acknowledged),
        "{account}"
    );
}

/// The run had all kinds of faults and kills. With a few hundred requests, some rare faults may be missing.
fn assert_faults(account: &Account) {
    let network = account.network;
    let fates = [
        network.dropped,
        network.cut_requests,
        network.lost_answers,
        network.cut_answers,
        network.duplicated,
        network.strays,
    ];
    let more = [
        network.late_copies,
        network.late_requests,
        network.late_answers,
        network.held_back,
        network.overtaken,
        network.delayed,
    ];
    assert!(fates.iter().chain(&more).all(|count| *count > 0), "{network}");
    assert!(account.deaths.kills + account.deaths.stops >= 2, "{:?}", account.deaths);
}

async fn requests(mode: Mode, count: u64) -> Account {
    let account = run(Work::Requests { mode, count, is_protected: true }, count / 4).await;
    assert_once(&account);
    assert!(account.client["resent"] > 0 && account.client["replayed"] > 0, "{account}");
    account
}

/// Requests with an `Idempotency-Key` can be repeated and are written once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_write_once() {
    assert_faults(&requests(Mode::Key(Form::Json), 2_000).await);
}

/// The same holds for streams of lines, raw values and stored batches.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-long"]
async fn keys_write_once_in_every_format() {
    requests(Mode::Key(Form::Ndjson), 300).await;
    requests(Mode::Key(Form::Raw), 400).await;
    requests(Mode::Key(Form::Batches), 400).await;
}

/// Requests with a producer's sequence are written once and in order, also with several in progress.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequences_write_once() {
    assert_faults(&requests(Mode::Sequence, 800).await);
}

/// The client's producer writes once and in order by default, with five requests in progress.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_producer_writes_once() {
    let account = run(Work::Records { count: 50_000, is_protected: true }, 150).await;
    assert_once(&account);
    assert_faults(&account);
    assert!(account.client["retries"] > 0, "{account}");
}

/// Without a key or sequence, the same network causes duplicates or a wrong order, and the checker finds them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-long"]
async fn without_protection_records_are_duplicated() {
    let requests =
        [Mode::Key(Form::Json), Mode::Sequence].map(|mode| Work::Requests { mode, count: 800, is_protected: false });
    for work in requests.into_iter().chain([Work::Records { count: 30_000, is_protected: false }]) {
        let account = run(work, 10_000).await;
        let contradiction = account.outcome.expect_err("records are there twice").to_string();
        assert!(contradiction.contains("is there twice") || contradiction.contains("stands behind"), "{contradiction}");
    }
}
