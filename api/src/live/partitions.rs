//! Chooses the partitions that a topic subscription reads.

use std::collections::BTreeSet;

use tidegate_types::partitioner;

use super::reader::ReadOptions;
use crate::error::ApiError;
use crate::filter::Filter;

/// Returns the partitions that a request selects with its fields `partitions` and `key_partition`; `None` if it selects
/// none. `place` prefixes field names in errors: `?` for a query, `/` for JSON.
///
/// # Errors
/// 404 `topic-not-found`; 422 `validation-failed` for `key_partition` without a key or together with `partitions`.
pub(crate) fn choose_partitions(
    options: &ReadOptions,
    topic: &str,
    partitions: Option<BTreeSet<u32>>,
    key_partition: Option<bool>,
    place: char,
) -> Result<Option<BTreeSet<u32>>, ApiError> {
    if key_partition != Some(true) {
        return Ok(partitions);
    }
    if partitions.is_some() {
        let detail = "specify at most one of key_partition and partitions";
        return Err(ApiError::invalid(format!("{place}key_partition"), "at-most-one-of", detail));
    }
    let Some(key) = options.filter.as_deref().and_then(Filter::key) else {
        return Err(ApiError::invalid(format!("{place}key"), "required", "key_partition needs a key"));
    };
    let partition = partitioner::partition_for_key(key.as_bytes(), options.gateway.topic(topic)?.partition_count());
    Ok(Some(BTreeSet::from([partition.get()])))
}
