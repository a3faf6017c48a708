//! The `log` commands use this module to report damage and errors as JSON, as text, or as a command failure.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidegate_cli::Failure;
use tidegate_storage::OpenTransaction;
use tidegate_storage::inspect::{self, Finding};
use tidegate_storage::io::RealIo;

/// Returns the paths of a directory's segments, by offset.
pub(super) fn segments(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    Ok(inspect::segments(&RealIo, path).map_err(failure)?.into_iter().map(|(_, file)| file).collect())
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
pub(super) fn failure(error: tidegate_storage::Error) -> Failure {
    match &error {
        tidegate_storage::Error::Io { path, source, .. } => match source.kind() {
            ErrorKind::NotFound => Failure::NotFound(format!("{}: there is no such file or directory", path.display())),
            ErrorKind::NotADirectory => {
                Failure::Local(format!("{}: that is neither a .log file nor a directory", path.display()))
            }
            _ => Failure::Local(error.to_string()),
        },
        _ => Failure::Local(error.to_string()),
    }
}

/// The last part of a directory's path.
pub(super) fn name(directory: &Path) -> String {
    directory.file_name().map_or_else(|| directory.display().to_string(), |name| name.to_string_lossy().into_owned())
}

pub(super) fn finding_json(finding: &Finding) -> Value {
    json!({
        "severity": finding.severity.name(), "kind": finding.kind.name(),
        "file": finding.path.display().to_string(), "position": finding.position, "reason": finding.reason,
    })
}

/// Fails if any damage was found in the log files, and lists it in the error.
pub(super) fn refuse_damage(findings: &[Finding]) -> Result<(), Failure> {
    if findings.is_empty() {
        return Ok(());
    }
    Err(Failure::Local(format!(
        "found damage:{}",
        findings.iter().map(|f| format!("\n  {}", sentence(f))).collect::<String>()
    )))
}

pub(super) fn sentence(finding: &Finding) -> String {
    format!("{} at byte {}: {}", finding.path.display(), finding.position, finding.reason)
}

pub(super) fn transaction_json(OpenTransaction { producer, first_offset, .. }: &OpenTransaction) -> Value {
    json!({
        "kind": "open-transaction", "producer_id": producer.id, "epoch": producer.epoch, "first_offset": first_offset,
    })
}

pub(super) fn transaction_name(OpenTransaction { producer, first_offset, .. }: &OpenTransaction) -> String {
    format!("the transaction of producer {} epoch {} from offset {first_offset} on", producer.id, producer.epoch)
}
