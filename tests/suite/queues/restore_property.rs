//! After a restore, consumers and workers see the restored topics as they were at the backup, and other topics as they
//! were before the restore. The original node is the oracle.
//!
//! `STATES=1000` sets the number of random states. Each has two topics, a queue that reads both, and a group.

use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::proxy::Random;

use super::backup::backup;
use super::{NULL, Queue};

const STATES_PER_NODE: u64 = 20;
const HOUR_MS: u64 = 3_600_000;
const PARTITIONS: u64 = 2;

/// One random state on a node.
struct State<'n> {
    admin: &'n Caller,
    seed: u64,
    queue: Queue,
    /// Only the first topic is deleted and restored in the same cluster, and only its records become dead letters.
    topics: [String; 2],
}

impl<'n> State<'n> {
    fn on(node: &'n Guarded, seed: u64) -> Self {
        let queue = Queue::named(&node.admin, &format!("a{seed}"));
        Self { admin: &node.admin, seed, queue, topics: [format!("a{seed}"), format!("b{seed}")] }
    }

    fn must(&self, method: &str, path: &str, body: &Value) -> Value {
        self.admin.must(method, &format!("/v1/{path}"), body).unwrap()
    }

    fn order(&self) -> &'static str {
        match self.seed % 3 {
            0 => "none",
            1 => "key",
            _ => "priority",
        }
    }

    fn until_idle(&self) {
        self.queue.until(&json!({"unread": 0, "dead_lettering": 0}));
    }

    /// Returns the records that are still leased.
    fn build(&self) -> Vec<Value> {
        let random = &mut Random::new(self.seed);
        for topic in &self.topics {
            let config = json!({"retention.ms": (HOUR_MS * (1 + random.below(9))).to_string()});
            self.must("PUT", &format!("topics/{topic}"), &json!({"partitions": PARTITIONS, "config": config}));
            self.must("POST", &format!("topics/{topic}/partitions/0/records"), &json!({"records": records(random)}));
            self.must("POST", &format!("topics/{topic}/partitions/0/trim"), &json!({"before_offset": random.below(2)}));
            self.commit(topic, random);
        }

        let mut settings =
            json!({"topics": self.topics, "order": self.order(), "lease_ms": HOUR_MS, "max_deliveries": 100});
        if random.below(4) == 0 {
            settings["filter"] = "value != 3".into();
        }
        self.queue.must("PUT", "", &settings);

        let mut leased = Vec::new();
        for _ in 0..5 + random.below(15) {
            let topic = &self.topics[usize::from(random.below(3) == 0)];
            match random.below(10) {
                0..3 => _ = self.must("POST", &format!("topics/{topic}/records"), &json!({"records": records(random)})),
                3 => self.run_transaction(topic, random),
                4 => self.commit(topic, random),
                5 | 6 => self.choose_dead_letter(random),
                _ => leased.extend(self.work(random)),
            }
        }
        self.until_idle();
        leased
    }

    fn commit(&self, topic: &str, random: &mut Random) {
        let metadata = random.below(1_000).to_string();
        let offset = json!({"topic": topic, "partition": 0, "next_offset": 1 + random.below(2), "metadata": metadata});
        self.must("PUT", &format!("groups/g{}/offsets", self.seed), &json!({"offsets": [offset]}));
    }

    fn run_transaction(&self, topic: &str, random: &mut Random) {
        let path =
            format!("transactions/{}", self.must("POST", "transactions", &NULL)["transaction_id"].as_str().unwrap());
        self.must(
            "PUT",
            &format!("{path}/steps/0"),
            &json!({"produce": [{"topic": topic, "records": records(random)}]}),
        );
        match random.below(2) {
            0 => self.must("POST", &format!("{path}/commit"), &json!({"steps": 1})),
            _ => self.must("POST", &format!("{path}/abort"), &NULL),
        };
    }

    fn choose_dead_letter(&self, random: &mut Random) {
        self.until_idle();
        if let Some(letter) = self.queue.records("GET", "/records?state=dead", &NULL).last() {
            let choice = if random.below(3) == 0 { "/discard" } else { "/redrive" };
            self.queue.must("POST", choice, &json!({"offsets": [letter["dead_letter_offset"]]}));
        }
    }

    fn work(&self, random: &mut Random) -> Vec<Value> {
        self.until_idle();
        let request = json!({"max_records": 1 + random.below(6), "max_wait_ms": 0});
        let mut jobs = self.queue.records("POST", "/receive", &request);
        jobs.retain(|job| {
            let receipt = &job["receipt"];
            let settlement = match random.below(6) {
                0 => return true,
                1 | 2 if job["topic"] == self.topics[0] => json!({"reject": [{"receipt": receipt}]}),
                3 => json!({"ack": [receipt]}),
                _ => json!({"nack": [{"receipt": receipt, "delay_ms": HOUR_MS * random.below(2), "error": "failed"}]}),
            };
            self.queue.must("POST", "/settle", &settlement);
            false
        });
        jobs
    }

    /// All that can be seen of a topic without a change.
    fn view(&self, topic: &str) -> Value {
        self.until_idle();
        let of_topic = |items: Value| {
            items.as_array().unwrap().iter().filter(|it| it["topic"] == topic).cloned().collect::<Vec<_>>()
        };
        let jobs = ["ready", "blocked", "delayed", "leased", "dead"].map(|state| {
            let mut jobs = of_topic(
                self.queue.must("GET", &format!("/records?state={state}&max_records=1000"), &NULL)["records"].take(),
            );
            jobs.sort_by_key(|job| job["id"].to_string());
            jobs
        });
        let records = (0..PARTITIONS).map(|partition| {
            self.must("GET", &format!("topics/{topic}/partitions/{partition}/records?at=earliest"), &NULL)["records"].take()
        });
        let offsets = of_topic(self.must("GET", &format!("groups/g{}/offsets", self.seed), &NULL)["offsets"].take());
        let offsets = offsets.iter().map(|it| json!([it["partition"], it["next_offset"], it["metadata"]]));

        let description = self.must("GET", &format!("topics/{topic}"), &NULL);
        let mut settings = self.queue.must("GET", "", &NULL);
        settings.as_object_mut().unwrap().retain(|name, _| name != "status" && name != "created_at");
        json!({
            "jobs": jobs,
            "records": Vec::from_iter(records),
            "offsets": Vec::from_iter(offsets),
            "topic": [description["topic_id"], description["config"]],
            "settings": settings,
        })
    }

    /// The deliveries of the first topic to a worker that acknowledges all, after one more record with an old key.
    fn drain(&self) -> Value {
        let record = json!({"key": "k0", "value": "new", "timestamp": 1});
        self.must("POST", &format!("topics/{}/records", self.topics[0]), &json!({"records": [record]}));

        let mut all = Vec::new();
        loop {
            let mut jobs = self.queue.ready();
            if jobs.is_empty() {
                break;
            }
            let receipts = Vec::from_iter(jobs.iter_mut().map(|job| job["receipt"].take()));
            self.queue.must("POST", "/settle", &json!({"ack": receipts}));
            all.extend(jobs.into_iter().filter(|job| job["topic"] == self.topics[0]));
        }

        // The sort is stable, so it keeps the order of each key.
        all.sort_by_key(|job| job[if self.order() == "key" { "key" } else { "id" }].to_string());
        all.into()
    }

    #[track_caller]
    fn assert_same(&self, what: &str, actual: &Value, expected: &Value) {
        let field = expected.as_object().and_then(|all| all.keys().find(|name| actual[name] != expected[name]));
        let [actual, expected] = [actual, expected].map(|whole| field.map_or(whole, |name| &whole[name]));
        assert!(actual == expected, "state {}, {what}, {field:?}:\n{actual}\nbut expected\n{expected}", self.seed);
    }
}

