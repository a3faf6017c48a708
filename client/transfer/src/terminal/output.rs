//! Writes results to standard output, as tables or as JSON or YAML with the API's field names. Messages go to
//! standard error.
//!
//! | format | one result | a list |
//! |---|---|---|
//! | `table`, `wide` | text | a table; `wide` has more columns |
//! | `json` | one object, over several lines | one array |
//! | `ndjson` | one object on one line | one object a line |
//! | `yaml` | one document | one document, a sequence |
//! | `name` | its name | names, one a line |

use std::io::{IsTerminal, Write};

use serde::Serialize;

pub use super::table::{CellColor, Field, OutputStyle, paint, styled_table, table};
use crate::failure::Failure;

/// How results are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A table (default)
    Table,
    /// A table with more columns
    Wide,
    /// JSON with the field names of the HTTP API
    Json,
    /// YAML with the same fields as json
    Yaml,
    /// One JSON object on each line
    Ndjson,
    /// Only names, one on each line
    Name,
}

impl Format {
    /// Whether the format is machine-readable. In such formats, errors are also written as objects.
    pub const fn is_for_programs(self) -> bool {
        matches!(self, Self::Json | Self::Yaml | Self::Ndjson)
    }
}

/// Writes results, messages and errors in the format that the arguments ask for.
#[derive(Debug)]
pub struct Output {
    format: Format,
    /// Whether the user chose the output format explicitly, with `--output` or `TIDEGATE_OUTPUT`.
    is_chosen: bool,
    quiet: bool,
    /// Colours are allowed on terminals.
    colour: bool,
}

impl Output {
    pub const fn new(format: Format, quiet: bool, colour: bool) -> Self {
        Self { format, is_chosen: true, quiet, colour }
    }

    /// Sets whether the user chose the output format explicitly. If not, a command may use a format that suits a pipe.
    #[must_use]
    pub const fn chosen(mut self, is_chosen: bool) -> Self {
        self.is_chosen = is_chosen;
        self
    }

    /// Whether the user chose the output format explicitly, with `--output` or `TIDEGATE_OUTPUT`.
    pub const fn is_chosen(&self) -> bool {
        self.is_chosen
    }

    /// The format of results.
    pub const fn format(&self) -> Format {
        self.format
    }

    /// Whether `--quiet` is set: messages are left out.
    pub const fn is_quiet(&self) -> bool {
        self.quiet
    }

    /// Returns the width, colour and column settings for human-readable text on standard output.
    pub fn style(&self) -> OutputStyle {
        let stdout = std::io::stdout();
        let is_terminal = stdout.is_terminal();
        let width = if is_terminal {
            rustix::termios::tcgetwinsize(&stdout).ok().map(|size| size.ws_col).filter(|w| *w > 0)
        } else {
            None
        };
        OutputStyle { wide: self.format == Format::Wide, colour: self.colour && is_terminal, width }
    }

    /// Whether human-readable output goes to a terminal, so that [`Output::redraw`] can update it in place.
    pub fn is_screen(&self) -> bool {
        matches!(self.format, Format::Table | Format::Wide) && std::io::stdout().is_terminal()
    }

    /// Prints a command's result: `value` in machine-readable formats, and otherwise the string that `text` returns.
    ///
    /// # Errors
    /// [`Failure::OutputClosed`], or [`Failure::Local`] if writing fails for another reason.
    pub fn result(&self, value: &impl Serialize, text: impl FnOnce(OutputStyle) -> String) -> Result<(), Failure> {
        match self.format {
            Format::Table | Format::Wide | Format::Name => self.text(&text(self.style())),
            Format::Json | Format::Yaml | Format::Ndjson => self.value(value),
        }
    }

    /// Prints a command's result, or only its name (such as a topic name) with `-o name`.
    ///
    /// # Errors
    /// The same as [`Output::result`].
    pub fn named(
        &self,
        name: &str,
        value: &impl Serialize,
        text: impl FnOnce(OutputStyle) -> String,
    ) -> Result<(), Failure> {
        if self.format == Format::Name { self.text(name) } else { self.result(value, text) }
    }

