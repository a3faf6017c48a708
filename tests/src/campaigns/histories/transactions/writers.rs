//! The workloads. Each function does a little work, and returns `None` if a fault has cut it short.

use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use super::calls::{Open, Sending};
use super::clients::{Client, Reply, Route, request};
use super::history::{Claim, Log, Record, Time, Write, items, number};
use super::readers::{self, Work, copying_group};

/// The clients that write input.
pub(super) const WRITERS: [Work; 8] = [plain, once, with_key, long, on_socket, named, count, count];
pub(super) const WORKERS: [Work; 4] = [|it| copy_as(it, "a"), |it| copy_as(it, "b"), copy_by_offsets, copy_by_offsets];
/// Each of these workloads must commit.
pub(super) const COMMITTING: [&str; 9] =
    ["plain", "once", "with key", "long", "socket", "named", "counter", "member", "offsets"];
/// Each of these workloads must be refused.
pub(super) const REFUSED: [&str; 3] = ["long", "spoiled", "zombie"];
/// The deadline of a transaction whose client is late.
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);
/// The largest number of records that a worker copies in one transaction.
const COPIES_MAX: usize = 90;

/// Records for two to four partitions.
fn some_writes(client: &mut Client) -> Vec<Write> {
    let first = client.random.within(0..Log::INPUTS.len());
    let mut logs = Vec::from_iter(Log::INPUTS.into_iter().cycle().skip(first).take(2));
    logs.extend(client.one_in(2).then_some(Log::TABLE));
    logs.extend(client.one_in(5).then_some(Log::BRIEF));
    logs.extend(client.one_in(3).then_some(logs[0]));
    logs.into_iter().map(Write::to).collect()
}

fn plan_some(client: &mut Client, workload: &'static str) -> usize {
    let writes = some_writes(client);
    client.plan(workload, writes)
}

/// Reads one of the transaction's partitions at once, if its commit was reported as visible.
fn read_commit(client: &mut Client, number: usize) -> Option<()> {
    let writes = client.note(number, |it| it.visible.map(|_| it.writes.clone()))?;
    let write = client.one_of(&writes);
    readers::fetch(client, "own commit", write.log, write.offset?).map(drop)
}

fn plain(client: &mut Client) -> Option<()> {
    let log = client.one_of(&Log::INPUTS);
    client.produce(client.plan("plain", vec![Write::to(log)]));
    Some(())
}

/// In a fifth of the requests, the condition of the last part fails, and the other parts are aborted.
fn once(client: &mut Client) -> Option<()> {
    let mut writes = some_writes(client);
    let is_spoiled = client.is_fifth();
    writes.extend(is_spoiled.then_some(Write { expected_offset: Some(1 << 40), ..Write::to(Log::COUNTER) }));

    let number = client.plan(if is_spoiled { "spoiled" } else { "once" }, writes);
    client.execute(number, Sending::Once, json!({}));
    read_commit(client, number)
}

fn with_key(client: &mut Client) -> Option<()> {
    let number = plan_some(client, "with key");
    client.execute(number, Sending::WithKey, json!({}));
    read_commit(client, number)
}

fn long(client: &mut Client) -> Option<()> {
    if !client.one_in(15) {
        return in_steps(client, "long", json!({}));
    }

    let number = plan_some(client, "late");
    let open = client.prepare(number, json!({"timeout_ms": SHORT_TIMEOUT.as_millis()}), json!({}))?;
    sleep(SHORT_TIMEOUT);
    client.note(number, |it| it.is_refused = true);
    client.commit(&open).then_some(())
}

/// Writes two steps and reads. A fifth is aborted. Some then try the opposite end, which must change nothing.
fn in_steps(client: &mut Client, workload: &'static str, begin: Value) -> Option<()> {
    let number = plan_some(client, workload);
    let mut open = client.begin(number, begin)?;
    client.step(&mut open, 0..1, json!({}));
    client.step(&mut open, 1..client.all_writes(number).end, json!({}));

    let log = client.one_of(&Log::INPUTS);
    let seen = readers::tail(client, log, 3).unwrap_or_default();
    client.note(number, |it| it.has_read.extend(seen.iter().map(|record| record.value)));

    let aborts = client.is_fifth();
    let tries_both = client.one_in(4);
    if aborts {
        client.abort(&open);
    }
    if !aborts || tries_both {
        client.commit(&open);
        read_commit(client, number);
    }
    if !aborts && tries_both {
        client.abort(&open);
    }
    Some(())
}

/// Runs transactions on a socket. Some sockets end with an open transaction.
fn on_socket(client: &mut Client) -> Option<()> {
    client.pause();
    client.socket = Some(client.connect(&[])?);
    let number = plan_some(client, "socket");
    client.execute(number, Sending::Once, json!({}));
    in_steps(client, "socket", json!({}));

    if client.one_in(4) {
        let number = plan_some(client, "abandoned");
        client.prepare(number, json!({}), json!({}));
    }
    client.socket = None;
    Some(())
}

/// Works under a name, and goes on after a successor has taken the name.
fn named(client: &mut Client) -> Option<()> {
    let name = format!("name-{}", client.random.below(6));
    let claim = request("POST", &format!("/v1/transactional-ids/{name}"), &Value::Null);
    let epoch = client.send(Route::Proxied, claim.clone()).done()?["epoch"].take();
    let holder = json!({"transactional_id": name, "epoch": epoch});

    in_steps(client, "named", holder.clone());
    client.pause();
    let number = plan_some(client, "named");
    client.execute(number, Sending::WithKey, holder.clone());
    client.pause();

    let number = plan_some(client, "zombie");
    let open = client.prepare(number, holder.clone(), json!({}))?;
    let fenced = client.send(Route::Proxied, claim).done().map(|_| Time::now());
    client.note(number, |it| it.fenced = fenced);
    if fenced.is_none() {
        client.abort(&open);
        return None;
    }
    client.roam();
    client.commit(&open);

    client.pause();
    let number = plan_some(client, "zombie");
    client.note(number, |it| it.fenced = fenced);
    client.execute(number, Sending::Once, holder).done().map(drop)
}

