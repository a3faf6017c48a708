//! The Rust client in the [conformance script](super::conformance).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_client::queue::AckType;
use tidegate_client::security::NewToken;
use tidegate_client::{
    Client, Error, FollowEvent, NewRecord, ProducerError, Record, RequestHeaders, Step, Token, TokenSource,
};
use tokio::time::sleep;

use super::conformance::Lines;

const NAME: &str = "rust";
const WAIT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Default)]
pub(super) struct Setup {
    pub(super) servers: String,
    pub(super) direct: String,
    pub(super) key: String,
    pub(super) has_input_ended: Arc<AtomicBool>,
}

impl Setup {
    pub(super) fn end_input(&self) {
        self.has_input_ended.store(true, Ordering::Relaxed);
    }

    fn client(&self, servers: &str) -> Result<Client, Error> {
        let backend = with_key(&self.direct, &self.key)?;
        let source = TokenSource::new(move || {
            let backend = backend.clone();
            async move {
                let token =
                    backend.create_token(&NewToken { expires_in_ms: Some(3_000), ..NewToken::default() }).await?;
                Ok(Token { secret: token.token, expires_in: None })
            }
        });
        Client::builder(servers).token_source(source).build()
    }
}

fn with_key(servers: &str, key: &str) -> Result<Client, Error> {
    let mut headers = RequestHeaders::default();
    headers.set_token(key)?;
    Client::builder(servers).headers(headers).build()
}

/// Single calls are sent once, so the program repeats them.
async fn repeated<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> Result<T, Error> {
    loop {
        match call().await {
            Err(error) if error.is_transient() => sleep(PAUSE).await,
            result => return result,
        }
    }
}

fn number(record: &Record) -> Value {
    serde_json::from_slice::<Value>(record.value.as_bytes().unwrap()).unwrap()["n"].take()
}

fn new_record(number: u64) -> NewRecord {
    NewRecord::json(&json!({"n": number})).unwrap().key((number % 7).to_string())
}

pub(super) async fn run(setup: Setup, lines: Lines) {
    let all = async {
        let client = setup.client(&setup.servers)?;
        Box::pin(refusals(&setup, &client, &lines)).await?;
        let worker = client.queue_worker("rust-queue").concurrency(16);
        let handle = |job: tidegate_client::queue::Job| {
            lines.add("worked", &number(&job.record));
            std::future::ready(AckType::Ack)
        };
        let work = async { Ok(worker.run(handle, std::future::pending()).await?) };
        let roles = async {
            tokio::try_join!(
                produce(&setup, &client, &lines),
                consume(&client, &lines),
                follow(&setup, &lines),
                copy(&client),
                work
            )
        };
        Box::pin(roles).await
    };
    let ended: anyhow::Result<_> = Box::pin(all).await;
    lines.add("failed", &format!("{ended:?}"));
}

async fn refusals(setup: &Setup, client: &Client, lines: &Lines) -> anyhow::Result<()> {
    let code = |error: &Error| match error {
        Error::Connect { .. } => "unreachable".to_owned(),
        other => other.problem().map_or_else(|| other.to_string(), |problem| problem.code.clone()),
    };
    let refused = |case: &str, error: Option<Error>| {
        lines.add("refused", &format!("{case} {}", error.as_ref().map(code).unwrap_or_default()))
    };

    let producer = client.producer().build()?;
    for (case, topic, bytes) in [("missing-topic", "missing", 1), ("large-record", NAME, 2_000_000)] {
        let code = match producer.send(topic, NewRecord::text("x".repeat(bytes))).await {
            Err(ProducerError::TooLarge { .. }) => Some("record-too-large".to_owned()),
            other => other.err().and_then(|error| error.cause().map(code)),
        };
        lines.add("refused", &format!("{case} {}", code.unwrap_or_default()));
    }

    let mut consumer = client.group_consumer("rust-invalid").topic(NAME).filter(Some("value >")).build();
    refused("invalid-filter", consumer.poll(WAIT).await.err());
    let worker = client.queue_worker("missing");
    refused("missing-queue", worker.run(|_| std::future::ready(AckType::Ack), std::future::pending()).await.err());
    let stranger = with_key(&setup.servers, "tg_wrong")?;
    refused("wrong-token", repeated(|| stranger.describe_topic(NAME)).await.err());
    refused("no-server", Client::new("127.0.0.1:9")?.describe_topic(NAME).await.err());
    Ok(())
}

async fn produce(setup: &Setup, client: &Client, lines: &Lines) -> anyhow::Result<()> {
    let producer = client.producer().build()?;
    let mut count = 0;
    while !setup.has_input_ended.load(Ordering::Relaxed) {
        drop(producer.send(NAME, new_record(count)).await?);
        sleep(PAUSE).await;
        count += 1;
    }
    producer.close().await?;
    lines.add("produced", &count);
    Ok(())
}

async fn consume(client: &Client, lines: &Lines) -> anyhow::Result<()> {
    let mut records = client.consume(NAME, "rust-group");
    loop {
        lines.add("consumed", &number(&records.next().await?.record));
    }
}

async fn follow(setup: &Setup, lines: &Lines) -> anyhow::Result<()> {
    let client = setup.client(&setup.direct)?;
    let mut follower = repeated(|| client.follow(NAME, [(0, 0), (1, 0), (2, 0)])).await?;
    loop {
        match follower.next().await {
            Ok(FollowEvent::Records(records)) => records.iter().for_each(|it| lines.add("followed", &number(it))),
            Err(error) if error.is_transient() => sleep(PAUSE).await,
            other => anyhow::bail!("the follower has got {other:?}"),
        }
    }
}

async fn copy(client: &Client) -> anyhow::Result<()> {
    let mut worker = client.group_consumer("rust-copier").topic(NAME).from_earliest().build_worker();
    loop {
        let polled = worker.poll(WAIT).await?;
        let copies = Vec::from_iter(polled.records.iter().filter_map(|it| number(&it.record).as_u64()).map(new_record));
        if !copies.is_empty() {
            worker.commit(Step::default().produce("rust-copy", copies)).await?;
        }
    }
}
