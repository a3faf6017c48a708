//! Random histories of producers, workers, operators, clocks and failovers. `PROPTEST_CASES` sets their number.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::{Index, select};
use tidegate_types::test_volume;

use super::model::{Model, Phase};
use super::moves::{Move, NewRecord, any_move, any_rules};
use super::*;

pub(super) const SOURCES: [SourceIndex; 3] = [FIRST, SourceIndex(1), DEAD_LETTERS];
pub(super) const SCAN_MAX: u64 = 8;
const TIGHT: QueueLimits = QueueLimits { ready: 3, waiting_bytes: 2_000, leased: 5, in_flight: 8 };

#[derive(Debug, Default)]
struct Log {
    start: u64,
    /// Each call that tells the queue of the log has a new epoch.
    epoch: LeaderEpoch,
    entries: Vec<Option<ScannedRecord>>,
    /// The offsets that the queue has to read.
    unread: BTreeSet<u64>,
    /// The dead letters that were redriven or discarded.
    chosen: BTreeSet<u64>,
}

impl Log {
    fn end(&self) -> u64 {
        self.entries.len() as u64
    }

    fn next_epoch(&mut self) -> LeaderEpoch {
        self.epoch = LeaderEpoch::new(self.epoch.get() + 1);
        self.epoch
    }

    fn place(&self, index: Index) -> u64 {
        self.start + index.index(usize::try_from(self.end() - self.start).unwrap() + 1) as u64
    }
}

struct World {
    queue: Queue,
    model: Model,
    logs: [Log; 3],
    stored: Vec<Vec<u8>>,
    receipts: Vec<Receipt>,
    leases: BTreeMap<u128, u64>,
    dead_lettered: BTreeSet<u64>,
    reported_losses: u64,
}

impl World {
    fn new(rules: QueueRules, limits: QueueLimits) -> Self {
        let mut queue = queue_with(rules, limits);
        queue.add_source(source_id(1, false), Offset::ZERO, LeaderEpoch::ZERO);
        queue.add_source(source_id(0, true), Offset::ZERO, LeaderEpoch::ZERO);
        Self {
            model: Model::new(rules, queue.now),
            stored: vec![queue.take_events().encode()],
            queue,
            logs: Default::default(),
            receipts: Vec::new(),
            leases: BTreeMap::new(),
            dead_lettered: BTreeSet::new(),
            reported_losses: 0,
        }
    }

    fn play(&mut self, next: &Move) {
        match *next {
            Move::Produce { source, record } => self.produce(source, record),
            Move::Scan { source, most } => self.scan(source, most),
            Move::Receive { max_records, per_key, request: key, without, only } => {
                self.receive(Receive { per_key, request: key, only, ..request(max_records) }, without);
            }
            Move::Settle { back, ack_type } => {
                if let Some(&receipt) = self.receipts.iter().nth_back(back) {
                    self.settle(receipt, ack_type);
                }
            }
            Move::Lock { ref backs, producer_id } => {
                let receipts =
                    Vec::from_iter(backs.iter().filter_map(|back| self.receipts.iter().nth_back(*back)).copied());
                assert_eq!(self.queue.lock(&receipts, producer_id).is_ok(), self.model.lock(&receipts, producer_id));
            }
            Move::Unlock { producer_id, is_committed } => {
                self.queue.unlock(producer_id, is_committed);
                self.model.unlock(producer_id, is_committed);
            }
            Move::Pass { millis } => {
                pass(&mut self.queue, millis);
                assert!(self.queue.next_check().is_none_or(|check| check > self.queue.now.instant), "the queue spins");
                self.follow_clock();
                self.queue.expire_records();
            }
            Move::JumpWall { millis } => {
                let wall = Timestamp::from_millis(self.queue.now.wall.millis() + millis);
                self.queue.set_time(Now { wall, ..self.queue.now });
                self.queue.end_leases();
                self.follow_clock();
            }
            Move::DeadLetter => self.finish_dead_letter(),
            Move::Choose { from, count, choice } => self.choose(from, count, choice),
            Move::Trim { source, to } => self.trim(source, to),
            Move::Truncate { source, to } => self.truncate(source, to),
            Move::Seek { source, to } => self.seek(source, to),
            Move::Job { source, at, action } => self.change_job(source, at, action),
            Move::EndBackoffs(end) => {
                let waiting = self.model.failed();
                assert_eq!(self.queue.end_backoffs(end), waiting.len() as u64);
                waiting.into_iter().for_each(|address| self.model.end_wait(address, end));
            }
            Move::ChangeRetries { first_ms, max_deliveries } => self.change_retries(first_ms, max_deliveries),
            Move::Pause(is_paused) => {
                self.model.rules.is_paused = is_paused;
                self.queue.set_rules(self.model.rules);
            }
            Move::Checkpoint => self.stored = checkpoint(self.queue.state()),
            Move::Failover => {
                let state = replayed(&self.stored);
                assert_eq!(described(&state), described(self.queue.state()), "a replay gives another state");
                self.queue = Queue::new(state, self.queue.rules, self.queue.limits, self.queue.now, 8);
                self.model.renew(|_| true);
            }
        }
        self.stored.push(self.queue.take_events().encode());
        self.compare();
    }

