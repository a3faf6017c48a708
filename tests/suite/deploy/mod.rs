//! The files in `deploy/`: image, Compose, systemd unit, dashboard and alerts. These tests need none of those programs:
//! they compare each file with the flags, keys and metrics of the binary. [`proxies`] does run the proxies.

mod health_checks;
mod pages;
mod proxies;
mod query;

use std::collections::BTreeSet;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use query::{Query, Selector};
use serde_json::Value;
use tidegate_tests::http;
use tidegate_tests::oracle::root;
use tidegate_tests::process::{Process, binary};
use tidegate_tests::wait::TIMEOUT;
use tidegate_types::metric::{self, MetricKind};

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn yaml(path: &str) -> Value {
    serde_yaml_ng::from_str(&read(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Labels that Prometheus adds.
const SCRAPED: [&str; 2] = ["instance", "job"];

/// The labels of a selected metric, or an error if the metric, a label or a value does not exist.
fn labels_of(selector: &Selector) -> Result<BTreeSet<&'static str>, String> {
    let Selector { metric: name, matchers } = selector;
    let parts = ["_bucket", "_sum", "_count"];
    let of_histogram = || {
        parts.iter().find_map(|part| {
            metric::definition(name.strip_suffix(part)?).filter(|found| found.kind == MetricKind::Histogram)
        })
    };
    let metric = metric::definition(name).filter(|metric| metric.kind != MetricKind::Histogram).or_else(of_histogram);
    let own = match metric {
        Some(metric) => metric.labels,
        None if name == "up" => &[],
        None if name == "ALERTS" => return Ok(SCRAPED.into()),
        None => return Err(format!("there is no metric {name}")),
    };
    let mut labels: BTreeSet<_> = own.iter().map(|label| label.name).chain(SCRAPED).collect();
    if name.ends_with("_bucket") {
        labels.insert("le");
    }
    for (label, operator, value) in matchers {
        if !labels.contains(label.as_str()) {
            return Err(format!("{name} has no label {label}"));
        }
        let known = own.iter().find(|known| known.name == label).map_or(&[][..], |known| known.values);
        if operator == "=" && !known.is_empty() && !known.contains(&value.as_str()) {
            return Err(format!("{name} has no {label} \"{value}\""));
        }
    }
    Ok(labels)
}

/// Describes the first unknown name in an expression; `None` if all exist.
fn complaint(expression: &str) -> Option<String> {
    let check = || {
        let query = Query::read(expression)?;
        if query.selectors.is_empty() {
            return Err("it names no metric".to_owned());
        }
        let labels: BTreeSet<&str> =
            query.selectors.iter().map(labels_of).collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect();
        match query.groups_by.iter().find(|label| !labels.contains(label.as_str())) {
            Some(label) => Err(format!("nothing in it has the label {label}")),
            None => Ok(()),
        }
    };
    check().err().map(|error| format!("{error}: {expression}"))
}

/// Collects all expressions of a dashboard: those of its panels and of its variables (`label_values(metric, label)`).
fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value.as_str() {
                    Some(text) if name == "expr" => found.push(text.to_owned()),
                    Some(text) if name == "definition" => {
                        let inner = text.strip_prefix("label_values(").and_then(|text| text.strip_suffix(')')).unwrap();
                        let (metric, label) = inner.rsplit_once(',').unwrap();
                        found.push(format!("sum by ({label}) ({metric})"));
                    }
                    _ => expressions(value, found),
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| expressions(value, found)),
        _ => {}
    }
}

