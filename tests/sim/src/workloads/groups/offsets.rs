//! Groups without members. One commits once and must keep its offset. The other's offset is a register that clients
//! change with conditional commits: writes must be linearizable, and reads may be stale only for a bounded time.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_cluster::{CommitError, Error, Gateway, OffsetCommit};
use tidegate_types::{GroupId, Offset};
use tokio::time::sleep;
use tracing::debug;

use super::ledger::{History, partition_of};
use crate::client::{Failure, request, retry};
use crate::os;
use crate::random::{self, one_in};
use crate::world::world;

pub const TOPIC: &str = "offsets";
/// The number of records in the topic. A commit cannot be beyond the log end, so this limits the register's writes.
pub const LOG_END: u64 = 2_000;

const DORMANT: &str = "dormant";
const DORMANT_OFFSET: u64 = 7;
const REGISTER: &str = "register";

/// Each write has a new, higher value, so the writes that take effect must form a single chain.
#[derive(Default)]
struct Register {
    /// The expected value of each write, by its new value.
    writes: BTreeMap<u64, u64>,
    /// The value that has replaced each earlier value.
    successors: BTreeMap<u64, u64>,
    rejected: BTreeSet<u64>,
    history: History,
}

impl Register {
    fn observe(&mut self, value: u64, sent_at: Duration) {
        let minimum = self.history.minimum(sent_at);
        assert!(value >= minimum, "the register moved back from {minimum} to {value}");
        self.history.raise(value);

        if value > 0 {
            let expected = self.writes[&value];
            let successor = *self.successors.entry(expected).or_insert(value);
            assert_eq!(successor, value, "two conditional commits have replaced the offset {expected}");
        }
    }
}

pub async fn run() {
    retry("commit offset", |gateway| commit(gateway, DORMANT, DORMANT_OFFSET, None)).await.unwrap();
    retry("commit offset", |gateway| commit(gateway, REGISTER, 0, None)).await.unwrap();
    // A late copy of the unconditional commit would reset the register.
    sleep(Duration::from_secs(2)).await;

    let register = RefCell::default();
    tokio::join!(use_register(&register), use_register(&register));

    while !write(&register, read(&register).await).await {}
    read(&register).await;
    assert_eq!(committed(DORMANT).await, DORMANT_OFFSET, "the offset of an unused group has changed");

    let register = register.borrow();
    let applied = register.successors.values().find(|value| register.rejected.contains(value));
    assert_eq!(applied, None, "a commit took effect although its error said that nothing was changed");
}

async fn use_register(register: &RefCell<Register>) {
    while world().is_running() {
        let value = read(register).await;
        sleep(random::millis(..if one_in(2) { 10 } else { 1_500 })).await;

        if (register.borrow().writes.len() as u64) < LOG_END - 100 {
            write(register, value).await;
        }
        sleep(random::millis(..500)).await;
    }
}

async fn read(register: &RefCell<Register>) -> u64 {
    let sent_at = os::now();
    let value = committed(REGISTER).await;
    register.borrow_mut().observe(value, sent_at);
    value
}

/// Sends one conditional commit, and returns whether it was acknowledged.
async fn write(register: &RefCell<Register>, expected: u64) -> bool {
    let sent_at = os::now();
    let value = register.borrow().writes.len() as u64 + 1;
    register.borrow_mut().writes.insert(value, expected);
    let result = request("commit offset", |gateway| commit(gateway, REGISTER, value, Some(expected))).await;

    let mut register = register.borrow_mut();
    let Err(failure) = result else {
        debug!("the register has changed from {expected} to {value}");
        register.observe(value, sent_at);
        return true;
    };

    if let Failure::Error(Error::Commit(CommitError::OffsetChanged { current, .. })) = &failure {
        let current = current.expect("the register has lost its offset").get();
        debug!("the register rejects {value}, because it has {current} instead of {expected}");
        assert_ne!(current, expected, "a commit with the right expected offset was rejected");
        register.observe(current, sent_at);
    } else {
        debug!("writing {value} to the register failed with {failure}");
        assert!(failure.is_transient(), "a conditional commit failed with {failure}");
    }
    if !failure.may_have_effect() {
        register.rejected.insert(value);
    }
    false
}

async fn commit(gateway: &Gateway, group: &str, offset: u64, expected: Option<u64>) -> Result<(), Failure> {
    let commit = OffsetCommit {
        partition: partition_of(TOPIC, 0),
        next_offset: Offset::new(offset).unwrap(),
        leader_epoch: None,
        metadata: String::new(),
        expected: expected.map(|expected| Offset::new(expected).unwrap()),
    };
    Ok(gateway.commit_offsets(&GroupId::new(group).unwrap(), None, vec![commit]).await?)
}

async fn committed(group: &'static str) -> u64 {
    let export =
        |gateway: &'static Gateway| async move { Ok(gateway.export_offsets(&GroupId::new(group).unwrap()).await?) };
    match retry("read offsets", export).await.as_deref() {
        Ok([(_, committed)]) => committed.next_offset.get(),
        other => panic!("the group '{group}' has lost its offset: {other:?}"),
    }
}