    fn seek(&mut self, source: SourceIndex, to: Index) {
        let log = &mut self.logs[source.place()];
        let start = log.place(to);
        log.unread = (start..log.end()).collect();
        self.queue.seek(source, offset(start), log.next_epoch()).unwrap();
        self.model.end_all(End::Skipped, |address, _| address.source == source);
    }

    fn waiting_retries(&self) -> Vec<Address> {
        let waiting = Vec::from_iter(self.queue.state().by_due_time.values().copied());
        self.model.check_waiting(&waiting);
        waiting
    }

    fn change_retries(&mut self, first_ms: u32, max_deliveries: Option<u32>) {
        let waiting = self.waiting_retries();
        let backoff = Backoff { first_ms, factor: 2.0, max_ms: 3 * first_ms };
        let rules = QueueRules { backoff, max_deliveries, ..self.model.rules };
        self.queue.set_rules(rules);
        if std::mem::replace(&mut self.model.rules, rules) != rules {
            self.model.failed().into_iter().for_each(|it| self.model.reschedule(it, waiting.contains(&it)));
        }
    }

    fn change_job(&mut self, source: SourceIndex, at: Index, action: JobAction) {
        let log = &mut self.logs[source.place()];
        let at = log.place(at);
        if log.entries.get(usize::try_from(at).unwrap()).is_none_or(Option::is_none) {
            return;
        }

        let address = Address { source, offset: offset(at) };
        let state = self.queue.state().job(address);
        match &state {
            JobState::Unread => assert!(log.unread.contains(&at)),
            JobState::Open(_) => assert!(self.model.open.contains_key(&address)),
            JobState::Dead => assert!(source == DEAD_LETTERS && !log.chosen.contains(&at)),
            JobState::Finished => assert!(!log.unread.contains(&at) && !self.model.open.contains_key(&address)),
        }

        let result = self.queue.change_job(address, action);
        match (action, state) {
            (JobAction::Cancel, JobState::Open(_)) if self.model.is_locked(address) => {
                return assert_eq!(result, Err(Refusal::InTransaction));
            }
            (JobAction::Cancel, JobState::Open(_)) => self.model.end(address, End::Cancelled),
            (JobAction::Cancel, JobState::Unread) => self.model.count(End::Cancelled, log.unread.remove(&at).into()),
            (_, JobState::Dead) => {
                log.chosen.insert(at);
                log.unread.extend((action != JobAction::Cancel).then_some(at));
            }
            (JobAction::Resend, JobState::Finished) => {
                log.unread.insert(at);
                self.model.resent.insert(address);
            }
            (JobAction::Retry, JobState::Open(open)) if open.state == RecordState::Delayed => {
                self.model.end_wait(address, BackoffEnd::Retry);
            }
            _ => return assert_eq!(result, Ok(false)),
        }
        assert_eq!(result, Ok(true));
    }

    fn follow_clock(&mut self) {
        self.model.now = self.queue.now;
        self.model.latest_wall = self.model.latest_wall.max(self.queue.now.wall);
        self.model.end_leases();
    }

