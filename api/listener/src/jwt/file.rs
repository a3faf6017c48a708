//! Reads an issuer's key file or token file. The file is reread at each fetch, because it can be replaced while the
//! node runs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_model::tasks::run_blocking;
use tokio::sync::Mutex;

use super::keys::KeySet;

/// An issuer's key file or token file. Equality compares only the paths.
#[derive(Debug, Clone)]
pub struct IssuerFile {
    path: PathBuf,
    read: fn(&Path) -> io::Result<Vec<u8>>,
    /// Held during a read, so that only one thread is blocked if the file system hangs.
    reading: Arc<Mutex<()>>,
}

impl IssuerFile {
    /// Creates a handle for the file at `path`. `read` loads the file with a size limit, and may block.
    pub fn new(path: PathBuf, read: fn(&Path) -> io::Result<Vec<u8>>) -> Self {
        Self { path, read, reading: Arc::default() }
    }

    /// Reads and parses the file on this thread. An error begins with the path.
    pub(super) fn parse_now<T>(&self, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
        let content = (self.read)(&self.path).map_err(|error| error.to_string());
        content.and_then(|content| parse(&content)).map_err(|reason| format!("{}: {reason}", self.path.display()))
    }

    /// Reads and parses the file on another thread, so that the async runtime is not blocked.
    pub(super) async fn parse<T: Send + 'static>(&self, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
        let reading = Arc::clone(&self.reading).lock_owned().await;
        let file = self.clone();
        let read = move || {
            let _reading = reading;
            file.parse_now(parse)
        };
        run_blocking(read).await.map_err(|error| error.to_string())?
    }
}

impl PartialEq for IssuerFile {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for IssuerFile {}

/// The keys in a file with a JWKS.
pub(super) fn key_set(content: &[u8]) -> Result<KeySet, String> {
    KeySet::parse(&serde_json::from_slice(content).map_err(|error| format!("the file is not JSON: {error}"))?)
}

/// Parses the bearer token in a file. Errors never include the file's content.
pub(super) fn bearer_token(content: &[u8]) -> Result<String, String> {
    let token = content.trim_ascii();
    if token.is_empty() || !token.iter().all(u8::is_ascii_graphic) {
        return Err("the file must have one token (the bearer token), and nothing else".to_owned());
    }
    Ok(String::from_utf8_lossy(token).into_owned())
}
