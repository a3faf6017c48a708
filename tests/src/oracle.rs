//! Other implementations of Kafka's format: `kafka-python` and the crate `kafka-protocol` read the node's files and
//! create batches for the node. Also finds the external programs that the suites use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use kafka_protocol::records::{Compression, RecordBatchDecoder, RecordSet};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::skip::skip;

/// The names of the five codecs in the scripts, in the order of their numbers.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// A record as another implementation has read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OracleRecord {
    pub codec: String,
    /// Its offset.
    pub offset: u64,
    /// In ms since 1970.
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

/// A line of a script's output. The last line has only counts.
#[derive(Debug, Deserialize)]
struct Line {
    file: Option<String>,
    codec: Option<String>,
    #[serde(default)]
    offset: u64,
    #[serde(default)]
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
    #[serde(default)]
    headers: Vec<(String, Option<String>)>,
    records: Option<usize>,
}

impl Line {
    fn record(self) -> anyhow::Result<OracleRecord> {
        let headers = self.headers.into_iter().map(|(name, value)| Ok((name, value.map(|v| unhex(&v)).transpose()?)));
        Ok(OracleRecord {
            codec: self.codec.context("a line without a codec")?,
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.map(|k| unhex(&k)).transpose()?,
            value: self.value.map(|v| unhex(&v)).transpose()?,
            headers: headers.collect::<anyhow::Result<_>>()?,
        })
    }
}

fn unhex(hex: &str) -> anyhow::Result<Vec<u8>> {
    ensure!(hex.len().is_multiple_of(2) && hex.is_ascii(), "not hex");
    (0..hex.len()).step_by(2).map(|at| Ok(u8::from_str_radix(&hex[at..at + 2], 16)?)).collect()
}

/// The root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(1).map(Path::to_owned).unwrap_or_default()
}

/// The path of a program in the Python environment.
///
/// # Errors
/// The environment cannot be installed.
pub fn program(name: &str) -> anyhow::Result<PathBuf> {
    let venv = std::env::var_os("TIDEGATE_VENV").map_or_else(|| root().join(".venv"), PathBuf::from);
    install(if ["mypy", "schemathesis"].contains(&name) { "python-tools" } else { "python" })?;
    let path = venv.join("bin").join(name);
    ensure!(path.is_file(), "{} is missing", path.display());
    Ok(path)
}

/// The folder of the installed Node.js packages, with `bin/node`. With `TIDEGATE_NODEJS=none`, the test is reported as
/// skipped.
///
/// # Errors
/// The packages cannot be installed.
pub fn node_folder() -> anyhow::Result<Option<PathBuf>> {
    let folder = std::env::var_os("TIDEGATE_NODEJS").map_or_else(|| root().join(".node"), PathBuf::from);
    if folder == Path::new("none") {
        skip("TIDEGATE_NODEJS=none");
        return Ok(None);
    }
    install("node")?;
    Ok(Some(folder))
}

/// Runs `.ci/setup` for these packages, once. `make test` has done that already, but plain `cargo test` has not.
fn install(packages: &'static str) -> anyhow::Result<()> {
    static INSTALLED: Mutex<Vec<&str>> = Mutex::new(Vec::new());

    let mut installed = INSTALLED.lock();
    if !installed.contains(&packages) {
        let output = Command::new(root().join(".ci/setup")).arg(packages).output()?;
        ensure!(output.status.success(), "`.ci/setup {packages}` failed: {}", String::from_utf8_lossy(&output.stderr));
        installed.push(packages);
    }
    Ok(())
}

/// Runs a main class of Kafka with the jars in `$KAFKA_HOME/libs`. Returns its standard output and error.
///
/// # Errors
/// `KAFKA_HOME` is not set, or the program fails.
pub fn kafka_tool(class: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let home = std::env::var_os("KAFKA_HOME")
        .context("KAFKA_HOME is not set: `make test-outside` fetches Kafka and sets it")?;
    let output =
        Command::new("java").arg("-cp").arg(Path::new(&home).join("libs/*")).arg(class).args(arguments).output()?;

    let printed = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{class}: {printed}");
    Ok(printed)
}

