//! The guide's page about the Rust client: this file contains all its code blocks word for word, so they are compiled
//! and run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use tidegate_client::queue::{AckType, Job, QueueSettings};
use tidegate_client::{
    Client, ConsumerConfig, Error, Fetch, NewRecord, NewTopic, OAuthClient, ProduceOptions, ProducerConfig,
    RequestHeaders, Step, Token, TokenSource, TransactionOptions, Until,
};
use tidegate_tests::oracle::root;
use tidegate_tests::process::TempNode;
use tidegate_types::SideEffects;

type Outcome = Result<(), Box<dyn std::error::Error>>;

/// The node's address on the page.
const ADDRESS: &str = "127.0.0.1:8080";

async fn write_and_read(client: &Client) -> Outcome {
    client.ensure_topic("payments", &NewTopic::default()).await?;
    let producer = client.producer().build()?; // Batches, retries, and writes each record once.
    let delivery = producer.send("payments", NewRecord::text("7 EUR").key("ann")).await?;
    delivery.await?; // The record is on disk.

    let mut payments = client.consume("payments", "billing"); // Joins the group, and sends heartbeats.
    let payment = payments.next().await?;
    assert_eq!(payment.record.value.as_bytes(), Some(&b"7 EUR"[..]));
    payments.leave().await?; // Commits what was handled.
    Ok(())
}

