//! Scenario tests for deadlines, epochs, limits, and the state that survives a replay.

use tidegate_model::error::{AbortReason, TransactionError};
use tidegate_model::security::principal::Principal;
use tidegate_types::{ErrorCode, Outcome, ProducerEpoch, TransactionId};

use super::*;
use crate::coordinator::StateMachine as _;
use crate::transactions::TransactionCoordinator;
use crate::transactions::calls::{ClientConnection, Ended, NamedProducer, Reply};
use crate::transactions::keys::{KEY_LIFETIME, Keys, WINDOW};
use crate::transactions::log_record::{decode, encode};
use crate::transactions::state::LAST_EPOCH;

impl Coordinator {
    /// Makes a call as a gateway does.
    fn ask(&mut self, call: Call) -> Result<Reply, Error> {
        self.ask_and_keep(call, &mut Vec::new())
    }

    /// Also adds each message to `sent`.
    fn ask_and_keep(&mut self, mut call: Call, sent: &mut Vec<Call>) -> Result<Reply, Error> {
        for _ in 0..5 {
            sent.push(call.clone());
            let reply = self.deliver(call.clone())?;
            if !call.prepare_repeat(&reply) {
                return Ok(reply);
            }
        }
        panic!("{call:?} does not end");
    }

    /// Delivers one message, and acknowledges all markers.
    fn deliver(&mut self, call: Call) -> Result<Reply, Error> {
        let result = self.call(call);
        for ending in std::mem::take(&mut self.machine.endings) {
            self.call(Call::Marked { id: ending.id, is_visible: true }).unwrap();
        }
        Ok(result?.reply)
    }

