//! Runs the transcripts `cli/*.txt`. Each line `$ tidegate …` is run against a node. The expected output follows it:
//! standard output as it is, standard error behind `!`, and the exit code in brackets unless it is 0. Ids, addresses
//! and paths are masked (`DATA` is the node's data directory), and in `measures.txt` numbers as well. `UPDATE=1`
//! updates the transcripts. [`super::coverage`] checks that they contain all commands.
//!
//! A command can end with `< FILE`, `<<< TEXT` or `> FILE`, as in a shell. `LAST_ID` is the first token id of the last
//! output that has one.

use std::fmt::Write as _;

use tidegate_tests::oracle::root;

use super::{Person, Ran, node};

/// Splits a line into words as a shell does. Only single quotes are supported.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (place, part) in line.split('\'').enumerate() {
        if place % 2 == 1 {
            words.push(part.to_owned());
        } else {
            words.extend(part.split_whitespace().map(str::to_owned));
        }
    }
    words
}

/// Masks everything that differs between runs.
fn masked(text: &str) -> String {
    let is_id = |word: &str| {
        word.len() == 36
            && word
                .bytes()
                .enumerate()
                .all(|(n, b)| if [8, 13, 18, 23].contains(&n) { b == b'-' } else { b.is_ascii_hexdigit() })
    };
    let mut masked = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        if rest.get(..36).is_some_and(is_id) {
            masked.push_str("00000000-0000-0000-0000-000000000000");
            rest = &rest[36..];
            continue;
        }
        let next = rest.chars().next().unwrap();
        masked.push(next);
        rest = &rest[next.len_utf8()..];
    }
    // The version depends on the number of earlier metadata changes, and an age on the speed of the test.
    for before in ["metadata version ", "\"metadata_version\": ", "metadata_version: ", "\"age_ms\": "] {
        let mut parts = masked.split(before).map(str::to_owned).collect::<Vec<_>>();
        for part in parts.iter_mut().skip(1) {
            *part = format!("N{}", part.trim_start_matches(|c: char| c.is_ascii_digit()));
        }
        masked = parts.join(before);
    }
    masked
}

/// Masks the last column of a table that ends with ages.
fn without_ages(text: String) -> String {
    let Some(column) = text.lines().next().and_then(|head| head.strip_suffix("  AGE")) else { return text };
    text.lines().flat_map(|line| [&line[..column.len()], "  AGE\n"]).collect()
}

/// Masks the secrets that sign pushes.
fn without_secrets(text: &str) -> String {
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "+/=".contains(c);
    let mut parts = text.split("whsec_");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |masked, part| masked + "whsec_SECRET" + part.trim_start_matches(is_base64))
}

/// Whether a text is a time in ms, within two days from now.
fn is_near_now(text: &str) -> bool {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    text.parse().is_ok_and(|time: u128| time.abs_diff(now) < 2 * 86_400_000)
}

/// Masks tokens, their ids and their times. Returns the first id, too.
fn without_credentials(text: &str) -> (String, Option<&str>) {
    let is_part = |c: char| c.is_ascii_alphanumeric() || "_-:.".contains(c);
    let mut masked = String::new();
    let mut first_id = None;
    for piece in text.split_inclusive(|c| !is_part(c)) {
        let (word, end) = piece.split_at(piece.find(|c| !is_part(c)).unwrap_or(piece.len()));
        masked.push_str(match word.len() {
            16 if word.bytes().all(|b| b.is_ascii_hexdigit()) => {
                first_id.get_or_insert(word);
                "0123456789abcdef"
            }
            13 if word.bytes().all(|b| b.is_ascii_digit()) => "1795244400000",
            14 if word.strip_prefix(':').is_some_and(is_near_now) => ":1795244400000",
            24 if word.starts_with("20") && word.ends_with('Z') => "2026-11-21T07:00:00.000Z",
            4.. if word.starts_with("tg_") => "tg_SECRET",
            // The id of a record in a queue begins with a hash.
            20.. if word.as_bytes()[..16].iter().all(u8::is_ascii_hexdigit) && word.as_bytes()[16] == b'-' => "ID",
            _ => word,
        });
        masked.push_str(end);
    }
    (masked, first_id)
}

/// The environment of a transcript.
pub(super) struct Scene<'p> {
    pub(super) person: &'p Person,
    /// Words in the transcript and what they stand for.
    pub(super) names: Vec<(&'static str, String)>,
    /// Whether numbers are masked as well.
    pub(super) measures: bool,
}

