//! The per-user limit: how much of a shared resource one user may hold.
//!
//! A user may hold at most three times the amount that remains free. A single user therefore gets three quarters of the
//! resource, and each additional user gets three quarters of what is left. This is the dynamic threshold of Choudhury
//! and Hahne (IEEE/ACM Transactions on Networking 6(2), 1998).

/// The maximum amount of a shared resource that a user may hold, given that it holds `held` now and that `free` is
/// unused. All three values have the resource's unit.
///
/// The formula also limits how many named producers a user may have in the replicated metadata, where all nodes must
/// reach the same result. Changing the formula therefore requires a new cluster version.
pub const fn user_limit(held: usize, free: usize) -> usize {
    held.saturating_add(free) / 4 * 3
}
