//! Generates certificate authorities and certificates for a test, and provides a client that uses them.

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tidegate_tests::http::{Answer, Request, connect, read_answer};

pub(super) type Connection = StreamOwned<ClientConnection, TcpStream>;

pub(super) struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its key in PEM.
pub(super) struct Identity {
    pub(super) certificate: String,
    pub(super) key: String,
}

fn name(parts: &[(DnType, &str)]) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    for (kind, value) in parts {
        name.push(kind.clone(), *value);
    }
    name
}

impl Authority {
    pub(super) fn new(common_name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name = name(&[(DnType::CommonName, common_name)]);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub(super) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Signs a certificate for `host` that `change` has changed.
    pub(super) fn sign(&self, host: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        change(&mut params);
        Identity { certificate: params.signed_by(&key, &self.0).unwrap().pem(), key: key.serialize_pem() }
    }

    pub(super) fn server(&self, host: &str) -> Identity {
        self.sign(host, |_| {})
    }

    pub(super) fn client(&self, subject: &[(DnType, &str)]) -> Identity {
        self.sign("client.example", |params| params.distinguished_name = name(subject))
    }

    /// A client that trusts only this authority.
    pub(super) fn caller(&self, identity: Option<&Identity>) -> Caller {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        Caller(match identity {
            Some(Identity { certificate, key }) => {
                let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
                builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap()).unwrap()
            }
            None => builder.with_no_client_auth(),
        })
    }
}

/// Replaces a file in one step. Returns its path.
pub(super) fn put(folder: &Path, name: &str, content: &str) -> String {
    std::fs::write(folder.join("new"), content).unwrap();
    std::fs::rename(folder.join("new"), folder.join(name)).unwrap();
    folder.join(name).display().to_string()
}

pub(super) struct Caller(pub(super) ClientConfig);

impl Caller {
    /// The handshake is done with the first read or write.
    pub(super) fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        Ok(StreamOwned::new(
            ClientConnection::new(Arc::new(self.0.clone()), address.ip().into()).unwrap(),
            connect(address)?,
        ))
    }

    /// Sends a request on a new connection.
    pub(super) fn send(&self, address: SocketAddr, request: &Request) -> io::Result<Answer> {
        let mut connection = self.connect(address)?;
        connection.write_all(&request.bytes(address))?;
        read_answer(&mut connection, false)
    }

    /// The body of a response that must be successful.
    pub(super) fn must(&self, address: SocketAddr, request: &Request) -> Answer {
        let response = self.send(address, request).unwrap();
        assert!(response.status < 300, "{} {}", response.status, response.text());
        response
    }

    /// The error of a request that must fail in TLS.
    pub(super) fn refusal(&self, address: SocketAddr) -> String {
        self.send(address, &Request::get("/livez")).unwrap_err().to_string()
    }

    pub(super) fn is_accepted(&self, address: SocketAddr) -> bool {
        self.send(address, &Request::get("/livez")).is_ok()
    }

    pub(super) fn metric(&self, address: SocketAddr, series: &str) -> u64 {
        let page = self.must(address, &Request::get("/metrics")).text();
        page.lines()
            .find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
            .unwrap_or_else(|| panic!("no {series}"))
    }
}
