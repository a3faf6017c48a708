//! Routes for consumer group members: join, poll, heartbeat and leave.
//!
//! Each response has a cursor that encodes the member's positions, and the client sends it back in its next request. If
//! a response is lost, a retry with the same cursor returns the same records.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tidegate_cluster::{FetchLimits, Fetched, Gateway, GroupMember, GroupPoll};
use tidegate_types::{GroupId, Limits, MemberId, Offset};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::filter::with_filter_fields;
use crate::records::write_json::ValueShape;
use crate::records::write_page::PageLimits;
use crate::request::{GroupMemberPath, Handling, Json, NoParameters, Query, parse_json_as, read_body, require_range};
use crate::response::json::JsonBody;
use crate::response::page;
use crate::response::polled_batches::{self, PrefersBatches};
use crate::routes::read::fetch::partitions::{PARTITIONS_MAX, body_page_limits, body_wait};
use crate::routes::read::fetch::query::MAX_BYTES_DEFAULT;
use crate::schemas::groups::{
    JoinGroup, MemberState, PartitionName, PartitionPosition, PausedPartition, PollResponse, SeekPosition,
    SkippedRecords,
};
use crate::state::ApiState;

/// The default `max_wait_ms` of a group member's long poll or heartbeat. It is below 30 seconds, because most proxies
/// allow a request at least that long before they time it out.
const MAX_WAIT_MS_DEFAULT: u64 = 25_000;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(join_group, leave_group))
        .routes(routes!(poll_group))
        .routes(routes!(heartbeat))
        .routes(routes!(leave_group_by_post))
}

with_filter_fields! {
    schema;
    /// A group member's request for its next records.
    #[derive(Debug, Deserialize, ToSchema)]
    #[schema(example = json!({"cursor": "AQEAAA", "max_records": 500, "max_wait_ms": 25000}))]
    struct PollGroup {
        /// The cursor from the member's last response.
        cursor: String,
        /// Whether all records before the cursor have been processed. If so, the group commits their offsets.
        #[schema(nullable = false, default = true)]
        ack: Option<bool>,
        /// Whether the member sends heartbeats while it processes the records. If such a member dies, its partitions
        /// are reassigned after `session_timeout_ms` instead of `max_poll_interval_ms`.
        #[schema(nullable = false, default = false)]
        sends_heartbeats: Option<bool>,
        /// Offsets to read from, overriding the positions in the cursor. The committed offset does not move back.
        #[schema(nullable = false, max_items = 10_000)]
        seek: Option<Vec<SeekPosition>>,
        /// Partitions from which this poll returns no records.
        #[schema(nullable = false, max_items = 10_000)]
        paused: Option<Vec<PausedPartition>>,
        /// Maximum number of records.
        #[schema(nullable = false, minimum = 1, maximum = 10_000, default = 500)]
        max_records: Option<usize>,
        /// Maximum size of the records in the response, in bytes. The first record is returned even if it is larger.
        #[schema(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
        max_bytes: Option<usize>,
        /// Maximum time to wait for records, in ms. The member counts as alive for this time plus its session timeout.
        #[schema(nullable = false, minimum = 0, maximum = 55_000, default = 25_000)]
        max_wait_ms: Option<u64>,
        /// How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`.
        #[schema(value_type = Option<String>, nullable = false, default = "auto", pattern = "^(auto|json|text|base64)$")]
        encoding: Option<ValueShape>,
        ..FilterFields,
    }
}

/// A heartbeat from a group member.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"cursor": "AQEAAA", "max_wait_ms": 25000}))]
struct Heartbeat {
    /// The cursor from the member's last response.
    cursor: String,
    /// Whether all records before the cursor have been processed. If so, the group commits their offsets.
    #[schema(nullable = false, default = false)]
    ack: Option<bool>,
    /// Maximum time to wait for a change of the member's partitions, in ms.
    #[schema(nullable = false, minimum = 0, maximum = 55_000, default = 0)]
    max_wait_ms: Option<u64>,
}

/// A request to leave a group.
#[derive(Debug, Default, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[schema(example = json!({"cursor": "AQEAAA"}))]
struct LeaveGroup {
    /// The cursor from the member's last response. Send it only if all records before it have been processed, because
    /// the group commits their offsets.
    #[param(nullable = false)]
    #[schema(nullable = false)]
    cursor: Option<String>,
    /// Whether the member keeps its partitions until its session times out. Use this if it will rejoin with the same
    /// name or `instance_id`.
    #[param(nullable = false, default = false)]
    #[schema(nullable = false, default = false)]
    keep_partitions: Option<bool>,
}

