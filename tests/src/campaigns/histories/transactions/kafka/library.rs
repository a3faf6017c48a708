//! The workloads of one of Kafka's client libraries. Each returns `None` if it needs a new producer or consumer.

use std::ops::Range;

use serde_json::{Value, json};

use super::super::clients::{Client, TIMEOUT};
use super::super::history::{Claim, Log, Question, Record, Time, Write, items, key_of, number, value_of};
use super::super::readers::{copying_group, note_next};
use super::super::writers::{group_offset, plan_copies};
use super::driver::{Driver, Session};

/// The longest time between two heartbeats of a member.
pub(super) const HEARTBEAT_MS: u32 = 500;

/// A library with the names of its workloads and its reader.
#[derive(Debug)]
pub(in super::super) struct Library {
    driver: Driver,
    pub(super) idempotent: &'static str,
    pub(super) transactional: &'static str,
    zombie: &'static str,
    pub(super) member: &'static str,
    pub(in super::super) reader: &'static str,
}

impl Library {
    pub(super) fn new(library: &str, driver: Driver) -> Self {
        let name = |role: &str| &*format!("{library} {role}").leak();
        Self {
            driver,
            idempotent: name("idempotent"),
            transactional: name("transactional"),
            zombie: name("zombie"),
            member: name("member"),
            reader: name("reader"),
        }
    }

    /// Sends several batches at once to a partition. They must keep their order.
    pub(super) fn write_plainly(&self, client: &mut Client) -> Option<()> {
        let mut session = self.driver.session(self.idempotent)?;
        // A producer that gives up on a batch takes a new epoch, and may then write the others twice.
        let config = json!({"enable.idempotence": true, "batch.size": 1, "delivery.timeout.ms": 600_000});
        session.create(client, "producer", config)?;

        while client.writes_input() && !client.one_in(200) {
            let log = client.one_of(&[&Log::INPUTS[..], &Log::RELAY].concat());
            let count = client.random.within(1..4);
            let numbers = Vec::from_iter((0..count).map(|_| client.plan(self.idempotent, vec![Write::to(log)])));
            numbers.iter().for_each(|number| client.note_sending(*number));

            let records = numbers.iter().map(|number| record(client, *number, 0)).collect();
            let offsets = session.traced(client, numbers[0], "send", &records)?;
            if !items(&offsets).filter_map(Value::as_u64).is_sorted() {
                client.shared.wrong_answer(&format!("the order of the transactions {numbers:?}"), &offsets);
            }
            for (number, offset) in numbers.iter().zip(items(&offsets)) {
                client.note(*number, |it| {
                    it.is_acknowledged = true;
                    it.writes[0].offset = offset.as_u64();
                });
            }
            numbers.iter().for_each(|_| client.pause());
        }
        Some(())
    }

    /// A producer that has fenced the earlier holders of the id.
    fn holder(&self, client: &Client, workload: &'static str, id: &str) -> Option<Session> {
        let timeout = TIMEOUT.as_millis();
        let config = json!({"transactional.id": id, "transaction.timeout.ms": timeout, "delivery.timeout.ms": timeout});
        let mut session = self.driver.session(workload)?;
        session.create(client, "producer", config)?;
        session.call(client, "init", &Value::Null).map(|_| session)
    }

    /// Writes transactions in two steps. The last one goes on after a successor has taken the id.
    pub(super) fn write_transactions(&self, client: &mut Client) -> Option<()> {
        let id = some_id(client, self.transactional);
        let mut session = self.holder(client, self.transactional, &id)?;

        while client.writes_input() && !client.one_in(25) {
            let number = plan_some(client, self.transactional);
            session.traced(client, number, "begin", &Value::Null)?;
            let written = send(client, &mut session, number, 0..1).and_then(|()| {
                // A late end of the transaction before would tear this one now.
                if client.one_in(3) {
                    client.pause();
                }
                send(client, &mut session, number, 1..client.all_writes(number).end)
            });
            end(client, &mut session, number, written.is_some())?;
            client.pause();
        }

        let number = plan_some(client, self.zombie);
        session.traced(client, number, "begin", &Value::Null)?;
        send(client, &mut session, number, client.all_writes(number))?;
        self.holder(client, self.transactional, &id)?;
        client.note(number, |it| it.fenced = Some(Time::now()));
        let has_committed = commit(client, &mut session, number);
        client.note(number, |it| it.is_refused = !has_committed);
        Some(())
    }

