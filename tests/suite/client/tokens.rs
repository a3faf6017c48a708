//! The Rust client with authentication: expired and revoked tokens, minimal permissions, and quotas.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, StatusCode};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;
use tempfile::TempDir;
use tidegate_client::security::{AclChange, AclTemplate, Grant, NamePattern, NewToken, Quota, Rate, UserChange};
use tidegate_client::{
    Client, Error, FollowEvent, Follower, NewRecord, NewTopic, OAuthClient, ProduceOptions, RequestHeaders, Secret,
    Token, TokenSource, Until,
};
use tidegate_tests::http::Request;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::Process;

use super::guide::with_credentials;

/// The lifetime of tokens that end during a test.
const SHORT: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(3_600);

/// A node that needs credentials, with the topic `t`.
pub(crate) struct Secured {
    pub(crate) data: TempDir,
    pub(crate) node: Process,
    pub(crate) admin: Client,
    admin_key: Secret,
}

/// The ids of the tokens that a source has returned.
type Minted = Arc<Mutex<Vec<String>>>;

fn count(minted: &Minted) -> usize {
    minted.lock().len()
}

fn client_with(url: &str, token: &Secret) -> Client {
    let mut headers = RequestHeaders::default();
    headers.set_token(token.expose()).unwrap();
    Client::builder(url).headers(headers).build().unwrap()
}

fn grant(template: AclTemplate, user: &str) -> Grant {
    let group = (template == AclTemplate::Consumer).then(|| NamePattern::Name("g".to_owned()));
    Grant {
        template,
        principal: format!("User:{user}"),
        topic: Some(NamePattern::Name("t".to_owned())),
        group,
        host: None,
    }
}

fn code(error: &Error) -> (&str, bool) {
    (error.problem().map_or("", |problem| &problem.code), error.is_transient())
}

impl Secured {
    pub(crate) async fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let node = Process::start_with(data.path(), &["--set", "auth.required=true", "--set", "limit.partitions=100"])
            .unwrap();
        let admin_key = std::fs::read_to_string(data.path().join("admin.token")).unwrap().trim().into();
        let admin = client_with(&node.url(), &admin_key);
        admin.create_topic("t", &NewTopic::default()).await.unwrap();
        Self { data, node, admin, admin_key }
    }

    /// Creates a user who has only the ACLs of a template, for the topic `t` and the group `g`. Returns its API key.
    pub(crate) async fn user(&self, name: &str, template: AclTemplate) -> Secret {
        self.admin.put_user(name, &UserChange::default()).await.unwrap();
        self.admin.alter_acls(&AclChange { grant: vec![grant(template, name)], ..AclChange::default() }).await.unwrap();
        self.admin.create_key(name, &NewToken::default()).await.unwrap().token
    }

    /// A client whose source mints tokens with `key`. Unless it `knows_end`, it learns of a token's end from the node.
    fn refreshing(&self, key: &Secret, lifetime: Duration, knows_end: bool) -> (Client, Minted) {
        let minter = client_with(&self.node.url(), key);
        let minted = Minted::default();
        let ids = Arc::clone(&minted);
        let source = TokenSource::new(move || {
            let minter = minter.clone();
            let ids = Arc::clone(&ids);
            async move {
                let settings = NewToken { expires_in_ms: lifetime.as_millis().try_into().ok(), ..NewToken::default() };
                let created = minter.create_token(&settings).await?;
                ids.lock().push(created.info.id);
                Ok(Token { secret: created.token, expires_in: knows_end.then_some(lifetime) })
            }
        });
        (Client::builder(&self.node.url()).token_source(source).build().unwrap(), minted)
    }

    async fn revoke_last(&self, minted: &Minted) {
        let id = minted.lock().last().unwrap().clone();
        self.admin.revoke_token(&id).await.unwrap();
    }

    async fn write(&self, number: usize) {
        self.admin.produce("t", &[NewRecord::text(number.to_string())], &ProduceOptions::default()).await.unwrap();
    }

    /// The number of HTTP responses whose series has `label`.
    fn responses(&self, label: &str) -> f64 {
        let request = Request::get("/metrics").header("authorization", format!("Bearer {}", self.admin_key.expose()));
        let text = request.send(self.node.address()).unwrap().text();
        let lines = text.lines().filter(|line| line.starts_with("tidegate_requests_total") && line.contains(label));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }
}

