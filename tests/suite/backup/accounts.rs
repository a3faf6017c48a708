//! Backing up and restoring accounts.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::http::Request;
use tidegate_tests::process::{self, Process};

const NULL: Value = Value::Null;
/// The user and password are `alice:a password`.
const ALICE: &str = "Basic YWxpY2U6YSBwYXNzd29yZA==";

/// The folder of a backup, and the key files `right` and `wrong`.
pub(crate) struct Vault(TempDir);

impl Vault {
    pub(crate) fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        for name in ["right", "wrong"] {
            fs::write(root.path().join(name), format!("the {name} key of a test\n")).unwrap();
        }
        Self(root)
    }

    fn folder(&self) -> PathBuf {
        self.0.path().join("backup")
    }

    /// The command `backup WORDS` on the folder.
    pub(crate) fn command(&self, caller: &Caller, words: &str) -> std::process::Command {
        let mut command = std::process::Command::new(process::binary().unwrap());
        command.current_dir(self.0.path()).arg("backup").args(words.split(' ')).arg("backup");
        command.args(["--server", &format!("http://{}", caller.address)]).env("TIDEGATE_TOKEN", &caller.token);
        command
    }

    /// Runs that command, which must end with this code and have these words in its messages.
    #[track_caller]
    pub(crate) fn expect(&self, caller: &Caller, words: &str, code: i32, message: &str) {
        let output = self.command(caller, words).output().unwrap();
        let messages = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(code) && messages.contains(message),
            "{words}: {}: {messages}",
            output.status
        );
    }
}

/// A node with the topics `t` and `t-secret`, and the key of `alice`, who may read only the first.
fn source() -> (Guarded, Caller) {
    let node = Guarded::start(&[]).unwrap();
    for topic in ["t", "t-secret"] {
        node.admin.must("PUT", &format!("/v1/topics/{topic}"), &json!({})).unwrap();
    }
    let alice = node.admin.user("alice", &["allow read topic t*", "deny read topic t-secret"]).unwrap();
    node.admin.must("PUT", "/v1/security/users/alice", &json!({"password": "a password"})).unwrap();
    (node, alice)
}

/// The statuses of reading both topics.
fn reads(node: &Guarded, authorization: &str) -> [u16; 2] {
    let read = |topic| {
        Request::get(&format!("/v1/topics/{topic}/partitions/0/records")).header("authorization", authorization)
    };
    ["t", "t-secret"].map(|topic| read(topic).send(node.admin.address).unwrap().status)
}

fn bearer(caller: &Caller) -> String {
    format!("Bearer {}", caller.token)
}

/// Keys, tokens, passwords, ACLs and quotas are as before, also if they take several requests. No later restore undoes
/// a revocation.
#[test]
fn accounts_are_restored_once() {
    let (old, alice) = source();
    let grandchild = alice.mint(&json!({})).unwrap().mint(&json!({})).unwrap();
    let many: Vec<_> = (0..900).map(|number| format!("allow read topic a{number:0200}")).collect();
    old.admin.alter("add", "alice", &Vec::from_iter(many.iter().map(String::as_str))).unwrap();
    old.admin
        .must("PUT", "/v1/security/quotas", &json!({"principal": "User:alice", "rate": {"in_flight": 5}}))
        .unwrap();
    let vault = Vault::new();
    vault.expect(&old.admin, "create --key-file right", 0, "");
    for file in super::files(&vault.folder()) {
        assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("alice"), "{}", file.display());
    }

    let new = Guarded::start(&[]).unwrap();
    vault.expect(&new.admin, "restore --key-file right", 0, "are restored");
    for authorization in [bearer(&alice), bearer(&grandchild), ALICE.to_owned()] {
        assert_eq!(reads(&new, &authorization), [200, 403]);
    }
    assert_eq!(reads(&new, &bearer(&old.admin)), [200, 200]);
    for list in ["/v1/security/acls?limit=1000", "/v1/security/quotas"] {
        assert_eq!(new.admin.must("GET", list, &NULL).unwrap(), old.admin.must("GET", list, &NULL).unwrap());
    }

    let key_path = alice.token_path().unwrap();
    new.admin.must("DELETE", &key_path, &NULL).unwrap();
    let new = new.restart(&[]).unwrap();
    vault.expect(&new.admin, "restore --key-file right", 0, "");
    vault.expect(&old.admin, "create --key-file right", 0, "");
    vault.expect(&new.admin, "restore --key-file right", 0, "accounts from another backup");
    old.admin.must("DELETE", &key_path, &NULL).unwrap();
    vault.expect(&old.admin, "restore --key-file right", 0, "this cluster has newer ones");
    for node in [&new, &old] {
        assert_eq!(reads(node, &bearer(&alice)), [401, 401]);
    }

    crate::security::until_audit_is_written(&new.admin);
    let audit = new.admin.must("GET", "/v1/topics/__audit/partitions/0/records", &NULL).unwrap().to_string();
    assert!(audit.contains("importAccounts") && !audit.contains("stored_key"), "{audit}");
}

