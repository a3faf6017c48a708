//! The steps of a random history.

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::histories::{SCAN_MAX, SOURCES};
use super::*;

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
pub(super) enum Move {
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
        only: Option<Attempt>,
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
    Job {
        source: SourceIndex,
        at: Index,
        action: JobAction,
    },
    EndBackoffs(BackoffEnd),
    ChangeRetries {
        first_ms: u32,
        max_deliveries: Option<u32>,
    },
    Pause(bool),
    Checkpoint,
    Failover,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NewRecord {
    pub(super) key: u64,
    pub(super) level: u8,
    pub(super) delay_ms: Option<u64>,
    pub(super) ttl_ms: Option<u64>,
    pub(super) has_invalid_header: bool,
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

pub(super) fn any_move() -> impl Strategy<Value = Move> {
    let source = || select(&SOURCES);
    let topic = || select(&SOURCES[..2]);
    let place = any::<Index>;
    let choice = select(&[DeadLetterChoice::Redrive, DeadLetterChoice::Redrive, DeadLetterChoice::Discard]);
    let only = prop::option::weighted(0.3, select(&[Attempt::First, Attempt::Retry]));
    let receive = (1..6_usize, 1..4_usize, prop::option::of(0..3_u128), prop::option::weighted(0.1, source()), only);
    let action = select(&[JobAction::Cancel, JobAction::Retry, JobAction::Resend]);

    prop_oneof![
        60 => (topic(), prop::option::weighted(0.9, new_record()))
            .prop_map(|(source, record)| Move::Produce { source, record }),
        30 => (source(), 1..=SCAN_MAX).prop_map(|(source, most)| Move::Scan { source, most }),
        40 => receive.prop_map(|(max_records, per_key, request, without, only)| {
            Move::Receive { max_records, per_key, request, without, only }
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
        12 => (source(), place(), action).prop_map(|(source, at, action)| Move::Job { source, at, action }),
        2 => select(&[BackoffEnd::Retry, BackoffEnd::DeadLetter]).prop_map(Move::EndBackoffs),
        3 => (select(&[50, 100, 2_000]), prop::option::of(1..5_u32))
            .prop_map(|(first_ms, max_deliveries)| Move::ChangeRetries { first_ms, max_deliveries }),
        2 => prop::bool::weighted(0.2).prop_map(Move::Pause),
        4 => Just(Move::Checkpoint),
        6 => Just(Move::Failover),
    ]
}

pub(super) fn any_rules() -> impl Strategy<Value = QueueRules> {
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
