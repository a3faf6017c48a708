//! `bench queue-round http|nats ADDRESS NAME RECORDS BATCH`: 16 workers drain a queue of `RECORDS` records. Prints the
//! number of acknowledged records per second.
//!
//! Both clients are equally thin. A worker asks for `BATCH` records, and sends their acknowledgements with its next
//! request. A record counts when the server has confirmed its acknowledgement.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use futures_util::future::select_all;
use memchr::memmem;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const WORKERS: usize = 16;
const ROUND_TIME_MAX: Duration = Duration::from_secs(300);

struct Round<'r> {
    address: &'r str,
    name: &'r str,
    batch: usize,
    /// The records that are not acknowledged yet.
    left: Cell<usize>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &[String]) -> anyhow::Result<()> {
    let [protocol, address, name, records, batch] = arguments else { bail!("http|nats ADDRESS NAME RECORDS BATCH") };
    let records = records.parse()?;
    let round = Round { address, name, batch: batch.parse()?, left: Cell::new(records) };
    let work = async |worker| if protocol == "nats" { round.over_nats(worker).await } else { round.over_http().await };

    let begun = Instant::now();
    let workers = select_all((0..WORKERS).map(|worker| Box::pin(work(worker))));
    let (ended, ..) = tokio::time::timeout(ROUND_TIME_MAX, workers).await?;
    ended?;
    println!("{}", records as f64 / begun.elapsed().as_secs_f64());
    Ok(())
}

impl Round<'_> {
    async fn connect(&self) -> anyhow::Result<BufReader<TcpStream>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        Ok(BufReader::with_capacity(256 << 10, stream))
    }

    fn count(&self, acknowledged: usize) -> anyhow::Result<()> {
        self.left.set(self.left.get().checked_sub(acknowledged).context("too many records are acknowledged")?);
        Ok(())
    }

    /// Returns when all records are acknowledged.
    async fn over_http(&self) -> anyhow::Result<()> {
        let Self { address, name, batch, .. } = self;
        let mut stream = self.connect().await?;
        let mut receipts = Vec::<String>::new();
        let mut line = String::new();
        let mut response = Vec::new();
        while self.left.get() > 0 {
            let wait = if receipts.is_empty() { 1_000 } else { 0 };
            let body = format!(r#"{{"max_records":{batch},"max_wait_ms":{wait},"ack":[{}]}}"#, receipts.join(","));
            let head =
                format!("POST /v1/queues/{name}/receive HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json");
            stream.write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).await?;

            read_line(&mut stream, &mut line).await?;
            ensure!(line.starts_with("HTTP/1.1 200"), "{line}");
            while line != "\r\n" {
                read_line(&mut stream, &mut line).await?;
                if let Some(length) = line.strip_prefix("content-length: ") {
                    response.resize(length.trim().parse()?, 0);
                }
            }
            stream.read_exact(&mut response).await?;

            let (records, results) =
                response.split_at(memmem::rfind(&response, br#""results":"#).context("no results")?);
            ensure!(memmem::find_iter(results, br#""outcome":"ok""#).count() == receipts.len(), "a lease is lost");
            self.count(receipts.len())?;
            let field = br#""receipt":"#;
            let receipt = |start: usize| {
                let text = &records[start + field.len()..];
                Some(String::from_utf8_lossy(&text[..memchr::memchr(b',', text)?]).into_owned())
            };
            receipts = memmem::find_iter(records, field).filter_map(receipt).collect();
        }
        Ok(())
    }

    /// The same for the durable consumer `name` of the stream `name`.
    async fn over_nats(&self, worker: usize) -> anyhow::Result<()> {
        let Self { name, batch, .. } = self;
        let mut stream = self.connect().await?;
        let next = format!(r#"{{"batch":{batch}}}"#);
        let next = format!("PUB $JS.API.CONSUMER.MSG.NEXT.{name}.{name} jobs.{worker} {}\r\n{next}\r\n", next.len());
        let mut out = format!("CONNECT {{\"verbose\":false}}\r\nSUB jobs.{worker} 1\r\nSUB acks.{worker} 2\r\n{next}");
        let mut line = String::new();
        let mut payload = Vec::new();
        let mut received = 0;
        while self.left.get() > 0 {
            // The last batch of a worker can be short.
            if stream.buffer().is_empty() && !out.is_empty() {
                stream.write_all(std::mem::take(&mut out).as_bytes()).await?;
            }
            read_line(&mut stream, &mut line).await?;
            let words = Vec::from_iter(line.split_whitespace());
            match words[..] {
                ["MSG", _, "1", reply, _] => {
                    out += &format!("PUB {reply} acks.{worker} 4\r\n+ACK\r\n");
                    received += 1;
                    out += if received % batch == 0 { &next } else { "" };
                }
                ["MSG", _, "2", _] => self.count(1)?,
                ["PING"] => out += "PONG\r\n",
                ["INFO", ..] => {}
                _ => bail!("nats-server says {line}"),
            }
            if let ["MSG", .., length] = words[..] {
                payload.resize(length.parse::<usize>()? + 2, 0);
                stream.read_exact(&mut payload).await?;
            }
        }
        Ok(())
    }
}

async fn read_line(stream: &mut BufReader<TcpStream>, line: &mut String) -> anyhow::Result<()> {
    line.clear();
    ensure!(stream.read_line(line).await? > 0, "the server has closed the connection");
    Ok(())
}
