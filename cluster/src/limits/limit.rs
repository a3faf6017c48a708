//! A limit, its shares, its permits, and the queue of those who wait for one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::user_limit::user_limit;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::kind::LimitKind;

/// The limits of listeners and peers. The list belongs to the process, as the recorder of metrics does.
static WITH_METRICS: Mutex<Vec<Weak<Inner>>> = Mutex::new(Vec::new());

/// A limit on bytes or on things, or one owner's share of such a limit. Clones count together.
#[derive(Debug, Clone)]
pub struct Limit(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    kind: LimitKind,
    /// The size of the whole limit, also in a share.
    size: usize,
    used: AtomicUsize,
    /// The part of `used` that [`PausedPermit`]s hold.
    paused: AtomicUsize,
    /// What this is a share of.
    parent: Option<Limit>,
    /// Only the whole limit has waiters. The flag saves the lock while there are none.
    has_waiters: AtomicBool,
    queue: Mutex<Queue>,
}

/// Owners take turns, and the waiters of one owner are served in their order.
#[derive(Debug, Default)]
struct Queue {
    owners: VecDeque<Owner>,
    tickets: u64,
    /// The shares of [`Limit::class_limit`].
    classes: BTreeMap<usize, Weak<Inner>>,
}

#[derive(Debug)]
struct Owner {
    sub_limit: Limit,
    /// When its first waiter arrived. A waiter that gives up does not reset this, because a limit could then be stuck
    /// without any long wait.
    since: Instant,
    /// It is never empty.
    waiters: BTreeMap<Ticket, Waiter>,
}

/// A place in an owner's queue. Work that resumes comes first, because it already holds a part of the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket {
    is_new: bool,
    number: u64,
}

#[derive(Debug)]
struct Waiter {
    amount: usize,
    /// What its paused permit holds.
    held: usize,
    since: Instant,
    grant: oneshot::Sender<Permit>,
}

/// The use of a whole limit at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LimitStatus {
    /// What the permits hold.
    pub used: usize,
    /// What they may hold.
    pub size: usize,
    /// The number of waiters.
    pub waiters: usize,
    /// How long the oldest waiter has waited, including the time of those that gave up ahead of it.
    pub longest_wait: Duration,
}

impl PartialEq for Limit {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Limit {}

impl Limit {
    /// Creates a limit of `size`.
    pub fn new(kind: LimitKind, size: usize) -> Self {
        Self::below(None, kind, size)
    }

    /// Makes metrics and health report this limit while it exists. They find those of the node and its partitions
    /// without this.
    #[must_use]
    pub fn with_metrics(self) -> Self {
        let mut all = WITH_METRICS.lock();
        all.retain(|limit| limit.strong_count() > 0);
        all.push(Arc::downgrade(&self.0));
        self
    }

    pub(crate) fn all_with_metrics() -> Vec<Self> {
        WITH_METRICS.lock().iter().filter_map(Weak::upgrade).map(Self).collect()
    }

    /// Creates a share for one owner. Its permits count here too.
    #[must_use]
    pub fn sub_limit(&self) -> Self {
        Self::below(Some(self.clone()), self.0.kind, self.0.size)
    }

    /// The share for one of a few classes of work. Classes take turns as owners do, so that a backlog of one delays the
    /// others only briefly.
    #[must_use]
    pub fn class_limit(&self, class: usize) -> Self {
        let classes = &mut self.0.queue.lock().classes;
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

    /// What it counts.
    pub fn kind(&self) -> LimitKind {
        self.0.kind
    }

    /// The limit that this is a share of, or else this limit.
    pub fn whole(&self) -> &Self {
        self.0.parent.as_ref().map_or(self, Self::whole)
    }

    /// Identifies the owner of this share for as long as the share exists.
    pub(crate) fn owner_key(&self) -> usize {
        Arc::as_ptr(&self.sub_limits().last().unwrap_or(self).0).addr()
    }

    /// The most that it may hold now. A share shrinks when others take from the same limit.
    pub fn size(&self) -> usize {
        match self.0.parent.as_ref().filter(|_| self.0.kind.caps_owners()) {
            Some(parent) => user_limit(self.used(), parent.free()),
            None => self.0.size,
        }
    }

    /// What its permits hold.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::SeqCst)
    }

    /// What it would admit now.
    pub fn free(&self) -> usize {
        self.size().saturating_sub(self.used())
    }

    /// Whether anything waits for the whole limit.
    pub fn has_waiters(&self) -> bool {
        self.whole().0.has_waiters.load(Ordering::SeqCst)
    }

