//! Authenticates a Kafka connection. A client can re-authenticate with a new credential of the same user (KIP-368).

mod messages;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use tidegate_cluster::{Error, Gateway, Principal};
use tidegate_listener::auth::{AuthError, Credential, authenticate};
use tidegate_listener::client::Client;
use tidegate_listener::jwt::JwtError;
use tidegate_model::security::password::ScramMechanism;
use tidegate_model::security::{AccessError, CredentialFault};
use uuid::Uuid;

use self::messages::Scram;
use crate::config::KafkaConfig;

/// Maximum size of a SASL message. Without this limit, a client that re-authenticates could send a message as large as
/// any request, and the node would copy the message into memory that the per-user limits do not count.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum size of the first SCRAM message, which the connection keeps until the exchange ends.
const SCRAM_FIRST_BYTES_MAX: usize = 4 << 10;

/// The SASL message that the client has to send next.
enum Expected {
    Plain,
    Bearer,
    ScramFirst(ScramMechanism),
    ScramLast(ScramMechanism, Box<Scram>),
}

pub(crate) struct Login<'c> {
    config: &'c KafkaConfig,
    client: &'c Client,
    caller: Option<Gateway>,
    expected: Option<Expected>,
}

impl<'c> Login<'c> {
    pub(crate) fn new(config: &'c KafkaConfig, client: &'c Client) -> Self {
        Self { config, client, caller: (!config.requires_credentials).then(|| config.gateway.clone()), expected: None }
    }

    /// The authenticated caller, if any. Its credential may have expired or been revoked since the login.
    pub(crate) fn caller(&self) -> Option<&Gateway> {
        self.caller.as_ref()
    }

    /// Whether a mechanism has been chosen, and the client has yet to send one of its messages.
    pub(crate) fn is_in_progress(&self) -> bool {
        self.expected.is_some()
    }

    /// Checks the credential for a request. A client that has not started SASL is identified by its certificate.
    pub(crate) async fn check(&mut self) -> Result<(), Error> {
        if let Some(caller) = &self.caller {
            return caller.check_credential();
        }

        let subject = self.client.subject.as_deref().filter(|_| self.expected.is_none());
        let credential = Credential::Certificate(subject.ok_or(CredentialFault::Missing)?);
        self.caller = Some(Box::pin(self.verify(credential)).await?);
        Ok(())
    }

    pub(crate) fn handshake(&mut self, mechanism: &str) -> SaslHandshakeResponse {
        let response = SaslHandshakeResponse::default();
        if !self.config.requires_credentials {
            return response.with_error_code(ResponseError::IllegalSaslState.code());
        }

        let mut offered = Vec::from(ScramMechanism::ALL.map(|scram| (scram.name(), Expected::ScramFirst(scram))));
        offered.push(("OAUTHBEARER", Expected::Bearer));
        if self.client.is_tls || self.client.address.is_loopback() {
            offered.push(("PLAIN", Expected::Plain));
        }
        let response = response.with_mechanisms(offered.iter().map(|(name, _)| (*name).into()).collect());

        self.expected = offered.into_iter().find_map(|(name, first)| (name == mechanism).then_some(first));
        let code = if self.expected.is_some() { 0 } else { ResponseError::UnsupportedSaslMechanism.code() };
        response.with_error_code(code)
    }

    /// Processes the client's next SASL message. The connection must be closed after an error.
    pub(crate) async fn step(&mut self, message: &[u8]) -> Result<SaslAuthenticateResponse, Error> {
        let malformed = CredentialFault::Invalid;
        let is_kept = matches!(self.expected, Some(Expected::ScramFirst(_)));
        let limit = if is_kept { SCRAM_FIRST_BYTES_MAX } else { MESSAGE_BYTES_MAX };
        if message.len() > limit {
            return Err(malformed.into());
        }

        let message = std::str::from_utf8(message).map_err(|_| malformed)?;
        let node = &self.config.gateway;

        let presented = match self.expected.take().ok_or(malformed)? {
            Expected::Plain => messages::plain(message).ok_or(malformed)?,
            Expected::Bearer => messages::bearer(message).ok_or(malformed)?,
            Expected::ScramFirst(mechanism) => {
                let mut scram = Scram::begin(message, &Uuid::new_v4().simple().to_string()).ok_or(malformed)?;
                let (salt, iterations) = node.scram_parameters(&scram.user, mechanism);
                let challenge = scram.challenge(&salt, iterations);
                self.expected = Some(Expected::ScramLast(mechanism, Box::new(scram)));
                return Ok(success().with_auth_bytes(challenge.into()));
            }
            Expected::ScramLast(mechanism, scram) => {
                let last = scram.finish(message).ok_or(malformed)?;
                let host = self.client.address;
                let (identity, signature) =
                    node.verify_scram(&scram.user, mechanism, &last.signed, &last.proof, host).await?;
                let response = self.finish(node.on_behalf_of(identity, host), &scram.acts_as)?;
                return Ok(response.with_auth_bytes(format!("v={}", STANDARD.encode(signature)).into()));
            }
        };

        let caller = self.verify(presented.credential).await?;
        self.finish(caller, &presented.acts_as)
    }

    fn finish(&mut self, caller: Gateway, acts_as: &str) -> Result<SaslAuthenticateResponse, Error> {
        if !acts_as.is_empty() && Principal::user(acts_as).as_ref() != Some(caller.caller()) {
            return Err(AccessError::forbidden(
                "the SASL authorization id must be empty or the user of the credential",
            )
            .into());
        }

        caller.refuse_record_rules("use Kafka's protocol, which passes batches on unchanged")?;

        // 0 means that the credential never expires.
        let lifetime = caller.time_left().map_or(0, |left| left.as_millis().max(1));
        match &self.caller {
            Some(known) => known.renew(&caller)?,
            None => self.caller = Some(caller),
        }
        Ok(success().with_session_lifetime_ms(i32::try_from(lifetime).unwrap_or(i32::MAX).into()))
    }

    async fn verify(&self, credential: Credential<'_>) -> Result<Gateway, Error> {
        let verified =
            authenticate(&self.config.gateway, self.config.issuers.as_deref(), self.client, credential).await;
        verified.map_err(|error| match error {
            AuthError::Cluster(error) => error,
            AuthError::Jwt(JwtError::Invalid(_)) => CredentialFault::Invalid.into(),
            AuthError::Jwt(JwtError::Expired) => CredentialFault::Expired.into(),
            AuthError::Jwt(JwtError::Unavailable) => Error::Overloaded { what: "checks of the issuer's tokens" },
        })
    }
}

fn success() -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default().with_error_message(None)
}
