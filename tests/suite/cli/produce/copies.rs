//! Counts the records of a topic by their text.

use std::collections::HashMap;

use tidegate_client::{NewRecord, ProduceOptions, Until};

use crate::cli::records::Site;

/// The number of records with each text.
pub(super) async fn copies(site: &Site, topic: &str) -> HashMap<String, u64> {
    // Records that only the leader has acknowledged can be read after the next sync. This record is acknowledged after
    // it.
    for partition in site.client.describe_topic(topic).await.unwrap().partitions {
        site.client
            .produce_to(topic, partition.partition, &[NewRecord::text("")], &ProduceOptions::default())
            .await
            .unwrap();
    }
    let mut consumer = site.client.consumer().topic(topic).until(Until::Latest).build().await.unwrap();
    let mut copies = HashMap::new();
    while let Some(batch) = consumer.next().await.unwrap() {
        for record in batch.iter() {
            *copies.entry(String::from_utf8(record.value.unwrap().to_vec()).unwrap()).or_default() += 1;
        }
    }
    copies.remove("");
    copies
}
