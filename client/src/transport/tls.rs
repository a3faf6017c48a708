//! Configures TLS: verifies server certificates, presents the client certificate, and explains handshake errors.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_platform_verifier::BuilderVerifierExt;

use crate::auth::secret::Secret;
use crate::error::{Error, Problem};

/// The problem code used when a server rejects the client's certificate, or requires one and gets none.
pub const CLIENT_CERTIFICATE_REFUSED: &str = "client-certificate-refused";

/// The certificates of a client, in PEM format.
#[derive(Debug, Clone, Default)]
pub(crate) struct Certificates {
    /// The authorities that are trusted instead of the system's.
    pub(crate) authorities: Option<Vec<u8>>,
    pub(crate) own: Option<OwnCertificate>,
}

/// The client's certificate chain and private key, for mutual TLS.
#[derive(Debug, Clone)]
pub(crate) struct OwnCertificate {
    pub(crate) chain: Vec<u8>,
    pub(crate) key: Secret,
}

/// Builds the TLS configuration for HTTP/1.1. The system's CA certificates are loaded only if `needs_tls` is set.
pub(crate) fn config(needs_tls: bool, certificates: &Certificates) -> Result<ClientConfig, Error> {
    let refuse = |error: rustls::Error| Error::Input(format!("TLS cannot be set up: {error}"));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(refuse)?;
    let builder = match &certificates.authorities {
        Some(pem) => {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(CustomCaVerifier::new(pem, provider)?))
        }
        None if needs_tls => builder.with_platform_verifier().map_err(refuse)?,
        None => builder.with_root_certificates(RootCertStore::empty()),
    };
    let mut config = match &certificates.own {
        None => builder.with_no_client_auth(),
        Some(OwnCertificate { chain, key }) => {
            let (chain, key) = parse_own(chain, key)?;
            builder.with_client_auth_cert(chain, key).map_err(|error| match error {
                rustls::Error::InvalidCertificate(error) => {
                    Error::Input(format!("the client's certificate cannot be used: {}", reason(&error)))
                }
                error => Error::Input(format!("the client's certificate and key cannot be used together: {error}")),
            })?
        }
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// Parses the client's certificate chain and key. Errors omit the parser's message, because it can quote the key.
fn parse_own(chain: &[u8], key: &Secret) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
    let chain =
        CertificateDer::pem_slice_iter(chain).collect::<Result<Vec<_>, _>>().ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or_else(|| Error::Input("the client's certificate is not in PEM format".to_owned()))?;
    let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes());
    Ok((
        chain,
        key.map_err(|_| Error::Input("the client's key is not an unencrypted private key in PEM format".to_owned()))?,
    ))
}

/// Accepts certificates signed by a configured CA, and also the configured certificates themselves.
///
/// Web PKI rejects a server certificate if its issuer is not configured, or if it is marked as a CA (as by
/// `openssl req -x509`). This verifier accepts both kinds if the user has configured exactly that certificate.
#[derive(Debug)]
struct CustomCaVerifier {
    web_pki: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
}

impl CustomCaVerifier {
    fn new(pem: &[u8], provider: Arc<CryptoProvider>) -> Result<Self, Error> {
        let refuse =
            |reason: &dyn std::fmt::Display| Error::Input(format!("the CA certificates are not valid: {reason}"));
        let given: Vec<_> =
            CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|error| refuse(&error))?;
        if given.is_empty() {
            return Err(refuse(
                &"there is no certificate in PEM format, which begins with -----BEGIN CERTIFICATE-----",
            ));
        }
        let mut roots = RootCertStore::empty();
        given.iter().try_for_each(|certificate| roots.add(certificate.clone())).map_err(|error| refuse(&error))?;
        let web_pki = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .map_err(|error| refuse(&error))?;
        Ok(Self { web_pki, given })
    }
}

/// Whether the certificate was rejected only because it is a CA certificate or has an unknown issuer. The verifier
/// reports these two errors only after it has checked the certificate's validity dates.
fn is_about_origin(error: &rustls::Error) -> bool {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => true,
        rustls::Error::InvalidCertificate(CertificateError::Other(other)) => other.0.to_string() == "CaUsedAsEndEntity",
        _ => false,
    }
}

