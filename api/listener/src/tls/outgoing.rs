//! TLS settings for the node's requests to servers outside the cluster.

use std::error::Error;
use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

/// Builds the TLS settings for requests to external servers. `roots` are the trusted CAs, by default the system's trust
/// store. The trust store is not loaded for plain HTTP (`is_https` is false), because a system may have none.
///
/// # Errors
/// The trust store cannot be read.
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
