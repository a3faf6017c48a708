//! Tests of members of consumer groups: what they send after errors, and when they leave.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tidegate_client::{Error, GroupConsumer, GroupOffset, NewRecord};
use tidegate_types::Codec;

use crate::fake::{Fake, Says, problem};

/// A server with a group, whose member has partition 0 of `t`.
struct Group {
    fake: Fake,
    /// The request lines and bodies received since the last check.
    requests: Arc<Mutex<Vec<(String, Value)>>>,
    /// The response to the next poll, if it is an error.
    error: Arc<Mutex<Option<Says>>>,
}

impl Group {
    async fn start() -> Self {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let error = Arc::new(Mutex::new(None));
        let seen = Arc::clone(&requests);
        let next = Arc::clone(&error);
        let script = move |line: &str, body: &[u8]| {
            seen.lock().push((line.to_owned(), serde_json::from_slice(body).unwrap_or_default()));
            let error = if line.contains("/poll ") { next.lock().take() } else { None };
            let assignment = json!([{"topic": "t", "partition": 0, "next_offset": 7}]);
            error.unwrap_or_else(|| {
                Says::Json(
                    200,
                    json!({
                        "records": [], "cursor": "c", "assignment": assignment, "skipped": [],
                        "session_timeout_ms": 45_000, "max_poll_interval_ms": 300_000,
                    }),
                )
            })
        };
        Self { fake: Fake::start(script).await, requests, error }
    }

    /// A member that has joined.
    async fn member(&self) -> GroupConsumer {
        let mut member = self.fake.client().group_consumer("g").topic("t").instance_id("i", true).build();
        member.poll(Duration::ZERO).await.unwrap();
        member
    }

    /// Polls once with this error as the first response. Returns all requests.
    async fn poll(&self, member: &mut GroupConsumer, error: Says) -> Vec<(String, Value)> {
        self.requests.lock().clear();
        *self.error.lock() = Some(error);
        member.poll(Duration::ZERO).await.unwrap();
        std::mem::take(&mut self.requests.lock())
    }

    fn last_line(&self) -> String {
        self.requests.lock().last().unwrap().0.clone()
    }
}

/// A removed member joins again without its seeks and pauses. Only its first join replaces another client with its
/// instance id.
#[tokio::test]
async fn removed_members_start_over() {
    let group = Group::start().await;
    let mut member = group.member().await;
    assert_eq!(group.requests.lock()[0].1["takeover"], true);
    member.seek("t", 0, 3).unwrap();
    member.pause("t", 0).unwrap();
    let requests = group.poll(&mut member, problem(404, "unknown-member", false, "none")).await;
    let [(_, before), (_, join), (_, after)] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!((before["seek"].as_array().unwrap().len(), before["paused"].as_array().unwrap().len()), (1, 1));
    assert_eq!((&join["takeover"], &after["seek"], &after["paused"]), (&json!(false), &json!([]), &json!([])));
}

/// A seek in a deleted topic does not stop the member.
#[tokio::test]
async fn seeks_in_deleted_topics() {
    let group = Group::start().await;
    let mut member = group.member().await;
    member.seek("t", 0, 3).unwrap();
    let deleted = json!({"code": "topic-not-found", "status": 404, "topic": "t"});
    let requests = group.poll(&mut member, Says::Json(404, deleted.clone())).await;
    assert_eq!(requests.last().unwrap().1["seek"], json!([]));
    *group.error.lock() = Some(Says::Json(404, deleted));
    assert!(matches!(member.poll(Duration::ZERO).await, Err(Error::Problem(_))), "without a seek it is an error");
}

/// A poll asks for as many records as the server allows.
#[tokio::test]
async fn polls_ask_for_many_records() {
    let group = Group::start().await;
    let mut member = group.member().await;
    let requests = group.poll(&mut member, problem(422, "validation-failed", false, "none")).await;
    assert_eq!(
        requests.iter().map(|(_, body)| body["max_records"].as_u64().unwrap()).collect::<Vec<_>>(),
        [10_000, 500]
    );
}

/// A member that sends heartbeats says so in its polls.
#[tokio::test]
async fn polls_announce_heartbeats() {
    let group = Group::start().await;
    let mut member = group.member().await;
    let requests = group.poll(&mut member, problem(422, "validation-failed", false, "none")).await;
    assert_eq!(requests[0].1["sends_heartbeats"], true);
}

