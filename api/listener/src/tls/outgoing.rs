//! TLS for the calls that a node makes to other servers.

use std::error::Error;
use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

/// The settings for calls to servers outside the cluster. Without `roots`, the system's authorities are read, but only
/// if they are needed, because a system may have none.
///
/// # Errors
/// They cannot be read.
pub fn outgoing(roots: Option<RootCertStore>, is_https: bool) -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = match roots {
        None if is_https => builder.with_platform_verifier()?,
        roots => builder.with_root_certificates(roots.unwrap_or_else(RootCertStore::empty)),
    };
    Ok(builder.with_no_client_auth())
}

/// An error and all its causes, as one text.
pub fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
