//! The records that `produce` sends: one record from the flags, or chunks of an input that a thread reads.

use tidegate_client::{NewRecord, TopicDescription};

use super::arguments::Plan;
use crate::failure::Failure;
use crate::record::feed::{self, Chunk, Chunks};
use crate::record::input::{Bound, Numbered};
use crate::record::split::InputError;

pub(super) enum Input {
    Chunks(Chunks),
    /// One record from the flags.
    Only(Option<Box<NewRecord>>),
}

impl Input {
    /// Opens the input from line `from_line` on. Returns its length in bytes, too, if that is known.
    pub(super) fn open(
        mut plan: Plan,
        from_line: u64,
        topic: &TopicDescription,
    ) -> Result<(Self, Option<u64>), Failure> {
        if let Some(record) = plan.only.take() {
            return Ok((Self::Only(Some(Box::new(record))), Some(0)));
        }
        let source = plan.source()?;
        let length = source.length();
        let chunks = feed::start(source, plan.form, plan.additions, record_bound(topic), from_line)?;
        Ok((Self::Chunks(chunks), length))
    }

    /// Returns the next records; `None` at the end.
    pub(super) async fn next(&mut self) -> Option<Result<Chunk, InputError>> {
        match self {
            Self::Chunks(chunks) => chunks.recv().await,
            Self::Only(record) => record.take().map(|record| {
                Ok(Chunk { records: vec![Numbered { line: 1, record: *record }], bytes: 0, line_feeds: 1 })
            }),
        }
    }
}

/// The largest record that the topic accepts.
fn record_bound(topic: &TopicDescription) -> Bound {
    let bytes = topic.config.get("max.message.bytes").and_then(|entry| entry.value.parse().ok());
    Bound::of_batches(bytes.unwrap_or(tidegate_types::limits::BATCH_BYTES_DEFAULT))
}
