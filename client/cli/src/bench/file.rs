//! Reads and writes benchmark result files. Writes are atomic, and reads have a size limit.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tidegate_transfer::bench::integrity::{ALGORITHM, Digests, PartitionDigest};
use tidegate_transfer::failure::Failure;

/// The size limit for a result file. Every valid result is smaller.
const BYTES_MAX: u64 = 64 << 20;

/// Writes a benchmark's result to the file at `path`.
///
/// # Errors
/// A message with the path.
pub(crate) fn write(path: &Path, result: &impl Serialize) -> Result<(), Failure> {
    let fail = |error: &dyn std::fmt::Display| {
        Failure::Local(format!("the result cannot be written to {}: {error}", path.display()))
    };
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(folder).map_err(|error| fail(&error))?;
    serde_json::to_writer_pretty(&mut file, result).map_err(|error| fail(&error))?;
    file.write_all(b"\n").map_err(|error| fail(&error))?;
    file.persist(path).map_err(|error| fail(&error.error))?;
    Ok(())
}

#[derive(Debug, Deserialize)]
struct ResultFile {
    integrity: WrittenIntegrity,
}

#[derive(Debug, Deserialize)]
struct WrittenIntegrity {
    algorithm: String,
    partitions: Vec<PartitionDigest>,
}

/// Reads the offset ranges and hashes of the acknowledged records from the benchmark result file at `path`.
///
/// # Errors
/// A message with the path if the file is not a benchmark result, or lists no acknowledged records.
pub(crate) fn read(path: &Path) -> Result<Digests, Failure> {
    let fail = |reason: &dyn std::fmt::Display| {
        Failure::Local(format!("{} is not a result that can be compared: {reason}", path.display()))
    };
    let mut text = Vec::new();
    File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut text)).map_err(|error| fail(&error))?;
    let ResultFile { integrity } = serde_json::from_slice(&text).map_err(|error| fail(&error))?;
    if integrity.algorithm != ALGORITHM {
        return Err(fail(&format!("it uses the hash '{}', but this version uses '{ALGORITHM}'", integrity.algorithm)));
    }
    let digests = Digests::from_list(integrity.partitions).map_err(|reason| fail(&reason))?;
    if digests.records() == 0 {
        return Err(fail(&"it lists no acknowledged records"));
    }
    Ok(digests)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error for an invalid file contains the file's path.
    #[test]
    fn invalid_results() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("r.json");
        assert!(read(&path).is_err());
        for text in [
            "",
            "{}",
            "\u{0}",
            r#"{"integrity":{"algorithm":"md5","partitions":[]}}"#,
            r#"{"integrity":{"algorithm":"sum-xxh3-64","partitions":[]}}"#,
            r#"{"integrity":{"algorithm":"sum-xxh3-64","partitions":[{"partition":0,"records":1,"hash":"zz","ranges":[[0,1]]}]}}"#,
        ] {
            std::fs::write(&path, text).unwrap();
            let Err(Failure::Local(reason)) = read(&path) else { panic!("{text}") };
            assert!(reason.contains("r.json"), "{reason}");
        }
        write(
            &path,
            &serde_json::json!({"integrity": {"algorithm": ALGORITHM,
            "partitions": [{"partition": 0, "records": 1, "hash": "ff", "ranges": [[0, 1]]}]}}),
        )
        .unwrap();
        assert_eq!(read(&path).unwrap().records(), 1);
    }
}
