//! A page of records as JSON, made from the stored batches of one partition.

use tidegate_cluster::{Admission, Fetched, Gateway, Permit};
use tidegate_types::Offset;

use crate::error::ApiError;
use crate::records::json_text::put_integer;
use crate::records::write_page::{PageLimits, PageWriter};

/// A page as JSON.
#[derive(Debug)]
pub(super) struct Page {
    /// The body, a [`FetchResponse`](crate::records::schemas::FetchResponse).
    pub(super) body: Vec<u8>,
    /// The number of records.
    pub(super) records: usize,
    /// The offset at which the next page begins.
    pub(super) next_offset: Offset,
    /// Counts the memory of the body.
    pub(super) permit: Permit,
}

/// Writes a page of the records in `fetched`. `admission` counts the memory of the page and of unpacked batches.
///
/// # Errors
/// As [`PageWriter::write_partition`].
pub(super) fn write(
    fetched: &Fetched,
    limits: &PageLimits,
    poll_after_ms: u32,
    admission: &Admission,
) -> Result<Page, ApiError> {
    let mut writer = PageWriter::new(fetched.batches.len(), limits, admission)?;
    let (next_offset, _) = writer.write_partition(None, fetched, admission)?;
    let records = writer.records();
    let (mut out, permit) = writer.finish(next_offset >= fetched.high_watermark);
    out.extend_from_slice(b",\"next_offset\":");
    put_integer(&mut out, next_offset.get());
    out.extend_from_slice(b",\"high_watermark\":");
    put_integer(&mut out, fetched.high_watermark.get());
    out.extend_from_slice(b",\"log_start_offset\":");
    put_integer(&mut out, fetched.log_start.get());
    let caught_up: &[u8] = if fetched.is_caught_up(next_offset) { b"true" } else { b"false" };
    out.extend_from_slice(b",\"caught_up\":");
    out.extend_from_slice(caught_up);
    out.extend_from_slice(b",\"poll_after_ms\":");
    put_integer(&mut out, poll_after_ms);
    out.extend_from_slice(b"}\n");
    Ok(Page { body: out, records, next_offset, permit })
}

/// How long the client should wait before the next request, in ms. A stopping node answers all waiting requests at
/// once, so it spreads their return over a second.
pub(super) fn poll_after_ms(gateway: &Gateway) -> u32 {
    if !gateway.is_draining() {
        return 0;
    }
    u32::try_from(gateway.now().millis().rem_euclid(1_000)).unwrap_or(0) + 1
}

#[cfg(test)]
mod tests;
