//! The health checks that load balancers and probes send when only an address or a path is configured.

use tidegate_tests::http;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::Process;

struct Check {
    sender: &'static str,
    /// The first line and the headers, without the end of the lines.
    head: &'static [&'static str],
    /// The statuses that count as healthy.
    healthy: std::ops::RangeInclusive<u16>,
}

const fn check(sender: &'static str, healthy: std::ops::RangeInclusive<u16>, head: &'static [&'static str]) -> Check {
    Check { sender, head, healthy }
}

/// The requests follow the senders' documentation; those of HAProxy, Apache httpd and Envoy their sources.
const CHECKS: [Check; 13] = [
    check("HAProxy: option httpchk", 200..=399, &["OPTIONS / HTTP/1.0"]),
    check("HAProxy: option httpchk /readyz", 200..=399, &["OPTIONS /readyz HTTP/1.0"]),
    check(
        "HAProxy: http-check send meth GET uri /readyz ver HTTP/1.1",
        200..=399,
        &["GET /readyz HTTP/1.1", "connection: close"],
    ),
    check(
        "AWS: Application Load Balancer",
        200..=200,
        &[
            "GET / HTTP/1.1",
            "Host: 10.0.0.7:8080",
            "Connection: close",
            "User-Agent: ELB-HealthChecker/2.0",
            "Accept-Encoding: gzip, compressed",
        ],
    ),
    check(
        "Google Cloud",
        200..=200,
        &["GET / HTTP/1.1", "Host: 10.128.0.2", "User-Agent: GoogleHC/1.0", "Connection: Keep-alive"],
    ),
    check(
        "Kubernetes: httpGet",
        200..=399,
        &["GET /readyz HTTP/1.1", "Host: 10.1.0.9:8080", "User-Agent: kube-probe/1.34", "Accept: */*"],
    ),
    check(
        "Envoy: the name of the cluster",
        200..=200,
        &["GET /readyz HTTP/1.1", "host: log_cluster", "user-agent: Envoy/HC"],
    ),
    check(
        "Istio",
        200..=200,
        &["GET /readyz HTTP/1.1", "host: outbound|8080||log.example.com", "user-agent: Envoy/HC"],
    ),
    check(
        "Traefik",
        200..=399,
        &["GET /readyz HTTP/1.1", "Host: node1.example.com:8080", "User-Agent: Go-http-client/1.1"],
    ),
    check(
        "NGINX Plus: the name of the upstream",
        200..=399,
        &["GET / HTTP/1.0", "Host: log_backend", "Connection: close"],
    ),
    check("Apache httpd: hcmethod=OPTIONS", 200..=399, &["OPTIONS * HTTP/1.0", "Host: node1.example.com:8080"]),
    check(
        "Consul",
        200..=299,
        &["GET /readyz HTTP/1.1", "Host: node1.example.com:8080", "User-Agent: Consul Health Check"],
    ),
    check(
        "wget --spider",
        200..=200,
        &["HEAD /readyz HTTP/1.1", "Host: localhost:8080", "User-Agent: Wget/1.21.3", "Accept: */*"],
    ),
];

/// The checks pass if the node is ready, and fail while it starts. Over HTTP/2 the status is the same.
#[test]
fn health_checks_pass_without_configuration() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    // One of three voters cannot finish its start.
    let mut nodes = Nodes::new(3).unwrap();
    nodes.start(1).unwrap();
    let starting = nodes.at.client(1);
    nodes.until("the node listens", || http::get(starting, "/livez").ok()).unwrap();

    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    for Check { sender, head, healthy } in &CHECKS {
        let status = |address| {
            let request = format!("{}\r\n\r\n", head.join("\r\n"));
            http::exchange(address, request.as_bytes(), head[0].starts_with("HEAD")).unwrap().status
        };
        assert!(healthy.contains(&status(node.address())), "{sender}: {}", status(node.address()));
        assert_eq!(status(starting), 503, "{sender}");
    }
    let client = tidegate_tests::http::library().no_proxy().http2_prior_knowledge().build().unwrap();
    for (address, path, status) in [
        (node.address(), "", 200),
        (node.address(), "livez", 200),
        (starting, "livez", 200),
        (starting, "readyz", 503),
        (starting, "", 503),
    ] {
        let response = runtime.block_on(client.get(format!("http://{address}/{path}")).send()).unwrap();
        assert_eq!(response.status(), status, "/{path}");
    }
}