/// Join a group
///
/// Adds a member to the group, or replaces the member with the same name. The client chooses the name, such as a UUID.
/// A client that has lost its cursor rejoins under the same name. To change an existing member's subscription, send the
/// `cursor` from its last response; the member then keeps reading its partitions.
#[utoipa::path(
    put, path = "/v1/groups/{group}/members/{member}", operation_id = "joinGroup", tag = "groups", params(GroupMemberPath),
    request_body(content = JoinGroup, content_type = "application/json"),
    responses((status = 200, description = "The member, with its initial assignment", body = MemberState))
)]
async fn join_group(
    state: ApiState,
    path: GroupMemberPath,
    _: Query<NoParameters>,
    body: Json<JoinGroup>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let cursor = body.value.cursor.as_deref().map(|cursor| path.read_cursor(cursor)).transpose()?;
    let start = body.value.start();
    let takes_over = body.value.takes_over();
    let subscription = body.value.into_subscription()?;
    let member =
        gateway.join_group(&path.group, &path.member, subscription, start, cursor.as_ref(), takes_over).await?;
    Ok((body.ignored, JsonBody(member_state(&member, &path))).into_response())
}

/// Poll a group
///
/// Commits the offsets up to the cursor, and returns the next records from the member's partitions, waiting for records
/// if there are none. If the response is lost, retry the request; it returns the same records.
///
/// When the member's assignment changes, the poll returns immediately, possibly without records. Continue with the new
/// cursor. The group skips the records that a filter hides and commits past them.
///
/// If `Accept` starts with `application/vnd.tidegate.polled-batches`, the response may have that type. It consists of a
/// length (4 bytes, big-endian), a JSON object of that length, and stored batches. Instead of `records`, the object has
/// `batches`, which gives each partition's `topic`, `partition`, `from_offset`, `value_encoding`, and the size of its
/// batches in `bytes`. `max_bytes` applies to the stored size. The response is still JSON if the poll has a filter or
/// `encoding`, if there are no records, or if the next batch has more than `max_records` records.
#[utoipa::path(
    post, path = "/v1/groups/{group}/members/{member}/poll", operation_id = "pollGroup", tag = "groups", params(GroupMemberPath),
    request_body(content = PollGroup, content_type = "application/json"),
    responses((status = 200, description = "The records, possibly none, and the next cursor", body = PollResponse))
)]
async fn poll_group(
    state: ApiState,
    path: GroupMemberPath,
    _: Query<NoParameters>,
    PrefersBatches(prefers_batches): PrefersBatches,
    body: Json<PollGroup>,
) -> Result<Response, ApiError> {
    let Json { value: mut poll, ignored, permit: _ } = body;
    let gateway = state.gateway()?;
    let (limits, page_limits) = poll.limits(gateway, state.limits())?;
    let cursor = path.read_cursor(&poll.cursor)?;
    let (member, fetched) = gateway.poll_group(&path.group, &path.member, &cursor, &poll.what(limits)?).await?;

    // `filter` also includes the filter in the caller's token.
    let is_unchanged = page_limits.filter.is_none() && poll.encoding.is_none();
    if prefers_batches
        && is_unchanged
        && let Some(taken) = polled_batches::take(&fetched, page_limits.max_records as u64)
    {
        let end = PollEnd::after(taken.iter().map(|taken| (taken.fetched, taken.next_offset)), member, &path);
        return Ok((ignored, polled_batches::respond(gateway, &taken, end)?).into_response());
    }

    let end = move |read: &[(Fetched, Offset)]| {
        PollEnd::after(read.iter().map(|(fetched, next)| (fetched, *next)), member, &path)
    };
    // Boxed, so that a waiting poll does not hold its memory.
    Box::pin(page::respond(gateway, fetched, page_limits, ignored, end)).await
}

/// Send a heartbeat
///
/// Keeps the member alive while it processes records, and returns its assignment. With `max_wait_ms`, the request waits
/// for the assignment to change. Once a client has sent a heartbeat, its session timeout applies, so it must keep
/// sending them.
#[utoipa::path(
    post, path = "/v1/groups/{group}/members/{member}/heartbeat", operation_id = "heartbeat", tag = "groups", params(GroupMemberPath),
    request_body(content = Heartbeat, content_type = "application/json"),
    responses((status = 200, description = "The member", body = MemberState))
)]
async fn heartbeat(
    state: ApiState,
    path: GroupMemberPath,
    _: Query<NoParameters>,
    body: Json<Heartbeat>,
) -> Result<Response, ApiError> {
    let max_wait = body_wait(body.value.max_wait_ms.unwrap_or(0), state.limits())?;
    let cursor = path.read_cursor(&body.value.cursor)?;
    let acknowledges = body.value.ack.unwrap_or(false);
    let member = state.gateway()?.heartbeat(&path.group, &path.member, &cursor, acknowledges, max_wait).await?;
    Ok((body.ignored, JsonBody(member_state(&member, &path))).into_response())
}

/// Leave a group
///
/// The member's partitions are reassigned immediately. With `keep_partitions`, they are reassigned only if the member
/// does not rejoin within its session timeout.
#[utoipa::path(
    delete, path = "/v1/groups/{group}/members/{member}", operation_id = "leaveGroup", tag = "groups", params(GroupMemberPath, LeaveGroup),
    responses((status = 204, description = "The member has left the group"))
)]
async fn leave_group(
    state: ApiState,
    path: GroupMemberPath,
    Query(leave): Query<LeaveGroup>,
) -> Result<StatusCode, ApiError> {
    leave.run(&state, &path).await
}