fn number(value: &[u8]) -> usize {
    std::str::from_utf8(value).unwrap().parse().unwrap()
}

async fn next_numbers(follower: &mut Follower) -> Vec<usize> {
    let FollowEvent::Records(records) = follower.next().await.unwrap() else { panic!("a gap") };
    records.iter().map(|record| number(record.value.as_bytes().unwrap())).collect()
}

/// A producer and a member of a group, each with only its template, outlive several tokens. No record is lost or
/// repeated.
async fn records_pass(knows_end: bool) -> Secured {
    let site = Secured::start().await;
    let (writer, written_with) = site.refreshing(&site.user("w", AclTemplate::Producer).await, SHORT, knows_end);
    let (reader, read_with) = site.refreshing(&site.user("r", AclTemplate::Consumer).await, SHORT, knows_end);
    let producer = writer.producer().batch_bytes(100).build().unwrap();
    let mut member = reader.group_consumer("g").topic("t").from_earliest().build();
    let mut sent = 0;
    let mut received = Vec::new();
    while count(&written_with).min(count(&read_with)) < 4 {
        for _ in 0..20 {
            drop(producer.send("t", NewRecord::text(sent.to_string())).await.unwrap());
            sent += 1;
        }
        producer.flush().await.unwrap();
        while received.len() < sent {
            let polled = member.poll(Duration::from_millis(100)).await.unwrap();
            received.extend(polled.records.iter().map(|read| number(read.record.value.as_bytes().unwrap())));
        }
    }
    member.leave().await.unwrap();
    assert_eq!(received, (0..sent).collect::<Vec<_>>());
    assert_eq!(site.admin.describe_group("g").await.unwrap().lag_records, 0);
    site
}

/// A client that knows the end of its tokens replaces them before it.
#[tokio::test]
async fn tokens_are_replaced_before_their_end() {
    assert_eq!(records_pass(true).await.responses("\"401\""), 0.0);
}

/// A client that does not know the end of its tokens replaces them after a 401.
#[tokio::test]
async fn tokens_are_replaced_after_a_refusal() {
    assert!(records_pass(false).await.responses("\"401\"") >= 6.0);
}

/// Concurrent requests share the first token, and the refresh after its revocation. Each record is written once.
#[tokio::test]
async fn concurrent_calls_share_one_refresh() {
    let site = Secured::start().await;
    let (client, minted) = site.refreshing(&site.user("w", AclTemplate::Producer).await, LONG, true);
    let records = [NewRecord::text("x")];
    let options = ProduceOptions::default();
    for round in 1..=2 {
        for result in join_all((0..30).map(|_| client.produce("t", &records, &options))).await {
            result.unwrap();
        }
        assert_eq!(count(&minted), round);
        site.revoke_last(&minted).await;
    }
    assert_eq!(site.admin.offsets("t", 0, None).await.unwrap().latest_offset, 60);
}

/// A request is retried once, and only with another token. A 403 leads to no refresh.
#[tokio::test]
async fn refusals_are_final() {
    let site = Secured::start().await;
    for (is_changing, requests) in [(false, 1.0), (true, 2.0)] {
        let start = Instant::now();
        let source = TokenSource::new(move || {
            let secret = format!("wrong{}", if is_changing { start.elapsed().as_nanos() } else { 0 }).into();
            std::future::ready(Ok(Token { secret, expires_in: None }))
        });
        let before = site.responses("\"401\"");
        let error = Client::builder(&site.node.url()).token_source(source).build().unwrap().whoami().await.unwrap_err();
        assert_eq!((code(&error), site.responses("\"401\"") - before), (("unauthenticated", false), requests));
    }
    let (client, minted) = site.refreshing(&site.user("w", AclTemplate::Producer).await, LONG, true);
    assert_eq!((code(&client.describe_cluster().await.unwrap_err()), count(&minted)), (("forbidden", false), 1));
}

