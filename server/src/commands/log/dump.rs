//! `log dump`: shows batches, records, and the entries of indexes and checkpoints.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidegate_cli::Failure;
use tidegate_storage::AbortedTransaction;
use tidegate_storage::inspect::{self, DumpEntry, Finding};
use tidegate_storage::io::{Io, RealIo};
use tidegate_storage::journal::Entry;
use tidegate_transfer::record::object;
use tidegate_transfer::record::show::RecordOutput;
use tidegate_transfer::syntax::time;
use tidegate_transfer::terminal::numbers::{count, records};
use tidegate_transfer::terminal::output::Output;
use tidegate_transfer::terminal::screen::visible;
use tidegate_types::{Outcome, Record, StoredBatch};

use super::findings::{failure, refuse_damage, segments, sentence, transaction_json, transaction_name};

pub(super) fn run(path: &Path, with_records: bool, with_indexes: bool, output: &Output) -> Result<(), Failure> {
    let is_file = path.extension().is_some_and(|e| e == "log");
    let is_small = !is_file && inspect::is_small_file(path);
    let files = if is_file || is_small { vec![path.to_owned()] } else { segments(path)? };
    if files.is_empty() {
        let one = a_partition(path);
        let advice =
            one.map_or_else(String::new, |one| format!(": choose one of its partitions, such as {}", one.display()));
        return Err(Failure::Local(format!("{} has no .log files of its own{advice}", path.display())));
    }
    let mut dump = Dump { output, show: RecordOutput::with_output(output)?, with_records, damage: Vec::new() };
    let outcome = if is_small {
        dump.small_file(path)
    } else {
        files.iter().try_for_each(|file| dump.segment(file, with_indexes))
    };
    if output.format().is_for_programs() {
        dump.show.end()?;
    }
    let directory = if is_file { path.parent() } else { Some(path).filter(|_| !is_small) };
    // The journal only adds a note, so its own errors are left to `log verify`.
    if let Some(Ok(Some(note))) = directory.map(|directory| inspect::only_in_journal(&RealIo, directory)) {
        output.note(&format!("note: {}", sentence(&note)));
    }
    outcome.and_then(|()| refuse_damage(&dump.damage))
}

/// Prints the contents of log files. It reads them batch by batch, because they may not fit into memory.
struct Dump<'o> {
    output: &'o Output,
    /// Writes the dump in a machine-readable format, such as JSON.
    show: RecordOutput<'static>,
    with_records: bool,
    damage: Vec<Finding>,
}

/// Why a dump ends early.
enum DumpEnd {
    Damaged(String),
    Output(Failure),
}

impl From<Failure> for DumpEnd {
    fn from(failure: Failure) -> Self {
        Self::Output(failure)
    }
}

impl From<tidegate_types::BatchError> for DumpEnd {
    fn from(error: tidegate_types::BatchError) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl Dump<'_> {
    fn segment(&mut self, file: &Path, with_indexes: bool) -> Result<(), Failure> {
        self.file(file)?;
        let indexes = ["index", "timeindex", "txnindex"].map(|suffix| file.with_extension(suffix));
        indexes
            .iter()
            .filter(|index| with_indexes && RealIo.length(index).is_ok())
            .try_for_each(|index| self.small_file(index))
    }

    fn small_file(&mut self, file: &Path) -> Result<(), Failure> {
        let is_for_programs = self.output.format().is_for_programs();
        if !is_for_programs {
            self.show.text(&format!("{}\n", file.display()))?;
        }
        let mut show = |shown: &DumpEntry| {
            if is_for_programs {
                self.show.object(&shown_json(file, shown).to_string())
            } else {
                self.show.text(&shown_line(shown))
            }
        };
        let finding = inspect::show(&RealIo, file, &mut show).map_err(failure)??;
        self.show.flush()?;
        self.damage.extend(finding);
        Ok(())
    }

    fn file(&mut self, file: &Path) -> Result<(), Failure> {
        if !self.output.format().is_for_programs() {
            self.show.text(&format!("{}\n", file.display()))?;
        }
        let mut stopped = None;
        let finding = inspect::dump(&RealIo, file, &mut |position, batch| {
            self.batch(file, position, batch).map_err(|stop| match stop {
                DumpEnd::Damaged(reason) => reason,
                DumpEnd::Output(failure) => {
                    stopped = Some(failure);
                    String::new()
                }
            })
        });
        self.show.flush()?;
        match stopped {
            Some(failure) => Err(failure),
            None => {
                self.damage.extend(finding.map_err(failure)?);
                Ok(())
            }
        }
    }

