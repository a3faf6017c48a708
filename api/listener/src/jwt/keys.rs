//! Parses an issuer's public keys (a JWKS, RFC 7517), and finds the key that signed a token.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use super::token::{JwtError, Signed};

const KEYS_MAX: usize = 256;
/// Maximum number of keys tried for one token. Only a token without `kid` has more than one candidate.
const CANDIDATES_MAX: usize = 4;
/// The accepted RSA key sizes, 2048 to 4096 bits. RFC 7518 forbids shorter keys, and the library does not support
/// longer ones.
const MODULUS_BYTES: RangeInclusive<usize> = 256..=512;

/// A SHA-256 hash.
pub(super) type Digest = [u8; 32];

pub(super) fn digest(bytes: &[u8]) -> Digest {
    let mut digest = [0; 32];
    digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
    digest
}

/// An issuer's public key, used to verify token signatures.
#[derive(Debug)]
pub(super) struct Key {
    /// The hash of the whole JWK.
    digest: Digest,
    id: Option<String>,
    /// The algorithms that fit the key's type and its `alg`.
    algorithms: Vec<Algorithm>,
    public: DecodingKey,
}

impl Key {
    /// Parses a JWK. Returns `None` if its type is unknown, it is not meant for signatures, or its size is wrong.
    fn parse(jwk: &Value) -> Option<Self> {
        let is_for_signatures = jwk.get("use").is_none_or(|purpose| purpose == "sig")
            && jwk
                .get("key_ops")
                .is_none_or(|operations| operations.as_array().is_some_and(|all| all.contains(&"verify".into())));
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(jwk[name].as_str()?.trim_end_matches('=')).ok();
        // The library panics for a short Ed25519 key.
        let sized = |name: &str, size: usize| bytes(name).filter(|bytes| bytes.len() == size);
        let point =
            |size: usize| Some(DecodingKey::from_ec_der(&[vec![4], sized("x", size)?, sized("y", size)?].concat()));
        let (public, fitting) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => {
                let modulus: Vec<u8> = bytes("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
                let modulus = Some(modulus).filter(|modulus| MODULUS_BYTES.contains(&modulus.len()))?;
                (
                    DecodingKey::from_rsa_raw_components(&modulus, &bytes("e")?),
                    AlgorithmFamily::Rsa.algorithms().to_vec(),
                )
            }
            ("EC", Some("P-256")) => (point(32)?, vec![Algorithm::ES256]),
            ("EC", Some("P-384")) => (point(48)?, vec![Algorithm::ES384]),
            ("OKP", Some("Ed25519")) => (DecodingKey::from_ed_der(&sized("x", 32)?), vec![Algorithm::EdDSA]),
            _ => return None,
        };
        let named: Option<Algorithm> = match jwk.get("alg") {
            Some(name) => Some(name.as_str()?.parse().ok()?),
            None => None,
        };
        let algorithms: Vec<_> =
            fitting.into_iter().filter(|algorithm| named.is_none_or(|named| named == *algorithm)).collect();
        let digest = digest(jwk.to_string().as_bytes());
        let id = jwk["kid"].as_str().map(str::to_owned);
        (is_for_signatures && !algorithms.is_empty()).then_some(Self { digest, id, algorithms, public })
    }
}

/// The usable keys of a JWKS.
#[derive(Debug, Default)]
pub(super) struct KeySet(Vec<Key>);

impl KeySet {
    /// Reads a JWKS, and skips the keys that are not usable.
    pub(super) fn parse(document: &Value) -> Result<Self, String> {
        let keys = document["keys"].as_array().ok_or("the document is not a JWKS: it has no list 'keys'")?;
        if keys.len() > KEYS_MAX {
            return Err(format!("the JWKS has more than {KEYS_MAX} keys"));
        }
        Ok(Self(keys.iter().filter_map(Key::parse).collect()))
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, key: &Digest) -> bool {
        self.0.iter().any(|own| own.digest == *key)
    }

    /// Whether both sets have the same keys, in any order.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.0.iter().all(|key| other.contains(&key.digest)) && other.0.iter().all(|key| self.contains(&key.digest))
    }

    /// The keys that match a token's `alg` and `kid`. If the token or a key has no `kid`, only `alg` has to match.
    pub(super) fn candidates(&self, signed: &Signed) -> impl Iterator<Item = &Key> {
        let has_id = |key: &Key| key.id.is_none() || signed.key_id.is_none() || key.id == signed.key_id;
        self.0.iter().filter(move |key| key.algorithms.contains(&signed.algorithm) && has_id(key)).take(CANDIDATES_MAX)
    }

    /// Returns the digest of the key in this set that signed a token. Returns `None` if no key verifies the signature
    /// and the token does not name one of the keys by its `kid`, because the token may then have been signed with a key
    /// that is not in this set. Can take a few milliseconds.
    ///
    /// # Errors
    /// The token names a key in this set, but that key did not sign it.
    pub(super) fn signer(&self, signed: &Signed) -> Result<Option<Digest>, JwtError> {
        let has_signed = |key: &&Key| {
            jsonwebtoken::crypto::verify(&signed.signature, signed.message.as_bytes(), &key.public, signed.algorithm)
                .unwrap_or(false)
        };
        match self.candidates(signed).find(has_signed) {
            None if signed.key_id.is_some() && self.candidates(signed).any(|key| key.id.is_some()) => {
                Err(JwtError::Invalid("the token's signature is wrong"))
            }
            signer => Ok(signer.map(|key| key.digest)),
        }
    }
}
