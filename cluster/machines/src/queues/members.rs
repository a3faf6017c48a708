//! Tracks the Kafka share consumers of a queue. Every consumer is assigned all partitions of its topics, so assignments
//! are independent of each other.
//!
//! Members are not stored. After a failover they must rejoin, and their leases remain valid in the meantime.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use tidegate_model::error::{Error, MemberError};
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_types::{MemberId, TopicName};

use super::calls::{Heartbeat, Membership, ShareMember, SharedTopic};

/// The limit on the number of a queue's members plus the number of their topic subscriptions.
const ENTRIES_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Members {
    /// Each member, with the time at which its session expires.
    members: BTreeMap<MemberId, (ShareMember, Instant)>,
}

impl Members {
    /// Handles a `ShareGroupHeartbeat`. `read` contains the topics that the queue reads.
    pub(super) fn beat(
        &mut self,
        beat: Heartbeat,
        read: &BTreeSet<TopicName>,
        image: &MetadataImage,
        now: Instant,
    ) -> Result<Membership, Error> {
        let Heartbeat { member: id, epoch, client_id, client_host, topics, session_timeout } = beat;
        let known = self.members.remove(&id).map(|(member, _)| member);
        if known.is_none() && epoch > 0 {
            return Err(MemberError::Unknown(id).into());
        }

        let has_topics = topics.is_some();
        let topics = topics.or_else(|| Some(known.as_ref()?.topics.clone())).unwrap_or_default();
        let assigned = topics.intersection(read).filter_map(|name| image.topic(name.as_str()));
        let shared = |it: &Arc<Topic>| SharedTopic {
            name: it.name.clone(),
            id: it.public_id(),
            partitions: it.partition_count(),
        };
        let assignment = Vec::from_iter(assigned.map(shared));
        let own_epoch = match known {
            Some(known) if known.assignment == assignment => known.epoch,
            known => known.map_or(0, |known| known.epoch).saturating_add(1),
        };
        let member = ShareMember { id, epoch: own_epoch, client_id, client_host, topics, assignment };
        if epoch < 0 {
            return Ok(Membership { member: ShareMember { epoch, ..member }, has_news: false });
        }

        let entries = || self.all().chain([&member]).map(|member| 1 + member.topics.len()).sum::<usize>();
        if (has_topics || epoch == 0) && entries() > ENTRIES_MAX {
            return Err(Error::Overloaded { what: "share consumers of the queue" });
        }
        self.members.insert(member.id.clone(), (member.clone(), now + session_timeout));
        Ok(Membership { has_news: has_topics || epoch != own_epoch, member })
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.members.retain(|_, (_, end)| *end > now);
    }

    pub(super) fn all(&self) -> impl ExactSizeIterator<Item = &ShareMember> {
        self.members.values().map(|(member, _)| member)
    }
}
