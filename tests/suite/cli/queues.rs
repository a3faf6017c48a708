//! Commands for queues.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tidegate_tests::endpoint::Endpoint;
use tidegate_tests::guarded::Caller;
use tidegate_tests::process::binary;
use tidegate_tests::wait::until;

use super::transcript::Scene;
use super::{Person, node};

/// Queues are created, worked, inspected, changed and deleted.
#[test]
fn transcript() {
    let (_data, node) = node();
    let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
    let names = vec![("ENDPOINT", endpoint.url())];
    Scene { person: &Person::new(Some(node.url())), names, measures: false }.check("queues.txt");
}

/// The list continues beyond the 1,000 dead letters of one response, and says where it has stopped.
#[test]
fn dead_letters_are_listed_across_pages() {
    let (_data, node) = node();
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/queues/q", &json!({"topics": ["orders"]})).unwrap();
    caller.must("POST", "/v1/topics/q.dlq/records", &json!({"records": vec![json!({"value": 1}); 1_003]})).unwrap();
    let status = || caller.must("GET", "/v1/queues/q", &Value::Null).unwrap()["status"].take();
    until("the dead letters are counted", || status()["dead"] == 1_003);

    let ran = Person::new(Some(node.url())).run(&["queue", "dead", "q", "--newest", "-n", "1001"]);
    let offsets = ran.stdout.lines().skip(1).map(|row| row.split_whitespace().next().unwrap().parse::<u64>().unwrap());
    assert_eq!(Vec::from_iter(offsets), Vec::from_iter((2..1_003_u64).rev()), "{}", ran.stderr);
    assert!(ran.stderr.trim_end().ends_with("--from 1"), "{}", ran.stderr);
}

/// The first signal lets a command finish. The second one kills it, and its record is not acknowledged.
#[test]
fn a_worker_stops_cleanly() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/queues/q", &json!({"topics": ["orders"]})).unwrap();
    let status = || caller.must("GET", "/v1/queues/q", &Value::Null).unwrap()["status"].take();

    for (is_killed, code) in [(false, 0), (true, 143)] {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name);
        let mut worker = person.command(&binary().unwrap());
        let script = "echo $$ > id; mv id begun; until [ -e go ]; do sleep 0.02; done";
        worker.args(["queue", "work", "q", "--", "sh", "-c", script]).current_dir(folder.path());
        let messages = Stdio::from(std::fs::File::create(file("messages")).unwrap());
        let mut worker = worker.stderr(messages).spawn().unwrap();
        until("the command has begun", || file("begun").exists());

        kill_process(Pid::from_child(&worker), Signal::TERM).unwrap();
        until("the worker waits", || std::fs::read_to_string(file("messages")).unwrap().contains("another signal"));
        if is_killed {
            kill_process(Pid::from_child(&worker), Signal::TERM).unwrap();
        } else {
            std::fs::write(file("go"), "").unwrap();
        }
        assert_eq!(worker.wait().unwrap().code(), Some(code));

        let command = Pid::from_raw(std::fs::read_to_string(file("begun")).unwrap().trim().parse().unwrap()).unwrap();
        assert!(rustix::process::test_kill_process(command).is_err());
        assert_eq!(
            (&status()["totals"]["acknowledged"], &status()["leased"]),
            (&json!(1), &json!(u8::from(is_killed)))
        );
    }
}

/// As after `| head`. The records are not to blame.
#[test]
fn a_worker_stops_without_its_reader() {
    let (_data, node) = node();
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/queues/q", &json!({"topics": ["orders"], "max_deliveries": 1})).unwrap();

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut worker = Person::new(Some(node.url())).command(&binary().unwrap());
    worker.args(["queue", "work", "q", "--until-idle", "5s", "--", "echo"]).stdout(writer).status().unwrap();

    let status = caller.must("GET", "/v1/queues/q", &Value::Null).unwrap()["status"].take();
    assert_eq!([&status["dead"], &status["dead_lettering"], &status["leased"]], [0, 0, 0], "{status}");
}

/// Failed jobs are dropped only with `--yes`. Moving them to a dead-letter topic needs no confirmation.
#[test]
fn dropping_failed_jobs_needs_confirmation() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/queues/q", &json!({"topics": ["orders"]})).unwrap();
    assert_eq!(person.run(&["queue", "dead-letter", "q", "--failed"]).code, Some(0));

    caller.must("PATCH", "/v1/queues/q", &json!({"dead_letter_topic": ""})).unwrap();
    let ran = person.run(&["queue", "dead-letter", "q", "--failed"]);
    assert!(ran.code == Some(1) && ran.stderr.contains("confirm with --yes"), "{}", ran.stderr);
    assert_eq!(person.run(&["queue", "dead-letter", "q", "--failed", "--yes"]).code, Some(0));
}

/// A rejected change keeps the endpoint. An accepted one removes it, and leaves the queue paused or running as it was.
#[test]
fn a_rejected_change_keeps_the_push_endpoint() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    let caller = Caller::anonymous(node.address());
    let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
    for (name, paused) in [("running", false), ("paused", true)] {
        let path = format!("/v1/queues/{name}");
        let push = json!({"url": endpoint.url()});
        let settings = json!({"topics": ["orders"], "filter": "1 == 2", "paused": paused, "push": push});
        caller.must("PUT", &path, &settings).unwrap();
        let state = || {
            let queue = caller.must("GET", &path, &Value::Null).unwrap();
            json!([queue["push"]["url"], queue["filter"], queue["paused"]])
        };

        assert_ne!(person.run(&["queue", "alter", name, "--no-push", "--filter", "bad("]).code, Some(0));
        assert_eq!(state(), json!([endpoint.url(), "1 == 2", paused]));
        assert_eq!(person.run(&["queue", "alter", name, "--no-push", "--filter", "1 == 1"]).code, Some(0));
        assert_eq!(state(), json!([null, "1 == 1", paused]));
    }
    assert_eq!(endpoint.requests().len(), 0);
}

/// A secret that is mistaken for a file name does not appear in the error.
#[test]
fn an_unreadable_secret_file_is_not_named() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    for (flag, value) in [("--signing-secret-file", "whsec_bc123"), ("--push-header", "X-Key:@bc123")] {
        let ran = person.run(&["queue", "alter", "q", "--push", "https://example.com/", flag, value]);
        assert!(ran.stderr.contains(&format!("{flag}: cannot read")), "{}", ran.stderr);
        assert!(!ran.stderr.contains("bc123"), "{}", ran.stderr);
    }
}
