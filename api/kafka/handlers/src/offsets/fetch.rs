//! Handles `OffsetFetch`. From version 8 on, a request can list several groups, and uses different types for the same
//! fields.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use tidegate_cluster::{Error, FetchedOffset, KafkaMember};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors;
use tidegate_kafka::names::{self, Partitions};
use tidegate_types::{LeaderEpoch, TopicPartition};

type Fetched = BTreeMap<TopicPartition, Result<FetchedOffset, Error>>;

pub(crate) async fn offset_fetch(context: &Context, request: OffsetFetchRequest) -> OffsetFetchResponse {
    if context.version < 8 {
        return fetch_one(context, request).await;
    }

    let mut groups = Vec::new();
    let mut seen = BTreeSet::new();
    for group in request.groups {
        if !seen.insert(group.group_id.clone()) {
            continue;
        }

        let member_id = group.member_id.as_deref().unwrap_or_default().to_owned();
        let member = KafkaMember { member_id, instance_id: None, generation: group.member_epoch };
        let asked =
            group.topics.map(|all| Partitions::asked(all.into_iter().map(|it| (it.name, it.partition_indexes))));
        let fetched = fetch(context, &group.group_id, member, asked.as_ref()).await;

        let response = OffsetFetchResponseGroup::default().with_group_id(group.group_id);
        groups.push(match fetched {
            Ok(fetched) => response.with_topics(asked.unwrap_or_else(|| Partitions::found(fetched.keys())).respond(
                |topic, index| partition(&fetched, topic, index, request.require_stable),
                |name, partitions| OffsetFetchResponseTopics::default().with_name(name).with_partitions(partitions),
            )),
            Err(code) => response.with_error_code(code),
        });
    }
    OffsetFetchResponse::default().with_groups(groups)
}

async fn fetch_one(context: &Context, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let nobody = KafkaMember { member_id: String::new(), instance_id: None, generation: -1 };
    let asked = request.topics.map(|all| Partitions::asked(all.into_iter().map(|it| (it.name, it.partition_indexes))));
    let (fetched, code) = match fetch(context, &request.group_id, nobody, asked.as_ref()).await {
        Ok(fetched) => (fetched, None),
        // Version 1 has only per-partition error codes.
        Err(code) if context.version < 2 => (Fetched::new(), Some(code)),
        Err(code) => return OffsetFetchResponse::default().with_error_code(code),
    };

    OffsetFetchResponse::default().with_topics(asked.unwrap_or_else(|| Partitions::found(fetched.keys())).respond(
        |topic, index| {
            let found = partition(&fetched, topic, index, request.require_stable);
            OffsetFetchResponsePartition::default()
                .with_partition_index(index)
                .with_committed_offset(found.committed_offset)
                .with_committed_leader_epoch(found.committed_leader_epoch)
                .with_metadata(found.metadata)
                .with_error_code(code.unwrap_or(found.error_code))
        },
        |name, partitions| OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions),
    ))
}

async fn fetch(
    context: &Context,
    group: &str,
    member: KafkaMember,
    asked: Option<&Partitions>,
) -> Result<Fetched, i16> {
    let group = names::group(group)?;
    let partitions = asked.map(|asked| asked.parsed().flatten().collect());
    let fetched = context.gateway.fetch_kafka_offsets(&group, member, partitions).await;
    fetched.map_err(|error| errors::coordinator_code(&error))
}

/// Builds one partition's entry of the response. An unknown partition is reported as having no committed offset, not as
/// an error.
fn partition(fetched: &Fetched, topic: &str, index: i32, requires_stable: bool) -> OffsetFetchResponsePartitions {
    let none = OffsetFetchResponsePartitions::default().with_partition_index(index).with_committed_offset(-1);
    match names::partition(topic, index).ok().and_then(|at| fetched.get(&at)) {
        Some(Err(error)) => none.with_error_code(errors::code(error)),
        Some(Ok(found)) if found.is_pending && requires_stable => {
            none.with_error_code(Kafka::UnstableOffsetCommit.code())
        }
        Some(Ok(FetchedOffset { committed: Some(committed), .. })) => none
            .with_committed_offset(committed.offset)
            .with_committed_leader_epoch(committed.leader_epoch.map_or(-1, LeaderEpoch::get))
            .with_metadata(Some(errors::text(&committed.metadata))),
        _ => none,
    }
}
