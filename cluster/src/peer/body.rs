//! The body of a response to another node. It can include ranges of log files, which the connection sends without
//! reading them into memory.

use std::io;

use bytes::Bytes;

use crate::stored::FileRanges;

/// A part of a [`PeerBody`].
#[derive(Debug, Clone)]
pub enum BodyPart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Record batches that are sent directly from their segment files.
    Files(FileRanges),
}

impl BodyPart {
    /// The length in bytes.
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::Files(ranges) => ranges.bytes(),
        }
    }
}

/// An encoded [`PeerResponse`](super::message::PeerResponse): these parts, one after the other.
#[derive(Debug, Clone)]
pub struct PeerBody(pub Vec<BodyPart>);

impl PeerBody {
    /// Reads all parts into memory. Waits for the disk.
    ///
    /// # Errors
    /// An I/O error, including when a file has been truncated.
    pub fn read(self) -> io::Result<Bytes> {
        let mut all = Vec::new();
        for part in self.0 {
            match part {
                BodyPart::Bytes(bytes) => all.extend_from_slice(&bytes),
                BodyPart::Files(ranges) => {
                    ranges.pieces(u64::MAX).try_for_each(|range| range.read().map(|bytes| all.extend(bytes)))?
                }
            }
        }
        Ok(all.into())
    }
}

impl From<Bytes> for PeerBody {
    fn from(bytes: Bytes) -> Self {
        Self(vec![BodyPart::Bytes(bytes)])
    }
}
