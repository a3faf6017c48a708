//! Adds the Kafka REST proxy's error fields to problem responses on the proxy-compatible paths, because the proxy's
//! clients read and log those fields.

use tidegate_types::ErrorCode;

use super::ApiError;

/// The first path segments of the Kafka REST proxy's API, versions 2 and 3.
const ROOTS: [&str; 3] = ["topics", "consumers", "v3"];

impl ApiError {
    /// Adds `error_code` and `message` to the error body if the request's path belongs to the Kafka REST proxy's API.
    ///
    /// The codes come from the proxy's `Errors` class. If the proxy has no code for an error, the HTTP status is used.
    #[must_use]
    pub(crate) fn with_kafka_rest_fields(self, path: &str) -> Self {
        if !path.split('/').nth(1).is_some_and(|root| ROOTS.contains(&root)) {
            return self;
        }
        let error_code = match self.code() {
            ErrorCode::TopicNotFound => 40401,
            ErrorCode::PartitionNotFound => 40402,
            _ => self.status().as_u16(),
        };
        let message = self.detail().to_owned();
        self.with("error_code", error_code).with("message", message)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The fields appear only on the proxy's paths, and `error_code` falls back to the HTTP status.
    #[test]
    fn problems_have_the_fields_of_the_proxy() {
        let missing = ApiError::topic_not_found("t");
        assert_eq!(missing.clone().with_kafka_rest_fields("/v1/topics/t").extras().get("error_code"), None);
        let missing = missing.with_kafka_rest_fields("/topics/t");
        assert_eq!(
            (&missing.extras()["error_code"], &missing.extras()["message"]),
            (&json!(40401), &json!("there is no such topic"))
        );
        let slow = ApiError::new(ErrorCode::WriteTimeout, "").with_kafka_rest_fields("/topics/t/partitions/0");
        assert_eq!(slow.extras()["error_code"], 504);
    }
}
