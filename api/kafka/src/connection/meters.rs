//! Records the latency metrics of Kafka requests.

use std::sync::OnceLock;

use kafka_protocol::messages::ApiKey;
use metrics::Histogram;
use tokio::time::Instant;

use crate::wire::APIS;

/// One histogram per API key, created on first use.
pub(super) struct Meters(Vec<OnceLock<Histogram>>);

impl Meters {
    pub(super) fn new() -> Self {
        Self(vec![OnceLock::new(); APIS.iter().map(|api| api.key as usize + 1).max().unwrap_or(0)])
    }

    pub(super) fn record(&self, key: ApiKey, begun_at: Instant) {
        let register = || metrics::histogram!("tidegate_kafka_request_seconds", "api" => format!("{key:?}"));
        self.0[key as usize].get_or_init(register).record(begun_at.elapsed());
    }
}