    /// Prints a list of results. `name` returns an item's name for `-o name`, and `text` formats the whole list for
    /// human-readable output.
    ///
    /// # Errors
    /// The same as [`Output::result`].
    pub fn list<T: Serialize>(
        &self,
        items: &[T],
        name: impl Fn(&T) -> String,
        text: impl FnOnce(OutputStyle) -> String,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Name => self.lines(items.iter().map(name)),
            Format::Ndjson => {
                let lines = items
                    .iter()
                    .map(|item| serde_json::to_string(item).map_err(|error| Failure::Local(error.to_string())));
                self.lines(lines.collect::<Result<Vec<_>, _>>()?)
            }
            Format::Table | Format::Wide => self.text(&text(self.style())),
            Format::Json | Format::Yaml => self.value(&items),
        }
    }

    /// Reports a change that a command has made. Prints `value` in machine-readable formats, and otherwise writes
    /// `message` to standard error unless `--quiet` is set.
    pub fn change(&self, value: &impl Serialize, message: &str) -> Result<(), Failure> {
        if self.format.is_for_programs() {
            return self.value(value);
        }
        self.note(message);
        Ok(())
    }

    /// Writes one object of a stream: a line of JSON, a YAML document, or text.
    pub fn item(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        match self.format {
            Format::Table | Format::Wide | Format::Name => self.text(&text()),
            Format::Json | Format::Ndjson => self.text(&compact(value)?),
            Format::Yaml => self.text(&format!("---\n{}", yaml(value)?)),
        }
    }

    fn value(&self, value: &impl Serialize) -> Result<(), Failure> {
        let text = match self.format {
            Format::Yaml => yaml(value)?,
            Format::Ndjson => compact(value)?,
            Format::Table | Format::Wide | Format::Name | Format::Json => {
                serde_json::to_string_pretty(value).map_err(|error| Failure::Local(error.to_string()))?
            }
        };
        self.text(&text)
    }

    /// Writes a text with a line break at its end, or nothing if it is empty.
    ///
    /// # Errors
    /// The same as [`Output::result`].
    pub fn text(&self, text: &str) -> Result<(), Failure> {
        let text = text.trim_end();
        if text.is_empty() {
            return Ok(());
        }
        let mut stdout = std::io::stdout().lock();
        stdout.write_all(text.as_bytes())?;
        stdout.write_all(b"\n")?;
        stdout.flush()?;
        Ok(())
    }

    fn lines(&self, lines: impl IntoIterator<Item = String>) -> Result<(), Failure> {
        self.text(&lines.into_iter().collect::<Vec<_>>().join("\n"))
    }

    /// Replaces the last `rows` rows of the terminal with `text`. Returns the number of rows that `text` takes.
    ///
    /// # Errors
    /// The same as [`Output::result`].
    pub fn redraw(&self, rows: usize, text: &str) -> Result<usize, Failure> {
        let back = if rows == 0 { String::new() } else { format!("\x1b[{rows}A\r\x1b[J") };
        self.text(&format!("{back}{text}"))?;
        Ok(rows_of(text.trim_end(), self.style().width))
    }

    /// Writes a message to standard error, unless `--quiet` is set.
    pub fn note(&self, text: &str) {
        if !self.quiet {
            self.write_message(text);
        }
    }

    /// Writes a warning to standard error, even with `--quiet`.
    pub fn warning(&self, text: &str) {
        self.write_message(&format!("warning: {text}"));
    }

    /// Writes an error to standard error.
    pub fn failure(&self, failure: &Failure) {
        let colour = self.colour && std::io::stderr().is_terminal();
        let text = match self.format {
            Format::Table | Format::Wide | Format::Name => failure.sentence(&paint(colour, CellColor::Bad, "error:")),
            Format::Json | Format::Ndjson => failure.problem().map(|problem| problem.to_string()),
            Format::Yaml => failure.problem().and_then(|problem| yaml(&problem).ok()),
        };
        if let Some(text) = text {
            self.write_message(&text);
        }
    }

    fn write_message(&self, text: &str) {
        // If standard error is closed, there is nowhere to report it.
        drop(writeln!(std::io::stderr(), "{}", text.trim_end()));
    }
}

/// The number of rows that a text takes on a terminal, which wraps long lines.
fn rows_of(text: &str, width: Option<u16>) -> usize {
    // Colour codes, from ESC to `m`, take no columns.
    let visible = |line: &str| {
        let mut parts = line.split('\x1b');
        let first = parts.next().map_or(0, |part| part.chars().count());
        first + parts.map(|part| part.split_once('m').map_or(0, |(_, rest)| rest.chars().count())).sum::<usize>()
    };
    let width = width.map_or(usize::MAX, usize::from).max(1);
    text.lines().map(|line| visible(line).div_ceil(width).max(1)).sum()
}

fn compact(value: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(value).map_err(|error| Failure::Local(error.to_string()))
}

fn yaml(value: &impl Serialize) -> Result<String, Failure> {
    serde_yaml_ng::to_string(value).map_err(|error| Failure::Local(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Wrapped lines count as several rows, colour codes take no columns.
    #[test]
    fn rows_are_counted() {
        assert_eq!(rows_of("", Some(10)), 0);
        assert_eq!(rows_of("abc\n\ndef", Some(10)), 3);
        assert_eq!(rows_of("0123456789", Some(10)), 1);
        assert_eq!(rows_of("0123456789a", Some(10)), 2);
        assert_eq!(rows_of(&format!("{}789", paint(true, CellColor::Bad, "0123456")), Some(10)), 1);
        assert_eq!(rows_of(&"x".repeat(1000), None), 1);
    }
}
