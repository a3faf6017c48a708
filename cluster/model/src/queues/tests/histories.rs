//! Random histories of producers, workers, operators, clocks and failovers. `PROPTEST_CASES` sets their number.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::{Index, select};
use tidegate_types::test_volume;

use super::model::{Model, Phase};
use super::*;

const SOURCES: [SourceIndex; 3] = [FIRST, SourceIndex(1), DEAD_LETTERS];
const SCAN_MAX: u64 = 8;
const TIGHT: QueueLimits = QueueLimits { ready: 3, waiting_bytes: 2_000, leased: 5, in_flight: 8 };
const ACK_TYPES: [AckType; 14] = [
    AckType::Ack,
    AckType::Ack,
    AckType::Ack,
    AckType::Nack { delay_ms: None },
    AckType::Nack { delay_ms: Some(0) },
    AckType::Nack { delay_ms: Some(700) },
    AckType::Reject,
    AckType::Extend { lease_ms: Some(100) },
    AckType::Extend { lease_ms: Some(3_000) },
    AckType::Release,
    AckType::Extend { lease_ms: None },
    AckType::Postpone { delay_ms: 300 },
    AckType::Compacted,
    AckType::Lost,
];

#[derive(Debug, Clone)]
enum Move {
    /// `None` is an offset without a record for the queue.
    Produce {
        source: SourceIndex,
        record: Option<NewRecord>,
    },
    Scan {
        source: SourceIndex,
        most: u64,
    },
    Receive {
        max_records: usize,
        per_key: usize,
        request: Option<u128>,
        without: Option<SourceIndex>,
    },
    Settle {
        back: usize,
        ack_type: AckType,
    },
    Lock {
        backs: Vec<usize>,
        producer_id: i64,
    },
    Unlock {
        producer_id: i64,
        is_committed: bool,
    },
    Pass {
        millis: u64,
    },
    JumpWall {
        millis: i64,
    },
    DeadLetter,
    Choose {
        from: Index,
        count: u64,
        choice: DeadLetterChoice,
    },
    Trim {
        source: SourceIndex,
        to: Index,
    },
    Truncate {
        source: SourceIndex,
        to: Index,
    },
    Seek {
        source: SourceIndex,
        to: Index,
    },
    Pause(bool),
    Checkpoint,
    Failover,
}

#[derive(Debug, Clone, Copy)]
struct NewRecord {
    key: u64,
    level: u8,
    delay_ms: Option<u64>,
    ttl_ms: Option<u64>,
    has_invalid_header: bool,
}

fn new_record() -> impl Strategy<Value = NewRecord> {
    let time = || prop::option::weighted(0.2, 0..4_000_u64);
    (0..4_u64, select(&[0, 4, 9]), time(), time(), prop::bool::weighted(0.03)).prop_map(
        |(key, level, delay_ms, ttl_ms, has_invalid_header)| NewRecord {
            key,
            level,
            delay_ms,
            ttl_ms,
            has_invalid_header,
        },
    )
}

fn any_move() -> impl Strategy<Value = Move> {
    let source = || select(&SOURCES);
    let topic = || select(&SOURCES[..2]);
    let place = any::<Index>;
    let choice = select(&[DeadLetterChoice::Redrive, DeadLetterChoice::Redrive, DeadLetterChoice::Discard]);
    let receive = (1..6_usize, 1..4_usize, prop::option::of(0..3_u128), prop::option::weighted(0.1, source()));

    prop_oneof![
        60 => (topic(), prop::option::weighted(0.9, new_record()))
            .prop_map(|(source, record)| Move::Produce { source, record }),
        30 => (source(), 1..=SCAN_MAX).prop_map(|(source, most)| Move::Scan { source, most }),
        40 => receive.prop_map(|(max_records, per_key, request, without)| {
            Move::Receive { max_records, per_key, request, without }
        }),
        50 => (0..8_usize, select(&ACK_TYPES)).prop_map(|(back, ack_type)| Move::Settle { back, ack_type }),
        15 => (prop::collection::vec(0..4_usize, 1..3), 0..2_i64)
            .prop_map(|(backs, producer_id)| Move::Lock { backs, producer_id }),
        8 => (0..2_i64, any::<bool>())
            .prop_map(|(producer_id, is_committed)| Move::Unlock { producer_id, is_committed }),
        20 => select(&[1, 99, 100, 400, 1_000]).prop_map(|millis| Move::Pass { millis }),
        2 => (-3_000..3_000_i64).prop_map(|millis| Move::JumpWall { millis }),
        8 => Just(Move::DeadLetter),
        4 => (place(), 1..4_u64, choice).prop_map(|(from, count, choice)| Move::Choose { from, count, choice }),
        1 => (source(), place()).prop_map(|(source, to)| Move::Trim { source, to }),
        1 => (source(), place()).prop_map(|(source, to)| Move::Truncate { source, to }),
        1 => (topic(), place()).prop_map(|(source, to)| Move::Seek { source, to }),
        2 => prop::bool::weighted(0.2).prop_map(Move::Pause),
        4 => Just(Move::Checkpoint),
        6 => Just(Move::Failover),
    ]
}

fn any_rules() -> impl Strategy<Value = QueueRules> {
    let order = select(&[Order::None, Order::Key, Order::Key, Order::Priority]);
    let on_expiry = select(&[OnExpiry::Count, OnExpiry::DeadLetter]);
    let backoff = Backoff { first_ms: 100, factor: 2.0, max_ms: 300 };
    (order, prop::option::of(1..5_u32), on_expiry).prop_map(move |(order, max_deliveries, on_expiry)| QueueRules {
        order,
        max_deliveries,
        backoff,
        on_expiry,
        is_paused: false,
    })
}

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
            Move::Receive { max_records, per_key, request: key, without } => {
                self.receive(Receive { per_key, request: key, ..request(max_records) }, without);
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
            Move::Seek { source, to } => {
                let log = &mut self.logs[source.place()];
                let start = log.place(to);
                log.unread = (start..log.end()).collect();
                self.queue.seek(source, offset(start), log.next_epoch()).unwrap();
                self.model.end_all(End::Skipped, |address, _| address.source == source);
            }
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
        let best = self.model.best_ready();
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
            assert!(grant.is_empty() || self.model.best_ready() <= priorities().min(), "a higher priority waits");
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
            assert!(self.model.rules.max_deliveries.is_none_or(|most| letter.failures <= most));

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
        let log = &mut self.logs[source.place()];
        log.start = log.place(to);
        let start = offset(log.start);
        self.queue.trim(&[(source, start)].into()).unwrap();

        self.model.count(End::Lost, log.unread.extract_if(..log.start, |_| true).count() as u64);
        self.model.end_all(End::Lost, |address, open| {
            address.source == source
                && address.offset < start
                && open.turn.is_none()
                && open.phase != Phase::DeadLettering
        });
    }

    fn truncate(&mut self, source: SourceIndex, to: Index) {
        let log = &mut self.logs[source.place()];
        let end = log.place(to);
        log.entries.truncate(usize::try_from(end).unwrap());
        log.chosen.retain(|at| *at < end);
        self.queue.truncate(source, offset(end), log.next_epoch()).unwrap();

        // The queue does not know of a topic's unread records.
        let unread = log.unread.extract_if(end.., |_| true).count() as u64;
        self.model.count(End::Lost, if source == DEAD_LETTERS { unread } else { 0 });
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
            leased <= limits.leased && state.in_flight.len() < limits.in_flight + usize::try_from(SCAN_MAX).unwrap()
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
            assert_eq!(Vec::from_iter(named), Vec::from_iter(open), "a backup would have other records");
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
            state.counts()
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
