//! Compares our authorization decisions with those of Kafka 4.4.0's `StandardAuthorizer`. `tests/oracle/KafkaAcls.java`
//! generated the file of expected results.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use super::{subject, with_acls};
use crate::security::{AccessReason, Acl, Operation, Resource};

const OPERATIONS: [Operation; 8] = {
    use Operation::*;
    [Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
};

#[derive(Deserialize)]
struct Sample {
    acls: Vec<String>,
    allowed: BTreeMap<String, String>,
}

fn read(text: &str) -> Acl {
    let [principal, permission, operation, pattern_type, name, host] = text.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{text}")
    };
    let acl = json!({
        "principal": principal, "permission": permission, "operation": operation, "resource_type": "topic",
        "pattern_type": pattern_type, "name": name, "host": (host != "*").then_some(host),
    });
    serde_json::from_value(acl).unwrap()
}

/// The decisions are Kafka's, but for two differences about `describe`: every operation implies it, and denying it
/// denies all.
#[test]
fn decisions_are_kafkas() {
    let mut same = 0;
    let mut implied = 0;
    let mut denied = 0;
    for line in include_str!("kafka-4.4.0.ndjson").lines() {
        let sample: Sample = serde_json::from_str(line).unwrap();
        let accounts = with_acls(sample.acls.iter().map(|text| read(text)).collect());
        let subject = subject(&accounts, None);
        for (topic, digits) in &sample.allowed {
            for (operation, digit) in OPERATIONS.into_iter().zip(digits.chars()) {
                let why = subject.explain(&accounts, operation, Resource::topic(topic));
                let only = |operations: &[Operation]| why.acls.iter().all(|acl| operations.contains(&acl.operation));
                let is_implied = operation == Operation::Describe
                    && only(&[Operation::Create, Operation::DescribeConfigs, Operation::AlterConfigs]);
                match (subject.operations(&accounts, Resource::topic(topic)).has(operation), digit == '1') {
                    (ours, kafkas) if ours == kafkas => same += 1,
                    (true, _) if is_implied => implied += 1,
                    (false, _) if why.reason == AccessReason::Denied && only(&[Operation::Describe]) => denied += 1,
                    (ours, _) => panic!("{operation:?} on {topic}: we say {ours} for {line}"),
                }
            }
        }
    }
    assert_eq!((same, implied, denied), (5_440, 88, 72));
}
