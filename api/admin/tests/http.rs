//! Tests the behaviour common to all HTTP requests, over real sockets, on a node that has not finished starting.
#![allow(clippy::unwrap_used, reason = "a failure here is a failed test")]

mod node;

use std::io::Read as _;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use node::{Answer, Node};
use parking_lot::Mutex;
use serde_json::Value;
use tidegate_api::ApiConfig;
use tidegate_types::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

fn limits(change: impl FnOnce(&mut Limits)) -> ApiConfig {
    let mut limits = Limits::default();
    change(&mut limits);
    ApiConfig { limits, ..ApiConfig::default() }
}

/// All documented operations with example values in their paths.
fn operations() -> Vec<(String, String)> {
    let document: Value = serde_json::from_str(include_str!("../../../openapi/openapi.json")).unwrap();
    let mut all = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let values = "topic t,partition 0,offset 17,node_id 1,name p,group g,member m,queue q,receipt r,ack_type ack,\
            reassignment_id 7,user u,job t-0@17,key k,\
            token_id 0000000000000007,transactional_id n,step 0,transaction_id 10c7f3a95e21b04d0007019aa4f05c3a";
        let filled = values
            .split(',')
            .flat_map(|it| it.split_once(' '))
            .fold(path.clone(), |p, (a, b)| p.replace(&format!("{{{a}}}"), b));
        assert!(!filled.contains('{'), "{filled}");
        for method in ["get", "put", "post", "delete", "patch"] {
            if let Some(operation) = item.get(method) {
                let query = match operation["operationId"].as_str() {
                    Some("deleteOffsets") => "?topic=t",
                    Some("unbindProducerNames") => "?principal=User:u",
                    _ => "",
                };
                all.push((method.to_uppercase(), format!("{filled}{query}")));
            }
        }
    }
    all
}

/// Every JSON response ends with a line feed.
#[tokio::test]
async fn json_ends_with_a_line_feed() {
    let node = Node::start(ApiConfig::default()).await;
    for path in ["/livez", "/readyz", "/nowhere", "/v1/limits"] {
        let body = node.call("GET", path, "").await.body;
        assert!(body.ends_with(b"}\n"), "{path}: {}", String::from_utf8_lossy(&body));
    }
}

/// An unknown path or a wrong method returns a problem. While the node is starting, so does every route except health,
/// metrics and documentation.
#[tokio::test]
async fn errors_are_problems() {
    let node = Node::start(ApiConfig::default()).await;
    assert_eq!(node.call("GET", "/nowhere", "").await.problem(), (404, "route-not-found".to_owned()));
    let wrong = node.call("DELETE", "/livez", "").await;
    assert_eq!(wrong.problem(), (405, "method-not-allowed".to_owned()));
    assert_eq!(wrong.header("allow"), Some("GET,HEAD,OPTIONS"));
    assert_eq!(node.call("TRACE", "/livez", "").await.problem().0, 405);
    assert_eq!(node.call("GET", "/docs/nothing.js", "").await.problem().0, 404);
    for (method, path) in operations() {
        let response = node.call(&method, &path, "content-type: application/json\r\ncontent-length: 0\r\n").await;
        if ["/livez", "/metrics", "/openapi.json"].contains(&path.as_str()) {
            assert_eq!(response.status, 200, "{method} {path}");
        } else {
            assert_eq!(
                response.problem().0 / 100,
                if path.starts_with("/v1/limits") { response.status / 100 } else { 5 },
                "{method} {path}: {response:?}"
            );
        }
    }
    // Clients of server-sent events would give up after a 503.
    assert_eq!(node.call("GET", "/v1/topics/t/stream", "accept: text/event-stream\r\n").await.status, 200);
    let ready = node.call("GET", "/readyz", "").await;
    assert_eq!(ready.problem(), (503, "starting".to_owned()));
    assert_eq!(ready.header("retry-after"), Some("1"));
}

