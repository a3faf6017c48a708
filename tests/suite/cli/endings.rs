//! Commands that end before all records are read or written: invalid records, closed pipes, Ctrl-C.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::Child;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tidegate_client::{NewRecord, ProduceOptions};

use super::records::{Site, end};

fn interrupt(child: &Child) {
    kill_process(Pid::from_child(child), Signal::INT).unwrap();
}

/// If `produce` fails, it reports how many records were written, up to which line, and what is wrong with the next one.
#[tokio::test]
async fn failures_report_progress() {
    let site = Site::new();
    site.topic("t", 1).await;
    let bad = site.run(
        &["produce", "t", "-i", "ndjson"],
        "{\"text\":\"a\"}\n{\"text\":\"b\"}\n{\"txet\":\"c\"}\n{\"text\":\"d\"}\n",
    );
    bad.failed(1, &["line 3:", "unknown field `txet`", "2 records are written: all up to line 2"]);
    assert_eq!(site.records("t", 0).await.len(), 2);

    let long = format!("a\n{}\nb\n", "x".repeat(3 << 20));
    site.run(&["produce", "t"], long)
        .failed(1, &["line 2:", "longer than", "max.message.bytes", "1 record is written: all up to line 1"]);
    let large = format!("a\n{}\nb\n", "x".repeat(1 << 20));
    site.run(&["produce", "t"], large).failed(1, &["line 2", "1 record is written: all up to line 1"]);

    // A line of several records is written only if all of them are.
    let values = ["produce", "t", "-i", "json-values", "--timestamp-field", "t", "-o", "json"];
    let part = site.run(&values, "7\n[{\"t\":1},{\"t\":2},{\"t\":\"x\"},{\"t\":4}]\n");
    let summary: serde_json::Value = serde_json::from_slice(&part.out).unwrap();
    assert_eq!((&summary["records"], &summary["unbroken_to_line"]), (&3.into(), &1.into()));
    part.failed(1, &["all up to line 1, and some of line 2; --from-line 2 continues, but resends records"]);

    // Only the server knows the topic's range of timestamps.
    let refused = site.run(&["produce", "t", "-f", r"%T %v\n"], "5 a\n9000000000000000 b\n");
    refused.failed(1, &["all up to line 1", "line 2", "timestamp"]);
}

/// `consume` ends without an error if the reader of its output closes its end, however many records follow.
#[tokio::test]
async fn a_broken_pipe_is_quiet() {
    let site = Site::new();
    site.topic("big", 1).await;
    site.run(&["produce", "big"], "a line of some length\n".repeat(100_000)).ok();
    for arguments in [&["consume", "big"][..], &["consume", "big", "-o", "json"], &["tail", "big", "-n", "50000"]] {
        let mut child = site.command(arguments).spawn().unwrap();
        let mut first = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut first).unwrap();
        assert!(!first.is_empty());
        let ran = end(child);
        assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""), "{arguments:?}");
    }
}

/// Ctrl-C during `produce` loses no record that was read. The summary counts them, and the exit code is that of the
/// signal.
#[tokio::test]
async fn interrupted_producing() {
    let site = Site::new();
    site.topic("t", 1).await;
    let mut child = site.command(&["produce", "t", "-o", "ndjson", "--linger", "0ms"]).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(b"a\nb\nc\nhalf a line").unwrap();
    let mut positions = BufReader::new(child.stdout.take().unwrap());
    for _ in 0..3 {
        assert_ne!(positions.read_line(&mut String::new()).unwrap(), 0);
    }
    interrupt(&child);
    child.stdout = Some(positions.into_inner());
    let ran = end(child).failed(130, &["interrupted: 3 records are written: all up to line 3"]);
    assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
    drop(stdin);
    assert_eq!(site.records("t", 0).await.len(), 3);

    // The line of the last record can have more of them.
    let mut child =
        site.command(&["produce", "t", "-i", "json-values", "-o", "ndjson", "--linger", "0ms"]).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(b"1\n[2,3,").unwrap();
    let mut positions = BufReader::new(child.stdout.take().unwrap());
    for _ in 0..3 {
        assert_ne!(positions.read_line(&mut String::new()).unwrap(), 0);
    }
    interrupt(&child);
    child.stdout = Some(positions.into_inner());
    end(child).failed(130, &["interrupted: 3 records are written: all up to line 1, and some of line 2"]);
    drop(stdin);

    // Records in an incomplete batch are sent as well.
    let mut child = site.command(&["produce", "t", "--linger", "1h"]).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(&b"x\n".repeat(300_000)).unwrap();
    interrupt(&child);
    let ran = end(child).failed(130, &["interrupted: ", " written: all up to line "]);
    drop(stdin);
    let said: String = ran
        .err
        .split("interrupted: ")
        .last()
        .unwrap()
        .chars()
        .take_while(|c| c.is_ascii_digit() || *c == ',')
        .collect();
    let topic = site.client.describe_topic("t").await.unwrap();
    assert_eq!(topic.partitions[0].latest_offset, Some(6 + said.replace(',', "").parse::<u64>().unwrap()));
}

/// `consume --follow` prints each record at once, in any format. Ctrl-C ends it without an error and with complete
/// output.
#[tokio::test]
async fn interrupted_following() {
    let site = Site::new();
    site.topic("t", 2).await;
    site.client.produce("t", &[NewRecord::text("before")], &ProduceOptions::default()).await.unwrap();
    let cases: [(&[&str], &[&str], &str); 3] = [
        (&["tail", "t", "-n", "1", "-f"], &["before"], ""),
        (&["tail", "t", "-n", "0", "-f", "-F", "%v\\n"], &[], ""),
        (&["consume", "t", "--from", "end", "--follow", "-o", "json"], &[], "]"),
    ];
    for (arguments, before, after) in cases {
        let mut child = site.command(arguments).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap());
        let mut next = || {
            let mut line = String::new();
            assert_ne!(lines.read_line(&mut line).unwrap(), 0, "it has ended");
            line.trim_end().to_owned()
        };
        for line in before {
            assert_eq!(next(), *line);
        }
        // No event tells when the command waits for new records. So records are written until it has printed the first
        // one.
        let client = site.client.clone();
        let coming = tokio::spawn(async move {
            loop {
                let record = NewRecord { partition: Some(1), ..NewRecord::text("before").timestamp(1_763_709_600_000) };
                client.produce("t", &[record], &ProduceOptions::default()).await.unwrap();
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        let seen = tokio::task::spawn_blocking({
            let is_json = after == "]";
            move || {
                let mut line = String::new();
                for _ in 0..=usize::from(is_json) {
                    line.clear();
                    assert_ne!(lines.read_line(&mut line).unwrap(), 0, "it has ended");
                }
                (line, lines)
            }
        });
        let (line, mut lines) = seen.await.unwrap();
        coming.abort();
        assert!(line.contains("before"), "{line}");
        interrupt(&child);
        let mut rest = String::new();
        lines.read_to_string(&mut rest).unwrap();
        child.stdout = Some(lines.into_inner());
        let ran = end(child);
        assert_eq!((ran.code, ran.err.as_str()), (Some(130), ""), "{arguments:?}");
        assert!(rest.trim_end().ends_with(after), "{rest}");
    }
}
