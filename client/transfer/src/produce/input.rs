//! Supplies the records that `produce` sends: either one record defined by flags, or chunks from the input thread.

use tidegate_client::NewRecord;

use crate::record::feed::{Chunk, Chunks};
use crate::record::input::Numbered;
use crate::record::split::InputError;

#[derive(Debug)]
pub enum Input {
    Chunks(Chunks),
    /// A single record that the command-line flags define, so that no input is read.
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
