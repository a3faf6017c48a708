//! Implements a resource limit, with its sub-limits, its permits, and a fair queue of waiters.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::tasks::PerNode;
use tidegate_model::user_limit::user_limit;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::kind::LimitKind;

/// The listener and peer limits that are reported in metrics.
static WITH_METRICS: PerNode<Mutex<Vec<Weak<Inner>>>> = PerNode::new(Mutex::default);

/// A semaphore that limits the bytes or items in use. It can be a sub-limit, which is nested in another limit and
/// belongs to one owner, such as a user. Clones share the same counter.
#[derive(Debug, Clone)]
pub struct Limit(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    kind: LimitKind,
    /// The size of the top-level limit, even if this is a sub-limit.
    size: usize,
    used: AtomicUsize,
    /// The part of `used` that is held by tasks which cannot finish, and so cannot release it, until they get more of
    /// this limit; see [`PausedPermit`].
    paused: AtomicUsize,
    /// The enclosing limit, if this is a sub-limit.
    parent: Option<Limit>,
    /// Allows a permit to be released without locking the queue while nothing is waiting. Only a top-level limit has
    /// waiters.
    has_waiters: AtomicBool,
    /// Allocated at its first use, because each partition has several limits for which nothing ever waits.
    queue: Mutex<Option<Box<Queue>>>,
}

/// The tasks waiting for capacity, grouped by owner (such as a user). Owners are served round-robin, and each owner's
/// waiters in arrival order.
#[derive(Debug, Default)]
struct Queue {
    owners: VecDeque<Owner>,
    tickets: u64,
    /// The sub-limits created by [`Limit::class_limit`].
    classes: BTreeMap<usize, Weak<Inner>>,
}

#[derive(Debug)]
struct Owner {
    sub_limit: Limit,
    /// When this owner, such as a user, began its current wait for capacity. The time is not reset when one waiter
    /// times out, so that health checks can see waits longer than a request's timeout.
    since: Instant,
    /// The owner's waiters. Never empty.
    waiters: BTreeMap<Ticket, Waiter>,
}

/// A waiter's position in the queue. Waiters that already hold part of the limit and need more are served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket {
    is_new: bool,
    number: u64,
}

#[derive(Debug)]
struct Waiter {
    amount: usize,
    /// The amount of the limit that this waiter already holds while it waits for more.
    held: usize,
    since: Instant,
    grant: oneshot::Sender<Permit>,
}

/// A snapshot of the usage of a top-level limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LimitStatus {
    /// The total amount held by permits.
    pub used: usize,
    /// The maximum amount that permits may hold.
    pub size: usize,
    pub waiters: usize,
    /// How long the oldest waiter has waited for capacity. If earlier waiters of the same owner gave up, the time
    /// counts from the first of them.
    pub longest_wait: Duration,
}

impl PartialEq for Limit {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Limit {}

impl Limit {
    /// Creates a top-level limit that allows `size` bytes or items to be in use at once.
    pub fn new(kind: LimitKind, size: usize) -> Self {
        Self::below(None, kind, size)
    }

    /// Includes this limit in metrics and health checks while it exists. Node-wide and per-partition limits are
    /// included without this call.
    #[must_use]
    pub fn with_metrics(self) -> Self {
        let list = WITH_METRICS.get();
        let mut all = list.lock();
        all.retain(|limit| limit.strong_count() > 0);
        all.push(Arc::downgrade(&self.0));
        self
    }

    /// This node's limits for which [`Limit::with_metrics`] was called.
    pub fn all_with_metrics() -> Vec<Self> {
        WITH_METRICS.get().lock().iter().filter_map(Weak::upgrade).map(Self).collect()
    }

    /// Creates a nested limit for one owner, such as a user. Its permits also count against this limit.
    #[must_use]
    pub fn sub_limit(&self) -> Self {
        Self::below(Some(self.clone()), self.0.kind, self.0.size)
    }

    /// Returns the nested limit for one class of work, such as large messages. Waiting classes take turns, so a backlog
    /// in one class delays the others only briefly.
    #[must_use]
    pub fn class_limit(&self, class: usize) -> Self {
        let mut queue = self.0.queue.lock();
        let classes = &mut queue.get_or_insert_default().classes;
        if let Some(known) = classes.get(&class).and_then(Weak::upgrade) {
            return Self(known);
        }

        let sub_limit = self.sub_limit();
        classes.retain(|_, sub_limit| sub_limit.strong_count() > 0);
        classes.insert(class, Arc::downgrade(&sub_limit.0));
        sub_limit
    }