    /// Whether it has no clone, no share and no permit.
    pub(crate) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// The status of the whole limit.
    pub fn status(&self, now: Instant) -> LimitStatus {
        let whole = self.whole();
        let queue = whole.0.queue.lock();
        let oldest = queue.owners.iter().map(|owner| owner.since).min();
        LimitStatus {
            used: whole.used(),
            size: whole.size(),
            waiters: queue.owners.iter().map(|owner| owner.waiters.len()).sum(),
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

    /// Counts what exists already and cannot be refused. Until it is released, the limit admits that much less.
    pub fn overdraw(&self, amount: usize) -> Permit {
        self.levels().for_each(|level| _ = level.0.used.fetch_add(amount, Ordering::SeqCst));
        Permit { limit: self.clone(), amount }
    }

    /// This limit, and those that it is a share of.
    fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |level| level.0.parent.as_ref())
    }

    /// The levels without the whole limit.
    fn sub_limits(&self) -> impl Iterator<Item = &Self> {
        self.levels().filter(|level| level.0.parent.is_some())
    }

    fn paused(&self) -> usize {
        self.0.paused.load(Ordering::SeqCst)
    }

    /// Whether a waiter fits once only paused permits are left. Otherwise it depends on a slow client, and must not
    /// block the queue.
    fn fits_beside_paused(&self, waiter: &Waiter) -> bool {
        self.levels().all(|level| {
            let size = if level.0.parent.is_some() { user_limit(0, level.0.size) } else { level.0.size };
            level.paused() == waiter.held || level.paused() + waiter.amount <= size
        })
    }

    fn overloaded(&self) -> Error {
        Error::Overloaded { what: self.0.kind.describe(self.0.parent.is_some() && self.0.kind.caps_owners()) }
    }

    /// Adds `amount` on all levels or on none. `size_of` gives the size of a level.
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

    /// Changes the queue of a whole limit, and serves the waiters that fit afterwards.
    fn change_queue<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.0.queue.lock();
        let result = change(&mut queue);
        // The flag is set before the use is read, so a concurrent release is seen here, or sees the flag.
        self.0.has_waiters.store(true, Ordering::SeqCst);
        let granted = Vec::from_iter(std::iter::from_fn(|| queue.serve_next()));
        self.0.has_waiters.store(!queue.owners.is_empty(), Ordering::SeqCst);
        drop(queue);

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

    /// Makes the permit of the next waiter, if it fits. An owner that has its share is passed over, with all its
    /// classes. Otherwise nobody overtakes the next waiter, because a large one would never be served.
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

/// Leaves the queue when a wait ends in any way.
struct Place<'l> {
    sub_limit: &'l Limit,
    ticket: Ticket,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.sub_limit.whole().change_queue(|queue| queue.remove(self.sub_limit, self.ticket));
    }
}

/// A part of a limit. Dropping the permit releases it.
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

    /// What it holds, in the unit of its limit.
    pub fn amount(&self) -> usize {
        self.amount
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.limit.release(self.amount);
    }
}

/// The permit of work that needs more of the same limit before it can end. Waiters do not count on its release.
#[derive(Debug)]
pub(super) struct PausedPermit(Permit);

impl PausedPermit {
    /// Waits for `more`, which must be all that the work still needs.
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
    /// The permits of the work that this is a part of.
    outer: Option<Arc<Permits>>,
}

impl From<Vec<Permit>> for Permits {
    fn from(held: Vec<Permit>) -> Self {
        Self { held, outer: None }
    }
}

impl Permits {
    /// The permits for a part of the work that has `outer`. They keep `outer` until the part has ended too.
    pub fn within(outer: &Arc<Self>) -> Self {
        Self { held: Vec::new(), outer: Some(Arc::clone(outer)) }
    }

    /// Adds a permit that was taken without waiting.
    pub fn push(&mut self, permit: Permit) {
        self.held.push(permit);
    }

    /// Waits in the queue of `limit` for `amount`, or for the whole limit if that is less. With a deadline that has
    /// passed, it succeeds only if the waiter is served at once.
    ///
    /// # Errors
    /// [`Error::Overloaded`] at the deadline. [`Error::Internal`] if the work holds this kind or a later one, also if
    /// the limit is free, so that any test of the caller finds the mistake.
    pub async fn wait(&mut self, limit: &Limit, amount: usize, deadline: Instant) -> Result<(), Error> {
        let wanted = limit.0.kind;
        if let Some(held) = self.last_kind().filter(|held| *held >= wanted) {
            return Err(Error::Internal(format!("work that holds {held:?} must not wait for {wanted:?}")));
        }
        self.held.push(limit.wait(amount, 0, deadline).await?);
        Ok(())
    }

    fn last_kind(&self) -> Option<LimitKind> {
        let own = self.held.iter().map(|permit| permit.limit.0.kind).max();
        own.max(self.outer.as_deref().and_then(Self::last_kind))
    }
}
