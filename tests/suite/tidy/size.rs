//! Limits for the size of folders, files, functions and lines.

use std::collections::{BTreeMap, BTreeSet};

use super::source::Code;

/// Larger files and functions must be listed in `ratchet.txt`.
pub(super) const FILE_LINES: usize = 600;
pub(super) const FUNCTION_LINES: usize = 70;
pub(super) const LINE_COLUMNS: usize = 120;
const FOLDER_FILES: usize = 20;

/// All files and functions over the limits with their number of lines.
pub(super) fn large(sources: &BTreeMap<String, String>) -> BTreeMap<String, usize> {
    let mut large = BTreeMap::new();
    for (path, text) in sources {
        let lines = text.lines().count();
        if lines > FILE_LINES {
            large.insert(path.clone(), lines);
        }
        for function in Code::of(text).functions().into_iter().filter(|f| f.lines > FUNCTION_LINES) {
            let known = large.entry(format!("{path} {}", function.name)).or_default();
            *known = function.lines.max(*known);
        }
    }
    large
}

pub(super) fn ratchet_complaints(recorded: &str, large: &BTreeMap<String, usize>) -> Vec<String> {
    let recorded: BTreeMap<&str, usize> = recorded
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '))
        .map(|(lines, what)| (what, lines.parse().unwrap()))
        .collect();
    let grown = large.iter().filter_map(|(what, lines)| match recorded.get(what.as_str()) {
        Some(limit) if lines <= limit => None,
        Some(limit) => Some(format!("{what} grew from {limit} to {lines} lines")),
        None => Some(format!("{what} has {lines} lines and is not in the ratchet")),
    });
    let gone = recorded
        .keys()
        .filter(|what| !large.contains_key(**what))
        .map(|what| format!("{what} is in the ratchet and no longer large"));
    grown.chain(gone).collect()
}

/// Comments and code stay within the width of the code. A string literal may be longer.
pub(super) fn width_complaints(path: &str, text: &str) -> Vec<String> {
    let is_checked =
        |line: &str, code: &str| line.trim_start().starts_with("//") || !(line.contains('"') || code.trim().is_empty());
    let code = Code::of(text);
    let lines = text.lines().zip(code.lines()).enumerate();
    let wide = lines.filter(|(_, (line, code))| line.chars().count() > LINE_COLUMNS && is_checked(line, code));
    wide.map(|(at, _)| format!("{path}:{} is wider than {LINE_COLUMNS} columns", at + 1)).collect()
}

/// Folders with too many files, and files beside a folder of their name.
pub(super) fn folder_complaints(paths: &BTreeSet<String>) -> Vec<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for (folder, _) in paths.iter().filter_map(|path| path.rsplit_once('/')) {
        *counts.entry(folder).or_default() += 1;
    }

    let mut complaints = Vec::new();
    for (folder, count) in counts {
        if count > FOLDER_FILES {
            complaints.push(format!("{folder} has {count} files, and may have {FOLDER_FILES}"));
        }
        if paths.contains(&format!("{folder}.rs")) {
            complaints.push(format!("{folder}.rs belongs in {folder}/mod.rs"));
        }
    }
    complaints
}
