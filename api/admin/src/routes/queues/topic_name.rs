//! Parses the topic names in requests about queues.

use tidegate_api::error::ApiError;
use tidegate_types::TopicName;

/// Parses a topic name. `pointer` is the JSON pointer of the request field, for the error.
///
/// # Errors
/// 422 `validation-failed`.
pub(super) fn read_topic(pointer: &str, name: &str) -> Result<TopicName, ApiError> {
    TopicName::new(name).map_err(|error| ApiError::invalid(pointer, "topic-name", error.to_string()))
}