/// A HEAD response has the head of the GET response and no body.
#[tokio::test]
async fn head_is_get_without_body() {
    let node = Node::start(ApiConfig::default()).await;
    let get = node.call("GET", "/openapi.json", "").await;
    let head = node.call("HEAD", "/openapi.json", "").await;
    assert_eq!((head.status, head.header("content-length")), (200, get.header("content-length")));
    assert!(head.body.is_empty() && !get.body.is_empty());
    let missing = node.call("HEAD", "/nowhere", "").await;
    assert!(missing.status == 404 && missing.body.is_empty());
}

/// With CORS, preflight requests of a configured origin succeed for every operation. Those of other origins do not, and
/// without CORS none does.
#[tokio::test]
async fn preflights_are_answered_for_every_route() {
    let open =
        Node::start(ApiConfig { cors_origins: vec!["https://app.example".into()], ..ApiConfig::default() }).await;
    let shut = Node::start(ApiConfig::default()).await;
    for (method, path) in operations() {
        let asked = format!(
            "origin: https://app.example\r\naccess-control-request-method: {method}\r\naccess-control-request-headers: Record-Header-Unit, content-type\r\n"
        );
        let response = open.call("OPTIONS", &path, &asked).await;
        assert_eq!(response.status, 204, "{method} {path}");
        assert_eq!(response.header("access-control-allow-origin"), Some("https://app.example"));
        assert!(
            response.header("access-control-allow-methods").unwrap().split(", ").any(|allowed| allowed == method),
            "{method}"
        );
        assert!(response.header("access-control-allow-headers").unwrap().contains("record-header-unit"));
        assert_eq!(response.header("access-control-max-age"), Some("7200"));
        assert_eq!(shut.call("OPTIONS", &path, &asked).await.header("access-control-allow-origin"), None);
        let foreign = asked.replace("app.example", "evil.example");
        assert_eq!(open.call("OPTIONS", &path, &foreign).await.header("access-control-allow-origin"), None);
    }
    let read = open.call("GET", "/livez", "origin: https://app.example\r\n").await;
    assert_eq!(
        (read.header("access-control-allow-origin"), read.header("vary")),
        (Some("https://app.example"), Some("origin"))
    );
    assert!(read.header("access-control-expose-headers").unwrap().contains("next-offset"));
    assert_eq!(
        shut.call("GET", "/livez", "origin: https://app.example\r\n").await.header("access-control-allow-origin"),
        None
    );
}

/// Requests of pages of other origins, and requests to other host names, are refused.
#[tokio::test]
async fn other_origins_and_hosts_are_refused() {
    let node = Node::start(ApiConfig::default()).await;
    let page = node.call("POST", "/v1/topics", "origin: https://evil.example\r\n").await;
    assert_eq!(page.problem(), (403, "origin-not-allowed".to_owned()));
    let host = node.ask("GET /metrics HTTP/1.1\r\nhost: evil.example\r\nconnection: close\r\n\r\n").await;
    assert_eq!(host.problem(), (403, "host-not-allowed".to_owned()));
    let none = node.ask("GET /metrics HTTP/1.1\r\nconnection: close\r\n\r\n").await;
    assert_eq!(none.problem(), (400, "malformed-header".to_owned()));
    assert_eq!(node.ask("GET /metrics HTTP/1.0\r\n\r\n").await.status, 200);
}

/// Every response has the request's id and the security headers for browsers.
#[tokio::test]
async fn every_response_has_common_headers() {
    let node = Node::start(ApiConfig::default()).await;
    for path in ["/livez", "/nowhere", "/docs/"] {
        let response = node.call("GET", path, "request-id: mine-1\r\n").await;
        assert_eq!(response.header("request-id"), Some("mine-1"));
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(response.header("cross-origin-resource-policy"), Some("same-origin"));
        assert_eq!(response.header("referrer-policy"), Some("no-referrer"));
    }
    let one = node.call("GET", "/livez", "").await;
    let two = node.call("GET", "/livez", "").await;
    assert_ne!(one.header("request-id").unwrap(), two.header("request-id").unwrap());
}