    fn produce(&mut self, source: SourceIndex, new: Option<NewRecord>) {
        let log = &mut self.logs[source.place()];
        let from_now = |millis| self.queue.now.wall.after(Duration::from_millis(millis));
        log.unread.insert(log.end());
        log.entries.push(new.map(|new| ScannedRecord {
            priority: Priority::new(new.level).unwrap(),
            due: new.delay_ms.map(from_now),
            expires: new.ttl_ms.map(from_now),
            dead_reason: new.has_invalid_header.then_some(DeadReason::InvalidHeader),
            ..record(log.end(), new.key)
        }));
    }

    fn scan(&mut self, source: SourceIndex, most: u64) {
        let log = &mut self.logs[source.place()];
        let Some(wanted) = self.queue.wanted(source) else { return };
        assert!(self.queue.state().waiting_bytes() < self.queue.limits.waiting_bytes, "a full queue scans");
        let read = wanted.start.get()..wanted.end.get().min(log.end()).min(wanted.start.get() + most);
        if read.is_empty() {
            return;
        }

        assert!(read.clone().all(|at| log.unread.pop_first() == Some(at)), "a scan passes or repeats an offset");
        let records =
            Vec::from_iter(log.entries.iter().flatten().filter(|it| read.contains(&it.offset.get())).copied());
        records.iter().for_each(|record| self.model.admit(source, *record));

        let scan = Scan { source, offsets: wanted.start..offset(read.end), epoch: log.next_epoch(), records };
        assert_eq!([scan.clone(), scan].map(|scan| self.queue.scan(scan)), [Ok(()), Err(Refusal::StaleScan)]);
    }

    fn receive(&mut self, request: Receive<'_>, without: Option<SourceIndex>) -> Grant {
        let earlier = request.request.and_then(|key| self.leases.get(&key).copied());
        let still_leased = self.model.renew(|lease| Some(lease) == earlier);
        let best = self.model.best_ready(request.only);
        let grant = self.queue.receive(request, |source| Some(source) != without);
        if !still_leased.is_empty() {
            assert_eq!(BTreeSet::from_iter(grant.iter().map(|it| it.receipt.address)), still_leased);
            assert!(grant.iter().all(|delivery| Some(delivery.receipt.lease) == earlier));
            return grant;
        }

        self.follow_expiries();
        self.model.lease(request, &grant);
        assert!(grant.iter().all(|delivery| Some(delivery.receipt.address.source) != without));
        if self.queue.limits != TIGHT && without.is_none() && !self.model.rules.is_paused {
            let priorities = || grant.iter().map(|delivery| self.model.priority_of(delivery));
            assert!(priorities().max() >= best, "a worker does not get the best ready record");
            assert!(
                grant.is_empty() || self.model.best_ready(request.only) <= priorities().min(),
                "a higher priority waits"
            );
        }

        self.receipts.extend(grant.iter().rev().map(|delivery| delivery.receipt));
        self.leases.extend(request.request.zip(grant.first().map(|first| first.receipt.lease)));
        grant
    }

    fn settle(&mut self, receipt: Receipt, ack_type: AckType) {
        let before = self.queue.take_events();
        self.stored.push(before.encode());
        for is_repeated in [false, true] {
            let outcome = self.queue.settle(receipt, ack_type, None);
            assert_eq!(outcome, self.model.settle(receipt, ack_type));

            let events = self.queue.take_events();
            let may_change = outcome == Outcome::Ok && (!is_repeated || matches!(ack_type, AckType::Extend { .. }));
            assert!(may_change || events.is_empty(), "a stale or repeated acknowledgement changes the queue");
            self.stored.push(events.encode());
        }
    }

