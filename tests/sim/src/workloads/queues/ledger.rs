//! Records what a queue's producers, workers and operator have seen, and checks it against the queue's guarantees.
//!
//! Responses arrive in any order, so lease numbers determine the order of deliveries.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::FoundJob;
use tidegate_model::queues::{AckType, End, JobState, OnExpiry, Order, Outcome, QueueSettings, RecordState, Totals};
use tracing::debug;

use crate::faults::FaultKind;
use crate::os;
use crate::world::world;

/// One record of the queue's topic.
#[derive(Debug, Default)]
pub struct Job {
    /// Each key belongs to one producer, which writes its jobs in the order of their ids.
    pub key: Option<String>,
    /// The job's partition and offset, once its producer has been told.
    pub position: Option<(u32, u64)>,
    pub is_filtered_out: bool,
    pub due: Option<Duration>,
    pub expires: Option<Duration>,
    /// The delivery number under each lease.
    pub deliveries: BTreeMap<u64, u32>,
    /// The leases that ended with a confirmed nack, and the earliest time for the next delivery.
    pub nacks: BTreeMap<u64, Duration>,
    /// When a response first showed that the job must not be delivered again.
    pub finished_at: Option<Duration>,
    /// The highest lease under which the job may have been delivered, once the job has finished.
    pub last_lease: Option<u64>,
    /// The outcome that the queue has confirmed to a worker.
    pub end: Option<End>,
    pub may_be_acknowledged: bool,
    pub may_be_rejected: bool,
    /// Set before the operator's first request and never cleared, because a request can take effect at any later time.
    pub may_be_cancelled: bool,
    /// As `may_be_cancelled`, for a request that ends the job's delay or backoff.
    pub may_be_made_due: bool,
    /// Whether the queue has confirmed a cancellation to the operator.
    pub is_cancelled: bool,
    pub is_committed: bool,
}

impl Job {
    fn finish(&mut self, last_lease: u64) {
        self.finished_at.get_or_insert(os::now());
        self.last_lease = Some(last_lease.min(self.last_lease.unwrap_or(u64::MAX)));
    }

    fn may_have_expired(&self) -> bool {
        self.expires.is_some_and(may_have_passed)
    }
}

#[derive(Debug, Clone)]
pub struct Delivered {
    pub id: usize,
    pub lease: u64,
    pub number: u32,
    pub receipt: String,
}

#[derive(Debug)]
struct Lease {
    ids: Vec<usize>,
    received_at: Duration,
    /// The lease lasts at least until this time, unless its worker ends it.
    expires: Duration,
    /// When the worker first sent a request that ends the lease.
    given_up_at: Duration,
}

pub struct Ledger {
    settings: QueueSettings,
    /// A job's id is its index.
    pub jobs: Vec<Job>,
    /// Whether the operator has ever asked to retry all failed jobs.
    pub may_end_backoffs: bool,
    leases: BTreeMap<u64, Lease>,
}

/// How far a coordinator's wall clock can be ahead of the true time. The other nodes outvote a clock that jumps ahead.
fn clock_error() -> Duration {
    Duration::from_millis(52) + os::now() / 2_000
}

/// A coordinator that doubts its clock uses the earlier time, so jobs can expire late and retry delays can end early.
fn may_clock_lag() -> bool {
    world().plan.has(FaultKind::ClockJump)
}

fn may_have_passed(time: Duration) -> bool {
    time.saturating_sub(os::now()) <= clock_error()
}

impl Ledger {
    pub fn new(settings: QueueSettings) -> Self {
        Self { settings, jobs: Vec::new(), may_end_backoffs: false, leases: BTreeMap::new() }
    }

    /// The true duration of a lease on the fastest clock.
    pub fn lease_duration(&self) -> Duration {
        Duration::from_micros(u64::from(self.settings.lease_ms) * 999)
    }

