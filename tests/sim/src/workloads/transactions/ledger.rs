//! Compares what the writers of a topic were told with what its `read_committed` readers get. Checks that transactions
//! are atomic and durable, that outcomes never change, that no record is stored twice, and that no transaction hangs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::{StartPosition, TransactionDescription};
use tidegate_types::Outcome;
use tokio::time::sleep;
use tracing::debug;

use crate::client::{self, Record, decode, retry};
use crate::random::{self, one_in, pick};

pub struct Ledger {
    pub topic: &'static str,
    pub partition_count: u32,
    transactions: RefCell<Vec<Transaction>>,
    /// The records that were sent. A record's id, which is also its key, is its index in this list.
    sent: RefCell<Vec<Sent>>,
    partitions: Vec<RefCell<Partition>>,
}

#[derive(Default)]
struct Transaction {
    may_commit: bool,
    outcome: Option<Outcome>,
}

struct Sent {
    transaction: usize,
    partition: u32,
    offset: Option<u64>,
}

#[derive(Default)]
struct Partition {
    /// The offsets of the records that readers got.
    read: BTreeSet<u64>,
    /// The highest position that a reader has reached.
    read_end: u64,
    /// The offset after the last record that a commit has reported as visible.
    visible_end: u64,
}

#[derive(Debug, Clone)]
pub struct Batch {
    pub partition: u32,
    pub ids: Range<usize>,
}

pub fn id_of(record: &Record) -> usize {
    usize::from_be_bytes(*record.key.as_ref().and_then(|key| key.first_chunk()).expect("a record's key is its id"))
}

impl Ledger {
    /// Creates the topic. Keys are unique, so compaction must keep every committed record.
    pub async fn create(topic: &'static str) -> Self {
        let compacted = [
            ("cleanup.policy", "compact"),
            ("segment.ms", pick(&["700", "2500"])),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("delete.retention.ms", pick(&["1000", "4000"])),
        ];
        let config: &[_] = if one_in(2) { &compacted } else { &[] };
        let partition_count = pick(&[1, 2, 3]);
        tracing::info!("{topic} has {partition_count} partitions and {config:?}");
        client::create_topic(topic, partition_count, config).await;

        let partitions = (0..partition_count).map(|_| RefCell::default()).collect();
        Self { topic, partition_count, transactions: RefCell::default(), sent: RefCell::default(), partitions }
    }

    /// Returns the number of a new transaction.
    pub fn begin(&self) -> usize {
        let mut transactions = self.transactions.borrow_mut();
        transactions.push(Transaction::default());
        transactions.len() - 1
    }

    pub fn draw_batch(&self, transaction: usize) -> Batch {
        let partition = random::number(..u64::from(self.partition_count)) as u32;
        let mut sent = self.sent.borrow_mut();
        let ids = sent.len()..sent.len() + pick(&[1, 2, 3]);
        sent.extend(ids.clone().map(|_| Sent { transaction, partition, offset: None }));
        debug!("{}-{partition}: transaction {transaction} writes the records {ids:?}", self.topic);
        Batch { partition, ids }
    }

    pub fn acknowledge(&self, batch: &Batch, base_offset: u64) {
        batch.ids.clone().zip(base_offset..).for_each(|(id, offset)| self.place(id, batch.partition, offset));
    }

    fn place(&self, id: usize, partition: u32, offset: u64) {
        let topic = self.topic;
        let sent = &mut self.sent.borrow_mut()[id];
        assert_eq!(sent.partition, partition, "{topic}: record {id} is in the wrong partition");
        assert_eq!(*sent.offset.get_or_insert(offset), offset, "{topic}-{partition}: record {id} is stored twice");
    }

    /// Notes that a client that is not known to be fenced is about to request the commit.
    pub fn allow_commit(&self, transaction: usize) {
        self.transactions.borrow_mut()[transaction].may_commit = true;
    }

    /// Notes an outcome that a response or a read has shown.
    pub fn settle(&self, transaction: usize, outcome: Outcome) {
        let topic = self.topic;
        let known = &mut self.transactions.borrow_mut()[transaction];
        assert!(
            known.may_commit || outcome == Outcome::Abort,
            "{topic}: transaction {transaction} is committed, but its client was fenced or requested no commit"
        );

        match known.outcome.replace(outcome) {
            Some(earlier) => assert_eq!(earlier, outcome, "{topic}: the outcome of transaction {transaction} changed"),
            None => debug!("{topic}: transaction {transaction} ended with {outcome:?}"),
        }
    }

