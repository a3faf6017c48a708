//! Chooses the partitions that a topic subscription reads.

use std::collections::BTreeSet;

use tidegate_cluster::Topic;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{Key, partitioner};

use super::reader::ReadOptions;
use super::start::LiveStart;
use crate::error::ApiError;
use crate::filter::Filter;

/// Returns the partitions that a request selects with its fields `partitions` and `key_partition_only`; `None` if it
/// selects none. `place` prefixes field names in errors: `?` for a query, `/` for JSON.
///
/// # Errors
/// 404 `topic-not-found`; 422 `validation-failed` for `key_partition_only` without a key or together with `partitions`.
pub(crate) fn choose_partitions(
    options: &ReadOptions,
    topic: &str,
    partitions: Option<BTreeSet<u32>>,
    key_partition_only: Option<bool>,
    place: char,
) -> Result<Option<BTreeSet<u32>>, ApiError> {
    if key_partition_only != Some(true) {
        return Ok(partitions);
    }
    if partitions.is_some() {
        let detail = "specify at most one of key_partition_only and partitions";
        return Err(ApiError::invalid(format!("{place}key_partition_only"), "at-most-one-of", detail));
    }
    let Some(key) = options.filter.as_deref().and_then(Filter::key) else {
        return Err(ApiError::invalid(format!("{place}key"), "required", "key_partition_only needs a key"));
    };
    let partition = partitioner::partition_for_key(key.as_bytes(), options.gateway.topic(topic)?.partition_count());
    Ok(Some(BTreeSet::from([partition.get()])))
}

/// Returns the subscription's key if it is read through the topic's key index, and `None` if the log is scanned.
pub(super) fn indexed_key(
    options: &ReadOptions,
    topic: &Topic,
    chosen: Option<&BTreeSet<u32>>,
    from: &LiveStart,
) -> Option<Key> {
    let gateway = &options.gateway;
    let key = Key::new(options.filter.as_deref()?.key()?.as_bytes()).ok()?;
    // With the index, the number of scanned records would count the key's records that a token's filter hides.
    if gateway.read_filter().is_some() {
        return None;
    }
    // A token that is restricted to keys cannot scan, so it gets the index's error.
    if !gateway.may(Operation::Read, Resource::topic(topic.name.as_str())) {
        return Some(key);
    }

    let partition = key.partition(topic.partition_count()).get();
    let is_chosen = chosen.is_none_or(|chosen| chosen.contains(&partition))
        && from.offsets.as_ref().is_none_or(|offsets| offsets.iter().any(|at| at.partition == partition));
    (is_chosen && topic.check_key_index().is_ok()).then_some(key)
}
