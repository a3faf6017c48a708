//! Replaces the C library's functions for threads, waiting, time and randomness in this executable.
//!
//! The linker prefers these definitions to the C library's, so the standard library, tokio, parking_lot and openraft
//! call them without being changed. A thread that is not part of a simulation gets the real functions. The arguments
//! follow Linux's manual pages, and every caller has promised that its pointers are valid.

#![expect(unsafe_code, reason = "this is the simulator's only interface to the C library")]

use std::ffi::{CStr, c_int, c_long, c_uint, c_void};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libc::{clockid_t, pthread_attr_t, pthread_t, timespec};

use super::scheduler::{self, Event, ThreadId, WaitKind};

/// A semaphore on which a thread waits for its turn. The C library implements it without the functions below.
#[derive(Clone, Copy)]
pub struct Turn(*mut libc::sem_t);

// SAFETY: a semaphore may be used from any thread, and this one is never freed.
unsafe impl Send for Turn {}

impl Turn {
    pub fn new() -> Self {
        let semaphore = Box::leak(Box::<libc::sem_t>::new_uninit()).as_mut_ptr();
        assert_eq!(unsafe { libc::sem_init(semaphore, 0, 0) }, 0);
        Self(semaphore)
    }

    pub fn give(self) {
        assert_eq!(unsafe { libc::sem_post(self.0) }, 0);
    }

    pub fn wait(self) {
        while unsafe { libc::sem_wait(self.0) } != 0 {}
    }
}

/// Keeps the process on the `index`-th of its CPUs, because switching between threads is several times cheaper on one
/// CPU. It also makes the nodes see the same number of cores on every machine.
pub fn pin_to_cpu(index: usize) {
    unsafe {
        let mut cpus: libc::cpu_set_t = std::mem::zeroed();
        assert_eq!(libc::sched_getaffinity(0, size_of_val(&cpus), &mut cpus), 0);
        let allowed = Vec::from_iter((0..8 * size_of_val(&cpus)).filter(|cpu| libc::CPU_ISSET(*cpu, &cpus)));

        libc::CPU_ZERO(&mut cpus);
        libc::CPU_SET(allowed[index % allowed.len()], &mut cpus);
        assert_eq!(libc::sched_setaffinity(0, size_of_val(&cpus), &cpus), 0);

        // With this policy, a woken thread does not preempt the thread that is about to wait. It only saves time.
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed());
    }
}

/// Makes the kernel end the process after this much CPU time, because the scheduler cannot interrupt an endless loop.
pub fn limit_cpu_time(seconds: u64) {
    unsafe { libc::setrlimit(libc::RLIMIT_CPU, &libc::rlimit { rlim_cur: seconds, rlim_max: seconds }) };
}

/// Makes the process end quietly when a reader such as `head` closes its output.
pub fn exit_on_closed_pipe() {
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
}

/// Ends the process without running destructors, which could wait for threads that will never run again.
pub fn exit(status: c_int) -> ! {
    unsafe { libc::_exit(status) }
}

/// Finds the C library's own function. `F` must be its type.
unsafe fn real<F>(name: &CStr) -> F {
    let address = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) };
    assert!(!address.is_null(), "the C library has no {name:?}");
    unsafe { std::mem::transmute_copy(&address) }
}

fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn error(number: c_int) -> c_long {
    unsafe { *libc::__errno_location() = number };
    -1
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, result: *mut timespec) -> c_int {
    if !scheduler::is_simulated() {
        return unsafe { real::<extern "C" fn(clockid_t, *mut timespec) -> c_int>(c"clock_gettime")(clock, result) };
    }

    let time = scheduler::read_clock(clock == libc::CLOCK_REALTIME);
    unsafe { *result = timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos().into() } };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    type Real = extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
    if !scheduler::is_simulated() {
        return unsafe { real::<Real>(c"clock_nanosleep")(clock, flags, time, left) };
    }

    assert_eq!(flags, 0, "sleeping until an absolute time is not simulated");
    scheduler::wait(None, Some(duration(unsafe { &*time })));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    match unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) } {
        0 => 0,
        number => error(number) as c_int,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> isize {
    unsafe { syscall(libc::SYS_getrandom, buffer as usize, length, flags as usize, 0, 0, 0) as isize }
}

/// The C function is variadic. On x86-64 and AArch64 Linux, its arguments are passed like fixed ones.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long {
    match number {
        libc::SYS_futex if scheduler::is_simulated() => unsafe { futex(a, b as c_int, c as u32, d as *const timespec) },
        libc::SYS_getrandom if scheduler::is_simulated() => {
            if b > 0 {
                unsafe { (a as *mut u8).write_bytes(0, b) };
                crate::random::fill(unsafe { std::slice::from_raw_parts_mut(a as *mut u8, b) });
            }
            b as c_long
        }
        _ => unsafe { real::<unsafe extern "C" fn(c_long, ...) -> c_long>(c"syscall")(number, a, b, c, d, e, f) },
    }
}

/// All of Rust's locks, condition variables and parked threads wait here, and so does an idle tokio runtime.
unsafe fn futex(address: usize, operation: c_int, value: u32, timeout: *const timespec) -> c_long {
    let timeout = || unsafe { timeout.as_ref() }.map(duration);
    let (kind, timeout) = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => return scheduler::wake(Event::Futex(address), value as usize) as c_long,
        libc::FUTEX_WAIT => (WaitKind::ParkingLot, timeout()),
        libc::FUTEX_WAIT_BITSET => {
            (WaitKind::Standard, timeout().map(|deadline| deadline.saturating_sub(scheduler::read_clock(false))))
        }
        other => panic!("futex operation {other} is not simulated"),
    };

    if unsafe { &*(address as *const AtomicU32) }.load(Ordering::SeqCst) != value {
        return error(libc::EAGAIN);
    }
    if scheduler::wait(Some((Event::Futex(address), kind)), timeout) { 0 } else { error(libc::ETIMEDOUT) }
}

type StartRoutine = extern "C" fn(*mut c_void) -> *mut c_void;

struct NewThread {
    id: ThreadId,
    turn: Turn,
    routine: StartRoutine,
    argument: *mut c_void,
}

extern "C" fn start_thread(new: *mut c_void) -> *mut c_void {
    static EXIT_KEY: std::sync::OnceLock<libc::pthread_key_t> = std::sync::OnceLock::new();
    unsafe extern "C" fn exit_thread(_: *mut c_void) {
        scheduler::exit_thread();
    }

    let new = unsafe { Box::from_raw(new.cast::<NewThread>()) };
    new.turn.wait();
    scheduler::enter_thread(new.id);

    // A key's destructor runs after the destructors of Rust's thread-local values, which must still have the turn.
    let key = EXIT_KEY.get_or_init(|| {
        let mut key = 0;
        assert_eq!(unsafe { libc::pthread_key_create(&mut key, Some(exit_thread)) }, 0);
        key
    });
    unsafe { libc::pthread_setspecific(*key, std::ptr::dangling()) };
    (new.routine)(new.argument)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut pthread_t,
    attributes: *const pthread_attr_t,
    routine: StartRoutine,
    argument: *mut c_void,
) -> c_int {
    type Real = extern "C" fn(*mut pthread_t, *const pthread_attr_t, StartRoutine, *mut c_void) -> c_int;
    let create = unsafe { real::<Real>(c"pthread_create") };
    if !scheduler::is_simulated() {
        return create(handle, attributes, routine, argument);
    }

    scheduler::add_thread(|id, turn| {
        let new = Box::into_raw(Box::new(NewThread { id, turn, routine, argument }));
        assert_eq!(create(handle, attributes, start_thread, new.cast()), 0, "cannot create a thread");
        unsafe { *handle }
    });
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
    if scheduler::is_simulated() {
        scheduler::join_thread(handle);
    }
    unsafe { real::<extern "C" fn(pthread_t, *mut *mut c_void) -> c_int>(c"pthread_join")(handle, result) }
}
