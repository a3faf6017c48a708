//! Assigns producer ids. An id is a number from a block that the node has claimed, with a keyed hash of the number:
//! clients cannot guess the ids of others, and ids of other clusters are rejected.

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

/// The number of ids that a node claims at once.
const BLOCK: u32 = 1_000;
/// How often a change is tried again after another node has changed the same producer.
const ATTEMPTS_MAX: usize = 10;
/// How long a request waits for the claims of others. Without a controller, each of them waits for its own timeout.
const CLAIM_WAIT: Duration = Duration::from_secs(10);

/// An assigned producer id with its first epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdentity {
    /// The id.
    pub producer_id: i64,
    /// The epoch to begin with.
    pub epoch: i64,
}

/// Assigns producer ids, and binds names to them.
#[derive(Debug)]
pub(crate) struct ProducerIds {
    quorum: Arc<dyn MetadataQuorum>,
    /// The numbers that this node has claimed and not assigned yet.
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

    /// Begins the next epoch of a name. Clients that use an earlier epoch of the name are fenced.
    ///
    /// # Errors
    /// [`Error::Invalid`] if too many names are bound; [`Error::Overloaded`] if other nodes bind the name all the time;
    /// [`Error::Quorum`].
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
                        "this user has its share of the {} producer names; unbind some",
                        limits::BOUND_PRODUCERS_MAX
                    );
                    return Err(Error::Invalid(vec![Violation {
                        pointer: "/name".to_owned(),
                        code: "too-many",
                        detail,
                    }]));
                }
                CommandResult::Refused(rejection) => {
                    return Err(Error::Internal(format!("the producer was not bound: {rejection}")));
                }
            }
        }
        Err(Error::Overloaded { what: "bindings of the producer" })
    }

    /// Removes the binding of a name. Returns whether there was one.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if other nodes bind the name all the time; [`Error::Quorum`].
    pub(crate) async fn unbind(&self, name: &str) -> Result<bool, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let image = self.image();
            let Some(known) = image.producers.get(name) else { return Ok(false) };
            let retired_epoch = known.epoch.max(image.producers.retired_epoch);
            match self.quorum.propose(Command::UnbindProducer { name: name.to_owned(), retired_epoch }).await? {
                CommandResult::Done { .. } => return Ok(true),
                CommandResult::Refused(CommandRejection::ProducerChanged) => _ = self.quorum.barrier().await?,
                CommandResult::Refused(rejection) => {
                    return Err(Error::Internal(format!("the producer was not unbound: {rejection}")));
                }
            }
        }
        Err(Error::Overloaded { what: "bindings of the producer" })
    }

    /// The next number, from a new block if the last one is used up.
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
                    return unused.next().ok_or_else(|| Error::Internal("an empty block of producer ids".to_owned()));
                }
                CommandResult::Refused(CommandRejection::ProducerIdsClaimed { next }) if next != first => first = next,
                CommandResult::Refused(rejection) => {
                    return Err(Error::Internal(format!("no producer ids are left: {rejection}")));
                }
            }
        }
        Err(Error::Quorum("others claim producer ids all the time".to_owned()))
    }

    fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.quorum.watch().borrow().image)
    }
}

/// The producer id with this number.
pub(super) fn id_of_number(secret: &ClusterSecret, number: i64) -> i64 {
    let hash = secret.derive_id(NAMED_IDS, &[b"number", &number.to_be_bytes()]);
    number << CHECK_BITS | (hash & ((1 << CHECK_BITS) - 1))
}

/// Checks that this cluster has assigned the id of a stamp, and not to a producer with a name.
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
