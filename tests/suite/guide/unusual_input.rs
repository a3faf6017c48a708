//! Sends slightly malformed input through each way of producing records, and builds the guide's table from the results.

use std::io::Write;
use std::process::{Command, Stdio};

use tidegate_tests::http::{self, Request};
use tidegate_tests::process::{Process, binary};

use crate::topic::{create_topic, log_end};

/// A way into the node, with a correct input of at least two records or lines.
struct Way {
    name: &'static str,
    /// The last part of the path, or the `--input` of `tidegate produce`.
    target: Target,
    content_type: &'static str,
    input: Vec<u8>,
    /// The same input with a comma that is one too many.
    comma: &'static str,
}

#[derive(Clone, Copy)]
enum Target {
    Path(&'static str),
    Input(&'static str),
}

/// A change of the input; `None` if it does not apply.
type Change = fn(&Way) -> Option<(String, Vec<u8>)>;

const CHANGES: [(&str, Change); 14] = [
    ("a UTF-8 byte order mark", |way| Some(plain(way, ["\u{feff}".as_bytes(), &way.input].concat()))),
    ("UTF-16, as some Windows programs write it", |way| {
        let text = format!("\u{feff}{}", std::str::from_utf8(&way.input).ok()?);
        Some(plain(way, text.encode_utf16().flat_map(u16::to_le_bytes).collect()))
    }),
    ("`charset=utf-8` or `us-ascii`", |way| typed(way, &format!("{}; charset=us-ascii", way.content_type))),
    ("`charset=` of another encoding", |way| typed(way, &format!("{}; charset=iso-8859-1", way.content_type))),
    ("no content type", |way| typed(way, "")),
    ("the content type of forms, which `curl -d` adds", |way| typed(way, "application/x-www-form-urlencoded")),
    ("CR LF", |way| replaced(way, "\n", "\r\n")),
    ("an empty line", |way| replaced(way, "\n", "\n\n")),
    ("no line feed at the end", |way| Some(plain(way, way.input.strip_suffix(b"\n")?.to_vec()))),
    ("a NUL byte at the end", |way| Some(plain(way, [&way.input[..], b"\0"].concat()))),
    ("a comma too many", |way| Some(plain(way, way.comma.into())).filter(|_| !way.comma.is_empty())),
    ("`NaN`", |way| replaced(way, "1", "NaN")),
    ("line ends removed, as `curl -d @file` does", |way| replaced(way, "\n", "")),
    ("nothing at all", |way| Some(plain(way, Vec::new()))),
];

fn plain(way: &Way, input: Vec<u8>) -> (String, Vec<u8>) {
    (way.content_type.to_owned(), input)
}

fn typed(way: &Way, content_type: &str) -> Option<(String, Vec<u8>)> {
    matches!(way.target, Target::Path(_)).then(|| (content_type.to_owned(), way.input.clone()))
}

fn replaced(way: &Way, from: &str, to: &str) -> Option<(String, Vec<u8>)> {
    let text = std::str::from_utf8(&way.input).ok().filter(|text| text.contains(from))?;
    Some(plain(way, text.replace(from, to).into()))
}

fn ways(batches: Vec<u8>) -> Vec<Way> {
    let path = |name, path, content_type, input: &str, comma| Way {
        name,
        target: Target::Path(path),
        content_type,
        input: input.into(),
        comma,
    };
    let command = |name, format, input: &str, comma| Way {
        name,
        target: Target::Input(format),
        content_type: "",
        input: input.into(),
        comma,
    };
    let records = "{\"value\":1}\n{\"value\":2}\n";
    vec![
        path(
            "`/records`",
            "records",
            "application/json",
            "{\"records\":[\n{\"value\":1}]}\n",
            "{\"records\":[{\"value\":1},]}",
        ),
        path(
            "`/records/stream`",
            "records/stream",
            "application/x-ndjson",
            records,
            "{\"value\":1},\n{\"value\":2},\n",
        ),
        path("`/values`, JSON", "values", "application/json", "[{\"a\":1},\n{\"a\":2}]\n", "[{\"a\":1},{\"a\":2},]"),
        path("`/values`, text", "values", "text/plain", "a 1\nb 2\n", ""),
        path("`/raw`, JSON", "raw", "application/json", "{\"a\":\n1}\n", "{\"a\":1,}"),
        Way {
            name: "`/batches`",
            target: Target::Path("partitions/0/batches"),
            content_type: "application/vnd.tidegate.batches",
            input: batches,
            comma: "",
        },
        command("`lines`", "lines", "a 1\nb 2\n", ""),
        command("`json-values`", "json-values", "{\"a\":1}\n{\"a\":2}\n", "{\"a\":1},\n{\"a\":2},\n"),
        command("`ndjson`", "ndjson", records, "{\"value\":1},\n{\"value\":2},\n"),
        command("`json`", "json", "[{\"value\":1},\n{\"value\":2}]\n", "[{\"value\":1},{\"value\":2},]"),
        command("`csv`", "csv", "a,b\n1,2\n3,4\n", "a,b,\n1,2,\n3,4,\n"),
    ]
}

/// Sends an input. Returns the values that were written, or the status of the refusal; 0 for a command.
fn send(node: &Process, way: &Way, content_type: &str, input: &[u8]) -> Result<Vec<Vec<u8>>, u16> {
    let begin = log_end(node);
    match way.target {
        Target::Path(path) => {
            let request = Request::new("POST", &format!("/v1/topics/t/{path}")).body(input);
            let request = if content_type.is_empty() { request } else { request.header("content-type", content_type) };
            let response = request.send(node.address()).unwrap();
            if response.status != 200 {
                // A stream may have written the lines before the wrong one.
                return Err(response.status);
            }
        }
        Target::Input(format) => {
            let mut command = Command::new(binary().unwrap());
            command.args(["produce", "t", "--input", format, "--server", &node.url()]);
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            child.stdin.take().unwrap().write_all(input).unwrap();
            if !child.wait().unwrap().success() {
                return Err(0);
            }
        }
    }
    let value =
        |offset| http::get(node.address(), &format!("/v1/topics/t/partitions/0/records/{offset}")).unwrap().body;
    Ok((begin..log_end(node)).map(value).collect())
}

/// The names of all ways, and for each change a row with the results.
pub(super) fn table() -> (Vec<&'static str>, Vec<Vec<String>>) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t"}"#);
    let first = Request::json("/v1/topics/t/records", r#"{"records":[{"value":1},{"value":2}]}"#);
    assert_eq!(first.send(node.address()).unwrap().status, 200);
    let ways = ways(http::get(node.address(), "/v1/topics/t/partitions/0/batches?offset=0").unwrap().body);
    let correct: Vec<_> = ways.iter().map(|way| send(&node, way, way.content_type, &way.input).unwrap()).collect();
    assert!(correct.iter().all(|values| !values.is_empty()));
    let cell = |way: &Way, correct: &Vec<Vec<u8>>, change: Change| {
        let Some((content_type, input)) = change(way) else { return "–".to_owned() };
        match send(&node, way, &content_type, &input) {
            Ok(values) if values == *correct => "ignored".to_owned(),
            Ok(values) if values.is_empty() => "no record".to_owned(),
            Ok(_) => "kept".to_owned(),
            Err(0) => "refused".to_owned(),
            Err(status) => status.to_string(),
        }
    };
    let row = |(name, change): &(&str, Change)| {
        let cells = ways.iter().zip(&correct).map(|(way, correct)| cell(way, correct, *change));
        std::iter::once((*name).to_owned()).chain(cells).collect()
    };
    (ways.iter().map(|way| way.name).collect(), CHANGES.iter().map(row).collect())
}
