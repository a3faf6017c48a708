//! Detects whether the permissions of existing callers may have changed.

use std::sync::Arc;

/// An in-memory marker that is replaced when the accounts change, so that callers know when to check their permissions
/// again. Creating a token or using a ticket does not replace the marker, because those changes are frequent and affect
/// no other caller.
///
/// Each call of `default()` creates a marker that differs from all others.
#[derive(Debug, Clone, Default)]
pub struct Revision(Arc<()>);

impl Revision {
    /// Whether both are the same revision.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// All revisions compare as equal, so that `==` on `Accounts` ignores this field. Otherwise, two nodes with the same
/// users, tokens and ACLs would appear to differ, because each node creates its own revisions.
impl PartialEq for Revision {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
