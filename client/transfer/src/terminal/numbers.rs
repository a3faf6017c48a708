//! Formats numbers for human-readable output.

use std::cmp::Ordering;

/// Formats a number with separators: `12,345`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a number of records: `1 record`, `2 records`.
pub fn records(number: u64) -> String {
    things(number, "record")
}

/// Explains why a consumer's position jumped from offset `from` to offset `to`.
pub fn gap(from: u64, to: u64) -> String {
    match from.cmp(&to) {
        Ordering::Less => format!("{} from offset {from} on were deleted unread", records(to - from)),
        Ordering::Greater => format!("{} from offset {to} on were read, and the log has lost them", records(from - to)),
        Ordering::Equal => format!("tombstones from offset {from} on were removed unread"),
    }
}

/// Formats a number of things: `1 member`, `2 members`.
pub fn things(number: u64, thing: &str) -> String {
    format!("{} {thing}{}", count(number), if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers have separators between thousands.
    #[test]
    fn numbers_are_grouped() {
        for (number, text) in [(0, "0"), (999, "999"), (1_000, "1,000"), (12_345, "12,345"), (1_234_567, "1,234,567")] {
            assert_eq!(count(number), text);
        }
        assert_eq!((records(1), records(0)), ("1 record".to_owned(), "0 records".to_owned()));
    }
}
