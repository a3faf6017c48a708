//! A strict reader of Prometheus' text format. Each metric must appear once, with `HELP` and `TYPE` before its series.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Family {
    pub(super) help: String,
    pub(super) kind: String,
    /// The labels of each series.
    pub(super) series: BTreeSet<BTreeMap<String, String>>,
}

/// The metrics of a node.
#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) families: BTreeMap<String, Family>,
}

impl Page {
    /// # Errors
    /// The first invalid line.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let mut page = Self::default();
        let mut help = None;
        let mut current = String::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                help = rest.split_once(' ');
            } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
                let help = help.take().filter(|(of, _)| *of == name).map_or("", |(_, help)| help).to_owned();
                let family = Family { help, kind: kind.to_owned(), series: BTreeSet::new() };
                if page.families.insert(name.to_owned(), family).is_some() {
                    return Err(format!("{name} is there twice"));
                }
                name.clone_into(&mut current);
            } else {
                let wrong = || format!("not of {current}, or no series: {line}");
                let (series, value) = line.rsplit_once(' ').ok_or_else(wrong)?;
                value.parse::<f64>().map_err(|_| wrong())?;
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let family = page.families.get_mut(&current).ok_or_else(wrong)?;
                let parts: &[&str] = if family.kind == "histogram" { &["_bucket", "_sum", "_count"] } else { &[""] };
                if !name.strip_prefix(&current).is_some_and(|part| parts.contains(&part)) {
                    return Err(wrong());
                }
                let labels = read_labels(labels.strip_suffix('}').ok_or_else(wrong)?).ok_or_else(wrong)?;
                if !family.series.insert(labels) && name == current {
                    return Err(format!("twice: {line}"));
                }
            }
        }
        Ok(page)
    }
}

/// Reads `a="b",c="d"`. Values must not contain quotes or commas.
fn read_labels(text: &str) -> Option<BTreeMap<String, String>> {
    let pairs = text.split(',').filter(|pair| !pair.is_empty());
    pairs
        .map(|pair| {
            pair.split_once('=').and_then(|(name, value)| {
                Some((name.to_owned(), value.strip_prefix('"')?.strip_suffix('"')?.to_owned()))
            })
        })
        .collect()
}
