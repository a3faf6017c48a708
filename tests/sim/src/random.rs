//! The run's only source of randomness. The scheduler, the faults, the workloads and the nodes all draw from it.

use std::ops::RangeBounds;
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Mutex;

static SOURCE: Mutex<Rng> = Mutex::new(Rng::with_seed(0));

pub fn seed(seed: u64) {
    SOURCE.lock().seed(Rng::with_seed(seed).u64(..));
}

pub fn fill(bytes: &mut [u8]) {
    SOURCE.lock().fill(bytes);
}

pub fn number(range: impl RangeBounds<u64>) -> u64 {
    SOURCE.lock().u64(range)
}

pub fn millis(range: impl RangeBounds<u64>) -> Duration {
    Duration::from_millis(number(range))
}

pub fn one_in(odds: u64) -> bool {
    number(..odds) == 0
}

pub fn pick<T: Clone>(choices: &[T]) -> T {
    choices[number(..choices.len() as u64) as usize].clone()
}

pub fn shuffled<T>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    SOURCE.lock().shuffle(&mut items);
    items
}