/// Without a membership nothing can be committed, which is an error.
#[tokio::test]
async fn commits_need_a_membership() {
    let group = Group::start().await;
    let member = group.fake.client().group_consumer("g").topic("t").build();
    let offset = GroupOffset { topic: "t".to_owned(), partition: 0, next_offset: 1, expected_next_offset: None };
    assert!(matches!(member.commit_offsets(&[offset]).await, Err(Error::Input(_))));
    member.commit_offsets(&[]).await.unwrap();
    member.leave().await.unwrap();
    assert!(group.requests.lock().is_empty());
}

/// A member leaves either with its cursor, which commits the last records, or without committing.
#[tokio::test]
async fn members_leave() {
    let group = Group::start().await;
    group.member().await.leave().await.unwrap();
    assert!(
        group.last_line().starts_with("delete ") && group.last_line().contains("cursor=c"),
        "{}",
        group.last_line()
    );
    group.member().await.leave_without_commit().await.unwrap();
    assert!(group.last_line().starts_with("delete ") && !group.last_line().contains("cursor"), "{}", group.last_line());
}

/// A poll response with `batches` for partition 0 of `t`, and the position `next_offset`.
fn polled_batches(batches: &[u8], stated_bytes: usize, next_offset: u64) -> Says {
    let entry =
        json!({"topic": "t", "partition": 0, "from_offset": 0, "bytes": stated_bytes, "value_encoding": "unknown"});
    let assignment = json!([{"topic": "t", "partition": 0, "next_offset": next_offset}]);
    let object = json!({"batches": [entry], "cursor": "later", "assignment": assignment, "skipped": []}).to_string();
    let length = u32::try_from(object.len()).unwrap().to_be_bytes();
    Says::Typed("application/vnd.tidegate.polled-batches", [&length, object.as_bytes(), batches].concat())
}

/// Batches that are damaged, truncated, past the reported position or too large to decompress do not advance the
/// position. The member polls again.
#[tokio::test]
async fn unusable_batches_are_polled_again() {
    let encode = |record: NewRecord, codec| tidegate_client::batch::encode(&[record.timestamp(1)], codec).unwrap();
    let sound = encode(NewRecord::text("v"), Codec::None);
    let mut damaged = sound.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let compressed = encode(NewRecord::bytes(vec![0; 1_000_000]), Codec::Zstd);
    let large = (0..9_u64).flat_map(|offset| [&offset.to_be_bytes(), &compressed[8..]].concat()).collect::<Vec<_>>();

    let bytes = sound.len();
    for (answer, polls) in [
        (polled_batches(&sound, bytes, 1), 1),
        (polled_batches(&large[..compressed.len() * 8], compressed.len() * 8, 8), 1),
        (polled_batches(&damaged, bytes, 1), 2),
        (polled_batches(&sound[..bytes - 1], bytes - 1, 1), 2),
        (polled_batches(&sound, bytes + 1, 1), 2),
        (polled_batches(&sound, 0, 1), 2),
        (polled_batches(&sound, bytes, 0), 2),
        (polled_batches(&large, large.len(), 9), 2),
    ] {
        let group = Group::start().await;
        let mut member = group.member().await;
        let requests = group.poll(&mut member, answer).await;
        let cursors = requests.iter().filter(|(line, _)| line.contains("/poll ")).map(|(_, body)| &body["cursor"]);
        assert_eq!(Vec::from_iter(cursors), vec!["c"; polls]);
    }
}

/// After falling back to JSON, a member eventually requests binary batches again.
#[tokio::test]
async fn batches_get_another_chance() {
    let sound = tidegate_client::batch::encode(&[NewRecord::text("v").timestamp(1)], Codec::None).unwrap();
    let group = Group::start().await;
    let mut member = group.member().await;
    group.poll(&mut member, polled_batches(&sound, 0, 1)).await;
    for _ in 0..100 {
        member.poll(Duration::ZERO).await.unwrap();
    }

    group.poll(&mut member, polled_batches(&sound, sound.len(), 1)).await;
    assert_eq!(member.positions()[0].next_offset, 1);
}
