//! A feed is one live subscription. It reads the partitions of a topic or of a group member, and produces the frames to
//! send to the client.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use metrics::Gauge;
use tidegate_cluster::{Gateway, LimitKind, Permit, Topic, TopicCursor};
use tidegate_model::security::Operation;
use tidegate_types::{ErrorCode, Key, Offset, PartitionIndex, TopicId, TopicName};

use super::chunk::{Credit, Format};
use super::frames;
use super::job::Job;
use super::member::{Member, MemberEvent};
use super::partitions::indexed_key;
use super::reader::{Event, ReadOptions, Reader, Round};
use super::schemas::{AckedFrame, AssignFrame, CaughtUpFrame, GapFrame};
use super::start::{LiveStart, LogStart, RestoreGaps};
use crate::error::ApiError;
use crate::schemas::groups::{PartitionName, PartitionPosition};

/// The lowest and highest values that a client can choose as its maximum message size.
pub(crate) const MESSAGE_BYTES_MIN: usize = 32_768;
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;
/// The partition limit for server-sent events, which keeps an event id (a cursor) within 4,000 characters.
const EVENT_PARTITIONS_MAX: usize = 256;
/// An upper bound on the size of a frame, excluding records and cursor positions.
const ENVELOPE_BYTES: usize = 768;
/// The maximum number of characters that each partition, and each topic, adds to a cursor (the resume token).
const CURSOR_CHARACTERS: usize = 24;
/// The memory reserved for a subscription, and for each of its partitions.
const FEED_BYTES: usize = 2_048;
const PARTITION_BYTES: usize = 512;

/// How a subscription's frames are encoded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Framing {
    /// The number by which a WebSocket client identifies this subscription; `None` over HTTP.
    pub(crate) sub: Option<u32>,
    pub(crate) max_bytes: usize,
    pub(crate) max_records: u64,
    /// Whether frames are server-sent events, which repeat the cursor as their id.
    pub(crate) is_event: bool,
}

/// A message for the client.
pub(crate) struct Frame {
    pub(crate) bytes: Vec<u8>,
    pub(crate) cursor: String,
    pub(crate) effect: Effect,
}

/// The bookkeeping that the WebSocket or HTTP stream must do for a frame, such as deducting flow control credit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    None,
    Spent(Credit),
    CaughtUp,
    /// The frame is the response to the request with this id.
    Answered(u64),
    /// Nothing can be sent until the client's flow control credit reaches the next record's size, given in bytes.
    Starved(u64),
}

enum Origin {
    Topic { id: TopicId, name: TopicName, is_whole: bool, growth: Job<(Arc<Topic>, Vec<LogStart>)> },
    Group(Box<Member>),
}

pub(crate) struct Feed {
    reader: Reader,
    origin: Origin,
    restore_gaps: RestoreGaps,
    framing: Framing,
    /// The bytes available for records in one frame.
    room: u64,
    memory: Permit,
    open: Gauge,
}

impl Feed {
    /// Subscribes to a topic: to the partitions in `chosen`, the partitions that `from` names, or all partitions.
    ///
    /// # Errors
    /// As [`LiveStart::resolve`]; 404 `topic-not-found`, 422 for too many partitions, 503 `overloaded`.
    pub(crate) async fn of_topic(
        options: ReadOptions,
        framing: Framing,
        topic: &str,
        chosen: Option<BTreeSet<u32>>,
        from: LiveStart,
    ) -> Result<Self, ApiError> {
        let topic = options.gateway.topic(topic)?;
        let key = indexed_key(&options, &topic, chosen.as_ref(), &from);
        let start = from.resolve(&options.gateway, topic, chosen, key.as_ref()).await?;
        let start = start.count_matches(&options.gateway, options.filter.as_ref()).await?;
        let id = start.topic.id;
        let name = start.topic.name.clone();
        let is_whole = start.is_whole;
        let growth = if is_whole { Job::start(added_logs(options.gateway.clone(), start.topic)) } else { Job::Idle };
        let mut feed = Self::new(
            Reader::new(options, start.logs, start.snapshot)?,
            Origin::Topic { id, name, is_whole, growth },
            framing,
        )?;
        feed.restore_gaps = start.restore_gaps;
        Ok(feed)
    }

    /// Subscribes to the partitions assigned to a group member.
    ///
    /// # Errors
    /// 503 `overloaded`.
    pub(crate) fn of_member(options: ReadOptions, framing: Framing, member: Member) -> Result<Self, ApiError> {
        Self::new(Reader::new(options, Vec::new(), None)?, Origin::Group(Box::new(member)), framing)
    }

    fn new(reader: Reader, origin: Origin, framing: Framing) -> Result<Self, ApiError> {
        let caller = &reader.options.gateway;
        let memory = caller.limit(LimitKind::Subscriptions).admit(0)?;

        let open = metrics::gauge!("tidegate_live_subscriptions");
        open.increment(1.0);
        let mut feed = Self { reader, origin, restore_gaps: RestoreGaps::default(), framing, room: 0, memory, open };
        feed.make_room()?;
        Ok(feed)
    }

