//! Reads and writes the contexts file: `tidegate/contexts.toml` in `$XDG_CONFIG_HOME`, or in `~/.config` if that
//! variable is not set. Only its owner may read it.
//!
//! ```toml
//! current = "staging"
//!
//! [contexts.staging]
//! server = "https://events.example.org"
//! ca = "/etc/ssl/example.pem"
//! headers = { x-team = "blue" }
//! login = { token = "tg_…", minted_id = "3f9a1c0e5b7d2a64" }
//! ```

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{DirBuilder, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap_complete::CompletionCandidate;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_client::Secret;

use super::access::Access;
use crate::completion::candidates;
use tidegate_transfer::failure::Failure;
use tidegate_types::suggest::nearest;

/// The size limit for the contexts file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The content of the contexts file. A context is a server URL and its credentials, saved under a name.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Contexts {
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    #[serde(default)]
    contexts: BTreeMap<String, Context>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Context {
    server: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ca: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cert: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cert_key: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, Secret>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    login: Option<Login>,
}

/// The token that `tidegate login` saves in a context. It is sent instead of any `Authorization` header saved there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Login {
    pub(crate) token: Secret,
    /// The token's id, if `login` created the token. `logout` revokes the token only if this id is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) minted_id: Option<String>,
}

/// A context's server URL, and the headers and certificates to use with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) server: String,
    pub(crate) access: Access,
}

impl Context {
    fn new(server: String, access: Access, login: Option<Login>) -> Self {
        Self { server, ca: access.ca, cert: access.cert, cert_key: access.cert_key, headers: access.headers, login }
    }

    /// Returns the context's headers and certificates, without the login token.
    fn access(&self) -> Access {
        let Self { ca, cert, cert_key, headers, .. } = self.clone();
        Access { ca, cert, cert_key, headers, token_file: None }
    }

    fn destination(&self) -> Destination {
        let access = self.login.as_ref().map_or_else(|| self.access(), |login| self.access().with_token(&login.token));
        Destination { server: self.server.clone(), access }
    }
}

/// Returns the path of the contexts file; `None` if neither `XDG_CONFIG_HOME` nor `HOME` is set.
fn path() -> Option<PathBuf> {
    let folder = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = folder("XDG_CONFIG_HOME").or_else(|| folder("HOME").map(|home| home.join(".config")))?;
    Some(base.join("tidegate").join("contexts.toml"))
}

fn failed(path: &Path, reason: impl std::fmt::Display) -> Failure {
    Failure::Local(format!("{}: {reason}", path.display()))
}

fn read_file(path: &Path) -> std::io::Result<Option<Vec<u8>>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Vec::new();
    let length = file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if length as u64 > FILE_BYTES_MAX {
        return Err(std::io::Error::new(ErrorKind::InvalidData, "the file is too large for a list of contexts"));
    }
    Ok(Some(bytes))
}

/// Replaces the file atomically, and creates its folder if that is missing.
fn write_file(path: &Path, text: &str) -> std::io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("/"));
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    // A temporary file has mode 0600.
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path).map_err(|error| error.error)?;
    File::open(folder)?.sync_all()
}

