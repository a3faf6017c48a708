//! The result of one `doctor` check: its status, what was found, and how to fix it.

use serde::Serialize;

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Ok,
    /// The node can run, but something should be improved.
    Warning,
    Fail,
    /// The check was not possible.
    Skipped,
}

/// One check and its result.
#[derive(Debug, Serialize)]
pub(super) struct Check {
    pub(super) check: &'static str,
    pub(super) status: Status,
    /// What the check found, as shown to the user.
    pub(super) detail: String,
    /// Advice on how to fix the problem; empty if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) fix: String,
}

impl Check {
    pub(super) fn ok(check: &'static str, detail: impl Into<String>) -> Self {
        Self { check, status: Status::Ok, detail: detail.into(), fix: String::new() }
    }

    pub(super) fn skipped(check: &'static str, detail: impl Into<String>) -> Self {
        Self { check, status: Status::Skipped, detail: detail.into(), fix: String::new() }
    }

    pub(super) fn not_ok(
        status: Status,
        check: &'static str,
        detail: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { check, status, detail: detail.into(), fix: fix.into() }
    }
}