fn script(name: &str, argument: &Path) -> anyhow::Result<String> {
    let script = root().join("tests/oracle").join(name);
    let output = Command::new(program("python")?).arg(script).arg(argument).output()?;
    if !output.status.success() {
        bail!("{name}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Checks a data directory with the second reader (`tests/oracle/verify.py`). Returns its report, with `findings`.
///
/// # Errors
/// The second reader cannot be run.
pub fn verify(directory: &Path, options: &[&str]) -> anyhow::Result<serde_json::Value> {
    let script = root().join("tests/oracle/verify.py");
    let output = Command::new(program("python")?).arg(script).arg("--json").args(options).arg(directory).output()?;
    serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// The findings in such a report that are errors.
pub fn problems(report: &serde_json::Value) -> Vec<&serde_json::Value> {
    let findings = report["findings"].as_array().map(Vec::as_slice).unwrap_or_default();
    findings.iter().filter(|finding| finding["severity"] == "problem").collect()
}

/// Reads every `.log` below `directory` with kafka-python, which checks CRCs. Returns the records by relative path
/// (`flights-0/00000000000000000000.log`).
///
/// # Errors
/// What it refuses.
pub fn decode_with_python(directory: &Path) -> anyhow::Result<BTreeMap<String, Vec<OracleRecord>>> {
    let mut files = BTreeMap::<String, Vec<OracleRecord>>::new();
    let mut seen = 0;
    let mut counted = None;
    for line in script("decode_log.py", directory)?.lines() {
        let mut line: Line = serde_json::from_str(line)?;
        match line.file.take() {
            Some(file) => files.entry(file).or_default().push(line.record()?),
            None => counted = line.records,
        }
        seen += 1;
    }
    ensure!(counted == Some(seen - 1), "the script's output is cut short");
    Ok(files)
}

/// Reads every `.log` below `directory` with the crate kafka-protocol. Returns the same format.
///
/// # Errors
/// What it refuses.
pub fn decode_with_crate(directory: &Path) -> anyhow::Result<BTreeMap<String, Vec<OracleRecord>>> {
    let mut files = BTreeMap::new();
    for path in log_files(directory)? {
        let name = path.strip_prefix(directory)?.to_string_lossy().replace('\\', "/");
        let mut data = Bytes::from(std::fs::read(&path)?);
        let mut records = Vec::new();
        while data.iter().any(|byte| *byte != 0) {
            let batch = decode_batch(&mut data).with_context(|| name.clone())?;
            let codec = CODECS[batch.compression as usize].to_owned();
            records.extend(batch.records.into_iter().map(|record| OracleRecord {
                codec: codec.clone(),
                offset: u64::try_from(record.offset).unwrap_or(u64::MAX),
                timestamp: record.timestamp,
                key: record.key.map(Into::into),
                value: record.value.map(Into::into),
                headers:
                    record.headers.into_iter().map(|(name, value)| (name.to_string(), value.map(Into::into))).collect(),
            }));
        }
        if !records.is_empty() {
            files.insert(name, records);
        }
    }
    Ok(files)
}

/// The crate's features for zstd and LZ4 are off, because each would add C code to the build of the node.
fn decode_batch(data: &mut Bytes) -> anyhow::Result<RecordSet> {
    /// The end of a batch's attributes. Their lowest three bits are the codec.
    const ATTRIBUTES_END: usize = 22;

    let decompress = |compressed: &mut Bytes, codec| {
        let mut plain = Vec::new();
        match codec {
            Compression::Zstd => zstd::stream::copy_decode(compressed.as_ref(), &mut plain)?,
            _ => _ = std::io::copy(&mut lz4_flex::frame::FrameDecoder::new(compressed.as_ref()), &mut plain)?,
        }
        Ok(Bytes::from(plain))
    };
    let codec = data.get(ATTRIBUTES_END).map_or(0, |attributes| attributes & 7);
    if [Compression::Zstd as u8, Compression::Lz4 as u8].contains(&codec) {
        return RecordBatchDecoder::decode_with_custom_compression(data, Some(decompress));
    }
    RecordBatchDecoder::decode(data)
}

/// All segment files below `directory`: twenty digits and `.log`. RocksDB's log files have other names.
///
/// # Errors
/// The system's.
pub fn log_files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![directory.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if is_segment(&path) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

fn is_segment(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".log"));
    name.is_some_and(|name| name.len() == 20 && name.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Batches of one codec by kafka-python, and their records.
#[derive(Debug)]
pub struct MadeBatches {
    pub codec: &'static str,
    /// The batches, one behind the other.
    pub bytes: Vec<u8>,
    /// Their records in order. All offsets are 0.
    pub records: Vec<OracleRecord>,
}

/// Creates batches of all five codecs with kafka-python. `scratch` is an empty directory for its files.
///
/// # Errors
/// The script fails.
pub fn make_with_python(scratch: &Path) -> anyhow::Result<Vec<MadeBatches>> {
    let mut records = Vec::new();
    for line in script("make_batches.py", scratch)?.lines() {
        records.push(serde_json::from_str::<Line>(line)?.record()?);
    }
    let made = CODECS.map(|codec| {
        let bytes = std::fs::read(scratch.join(format!("{codec}.batches")))?;
        let records = records.iter().filter(|record| record.codec == codec).cloned().collect();
        Ok(MadeBatches { codec, bytes, records })
    });
    made.into_iter().collect()
}
