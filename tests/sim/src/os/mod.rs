//! The simulated operating system: threads that run one at a time, in simulated time, grouped into processes.

mod libc_overrides;
mod scheduler;

pub use libc_overrides::{exit, exit_on_closed_pipe, limit_cpu_time, pin_to_cpu};
pub use scheduler::{MachineClock, Pid, now, process_name, schedule_hash, start};
