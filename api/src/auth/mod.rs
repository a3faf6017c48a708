//! Finds out who sends a request. What that caller may do is decided by [`tidegate_model::security`].
//!
//! | module | subject |
//! |---|---|
//! | [`credential`] | the credential in a request |
//! | [`authenticate`] | verifying it |
//! | [`rules`] | the right that each route needs |
//! | [`revocation`] | when a stream checks the rights again |
//! | [`metered`] | bodies that count in quotas |
//! | [`audit`] | events for the audit topic |

pub mod audit;
pub(crate) mod authenticate;
pub mod credential;
pub(crate) mod metered;
pub(crate) mod revocation;
pub mod rules;