/// An open node, a missing or wrong key, and a damaged file are refused before anything is written. A namesake gets no
/// permissions.
#[test]
fn restores_that_would_let_strangers_in_are_refused() {
    let (old, _) = source();
    let vault = Vault::new();
    let data = tempfile::tempdir().unwrap();
    let open_node = Process::start(data.path()).unwrap();
    let open = Caller::anonymous(open_node.address());
    vault.expect(&old.admin, "create", 0, "");
    vault.expect(&open, "restore", 1, "auth.required=true");
    vault.expect(&old.admin, "create -q", 0, "warning: not in the backup: the current accounts");

    let new = Guarded::start(&[]).unwrap();
    vault.expect(&old.admin, "create --key-file right", 0, "");
    vault.expect(&open, "restore --without-accounts", 1, "auth.required=true");
    vault.expect(&new.admin, "restore", 2, "--key-file");
    let sealed = super::files(&vault.folder())
        .into_iter()
        .find(|file| file.extension().is_some_and(|it| it == "sealed"))
        .unwrap();
    let whole = fs::read(&sealed).unwrap();
    for verb in ["verify", "restore"] {
        vault.expect(&new.admin, &format!("{verb} --key-file wrong"), 1, "the key does not decrypt");
        fs::write(&sealed, &whole[1..]).unwrap();
        vault.expect(&new.admin, &format!("{verb} --key-file right"), 1, "is damaged");
        fs::write(&sealed, &whole).unwrap();
    }
    for caller in [&open, &new.admin] {
        assert_eq!(caller.call("GET", "/v1/topics/t", &NULL).unwrap().status, 404);
    }

    let namesake = new.admin.user("alice", &["allow read group g"]).unwrap();
    vault.expect(&new.admin, "restore --key-file right", 1, "delete them first: alice");
    assert_eq!(reads(&new, &bearer(&namesake)), [403, 403]);
    new.admin.must("DELETE", "/v1/security/users/alice", &NULL).unwrap();
    vault.expect(&new.admin, "restore --key-file right", 0, "");
    assert_eq!(reads(&new, ALICE), [200, 403]);
}

/// Lists are filtered by permissions, so a backup by a user with few permissions lacks groups. It says so, and so does
/// its restore.
#[test]
fn missing_permissions_are_named() {
    let (node, _) = source();
    let user = node.admin.user("cron", &["allow describe cluster", "allow read topic *"]).unwrap();
    let vault = Vault::new();

    vault.expect(&user, "create -q", 0, "not in the backup: the groups and queues that the caller may not describe");
    vault.expect(&node.admin, "restore", 0, "not restored: the groups and queues that the caller may not describe");
}

/// The groups of all users do not count against the per-user limit of the administrator who restores them.
#[test]
fn restored_groups_have_no_owner() {
    let (old, _) = source();
    old.admin.consume("g").unwrap();
    let vault = Vault::new();
    vault.expect(&old.admin, "create", 0, "");
    let new = Guarded::start(&[]).unwrap();
    vault.expect(&new.admin, "restore", 0, "");

    let owns = |node: &Guarded| {
        let usage = node.admin.must("GET", "/v1/security/usage", &NULL).unwrap();
        usage["items"]
            .as_array()
            .unwrap()
            .iter()
            .any(|item| item["principal"] == "User:admin" && item.to_string().contains("group_bytes"))
    };
    assert_eq!([&old, &new].map(owns), [true, false]);
}

/// The nightly run meets the new cluster before the restore.
#[test]
fn another_cluster_does_not_replace_the_accounts() {
    let (old, alice) = source();
    let vault = Vault::new();
    vault.expect(&old.admin, "create --key-file right", 0, "");

    let new = Guarded::start(&[]).unwrap();
    vault.expect(&new.admin, "create --key-file right", 1, "the backup of another cluster");
    vault.expect(&new.admin, "restore --key-file right", 0, "");
    assert_eq!(reads(&new, &bearer(&alice)), [200, 403]);
}