    fn below(parent: Option<Self>, kind: LimitKind, size: usize) -> Self {
        Self(Arc::new(Inner {
            kind,
            size,
            used: 0.into(),
            paused: 0.into(),
            parent,
            has_waiters: false.into(),
            queue: Mutex::default(),
        }))
    }

    pub fn kind(&self) -> LimitKind {
        self.0.kind
    }

    /// The top-level limit that encloses this sub-limit, or `self` if this is the top level.
    pub fn whole(&self) -> &Self {
        self.0.parent.as_ref().map_or(self, Self::whole)
    }

    /// A key that identifies this sub-limit's owner for as long as the sub-limit exists.
    pub(crate) fn owner_key(&self) -> usize {
        Arc::as_ptr(&self.sub_limits().last().unwrap_or(self).0).addr()
    }

    /// The current maximum usage. A sub-limit shrinks when other owners use more of the enclosing limit.
    pub fn size(&self) -> usize {
        match self.0.parent.as_ref().filter(|_| self.0.kind.caps_owners()) {
            Some(parent) => user_limit(self.used(), parent.free()),
            None => self.0.size,
        }
    }

    /// The total amount held by this limit's permits.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::SeqCst)
    }

    /// The amount that could be admitted right now.
    pub fn free(&self) -> usize {
        self.size().saturating_sub(self.used())
    }

    /// Whether the top-level limit has waiters.
    pub fn has_waiters(&self) -> bool {
        self.whole().0.has_waiters.load(Ordering::SeqCst)
    }

    /// Whether no clone, sub-limit or permit refers to this limit.
    pub(crate) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// The status of the top-level limit.
    pub fn status(&self, now: Instant) -> LimitStatus {
        let whole = self.whole();
        let queue = whole.0.queue.lock();
        let owners = || queue.iter().flat_map(|queue| &queue.owners);
        let oldest = owners().map(|owner| owner.since).min();
        LimitStatus {
            used: whole.used(),
            size: whole.size(),
            waiters: owners().map(|owner| owner.waiters.len()).sum(),
            longest_wait: oldest.map(|since| now.saturating_duration_since(since)).unwrap_or_default(),
        }
    }

    /// A permit that holds nothing yet.
    pub fn empty_permit(&self) -> Permit {
        Permit { limit: self.clone(), amount: 0 }
    }

    /// Takes `amount` without waiting, ahead of any waiters.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if it does not fit.
    pub fn admit(&self, amount: usize) -> Result<Permit, Error> {
        let mut permit = self.empty_permit();
        permit.grow(amount)?;
        Ok(permit)
    }

    /// Counts `amount` even if it exceeds the limit, for resources that are already in use and cannot be rejected.
    /// Until the permit is released, the limit admits that much less.
    pub fn overdraw(&self, amount: usize) -> Permit {
        self.levels().for_each(|level| _ = level.0.used.fetch_add(amount, Ordering::SeqCst));
        Permit { limit: self.clone(), amount }
    }

