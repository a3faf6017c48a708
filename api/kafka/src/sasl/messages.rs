//! Parses client messages of the SASL mechanisms PLAIN (RFC 4616), OAUTHBEARER (RFC 7628) and SCRAM (RFC 5802).
//! Each function returns `None` for a malformed message. Unknown extensions are ignored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tidegate_listener::auth::Credential;

/// A credential and the authorization id, which is the user to act as. An empty id means the credential's own user.
pub(super) struct SaslCredential<'m> {
    pub(super) acts_as: String,
    pub(super) credential: Credential<'m>,
}

pub(super) fn plain(message: &str) -> Option<SaslCredential<'_>> {
    let (acts_as, rest) = message.split_once('\0')?;
    let (user, password) = rest.split_once('\0')?;
    // Some clients always send the user name as the authorization id, and with an API key that name is arbitrary.
    let acts_as = if acts_as == user { "" } else { acts_as };
    Some(SaslCredential { acts_as: acts_as.to_owned(), credential: Credential::Password { user, password } })
}

pub(super) fn bearer(message: &str) -> Option<SaslCredential<'_>> {
    let (acts_as, pairs) = split_header(message)?;
    let (scheme, token) = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then(|| SaslCredential { acts_as, credential: Credential::Token(token.trim()) })
}

/// The authorization id of a GS2 header without channel binding (RFC 5801), and the rest of the message.
fn split_header(message: &str) -> Option<(String, &str)> {
    let (id, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let id = if id.is_empty() { id } else { id.strip_prefix("a=")? };
    Some((unescape(id), rest))
}

fn unescape(name: &str) -> String {
    name.replace("=2C", ",").replace("=3D", "=")
}

/// The state of a SCRAM exchange after the client's first message.
pub(super) struct Scram {
    pub(super) user: String,
    pub(super) acts_as: String,
    header: String,
    nonce: String,
    /// The SCRAM messages exchanged so far. The client's proof is a signature of this text.
    signed: String,
}

/// The client's final SCRAM message.
pub(super) struct ScramProof {
    pub(super) signed: String,
    pub(super) proof: Vec<u8>,
}

impl Scram {
    pub(super) fn begin(message: &str, own_nonce: &str) -> Option<Self> {
        let (acts_as, bare) = split_header(message)?;
        let mut attributes = bare.split(',');
        let user = unescape(attributes.next()?.strip_prefix("n=")?);
        let nonce = format!("{}{own_nonce}", attributes.next()?.strip_prefix("r=")?);
        Some(Self { user, acts_as, header: message.strip_suffix(bare)?.to_owned(), nonce, signed: bare.to_owned() })
    }

    /// Builds SCRAM's server-first message, with the nonce, the salt and the iteration count.
    pub(super) fn challenge(&mut self, salt: &[u8], iterations: u32) -> String {
        let challenge = format!("r={},s={},i={iterations}", self.nonce, STANDARD.encode(salt));
        self.signed = format!("{},{challenge}", self.signed);
        challenge
    }

    pub(super) fn finish(&self, message: &str) -> Option<ScramProof> {
        let (unproved, proof) = message.rsplit_once(",p=")?;
        let proof = STANDARD.decode(proof).ok()?;
        let mut attributes = unproved.split(',');
        let header = STANDARD.decode(attributes.next()?.strip_prefix("c=")?).ok()?;

        // librdkafka 2.0.2 prepends its own nonce to the combined nonce. The proof covers the challenge either way.
        let has_nonce = attributes.next()?.strip_prefix("r=")?.ends_with(&self.nonce);
        (has_nonce && header == self.header.as_bytes())
            .then(|| ScramProof { signed: format!("{},{unproved}", self.signed), proof })
    }
}
