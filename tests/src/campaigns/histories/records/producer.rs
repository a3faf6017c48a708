//! The client's idempotent producer, with several requests in flight, behind a bad network in front of each node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, ensure};
use tidegate_client::{Client, NewRecord, Producer, RequestHeaders};
use tokio::task::JoinHandle;

use super::check::Outcome;
use super::clients::{Clients, PARTITIONS, PAUSE, PRODUCER, TOPIC};
use crate::campaigns::histories::stages::BadNetwork;
use crate::nodes::Nodes;

/// How long the producer waits for a response.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The delay of late requests and responses.
const LATE: Duration = Duration::from_millis(2_500);
/// No fault lasts this long, so no record may fail.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Proxied {
    producer: Option<Producer>,
    sending: Option<JoinHandle<()>>,
    network: BadNetwork,
}

impl Proxied {
    /// Starts the proxies. The nodes advertise them from their next start on, so the producer learns no other address.
    pub(super) fn new(nodes: &mut Nodes, seed: u64) -> anyhow::Result<Self> {
        let network = BadNetwork::start(nodes, LATE, seed)?;
        for (node, proxy) in nodes.ids().into_iter().zip(&network.proxies) {
            nodes.advertise(node, &format!("CLIENT://{}", proxy.address()));
        }
        Ok(Self { producer: None, sending: None, network })
    }

    pub(super) fn start(&mut self, clients: &Arc<Clients>) -> anyhow::Result<()> {
        let mut builder = self.network.proxies[1..]
            .iter()
            .fold(Client::builder(&self.network.proxies[0].url()), |all, proxy| all.server(&proxy.url()));
        if let Some(value) = clients.at.authorization {
            let mut headers = RequestHeaders::default();
            headers.set("authorization", value)?;
            builder = builder.headers(headers);
        }
        let producer = self.network.runtime.block_on(async {
            let producer = builder.build()?.producer().idempotent(true).max_in_flight(5).request_timeout(TIMEOUT);
            producer.delivery_timeout(DELIVERY_TIMEOUT).max_block(DELIVERY_TIMEOUT).retry_backoff(PAUSE).build()
        })?;

        self.sending = Some(self.network.runtime.spawn(send(producer.clone(), Arc::clone(clients))));
        self.producer = Some(producer);
        Ok(())
    }

    /// Whether the producer has stopped, and each record has its result.
    pub(super) fn has_ended(&self) -> bool {
        self.sending.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// The counts of the producer and of the proxies.
    ///
    /// # Errors
    /// Requests have gone past the proxies.
    pub(super) fn counts(&self) -> anyhow::Result<String> {
        let metrics = self.producer.as_ref().context("the producer has not started")?.metrics();
        let answers: u64 = self.network.proxies.iter().map(|proxy| proxy.counts().answers).sum();
        ensure!(
            answers >= metrics.batches,
            "{} batches were acknowledged, but the proxies have passed {answers} answers",
            metrics.batches
        );
        let proxies: String = (1..)
            .zip(&self.network.proxies)
            .map(|(node, proxy)| format!("\nproxy {node}: {}", proxy.counts()))
            .collect();
        Ok(format!(
            "producer: batches={} requests={} retries={}{proxies}",
            metrics.batches, metrics.requests, metrics.retries
        ))
    }
}

async fn send(producer: Producer, clients: Arc<Clients>) {
    let mut open = tokio::task::JoinSet::new();
    while clients.is_writing.load(Ordering::Relaxed) {
        for (number, partition) in (0..).zip(0..PARTITIONS) {
            let value = clients.new_value(PRODUCER, partition);
            let clients = Arc::clone(&clients);
            let record = NewRecord::json(&value).expect("a number is JSON");
            let queued = producer.send_to(TOPIC, number, record).await;
            open.spawn(async move {
                match async { queued?.await }.await.map(|position| position.offset) {
                    Ok(offset) => clients.told(value, Outcome::Acknowledged(offset)),
                    Err(error) => {
                        clients.history().wrong_answers.push(format!("{PRODUCER}: {value} has failed: {error}"))
                    }
                }
            });
        }
        while open.try_join_next().is_some() {}
        tokio::time::sleep(2 * PAUSE).await;
    }
    open.join_all().await;
}
