//! Races around the key index that the random workloads rarely meet, or hide behind the key's next record.

use std::time::Duration;

use tidegate_cluster::peer::message::Kind;
use tidegate_cluster::{
    Acks, FetchRequest, Gateway, Isolation, OffsetReset, ProduceOptions, RequestIdentity, StartPosition,
};
use tidegate_types::{Key, Offset};
use tokio::time::sleep;

use super::damage::{place, send};
use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{Failure, decode, fetch_limits, new_record, read_all, request_to};
use crate::network::{Effect, Rule};
use crate::workloads::Workload;
use crate::world::world;
use crate::{os, random};

pub const ALL: &[Workload] = scenarios![
    a_long_poll_gets_a_record_that_arrives_during_its_read,
    no_response_depends_on_a_record_that_an_election_removes,
];

const INDEXED: &[(&str, &str)] = &[("key.index", "lookup")];

/// Returns the number of records that one fetch of the key gets.
async fn fetch(gateway: &Gateway, key: String, max_wait: Duration) -> Result<usize, Failure> {
    let request = FetchRequest {
        position: StartPosition::Earliest,
        reset: OffsetReset::Error,
        limits: fetch_limits(max_wait),
        isolation: Isolation::Committed,
    };
    let records = gateway.fetch_key(&*gateway.topic(TOPIC)?, &Key::new(key.as_bytes()).unwrap(), request).await?;
    Ok(decode(&records.fetched.batches, 0).len())
}

/// Writes the first record of a key, under the idempotency key `request`.
async fn create_key(gateway: &Gateway, key: &str, request: &str) -> Result<(), Failure> {
    let timeout = Duration::from_millis(200);
    let identity = RequestIdentity::Key(request.to_owned());
    let options = ProduceOptions { identity, timeout: Some(timeout), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options)?;
    produce.expect_key_end(Some(key.as_bytes()), Offset::ZERO)?;
    produce.push(&new_record(Some(key.as_bytes()), Some(request.as_bytes())))?;
    produce.submit()?.wait(timeout).await?;
    Ok(())
}

/// C has no replica, and the leader's new high watermark can overtake the response to C's read. Each key gets only one
/// record, so a reader that misses it waits until its time is over.
async fn a_long_poll_gets_a_record_that_arrives_during_its_read() {
    let max_wait = Duration::from_secs(3);
    place(TOPIC, &[B], INDEXED).await;
    retry_on(C, |gateway| fetch(gateway, "ready".to_owned(), Duration::ZERO)).await.unwrap();

    disturb_inbound(B, Effect::Delay(Duration::from_millis(100)), Duration::from_secs(60));
    for number in 0..40 {
        let start = os::now();
        let poll = request_to(C, "key fetch", |gateway| fetch(gateway, number.to_string(), max_wait));
        let write = async {
            sleep(random::millis(..120)).await;
            let write = |gateway| async move { send(gateway, TOPIC, &number.to_string(), Some(0), Acks::All).await };
            request_to(B, "produce", write).await.unwrap();
        };
        let (records, ()) = tokio::join!(poll, write);
        assert_eq!(records.unwrap(), 1);
        assert!(os::now() - start < max_wait, "the reader of key {number} was not woken");
    }
    world().network.lock().clear();
}

/// Only the leader has the key's first record. It may neither acknowledge that record's retry, nor reject another
/// writer because of it, since the next leader accepts that writer.
async fn no_response_depends_on_a_record_that_an_election_removes() {
    place(TOPIC, &[C, B], &[INDEXED, &[("min.insync.replicas", "1")]].concat()).await;
    retry_on(C, |gateway| create_key(gateway, "other", "ready")).await.unwrap();

    let effect = Effect::Hold(Kind::Replicate);
    world().network.lock().push(Rule { from: [B, C].into(), to: [B, C].into(), effect, until: Duration::MAX });
    for request in ["first", "first", "second"] {
        let result = request_to(C, "key append", |gateway| create_key(gateway, "key", request)).await;
        assert!(result.as_ref().is_err_and(Failure::is_transient), "the {request} writer got {result:?}");
    }

    kill_until_fenced(C).await;
    world().network.lock().clear();
    retry_on(B, |gateway| create_key(gateway, "key", "second")).await.unwrap();

    restart(C);
    until_healthy().await;
    let values = Vec::from_iter(read_all(TOPIC, 0).await.into_iter().filter_map(|record| record.value));
    assert_eq!(values, ["ready", "second"]);
}
