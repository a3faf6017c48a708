//! The settings that connect a node to its cluster: the peer listener, the shared secret, the other nodes' addresses,
//! and the node's roles.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use tidegate_cluster::Roles;
use tidegate_storage::io::read_config_file;
use tidegate_types::{ClusterId, NodeId};

use super::address::{Address, Listeners};
use super::values::Values;

/// The minimum length of the cluster secret. Anyone who records a handshake can try to guess the secret offline.
const SECRET_CHARS_MIN: usize = 16;
const VOTERS: &str = "controller.quorum.voters";
const SEEDS: &str = "controller.quorum.bootstrap.servers";

/// The value of `cluster.secret`. Debug output hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// The settings for a node's connections to the other nodes of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConfig {
    /// The address to listen on for other nodes. Port 0 means any free port.
    pub listener: Address,
    /// The address advertised to other nodes; `None` means the listener's address.
    pub advertised: Option<Address>,
    /// The shared secret with which nodes authenticate each other, if there is one.
    pub secret: Option<Secret>,
    /// The nodes that bootstrap a new cluster together, with their peer addresses.
    pub initial_voters: BTreeMap<NodeId, String>,
    /// The peer addresses through which a new node joins an existing cluster.
    pub seeds: Vec<String>,
    /// Whether a new node joins automatically, instead of waiting for `tidegate cluster add`.
    pub joins_itself: bool,
    /// Addresses to connect to instead of the nodes' advertised addresses.
    pub routes: BTreeMap<NodeId, String>,
}

impl PeerConfig {
    /// Reads the peer settings. Returns `None` if no peer listener, other node or secret is configured.
    pub(super) fn of(values: &Values<'_>) -> Result<Option<Self>, String> {
        // The errors in these two lists are reported for the client listener.
        let (Ok(listeners), Ok(advertised)) =
            (Listeners::parse(values.text("listeners")), Listeners::parse(values.text("advertised.listeners")))
        else {
            return Ok(None);
        };
        let secret = secret(values)?;
        let initial_voters = nodes(values, VOTERS)?;
        let routes = nodes(values, "peer.routes")?;
        let seeds = values.list(SEEDS).iter().map(|seed| callable(SEEDS, seed)).collect::<Result<Vec<_>, _>>()?;
        if listeners.peer.is_none() && secret.is_none() && initial_voters.is_empty() && seeds.is_empty() {
            return Ok(None);
        }
        let listener = listeners.peer.unwrap_or_else(|| Address { host: "127.0.0.1".to_owned(), port: 8081 });
        if !listener.is_loopback() && secret.is_none() {
            return Err(format!(
                "listeners: the peer listener {listener} is open to other machines, so the nodes need a secret: set cluster.secret or \
                 cluster.secret.file"
            ));
        }
        advertised.peer.as_ref().map(|address| callable("advertised.listeners", &address.to_string())).transpose()?;
        let joins_itself = values.text("controller.quorum.auto.join.enable") == "true";
        Ok(Some(Self { listener, advertised: advertised.peer, secret, initial_voters, seeds, joins_itself, routes }))
    }

    /// Whether the configuration names nodes other than `own`. If so, the node never bootstraps a cluster by itself.
    pub fn knows_others(&self, own: NodeId) -> bool {
        !self.seeds.is_empty() || self.initial_voters.keys().any(|voter| *voter != own)
    }
}

pub(super) fn roles(values: &Values<'_>) -> Result<Roles, String> {
    let names = values.list("process.roles");
    let has = |role: &str| names.iter().any(|name| name == role);
    if names.is_empty() || names.iter().any(|name| name != "broker" && name != "controller") {
        return Err("process.roles: the roles are broker, controller, or both".to_owned());
    }
    let own = NodeId::new(values.number("node.id"));
    let initial_voters = nodes(values, VOTERS).unwrap_or_default();
    let is_initial_voter =
        initial_voters.contains_key(&own) || (values.optional(VOTERS).is_none() && values.optional(SEEDS).is_none());
    if is_initial_voter && !has("controller") {
        return Err(format!(
            "process.roles: a node that bootstraps a cluster needs the role controller; add that role, or \
             name other nodes in {SEEDS} to join their cluster"
        ));
    }
    Ok(Roles { broker: has("broker"), controller: has("controller") })
}

pub(super) fn cluster_id(values: &Values<'_>) -> Result<Option<ClusterId>, String> {
    let parse =
        |text: &str| text.parse().map(ClusterId::new).map_err(|_| format!("cluster.id: '{text}' is not a UUID"));
    values.optional("cluster.id").map(parse).transpose()
}

fn secret(values: &Values<'_>) -> Result<Option<Secret>, String> {
    let secret = match (values.optional("cluster.secret"), values.optional("cluster.secret.file")) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => return Err("cluster.secret: set this key or cluster.secret.file, not both".to_owned()),
        (Some(secret), None) => secret.to_owned(),
        (None, Some(path)) => {
            let refuse = |reason: &dyn fmt::Display| format!("cluster.secret.file: {path}: {reason}");
            let bytes = read_config_file(Path::new(path)).map_err(|error| refuse(&error))?;
            String::from_utf8(bytes).map_err(|_| refuse(&"it is not UTF-8"))?.trim().to_owned()
        }
    };
    if secret.chars().count() < SECRET_CHARS_MIN {
        return Err(format!(
            "cluster.secret: the secret must have at least {SECRET_CHARS_MIN} characters; `openssl rand -hex 16` \
             makes one"
        ));
    }
    Ok(Some(Secret(secret)))
}

/// Reads a list of `id@host:port`.
fn nodes(values: &Values<'_>, key: &'static str) -> Result<BTreeMap<NodeId, String>, String> {
    let mut nodes = BTreeMap::new();
    for entry in values.list(key) {
        let parsed = entry.split_once('@').and_then(|(id, address)| Some((id.parse::<u32>().ok()?, address)));
        let (id, address) = parsed.ok_or_else(|| format!("{key}: '{entry}' is not id@host:port"))?;
        if nodes.insert(NodeId::new(id.into()), callable(key, address)?).is_some() {
            return Err(format!("{key}: node {id} is named twice"));
        }
    }
    Ok(nodes)
}

/// Checks that a peer address has a specific host and port, so that nodes can connect to it.
fn callable(key: &str, text: &str) -> Result<String, String> {
    let address = Address::parse(text).map_err(|reason| format!("{key}: {reason}"))?;
    if address.is_unspecified() || address.port == 0 {
        return Err(format!("{key}: nodes cannot connect to '{address}'; a wildcard host or port 0 is not allowed"));
    }
    Ok(address.to_string())
}