    fn finish_dead_letter(&mut self) {
        for letter in Vec::from_iter(self.queue.dead_letters(..)) {
            assert!(self.dead_lettered.insert(letter.serial), "two dead letters have one identity");

            let entries = &self.logs[letter.address.source.place()].entries;
            let original = entries.iter().flatten().find(|record| record.offset == letter.address.offset).unwrap();
            let copy = ScannedRecord { offset: offset(self.logs[DEAD_LETTERS.place()].end()), ..*original };
            self.logs[DEAD_LETTERS.place()].entries.push(Some(copy));

            (0..2).for_each(|_| self.queue.finish_dead_letter(letter.serial, End::Dead));
            self.model.end(letter.address, End::Dead);
        }

        for (source, loss) in Vec::from_iter(self.queue.losses().map(|(source, _, loss)| (source, loss.clone()))) {
            self.queue.loss_reported(source, &loss);
            self.reported_losses += loss.numbers.end - loss.numbers.start;
        }
    }

    fn choose(&mut self, from: Index, count: u64, choice: DeadLetterChoice) {
        let log = &mut self.logs[DEAD_LETTERS.place()];
        let range = log.place(from)..log.end().min(log.place(from) + count);
        let chosen = Vec::from_iter(range.clone().filter(|at| log.chosen.insert(*at)));
        log.unread.extend(chosen.iter().filter(|_| choice == DeadLetterChoice::Redrive));

        let offsets = offset(range.start)..offset(range.end);
        for expected in [chosen.len() as u64, 0] {
            let changed =
                self.queue.choose_dead_letters(DEAD_LETTERS, std::slice::from_ref(&offsets), log.next_epoch(), choice);
            assert_eq!(changed, Ok(expected));
        }
    }

    fn trim(&mut self, source: SourceIndex, to: Index) {
        let waiting = self.waiting_retries();
        let log = &mut self.logs[source.place()];
        log.start = log.place(to);
        let start = offset(log.start);
        self.queue.trim(&[(source, start)].into()).unwrap();

        self.model.count(End::Lost, log.unread.extract_if(..log.start, |_| true).count() as u64);
        self.model.end_all(End::Lost, |address, open| {
            let is_undelivered = open.turn.is_none() && open.phase != Phase::DeadLettering;
            address.source == source && address.offset < start && (is_undelivered || waiting.contains(&address))
        });
        self.model.log_starts.insert(source, start);
    }

    fn truncate(&mut self, source: SourceIndex, to: Index) {
        let log = &mut self.logs[source.place()];
        let end = log.place(to);
        log.entries.truncate(usize::try_from(end).unwrap());
        log.chosen.retain(|at| *at < end);
        let known_end = self.queue.state().known_end(source).get();
        self.queue.truncate(source, offset(end), log.next_epoch()).unwrap();

        // The queue does not know of a topic's records beyond its position.
        let unread = log.unread.extract_if(end.., |_| true).filter(|at| source == DEAD_LETTERS || *at < known_end);
        self.model.count(End::Lost, unread.count() as u64);
        self.model.end_all(End::Lost, |address, _| address.source == source && address.offset >= offset(end));
    }

    fn follow_expiries(&mut self) {
        let dead_lettering = self.queue.dead_letters(..).map(|letter| letter.address).collect();
        self.model.follow_expiries(&open_records(self.queue.state()), &dead_lettering);
    }

