//! Tests of the configuration: precedence and error messages.

use std::io::Write;

use super::*;

fn env(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
}

fn flags(pairs: &[(&'static str, &str, &str)]) -> Vec<Flag> {
    pairs.iter().map(|&(name, key, value)| Flag { name, key: key.to_owned(), value: value.to_owned() }).collect()
}

fn file(name: &str, text: &str) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::File::create(&path).unwrap().write_all(text.as_bytes()).unwrap();
    (dir, path)
}

fn from_file(name: &str, text: &str) -> Result<Loaded, ConfigError> {
    let (_dir, path) = file(name, text);
    load(&Inputs { file: Some(path), ..Inputs::default() })
}

fn from_flags(pairs: &[(&'static str, &str, &str)]) -> Result<Loaded, ConfigError> {
    load(&Inputs { flags: flags(pairs), ..Inputs::default() })
}

fn problem(result: Result<Loaded, ConfigError>) -> String {
    result.unwrap_err().to_string()
}

fn source_of(config: &Config, name: &str) -> String {
    config.settings.iter().find(|s| s.definition.name == name).unwrap().source.to_string()
}

/// All defaults are valid. The node listens on loopback only.
#[test]
fn defaults() {
    let loaded = load(&Inputs::default()).unwrap();
    let config = loaded.config;
    assert_eq!(
        (config.listener.to_string().as_str(), config.node_id.get(), config.cluster.len()),
        ("127.0.0.1:8080", 1, 0)
    );
    assert_eq!(config.data_dir, PathBuf::from("./tidegate-data"));
    assert_eq!(config.limits, Limits::default());
    assert!(loaded.warnings.is_empty());
    for definition in DEFINITIONS {
        assert!(definition.kind.accepts(definition.default), "{}", definition.name);
        assert_eq!(source_of(&config, definition.name), "default");
    }
    assert!(DEFINITIONS.is_sorted_by_key(|d| d.name), "the list is shown in its order");
}

/// Flags win over the environment, which wins over the file, which wins over the defaults. Each value has its source.
#[test]
fn precedence() {
    let (_dir, path) = file("node.toml", "num.partitions = 2\nbroker.rack = \"r1\"\n[node]\nid = 5\n");
    let environment = env(&[
        ("TIDEGATE_NUM_PARTITIONS", "3"),
        ("TIDEGATE_NODE_ID", "6"),
        ("PATH", "/bin"),
        ("TIDEGATE_SERVER", "http://x"),
    ]);
    let flags = flags(&[("--set", "node.id", "7"), ("--data-dir", "log.dirs", "d")]);
    let config = load(&Inputs { file: Some(path.clone()), environment, flags }).unwrap().config;
    assert_eq!(
        (config.node_id.get(), config.cluster[0].config.value.as_str(), config.rack.as_deref()),
        (7, "3", Some("r1"))
    );
    assert_eq!(source_of(&config, "node.id"), "flag --set");
    assert_eq!(config.cluster[0].source.to_string(), "environment TIDEGATE_NUM_PARTITIONS");
    assert_eq!(source_of(&config, "broker.rack"), format!("file {}", path.display()));
}

/// An unknown key is an error that names the nearest key. Other errors are still reported.
#[test]
fn unknown_keys_are_errors() {
    let text = problem(from_file("node.toml", "num.partition = 2\nfoo = 1\n"));
    assert!(text.contains("there is no key 'num.partition'; did you mean 'num.partitions'?"), "{text}");
    assert!(text.contains("there is no key 'foo'"), "{text}");
    let environment = env(&[("TIDEGATE_LISTENER", "127.0.0.1:1")]);
    let text = problem(load(&Inputs { environment, ..Inputs::default() }));
    assert!(
        text.contains("environment TIDEGATE_LISTENER: there is no key 'listener'; did you mean 'listeners'?"),
        "{text}"
    );
    let text = problem(from_flags(&[("--set", "retention.ms", "1")]));
    assert!(text.contains("is a topic's config"), "{text}");
}

/// Variables named after a flag or an alias set the same key. Two variables for one key are refused.
#[test]
fn variables_named_after_flags() {
    let load = |pairs: &[(&str, &str)]| load(&Inputs { environment: env(pairs), ..Inputs::default() });
    let config = load(&[("TIDEGATE_DATA_DIR", "d"), ("TIDEGATE_LISTEN", "127.0.0.1:9"), ("TIDEGATE_BROKER_ID", "4")])
        .unwrap()
        .config;
    assert_eq!((config.data_dir.to_str(), config.listener.port, config.node_id.get()), (Some("d"), 9, 4));
    assert_eq!(source_of(&config, "log.dirs"), "environment TIDEGATE_DATA_DIR");
    for pair in [
        ["TIDEGATE_DATA_DIR", "TIDEGATE_LOG_DIRS"],
        ["TIDEGATE_LOG_DIRS", "TIDEGATE_DATA_DIR"],
        ["TIDEGATE_LOG_DIR", "TIDEGATE_LOG_DIRS"],
    ] {
        let text = problem(load(&pair.map(|name| (name, "d"))));
        assert!(pair.iter().all(|name| text.contains(name)), "{text}");
    }
}

/// Kafka's names for defaults of topics are accepted. The later source wins, and within one source the smaller unit.
#[test]
fn defaults_of_topics() {
    let text = "log.retention.hours=168\nlog.retention.minutes=5\nmessage.max.bytes=2048\nnum.partitions=2\n";
    let (_dir, path) = file("server.properties", text);
    let kept = |flags| {
        let loaded = load(&Inputs { file: Some(path.clone()), flags, ..Inputs::default() }).unwrap();
        loaded
            .config
            .cluster
            .iter()
            .map(|s| format!("{}={}", s.config.definition.name, s.config.value))
            .collect::<Vec<_>>()
    };
    assert_eq!(kept(Vec::new()), ["log.retention.ms=300000", "message.max.bytes=2048", "num.partitions=2"]);
    assert_eq!(kept(flags(&[("--set", "log.retention.hours", "1")]))[0], "log.retention.ms=3600000");
    let text = problem(from_flags(&[("--set", "log.retention.hours", "0"), ("--set", "max.message.bytes", "1")]));
    assert!(
        text.contains("log.retention.hours must be -1")
            && text.contains("the default for all topics is 'message.max.bytes'"),
        "{text}"
    );
}

/// An invalid value is refused with the valid range and its source.
#[test]
fn invalid_values() {
    for (key, bad, says) in [
        ("num.partitions", "0", "a whole number from 1 to 10000"),
        ("num.partitions", "many", "a whole number"),
        ("node.id", "-1", "a whole number from 0"),
        ("insecure.listen", "yes", "true or false"),
        ("log.format", "xml", "one of pretty, json"),
        ("log.level", "loud", "a level"),
        ("log.level", "", "a level"),
        ("cors.origins", "example.org", "a list of origins"),
        ("allowed.hosts", "log.example.com:443", "a list of host names without ports"),
        ("allowed.hosts", "https://log.example.com", "a list of host names"),
        ("allowed.hosts", "log.*.com", "a list of host names"),
        ("limit.body.bytes", "33554433", "33554432"),
    ] {
        let text = problem(from_flags(&[("--set", key, bad)]));
        assert!(text.starts_with(&format!("flag --set: {key} must be")) && text.contains(says), "{text}");
    }
    let text = problem(from_file("node.toml", "node.id = 1.5\nnum.partitions = [[1]]"));
    assert!(text.contains("node.id: the value") && text.contains("num.partitions: the value"), "{text}");
}

/// Kafka's own file can be read. Keys without effect are named in one warning.
#[test]
fn server_properties() {
    let text = "# Kafka\nbroker.id=3\nlisteners=CLIENT://127.0.0.1:9000\nlog.dirs=some/dir\nnum.io.threads=8\nzookeeper.connect=z:2181\nnum.network.threads=3\n";
    let loaded = from_file("server.properties", text).unwrap();
    assert_eq!(
        (loaded.config.node_id.get(), loaded.config.listener.port, loaded.config.data_dir),
        (3, 9000, PathBuf::from("some/dir"))
    );
    assert_eq!(loaded.warnings.len(), 1);
    assert!(
        loaded.warnings[0].ends_with("num.io.threads, num.network.threads, zookeeper.connect"),
        "{}",
        loaded.warnings[0]
    );
    let twice = problem(from_file("server.properties", "broker.id=3\nnode.id=4\n"));
    assert!(twice.contains(":2: 'node.id' is set twice"), "{twice}");
}

/// The error for invalid TOML has its line and a hint.
#[test]
fn broken_toml() {
    let text = problem(from_file("node.toml", "node.id = 1\nlog.dirs=some/dir\n"));
    assert!(text.contains("line 2") && text.contains("*.properties"), "{text}");
    assert!(
        problem(load(&Inputs { file: Some(PathBuf::from("/does/not/exist")), ..Inputs::default() }))
            .contains("/does/not/exist")
    );
}

/// The default of `auto.create.topics.enable` is true only for such a node.
#[test]
fn only_a_local_node_without_accounts_is_open_on_loopback() {
    for (listeners, setting, is_open) in [
        ("CLIENT://127.0.0.1:1,KAFKA://127.0.0.1:2", "insecure.listen", true),
        ("CLIENT://127.0.0.1:1,KAFKA://127.0.0.1:2", "auth.required", false),
        ("CLIENT://127.0.0.1:1,KAFKA://0.0.0.0:2", "insecure.listen", false),
    ] {
        let loaded = from_flags(&[("--set", "listeners", listeners), ("--set", setting, "true")]).unwrap();
        assert_eq!(loaded.config.access.is_open_on_loopback, is_open, "{listeners} {setting}");
    }
}

/// Clients of a listener that other machines can reach need credentials, unless `insecure.listen` is set.
#[test]
fn exposed_listeners() {
    let needs_credentials = |flags: &[_]| from_flags(flags).unwrap().config.access.auth.is_some();
    for open in ["0.0.0.0:8080", "[::]:8080", ":8080", "192.168.1.4:8080", "example.org:80", "CLIENT://0.0.0.0:1"] {
        assert!(needs_credentials(&[("--listen", "listeners", open)]), "{open}");
        assert!(!needs_credentials(&[
            ("--listen", "listeners", open),
            ("--insecure-listen", "insecure.listen", "true")
        ]));
    }
    for closed in ["127.0.0.1:0", "localhost:8080", "[::1]:8080", "127.9.9.9:1"] {
        assert!(!needs_credentials(&[("--listen", "listeners", closed)]), "{closed}");
        assert!(needs_credentials(&[("--listen", "listeners", closed), ("--set", "auth.required", "true")]));
    }
    for (key, value, says) in [
        ("insecure.listen", "true", "contradict"),
        ("listeners", "CLIENT://127.0.0.1:1,PEER://127.0.0.1:2", "other nodes need a secret"),
        ("super.users", "User:a;admin", "'admin' is not"),
        ("super.users", "User:*", "is not"),
        ("auth.cookie.origins", "https://a.example", "cors.origins"),
        ("auth.cookie.name", "a=b", "letters"),
    ] {
        let text = problem(from_flags(&[("--set", "auth.required", "true"), ("--set", key, value)]));
        assert!(text.contains(says), "{key}: {text}");
    }
}

/// Unsupported listeners, addresses and directories are refused with a hint.
#[test]
fn unsupported_values() {
    for (key, bad, says) in [
        ("listeners", "PLAINTEXT://:9092", "there is no listener 'PLAINTEXT'"),
        ("listeners", "CLIENT://127.0.0.1:1,CLIENT://127.0.0.1:2", "one client listener"),
        ("listeners", "PEER://127.0.0.1:1,CONTROLLER://127.0.0.1:2", "one peer listener"),
        ("listeners", "KAFKA://127.0.0.1:1,kafka://127.0.0.1:2", "one Kafka listener"),
        ("advertised.listeners", "KAFKA://:9092", "clients cannot connect"),
        ("listeners", "PEER://0.0.0.0:8081", "need a secret"),
        ("cluster.secret", "short", "at least 16 characters"),
        ("cluster.secret.file", "/nowhere/secret", "No such file"),
        ("cluster.id", "MkU3OEVBNTcwNTJENDM2Qk", "not a UUID"),
        ("controller.quorum.voters", "a:1", "not id@host:port"),
        ("controller.quorum.voters", "1@a:1,1@b:1", "named twice"),
        ("controller.quorum.bootstrap.servers", "0.0.0.0:1", "cannot connect"),
        ("process.roles", "observer", "broker, controller, or both"),
        ("process.roles", "broker", "needs the role controller"),
        ("listeners", "127.0.0.1", "not host:port"),
        ("listeners", "127.0.0.1:70000", "not a port"),
        ("listeners", "::1:80", "brackets"),
        ("listeners", "", "no listener"),
        ("advertised.listeners", "0.0.0.0:80", "clients cannot connect"),
        ("log.dirs", "a,b", "one data directory"),
        ("log.dirs", "", "needs a data directory"),
        ("limit.in.flight.bytes", "1048576", "must not exceed limit.in.flight.bytes"),
    ] {
        let text = problem(from_flags(&[("--set", key, bad)]));
        assert!(text.contains(says), "{key}={bad}: {text}");
    }
}

/// A node has a peer listener only if it is given one, other nodes, or a secret. The secret is never shown.
#[test]
fn peers() {
    let peers = |key, value| from_flags(&[("--set", key, value)]).unwrap().config;
    assert!(peers("node.id", "2").peers.is_none());
    for (key, value) in [
        ("cluster.secret", "0123456789abcdef"),
        ("controller.quorum.voters", "1@a:1"),
        ("controller.quorum.bootstrap.servers", "a:1"),
    ] {
        let config = peers(key, value);
        assert!(!format!("{config:?}").contains("0123456789abcdef"));
        assert_eq!(config.peers.unwrap().listener.to_string(), "127.0.0.1:8081");
    }
}

/// All errors are reported together.
#[test]
fn all_errors_at_once() {
    let error = from_flags(&[
        ("--set", "node.id", "x"),
        ("--set", "nope", "1"),
        ("--set", "log.dirs", "a,b"),
        ("--listen", "listeners", "nowhere"),
    ])
    .unwrap_err();
    assert_eq!(error.problems.len(), 4, "{error}");
}

/// Values of secret keys are hidden, also in debug output.
#[test]
fn secrets_are_not_shown() {
    static SECRET: Definition = Definition { name: "x", kind: Kind::Text, default: "", description: "", secret: true };
    let setting =
        Setting { key: "x".to_owned(), definition: &SECRET, value: "hunter2".to_owned(), source: Source::Default };
    assert_eq!(setting.shown(), "(secret)");
    assert_eq!(format!("{setting:?}"), "x=(secret) (default)");
}

fn from_set(pairs: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
    let required = [("auth.jwt.corp.issuer", "https://id.example.org"), ("auth.jwt.corp.audience", "a,b")];
    from_flags(&required.iter().chain(pairs).map(|(key, value)| ("--set", *key, *value)).collect::<Vec<_>>())
}

/// Two keys are enough, and all four sources give the same issuer.
#[test]
fn every_source_names_issuers() {
    let expected = [IssuerConfig {
        name: "corp".to_owned(),
        issuer: "https://id.example.org".to_owned(),
        audience: vec!["a".to_owned(), "b".to_owned()],
        audience_claim: "aud".to_owned(),
        jwks_file: None,
        token_file: None,
        jwks_uri: None,
        refresh: Duration::from_secs(300),
        authorities: None,
        algorithms: vec!["RS256".to_owned(), "ES256".to_owned()],
        principal_claim: "sub".to_owned(),
        groups_claim: Some("groups".to_owned()),
        prefix: "corp/".to_owned(),
        scope: None,
        clock_skew: Duration::from_secs(60),
        console_client_id: None,
        console_scope: "openid".to_owned(),
    }];
    let environment =
        env(&[("TIDEGATE_AUTH_JWT_CORP_ISSUER", "https://id.example.org"), ("TIDEGATE_AUTH_JWT_CORP_AUDIENCE", "a,b")]);
    for loaded in [
        from_set(&[]),
        from_file("n.toml", "[auth.jwt.corp]\nissuer = 'https://id.example.org'\naudience = ['a', 'b']"),
        from_file("n.properties", "auth.jwt.corp.issuer=https://id.example.org\nauth.jwt.corp.audience=a, b"),
        load(&Inputs { environment, ..Inputs::default() }),
    ] {
        assert_eq!(loaded.unwrap().config.issuers, expected);
    }
}

/// Each issuer has its own values, and an empty value differs from the default.
#[test]
fn issuers_are_separate() {
    let ci = [
        ("auth.jwt.ci.issuer", "jobs"),
        ("auth.jwt.ci.audience", "c"),
        ("auth.jwt.ci.jwks.uri", "http://[::1]:1/keys"),
        ("auth.jwt.ci.principal.prefix", ""),
        ("auth.jwt.ci.groups.claim", ""),
    ];
    let config = from_set(&ci).unwrap().config;
    let found: Vec<_> =
        config.issuers.iter().map(|i| (i.issuer.as_str(), i.prefix.as_str(), i.groups_claim.as_deref())).collect();
    assert_eq!(found, [("jobs", "", None), ("https://id.example.org", "corp/", Some("groups"))]);
    let shown = format!("{:?}", config.settings);
    assert!(
        shown.contains("auth.jwt.ci.issuer=jobs (flag --set)")
            && shown.contains("auth.jwt.corp.principal.prefix=corp/ (default)")
    );
}

/// An open node ignores tokens, and says so.
#[test]
fn an_open_node_warns() {
    assert!(from_set(&[]).unwrap().warnings[0].contains("set auth.required=true"));
    assert!(from_set(&[("auth.required", "true")]).unwrap().warnings.is_empty());
}

/// Each mistake is named with its key.
#[test]
fn mistakes() {
    let (_dir, not_pem) = file("ca.pem", "text");
    for (key, value, words) in [
        ("auth.jwt.corp.audiance", "a", "did you mean 'auth.jwt.corp.audience'?"),
        ("auth.jtw.corp.issuer", "a", "did you mean 'auth.jwt.corp.issuer'?"),
        ("auth.jwt.jwks.uri", "a", "did you mean 'auth.jwt.<name>.jwks.uri'?"),
        ("auth.jwt.Corp.issuer", "a", "the name of an issuer must have"),
        ("auth.jwt.<name>.issuer", "a", "the name of an issuer must have"),
        ("auth.jwt.corp.audience", "", "auth.jwt.corp.audience: this key needs a value"),
        ("auth.jwt.other.audience", "a", "auth.jwt.other.issuer: this key needs a value"),
        ("auth.jwt.corp.algorithms", "RS256,HS256", "algorithms: 'HS256' is not one of"),
        ("auth.jwt.corp.algorithms", "none", "algorithms: 'none' is not one of"),
        ("auth.jwt.corp.issuer", "http://id.example.org", "issuer: the URL must begin with https://"),
        ("auth.jwt.corp.issuer", "id.example.org", "issuer: this is not a URL"),
        ("auth.jwt.corp.jwks.uri", "http://localhost.example.org", "jwks.uri: the URL must begin with https://"),
        ("auth.jwt.corp.jwks.uri", "https://a:b@example.org", "must not contain a name or a password"),
        ("auth.jwt.corp.clock.skew.ms", "-1", "auth.jwt.corp.clock.skew.ms must be a whole number"),
        ("auth.jwt.corp.principal.prefix", "a\tb", "no control characters"),
        ("auth.jwt.corp.scope.actions", "alter", "auth.jwt.corp.scope.actions: list one or more"),
        ("auth.jwt.corp.scope.keys", "user/*", "must name exactly one claim"),
        ("auth.jwt.corp.scope.keys", "{org}/{sub}/*", "must name exactly one claim"),
        ("auth.jwt.corp.scope.keys", "user/{sub}*", "needs a separator"),
        ("auth.jwt.corp.scope.keys", "{sub}/*,room/{rooms}/*", "can produce the same key"),
        ("auth.jwt.corp.scope.keys", "a/{sub}/*,a/{team}/*", "can produce the same key"),
        ("auth.jwt.corp.ca.file", "/none", "auth.jwt.corp.ca.file: /none: No such file"),
        ("auth.jwt.corp.ca.file", not_pem.to_str().unwrap(), "no certificate in PEM format"),
    ] {
        let problem = problem(from_set(&[(key, value)]));
        assert!(problem.contains(words), "{key}={value}: {problem}");
    }
    let twice = problem(from_set(&[("auth.jwt.b.issuer", "https://id.example.org"), ("auth.jwt.b.audience", "a")]));
    assert_eq!(twice, "auth.jwt.corp.issuer: auth.jwt.b.issuer has the same value; each provider needs its own issuer");
}

/// A node has a Kafka listener if it is given one, or no listener at all. Beyond loopback, clients need credentials.
#[test]
fn kafka_listener() {
    let default = from_flags(&[]).unwrap().config.kafka.unwrap();
    assert!(default.is_default && default.address.to_string() == "127.0.0.1:9092");

    let with = |listeners| from_flags(&[("--set", "listeners", listeners)]).unwrap().config;
    assert_eq!(with("127.0.0.1:8080").kafka, None);
    assert!(!with("KAFKA://127.0.0.1:9092").kafka.unwrap().is_default);
    assert!(with("KAFKA://127.0.0.1:9092").access.auth.is_none() && with("KAFKA://:9092").access.auth.is_some());

    let only_advertised = [("--set", "listeners", "127.0.0.1:1"), ("--set", "advertised.listeners", "KAFKA://h:1")];
    assert!(problem(from_flags(&only_advertised)).contains("has no Kafka listener"));
}
