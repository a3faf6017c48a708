//! The addresses of the listener for Kafka clients.

use super::address::{Address, Listeners};
use super::setting::{Setting, Source};
use super::values::Values;

/// The listener for Kafka clients. It uses the same TLS settings and accounts as the HTTP listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaListener {
    /// The address to listen on. Port 0 means any free port.
    pub address: Address,
    /// The address advertised to Kafka clients; `None` means the listener's address.
    pub advertised: Option<Address>,
    /// Whether this is the default listener rather than a configured one. If so, the node starts even if the port is in
    /// use.
    pub is_default: bool,
}

impl KafkaListener {
    pub(super) fn of(values: &Values<'_>, settings: &[Setting]) -> Result<Option<Self>, String> {
        // The errors in these two lists are reported for the client listener.
        let (Ok(listeners), Ok(advertised)) =
            (Listeners::parse(values.text("listeners")), Listeners::parse(values.text("advertised.listeners")))
        else {
            return Ok(None);
        };
        let advertised = advertised.kafka.map(Address::into_advertised).transpose()?;
        if advertised.is_some() && listeners.kafka.is_none() {
            return Err(
                "advertised.listeners: the node has no Kafka listener; add KAFKA://host:port to listeners".to_owned()
            );
        }

        let is_default = settings.iter().any(|setting| setting.key == "listeners" && setting.source == Source::Default);
        Ok(listeners.kafka.map(|address| Self { address, advertised, is_default }))
    }
}
