//! `serve`: runs a node until a signal stops it.

use std::io::ErrorKind;

use tidegate_cli::Failure;
use tidegate_transfer::signals::{Signals, StopSignal};
use tidegate_transfer::terminal::output::Output;

use super::config::{NodeArguments, load_or_fail};
use crate::banner::Credentials;
use crate::config::Config;
use crate::node::{Node, StartError};
use crate::{banner, notify, telemetry};

/// The stack size of the node's threads. It is large because unoptimised builds have large stack frames, and the unused
/// part of a stack takes no memory.
const STACK_BYTES: usize = 16 << 20;

/// The conventional shell exit code for a program that was terminated by SIGINT.
const EXIT_INTERRUPTED: i32 = 130;

/// Runs a node. Returns when it has stopped.
pub(super) fn run(arguments: &NodeArguments, output: &Output) -> Result<(), Failure> {
    let loaded = load_or_fail(arguments)?;
    keep_files_private();
    telemetry::log_to_stderr(&loaded.config);
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("tidegate")
        .thread_stack_size(STACK_BYTES)
        .build()?;
    let outcome = runtime.block_on(serve(&loaded.config, output));
    // After an interrupted start, a thread may still read the disk. Its result is not needed.
    runtime.shutdown_background();
    outcome
}

/// Sets the umask, so that new files, including those that RocksDB creates, are readable only by their owner.
pub(super) fn keep_files_private() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
}

async fn serve(config: &Config, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::listen()?;
    let node = tokio::select! {
        node = Node::start(config) => node.map_err(|error| Failure::Local(with_advice(&error, config)))?,
        // No request was accepted yet, so there is nothing to finish.
        stop = signals.next() => {
            let name = stop.name();
            tracing::info!("received {name} before the node was ready; stopping");
            return Ok(());
        }
    };
    notify::ready();
    if !output.is_quiet() {
        greet(config, &node, output);
    }
    let name = tokio::select! {
        stop = signals.next() => stop.name(),
        reason = node.until_ended() => {
            node.stop().await;
            return Err(Failure::Local(reason));
        }
    };
    notify::stopping();
    tracing::info!(
        "{name}: the node accepts no more requests and finishes those in progress; another signal stops it at once"
    );
    tokio::select! {
        () = node.stop() => Ok(()),
        stop = second_signal(&mut signals) => exit_at_once(stop.name()),
    }
}

/// Formats a startup error, adding advice on how to fix it.
fn with_advice(error: &StartError, config: &Config) -> String {
    match error {
        StartError::Listen { address, source } => {
            let flag = if *address == config.listener {
                "--listen"
            } else if config.kafka.as_ref().is_some_and(|kafka| kafka.address == *address) {
                "--kafka-listen"
            } else {
                "--peer-listen"
            };
            let advice = match source.kind() {
                ErrorKind::AddrInUse => {
                    "\n  another program uses this port, perhaps a node: stop it, or choose another port with --listen"
                }
                ErrorKind::PermissionDenied => {
                    "\n  ports below 1024 need special permission: choose another with --listen"
                }
                ErrorKind::AddrNotAvailable => {
                    "\n  this machine does not have that address: choose another with --listen"
                }
                _ => "",
            };
            format!("{error}{}", advice.replace("--listen", flag))
        }
        // Other errors have the directory's path already.
        StartError::Storage(error @ tidegate_storage::Error::Io { .. }) => {
            format!("the data directory {} (--data-dir) cannot be used: {error}", config.data_dir.display())
        }
        other => other.to_string(),
    }
}

/// Prints the banner. The node continues if that fails.
fn greet(config: &Config, node: &Node, output: &Output) {
    let credentials = match node.first_key() {
        Some(key) if output.is_screen() => Credentials::New(key.reveal()),
        Some(_) => Credentials::NewInFile,
        None if config.access.auth.is_some() => Credentials::Existing,
        None => Credentials::None,
    };
    let text =
        banner::text(env!("CARGO_PKG_VERSION"), &config.data_dir, &node.base_url(), node.kafka_address(), credentials);
    if output.text(&text).is_err() {
        tracing::warn!("the startup banner could not be written to standard output");
    }
}

/// Exits immediately. For the data, this is no worse than a crash.
#[expect(clippy::exit, reason = "the second signal asks for exactly that")]
fn exit_at_once(name: &str) -> ! {
    tracing::warn!("a second signal ({name}): the node exits at once");
    std::process::exit(EXIT_INTERRUPTED)
}

/// Waits for a second stop signal while the node is shutting down. SIGHUP does not count, because a closed terminal can
/// send it several times.
async fn second_signal(signals: &mut Signals) -> StopSignal {
    loop {
        match signals.next().await {
            StopSignal::HangUp => {}
            stop @ (StopSignal::Interrupt | StopSignal::Terminate) => return stop,
        }
    }
}
