//! Implements `queue work`, a worker that runs an external command for each record.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use tidegate_client::queue::{AckType, Job};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::signals::Signals;
use tidegate_transfer::syntax::time::parse_positive_duration;
use tidegate_transfer::terminal::numbers::count;
use tidegate_transfer::terminal::output::Output;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::invocation::Invocation;
use crate::security::words::safe;

/// The exit code with which the worker's command rejects a record that can never be processed (`EX_DATAERR` in
/// sysexits.h).
const EXIT_REJECT: i32 = 65;
/// The longest key passed in `RECORD_KEY`. Linux cannot start a program if an environment variable reaches 128 KiB.
const KEY_BYTES_MAX: usize = 32 << 10;

const HELP: &str = "\
The command receives the record's value on standard input, and the environment variables
RECORD_ID, RECORD_TOPIC, RECORD_PARTITION, RECORD_OFFSET, RECORD_DELIVERY and RECORD_KEY.
RECORD_KEY is not set if the key is missing, is longer than 32 KiB, or contains a NUL byte.

Exit code 0 acknowledges the record, 65 dead-letters it, and any other code is a failed delivery.
The worker extends the lease while the command runs, and kills the command if the lease is lost.
After Ctrl-C, the worker waits for running commands to finish. A second Ctrl-C kills them.

Examples:
  tidegate queue work mail -- ./send-mail
  tidegate queue work images -j 8 --until-idle 10s -- sh -c 'convert - \"$RECORD_ID.png\"'";

#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Arguments {
    /// The queue's name
    queue: String,
    /// Number of commands to run concurrently
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    jobs: u16,
    /// Lease duration [default: the queue's setting]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    lease: Option<Duration>,
    /// Exit after being idle for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    until_idle: Option<Duration>,
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

struct Runner<'r> {
    arguments: &'r Arguments,
    output: &'r Output,
    /// The number of child processes that are currently running, each for one record.
    running: watch::Sender<usize>,
    done: Cell<u64>,
    failed: Cell<u64>,
    /// The error from starting the worker's child process, if it could not be started.
    error: Cell<Option<std::io::Error>>,
    must_stop: Notify,
}

pub(super) fn run(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    let runner = Runner {
        arguments,
        output,
        running: watch::Sender::new(0),
        done: Cell::new(0),
        failed: Cell::new(0),
        error: Cell::new(None),
        must_stop: Notify::new(),
    };
    invocation.block_on_to_end(Box::pin(runner.run(invocation)))?;
    if let Some(error) = runner.error.take() {
        return Err(Failure::Local(format!("cannot run {}: {error}", arguments.command[0].display())));
    }

    let done = runner.done.get();
    let failed = runner.failed.get();
    let summary = format!("{} done, {} failed", count(done), count(failed));
    output.change(&serde_json::json!({"done": done, "failed": failed}), &summary)
}

