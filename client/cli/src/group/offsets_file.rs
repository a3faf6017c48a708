//! Reads and writes a group's offsets as lines of `topic,partition,offset`. `kafka-consumer-groups.sh --reset-offsets`
//! uses the same format for `--from-file` and `--export`.

use std::io::Read as _;
use std::path::Path;

use tidegate_client::GroupPartition;
use tidegate_transfer::failure::Failure;

/// The maximum file size, which is enough for a million partitions.
const BYTES_MAX: u64 = 64 << 20;

/// One line of an offsets file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FileOffset {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) offset: u64,
}

/// Formats a group's committed offsets as lines of `topic,partition,offset`.
pub(super) fn write(partitions: &[GroupPartition]) -> String {
    let line = |(topic, partition, offset): (&str, u32, u64)| format!("{topic},{partition},{offset}\n");
    let committed = partitions.iter().filter_map(|at| Some((at.topic.as_str(), at.partition, at.next_offset?)));
    committed.map(line).collect()
}

/// Reads a file, or standard input if `path` is `-`.
///
/// # Errors
/// [`Failure::Usage`], with the path and the line.
pub(super) fn read(path: &Path) -> Result<Vec<FileOffset>, Failure> {
    let refuse = |error: std::io::Error| Failure::Usage(format!("cannot read '{}': {error}", path.display()));
    let mut text = String::new();
    if path == Path::new("-") {
        std::io::stdin().lock().take(BYTES_MAX + 1).read_to_string(&mut text).map_err(refuse)?;
    } else {
        std::fs::File::open(path).map_err(refuse)?.take(BYTES_MAX + 1).read_to_string(&mut text).map_err(refuse)?;
    }
    if text.len() as u64 > BYTES_MAX {
        return Err(Failure::Usage(format!("'{}' is longer than {BYTES_MAX} bytes", path.display())));
    }
    parse(&text)
        .map_err(|line| Failure::Usage(format!("'{}', line {line}: expected topic,partition,offset", path.display())))
}

/// Parses lines of `topic,partition,offset`.
///
/// # Errors
/// The number of the first invalid line.
fn parse(text: &str) -> Result<Vec<FileOffset>, usize> {
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    lines.map(|(index, line)| parse_line(line).ok_or(index + 1)).collect()
}

fn parse_line(line: &str) -> Option<FileOffset> {
    let mut fields = line.split(',').map(|field| field.trim().trim_matches('"'));
    let topic = fields.next()?;
    let partition = fields.next()?;
    let offset = fields.next()?;
    let is_complete = !topic.is_empty() && fields.next().is_none();
    is_complete.then_some(FileOffset {
        topic: topic.to_owned(),
        partition: partition.parse().ok()?,
        offset: offset.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Blank lines and quotes are accepted; a wrong line is named.
    #[test]
    fn files_are_read() {
        let offset = |topic: &str, partition, offset| FileOffset { topic: topic.to_owned(), partition, offset };
        assert_eq!(parse("orders,0,12\r\n\n\"a.b\", 7, 0\n"), Ok(vec![offset("orders", 0, 12), offset("a.b", 7, 0)]));
        for wrong in ["orders,0", "orders,0,-1", "g,orders,0,1", ",0,1", "orders,x,1"] {
            assert_eq!(parse(&format!("orders,0,1\n{wrong}")), Err(2), "{wrong}");
        }
    }
}
