//! A member that uses the HTTP protocol, and sends each request to a random node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_cluster::{Gateway, GroupCursor, GroupMember, GroupPoll, GroupStart, GroupSubscription, OffsetCommit};
use tidegate_types::{Assignor, ErrorCode, MemberId, Offset, TopicName};
use tracing::debug;

use super::ledger::{Ledger, TOPIC, group_id, is_disrupted, partition_of};
use crate::client::{Failure, Record, decode, fetch_limits, request, retry};
use crate::os;
use crate::random::{self, one_in, pick};

struct Member<'l> {
    ledger: &'l Ledger,
    id: MemberId,
    cursor: GroupCursor,
    /// Whether an earlier client had the same id. A late copy of that client's join can fence this one at any time.
    is_restarted: bool,
}

struct Response {
    /// The member's state before the records.
    state: GroupMember,
    records: BTreeMap<u32, Vec<Record>>,
    cursor: GroupCursor,
}

/// Runs one member until it leaves, dies or is removed.
pub async fn run(ledger: &Ledger, assignor: Assignor) {
    let id = MemberId::new(&format!("http-{:x}", random::number(..))).unwrap();
    let mut member = Member { ledger, cursor: join(ledger, &id, assignor).await, id: id.clone(), is_restarted: false };

    while !ledger.is_finished() && member.poll().await {
        ledger.pause(id.as_str()).await;

        if is_disrupted(100) {
            return debug!("{id} dies");
        } else if is_disrupted(40) {
            return member.leave(false).await;
        } else if is_disrupted(80) {
            member.restart(assignor).await;
        }
    }
}

async fn join(ledger: &Ledger, id: &MemberId, assignor: Assignor) -> GroupCursor {
    let sent_at = os::now();
    let subscription = GroupSubscription {
        topics: BTreeSet::from([TopicName::new(TOPIC).unwrap()]),
        assignor,
        session_timeout_ms: ledger.session_timeout_ms,
        max_poll_interval_ms: ledger.session_timeout_ms + 1_000,
        rebalance_timeout_ms: ledger.session_timeout_ms + 1_000,
        join_id: Some(random::number(..).to_string()),
        ..GroupSubscription::default()
    };

    // Once the group has offsets, `Latest` must skip nothing, even in new partitions.
    let start = if ledger.has_commits(sent_at) { GroupStart::Latest } else { GroupStart::Earliest };
    let join = |gateway: &'static Gateway| {
        let id = id.clone();
        let subscription = subscription.clone();
        async move { Ok(gateway.join_group(&group_id(), &id, subscription, start, None, false).await?) }
    };
    let state = retry("join group", join).await.unwrap();
    let cursor = state.cursor();
    debug!("{id} has joined in epoch {} at {:?}", state.epoch(), positions(&cursor));

    assert!(state.gaps.is_empty(), "{id} has joined with the gaps {:?}", state.gaps);
    for (partition, offset) in positions(&cursor) {
        ledger.check_committed(partition, offset, sent_at);
    }
    cursor
}

