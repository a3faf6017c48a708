//! Text of settings: their names and values, and differences between them.

use serde_json::Value;
use tidegate_types::amount;

use crate::terminal::table::{Field, OutputStyle, styled_table};

/// The name of a setting, given as a JSON pointer.
pub fn name(pointer: &str) -> &str {
    pointer.strip_prefix("/config/").unwrap_or_else(|| pointer.trim_start_matches('/'))
}

/// The value of a setting, with its source and in a readable unit.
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

/// A table of the differences that a server lists in the error `topic-differs`.
pub fn differences(style: OutputStyle, differences: &[Value]) -> String {
    let row = |difference: &Value| {
        let pointer = difference["pointer"].as_str().unwrap_or_default();
        let field = |which: &str| value(name(pointer), difference.get(which).map(number_of).as_ref(), None).into();
        vec![Field::from(name(pointer)), field("actual"), field("wanted")]
    };
    styled_table(style, &["KEY", "IS", "WANTED"], differences.iter().map(row))
}

/// The server writes numbers as strings there.
fn number_of(value: &Value) -> Value {
    value.as_str().and_then(|text| text.parse::<u64>().ok()).map_or_else(|| value.clone(), Value::from)
}