/// A compressed response has the same content, and its tag still matches.
#[tokio::test]
async fn responses_are_compressed_as_accepted() {
    let node = Node::start(ApiConfig::default()).await;
    let plain = node.call("GET", "/openapi.json", "").await;
    assert!(plain.header("content-encoding").is_none() && plain.header("vary") == Some("accept-encoding"));
    for coding in ["zstd", "gzip", "br", "deflate"] {
        let coded = node.call("GET", "/openapi.json", &format!("accept-encoding: {coding}\r\n")).await;
        assert_eq!(coded.header("content-encoding"), Some(coding));
        assert!(coded.body.len() * 2 < plain.body.len());
        let mut decoded = Vec::new();
        match coding {
            "zstd" => decoded = zstd::decode_all(coded.body.as_slice()).unwrap(),
            "gzip" => drop(flate2::read::GzDecoder::new(coded.body.as_slice()).read_to_end(&mut decoded).unwrap()),
            "deflate" => drop(flate2::read::ZlibDecoder::new(coded.body.as_slice()).read_to_end(&mut decoded).unwrap()),
            _ => drop(brotli::Decompressor::new(coded.body.as_slice(), 4096).read_to_end(&mut decoded).unwrap()),
        }
        assert!(decoded == plain.body, "{coding}");
        let tag = coded.header("etag").unwrap();
        assert!(tag.starts_with("W/"));
        assert_eq!(node.call("GET", "/openapi.json", &format!("if-none-match: {tag}\r\n")).await.status, 304);
    }
    assert!(
        node.call("GET", "/livez", "accept-encoding: zstd\r\n").await.header("content-encoding").is_none(),
        "too short"
    );
}

/// The documentation loads nothing from other servers and runs only its own scripts.
#[tokio::test]
async fn the_documentation_is_self_contained() {
    let node = Node::start(ApiConfig::default()).await;
    let moved = node.call("GET", "/docs", "").await;
    assert_eq!((moved.status, moved.header("location")), (308, Some("docs/")));
    let page = node.call("GET", "/docs/", "").await;
    assert!(page.header("content-security-policy").unwrap().contains("script-src 'self'"));
    let html = String::from_utf8(page.body).unwrap();
    assert!(!html.contains("src=\"http") && !html.contains("<script>"), "{html}");
    let files: Vec<&str> = html.split(['"']).filter(|text| text.ends_with(".js") || text.ends_with(".css")).collect();
    assert!(files.len() >= 3, "{html}");
    for file in files {
        let response = node.call("GET", &format!("/docs/{}", file.trim_start_matches("./")), "").await;
        assert!(response.status == 200 && !response.body.is_empty(), "{file}");
    }
    let initializer = node.call("GET", "/docs/page.js", "").await;
    assert!(String::from_utf8(initializer.body).unwrap().contains("'openapi.json'"));
    let document: Value = serde_json::from_slice(&node.call("GET", "/docs/openapi.json", "").await.body).unwrap();
    assert_eq!(document["servers"][0]["url"], "..");
}

/// A connection is closed if a head does not arrive in time. Between requests it stays open.
#[tokio::test]
async fn slow_heads_close_connections() {
    let node = Node::start(limits(|limits| limits.head_timeout_ms = 150)).await;
    for start in ["", "P", "GET /livez HT", "GET /livez HTTP/1.1\r\nhost: localhost\r\nx-header: "] {
        let mut stream = node.connect().await;
        stream.write_all(start.as_bytes()).await.unwrap();
        let mut rest = Vec::new();
        // This returns only when the node closes the connection, possibly with a reset.
        let _ = stream.read_to_end(&mut rest).await;
        assert!(rest.is_empty(), "{start:?} was answered with {:?}", String::from_utf8_lossy(&rest));
    }
    let mut trickling = node.connect().await;
    trickling.write_all(b"GET /livez HTTP/1.1\r\nx: ").await.unwrap();
    let (mut reader, mut writer) = trickling.split();
    let mut nothing = Vec::new();
    let trickle = async {
        while writer.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        _ = reader.read_to_end(&mut nothing) => assert!(nothing.is_empty()),
        () = trickle => {}
    }
    let mut kept = node.connect().await;
    let request = b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n";
    for _ in 0..2 {
        kept.write_all(request).await.unwrap();
        let mut response = [0; 4096];
        let length = kept.read(&mut response).await.unwrap();
        assert!(response[..length].starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response[..length]));
        tokio::time::sleep(Duration::from_millis(400)).await; // Longer than the timeout of a head.
    }
}