impl Runner<'_> {
    async fn run(&self, invocation: &Invocation) -> Result<(), Failure> {
        let Arguments { queue, jobs, lease, .. } = self.arguments;
        let mut signals = Signals::listen()?;
        let client = invocation.client()?;
        // Fail at startup if the address or queue name is wrong. After that, the worker waits out any outage.
        tokio::select! {
            described = invocation.watched(client.describe_queue(queue)) => described?,
            signal = signals.next() => return Err(signal.failure()),
        };

        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let (errors, mut error) = watch::channel(String::new());
        let worker =
            client.queue_worker(queue).concurrency((*jobs).into()).name(format!("{host}/{}", std::process::id()));
        let worker = lease.iter().fold(worker, |worker, lease| worker.lease(*lease));
        let worker = worker.on_error(move |error| {
            errors.send_if_modified(|last| std::mem::replace(last, error.to_string()) != *last);
        });

        let is_signalled = Notify::new();
        let stop = async {
            tokio::select! {
                () = is_signalled.notified() => {}
                () = self.must_stop.notified() => {}
                () = self.until_idle() => {}
            }
        };
        let mut working = Box::pin(worker.run(|job| self.handle(job), stop));
        let mut is_stopping = false;
        loop {
            tokio::select! {
                ended = &mut working => return Ok(ended?),
                Ok(()) = error.changed() => self.output.note(&safe(&format!("trying again: {}", *error.borrow()))),
                signal = signals.next() => {
                    if std::mem::replace(&mut is_stopping, true) {
                        return Err(signal.failure());
                    }
                    if *self.running.borrow() > 0 {
                        self.output.note("waiting for the running commands; another signal kills them");
                    }
                    is_signalled.notify_one();
                }
            }
        }
    }

    async fn until_idle(&self) {
        let Some(time) = self.arguments.until_idle else { return std::future::pending().await };
        let mut running = self.running.subscribe();
        while timeout(time, running.changed()).await.is_ok() || *running.borrow() > 0 {}
    }

    async fn handle(&self, job: Job) -> AckType {
        let place = safe(&format!("{}-{}@{}", job.topic, job.record.partition, job.record.offset));
        let delivery = job.delivery;
        let ended = async { Running::start(self, job, &place)?.end().await }.await;
        let status = match ended {
            Ok(status) => status,
            Err(error) => {
                self.error.set(Some(error));
                self.must_stop.notify_one();
                return AckType::Release;
            }
        };
        if status.success() {
            self.done.update(|done| done + 1);
            return AckType::Ack;
        }

        // The command failed because standard output was closed, as with `| head`. Every later command would fail too.
        if has_lost_reader() {
            self.must_stop.notify_one();
            return AckType::Release;
        }

        self.failed.update(|failed| failed + 1);
        let error = status.code().map_or_else(|| status.to_string(), |code| format!("exit code {code}"));
        self.output.note(&format!("{place}: {error} in delivery {delivery}"));
        if status.code() == Some(EXIT_REJECT) {
            AckType::Reject { error }
        } else {
            AckType::Nack { error, delay: None }
        }
    }
}

/// Whether standard output, which the worker's child processes inherit, is a pipe whose reader has closed it.
fn has_lost_reader() -> bool {
    let output = std::io::stdout();
    let mut polled = [PollFd::new(&output, PollFlags::empty())];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// The child process that handles one record. It has its own process group, so that Ctrl-C at the terminal does not
/// reach it. Dropping this value kills the group.
struct Running<'r> {
    runner: &'r Runner<'r>,
    place: &'r str,
    child: Child,
    has_ended: bool,
}

impl<'r> Running<'r> {
    fn start(runner: &'r Runner<'r>, job: Job, place: &'r str) -> std::io::Result<Self> {
        let Job { topic, record, id, delivery, .. } = job;
        let mut command = Command::new(&runner.arguments.command[0]);
        command.args(&runner.arguments.command[1..]).stdin(Stdio::piped()).process_group(0);
        command.envs([
            ("RECORD_ID", id),
            ("RECORD_TOPIC", topic),
            ("RECORD_PARTITION", record.partition.to_string()),
            ("RECORD_OFFSET", record.offset.to_string()),
            ("RECORD_DELIVERY", delivery.to_string()),
        ]);
        match record.key.as_deref().filter(|key| key.len() <= KEY_BYTES_MAX && !key.contains(&0)) {
            Some(key) => command.env("RECORD_KEY", OsStr::from_bytes(key)),
            None => command.env_remove("RECORD_KEY"),
        };

        let mut child = command.spawn()?;
        let input = child.stdin.take();
        runner.running.send_modify(|running| *running += 1);
        let running = Self { runner, place, child, has_ended: false };
        // Write errors are ignored, because a command does not have to read its input.
        let write = move || input.map(|mut input| input.write_all(record.value.as_bytes().unwrap_or_default()));
        std::thread::Builder::new().spawn(write)?;
        Ok(running)
    }

    /// Waits for the child process to exit, and then reaps it. The process is marked as ended before reaping frees its
    /// id for reuse, so dropping this value never kills an unrelated process that has the same id.
    async fn end(mut self) -> std::io::Result<ExitStatus> {
        let id = Pid::from_child(&self.child);
        let (ended, has_ended) = tokio::sync::oneshot::channel();
        let wait = move || waitid(WaitId::Pid(id), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).map(drop);
        std::thread::Builder::new().spawn(move || ended.send(rustix::io::retry_on_intr(wait)))?;
        has_ended.await.map_err(std::io::Error::other)??;

        self.has_ended = true;
        self.child.wait()
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.runner.running.send_modify(|running| *running -= 1);
        if !self.has_ended {
            // An error means that the process has just exited.
            let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _ = self.child.wait();
            self.runner
                .output
                .note(&format!("{}: the command is killed, and the record is not acknowledged", self.place));
        }
    }
}
