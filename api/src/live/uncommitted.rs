//! Tracks the records that a group member on a WebSocket has consumed in transactions that have not committed.
//!
//! A client may send its next transaction before the previous one has a response. If the previous one fails, the next
//! would commit an offset past records whose output was never written. Some records may safely be passed: a filter
//! skipped them, their `ack` is still in transit, or the commit implies their `ack`. Only the code that serves the
//! WebSocket can tell the two cases apart.

use tidegate_cluster::GroupCursor;
use tidegate_types::TransactionId;

/// The records that a group member consumed in a transaction, given as the member's start and end positions.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) from: GroupCursor,
    pub(crate) to: GroupCursor,
}

#[derive(Debug, Default)]
pub(crate) struct Uncommitted {
    span: Option<Span>,
    /// The multi-request transaction to which the group member last added offsets.
    transaction: Option<TransactionId>,
    /// The positions that the group member last added to `transaction`.
    stepped: Option<GroupCursor>,
}

impl Uncommitted {
    /// Whether a transaction that starts consuming at `from` would skip records that an earlier, uncommitted
    /// transaction consumed. `step_of` is the multi-request transaction that the request belongs to, if any. If it is
    /// that earlier transaction, the result is false, because the request only continues that transaction.
    pub(crate) fn is_skipped(&self, from: &GroupCursor, step_of: Option<TransactionId>) -> bool {
        let continues = step_of.is_some() && step_of == self.transaction;
        !continues && self.span.as_ref().is_some_and(|span| !span.from.covers(from))
    }

    /// Whether an `ack` would commit offsets beyond the records of an uncommitted transaction. The client may have sent
    /// the `ack` before learning that the transaction failed.
    pub(super) fn is_passed(&self, acknowledged: &GroupCursor) -> bool {
        self.span.as_ref().is_some_and(|span| !span.to.covers(acknowledged))
    }

    /// Marks consumed records as uncommitted, for example because their transaction failed.
    pub(crate) fn add(&mut self, added: Span) {
        let span = self.span.get_or_insert_with(|| added.clone());
        if span.from.covers(&added.from) {
            span.from = added.from;
        }
        if !span.to.covers(&added.to) {
            span.to = added.to;
        }
    }

    /// Marks the records consumed by one request (step) of an open transaction as uncommitted, until the transaction
    /// commits.
    pub(crate) fn add_step(&mut self, transaction: TransactionId, span: Span) {
        self.transaction = Some(transaction);
        self.stepped = Some(span.to.clone());
        self.add(span);
    }

    /// Takes the last consumer positions that were added to `transaction`, after that transaction has committed.
    pub(crate) fn take_stepped(&mut self, transaction: TransactionId) -> Option<GroupCursor> {
        self.stepped.take_if(|_| self.transaction == Some(transaction))
    }

    /// Stops tracking the records before `committed`, because their offsets are now committed.
    pub(super) fn advance(&mut self, committed: &GroupCursor) {
        self.span.take_if(|span| committed.covers(&span.to));
        if let Some(span) = self.span.as_mut().filter(|span| committed.covers(&span.from)) {
            span.from.clone_from(committed);
        }
    }
}
