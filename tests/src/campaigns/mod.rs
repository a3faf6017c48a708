//! Long runs with faults, each with a check of all that clients were told.

pub mod chaos;
pub mod churn;
pub mod failover;
pub mod histories;
