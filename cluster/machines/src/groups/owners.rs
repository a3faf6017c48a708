//! Who owns a group, and whether that owner has room for a call.
//!
//! A group belongs to the user that has created it, until a member of another user joins it while it is empty. So a
//! group that an administrator has prepared passes to its reader. Rights do not depend on the owner.

use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId, PartitionIndex, TopicName};

use super::all_groups::{CallBatch, GroupCoordinator};
use super::state::{GROUP_BYTES, Group, GroupRecord, GroupSubscription, offset_bytes};

/// What a call stores in a group.
#[derive(Debug)]
pub(super) struct Addition<'c> {
    /// `None` without accounts.
    pub(super) caller: Option<Principal>,
    pub(super) member: Option<(&'c MemberId, &'c GroupSubscription)>,
    /// Offsets, each with its metadata.
    pub(super) offsets: Vec<(&'c TopicName, PartitionIndex, &'c str)>,
}

impl Addition<'_> {
    /// The bytes by which the group grows, at most. An offset that is `pending_for` a producer replaces only the
    /// pending offset of that producer.
    pub(super) fn growth(&self, group: &Group, pending_for: Option<i64>) -> Growth {
        let mut more = 0;
        if let Some((member, subscription)) = self.member {
            more += subscription
                .bytes()
                .saturating_sub(group.subscriptions.get(member).map_or(0, GroupSubscription::bytes));
        }
        for &(topic, partition, metadata) in &self.offsets {
            let replaced = match pending_for {
                Some(id) => {
                    group.pending_at(topic, partition).iter().find(|it| it.producer_id == id).map(|it| &it.offset)
                }
                None => group.offsets.get(&(topic.clone(), partition)),
            };
            more += offset_bytes(metadata).saturating_sub(replaced.map_or(0, |offset| offset_bytes(&offset.metadata)));
        }
        Growth { caller: self.caller.clone(), is_join: self.member.is_some(), bytes: more }
    }
}

/// The size of what a call stores.
#[derive(Debug)]
pub(super) struct Growth {
    pub(super) caller: Option<Principal>,
    pub(super) is_join: bool,
    pub(super) bytes: usize,
}

impl Growth {
    /// Whether the caller becomes the owner. The owner is stored with the epoch, whose time says when the last member
    /// has left. Therefore a commit does not take over a group that exists.
    fn takes_over(&self, group: &Group) -> bool {
        let is_free = group.principal.is_none() || group.member_count() == 0;
        self.caller.is_some() && (group.is_deleted() || (self.is_join && is_free))
    }
}

impl GroupCoordinator {
    /// Runs `store` if the group's owner has room for what it adds.
    ///
    /// # Errors
    /// [`Error::Overloaded`], or that of `store`. The group keeps its owner.
    pub(super) fn with_room<T>(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        addition: &Addition<'_>,
        store: impl FnOnce(&mut Self, &mut CallBatch) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let growth = addition.growth(self.groups.get(id).unwrap_or(&Group::default()), None);
        self.with_growth(batch, id, &growth, store)
    }

    /// As [`GroupCoordinator::with_room`].
    pub(super) fn with_growth<T>(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        growth: &Growth,
        store: impl FnOnce(&mut Self, &mut CallBatch) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let missing = Group::default();
        let group = self.groups.get(id).unwrap_or(&missing);
        let owner = if growth.takes_over(group) { growth.caller.clone() } else { group.principal.clone() };
        let is_new_owner = owner != group.principal;

        let is_shared = growth.caller.is_some();
        let more = growth.bytes + if group.is_deleted() { GROUP_BYTES } else { 0 };
        if !self.memory.has_room(owner.as_ref(), more, is_shared) {
            let what =
                if is_shared { "the group owner's share of group_bytes" } else { "members and offsets of groups" };
            return Err(Error::Overloaded { what });
        }

        let stored = store(self, batch)?;
        if is_new_owner {
            self.change(id, batch, |change| change.emit(GroupRecord::Epoch { value: change.group.epoch, owner }));
        }
        Ok(stored)
    }
}
