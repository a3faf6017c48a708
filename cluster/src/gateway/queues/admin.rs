//! Creating, changing and deleting queues.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use tidegate_machines::coordinator::StateMachine as _;
use tidegate_machines::queues::QueueCoordinator;
use tidegate_model::error::{Difference, Error, QueueError};
use tidegate_model::metadata::command::{Command, CommandRejection};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_model::metadata::queue::{QueueDefinition, QueueId, QueueSettings, RunsAs, SigningKey, Start};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{AccessError, Accounts, Credential, Identity, Method, Operation, Resource};
use tidegate_types::limits::BATCH_BYTES_MAX;
use tidegate_types::{ErrorCode, GroupId, TopicId, TopicName};
use uuid::Uuid;

use super::settings::{QueueChange, QueueStart, differences};
use crate::expression::Expression;
use crate::gateway::topics::violation;
use crate::gateway::{Gateway, NewTopic, Work};

/// The maximum number of attempts at a change that conflicts with concurrent changes.
const ATTEMPTS_MAX: usize = 10;
/// How long a queue's pushes (webhooks) are still signed with the previous signing key after a rotation.
const OLD_KEY_TIME: Duration = Duration::from_secs(24 * 3_600);
/// The maximum number of keys that sign a push. Each adds about 50 bytes to a request header.
const SIGNING_KEYS_MAX: usize = 16;
/// The `retention.ms` of an automatically created topic for dead letters or push attempts: 30 days.
const DEAD_LETTER_RETENTION_MS: &str = "2592000000";

/// The result of a request that creates or changes a queue.
#[derive(Debug, Clone)]
pub struct ChangedQueue {
    pub queue: Arc<QueueDefinition>,
    /// Whether the request created the queue.
    pub is_new: bool,
    /// The key that signs the queue's pushes (webhooks), if this request generated one. It is shown only once.
    pub new_key: Option<SigningKey>,
}

impl Gateway {
    /// Creates a queue and its dead-letter topic. If the queue already exists with the requested settings, returns the
    /// existing queue; if its settings differ, fails. The queue's start offsets are stored with its definition.
    ///
    /// # Errors
    /// [`Error::QueueDiffers`], [`Error::Invalid`], [`Error::TopicNotFound`], [`QueueError::NameOfGroup`], the errors
    /// of [`Gateway::create_topic`].
    pub async fn ensure_queue(&self, name: &GroupId, change: &QueueChange) -> Result<ChangedQueue, Error> {
        self.authorize(Operation::Read, Resource::group(name.as_str()))?;

        for _ in 0..ATTEMPTS_MAX {
            if let Ok(queue) = self.queue(name) {
                let mut differences = differences(&change.applied_to(&queue.settings)?, &queue.settings);
                if let Some(key) = &change.signing_key {
                    self.authorize(Operation::AlterConfigs, Resource::group(name.as_str()))?;
                    differences.extend((queue.signing_keys.first() != Some(key)).then(other_secret));
                }
                if !differences.is_empty() {
                    // Check permissions first, because the reported differences reveal the queue's topics.
                    self.queue_to_work(name)?;
                    return Err(Error::QueueDiffers { queue: name.clone(), differences });
                }
                if let Some(renewed) = Box::pin(self.renew_credential(&queue, change)).await {
                    return Ok(renewed);
                }
                return Ok(ChangedQueue { queue, is_new: false, new_key: None });
            }
            if let Some(created) = Box::pin(self.create_queue(name, change)).await? {
                return Ok(created);
            }
        }
        Err(refusal(&CommandRejection::QueueChanged))
    }