    /// Reserves memory for the subscription's partitions. Also reserves space in each frame for the cursor, which holds
    /// the partitions' offsets.
    fn make_room(&mut self) -> Result<(), ApiError> {
        let revoked = if let Origin::Group(member) = &self.origin { member.revoked.as_slice() } else { &[] };
        let topics: Vec<_> = self.reader.positions().chain(revoked.iter().copied()).map(|at| at.topic).collect();
        let entries = topics.len() + topics.windows(2).filter(|pair| pair[0] != pair[1]).count();
        let limit = if self.framing.is_event { EVENT_PARTITIONS_MAX } else { self.framing.max_bytes / 32 };
        if entries > limit {
            let advice = if self.framing.is_event { "" } else { ", or allow larger messages" };
            let detail =
                format!("{entries} partitions exceed the limit of {limit}: select fewer with `partitions`{advice}");
            return Err(ApiError::invalid("", "too-many-partitions", detail).with("limit", limit));
        }
        let cursors = (entries + 2) * CURSOR_CHARACTERS * if self.framing.is_event { 2 } else { 1 };
        self.room = (self.framing.max_bytes - ENVELOPE_BYTES - cursors) as u64;
        let bytes = FEED_BYTES + entries * PARTITION_BYTES;
        Ok(self.memory.grow(bytes.saturating_sub(self.memory.amount()))?)
    }

    /// Moves the subscription to another position in the same partitions. If `to.offsets` is set, only the partitions
    /// that it lists are moved.
    ///
    /// # Errors
    /// As [`LiveStart::resolve`]; 422 for a member of a group. After an error, the subscription is unchanged.
    pub(crate) async fn seek(&mut self, to: LiveStart) -> Result<(), ApiError> {
        let Origin::Topic { name, id, .. } = &self.origin else {
            return Err(ApiError::invalid(
                "/sub",
                "not-seekable",
                "a group member cannot seek; reset the group's offsets instead (POST /v1/groups/GROUP/offsets/reset)",
            ));
        };
        let options = self.reader.options.clone();
        let topic = Some(options.gateway.topic(name.as_str())?).filter(|topic| topic.id == *id);
        let chosen = to.offsets.is_none().then(|| self.reader.positions().map(|at| at.partition.get()).collect());
        let topic = topic.ok_or_else(|| ApiError::topic_not_found(name.as_str()))?;
        let start = to.resolve(&options.gateway, topic, chosen, self.key().cloned().as_ref()).await?;
        let start = start.count_matches(&options.gateway, options.filter.as_ref()).await?;
        let mut moved = start.logs.into_iter().peekable();
        let logs = self.reader.positions().enumerate().map(|(part, at)| {
            moved.next_if(|start| start.log.id().partition == at.partition).unwrap_or_else(|| self.reader.restart(part))
        });
        let logs = logs.collect();
        if moved.next().is_some() {
            return Err(ApiError::invalid(
                "/to/offsets",
                "not-subscribed",
                "cannot seek: one of the partitions is not part of the subscription",
            ));
        }
        self.reader = Reader::new(options, logs, start.snapshot)?;
        self.restore_gaps = start.restore_gaps;
        Ok(())
    }

    /// Checks that the caller may still read everything in the subscription.
    ///
    /// # Errors
    /// 401 `unauthenticated` or 403 `forbidden` if the caller may not read all of the subscription any more.
    pub(crate) fn check_permissions(&self) -> Result<(), ApiError> {
        let gateway = &self.reader.options.gateway;
        Ok(match &self.origin {
            Origin::Topic { name, .. } => match self.key() {
                Some(key) => gateway.authorize_key(Operation::Read, name.as_str(), key.as_bytes()),
                None => gateway.authorize_reading([name.as_str()]),
            },
            Origin::Group(member) => {
                let topics = (0..self.reader.positions().len()).map(|part| self.reader.log(part).id().topic.as_str());
                gateway.authorize_member(member.group(), topics)
            }
        }?)
    }

    /// The key that the subscription reads through a key index, if any.
    fn key(&self) -> Option<&Key> {
        (self.reader.positions().len() == 1).then(|| self.reader.log(0).key())?
    }

    pub(crate) fn member(&mut self) -> Option<&mut Member> {
        if let Origin::Group(member) = &mut self.origin { Some(member) } else { None }
    }

    /// Returns the cursor from which the client can resume after the last frame. `needs_ack` says whether the client,
    /// if it is a group member, must send an `ack` for that frame; see [`Member::cursor`].
    pub(crate) fn cursor(&mut self, needs_ack: bool) -> String {
        match &mut self.origin {
            Origin::Group(member) => member.cursor(&self.reader, needs_ack),
            Origin::Topic { .. } if !self.restore_gaps.unsent.is_empty() => self.restore_gaps.cursor.clone(),
            Origin::Topic { id, is_whole, .. } => {
                let is_in_state = self.reader.is_in_state();
                let positions = self.reader.positions().collect();
                URL_SAFE_NO_PAD.encode(TopicCursor { is_whole: *is_whole, is_in_state, positions }.encode(*id))
            }
        }
    }

