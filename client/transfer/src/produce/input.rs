//! The records that `produce` sends: one record from the flags, or chunks of an input that a thread reads.

use tidegate_client::NewRecord;

use crate::record::feed::{Chunk, Chunks};
use crate::record::input::Numbered;
use crate::record::split::InputError;

#[derive(Debug)]
pub enum Input {
    Chunks(Chunks),
    /// One record from the flags.
    Only(Option<Box<NewRecord>>),
}

impl Input {
    /// Returns the next records; `None` at the end.
    pub async fn next(&mut self) -> Option<Result<Chunk, InputError>> {
        match self {
            Self::Chunks(chunks) => chunks.recv().await,
            Self::Only(record) => record.take().map(|record| {
                Ok(Chunk { records: vec![Numbered { line: 1, record: *record }], bytes: 0, line_feeds: 1 })
            }),
        }
    }
}