    fn batch(&mut self, file: &Path, position: u64, batch: &StoredBatch) -> Result<(), DumpEnd> {
        let is_for_programs = self.output.format().is_for_programs();
        if is_for_programs {
            self.show.object(&batch_json(file, position, batch).to_string())?;
        } else {
            self.show.text(&batch_line(position, batch))?;
        }
        if !self.with_records {
            return Ok(());
        }
        for record in &batch.records()? {
            let record = record?;
            if is_for_programs {
                self.show.object(&record_json(partition_of(file), &record).map_err(Failure::Local)?)?;
            } else {
                self.show.text(&record_line(&record))?;
            }
        }
        Ok(())
    }
}

/// Finds any partition directory inside a data directory, to suggest as an example in an error message.
fn a_partition(path: &Path) -> Option<PathBuf> {
    let mut found: Vec<_> =
        RealIo.list(path).ok()?.into_iter().filter(|entry| entry.is_dir).map(|entry| path.join(entry.name)).collect();
    found.sort_unstable();
    found.into_iter().find(|directory| segments(directory).is_ok_and(|files| !files.is_empty()))
}

fn shown_line(shown: &DumpEntry) -> String {
    match shown {
        DumpEntry::Index { offset, position } => format!("  the batch at {position} ends with offset {offset}\n"),
        DumpEntry::TimeIndex { timestamp, offset } => {
            format!("  newest up to offset {offset}: {}\n", time::shown(*timestamp))
        }
        DumpEntry::Segment { base, end, bytes, max_timestamp, index_crc, time_index_crc, last_arrival } => {
            let newest = max_timestamp.map_or_else(|| "none".to_owned(), time::shown);
            let written = last_arrival.map_or_else(String::new, |at| format!(", last written {}", time::shown(at)));
            let bytes = count(*bytes);
            format!(
                "  offsets {base} up to {end}, {bytes} bytes, newest {newest}{written}, crc of its indexes {index_crc:#010x} {time_index_crc:#010x}\n"
            )
        }
        DumpEntry::Aborted(AbortedTransaction { producer_id, first_offset, marker_offset, last_stable }) => format!(
            "  producer {producer_id}: aborted from offset {first_offset} to {marker_offset}, \
             then stable up to {last_stable}\n"
        ),
        DumpEntry::Open(open) => format!("  {} is open\n", transaction_name(open)),
        DumpEntry::Epoch { epoch, start } => format!("  epoch {epoch} from offset {start} on\n"),
        DumpEntry::Producer { producer_id, epoch, last_sequence, last_offset } => {
            format!("  producer {producer_id}, epoch {epoch}: sequence {last_sequence} at offset {last_offset}\n")
        }
        DumpEntry::Key(key) => {
            let id = key.id;
            let hash = key.sequence;
            let offset = key.offset;
            let came = time::shown(key.arrival);
            format!("  key {id:#018x}, content {hash:#010x}: from offset {offset} on, received {came}\n")
        }
        DumpEntry::Partition { topic } => format!("  topic id {topic}\n"),
        DumpEntry::Offset { tp, offset } => format!("  {tp}: {offset}\n"),
        DumpEntry::JournalGroup { frame, entry: Entry { log, segment, position, first, end, bytes }, is_whole } => {
            let topic = log.topic;
            let partition = log.partition;
            let bytes = count((*bytes).into());
            let state = if *is_whole { "" } else { ", damaged" };
            format!(
                "  frame {frame}: topic {topic}, partition {partition}, offsets {first} up to {end}, {bytes} bytes at {position} of segment {segment}{state}\n"
            )
        }
        DumpEntry::Property { key, value } => format!("  {}={}\n", visible(key.as_bytes()), visible(value.as_bytes())),
    }
}

fn shown_json(file: &Path, shown: &DumpEntry) -> Value {
    let mut object = match shown {
        DumpEntry::Index { offset, position } => json!({"kind": "index-entry", "offset": offset, "position": position}),
        DumpEntry::TimeIndex { timestamp, offset } => {
            json!({"kind": "time-index-entry", "timestamp": timestamp, "offset": offset})
        }
        DumpEntry::Segment { base, end, bytes, max_timestamp, index_crc, time_index_crc, last_arrival } => json!({
            "kind": "segment", "base_offset": base, "end_offset": end, "bytes": bytes, "max_timestamp": max_timestamp,
            "index_crc": index_crc, "time_index_crc": time_index_crc, "last_arrival": last_arrival,
        }),
        DumpEntry::Aborted(AbortedTransaction { producer_id, first_offset, marker_offset, last_stable }) => json!({
            "kind": "aborted-transaction", "producer_id": producer_id, "first_offset": first_offset,
            "marker_offset": marker_offset, "last_stable_offset": last_stable,
        }),
        DumpEntry::Open(open) => transaction_json(open),
        DumpEntry::Epoch { epoch, start } => {
            json!({"kind": "leader-epoch", "leader_epoch": epoch, "start_offset": start})
        }
        DumpEntry::Producer { producer_id, epoch, last_sequence, last_offset } => json!({
            "kind": "producer", "producer_id": producer_id, "epoch": epoch, "last_sequence": last_sequence, "last_offset": last_offset,
        }),
        // The id is too large for some JSON parsers to read exactly as a number.
        DumpEntry::Key(key) => json!({
            "kind": "idempotency-key", "id": format!("{:#018x}", key.id), "content": key.sequence, "offset": key.offset, "arrival": key.arrival,
        }),
        DumpEntry::Partition { topic } => json!({"kind": "partition-metadata", "topic_id": topic}),
        DumpEntry::Offset { tp, offset } => {
            json!({"kind": "offset", "topic": tp.topic, "partition": tp.partition, "offset": offset})
        }
        DumpEntry::JournalGroup { frame, entry, is_whole } => json!({
            "kind": "journal-group", "frame": frame, "topic_id": entry.log.topic, "partition": entry.log.partition, "segment": entry.segment,
            "position": entry.position, "base_offset": entry.first, "end_offset": entry.end, "bytes": entry.bytes, "whole": is_whole,
        }),
        DumpEntry::Property { key, value } => json!({"kind": "property", "key": key, "value": value}),
    };
    object["file"] = file.display().to_string().into();
    object
}

