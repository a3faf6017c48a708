//! Turns a line of a stream into a record.

use tidegate_cluster::Produce;

use crate::error::ApiError;
use crate::produce::hints;
use crate::produce::problem::{Form, produce_problem, read_problem};
use crate::produce::submit::utf8;
use crate::records::event_fields::{Event, EventFields};
use crate::records::json_scanner::Scanner;
use crate::records::read_error::{ReadError, UnknownFields};
use crate::records::read_json::JsonRecord;
use crate::request::IgnoredFields;

/// How each line of the body is interpreted.
#[derive(Debug)]
pub(super) enum LineForm {
    /// Each line is a whole JSON record, as in `ProduceRequest.records`.
    Record(UnknownFields),
    /// Each line is a record's value, as JSON.
    Value(EventFields),
    /// Each line is a record's value, as text.
    Text(EventFields),
}

impl LineForm {
    /// Parses one line of the request body, and adds its record to `produce`.
    pub(super) fn read(&mut self, line: &[u8], produce: &mut Produce<'_>, json_depth: usize) -> Result<(), ApiError> {
        let form = self.problems();
        let refused = |error| produce_problem(error, form);
        if let Self::Text(fields) = self {
            return produce.push(&Event::of_text(line).as_new(&fields.headers())).map_err(refused);
        }
        if line.trim_ascii().is_empty() {
            return Ok(());
        }
        let text = utf8(line)?;
        let mut scanner = Scanner::new(text, json_depth);
        let unreadable = |error| read_problem(error, text, Form::Record, json_depth);
        let rejected = match self {
            Self::Record(unknown) => {
                let record = JsonRecord::read_whole(&mut scanner, unknown).map_err(unreadable)?;
                if record.expected_key_end.is_some() {
                    let detail = "expected_key_end cannot be used in a stream, because a stream is written in \
                                  pieces; send conditional records in a request with a JSON body";
                    return Err(ApiError::invalid("/expected_key_end", "not-in-stream", detail));
                }
                match record.as_new(&record.headers()) {
                    Ok(new) => return produce.push_scheduled(&new, record.timing).map_err(refused),
                    Err(error) => error,
                }
            }
            Self::Value(fields) | Self::Text(fields) => {
                let event = fields.read(&mut scanner).and_then(|event| scanner.end().map(|()| event));
                match event.map_err(|error| unreadable(ReadError::new(error, "")))? {
                    Ok(event) => return produce.push(&event.as_new(&fields.headers())).map_err(refused),
                    Err(error) => error,
                }
            }
        };
        produce.reject(rejected);
        Ok(())
    }

    /// Adds the line format to the fingerprint that identifies a retry. The format matters because the same lines in
    /// another format produce different records.
    pub(super) fn add_content(&self, produce: &mut Produce<'_>) {
        let (Self::Value(fields) | Self::Text(fields)) = self else { return };
        if matches!(self, Self::Text(_)) {
            produce.add_content(b"text/plain");
        }
        fields.content().into_iter().for_each(|field| produce.add_content(field));
    }

    /// Returns the input format, which determines how an error response identifies an invalid record.
    pub(super) fn problems(&self) -> Form {
        if matches!(self, Self::Value(_)) { Form::Values } else { Form::Record }
    }

    /// Adds the line number and a hint to an error about a line.
    pub(super) fn at_line(&self, error: ApiError, number: u64, line: &[u8], topic: &str) -> ApiError {
        match self {
            Self::Value(_) => hints::on_value_line(error, number, line),
            _ => hints::on_line(error, number, line, topic),
        }
    }

    /// The fields that the response lists as ignored.
    pub(super) fn into_ignored(self) -> IgnoredFields {
        match self {
            Self::Record(unknown) => unknown.into_ignored(),
            _ => IgnoredFields::default(),
        }
    }
}