#[tokio::test]
async fn a_waiting_member_outlives_its_tokens() {
    let site = Secured::start().await;
    let (client, minted) = site.refreshing(&site.admin_key, SHORT, false);
    let mut member = client.group_consumer("g").topic("t").build();
    member.poll(Duration::ZERO).await.unwrap();

    let write = async {
        let before = count(&minted);
        while count(&minted) < before + 2 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        site.write(0).await;
        std::future::pending().await
    };
    let polled = tokio::select! {
        polled = member.poll(LONG) => polled,
        never = write => never,
    };
    assert_eq!(polled.unwrap().records.len(), 1);
}

/// One socket outlives several tokens. After a revocation the follower opens another one. No record is lost or
/// repeated.
#[tokio::test]
async fn a_follower_outlives_its_tokens() {
    let site = Secured::start().await;
    let (client, minted) = site.refreshing(&site.user("r", AclTemplate::BrowserTail).await, SHORT, false);
    let mut follower = client.follow("t", [(0, 0)]).await.unwrap();
    let start = Instant::now();
    let mut next = 0;
    while start.elapsed() < SHORT * 2 {
        site.write(next).await;
        assert_eq!(next_numbers(&mut follower).await, [next]);
        next += 1;
    }
    assert_eq!(site.responses("\"101\""), 1.0, "the first socket has stayed open");
    assert!(
        count(&minted) as u64 <= start.elapsed().as_secs() * 2,
        "{} tokens: the renewals are paced",
        count(&minted)
    );
    while site.responses("\"101\"") < 2.0 {
        site.revoke_last(&minted).await;
        site.write(next).await;
        assert_eq!(next_numbers(&mut follower).await, [next]);
        next += 1;
    }
}

/// A follower ends with a permanent error if its only token ends, and if its principal loses permission to read.
#[tokio::test]
async fn a_follower_without_a_permission_ends() {
    let site = Secured::start().await;
    let key = site.user("r", AclTemplate::BrowserTail).await;
    let short =
        site.admin.create_key("r", &NewToken { expires_in_ms: Some(2_000), ..NewToken::default() }).await.unwrap();
    let mut follower = client_with(&site.node.url(), &short.token).follow("t", [(0, 0)]).await.unwrap();
    assert_eq!(code(&follower.next().await.unwrap_err()), ("unauthenticated", false));

    let (client, minted) = site.refreshing(&key, LONG, true);
    let mut follower = client.follow("t", [(0, 0)]).await.unwrap();
    site.write(0).await;
    assert_eq!(next_numbers(&mut follower).await, [0]);
    site.admin
        .alter_acls(&AclChange { revoke: vec![grant(AclTemplate::BrowserTail, "r")], ..AclChange::default() })
        .await
        .unwrap();
    assert_eq!((code(&follower.next().await.unwrap_err()), count(&minted)), (("forbidden", false), 1));
}

/// The templates allow what producer and consumer need, and neither allows the other's work.
#[tokio::test]
async fn least_permissions() {
    let site = Secured::start().await;
    let writer = client_with(&site.node.url(), &site.user("w", AclTemplate::Producer).await);
    let reader = client_with(&site.node.url(), &site.user("r", AclTemplate::Consumer).await);
    let write =
        async |client: &Client| client.producer().build().unwrap().send("t", NewRecord::text("x")).await.unwrap().await;
    let read =
        async |client: &Client| client.consumer().topic("t").until(Until::Latest).build().await.unwrap().next().await;
    write(&writer).await.unwrap();
    assert_eq!(read(&reader).await.unwrap().unwrap().len(), 1);
    assert!(write(&reader).await.unwrap_err().to_string().contains("forbidden"));
    assert!(read(&writer).await.unwrap_err().to_string().contains("forbidden"));
    assert_eq!(code(&reader.describe_cluster().await.unwrap_err()), ("forbidden", false));
}

