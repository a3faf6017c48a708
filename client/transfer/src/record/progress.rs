//! Draws a progress bar on standard error, if standard error is a terminal.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, TermLike};

use crate::terminal::numbers::records;

/// The maximum number of redraws per second.
const REDRAWS: u8 = 20;
/// The number of columns left empty to the right of the bar.
const MARGIN: u16 = 4;

/// A progress bar, or nothing without a terminal.
#[derive(Debug)]
pub struct Progress(Option<ProgressBar>);

impl Progress {
    /// Returns a bar for `length` bytes, or a counter if the length is not known.
    pub fn new(length: Option<u64>, is_wanted: bool) -> Self {
        if !is_wanted || !std::io::stderr().is_terminal() {
            return Self(None);
        }
        let (length, template) = match length {
            Some(length) => (Some(length), "{wide_bar} {percent:>3} %  {binary_bytes_per_sec}  {msg}"),
            None => (None, "{spinner} {binary_bytes}  {binary_bytes_per_sec}  {msg}"),
        };
        let bar = ProgressBar::with_draw_target(
            length,
            ProgressDrawTarget::term_like_with_hz(Box::new(NarrowTerminal), REDRAWS),
        );
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.enable_steady_tick(Duration::from_millis(250));
        Self(Some(bar))
    }

    /// Advances the progress bar by `bytes`, and sets the displayed record count to `done`.
    pub fn read(&self, bytes: u64, done: u64) {
        if let Some(bar) = &self.0 {
            bar.inc(bytes);
            bar.set_message(records(done));
        }
    }

    /// Hides the bar while `write` writes to the terminal.
    pub fn aside(&self, write: impl FnOnce()) {
        match &self.0 {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }

    /// Removes the bar.
    pub fn end(&self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

/// A wrapper for standard error that reports a reduced terminal width. This leaves room for the `^C` that the terminal
/// prints after the progress bar. Otherwise the line would wrap, and the bar could not be erased.
#[derive(Debug)]
struct NarrowTerminal;

impl NarrowTerminal {
    fn put(text: &str) -> io::Result<()> {
        io::stderr().write_all(text.as_bytes())
    }

    fn go(columns: usize, letter: char) -> io::Result<()> {
        // Terminals treat 0 as 1.
        if columns == 0 { Ok(()) } else { Self::put(&format!("\x1b[{columns}{letter}")) }
    }
}

impl TermLike for NarrowTerminal {
    fn width(&self) -> u16 {
        let size = rustix::termios::tcgetwinsize(io::stderr());
        size.ok().map(|size| size.ws_col).filter(|columns| *columns > 0).unwrap_or(80).saturating_sub(MARGIN).max(1)
    }

    fn move_cursor_up(&self, rows: usize) -> io::Result<()> {
        Self::go(rows, 'A')
    }

    fn move_cursor_down(&self, rows: usize) -> io::Result<()> {
        Self::go(rows, 'B')
    }

    fn move_cursor_right(&self, columns: usize) -> io::Result<()> {
        Self::go(columns, 'C')
    }

    fn move_cursor_left(&self, columns: usize) -> io::Result<()> {
        Self::go(columns, 'D')
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        Self::put(&format!("{text}\n"))
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        Self::put(text)
    }

    fn clear_line(&self) -> io::Result<()> {
        Self::put("\r\x1b[2K")
    }

    fn flush(&self) -> io::Result<()> {
        io::stderr().flush()
    }
}
