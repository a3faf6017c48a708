//! Tests with documents and tokens recorded from real identity providers (`tests/fixtures/identity-providers`).

use super::*;

/// Replays a rotation: the keys and a token before it, with both keys, and after the old key was removed.
async fn replay(name: &str, config: IssuerConfig, caller: &str) {
    let folder = format!("{}/../../tests/fixtures/identity-providers/{name}", env!("CARGO_MANIFEST_DIR"));
    let read = |file: &str| std::fs::read_to_string(format!("{folder}/{file}")).unwrap().trim().to_owned();
    let [before, rotated, after] = ["before", "rotated", "after"].map(|stage| read(&format!("token-{stage}.jwt")));
    let payload = token::parse(&before).unwrap().1;
    let issuer = payload["iss"].as_str().unwrap().to_owned();
    let discovery: Value = serde_json::from_str(&read("discovery.json")).unwrap();
    assert_eq!(discovery["jwks_uri"], fetch::jwks_uri(&discovery, &issuer).unwrap().as_str());

    let provider = Provider::start(&[]).await;
    let publish = |stage: &str| provider.answer("/keys", 200, &read(&format!("jwks-{stage}.json")));
    publish("before");
    provider.clock.set_wall(Timestamp::from_millis(payload["iat"].as_i64().unwrap() * 1000));
    let issuers = provider.issuers(IssuerConfig { issuer, jwks_uri: provider.config().jwks_uri, ..config });
    assert_outcome(issuers.verify(&before).await, caller);
    assert_eq!(issuers.issuers[0].keys.current().count(), 1, "a key for encryption is skipped");
    let mixed = format!("{}.{}", rotated.rsplit_once('.').unwrap().0, after.rsplit_once('.').unwrap().1);

    publish("rotated");
    assert_outcome(issuers.verify(&rotated).await, caller);
    assert_outcome(issuers.verify(&before).await, caller);
    assert_outcome(issuers.verify(&mixed).await, "signature is wrong");

    publish("after");
    provider.clock.advance(refresh::PAUSE);
    let keys = &issuers.issuers[0].keys;
    keys.refetch(&keys.current()).await.unwrap();
    assert_outcome(issuers.verify(&before).await, "does not publish");
    assert_outcome(issuers.verify(&after).await, caller);
    provider.clock.advance(Duration::from_secs(3600));
    assert_outcome(issuers.verify(&after).await, "Expired");
}

#[tokio::test]
async fn keycloak() {
    let principal_claim = "preferred_username".to_owned();
    let groups_claim = Some("realm_access.roles".to_owned());
    replay(
        "keycloak",
        IssuerConfig { principal_claim, groups_claim, ..config() },
        r#"corp/service-account-shop ["corp/writers"]"#,
    )
    .await;
}

#[tokio::test]
async fn oidc_provider() {
    let algorithms = vec!["ES256".to_owned(), "EdDSA".to_owned()];
    replay("oidc-provider", IssuerConfig { algorithms, ..config() }, r#"corp/shop ["corp/writers"]"#).await;
}