/// A user with only the templates reaches the leaders on all nodes of a cluster, with a token that one node has just
/// created.
#[tokio::test]
async fn least_permissions_in_a_cluster() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("auth.required", "true");
    (1..=3).for_each(|node| nodes.start(node).unwrap());
    (1..=3).for_each(|node| _ = nodes.until("readiness", || nodes.at.probe(node, "/readyz")).unwrap());
    // Each node that starts writes a key. Before it is ready, it deletes that key if the cluster has taken another one.
    let key = (1..=3).find_map(|node| std::fs::read_to_string(nodes.data(node).join("admin.token")).ok()).unwrap();
    let url = nodes.at.client(1).to_string();
    let admin = client_with(&url, &key.trim().into());
    admin
        .create_topic("t", &NewTopic { partitions: Some(3), replication_factor: Some(3), ..NewTopic::default() })
        .await
        .unwrap();
    admin.put_user("anna", &UserChange { password: Some("correct horse".into()), groups: None }).await.unwrap();
    let grant = [AclTemplate::Producer, AclTemplate::Consumer].map(|template| grant(template, "anna")).into();
    admin.alter_acls(&AclChange { grant, ..AclChange::default() }).await.unwrap();
    let client = Client::builder(&url).password("anna", "correct horse").build().unwrap();
    let producer = client.producer().build().unwrap();
    for partition in 0..3 {
        producer.send_to("t", partition, NewRecord::text("x")).await.unwrap().await.unwrap();
    }
    let mut consumer = client.consumer().topic("t").until(Until::Latest).build().await.unwrap();
    let mut read = 0;
    while let Some(batch) = consumer.next().await.unwrap() {
        read += batch.len();
    }
    assert_eq!((read, admin.list_tokens(Some("User:anna")).await.unwrap().len()), (3, 1));
    for node in 1..=3 {
        let request = Request::get("/metrics").header("authorization", format!("Bearer {}", key.trim()));
        let metrics = request.send(nodes.at.client(node)).unwrap().text();
        let is_write = |line: &str| {
            line.starts_with(r#"tidegate_requests_total{api="produceBatches",code="200"}"#) && !line.ends_with(" 0")
        };
        assert!(metrics.lines().any(is_write), "node {node} has got a write from the client");
    }
}

/// A password is exchanged for tokens. A wrong one is a permanent error. No debug output has it.
#[tokio::test]
async fn passwords() {
    let site = Secured::start().await;
    site.admin.put_user("anna", &UserChange { password: Some("correct horse".into()), groups: None }).await.unwrap();
    let builder = |password: &str| Client::builder(&site.node.url()).password("anna", password).token_lifetime(LONG);
    let client = builder("correct horse").build().unwrap();
    let first = client.whoami().await.unwrap();
    let token = &site.admin.list_tokens(Some("User:anna")).await.unwrap()[0];
    assert_eq!((first.token_id.as_ref(), token.expires_at), (Some(&token.id), Some(token.created_at + 3_600_000)));
    site.admin.revoke_token(&token.id).await.unwrap();
    assert_ne!(client.whoami().await.unwrap().token_id, first.token_id);
    let debug = format!("{client:?} {:?}", builder("correct horse"));
    assert!(!debug.contains("horse") && !debug.contains("tg_") && !debug.contains("Basic"), "{debug}");
    assert_eq!(code(&builder("wrong horse").build().unwrap().whoami().await.unwrap_err()), ("unauthenticated", false));
}

