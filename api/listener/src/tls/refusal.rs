//! Turns certificate errors from TLS handshakes into readable log messages.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError, Error};

/// The log message for a failed TLS handshake with `other`; `None` if the failure is not about a certificate (a port
/// scan, for example).
pub(super) fn line(other: &str, error: &io::Error) -> Option<String> {
    Some(match error.get_ref()?.downcast_ref()? {
        Error::InvalidCertificate(error) => format!("the certificate of {other} is refused: {}", reason(error)),
        Error::NoCertificatesPresented => {
            format!("{other} is refused: it has sent no certificate, and this listener needs one")
        }
        Error::AlertReceived(
            alert @ (Alert::UnknownCA | Alert::BadCertificate | Alert::CertificateExpired | Alert::CertificateUnknown),
        ) => format!("{other} refuses the certificate of this node with the alert {alert:?}"),
        _ => return None,
    })
}

/// Describes a certificate error. The text omits the current time, so that repeated refusals produce identical lines.
pub(super) fn reason(error: &CertificateError) -> String {
    let reason = match error {
        CertificateError::UnknownIssuer => {
            "no trusted authority has signed it, or an intermediate certificate is missing"
        }
        CertificateError::BadSignature => {
            "its signature is wrong; another authority of the same name may have signed it"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => "it is not valid yet",
        CertificateError::Other(other) if other.0.to_string() == "UnsupportedCertVersion" => {
            "it has X.509 version 1; sign it with an extension, such as extendedKeyUsage, to get version 3"
        }
        CertificateError::Other(other) if other.0.to_string() == "CaUsedAsEndEntity" => {
            "it is the certificate of an authority (CA:TRUE)"
        }
        // The text can have names from the certificate.
        other => return other.to_string().replace(char::is_control, " "),
    };
    reason.to_owned()
}
