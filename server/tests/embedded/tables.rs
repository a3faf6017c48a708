//! Generates the guide's reference tables from the definitions in the code, and checks that they are current. `make
//! docs` writes them.

use tidegate_server::config;
use tidegate_tests::tables::{check_part, table};
use tidegate_types::{ErrorCode, SideEffects, cluster_config, metric, topic_config};

/// The tables in the guide match the code.
#[test]
fn tables_are_current() {
    check_part("docs/guide/errors.md", "error codes", &error_codes()).unwrap();
    check_part("docs/guide/config.md", "node keys", &node_keys()).unwrap();
    check_part("docs/guide/config.md", "cluster configs", &cluster_configs()).unwrap();
    check_part("docs/guide/config.md", "topic configs", &topic_configs()).unwrap();
    check_part("docs/guide/metrics.md", "metrics", &metrics()).unwrap();
}

fn error_codes() -> String {
    let row = |code: &ErrorCode| {
        vec![
            format!("`{code}`"),
            tidegate_api::error::status_of(*code).as_u16().to_string(),
            (if code.is_retryable() { "yes" } else { "no" }).to_owned(),
            (if code.side_effects() == SideEffects::None { "none" } else { "**possible**" }).to_owned(),
            code.description().to_owned(),
            code.advice().to_owned(),
        ]
    };
    table(&["code", "status", "retryable", "side effects", "meaning", "what to do"], ErrorCode::ALL.iter().map(row))
}

fn node_keys() -> String {
    let row = |d: &config::Definition| {
        vec![format!("`{}`", d.name), default_of(d.name, d.default), d.kind.to_string(), d.description.to_owned()]
    };
    table(
        &["key", "default", "valid values", "meaning"],
        config::DEFINITIONS.iter().chain(config::ISSUER_DEFINITIONS).map(row),
    )
}

fn cluster_configs() -> String {
    let row = |d: &cluster_config::ClusterConfigDefinition| {
        let meaning = d
            .topic_config
            .map_or_else(|| d.description().to_owned(), |name| format!("The default for the topic config `{name}`."));
        vec![format!("`{}`", d.name), default_of(d.name, d.default()), meaning]
    };
    table(&["config", "default", "meaning"], cluster_config::DEFINITIONS.iter().map(row))
}

fn topic_configs() -> String {
    let row = |d: &topic_config::ConfigDefinition| {
        vec![
            format!("`{}`", d.name),
            default_of(d.name, d.default),
            d.kind.to_string(),
            d.description.to_owned(),
            d.effect.to_string(),
        ]
    };
    table(&["config", "default", "valid values", "meaning", "has an effect"], topic_config::DEFINITIONS.iter().map(row))
}

fn metrics() -> String {
    let row = |metric: &metric::MetricDefinition| {
        vec![format!("`{}`", metric.signature()), metric.kind.to_string(), metric.help.to_owned()]
    };
    table(&["metric", "kind", "meaning"], metric::DEFINITIONS.iter().map(row))
}

/// A default value as it is configured, with a readable form in brackets.
fn default_of(name: &str, default: &str) -> String {
    let readable = tidegate_types::amount::readable(name, default);
    match (default, readable) {
        // The definition has the default for one replica only.
        _ if name == "min.insync.replicas" => "a majority of the replicas".to_owned(),
        ("", _) => "(empty)".to_owned(),
        (written, None) => format!("`{written}`"),
        (written, Some(readable)) => format!("`{written}` ({readable})"),
    }
}

/// Defaults are shown as configured, with a readable form.
#[test]
fn defaults_are_readable() {
    for (name, default, shown) in [
        ("a.bytes", "33554432", "`33554432` (32 MiB)"),
        ("limit.header.bytes.per.record", "65536", "`65536` (64 KiB)"),
        ("a.bytes", "1048588", "`1048588`"),
        ("retention.bytes", "-1", "`-1`"),
        ("a.ms", "604800000", "`604800000` (7 days)"),
        ("a.ms", "86400000", "`86400000` (1 day)"),
        ("a.ms", "60000", "`60000` (1 min)"),
        ("a.ms", "9223372036854775807", "`9223372036854775807` (never)"),
        ("a.count", "86400000", "`86400000`"),
        ("a", "", "(empty)"),
        ("min.insync.replicas", "1", "a majority of the replicas"),
    ] {
        assert_eq!(default_of(name, default), shown);
    }
}
