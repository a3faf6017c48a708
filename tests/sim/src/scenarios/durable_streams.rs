//! The promises of the Durable Streams protocol that hold only while a cluster has enough replicas, so that the random
//! workload cannot demand them.

use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::{Gateway, StreamError, StreamStart};
use tokio::time::sleep;

use super::damage::place;
use super::steps::*;
use crate::client::{Failure, request_to};
use crate::network::Effect;
use crate::random;
use crate::workloads::Workload;
use crate::workloads::durable_streams::calls::{address, append, creation, read, stream_error, write};
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    a_stream_s_clients_see_no_failover,
    only_reads_keep_a_stream_alive,
    a_live_reader_keeps_its_stream_through_an_outage,
];

const CONFIG: &[(&str, &str)] = &[("key.index", "streams"), ("min.insync.replicas", "1")];

/// The leader dies while some appends are replicated but not yet acknowledged. No request fails, and none is repeated.
async fn a_stream_s_clients_see_no_failover() {
    let stream = || address(TOPIC, "s");
    place(TOPIC, &[C, B], CONFIG).await;
    retry_on(A, |gateway| write(gateway, stream(), creation(None), Vec::new())).await.unwrap();

    disturb_inbound(C, Effect::Delay(Duration::from_millis(40)), Duration::from_secs(60));
    let send = async |number: u64| {
        sleep(Duration::from_millis(10 * number)).await;
        let texts = vec![format!("{number:02}")];
        request_to(A, "stream write", |gateway| write(gateway, stream(), append(None, false), texts)).await.unwrap();
    };
    let write_all = async {
        join_all((0..60).map(send)).await;
        request_to(A, "stream write", |gateway| write(gateway, stream(), append(None, true), Vec::new()))
            .await
            .unwrap();
    };
    let kill = async {
        sleep(random::millis(200..400)).await;
        kill_until_fenced(C).await;
    };
    let follow = |gateway| read(gateway, stream(), StreamStart::Beginning, Duration::from_secs(60));
    let (received, (), ()) = tokio::join!(request_to(A, "stream read", follow), write_all, kill);

    let mut texts = received.unwrap().texts;
    texts.sort();
    assert_eq!(texts, Vec::from_iter((0..60).map(|number| format!("{number:02}"))));
    world().network.lock().clear();
    restart(C);
}

/// A has no replica. Its catch-up reads and its live reader renew their streams, and its requests for metadata do not.
async fn only_reads_keep_a_stream_alive() {
    let ttl = Duration::from_millis(1_200);
    place(TOPIC, &[C, B], CONFIG).await;
    let create =
        async |name| retry_on(A, |gateway| write(gateway, address(TOPIC, name), creation(Some(ttl)), Vec::new())).await;
    let describe = async |name| {
        let describe =
            |gateway: &'static Gateway| async move { Ok(gateway.describe_stream(&address(TOPIC, name)).await?) };
        request_to(A, "stream read", describe).await.map_err(|failure: Failure| stream_error(&failure)).map(drop)
    };
    let follow = async |name, time| {
        request_to(A, "stream read", |gateway| read(gateway, address(TOPIC, name), StreamStart::End, time))
            .await
            .unwrap()
    };
    for name in ["described", "polled", "followed"] {
        create(name).await.unwrap();
    }

    let poll = async {
        for _ in 0..5 {
            follow("polled", Duration::ZERO).await;
            _ = describe("described").await;
            sleep(ttl * 3 / 4).await;
        }
    };
    tokio::join!(poll, follow("followed", ttl * 15 / 4));
    let gone = Err(Some(StreamError::NotFound));
    assert_eq!(join_all(["described", "polled", "followed"].map(describe)).await, [gone, Ok(()), Ok(())]);

    sleep(ttl * 3 / 2).await;
    assert_eq!(join_all(["polled", "followed"].map(describe)).await, [gone, gone]);
}

/// The failover takes longer than the TTL. The reader's client is too slow to ask for a page, and another client keeps
/// asking for the stream, which would end an overdue one.
async fn a_live_reader_keeps_its_stream_through_an_outage() {
    let stream = || address(TOPIC, "s");
    place(TOPIC, &[C, B], CONFIG).await;
    retry_on(A, |gateway| write(gateway, stream(), creation(Some(Duration::from_secs(1))), Vec::new())).await.unwrap();
    let open =
        |gateway: &'static Gateway| async move { Ok(gateway.open_stream(stream(), StreamStart::End, true).await?) };
    let reader = request_to(A, "stream read", open).await.unwrap();

    let describe = |gateway: &'static Gateway| async move { Ok(gateway.describe_stream(&stream()).await?) };
    let ask = async {
        for _ in 0..300 {
            retry_on(B, describe).await.unwrap();
            sleep(Duration::from_millis(20)).await;
        }
    };
    let pause = async {
        sleep(Duration::from_secs(3)).await;
        world().machine(C).process().unwrap().pid.pause(Duration::from_secs(5));
    };
    tokio::join!(ask, pause);
    drop(reader);
}
