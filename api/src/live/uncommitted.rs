//! The records of a member that its client has sent to transactions, and that no transaction has committed.
//!
//! A client may send the next transaction before it has the last answer. If the last one fails, the next one would
//! commit an offset behind records that have no results. Only the socket can tell those from records that a filter has
//! left out, or whose `ack` is on its way or is implied by the commit.

use tidegate_cluster::GroupCursor;
use tidegate_types::TransactionId;

/// The records between two cursors.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) from: GroupCursor,
    pub(crate) to: GroupCursor,
}

#[derive(Debug, Default)]
pub(crate) struct Uncommitted {
    span: Option<Span>,
    /// The long transaction with the member's last step.
    transaction: Option<TransactionId>,
    /// The cursor of that step.
    stepped: Option<GroupCursor>,
}

impl Uncommitted {
    /// Whether a request that begins at `from` would skip some of the records. `step_of` is its long transaction, in
    /// which the numbers of the steps keep the order.
    pub(crate) fn is_skipped(&self, from: &GroupCursor, step_of: Option<TransactionId>) -> bool {
        let continues = step_of.is_some() && step_of == self.transaction;
        !continues && self.span.as_ref().is_some_and(|span| !span.from.covers(from))
    }

    /// Whether an `ack` goes beyond the records. The client may have sent it before it knew of the failure.
    pub(super) fn is_passed(&self, acknowledged: &GroupCursor) -> bool {
        self.span.as_ref().is_some_and(|span| !span.to.covers(acknowledged))
    }

    /// Adds the records of a request that has failed.
    pub(crate) fn add(&mut self, added: Span) {
        let span = self.span.get_or_insert_with(|| added.clone());
        if span.from.covers(&added.from) {
            span.from = added.from;
        }
        if !span.to.covers(&added.to) {
            span.to = added.to;
        }
    }

    /// Adds the records of a written step. They stay if its transaction is aborted.
    pub(crate) fn add_step(&mut self, transaction: TransactionId, span: Span) {
        self.transaction = Some(transaction);
        self.stepped = Some(span.to.clone());
        self.add(span);
    }

    /// Takes the cursor that the commit of a long transaction has committed.
    pub(crate) fn take_stepped(&mut self, transaction: TransactionId) -> Option<GroupCursor> {
        self.stepped.take_if(|_| self.transaction == Some(transaction))
    }

    /// Removes the records before a committed cursor.
    pub(super) fn advance(&mut self, committed: &GroupCursor) {
        self.span.take_if(|span| committed.covers(&span.to));
        if let Some(span) = self.span.as_mut().filter(|span| committed.covers(&span.from)) {
            span.from.clone_from(committed);
        }
    }
}
