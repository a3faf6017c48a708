//! Documentation tables that are generated from test cases. `make docs` writes them.

use tidegate_tests::tables::{check_part, table};

use super::unusual_input;
use crate::produce::kafka_producers;

/// The tables match the cases.
#[test]
fn tables_of_cases_are_current() {
    let (ways, rows) = unusual_input::table();
    let unusual = table(&[&["the input has"], &ways[..]].concat(), rows);
    check_part("docs/guide/produce.md", "unusual input", &unusual).unwrap();

    let frames = "tests/fixtures/produce-frames/README.md";
    check_part(frames, "batch headers", &kafka_producers::header_table()).unwrap();
    check_part(frames, "compressed records", &kafka_producers::codec_table()).unwrap();
}
