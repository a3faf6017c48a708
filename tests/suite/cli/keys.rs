//! The `key` commands.

use std::io::{BufRead as _, BufReader};

use super::records::{Site, end};
use super::transcript::check;

#[test]
fn transcript() {
    check("keys.txt");
}

/// A value from standard input keeps its bytes, a failed condition writes nothing, and a deleted key is not found.
#[test]
fn conditions_and_exit_codes() {
    let site = Site::new();
    let run = |line: &str| site.run(&Vec::from_iter(line.split(' ')), "");
    let settings = "t -p 3 -c key.index=history -c key.idle.ms=-1";
    run(&format!("topic create {settings}")).ok();
    run(&format!("topic create {settings} --if-not-exists")).ok();
    run(&format!("topic plan --exit-code create {settings}")).ok();
    run("topic plan partitions add t 1").failed(2, &["key index"]);

    site.run(&["key", "put", "t", "a/..", "--expected-key-end", "0"], vec![0_u8, 255, b'\n']).ok();
    run("key put t a/.. late --expected-key-end 0").failed(1, &["key-changed", "--expected-key-end 1"]);
    assert_eq!(run("key get t a/.. -F %v").ok().out, [0, 255, b'\n']);
    assert_eq!(run("key list t -o name").ok().out, b"a/..\n");

    run("key delete t a/.. --expected-key-end 7").failed(1, &["key-changed"]);
    run("key delete t a/.. --expected-key-end 1").ok();
    run("key get t a/..").failed(3, &["has no key"]);
}

/// `history --follow` prints the key's old and new records, and no others.
#[test]
fn history_follows_one_key() {
    let site = Site::new();
    let run = |line: &str| site.run(&Vec::from_iter(line.split(' ')), "").ok();
    run("topic create t -p 1 -c key.index=lookup");
    run("key put t a old");

    let mut child = site.command(&["key", "history", "t", "a", "--follow", "-n", "2"]).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "old");
    run("key put t b other");
    run("key put t a new");
    assert_eq!(lines.next().unwrap(), "new");
    end(child).ok();
}
