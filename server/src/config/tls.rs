//! The TLS settings, and the reading of the certificate and key files that they name.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tidegate_api::tls::{ClientAuth, Pem, PemFile, TlsError, TlsPurpose, TlsSettings};
use tidegate_storage::io::read_config_file;

use super::values::Values;

/// The names of the settings for a listener's certificate, private key and CA files.
const CLIENT_KEYS: [&str; 3] = ["tls.certificate.file", "tls.key.file", "tls.client.ca.file"];
const PEER_KEYS: [&str; 3] = ["tls.peer.certificate.file", "tls.peer.key.file", "tls.peer.ca.file"];

/// A node's TLS settings, for clients and for other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// The files of the client listener; `None` if it speaks plain HTTP.
    pub client: Option<TlsFiles>,
    /// The files for connections between nodes; `None` if those are not encrypted.
    pub peer: Option<TlsFiles>,
}

/// The paths of one listener's TLS certificate, private key and CA files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// Which listener the files are for.
    pub purpose: TlsPurpose,
    /// The node's certificate and those of intermediate authorities.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// The CA certificates that verify clients or other nodes, if the listener asks them for a certificate.
    pub authorities: Option<PathBuf>,
    /// How often the TLS files are checked for changes, so that they can be reloaded.
    pub reload_interval: Duration,
}

impl TlsConfig {
    /// Reads the `tls.*` configs, and validates the files that they name.
    pub(super) fn of(values: &Values<'_>) -> Result<Self, String> {
        let auth = match values.text("tls.client.auth") {
            "required" => ClientAuth::Required,
            "requested" => ClientAuth::Requested,
            _ => ClientAuth::None,
        };
        match (auth, values.optional("tls.client.ca.file")) {
            (ClientAuth::None, Some(_)) => {
                return Err("tls.client.ca.file: it needs tls.client.auth=requested or required".to_owned());
            }
            (ClientAuth::Requested | ClientAuth::Required, None) => {
                return Err("tls.client.auth: it needs tls.client.ca.file".to_owned());
            }
            _ => {}
        }
        Ok(Self {
            client: TlsFiles::of(values, TlsPurpose::Clients(auth))?,
            peer: TlsFiles::of(values, TlsPurpose::Peers)?,
        })
    }

    /// The scheme of the client listener: `http` or `https`.
    pub const fn scheme(&self) -> &'static str {
        if self.client.is_some() { "https" } else { "http" }
    }
}

impl TlsFiles {
    fn of(values: &Values<'_>, purpose: TlsPurpose) -> Result<Option<Self>, String> {
        let keys = keys(purpose);
        let Some(given) = keys.into_iter().find(|key| values.optional(key).is_some()) else { return Ok(None) };
        let path = |key| values.optional(key).map(PathBuf::from).ok_or_else(|| format!("{given}: it needs {key}"));
        let files = Self {
            purpose,
            certificate: path(keys[0])?,
            key: path(keys[1])?,
            authorities: (purpose != TlsPurpose::Clients(ClientAuth::None)).then(|| path(keys[2])).transpose()?,
            reload_interval: Duration::from_millis(values.number("tls.reload.interval.ms")),
        };
        files.settings(&files.read()?)?;
        Ok(Some(files))
    }

    /// Reads the PEM files, blocking on the disk. An error names the config and the file's path.
    pub(crate) fn read(&self) -> Result<Pem, String> {
        let read = |file| match self.named(file) {
            (key, Some(path)) => read_config_file(path).map_err(|error| format!("{key}: {}: {error}", path.display())),
            (_, None) => Ok(Vec::new()),
        };
        Ok(Pem {
            certificate: read(PemFile::Certificate)?,
            key: read(PemFile::Key)?,
            authorities: read(PemFile::Authorities)?,
        })
    }

    /// Builds TLS settings from the PEM data that [`TlsFiles::read`] returned. An error names the config and the path.
    pub(crate) fn settings(&self, pem: &Pem) -> Result<TlsSettings, String> {
        TlsSettings::new(self.purpose, pem).map_err(|TlsError { file, reason }| {
            let (key, path) = self.named(file);
            format!("{key}: {}: {reason}", path.unwrap_or(Path::new("")).display())
        })
    }

    fn named(&self, file: PemFile) -> (&'static str, Option<&Path>) {
        let [certificate, key, authorities] = keys(self.purpose);
        match file {
            PemFile::Certificate => (certificate, Some(&self.certificate)),
            PemFile::Key => (key, Some(&self.key)),
            PemFile::Authorities => (authorities, self.authorities.as_deref()),
        }
    }
}

const fn keys(purpose: TlsPurpose) -> [&'static str; 3] {
    match purpose {
        TlsPurpose::Clients(_) => CLIENT_KEYS,
        TlsPurpose::Peers => PEER_KEYS,
    }
}