impl ServerCertVerifier for CustomCaVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.web_pki.verify_server_cert(certificate, intermediates, name, ocsp_response, now) {
            Err(error) if is_about_origin(&error) && self.given.iter().any(|given| given == certificate) => {
                rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.web_pki.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.web_pki.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.web_pki.supported_verify_schemes()
    }
}

/// Returns the error for a connection to `address` that failed, if TLS is the cause.
pub fn explain(address: &str, error: &(dyn std::error::Error + 'static)) -> Option<Error> {
    if let Some(refused) = refusal(error) {
        return Some(refused);
    }
    let error = find(error)?;
    let address = address.trim_end_matches('/').to_owned();
    Some(match error {
        rustls::Error::InvalidCertificate(error) => Error::Certificate { address, reason: reason(error) },
        rustls::Error::InvalidMessage(_) => Error::Connect {
            addresses: address,
            reason: "the server does not speak TLS there: should its address begin with http://?".to_owned(),
        },
        error => Error::Connect { addresses: address, reason: error.to_string() },
    })
}

/// What is wrong with a certificate.
fn reason(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => "no trusted authority has signed it".to_owned(),
        CertificateError::Other(error) if error.0.to_string() == "CaUsedAsEndEntity" => {
            "it is a CA certificate, and is not trusted itself".to_owned()
        }
        CertificateError::Other(error) if error.0.to_string() == "UnsupportedCertVersion" => {
            "it has X.509 version 1; sign it with an extension, such as extendedKeyUsage, to get version 3".to_owned()
        }
        error => error.to_string(),
    }
}

