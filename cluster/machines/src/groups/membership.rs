//! Handles joins and departures, and moves partitions between members, as in KIP-848. It uses no I/O and no clock.
//! A member's *target* is the assignment that the assignor has computed for it.
//!
//! ```text
//!   join, leave, topics change ─> new targets for all members, in a new epoch
//!   a member calls ─> it gives up what is not in its target ─> it confirms ─> others get it at their next call
//! ```
//!
//! A member that does not have to give up a partition never stops reading.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_model::error::MemberError;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_types::{Assignor, MemberId, TopicId, TopicName};

use super::assignor::{Assignment, MemberInput, TopicInput, assign};
use super::kafka_calls::MemberProtocol;
use super::log_record::GroupRecord;
use super::state::{Group, GroupSubscription, Ownership, has, partitions};

/// The version of a member's assignment. The member sends it with each request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberEpoch {
    /// The member epoch that the client last received.
    pub epoch: i32,
    /// The id of the last partition revocation that the member has completed; 0 if there was none.
    pub revocation: i32,
}

impl Group {
    /// The assignor that the group uses. If the group has HTTP members, this is the assignor of the first one; the
    /// others use the same or an equivalent assignor. Otherwise it is the assignor that the most KIP-848 members
    /// prefer.
    pub(super) fn assignor(&self) -> Assignor {
        let of = |protocol| self.subscriptions.values().filter(move |it| it.protocol == protocol).map(|it| it.assignor);
        let votes = |assignor: &Assignor| of(MemberProtocol::Consumer).filter(|named| named == assignor).count();
        of(MemberProtocol::Http).next().or_else(|| Assignor::ALL.into_iter().max_by_key(votes)).unwrap_or_default()
    }

    pub(super) fn check(&self, member: &MemberId, presented: MemberEpoch) -> Result<(), MemberError> {
        let ownership = self.ownerships.get(member).filter(|ownership| !ownership.is_away());
        let Some(ownership) = ownership else { return Err(MemberError::Unknown(member.clone())) };
        if ownership.accepts(presented.epoch) {
            return Ok(());
        }
        Err(MemberError::Fenced { current: ownership.epoch, presented: presented.epoch })
    }
}

/// Applies changes to a group, and collects the log records that describe those changes.
#[derive(Debug)]
pub(crate) struct GroupChange<'g> {
    pub(super) group: &'g mut Group,
    pub(super) records: &'g mut Vec<GroupRecord>,
}