    fn begin(&mut self, begin: Begin) -> TransactionId {
        match self.ask(Call::Begin(begin)) {
            Ok(Reply::Begun(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    fn execute(&mut self, begin: Begin, results: &str) -> Ended {
        let id = self.begin(begin);
        match self.ask(Call::EndStep { id, attempt: 0, written: Some(written(results)) }) {
            Ok(Reply::Ended(ended)) => ended,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, id: TransactionId) -> Result<(), TransactionError> {
        match self.ask(Call::Commit { id, access: CALLER, steps: 0 }) {
            Ok(Reply::Ended(_)) => Ok(()),
            Err(Error::Transaction(error)) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    fn results_of(&mut self, key: i64) -> Option<String> {
        let reply = self.ask(Call::FindKey { key: RequestKey { id: key, content: 0 } }).unwrap();
        if let Reply::Ended(ended) = reply { Some(ended.results.unwrap_or_default()) } else { None }
    }

    fn claim(&mut self) -> Begin {
        let Ok(Reply::Claimed { epoch }) = self.ask(claim()) else { panic!() };
        Begin { name: Some(NamedProducer { id: name(), epoch }), ..long() }
    }

    fn kafka(&mut self, call: KafkaCall) -> Result<ProducerEpoch, ErrorCode> {
        match self.ask(kafka(call)).map_err(|error| error.code())? {
            Reply::Producer(producer) => Ok(producer),
            other => panic!("{other:?}"),
        }
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.wall = self.wall.after(time);
    }
}

fn of(user: &str, begin: Begin) -> Begin {
    Begin { access: Access { caller: Principal::user(user), ..CALLER }, ..begin }
}

fn claim() -> Call {
    Call::Claim { name: name(), owner: None, follows: None }
}

fn add(producer: ProducerEpoch) -> KafkaCall {
    KafkaCall::Add { producer, partitions: vec![partition(0)], group: None, credential: None }
}

fn end(producer: ProducerEpoch) -> KafkaCall {
    KafkaCall::End { producer, outcome: Outcome::Commit, keeps_epoch: false, revoked: None }
}

/// No timer has run in between, and the wall clock does not count.
#[test]
fn a_commit_after_the_deadline_fails() {
    let mut coordinator = Coordinator::new();
    let [early, late] = [(); 2].map(|()| coordinator.begin(long()));
    coordinator.wall = coordinator.wall.after(100 * TIMEOUT);
    assert_eq!(coordinator.commit(early), Ok(()));

    coordinator.now += TIMEOUT;
    assert_eq!(coordinator.commit(late), Err(TransactionError::Aborted(AbortReason::Timeout)));
}

/// This also holds if the wall clock stands still.
#[test]
fn a_forgotten_commit_is_never_called_aborted() {
    let mut coordinator = Coordinator::new();
    let single = coordinator.execute(Begin { key: None, ..keyed(0, 0) }, "").id;
    let committed = coordinator.begin(long());
    coordinator.commit(committed).unwrap();
    coordinator.execute(keyed(1, 0), "");
    let lost = coordinator.begin(long());

    coordinator.fail_over();
    assert_eq!(coordinator.commit(single), Err(TransactionError::NotFound));
    assert_eq!(coordinator.commit(committed), Ok(()));
    assert_eq!(coordinator.commit(lost), Err(TransactionError::Aborted(AbortReason::CoordinatorChanged)));

    coordinator.now += WINDOW;
    assert_eq!(coordinator.commit(committed), Err(TransactionError::NotFound));
}

/// The second decision has no `Complete` record yet. The next coordinator's clock is far ahead.
#[test]
fn keys_outlast_a_failover_and_end_with_their_window() {
    let mut coordinator = Coordinator::new();
    coordinator.execute(keyed(1, 0), "one");
    coordinator.execute(keyed(2, 0), "two");
    coordinator.wall = coordinator.wall.after(10 * WINDOW);
    coordinator.fail_over();
    assert_eq!([2, 1].map(|key| coordinator.results_of(key).unwrap()), ["two", "one"]);

    let other = Begin { key: Some(RequestKey { id: 1, content: 5 }), ..keyed(1, 0) };
    assert_eq!(coordinator.ask(Call::Begin(other)).unwrap_err().code(), ErrorCode::IdempotencyKeyReused);
    coordinator.wait(WINDOW);
    assert!(coordinator.results_of(1).is_some());
    coordinator.wait(KEY_LIFETIME - WINDOW);
    assert_eq!(coordinator.results_of(1), None);
}

#[test]
fn one_user_takes_neither_the_keys_nor_the_room_of_another() {
    let mut coordinator = Coordinator::new();
    coordinator.execute(of("quiet", keyed(0, 0)), "kept");
    let large = "x".repeat(1 << 20);
    for key in 1..=9 {
        coordinator.execute(of("loud", keyed(key, 0)), &large);
    }
    assert_eq!([0, 1, 9].map(|key| coordinator.results_of(key).unwrap().len()), [4, 0, large.len()]);

    assert_eq!((0..200).filter(|_| coordinator.ask(Call::Begin(of("loud", long()))).is_ok()).count(), 100);
    let claim = |number: u32| Call::Claim {
        name: TransactionalId::new(&number.to_string()).unwrap(),
        owner: Principal::user("loud"),
        follows: None,
    };
    assert!((0..10_000).any(|number| coordinator.ask(claim(number)).is_err()));
    coordinator.begin(of("quiet", long()));
}

/// Each of these may have left batches with the slot's producer id.
#[test]
fn an_id_is_not_used_again_after_an_unknown_write_or_a_failover() {
    let mut coordinator = Coordinator::new();
    let mut fail = |is_settled| {
        let id = coordinator.begin(keyed(1, 0));
        coordinator.ask(Call::FailStep { id, is_settled }).unwrap();
        id.producer
    };
    let [first, second, third] = [true, false, true].map(&mut fail);
    assert_eq!(second, ProducerEpoch { epoch: 1, ..first });
    assert_ne!(third.id, first.id);

    coordinator.fail_over();
    coordinator.ask(Call::Usage).unwrap();
    assert_ne!(coordinator.begin(long()).producer.id, third.id);
}

#[test]
fn a_new_holder_fences_the_old_one_for_good() {
    let mut coordinator = Coordinator::new();
    let old = coordinator.claim();
    let open = coordinator.begin(old.clone());
    let new = coordinator.claim();
    coordinator.fail_over();
    assert_eq!(coordinator.commit(open), Err(TransactionError::Aborted(AbortReason::Fenced)));
    assert_eq!(coordinator.ask(Call::Begin(old.clone())).unwrap_err().code(), ErrorCode::ProducerFenced);

    // The name expires, and is claimed again.
    coordinator.wait(Duration::from_secs(8 * 24 * 3_600));
    assert_eq!(coordinator.ask(Call::Begin(new)).unwrap_err().code(), ErrorCode::ProducerFenced);
    coordinator.claim();
    assert_eq!(coordinator.ask(Call::Begin(old)).unwrap_err().code(), ErrorCode::ProducerFenced);
}

#[test]
fn a_transaction_of_kafka_outlasts_a_failover_until_its_deadline() {
    let mut coordinator = Coordinator::new();
    let mut producer = coordinator.kafka(INIT).unwrap();
    for (second_wait, error) in [(TIMEOUT / 4, None), (TIMEOUT / 2, Some(ErrorCode::TransactionAborted))] {
        coordinator.kafka(add(producer)).unwrap();
        coordinator.wait(TIMEOUT / 2);
        coordinator.fail_over();
        coordinator.wait(second_wait);
        assert_eq!(coordinator.kafka(end(producer)).err(), error);
        producer.epoch += 1;
    }

    coordinator.kafka(add(producer)).unwrap();
    coordinator.kafka(INIT).unwrap();
    assert_eq!(coordinator.kafka(end(producer)), Err(ErrorCode::ProducerFenced));
}

/// Each commit is retried after a failover. Every record decodes to what was written, and no truncated record decodes.
#[test]
fn the_last_epoch_is_followed_by_a_new_id() {
    let mut coordinator = Coordinator::new();
    let first = ProducerEpoch { epoch: 32_760, ..coordinator.kafka(INIT).unwrap() };
    coordinator.log[0].value.as_mut().unwrap()[10..12].copy_from_slice(&first.epoch.to_be_bytes());
    coordinator.fail_over();

    let mut producer = first;
    for _ in first.epoch..=LAST_EPOCH {
        coordinator.kafka(add(producer)).unwrap();
        let next = coordinator.kafka(end(producer)).unwrap();
        for _ in 0..2 {
            coordinator.fail_over();
            assert_eq!([(); 2].map(|()| coordinator.kafka(end(producer))), [Ok(next); 2]);
        }
        producer = next;
    }
    assert!(producer.id != first.id && producer.epoch == 0, "{producer:?}");

    coordinator.execute(of("u", keyed(1, 0)), "results");
    for LogRecord { key, value } in &coordinator.log {
        let (name, producer) = decode(key, value.as_deref()).unwrap();
        assert_eq!(encode(name.as_str(), producer.as_ref()).value, *value);
        assert!(value.iter().all(|value| (0..value.len()).all(|end| decode(key, Some(&value[..end])).is_err())));
    }
}

/// No step reports its completion.
#[test]
fn steps_have_a_limit_on_their_results_and_on_their_time() {
    let mut coordinator = Coordinator::new();
    let ids = [(); 50].map(|()| coordinator.begin(Begin { timeout: 2 * TIMEOUT, ..long() }));
    let mut large = write(0);
    large.batches[0].records = 10_000;
    let step = |id| Call::BeginStep { id, access: CALLER, number: 0, write: large.clone() };
    assert!(ids.iter().any(|id| coordinator.ask(step(*id)).is_err()));

    coordinator.wait(TIMEOUT);
    assert_eq!(coordinator.commit(ids[0]), Err(TransactionError::Aborted(AbortReason::Timeout)));
    assert_eq!(coordinator.commit(ids[49]), Ok(()));
}

/// A partition may have accepted a batch since its guards were revoked, because this coordinator or another one has
/// verified a new guard.
#[test]
fn a_verification_or_a_failover_restarts_guard_revocation() {
    let mut coordinator = Coordinator::new();
    let producer = coordinator.kafka(INIT).unwrap();
    coordinator.kafka(add(producer)).unwrap();
    let next_round = |coordinator: &mut Coordinator, round: Option<u64>| {
        let revoked = round.map(|round| GuardsRevoked { round, first_offsets: Vec::new() });
        let end = KafkaCall::End { producer, outcome: Outcome::Abort, keeps_epoch: true, revoked };
        if let Reply::RevokeGuards { round, .. } = coordinator.ask(kafka(end)).unwrap() { Some(round) } else { None }
    };

    let verify = KafkaCall::Verify { producer, partitions: vec![partition(0)] };
    let mut round = next_round(&mut coordinator, None).unwrap();
    for call in [verify.clone(), add(producer)] {
        let records = coordinator.log.len();
        coordinator.kafka(call).unwrap();
        assert!(coordinator.log.len() > records, "a replaced coordinator could give a pass");
        round = next_round(&mut coordinator, Some(round)).unwrap();
    }

    coordinator.fail_over();
    round = next_round(&mut coordinator, Some(round)).unwrap();
    assert_eq!(next_round(&mut coordinator, Some(round)), None);
    assert_eq!(coordinator.kafka(verify), Err(ErrorCode::TransactionNotFound));
}

/// Its transaction is open, or has timed out. Each request is repeated after a failover.
#[test]
fn a_holder_gets_a_new_epoch_until_it_is_fenced() {
    let mut coordinator = Coordinator::new();
    let recover = |own| KafkaCall::Init { owner: None, timeout: TIMEOUT, presented: Some(own) };
    let mut producer = coordinator.kafka(INIT).unwrap();
    for time in [Duration::ZERO, TIMEOUT] {
        coordinator.kafka(add(producer)).unwrap();
        coordinator.wait(time);
        let next = coordinator.kafka(recover(producer)).unwrap();
        coordinator.fail_over();
        assert_eq!(coordinator.kafka(recover(producer)), Ok(next));
        assert_eq!(coordinator.kafka(add(producer)), Err(ErrorCode::ProducerFenced));
        producer = next;
    }

    // The first call of the next holder only aborts.
    coordinator.kafka(add(producer)).unwrap();
    for _ in 0..2 {
        coordinator.ask(kafka(INIT)).unwrap();
        assert_eq!(coordinator.kafka(recover(producer)), Err(ErrorCode::ProducerFenced));
    }
}

/// The HTTP client's sequences start at 0, so the partitions would treat its batches as duplicates.
#[test]
fn an_http_client_does_not_go_on_with_the_epoch_of_kafkas() {
    let mut coordinator = Coordinator::new();
    let producer = coordinator.kafka(INIT).unwrap();
    let claimed = coordinator.claim();
    assert_ne!(coordinator.begin(claimed).producer, producer);
}

/// Newer results evict the key's results, and the clock jumps ahead in the meantime.
#[test]
fn a_key_outlasts_its_results() {
    let mut coordinator = Coordinator::new();
    let first = coordinator.execute(keyed(0, 0), "first");
    coordinator.wall = coordinator.wall.after(10 * WINDOW);
    for key in 1..=9 {
        coordinator.execute(keyed(key, 0), &"x".repeat(1 << 20));
    }

    for _ in 0..2 {
        coordinator.wait(WINDOW - Duration::from_secs(1));
        let reply = coordinator.ask(Call::Begin(keyed(0, 1))).unwrap();
        let Reply::Ended(again) = reply else { panic!("{reply:?}") };
        assert_eq!((again.id, again.reason, again.results), (first.id, None, None));

        let other = Begin { key: Some(RequestKey { id: 0, content: 5 }), ..keyed(0, 2) };
        assert_eq!(coordinator.ask(Call::Begin(other)).unwrap_err().code(), ErrorCode::IdempotencyKeyReused);
        coordinator.fail_over();
    }
}

#[test]
fn a_user_without_room_for_keys_is_refused_only_new_ones() {
    let mut coordinator = Coordinator::new();
    let ended = coordinator.execute(of("loud", keyed(0, 0)), "kept");
    for id in 1..100_000 {
        coordinator.machine.outcomes.keys.add(RequestKey { id, content: 0 }, &ended);
    }

    let new = of("loud", keyed(-1, 0));
    assert_eq!(coordinator.ask(Call::Begin(new.clone())).unwrap_err().code(), ErrorCode::Overloaded);
    assert!(matches!(coordinator.ask(Call::Begin(of("loud", keyed(0, 1)))), Ok(Reply::Ended(_))));
    coordinator.execute(Begin { key: None, ..new.clone() }, "");
    coordinator.execute(of("quiet", keyed(-2, 0)), "");

    coordinator.wait(KEY_LIFETIME);
    coordinator.execute(new, "");
}

/// One of 50 coordinators replays 15 minutes with 6,250 keys a second in the cluster, and goes on at that rate.
#[test]
fn a_steady_rate_of_keys_has_room_also_after_a_replay() {
    let mut clock = Coordinator::new();
    let ended = clock.execute(of("u", keyed(0, 0)), "");
    let mut keys = Keys::default();
    let per_window = 75_000;

    for id in 0..3 * per_window {
        clock.wait(Duration::from_millis(8));
        if id < per_window * 3 / 2 {
            keys.note_record(clock.wall);
        } else {
            keys.tick(clock.now);
            keys.check_room(ended.owner.as_ref()).unwrap();
        }
        keys.add(RequestKey { id, content: 0 }, &ended);
        assert!(keys.get((id - per_window).max(0)).is_some(), "{id}");
    }
}

/// The replay meets both uses of the key. The end of the first must not end the second.
#[test]
fn a_key_that_is_used_again_gets_a_whole_window() {
    let mut coordinator = Coordinator::new();
    for key in (0..30).chain([0, 30]) {
        coordinator.wait(TIMEOUT);
        coordinator.execute(keyed(key, 0), "");
    }

    coordinator.fail_over();
    coordinator.wait(WINDOW);
    assert_eq!([0, 1].map(|key| coordinator.results_of(key).is_some()), [true, false]);
}

/// The copies are of the holder's own claim and of earlier ones.
#[test]
fn a_late_copy_of_a_claim_fences_nobody() {
    let mut coordinator = Coordinator::new();
    let mut copies = Vec::new();
    let replies = [(); 3].map(|()| coordinator.ask_and_keep(claim(), &mut copies));
    let [.., Ok(Reply::Claimed { epoch })] = replies else { panic!("{replies:?}") };
    coordinator.fail_over();

    for copy in copies {
        let open = coordinator.begin(Begin { name: Some(NamedProducer { id: name(), epoch }), ..long() });
        coordinator.deliver(copy).unwrap();
        assert_eq!(coordinator.commit(open), Ok(()));
    }
}

/// A copy neither aborts the open transaction, nor opens one that is in the way of the next request.
#[test]
fn a_late_copy_of_a_begin_changes_nothing() {
    let mut coordinator = Coordinator::new();
    let named = coordinator.claim();
    let mut copies = Vec::new();
    let replies = [(); 2].map(|()| coordinator.ask_and_keep(Call::Begin(named.clone()), &mut copies));
    let [Ok(Reply::Begun(replaced)), Ok(Reply::Begun(open))] = replies else { panic!("{replies:?}") };
    assert_eq!(coordinator.commit(replaced), Err(TransactionError::Aborted(AbortReason::Fenced)));

    for _ in 0..2 {
        for copy in &copies {
            coordinator.deliver(copy.clone()).unwrap();
        }
        assert_eq!(coordinator.commit(open), Ok(()));
    }
    coordinator.execute(Begin { name: named.name, ..keyed(1, 0) }, "");
}

/// Otherwise many small calls could make an append that the partition refuses, and the coordinator would start again.
#[test]
fn partitions_count_for_the_size_of_a_call_batch() {
    let mut coordinator = Coordinator::new();
    let Ok(Reply::Producer(producer)) = coordinator.ask(kafka(INIT)) else { panic!("no producer") };
    let partitions = (0..1_000).map(partition).collect();
    coordinator.ask(kafka(KafkaCall::Add { producer, partitions, group: None, credential: None })).unwrap();

    assert!(TransactionCoordinator::large_bytes(coordinator.log.last().unwrap()) > 36_000);
}

/// A client that keeps its epoch does not say which transaction it ends. A late copy is on an older connection.
#[test]
fn an_end_on_an_old_connection_is_refused_also_by_the_next_coordinator() {
    let mut coordinator = Coordinator::new();
    let producer = coordinator.kafka(INIT).unwrap();
    let accept = |coordinator: &mut Coordinator, number| {
        coordinator.wait(Duration::from_secs(1));
        Some(ClientConnection { number, accepted_at: coordinator.now })
    };
    let is_taken = |coordinator: &mut Coordinator, connection| {
        let call = KafkaCall::End { producer, outcome: Outcome::Commit, keeps_epoch: true, revoked: None };
        coordinator.call(Call::Kafka { name: name(), call, connection }).is_ok()
    };

    let [old, own] = [1, 2].map(|number| accept(&mut coordinator, number));
    coordinator.call(Call::Kafka { name: name(), call: add(producer), connection: own }).unwrap();
    let later = accept(&mut coordinator, 3);
    assert_eq!([old, own, later].map(|it| is_taken(&mut coordinator, it)), [false, true, true]);

    coordinator.fail_over();
    let latest = accept(&mut coordinator, 4);
    assert_eq!([old, later, latest].map(|it| is_taken(&mut coordinator, it)), [false, false, true]);
}
