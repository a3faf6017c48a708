//! Groups, offsets, members and producers are removed when they have expired, and no others are.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use tidegate_cluster::{
    DuplicateStatus, Gateway, GroupDescription, GroupStart, GroupSubscription, NewToken, OffsetCommit, Principal,
    ProduceOptions, RequestIdentity,
};
use tidegate_model::security::{Acl, Operation, PatternType, Permission, ResourceType};
use tidegate_types::{ErrorCode, GroupId, MemberId, Offset, TopicName};
use tokio::time::sleep;

use super::log::Log;
use super::{configure, until_logged};
use crate::checks::PROBE_TOPIC;
use crate::client::{Failure, new_record, retry};
use crate::scenarios::steps::{C, until};
use crate::workloads::Workload;
use crate::{os, trace};

pub const ALL: &[Workload] = scenarios![
    unused_groups_and_offsets_expire,
    a_member_with_a_revoked_key_is_removed,
    an_idle_producer_expires,
    the_longest_idle_producers_are_forgotten_first,
];

const TOPIC: &str = "expiry";

/// Joins a group with a session that outlasts the scenario.
async fn join(gateway: &Gateway, group: &str, member: &str, topic: &str) -> Result<(), Failure> {
    let topics = [TopicName::new(topic).unwrap()].into();
    let subscription =
        GroupSubscription { topics, session_timeout_ms: 300_000, max_poll_interval_ms: 300_000, ..Default::default() };
    let group = GroupId::new(group).unwrap();
    gateway.join_group(&group, &MemberId::new(member).unwrap(), subscription, GroupStart::Earliest, None, true).await?;
    Ok(())
}

async fn describe(group: &'static str) -> Result<GroupDescription, Failure> {
    retry("describe", |gateway| async move { Ok(gateway.describe_group(&GroupId::new(group).unwrap()).await?) }).await
}

/// All groups have an offset in the topic. One has no member, and the member of another reads a different topic.
async fn unused_groups_and_offsets_expire() {
    let retention = Duration::from_mins(1);
    let shorten = async |gateway: &'static Gateway| {
        let config = BTreeMap::from([("offsets.retention.minutes".to_owned(), Some("1".to_owned()))]);
        Ok(gateway.alter_cluster_config(&config).await?)
    };
    retry("alter config", shorten).await.unwrap();
    Log::create(TOPIC, &[C], &[]).await.write().await;

    let start = os::now();
    for group in ["empty", "elsewhere", "reading"] {
        let commit = |gateway: &'static Gateway| async move {
            let partition = gateway.topic(TOPIC)?.partition_names().next().unwrap();
            let next_offset = Offset::ZERO.next();
            let commit =
                OffsetCommit { partition, next_offset, leader_epoch: None, metadata: String::new(), expected: None };
            Ok(gateway.commit_offsets(&GroupId::new(group).unwrap(), None, vec![commit]).await?)
        };
        retry("commit", commit).await.unwrap();
    }
    retry("join", |gateway| join(gateway, "elsewhere", "member", PROBE_TOPIC)).await.unwrap();
    retry("join", |gateway| join(gateway, "reading", "member", TOPIC)).await.unwrap();

    let offset_of = async |group| {
        let offsets = describe(group).await.unwrap().offsets;
        offsets.iter().find(|(partition, _)| partition.topic.as_str() == TOPIC).map(|(_, it)| it.next_offset.get())
    };
    sleep((start + retention - Duration::from_secs(1)).saturating_sub(os::now())).await;
    for group in ["empty", "elsewhere"] {
        assert_eq!(offset_of(group).await, Some(1), "{group} has expired early");
    }

    until_logged(&["the group had no members", "no member read the topic"]).await;
    assert_eq!(describe("empty").await.unwrap_err().code(), Some(ErrorCode::GroupNotFound));
    assert_eq!(offset_of("elsewhere").await, None);
    assert_eq!(offset_of("reading").await, Some(1));
}

/// The user's other member has its own key, and takes over all partitions.
async fn a_member_with_a_revoked_key_is_removed() {
    let user = || Principal::user("alice").unwrap();
    let may_read = move |resource_type, name: &str| Acl {
        principal: user(),
        resource_type,
        pattern_type: PatternType::Literal,
        name: name.to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
        host: None,
    };
    let create_user = |gateway: &'static Gateway| async move {
        gateway.put_user(user(), None, None).await?;
        let acls = vec![may_read(ResourceType::Group, "group"), may_read(ResourceType::Topic, PROBE_TOPIC)];
        Ok(gateway.alter_acls(acls, Vec::new()).await?)
    };
    retry("create user", create_user).await.unwrap();

    let join_with_new_key = async |member: &'static str| {
        let join = |gateway: &'static Gateway| async move {
            let key = gateway.create_key(user(), NewToken::default()).await?.1;
            let identity = gateway.verify_token(&key).await.unwrap();
            join(&gateway.on_behalf_of(identity, Ipv4Addr::LOCALHOST.into()), "group", member, PROBE_TOPIC).await?;
            Ok(key.id())
        };
        retry("join", join).await.unwrap()
    };
    let revoked = join_with_new_key("revoked").await;
    join_with_new_key("valid").await;
    assert_eq!(describe("group").await.unwrap().members.len(), 2);

    trace::forget_messages();
    let start = os::now();
    retry("revoke", |gateway| async move { Ok(gateway.revoke_token(revoked).await?) }).await.unwrap();
    until("the member is removed", || trace::has_logged("its credential was revoked")).await;
    assert!(os::now() - start < Duration::from_secs(5), "the member was removed only by the periodic cleanup");

    let members = describe("group").await.unwrap().members;
    assert_eq!(Vec::from_iter(members.iter().map(|it| it.member.as_str())), ["valid"]);
}

/// Sends a producer's first request, and returns whether the partition has recognised it as a retry.
async fn is_known(producer: u64) -> bool {
    let send = |gateway: &'static Gateway| async move {
        let identity = RequestIdentity::Sequence { producer: producer.to_string(), epoch: 0, sequence: 0 };
        let partition = gateway.topic(TOPIC)?.partition_names().next().map(|name| name.partition);
        let options = ProduceOptions { identity, partition, ..ProduceOptions::default() };
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options)?;
        produce.push(&new_record(None, Some(b"value")))?;
        Ok(produce.submit()?.wait(Duration::from_secs(4)).await?.partitions.remove(0).receipt.unwrap().origin)
    };
    retry("produce", send).await.unwrap() == DuplicateStatus::Replayed
}

async fn an_idle_producer_expires() {
    configure(|config| config.producer_expiration = Duration::from_secs(6)).await;
    Log::create(TOPIC, &[C], &[]).await;
    assert!(!is_known(0).await);
    sleep(Duration::from_secs(4)).await;
    assert!(!is_known(1).await);
    assert!(is_known(0).await, "a producer has expired early");

    sleep(Duration::from_secs(3)).await;
    assert!(is_known(1).await, "a producer has expired early");
    assert!(!is_known(0).await, "a producer has not expired");
}

/// The memory is enough for ten producers.
async fn the_longest_idle_producers_are_forgotten_first() {
    configure(|config| config.idempotency_memory = 3_000).await;
    Log::create(TOPIC, &[C], &[]).await;
    for producer in 0..20 {
        assert!(!is_known(producer).await);
    }
    until_logged(&["too many producers"]).await;

    for producer in 15..20 {
        assert!(is_known(producer).await, "the recent producer {producer} is forgotten");
    }
    assert!(!is_known(0).await, "the memory limit is not enforced");
}
