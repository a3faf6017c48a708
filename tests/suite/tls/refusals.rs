//! The log and the command line say why a certificate, an origin or a host name is refused.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{ExtendedKeyUsagePurpose, date_time_ymd};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::http::Request;
use tidegate_tests::process::{self, Process};

use super::Site;
use super::authority::{Authority, Identity, put};

/// Stops the node, and checks that its log has each text once.
fn has_logged_once<'t>(node: Process, texts: impl IntoIterator<Item = &'t str>) {
    node.terminate().unwrap();
    let (_, log) = node.wait().unwrap();
    for text in texts {
        assert_eq!(log.matches(text).count(), 1, "{text}: {log}");
    }
}

/// The error of a command with this certificate.
fn error_of_command(site: &Site, identity: &Identity) -> String {
    let authority = put(site.folder.path(), "servers.pem", &site.authority.pem());
    let own = put(site.folder.path(), "app.pem", &format!("{}{}", identity.certificate, identity.key));
    let (_, _, errors) =
        process::run(&["whoami", "--server", &format!("https://{}", site.at), "--ca", &authority, "--cert", &own])
            .unwrap();
    errors
}

/// Each reason has one line in the log, however often a client tries.
#[test]
fn certificates() {
    let clients = Authority::new("clients");
    let site = Site::asking("required", &clients, &[]);
    let for_servers =
        clients.sign("app", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let expired = clients.sign("app", |params| params.not_after = date_time_ymd(2020, 1, 1));
    let foreign = Authority::new("foreign").sign("app", |_| {});

    for (identity, reason) in
        [(for_servers, "clientAuth"), (expired, "it has expired"), (foreign, "no authority that the server trusts")]
    {
        assert!(!site.caller.is_accepted(site.at));
        assert!(!site.authority.caller(Some(&identity)).is_accepted(site.at));
        let error = error_of_command(&site, &identity);
        assert!(error.contains(reason), "{error}");
    }
    has_logged_once(
        site.node,
        [
            "has sent no certificate",
            "for client authentication",
            "127.0.0.1 is refused: it has expired",
            "no trusted authority",
        ],
    );
}

/// The command line says what to do about a certificate of version 1.
#[test]
fn version_1() {
    const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
    let site = Site::new(&[]);
    let mut identity = site.authority.sign("app", |_| {});
    let mut der = CertificateDer::from_pem_slice(identity.certificate.as_bytes()).unwrap().to_vec();
    let version = memchr::memmem::find(&der, &VERSION_3).unwrap() + VERSION_3.len() - 1;
    der[version] = 0;
    identity.certificate =
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(der));

    let error = error_of_command(&site, &identity);
    assert!(error.contains("it has X.509 version 1; sign it with an extension"), "{error}");
}

/// The line names the origin or host, and the config that would allow it.
#[test]
fn origins_and_hosts() {
    let node = Guarded::start(&["--set", "cors.origins=https://listed.example"]).unwrap();
    let from = |method: &str, name: &str| {
        Request::new(method, "/v1/topics").header("origin", format!("https://{name}.example"))
    };
    let cases = [
        (from("POST", "writes"), r#"cors.origins does not list its origin "https://writes.example""#),
        (from("GET", "reads"), "https://reads.example"),
        (from("OPTIONS", "asks").header("access-control-request-method", "POST"), "https://asks.example"),
        (
            from("GET", "listed").header("cookie", format!("tidegate_session={}", node.admin.token)),
            "auth.cookie.origins does not list",
        ),
        (from("GET", "listed"), "https://listed.example"),
        (Request::get("/v1/topics").host("other.example"), "other.example is not a known name"),
    ];
    for (request, _) in cases.iter().chain(&cases) {
        request.send(node.process.address()).unwrap();
    }
    has_logged_once(node.process, cases.map(|(_, line)| line));
}
