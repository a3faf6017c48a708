//! Benchmarks parsing the body of a produce request: `compare scanner|serde FILE COUNT`. Prints µs per body.
#![allow(dead_code, unused_imports, reason = "only a part of the included files is used")]

extern crate self as tidegate_cluster;
extern crate self as tidegate_types;

#[path = "../../src/records"]
mod records {
    pub mod json_scanner;
    pub mod read_error;
    pub mod read_json;
}
mod stubs;
mod with_serde;

use std::hint::black_box;
use std::time::Instant;

use records::read_error::{ReadError, UnknownFields};
use stubs::*;

const DEPTH_MAX: usize = 128;

fn with_scanner(text: &str) {
    let read = records::read_json::read_records(text, DEPTH_MAX, &mut UnknownFields::default(), |record| {
        black_box(record);
        Ok::<(), ReadError>(())
    });
    read.expect("the body is valid");
}

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, reader, file, count] = &arguments[..] else { panic!("usage: compare scanner|serde FILE COUNT") };
    let read = if reader == "scanner" { with_scanner } else { with_serde::read };
    let text = std::fs::read_to_string(file).expect("the file is readable");
    let count: u32 = count.parse().expect("the count is a number");

    let start = Instant::now();
    for _ in 0..count {
        read(black_box(&text));
    }
    println!("{:.1}", start.elapsed().as_secs_f64() * 1e6 / f64::from(count));
}
