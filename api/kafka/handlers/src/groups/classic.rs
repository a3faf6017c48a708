//! Handles the requests of Kafka's classic group protocol.

use bytes::Bytes;
use kafka_protocol::ResponseError::{self, InvalidGroupId};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use tidegate_cluster::{ClassicJoin, ClassicMember, ClassicProtocol, ClassicSync, ClassicSynced, JoinOutcome};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::{coordinator_code, text};
use tidegate_kafka::names::{member, optional};
use tidegate_types::MemberId;

use crate::refusal::{Refusal, client_host, group_id};

pub(crate) async fn join_group(context: &Context, request: JoinGroupRequest) -> JoinGroupResponse {
    let refused = JoinGroupResponse::default().with_protocol_name((context.version < 7).then(StrBytes::default));
    let joined = match join(context, &request).await {
        Ok(JoinOutcome::Joined(joined)) => joined,
        Ok(JoinOutcome::Offered(id)) => {
            return refused.with_error_code(ResponseError::MemberIdRequired.code()).with_member_id(text(id));
        }
        Err(refusal) => return refused.with_error_code(refusal.code).with_member_id(request.member_id),
    };

    let members = joined.members.iter().map(|one| {
        JoinGroupResponseMember::default()
            .with_member_id(text(&one.id))
            .with_group_instance_id(one.member.instance_id.as_ref().map(text))
            .with_metadata(one.metadata())
    });
    JoinGroupResponse::default()
        .with_generation_id(joined.generation)
        .with_protocol_type(Some(request.protocol_type))
        .with_protocol_name(Some(text(joined.protocol)))
        .with_leader(joined.leader.map(text).unwrap_or_default())
        .with_skip_assignment(joined.skips_assignment)
        .with_member_id(text(joined.member))
        .with_members(members.collect())
}

async fn join(context: &Context, request: &JoinGroupRequest) -> Result<JoinOutcome, Refusal> {
    let mut protocols = Vec::new();
    for protocol in &request.protocols {
        let metadata = Bytes::copy_from_slice(&protocol.metadata);
        protocols.push(ClassicProtocol { name: protocol.name.to_string(), metadata });
    }

    // Version 0 has no rebalance timeout.
    let rebalance_timeout_ms = Some(request.rebalance_timeout_ms).filter(|timeout| *timeout >= 0);
    let member = ClassicMember {
        instance_id: optional(request.group_instance_id.as_deref()),
        client_id: context.client_id.to_string(),
        client_host: client_host(context),
        rebalance_timeout_ms: rebalance_timeout_ms.unwrap_or(request.session_timeout_ms),
        session_timeout_ms: request.session_timeout_ms,
        protocols,
    };
    let join = ClassicJoin {
        member_id: request.member_id.to_string(),
        protocol_type: request.protocol_type.to_string(),
        member,
        takes_offer: context.version >= 4,
        can_skip_assignment: context.version >= 9,
    };
    Ok(context.gateway.classic_join(&group_id(&request.group_id, InvalidGroupId)?, join).await?)
}

pub(crate) async fn sync_group(context: &Context, request: SyncGroupRequest) -> SyncGroupResponse {
    match sync(context, &request).await {
        Ok(synced) => SyncGroupResponse::default()
            .with_protocol_type(Some(text(synced.protocol_type)))
            .with_protocol_name(synced.protocol.map(text))
            .with_assignment(synced.assignment),
        Err(refusal) => SyncGroupResponse::default().with_error_code(refusal.code),
    }
}

async fn sync(context: &Context, request: &SyncGroupRequest) -> Result<ClassicSynced, Refusal> {
    let mut sync = ClassicSync {
        member: member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id),
        protocol_type: optional(request.protocol_type.as_deref()),
        protocol: optional(request.protocol_name.as_deref()),
        ..ClassicSync::default()
    };
    for part in &request.assignments {
        if let Ok(member) = MemberId::new(&part.member_id) {
            sync.assignments.insert(member, Bytes::copy_from_slice(&part.assignment));
        }
    }
    Ok(context.gateway.classic_sync(&group_id(&request.group_id, InvalidGroupId)?, sync).await?)
}

pub(crate) async fn heartbeat(context: &Context, request: HeartbeatRequest) -> HeartbeatResponse {
    let member = member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id);
    let result = match group_id(&request.group_id, InvalidGroupId) {
        Ok(group) => context.gateway.classic_heartbeat(&group, member).await.map_err(Refusal::from),
        Err(refusal) => Err(refusal),
    };
    HeartbeatResponse::default().with_error_code(result.err().map_or(0, |refusal| refusal.code))
}

pub(crate) async fn leave_group(context: &Context, mut request: LeaveGroupRequest) -> LeaveGroupResponse {
    let has_list = context.version >= 3;
    if !has_list {
        request.members = vec![MemberIdentity::default().with_member_id(request.member_id.clone())];
    }

    let response = LeaveGroupResponse::default();
    let codes = match leave(context, &request).await {
        Ok(codes) if has_list => codes,
        Ok(codes) => return response.with_error_code(codes.first().copied().unwrap_or(0)),
        Err(refusal) => return response.with_error_code(refusal.code),
    };
    let members = request.members.into_iter().zip(codes).map(|(member, code)| {
        MemberResponse::default()
            .with_member_id(member.member_id)
            .with_group_instance_id(member.group_instance_id)
            .with_error_code(code)
    });
    response.with_members(members.collect())
}

async fn leave(context: &Context, request: &LeaveGroupRequest) -> Result<Vec<i16>, Refusal> {
    let members = request.members.iter().map(|it| member(&it.member_id, it.group_instance_id.as_deref(), -1)).collect();
    let results = context.gateway.remove_members(&group_id(&request.group_id, InvalidGroupId)?, members).await?;
    Ok(results.into_iter().map(|result| result.err().map_or(0, |error| coordinator_code(&error.into()))).collect())
}