/// Returns an error if the server rejected the client's certificate. With TLS 1.3, the client finds out only after
/// sending a request, but the server has not read that request.
pub(crate) fn refusal(error: &(dyn std::error::Error + 'static)) -> Option<Error> {
    use AlertDescription as Alert;
    let rustls::Error::AlertReceived(alert) = find(error)? else { return None };
    let refused = |reason: &str| format!("the server does not accept the client's certificate: {reason} ({alert:?})");
    let detail = match alert {
        Alert::CertificateRequired => "the server needs a client certificate".to_owned(),
        Alert::UnknownCA => refused("no authority that the server trusts has signed it"),
        Alert::CertificateExpired => refused("it has expired, or is not valid yet"),
        Alert::UnsupportedCertificate => refused("its extended key usage may lack clientAuth"),
        Alert::BadCertificate | Alert::CertificateRevoked | Alert::CertificateUnknown | Alert::DecryptError => {
            refused("the server's log has the reason")
        }
        _ => return None,
    };
    Some(Error::Problem(Box::new(Problem::local(CLIENT_CERTIFICATE_REFUSED, "Client certificate refused", detail))))
}

/// Finds the TLS error among the causes of `error`. I/O errors need unwrapping, because their `source` skips the error
/// that they wrap.
fn find<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        let content = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        next = match content {
            Some(content) => Some(content),
            None => error.source(),
        };
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Two certificates for `localhost`, valid from 2026-12-23 to 2027-01-22, which the same authority signed.
    const SIGNED: [&str; 2] = [
        "\
-----BEGIN CERTIFICATE-----
MIIBqzCCAVCgAwIBAgIUDJ7GawB1Fx8oGiMZAu2JR/vbE5AwCgYIKoZIzj0EAwIw
HDEaMBgGA1UEAwwRcHJpdmF0ZSBhdXRob3JpdHkwHhcNMjYxMjIzMDgyNzAxWhcN
MjcwMTIyMDgyNzAxWjAUMRIwEAYDVQQDDAlsb2NhbGhvc3QwWTATBgcqhkjOPQIB
BggqhkjOPQMBBwNCAATUWIk5inZA17NdJuGbzjrKXkI5QK3+HRKqZQhODvvSzgPY
aDp3K77/eQCcdmFbtPCgvqns1EWgtGE6OkYr8mwuo3gwdjAUBgNVHREEDTALggls
b2NhbGhvc3QwCQYDVR0TBAIwADATBgNVHSUEDDAKBggrBgEFBQcDATAdBgNVHQ4E
FgQUMUZF1qZIUUJxCBa3fu+uuxrhLVswHwYDVR0jBBgwFoAU4JDTIYF2OXCCybRa
8Y0224nusoMwCgYIKoZIzj0EAwIDSQAwRgIhAL1EwW0/VPUf7hiQ+D0lT5NvIHPG
1MJWV2i0lTFkL7dMAiEAjHRRxXKaNkgaHBnDmO9+Sk0d8xVHPwFoFw7gjqk9wpE=
-----END CERTIFICATE-----
",
        "\
-----BEGIN CERTIFICATE-----
MIIBqTCCAVCgAwIBAgIUDJ7GawB1Fx8oGiMZAu2JR/vbE5EwCgYIKoZIzj0EAwIw
HDEaMBgGA1UEAwwRcHJpdmF0ZSBhdXRob3JpdHkwHhcNMjYxMjIzMDgyNzAyWhcN
MjcwMTIyMDgyNzAyWjAUMRIwEAYDVQQDDAlsb2NhbGhvc3QwWTATBgcqhkjOPQIB
BggqhkjOPQMBBwNCAAT43JwU07lEmFMC1U/0sn5hG+OnUajfSTIS8Rzo11zE9tIO
1QlTt8hqzeTN/keKnshcSahpLhBDho4JBv20rfDvo3gwdjAUBgNVHREEDTALggls
b2NhbGhvc3QwCQYDVR0TBAIwADATBgNVHSUEDDAKBggrBgEFBQcDATAdBgNVHQ4E
FgQUcPftofvEYWpSxy6Iz1qyXS6tqGMwHwYDVR0jBBgwFoAU4JDTIYF2OXCCybRa
8Y0224nusoMwCgYIKoZIzj0EAwIDRwAwRAIgVeLvrOA0DBhppSMsE/KIZeR7DAoP
z3nuVPxebHOr11QCIHGuwxcwCZLjRmFtlS1Iey5ytBGxDno+m6fhlOXHmcDf
-----END CERTIFICATE-----
",
    ];

    /// A server's own certificate is accepted if an unknown authority signed it, but not after its last day or for
    /// another name.
    #[test]
    fn a_certificate_of_an_unknown_authority() {
        let given =
            CustomCaVerifier::new(SIGNED[0].as_bytes(), Arc::new(rustls::crypto::ring::default_provider())).unwrap();
        let verify = |pem: &str, name: &'static str, second| {
            let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
            let name = ServerName::try_from(name).unwrap();
            let now = UnixTime::since_unix_epoch(Duration::from_secs(second));
            given
                .verify_server_cert(&certificate, &[], &name, &[], now)
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default()
        };
        let valid = 1_798_100_000;
        let expired = 1_801_000_000;
        assert_eq!(verify(SIGNED[0], "localhost", valid), "");
        for (pem, name, second, help) in [
            (SIGNED[0], "localhost", expired, "expired"),
            (SIGNED[0], "example.org", valid, "not valid for name"),
            (SIGNED[1], "localhost", valid, "UnknownIssuer"),
        ] {
            let error = verify(pem, name, second);
            assert!(error.contains(help), "{error}");
        }
    }

    /// A file without certificates is an error, because the client would then trust no server.
    #[test]
    fn files_of_authorities() {
        for (pem, help) in [
            (&b""[..], "no certificate in PEM"),
            (b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", "no certificate in PEM"),
            (b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "not valid"),
            (b"-----BEGIN CERTIFICATE-----\nAAAA\n", "not valid"),
        ] {
            let error = config(true, &Certificates { authorities: Some(pem.to_vec()), own: None }).unwrap_err();
            assert!(error.to_string().contains(help), "{error}");
        }
    }
}