impl Member<'_> {
    /// Sends a poll or a heartbeat, and returns whether the member is still in the group.
    async fn poll(&mut self) -> bool {
        let sent_at = os::now();
        let acknowledges = !one_in(5);
        match request("poll group", |gateway| poll(gateway, self.id.clone(), self.cursor.clone(), acknowledges)).await {
            Ok(response) => {
                if acknowledges {
                    assert_eq!(response.state.rejected, [], "{} cannot commit its own partitions", self.id);
                    self.note_commits();
                }
                self.receive(response, sent_at);
            }
            Err(failure) if is_fenced(&failure) => {
                debug!("{} is no longer a member: {failure}", self.id);
                if self.ledger.check_removal(self.id.as_str(), sent_at) {
                    self.check_fenced().await;
                }
                return false;
            }
            Err(failure) => assert!(failure.is_transient(), "a poll of {} failed with {failure}", self.id),
        }
        true
    }

    fn receive(&mut self, mut response: Response, sent_at: Duration) {
        let id = &self.id;
        let before = positions(&self.cursor);
        let assigned = positions(&response.state.cursor());
        debug!("{id} is at {assigned:?} with {:?}", response.cursor.presented);
        assert!(response.state.gaps.is_empty(), "{id} has the gaps {:?}", response.state.gaps);

        if !self.is_restarted {
            self.ledger.renew(id.as_str(), assigned.keys().copied().collect(), sent_at);
        }

        for (partition, position) in assigned {
            match before.get(&partition) {
                Some(expected) => assert_eq!(position, *expected, "{id} was moved in partition {partition}"),
                None => self.ledger.check_committed(partition, position, sent_at),
            }
            self.ledger.deliver(partition, position, &response.records.remove(&partition).unwrap_or_default());
        }
        assert!(response.records.is_empty(), "{id} received records of a partition that it does not own");
        self.cursor = response.cursor;
    }

    fn note_commits(&self) {
        for (partition, offset) in positions(&self.cursor) {
            self.ledger.note_commit(partition, offset);
        }
    }

    async fn leave(&self, keeps_partitions: bool) {
        self.ledger.release(self.id.as_str());
        let leave = |gateway: &'static Gateway| {
            let id = self.id.clone();
            let cursor = self.cursor.clone();
            async move { Ok(gateway.leave_group(&group_id(), &id, Some(&cursor), keeps_partitions).await?) }
        };

        if retry("leave group", leave).await.unwrap() {
            debug!("{} has left", self.id);
            self.note_commits();
            self.check_fenced().await;
        }
    }

    /// Joins again with the same id, which must fence the old cursor.
    async fn restart(&mut self, assignor: Assignor) {
        debug!("{} restarts", self.id);
        self.ledger.release(self.id.as_str());
        if one_in(2) {
            self.leave(true).await;
        }

        let cursor = join(self.ledger, &self.id, assignor).await;
        self.check_fenced().await;
        self.cursor = cursor;
        self.is_restarted = true;
    }

    /// Tries to commit offset 0, so that the other checks notice an accepted commit even if its response is lost.
    async fn check_fenced(&self) {
        let member = Some((self.id.clone(), self.cursor.clone()));
        let commit = OffsetCommit {
            partition: partition_of(TOPIC, positions(&self.cursor).into_keys().next().unwrap_or(0)),
            next_offset: Offset::ZERO,
            leader_epoch: None,
            metadata: String::new(),
            expected: None,
        };
        let commit = |gateway: &'static Gateway| async move {
            Ok(gateway.commit_offsets(&group_id(), member, vec![commit]).await?)
        };

        let result = request("fenced commit", commit).await;
        assert!(result.is_err(), "{} has committed although it is fenced", self.id);
    }
}

async fn poll(gateway: &Gateway, id: MemberId, cursor: GroupCursor, acknowledges: bool) -> Result<Response, Failure> {
    let max_wait = Duration::from_millis(pick(&[0, 300, 1_500]));
    let (state, fetched) = if one_in(6) {
        (gateway.heartbeat(&group_id(), &id, &cursor, acknowledges, max_wait).await?, Vec::new())
    } else {
        let limits = fetch_limits(max_wait);
        let poll =
            GroupPoll { acknowledges, sends_heartbeats: one_in(3), seek: Vec::new(), paused: BTreeSet::new(), limits };
        gateway.poll_group(&group_id(), &id, &cursor, &poll).await?
    };

    let mut advanced = state.clone();
    let mut records = BTreeMap::new();
    for fetched in fetched {
        advanced.advance(&fetched, fetched.next_offset);
        records.insert(fetched.partition.partition.get(), decode(&fetched.batches, fetched.start.get()));
    }
    Ok(Response { state, records, cursor: advanced.cursor() })
}

fn positions(cursor: &GroupCursor) -> BTreeMap<u32, u64> {
    cursor.positions.iter().map(|((_, partition), at)| (partition.get(), at.next_offset.get())).collect()
}

fn is_fenced(failure: &Failure) -> bool {
    matches!(failure.code(), Some(ErrorCode::UnknownMember | ErrorCode::FencedMemberEpoch))
}
