//! Tests of the keys `auth.jwt.<name>.…`.

use super::*;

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
        clock_skew: Duration::from_secs(60),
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
        ("auth.jwt.Corp.issuer", "a", "the name of an issuer has"),
        ("auth.jwt.<name>.issuer", "a", "the name of an issuer has"),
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
        ("auth.jwt.corp.ca.file", "/none", "auth.jwt.corp.ca.file: /none: No such file"),
        ("auth.jwt.corp.ca.file", not_pem.to_str().unwrap(), "no certificate in PEM format"),
    ] {
        let problem = problem(from_set(&[(key, value)]));
        assert!(problem.contains(words), "{key}={value}: {problem}");
    }
    let twice = problem(from_set(&[("auth.jwt.b.issuer", "https://id.example.org"), ("auth.jwt.b.audience", "a")]));
    assert_eq!(twice, "auth.jwt.corp.issuer: auth.jwt.b.issuer has the same value");
}
