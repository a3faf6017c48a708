//! Settings from environment variables.

use std::str::FromStr;

use anyhow::Context;

/// The value of the variable `name`, or `default` if it is empty or not set. Fails if the value cannot be parsed.
pub(crate) fn setting<T: FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
    default: T,
) -> anyhow::Result<T> {
    match std::env::var(name) {
        Ok(text) if !text.is_empty() => text.parse().with_context(|| format!("{name}={text}")),
        _ => Ok(default),
    }
}
