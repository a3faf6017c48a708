//! Identifies the caller of a request. Authorization decisions are made by [`tidegate_model::security`].
//!
//! | module | subject |
//! |---|---|
//! | [`credential`] | the credential in a request |
//! | [`authenticate`] | verifying the credential |
//! | [`signed_target`] | the part of a URL that a signed ticket is valid for |
//! | [`rules`] | the permission that each route needs |
//! | [`revocation`] | when a stream rechecks permissions |
//! | [`metered`] | charging bodies to quotas |
//! | [`audit`] | events for the audit topic |

pub mod audit;
pub(crate) mod authenticate;
pub mod credential;
pub(crate) mod metered;
pub(crate) mod revocation;
pub mod rules;
pub mod signed_target;
