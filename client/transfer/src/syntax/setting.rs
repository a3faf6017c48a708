//! Formats the names and values of settings, and tables of differences between settings.

use serde_json::Value;
use tidegate_types::amount;

use crate::terminal::table::{Field, OutputStyle, styled_table};

/// Returns the setting's name from a JSON pointer, such as `retention.ms` from `/config/retention.ms`.
pub fn name(pointer: &str) -> &str {
    pointer.strip_prefix("/config/").unwrap_or_else(|| pointer.trim_start_matches('/'))
}

/// Formats a setting's value for display in a readable unit, with where it was set (topic, cluster or default).
pub fn value(name: &str, given: Option<&Value>, source: Option<&str>) -> String {
    let text = match given {
        None => "-".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    };
    let more: Vec<String> =
        amount::readable(name, &text).into_iter().chain(source.filter(|s| *s != "topic").map(str::to_owned)).collect();
    if more.is_empty() { text } else { format!("{text} ({})", more.join(", ")) }
}

/// Formats a `topic-differs` error as a table of the settings in which an existing topic differs from the request.
pub fn differences(style: OutputStyle, differences: &[Value]) -> String {
    let row = |difference: &Value| {
        let pointer = difference["pointer"].as_str().unwrap_or_default();
        let field = |which: &str| value(name(pointer), difference.get(which).map(number_of).as_ref(), None).into();
        vec![Field::from(name(pointer)), field("actual"), field("wanted")]
    };
    styled_table(style, &["KEY", "IS", "WANTED"], differences.iter().map(row))
}

/// Converts a numeric string to a number, because `topic-differs` errors contain numbers as strings.
fn number_of(value: &Value) -> Value {
    value.as_str().and_then(|text| text.parse::<u64>().ok()).map_or_else(|| value.clone(), Value::from)
}
