//! How many bytes may be under way: counted before anything is queued, given back when the answer is out.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tidegate_model::error::Error;
use tidegate_model::share::share;
use tokio::sync::Notify;

/// A bound on bytes (or on anything that is counted). Cheap to clone; clones share the bound.
#[derive(Debug, Clone)]
pub struct Admission {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    what: &'static str,
    limit: usize,
    used: AtomicUsize,
    /// The pool, if this is one owner's share of it.
    whole: Option<Admission>,
    /// Whether somebody has begun to wait since `freed` was last notified.
    is_awaited: AtomicBool,
    freed: Notify,
}

impl Inner {
    fn new(what: &'static str, limit: usize, whole: Option<Admission>) -> Arc<Self> {
        Arc::new(Self { what, limit, used: AtomicUsize::new(0), whole, is_awaited: false.into(), freed: Notify::new() })
    }

    fn take(&self, more: usize, limit: usize) -> Result<(), Error> {
        let fits = |used: usize| used.checked_add(more).filter(|sum| *sum <= limit);
        let taken = self.used.fetch_update(Ordering::SeqCst, Ordering::SeqCst, fits);
        taken.map(drop).map_err(|_| Error::Overloaded { what: self.what })
    }

    fn give_back(&self, amount: usize) {
        self.used.fetch_sub(amount, Ordering::SeqCst);
        if amount > 0 && self.is_awaited.load(Ordering::SeqCst) && self.is_awaited.swap(false, Ordering::SeqCst) {
            self.freed.notify_waiters();
        }
    }

    fn current_limit(&self) -> usize {
        let of_pool =
            |whole: &Admission| share(self.used.load(Ordering::SeqCst), self.limit.saturating_sub(whole.used()));
        self.whole.as_ref().map_or(self.limit, of_pool)
    }
}

impl Admission {
    /// A bound of `limit`; `what` names it in errors.
    pub fn new(what: &'static str, limit: usize) -> Self {
        Self { inner: Inner::new(what, limit, None) }
    }

    /// A new share of this pool, for one owner. What it admits counts in both. `what` names it in errors.
    pub(crate) fn share(&self, what: &'static str) -> Self {
        Self { inner: Inner::new(what, self.inner.limit, Some(self.clone())) }
    }

    /// The pool of a share; otherwise this bound itself.
    pub fn whole(&self) -> &Self {
        self.inner.whole.as_ref().unwrap_or(self)
    }

    /// The bound. That of a share falls when others take from its pool.
    pub(crate) fn limit(&self) -> usize {
        self.inner.current_limit()
    }

    /// Whether it has neither a clone nor a permit.
    pub(crate) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.inner) == 1
    }

    /// What is under way.
    pub fn used(&self) -> usize {
        self.inner.used.load(Ordering::SeqCst)
    }

    /// Takes `amount` at once, or refuses at once.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if it would pass the bound.
    pub fn admit(&self, amount: usize) -> Result<Permit, Error> {
        let mut permit = Permit { inner: Arc::clone(&self.inner), amount: 0 };
        permit.grow(amount)?;
        Ok(permit)
    }

    /// Takes `amount` as soon as there is room. The caller limits the time.
    pub async fn wait_for(&self, amount: usize) -> Permit {
        if let Ok(permit) = self.admit(amount) {
            return permit;
        }

        let pool = &self.whole().inner;
        loop {
            let freed = pool.freed.notified();
            pool.is_awaited.store(true, Ordering::SeqCst);
            match self.admit(amount) {
                Ok(permit) => return permit,
                Err(_) => freed.await,
            }
        }
    }
}

/// What was admitted; given back on drop.
#[derive(Debug)]
#[must_use = "dropping a permit gives it back"]
pub struct Permit {
    inner: Arc<Inner>,
    amount: usize,
}

impl Permit {
    /// Takes `more` on top, as a body of unknown length arrives.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if it would pass the bound; what was held stays held.
    pub fn grow(&mut self, more: usize) -> Result<(), Error> {
        if more == 0 {
            return Ok(());
        }
        self.inner.take(more, self.inner.current_limit())?;
        if let Some(whole) = &self.inner.whole {
            whole.inner.take(more, self.inner.limit).inspect_err(|_| self.inner.give_back(more))?;
        }
        self.amount += more;
        Ok(())
    }

    /// How much it holds.
    pub fn amount(&self) -> usize {
        self.amount
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.inner.give_back(self.amount);
        if let Some(whole) = &self.inner.whole {
            whole.inner.give_back(self.amount);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A share also grows when another owner gives back.
    #[test]
    fn a_wait_ends_when_there_is_room() {
        use futures_util::FutureExt as _;

        let pool = Admission::new("test", 100);
        let share = pool.share("test");
        let held = pool.admit(95).unwrap();
        let mut waiting = std::pin::pin!(share.wait_for(10));
        assert!(waiting.as_mut().now_or_never().is_none());

        drop(held);
        assert_eq!(waiting.now_or_never().unwrap().amount(), 10);
    }

    /// A promise: the bound is never passed, and what is given back can be taken again.
    #[test]
    fn the_bound_holds() {
        let admission = Admission::new("test", 10);
        let mut first = admission.admit(6).unwrap();
        assert!(admission.admit(5).is_err());
        assert!(first.grow(usize::MAX).is_err());
        first.grow(4).unwrap();
        assert_eq!((first.amount(), admission.used()), (10, 10));
        drop(first);
        assert_eq!(admission.used(), 0);
    }
}
