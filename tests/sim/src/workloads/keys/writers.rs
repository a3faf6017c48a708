//! Writers that race on a few keys, with and without conditions and transactions.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tidegate_cluster::{
    Error, Gateway, KeyError, Produce, ProduceOptions, ProduceResponse, RequestIdentity, TransactionError,
    TransactionOptions,
};
use tidegate_types::{Key, Offset};
use tokio::time::sleep;
use tracing::debug;

use super::ledger::{Entry, KeyEnd, Ledger};
use super::readers::{HOT_KEYS, indexed_topic, key};
use crate::client::{Failure, new_record, request, retry};
use crate::faults::FaultKind;
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

pub struct Writers<'l> {
    pub ledger: &'l Ledger,
    pub partitions: u32,
    pub is_indexed: Cell<bool>,
}

/// One record of a request. All records of a request belong to one partition.
#[derive(Debug, Clone)]
pub struct Write {
    key: Key,
    value: Option<Bytes>,
    expected: Option<Offset>,
}

impl Write {
    pub fn plain(key: Key) -> Self {
        Self { key, value: Some(Bytes::from(random::number(..).to_string())), expected: None }
    }
}

/// Most keys fall out of use, so that they expire, and so that a deleted key that returns is not overwritten.
fn draw_key() -> Key {
    key(if one_in(2) { random::number(..HOT_KEYS) } else { HOT_KEYS + os::now().as_secs() / 2 + random::number(..4) })
}

