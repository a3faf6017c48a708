//! Implements `ready`, which reports a node's readiness as an exit code for health checks.

use serde_json::json;
use tidegate_transfer::failure::Failure;

use crate::invocation::Invocation;

/// Requests `/readyz`. Every failure has exit code 1, as container engines expect.
pub(crate) fn run(invocation: &Invocation) -> Result<(), Failure> {
    invocation.block_on(async {
        let client = invocation.read_client().map_err(|failure| not_ready(&failure))?;
        client.readiness().await.map_err(|error| not_ready(&error.into()))?;
        invocation.output.result(&json!({"ready": true}), |_| "ready".to_owned())
    })
}

fn not_ready(failure: &Failure) -> Failure {
    let reason = failure.sentence("").unwrap_or_default();
    Failure::Local(format!("not ready: {}", reason.trim()))
}