impl GroupChange<'_> {
    pub(super) fn emit(&mut self, record: GroupRecord) {
        self.group.apply(&record);
        self.records.push(record);
    }

    /// Adds a member. If the member id already exists, the client has restarted or another client has taken over the
    /// id, so requests with the old epoch are rejected from now on.
    ///
    /// # Errors
    /// [`MemberError::InconsistentAssignor`], [`MemberError::InstanceInUse`].
    pub(crate) fn join(
        &mut self,
        member: &MemberId,
        subscription: GroupSubscription,
        image: &MetadataImage,
    ) -> Result<(), MemberError> {
        self.succeed(member, &subscription)?;
        // A returning Kafka client does not start a new epoch, because that would force classic members to rejoin.
        let is_forced = subscription.protocol.is_http() || self.group.is_http(member);
        if self.group.ownerships.contains_key(member) {
            self.emit(GroupRecord::Ownership { member: member.clone(), value: Some(Ownership::default()) });
        }
        self.emit(GroupRecord::Subscription { member: member.clone(), value: Some(subscription) });
        self.retarget(image, is_forced);
        self.reconcile(member, None);
        Ok(())
    }

    /// Changes an existing member's subscription without making it rejoin.
    ///
    /// # Errors
    /// See [`GroupChange::call`] and [`GroupChange::join`].
    pub(crate) fn resubscribe(
        &mut self,
        member: &MemberId,
        presented: MemberEpoch,
        subscription: GroupSubscription,
        image: &MetadataImage,
    ) -> Result<(), MemberError> {
        self.group.check(member, presented)?;
        self.subscribe(member, subscription, image)?;
        self.reconcile(member, Some(presented));
        Ok(())
    }

    pub(super) fn subscribe(
        &mut self,
        member: &MemberId,
        subscription: GroupSubscription,
        image: &MetadataImage,
    ) -> Result<(), MemberError> {
        self.succeed(member, &subscription)?;
        if self.group.subscriptions.get(member) != Some(&subscription) {
            self.emit(GroupRecord::Subscription { member: member.clone(), value: Some(subscription) });
            self.retarget(image, false);
        }
        Ok(())
    }

    /// Handles a member's heartbeat or poll, which may confirm that it has given up revoked partitions, and updates the
    /// member's [`Ownership`].
    ///
    /// # Errors
    /// [`MemberError::Unknown`], [`MemberError::Fenced`].
    pub(crate) fn call(&mut self, member: &MemberId, presented: MemberEpoch) -> Result<(), MemberError> {
        self.group.check(member, presented)?;
        self.reconcile(member, Some(presented));
        Ok(())
    }

    /// Removes a member. The other members receive its partitions with their next heartbeat or poll. Returns whether
    /// the member existed.
    pub(crate) fn leave(&mut self, member: &MemberId, image: &MetadataImage) -> bool {
        if !self.group.subscriptions.contains_key(member) {
            return false;
        }
        self.remove(member);
        self.retarget(image, true);
        true
    }

    /// Marks a member as temporarily away, and reserves its partitions for its return. Returns whether the member
    /// existed.
    pub(crate) fn mark_away(&mut self, member: &MemberId) -> bool {
        let Some(ownership) = self.group.ownerships.get(member) else { return false };
        if !ownership.is_away() {
            self.emit(GroupRecord::Ownership { member: member.clone(), value: Some(Ownership::away()) });
        }
        true
    }

    /// Lets `member` replace another static member that has the same instance id. The other member is marked as having
    /// left temporarily.
    ///
    /// # Errors
    /// [`MemberError::InconsistentAssignor`].
    pub(crate) fn take_over(&mut self, member: &MemberId, subscription: &GroupSubscription) -> Result<(), MemberError> {
        let holder = self.instance(member, subscription).cloned();
        self.check_assignor([Some(member), holder.as_ref()], subscription)?;
        if let Some(holder) = holder {
            self.mark_away(&holder);
        }
        Ok(())
    }

    /// Finds a member other than `member` that has the instance id in `subscription`.
    fn instance(&self, member: &MemberId, subscription: &GroupSubscription) -> Option<&MemberId> {
        self.group.holder(subscription.instance_id.as_ref()?).filter(|holder| *holder != member)
    }

    /// Replaces the earlier static member that has the same instance id. The new member inherits its partitions, so no
    /// other member's assignment changes.
    fn succeed(&mut self, member: &MemberId, subscription: &GroupSubscription) -> Result<(), MemberError> {
        let before = self.instance(member, subscription).cloned();
        // In the classic protocol a static member does not announce that it leaves, so the newer instance wins.
        let is_classic = |subscription: &GroupSubscription| subscription.protocol == MemberProtocol::Classic;
        if let Some(member) = &before
            && !self.group.ownerships.get(member).is_some_and(Ownership::is_away)
            && !is_classic(subscription)
            && !self.group.subscriptions.get(member).is_some_and(is_classic)
        {
            return Err(MemberError::InstanceInUse { member: member.clone() });
        }
        self.check_assignor([Some(member), before.as_ref()], subscription)?;
        let Some(before) = before else { return Ok(()) };
        let assigned = self.group.targets.get(&before).cloned();
        self.remove(&before);
        if !self.group.targets.contains_key(member) {
            self.emit(GroupRecord::Target { member: member.clone(), value: assigned });
        }
        Ok(())
    }

    /// Removes all members without starting a new group epoch. Used when the group becomes a classic group, which
    /// stores its members separately.
    pub(super) fn remove_all(&mut self) {
        for member in self.group.subscriptions.keys().cloned().collect::<Vec<_>>() {
            self.remove(&member);
        }
    }

    fn remove(&mut self, member: &MemberId) {
        let member = || member.clone();
        self.emit(GroupRecord::Ownership { member: member(), value: None });
        self.emit(GroupRecord::Target { member: member(), value: None });
        self.emit(GroupRecord::Subscription { member: member(), value: None });
    }

    /// Checks that a joining HTTP member asks for the same assignor as the group's existing HTTP members. The members
    /// in `replaced` are ignored, because this join replaces them.
    fn check_assignor(&self, replaced: [Option<&MemberId>; 2], new: &GroupSubscription) -> Result<(), MemberError> {
        let others = self.group.subscriptions.iter().filter(|(other, _)| !replaced.contains(&Some(*other)));
        let mut others = others.filter(|(_, other)| new.protocol.is_http() && other.protocol.is_http());
        match others.next().map(|(_, other)| other.assignor) {
            Some(current) if !current.assigns_like(new.assignor) => Err(MemberError::InconsistentAssignor { current }),
            _ => Ok(()),
        }
    }

    /// Computes every member's target assignment. Starts a new group epoch if a target changes, if the previous change
    /// was only partly written to the log, or if `is_forced` is set.
    pub(crate) fn retarget(&mut self, image: &MetadataImage, is_forced: bool) {
        let targets = targets(self.group, image);
        let changed: Vec<_> =
            targets.into_iter().filter(|(member, target)| self.group.targets.get(member) != Some(target)).collect();
        // The log can end between the records of a change.
        let is_complete = self.group.epoch.unwrap_or(0) == self.group.target_epoch;
        if changed.is_empty() && !is_forced && is_complete {
            return;
        }
        // Kafka stops at the largest epoch as well.
        let epoch = self.group.epoch.unwrap_or(0).saturating_add(1);
        self.emit(GroupRecord::Epoch { value: Some(epoch), owner: self.group.principal.clone() });
        for (member, target) in changed {
            self.emit(GroupRecord::Target { member, value: Some(target) });
        }
        self.emit(GroupRecord::TargetEpoch { value: Some(epoch), awaited: self.group.awaited.clone() });
    }

    /// Moves a member towards its target assignment. `presented` is the assignment version that the member sent; `None`
    /// if it has just joined and owns no partitions.
    pub(super) fn reconcile(&mut self, member: &MemberId, presented: Option<MemberEpoch>) {
        if let Some(now) = self.group.ownerships.get(member).filter(|now| !now.revoking.is_empty()) {
            let is_confirmed = presented.is_none_or(|at| at.epoch == now.epoch && at.revocation == now.revocation);
            if !is_confirmed {
                return;
            }
            self.release(member);
        }

        let mut next = self.group.ownerships.get(member).cloned().unwrap_or_default();
        let target = self.group.targets.get(member).cloned().unwrap_or_default();
        let (keep, surplus) = split(&next.assigned, &target);
        if surplus.is_empty() {
            for (topic, partition) in self.group.free(member, &target) {
                next.assigned.entry(topic).or_default().insert(partition);
            }
            if next.epoch != self.group.target_epoch {
                next.previous_epoch = match presented {
                    None => self.group.target_epoch,
                    // An HTTP member can have several requests in flight, so every epoch since it joined is accepted.
                    Some(_) if self.group.is_http(member) => next.previous_epoch,
                    Some(presented) => presented.epoch,
                };
                next.epoch = self.group.target_epoch;
            }
        } else {
            next = Ownership { assigned: keep, revoking: surplus, revocation: self.group.target_epoch, ..next };
        }
        self.set_ownership(member, next);
    }

    /// Records that a member has given up its revoked partitions. They become available to any member, including this
    /// one.
    pub(super) fn release(&mut self, member: &MemberId) {
        let before = self.group.ownerships.get(member).cloned().unwrap_or_default();
        self.set_ownership(member, Ownership { revoking: Assignment::new(), revocation: 0, ..before });
    }

    fn set_ownership(&mut self, member: &MemberId, mut next: Ownership) {
        if self.group.is_http(member) {
            next.assigned_in.clear();
        } else {
            next.note_epochs();
        }

        if self.group.ownerships.get(member) != Some(&next) {
            self.emit(GroupRecord::Ownership { member: member.clone(), value: Some(next) });
        }
    }
}

