//! Group members that read one topic, and commit results to another together with their offsets. Checks that exactly
//! one committed transaction processes each committed input record.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_cluster::{Gateway, GroupCursor, GroupPoll, GroupProgress, GroupStart, GroupSubscription};
use tidegate_types::{ErrorCode, GroupId, MemberId, TopicName};
use tokio::time::sleep;
use tracing::debug;

use super::ledger::{Ledger, id_of};
use super::step::Step;
use crate::client::{Failure, decode, fetch_limits, retry};
use crate::random::{self, one_in};
use crate::world::world;

pub struct Pipeline<'l> {
    input: &'l Ledger,
    output: Ledger,
    /// The ids of the input records that each transaction has processed.
    attempts: RefCell<BTreeMap<usize, Vec<usize>>>,
    /// The ids of all committed input records, once the writers have finished.
    expected: OnceCell<BTreeSet<usize>>,
}

fn group() -> GroupId {
    GroupId::new("pipeline").unwrap()
}

impl<'l> Pipeline<'l> {
    pub fn new(input: &'l Ledger, output: Ledger) -> Self {
        Self { input, output, attempts: RefCell::default(), expected: OnceCell::new() }
    }

    /// Lets the members stop when they have processed these input records.
    pub fn finish_with(&self, expected: BTreeSet<usize>) {
        self.expected.set(expected).unwrap();
    }

    pub async fn run(&self) {
        // Reading the output reveals the commits whose responses were lost.
        tokio::join!(self.work("a"), self.work("b"), self.output.read_while(|| !self.is_done()));
        self.output.verify().await;
        assert!(self.expected.get() == Some(&self.processed()), "the pipeline has processed an uncommitted record");
    }

    fn processed(&self) -> BTreeSet<usize> {
        let mut processed = BTreeSet::new();
        for (transaction, ids) in self.attempts.borrow().iter().filter(|(it, _)| self.output.is_committed(**it)) {
            for id in ids {
                assert!(processed.insert(*id), "the pipeline's transaction {transaction} processed record {id} again");
            }
        }
        processed
    }

    fn is_done(&self) -> bool {
        self.expected.get().is_some_and(|expected| expected.is_subset(&self.processed()))
    }

    async fn work(&self, name: &str) {
        let member = MemberId::new(name).unwrap();
        let mut cursor = self.join(&member).await;
        while !self.is_done() {
            cursor = match self.process(&member, &cursor).await {
                Ok(next) => next,
                Err(failure) => self.recover(&member, &cursor, failure).await,
            };
            sleep(random::millis(..if world().is_running() { 600 } else { 50 })).await;
        }
    }

    async fn join(&self, member: &MemberId) -> GroupCursor {
        let join = |gateway: &'static Gateway| {
            let member = member.clone();
            let subscription = GroupSubscription {
                topics: [TopicName::new(self.input.topic).unwrap()].into(),
                rebalance_timeout_ms: 3_000,
                session_timeout_ms: 3_000,
                max_poll_interval_ms: 3_000,
                ..GroupSubscription::default()
            };
            let start = GroupStart::Earliest;
            async move { Ok(gateway.join_group(&group(), &member, subscription, start, None, false).await?) }
        };
        retry("join pipeline", join).await.unwrap().cursor()
    }

    /// Polls once, commits the results, and returns the cursor for the next poll.
    async fn process(&self, member: &MemberId, from: &GroupCursor) -> Result<GroupCursor, Failure> {
        let poll = |gateway: &'static Gateway| {
            let member = member.clone();
            let from = from.clone();
            let poll = GroupPoll {
                acknowledges: true,
                sends_heartbeats: false,
                seek: Vec::new(),
                paused: BTreeSet::new(),
                limits: fetch_limits(Duration::from_millis(300)),
            };
            async move { Ok(gateway.poll_group(&group(), &member, &from, &poll).await?) }
        };
        let (mut state, partitions) = retry("poll pipeline", poll).await?;

        let mut ids = Vec::new();
        for fetched in partitions {
            for record in decode(&fetched.batches, fetched.start.get()) {
                self.input.observe(fetched.partition.partition.get(), &record);
                ids.push(id_of(&record));
            }
            state.advance(&fetched, fetched.next_offset);
        }
        if ids.is_empty() {
            return Ok(state.cursor());
        }

        if one_in(40) {
            debug!("member {member} stalls, so that it may lose its partitions before it commits");
            world().finishing.run_until_cancelled(sleep(random::millis(2_000..5_000))).await;
        }

        let transaction = self.output.begin();
        debug!("member {member} processes the records {ids:?} in transaction {transaction}");
        self.attempts.borrow_mut().insert(transaction, ids);
        self.output.allow_commit(transaction);

        let progress = GroupProgress::Member {
            group: group(),
            member: member.clone(),
            from: from.clone(),
            to: state.cursor(),
            is_cumulative: false,
        };
        Step::draw(&self.output, transaction, Some(progress)).execute(None, false).await.map(|()| state.cursor())
    }

    /// Returns the cursor with which a member continues after it has discarded its results.
    async fn recover(&self, member: &MemberId, cursor: &GroupCursor, failure: Failure) -> GroupCursor {
        match failure.code() {
            Some(ErrorCode::OffsetChanged) => {
                debug!("member {member} continues at the committed offsets");
                let rewind = |gateway: &'static Gateway| {
                    let member = member.clone();
                    let cursor = cursor.clone();
                    async move { Ok(gateway.committed_cursor(&group(), &member, &cursor).await?) }
                };
                retry("rewind pipeline", rewind).await.unwrap()
            }
            Some(ErrorCode::UnknownMember | ErrorCode::FencedMemberEpoch | ErrorCode::PartitionNotAssigned) => {
                debug!("member {member} joins again");
                self.join(member).await
            }
            _ => panic!("member {member} of the pipeline got {failure}"),
        }
    }
}
