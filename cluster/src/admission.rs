//! How many bytes may be under way: counted before anything is queued, given back when the answer is out.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::error::Error;
use crate::share::share;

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
}

impl Inner {
    fn take(&self, more: usize, limit: usize) -> Result<(), Error> {
        let fits = |used: usize| used.checked_add(more).filter(|sum| *sum <= limit);
        let taken = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits);
        taken.map(drop).map_err(|_| Error::Overloaded { what: self.what })
    }

    fn give_back(&self, amount: usize) {
        self.used.fetch_sub(amount, Ordering::Relaxed);
    }

    fn current_limit(&self) -> usize {
        let of_pool =
            |whole: &Admission| share(self.used.load(Ordering::Relaxed), self.limit.saturating_sub(whole.used()));
        self.whole.as_ref().map_or(self.limit, of_pool)
    }
}

impl Admission {
    /// A bound of `limit`; `what` names it in errors.
    pub fn new(what: &'static str, limit: usize) -> Self {
        Self { inner: Arc::new(Inner { what, limit, used: AtomicUsize::new(0), whole: None }) }
    }

    /// A new share of this pool, for one owner. What it admits counts in both. `what` names it in errors.
    pub(crate) fn share(&self, what: &'static str) -> Self {
        Self {
            inner: Arc::new(Inner {
                what,
                limit: self.inner.limit,
                used: AtomicUsize::new(0),
                whole: Some(self.clone()),
            }),
        }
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
        self.inner.used.load(Ordering::Relaxed)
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
