//! Errors of reading records as JSON, and fields with unknown names.

use std::borrow::Cow;

use super::json_scanner::{ScanError, Scanner};
use crate::request::{Handling, IgnoredFields};

/// Names that `ignored_fields` lists at most.
const IGNORED_MAX: usize = 100;

/// Why JSON could not be read as records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// The text is not JSON, or a field has the wrong type.
    Malformed {
        /// Byte position in the text.
        at: usize,
        /// JSON pointer to the field, from the value that was read.
        pointer: String,
        /// What is wrong.
        reason: Cow<'static, str>,
    },
    /// A value is nested too deeply.
    TooDeep {
        /// JSON pointer to the field.
        pointer: String,
    },
    /// A required field is missing.
    Missing {
        /// JSON pointer to the field.
        pointer: String,
    },
    /// There is no field with this name.
    UnknownField {
        /// Byte position in the text.
        at: usize,
        /// JSON pointer to the field.
        pointer: String,
        /// The fields that exist.
        known: &'static [&'static str],
    },
}

impl ReadError {
    pub(crate) fn new(error: ScanError, pointer: &str) -> Self {
        match error {
            ScanError::TooDeep { .. } => Self::TooDeep { pointer: pointer.to_owned() },
            ScanError::Malformed { at, reason } => {
                Self::Malformed { at, pointer: pointer.to_owned(), reason: reason.into() }
            }
        }
    }

    /// Extends the pointer: the value that was read is `parent` of the value around it.
    pub(crate) fn within(mut self, parent: std::fmt::Arguments<'_>) -> Self {
        let (Self::Malformed { pointer, .. }
        | Self::TooDeep { pointer }
        | Self::Missing { pointer }
        | Self::UnknownField { pointer, .. }) = &mut self;
        *pointer = format!("{parent}{pointer}");
        self
    }
}

/// What happens to fields with unknown names: the first one is an error, or they are skipped and listed.
#[derive(Debug, Default)]
pub(crate) struct UnknownFields {
    /// JSON pointers to the skipped fields; `None` makes the first one an error.
    skipped: Option<Vec<String>>,
}

impl UnknownFields {
    /// As the client asks for with `Prefer`.
    pub(crate) fn new(handling: Handling) -> Self {
        Self { skipped: (handling == Handling::Lenient).then(Vec::new) }
    }

    /// The fields that were skipped.
    pub(crate) fn into_ignored(self) -> IgnoredFields {
        IgnoredFields(self.skipped.unwrap_or_default())
    }

    pub(crate) fn count(&self) -> usize {
        self.skipped.as_ref().map_or(0, Vec::len)
    }

    /// Extends the pointers of all skipped fields after the first `from`, as [`ReadError::within`] does.
    pub(crate) fn within(&mut self, from: usize, parent: std::fmt::Arguments<'_>) {
        for pointer in self.skipped.iter_mut().flatten().skip(from) {
            *pointer = format!("{parent}{pointer}");
        }
    }

    /// Skips the value of the field `name`, or returns an error.
    pub(super) fn skip(
        &mut self,
        scanner: &mut Scanner<'_>,
        name: &str,
        known: &'static [&'static str],
    ) -> Result<(), ReadError> {
        let Some(skipped) = &mut self.skipped else {
            return Err(ReadError::UnknownField { at: scanner.at(), pointer: format!("/{name}"), known });
        };
        if skipped.len() < IGNORED_MAX {
            skipped.push(format!("/{name}"));
        }
        scanner.value().map(|_| ()).map_err(|error| ReadError::new(error, &format!("/{name}")))
    }
}
