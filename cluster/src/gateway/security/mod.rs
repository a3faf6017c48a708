//! Security operations: authentication, permissions, accounts, per-user limits, and the audit topic.

mod access;
pub(super) mod accounts;
mod audit;
mod audit_outbox;
mod keys;
mod record_rules;
pub(super) mod revocation;
mod signed_tickets;
pub(super) mod usage;
