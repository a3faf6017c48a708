//! Findings of a check.

use std::path::PathBuf;

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Data is lost or wrong.
    Damage,
    /// The next start corrects it, and nothing is lost.
    Note,
}

impl Severity {
    /// The name in output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Damage => "damage",
            Self::Note => "note",
        }
    }
}

/// The subject of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A batch is missing or damaged.
    Batch,
    /// A record is malformed, although the batch's CRC is right.
    Record,
    /// Segments are missing, or do not follow one another.
    Segment,
    /// Offsets are missing in a segment that was not compacted.
    Gap,
    /// An incomplete write at the log's end.
    TornTail,
    /// `.index`.
    Index,
    /// `.timeindex`.
    TimeIndex,
    /// `.txnindex`.
    TransactionIndex,
    /// `segment-checkpoint`.
    SegmentCheckpoint,
    /// `leader-epoch-checkpoint`, or a batch that contradicts it.
    LeaderEpoch,
    /// `.snapshot` or `.idempotency`.
    Producers,
    /// `partition.metadata`.
    PartitionMetadata,
    /// A checkpoint of offsets in the data directory.
    OffsetCheckpoint,
    /// `meta.properties`.
    MetaProperties,
    /// The journal is damaged, or has records that a segment lacks.
    Journal,
}

impl Kind {
    /// The name in output.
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

/// A finding of [`verify`](super::verify).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub kind: Kind,
    /// The file or directory.
    pub path: PathBuf,
    /// The first byte that is concerned.
    pub position: u64,
    /// A description.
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

/// The result of [`verify`](super::verify).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of segments.
    pub segments: usize,
    /// The number of good batches.
    pub batches: u64,
    /// The number of their records, without records below the log start.
    pub records: u64,
    /// The size of the good batches.
    pub bytes: u64,
    /// Damage.
    pub findings: Vec<Finding>,
    /// Findings that the next start corrects.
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