impl Scene<'_> {
    /// Runs a command with its redirection.
    fn run(&self, words: &[&str]) -> Ran {
        match words {
            [words @ .., "<<<", text] => self.person.run_with(words, &format!("{text}\n")),
            [words @ .., "<", file] => self.person.run_with(words, &std::fs::read_to_string(file).unwrap()),
            [words @ .., ">", file] => {
                let mut ran = self.person.run(words);
                std::fs::write(file, std::mem::take(&mut ran.stdout)).unwrap();
                ran
            }
            words => self.person.run(words),
        }
    }

    /// Runs the commands of a transcript and returns it with their present output.
    fn replay(&self, script: &str, has_credentials: bool) -> String {
        let mut text = String::new();
        let mut last_id = String::new();
        for line in script.lines().filter(|line| line.starts_with("$ ") || line.starts_with('#')) {
            text.push_str(line);
            text.push('\n');
            let Some(arguments) = line.strip_prefix("$ tidegate") else { continue };
            let real = |word: String| self.names.iter().fold(word, |word, (name, real)| word.replace(name, real));
            let arguments: Vec<String> = words(&arguments.replace("LAST_ID", &last_id)).into_iter().map(real).collect();
            let ran = self.run(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
            let mut said = without_ages(ran.stdout);
            for line in ran.stderr.lines() {
                writeln!(said, "{}", format!("! {line}").trim_end()).unwrap();
            }
            if ran.code != Some(0) {
                writeln!(said, "[{}]", ran.code.map_or_else(|| "signal".to_owned(), |code| code.to_string())).unwrap();
            }
            let said = self.names.iter().fold(without_secrets(&said), |said, (name, real)| said.replace(real, name));
            let (said, id) = if has_credentials { without_credentials(&said) } else { (said.clone(), None) };
            last_id = id.map_or(last_id, str::to_owned);
            text.push_str(&if self.measures { without_numbers(&said) } else { masked(&said) });
            text.push('\n');
        }
        text
    }

    /// Checks that the commands of a transcript still have its output.
    pub(super) fn check(&self, name: &str) {
        let path = root().join("tests/suite/cli").join(name);
        let recorded = std::fs::read_to_string(&path).unwrap();
        let now = self.replay(&recorded, matches!(name, "security.txt" | "transactions.txt" | "queues.txt"));
        if std::env::var_os("UPDATE").is_some() {
            return std::fs::write(&path, &now).unwrap();
        }
        for (number, (was, is)) in recorded.lines().zip(now.lines()).enumerate() {
            assert_eq!(is, was, "{name}, line {}\n{now}", number + 1);
        }
        assert!(recorded == now, "{name}\n{now}");
    }
}

/// The text with `N` for each number with its unit, `H` for long hexadecimal numbers, and single spaces.
fn without_numbers(text: &str) -> String {
    let token = |token: &str| match token {
        digits if !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) => "N".to_owned(),
        hex if hex.len() >= 6 && hex.bytes().all(|b| b.is_ascii_hexdigit()) => "H".to_owned(),
        other => other.to_owned(),
    };
    let word = |word: &str| {
        let mut masked = String::new();
        let mut rest = word;
        while let Some(first) = rest.chars().next() {
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(rest.len()).max(first.len_utf8());
            masked.push_str(&token(&rest[..end]));
            rest = &rest[end..];
        }
        while masked.contains("N.N") || masked.contains("N,N") {
            masked = masked.replace("N.N", "N").replace("N,N", "N");
        }
        masked
    };
    let mut out = String::new();
    for line in text.lines() {
        let indent = &line[..line.len() - line.trim_start().len()];
        let mut words: Vec<String> = Vec::new();
        for part in line.split_whitespace() {
            let is_unit =
                matches!(part.trim_end_matches(','), "B" | "KiB" | "MiB" | "GiB" | "ns" | "µs" | "us" | "ms" | "s");
            if !(is_unit && words.last().is_some_and(|last| last == "N")) {
                words.push(word(part));
            }
        }
        out.push_str(&format!("{indent}{}\n", words.join(" ")));
    }

    // The names of the bench's topics and its hashes are hexadecimal, even if all their digits are decimal.
    out.replace("bench-N", "bench-H").replace(r#""hash": "N""#, r#""hash": "H""#)
}

/// Checks a transcript against a new node.
pub(super) fn check(name: &str) {
    let (data, node) = node();
    let person = Person::new(Some(node.url()));
    let names = vec![
        ("127.0.0.1:8080", node.address().to_string()),
        ("127.0.0.1:9092", node.kafka_address().to_string()),
        ("DATA", data.path().to_str().unwrap().to_owned()),
        ("~", person.home.path().to_str().unwrap().to_owned()),
    ];
    Scene { person: &person, names, measures: name == "measures.txt" }.check(name);
}

/// A random hexadecimal number sometimes has only decimal digits, and must be masked like any other.
#[test]
fn hexadecimal_numbers_are_masked_whatever_their_digits() {
    for digits in ["0123456789abcdef", "0123456789012345"] {
        let output = format!(r#""topic": "bench-{digits}", "hash": "{digits}", "records": 50"#);
        assert_eq!(without_numbers(&output).trim_end(), r#""topic": "bench-H", "hash": "H", "records": N"#);
    }
}