    /// This limit and all limits that enclose it.
    fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |level| level.0.parent.as_ref())
    }

    /// Like `levels`, but without the top-level limit.
    fn sub_limits(&self) -> impl Iterator<Item = &Self> {
        self.levels().filter(|level| level.0.parent.is_some())
    }

    fn paused(&self) -> usize {
        self.0.paused.load(Ordering::SeqCst)
    }

    /// Whether the amount that `waiter` asks for would fit once all permits are released, other than those of messages
    /// that clients are still sending. If it would not fit, the waiter depends on a possibly slow client, so later
    /// waiters may overtake it.
    fn fits_beside_paused(&self, waiter: &Waiter) -> bool {
        self.levels().all(|level| {
            let size = if level.0.parent.is_some() { user_limit(0, level.0.size) } else { level.0.size };
            level.paused() == waiter.held || level.paused() + waiter.amount <= size
        })
    }

    fn overloaded(&self) -> Error {
        Error::Overloaded { what: self.0.kind.describe(self.0.parent.is_some() && self.0.kind.caps_owners()) }
    }

    /// Reserves `amount` in this limit and in every enclosing limit, or in none if it does not fit. `size_of` returns
    /// the size of each limit.
    fn take(&self, amount: usize, size_of: fn(&Self) -> usize) -> Result<(), Error> {
        let size = size_of(self);
        let fits = |used: usize| used.checked_add(amount).filter(|sum| *sum <= size);
        self.0.used.fetch_update(Ordering::SeqCst, Ordering::SeqCst, fits).map_err(|_| self.overloaded())?;

        let Some(parent) = &self.0.parent else { return Ok(()) };
        parent.take(amount, size_of).inspect_err(|_| _ = self.0.used.fetch_sub(amount, Ordering::SeqCst))
    }

    fn release(&self, amount: usize) {
        if amount == 0 {
            return;
        }

        self.levels().for_each(|level| _ = level.0.used.fetch_sub(amount, Ordering::SeqCst));
        self.serve_waiters();
    }

    fn serve_waiters(&self) {
        if self.has_waiters() {
            self.whole().change_queue(|_| ());
        }
    }

    /// Modifies the queue of a top-level limit, and then serves the waiters that fit.
    fn change_queue<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut locked = self.0.queue.lock();
        let queue = locked.get_or_insert_default();
        let result = change(queue);
        // The flag is set before the use is read, so a concurrent release is seen here, or sees the flag.
        self.0.has_waiters.store(true, Ordering::SeqCst);
        let granted = Vec::from_iter(std::iter::from_fn(|| queue.serve_next()));
        self.0.has_waiters.store(!queue.owners.is_empty(), Ordering::SeqCst);
        drop(locked);

        // A waiter that has just given up releases its permit here, which needs the lock.
        granted.into_iter().for_each(|(grant, permit)| _ = grant.send(permit));
        result
    }

    async fn wait(&self, amount: usize, held: usize, deadline: Instant) -> Result<Permit, Error> {
        let whole = self.whole();
        if amount == 0 {
            return Ok(self.empty_permit());
        }
        if let Some(Ok(permit)) = (!whole.0.has_waiters.load(Ordering::SeqCst)).then(|| self.admit(amount)) {
            return Ok(permit);
        }

        let (grant, mut granted) = oneshot::channel();
        let waiter = Waiter { amount: amount.min(self.0.size - held), held, since: Instant::now(), grant };
        let _place = Place { sub_limit: self, ticket: whole.change_queue(|queue| queue.push(self, waiter)) };
        if Instant::now() >= deadline {
            return granted.try_recv().map_err(|_| whole.overloaded());
        }
        timeout_at(deadline, granted).await.ok().and_then(Result::ok).ok_or_else(|| whole.overloaded())
    }
}

impl Queue {
    fn push(&mut self, sub_limit: &Limit, waiter: Waiter) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket { is_new: waiter.held == 0, number: self.tickets };
        match self.owners.iter_mut().find(|owner| owner.sub_limit == *sub_limit) {
            Some(owner) => _ = owner.waiters.insert(ticket, waiter),
            None => self.owners.push_back(Owner {
                sub_limit: sub_limit.clone(),
                since: waiter.since,
                waiters: [(ticket, waiter)].into(),
            }),
        }
        ticket
    }

    fn remove(&mut self, sub_limit: &Limit, ticket: Ticket) {
        self.owners.retain_mut(|owner| {
            if owner.sub_limit == *sub_limit {
                owner.waiters.remove(&ticket);
            }
            !owner.waiters.is_empty()
        });
    }

    /// Grants a permit to the next waiter, skipping owners (such as users) that have reached their own limit. Returns
    /// `None` if that waiter's amount does not fit yet. Smaller requests may not overtake that waiter, because large
    /// ones would otherwise starve.
    fn serve_next(&mut self) -> Option<(oneshot::Sender<Permit>, Permit)> {
        let mut full = Vec::new();
        let (place, ticket, amount) = self.owners.iter().enumerate().find_map(|(place, owner)| {
            let (ticket, waiter) =
                owner.waiters.iter().find(|(_, waiter)| owner.sub_limit.fits_beside_paused(waiter))?;
            let is_full = |level: &&Limit| {
                full.contains(level) || (level.used() > level.paused() && level.free() < waiter.amount)
            };
            let Some(level) = owner.sub_limit.sub_limits().filter(is_full).last() else {
                return Some((place, *ticket, waiter.amount));
            };
            if *level != owner.sub_limit && !full.contains(&level) {
                full.push(level);
            }
            None
        })?;
        self.owners[place].sub_limit.take(amount, |level| level.0.size).ok()?;

        let mut owner = self.owners.remove(place).expect("the place was just found");
        let waiter = owner.waiters.remove(&ticket).expect("the ticket was just found");
        let permit = Permit { limit: owner.sub_limit.clone(), amount };
        let next_since = owner.waiters.values().next().map(|next| next.since);
        self.owners.extend(next_since.map(|since| Owner { since, ..owner }));
        Some((waiter.grant, permit))
    }
}

