//! Starts the subscriptions for `subscribe` and `join` frames, using the settings from the client's `hello`.

use std::sync::Arc;
use std::time::Duration;

use tidegate_types::{Codec, GroupId, MemberId};

use super::requests::{HelloFrame, JoinFrame, SubscribeFrame};
use crate::error::ApiError;
use crate::filter::FilterFields;
use crate::live::cache::LiveCache;
use crate::live::chunk::Format;
use crate::live::feed::{Feed, Framing, MESSAGE_BYTES_MAX, MESSAGE_BYTES_MIN};
use crate::live::member::Member;
use crate::live::partitions::choose_partitions;
use crate::live::reader::ReadOptions;
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::request::{GroupMemberPath, require_range};
use crate::schemas::groups::JoinGroup;
use crate::state::ApiState;

/// The settings that all of a socket's subscriptions share.
pub(super) struct SocketSettings {
    pub(super) state: ApiState,
    cache: Arc<LiveCache>,
    pub(super) is_binary: bool,
    pub(super) max_message_bytes: usize,
    accepted: Vec<Codec>,
}

impl SocketSettings {
    pub(super) fn new(state: ApiState, cache: Arc<LiveCache>, is_binary: bool) -> Self {
        Self { state, cache, is_binary, max_message_bytes: MESSAGE_BYTES_MIN, accepted: Vec::new() }
    }

    pub(super) fn agree(&mut self, hello: &HelloFrame) -> Result<(), ApiError> {
        self.max_message_bytes = hello.max_message_bytes.unwrap_or(MESSAGE_BYTES_MIN);
        let is_accepted = |codec: &Codec| hello.accept.iter().flatten().any(|name| name == codec.name());
        self.accepted = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd].into_iter().filter(is_accepted).collect();
        require_range("/max_message_bytes", self.max_message_bytes, MESSAGE_BYTES_MIN, MESSAGE_BYTES_MAX)
    }

    fn options(&self, filter: FilterFields, shape: Option<ValueShape>) -> Result<ReadOptions, ApiError> {
        let json =
            Format::Json(ValueFormat { shape: shape.unwrap_or_default(), json_depth: self.state.limits().json_depth });
        Ok(ReadOptions {
            gateway: self.state.gateway()?.clone(),
            cache: Arc::clone(&self.cache),
            format: if self.is_binary { Format::Batches } else { json },
            filter: filter.compile(self.state.gateway()?, '/')?,
            accepted: self.accepted.clone(),
        })
    }

    fn framing(&self, sub: u32, max_records: Option<u32>) -> Result<Framing, ApiError> {
        let max_records = max_records.unwrap_or(u32::MAX);
        require_range("/max_records", max_records, 1, u32::MAX)?;
        Ok(Framing {
            sub: Some(sub),
            max_bytes: self.max_message_bytes,
            max_records: max_records.into(),
            is_event: false,
        })
    }

    pub(super) async fn subscribe(&self, mut frame: SubscribeFrame) -> Result<Feed, ApiError> {
        let options = self.options(frame.take_filter(), frame.encoding)?;
        let framing = self.framing(frame.sub, frame.max_records)?;
        let chosen = frame.partitions.map(|all| all.into_iter().collect());
        let chosen = choose_partitions(&options, &frame.topic, chosen, frame.key_partition_only, '/')?;
        Feed::of_topic(options, framing, &frame.topic, chosen, frame.from.unwrap_or_default()).await
    }

    pub(super) async fn join(&self, mut frame: JoinFrame) -> Result<Feed, ApiError> {
        let options = self.options(frame.take_filter(), frame.encoding)?;
        let framing = self.framing(frame.sub, frame.max_records)?;
        let path = GroupMemberPath {
            group: GroupId::new(&frame.group)
                .map_err(|error| ApiError::invalid("/group", "group-name", error.to_string()))?,
            member: MemberId::new(&frame.member_id)
                .map_err(|error| ApiError::invalid("/member_id", "member-name", error.to_string()))?,
        };
        let join = JoinGroup {
            topics: frame.topics,
            topic_regex: frame.topic_regex,
            offset_reset: frame.offset_reset,
            assignor: frame.assignor,
            rack: frame.rack,
            instance_id: frame.instance_id,
            takeover: frame.takeover,
            client_id: frame.client_id,
            session_timeout_ms: frame.session_timeout_ms,
            max_poll_interval_ms: frame.max_poll_interval_ms,
            join_id: None,
            cursor: None,
        };
        let start = join.start();
        let takes_over = join.takes_over();
        let subscription = join.into_subscription()?;
        let gateway = &options.gateway;
        let cursor = frame.cursor.map(|cursor| path.read_cursor(&cursor)).transpose()?;
        if let Some(cursor) = &cursor {
            // Commit first, because the join may revoke partitions and their positions would be lost.
            gateway.heartbeat(&path.group, &path.member, cursor, true, Duration::ZERO).await?;
        }
        let joined =
            gateway.join_group(&path.group, &path.member, subscription, start, cursor.as_ref(), takes_over).await?;
        let member = Member::new(gateway, path, joined);
        Feed::of_member(options, framing, member)
    }
}