    /// Replaces the credential that a queue uses for webhooks and dead letters with the caller's credential. This
    /// happens only if the old credential is no longer valid, or the caller's token is its successor in a token
    /// rotation. Both credentials must belong to the same user, and the request must specify the queue's current push
    /// settings and dead-letter topic.
    async fn renew_credential(&self, queue: &QueueDefinition, change: &QueueChange) -> Option<ChangedQueue> {
        let settings = &queue.settings;
        let requested = change.of_new(&queue.name).ok()?;
        let is_named = requested.dead_letter_topic == settings.dead_letter_topic && requested.push == settings.push;
        let user =
            self.owner().filter(|user| queue.runs_as.as_ref().is_some_and(|it| it.credential.principal == *user))?;
        if !is_named
            || !(self.has_credential_ended(queue) || self.has_next_token(queue))
            || change.runs_as.as_ref().is_some_and(|it| *it != user)
        {
            return None;
        }

        self.authorize_creation(&queue.name, settings).ok()?;
        let change = QueueChange { dead_letter_topic: Some(settings.dead_letter_topic.clone()), ..change.clone() };
        let renewed = QueueDefinition { revision: queue.revision + 1, ..queue.clone() };
        self.put_queue(renewed, Some(settings), &change).await.ok().flatten()
    }

    /// Whether the caller's token can replace the token that the queue runs with, as in a token rotation. The caller's
    /// token must be newer, have the same scope and parent token, and expire later or never.
    fn has_next_token(&self, queue: &QueueDefinition) -> bool {
        let accounts = self.accounts();
        let old = queue.runs_as.as_ref().and_then(|it| accounts.token(it.credential.token?));
        let new = lasting(&self.identity(), &accounts).token.and_then(|id| accounts.token(id));
        old.zip(new).is_some_and(|(old, new)| {
            let lasts = new.expires_at.is_none() || old.expires_at.is_some_and(|end| new.expires_at > Some(end));
            new.created_at > old.created_at && new.scope == old.scope && new.parent == old.parent && lasts
        })
    }

    /// Checks that the caller has the `alter_configs` permission on a new queue's name, if that permission is required.
    /// It is required if the queue pushes records to a webhook. It is also required if the caller has a scoped
    /// (restricted) token, because the queue would outlive the token and keep retention from deleting its unfinished
    /// records.
    fn authorize_creation(&self, name: &GroupId, settings: &QueueSettings) -> Result<(), Error> {
        if settings.push.is_some() || self.has_scope() {
            self.authorize(Operation::AlterConfigs, Resource::group(name.as_str()))?;
        }
        Ok(())
    }

    /// Creates a queue. Returns `None` if a concurrent request created it first.
    async fn create_queue(&self, name: &GroupId, change: &QueueChange) -> Result<Option<ChangedQueue>, Error> {
        let settings = change.of_new(name)?;
        self.authorize_creation(name, &settings)?;
        self.check_filter(&settings).await?;
        match self.describe_group(name).await {
            Ok(_) => return Err(QueueError::NameOfGroup(name.clone()).into()),
            Err(error) if error.code() == ErrorCode::GroupNotFound => {}
            Err(error) => return Err(error),
        }

        let (high, low) = Uuid::new_v4().as_u64_pair();
        let queue = QueueDefinition {
            id: QueueId(high ^ low),
            name: name.clone(),
            revision: 0,
            created_at: self.now(),
            owner: self.owner(),
            runs_as: None,
            starts: BTreeMap::new(),
            settings,
            signing_keys: Vec::new(),
            earlier_dead_letter_topics: BTreeSet::new(),
            disabled_because: None,
        };
        self.put_queue(queue, None, change).await
    }

    async fn check_filter(&self, settings: &QueueSettings) -> Result<(), Error> {
        let Some(source) = settings.filter.clone() else { return Ok(()) };
        let compiled = self.compute(Work::Heavy, move || Expression::compile(&source).map(drop)).await?;
        compiled.map_err(|detail| violation("/filter", "invalid-expression", detail))
    }

    /// Changes a queue's settings. If the webhook settings (`push`) are given, they replace the old ones completely. If
    /// a topic is removed from the queue, the topic's unfinished records are skipped.
    ///
    /// # Errors
    /// [`QueueError::NotFound`]; [`Error::Invalid`], also for another `order`; otherwise as
    /// [`Gateway::ensure_queue`].
    pub async fn alter_queue(&self, name: &GroupId, change: &QueueChange) -> Result<ChangedQueue, Error> {
        self.authorize(Operation::AlterConfigs, Resource::group(name.as_str()))?;
        self.change_queue(name, |_| change.clone()).await
    }

