//! Producing and consuming on the command line: all input and output formats, and exact reports of failures.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

use serde_json::json;
use serde_json::value::RawValue;
use tidegate_client::{Client, Fetch, Header, NewRecord, NewTopic, ProduceOptions, Record, Value, batch};
use tidegate_tests::flights;
use tidegate_tests::process::{Process, binary};
use tidegate_tests::wait::{TIMEOUT, poll};
use tidegate_types::Codec;

const TIME: i64 = 1_763_709_600_000;

/// A node with a client and commands for it.
pub(crate) struct Site {
    pub(crate) node: Process,
    pub(crate) client: Client,
    pub(crate) folder: tempfile::TempDir,
}

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) out: Vec<u8>,
    pub(crate) err: String,
}

impl Ran {
    fn text(&self) -> &str {
        std::str::from_utf8(&self.out).unwrap()
    }

    #[track_caller]
    pub(crate) fn ok(self) -> Self {
        assert_eq!(self.code, Some(0), "{}", self.err);
        self
    }

    #[track_caller]
    pub(crate) fn failed(self, code: i32, words: &[&str]) -> Self {
        assert_eq!(self.code, Some(code), "{}", self.err);
        for word in words {
            assert!(self.err.contains(word), "'{word}' is not in: {}", self.err);
        }
        assert!(!self.err.contains("panicked"), "{}", self.err);
        self
    }
}

impl Site {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let node = Process::start(&folder.path().join("data")).unwrap();
        let client = Client::new(&node.url()).unwrap();
        Self { node, client, folder }
    }

    pub(crate) async fn topic(&self, name: &str, partitions: u32) {
        let topic = NewTopic {
            partitions: Some(partitions),
            config: [("retention.ms".to_owned(), "-1".to_owned())].into(),
            ..NewTopic::default()
        };
        self.client.create_topic(name, &topic).await.unwrap();
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        self.command_at(&self.node.url(), arguments)
    }

    /// A command for a proxy or server at `url` instead of the node.
    #[expect(clippy::unused_self, reason = "only who has a site has something to talk to")]
    pub(crate) fn command_at(&self, url: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(binary().unwrap());
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TIDEGATE_")) {
            command.env_remove(name);
        }
        command.args(arguments).args(["--server", url]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a command with `input`, which it may leave unread.
    pub(crate) fn run(&self, arguments: &[&str], input: impl Into<Vec<u8>>) -> Ran {
        let mut child = self.command(arguments).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let input = input.into();
        let writer = std::thread::spawn(move || drop(stdin.write_all(&input)));
        let ran = end(child);
        writer.join().unwrap();
        ran
    }

    /// The records of a partition as JSON fetches return them.
    pub(crate) async fn records(&self, topic: &str, partition: u32) -> Vec<Record> {
        let fetch = Fetch { max_records: Some(10_000), max_bytes: Some(64 << 20), ..Fetch::from_offset(0) };
        self.client.fetch(topic, partition, &fetch).await.unwrap().records
    }
}

/// Waits for the end of a command and of its output.
pub(crate) fn end(mut child: Child) -> Ran {
    let out = child.stdout.take();
    let mut err = child.stderr.take().unwrap();
    let out = std::thread::spawn(move || {
        let mut bytes = Vec::new();
        out.map_or(Ok(0), |mut out| out.read_to_end(&mut bytes)).map(|_| bytes).unwrap()
    });
    let err = std::thread::spawn(move || {
        let mut text = String::new();
        err.read_to_string(&mut text).map(|_| text).unwrap()
    });
    // The standard library cannot wait for a child with a timeout.
    let status = poll(TIMEOUT, || child.try_wait().unwrap()).unwrap_or_else(|| {
        child.kill().unwrap();
        child.wait().unwrap()
    });
    Ran { code: status.code(), out: out.join().unwrap(), err: err.join().unwrap() }
}

fn json_value(text: &str) -> Value {
    Value::Json(RawValue::from_string(text.to_owned()).unwrap())
}