    /// Notes the response to a receive request that was first sent at `first_sent`, and last retried at `sent`.
    pub fn received(&mut self, batch: &[Delivered], first_sent: Duration, sent: Duration) {
        let lease = batch[0].lease;
        let ids = Vec::from_iter(batch.iter().map(|it| it.id));
        debug!("queue: lease {lease} has the jobs {ids:?}, requested at {sent:?}");

        for (index, &Delivered { id, number, .. }) in batch.iter().enumerate() {
            let job = &mut self.jobs[id];
            job.deliveries.insert(lease, number);
            let is_expired = job.expires.is_some_and(|at| first_sent.saturating_sub(at) > clock_error());
            let backoffs = job.nacks.range(..lease).map(|(_, due)| due).filter(|_| !self.may_end_backoffs);
            let is_due = job.may_be_made_due || job.due.iter().chain(backoffs).all(|at| may_have_passed(*at));
            let has_attempts = self.settings.rules.max_deliveries.is_none_or(|most| number <= most);
            assert!(!job.is_filtered_out, "job {id} is delivered although the filter excludes it");
            assert!(!is_expired || may_clock_lag(), "job {id} is delivered after it expired: {job:?}");
            assert!(is_due, "job {id} is delivered early: {job:?}");
            assert!(has_attempts, "job {id} is delivered too often: {job:?}");
            assert!(job.finished_at.is_none_or(|at| sent <= at), "job {id} is delivered after it finished: {job:?}");

            self.check_deliveries(id);
            self.finish_predecessors(id, lease, &ids[..index]);
        }

        let new =
            Lease { ids, received_at: os::now(), expires: sent + self.lease_duration(), given_up_at: Duration::MAX };
        assert!(self.leases.insert(lease, new).is_none(), "lease {lease} was granted to two requests");
        self.check_exclusive(lease);
    }

    fn share_ordered_key(&self, a: usize, b: usize) -> bool {
        self.settings.rules.order == Order::Key && self.jobs[a].key.is_some() && self.jobs[a].key == self.jobs[b].key
    }

    /// A delivery shows that the key's earlier jobs have finished, unless they are delayed or `ahead` in its batch.
    fn finish_predecessors(&mut self, id: usize, lease: u64, ahead: &[usize]) {
        for earlier in Vec::from_iter((0..id).filter(|it| self.share_ordered_key(*it, id) && !ahead.contains(it))) {
            let job = &self.jobs[earlier];
            if job.due.is_none() && !job.is_filtered_out {
                assert!(self.may_have_finished(job), "job {id} has overtaken job {earlier}: {job:?}");
                self.jobs[earlier].finish(lease.saturating_sub(1));
                self.check_deliveries(earlier);
            }
        }
    }

    fn check_deliveries(&self, id: usize) {
        let job = &self.jobs[id];
        let is_final = job.last_lease.is_none_or(|last| job.deliveries.keys().all(|lease| *lease <= last));
        assert!(is_final, "job {id} was leased after its outcome, or after a later job with its key: {job:?}");

        let counts_failures = job
            .deliveries
            .iter()
            .is_sorted_by(|&(lease, number), &(_, next)| *next >= number + u32::from(job.nacks.contains_key(lease)));
        assert!(counts_failures, "the queue forgot a failed delivery of job {id}: {job:?}");
    }

    fn check_exclusive(&self, number: u64) {
        let own = &self.leases[&number];
        let before = self.leases.range(..number).map(|(_, other)| (other, own));
        let after = self.leases.range(number + 1..).map(|(_, other)| (own, other));
        for (old, new) in before.chain(after).filter(|(old, new)| new.received_at < old.expires.min(old.given_up_at)) {
            // A cancellation frees a job's key without interrupting its worker.
            let blocks =
                |a: usize, b: usize| a == b || (self.share_ordered_key(a, b) && !self.jobs[a].may_be_cancelled);
            let conflicts = old.ids.iter().any(|a| new.ids.iter().any(|b| blocks(*a, *b)));
            assert!(!conflicts, "two workers hold the same job or key: {old:?} and {new:?}");
        }
    }

    /// Whether the lease can have ended only through a request of its worker.
    pub fn is_unexpired(&self, lease: u64) -> bool {
        os::now() < self.leases[&lease].expires
    }

    /// Whether the operator may have cancelled one of the lease's jobs.
    pub fn may_have_cancelled(&self, lease: u64) -> bool {
        self.leases[&lease].ids.iter().any(|id| self.jobs[*id].may_be_cancelled)
    }

    /// Notes that a worker is about to send a request that ends its lease.
    pub fn give_up(&mut self, lease: u64, ack_type: AckType) {
        let lease = self.leases.get_mut(&lease).unwrap();
        lease.given_up_at = os::now();
        for &id in &lease.ids {
            self.jobs[id].may_be_acknowledged |= ack_type == AckType::Ack;
            self.jobs[id].may_be_rejected |= ack_type == AckType::Reject;
        }
    }

