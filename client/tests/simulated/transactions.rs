//! Tests what the client sends and reports when the outcome of a transaction request is unknown.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tidegate_client::{Client, NewRecord, Step, TransactionOptions};
use tidegate_types::SideEffects;

use crate::fake::{Fake, Says, problem};

/// Starts a server that gives these responses in turn, and then 503. The receiver gets the bodies of the requests.
async fn server(responses: Vec<Says>) -> (Fake, Receiver<Value>) {
    let responses = Mutex::new(responses.into_iter());
    let (sender, bodies) = channel();
    let script = move |_: &str, body: &[u8]| {
        sender.send(serde_json::from_slice(body).unwrap()).unwrap();
        responses.lock().next().unwrap_or_else(|| problem(503, "overloaded", true, "none"))
    };
    (Fake::start(script).await, bodies)
}

fn step() -> Step {
    Step::new().produce("t", [NewRecord::text("a")])
}

fn committed() -> Says {
    Says::Json(200, json!({"transaction_id": "x", "visible": true, "durability": "fsync", "produced": []}))
}

/// After a lost response, only a permanent conflict proves that nothing was committed. A response without the records'
/// offsets is not an acknowledgement.
#[tokio::test]
async fn errors_cover_all_attempts() {
    let forbidden = || problem(403, "forbidden", false, "none");
    for (responses, code, effects) in [
        (vec![problem(409, "transaction-conflict", true, "none"), forbidden()], "forbidden", SideEffects::None),
        (vec![Says::End, forbidden()], "forbidden", SideEffects::Possible),
        (vec![Says::End, problem(409, "offset-mismatch", false, "none")], "offset-mismatch", SideEffects::None),
        (vec![committed()], "unexpected-response", SideEffects::Possible),
    ] {
        let (fake, _bodies) = server(responses).await;
        let error = fake.client().execute(&step(), &TransactionOptions::default()).await.unwrap_err();
        assert_eq!((error.to_problem().code.as_str(), error.side_effects()), (code, effects));
    }
}

/// A replayed response may lack the offsets, because the server remembers the idempotency key for longer.
#[tokio::test]
async fn a_replay_needs_no_results() {
    let Says::Json(status, answer) = committed() else { unreachable!() };
    let replay = Says::With(("idempotency-replayed", "true".to_owned()), status, answer);
    let (fake, _bodies) = server(vec![Says::End, replay]).await;

    assert!(fake.client().execute(&step(), &TransactionOptions::default()).await.unwrap().produced.is_empty());
}

/// Retries end with the client's timeout.
#[tokio::test]
async fn retries_end() {
    let (fake, _bodies) = server(vec![Says::End]).await;
    let client = Client::builder(&fake.url()).timeout(Duration::from_millis(100)).build().unwrap();

    let error = client.execute(&step(), &TransactionOptions::default()).await.unwrap_err();
    assert_eq!(error.side_effects(), SideEffects::Possible);
}

/// A commit counts a step whose outcome is not known, so the server cannot commit without it.
#[tokio::test]
async fn a_commit_counts_an_unclear_step() {
    let begun = Says::Json(201, json!({"transaction_id": "x"}));
    let (fake, bodies) = server(vec![begun, problem(500, "internal", false, "possible"), committed()]).await;
    let mut transaction = fake.client().begin_transaction(&TransactionOptions::default()).await.unwrap();

    transaction.write(&step()).await.unwrap_err();
    transaction.commit().await.unwrap();
    assert_eq!(bodies.try_iter().last(), Some(json!({"steps": 1})));
}

/// A worker polls from its old cursor after an error, from the group's after `offset-changed`, and from the new one
/// only after a commit.
#[tokio::test]
async fn a_worker_advances_only_by_commits() {
    let polled = |cursor: &str| {
        let records = json!([{"topic": "t", "partition": 0, "offset": 0, "timestamp": 1, "text": "a"}]);
        Says::Json(200, json!({"records": records, "cursor": cursor, "assignment": [], "skipped": []}))
    };
    let unclear = problem(500, "internal", false, "possible");
    let changed = Says::Json(409, json!({"code": "offset-changed", "side_effects": "none", "cursor": "group"}));
    let responses =
        vec![polled("0"), polled("1"), unclear, polled("2"), changed, polled("3"), committed(), polled("4")];
    let (fake, bodies) = server(responses).await;
    let mut worker = fake.client().group_consumer("g").topic("t").build_worker();

    worker.poll(Duration::ZERO).await.unwrap();
    for (from, outcome, next) in [("0", None, "0"), ("0", Some(false), "group"), ("group", Some(true), "3")] {
        assert_eq!(worker.commit(Step::new()).await.ok(), outcome);
        assert_eq!(bodies.try_iter().last().unwrap()["group"]["from_cursor"], from);

        worker.poll(Duration::ZERO).await.unwrap();
        assert_eq!(bodies.try_iter().last().unwrap()["cursor"], next);
    }
}
