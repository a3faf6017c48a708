//! The command line against a node that needs credentials.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tidegate_client::security::{AclTemplate, NewToken, UserChange};
use tidegate_client::{NewRecord, ProduceOptions};
use tidegate_tests::process::binary;
use tokio::net::{TcpListener, TcpStream};

use super::terminal::on_terminal;
use super::transcript::Scene;
use super::{Person, Ran, node};
use crate::client::tokens::Secured;

fn run(person: &Person, line: &str, input: &str) -> Ran {
    person.run_with(&line.split(' ').collect::<Vec<_>>(), input)
}

#[track_caller]
fn ok(ran: Ran) -> String {
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    ran.stdout
}

/// Commands for logins, tokens, users, ACLs and quotas.
#[tokio::test]
async fn transcript() {
    let site = Secured::start().await;
    for name in ["till-1", "till-2", "till-3"] {
        site.admin.bind_producer(name).await.unwrap();
    }
    let person = Person::new(Some(site.node.url()));
    let [data, home] = [site.data.path(), person.home.path()].map(|path| path.to_str().unwrap().to_owned());
    let names = vec![("127.0.0.1:8080", site.node.address().to_string()), ("DATA", data), ("~", home)];
    Scene { person: &person, names, measures: false }.check("security.txt");
}

/// A login stores a token and no password, in a file that only its owner reads. No other server gets it. `logout`
/// revokes it.
#[tokio::test]
async fn logins() {
    let site = Secured::start().await;
    let other = Secured::start().await;
    site.admin.put_user("anna", &UserChange { password: Some("correct horse".into()), groups: None }).await.unwrap();
    let person = Person::new(None);
    assert!(
        run(&person, "login --user anna --server events.invalid:8080", "")
            .stderr
            .contains("needs an address with https://")
    );
    ok(run(&person, &format!("login --user anna --server {}", site.node.url()), "correct horse\n"));
    let file = std::fs::read_to_string(person.contexts()).unwrap();
    assert!(file.contains("tg_") && !file.contains("horse") && !file.contains("Basic"), "{file}");
    assert_eq!(std::fs::metadata(person.contexts()).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(ok(run(&person, "whoami -o name", "")), "User:anna\n");
    assert!(!ok(run(&person, "context list -o json", "")).contains("tg_"));
    assert!(
        run(&person, &format!("whoami -o json --server {}", other.node.url()), "")
            .stderr
            .contains(r#""reason":"missing""#)
    );
    ok(run(&person, "logout", ""));
    assert!(!std::fs::read_to_string(person.contexts()).unwrap().contains("tg_"));
    assert_eq!(site.admin.list_tokens(Some("User:anna")).await.unwrap(), []);
}

/// A terminal does not show the password. Its echo is on again after the input, and after Ctrl-C.
#[tokio::test]
async fn passwords_are_not_shown() {
    let site = Secured::start().await;
    site.admin.put_user("anna", &UserChange { password: Some("correct horse".into()), groups: None }).await.unwrap();
    let home = tempfile::tempdir().unwrap();
    let program = binary().unwrap();
    let url = site.node.url();
    let login =
        format!("XDG_CONFIG_HOME={} {} login --user anna --server {url}", home.path().display(), program.display());
    for (typed, words) in [("correct horse\n", "logged in as User:anna"), ("correct horse\x03", "code 130")] {
        let (mut child, done) = on_terminal(&format!("trap : INT; {login}; echo code $?; stty -a"));
        let mut keys = child.stdin.take().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let mut prompt = Vec::new();
        out.read_until(b':', &mut prompt).unwrap();
        assert_eq!(prompt, b"password:");
        keys.write_all(typed.as_bytes()).unwrap();
        let mut seen = String::new();
        out.read_to_string(&mut seen).unwrap();
        assert!(
            seen.contains(words) && !seen.contains("horse") && seen.split_whitespace().any(|mode| mode == "echo"),
            "{seen}"
        );
        drop((keys, done));
        child.wait().unwrap();
    }
}

/// Commands for records need only the templates. `bench` and `backup` work with an administrator's token.
#[tokio::test]
async fn commands_with_tokens() {
    let site = Secured::start().await;
    let person = Person::new(Some(site.node.url()));
    let writer = site.user("w", AclTemplate::Producer).await;
    let reader = site.user("r", AclTemplate::Consumer).await;
    let writer = writer.expose();
    let reader = reader.expose();
    ok(run(&person, &format!("produce t --key k --token {writer}"), "one\ntwo\n"));
    for line in ["consume t", "consume t --group g --from start", "tail t", "find t --key k"] {
        assert_eq!(ok(run(&person, &format!("{line} --token {reader}"), "")), "one\ntwo\n", "{line}");
    }
    for (line, advice) in [
        (format!("produce t --token {reader}"), "User:r write topic:"),
        (format!("consume t --token {writer}"), "User:w read topic:t"),
    ] {
        let ran = run(&person, &line, "three\n");
        assert_eq!(ran.code, Some(4), "{}", ran.stderr);
        assert!(
            ran.stderr.contains(&format!("tidegate acl check {advice}")) && !ran.stderr.contains("tg_"),
            "{}",
            ran.stderr
        );
    }
    let admin = site.data.path().join("admin.token");
    let copy = person.home.path().join("copy");
    for line in [
        format!("backup create {}", copy.display()),
        "topic delete t --yes".to_owned(),
        format!("backup restore {}", copy.display()),
        "bench e2e --records 20 --connections 1".to_owned(),
        "bench produce --records 40 --connections 1 --in-flight 2".to_owned(),
    ] {
        ok(run(&person, &format!("{line} --token @{}", admin.display()), ""));
    }
    assert_eq!(ok(run(&person, &format!("consume t --token {reader}"), "")), "one\ntwo\n");
}

/// A running command reads the file of `--token` again when its token is revoked, over HTTP and on a socket.
#[tokio::test]
async fn token_files_are_read_again() {
    let site = Secured::start().await;
    let person = Person::new(Some(site.node.url()));
    let file = person.home.path().join("token");
    site.user("r", AclTemplate::Consumer).await;
    let rotate = async || {
        let key = site.admin.create_key("r", &NewToken::default()).await.unwrap();
        std::fs::write(&file, key.token.expose()).unwrap();
        key.info.id
    };
    let mut id = rotate().await;
    let mut children = [["tail", "t", "-f"], ["consume", "t", "--follow"]].map(|words| {
        let mut command = person.command(&binary().unwrap());
        let mut child =
            command.args(words).arg(format!("--token=@{}", file.display())).stdout(Stdio::piped()).spawn().unwrap();
        (BufReader::new(child.stdout.take().unwrap()).lines(), child)
    });
    for number in 0..4 {
        site.admin.produce("t", &[NewRecord::text(number.to_string())], &ProduceOptions::default()).await.unwrap();
        for (lines, _) in &mut children {
            assert_eq!(lines.next().unwrap().unwrap(), number.to_string());
        }
        site.admin.revoke_token(&std::mem::replace(&mut id, rotate().await)).await.unwrap();
    }
    for (_, mut child) in children {
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

/// Starts a proxy for `node` that needs a client certificate of `authority`. Returns its port.
async fn proxy(node: std::net::SocketAddr, authority: &CertifiedIssuer<'_, KeyPair>) -> u16 {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = rustls::RootCertStore::empty();
    roots.add(authority.der().clone()).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build().unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["localhost".to_owned()]).unwrap().signed_by(&key, authority).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config =
        config.with_client_cert_verifier(verifier).with_single_cert(vec![certificate.der().clone()], key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let accepting = acceptor.accept(stream).into_fallible();
            tokio::spawn(async move {
                match accepting.await {
                    Ok(mut stream) => {
                        tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(node).await?).await.map(drop)
                    }
                    // A connection that is closed with unread bytes is reset, and the client could miss the alert.
                    Err((_, mut stream)) => tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop),
                }
            });
        }
    });
    port
}