/// A guard that removes a waiter from the queue, however its wait ends.
struct Place<'l> {
    sub_limit: &'l Limit,
    ticket: Ticket,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.sub_limit.whole().change_queue(|queue| queue.remove(self.sub_limit, self.ticket));
    }
}

/// An amount reserved from a limit. Dropping the permit releases it.
#[derive(Debug)]
#[must_use = "dropping a permit releases it"]
pub struct Permit {
    limit: Limit,
    amount: usize,
}

impl Permit {
    /// Takes `more` without waiting.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if it does not fit. The permit keeps what it has.
    pub fn grow(&mut self, more: usize) -> Result<(), Error> {
        if more > 0 {
            self.limit.take(more, Limit::size)?;
            self.amount += more;
        }
        Ok(())
    }

    /// Releases all but `amount`.
    pub fn shrink_to(&mut self, amount: usize) {
        let surplus = self.amount.saturating_sub(amount);
        self.amount -= surplus;
        self.limit.release(surplus);
    }

    pub(super) fn pause(self) -> PausedPermit {
        self.limit.levels().for_each(|level| _ = level.0.paused.fetch_add(self.amount, Ordering::SeqCst));
        if self.amount > 0 {
            self.limit.serve_waiters();
        }
        PausedPermit(self)
    }

    /// The amount reserved by this permit, in the unit of its limit.
    pub fn amount(&self) -> usize {
        self.amount
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.limit.release(self.amount);
    }
}

/// A permit whose holder, such as a partly received request, needs more of the same limit before it can finish. Waiters
/// therefore cannot expect the permit to be released soon.
#[derive(Debug)]
pub(super) struct PausedPermit(Permit);

impl PausedPermit {
    /// Waits until the permit can grow by `more`. To avoid deadlock, `more` must be all that the holder still needs.
    pub(super) async fn resume(self, more: usize, deadline: Instant) -> Result<Permit, Error> {
        let mut added = self.0.limit.wait(more, self.0.amount, deadline).await?;
        let mut permit = self.into_permit();
        permit.amount += std::mem::take(&mut added.amount);
        Ok(permit)
    }

    pub(super) fn into_permit(mut self) -> Permit {
        self.take_permit()
    }

    fn take_permit(&mut self) -> Permit {
        let amount = std::mem::take(&mut self.0.amount);
        self.0.limit.levels().for_each(|level| _ = level.0.paused.fetch_sub(amount, Ordering::SeqCst));
        Permit { limit: self.0.limit.clone(), amount }
    }
}

impl Drop for PausedPermit {
    fn drop(&mut self) {
        drop(self.take_permit());
    }
}

/// All permits of one piece of work, such as a request.
#[derive(Debug, Default)]
pub struct Permits {
    held: Vec<Permit>,
    /// The permits of the enclosing work, if this is a subtask.
    outer: Option<Arc<Permits>>,
}

impl From<Vec<Permit>> for Permits {
    fn from(held: Vec<Permit>) -> Self {
        Self { held, outer: None }
    }
}

impl Permits {
    /// Creates the permit set for a subtask. It keeps the `outer` permits alive until the subtask has finished too.
    pub fn within(outer: &Arc<Self>) -> Self {
        Self { held: Vec::new(), outer: Some(Arc::clone(outer)) }
    }

    /// Adds a permit that was taken without waiting.
    pub fn push(&mut self, permit: Permit) {
        self.held.push(permit);
    }

    /// Waits for a permit of `amount`, capped at the size of `limit`. If the deadline has already passed, this succeeds
    /// only if the permit is available immediately.
    ///
    /// # Errors
    /// [`Error::Overloaded`] at the deadline. [`Error::Internal`] if the work already holds a permit of the same
    /// [`LimitKind`] as `limit`, or of a kind that is declared later, because waiting could then deadlock. This is
    /// checked even when no wait is needed, so that any test of the caller finds the mistake.
    pub async fn wait(&mut self, limit: &Limit, amount: usize, deadline: Instant) -> Result<(), Error> {
        let wanted = limit.0.kind;
        if let Some(held) = self.last_kind().filter(|held| *held >= wanted) {
            return Err(Error::Internal(format!("deadlock risk: work holding {held:?} must not wait for {wanted:?}")));
        }
        self.held.push(limit.wait(amount, 0, deadline).await?);
        Ok(())
    }

    fn last_kind(&self) -> Option<LimitKind> {
        let own = self.held.iter().map(|permit| permit.limit.0.kind).max();
        own.max(self.outer.as_deref().and_then(Self::last_kind))
    }
}
