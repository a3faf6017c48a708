//! A simulated node that implements the idempotent producer protocol. It rejects out-of-order requests immediately
//! instead of buffering them.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use serde_json::json;
use tidegate_types::producer_id::sequences_behind;
use tidegate_types::{ProducerSequence, StoredBatches};

use super::{Says, asks_for_identity, cluster, identity, problem, topic_of};

/// The node's only topic `t`, and the assigned producer ids.
#[derive(Default)]
pub(crate) struct Partitions {
    pub(crate) parts: Vec<Part>,
    pub(crate) ids: i64,
    /// Values that are rejected.
    pub(crate) refused: HashSet<String>,
}

#[derive(Default)]
pub(crate) struct Part {
    pub(crate) log: Vec<String>,
    /// The producer id, epoch and sequence of each batch.
    pub(crate) sequences: Vec<ProducerSequence>,
    pub(crate) producers: HashMap<i64, Known>,
    /// The number of requests.
    pub(crate) requests: usize,
}

/// A known producer: epoch, next sequence, and its last batches.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) epoch: i16,
    pub(crate) next: i32,
    pub(crate) last: VecDeque<(i32, usize, u64)>,
}

impl Partitions {
    pub(crate) fn new(count: usize) -> Self {
        Self { parts: (0..count).map(|_| Part::default()).collect(), ..Self::default() }
    }

    /// Returns the partition of a write.
    pub(crate) fn place(line: &str) -> Option<usize> {
        line.strip_prefix("post /v1/topics/t/partitions/")?.split_once("/batches")?.0.parse().ok()
    }

    /// Returns the response.
    pub(crate) fn answer(&mut self, line: &str, body: &[u8]) -> Says {
        if asks_for_identity(line) {
            self.ids += 1;
            return identity(self.ids);
        }
        match Self::place(line) {
            Some(place) => self.parts[place].write(&Bytes::copy_from_slice(body), &self.refused),
            None if line.contains("/nodes") => Says::Json(200, cluster(&[])),
            None => Says::Json(200, topic_of(u32::try_from(self.parts.len()).unwrap(), 1)),
        }
    }
}

impl Part {
    fn write(&mut self, body: &Bytes, refused: &HashSet<String>) -> Says {
        self.requests += 1;
        let batch = StoredBatches::new(body.clone()).next().unwrap().unwrap();
        batch.verify().unwrap();
        assert_eq!(batch.header.total_bytes(), body.len(), "one batch a request");
        let producer = batch.header.producer().expect("a batch says who wrote it");
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let values: Vec<String> =
            batch.records().unwrap().iter().map(|record| text(record.unwrap().value.unwrap())).collect();
        let errors = (0..values.len()).filter(|index| refused.contains(&values[*index]));
        let errors: Vec<_> = errors.take(1_000).map(|index| json!({"index": index, "code": "rule-broken"})).collect();
        if !errors.is_empty() {
            let response = json!({"code": "record-rejected", "status": 422, "retryable": false, "side_effects": "none", "errors": errors});
            return Says::Json(422, response);
        }
        let known = self.producers.entry(producer.id).or_insert_with(|| Known { epoch: -1, ..Known::default() });
        if known.epoch == -1 {
            *known = Known { epoch: producer.epoch, next: producer.sequence, ..Known::default() };
        }
        if producer.epoch < known.epoch {
            return problem(409, "producer-fenced", false, "none");
        }
        if producer.epoch > known.epoch {
            if producer.sequence != 0 {
                return problem(409, "sequence-gap", false, "none");
            }
            *known = Known { epoch: producer.epoch, ..Known::default() };
        }
        if producer.sequence != known.next {
            if sequences_behind(producer.sequence, known.next).is_none() {
                return problem(409, "sequence-gap", false, "none");
            }
            let same =
                known.last.iter().find(|(sequence, count, _)| (*sequence, *count) == (producer.sequence, values.len()));
            let duplicate = |response| Says::With(("producer-duplicate", "true".to_owned()), 200, response);
            return duplicate(match same {
                Some((_, count, base)) => {
                    json!({"base_offset": base, "last_offset": base + *count as u64 - 1, "durability": "fsync"})
                }
                None => json!({"durability": "fsync"}),
            });
        }
        let base = self.log.len() as u64;
        known.next = producer.advanced_by(u32::try_from(values.len()).unwrap()).sequence;
        known.last.push_back((producer.sequence, values.len(), base));
        if known.last.len() > 5 {
            known.last.pop_front();
        }
        self.sequences.push(producer);
        self.log.extend(values);
        Says::Json(200, json!({"base_offset": base, "last_offset": self.log.len() - 1, "durability": "fsync"}))
    }
}