impl Contexts {
    /// Reads the file. A missing file has no contexts.
    pub(crate) fn read() -> Result<Self, Failure> {
        let Some(path) = path() else { return Ok(Self::default()) };
        match read_file(&path).map_err(|error| failed(&path, error))? {
            None => Ok(Self::default()),
            Some(bytes) => Self::parse(&bytes).map_err(|reason| failed(&path, reason)),
        }
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = std::str::from_utf8(bytes).map_err(|_| "the contexts file is not UTF-8".to_owned())?;
        let contexts: Self = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.as_bytes().get(..span.start)).unwrap_or_default();
            let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
            format!("the file is not a list of contexts: line {line}: {}", without_value(error.message()))
        })?;
        match &contexts.current {
            Some(current) if !contexts.contexts.contains_key(current) => {
                Err(format!("current = '{current}' names none of the file's contexts: correct or remove that line"))
            }
            _ => Ok(contexts),
        }
    }

    /// Replaces the file. After a crash, either the old or the new content is there.
    pub(crate) fn write(&self) -> Result<(), Failure> {
        let path = path().ok_or_else(|| {
            Failure::Local("cannot locate the contexts file: neither XDG_CONFIG_HOME nor HOME is set".to_owned())
        })?;
        let text = toml::to_string(self).map_err(|error| failed(&path, error))?;
        write_file(&path, &text).map_err(|error| failed(&path, error))
    }

    /// One context as JSON: `name`, `server` and `current`, and if it has them, `ca`, `cert`, `logged_in` and the names
    /// of its `headers`.
    pub(crate) fn entry(&self, name: &str) -> Value {
        let context = self.contexts.get(name);
        let mut entry = json!({"name": name, "server": context.map(|c| &c.server), "current": self.current.as_deref() == Some(name)});
        if let Some(ca) = context.and_then(|context| context.ca.as_ref()) {
            entry["ca"] = ca.to_string_lossy().into();
        }
        if let Some(cert) = context.and_then(|context| context.cert.as_ref()) {
            entry["cert"] = cert.to_string_lossy().into();
        }
        if context.is_some_and(|context| context.login.is_some()) {
            entry["logged_in"] = true.into();
        }
        if let Some(context) = context.filter(|context| !context.headers.is_empty()) {
            entry["headers"] = context.headers.keys().map(String::as_str).collect();
        }
        entry
    }

    /// Returns each context's name and connection settings, sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, Destination)> {
        self.contexts.iter().map(|(name, context)| (name.as_str(), context.destination()))
    }

    /// Returns the name and connection settings of the context that commands use by default.
    pub(crate) fn current(&self) -> Option<(&str, Destination)> {
        let name = self.current.as_deref()?;
        Some((name, self.contexts.get(name)?.destination()))
    }

    /// Returns the server URL and credentials of the context `name`. `source` is the flag or variable that supplied the
    /// name, for the error message.
    pub(crate) fn destination(&self, name: &str, source: &str) -> Result<Destination, Failure> {
        self.contexts.get(name).map(Context::destination).ok_or_else(|| self.unknown(name, source))
    }

    /// Makes a context the current one.
    pub(crate) fn select(&mut self, name: &str) -> Result<(), Failure> {
        self.destination(name, "")?;
        self.current = Some(name.to_owned());
        Ok(())
    }

    /// Saves a context (a named server URL with credentials). An existing context with this name is replaced
    /// completely, so that a new server never receives the old server's headers. The first context saved becomes the
    /// default.
    pub(crate) fn insert(&mut self, name: &str, Destination { server, access }: Destination) {
        self.contexts.insert(name.to_owned(), Context::new(server, access, None));
        if self.contexts.len() == 1 {
            self.current = Some(name.to_owned());
        }
    }

    /// Returns the name of a saved context whose server URL is `server`. If several match, prefers the current context,
    /// and then one that has a token from `tidegate login`.
    pub(crate) fn name_of(&self, server: &str) -> Option<&str> {
        let matching = self
            .contexts
            .iter()
            .filter(|(_, context)| context.server.trim_end_matches('/') == server.trim_end_matches('/'));
        let best =
            matching.min_by_key(|(name, context)| (self.current.as_ref() != Some(name), context.login.is_none()));
        best.map(|(name, _)| name.as_str())
    }

    /// Returns the headers and certificates that are saved for the URL `server`, provided that `tidegate login` has
    /// stored a token for it.
    pub(crate) fn login_for(&self, server: &str) -> Option<Access> {
        let context = self.contexts.get(self.name_of(server)?)?;
        context.login.is_some().then(|| context.destination().access)
    }

    /// Adds a context that is named after the host of `server`. Returns its name.
    pub(crate) fn add_for(&mut self, server: &str) -> String {
        let after_scheme = server.split_once("://").map_or(server, |(_, after)| after);
        let host: String =
            after_scheme.chars().take_while(|c| c.is_ascii_alphanumeric() || ".-_".contains(*c)).take(56).collect();
        let host = if host.is_empty() { "server" } else { &host };
        let mut names = std::iter::once(host.to_owned()).chain((2_u32..).map(|number| format!("{host}-{number}")));
        let name = names.find(|name| !self.contexts.contains_key(name)).unwrap_or_default();
        self.insert(&name, Destination { server: server.to_owned(), access: Access::default() });
        name
    }

    /// Stores a login token in the context `name`, along with the certificates and other headers given as flags.
    pub(crate) fn log_in(&mut self, name: &str, login: Login, flags: &Access) -> Result<(), Failure> {
        let context = self.contexts.get(name).ok_or_else(|| self.unknown(name, ""))?;
        let access = context.access().and(&flags.clone().with_authorization(None));
        self.contexts.insert(name.to_owned(), Context::new(context.server.clone(), access, Some(login)));
        Ok(())
    }

    /// Removes the login of a context, and returns it.
    pub(crate) fn log_out(&mut self, name: &str) -> Option<Login> {
        self.contexts.get_mut(name)?.login.take()
    }

    /// Removes a context. If it was the current one, there is none afterwards.
    pub(crate) fn remove(&mut self, name: &str) -> Result<(), Failure> {
        self.contexts.remove(name).ok_or_else(|| self.unknown(name, ""))?;
        self.current = self.current.take().filter(|current| current != name);
        Ok(())
    }

    fn unknown(&self, name: &str, source: &str) -> Failure {
        let hint = match nearest(name, self.contexts.keys().map(String::as_str)) {
            Some(near) => format!("; did you mean '{near}'?"),
            None => "; `tidegate context list` lists them".to_owned(),
        };
        Failure::NotFound(format!("there is no context '{name}'{source}{hint}"))
    }
}