    /// Copies as a member with either protocol of groups. Its id changes, so only the group fences its predecessor.
    pub(super) fn copy(&self, client: &mut Client) -> Option<()> {
        let mut config = consumer_config();
        config["group.id"] = copying_group(Log::RELAY[0]).into();
        config["max.poll.interval.ms"] = json!(2 * TIMEOUT.as_millis());
        if client.one_in(2) {
            config["group.protocol"] = "consumer".into();
        } else {
            config["session.timeout.ms"] = json!(TIMEOUT.as_millis());
            config["heartbeat.interval.ms"] = HEARTBEAT_MS.into();
        }

        let id = some_id(client, self.member);
        let mut session = self.holder(client, self.member, &id)?;
        session.create(client, "consumer", config.clone())?;
        session.call(client, "subscribe", &Log::RELAY[0].topic.into())?;

        while client.is_running() && !client.one_in(100) {
            client.pause();
            let page = session.call(client, "poll", &Value::Null)?;
            let inputs = Vec::from_iter(items(&page["records"]).map(Record::of));
            if !inputs.is_empty() {
                let number = plan_copies(client, self.member, &inputs);
                client.note(number, |it| it.trace.push(format!("{id} {} {page}", config["group.protocol"])));
                copy_page(client, &mut session, number, &page)?;
                let log = client.one_of(&Log::RELAY);
                group_offset(client, log);
            }
        }
        Some(())
    }

    /// Follows the main topic, and sometimes asks for an end offset. The library chooses the nodes.
    pub(super) fn read(&self, client: &mut Client) -> Option<()> {
        let mut session = self.driver.session(self.reader)?;
        let positions = Log::MAIN.map(|log| place(log, client.shared.position(self.reader, log)));
        session.create(client, "consumer", consumer_config())?;
        session.call(client, "assign", &Value::from_iter(positions))?;

        while client.is_running() && !client.one_in(300) {
            let question = Question { node: 0, ..client.question(self.reader) };
            note_next(client, question, &session.call(client, "poll", &Value::Null)?);

            let log = client.one_of(&Log::MAIN);
            if client.is_fifth()
                && let Some(end) = session.call(client, "end", &place(log, 0))
            {
                client.shared.saw(question, log, Claim::Stable(number(&end)), Vec::new());
            }
            client.pause();
        }
        Some(())
    }
}

fn consumer_config() -> Value {
    json!({"isolation.level": "read_committed", "enable.auto.commit": false, "check.crcs": true})
}

/// One of several transactional ids, which have different coordinators.
fn some_id(client: &mut Client, workload: &str) -> String {
    format!("{}-{}", workload.replace(' ', "-"), client.random.below(6))
}

pub(super) fn plan_some(client: &mut Client, workload: &'static str) -> usize {
    let mut logs = vec![client.one_of(&Log::RELAY), client.one_of(&Log::INPUTS)];
    logs.extend(client.one_in(2).then_some(Log::TABLE));
    logs.extend(client.one_in(3).then_some(logs[0]));
    client.plan(workload, logs.into_iter().map(Write::to).collect())
}

fn place(log: Log, offset: u64) -> Value {
    json!({"topic": log.topic, "partition": log.partition, "offset": offset})
}

fn record(client: &Client, number: usize, index: usize) -> Value {
    let Log { topic, partition } = client.note(number, |it| it.writes[index].log);
    let value = value_of(number, index);
    json!({"topic": topic, "partition": partition, "key": key_of(value).to_string(), "value": value.to_string()})
}

fn send(client: &Client, session: &mut Session, number: usize, indexes: Range<usize>) -> Option<()> {
    let records = indexes.clone().map(|index| record(client, number, index)).collect();
    let offsets = session.traced(client, number, "send", &records)?;
    for (index, offset) in indexes.zip(items(&offsets)) {
        client.note(number, |it| it.writes[index].offset = offset.as_u64());
    }
    Some(())
}

/// Returns whether the commit is acknowledged. That promises no visibility, and an error leaves the outcome open.
fn commit(client: &Client, session: &mut Session, number: usize) -> bool {
    client.note_sending(number);
    let is_acknowledged = session.traced(client, number, "commit", &Value::Null).is_some();
    client.note(number, |it| it.is_acknowledged = is_acknowledged);
    is_acknowledged
}

/// Aborts after an error, and a fifth of the other transactions. Returns whether it has committed.
fn end(client: &mut Client, session: &mut Session, number: usize, is_written: bool) -> Option<bool> {
    if is_written && !client.is_fifth() && commit(client, session, number) {
        return Some(true);
    }
    session.traced(client, number, "abort", &Value::Null)?;
    client.note(number, |it| it.is_refused = true);
    Some(false)
}

/// Commits the copies with the offsets after the page, or goes back to its start.
fn copy_page(client: &mut Client, session: &mut Session, number: usize, page: &Value) -> Option<()> {
    let places = |offset: fn(&[Record]) -> Option<u64>| {
        Value::from_iter(Log::RELAY.into_iter().filter_map(|log| Some(place(log, offset(&Record::all_in(page, log))?))))
    };
    let starts = places(|records| Some(records.first()?.offset));
    let ends = places(|records| Some(records.last()?.offset + 1));

    session.traced(client, number, "begin", &Value::Null)?;
    let is_written = send(client, session, number, client.all_writes(number)).is_some()
        && session.traced(client, number, "send_offsets", &ends).is_some();
    if !end(client, session, number, is_written)? {
        session.traced(client, number, "seek", &starts)?;
    }
    Some(())
}
