//! Requests that create, list, describe, alter, trim and delete topics, and that describe and configure the cluster.

use std::collections::BTreeMap;

use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::description::{ClusterDescription, ConfigEntry, TopicDescription, TopicSummary};
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// The settings of a new topic. Omitted settings take the cluster's defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct NewTopic {
    /// The number of partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// The number of replicas of each partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication_factor: Option<u16>,
    /// Configs of the topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, String>,
}

/// Changes to a topic. Omitted settings are left unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TopicChange {
    /// The new number of partitions; it can only grow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// Configs to set; `None` resets a config to its default.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, Option<String>>,
}

#[derive(Debug, Deserialize)]
struct Configs {
    config: BTreeMap<String, ConfigEntry>,
}

impl Client {
    /// Creates a topic.
    ///
    /// # Errors
    /// Fails with `topic-already-exists`, `validation-failed` or `unknown-config`. The common request errors also
    /// apply.
    pub async fn create_topic(&self, name: &str, topic: &NewTopic) -> Result<TopicDescription, Error> {
        #[derive(Serialize)]
        struct Named<'a> {
            name: &'a str,
            #[serde(flatten)]
            topic: &'a NewTopic,
        }
        let call = Call::new(Method::POST, ["topics"]).json(&Named { name, topic })?;
        self.send(&call).await?.json()
    }

    /// Creates a topic if there is none of that name. Returns `true` if it was created.
    ///
    /// A topic that exists must have the given settings.
    ///
    /// # Errors
    /// Fails with `topic-differs`. See also [`Client::create_topic`].
    pub async fn ensure_topic(&self, name: &str, topic: &NewTopic) -> Result<(TopicDescription, bool), Error> {
        let response = self.send(&Call::new(Method::PUT, ["topics", name]).json(topic)?).await?;
        Ok((response.json()?, response.status == 201))
    }

    /// Returns the topics whose names begin with `prefix`, sorted by name.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_topics(&self, prefix: &str) -> Result<Vec<TopicSummary>, Error> {
        let prefix = Some(prefix).filter(|prefix| !prefix.is_empty());
        self.pages(|| Call::new(Method::GET, ["topics"]).query("limit", &PAGE_ITEMS).query_if("prefix", prefix)).await
    }

    /// Returns a topic with its partitions and configs.
    ///
    /// # Errors
    /// Fails with `topic-not-found`. The common request errors also apply.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, Error> {
        self.send(&Call::new(Method::GET, ["topics", name])).await?.json()
    }

    /// Changes a topic.
    ///
    /// # Errors
    /// Fails with `topic-not-found`, `validation-failed` or `unknown-config`. The common request errors also apply.
    pub async fn alter_topic(&self, name: &str, change: &TopicChange) -> Result<TopicDescription, Error> {
        self.send(&Call::new(Method::PATCH, ["topics", name]).json(change)?).await?.json()
    }

    /// Deletes a topic and its records.
    ///
    /// # Errors
    /// Fails with `topic-not-found`. The common request errors also apply.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["topics", name])).await.map(|_| ())
    }

    /// Deletes a partition's records before an offset. Returns the earliest remaining offset. The request is safe to
    /// retry.
    ///
    /// # Errors
    /// Fails with `topic-not-found`, `partition-not-found`, or `offset-out-of-range` if the offset is beyond the high
    /// watermark. The common request errors also apply.
    pub async fn trim(&self, topic: &str, partition: u32, before_offset: u64) -> Result<u64, Error> {
        #[derive(Serialize)]
        struct Before {
            before_offset: u64,
        }
        #[derive(Deserialize)]
        struct Trimmed {
            earliest_offset: u64,
        }
        let partition = partition.to_string();
        let call = Call::new(Method::POST, ["topics", topic, "partitions", &partition, "trim"])
            .json(&Before { before_offset })?;
        let trimmed: Trimmed = self.send(&call).await?.json()?;
        Ok(trimmed.earliest_offset)
    }

    /// Returns the cluster's configs by name. They serve as the defaults for all topics.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn cluster_config(&self) -> Result<BTreeMap<String, ConfigEntry>, Error> {
        let configs: Configs = self.send(&Call::new(Method::GET, ["cluster", "config"])).await?.json()?;
        Ok(configs.config)
    }

    /// Sets configs of the cluster; `None` resets a config to its default. Returns all configs.
    ///
    /// # Errors
    /// Fails with `validation-failed` or `unknown-config`. The common request errors also apply.
    pub async fn alter_cluster_config(
        &self,
        config: &BTreeMap<String, Option<String>>,
    ) -> Result<BTreeMap<String, ConfigEntry>, Error> {
        #[derive(Serialize)]
        struct Change<'c> {
            config: &'c BTreeMap<String, Option<String>>,
        }
        let configs: Configs =
            self.send(&Call::new(Method::PATCH, ["cluster", "config"]).json(&Change { config })?).await?.json()?;
        Ok(configs.config)
    }

    /// Returns the cluster's nodes, controller and health.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        self.send(&Call::new(Method::GET, ["cluster"])).await?.json()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Missing settings are absent from the request, because `null` has a meaning of its own.
    #[test]
    fn absent_is_absent() {
        assert_eq!(serde_json::to_string(&NewTopic::default()).unwrap(), "{}");
        let change = TopicChange { partitions: None, config: BTreeMap::from([("retention.ms".to_owned(), None)]) };
        assert_eq!(serde_json::to_string(&change).unwrap(), r#"{"config":{"retention.ms":null}}"#);
    }
}
