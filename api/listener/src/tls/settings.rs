//! Validates PEM certificates, private keys and CA certificates, and builds rustls configurations from them.

use std::fmt;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Whether clients are asked for a certificate (`tls.client.auth`). A certificate that is sent must be valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    None,
    /// Clients are asked for a certificate, but can connect without one.
    Requested,
    /// Clients must present a certificate.
    Required,
}

/// The listener that settings are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsPurpose {
    /// The client listener: TLS 1.2 and 1.3.
    Clients(ClientAuth),
    /// The peer listener and connections to other nodes: TLS 1.3 with mutual authentication.
    Peers,
}

/// The contents of a listener's certificate, key and CA files. Debug output hides them.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// The node's certificate, followed by those of intermediate authorities.
    pub certificate: Vec<u8>,
    /// The private key without a password: PKCS #8, PKCS #1 or SEC 1.
    pub key: Vec<u8>,
    /// The CA certificates that verify the other side's certificate. Unused with [`ClientAuth::None`].
    pub authorities: Vec<u8>,
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pem(…)")
    }
}

/// One of the files of [`Pem`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PemFile {
    /// The file with the node's certificate chain.
    Certificate,
    /// The file with the node's private key.
    Key,
    /// The file with the trusted CA certificates.
    Authorities,
}

/// Why a TLS certificate, key or CA file cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsError {
    /// The file that is wrong.
    pub file: PemFile,
    /// What is wrong with the file. Never includes the file's content.
    pub reason: String,
}

impl PemFile {
    fn error(self, reason: impl fmt::Display) -> TlsError {
        TlsError { file: self, reason: reason.to_string() }
    }
}

/// The validated configuration that TLS handshakes use.
#[derive(Debug)]
pub struct TlsSettings {
    pub(super) listener: Arc<ServerConfig>,
    pub(super) caller: Arc<ClientConfig>,
    expires_at: i64,
}

impl TlsSettings {
    /// Validates the files' contents.
    ///
    /// # Errors
    /// A file lacks the expected content, or the key belongs to another certificate. For [`TlsPurpose::Peers`], also if
    /// a node that trusts the same CAs would reject the certificate now.
    pub fn new(purpose: TlsPurpose, pem: &Pem) -> Result<Self, TlsError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let chain = certificates(&pem.certificate, PemFile::Certificate)?;
        let (_, own) = X509Certificate::from_der(&chain[0])
            .map_err(|_| PemFile::Certificate.error("its first certificate is damaged"))?;
        let expires_at = own.validity().not_after.timestamp();
        let usage = own.extended_key_usage().ok().flatten();
        if usage.is_some_and(|usage| !usage.value.server_auth) {
            return Err(PemFile::Certificate
                .error("its first certificate is not for servers: the extended key usage lacks serverAuth"));
        }
        let identity = Arc::new(SingleCertAndKey::from(certified_key(chain.clone(), &pem.key, &provider)?));
        let (roots, verifier) = authorities(purpose, &pem.authorities, &provider)?;
        let mut versions: &[&SupportedProtocolVersion] = rustls::DEFAULT_VERSIONS;
        let only_latest = [&rustls::version::TLS13];
        if purpose == TlsPurpose::Peers {
            versions = &only_latest;
            verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).map_err(|error| {
                let needs = "it must be valid now, signed by an authority of tls.peer.ca.file, and for both serverAuth and clientAuth";
                PemFile::Certificate.error(format!("other nodes would refuse it ({error}); {needs}"))
            })?;
        }
        let unsupported = |error| PemFile::Key.error(error);
        let listener = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions)
            .map_err(unsupported)?;
        let mut listener = listener.with_client_cert_verifier(verifier).with_cert_resolver(Arc::clone(&identity) as _);
        listener.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        if purpose != TlsPurpose::Clients(ClientAuth::None) {
            // A resumed session skips the check of the client's certificate, which may have expired since.
            listener.session_storage = Arc::new(NoServerSessionStorage {});
            listener.send_tls13_tickets = 0;
        }
        let caller =
            ClientConfig::builder_with_provider(provider).with_protocol_versions(versions).map_err(unsupported)?;
        let caller = caller.with_root_certificates(roots).with_client_cert_resolver(identity);
        Ok(Self { listener: Arc::new(listener), caller: Arc::new(caller), expires_at })
    }

    /// When the node's certificate expires, in seconds since 1970-01-01 UTC.
    pub const fn expires_at(&self) -> i64 {
        self.expires_at
    }
}

/// Parses the certificates in a PEM file, and fails if there is none.
fn certificates(pem: &[u8], file: PemFile) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => {
            Err(file.error("it has no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----"))
        }
        Ok(found) => Ok(found),
        Err(_) => Err(file.error("it is incomplete or not valid PEM")),
    }
}

fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    pem: &[u8],
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    // The parser's error can contain a line of the key.
    let key = PrivateKeyDer::from_pem_slice(pem)
        .map_err(|_| PemFile::Key.error("it has no complete private key in PEM without a password"))?;
    CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            PemFile::Key.error("the key does not belong to the first certificate of the certificate file")
        }
        rustls::Error::InvalidCertificate(error) => PemFile::Certificate
            .error(format!("its first certificate is not valid X.509 v3: {}", super::refusal::reason(&error))),
        _ => PemFile::Key.error("the key is not RSA of 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519"),
    })
}

/// Parses the CA certificates, and builds the verifier that checks client certificates against them.
fn authorities(
    purpose: TlsPurpose,
    pem: &[u8],
    provider: &Arc<CryptoProvider>,
) -> Result<(Arc<RootCertStore>, Arc<dyn ClientCertVerifier>), TlsError> {
    let mut roots = RootCertStore::empty();
    if purpose == TlsPurpose::Clients(ClientAuth::None) {
        return Ok((Arc::new(roots), WebPkiClientVerifier::no_client_auth()));
    }
    for certificate in certificates(pem, PemFile::Authorities)? {
        roots
            .add(certificate)
            .map_err(|error| PemFile::Authorities.error(format!("a certificate is damaged: {error}")))?;
    }
    let roots = Arc::new(roots);
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
    let builder =
        if purpose == TlsPurpose::Clients(ClientAuth::Requested) { builder.allow_unauthenticated() } else { builder };
    Ok((roots, builder.build().map_err(|error| PemFile::Authorities.error(error))?))
}
