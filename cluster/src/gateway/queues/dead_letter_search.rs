//! Lists and searches a queue's dead letters, from the oldest or from the newest.

use std::ops::Range;

use memchr::memmem;
use tidegate_machines::queues::calls::{QueueCall, Reply, SourceLog};
use tidegate_model::error::Error;
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_model::queues::Address;
use tidegate_types::{GroupId, Offset};

use super::describe::{PEEK_RECORDS_MAX, Peeked, unchosen};
use super::read::{ONLY_SOURCE, QueueRecord, Reader, only_source};
use super::settings::within;
use super::unexpected;
use crate::gateway::Gateway;

/// The number of dead letters, and of their bytes, after which a search stops.
const SEARCHED_RECORDS_MAX: usize = 10_000;
const SEARCHED_BYTES_MAX: usize = 64 << 20;
/// A log can be read only forwards. A search from the newest dead letter therefore goes back by this many at a time.
const STEP_RECORDS: usize = 64;

/// Selects dead letters that have been neither redriven nor discarded.
#[derive(Debug, Clone, Default)]
pub struct DeadLetterQuery {
    /// The offset in the dead-letter topic at which to start; `None` starts at the oldest or the newest dead letter.
    pub offset: Option<u64>,
    pub is_newest_first: bool,
    /// A text that the key, the value or the value of a header must contain.
    pub search: Option<String>,
    pub max_records: usize,
}

/// A record in the dead-letter topic.
#[derive(Debug, Clone)]
pub struct PeekedDeadLetter {
    /// The dead letter's offset in the dead-letter topic.
    pub offset: Offset,
    pub record: QueueRecord,
}

/// The dead letters that one request has found.
#[derive(Debug)]
pub struct DeadLetterPage {
    pub letters: Peeked<PeekedDeadLetter>,
    /// The offset at which the next page starts; `None` if all dead letters have been examined.
    pub next_offset: Option<Offset>,
}

impl Gateway {
    /// Reads a page of a queue's dead letters. A page of a search can be empty although there is a next page.
    ///
    /// # Errors
    /// As [`Gateway::choose_dead_letters`].
    pub async fn peek_dead_letters(&self, name: &GroupId, query: &DeadLetterQuery) -> Result<DeadLetterPage, Error> {
        let queue = self.queue_to_manage(name)?;
        within("?max_records", query.max_records, 1..=PEEK_RECORDS_MAX)?;
        let log = self.dead_letter_log(&queue).await?;
        let Reply::Describe(description) = self.call_queue(&queue, QueueCall::Describe).await? else {
            return Err(unexpected());
        };

        let summary = &description.summary;
        let known = summary.sources.iter().find(|(_, source)| source.has_dead_letters && source.of == log.of);
        let (source, _) = known.ok_or(Error::LeaderUnavailable)?;
        let finder = query.search.as_deref().map(memmem::Finder::new);
        let is_wanted = |letter: &QueueRecord| {
            let record = letter.record.get();
            let mut texts = [record.key, record.value].into_iter().chain(record.headers.iter().map(|it| it.value));
            finder.as_ref().is_none_or(|finder| texts.any(|text| finder.find(text.unwrap_or_default()).is_some()))
        };
        self.search_dead_letters(&queue, &log, &unchosen(&summary.marks[source], &log.state), query, is_wanted).await
    }

    /// Examines the dead letters in the ascending `ranges`, and returns those that pass `is_wanted`.
    pub(super) async fn search_dead_letters(
        &self,
        queue: &QueueDefinition,
        log: &SourceLog,
        ranges: &[Range<Offset>],
        query: &DeadLetterQuery,
        is_wanted: impl Fn(&QueueRecord) -> bool,
    ) -> Result<DeadLetterPage, Error> {
        let sources = only_source(log);
        let mut reader = Reader::new(self, queue, &sources);
        let mut letters = Peeked { records: Vec::new(), memory: self.response_memory().admit(0)? };
        let mut bytes = 0;
        for (examined, offset) in offsets_in(ranges, query).into_iter().enumerate() {
            if letters.records.len() == query.max_records
                || examined == SEARCHED_RECORDS_MAX
                || bytes >= SEARCHED_BYTES_MAX
            {
                return Ok(DeadLetterPage { letters, next_offset: Some(offset) });
            }
            if query.is_newest_first && examined % STEP_RECORDS == 0 {
                // This fills the node's cache, so that the next dead letters do not each need a read.
                let earlier = offset.saturating_sub(STEP_RECORDS as u64).max(log.state.log_start);
                let _ = reader.get(Address { source: ONLY_SOURCE, offset: earlier }).await;
            }

            let record = match reader.get(Address { source: ONLY_SOURCE, offset }).await {
                Ok(Ok(record)) => record,
                Err(error) if !error.is_damage() => return Err(error),
                // A damaged dead letter must not hide the others.
                Ok(Err(_)) | Err(_) => continue,
            };
            let size = record.record.get().content_bytes();
            bytes += size;
            if is_wanted(&record) && !letters.push(size, PeekedDeadLetter { offset, record })? {
                return Ok(DeadLetterPage { letters, next_offset: Some(offset) });
            }
        }
        Ok(DeadLetterPage { letters, next_offset: None })
    }
}

/// The offsets that a search examines, in order, followed by the offset at which the next search would start.
fn offsets_in(ranges: &[Range<Offset>], query: &DeadLetterQuery) -> Vec<Offset> {
    let most = SEARCHED_RECORDS_MAX + 1;
    if query.is_newest_first {
        let end = query.offset.map_or(u64::MAX, |offset| offset.saturating_add(1));
        let offsets = ranges.iter().flat_map(|offsets| offsets.start.get()..offsets.end.get().min(end));
        offsets.rev().filter_map(Offset::new).take(most).collect()
    } else {
        let start = query.offset.unwrap_or(0);
        let offsets = ranges.iter().flat_map(|offsets| offsets.start.get().max(start)..offsets.end.get());
        offsets.filter_map(Offset::new).take(most).collect()
    }
}
