//! The names in a PromQL expression: metrics with their label matchers, and labels of `by (…)`. This is no complete
//! parser: it skips functions and operators.

/// A metric with its label matchers.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) metric: String,
    /// Label, operator and value.
    pub(super) matchers: Vec<(String, String, String)>,
}

/// The names in an expression.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Query {
    pub(super) selectors: Vec<Selector>,
    pub(super) groups_by: Vec<String>,
}

const GROUPING: [&str; 6] = ["by", "without", "on", "ignoring", "group_left", "group_right"];
const OPERATORS: [&str; 5] = ["and", "or", "unless", "offset", "bool"];

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b':' | b'.')
}

/// Whether a list of labels follows an aggregation: `sum by (label) (…)`.
fn is_grouped(after: &str) -> bool {
    ["by", "without"].iter().any(|word| after.strip_prefix(word).is_some_and(|rest| rest.trim_start().starts_with('(')))
}

/// The text before and after `end`.
fn until(text: &str, end: char) -> Result<(&str, &str), String> {
    text.split_once(end).ok_or_else(|| format!("no '{end}' in: {text}"))
}

impl Query {
    /// Reads an expression.
    ///
    /// # Errors
    /// A bracket is not closed, or a matcher is invalid.
    pub(super) fn read(expression: &str) -> Result<Self, String> {
        let mut query = Self::default();
        let mut rest = expression.trim_start();
        while let Some(first) = rest.bytes().next() {
            let length = rest.bytes().take_while(|byte| is_word(*byte)).count();
            let (word, after) = rest.split_at(length);
            let after = after.trim_start();
            rest = match first {
                b'"' => until(&rest[1..], '"')?.1,
                b'[' => until(rest, ']')?.1,
                // A variable of Grafana, or a number with a unit.
                b'$' => rest[1..].trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || letter == '_'),
                b'0'..=b'9' => after,
                _ if length == 0 => &rest[rest.chars().next().map_or(1, char::len_utf8)..],
                _ if GROUPING.contains(&word) => {
                    let (labels, after) = until(after.strip_prefix('(').unwrap_or(after), ')')?;
                    query.groups_by.extend(
                        labels.split(',').map(|label| label.trim().to_owned()).filter(|label| !label.is_empty()),
                    );
                    after
                }
                _ if after.starts_with('(') || is_grouped(after) || OPERATORS.contains(&word) => after,
                _ => {
                    let (matchers, after) = match after.strip_prefix('{') {
                        Some(inner) => until(inner, '}')?,
                        None => ("", after),
                    };
                    let matchers = matchers
                        .split(',')
                        .filter(|matcher| !matcher.trim().is_empty())
                        .map(read_matcher)
                        .collect::<Result<_, _>>()?;
                    query.selectors.push(Selector { metric: word.to_owned(), matchers });
                    after
                }
            }
            .trim_start();
        }
        Ok(query)
    }
}

/// Reads `code=~"5.."`. Values must not contain commas or braces.
fn read_matcher(text: &str) -> Result<(String, String, String), String> {
    let wrong = || format!("no matcher: {text}");
    let (left, value) = text.trim().strip_suffix('"').and_then(|text| text.split_once('"')).ok_or_else(wrong)?;
    let label = left.trim_end_matches(['=', '~', '!']);
    let operator = &left[label.len()..];
    if label.is_empty() || !["=", "!=", "=~", "!~"].contains(&operator) {
        return Err(wrong());
    }
    Ok((label.to_owned(), operator.to_owned(), value.to_owned()))
}

/// All names in an expression are found.
#[test]
fn names_are_found() {
    let expression = r#"sum by (job, le) (rate(a_total{code=~"5..",x="y"}[5m])) / 0.5 > b and on (job) time() - c{} < 86400 or topk(10, d[$__rate_interval])"#;
    let query = Query::read(expression).unwrap();
    let metrics: Vec<&str> = query.selectors.iter().map(|selector| selector.metric.as_str()).collect();
    assert_eq!(metrics, ["a_total", "b", "c", "d"]);
    let matcher = |parts: [&str; 3]| (parts[0].to_owned(), parts[1].to_owned(), parts[2].to_owned());
    assert_eq!(query.selectors[0].matchers, [matcher(["code", "=~", "5.."]), matcher(["x", "=", "y"])]);
    assert_eq!(query.groups_by, ["job", "le", "job"]);
    assert!(Query::read("a{b}").is_err() && Query::read("a{b=\"c\"").is_err());
}
