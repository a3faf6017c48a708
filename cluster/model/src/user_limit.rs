//! How much of a pool one owner may hold.
//!
//! An owner holds at most three times what stays free. A sole owner therefore gets three quarters of a pool, and each
//! further one three quarters of the rest. This is the dynamic threshold of Choudhury and Hahne (IEEE/ACM Transactions
//! on Networking 6(2), 1998).

/// The most that an owner may hold, if it holds `held` now and the pool has `free` left. All three have the pool's
/// unit.
///
/// All nodes refuse a producer name by this number, so it is part of the cluster version.
pub const fn user_limit(held: usize, free: usize) -> usize {
    held.saturating_add(free) / 4 * 3
}