fn records(random: &mut Random) -> Value {
    let count = 2 + random.below(4);
    let record = |_| {
        let mut record = json!({"key": format!("k{}", random.below(4)), "value": random.below(9)});
        match random.below(6) {
            0 => record["delay_ms"] = HOUR_MS.into(),
            1 => record["ttl_ms"] = HOUR_MS.into(),
            2 => record["priority"] = random.below(10).into(),
            _ => {}
        }
        record
    };
    (0..count).map(record).collect()
}

fn check(seeds: std::ops::Range<u64>) {
    let [old, new] = [(); 2].map(|()| Guarded::start(&[]).unwrap());
    let states = Vec::from_iter(seeds.map(|seed| State::on(&old, seed)));
    let leased = Vec::from_iter(states.iter().map(State::build));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    backup(&old, &["create", path]);
    backup(&new, &["restore", path]);

    let mut expected = Vec::new();
    for (state, leased) in states.iter().zip(leased) {
        // A restore ends all leases.
        leased.iter().for_each(|job| assert_eq!(state.queue.settle("release", job), "ok"));
        let [first, second] = &state.topics;
        let view = state.view(first);
        let restored = State::on(&new, state.seed);
        state.assert_same("new cluster", &restored.view(first), &view);
        state.assert_same("new cluster, second topic", &restored.view(second), &state.view(second));

        let deliveries = state.drain();
        state.assert_same("new cluster, deliveries", &restored.drain(), &deliveries);

        state.commit(second, &mut Random::new(state.seed));
        state.must("POST", &format!("topics/{second}/records"), &json!({"records": [{"value": 1}]}));
        expected.push((view, state.view(second), deliveries));
        state.must("DELETE", &format!("topics/{first}"), &NULL);
        state.must("DELETE", &format!("topics/{first}.dlq"), &NULL);
    }

    backup(&old, &["restore", path, "a*"]);
    for (state, (restored, untouched, deliveries)) in states.iter().zip(expected) {
        state.assert_same("same cluster", &state.view(&state.topics[0]), &restored);
        state.assert_same("same cluster, other topic", &state.view(&state.topics[1]), &untouched);
        state.assert_same("same cluster, deliveries", &state.drain(), &deliveries);
    }
}

#[test]
fn a_restore_brings_back_any_state() {
    let states = std::env::var("STATES").map_or(STATES_PER_NODE, |text| text.parse().unwrap());
    (0..states.div_ceil(STATES_PER_NODE)).for_each(|node| check(node * STATES_PER_NODE..(node + 1) * STATES_PER_NODE));
}