/// The header timeout also applies to later requests on a connection.
#[tokio::test]
async fn slow_later_heads_close_connections() {
    let node = Node::start(limits(|limits| limits.head_timeout_ms = 150)).await;
    let mut stream = node.connect().await;
    stream.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut response = [0; 4096];
    assert!(stream.read(&mut response).await.unwrap() > 0);
    stream.write_all(b"GET /livez HTTP/1.1\r\nho").await.unwrap();
    let mut rest = Vec::new();
    let _ = stream.read_to_end(&mut rest).await;
    assert!(rest.is_empty());
}

/// Heads and URIs over their limits are refused. Up to twice the limit, the response is a problem.
#[tokio::test]
async fn large_heads_are_refused() {
    let node = Node::start(ApiConfig::default()).await;
    let long = |bytes: usize| format!("x-long: {}\r\n", "x".repeat(bytes));
    assert_eq!(node.call("GET", "/livez", &long(20_000)).await.status, 200);
    assert_eq!(node.call("GET", "/livez", &long(33_000)).await.problem(), (431, "headers-too-large".to_owned()));
    assert_eq!(node.call("GET", "/livez", &long(200_000)).await.status, 431);
    assert_eq!(
        node.call("GET", &format!("/livez?{}", "x".repeat(9000)), "").await.problem(),
        (414, "uri-too-long".to_owned())
    );
    assert_eq!(node.ask("this is no http\r\n\r\n").await.status, 400);
    let many = |count: usize| (0..count).map(|place| format!("record-header-{place}: x\r\n")).collect::<String>();
    assert_eq!(node.call("GET", "/livez", &many(200)).await.status, 200, "a record's headers fit");
    assert_eq!(node.call("GET", "/livez", &many(600)).await.status, 431);
}