impl Writers<'_> {
    pub async fn run(&self) {
        let pause_max_ms = pick(&[300, 1_500]);
        while world().finishing.run_until_cancelled(sleep(random::millis(..pause_max_ms))).await.is_some() {
            let key = draw_key();
            if one_in(5) {
                self.transact(self.draw(&key)).await;
            } else {
                // Requests that arrive together become one write of the leader.
                join_all((0..pick(&[1, 1, 3])).map(|_| self.write(self.draw(&key)))).await;
            }
        }
    }

    fn draw(&self, first: &Key) -> Vec<Write> {
        let others = (0..pick(&[0, 0, 3])).map(|_| draw_key());
        let others = others.filter(|key| key.partition(self.partitions) == first.partition(self.partitions));
        let is_conditional = self.is_indexed.get() && !one_in(4);
        let mut writes = Vec::from_iter([first.clone()].into_iter().chain(others).map(Write::plain));
        for write in &mut writes {
            write.expected = Offset::new(self.ledger.of(&write.key).heard_end).filter(|_| is_conditional);
        }

        // A stray attempt can be recognised only by its values.
        if writes.iter().all(|write| write.expected != Some(Offset::ZERO)) {
            writes.iter_mut().filter(|_| one_in(5)).for_each(|write| write.value = None);
        }
        writes
    }

    /// Repeats a request until its outcome is known.
    pub async fn write(&self, writes: Vec<Write>) {
        let topic = self.ledger.topic;
        let sent_at = os::now();
        let identity = RequestIdentity::Key(random::number(..).to_string());
        let needs_index = self.is_indexed.get() && (writes[0].expected.is_some() || writes[0].value.is_none());
        let mut may_have_effect = false;
        loop {
            let send = |gateway| append(gateway, topic, identity.clone(), writes.clone(), needs_index);
            match request("key append", send).await {
                Ok(response) => return self.note_committed(&writes, self.note_accepted(&writes, &response), sent_at),
                Err(Failure::Error(Error::Key(KeyError::Changed { index, expected, key_end }))) => {
                    self.note_rejected(&writes[index as usize], expected, key_end);
                    for write in writes.iter().filter(|_| may_have_effect && expected == Offset::ZERO) {
                        self.ledger.of(&write.key).has_stray_attempt = true;
                    }
                    return;
                }
                Err(failure) => {
                    assert!(failure.is_transient(), "{topic}: {writes:?} failed with {failure}");
                    may_have_effect |= failure.may_have_effect();
                }
            }
        }
    }

    /// Keeps a transaction open for a while, and then commits, aborts or abandons it.
    async fn transact(&self, writes: Vec<Write>) {
        let topic = self.ledger.topic;
        let Err(failure) = self.try_transact(&writes).await else { return };
        match failure {
            Failure::Error(Error::Key(KeyError::Changed { index, expected, key_end })) => {
                self.note_rejected(&writes[index as usize], expected, key_end);
            }
            Failure::Error(Error::Transaction(TransactionError::Aborted(_))) => {}
            Failure::Error(Error::Transaction(TransactionError::NotFound))
                if world().plan.has(FaultKind::ClockJump) =>
            {
                writes.iter().for_each(|write| self.ledger.of(&write.key).has_unknown_outcome = true);
            }
            failure => panic!("{topic}: a transaction with {writes:?} failed with {failure}"),
        }
    }

    async fn try_transact(&self, writes: &[Write]) -> Result<(), Failure> {
        let topic = self.ledger.topic;
        let sent_at = os::now();
        let begin = |gateway: &'static Gateway| {
            let options = TransactionOptions { timeout: Some(Duration::from_millis(pick(&[500, 3_000]))), name: None };
            async move { Ok(gateway.begin_transaction(options).await?) }
        };
        let id = retry("begin", begin).await?.id;

        let send = |gateway: &'static Gateway| {
            let writes = writes.to_vec();
            async move {
                let mut step = gateway.transaction_step()?;
                step.add_part(build(gateway, topic, ProduceOptions::default(), &writes)?)?;
                Ok(gateway.write_step(id, 0, step).await?)
            }
        };
        let first = self.note_accepted(writes, &retry("key step", send).await?[0]);
        sleep(random::millis(..pick(&[1, 100, 1_000]))).await;

        if one_in(2) {
            retry("commit", |gateway| async move { Ok(gateway.commit_transaction(id, 1).await?) }).await?;
            self.note_committed(writes, first, sent_at);
        } else if !one_in(10) {
            let _ = request("abort", |gateway| async move { Ok(gateway.abort_transaction(id).await?) }).await;
        }
        Ok(())
    }

    /// Returns the offset of the first record.
    fn note_accepted(&self, writes: &[Write], response: &ProduceResponse) -> u64 {
        let below = response.partitions[0].receipt.as_ref().expect("the write has offsets").base_offset.get();
        debug!("{}: {writes:?} is written at offset {below}", self.ledger.topic);
        for write in writes {
            let condition = write.expected.map(|expected| (os::now(), KeyEnd { below, key_end: expected.get() }));
            self.ledger.of(&write.key).conditions.extend(condition);
        }
        below
    }

    fn note_committed(&self, writes: &[Write], first: u64, sent_at: Duration) {
        let topic = self.ledger.topic;
        debug!("{topic}: the write at offset {first} is committed");
        for (offset, Write { key, value, .. }) in (first..).zip(writes) {
            let mut history = self.ledger.of(key);
            let replaced = history.entries.insert(offset, Entry { value: value.clone(), during: sent_at..os::now() });
            assert!(replaced.is_none(), "{topic}: two records of {key:?} got offset {offset}");
            history.heard_end = if value.is_some() { offset + 1 } else { 0 };
        }
    }

    fn note_rejected(&self, write: &Write, expected: Offset, key_end: Offset) {
        let topic = self.ledger.topic;
        debug!("{topic}: {write:?} is rejected, because the key ends at {key_end}");
        assert!(write.expected == Some(expected) && key_end != expected, "{topic}: {write:?} is wrongly rejected");
        let mut history = self.ledger.of(&write.key);
        history.changes.push((os::now(), expected.get(), key_end.get()));
        history.heard_end = key_end.get();
    }
}

fn build<'g>(
    gateway: &'g Gateway,
    topic: &str,
    options: ProduceOptions,
    writes: &[Write],
) -> Result<Produce<'g>, Failure> {
    let topic = if writes[0].expected.is_some() { indexed_topic(gateway, topic)? } else { gateway.topic(topic)? };
    let mut produce = gateway.produce(&topic, options)?;
    for Write { key, value, expected } in writes {
        if let Some(expected) = expected {
            produce.expect_key_end(Some(key.as_bytes()), *expected)?;
        }
        produce.push(&new_record(Some(key.as_bytes()), value.as_deref()))?;
    }
    Ok(produce)
}

async fn append(
    gateway: &Gateway,
    name: &str,
    identity: RequestIdentity,
    writes: Vec<Write>,
    needs_index: bool,
) -> Result<ProduceResponse, Failure> {
    let timeout = Duration::from_secs(4);
    let topic = if needs_index { indexed_topic(gateway, name)? } else { gateway.topic(name)? };
    let options = ProduceOptions { identity, timeout: Some(timeout), ..ProduceOptions::default() };
    let options = gateway.route(&topic, options).await?;
    let pending = match &writes[..] {
        [Write { key, value: None, expected }] if needs_index => gateway.delete_key(&topic, key, *expected, options)?,
        _ => build(gateway, name, options, &writes)?.submit()?,
    };
    Ok(pending.wait(timeout).await?)
}
