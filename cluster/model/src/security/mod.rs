//! Accounts, authorization, quotas and auditing. The gateway consults this module before every operation; protocol
//! handlers only establish who the caller is.
//!
//! | module | subject |
//! |---|---|
//! | [`acl`] | operations, resources, ACLs and their templates |
//! | [`acl_index`] | all ACLs, and those that match a resource |
//! | [`scope`] | the part of a principal's permissions that a token has |
//! | [`token`] | API keys, tokens and tickets, and their secrets |
//! | [`signed_ticket`] | tickets that are verified by their signature, and not stored |
//! | [`password`] | stored passwords |
//! | [`logins`] | the limits on guessing passwords |
//! | [`password_checks`] | the thread that hashes passwords, and its fair queue |
//! | [`accounts`] | users, tokens, ACLs and quotas as part of the metadata |
//! | [`revision`] | whether a change concerns existing callers |
//! | [`identity`] | authenticated identities, and authorization |
//! | [`entry`] | the stored forms of accounts |
//! | [`principal`] | the names of callers |
//! | [`quota`] | rates, and their meters |
//! | [`audit`] | the queue of events for the audit topic |
//! | [`outbox`] | the events that wait in the metadata |
//! | [`error`] | authentication, authorization and quota errors |

pub mod accounts;
pub mod acl;
pub mod acl_index;
pub mod audit;
pub mod credential;
pub mod entry;
pub mod error;
pub mod identity;
pub mod logins;
pub mod outbox;
pub mod password;
pub mod password_checks;
pub mod principal;
pub mod quota;
pub mod revision;
pub mod scope;
pub mod signed_ticket;
pub mod token;

pub use accounts::{AccountChange, AccountRejection, Accounts};
pub use acl::{Acl, Operation, PatternType, Permission, Resource, ResourceType, Template};
pub use audit::{AUDIT_TOPIC, AuditKind, AuditedCall, AuditedError, AuditedRequest};
pub use credential::Credential;
pub use entry::{AccountEntry, ImportPart, User};
pub use error::{AccessError, CredentialFault};
pub use identity::{AccessReason, Explanation, Identity, Method};
pub use logins::FailedLogins;
pub use outbox::{AuditEvent, AuditOutbox};
pub use quota::{Direction, InFlight, QuotaKind, Rate, RequestKind};
pub use revision::Revision;
pub use scope::{NamePattern, Scope, WriteRule};
pub use signed_ticket::SignedTicket;
pub use token::{Token, TokenId, TokenKind, TokenSecret};

#[cfg(test)]
mod tests;