    /// Notes the outcomes of a request that applied `ack_type` to all jobs of a lease.
    pub fn settled(&mut self, lease: u64, ack_type: AckType, outcomes: &[Outcome], sent: Duration) {
        debug!("queue: {ack_type:?} of lease {lease}, sent at {sent:?}, returned {outcomes:?}");
        let ids = self.leases[&lease].ids.clone();
        assert_eq!(outcomes.len(), ids.len(), "each receipt has one outcome");
        for (id, outcome) in ids.into_iter().zip(outcomes) {
            self.note_outcome(id, lease, ack_type, *outcome, sent);
            self.check_deliveries(id);
        }

        if matches!(ack_type, AckType::Extend { .. }) && outcomes.iter().all(|it| *it == Outcome::Ok) {
            self.leases.get_mut(&lease).unwrap().expires = sent + self.lease_duration();
            self.check_exclusive(lease);
        }
    }

    fn note_outcome(&mut self, id: usize, lease: u64, ack_type: AckType, outcome: Outcome, sent: Duration) {
        let is_unexpired = self.is_unexpired(lease);
        let job = &mut self.jobs[id];
        let was_finished = job.finished_at.is_some_and(|at| at < sent);
        assert!(outcome != Outcome::Ok || !was_finished, "{ack_type:?} succeeded for the finished job {id}: {job:?}");

        match (ack_type, outcome) {
            (AckType::Ack, Outcome::Ok) => self.confirm(id, lease, End::Acknowledged),
            (AckType::Reject, Outcome::Ok) => self.confirm(id, lease, End::Dead),
            (AckType::Nack { delay_ms }, Outcome::Ok) => {
                job.nacks
                    .insert(lease, sent + Duration::from_millis(delay_ms.filter(|_| !may_clock_lag()).unwrap_or(0)));
            }
            (_, Outcome::Ok) => {}
            (_, Outcome::Finished) if job.may_be_cancelled => job.finish(u64::MAX),
            (AckType::Ack, Outcome::Finished) if is_unexpired => {
                debug!("queue: an earlier attempt has acknowledged job {id}");
                self.confirm(id, lease, End::Acknowledged);
            }
            (AckType::Ack | AckType::Extend { .. }, _) if is_unexpired => {
                panic!("{ack_type:?} of job {id} returned {outcome:?} before lease {lease} expired: {job:?}")
            }
            (_, Outcome::Finished) => job.finish(u64::MAX),
            (_, Outcome::LeaseOver) if ack_type != AckType::Ack => debug!("queue: the lease of job {id} is over"),
            (_, Outcome::LeaseLost) => debug!("queue: the lease of job {id} is lost"),
            (AckType::Ack, Outcome::OutOfOrder) => debug!("queue: a late ack of job {id} is out of order"),
            _ => panic!("{ack_type:?} of job {id} under lease {lease} returned {outcome:?}: {job:?}"),
        }
    }

    /// Notes that the queue has accepted a worker's final outcome for a job.
    pub fn confirm(&mut self, id: usize, lease: u64, end: End) {
        let job = &mut self.jobs[id];
        assert!(job.end.is_none(), "job {id} has the second outcome {end:?} under lease {lease}: {job:?}");
        assert!(end == End::Dead || !job.is_cancelled, "job {id} is both cancelled and {end:?}: {job:?}");
        job.end = Some(end);
        job.finish(lease);
        self.check_deliveries(id);
    }

    /// Whether a job is certain to get no dead letter, provided that no worker rejects it from now on.
    pub fn gets_no_dead_letter(&self, id: usize) -> bool {
        let job = &self.jobs[id];
        let rules = self.settings.rules;
        let expires_to_letter = rules.on_expiry == OnExpiry::DeadLetter && job.expires.is_some();
        self.settings.dead_letter_topic.is_none()
            || !(job.may_be_rejected || rules.max_deliveries.is_some() || expires_to_letter)
    }

    /// Checks that the requests so far can explain the state that the operator was shown.
    pub fn looked_up(&self, id: usize, found: &FoundJob) {
        let job = &self.jobs[id];
        let is_explained = match &found.state {
            _ if found.dead_letter_offset.is_some() => self.may_be_dead_lettered(job),
            JobState::Unread => true,
            JobState::Open(_) => !job.is_filtered_out,
            JobState::Dead => false,
            JobState::Finished => job.is_filtered_out || self.may_have_finished(job),
        };
        assert!(is_explained, "job {id} is shown as {found:?}: {job:?}");
    }

