//! Sequences of appends whose result must not depend on how they are divided into writes.

use super::*;

/// An append of a script. All transactions have the same producer id, and each batch has one record.
#[derive(Debug, Clone, Copy)]
enum Step {
    Plain,
    /// A plain record of a named producer, with its sequence.
    Numbered(i32),
    /// With the epoch and the sequence.
    Batch(i16, i32),
    Commit(i16),
    Abort(i16),
    /// With the epoch and the first offset.
    AbortAt(i16, u64),
    /// With the expected offset.
    If(u64, &'static Step),
}

impl Step {
    fn append(self, reply: AppendReply) -> Append {
        let producer = |epoch| ProducerEpoch { epoch, ..ProducerEpoch::first(PartitionIndex::new(0), 1) };
        let coordinator_epoch = LeaderEpoch::ZERO;
        let marker = |epoch, outcome, first_offset| {
            Payload::Marker(Marker { producer: producer(epoch), first_offset, outcome, coordinator_epoch })
        };
        let set = records(1, 10);
        let payload = match self {
            Self::Plain => Payload::Records { set, producer: None },
            Self::Numbered(sequence) => Payload::Records { set, producer: Some(numbered(1, sequence)) },
            Self::Batch(epoch, sequence) => {
                let mut builder = BatchBuilder::with_capacity(0);
                builder.push(&set);
                Payload::Batches(vec![builder.finish_transactional(producer(epoch).with_sequence(sequence))])
            }
            Self::Commit(epoch) => marker(epoch, Outcome::Commit, None),
            Self::Abort(epoch) => marker(epoch, Outcome::Abort, None),
            Self::AbortAt(epoch, first) => marker(epoch, Outcome::Abort, Offset::new(first)),
            Self::If(expected, step) => {
                let conditions = Conditions { expected_offset: Offset::new(expected), ..Conditions::default() };
                return Append { conditions, ..step.append(reply) };
            }
        };
        Append::new(payload, 100, reply)
    }
}

/// Expects the offset in the last step's receipt, or its error. A marker's receipt has the last offset of the log. The
/// result must be the same wherever the script is divided into two writes.
fn expect_last(script: &[Step], expected: Result<u64, ErrorCode>) {
    for division in 0..script.len() {
        let mut fixture = Fixture::new(TopicConfig::default());
        let mut last = None;
        for (place, step) in script.iter().enumerate() {
            if place == division {
                fixture.write();
            }
            let (reply, result) = AppendReply::new(Acks::All, crate::Permits::default());
            fixture.leader.push(step.append(reply));
            last = Some(Pending(result));
        }
        fixture.write();
        if fixture.leader.next_due().is_some() {
            fixture.wait();
        }
        assert_eq!(last.unwrap().answer(), Some(expected.map(|at| (at, at))), "{script:?}, divided at {division}");
    }
}

/// A repeated or late marker writes nothing, so it does not end the next transaction.
#[test]
fn a_marker_ends_only_its_transaction() {
    use Step::{Abort, AbortAt, Batch, Commit, Plain};
    expect_last(&[Batch(0, 0), Commit(0)], Ok(1));
    expect_last(&[Batch(0, 0), Commit(0), Commit(0)], Ok(1));
    expect_last(&[Batch(0, 0), Commit(0), Batch(1, 0), Commit(0)], Ok(2));
    expect_last(&[Batch(0, 0), Commit(0), Batch(1, 0), AbortAt(0, 0)], Ok(2));
    expect_last(&[Plain, Batch(0, 0), AbortAt(0, 0)], Ok(1));
    expect_last(&[Plain, Batch(0, 0), AbortAt(0, 1)], Ok(2));
    expect_last(&[Abort(0)], Ok(0));
    expect_last(&[Plain, Abort(0)], Ok(0));
    expect_last(&[Plain, Commit(0)], Ok(0));
    expect_last(&[Batch(0, 0), Commit(1)], Ok(0));
}

/// A batch neither follows its marker nor joins another transaction.
#[test]
fn batches_stay_in_their_transaction() {
    use Step::{Abort, AbortAt, Batch, Commit};
    expect_last(&[Batch(0, 0), Batch(0, 1), Batch(0, 0)], Ok(0));
    expect_last(&[Batch(0, 0), Abort(0), Batch(0, 1)], Err(ErrorCode::ProducerFenced));
    expect_last(&[Batch(0, 0), Commit(0), Batch(0, 0)], Err(ErrorCode::ProducerFenced));
    expect_last(&[Batch(0, 0), AbortAt(0, 0), Batch(0, 1)], Err(ErrorCode::SequenceGap));
    expect_last(&[Batch(0, 1)], Err(ErrorCode::SequenceGap));
    expect_last(&[Batch(0, 0), Batch(1, 0)], Err(ErrorCode::TransactionConflict));
}

/// Conditions count plain, committed and own records. A duplicate gets its first receipt.
#[test]
fn conditions_count_records() {
    use Step::{Abort, Batch, Commit, If, Numbered, Plain};
    let mismatch = Err(ErrorCode::OffsetMismatch);
    expect_last(&[If(0, &Plain), If(1, &Plain)], Ok(1));
    expect_last(&[If(0, &Plain), If(0, &Plain)], mismatch);
    expect_last(&[Plain, If(2, &Plain)], mismatch);
    expect_last(&[Batch(0, 0), Abort(0), If(0, &Plain)], Ok(2));
    expect_last(&[Batch(0, 0), Commit(0), If(0, &Plain)], mismatch);
    expect_last(&[Batch(0, 0), Commit(0), If(1, &Plain)], Ok(2));
    expect_last(&[Batch(0, 0), Commit(0), If(2, &Plain)], Ok(2));
    expect_last(&[Batch(0, 0), If(0, &Plain)], Err(ErrorCode::TransactionConflict));
    expect_last(&[Batch(0, 0), Plain, If(0, &Plain)], mismatch);
    expect_last(&[Batch(0, 0), If(0, &Batch(0, 1))], mismatch);
    expect_last(&[Batch(0, 0), If(1, &Batch(0, 1))], Ok(1));
    expect_last(&[If(0, &Numbered(0)), If(0, &Numbered(0))], Ok(0));
    expect_last(&[If(0, &Batch(0, 0)), If(0, &Batch(0, 0))], Ok(0));
}