    /// As [`Gateway::alter_queue`], but without its permission check. `change_of` receives the current settings.
    pub(super) async fn change_queue(
        &self,
        name: &GroupId,
        change_of: impl Fn(&QueueSettings) -> QueueChange,
    ) -> Result<ChangedQueue, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let known = self.metadata().image.queues.get(name).cloned();
            let known = known.ok_or_else(|| QueueError::NotFound(name.clone()))?;
            let change = change_of(&known.settings);
            let settings = change.applied_to(&known.settings)?;

            if settings.rules.order != known.settings.rules.order {
                let detail = "this setting cannot be changed after the queue is created; create a new queue instead";
                return Err(violation("/order", "fixed", detail));
            }
            if settings.filter != known.settings.filter {
                // Another filter can send other records to the queue's endpoint and workers.
                self.authorize_reading(settings.topics.iter().map(TopicName::as_str))?;
                self.check_filter(&settings).await?;
            }

            let queue = QueueDefinition { revision: known.revision + 1, settings, ..QueueDefinition::clone(&known) };
            if let Some(changed) = Box::pin(self.put_queue(queue, Some(&known.settings), &change)).await? {
                return Ok(changed);
            }
        }
        Err(refusal(&CommandRejection::QueueChanged))
    }

    /// Generates a new signing key for a push queue. Each replaced key also signs pushes for another 24 hours.
    ///
    /// # Errors
    /// [`QueueError::NotFound`]; [`Error::Invalid`] if the queue does not push, or has too many valid keys.
    pub async fn rotate_signing_key(&self, name: &GroupId) -> Result<SigningKey, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let known = self.queue_for(Operation::AlterConfigs, name)?;
            if known.signing_keys.is_empty() {
                return Err(violation("", "no-push", "the queue has no push endpoint, so it has no signing key"));
            }

            let new = new_key()?;
            let signing_keys = self.with_new_key(&known.signing_keys, new.clone())?;
            let queue =
                QueueDefinition { revision: known.revision + 1, signing_keys, ..QueueDefinition::clone(&known) };
            if self.propose_queue(Command::PutQueue(Box::new(queue))).await? {
                return Ok(new);
            }
        }
        Err(refusal(&CommandRejection::QueueChanged))
    }

    /// Puts a new key in front of the keys that are still valid. If the time is uncertain, keys stay valid longer.
    fn with_new_key(&self, keys: &[SigningKey], new: SigningKey) -> Result<Vec<SigningKey>, Error> {
        let now = self.clock().bounds();
        let ends_at = Some(now.latest.after(OLD_KEY_TIME));
        let valid =
            keys.iter().filter(|key| key.bytes != new.bytes && key.ends_at.is_none_or(|end| now.earliest < end));
        let mut keys = Vec::from_iter(valid.map(|key| SigningKey { ends_at: key.ends_at.or(ends_at), ..key.clone() }));
        if keys.len() >= SIGNING_KEYS_MAX {
            let detail = format!(
                "the queue already signs with {SIGNING_KEYS_MAX} secrets; wait until the oldest one has expired, which \
                 is 24 hours after it was replaced"
            );
            return Err(violation("", "too-many-secrets", detail));
        }

        keys.insert(0, new);
        Ok(keys)
    }

    /// Pauses a push queue whose endpoint is gone or has failed for too long, and stores the reason. Does nothing if
    /// the queue was changed meanwhile. Must be called on the node's own gateway.
    ///
    /// # Errors
    /// A quorum error.
    pub async fn disable_pushes(&self, queue: &QueueDefinition, reason: String) -> Result<(), Error> {
        self.authorize_administrator()?;
        let mut queue = QueueDefinition { revision: queue.revision + 1, ..queue.clone() };
        queue.settings.rules.is_paused = true;
        queue.disabled_because = Some(reason);
        self.propose_queue(Command::PutQueue(Box::new(queue))).await.map(drop)
    }

    /// Deletes a queue and its state. Its topics, including the dead-letter topic, are kept.
    ///
    /// # Errors
    /// [`QueueError::NotFound`], or a quorum error.
    pub async fn delete_queue(&self, name: &GroupId) -> Result<(), Error> {
        let queue = self.queue_for(Operation::Delete, name)?;
        let is_deleted = self.propose_queue(Command::DeleteQueue { id: queue.id }).await?;
        if is_deleted { Ok(()) } else { Err(QueueError::NotFound(name.clone()).into()) }
    }

    /// Stores a new or changed queue in the metadata, after filling in its user, start offsets and signing key.
    /// `before` has the previous settings, if any. Returns `None` if the queue was changed concurrently.
    async fn put_queue(
        &self,
        mut queue: QueueDefinition,
        before: Option<&QueueSettings>,
        change: &QueueChange,
    ) -> Result<Option<ChangedQueue>, Error> {
        self.refuse_record_rules("manage a queue")?;
        let settings = &queue.settings;
        if before.is_none() && settings.topics.is_empty() {
            return Err(violation("/topics", "empty", "a queue needs at least one topic"));
        }

        // A caller that names the same endpoint again takes it over, for example from a user who is gone.
        let has_destination = matches!(change.dead_letter_topic, Some(Some(_))) || matches!(change.push, Some(Some(_)));
        let is_new_topic = |topic: &&TopicName| before.is_none_or(|before| !before.topics.contains(*topic));
        self.authorize_reading(settings.topics.iter().filter(is_new_topic).map(TopicName::as_str))?;
        let takes_over = before.is_none() || change.runs_as.is_some() || has_destination;
        if takes_over {
            self.authorize_reading(settings.topics.iter().map(TopicName::as_str))?;
            if settings.push.is_some() {
                self.refuse_sign_in()?;
            }
            queue.runs_as = self.runs_as(change.runs_as.as_ref())?;
        }

        let image = self.metadata().image;
        check_no_cycle(&image, &queue)?;

        let current = Vec::from_iter(settings.topics.iter().filter_map(|name| Some(image.topic(name.as_str())?.id)));
        queue.starts.retain(|topic, _| current.contains(topic));
        let added = settings.topics.iter().filter(is_new_topic);
        queue.starts.extend(self.starts_in(added, change.from, settings.rules.is_paused).await?);

        let replaced = before.and_then(|it| {
            it.dead_letter_topic.as_ref().filter(|_| it.dead_letter_topic != settings.dead_letter_topic)
        });
        queue.earlier_dead_letter_topics.extend(replaced.and_then(|name| Some(image.topic(name.as_str())?.id)));
        queue.earlier_dead_letter_topics.retain(|id| image.topics.values().any(|topic| topic.id == *id));

        if let Some(topic) = settings.dead_letter_topic.as_ref().filter(|_| takes_over) {
            self.ensure_dead_letter_topic(&queue.name, topic).await?;
        }
        if let Some(topic) = settings.push.as_ref().and_then(|push| push.attempts_topic.as_ref()).filter(|_| takes_over)
        {
            if image.queues.values().any(|other| other.settings.dead_letter_topic.as_ref() == Some(topic)) {
                return Err(violation("/push/attempts_topic", "in-use", "the topic has the dead letters of a queue"));
            }
            self.ensure_written_topic(topic).await?;
        }
        self.internal_topic(QueueCoordinator::TOPIC).await?;

        let needs_key = settings.push.is_some() && queue.signing_keys.is_empty() && change.signing_key.is_none();
        let new_key = needs_key.then(new_key).transpose()?;
        if let Some(key) = new_key.as_ref().or(change.signing_key.as_ref()) {
            queue.signing_keys = self.with_new_key(&queue.signing_keys, key.clone())?;
        }
        queue.signing_keys.retain(|_| settings.push.is_some());
        queue.disabled_because.take_if(|_| !settings.rules.is_paused || settings.push.is_none());

        let is_stored = self.propose_queue(Command::PutQueue(Box::new(queue.clone()))).await?;
        Ok(is_stored.then(|| ChangedQueue { queue: Arc::new(queue), is_new: before.is_none(), new_key }))
    }

    /// Rejects an attempt to set up a webhook with a short-lived sign-in token. The queue would push under the API key
    /// or password with which that token was obtained. Someone who has stolen the token could therefore keep receiving
    /// records after the token is revoked.
    ///
    /// Administrators are exempt, because they could create an API key anyway. Users of an external identity provider
    /// are exempt, because they have no other credential.
    fn refuse_sign_in(&self) -> Result<(), Error> {
        let accounts = self.accounts();
        let sign_in = self.identity().token.and_then(|id| accounts.token(id)).filter(|token| token.is_sign_in());
        if sign_in.is_some_and(|it| it.parent.is_some() || it.password.is_some())
            && !self.may(Operation::Alter, Resource::CLUSTER)
        {
            let detail = "a sign-in token cannot configure a push, because the push would continue after the token \
                          was revoked; use an API key or a password instead";
            return Err(AccessError::forbidden(detail).into());
        }
        Ok(())
    }

    /// Determines the user whose permissions a queue uses for pushes and dead letters: `named`, or else the caller.
    /// `None` if authentication is off, in which case the queue acts as the node.
    fn runs_as(&self, named: Option<&Principal>) -> Result<Option<RunsAs>, Error> {
        let Some(caller) = self.owner() else { return Ok(None) };
        let host = self.host().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let VersionedImage { image, version, .. } = self.metadata();
        let own = self.identity();
        let identity = match named {
            Some(named)
                if *named != caller || (own.scope.is_none() && self.may(Operation::Alter, Resource::CLUSTER)) =>
            {
                self.authorize_administrator()?;
                let groups = if *named == caller { own.groups.clone() } else { Vec::new() };
                Identity::new(Method::Token, named.clone(), groups, None)
            }
            _ => lasting(&own, &image.accounts),
        };
        let credential = Credential::of(&identity, &image.accounts, version);
        let Identity { groups, expires_at, scope, .. } = identity;
        Ok(Some(RunsAs { credential, expires_at, scope, groups, host }))
    }

    async fn starts_in(
        &self,
        topics: impl Iterator<Item = &TopicName>,
        from: QueueStart,
        is_paused: bool,
    ) -> Result<BTreeMap<TopicId, Vec<Start>>, Error> {
        let mut starts = BTreeMap::new();
        for name in topics {
            let topic = self.topic(name.as_str())?;
            // A restore creates its queues before it opens their topics, and gives them their positions afterwards.
            let is_reserved = topic.history.is_restoring && is_paused && matches!(from, QueueStart::Earliest);
            starts.insert(topic.id, if is_reserved { Vec::new() } else { self.find_starts(&topic, from).await? });
        }
        Ok(starts)
    }

    async fn ensure_dead_letter_topic(&self, queue: &GroupId, name: &TopicName) -> Result<(), Error> {
        self.authorize(Operation::Write, Resource::topic(name.as_str()))?;
        let image = self.metadata().image;
        let mut others = image.queues.values().filter(|other| other.name != *queue);
        if others.any(|other| other.settings.dead_letter_topic.as_ref() == Some(name)) {
            return Err(refusal(&CommandRejection::DeadLetterTopicInUse));
        }

        self.ensure_written_topic(name).await
    }

    /// Checks that the caller may write to a topic for dead letters or push attempts, and creates it if it is missing.
    async fn ensure_written_topic(&self, name: &TopicName) -> Result<(), Error> {
        self.authorize(Operation::Write, Resource::topic(name.as_str()))?;
        if self.metadata().image.topic(name.as_str()).is_some() {
            return Ok(());
        }

        let config = [
            ("cleanup.policy", "delete"),
            ("durability", "fsync"),
            ("max.message.bytes", &BATCH_BYTES_MAX.to_string()),
            ("retention.bytes", "-1"),
            ("retention.ms", DEAD_LETTER_RETENTION_MS),
        ];
        let config = BTreeMap::from(config.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let new = NewTopic { name: name.clone(), partitions: Some(1), replication_factor: None, config };
        match self.create_topic(new).await {
            Ok(_) | Err(Error::TopicExists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Proposes a queue change to the metadata quorum. Returns false if the queue was changed concurrently; this node's
    /// metadata then includes the other change.
    async fn propose_queue(&self, command: Command) -> Result<bool, Error> {
        match self.broker.propose(command).await? {
            Ok(version) => self.broker.spread(version).await,
            Err(CommandRejection::QueueChanged) if self.broker.logs().confirm_metadata().await => return Ok(false),
            Err(CommandRejection::QueueChanged) => return Err(Error::NoController),
            Err(rejection) => return Err(refusal(&rejection)),
        }
        Ok(true)
    }
}

/// Returns a long-lived identity with which a queue can act for the caller. A sign-in or identity provider token
/// expires within hours, so the queue uses the API key or password with which that token was obtained. If there is
/// none, the queue acts as the token's user.
fn lasting(caller: &Identity, accounts: &Accounts) -> Identity {
    match caller.token.map(|id| accounts.token(id)) {
        Some(Some(token)) if token.is_sign_in() => match token.parent.and_then(|id| accounts.token(id)) {
            Some(parent) => lasting(&Identity::of_token(parent), accounts),
            None => Identity { token: None, expires_at: None, ..caller.clone() },
        },
        None if caller.scope.is_none() => Identity { expires_at: None, ..caller.clone() },
        _ => caller.clone(),
    }
}

/// Checks that neither dead letters nor the records of push attempts can return to a queue through other queues.
fn check_no_cycle(image: &MetadataImage, queue: &QueueDefinition) -> Result<(), Error> {
    for written in queue.settings.written_topics() {
        let mut reached = BTreeSet::new();
        let mut next = vec![written];
        while let Some(topic) = next.pop() {
            if reached.insert(topic) {
                let readers =
                    image.queues.values().filter(|it| it.id != queue.id && it.settings.topics.contains(topic));
                next.extend(readers.flat_map(|reader| reader.settings.written_topics()));
            }
        }

        if queue.settings.topics.iter().any(|topic| reached.contains(topic)) {
            let is_for_dead_letters = queue.settings.dead_letter_topic.as_ref() == Some(written);
            let pointer = if is_for_dead_letters { "/dead_letter_topic" } else { "/push/attempts_topic" };
            let detail = format!("the records in '{written}' would loop back to this queue through other queues");
            return Err(violation(pointer, "cycle", detail));
        }
    }
    Ok(())
}

fn other_secret() -> Difference {
    Difference {
        pointer: "/signing_secret".to_owned(),
        wanted: "the secret in the request".to_owned(),
        actual: "another secret".to_owned(),
    }
}

fn new_key() -> Result<SigningKey, Error> {
    let mut bytes = vec![0; 32];
    getrandom::fill(&mut bytes).map_err(|error| Error::Internal(format!("cannot get random bytes: {error}")))?;
    Ok(SigningKey { bytes, ends_at: None })
}

fn refusal(rejection: &CommandRejection) -> Error {
    match rejection {
        CommandRejection::DeadLetterTopicInUse => violation("/dead_letter_topic", "in-use", rejection.to_string()),
        CommandRejection::CompactedDeadLetters => {
            violation("/dead_letter_topic", "compacted-topic", rejection.to_string())
        }
        CommandRejection::QueueChanged => Error::Overloaded { what: "concurrent changes to the queue" },
        _ => Error::ClusterChangeRefused(rejection.to_string()),
    }
}