/// Every input format gives records with the expected key, headers, timestamp and kind of value.
#[tokio::test]
async fn every_input_format() {
    let site = Site::new();
    let bytes = |value: &[u8]| NewRecord::bytes(value.to_vec());
    let json = |text: &str| NewRecord::new(json_value(text));
    let object = r#"{"key":"k","value":{ "n":1234567890123456789012345 },"headers":[{"name":"h","value":"1"},{"name":"h"}],"timestamp":5,"offset":9}"#;
    let mut from_object = json(r#"{ "n":1234567890123456789012345 }"#).key("k").header("h", "1").timestamp(5);
    from_object.headers.push(Header { name: "h".to_owned(), value: None });
    let from_csv =
        json(r#"{"id":"1","unit":"C","at":"1970-01-01T00:00:05Z"}"#).key("1").header("unit", "C").timestamp(5_000);
    let cases: [(&[&str], Vec<u8>, Vec<NewRecord>); 12] = [
        (
            &[],
            b"[1.10]\r\n\n\xff\nlast".to_vec(),
            vec![json("[1.10]"), NewRecord::text(""), bytes(b"\xff"), NewRecord::text("last")],
        ),
        (
            &["-k", "K", "-H", "a=1", "-H", "a="],
            b"x\n".to_vec(),
            vec![NewRecord::text("x").key("K").header("a", "1").header("a", "")],
        ),
        (
            &["--key-sep", ":"],
            b"k:v:w\n:\n".to_vec(),
            vec![NewRecord::text("v:w").key("k"), NewRecord::text("").key("")],
        ),
        (
            &["-f", r"%T %k{hex}\t%v\0"],
            b"7 ff\ta\nb\0".to_vec(),
            vec![NewRecord::text("a\nb").key(vec![0xff]).timestamp(7)],
        ),
        (&["-i", "ndjson"], format!("{object}\n\n").into_bytes(), vec![from_object.clone()]),
        (&["-i", "json"], format!("[\n{object},\n{object}]").into_bytes(), vec![from_object.clone(), from_object]),
        (
            &["-i", "json-values", "--key-field", "id"],
            b"{\"id\":7, \"x\":[1.10]}\n".to_vec(),
            vec![json("{\"id\":7, \"x\":[1.10]}").key("7")],
        ),
        (
            &["-i", "csv", "--key-field", "id", "--header-field", "unit", "--timestamp-field", "at"],
            b"id,unit,at\n1,C,1970-01-01T00:00:05Z\n".to_vec(),
            vec![from_csv],
        ),
        (
            &["-i", "csv", "--infer", "--delimiter", ";"],
            b"a;b\n1.50;007\n".to_vec(),
            vec![json(r#"{"a":1.50,"b":"007"}"#)],
        ),
        (&["-i", "raw"], b"all\nof it\n".to_vec(), vec![NewRecord::text("all\nof it\n")]),
        (&["-k", "gone", "--tombstone"], Vec::new(), vec![NewRecord::new(Value::Tombstone).key("gone")]),
        (&["--key-sep", "=", "-Z"], b"a=\r\n".to_vec(), vec![NewRecord::new(Value::Tombstone).key("a")]),
    ];
    for (number, (flags, input, wanted)) in cases.into_iter().enumerate() {
        for codec in ["none", "zstd"] {
            let topic = format!("in-{number}-{codec}");
            site.topic(&topic, 1).await;
            let ran = site.run(&[&["produce", &topic, "-z", codec][..], flags].concat(), input.clone()).ok();
            assert!(ran.out.is_empty() && ran.err.contains("s; partition 0: "), "{flags:?}: {ran:?}");
            let found = site.records(&topic, 0).await;
            let plain = |r: Record| (r.key, r.value, r.headers);
            let wanted_plain: Vec<_> =
                wanted.iter().map(|r| (r.key.clone(), r.value.clone(), r.headers.clone())).collect();
            for (record, wanted) in found.iter().zip(&wanted) {
                assert!(wanted.timestamp.is_none_or(|own| own == record.timestamp), "{flags:?}");
            }
            assert_eq!(found.into_iter().map(plain).collect::<Vec<_>>(), wanted_plain, "{flags:?}");
        }
    }
}

/// Lines of a file become records and come out as the same lines. The summary is available as JSON.
#[tokio::test]
async fn lines_in_lines_out() {
    let site = Site::new();
    site.topic("lines", 1).await;
    let text: String = (0..5_000).map(|n| format!("line {n} \t grün\n")).collect();
    let path = site.folder.path().join("lines.txt");
    std::fs::write(&path, &text).unwrap();
    let summary = site.run(&["produce", "lines", path.to_str().unwrap(), "-o", "json"], "").ok();
    let mut summary: serde_json::Value = serde_json::from_str(summary.text()).unwrap();
    summary["elapsed_ms"] = 0.into();
    let partitions = json!([{"partition": 0, "records": 5_000, "first_offset": 0, "last_offset": 4_999}]);
    let wanted = json!({"topic": "lines", "records": 5_000, "uncertain_records": 0, "failed_records": 0, "unbroken_to_line": 5_000, "elapsed_ms": 0,
        "partitions": partitions});
    assert_eq!(summary, wanted);
    let out = site.run(&["consume", "lines"], "").ok();
    assert!(out.text() == text && out.err.is_empty());

    let positions = site.run(&["produce", "lines", "-o", "ndjson"], "a\nb\n").ok();
    let positions: Vec<serde_json::Value> =
        positions.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(positions.iter().map(|p| p["offset"].as_u64()).collect::<Vec<_>>(), [Some(5_000), Some(5_001)]);
}

/// Each output format shows the same records.
#[tokio::test]
async fn every_output_format() {
    let site = Site::new();
    site.topic("out", 1).await;
    let mut odd =
        NewRecord::new(json_value("{\n\"n\":1234567890123456789012345}")).header("h", "1").timestamp(TIME + 1);
    odd.headers.push(Header { name: "h".to_owned(), value: None });
    let records = [
        NewRecord::text("v\u{1b}").key("k").timestamp(TIME),
        odd,
        NewRecord::new(Value::Tombstone).key(vec![0xff]).timestamp(TIME + 2),
    ];
    site.client.produce("out", &records, &ProduceOptions::default()).await.unwrap();
    let lines = [
        r#"{"partition":0,"offset":0,"timestamp":1763709600000,"key":"k","text":"v\u001b"}"#,
        r#"{"partition":0,"offset":1,"timestamp":1763709600001,"value":{ "n":1234567890123456789012345},"value_base64":"ewoibiI6MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0NX0=","headers":[{"name":"h","value":"1"},{"name":"h"}]}"#,
        r#"{"partition":0,"offset":2,"timestamp":1763709600002,"key_base64":"/w==","tombstone":true}"#,
    ];
    let rows = "\
TIME                      PARTITION        OFFSET  KEY                   VALUE
2025-11-21T07:20:00.000Z          0             0  k                     v\\x1b
2025-11-21T07:20:00.001Z          0             1  -                     { \"n\":1234567890123456789012345}   h=1,h
2025-11-21T07:20:00.002Z          0             2  \\xff                  (tombstone)
";
    let yaml = "\
- partition: 0
  offset: 0
  timestamp: 1763709600000
  key: \"k\"
  text: \"v\\u001b\"
";
    let cases: [(&[&str], String); 9] = [
        (&[], "v\u{1b}\n{\n\"n\":1234567890123456789012345}\n\n".to_owned()),
        (&["-o", "ndjson"], lines.join("\n") + "\n"),
        (&["-o", "json"], format!("[\n{}\n]\n", lines.join(",\n"))),
        (&["-o", "wide"], rows.to_owned()),
        // A format that is named is used even if the output is no terminal.
        (&["-o", "table"], rows.to_owned()),
        (&["-k", "k", "-F", "%o\\n"], "0\n".to_owned()),
        (&["-o", "yaml", "-n", "1"], yaml.to_owned()),
        (
            &["-f", r"%t/%p@%o %T{rfc3339} %K:%k{json} %V:%v{json} [%h]%%\n", "--from", "1", "--until", "2"],
            "out/0@1 2025-11-21T07:20:00.001Z -1:null 32:{ \"n\":1234567890123456789012345} [h=1,h]%\n".to_owned(),
        ),
        (&["-f", r"%k{hex}\t%v{base64}\x0a", "--from", "-1"], "ff\t\n".to_owned()),
    ];
    for (flags, wanted) in cases {
        let ran = site.run(&[&["consume", "out"][..], flags].concat(), "").ok();
        assert_eq!(ran.text(), wanted, "{flags:?}");
        assert_eq!(ran.err, "", "{flags:?}");
    }
    let tail = site.run(&["tail", "out", "-n", "1", "-F", "%o;"], "").ok();
    assert_eq!(tail.text(), "2;");
    assert_eq!(site.run(&["consume", "out", "--from", "end", "-o", "json"], "").ok().text(), "[]\n");
}

fn odd_records() -> Vec<NewRecord> {
    let texts = ["", "\0", "a\nb\r\n", "\u{2028}\u{feff}", "{}"];
    let jsons = [
        "null",
        "1234567890123456789012345",
        "-0.0",
        "1e400",
        r#""\ud800\u0000""#,
        r#"{"a":1,"a":2}"#,
        "[1 ,\n2]",
        "\"\u{9b}\"",
    ];
    let binary: [&[u8]; 3] = [b"", b"\xff\0\xfe", b"plain"];
    let values = texts.map(|t| Value::Text(t.to_owned())).into_iter().chain(jsons.map(json_value));
    let values =
        values.chain(binary.map(|b| Value::Bytes(b.to_vec().into()))).chain([Value::Tombstone, Value::Tombstone]);
    let keys: [Option<&[u8]>; 4] = [None, Some(b""), Some(b"\xfe\n"), Some("订单\0".as_bytes())];
    let names = ["", "again", "again", "Again", "h\n"];
    let contents: [Option<bytes::Bytes>; 4] = [None, Some("".into()), Some(vec![0x80].into()), Some("=,".into())];
    let header = |index: usize| Header { name: names[index % 5].to_owned(), value: contents[index % 4].clone() };
    let record = |(index, value): (usize, Value)| NewRecord {
        key: keys[index % 4].map(|key| key.to_vec().into()),
        value,
        headers: (0..index % 7).map(header).collect(),
        timestamp: Some([0, 1, TIME][index % 3]),
        partition: None,
    };
    values.enumerate().map(record).collect()
}

/// `consume` and `produce` in a pipe copy a topic with its partitions, keys, headers, timestamps, values and encodings.
#[tokio::test]
async fn a_copy_is_exact() {
    let site = Site::new();
    site.topic("original", 3).await;
    for (partition, codec) in [(0, Codec::None), (1, Codec::Gzip), (2, Codec::Zstd)] {
        let compressed = batch::encode(&odd_records(), codec).unwrap();
        site.client.produce_batches("original", partition, compressed, &ProduceOptions::default()).await.unwrap();
    }
    for form in ["ndjson", "json"] {
        let out = site.run(&["consume", "original", "-o", form], "").ok();
        site.topic(form, 3).await;
        site.run(&["produce", form, "--input", form], out.out).ok();
        for partition in 0..3 {
            let original = site.records("original", partition).await;
            let copy = site.records(form, partition).await;
            assert_eq!(original.len(), odd_records().len());
            assert_eq!(original, copy, "{form}");
        }
    }
}

/// Rows of a CSV file become the expected objects, go to the partition of their key, and are found by their key.
#[tokio::test]
async fn csv_of_flights() {
    let site = Site::new();
    site.topic("flights", 4).await;
    let flights = flights::sample().unwrap();
    let mut writer = csv::Writer::from_writer(Vec::new());
    for (index, flight) in flights.iter().enumerate() {
        // The sample keeps the order of the columns, which serde_json's map would sort.
        let columns: Vec<(String, String)> = flight.json[1..flight.json.len() - 1]
            .split(",\"")
            .map(|field| {
                let (name, value) = field.trim_start_matches('"').split_once("\":").unwrap();
                (name.to_owned(), value.trim_matches('"').to_owned())
            })
            .collect();
        if index == 0 {
            writer.write_record(columns.iter().map(|(name, _)| name)).unwrap();
        }
        writer.write_record(columns.iter().map(|(_, value)| value)).unwrap();
    }
    let path = site.folder.path().join("flights.csv");
    std::fs::write(&path, writer.into_inner().unwrap()).unwrap();
    let ran = site
        .run(&["produce", "flights", path.to_str().unwrap(), "-i", "csv", "--infer", "--key-field", "tailnum"], "")
        .ok();
    assert!(ran.err.starts_with("2,300 records in "), "{}", ran.err);

    let out = site.run(&["consume", "flights", "-f", r"%v\n"], "").ok();
    let mut found: Vec<&str> = out.text().lines().collect();
    let mut wanted: Vec<&str> = flights.iter().map(|flight| flight.json.as_str()).collect();
    found.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(found, wanted);

    let tail_number = flights[0].tail_number.clone().unwrap();
    let of_key: Vec<&str> =
        flights.iter().filter(|f| f.tail_number.as_ref() == Some(&tail_number)).map(|f| f.json.as_str()).collect();
    let ran = site.run(&["find", "flights", "--key", &tail_number], "").ok();
    assert_eq!(ran.text().lines().collect::<Vec<_>>(), of_key);
    assert!(ran.err.contains("found:") && ran.err.contains("read in"), "{}", ran.err);
    let latest = site.run(&["find", "flights", "--key", &tail_number, "--latest", "--all-partitions"], "").ok();
    assert_eq!(latest.text().lines().collect::<Vec<_>>(), of_key[of_key.len() - 1..]);
    let none = site.run(&["find", "flights", "--key", "no such"], "");
    none.failed(3, &["no record has this key", "records of partition", "--all-partitions searches them all"]);
}

/// A record whose partition does not match the hash of its key is found only by a search in all partitions.
#[tokio::test]
async fn keys_in_other_partitions() {
    let site = Site::new();
    site.topic("t", 3).await;
    for partition in ["0", "1", "2"] {
        site.run(&["produce", "t", "-k", "key", "-p", partition], format!("{partition}\n")).ok();
    }
    let found = site.run(&["find", "t", "--key", "key"], "").ok();
    assert_eq!(found.text().lines().count(), 1);
    let everywhere = site.run(&["find", "t", "--key", "key", "--all-partitions"], "").ok();
    assert_eq!(everywhere.text(), "0\n1\n2\n");
    assert!(everywhere.err.contains("2 records outside partition"), "{}", everywhere.err);
}

/// `tail` shows the last records of all partitions in the order of their timestamps. Positions lead to the expected
/// records.
#[tokio::test]
async fn tails_and_positions() {
    let site = Site::new();
    site.topic("t", 2).await;
    for n in 0..10_i64 {
        let record = NewRecord {
            partition: Some(u32::from(n % 3 == 0)),
            ..NewRecord::text(n.to_string()).timestamp(TIME + n * 1000)
        };
        site.client.produce("t", &[record], &ProduceOptions::default()).await.unwrap();
    }
    let out = |arguments: &[&str]| site.run(arguments, "").ok().text().replace('\n', " ");
    assert_eq!(out(&["tail", "t", "-n", "4"]), "6 7 8 9 ");
    assert_eq!(out(&["tail", "t", "-n", "2", "-p", "1"]), "6 9 ");
    assert_eq!(out(&["tail", "t", "-n", "0"]), "");
    assert_eq!(out(&["consume", "t", "--from", "@2025-11-21T07:20:07"]), "7 8 9 ");
    assert_eq!(out(&["consume", "t", "--until", "@2025-11-21T07:20:02Z"]), "1 0 ");
    assert_eq!(out(&["consume", "t", "--from", "-1"]), "8 9 ");
    assert_eq!(out(&["consume", "t", "-p", "0", "--from", "1", "--until", "3"]), "2 4 ");
    assert_eq!(out(&["consume", "t", "--from", "1h"]), "");
    assert_eq!(out(&["consume", "t", "-n", "3"]), "1 2 4 ");
    assert_eq!(out(&["consume", "t", "--follow", "--until", "@2025-11-21T07:20:04", "-p", "0"]), "1 2 ");
    assert_eq!(out(&["consume", "t", "--follow", "--until", "end"]).split_whitespace().count(), 10);
}

/// Invalid options and missing topics are reported before anything is sent, each with its exit code.
#[tokio::test]
async fn refusals() {
    let site = Site::new();
    site.topic("t", 2).await;
    let cases: [(&[&str], i32, &[&str]); 28] = [
        (&["produce", "nowhere"], 3, &["no such topic"]),
        (&["consume", "nowhere"], 3, &["no such topic"]),
        (&["tail", "nowhere", "-f"], 3, &["no such topic"]),
        (&["find", "nowhere", "--key", "k"], 3, &["no such topic"]),
        (&["produce", "t", "-p", "2"], 3, &["no partition 2", "0 to 1"]),
        (&["consume", "t", "-p", "7"], 3, &["no partition 7"]),
        (&["consume", "t", "--from", "earliest"], 2, &["did you mean 'start'"]),
        (&["consume", "t", "--from", "2026-11-21T07:00"], 2, &["'@2026-11-21T07:00'"]),
        (&["consume", "t", "--from", "5"], 1, &["beyond the end"]),
        (&["consume", "t", "-f", "%k %q"], 2, &["character 4", "no '%q'"]),
        (&["consume", "t", "-o", "name"], 2, &["no names"]),
        (&["produce", "t", "-f", "%k%v\\n"], 2, &["separator between"]),
        (&["produce", "t", "-i", "xml"], 2, &["json-values"]),
        (&["produce", "t", "/no/such/file"], 1, &["/no/such/file"]),
        (&["find", "t"], 2, &["--key"]),
        (&["consume", "t", "--from", "5", "--until", "2"], 2, &["--until 2 is before --from 5"]),
        (&["consume", "t", "--from", "1h", "--until", "2h"], 2, &["--until 2h is before --from 1h"]),
        (
            &["find", "t", "--key", "k", "--from", "@2026-11-21", "--until", "@2026-11-20"],
            2,
            &["is before --from @2026-11-21T00:00:00.000Z"],
        ),
        (&["consume", "t", "--from", "@2026-11-21T07:00[Nowhere/Land]"], 2, &["no such time zone"]),
        (&["consume", "t", "--from", "@2026-10-25T02:30[Europe/Berlin]"], 2, &["exists twice", "+02"]),
        (&["consume", "t", "-n", "abc"], 2, &["expected a number of records"]),
        (&["tail", "t", "-n", "1000000"], 2, &["the maximum is 100,000", "consume --from -1000000"]),
        (&["tail", "t", "-p", "abc"], 2, &["expected a partition's number"]),
        (&["find", "t", "--key", "k", "-n", "0"], 2, &["at least 1"]),
        (&["find", "t", "--key-base64", "%%%"], 2, &["is not base64", "multiple of 4"]),
        (&["consume", "t", "-f"], 2, &["--follow"]),
        (&["consume", "-f", "t"], 2, &["TOPIC", "--follow"]),
        (&["tail", "t", "-f", "%v"], 2, &["the format of each record is -F"]),
    ];
    for (arguments, code, words) in cases {
        let ran = site.run(arguments, "x\n").failed(code, words);
        assert!(ran.out.is_empty(), "{arguments:?}");
    }
    let problem = site.run(&["consume", "nowhere", "-o", "ndjson"], "").failed(3, &[]);
    let problem: serde_json::Value = serde_json::from_str(&problem.err).unwrap();
    assert_eq!(problem["code"], "topic-not-found");
    assert!(site.records("t", 0).await.is_empty() && site.records("t", 1).await.is_empty());
}

/// A time with a zone in brackets is the local time of that zone, in all options. Records need an offset.
#[tokio::test]
async fn time_zones_are_used() {
    let site = Site::new();
    site.topic("t", 1).await;
    // 07:00 to 09:00 in Berlin are 06:00 to 08:00 in UTC.
    let csv = "v,at\na,2026-11-21T07:00+01:00\nb,2026-11-21T08:00+01:00[Europe/Berlin]\nc,2026-11-21T08:00Z\n";
    site.run(&["produce", "t", "-i", "csv", "--timestamp-field", "at"], csv).ok();
    let times = site.run(&["consume", "t", "-f", r"%T{rfc3339} "], "").ok();
    assert_eq!(times.text(), "2026-11-21T06:00:00.000Z 2026-11-21T07:00:00.000Z 2026-11-21T08:00:00.000Z ");
    let offsets =
        |flags: &[&str]| site.run(&[&["consume", "t", "-f", "%o "], flags].concat(), "").ok().text().to_owned();
    assert_eq!(offsets(&["--from", "@2026-11-21T07:30[Europe/Berlin]"]), "1 2 ");
    assert_eq!(offsets(&["--until", "@2026-11-21T08:00[Europe/Berlin]"]), "0 ");
    let bad = site.run(&["produce", "t", "-i", "csv", "--timestamp-field", "at"], "v,at\na,2026-11-21T07:00\n");
    bad.failed(1, &["no time zone"]);
    let trim = ["topic", "trim", "t", "--before", "@2026-11-21T08:00[Europe/Berlin]", "--yes", "-o", "name"];
    site.run(&trim, "").ok();
    assert_eq!(site.client.offsets("t", 0, None).await.unwrap().earliest_offset, 1);
}

/// `log dump` shows a node's files as one document in each format, with the same names as `consume`. A wrong path has
/// its own exit code, and files that a running node uses are refused.
#[tokio::test]
async fn dumps() {
    let site = Site::new();
    site.topic("t", 2).await;
    site.run(&["produce", "t", "-p", "1", "-k", "k"], "{}\nplain\n").ok();
    let data = site.folder.path().join("data");
    let path = |path: std::path::PathBuf| path.to_str().unwrap().to_owned();
    let partition = path(data.join("t-1"));
    let consumed = site.run(&["consume", "t", "-o", "ndjson"], "").ok();
    let lines = site.run(&["log", "dump", &partition, "--records", "-o", "ndjson"], "").ok();
    assert!(lines.err.contains("a node is using this directory"), "{}", lines.err);
    let found: Vec<serde_json::Value> = lines.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(
        found.iter().map(|object| object["kind"].as_str().unwrap()).collect::<Vec<_>>(),
        ["batch", "record", "record"]
    );
    let as_consumed: Vec<_> =
        lines.text().lines().skip(1).map(|line| line.replacen("\"kind\":\"record\",", "", 1)).collect();
    assert_eq!(as_consumed, consumed.text().lines().collect::<Vec<_>>());
    let array = site.run(&["log", "dump", &partition, "--records", "-o", "json"], "").ok();
    assert_eq!(serde_json::from_str::<Vec<serde_json::Value>>(array.text()).unwrap(), found);

    let text = site.run(&["log", "dump", &partition], "").ok();
    assert!(
        text.text().contains("2 records, ") && text.text().contains("newest 20") && text.text().contains("Z, crc"),
        "{}",
        text.text()
    );
    site.run(&["log", "dump", &path(data.join("nope"))], "").failed(3, &["no such file or directory"]);
    site.run(&["log", "verify", &path(data.join("nope"))], "").failed(3, &["no such file or directory"]);
    site.run(&["log", "dump", &path(data.join("nope.log"))], "").failed(3, &["no such file or directory"]);
    site.run(&["log", "dump", data.to_str().unwrap()], "")
        .failed(1, &["no .log files of its own", &path(data.join("t-0"))]);
}
