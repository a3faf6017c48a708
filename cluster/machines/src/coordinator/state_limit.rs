//! Limits the size of a coordinator's state, in total and per user.
//!
//! The per-user limit follows the same rule as a node's resource limits. Usage is not tracked with permits, because a
//! coordinator rebuilds its state from the log. A request that does not fit is rejected instead of waiting.

use std::collections::BTreeMap;

use tidegate_model::security::principal::Principal;
use tidegate_model::user_limit::user_limit;

/// Tracks the size of a coordinator's state against its limits: `SIZE` bytes or items in total, and at most `OWNER_MAX`
/// for one user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateLimit<const SIZE: usize, const OWNER_MAX: usize = SIZE> {
    by_owner: BTreeMap<Option<Principal>, usize>,
    /// The usage of all users, counting at most `OWNER_MAX` for each. A user's real usage can exceed `OWNER_MAX`, for
    /// example when partitions are added to the topics that its groups read. The excess is left out so that it does not
    /// use up the capacity of other users.
    total: usize,
}

impl<const SIZE: usize, const OWNER_MAX: usize> StateLimit<SIZE, OWNER_MAX> {
    /// Adds `amount` to a user's usage even if that exceeds the limit, because a log replay cannot reject a record.
    pub fn add(&mut self, owner: Option<&Principal>, amount: usize) {
        self.set(owner, self.used_by(owner) + amount);
    }

    pub(crate) fn remove(&mut self, owner: Option<&Principal>, amount: usize) {
        self.set(owner, self.used_by(owner) - amount);
    }

    /// Lists each user with the bytes or items of coordinator state that count against its limit.
    pub fn owners(&self) -> impl Iterator<Item = (Option<&Principal>, usize)> {
        self.by_owner.iter().map(|(owner, used)| (owner.as_ref(), *used))
    }

    /// Returns the limit on the bytes or items of coordinator state for a user whose current usage is `used`.
    ///
    /// If `is_shared` is true, part of the free capacity is kept for other users. Otherwise this user may take all the
    /// free capacity.
    pub fn limit(&self, used: usize, is_shared: bool) -> usize {
        let free = SIZE.saturating_sub(self.total);
        if is_shared { user_limit(used, free).min(OWNER_MAX) } else { used.saturating_add(free) }
    }

    /// Whether the user `owner` stays within its limit after adding `more` bytes or items. Adding 0 is always allowed.
    pub(crate) fn has_room(&self, owner: Option<&Principal>, more: usize, is_shared: bool) -> bool {
        let used = self.used_by(owner);
        more == 0 || used + more <= self.limit(used, is_shared)
    }

    fn used_by(&self, owner: Option<&Principal>) -> usize {
        self.by_owner.get(&owner.cloned()).copied().unwrap_or(0)
    }

    fn set(&mut self, owner: Option<&Principal>, used: usize) {
        let before = match used {
            0 => self.by_owner.remove(&owner.cloned()),
            _ => self.by_owner.insert(owner.cloned(), used),
        };

        let counted_max = if owner.is_some() { OWNER_MAX } else { usize::MAX };
        self.total = self.total - before.unwrap_or(0).min(counted_max) + used.min(counted_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_beyond_its_limit_blocks_only_itself() {
        let mut limit = StateLimit::<64, 8>::default();
        limit.add(Principal::user("a").as_ref(), 64);
        assert_eq!(["a", "b"].map(|name| limit.has_room(Principal::user(name).as_ref(), 1, true)), [false, true]);

        limit.remove(Principal::user("a").as_ref(), 64);
        assert_eq!(limit, StateLimit::default());
    }
}