/// `--cert` shows a certificate, and a context keeps it. A missing or foreign one is refused with advice.
#[test]
fn client_certificates() {
    let (_data, node) = node();
    let mut settings = CertificateParams::default();
    settings.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    settings.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(settings, KeyPair::generate().unwrap()).unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let person =
        Person::new(Some(format!("https://localhost:{}", runtime.block_on(proxy(node.address(), &authority)))));
    let key = KeyPair::generate().unwrap();
    let home = person.home.path().to_str().unwrap();
    let certificate = CertificateParams::default().signed_by(&key, &authority).unwrap().pem();
    for (name, text) in [
        ("ca", authority.pem()),
        ("both", format!("{certificate}{}", key.serialize_pem())),
        ("cert", certificate),
        ("key", key.serialize_pem()),
        ("foreign", CertificateParams::default().self_signed(&key).unwrap().pem()),
        ("other-key", KeyPair::generate().unwrap().serialize_pem()),
    ] {
        std::fs::write(person.home.path().join(name), text).unwrap();
    }
    for (line, code, words) in [
        ("topic list --cert ~/cert --cert-key ~/key", 0, "orders"),
        ("topic list --cert ~/both", 0, "orders"),
        ("bench produce --records 20 --connections 1 --cert ~/both", 0, ""),
        ("context add c --cert ~/cert --cert-key ~/key", 0, ""),
        ("topic list --context c", 0, "orders"),
        ("topic list", 4, "needs a client certificate"),
        ("topic list --cert ~/foreign --cert-key ~/key", 4, "--cert and --cert-key"),
        ("topic list --cert ~/cert", 2, "not an unencrypted private key"),
        ("topic list --cert ~/cert --cert-key ~/other-key", 2, "cannot be used together"),
        ("topic list --cert-key ~/key", 2, "needs --cert"),
    ] {
        let ran = run(&person, &format!("{line} --ca ~/ca").replace('~', home), "");
        assert!(
            ran.code == Some(code) && format!("{}{}", ran.stdout, ran.stderr).contains(words),
            "{line}: {:?} {}",
            ran.code,
            ran.stderr
        );
    }
}
