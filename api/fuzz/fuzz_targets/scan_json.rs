//! Fuzzes the JSON scanner against `serde_json`: `make fuzz`.
#![no_main]

#[path = "../differential.rs"]
mod differential;
#[allow(dead_code, unused_imports, reason = "the node uses more of the scanner")]
#[path = "../../src/records/json_scanner/mod.rs"]
mod json_scanner;

use json_scanner::{ScanError, Scanner, check, line_and_column};

libfuzzer_sys::fuzz_target!(|data: &[u8]| differential::compare(&String::from_utf8_lossy(data)));