/// Splits a member's `assigned` partitions into those that it keeps, because they are in `target`, and those that it
/// must give up.
fn split(assigned: &Assignment, target: &Assignment) -> (Assignment, Assignment) {
    let mut keep = Assignment::new();
    let mut surplus = Assignment::new();
    for (topic, partition) in partitions(assigned) {
        let part = if has(target, topic, partition) { &mut keep } else { &mut surplus };
        part.entry(topic).or_default().insert(partition);
    }
    (keep, surplus)
}

/// The existing topics that a subscription names or matches by pattern, except topics that are being restored.
pub(super) fn subscribed<'i>(
    subscription: &GroupSubscription,
    image: &'i MetadataImage,
    patterns: &mut HashMap<String, Vec<&'i TopicName>>,
) -> BTreeSet<TopicId> {
    let matching = subscription.topic_regex.as_ref().map(|pattern| {
        &*patterns.entry(pattern.clone()).or_insert_with(|| {
            let regex = compile(pattern).ok();
            let is_match = |name: &&TopicName| {
                !name.is_internal() && regex.as_ref().is_some_and(|regex| regex.is_match(name.as_str()))
            };
            image.topics.keys().filter(is_match).collect()
        })
    });
    let names = subscription.topics.iter().chain(matching.into_iter().flatten().copied());
    // A topic that is being restored is assigned only after its records and the group's offsets are complete.
    names
        .filter_map(|name| image.topic(name.as_str()))
        .filter(|topic| !topic.history.is_restoring)
        .map(|topic| topic.id)
        .collect()
}

