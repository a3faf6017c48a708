//! One `bash` process that runs the commands of a page one after the other.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process_group};
use tidegate_tests::process::binary;
use tidegate_tests::wait::TIMEOUT;

/// Marks the line with the exit status of a command. No command prints this character.
const END: char = '\u{1}';

/// The result of a command.
#[derive(Debug)]
pub(super) struct Outcome {
    /// Standard output and error together.
    pub(super) printed: String,
    pub(super) status: i32,
}

/// A running shell. It is killed with all its children when dropped.
#[derive(Debug)]
pub(super) struct Shell {
    child: Child,
    commands: ChildStdin,
    printed: Receiver<String>,
}

impl Shell {
    /// Starts a shell in `folder`, with `tidegate` in its path and without the environment of the tests.
    ///
    /// # Errors
    /// The system's.
    pub(super) fn start(folder: &Path) -> anyhow::Result<Self> {
        let home = folder.join(".home");
        std::fs::create_dir(&home)?;
        // On a terminal, curl prints no progress; here it should not either. Proxies are not used.
        std::fs::write(home.join(".curlrc"), "silent\nshow-error\nnoproxy = \"*\"\n")?;
        let folder_of_binary = binary()?.parent().context("a binary is in a folder")?.to_owned();
        let path = std::env::var_os("PATH").unwrap_or_default();
        let paths = [folder_of_binary].into_iter().chain(std::env::split_paths(&path));
        let mut child = Command::new("bash")
            .args(["--noprofile", "--norc"])
            .env_clear()
            .env("PATH", std::env::join_paths(paths)?)
            .env("HOME", &home)
            .envs([
                ("LC_ALL", "C.UTF-8"),
                ("TZ", "UTC"),
                ("NO_COLOR", "1"),
                ("NO_PROXY", "*"),
                ("TERM", "dumb"),
                ("COLUMNS", "140"),
            ])
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .context("bash")?;
        let commands = child.stdin.take().context("no stdin")?;
        let stdout = child.stdout.take().context("no stdout")?;
        let (sender, printed) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
                // An error means that the shell was dropped.
                let _ = sender.send(String::from_utf8_lossy(&line).into_owned());
            }
        });
        Ok(Self { child, commands, printed })
    }

    /// Runs a command to its end. Variables keep their values for the next one.
    ///
    /// # Errors
    /// The shell has ended, or the command does not end.
    pub(super) fn run(&mut self, command: &str) -> anyhow::Result<Outcome> {
        // Braces run the command in this shell, but with another input. The subshell keeps `$?` for the next command.
        let lines = format!(
            "{{ {command}\n}} 2>&1 </dev/null; (status=$?; printf '\\n{END}%d{END}\\n' \"$status\"; exit \"$status\")\n"
        );
        self.commands.write_all(lines.as_bytes()).context("the shell has ended")?;
        let mut printed: Vec<String> = Vec::new();
        loop {
            match self.printed.recv_timeout(TIMEOUT) {
                Ok(line) => match line.strip_prefix(END).and_then(|rest| rest.strip_suffix(END)) {
                    Some(status) => return Ok(Outcome { printed: printed.join("\n"), status: status.parse()? }),
                    None => printed.push(line),
                },
                Err(RecvTimeoutError::Disconnected) => bail!("the shell ended in: {command}\n{}", printed.join("\n")),
                Err(RecvTimeoutError::Timeout) => bail!("no end of: {command}\n{}", printed.join("\n")),
            }
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // An error means that the shell has already ended.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}
