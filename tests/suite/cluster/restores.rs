//! Disaster recovery: a cluster with accounts is backed up under load, destroyed, and restored into a new cluster.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::proxy::{Faults, Proxy};
use tidegate_tests::reading::events;

use super::must;
use crate::backup::accounts::Vault;

const PARTITIONS: u32 = 4;

/// A member of a group with its own key. It reads so many records in a poll, so the groups are at different offsets.
struct Member {
    group: String,
    caller: Caller,
    pace: usize,
    cursor: Value,
    seen: BTreeSet<String>,
}

impl Member {
    /// Polls once, or joins if the group does not know the member. A group without offsets would begin at the end.
    fn step(&mut self) {
        let path = format!("/v1/groups/{}/members/m", self.group);
        let response = match &self.cursor {
            Value::Null => self.caller.call("PUT", &path, &json!({"topics": ["t"]})),
            cursor => self.caller.call(
                "POST",
                &format!("{path}/poll"),
                &json!({"cursor": cursor, "max_records": self.pace, "max_wait_ms": 0}),
            ),
        };
        let response = response.unwrap();
        if response.status < 500 {
            self.seen.extend(events(&response.json()));
            self.cursor = response.json()["cursor"].take();
        }
    }
}

struct Readers {
    members: Vec<Member>,
    page: Caller,
    query: String,
    streamed: Vec<String>,
}

impl Readers {
    fn new(admin: &Caller) -> Self {
        let members = [1, 3, 500].map(|pace| {
            let group = format!("g{pace}");
            let caller = admin.user(&group, &["allow read topic t", &format!("allow read group {group}")]).unwrap();
            Member { group, caller, pace, cursor: Value::Null, seen: BTreeSet::new() }
        });
        let page = admin.mint(&json!({"scope": {"actions": ["read"], "topics": [{"name": "t"}]}})).unwrap();
        Self { members: members.into(), page, query: "at=earliest".to_owned(), streamed: Vec::new() }
    }

    fn step(&mut self) {
        self.members.iter_mut().for_each(Member::step);
        if let Ok(streamed) = self.page.stream(&self.query) {
            self.query = streamed.end();
            self.streamed.extend(streamed.events);
        }
    }
}

fn start() -> (Nodes, Caller) {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.start_with_accounts().unwrap();
    let admin =
        Caller::anonymous(nodes.at.client(1)).with(nodes.at.authorization.unwrap().trim_start_matches("Bearer "));
    (nodes, admin)
}

/// Makes the backup while records are written and read. The stream then reads beyond the backup in each partition.
fn back_up_under_load(nodes: &Nodes, admin: &Caller, writer: &Caller, readers: &mut Readers, vault: &Vault) {
    let is_over = AtomicBool::new(false);
    let written = AtomicU32::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Acquire) {
                let number = written.fetch_add(1, Ordering::AcqRel);
                drop(writer.write(number % PARTITIONS, &format!("old-{number}")));
            }
        });
        let backup = scope.spawn(|| {
            nodes.until("records are written", || (written.load(Ordering::Acquire) > 60).then_some(())).unwrap();
            vault.expect(admin, "create --key-file right", 0, "");
        });
        let read = nodes.until("the backup has ended", || {
            readers.step();
            backup.is_finished().then_some(())
        });
        is_over.store(true, Ordering::Release);
        read.unwrap();
    });

    for partition in 0..PARTITIONS {
        nodes.until("a record is written", || writer.write(partition, &format!("lost-{partition}")).ok()).unwrap();
    }
    let has_lost =
        |readers: &Readers| (0..PARTITIONS).all(|partition| readers.streamed.contains(&format!("lost-{partition}")));
    step_until(nodes, readers, has_lost);
}

fn step_until(nodes: &Nodes, readers: &mut Readers, is_done: impl Fn(&Readers) -> bool) {
    let step = || {
        readers.step();
        is_done(readers).then_some(())
    };
    nodes.until("the readers have all that they need", step).unwrap();
}

/// Kills a restore when it has written to its first partition. A proxy holds each request back, so it is far from its
/// end.
fn kill_a_restore(nodes: &Nodes, admin: &Caller, vault: &Vault) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let proxy = runtime.block_on(Proxy::start(admin.address, 1)).unwrap();
    proxy.set_faults(Faults { delayed: 1_000, delay: Duration::from_millis(300), ..Faults::default() });
    let slow = Caller { address: proxy.address(), ..admin.clone() };

    let mut restore =
        vault.command(&slow, "restore --key-file right").stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let begun = nodes.shows(1, "/v1/topics/t", |topic| topic["partitions"][0]["latest_offset"].as_u64() > Some(0));
    restore.kill().unwrap();
    restore.wait().unwrap();
    begun.unwrap();
}

/// Three groups and a stream get each record of the new cluster. The stream gets none twice, and is told of those that
/// are lost.
#[test]
fn all_readers_go_on_in_a_new_cluster() {
    let vault = Vault::new();
    let (old, admin) = start();
    must(&old, 1, "PUT", "/v1/topics/t", &json!({"partitions": PARTITIONS}));
    let mut writer = admin.user("writer", &["allow write topic t"]).unwrap();
    let mut readers = Readers::new(&admin);
    let have_joined = |readers: &Readers| readers.members.iter().all(|member| !member.cursor.is_null());
    step_until(&old, &mut readers, have_joined);
    back_up_under_load(&old, &admin, &writer, &mut readers, &vault);
    drop(old);

    let (new, admin) = start();
    writer.address = new.at.client(2);
    readers.page.address = new.at.client(3);
    for (node, member) in (1..).zip(&mut readers.members) {
        member.caller.address = new.at.client(node);
        member.pace = 500;
    }
    kill_a_restore(&new, &admin, &vault);
    new.until("a write is refused", || {
        writer.write(0, "early").unwrap_err().to_string().contains("topic-restoring").then_some(())
    })
    .unwrap();
    step_until(&new, &mut readers, have_joined);
    vault.expect(&admin, "restore --key-file right", 0, "");

    // New records take the offsets of all lost ones.
    let records = (0..readers.streamed.len() + 40)
        .map(|n| json!({"partition": n % PARTITIONS as usize, "value": format!("new-{n}")}));
    writer.must("POST", "/v1/topics/t/records", &json!({"records": Vec::from_iter(records)})).unwrap();
    let all = BTreeSet::from_iter(new.until("the topic is read", || admin.stream("at=earliest").ok()).unwrap().events);
    let has_streamed = |readers: &Readers| BTreeSet::from_iter(readers.streamed.clone()).is_superset(&all);
    step_until(&new, &mut readers, |readers| {
        has_streamed(readers) && readers.members.iter().all(|member| member.seen.is_superset(&all))
    });

    let gaps: Vec<_> = readers.streamed.iter().filter(|event| event.starts_with("truncation")).collect();
    println!("each reader has all {} records; the stream was told of {gaps:?}", all.len());
    assert_eq!(gaps.len(), PARTITIONS as usize);
    assert_eq!(readers.streamed.iter().filter(|event| all.contains(*event)).count(), all.len());
    let refusals =
        [writer.stream("").map(drop), readers.page.write(0, "no"), readers.members[0].caller.consume("g3").map(drop)];
    assert!(
        refusals.iter().all(|it| it.as_ref().is_err_and(|error| error.to_string().contains("forbidden"))),
        "{refusals:?}"
    );
    new.same_metadata().unwrap();
}