/// The dashboard and the alerts use only existing metrics, labels and values.
#[test]
fn dashboard_and_alerts_use_existing_metrics() {
    for wrong in [
        "tidegate_connection > 0",
        "tidegate_log_fsync_seconds > 1",
        r#"tidegate_partitions{state="readonly"}"#,
        r#"up{code="1"}"#,
        "sum by (topic) (tidegate_connections)",
        "1 > 0",
    ] {
        assert!(complaint(wrong).is_some(), "{wrong}");
    }
    let mut found = Vec::new();
    let dashboard: Value = serde_json::from_str(&read("deploy/grafana/tidegate.json")).unwrap();
    expressions(&dashboard, &mut found);
    let alerts = yaml("deploy/prometheus/alerts.yml");
    let rules: Vec<&Value> =
        alerts["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap()).collect();
    found.extend(rules.iter().map(|rule| rule["expr"].as_str().unwrap().to_owned()));
    assert!(found.len() > 40, "{} expressions", found.len());
    let wrong: Vec<String> = found.iter().filter_map(|expression| complaint(expression)).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Each alert describes the fault and what to do, and links to the guide, which describes exactly the existing alerts.
#[test]
fn alerts_link_to_the_guide() {
    let alerts = yaml("deploy/prometheus/alerts.yml");
    let rules: Vec<&Value> =
        alerts["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap()).collect();
    let mut names = BTreeSet::new();
    for rule in rules {
        let name = rule["alert"].as_str().unwrap();
        let annotations = &rule["annotations"];
        assert!(names.insert(name.to_owned()), "{name} is there twice");
        for annotation in ["summary", "description"] {
            assert!(annotations[annotation].as_str().is_some_and(|text| text.len() > 20), "{name} has no {annotation}");
        }
        assert!(["page", "ticket"].contains(&rule["labels"]["severity"].as_str().unwrap_or_default()), "{name}");
        assert_eq!(annotations["runbook"], format!("docs/guide/alerts.md#{}", name.to_lowercase()));
    }
    let guide = read("docs/guide/alerts.md");
    let described: BTreeSet<String> =
        guide.lines().filter_map(|line| line.strip_prefix("## ")).map(str::to_owned).collect();
    assert_eq!(described, names);
}

/// The words of a Dockerfile instruction that is a JSON array.
fn instruction(dockerfile: &str, name: &str) -> Vec<String> {
    let line = dockerfile.lines().rfind(|line| line.starts_with(name)).unwrap_or_else(|| panic!("no {name}"));
    serde_json::from_str(&line[line.find('[').unwrap()..]).unwrap()
}

/// The value of a flag.
fn value_of<'w>(words: &'w [String], flag: &str) -> &'w str {
    let at = words.iter().position(|word| word == flag).unwrap_or_else(|| panic!("no {flag} in {words:?}"));
    &words[at + 1]
}

/// The image's command line starts a node, and its health check reports whether the node is ready.
#[test]
fn the_image_starts_a_node() {
    let dockerfile = read("Dockerfile");
    assert_eq!(instruction(&dockerfile, "ENTRYPOINT"), ["tidegate"]);
    let words = instruction(&dockerfile, "CMD");
    let data_dir = value_of(&words, "--data-dir");
    let listen = value_of(&words, "--listen");
    assert!(dockerfile.contains(&format!("\nVOLUME {data_dir}\n")) && dockerfile.contains("\nUSER tidegate\n"));
    let kafka = value_of(&words, "--kafka-listen");
    let exposed = dockerfile.lines().filter_map(|line| line.strip_prefix("EXPOSE "));
    assert_eq!(exposed.map(|port| format!("0.0.0.0:{port}")).collect::<Vec<_>>(), [listen, kafka]);
    let others: Vec<&str> = words
        .iter()
        .map(String::as_str)
        .filter(|word| !["serve", "--data-dir", data_dir, "--listen", listen, "--kafka-listen", kafka].contains(word))
        .collect();

    let check = instruction(&dockerfile, "HEALTHCHECK");
    let healthy = |url: &str| {
        Command::new(binary().unwrap()).args(&check[1..]).env("TIDEGATE_SERVER", url).output().unwrap().status.code()
    };
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), &others).unwrap();
    let url = node.url();
    assert_eq!(healthy(&url), Some(0));
    node.kill().unwrap();
    assert_eq!(healthy(&url), Some(1));

    // The layer that builds RocksDB copies only the manifests, and needs all of them.
    let workspace: toml::Table = read("Cargo.toml").parse().unwrap();
    for member in workspace["workspace"]["members"].as_array().unwrap() {
        let member = member.as_str().unwrap();
        assert!(dockerfile.contains(&format!("\nCOPY {member}/Cargo.toml {member}/\n")), "{member}");
    }
}