    /// Polls for the next frame that fits the client's flow control `credit`. An error ends the subscription.
    pub(crate) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
        credit: Credit,
        round: &mut Round,
    ) -> Poll<Result<Frame, ApiError>> {
        if let Some(gap) = self.restore_gaps.unsent.pop_front() {
            return Poll::Ready(Ok(self.frame(Event::Gap(gap), credit)));
        }
        while let Origin::Topic { growth, .. } = &mut self.origin
            && let Poll::Ready(Some((topic, logs))) = growth.poll(context)?
        {
            *growth = Job::start(added_logs(self.reader.options.gateway.clone(), topic));
            logs.into_iter().try_for_each(|log| self.reader.add(log))?;
            self.make_room()?;
        }
        if let Origin::Group(member) = &mut self.origin {
            match member.poll_next(context, &mut self.reader)? {
                Poll::Ready(event) => return Poll::Ready(self.member_frame(event)),
                Poll::Pending if member.is_stale => return Poll::Pending,
                Poll::Pending => {}
            }
        }
        let allowed = Credit { records: credit.records.min(self.framing.max_records), ..credit };
        match (ready!(self.reader.poll_next(context, allowed, self.room, round)), self.member()) {
            (Err(error), Some(member)) if error.code() == ErrorCode::TopicNotFound => {
                member.is_stale = true;
                Poll::Pending
            }
            (event, _) => Poll::Ready(Ok(self.frame(event?, credit))),
        }
    }

    fn is_binary(&self) -> bool {
        self.reader.options.format == Format::Batches
    }

    fn frame(&mut self, event: Event, credit: Credit) -> Frame {
        let cursor = self.cursor(matches!(&event, Event::Records(delivery) if delivery.cost.records > 0));
        let sub = self.framing.sub;
        let is_binary = self.is_binary();
        let (bytes, effect) = match event {
            Event::Records(delivery) => {
                let at = self.reader.log(delivery.part).id();
                (frames::records(&delivery, at, sub, credit, &cursor, is_binary), Effect::Spent(delivery.cost))
            }
            Event::Gap(gap) => {
                let frame = GapFrame {
                    sub,
                    topic: gap.partition.topic.to_string(),
                    partition: gap.partition.partition.get(),
                    from: gap.from.get(),
                    to: gap.to.get(),
                    reason: gap.reason.as_str(),
                    cursor: cursor.clone(),
                };
                (frames::encode(&frame, is_binary), Effect::None)
            }
            Event::CaughtUp => {
                (frames::encode(&CaughtUpFrame { sub, cursor: cursor.clone() }, is_binary), Effect::CaughtUp)
            }
            Event::Starved(bytes) => (Vec::new(), Effect::Starved(bytes)),
        };
        Frame { bytes, cursor, effect }
    }

    fn member_frame(&mut self, event: MemberEvent) -> Result<Frame, ApiError> {
        let sub = self.framing.sub.unwrap_or_default();
        let is_binary = self.is_binary();
        let (bytes, effect) = match event {
            MemberEvent::Acked { id, cursor } => {
                (frames::encode(&AckedFrame { id, sub, cursor }, is_binary), id.map_or(Effect::None, Effect::Answered))
            }
            MemberEvent::Assign { epoch, add, revoke, deadline_ms } => {
                // The permissions may have changed since the logs were opened.
                self.check_permissions()?;
                self.make_room()?;
                let add = add.iter().map(|(at, next)| PartitionPosition::new(at, *next)).collect();
                let revoke = revoke.iter().map(PartitionName::from).collect();
                let cursor = self.cursor(deadline_ms.is_some());
                (frames::encode(&AssignFrame { sub, epoch, add, revoke, deadline_ms, cursor }, is_binary), Effect::None)
            }
        };
        if bytes.len() > self.framing.max_bytes {
            let detail = format!(
                "the member's assignment does not fit in one message; reconnect with max_message_bytes >= {} in the \
                 hello frame",
                bytes.len()
            );
            return Err(ApiError::invalid("", "too-many-partitions", detail));
        }
        Ok(Frame { bytes, cursor: String::new(), effect })
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.open.decrement(1.0);
    }
}

/// Waits until partitions are added to the topic. The new partitions are read from the beginning.
async fn added_logs(gateway: Gateway, before: Arc<Topic>) -> Result<(Arc<Topic>, Vec<LogStart>), ApiError> {
    let topic = gateway.until_grown(&before).await?;
    let mut logs = Vec::new();
    for partition in (before.partition_count()..topic.partition_count()).map(PartitionIndex::new) {
        logs.push(LogStart::at(gateway.open_or_await_log(&topic, partition).await?, Offset::ZERO));
    }
    Ok((topic, logs))
}