/// The client sends the request of RFC 6749 to a provider, and its token to the node. The guide's code works.
#[tokio::test]
async fn client_credentials() {
    let site = Secured::start().await;
    let key = site.user("billing", AclTemplate::Producer).await;
    site.admin.put_user("billing", &UserChange { password: Some("s3cret: +".into()), groups: None }).await.unwrap();
    let token = key.clone();
    let provide = move |headers: HeaderMap, form: String| async move {
        // The Base64 of `billing:s3cret%3A%20%2B`.
        if headers["authorization"] != "Basic YmlsbGluZzpzM2NyZXQlM0ElMjAlMkI="
            || form != "grant_type=client_credentials&scope=events"
        {
            return (StatusCode::UNAUTHORIZED, json!({"error": "invalid_client"}).to_string());
        }
        (StatusCode::OK, json!({"access_token": token, "token_type": "Bearer", "expires_in": 300}).to_string())
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route("/token", axum::routing::post(provide))).into_future(),
    );
    let file = site.data.path().join("billing.token");
    std::fs::write(&file, format!("{}\n", key.expose())).unwrap();
    for client in with_credentials(&site.node.url(), "s3cret: +", &url, file).unwrap() {
        assert_eq!(client.whoami().await.unwrap().principal, "User:billing");
    }
    let wrong =
        Client::builder(&site.node.url()).token_source(OAuthClient::new(&url, "billing", "wrong").source().unwrap());
    assert_eq!(code(&wrong.build().unwrap().whoami().await.unwrap_err()), ("token-refused", false));
}

/// A producer over its quota waits as long as the node says, and writes each record once.
#[tokio::test]
async fn quotas_delay_a_producer() {
    let site = Secured::start().await;
    let client = client_with(&site.node.url(), &site.user("w", AclTemplate::Producer).await);
    let rate = Rate { requests_per_second: Some(3), ..Rate::default() };
    site.admin.set_quota(&Quota { principal: "User:w".to_owned(), rate }).await.unwrap();
    let pause = Duration::from_millis(1);
    let producer = client.producer().retry_backoff(pause).retry_backoff_max(pause).build().unwrap();
    let start = Instant::now();
    let mut sent = 0;
    while producer.metrics().retries < 2 {
        assert_eq!(producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap().offset, sent);
        sent += 1;
    }
    assert!(
        site.responses("\"429\"") <= start.elapsed().as_secs_f64(),
        "each refusal was followed by a second without requests"
    );
}

/// Tickets and sessions are credentials of the client's principal.
#[tokio::test]
async fn tickets_and_sessions() {
    let site = Secured::start().await;
    let ticket = site.admin.create_ticket("/v1/topics/t").await.unwrap();
    assert_eq!(
        Request::get(&format!("/v1/topics/t?ticket={}", ticket.ticket.expose()))
            .send(site.node.address())
            .unwrap()
            .status,
        200
    );
    // The ticket is accepted, so the request fails only because the topic has no key index.
    let signed = site.admin.create_signed_ticket("/v1/topics/t/keys/a", 600_000).await.unwrap();
    let read = Request::get(&format!("/v1/topics/t/keys/a?ticket={}", signed.ticket.expose()));
    assert_eq!(read.send(site.node.address()).unwrap().code(), "no-key-index");
    let session = site.admin.create_session().await.unwrap();
    let mut headers = RequestHeaders::default();
    headers.set("Cookie", session.set_cookie.expose().split(';').next().unwrap()).unwrap();
    let browser = Client::builder(&site.node.url()).headers(headers).build().unwrap();
    assert_eq!(browser.whoami().await.unwrap().token_id, Some(session.info.id));
    browser.delete_session().await.unwrap();
    assert_eq!(code(&browser.whoami().await.unwrap_err()), ("unauthenticated", false));
}
