//! Reads a password or a token: from a terminal without echo, or from the first line of standard input.

use std::io::{BufRead, IsTerminal, Read, Write};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use tidegate_client::Secret;
use tidegate_transfer::failure::Failure;

/// The maximum length of a line containing a password or token.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// Disables terminal echo until this guard is dropped. Ctrl-C also drops the guard.
struct NoEcho(Termios);

impl NoEcho {
    fn start() -> std::io::Result<Self> {
        let before = tcgetattr(std::io::stdin())?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ECHONL);
        tcsetattr(std::io::stdin(), OptionalActions::Now, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for NoEcho {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, &self.0);
        drop(writeln!(std::io::stderr()));
    }
}

/// Reads a secret that is not empty. `what` is its name in the prompt and in errors.
pub(crate) async fn secret(what: &str) -> Result<Secret, Failure> {
    let line = read(what).await.map_err(|error| Failure::Local(format!("cannot read the {what}: {error}")))?;
    match line.trim_end_matches(['\r', '\n']) {
        "" => Err(Failure::Usage(format!("the {what} is empty: type it, or write it to standard input"))),
        text => Ok(text.into()),
    }
}

/// Reads a password to set. On a terminal it is typed twice.
pub(super) async fn new_password() -> Result<Secret, Failure> {
    let password = secret("new password").await?;
    if std::io::stdin().is_terminal() && secret("repeated password").await? != password {
        return Err(Failure::Usage("the passwords differ; nothing was changed".to_owned()));
    }
    Ok(password)
}

async fn read(what: &str) -> std::io::Result<String> {
    let no_echo = std::io::stdin().is_terminal().then(NoEcho::start).transpose()?;
    let reading = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        std::io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line).map(|_| line)
    });
    if no_echo.is_some() {
        write!(std::io::stderr(), "{what}: ")?;
    }
    reading.await?
}
