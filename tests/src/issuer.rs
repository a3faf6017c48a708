//! An identity provider on loopback. It generates its keys, signs any claims, rotates its keys, and fails on demand.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
pub use jsonwebtoken::Algorithm;
use jsonwebtoken::{EncodingKey, Header};
use parking_lot::Mutex;
use rcgen::KeyPair;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

/// The audience in [`Issuer::settings`] and [`Issuer::claims`].
pub const AUDIENCE: &str = "tidegate";
/// The algorithm that a node allows by default.
pub const ALLOWED: Algorithm = Algorithm::ES256;
/// An algorithm that a node does not allow by default, although the provider publishes a key for it.
pub const NOT_ALLOWED: Algorithm = Algorithm::ES384;

/// A running provider. A node with its [`Issuer::settings`] calls the subject `alice` `User:test/alice`.
#[derive(Debug)]
pub struct Issuer {
    address: SocketAddr,
    url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The published keys; the last one of an algorithm signs.
    keys: Vec<Key>,
    fetches: usize,
    /// The bearer token that requests need.
    token: Option<String>,
    /// The provider whose keys the discovery document names, if it is another one.
    keys_at: Option<String>,
    is_down: bool,
    is_dropped: bool,
}

impl State {
    fn jwks(&self) -> String {
        json!({"keys": self.keys.iter().map(|key| &key.jwk).collect::<Vec<_>>()}).to_string()
    }
}

#[derive(Debug)]
struct Key {
    algorithm: Algorithm,
    private: EncodingKey,
    jwk: Value,
}

impl Key {
    fn generate(algorithm: Algorithm) -> anyhow::Result<Self> {
        let (kind, curve) = if algorithm == ALLOWED {
            (&rcgen::PKCS_ECDSA_P256_SHA256, "P-256")
        } else {
            (&rcgen::PKCS_ECDSA_P384_SHA384, "P-384")
        };
        let pair = KeyPair::generate_for(kind)?;
        let point = &pair.public_key_raw()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let x = URL_SAFE_NO_PAD.encode(x);
        let y = URL_SAFE_NO_PAD.encode(y);
        let jwk = json!({"kty": "EC", "use": "sig", "kid": uuid::Uuid::new_v4(), "crv": curve, "x": x, "y": y});
        Ok(Self { algorithm, private: EncodingKey::from_ec_der(pair.serialized_der()), jwk })
    }
}

impl Issuer {
    /// Starts a provider with plain HTTP.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_with(None)
    }

    /// Starts a provider with HTTPS. The second result is its self-signed certificate in PEM.
    pub fn start_with_tls() -> anyhow::Result<(Self, String)> {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        let tls = builder.with_single_cert(vec![made.cert.der().clone()], key.into())?;
        Ok((Self::start_with(Some(Arc::new(tls)))?, made.cert.pem()))
    }

    fn start_with(tls: Option<Arc<ServerConfig>>) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let url = format!("{}://{address}", if tls.is_some() { "https" } else { "http" });
        let keys = vec![Key::generate(NOT_ALLOWED)?, Key::generate(ALLOWED)?];
        let state = Arc::new(Mutex::new(State { keys, ..State::default() }));
        let issuer = Self { address, url: url.clone(), state: Arc::clone(&state) };
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !state.lock().is_dropped) {
                // A node may end the connection at any time.
                let _ = match tls.clone().map(ServerConnection::new) {
                    Some(Ok(connection)) => answer(StreamOwned::new(connection, stream), &url, &state),
                    _ => answer(stream, &url, &state),
                };
            }
        });
        Ok(issuer)
    }

    /// The value of `iss`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The node's keys and values that make it trust this provider under the name `test`.
    pub fn settings(&self) -> [(&'static str, &str); 2] {
        [("auth.jwt.test.issuer", &self.url), ("auth.jwt.test.audience", AUDIENCE)]
    }

    /// The same as arguments of `tidegate serve`.
    pub fn arguments(&self) -> [String; 2] {
        self.settings().map(|(key, value)| format!("--set={key}={value}"))
    }

    /// Valid claims for `subject` that end in an hour.
    pub fn claims(&self, subject: &str) -> Value {
        json!({"iss": self.url, "aud": AUDIENCE, "sub": subject, "exp": seconds_from_now(3600)})
    }

    /// Signs `claims` with the newest key for `algorithm`.
    ///
    /// # Panics
    /// If the algorithm is neither [`ALLOWED`] nor [`NOT_ALLOWED`].
    pub fn sign(&self, claims: &Value, algorithm: Algorithm) -> String {
        let state = self.state.lock();
        let key = state
            .keys
            .iter()
            .rfind(|key| key.algorithm == algorithm)
            .unwrap_or_else(|| panic!("no key for {algorithm:?}"));
        let mut header = Header::new(algorithm);
        header.kid = key.jwk["kid"].as_str().map(str::to_owned);
        jsonwebtoken::encode(&header, claims, &key.private).unwrap_or_else(|error| panic!("{error}"))
    }

    /// A valid token for `subject`.
    pub fn token(&self, subject: &str) -> String {
        self.sign(&self.claims(subject), ALLOWED)
    }

    /// Publishes a new key for [`ALLOWED`], which signs from now on.
    pub fn rotate(&self) -> anyhow::Result<()> {
        let key = Key::generate(ALLOWED)?;
        self.state.lock().keys.push(key);
        Ok(())
    }

    /// Stops publishing all keys but the newest one.
    pub fn remove_old_keys(&self) {
        let mut state = self.state.lock();
        let old = state.keys.len() - 1;
        state.keys.drain(..old);
    }

    /// A provider that is down closes each connection without a response.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// Returns 403 to requests without this bearer token, as Kubernetes does.
    pub fn require_token(&self, token: &str) {
        self.state.lock().token = Some(token.to_owned());
    }

    /// Names the keys of another provider in the discovery document.
    pub fn refer_to(&self, other: &Self) {
        self.state.lock().keys_at = Some(other.url.clone());
    }

    /// The published keys as a JWKS.
    pub fn jwks(&self) -> String {
        self.state.lock().jwks()
    }

    /// How often the keys were fetched.
    pub fn fetches(&self) -> usize {
        self.state.lock().fetches
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        self.state.lock().is_dropped = true;
        // The connection wakes the thread.
        let _ = TcpStream::connect(self.address);
    }
}

/// A time for `exp` or `nbf`, in seconds since 1970.
pub fn seconds_from_now(seconds: i64) -> i64 {
    SystemClock::new().wall().millis() / 1000 + seconds
}

/// Answers one request: for `/keys` with the JWKS, otherwise with the discovery document.
fn answer(mut stream: impl Read + Write, url: &str, state: &Mutex<State>) -> std::io::Result<()> {
    let head: Vec<String> =
        BufReader::new(&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut state = state.lock();
    let body = match head.first() {
        Some(_) if state.is_down => return Ok(()),
        Some(_)
            if state.token.as_ref().is_some_and(|token| !head.contains(&format!("authorization: Bearer {token}"))) =>
        {
            return stream.write_all(b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        }
        Some(line) if line.starts_with("GET /keys ") => {
            state.fetches += 1;
            state.jwks()
        }
        Some(_) => {
            json!({"issuer": url, "jwks_uri": format!("{}/keys", state.keys_at.as_deref().unwrap_or(url))}).to_string()
        }
        None => return Ok(()),
    };
    stream.write_all(
        format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    stream.flush()
}