/// Appends to the counter on the condition that its last record is still the last.
fn count(client: &mut Client) -> Option<()> {
    let last = readers::tail(client, Log::COUNTER, 1)?.pop();
    // The other client gets time to come first.
    client.pause();

    let increment = Write { expected_offset: Some(last.map_or(0, |it| it.offset + 1)), ..Write::to(Log::COUNTER) };
    let second = (!client.one_in(4)).then(|| Write::to(client.one_of(&Log::INPUTS)));
    let number = client.plan("counter", [increment].into_iter().chain(second).collect());
    client.note(number, |it| it.has_read.extend(last.map(|record| record.value)));

    if second.is_none() {
        client.produce(number);
    } else if client.one_in(5) {
        let open = client.prepare(number, json!({}), json!({}))?;
        client.abort(&open);
    } else {
        client.execute(number, Sending::WithKey, json!({}));
    }
    Some(())
}

pub(super) fn plan_copies(client: &Client, workload: &'static str, inputs: &[Record]) -> usize {
    let output = |(index, input): (usize, &Record)| Write {
        copy_of: Some(input.value),
        ..Write::to(Log::COPIES[2 * index / inputs.len()])
    };
    client.plan(workload, inputs.iter().enumerate().map(output).collect())
}

/// Writes a copy of each input, with the group's progress. A fifth is aborted with pending offsets, and returns `None`.
fn copy(client: &mut Client, workload: &'static str, inputs: &[Record], group: &Value) -> Option<Reply> {
    let number = plan_copies(client, workload, inputs);
    let body = json!({"group": group});
    client.note(number, |it| it.trace.push(body.to_string()));

    if client.one_in(5) {
        let open = client.prepare(number, json!({}), body)?;
        client.abort(&open);
        return None;
    }
    Some(client.execute(number, Sending::Repeatedly, body))
}

/// Copies as a member of a group, until it loses its place or decides to leave.
fn copy_as(client: &mut Client, name: &str) -> Option<()> {
    let group = copying_group(Log::MAIN[0]);
    let member = format!("/v1/groups/{group}/members/{name}");
    let mut cursor = readers::join(client, &member)?["cursor"].take();

    while client.is_running() && !client.one_in(50) {
        client.pause();
        let poll = json!({"cursor": cursor, "max_wait_ms": 200, "max_records": COPIES_MAX});
        let mut page = match client.send(Route::Proxied, request("POST", &format!("{member}/poll"), &poll)) {
            reply if reply.is_transient() => continue,
            reply => reply.done()?,
        };
        let inputs = Vec::from_iter(items(&page["records"]).map(Record::of));
        if inputs.is_empty() {
            cursor = page["cursor"].take();
            continue;
        }

        let progress = json!({"id": group, "member_id": name, "from_cursor": cursor, "cursor": page["cursor"]});
        match copy(client, "member", &inputs, &progress) {
            None => {}
            Some(Reply::Done(_)) => cursor = page["cursor"].take(),
            Some(reply) if reply.code() == "offset-changed" => cursor = reply.body()["cursor"].clone(),
            Some(_) => return None,
        }
        let log = client.one_of(&Log::MAIN);
        group_offset(client, log);
    }
    client.send(Route::Direct, request("DELETE", &member, &Value::Null)).done().map(drop)
}

/// Copies without membership. Only `expected_next_offset` keeps the two workers from copying the same input.
fn copy_by_offsets(client: &mut Client) -> Option<()> {
    let from = group_offset(client, Log::SIDE)?;
    let mut inputs = Record::all_in(&readers::fetch(client, "fetch", Log::SIDE, from)?, Log::SIDE);
    inputs.truncate(COPIES_MAX);
    let next = inputs.last()?.offset + 1;
    client.pause();

    let offset = json!({"topic": Log::SIDE.topic, "partition": 0, "next_offset": next, "expected_next_offset": from});
    copy(client, "offsets", &inputs, &json!({"id": copying_group(Log::SIDE), "offsets": [offset]}));
    group_offset(client, Log::SIDE).map(drop)
}

/// The committed offset of the group that copies a partition.
pub(super) fn group_offset(client: &Client, log: Log) -> Option<u64> {
    let question = client.question("group offsets");
    let group = client.get(&format!("/v1/groups/{}/offsets", copying_group(log)))?;
    let entry = items(&group["offsets"]).find(|entry| entry["partition"] == log.partition);
    let offset = entry.map_or(0, |entry| number(&entry["next_offset"]));
    client.shared.saw(question, log, Claim::Copied(offset), Vec::new());
    Some(offset)
}

/// Writes a transaction that stays open while a fault begins. The node `coordinator` coordinates it.
pub(super) fn hold_open(client: &mut Client, coordinator: u8) -> Option<Open> {
    let writes = Log::MAIN.into_iter().chain([Log::TABLE, Log::BRIEF]).map(Write::to).collect();
    client.node = coordinator;
    client.prepare(client.plan("open at a fault", writes), json!({}), json!({}))
}
