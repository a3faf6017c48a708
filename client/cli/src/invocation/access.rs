//! Collects the settings that a command needs to access a node or a proxy in front of it: request headers, trusted CA
//! certificates and the client certificate.
//!
//! The settings come from flags, environment variables or a context. Header values are treated as secrets, so only
//! header names are ever displayed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tidegate_client::{ClientBuilder, RequestHeaders, Secret, Token, TokenSource};
use tidegate_transfer::failure::Failure;

/// The size limit for a line or file that contains headers or certificates.
const FILE_BYTES_MAX: u64 = 4 << 20;
const AUTHORIZATION: &str = "authorization";

/// The headers to send with every request, and the paths of PEM certificate files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Access {
    /// The CA certificates to trust instead of the system's.
    pub(crate) ca: Option<PathBuf>,
    /// The client's certificate.
    pub(crate) cert: Option<PathBuf>,
    /// The client certificate's private key, if it is in a separate file.
    pub(crate) cert_key: Option<PathBuf>,
    /// The HTTP headers to send with every request, keyed by lower-case name.
    pub(crate) headers: BTreeMap<String, Secret>,
    /// The file that the token in the headers comes from.
    pub(crate) token_file: Option<PathBuf>,
}

impl Access {
    /// Reads the values of `--http-header`, `--token` and `--ca`.
    ///
    /// # Errors
    /// A message that omits the values, because they may be secrets.
    pub(crate) fn new(headers: &[String], token: Option<&str>, ca: Option<&Path>) -> Result<Self, String> {
        let mut access = Self::default();
        for text in headers {
            for line in lines(text, "--http-header")? {
                access.add_header(&line)?;
            }
        }
        if let Some(text) = token {
            if access.has_authorization() {
                return Err("--token and the header Authorization cannot be used together".to_owned());
            }
            access = access.with_token(&read_token(text)?);
            // A pipe can be read only once.
            access.token_file =
                text.strip_prefix('@').filter(|path| *path != "-").map(PathBuf::from).filter(|path| path.is_file());
        }
        // Make the path absolute, because a context stores it for commands that run in other directories.
        access.ca = ca.map(std::path::absolute).transpose().map_err(|error| format!("--ca: {error}"))?;
        Ok(access)
    }

    /// Adds the values of `--cert` and `--cert-key`.
    pub(crate) fn with_certificate(self, cert: Option<&Path>, key: Option<&Path>) -> Result<Self, String> {
        if cert.is_none() && key.is_some() {
            return Err("--cert-key needs --cert".to_owned());
        }
        let absolute =
            |path: Option<&Path>| path.map(std::path::absolute).transpose().map_err(|error| format!("--cert: {error}"));
        Ok(Self { cert: absolute(cert)?, cert_key: absolute(key)?, ..self })
    }

    /// Replaces the header `Authorization` with a token.
    pub(crate) fn with_token(self, token: &Secret) -> Self {
        self.with_authorization(Some(format!("Bearer {}", token.expose())))
    }

    /// Replaces the header `Authorization` with a user's name and password.
    pub(crate) fn with_password(self, user: &str, password: &Secret) -> Result<Self, Failure> {
        if user.contains(':') {
            return Err(Failure::Usage("--user takes a name without ':', such as anna".to_owned()));
        }
        Ok(self.with_authorization(Some(format!("Basic {}", STANDARD.encode(format!("{user}:{}", password.expose()))))))
    }

    /// Sets the `Authorization` header to `value`, or removes the header if `value` is `None`.
    pub(crate) fn with_authorization(mut self, value: Option<String>) -> Self {
        self.headers.remove(AUTHORIZATION);
        self.headers.extend(value.map(|value| (AUTHORIZATION.to_owned(), value.into())));
        Self { token_file: None, ..self }
    }

    pub(crate) fn has_authorization(&self) -> bool {
        self.headers.contains_key(AUTHORIZATION)
    }

    /// The token in the header `Authorization`.
    pub(crate) fn token(&self) -> Option<Secret> {
        self.headers.get(AUTHORIZATION)?.expose().strip_prefix("Bearer ").map(Secret::from)
    }

    fn add_header(&mut self, line: &str) -> Result<(), String> {
        let (name, value) = line.split_once(':').ok_or("--http-header: a header is written as 'Name: value'")?;
        RequestHeaders::default().set(name, value).map_err(|error| format!("--http-header: {error}"))?;
        self.headers.insert(name.to_ascii_lowercase(), value.trim().into());
        Ok(())
    }

    /// Merges in the headers and certificates of `other`, which take precedence.
    #[must_use]
    pub(crate) fn and(mut self, other: &Self) -> Self {
        self.headers.extend(other.headers.iter().map(|(name, value)| (name.clone(), value.clone())));
        self.ca = other.ca.clone().or(self.ca);
        if other.cert.is_some() {
            self.cert = other.cert.clone();
            self.cert_key = other.cert_key.clone();
        }
        if other.has_authorization() {
            self.token_file.clone_from(&other.token_file);
        }
        self
    }

