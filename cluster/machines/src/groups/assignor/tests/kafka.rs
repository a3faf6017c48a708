//! Compares our assignors with those of Kafka 4.4.0.
//!
//! `kafka-4.4.0.ndjson` contains sample groups and Kafka's assignments for them. `make test-outside` also runs Kafka's
//! assignors on 1,000 random histories, and regenerates the file if `UPDATE=1` is set.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use serde::{Deserialize, Serialize};
use tidegate_types::Assignor;

use super::model::{self, Group, Partitions};

/// A group, and what Kafka assigns.
#[derive(Debug, Serialize, Deserialize)]
struct Sample {
    /// `range` or `uniform`.
    assignor: String,
    #[serde(flatten)]
    group: Group,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    kafka: BTreeMap<String, Partitions>,
}

/// Costs ([`Group::cost`]) of our assignment and of Kafka's.
struct Costs {
    ours: (usize, usize),
    kafkas: (usize, usize),
}

impl Sample {
    /// Checks that our assignment is as good: the same for `range`; otherwise as even, and if it is not more even, with
    /// as few moves. Returns the group with both assignments.
    fn check(&self) -> (Group, Group, Costs) {
        let mut ours = self.group.clone();
        let mut kafkas = self.group.clone();
        let previous = self.group.owners();
        ours.assign(Assignor::from_name(&self.assignor).unwrap());
        for (name, member) in &mut kafkas.members {
            member.current = self.kafka[name].clone();
        }
        let costs = Costs { ours: ours.cost(&previous), kafkas: kafkas.cost(&previous) };
        if self.assignor == "range" {
            assert_eq!(ours.to_string(), kafkas.to_string(), "{self:?}");
        }
        assert!(costs.ours <= costs.kafkas, "{self:?}: {ours}, {:?} in place of {:?}", costs.ours, costs.kafkas);
        (ours, kafkas, costs)
    }
}

/// Our assignments are as good as Kafka's recorded assignments.
#[test]
fn as_good_as_kafka_was() {
    let samples: Vec<Sample> =
        include_str!("kafka-4.4.0.ndjson").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    samples.iter().for_each(|sample| drop(sample.check()));
    assert!(samples.len() >= 20, "{}", samples.len());
}

/// Our assignments are as good as those that Kafka gives in 1,000 random histories. Half of these go on with Kafka's
/// assignments.
#[test]
#[ignore = "needs Kafka's jars: make test-outside"]
fn as_good_as_kafka_is() {
    let home = std::env::var_os("KAFKA_HOME").expect("KAFKA_HOME is a folder with Kafka's jars in `libs`");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut java = Command::new("java")
        .arg("-cp")
        .arg(Path::new(&home).join("libs/*"))
        .arg(root.join("../../tests/oracle/KafkaAssignors.java"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut questions = java.stdin.take().unwrap();
    let mut responses = BufReader::new(java.stdout.take().unwrap()).lines();
    let mut ask = |assignor: &str, group: &Group| {
        let mut sample = Sample { assignor: assignor.to_owned(), group: group.clone(), kafka: BTreeMap::new() };
        writeln!(questions, "{}", serde_json::to_string(&sample).unwrap()).unwrap();
        sample.kafka = serde_json::from_str(&responses.next().unwrap().unwrap()).unwrap();
        sample
    };

    let mut runner = TestRunner::deterministic();
    let mut kept = Vec::new();
    let mut figures = BTreeMap::<&str, usize>::new();
    let histories = model::changes(&["A", "B", "C", "D", "E", "F", "G", "H", "I", "J"], 30, 20);
    for history in 0..1_000 {
        let mut group = Group::new("a:12 b:3 c:20");
        let mut last = None;
        for change in histories.new_tree(&mut runner).unwrap().current() {
            group.change(&change);
            let range = ask("range", &group);
            range.check();
            let uniform = ask("uniform", &group);
            let (ours, kafkas, Costs { ours: our_cost, kafkas: kafkas_cost }) = uniform.check();
            let kind = if our_cost == kafkas_cost {
                "equal"
            } else if our_cost.0 < kafkas_cost.0 {
                "more even"
            } else {
                "fewer moves"
            };
            *figures.entry(kind).or_default() += 1;
            *figures.entry("our moves").or_default() += our_cost.1;
            *figures.entry("Kafka's moves").or_default() += kafkas_cost.1;
            last = Some([range, uniform]);
            group = if history % 2 == 0 { ours } else { kafkas };
        }
        if history % 40 == 0 {
            kept.extend(last.into_iter().flatten());
        }
    }
    drop(questions);
    assert!(java.wait().unwrap().success());
    println!("{figures:?}");
    if std::env::var_os("UPDATE").is_some() {
        let lines: String = kept.iter().map(|sample| serde_json::to_string(sample).unwrap() + "\n").collect();
        std::fs::write(root.join("src/groups/assignor/tests/kafka-4.4.0.ndjson"), lines).unwrap();
    }
}
