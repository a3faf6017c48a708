//! The errors from parsing JSON records, and the handling of unknown fields.

use std::borrow::Cow;

use super::json_scanner::{ScanError, Scanner};
use crate::request::{Handling, IgnoredFields};

/// The maximum number of unknown request fields that a response lists in `ignored_fields`.
const IGNORED_MAX: usize = 100;

/// Why JSON could not be read as records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// The text is not JSON, or a field has the wrong type.
    Malformed {
        /// Byte position in the text.
        at: usize,
        /// The JSON pointer to the malformed field, relative to the parsed value.
        pointer: String,
        /// A description of the syntax or type error.
        reason: Cow<'static, str>,
    },
    /// A value is nested too deeply.
    TooDeep {
        /// The JSON pointer to the field that is nested too deeply.
        pointer: String,
    },
    /// A required field is missing.
    Missing {
        /// The JSON pointer to the missing field.
        pointer: String,
    },
    /// There is no field with this name.
    UnknownField {
        /// Byte position in the text.
        at: usize,
        /// The JSON pointer to the unknown field.
        pointer: String,
        /// The valid field names at this position.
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

    /// Prefixes the error's JSON pointer with `parent`, the location of the parsed value in its container.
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
    /// JSON pointers to the unknown fields that were skipped; `None` in strict mode, where an unknown field is an
    /// error.
    skipped: Option<Vec<String>>,
}

impl UnknownFields {
    /// Creates the tracker of unknown fields. `handling`, from the `Prefer` header, says whether they are errors.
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

    /// Prefixes `parent` to the JSON pointers in the list of skipped unknown fields. The first `from` pointers in the
    /// list are left unchanged.
    pub(crate) fn within(&mut self, from: usize, parent: std::fmt::Arguments<'_>) {
        for pointer in self.skipped.iter_mut().flatten().skip(from) {
            *pointer = format!("{parent}{pointer}");
        }
    }

    /// Skips the value of the unknown field `name` in lenient mode, or returns an error in strict mode.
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