/// Parses the partition number from the name of the directory that contains `file`.
fn partition_of(file: &Path) -> Option<u32> {
    let absolute = file.canonicalize().ok()?;
    absolute.parent()?.file_name()?.to_str()?.rsplit_once('-')?.1.parse().ok()
}

fn batch_line(position: u64, batch: &StoredBatch) -> String {
    let h = &batch.header;
    let kind = match batch.outcome() {
        Some(Outcome::Commit) => ", commit",
        Some(Outcome::Abort) => ", abort",
        None if h.is_control() => " control",
        None if h.is_transactional() => ", transactional",
        None => "",
    };
    let producer = match h.producer() {
        None if h.is_marker() => format!(", producer {} epoch {}", h.producer_id, h.producer_epoch),
        None => String::new(),
        Some(producer) if producer.is_idempotency_key() => format!(", key {:#018x}", producer.id),
        Some(producer) => {
            format!(", producer {} epoch {} from sequence {}", producer.id, producer.epoch, producer.sequence)
        }
    };
    format!(
        "  at {position}: offsets {}..{}, {}, {} bytes, {}, epoch {}, newest {}, crc {:#010x}{producer}{kind}\n",
        h.first_offset(),
        h.last_offset(),
        records(u64::try_from(h.record_count).unwrap_or_default()),
        count(batch.bytes().len() as u64),
        h.codec().name(),
        h.leader_epoch,
        time::shown(h.max_timestamp),
        h.crc
    )
}

fn batch_json(file: &Path, position: u64, batch: &StoredBatch) -> Value {
    let h = &batch.header;
    let mut object = json!({
        "kind": "batch", "file": file.display().to_string(), "position": position, "base_offset": h.first_offset().get(),
        "last_offset": h.last_offset().get(), "record_count": h.record_count, "bytes": batch.bytes().len(), "codec": h.codec().name(),
        "leader_epoch": h.leader_epoch, "max_timestamp": h.max_timestamp, "crc": h.crc, "control": h.is_control(), "producer_id": h.producer_id,
        "producer_epoch": h.producer_epoch, "base_sequence": h.base_sequence,
    });
    if h.is_transactional() {
        object["transactional"] = true.into();
        object["marker"] = json!(batch.outcome());
    }
    object
}

/// Formats bytes as text, shortened to 120 characters. Binary data is shown as a byte count.
fn shown(bytes: Option<&[u8]>) -> String {
    const CHARACTERS: usize = 120;
    match bytes.map(|b| (b, std::str::from_utf8(b))) {
        None => "none".to_owned(),
        Some((bytes, Err(_))) => format!("{} bytes", bytes.len()),
        Some((_, Ok(text))) if text.chars().count() > CHARACTERS => {
            format!("{:?}…", text.chars().take(CHARACTERS).collect::<String>())
        }
        Some((_, Ok(text))) => format!("{text:?}"),
    }
}

fn record_line(record: &Record<'_>) -> String {
    let headers = record
        .headers
        .iter()
        .map(|h| format!(" {}={}", visible(h.name.as_bytes()), shown(h.value)))
        .collect::<String>();
    let time = time::shown(record.timestamp.millis());
    format!("    {}: time {time}, key {}, value {}{headers}\n", record.offset, shown(record.key), shown(record.value))
}

/// Writes a record as `consume` does, and adds the record's kind. An unknown partition is omitted.
fn record_json(partition: Option<u32>, record: &Record<'_>) -> Result<String, String> {
    let line = object::to_line(&tidegate_client::Record::from_stored(partition.unwrap_or_default(), record))?;
    let fields = match partition {
        Some(_) => line.strip_prefix('{'),
        None => line.strip_prefix("{\"partition\":0,"),
    };
    Ok(format!("{{\"kind\":\"record\",{}", fields.unwrap_or_default()))
}