async fn one_call_at_a_time(client: &Client) -> Outcome {
    client.ensure_topic("orders", &NewTopic { partitions: Some(3), ..NewTopic::default() }).await?;
    let record = NewRecord::json(&serde_json::json!({"item": "tea"}))?.key("anna");
    let produced = client.produce("orders", &[record], &ProduceOptions::default()).await?;
    let at = &produced.results[0];
    let page = client.fetch("orders", at.partition, &Fetch::from_offset(at.offset)).await?;
    assert_eq!(page.records[0].value.as_bytes(), Some(&br#"{"item":"tea"}"#[..]));
    Ok(())
}

/// [`super::https`] runs it.
pub(crate) async fn behind_a_proxy(address: &str, token: &str, pem: Vec<u8>) -> Result<Client, Error> {
    let mut headers = RequestHeaders::default();
    headers.set_token(token)?;
    headers.set("X-Team", "blue")?;
    let client = Client::builder(address).headers(headers).authorities(pem).build()?;
    client.readiness().await?;
    Ok(client)
}

/// [`super::tokens`] runs it.
pub(crate) fn with_credentials(
    address: &str,
    secret: &str,
    token_url: &str,
    path: PathBuf,
) -> Result<[Client; 3], Error> {
    let by_password = Client::builder(address).password("billing", secret).build()?;

    let provider = OAuthClient::new(token_url, "billing", secret).parameter("scope", "events");
    let by_provider = Client::builder(address).token_source(provider.source()?).build()?;

    // Any async function can be a source. This one reads a file that another program keeps up to date.
    let source = TokenSource::new(move || {
        let reading = tokio::fs::read_to_string(path.clone());
        async move {
            let text = reading.await.map_err(|error| Error::Input(error.to_string()))?;
            Ok(Token { secret: text.trim().into(), expires_in: None })
        }
    });
    let by_file = Client::builder(address).token_source(source).build()?;
    Ok([by_password, by_provider, by_file])
}

async fn what_a_failure_means(client: &Client) {
    let records = [NewRecord::text("a")];
    match client.produce("orders", &records, &ProduceOptions::default()).await {
        Ok(produced) => println!("{} records are in", produced.results.len()),
        Err(error) if error.side_effects() == SideEffects::None && error.is_retryable() => {
            println!("send them again: {error}")
        }
        Err(error) if error.side_effects() == SideEffects::None => println!("correct them: {error}"),
        Err(error) => println!("they may be in; sent again they may be there twice: {error}"),
    }
}

async fn many_records_in(client: &Client) -> Outcome {
    let producer = client.producer().build()?;
    let mut deliveries = Vec::new();
    for n in 0..1_000 {
        // Waits only while the buffer is full.
        deliveries
            .push(producer.send("orders", NewRecord::text(n.to_string()).key(format!("customer {}", n % 10))).await?);
    }
    for delivery in deliveries {
        let position = delivery.await?; // Its record is on disk, there.
        assert!(position.partition < 3);
    }
    producer.close().await?;
    Ok(())
}

async fn an_exact_account(client: &Client) -> Outcome {
    let producer = client.producer().stop_at_failure(true).build()?;
    let mut open = Vec::new();
    for n in 0..100 {
        match producer.send_to("orders", 0, NewRecord::text(n.to_string())).await {
            Ok(delivery) => open.push((n, delivery)),
            Err(error) => println!("{n} was not taken: {error}"),
        }
    }
    for (n, delivery) in open {
        match delivery.await {
            Ok(position) => println!("{n} is in, at {}", position.offset),
            Err(error) if error.side_effects() == SideEffects::None => println!("{n} is not in: {error}"),
            Err(error) => println!("{n} may be in: {error}"),
        }
    }
    Ok(())
}

async fn many_records_out(client: &Client) -> Result<usize, Box<dyn std::error::Error>> {
    let mut consumer = client.consumer().topic("orders").until(Until::Latest).build().await?;
    let mut count = 0;
    while let Some(batch) = consumer.next().await? {
        for record in batch.iter() {
            count += usize::from(record.value.is_some());
        }
        let next = consumer.position(&batch.topic, batch.partition); // Keep it where you keep your results.
        assert!(next.is_some());
    }
    println!("{count} records");
    Ok(count)
}

async fn shared_work(client: &Client) -> Result<usize, Box<dyn std::error::Error>> {
    let mut consumer = client.group_consumer("billing").topic("orders").from_earliest().build();
    let mut count = 0;
    loop {
        let polled = consumer.poll(Duration::from_secs(1)).await?; // Also commits the records of the poll before.
        if polled.records.is_empty() && polled.added.is_empty() {
            break;
        }
        count += polled.records.len();
    }
    consumer.leave().await?;
    Ok(count)
}

async fn queue_work(client: &Client) -> Outcome {
    client.ensure_queue("mail", &QueueSettings::reading(["invoices"])).await?;
    let is_done = tokio::sync::Notify::new();
    let handler = async |job: Job| {
        is_done.notify_one();
        AckType::of(std::str::from_utf8(job.record.value.as_bytes().unwrap_or_default()))
    };
    client.queue_worker("mail").concurrency(8).run(&handler, is_done.notified()).await?;
    Ok(())
}

async fn transactions(client: &Client) -> Outcome {
    client.create_topic("invoices", &NewTopic::default()).await?;
    let step = Step::new().produce("orders", [NewRecord::text("paid").key("order-7")]);
    let step = step.produce_at("invoices", 0, 0, [NewRecord::text("invoice 1")]); // Only if it has no record yet.
    let committed = client.execute(&step, &TransactionOptions::default()).await?;
    assert_eq!(committed.produced[1].results[0].offset, 0);

    let mut worker = client.group_consumer("invoicing").topic("orders").from_earliest().build_worker();
    loop {
        let polled = worker.poll(Duration::from_secs(1)).await?;
        if polled.records.is_empty() && polled.added.is_empty() {
            break;
        }
        let invoices = polled.records.into_iter().map(|order| NewRecord::new(order.record.value));
        worker.commit(Step::new().produce("invoices", invoices)).await?;
    }
    worker.leave().await?;

    assert_eq!(client.describe_group("invoicing").await?.lag_records, 0);
    Ok(())
}

async fn by_key(client: &Client) -> Outcome {
    let config = [("key.index", "history"), ("key.idle.ms", "-1")].map(|(name, value)| (name.into(), value.into()));
    client.ensure_topic("carts", &NewTopic { config: config.into(), ..NewTopic::default() }).await?;

    let event = [NewRecord::text("add tea")];
    let options = ProduceOptions::default();
    let seen = client.key_records("carts", b"anna", &Fetch::default()).await?;
    client.append_to_key("carts", b"anna", Some(seen.key_end), &event, &options).await?;

    // A second write with the same condition fails, because the key has changed.
    let conflict = client.append_to_key("carts", b"anna", Some(seen.key_end), &event, &options).await;
    let latest = client.key_value("carts", b"anna").await?;
    assert_eq!(conflict.err().and_then(|error| error.key_end()), latest.map(|value| value.key_end));
    Ok(())
}

/// The code on the page works against a node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_code_works() {
    let node = TempNode::start().unwrap();
    let client = node.client().unwrap();
    write_and_read(&client).await.unwrap();
    one_call_at_a_time(&client).await.unwrap();
    what_a_failure_means(&client).await;
    many_records_in(&client).await.unwrap();
    an_exact_account(&client).await.unwrap();
    assert_eq!(many_records_out(&client).await.unwrap(), 1 + 1 + 1_000 + 100);
    assert_eq!(shared_work(&client).await.unwrap(), 1 + 1 + 1_000 + 100);
    transactions(&client).await.unwrap();
    queue_work(&client).await.unwrap();
    by_key(&client).await.unwrap();
}

fn page() -> String {
    std::fs::read_to_string(root().join("docs/guide/client.md")).unwrap()
}

/// The text without indentation and empty lines.
fn without_indentation(text: &str) -> String {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Each code block on the page is in this file, except for the line with the server's address.
#[test]
fn the_page_has_this_code() {
    let page = page();
    let here = without_indentation(include_str!("guide.rs"));
    let blocks: Vec<&str> = page.split("```rust\n").skip(1).map(|rest| rest.split("\n```").next().unwrap()).collect();
    assert!(blocks.len() >= 5, "the blocks were not found");
    let begins = format!("let client = Client::new(\"{ADDRESS}\")?;\n");
    for block in blocks {
        let block = without_indentation(block);
        assert!(here.contains(block.strip_prefix(&begins).unwrap_or(&block)), "not run:\n{block}");
    }
    assert!(Client::new(ADDRESS).is_ok());
}

/// The page's tables have exactly the settings of producer and consumer.
#[test]
fn the_page_has_every_setting() {
    let fields = |debug: String| -> BTreeSet<String> {
        debug
            .lines()
            .filter(|line| line.starts_with("    ") && !line.starts_with("     "))
            .filter_map(|line| line.trim().split_once(':'))
            .map(|(name, _)| name.to_owned())
            .collect()
    };
    let tables = |section: &str| -> BTreeSet<String> {
        let page = page();
        let section = page.split(&format!("## {section}\n")).nth(1).unwrap().split("\n## ").next().unwrap().to_owned();
        let names = section
            .lines()
            .filter(|line| line.starts_with("| `"))
            .flat_map(|line| line[2..].split('|').next().unwrap().split(", "));
        names.map(|name| name.trim().trim_matches('`').to_owned()).collect()
    };
    assert_eq!(tables("Write many records"), fields(format!("{:#?}", ProducerConfig::default())));
    assert_eq!(tables("Read many records"), fields(format!("{:#?}", ConsumerConfig::default())));
}
