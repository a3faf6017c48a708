//! The memory of the groups of one coordinator, by owner. Groups without an owner count for [`Principal::ANONYMOUS`].

use std::collections::HashMap;

use tidegate_model::security::principal::Principal;
use tidegate_model::share::share;

/// The bytes of all groups of a coordinator.
const BYTES_MAX: usize = 256 << 20;
/// Those of one owner. A share alone would be too much, because one node can have all 50 coordinators.
const OWNER_BYTES_MAX: usize = BYTES_MAX / 8;

/// The bytes of groups, as [`Group::bytes`](super::state::Group::bytes) estimates them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Holdings {
    by_owner: HashMap<Principal, usize>,
    /// An owner can grow beyond its limit when its topics get partitions. That part does not count, so it blocks no
    /// other owner.
    total: usize,
}

impl Holdings {
    pub fn add(&mut self, owner: Option<&Principal>, bytes: usize) {
        self.set(owner, self.of(owner) + bytes);
    }

    pub(super) fn remove(&mut self, owner: Option<&Principal>, bytes: usize) {
        self.set(owner, self.of(owner) - bytes);
    }

    /// Each owner with its bytes.
    pub fn owners(&self) -> impl Iterator<Item = (&Principal, usize)> {
        self.by_owner.iter().map(|(owner, bytes)| (owner, *bytes))
    }

    /// The bytes that an owner may have, if it has `held` now. Unless the coordinator `is_shared` by users, it may take
    /// all that is free.
    pub fn limit(&self, held: usize, is_shared: bool) -> usize {
        let free = BYTES_MAX.saturating_sub(self.total);
        if is_shared { share(held, free).min(OWNER_BYTES_MAX) } else { held + free }
    }

    /// Whether an owner may add bytes. A change that adds none is always allowed.
    pub(super) fn has_room(&self, owner: Option<&Principal>, more: usize, is_shared: bool) -> bool {
        let held = self.of(owner);
        more == 0 || held + more <= self.limit(held, is_shared)
    }

    fn of(&self, owner: Option<&Principal>) -> usize {
        self.by_owner.get(owner.unwrap_or(&Principal::ANONYMOUS)).copied().unwrap_or(0)
    }

    fn set(&mut self, owner: Option<&Principal>, bytes: usize) {
        let counted_max = if owner.is_some() { OWNER_BYTES_MAX } else { usize::MAX };
        self.total = self.total - self.of(owner).min(counted_max) + bytes.min(counted_max);

        let owner = owner.cloned().unwrap_or(Principal::ANONYMOUS);
        match bytes {
            0 => self.by_owner.remove(&owner),
            _ => self.by_owner.insert(owner, bytes),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups of one owner have grown with their topic.
    #[test]
    fn an_owner_beyond_its_limit_blocks_only_itself() {
        let mut holdings = Holdings::default();
        holdings.add(Principal::user("a").as_ref(), BYTES_MAX);
        assert_eq!(["a", "b"].map(|name| holdings.has_room(Principal::user(name).as_ref(), 1, true)), [false, true]);

        holdings.remove(Principal::user("a").as_ref(), BYTES_MAX);
        assert_eq!(holdings, Holdings::default());
    }
}