/// Compose publishes ports only on this machine, keeps the data in a volume, and gives the node a valid configuration.
#[test]
fn compose_fits_the_image() {
    let compose = yaml("docker-compose.yml");
    let words = instruction(&read("Dockerfile"), "CMD");
    let strings = |value: &Value| {
        value.as_array().unwrap().iter().map(|text| text.as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let services = compose["services"].as_object().unwrap();
    for (name, service) in services {
        for port in strings(&service["ports"]) {
            assert!(port.starts_with("127.0.0.1:"), "{name} publishes {port}");
        }
        for volume in strings(&service["volumes"]) {
            let source = volume.split(':').next().unwrap();
            let is_there = if source.starts_with('.') {
                root().join(source).exists()
            } else {
                compose["volumes"].get(source).is_some()
            };
            assert!(is_there, "{name}: {source}");
        }
    }
    let node = &services["tidegate"];
    assert!(node.get("command").is_none(), "the image's own is checked");
    let [port, kafka] = ["--listen", "--kafka-listen"].map(|flag| value_of(&words, flag).rsplit(':').next().unwrap());
    assert_eq!(strings(&node["ports"]), [port, kafka].map(|port| format!("127.0.0.1:{port}:{port}")));
    let advertised = format!("CLIENT://127.0.0.1:{port},KAFKA://127.0.0.1:{kafka}");
    assert_eq!(node["environment"]["TIDEGATE_ADVERTISED_LISTENERS"], advertised);
    assert_eq!(strings(&node["volumes"]), [format!("tidegate-data:{}", value_of(&words, "--data-dir"))]);
    let variables =
        node["environment"].as_object().unwrap().iter().map(|(name, value)| (name, value.as_str().unwrap()));
    let checked = Command::new(binary().unwrap()).args(["config", "check"]).envs(variables).output().unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));

    let scraped = &yaml("deploy/prometheus/prometheus.yml")["scrape_configs"][0];
    assert_eq!(
        (&scraped["job_name"], &scraped["static_configs"][0]["targets"][0]),
        (&"tidegate".into(), &format!("tidegate:{port}").into())
    );
}

/// The node notifies systemd when it is ready and when it begins to stop, and the unit's command line is valid.
#[test]
fn systemd_is_notified() {
    let unit = read("deploy/systemd/tidegate.service");
    assert!(unit.contains("\nType=notify\n"));
    let start = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
    let words: Vec<String> = start.split(' ').map(str::to_owned).collect();
    assert_eq!((words[1].as_str(), words.len()), ("serve", 4), "only what is tried below: {start}");
    assert_eq!(value_of(&words, "--data-dir"), "/var/lib/tidegate");
    assert!(unit.contains("\nStateDirectory=tidegate\n"), "the only place that it may write to");

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let next_notification = || {
        let mut state = [0; 100];
        let length = socket.recv(&mut state).unwrap();
        String::from_utf8_lossy(&state[..length]).into_owned()
    };
    let node =
        Process::start_in(&folder.path().join("data"), &[], &[("NOTIFY_SOCKET", path.to_str().unwrap())]).unwrap();
    assert_eq!(next_notification(), "READY=1");
    assert_eq!(http::get(node.address(), "/readyz").unwrap().status, 200);
    node.terminate().unwrap();
    assert_eq!(next_notification(), "STOPPING=1");
    assert!(node.wait().unwrap().0.success());
}
