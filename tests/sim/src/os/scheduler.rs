//! Decides which thread runs next, and advances simulated time.
//!
//! Exactly one thread runs, until it waits. The scheduler then jumps to the earliest time at which a thread is due, and
//! gives that thread the turn. A woken thread becomes due after a random delay, so each seed has its own interleaving.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use libc::pthread_t;

use super::libc_overrides::Turn;
use crate::random;

/// The wall-clock time at which every run starts, in milliseconds since 1970.
const START_MS: i64 = 1_800_000_000_000;
/// The time that reading a clock takes. Without it, a loop that waits for a deadline to pass would never end.
const CLOCK_READ_NS: u64 = 200;
/// A thread that reads the clock this often without waiting is in a busy loop.
const CLOCK_READS_MAX: u64 = 1_000_000;

/// Nanoseconds since the start of the run.
static NOW: AtomicU64 = AtomicU64::new(0);
static HASH: AtomicU64 = AtomicU64::new(0);
static SCHEDULER: Mutex<Scheduler> = Mutex::new(Scheduler {
    processes: Vec::new(),
    threads: Vec::new(),
    due: BTreeMap::new(),
    waiters: Vec::new(),
    sequence: 0,
    clock_reads: 0,
});

thread_local! {
    static CURRENT: Cell<Option<ThreadId>> = const { Cell::new(None) };
    static PROCESS_NAME: Cell<&'static str> = const { Cell::new("sim") };
}

pub type ThreadId = usize;

/// Identifies a simulated process. A new thread belongs to the process of the thread that created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pid(usize);

