//! Reports the result of `produce`: a message on standard error, a machine-readable summary, and the exit code.

use std::time::Duration;

use serde_json::Value;
use tidegate_client::{Error, Problem, ProducerError};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::produce::transfer::End;
use tidegate_transfer::record::delivery_report::DeliveryReport;
use tidegate_transfer::terminal::output::Format;
use tidegate_types::{ErrorCode, SideEffects};

use crate::invocation::Invocation;

pub(super) struct Report<'r> {
    pub(super) invocation: &'r Invocation,
    pub(super) topic: &'r str,
    /// The line number at which reading the input started (`--from-line`).
    pub(super) from_line: u64,
    /// Whether the user can resume a failed `produce` by passing the same input with `--from-line`.
    pub(super) can_resume: bool,
    pub(super) deliveries: DeliveryReport,
    /// The error of the first input record that could not be written.
    pub(super) failed: Option<ProducerError>,
    pub(super) elapsed: Duration,
}

impl Report<'_> {
    /// Writes the report and returns the failure, if there is one.
    pub(super) fn finish(mut self, end: End) -> Result<(), Failure> {
        if let End::BadInput(error) = &end {
            self.deliveries.breaks(error.line);
        }
        let output = &self.invocation.output;
        let summary = self.deliveries.summary(self.topic, self.elapsed);
        let is_summary_wanted = matches!(output.format(), Format::Json | Format::Yaml);
        let shown = if is_summary_wanted { output.result(&summary, |_| String::new()) } else { Ok(()) };
        match end {
            End::Complete => {
                output.note(&self.sentence());
                shown
            }
            End::Failed | End::NotTaken(..) => Err(self.failure()),
            End::BadInput(error) => Err(self.local(&format!("line {}: {}", error.line, error.reason))),
            End::Stopped(stop) => {
                output.note(&format!("{}: {}", stop.word(), self.account()));
                Err(stop.failure())
            }
            End::OutputFailed(reason) => Err(self.local(&reason)),
        }
    }

    fn sentence(&self) -> String {
        match (self.deliveries.records(), self.from_line) {
            (0, 1) => "no records: the input is empty".to_owned(),
            (0, line) => format!("no records: the input ends before line {line}"),
            _ => self.deliveries.sentence(self.elapsed),
        }
    }

    /// Returns a message that says which records were written and how to resume with the rest.
    fn account(&self) -> String {
        let resume = if self.can_resume { self.deliveries.resume() } else { None };
        format!("{}{}", self.deliveries.account(), resume.map(|resume| format!("; {resume}")).unwrap_or_default())
    }

    /// Builds the error for a failure on the client side. Its JSON form says whether records may have been written.
    fn local(&self, reason: &str) -> Failure {
        if !self.invocation.output.format().is_for_programs() {
            return Failure::Local(format!("{reason}\n  {}", self.account()));
        }
        let problem = Problem {
            status: None,
            code: "failed".to_owned(),
            title: "Failed".to_owned(),
            detail: reason.to_owned(),
            request_id: None,
            retryable: false,
            side_effects: self.side_effects().as_str().to_owned(),
            extras: serde_json::Map::new(),
        };
        Failure::Advised(Error::Problem(Box::new(problem)), self.account())
    }

    const fn side_effects(&self) -> SideEffects {
        if self.deliveries.is_anything_in() { SideEffects::Possible } else { SideEffects::None }
    }

    /// Builds the error of `produce` from the first record that was not written. That record's error determines the
    /// exit code.
    fn failure(&self) -> Failure {
        let line = self.deliveries.first_failed_line().unwrap_or_default();
        let Some(failed) = &self.failed else { return Failure::Local(self.account()) };
        match (failed, failed.cause()) {
            (_, Some(Error::Problem(problem))) if is_refusal(problem) => {
                let mut refusal = refusal(problem, line);
                self.side_effects().as_str().clone_into(&mut refusal.side_effects);
                Failure::Advised(Error::Problem(Box::new(refusal)), self.account())
            }
            (_, Some(Error::Input(_)) | None)
                if !matches!(failed, ProducerError::Expired { .. } | ProducerError::BufferFull(_)) =>
            {
                self.local(&format!("line {line}: {failed}"))
            }
            (_, Some(error)) => Failure::Advised(
                error.clone(),
                format!("line {line} has the first record that was not written; {}", self.account()),
            ),
            (_, None) => Failure::TooLate(format!("line {line}: {failed}\n  {}", self.account())),
        }
    }
}

/// Whether the node rejected a particular record, with `record-rejected` or `record-too-large`.
fn is_refusal(problem: &Problem) -> bool {
    matches!(problem.known_code(), Some(ErrorCode::RecordRejected | ErrorCode::RecordTooLarge))
}

/// Rewrites the node's error so that it identifies the rejected record by input line instead of by index in the batch.
fn refusal(problem: &Problem, line: u64) -> Problem {
    let mut own = problem.clone();
    let reason =
        own.extras.remove("errors").and_then(|errors| Some(errors.get(0)?.get("detail")?.as_str()?.to_owned()));
    own.detail = format!("line {line}: {}", reason.unwrap_or_else(|| own.detail.clone()));
    own.extras.insert("line".to_owned(), Value::from(line));
    own
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The message for a refused record gives the record's line and the reason, but not the record's index in the
    /// batch.
    #[test]
    fn a_refused_record_has_a_line() {
        let problem = json!({"status": 422, "code": "record-rejected", "detail": "record 0: its timestamp is out of range", "topic": "t",
            "errors": [{"index": 0, "detail": "its timestamp is out of range"}]});
        let problem: Problem = serde_json::from_value(problem).unwrap();
        assert!(is_refusal(&problem));
        let own = refusal(&problem, 17);
        assert_eq!((own.detail.as_str(), &own.extras["line"]), ("line 17: its timestamp is out of range", &json!(17)));
        assert!(!own.extras.contains_key("errors"));
        let bare = refusal(&Problem { extras: serde_json::Map::new(), ..problem }, 17);
        assert_eq!(bare.detail, "line 17: record 0: its timestamp is out of range");
    }
}