    fn compare(&mut self) {
        self.follow_expiries();
        let state = self.queue.state();
        let counts = state.counts();
        assert_eq!(open_records(state), self.model.open.keys().copied().collect(), "the queue has other records");
        assert_eq!((counts.open(), state.totals()), (self.model.open.len(), &self.model.totals));

        let leased = self.model.open.values().filter(|open| matches!(open.phase, Phase::Leased { .. })).count();
        assert_eq!(counts.leased, leased, "a lease has another length");

        // The last scan can exceed a limit.
        let limits = self.queue.limits;
        assert!(
            leased <= limits.leased
                && state.in_flight.len() < limits.in_flight_beside(0) + usize::try_from(SCAN_MAX).unwrap()
        );

        let unreported: u64 = self.queue.losses().map(|(.., loss)| loss.numbers.end - loss.numbers.start).sum();
        assert_eq!(unreported + self.reported_losses, state.totals().get(&End::Lost).copied().unwrap_or(0));

        let lowest = state.lowest_needed();
        for (source, log) in SOURCES.iter().zip(&self.logs) {
            let open = self.model.open.keys().filter(|it| it.source == *source).map(|it| it.offset.get());
            assert_eq!(self.queue.read_in(*source), Some(log.epoch));
            let end = (*source != DEAD_LETTERS).then(|| log.end());
            let needed = open.chain(log.unread.first().copied()).chain(end).min();
            assert_eq!(lowest.get(source).map(|offset| offset.get()), needed, "retention would keep other records");
        }

        for (source, unfinished) in state.unfinished(usize::MAX).into_iter().filter(|(it, _)| *it != DEAD_LETTERS) {
            let named = unfinished.into_iter().flat_map(|offsets| offsets.start.get()..offsets.end.get());
            let open = self.model.open.keys().filter(|it| it.source == source).map(|it| it.offset.get());
            let unread = self.logs[source.place()].unread.range(..state.known_end(source).get()).copied();
            assert_eq!(BTreeSet::from_iter(named), open.chain(unread).collect(), "a backup would have other records");
        }
        let states = [
            RecordState::Ready,
            RecordState::Blocked,
            RecordState::Delayed,
            RecordState::Leased,
            RecordState::DeadLettering,
        ];
        let shown = states.map(|wanted| state.records_in(wanted, usize::MAX).len());
        assert_eq!(shown, [counts.ready, counts.blocked, counts.delayed, counts.leased, counts.dead_lettering]);

        if let Some(work) = self.model.next_work().filter(|_| self.queue.limits != TIGHT) {
            assert!(self.queue.next_check().is_some_and(|check| check <= work), "the queue would sleep too long");
        }
    }

    /// Good workers finish everything.
    fn drain(&mut self) {
        self.play(&Move::Pause(false));
        (0..2).for_each(|producer_id| self.play(&Move::Unlock { producer_id, is_committed: false }));
        for _ in 0..1_000 {
            if self.model.open.is_empty() && self.logs.iter().all(|log| log.unread.is_empty()) {
                return;
            }
            SOURCES.iter().for_each(|&source| self.play(&Move::Scan { source, most: SCAN_MAX }));
            for delivery in self.receive(Receive { per_key: 3, ..request(5) }, None) {
                self.settle(delivery.receipt, AckType::Ack);
            }
            self.play(&Move::DeadLetter);
            self.play(&Move::Pass { millis: 400 });
        }
        panic!("the queue is stuck: {:?}", self.queue.state().counts());
    }
}

fn open_records(state: &State) -> BTreeSet<Address> {
    let waiting = state.fifos.backlogs().flat_map(|(_, backlog)| backlog.iter()).map(|record| record.address);
    let delayed = state.timers.iter().map(|timer| timer.address());
    waiting.chain(delayed).chain(state.in_flight.keys().copied()).collect()
}

/// Describes all fields except the round-robin order. It does not rely on the checkpoint, which might omit a field.
fn described(state: &State) -> String {
    let State { sources, fifos, timers, in_flight, leases, locks, next_lease, next_serial, totals, .. } = state;
    let backlogs = Vec::from_iter(fifos.backlogs().map(|(id, backlog)| (id, Vec::from_iter(backlog.iter()))));
    let mut timers = Vec::from_iter(timers.iter());
    timers.sort_unstable();
    let requests = BTreeMap::from_iter(&state.lease_of_request);
    format!(
        "{:?}",
        (
            sources,
            backlogs,
            timers,
            in_flight,
            leases,
            locks,
            requests,
            next_lease,
            next_serial,
            totals,
            (state.counts(), state.retry_rules)
        )
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_volume(100, 256)))]

    #[test]
    fn a_queue_follows_its_model(
        rules in any_rules(),
        limits in select(vec![QueueLimits::default(), QueueLimits::default(), TIGHT]),
        moves in prop::collection::vec(any_move(), 0..300),
    ) {
        let mut world = World::new(rules, limits);
        moves.iter().for_each(|next| world.play(next));
        world.drain();
        world.play(&Move::Failover);

        let state = world.queue.state();
        assert_eq!((state.waiting_bytes(), state.leases.len(), state.lease_of_request.len()), (0, 0, 0));
        assert_eq!((world.queue.next_check(), world.queue.stalls().count()), (None, 0));
    }
}
