//! Creates and verifies signed tickets, which are stored nowhere and therefore need no write to the metadata.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::security::{CredentialFault, Identity, SignedTicket};
use tokio::time::timeout;

use super::access::NEW_TOKEN_WAIT;
use super::accounts::later;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

impl Gateway {
    /// Signs a ticket that authenticates requests for `target` as the caller's token. The ticket expires after
    /// `lifetime`, or with the token if that is earlier.
    ///
    /// # Errors
    /// [`Error::Access`]; [`Error::Invalid`] if the caller's credential is not a token or an API key;
    /// [`Error::LeaderUnavailable`] while the cluster starts for the first time.
    pub fn sign_ticket(&self, target: &str, lifetime: Duration) -> Result<SignedTicket, Error> {
        self.check_credential()?;
        let identity = self.identity();
        let Some(token) = identity.token else {
            let detail = "a signed ticket requires a token or an API key; mint a token and request the ticket with it";
            return Err(violation("/signed", "needs-token", detail));
        };
        let own_end = later(self.now(), lifetime);
        let expires_at = identity.expires_at.map_or(own_end, |end| end.min(own_end));
        let secret = self.metadata().image.secret.ok_or(Error::LeaderUnavailable)?;
        Ok(SignedTicket::new(&secret.ticket_key(), token, expires_at, target))
    }

    /// Verifies a signed ticket for `target`, and returns its token's identity, which expires with the ticket.
    ///
    /// # Errors
    /// [`CredentialFault`]; [`Error::LeaderUnavailable`] while the cluster starts for the first time.
    pub async fn verify_signed_ticket(&self, ticket: &SignedTicket, target: &str) -> Result<Identity, Error> {
        let secret = self.metadata().image.secret.ok_or(Error::LeaderUnavailable)?;
        if !ticket.is_signed_for(&secret.ticket_key(), target) {
            return Err(CredentialFault::Invalid.into());
        }
        if ticket.expires_at <= self.now() {
            return Err(CredentialFault::Expired.into());
        }

        let id = ticket.token;
        let find = || self.accounts().token(id).map(Identity::of_token);
        let mut found = find();
        if found.is_none() && !self.broker.leaders().is_alone() {
            // The node that signed the ticket may have newer metadata than this node.
            let mut metadata = self.broker.fetch_context().metadata.clone();
            let _ = timeout(NEW_TOKEN_WAIT, metadata.wait_for(|now| now.image.accounts.token(id).is_some())).await;
            found = find();
        }
        let identity = found.ok_or(CredentialFault::Invalid)?;
        Ok(Identity { expires_at: Some(ticket.expires_at), can_mint: false, ..identity })
    }
}