/// Removes the offending value from a parse error such as `invalid type: string "…", expected a map`, because the value
/// may be a secret.
fn without_value(message: &str) -> String {
    match (message.split_once(": "), message.rsplit_once(", expected ")) {
        (Some((problem, _)), Some((_, expected))) => format!("{problem}, expected {expected}"),
        _ => message.to_owned(),
    }
}

/// Completes names of contexts.
pub(crate) fn complete(current: &OsStr) -> Vec<CompletionCandidate> {
    let names = Contexts::read().map(|contexts| contexts.contexts.into_keys().collect::<Vec<_>>()).unwrap_or_default();
    candidates(names.into_iter(), current)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Unknown fields and other mistakes in the file are errors that name them.
    #[test]
    fn mistakes_are_refused() {
        let good = b"current = \"a\"\n[contexts.a]\nserver = \"http://x\"\nca = \"/x\"\nheaders = { a = \"b\" }\n";
        let contexts = Contexts::parse(good).unwrap();
        let access = Access::new(&["A: b".to_owned()], None, Some(Path::new("/x"))).unwrap();
        assert_eq!(contexts.current(), Some(("a", Destination { server: "http://x".to_owned(), access })));
        assert_eq!(Contexts::parse(toml::to_string(&contexts).unwrap().as_bytes()).unwrap(), contexts);
        for (bad, word) in [
            (&b"[contexts.a]\nserver = \"x\"\ntoken = \"t\"\n"[..], "token"),
            (b"colour = 1\n", "colour"),
            (b"[contexts.a]\n", "server"),
            (b"current = \"b\"\n", "'b'"),
            (b"\xff", "UTF-8"),
        ] {
            let reason = Contexts::parse(bad).unwrap_err();
            assert!(reason.contains(word), "{reason}");
        }
    }

    /// Parse errors include the line number and never reveal a secret, whichever character is missing from the file.
    #[test]
    fn mistakes_do_not_show_secrets() {
        let reason = |text: &str| Contexts::parse(text.as_bytes()).err().unwrap_or_default();
        let head = "[contexts.a]\nserver = \"x\"\n";
        for headers in ["\"Bearer SECRET, expected \"", "{ authorization = [\"SECRET\"] }", "{ authorization = 5732 }"]
        {
            let reason = reason(&format!("{head}headers = {headers}\n"));
            assert!(
                reason.contains("line 3: invalid type, expected a ")
                    && !reason.contains("SECRET")
                    && !reason.contains("5732"),
                "{reason}"
            );
        }
        let good = format!("{head}headers = {{ authorization = \"Bearer SECRET\" }}\n");
        let mut cut = good.clone();
        let mut mistakes = 0;
        for at in 0..good.len() {
            cut.replace_range(.., &good);
            cut.remove(at);
            for text in [cut.as_str(), &good[..at]] {
                let reason = reason(text);
                mistakes += usize::from(!reason.is_empty());
                assert!(!reason.contains("SECRE") && !reason.contains("ECRET"), "{text}: {reason}");
            }
        }
        assert!(mistakes > 50, "{mistakes}");
    }
}
