//! Writes records to standard output in the format that the flags choose. The output is buffered, and flushed before
//! the command waits for more records.

use std::io::{BufWriter, IsTerminal, StdoutLock, Write};

use tidegate_client::Record;

use super::print::{Printer, RecordFormat};
use super::template::Template;
use crate::failure::Failure;
use crate::terminal::output::{Format, Output};

/// The size of the output buffer.
const BUFFER_BYTES: usize = 64 << 10;

/// Chooses how to print records.
///
/// A `template` takes precedence over the format chosen with `--output`. With neither, records are printed as table
/// rows if standard output is a terminal, and otherwise as one value per line.
///
/// # Errors
/// [`Failure::Usage`] for `--output name`, because records have no names to print.
pub fn record_format(output: &Output, template: Option<&Template>) -> Result<RecordFormat, Failure> {
    if let Some(template) = template {
        return Ok(RecordFormat::Template(template.clone()));
    }
    let style = output.style();
    match output.format() {
        Format::Table if output.is_chosen() || std::io::stdout().is_terminal() => {
            Ok(RecordFormat::Rows { width: style.width.map(usize::from) })
        }
        Format::Table => r"%v\n".parse().map(RecordFormat::Template).map_err(Failure::Local),
        Format::Wide => Ok(RecordFormat::Rows { width: None }),
        Format::Json => Ok(RecordFormat::Array),
        Format::Ndjson => Ok(RecordFormat::Lines),
        Format::Yaml => Ok(RecordFormat::Yaml),
        Format::Name => Err(Failure::Usage("records have no names, so -o name cannot be used here".to_owned())),
    }
}

/// Writes records to standard output.
#[derive(Debug)]
pub struct RecordOutput<'t> {
    printer: Printer<'t>,
    out: BufWriter<StdoutLock<'static>>,
}

impl<'t> RecordOutput<'t> {
    pub fn new(form: RecordFormat, topic: &'t str) -> Self {
        let stdout = std::io::stdout();
        let printer = Printer::new(form, topic, stdout.is_terminal());
        Self { printer, out: BufWriter::with_capacity(BUFFER_BYTES, stdout.lock()) }
    }

    /// Writes records in the format of `--output`.
    ///
    /// # Errors
    /// The same as [`record_format`].
    pub fn with_output(output: &Output) -> Result<Self, Failure> {
        Ok(Self::new(record_format(output, None)?, ""))
    }

    /// Writes a record to the buffer.
    ///
    /// # Errors
    /// [`Failure::OutputClosed`] if the reader has closed the output.
    pub fn record(&mut self, record: &Record) -> Result<(), Failure> {
        Ok(self.printer.record(&mut self.out, record)?)
    }

    /// Writes a JSON object, given as one line, to the buffer.
    ///
    /// # Errors
    /// The same as [`RecordOutput::record`].
    pub fn object(&mut self, line: &str) -> Result<(), Failure> {
        Ok(self.printer.object(&mut self.out, line)?)
    }

    /// Writes a text to the buffer.
    ///
    /// # Errors
    /// The same as [`RecordOutput::record`].
    pub fn text(&mut self, text: &str) -> Result<(), Failure> {
        Ok(self.out.write_all(text.as_bytes())?)
    }

    /// The number of written records.
    pub const fn written(&self) -> u64 {
        self.printer.written()
    }

    /// Flushes the buffer.
    ///
    /// # Errors
    /// The same as [`RecordOutput::record`].
    pub fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.out.flush()?)
    }

    /// Writes any closing text, such as a JSON array's final bracket, and flushes the buffer.
    ///
    /// # Errors
    /// The same as [`RecordOutput::record`].
    pub fn end(&mut self) -> Result<(), Failure> {
        self.printer.end(&mut self.out)?;
        self.flush()
    }
}
