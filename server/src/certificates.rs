//! Loads a listener's TLS files, and reloads them when they change.
//!
//! Changes are detected by comparing contents rather than modification times, so it does not matter whether a file is
//! overwritten, renamed, or reached through a symbolic link.

use tidegate_api::tls::{Pem, Tls, TlsPurpose, TlsReplacer, TlsSettings};

use crate::config::TlsFiles;
use crate::start::{StartError, off_runtime};

/// Loads a listener's TLS files, if any are configured. A task reloads them when they change, until the returned value
/// and its clones are dropped.
pub(crate) async fn watch(files: Option<&TlsFiles>) -> Result<Option<Tls>, StartError> {
    let Some(files) = files else { return Ok(None) };
    let pem = read(files).await.map_err(StartError::Tls)?;
    let settings = files.settings(&pem).map_err(StartError::Tls)?;
    let expires_at = settings.expires_at();
    let tls = Tls::new(settings);
    report(files, expires_at, "TLS files loaded");
    tokio::spawn(reload(files.clone(), pem, tls.replacer()));
    Ok(Some(tls))
}

async fn reload(files: TlsFiles, mut loaded: Pem, replacer: TlsReplacer) {
    // What the last warning was about. Refused files are checked again each time, because a certificate can become
    // valid later.
    let mut refused = None;
    while replacer.is_used() {
        tokio::time::sleep(files.reload_interval).await;
        let found = read(&files).await;
        if found.as_ref() == Ok(&loaded) {
            refused = None;
            continue;
        }
        let checked: Result<(Pem, TlsSettings), String> =
            found.clone().and_then(|pem| files.settings(&pem).map(|settings| (pem, settings)));
        match checked {
            Ok((pem, settings)) => {
                let expires_at = settings.expires_at();
                replacer.replace(settings);
                report(&files, expires_at, "TLS files reloaded");
                loaded = pem;
                refused = None;
            }
            Err(reason) if refused.as_ref() != Some(&found) => {
                metrics::counter!("tidegate_tls_reload_failures_total", "listener" => listener(&files)).increment(1);
                tracing::warn!("the changed TLS files are not used, and the previous ones remain in effect: {reason}");
                refused = Some(found);
            }
            Err(_) => {}
        }
    }
}

async fn read(files: &TlsFiles) -> Result<Pem, String> {
    let files = files.clone();
    off_runtime(move || files.read()).await
}

fn report(files: &TlsFiles, expires_at: i64, message: &str) {
    metrics::gauge!("tidegate_tls_certificate_expiry_seconds", "listener" => listener(files)).set(expires_at as f64);
    let expires = jiff::Timestamp::from_second(expires_at).unwrap_or(jiff::Timestamp::MAX);
    tracing::info!(listener = listener(files), %expires, "{message}");
}

const fn listener(files: &TlsFiles) -> &'static str {
    match files.purpose {
        TlsPurpose::Clients(_) => "client",
        TlsPurpose::Peers => "peer",
    }
}