/// A response that leaves a body unread closes the connection and says so. Others do not.
#[tokio::test]
async fn unread_bodies_close_their_connections() {
    let node = Node::start(ApiConfig::default()).await;
    for (line, body, status) in [
        ("POST /nowhere", "content-length: 100000\r\n\r\nx", 404),
        ("POST /nowhere", "content-length: 100000\r\nexpect: 100-continue\r\n\r\n", 404),
        ("POST /livez", "transfer-encoding: chunked\r\n\r\n1\r\nx\r\n", 405),
        ("GET /livez", "content-length: 9\r\n\r\n", 200),
    ] {
        let response = node.ask(&format!("{line} HTTP/1.1\r\nhost: localhost\r\n{body}")).await;
        assert_eq!((response.status, response.header("connection")), (status, Some("close")), "{line} {body}");
    }
    let mut stream = node.connect().await;
    for _ in 0..2 {
        stream.write_all(b"POST /nowhere HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        let mut response = [0; 4096];
        let length = stream.read(&mut response).await.unwrap();
        let response = String::from_utf8_lossy(&response[..length]).to_lowercase();
        assert!(response.starts_with("http/1.1 404") && !response.contains("connection: close"), "{response}");
    }
}

/// A name that is not UTF-8 is reported as not found.
#[tokio::test]
async fn names_that_are_not_utf8_are_not_found() {
    let node = Node::start(ApiConfig::default()).await;
    for (path, code) in [
        ("/v1/topics/%ff/records", "topic-not-found"),
        ("/v1/topics/%ff", "topic-not-found"),
        ("/v1/topics/a/partitions/%ff/records", "partition-not-found"),
        ("/v1/topics/a/partitions/0/records/%ff", "record-not-found"),
        ("/v1/nodes/%ff", "node-not-found"),
    ] {
        let method = if path.ends_with("%ff/records") && !path.contains("partitions") { "POST" } else { "GET" };
        assert_eq!(node.call(method, path, "").await.problem(), (404, code.to_owned()), "{path}");
    }
}

/// A client can use HTTP/2 with prior knowledge.
#[tokio::test]
async fn http2_works_with_prior_knowledge() {
    let node = Node::start(ApiConfig::default()).await;
    drop(rustls::crypto::ring::default_provider().install_default()); // The library needs it even without TLS.
    let client = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    for response in
        futures_util::future::join_all((0..20).map(|_| client.get(format!("http://{}/nowhere", node.address)).send()))
            .await
    {
        let response = response.unwrap();
        assert_eq!((response.version(), response.status().as_u16()), (reqwest::Version::HTTP_2, 404));
        assert_eq!(response.json::<Value>().await.unwrap()["code"], "route-not-found");
    }
}

/// Connections over the limit are refused with a problem. When one ends, another is accepted.
#[tokio::test]
async fn connections_have_a_limit() {
    let node = Node::start(limits(|limits| limits.connections = 1)).await;
    let mut first = node.connect().await;
    first.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut response = [0; 4096];
    assert!(first.read(&mut response).await.unwrap() > 0);
    let mut second = node.connect().await;
    let refused = Answer::read(&mut second).await;
    assert_eq!((refused.status, refused.header("retry-after")), (503, Some("1")));
    assert_eq!(refused.header("content-length").unwrap(), refused.body.len().to_string());
    assert_eq!(serde_json::from_slice::<Value>(&refused.body).unwrap()["code"], "overloaded");
    drop(first);
    loop {
        let mut third = node.connect().await;
        third.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").await.unwrap();
        let mut response = Vec::new();
        let _ = third.read_to_end(&mut response).await;
        if response.starts_with(b"HTTP/1.1 200") {
            break; // The node needs some time to notice the end of the first one.
        }
    }
}

/// A shutdown closes idle connections, accepts no new ones, and waits for requests in progress, whose responses close
/// their connections.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_shutdown_completes_requests() {
    let (entered, entering) = mpsc::channel();
    let (leave, leaving) = mpsc::channel::<()>();
    let leaving = Mutex::new(leaving);
    let metrics = move |_: Option<&tidegate_cluster::Gateway>, _: &tidegate_cluster::GroupStats, _: &[_]| {
        entered.send(()).unwrap();
        leaving.lock().recv().unwrap();
        "tidegate_test 1\n".to_owned()
    };
    let mut node = Node::start(ApiConfig { metrics: Some(Arc::new(metrics)), ..ApiConfig::default() }).await;
    let mut idle = node.connect().await;
    let mut busy = node.connect().await;
    busy.write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    tokio::task::spawn_blocking(move || entering.recv().unwrap()).await.unwrap();
    node.stop();
    let mut nothing = Vec::new();
    let _ = idle.read_to_end(&mut nothing).await;
    assert!(nothing.is_empty());
    assert!(TcpStream::connect(node.address).await.is_err());
    assert!(!node.served.is_finished());
    leave.send(()).unwrap();
    let response = Answer::read(&mut busy).await;
    assert_eq!((response.status, response.header("connection")), (200, Some("close")));
    assert_eq!(response.body, b"tidegate_test 1\n");
    node.served.await.unwrap();
}

/// A shutdown ends after its timeout, even if a request does not.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_shutdown_has_a_timeout() {
    let config = ApiConfig {
        drain_timeout: Duration::from_millis(50),
        drain_linger: Duration::from_millis(10),
        ..ApiConfig::default()
    };
    let mut node = Node::start(config).await;
    let mut stuck = node.connect().await;
    stuck.write_all(b"GET /livez HTTP/1.1\r\nhost: loc").await.unwrap();
    // The node must read the first bytes before the shutdown. Otherwise the connection would count as idle.
    tokio::time::sleep(Duration::from_millis(50)).await;
    node.stop();
    node.served.await.unwrap();
}
