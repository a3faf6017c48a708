//! Writes the response to a `Fetch`. The protocol library's encoder is not used, because it would copy the batches.

use bytes::BufMut as _;
use tidegate_cluster::gateway::{ReadContent, ReadResponse, ReadSet, TopicRef};

use super::fields::{leader_code, storage_code};
use crate::errors::count_for_partition;
use crate::wire::Body;

/// The first version of `Fetch` whose response has the log start offset.
const LOG_START_VERSION: i16 = 5;
const STORAGE_ERROR_VERSION: i16 = 6;
const SESSION_VERSION: i16 = 7;
const READ_REPLICA_VERSION: i16 = 11;
const FLEXIBLE_VERSION: i16 = 12;

/// The maximum encoded size of one partition's response fields, excluding its batches.
const PARTITION_BYTES: usize = 42;

pub(super) struct ResponseWriter {
    version: i16,
    body: Body,
}

impl ResponseWriter {
    pub(super) fn new(version: i16) -> Self {
        Self { version, body: Body::default() }
    }

    pub(super) fn write(mut self, error_code: i16, session_id: i32, set: &ReadSet, responses: &[ReadResponse]) -> Body {
        let out = self.body.bytes();
        out.reserve(128 + responses.len() * PARTITION_BYTES);
        // The throttle time.
        out.put_i32(0);
        if self.version >= SESSION_VERSION {
            out.put_i16(error_code);
            out.put_i32(session_id);
        }

        let topics = || responses.chunk_by(|one, next| one.topic == next.topic);
        self.length(topics().count() as u64);
        for responses in topics() {
            self.topic(set.topic(responses[0].topic));
            self.length(responses.len() as u64);
            for response in responses {
                self.partition(response);
            }
            self.no_tags();
        }
        self.no_tags();
        self.body
    }

    fn topic(&mut self, topic: &TopicRef) {
        match topic {
            TopicRef::Id(id) => self.body.bytes().put_slice(id.get().as_bytes()),
            TopicRef::Name(name) if self.version >= FLEXIBLE_VERSION => {
                self.length(name.len() as u64);
                self.body.bytes().put_slice(name.as_bytes());
            }
            TopicRef::Name(name) => {
                self.body.bytes().put_uint(name.len() as u64, size_of::<i16>());
                self.body.bytes().put_slice(name.as_bytes());
            }
        }
    }

    fn partition(&mut self, response: &ReadResponse) {
        let code = response.result.as_ref().err().map_or(0, leader_code);
        count_for_partition("Fetch", code);

        let read = response.result.as_ref().ok();
        let out = self.body.bytes();
        out.put_u32(response.partition.get());
        out.put_i16(storage_code(code, self.version >= STORAGE_ERROR_VERSION));
        out.put_i64(read.map_or(-1, |read| read.ends.high_watermark.to_i64()));
        out.put_i64(read.map_or(-1, |read| read.ends.last_stable.to_i64()));
        if self.version >= LOG_START_VERSION {
            out.put_i64(read.map_or(-1, |read| read.ends.log_start.to_i64()));
        }

        // No transaction is listed as aborted, because a reader of committed records gets none of their batches.
        self.length(0);
        if self.version >= READ_REPLICA_VERSION {
            self.body.bytes().put_i32(-1);
        }

        match read.map(|read| &read.content) {
            None | Some(ReadContent::Nothing) => self.length(0),
            Some(ReadContent::Batches(files)) => {
                self.length(files.bytes());
                self.body.push_files(files);
            }
            Some(ReadContent::End(batch)) => {
                self.length(batch.len() as u64);
                batch.parts().into_iter().for_each(|part| self.body.bytes().put_slice(part));
            }
        }
        self.no_tags();
    }

    /// Writes the length prefix of an array or of a partition's record batches.
    fn length(&mut self, length: u64) {
        let out = self.body.bytes();
        if self.version < FLEXIBLE_VERSION {
            return out.put_uint(length, size_of::<i32>());
        }

        let mut rest = length + 1;
        while rest >= 0x80 {
            out.put_uint((rest & 0x7f) | 0x80, 1);
            rest >>= 7;
        }
        out.put_uint(rest, 1);
    }

    fn no_tags(&mut self) {
        if self.version >= FLEXIBLE_VERSION {
            self.body.bytes().put_u8(0);
        }
    }
}
