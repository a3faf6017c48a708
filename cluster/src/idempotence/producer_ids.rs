//! Assigns producer ids. The node reserves a block of numbers, and each id combines one such number with its keyed
//! hash. The hash keeps clients from guessing each other's ids, and lets the node reject ids from other clusters.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, Violation};
use tidegate_model::metadata::command::{Command, CommandRejection, CommandResult};
use tidegate_model::metadata::image::{ClusterSecret, MetadataImage};
use tidegate_model::metadata::quorum::MetadataQuorum;
use tidegate_types::producer_id::{CHECK_BITS, NAMED_IDS, epoch_in_batch, number_of};
use tidegate_types::{ProducerSequence, limits};
use tokio::sync::Mutex;
use tokio::time::timeout;

/// The number of producer ids that a node reserves in the metadata at a time.
const BLOCK: u32 = 1_000;
/// The maximum number of attempts at a metadata change that conflicts with a concurrent change by another node.
const ATTEMPTS_MAX: usize = 10;
/// How long a request for a producer id waits behind other requests that are reserving a new block of ids. After this
/// time the request fails with `NoController`. Without this limit, while the controller is down, each request would
/// wait for all the requests ahead of it to time out in turn.
const CLAIM_WAIT: Duration = Duration::from_secs(10);

/// An assigned producer id with its first epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdentity {
    pub producer_id: i64,
    /// The producer epoch that the client must start with.
    pub epoch: i64,
}

/// Assigns producer ids, and registers producer names so that a new instance of a producer fences the old one.
#[derive(Debug)]
pub(crate) struct ProducerIds {
    quorum: Arc<dyn MetadataQuorum>,
    /// The unassigned part of this node's reserved block of numbers. Each number yields one producer id.
    unused: Mutex<Range<i64>>,
}

impl ProducerIds {
    pub(crate) fn new(quorum: Arc<dyn MetadataQuorum>) -> Self {
        Self { quorum, unused: Mutex::default() }
    }

    /// Assigns a new producer id.
    ///
    /// # Errors
    /// [`Error::Quorum`]; [`Error::LeaderUnavailable`] if the cluster has no secret yet.
    pub(crate) async fn assign(&self) -> Result<i64, Error> {
        let number = self.next_number().await?;
        Ok(id_of_number(&self.image().secret.ok_or(Error::LeaderUnavailable)?, number))
    }

    /// Registers (binds) a producer name with a new epoch, which fences clients that use an earlier epoch.
    ///
    /// # Errors
    /// [`Error::Invalid`] if too many names are registered; [`Error::Overloaded`] if other nodes keep registering the
    /// same name; [`Error::Quorum`].
    pub(crate) async fn bind(&self, name: &str) -> Result<ProducerIdentity, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let image = self.image();
            let epoch = image.producers.next_epoch(name);
            let producer_id = match image.producers.get(name) {
                Some(known) if epoch_in_batch(epoch) != 0 => known.producer_id,
                _ => self.assign().await?,
            };
            match self.quorum.propose(Command::BindProducer { name: name.to_owned(), producer_id, epoch }).await? {
                CommandResult::Done { .. } => return Ok(ProducerIdentity { producer_id, epoch }),
                CommandResult::Refused(CommandRejection::ProducerChanged) => _ = self.quorum.barrier().await?,
                CommandResult::Refused(CommandRejection::TooManyProducers) => {
                    let detail = format!(
                        "cannot register the producer name: this user has too many (all users share a limit of {} \
                         names); remove unused names with DELETE /v1/producers/{{name}}",
                        limits::BOUND_PRODUCERS_MAX
                    );
                    return Err(Error::Invalid(vec![Violation {
                        pointer: "/name".to_owned(),
                        code: "too-many",
                        detail,
                    }]));
                }
                CommandResult::Refused(rejection) => {
                    return Err(Error::Internal(format!("failed to register the producer name: {rejection}")));
                }
            }
        }
        Err(Error::Overloaded { what: "concurrent changes to this producer name" })
    }

    /// Removes a producer name's registration from the metadata. Returns whether the name was registered.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if other nodes keep registering the same name; [`Error::Quorum`].
    pub(crate) async fn unbind(&self, name: &str) -> Result<bool, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let image = self.image();
            let Some(known) = image.producers.get(name) else { return Ok(false) };
            let retired_epoch = known.epoch.max(image.producers.retired_epoch);
            match self.quorum.propose(Command::UnbindProducer { name: name.to_owned(), retired_epoch }).await? {
                CommandResult::Done { .. } => return Ok(true),
                CommandResult::Refused(CommandRejection::ProducerChanged) => _ = self.quorum.barrier().await?,
                CommandResult::Refused(rejection) => {
                    return Err(Error::Internal(format!("failed to remove the producer name: {rejection}")));
                }
            }
        }
        Err(Error::Overloaded { what: "concurrent changes to this producer name" })
    }

    /// Returns the number for the next producer id, reserving a new block of numbers if the last block is used up.
    async fn next_number(&self) -> Result<i64, Error> {
        let mut unused = timeout(CLAIM_WAIT, self.unused.lock()).await.map_err(|_| Error::NoController)?;
        if let Some(number) = unused.next() {
            return Ok(number);
        }
        let mut first = self.image().producers.claimed;
        for _ in 0..ATTEMPTS_MAX {
            // If the result of the claim is lost, the block is never used.
            match self.quorum.propose(Command::ClaimProducerIds { first, count: BLOCK }).await? {
                CommandResult::Done { .. } => {
                    *unused = first + 1..first + 1 + i64::from(BLOCK);
                    return unused.next().ok_or_else(|| Error::Internal("a new producer id block is empty".to_owned()));
                }
                CommandResult::Refused(CommandRejection::ProducerIdsClaimed { next }) if next != first => first = next,
                CommandResult::Refused(rejection) => {
                    return Err(Error::Internal(format!("no producer ids are left: {rejection}")));
                }
            }
        }
        Err(Error::Quorum("other nodes kept claiming the same producer ids; retry".to_owned()))
    }

    fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.quorum.watch().borrow().image)
    }
}

/// Builds a producer id from a reserved number and its keyed hash, so that clients cannot guess ids.
pub(super) fn id_of_number(secret: &ClusterSecret, number: i64) -> i64 {
    let hash = secret.derive_id(NAMED_IDS, &[b"number", &number.to_be_bytes()]);
    number << CHECK_BITS | (hash & ((1 << CHECK_BITS) - 1))
}

/// Checks that this cluster assigned the producer id, and that the id does not belong to a named producer.
///
/// # Errors
/// [`Error::UnknownProducerId`]; [`Error::LeaderUnavailable`] if the cluster has no secret yet.
pub(crate) fn check_assigned(image: &MetadataImage, producer: ProducerSequence) -> Result<(), Error> {
    let secret = image.secret.ok_or(Error::LeaderUnavailable)?;
    let number = number_of(producer.id);
    let is_assigned = (1..=image.producers.claimed).contains(&number) && producer.id == id_of_number(&secret, number);
    if is_assigned && !image.producers.bound_epochs().contains(producer.id) {
        Ok(())
    } else {
        Err(Error::UnknownProducerId(producer.id))
    }
}
