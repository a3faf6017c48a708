//! Tells whether the rights of existing callers may have changed.

use std::sync::Arc;

/// A mark that the accounts keep while only tokens are minted and tickets are used. Those changes are frequent, and
/// concern no other caller. Each default value is a new mark. It is not stored.
#[derive(Debug, Clone, Default)]
pub struct Revision(Arc<()>);

impl Revision {
    /// Whether both are the same mark.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Equal accounts have different marks on different nodes, so a comparison of accounts ignores it.
impl PartialEq for Revision {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
