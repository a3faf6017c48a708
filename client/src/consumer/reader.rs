//! One partition of a consumer: its position, its buffered responses, and the commands to its fetcher.

use std::collections::VecDeque;
use std::sync::Arc;

use tidegate_types::StoredBatch;
use tokio::sync::watch;

use super::batch::ConsumedBatch;
use super::fetcher::{Chunk, FetcherCommand};
use crate::error::Error;
use crate::fetch::StartPosition;

#[derive(Debug)]
pub(super) struct Reader {
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    commands: watch::Sender<FetcherCommand>,
    position: Option<u64>,
    end: u64,
    /// The partition's prefetched responses in order of arrival, possibly followed by the error that stopped fetching.
    buffer: VecDeque<Buffered>,
    /// Whether the partition's fetcher has stopped, either at its configured end offset or after an error.
    is_over: bool,
}

#[derive(Debug)]
enum Buffered {
    Chunk(Chunk),
    Failure(Error),
}

impl Reader {
    pub(super) fn new(topic: Arc<str>, partition: u32, commands: watch::Sender<FetcherCommand>) -> Self {
        Self { topic, partition, commands, position: None, end: u64::MAX, buffer: VecDeque::new(), is_over: false }
    }

    pub(super) fn generation(&self) -> u64 {
        self.commands.borrow().generation
    }

    pub(super) fn position(&self) -> Option<u64> {
        self.position
    }

    /// Whether the lookup of the start offset has finished, successfully or not.
    pub(super) fn is_started(&self) -> bool {
        self.position.is_some() || self.is_over || !self.buffer.is_empty()
    }

    /// Whether there are no more records until the next seek.
    pub(super) fn is_over(&self) -> bool {
        self.is_over && self.buffer.is_empty()
    }

    /// The number of buffered responses. A buffered error counts as one.
    pub(super) fn buffered(&self) -> usize {
        self.buffer.len()
    }

    pub(super) fn started(&mut self, position: u64, end: u64) {
        // After a reset, earlier responses may still be buffered.
        if self.buffer.is_empty() {
            self.position = Some(position);
        }
        self.end = end;
    }

    pub(super) fn finished(&mut self, position: u64) {
        if self.buffer.is_empty() {
            self.position = Some(position);
        }
        self.is_over = true;
    }

    /// Buffers a fetch response. Returns `false` if the partition is paused, in which case the application must not
    /// receive the records yet.
    pub(super) fn push(&mut self, chunk: Chunk) -> bool {
        self.buffer.push_back(Buffered::Chunk(chunk));
        !self.commands.borrow().is_paused
    }

    /// Buffers an error after the fetch responses already received. Returns `false` if the partition is paused, in
    /// which case the application must not receive the error yet.
    pub(super) fn fail(&mut self, error: Error) -> bool {
        self.buffer.push_back(Buffered::Failure(error));
        !self.commands.borrow().is_paused
    }

    /// Removes the first buffered item if it is an error.
    pub(super) fn take_failure(&mut self) -> Option<Error> {
        match self.buffer.pop_front_if(|first| matches!(first, Buffered::Failure(_))) {
            Some(Buffered::Failure(error)) => {
                self.is_over = true;
                Some(error)
            }
            Some(Buffered::Chunk(_)) | None => None,
        }
    }

    pub(super) fn seek(&mut self, to: StartPosition) {
        self.buffer.clear();
        self.is_over = false;
        self.position = match to {
            StartPosition::Offset(offset) => Some(offset),
            StartPosition::Earliest | StartPosition::Latest | StartPosition::Timestamp(_) | StartPosition::Tail(_) => {
                None
            }
        };
        self.commands.send_modify(|command| {
            command.generation += 1;
            command.from = to;
            command.is_stopped = false;
        });
    }

    pub(super) fn pause(&self, is_paused: bool) {
        self.commands.send_if_modified(|command| std::mem::replace(&mut command.is_paused, is_paused) != is_paused);
    }

    /// Returns the next batch of the oldest buffered fetch response. If that response is exhausted, removes it and
    /// returns `None`. A buffered error is returned once.
    pub(super) fn next_batch(&mut self) -> Result<Option<ConsumedBatch>, Error> {
        if let Some(error) = self.take_failure() {
            return Err(error);
        }
        let Some(Buffered::Chunk(chunk)) = self.buffer.front_mut() else { return Ok(None) };
        for stored in chunk.batches.by_ref() {
            let offsets = chunk.position..self.end;
            let decode = |stored: StoredBatch| {
                let next = stored.header.last_offset().next().get();
                let batch = ConsumedBatch::decode(&self.topic, self.partition, chunk.high_watermark, &stored, offsets)?;
                Ok((batch, next))
            };
            match stored.and_then(decode) {
                Ok((Some(batch), next)) => {
                    chunk.position = next.max(chunk.position);
                    self.position = Some(chunk.position.min(self.end));
                    return Ok(Some(batch));
                }
                Ok((None, _)) => {}
                Err(error) => {
                    self.stop_fetching();
                    return Err(Error::BadResponse {
                        call: "a fetch of batches".to_owned(),
                        reason: error.to_string(),
                    });
                }
            }
        }
        self.position = Some(chunk.next_offset.max(chunk.position).min(self.end));
        self.buffer.pop_front();
        Ok(None)
    }

    /// Stops the fetcher and drops the buffer.
    pub(super) fn stop_fetching(&mut self) {
        self.buffer.clear();
        self.is_over = true;
        self.commands.send_modify(|command| {
            command.generation += 1;
            command.is_stopped = true;
        });
    }
}
