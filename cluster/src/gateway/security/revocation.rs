//! Revokes credentials, and reports the queues and transactions that stop as a result.

use std::time::Duration;

use tidegate_machines::transactions::{Access, Call, Reply};
use tidegate_model::error::Error;
use tidegate_model::security::{AccountChange, Credential};
use tidegate_types::{GroupId, TransactionId};
use tokio::time::timeout;

use crate::gateway::Gateway;

/// How long a revocation waits for the list of affected transactions, so that an unresponsive coordinator cannot block
/// the revocation.
const LIST_WAIT: Duration = Duration::from_millis(500);

/// The queues and transactions that a revocation has stopped.
#[derive(Debug, Clone)]
pub struct Revoked {
    /// The queues that stopped pushing records and writing dead letters, because they used a revoked credential.
    pub queues: Vec<GroupId>,
    /// The open transactions that are aborted; `None` if a coordinator has not responded in time.
    pub transactions: Option<Vec<TransactionId>>,
}

impl Gateway {
    /// The caller's credential; `None` if it needs none.
    pub(crate) fn credential(&self) -> Option<Credential> {
        (!self.is_trusted()).then(|| {
            let now = self.metadata();
            Credential::of(&self.identity(), &now.image.accounts, now.version)
        })
    }

    /// Applies an account change that revokes credentials, and returns the queues and transactions that stop as a
    /// result.
    pub(super) async fn revoke(&self, change: AccountChange) -> Result<Revoked, Error> {
        let list = Call::List { access: Access { caller: None, scope: None, credential: None, reaches_all: true } };
        let replies = timeout(LIST_WAIT, self.ask_all_coordinators(list)).await.ok().and_then(Result::ok);

        // Concurrent revocations must not show in the result, because they may be those of other users.
        let before = self.accounts();
        let after = before.apply(&change).ok();
        self.change_accounts(change).await?;
        let ends =
            |it: &Credential| it.exists_in(&before) && after.as_ref().is_some_and(|(after, _)| !it.exists_in(after));

        let image = self.metadata().image;
        let acting = image.queues.values().filter(|queue| queue.settings.has_destination());
        let stalled = acting.filter(|queue| queue.runs_as.as_ref().is_some_and(|it| ends(&it.credential)));
        let transactions = replies.map(|replies| {
            let open = replies.into_iter().flat_map(|it| if let Reply::Described(all) = it { all } else { Vec::new() });
            open.filter(|it| it.credential.as_ref().is_some_and(ends)).map(|it| it.id).collect()
        });
        Ok(Revoked { queues: stalled.map(|queue| queue.name.clone()).collect(), transactions })
    }
}
