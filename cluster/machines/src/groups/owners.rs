//! Tracks which user owns each group, and enforces the owner's memory limit.
//!
//! A group belongs to the user that created it, until the group is empty and another user's member joins. A group that
//! an administrator has prepared therefore passes to the user that consumes with it. Permissions do not depend on
//! ownership.

use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId, PartitionIndex, TopicName};

use super::all_groups::{CallBatch, GroupCoordinator};
use super::state::{GROUP_BYTES, Group, GroupRecord, GroupSubscription, offset_bytes};

/// The member and the offsets that a request would add to a group, for checking the memory limit.
#[derive(Debug)]
pub(super) struct Addition<'c> {
    /// The calling user; `None` if the cluster has no accounts.
    pub(super) caller: Option<Principal>,
    pub(super) member: Option<(&'c MemberId, &'c GroupSubscription)>,
    /// Offsets, each with its metadata.
    pub(super) offsets: Vec<(&'c TopicName, PartitionIndex, &'c str)>,
}

impl Addition<'_> {
    /// Estimates how many bytes of memory this request adds to the group. If an entry replaces an existing one, only
    /// the increase in size counts. `pending_for` is the producer id if the offsets are committed in a transaction.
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

/// How much memory a request would add to a group.
#[derive(Debug)]
pub(super) struct Growth {
    pub(super) caller: Option<Principal>,
    pub(super) is_join: bool,
    pub(super) bytes: usize,
}

impl Growth {
    /// Whether the calling user becomes the group's owner, against whose memory limit the group counts. A user becomes
    /// the owner by creating the group, or by joining it while it has no owner or no members. Committing offsets to an
    /// existing group never changes its owner.
    fn takes_over(&self, group: &Group) -> bool {
        let is_free = group.principal.is_none() || group.member_count() == 0;
        self.caller.is_some() && (group.is_deleted() || (self.is_join && is_free))
    }
}

impl GroupCoordinator {
    /// Runs `store` if the addition fits within the memory limit of the user that owns the group.
    ///
    /// # Errors
    /// [`Error::Overloaded`], or the error from `store`. The group's owner is then unchanged.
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

    /// Runs an operation on a group if the additional memory fits within the limit of the user that owns the group.
    /// Unlike [`GroupCoordinator::with_room`], takes a size that is already computed.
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
                if is_shared { "the group owner's limit on group_bytes" } else { "members and offsets of groups" };
            return Err(Error::Overloaded { what });
        }

        let stored = store(self, batch)?;
        if is_new_owner {
            self.change(id, batch, |change| change.emit(GroupRecord::Epoch { value: change.group.epoch, owner }));
        }
        Ok(stored)
    }
}
