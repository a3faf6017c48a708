//! Tests when keys are fetched, and how the node handles a faulty provider.

use futures_util::FutureExt;
use futures_util::future::join_all;

use super::super::refresh::PAUSE;
use super::*;

impl Provider {
    fn requests(&self) -> usize {
        self.served.borrow().requests
    }

    async fn until_requests(&self, count: usize) {
        drop(self.served.subscribe().wait_for(|served| served.requests >= count).await);
    }

    fn hold(&self, is_held: bool) {
        self.served.send_modify(|served| served.is_held = is_held);
    }
}

/// All requests with an unknown key share one fetch, and the next one comes after the pause. Known keys do not wait for
/// it.
#[tokio::test]
async fn an_unknown_key_causes_one_fetch() {
    let old = Signer::new("old");
    let new = Signer::new("new");
    let newest = Signer::new("newest");
    let provider = Provider::start(&[old.jwk()]).await;
    let issuers = provider.issuers(provider.config());
    assert_outcome(issuers.verify(&old.token()).await, "corp/alice");
    assert_eq!(provider.requests(), 1);

    provider.publish(&[old.jwk(), new.jwk()]);
    provider.hold(true);
    let tokens: Vec<String> = (0..20).map(|_| new.token()).collect();
    let outcomes = tokio::join!(join_all(tokens.iter().map(|token| issuers.verify(token))), async {
        provider.until_requests(2).await;
        assert_outcome(issuers.verify(&old.token()).await, "corp/alice");
        provider.hold(false);
    });
    assert!(outcomes.0.iter().all(Result::is_ok));

    provider.publish(&[newest.jwk()]);
    provider.clock.advance(PAUSE - Duration::from_millis(1));
    assert_outcome(issuers.verify(&newest.token()).await, "does not publish");
    assert_eq!(provider.requests(), 2);
    provider.clock.advance(Duration::from_millis(1));
    assert_outcome(issuers.verify(&newest.token()).await, "corp/alice");
    assert_outcome(issuers.verify(&tokens[0]).await, "does not publish");
    assert_eq!(provider.requests(), 3);
}

/// A scheduled fetch that started before a key rotation does not cause the new key to be rejected.
#[tokio::test]
async fn a_fetch_in_progress_may_be_too_old() {
    let old = Signer::new("old");
    let new = Signer::new("new");
    let provider = Provider::start(&[old.jwk()]).await;
    let issuers = provider.issuers(IssuerConfig { refresh: Duration::from_millis(50), ..provider.config() });
    assert_outcome(issuers.verify(&old.token()).await, "corp/alice");
    provider.hold(true);
    provider.until_requests(provider.requests() + 1).await;
    provider.publish(&[new.jwk()]);
    let token = new.token();
    let mut waiting = std::pin::pin!(issuers.verify(&token));
    assert!(waiting.as_mut().now_or_never().is_none());
    provider.hold(false);
    assert_outcome(waiting.await, "corp/alice");
}

/// A bad response removes no key. Tokens with unknown keys cannot be verified until a good response arrives.
#[tokio::test]
async fn known_keys_outlast_a_bad_provider() {
    let known = Signer::new("known");
    let unknown = Signer::new("unknown");
    let provider = Provider::start(&[known.jwk()]).await;
    let issuers = provider.issuers(provider.config());
    assert_outcome(issuers.verify(&known.token()).await, "corp/alice");
    let good = json!({"keys": [unknown.jwk()]}).to_string();
    provider.answer("/moved", 200, &good);
    for (status, body) in [
        (500, good.clone()),
        (200, "<html>".to_owned()),
        (200, "{}".to_owned()),
        (200, good.clone() + &" ".repeat(1 << 20)),
        (200, json!({"keys": vec![unknown.jwk(); 257]}).to_string()),
        (302, format!("{}/moved", provider.url)),
    ] {
        provider.answer("/keys", status, &body);
        assert_eq!(words(issuers.verify(&unknown.token()).await), "Unavailable", "{status} {body:.40}");
        assert_outcome(issuers.verify(&known.token()).await, "corp/alice");
        provider.clock.advance(PAUSE);
    }
    provider.answer("/keys", 200, &good);
    assert_outcome(issuers.verify(&unknown.token()).await, "corp/alice");
}

/// A provider that never responds holds a limited number of requests for a limited time.
#[tokio::test]
async fn a_silent_provider() {
    let token = Signer::new("a").token();
    let provider = Provider::start(&[]).await;
    provider.hold(true);
    let issuers = provider.issuers(provider.config());
    let mut waiting: Vec<_> = (0..1024).map(|_| Box::pin(issuers.verify(&token))).collect();
    assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
    assert_eq!(issuers.verify(&token).now_or_never(), Some(Err(JwtError::Unavailable)));
    assert!(join_all(waiting).await.iter().all(|outcome| *outcome == Err(JwtError::Unavailable)));
}

/// The discovery document must belong to the issuer, and must name a safe URL.
#[tokio::test]
async fn discovery() {
    let provider = Provider::start(&[Signer::new("a").jwk()]).await;
    let issuer = format!("{}/realm/", provider.url);
    let keys = format!("{}/keys", provider.url);
    let fetcher = Fetcher::new(&IssuerConfig { issuer: issuer.clone(), ..config() }).unwrap();
    for (document, expected) in [
        (json!({"issuer": issuer, "jwks_uri": keys}), "Ok(1)"),
        (json!({"issuer": issuer.trim_end_matches('/'), "jwks_uri": keys}), "names the issuer"),
        (json!({"issuer": issuer}), "no jwks_uri"),
        (json!({"issuer": issuer, "jwks_uri": "http://192.0.2.1/keys"}), "must begin with https://"),
        (json!([]), "names the issuer null"),
    ] {
        provider.answer("/realm/.well-known/openid-configuration", 200, &document.to_string());
        let found = format!("{:?}", fetcher.fetch().await.map(|keys| keys.count()));
        assert!(found.contains(expected), "{document}: {found}");
    }
}
