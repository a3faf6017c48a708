//! `--filter` of the commands that read records, and several servers.

use std::io::{BufRead as _, BufReader};

use super::records::{Site, end};

/// The topic `t` has the numbers below 3,000 in two partitions, with the key `k0` or `k1`. Their times rise.
async fn site() -> Site {
    let site = Site::new();
    site.topic("t", 2).await;
    let line = |n: u32| format!(r#"{{"partition":{0},"key":"k{0}","timestamp":{n},"value":{n}}}"#, n % 2) + "\n";
    let body = String::from_iter((0..3_000).map(line));
    let request = tidegate_tests::http::Request::new("POST", "/v1/topics/t/records/stream");
    let response = request.header("content-type", "application/x-ndjson").body(body).send(site.node.address());
    assert_eq!(response.unwrap().status, 200);
    site
}

#[tokio::test]
async fn commands_take_a_filter() {
    let site = site().await;
    for (command, printed) in [
        ("consume t", "2 4 1 3"),
        ("consume t --from 1 --until 2", "2 3"),
        ("consume t -n 1 --key k1", "1"),
        ("consume t -p 1", "1 3"),
        ("consume t --from -1", "4 3"),
        ("consume t --from -2 --key k1", "1 3"),
        ("find t --key k1 --all-partitions --latest", "3"),
        ("tail t -n 3", "2 3 4"),
    ] {
        let arguments = Vec::from_iter(command.split(' ').chain(["--filter", "value > 0 && value < 5"]));
        let out = site.run(&arguments, "").ok().out;
        assert_eq!(String::from_utf8(out).unwrap().trim().replace('\n', " "), printed, "{command}");
    }

    assert_eq!(site.run(&["consume", "t", "--group", "g", "--filter", "value == 2999"], "").ok().out, b"2999\n");
    assert_eq!(site.client.group_lag("g").await.unwrap(), Some(0));
    for command in ["consume", "tail"] {
        site.run(&[command, "t", "--filter", "value >"], "").failed(1, &["line 1"]);
    }
}

#[tokio::test]
async fn followers_take_a_filter() {
    let site = site().await;
    for (command, new) in [("consume t --follow", "-1"), ("tail t -f", "-2")] {
        let filter = format!("value == 7 || value == {new}");
        let mut child = site.command(&Vec::from_iter(command.split(' ').chain(["--filter", &filter]))).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert_eq!(lines.next().unwrap(), "7");

        site.run(&["produce", "t"], format!("8000\n{new}\n")).ok();
        assert_eq!(lines.next().unwrap(), new);
        child.kill().unwrap();
        end(child);
    }
}

#[tokio::test]
async fn a_command_goes_on_to_the_next_server() {
    let site = site().await;
    let servers = format!("127.0.0.1:9,{}", site.node.url());
    assert_eq!(end(site.command_at(&servers, &["tail", "t", "-n", "1"]).spawn().unwrap()).ok().out, b"2999\n");
}
