//! JWT tests with generated keys, a fake provider and a manual clock.

mod fetching;
mod recorded;
mod tokens;

use std::collections::HashMap;
use std::time::Duration;

use axum::http::header::LOCATION;
use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tidegate_types::Timestamp;
use tidegate_types::time::ManualClock;
use tokio::sync::watch;

use super::*;

/// The time at which the clocks of the tests start, in seconds.
const NOW: i64 = 1_800_000_000;
const ISSUER: &str = "https://id.example.org";

fn config() -> IssuerConfig {
    IssuerConfig {
        name: "corp".to_owned(),
        issuer: ISSUER.to_owned(),
        audience: vec!["other".to_owned(), "tidegate".to_owned()],
        jwks_uri: None,
        refresh: Duration::from_secs(3600),
        authorities: None,
        audience_claim: "aud".to_owned(),
        jwks_file: None,
        token_file: None,
        algorithms: vec!["RS256".to_owned(), "ES256".to_owned()],
        principal_claim: "sub".to_owned(),
        groups_claim: Some("groups".to_owned()),
        prefix: "corp/".to_owned(),
        scope: None,
        clock_skew: Duration::from_secs(60),
        console_client_id: None,
        console_scope: "openid".to_owned(),
    }
}

/// `object` with the fields of `changes`. Null removes a field.
fn changed(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    object
}

fn claims(changes: &Value) -> Value {
    changed(json!({"iss": ISSUER, "aud": "tidegate", "sub": "alice", "exp": NOW + 600}), changes)
}

/// The outcome in a few words.
fn words(outcome: Result<Verified, JwtError>) -> String {
    match outcome {
        Ok(caller) => format!("{} {:?}", caller.name, caller.groups),
        Err(error) => format!("{error:?}"),
    }
}

#[track_caller]
fn assert_outcome(outcome: Result<Verified, JwtError>, expected: &str) {
    let found = words(outcome);
    assert!(found.contains(expected), "{found}, not {expected}");
}

/// A key for ES256. It signs with ring, which shares no code with the library that verifies.
struct Signer {
    pair: EcdsaKeyPair,
    id: &'static str,
}

impl Signer {
    fn new(id: &'static str) -> Self {
        let kind = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let random = SystemRandom::new();
        Self {
            pair: EcdsaKeyPair::from_pkcs8(
                kind,
                EcdsaKeyPair::generate_pkcs8(kind, &random).unwrap().as_ref(),
                &random,
            )
            .unwrap(),
            id,
        }
    }

    fn jwk(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y)})
    }

    /// A token with changes to a valid header and to valid claims.
    fn sign(&self, header: &Value, payload: &Value) -> String {
        let parts = [changed(json!({"alg": "ES256", "kid": self.id}), header), claims(payload)];
        let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!(
            "{message}.{}",
            URL_SAFE_NO_PAD.encode(self.pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap())
        )
    }

    fn token(&self) -> String {
        self.sign(&json!({}), &json!({}))
    }
}

#[derive(Default)]
struct Served {
    /// Status and body by path. The body of a redirect is its target.
    answers: HashMap<String, (u16, String)>,
    requests: usize,
    /// Whether responses are held back. Their content is fixed when the request arrives.
    is_held: bool,
}

struct Provider {
    url: String,
    served: watch::Sender<Served>,
    clock: Arc<ManualClock>,
}

impl Provider {
    /// Starts a provider that publishes `keys` at `/keys`.
    async fn start(keys: &[Value]) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let served = watch::Sender::new(Served::default());
        let provider =
            Self { url, served: served.clone(), clock: Arc::new(ManualClock::at(Timestamp::from_millis(NOW * 1000))) };
        provider.publish(keys);
        let router = axum::Router::new().fallback(async move |uri: Uri| {
            let (status, body) = served.borrow().answers.get(uri.path()).cloned().unwrap_or((404, String::new()));
            served.send_modify(|served| served.requests += 1);
            drop(served.subscribe().wait_for(|served| !served.is_held).await);
            let status = StatusCode::from_u16(status).unwrap();
            if status.is_redirection() {
                (status, [(LOCATION, body)]).into_response()
            } else {
                (status, body).into_response()
            }
        });
        tokio::spawn(axum::serve(listener, router).into_future());
        provider
    }

    fn answer(&self, path: &str, status: u16, body: &str) {
        self.served.send_modify(|served| drop(served.answers.insert(path.to_owned(), (status, body.to_owned()))));
    }

    fn publish(&self, keys: &[Value]) {
        self.answer("/keys", 200, &json!({"keys": keys}).to_string());
    }

    fn config(&self) -> IssuerConfig {
        IssuerConfig { jwks_uri: Some(format!("{}/keys", self.url)), ..config() }
    }

    fn issuers(&self, config: IssuerConfig) -> Issuers {
        Issuers::new(vec![config], self.clock.clone()).unwrap()
    }
}
