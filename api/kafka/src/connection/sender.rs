//! Writes responses to the socket. Large file ranges are sent with `sendfile`, and the rest is buffered into few
//! writes.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::BufMut as _;
use tidegate_cluster::stored::start_read;
use tidegate_cluster::{FileRange, Limit, Permit};
use tidegate_listener::sendfile::FileSender;
use tidegate_listener::stream::Stream;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::closed::Closed;
use crate::wire::{Body, Part};

/// The smallest file range that is sent with `sendfile`. A smaller range is copied into the output buffer, which is
/// cheaper than sending a separate packet.
const SENDFILE_BYTES_MIN: u64 = 32 << 10;
/// Output is buffered up to this size.
const WRITE_BYTES: usize = 128 << 10;
/// How long a client has to read each part of a response.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// A fetch response keeps segment files open while it waits for a slow client. These files are recounted at this
/// interval, to enforce the open-file limit.
const FILE_COUNT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) struct ResponseHeader {
    pub(super) correlation_id: i32,
    pub(super) has_tags: bool,
}

pub(super) struct Sender {
    files: FileSender,
    gathered: Vec<u8>,
}

impl Sender {
    pub(super) fn new() -> Self {
        let files = FileSender::new(|| metrics::counter!("tidegate_fetch_bytes_total", "path" => "sendfile"));
        Self { files, gathered: Vec::new() }
    }

    /// The maximum memory that a response body occupies until it is sent. File ranges add little, because they are
    /// never loaded as a whole.
    pub(super) fn memory_for(body: &Body) -> usize {
        let in_files = body.file_bytes();
        usize::try_from(body.len() - in_files + in_files.min(2 * WRITE_BYTES as u64)).unwrap_or(usize::MAX)
    }

    /// Writes a response. Its last bytes may stay buffered until [`Sender::flush`].
    pub(super) async fn send(
        &mut self,
        stream: &mut Stream,
        header: ResponseHeader,
        body: Body,
        files: &Limit,
    ) -> Result<(), Closed> {
        let length = 4 + u64::from(header.has_tags) + body.len();
        self.gathered.put_i32(length.try_into().map_err(|_| Closed::because("a response is too large"))?);
        self.gathered.put_i32(header.correlation_id);
        self.gathered.put_bytes(0, header.has_tags.into());

        let mut copied = 0;
        let mut parts = body.into_parts().into_iter();
        let mut released_files = files.empty_permit();
        let mut next_count = pin!(sleep(FILE_COUNT_INTERVAL));
        while let Some(part) = parts.next() {
            let mut sending = pin!(self.send_part(stream, part));
            copied += loop {
                tokio::select! {
                    biased;
                    copied = &mut sending => break copied?,
                    () = &mut next_count => next_count.as_mut().reset(Instant::now() + FILE_COUNT_INTERVAL),
                }
                count_released_files(parts.as_slice(), &mut released_files)?;
            };
        }
        if copied > 0 {
            metrics::counter!("tidegate_fetch_bytes_total", "path" => "copy").increment(copied);
        }
        Ok(())
    }

    /// Sends a frame that has no response header.
    pub(super) async fn send_bare(&mut self, stream: &mut Stream, bytes: &[u8]) -> Result<(), Closed> {
        self.gathered.put_i32(bytes.len().try_into().map_err(|_| Closed::because("a response is too large"))?);
        self.gathered.extend_from_slice(bytes);
        self.flush(stream).await
    }

    /// Sends one part of a response body, either bytes or a file range. Returns the number of bytes copied from a file.
    async fn send_part(&mut self, stream: &mut Stream, part: Part) -> Result<u64, Closed> {
        match part {
            Part::Bytes(bytes) => self.gather(stream, &bytes).await.map(|()| 0),
            Part::File(range) if can_send(stream, &range) => self.send_file(stream, range).await.map(|()| 0),
            Part::File(mut range) => {
                let bytes = range.bytes();
                while range.bytes() > 0 {
                    self.copy_file(stream, range.split_front(WRITE_BYTES as u64)).await?;
                }
                Ok(bytes)
            }
        }
    }

    pub(super) async fn flush(&mut self, stream: &mut Stream) -> Result<(), Closed> {
        write(stream, &std::mem::take(&mut self.gathered)).await
    }

    async fn gather(&mut self, stream: &mut Stream, bytes: &[u8]) -> Result<(), Closed> {
        if self.gathered.len() + bytes.len() >= WRITE_BYTES {
            self.flush(stream).await?;
        }
        if bytes.len() >= WRITE_BYTES {
            return write(stream, bytes).await;
        }
        self.gathered.extend_from_slice(bytes);
        Ok(())
    }

    async fn copy_file(&mut self, stream: &mut Stream, range: FileRange) -> Result<(), Closed> {
        if self.gathered.len() >= WRITE_BYTES {
            write(stream, &self.gathered).await?;
            self.gathered.clear();
        }
        if !range.read_cached(&mut self.gathered)? {
            let read = start_read(range.owner, move || range.read()).await;
            self.gathered.extend_from_slice(&read.map_err(io::Error::from)??);
        }
        Ok(())
    }

    async fn send_file(&mut self, stream: &mut Stream, mut range: FileRange) -> Result<(), Closed> {
        self.flush(stream).await?;
        in_time(async {
            while range.bytes() > 0 {
                let sent = poll_fn(|context| self.files.poll_send(stream.tcp(), context, &range)).await?;
                range.split_front(sent as u64);
            }
            Ok(())
        })
        .await
    }
}

/// Counts segment files against the open-file limit if they are open only because this response has yet to send them.
/// Such files belong to segments that were rolled or deleted since the fetch.
fn count_released_files(unsent: &[Part], permit: &mut Permit) -> Result<(), Closed> {
    let files = FileRange::released_files(unsent.iter().filter_map(|part| match part {
        Part::File(range) => Some(range),
        Part::Bytes(_) => None,
    }));
    permit.shrink_to(files);
    permit.grow(files - permit.amount()).map_err(|_| Closed::because("it reads slowly, and keeps too many files open"))
}

fn can_send(stream: &Stream, range: &FileRange) -> bool {
    !stream.is_tls() && range.bytes() >= SENDFILE_BYTES_MIN && range.handle().is_some()
}

async fn write(stream: &mut Stream, bytes: &[u8]) -> Result<(), Closed> {
    in_time(stream.write_all(bytes)).await?;
    in_time(stream.flush()).await
}

async fn in_time(write: impl Future<Output = io::Result<()>>) -> Result<(), Closed> {
    Ok(timeout(PART_TIMEOUT, write).await.map_err(|_| Closed::because("it does not read its response"))??)
}