/// How a machine's clocks differ from simulated time.
#[derive(Debug, Clone, Copy, Default)]
pub struct MachineClock {
    /// How much faster the monotonic and wall clocks run, in parts per million.
    pub drift_ppm: u64,
    pub wall_offset_ms: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Event {
    Futex(usize),
    Exit(pthread_t),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WaitKind {
    Standard,
    /// The waiter runs as soon as it is woken. parking_lot sometimes passes a lock directly to a waiter, depending on
    /// the lock's address, which differs between runs. If the waiter always runs first, it gets the lock either way.
    ParkingLot,
}

struct Process {
    name: &'static str,
    clock: MachineClock,
    paused_until_ns: u64,
    is_killed: bool,
}

struct Thread {
    process: Pid,
    turn: Turn,
    /// `None` after the thread has exited, because the C library reuses handles.
    handle: Option<pthread_t>,
    due: Option<Due>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Due {
    time_ns: u64,
    sequence: u64,
}

struct Waiter {
    thread: ThreadId,
    event: Event,
    kind: WaitKind,
}

struct Scheduler {
    processes: Vec<Process>,
    threads: Vec<Thread>,
    due: BTreeMap<Due, ThreadId>,
    waiters: Vec<Waiter>,
    sequence: u64,
    /// The clock reads since the running thread got its turn.
    clock_reads: u64,
}

impl Scheduler {
    fn schedule(&mut self, thread: ThreadId, time_ns: u64) {
        self.sequence += 1;
        let due = Due { time_ns, sequence: self.sequence };
        if let Some(previous) = self.threads[thread].due.replace(due) {
            self.due.remove(&previous);
        }
        self.due.insert(due, thread);
    }

    fn schedule_soon(&mut self, thread: ThreadId) {
        let delay_max_ns = if random::one_in(100) { 3_000_000 } else { 100_000 };
        self.schedule(thread, NOW.load(Relaxed) + random::number(0..delay_max_ns));
    }

    fn process_of(&self, thread: ThreadId) -> &Process {
        &self.processes[self.threads[thread].process.0]
    }

    /// Advances the time until a thread is due, and returns that thread's turn.
    fn next(&mut self) -> Turn {
        loop {
            let (due, thread) = self.due.pop_first().expect("deadlock: all threads wait without a timeout");
            let now = NOW.load(Relaxed).max(due.time_ns);
            let &Process { paused_until_ns, is_killed, .. } = self.process_of(thread);
            if is_killed {
                continue;
            }
            if paused_until_ns > now {
                self.schedule(thread, paused_until_ns + random::number(0..100_000));
                continue;
            }

            NOW.store(now, Relaxed);
            HASH.store(
                (HASH.load(Relaxed) ^ now).wrapping_mul(0x100_0000_01b3).rotate_left(9) ^ thread as u64,
                Relaxed,
            );
            self.clock_reads = 0;
            return self.threads[thread].turn;
        }
    }
}

fn scheduler() -> MutexGuard<'static, Scheduler> {
    SCHEDULER.try_lock().expect("only one thread runs at a time")
}

fn current() -> ThreadId {
    CURRENT.get().expect("the thread is simulated")
}

/// Lets other threads run until the calling thread is due.
fn switch(mut scheduler: MutexGuard<'_, Scheduler>) {
    let own = scheduler.threads[current()].turn;
    let next = scheduler.next();
    drop(scheduler);

    next.give();
    own.wait();
}

/// Makes the calling thread the first thread of a simulation.
pub fn start() {
    let process = Pid::new("sim", MachineClock::default());
    scheduler().threads.push(Thread { process, turn: Turn::new(), handle: None, due: None });
    enter_thread(0);
}

pub fn is_simulated() -> bool {
    CURRENT.get().is_some()
}

/// The true time since the start of the run. Unlike reading a clock, this has no effect on the run.
pub fn now() -> Duration {
    Duration::from_nanos(NOW.load(Relaxed))
}

pub fn process_name() -> &'static str {
    PROCESS_NAME.get()
}

/// A hash of which thread ran at which time.
pub fn schedule_hash() -> u64 {
    HASH.load(Relaxed)
}

/// Reads the wall clock or the monotonic clock of the calling thread's machine.
pub fn read_clock(is_wall: bool) -> Duration {
    let mut scheduler = scheduler();
    scheduler.clock_reads += 1;
    assert!(scheduler.clock_reads < CLOCK_READS_MAX, "busy loop: a thread keeps reading the clock and never waits");

    let now = NOW.fetch_add(CLOCK_READ_NS, Relaxed);
    let clock = scheduler.process_of(current()).clock;
    let start_ms = if is_wall { START_MS + clock.wall_offset_ms } else { 0 };
    Duration::from_millis(start_ms as u64) + Duration::from_nanos(now + now / 1_000 * clock.drift_ppm / 1_000)
}

/// Blocks until the event occurs, or until `timeout` has passed on the machine's clock. Returns false after a timeout.
pub fn wait(event: Option<(Event, WaitKind)>, timeout: Option<Duration>) -> bool {
    let thread = current();
    let mut state = scheduler();
    state.waiters.extend(event.map(|(event, kind)| Waiter { thread, event, kind }));
    if let Some(timeout) = timeout {
        let rate = u128::from(1_000_000 + state.process_of(thread).clock.drift_ppm);
        let true_ns = u64::try_from(timeout.as_nanos() * 1_000_000 / rate).unwrap_or(u64::MAX);
        state.schedule(thread, NOW.load(Relaxed).saturating_add(true_ns));
    }
    switch(state);

    scheduler().waiters.extract_if(.., |waiter| waiter.thread == thread).next().is_none()
}

/// Wakes at most `count_max` of the event's waiters, and returns their number.
pub fn wake(event: Event, count_max: usize) -> usize {
    let mut state = scheduler();
    let woken = Vec::from_iter(state.waiters.extract_if(.., |waiter| waiter.event == event).take(count_max));
    for waiter in &woken {
        match waiter.kind {
            WaitKind::Standard => state.schedule_soon(waiter.thread),
            WaitKind::ParkingLot => state.schedule(waiter.thread, 0),
        }
    }

    if woken.iter().any(|waiter| waiter.kind == WaitKind::ParkingLot) {
        state.schedule(current(), 1);
        switch(state);
    }
    woken.len()
}

/// Registers the thread that `create` starts. That thread must wait for its turn, and then call [`enter_thread`].
pub fn add_thread(create: impl FnOnce(ThreadId, Turn) -> pthread_t) {
    let mut state = scheduler();
    let id = state.threads.len();
    let turn = Turn::new();
    let process = state.threads[current()].process;
    state.threads.push(Thread { process, turn, handle: Some(create(id, turn)), due: None });
    state.schedule_soon(id);
}

pub fn enter_thread(id: ThreadId) {
    CURRENT.set(Some(id));
    PROCESS_NAME.set(scheduler().process_of(id).name);
}

pub fn exit_thread() {
    let handle = scheduler().threads[current()].handle.take();
    wake(Event::Exit(handle.expect("a thread exits once")), 1);

    CURRENT.set(None);
    let next = scheduler().next();
    next.give();
}

pub fn join_thread(handle: pthread_t) {
    if scheduler().threads.iter().any(|thread| thread.handle == Some(handle)) {
        wait(Some((Event::Exit(handle), WaitKind::Standard)), None);
    }
}

impl Pid {
    pub fn new(name: &'static str, clock: MachineClock) -> Self {
        let processes = &mut scheduler().processes;
        processes.push(Process { name, clock, paused_until_ns: 0, is_killed: false });
        Self(processes.len() - 1)
    }

    /// Starts the process's first thread.
    pub fn spawn(self, main: impl FnOnce() + Send + 'static) {
        std::thread::Builder::new().stack_size(16 << 20).spawn(main).unwrap();
        scheduler().threads.last_mut().unwrap().process = self;
    }

    /// Like `kill -9`: the process's threads never run again, so no destructor runs either.
    pub fn kill(self) {
        let Scheduler { processes, threads, waiters, .. } = &mut *scheduler();
        processes[self.0].is_killed = true;
        waiters.retain(|waiter| threads[waiter.thread].process != self);
    }

    /// Like `SIGSTOP`, followed by `SIGCONT` after `time`.
    pub fn pause(self, time: Duration) {
        let until_ns = &mut scheduler().processes[self.0].paused_until_ns;
        *until_ns = (*until_ns).max((now() + time).as_nanos() as u64);
    }

    pub fn set_wall_offset(self, offset_ms: i64) {
        scheduler().processes[self.0].clock.wall_offset_ms = offset_ms;
    }
}
