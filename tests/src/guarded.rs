//! Starts a node that requires credentials, and sends authenticated requests to it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::http::{Answer, Request};
use crate::live::Socket;
use crate::process::Process;

/// A token, and the node to which it is sent.
#[derive(Debug, Clone)]
pub struct Caller {
    pub address: SocketAddr,
    /// Empty for no credential.
    pub token: String,
}

impl Caller {
    /// A caller without a credential.
    pub fn anonymous(address: SocketAddr) -> Self {
        Self { address, token: String::new() }
    }

    /// The administrator of the node with this data directory.
    pub fn admin(address: SocketAddr, data: &Path) -> anyhow::Result<Self> {
        Ok(Self { address, token: std::fs::read_to_string(data.join("admin.token"))?.trim().to_owned() })
    }

    /// The caller of the same node with another token.
    pub fn with(&self, token: &str) -> Self {
        Self { address: self.address, token: token.to_owned() }
    }

    /// Sends a request with the token.
    pub fn send(&self, request: Request) -> anyhow::Result<Answer> {
        let request = if self.token.is_empty() {
            request
        } else {
            request.header("authorization", format!("Bearer {}", self.token))
        };
        Ok(request.send(self.address)?)
    }

    /// Sends JSON, or no body for `null`.
    pub fn call(&self, method: &str, target: &str, body: &Value) -> anyhow::Result<Answer> {
        let request = Request::new(method, target);
        self.send(if body.is_null() {
            request
        } else {
            request.header("content-type", "application/json").body(body.to_string())
        })
    }

    /// As [`Caller::call`], for a request that has to succeed. Returns its JSON, or `null`.
    pub fn must(&self, method: &str, target: &str, body: &Value) -> anyhow::Result<Value> {
        let response = self.call(method, target, body)?;
        ensure!((200..300).contains(&response.status), "{method} {target}: {}", response.text());
        Ok(serde_json::from_slice(&response.body).unwrap_or_default())
    }

    /// Creates a user with ACLs as [`acl`] reads them, and returns the caller with its key.
    pub fn user(&self, name: &str, acls: &[&str]) -> anyhow::Result<Self> {
        self.must("PUT", &format!("/v1/security/users/{name}"), &json!({}))?;
        self.alter("add", name, acls)?;
        self.secret(&format!("/v1/security/users/{name}/keys"), &json!({}))
    }

    /// Adds or removes ACLs of a user. `field` is `add` or `remove`.
    pub fn alter(&self, field: &str, user: &str, acls: &[&str]) -> anyhow::Result<()> {
        let acls: Vec<_> = acls.iter().map(|text| acl(&format!("User:{user}"), text)).collect();
        self.must("PATCH", "/v1/security/acls", &json!({field: acls})).map(drop)
    }

    /// Mints a token, and returns the caller with it.
    pub fn mint(&self, body: &Value) -> anyhow::Result<Self> {
        self.secret("/v1/security/tokens", body)
    }

    fn secret(&self, target: &str, body: &Value) -> anyhow::Result<Self> {
        Ok(self.with(self.must("POST", target, body)?["token"].as_str().context("no token")?))
    }

    /// The path at which its token is revoked.
    pub fn token_path(&self) -> anyhow::Result<String> {
        let own = self.must("GET", "/v1/security/whoami", &Value::Null)?;
        Ok(format!("/v1/security/tokens/{}", own["token_id"].as_str().context("no token")?))
    }

    /// Opens a socket, and presents the token in `hello`.
    pub fn socket(&self) -> anyhow::Result<Socket> {
        let mut socket = Socket::open(self.address, false)?;
        socket.send(&json!({"op": "hello", "token": self.token}))?;
        let ready = socket.frame()?;
        ensure!(ready["op"] == "ready", "{ready}");
        Ok(socket)
    }
}

/// The JSON of an ACL such as `allow read topic orders`. A name that ends with `*` is a prefix.
pub fn acl(principal: &str, text: &str) -> Value {
    let words: Vec<_> = text.split(' ').collect();
    let name = words.get(3).copied().unwrap_or("*");
    let (pattern, name) =
        name.strip_suffix('*').filter(|it| !it.is_empty()).map_or(("literal", name), |prefix| ("prefixed", prefix));
    json!({
        "principal": principal, "permission": words[0], "operation": words[1], "resource_type": words[2],
        "pattern_type": pattern, "name": name,
    })
}

/// A node with `auth.required`, in a temporary directory.
#[derive(Debug)]
pub struct Guarded {
    pub process: Process,
    pub admin: Caller,
    root: TempDir,
}

impl Guarded {
    /// Starts the node with further arguments.
    pub fn start(arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start_in(tempfile::tempdir()?, arguments)
    }

    fn start_in(root: TempDir, arguments: &[&str]) -> anyhow::Result<Self> {
        let data = root.path().join("data");
        let process = Process::start_with(&data, &[&["--set", "auth.required=true"], arguments].concat())?;
        Ok(Self { admin: Caller::admin(process.address(), &data)?, process, root })
    }

    /// Kills the node, and starts it with these arguments on another port.
    pub fn restart(self, arguments: &[&str]) -> anyhow::Result<Self> {
        self.process.kill()?;
        Self::start_in(self.root, arguments)
    }

    /// The data directory.
    pub fn data(&self) -> PathBuf {
        self.root.path().join("data")
    }
}