    /// The header names, separated by commas.
    pub(crate) fn header_names(&self) -> String {
        self.headers.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Configures a client with the headers and certificates. If the token came from a file, the client rereads the
    /// file when the token is rejected, and when a WebSocket's token expires.
    ///
    /// # Errors
    /// If a certificate file cannot be read.
    pub(crate) fn apply(&self, builder: ClientBuilder) -> Result<ClientBuilder, Failure> {
        let mut headers = RequestHeaders::default();
        self.headers.iter().try_for_each(|(name, value)| headers.set(name, value.expose()))?;
        let mut builder = builder.headers(headers);
        if let Some(path) = &self.ca {
            builder = builder.authorities(read_pem(path, "certificate authorities")?);
        }
        if let Some(path) = &self.cert {
            let chain = read_pem(path, "the client's certificate")?;
            let key = self.cert_key.as_ref().map(|path| read_pem(path, "the certificate's key")).transpose()?;
            builder = builder.certificate(chain.clone(), key.unwrap_or(chain));
        }
        if let Some((path, first)) = self.token_file.as_ref().zip(self.token()) {
            let argument = format!("@{}", path.display());
            builder = builder.token_source(TokenSource::new(move || {
                // If the file no longer contains a token, report the node's rejection of the original token.
                std::future::ready(Ok(Token {
                    secret: read_token(&argument).unwrap_or_else(|_| first.clone()),
                    expires_in: None,
                }))
            }));
        }
        Ok(builder)
    }
}

fn read_pem(path: &Path, content: &str) -> Result<Vec<u8>, Failure> {
    let mut pem = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut pem));
    read.map_err(|error| Failure::Local(format!("cannot read '{}' with {content}: {error}", path.display())))?;
    Ok(pem)
}

/// Returns the token from a `--token` value, which is the token itself, `@FILE` or `@-`.
fn read_token(text: &str) -> Result<Secret, String> {
    let lines = lines(text, "--token")?;
    let [token] = lines.as_slice() else {
        return Err("--token: the file or input must contain exactly one line with a token".to_owned());
    };
    RequestHeaders::default().set_token(token).map_err(|error| format!("--token: {error}"))?;
    Ok(token.as_str().into())
}

/// Returns `text` itself, or the non-empty lines of a file if `text` is `@FILE`. For `@-`, reads only the first line of
/// standard input, because the rest of standard input may contain records to produce.
pub(crate) fn lines(text: &str, flag: &str) -> Result<Vec<String>, String> {
    let Some(path) = text.strip_prefix('@') else { return Ok(vec![text.to_owned()]) };
    file_lines(path).map_err(|error| format!("{flag}: cannot read '{path}': {error}"))
}

/// Returns the non-empty lines of a file, or the first line of standard input for `-`. An error does not name the path.
pub(crate) fn file_lines(path: &str) -> std::io::Result<Vec<String>> {
    if path == "-" {
        let mut line = String::new();
        std::io::stdin().lock().take(FILE_BYTES_MAX).read_line(&mut line)?;
        return Ok(vec![line.trim().to_owned()]);
    }
    let file = BufReader::new(File::open(path)?.take(FILE_BYTES_MAX));
    let lines = file.lines().collect::<Result<Vec<String>, _>>()?;
    Ok(lines.iter().map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(headers: &[&str], token: Option<&str>) -> Result<Access, String> {
        Access::new(&headers.iter().map(|&text| text.to_owned()).collect::<Vec<_>>(), token, None)
    }

    /// A later header replaces an earlier header with the same name, ignoring case.
    #[test]
    fn later_values_win() {
        let context = access(&["X-Api-Key: 1", "X-Team: a:b"], Some("t1")).unwrap();
        let both = context.and(&access(&["x-api-key:2"], Some("t2")).unwrap());
        assert_eq!(both.header_names(), "authorization, x-api-key, x-team");
        let values: Vec<&str> = both.headers.values().map(Secret::expose).collect();
        assert_eq!(values, ["Bearer t2", "2", "a:b"]);
        assert!(!format!("{both:?}").contains("t2"));
    }

    /// A file has one header on each line, or one token.
    #[test]
    fn files() {
        let folder = tempfile::tempdir().unwrap();
        let file = |text: &str| {
            let path = folder.path().join("secret");
            std::fs::write(&path, text).unwrap();
            format!("@{}", path.display())
        };
        assert_eq!(access(&[&file("A: 1\r\n\nB: 2")], None).unwrap().header_names(), "a, b");
        let from_file = access(&[], Some(&file("abc\n"))).unwrap();
        assert_eq!((from_file.token(), from_file.token_file.is_some()), (Some("abc".into()), true));
        assert_eq!(
            from_file.and(&access(&[], Some("other")).unwrap()).token_file,
            None,
            "the file's token must not replace a later one"
        );
        assert!(access(&[], Some(&file("a\nb\n"))).is_err() && access(&[], Some(&file(""))).is_err());
    }

    /// An error message about an invalid value does not contain the value.
    #[test]
    fn wrong_values_are_not_shown() {
        for (headers, token) in [
            (&["secret"][..], None),
            (&["X: secret\x07"], None),
            (&["Content-Length: secret"], None),
            (&[], Some("secret secret")),
            (&[], Some("")),
            (&["Authorization: secret"], Some("secret")),
        ] {
            let error = access(headers, token).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