    /// Notes that a request that was first sent at `first_sent` has cancelled a job in the state `before`.
    pub fn cancelled(&mut self, id: usize, before: &JobState, first_sent: Duration) {
        let job = &mut self.jobs[id];
        // A rejected job is finished for its worker, but can be cancelled until its dead letter is written.
        let was_dead_lettering = matches!(before, JobState::Open(open) if open.state == RecordState::DeadLettering);
        let had_other_end = job.end.is_some() || job.finished_at.is_some_and(|at| at < first_sent);
        assert!(!job.is_cancelled, "job {id} is cancelled twice: {job:?}");
        assert!(job.end != Some(End::Acknowledged), "job {id} is both acknowledged and cancelled: {job:?}");
        assert!(was_dead_lettering || !had_other_end, "job {id} is cancelled after it finished: {job:?}");

        job.is_cancelled = true;
        job.finish(if *before == JobState::Unread { 0 } else { u64::MAX });
        self.check_deliveries(id);
    }

    fn may_be_dead_lettered(&self, job: &Job) -> bool {
        let rules = self.settings.rules;
        let has_expired = rules.on_expiry == OnExpiry::DeadLetter && job.may_have_expired();
        // Deliveries whose responses are lost can use up all attempts.
        job.may_be_rejected || rules.max_deliveries.is_some() || has_expired
    }

    fn may_have_finished(&self, job: &Job) -> bool {
        End::ALL.into_iter().any(|end| self.may_end(job, end))
    }

    /// Whether the requests so far can explain that a job ends in this way.
    fn may_end(&self, job: &Job, end: End) -> bool {
        match end {
            _ if job.is_filtered_out => false,
            _ if job.is_cancelled => end == End::Cancelled,
            End::Lost => false,
            End::Cancelled => job.may_be_cancelled && job.end != Some(End::Acknowledged),
            _ if job.end.is_some() => job.end == Some(end),
            End::Acknowledged => job.may_be_acknowledged,
            End::Dead => self.may_be_dead_lettered(job),
            End::Expired => self.settings.rules.on_expiry == OnExpiry::Count && job.may_have_expired(),
            End::Compacted | End::Skipped => false,
        }
    }

    /// Checks the totals of the empty queue, given the ids in the dead-letter topic and in the transactions' results.
    pub fn verify(&self, totals: &Totals, dead_letters: Option<&[usize]>, results: &[usize]) {
        let mut possible_ends = Vec::new();
        for (id, job) in self.jobs.iter().enumerate() {
            let count_in = |ids: &[usize]| ids.iter().filter(|it| **it == id).count();
            let letter_count = dead_letters.map(count_in);
            assert_eq!(count_in(results), usize::from(job.is_committed), "the results of job {id}: {job:?}");
            assert!(
                letter_count <= Some(usize::from(!job.is_filtered_out)),
                "job {id} has too many dead letters: {job:?}"
            );

            if !job.is_filtered_out {
                let fits_letters = |end: End| match (end, letter_count) {
                    (_, None) => true,
                    // The job can be cancelled while its dead letter is being written.
                    (End::Cancelled, Some(1)) => self.may_be_dead_lettered(job),
                    (_, Some(count)) => (count == 1) == (end == End::Dead),
                };
                let ends =
                    Vec::from_iter(End::ALL.into_iter().filter(|end| self.may_end(job, *end) && fits_letters(*end)));
                assert!(
                    !ends.is_empty(),
                    "no outcome fits job {id} with {letter_count:?} dead letters and {totals:?}: {job:?}"
                );
                possible_ends.push(ends);
            }
        }

        assert_eq!(
            totals.values().sum::<u64>(),
            possible_ends.len() as u64,
            "the sum of the queue's totals {totals:?}"
        );
        for end in End::ALL {
            let least = possible_ends.iter().filter(|ends| **ends == [end]).count() as u64;
            let most = possible_ends.iter().filter(|ends| ends.contains(&end)).count() as u64;
            let total = totals.get(&end).unwrap_or(&0);
            assert!((least..=most).contains(total), "{end:?} must be from {least} to {most} in the totals {totals:?}");
        }
    }
}