/// Leave a group with POST
///
/// The same as `leaveGroup`, for browsers: when a page is closed, `navigator.sendBeacon` can send only POST requests.
/// The body can be empty, and its content type does not matter.
#[utoipa::path(
    post, path = "/v1/groups/{group}/members/{member}/leave", operation_id = "leaveGroupByPost", tag = "groups", params(GroupMemberPath),
    request_body(content = LeaveGroup, content_type = "application/json"),
    responses((status = 204, description = "The member has left the group"))
)]
async fn leave_group_by_post(
    state: ApiState,
    path: GroupMemberPath,
    _: Query<NoParameters>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let (parts, body) = request.into_parts();
    let (body, _permit) = read_body(&state, &parts.headers, body).await?;
    let leave =
        if body.is_empty() { LeaveGroup::default() } else { parse_json_as(&body, Handling::of(&parts.headers))?.0 };
    leave.run(&state, &path).await
}

impl LeaveGroup {
    async fn run(&self, state: &ApiState, path: &GroupMemberPath) -> Result<StatusCode, ApiError> {
        let cursor = self.cursor.as_deref().map(|cursor| path.read_cursor(cursor)).transpose()?;
        state
            .gateway()?
            .leave_group(&path.group, &path.member, cursor.as_ref(), self.keep_partitions.unwrap_or(false))
            .await?;
        Ok(StatusCode::NO_CONTENT)
    }
}

impl PollGroup {
    fn what(&self, limits: FetchLimits) -> Result<GroupPoll, ApiError> {
        let seek = self.seek.as_deref().unwrap_or_default();
        let paused = self.paused.as_deref().unwrap_or_default();
        require_range("/seek", seek.len(), 0, PARTITIONS_MAX)?;
        require_range("/paused", paused.len(), 0, PARTITIONS_MAX)?;
        let seek = seek.iter().enumerate().map(|(index, at)| at.parse(&format!("/seek/{index}")));
        let paused = paused.iter().enumerate().map(|(index, at)| at.parse(&format!("/paused/{index}")));
        Ok(GroupPoll {
            acknowledges: self.ack.unwrap_or(true),
            sends_heartbeats: self.sends_heartbeats.unwrap_or(false),
            seek: seek.collect::<Result<_, _>>()?,
            paused: paused.collect::<Result<_, _>>()?,
            limits,
        })
    }

    fn limits(&mut self, caller: &Gateway, limits: &Limits) -> Result<(FetchLimits, PageLimits), ApiError> {
        let max_bytes = self.max_bytes.unwrap_or(MAX_BYTES_DEFAULT.min(limits.max_bytes));
        let filter = self.take_filter().compile(caller, '/')?;
        let page = body_page_limits(self.max_records, max_bytes, self.encoding, filter, limits)?;
        let max_wait = body_wait(self.max_wait_ms.unwrap_or(MAX_WAIT_MS_DEFAULT.min(limits.max_wait_ms)), limits)?;
        Ok((FetchLimits { max_bytes: page.read_bytes(), min_bytes: 1, max_wait, max_offsets: None }, page))
    }
}

fn write_cursor(member: &GroupMember, group: &GroupId, id: &MemberId) -> String {
    URL_SAFE_NO_PAD.encode(member.cursor().encode(group, id))
}

fn member_state(member: &GroupMember, path: &GroupMemberPath) -> MemberState {
    MemberState {
        member_id: path.member.to_string(),
        member_epoch: member.epoch(),
        session_timeout_ms: member.subscription.session_timeout_ms,
        max_poll_interval_ms: member.subscription.max_poll_interval_ms,
        assignment: member.assignment.iter().map(PartitionPosition::from).collect(),
        rejected: member.rejected.iter().map(PartitionName::from).collect(),
        skipped: member.gaps.iter().map(SkippedRecords::from).collect(),
        cursor: write_cursor(member, &path.group, &path.member),
    }
}

/// The fields after the records of a [`PollResponse`].
#[derive(Serialize)]
struct PollEnd {
    cursor: String,
    member_epoch: i32,
    assignment: Vec<PartitionPosition>,
    rejected: Vec<PartitionName>,
    skipped: Vec<SkippedRecords>,
}

impl PollEnd {
    /// Advances the group member's positions past the records in this poll response, and builds the response's cursor
    /// and membership fields.
    fn after<'f>(
        read: impl Iterator<Item = (&'f Fetched, Offset)>,
        mut member: GroupMember,
        path: &GroupMemberPath,
    ) -> Self {
        read.filter(|(fetched, next)| *next > fetched.start).for_each(|(fetched, next)| member.advance(fetched, next));
        let MemberState { cursor, member_epoch, assignment, rejected, skipped, .. } = member_state(&member, path);
        Self { cursor, member_epoch, assignment, rejected, skipped }
    }
}