impl GroupSubscription {
    /// The existing topics that match the subscription.
    pub fn topics_in<'i>(&self, image: &'i MetadataImage) -> impl Iterator<Item = &'i Arc<Topic>> + use<'i> {
        let ids: BTreeSet<TopicId> = self.topic_ids(image);
        image.topics.values().filter(move |topic| ids.contains(&topic.id))
    }

    /// The existing topics that the subscription names or matches by pattern, except topics that are being restored.
    pub(crate) fn topic_ids(&self, image: &MetadataImage) -> BTreeSet<TopicId> {
        subscribed(self, image, &mut HashMap::new())
    }
}

/// Compiles a pattern that must match a whole topic name.
///
/// # Errors
/// The pattern cannot be compiled.
pub fn compile(pattern: &str) -> Result<regex::Regex, regex::Error> {
    let build = |pattern: &str| regex::RegexBuilder::new(pattern).size_limit(1 << 20).build();
    // Check the bare pattern first: `a)|(b` is invalid, but would compile once it is wrapped in parentheses.
    build(pattern)?;
    build(&format!("^(?:{pattern})$"))
}

fn targets(group: &Group, image: &MetadataImage) -> BTreeMap<MemberId, Assignment> {
    let mut patterns = HashMap::new();
    let subscribed: BTreeMap<&MemberId, BTreeSet<TopicId>> = group
        .subscriptions
        .iter()
        .map(|(member, subscription)| (member, subscribed(subscription, image, &mut patterns)))
        .collect();
    let wanted: BTreeSet<TopicId> = subscribed.values().flatten().copied().collect();
    let topics = image.topics.values().filter(|topic| wanted.contains(&topic.id));
    let racks: BTreeMap<TopicId, Vec<Vec<&str>>> = topics
        .clone()
        .map(|topic| {
            let rack = |node| image.nodes.get(node)?.rack.as_deref();
            (
                topic.id,
                topic.partitions.iter().map(|partition| partition.replicas.iter().filter_map(rack).collect()).collect(),
            )
        })
        .collect();
    let topics = topics
        .map(|topic| {
            (
                topic.id,
                TopicInput { name: topic.name.as_str(), partitions: topic.partition_count(), racks: &racks[&topic.id] },
            )
        })
        .collect();
    let none = Assignment::new();
    let members = group.subscriptions.iter().map(|(member, subscription)| {
        let input = MemberInput {
            rack: subscription.rack.as_deref(),
            instance_id: subscription.instance_id.as_deref(),
            topics: &subscribed[member],
            current: group.targets.get(member).unwrap_or(&none),
        };
        (member.as_str(), input)
    });
    let mut assigned = assign(group.assignor(), &members.collect(), &topics);
    group
        .subscriptions
        .keys()
        .map(|member| (member.clone(), assigned.remove(member.as_str()).unwrap_or_default()))
        .collect()
}
