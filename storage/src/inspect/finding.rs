//! The types that describe what verification found in a data directory.

use std::path::PathBuf;

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Data is lost or wrong.
    Damage,
    /// A problem that the next startup corrects without losing data.
    Note,
}

impl Severity {
    /// The name shown in command output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Damage => "damage",
            Self::Note => "note",
        }
    }
}

/// The kind of file or structure that a finding is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A batch is missing or damaged.
    Batch,
    /// A record is malformed, although the batch's CRC is valid.
    Record,
    /// Segments are missing, or do not follow one another.
    Segment,
    /// Offsets are missing in a segment that was not compacted.
    Gap,
    /// An incomplete write at the log's end.
    TornTail,
    /// A problem in a segment's offset index (`.index`).
    Index,
    /// A problem in a segment's time index (`.timeindex`).
    TimeIndex,
    /// A problem in a segment's index of aborted transactions (`.txnindex`).
    TransactionIndex,
    /// A file of the key index (`.keys`) is damaged.
    KeyIndex,
    /// A problem in `segment-checkpoint`, the file that lists a log's synced segments.
    SegmentCheckpoint,
    /// A problem in `leader-epoch-checkpoint`, or a batch whose leader epoch contradicts that file.
    LeaderEpoch,
    /// A problem in a producer state file (`.snapshot` or `.idempotency`).
    Producers,
    /// A problem in `partition.metadata`, which holds the topic id.
    PartitionMetadata,
    /// A problem in one of the data directory's offset checkpoint files.
    OffsetCheckpoint,
    /// A problem in `meta.properties`, which identifies the data directory.
    MetaProperties,
    /// The journal (write-ahead log) is damaged, or has records that a segment lacks.
    Journal,
}

impl Kind {
    /// The name shown in command output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Batch => "batch",
            Self::Record => "record",
            Self::Segment => "segment",
            Self::Gap => "gap",
            Self::TornTail => "torn-tail",
            Self::Index => "index",
            Self::TimeIndex => "time-index",
            Self::TransactionIndex => "transaction-index",
            Self::KeyIndex => "key-index",
            Self::SegmentCheckpoint => "segment-checkpoint",
            Self::LeaderEpoch => "leader-epoch",
            Self::Producers => "producers",
            Self::PartitionMetadata => "partition-metadata",
            Self::OffsetCheckpoint => "offset-checkpoint",
            Self::MetaProperties => "meta-properties",
            Self::Journal => "journal",
        }
    }
}

/// One problem that [`verify`](super::verify) found in a file or directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub kind: Kind,
    /// The file or directory that has the problem.
    pub path: PathBuf,
    /// The position of the first affected byte.
    pub position: u64,
    /// A description of the problem, for the operator.
    pub reason: String,
}

impl Finding {
    pub(super) fn damage(kind: Kind, path: impl Into<PathBuf>, position: u64, reason: impl Into<String>) -> Self {
        Self { severity: Severity::Damage, kind, path: path.into(), position, reason: reason.into() }
    }

    pub(super) fn note(kind: Kind, path: impl Into<PathBuf>, position: u64, reason: impl Into<String>) -> Self {
        Self { severity: Severity::Note, ..Self::damage(kind, path, position, reason) }
    }
}

/// The problems that a check of log files found, and how much data it checked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of segments.
    pub segments: usize,
    /// The number of valid batches.
    pub batches: u64,
    /// The number of records in the valid batches, excluding records below the log start offset.
    pub records: u64,
    /// The size of the valid batches.
    pub bytes: u64,
    /// Findings of lost or incorrect data.
    pub findings: Vec<Finding>,
    /// Problems that the next startup corrects without losing data.
    pub notes: Vec<Finding>,
}

impl Summary {
    pub(super) fn find(&mut self, finding: Finding) {
        match finding.severity {
            Severity::Damage => self.findings.push(finding),
            Severity::Note => self.notes.push(finding),
        }
    }
}