    pub fn is_committed(&self, transaction: usize) -> bool {
        self.transactions.borrow()[transaction].outcome == Some(Outcome::Commit)
    }

    /// Notes that every later read must include the transaction's records.
    pub fn expect_visible(&self, transaction: usize) {
        for sent in self.sent.borrow().iter().filter(|sent| sent.transaction == transaction) {
            let mut partition = self.partitions[sent.partition as usize].borrow_mut();
            partition.visible_end = partition.visible_end.max(sent.offset.map_or(0, |offset| offset + 1));
        }
    }

    /// Checks a record that a reader got.
    pub fn observe(&self, partition: u32, record: &Record) {
        let id = id_of(record);
        self.settle(self.sent.borrow()[id].transaction, Outcome::Commit);
        self.place(id, partition, record.offset);
    }

    pub async fn read_while(&self, goes_on: impl Fn() -> bool) {
        join_all((0..self.partition_count).map(|index| self.read_partition(index, &goes_on))).await;
    }

    async fn read_partition(&self, index: u32, goes_on: impl Fn() -> bool) {
        let topic = self.topic;
        let mut next = 0;
        while goes_on() {
            let visible_end = self.partitions[index as usize].borrow().visible_end;
            let max_wait = Duration::from_millis(pick(&[0, 500]));
            match client::fetch(topic, index, StartPosition::Offset(next), max_wait).await {
                Ok(fetched) => {
                    let stable = fetched.last_stable.get();
                    assert!(
                        !fetched.is_end_known || stable >= visible_end,
                        "{topic}-{index}: the last stable offset is {stable}, but a commit made {visible_end} visible"
                    );
                    self.check_read(index, next..fetched.next_offset.get(), &decode(&fetched.batches, next));
                    next = fetched.next_offset.get().saturating_sub(if one_in(10) { random::number(..200) } else { 0 });
                }
                Err(failure) => assert!(failure.is_transient(), "{topic}-{index}: a fetch at {next} got {failure}"),
            }
            sleep(random::millis(..300 * u64::from(self.partition_count))).await;
        }
    }

    /// Checks that every read of an offset range returns the same records.
    fn check_read(&self, index: u32, range: Range<u64>, records: &[Record]) {
        let topic = self.topic;
        let mut partition = self.partitions[index as usize].borrow_mut();
        for record @ Record { offset, .. } in records {
            self.observe(index, record);
            let is_new = partition.read.insert(*offset);
            assert!(!is_new || *offset >= partition.read_end, "{topic}-{index}: a reader has skipped offset {offset}");
        }
        partition.read_end = partition.read_end.max(range.end);

        assert!(records.is_sorted_by(|a, b| a.offset < b.offset), "{topic}-{index}: a read is out of order");
        let is_missing = |offset: &&u64| records.binary_search_by_key(*offset, |record| record.offset).is_err();
        assert_eq!(partition.read.range(range).find(is_missing), None, "{topic}-{index}: an offset has disappeared");
    }

    /// Waits until every transaction has ended, checks the final state, and returns the ids of the committed records.
    pub async fn verify(&self) -> BTreeSet<usize> {
        let topic = self.topic;
        let writes_topic =
            |it: &TransactionDescription| it.partitions.iter().any(|written| written.partition.topic.as_str() == topic);
        let list = || retry("list transactions", |gateway| async move { Ok(gateway.list_transactions().await?) });
        while let Some(unfinished) = list().await.unwrap().into_iter().find(writes_topic) {
            debug!("{topic}: waiting for the end of transaction {}", unfinished.id);
            sleep(Duration::from_millis(500)).await;
        }

        let mut found = BTreeSet::new();
        for index in 0..self.partition_count {
            let records = client::read_all(topic, index).await;
            self.check_read(index, 0..u64::MAX, &records);
            found.extend(records.iter().map(id_of));
        }

        for (id, Sent { transaction, partition, offset }) in self.sent.borrow().iter().enumerate() {
            assert!(
                found.contains(&id) || !self.is_committed(*transaction),
                "{topic}-{partition}: record {id} at {offset:?} of the committed transaction {transaction} is lost"
            );
        }
        found
    }
}
