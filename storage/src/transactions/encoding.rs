//! Encodes the transaction state in the `.idempotency` file. Each list starts with its `u64` length, and each offset is
//! a `u64`.
//!
//! ```text
//! end │ records end │ busy from │ list of open │ list of changes │ list of indexes
//! open:   i64 producer id │ i16 epoch │ first offset │ records end │ i64 timestamp │ records before │ list of ends
//! change: high watermark │ last stable offset │ records end
//! index:  base offset │ u64 bytes │ u32 CRC-32C
//! ```

use bytes::{Buf, BufMut};
use tidegate_types::{Offset, ProducerEpoch, Timestamp};

use super::{Change, Open, OpenTransaction, StableEnds, Transactions, TxnIndexChecksum};

impl Transactions {
    /// About the number of bytes that [`Transactions::encode`] appends.
    pub(crate) fn encoded_bytes(&self) -> usize {
        50 * self.open.len() + 24 * self.changes.len() + 20 * self.indexes.len()
    }

    /// Appends the state to `out`, except for the aborted transactions, which are stored in the `.txnindex` files.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_offsets(out, &[self.end, self.records_end, self.busy_from]);

        out.put_u64(self.open.len() as u64);
        for Open { transaction, records_before, earlier_ends } in self.open.values() {
            out.put_i64(transaction.producer.id);
            out.put_i16(transaction.producer.epoch);
            put_offsets(out, &[transaction.first_offset, transaction.records_end]);
            out.put_i64(transaction.max_timestamp.millis());
            out.put_u64(records_before.get());
            out.put_u64(earlier_ends.len() as u64);
            put_offsets(out, earlier_ends);
        }

        out.put_u64(self.changes.len() as u64);
        for Change { from, limits } in &self.changes {
            put_offsets(out, &[*from, limits.last_stable, limits.records_end]);
        }

        out.put_u64(self.indexes.len() as u64);
        for (base, sum) in &self.indexes {
            out.put_u64(base.get());
            out.put_u64(sum.bytes);
            out.put_u32(sum.crc);
        }
    }

    /// Decodes the transaction state at the start of `rest`, and advances `rest` past it; `None` if it is malformed.
    pub(crate) fn decode(rest: &mut &[u8]) -> Option<Self> {
        let mut state =
            Self { end: offset(rest)?, records_end: offset(rest)?, busy_from: offset(rest)?, ..Self::default() };
        for open in list(rest, open)? {
            state.first_offsets.insert(open.transaction.producer.id, open.transaction.first_offset);
            state.open.insert(open.transaction.first_offset, open);
        }
        state.changes.extend(list(rest, change)?);
        state.indexes.extend(list(rest, index)?);
        Some(state)
    }
}

fn put_offsets(out: &mut Vec<u8>, offsets: &[Offset]) {
    out.extend(offsets.iter().flat_map(|offset| offset.get().to_be_bytes()));
}

fn list<T>(rest: &mut &[u8], item: fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..rest.try_get_u64().ok()?).map(|_| item(rest)).collect()
}

fn offset(rest: &mut &[u8]) -> Option<Offset> {
    Offset::new(rest.try_get_u64().ok()?)
}

fn open(rest: &mut &[u8]) -> Option<Open> {
    let transaction = OpenTransaction {
        producer: ProducerEpoch { id: rest.try_get_i64().ok()?, epoch: rest.try_get_i16().ok()? },
        first_offset: offset(rest)?,
        records_end: offset(rest)?,
        max_timestamp: Timestamp::from_millis(rest.try_get_i64().ok()?),
    };
    Some(Open { transaction, records_before: offset(rest)?, earlier_ends: list(rest, offset)? })
}

fn change(rest: &mut &[u8]) -> Option<Change> {
    Some(Change { from: offset(rest)?, limits: StableEnds { last_stable: offset(rest)?, records_end: offset(rest)? } })
}

fn index(rest: &mut &[u8]) -> Option<(Offset, TxnIndexChecksum)> {
    Some((offset(rest)?, TxnIndexChecksum { bytes: rest.try_get_u64().ok()?, crc: rest.try_get_u32().ok()? }))
}
