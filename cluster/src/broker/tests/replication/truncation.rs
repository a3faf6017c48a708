//! Tests scenarios in which logs diverge or lose records unless followers truncate by leader epoch. They follow Kafka's
//! KIP-279 and the report KAFKA-20961.

use super::super::*;
use super::cluster::{Cluster, FIRST};
use super::world::{A, B, C};

/// KIP-279: the leadership changes again before the follower has truncated, so each log has epochs that the other one
/// lacks. With more changes, the follower needs several rounds to find the last common one.
#[tokio::test(flavor = "multi_thread")]
async fn fast_failovers_do_not_leave_different_logs() {
    for changes in 2..6 {
        let cluster = Cluster::start(2, &[]).await;
        assert_eq!(cluster.write(A, "m1").await, Ok(0));
        cluster.cut(&[(A, B), (B, A)]);
        let mut logs = [vec!["m1".to_owned()], vec!["m1".to_owned()]];
        for epoch in 0..=changes {
            let leader = epoch % 2;
            if epoch > 0 {
                cluster.elect(leader).await;
            }
            for record in 0..=epoch % 3 {
                logs[leader].push(format!("{epoch}.{record}"));
                cluster.write_to_leader(leader, &format!("{epoch}.{record}"), Acks::Leader).await.detach();
            }
        }
        assert_eq!(cluster.converged().await, logs[changes % 2], "{changes} changes");
        cluster.stop().await;
    }
}

/// Epochs without records. A follower whose last epoch has none, and one without any epoch, find their place without a
/// further write.
#[tokio::test(flavor = "multi_thread")]
async fn epochs_without_records_are_kept() {
    let mut cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    for leader in [B, C, A, B] {
        cluster.elect(leader).await;
        assert_eq!(cluster.converged().await, ["m1"]);
    }
    cluster.crash(C).await;
    cluster.disks[C] = Faulty::new();
    cluster.restart(C).await;
    assert_eq!(cluster.converged().await, ["m1"]);
    cluster.elect(C).await;
    assert_eq!(
        (cluster.write(A, "m2").await, cluster.converged().await),
        (Ok(1), vec!["m1".to_owned(), "m2".to_owned()])
    );
    cluster.stop().await;
}

/// Files are read while they are sent. A leader is replaced in between, and copies another record of the same size to
/// the same offset.
#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_being_sent_get_no_other_records() {
    let cluster = Cluster::start(3, &[]).await;
    let [old, new] = ["old", "new"].map(|word| word.repeat(20_000));
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.cut(&[(B, A)]);
    cluster.write_to_leader(A, "a", Acks::Leader).await.detach();
    cluster.until(C, "C has the record", |now| now.log_end.get() == 2).await;
    cluster.way(C, A).send_modify(|way| way.holds_files = true);
    cluster.write_to_leader(A, &old, Acks::Leader).await.detach();
    cluster.way(C, A).subscribe().wait_for(|way| way.files == 1).await.unwrap();
    cluster.shared.isolate(&[C]);
    let epoch = cluster.elect(B).await;
    for value in ["b", &new] {
        cluster.write_to_leader(B, value, Acks::Leader).await.detach();
    }
    cluster.until(A, "A has the log of B", |now| now.has_records(epoch, Offset::new(3).unwrap())).await;
    let mut way = cluster.way(C, A).subscribe();
    let begun = way.borrow().begun;
    cluster.way(C, A).send_modify(|way| way.holds_files = false);
    way.wait_for(|way| way.begun > begun).await.unwrap();
    assert_eq!(cluster.converged().await, ["m1", "b", &new]);
    cluster.stop().await;
}

/// A node with an empty disk copies a log that has been trimmed and compacted, and can lead it.
#[tokio::test(flavor = "multi_thread")]
async fn compacted_and_trimmed_logs_are_copied() {
    let config =
        [("cleanup.policy", "compact,delete"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0")];
    let mut cluster = Cluster::start(3, &config).await;
    cluster.crash(C).await;
    for n in 0..40 {
        assert_eq!(cluster.write(A, &format!("{n:060000}")).await, Ok(n));
    }
    assert_eq!(cluster.gateway(A).trim(&cluster.topic, FIRST, 3).await.unwrap().get(), 3);
    cluster.brokers[A].compact_all().await;
    let compacted = cluster.read(A, FIRST);
    assert!((2..30).contains(&compacted.len()), "{} batches", compacted.len());
    cluster.disks[C] = Faulty::new();
    cluster.restart(C).await;
    cluster.until_in_sync(C, &[A, B, C]).await;
    assert!(cluster.read(C, FIRST) == compacted && cluster.way(C, A).borrow().files > 0);
    cluster.elect(C).await;
    assert_eq!((cluster.write(C, "next").await, cluster.fetch(C, 2).await), (Ok(40), Err(ErrorCode::OffsetOutOfRange)));
    cluster.stop().await;
}

/// A trim returns when the followers have deleted the records too, so no later leader brings them back.
#[tokio::test(flavor = "multi_thread")]
async fn a_trim_waits_for_the_followers() {
    let cluster = Cluster::start(2, &[]).await;
    assert_eq!((cluster.write(A, "m1").await, cluster.write(A, "m2").await), (Ok(0), Ok(1)));
    assert_eq!(cluster.gateway(A).trim(&cluster.topic, FIRST, 1).await.unwrap().get(), 1);
    assert_eq!(cluster.partition(B, FIRST).reader().log_start().get(), 1);
    cluster.cut(&[(B, A)]);
    let gateway = cluster.gateway(A);
    let reader = cluster.partition(A, FIRST).reader().clone();
    let (trimmed, _) = tokio::join!(gateway.trim(&cluster.topic, FIRST, 2), async {
        cluster.until(A, "A has trimmed", |_| reader.log_start().get() == 2).await;
        cluster.elect(B).await
    });
    assert_eq!((trimmed.unwrap().get(), cluster.partition(B, FIRST).reader().log_start().get()), (2, 2));
    cluster.stop().await;
}
