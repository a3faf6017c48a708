//! Drives rskafka, which has neither groups nor a partitioner. drivers.py describes the commands.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rskafka::chrono::DateTime;
use rskafka::client::error::Result;
use rskafka::client::partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling};
use rskafka::client::{ClientBuilder, Credentials, SaslConfig};
use rskafka::record::{Record, RecordAndOffset};
use serde_json::{Value, json};

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().unwrap().iter()
}

fn to_record(json: &Value) -> Record {
    let decode = |value: &Value| value.as_str().map(|text| BASE64_STANDARD.decode(text).unwrap());
    Record {
        key: decode(&json["key"]),
        value: decode(&json["value"]),
        headers: items(&json["headers"]).map(|it| (text(&it["name"]), decode(&it["value"]).unwrap())).collect(),
        timestamp: DateTime::from_timestamp_millis(json["timestamp"].as_i64().unwrap()).unwrap(),
    }
}

fn to_json(RecordAndOffset { record, offset }: RecordAndOffset) -> Value {
    let encode = |data: Vec<u8>| BASE64_STANDARD.encode(data);
    let headers = record.headers.into_iter().map(|(name, value)| json!({"name": name, "value": encode(value)}));
    json!({
        "offset": offset,
        "timestamp": record.timestamp.timestamp_millis(),
        "key": record.key.map(encode),
        "value": record.value.map(encode),
        "headers": headers.collect::<Value>(),
    })
}

struct Partition {
    client: PartitionClient,
    position: i64,
}

impl Partition {
    async fn open(command: &Value) -> Result<Self> {
        let mut builder = ClientBuilder::new(items(&command["servers"]).map(text).collect());
        if let Some(login) = command.get("login") {
            let mechanism = if login["mechanism"] == "PLAIN" { SaslConfig::Plain } else { SaslConfig::ScramSha256 };
            builder = builder.sasl_config(mechanism(Credentials::new(text(&login["user"]), text(&login["secret"]))));
        }

        let cluster = builder.build().await?;
        let client = cluster.partition_client(text(&command["topic"]), 0, UnknownTopicHandling::Retry).await?;
        Ok(Self { position: client.get_offset(OffsetAt::Earliest).await?, client })
    }

    async fn write(&self, command: &Value) -> Result<Value> {
        let codec = match command["codec"].as_str() {
            Some("gzip") => Compression::Gzip,
            Some("snappy") => Compression::Snappy,
            Some("lz4") => Compression::Lz4,
            Some("zstd") => Compression::Zstd,
            _ => Compression::default(),
        };
        self.client.produce(items(&command["records"]).map(to_record).collect(), codec).await?;
        Ok(json!({}))
    }

    async fn read(&mut self, command: &Value) -> Result<Value> {
        let count = usize::try_from(command["count"].as_u64().unwrap()).unwrap();
        let mut records = Vec::new();
        while records.len() < count {
            let (fetched, _) = self.client.fetch_records(self.position, 1..1_000_000, 500).await?;
            self.position = fetched.last().map_or(self.position, |last| last.offset + 1);
            records.extend(fetched.into_iter().map(to_json));
        }
        Ok(json!({"records": records}))
    }
}

async fn run(open: &mut Option<Partition>, command: &Value) -> Result<Value> {
    if command["action"] == "close" {
        *open = None;
        return Ok(json!({}));
    }

    let partition = match open {
        Some(partition) => partition,
        None => open.insert(Partition::open(command).await?),
    };
    if command["action"] == "write" { partition.write(command).await } else { partition.read(command).await }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let mut open = None;
    for line in std::io::stdin().lines() {
        let response = run(&mut open, &serde_json::from_str(&line.unwrap()).unwrap()).await;
        println!("{}", response.unwrap_or_else(|error| json!({"error": error.to_string()})));
    }
}
