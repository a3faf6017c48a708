use super::super::cloud_events::Batch;
use super::*;

fn headers(list: &[(&'static str, &[u8])]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in list {
        headers.append(HeaderName::from_static(name), HeaderValue::from_bytes(value).unwrap());
    }
    headers
}

fn read(map: &HeaderMap, partition: Option<u32>) -> Result<RawRecord<'_>, ApiError> {
    RawRecord::read(map, partition, &KeptHeaders::default())
}

/// The encoding, key and headers of each record in a request.
type Found = (Encoding, Option<String>, Vec<String>);

fn records(map: &HeaderMap, body: &[u8]) -> Result<Vec<Found>, ErrorCode> {
    let raw = read(map, None).unwrap();
    let found = |value: &RawValue<'_>| {
        let headers = raw.headers(value);
        let record = raw.as_new(value, &headers);
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let headers =
            record.headers.iter().map(|header| format!("{}: {}", header.name, text(header.value.unwrap()))).collect();
        (record.encoding, record.key.map(text), headers)
    };
    if !raw.is_batch() {
        return raw.value(body, 128).map(|value| vec![found(&value)]).map_err(|error| error.code());
    }
    let mut batch = Batch::new(std::str::from_utf8(body).unwrap(), 128).unwrap();
    Ok(std::iter::from_fn(|| batch.next_event().unwrap())
        .map(|(event, key)| found(&RawValue::of_event(event, key)))
        .collect())
}

/// The content type decides the encoding. It is stored only if readers would not get it from the encoding. A body that
/// is not the JSON that it claims to be is refused.
#[test]
fn content_types_decide_the_encoding() {
    let of = |content_type: Option<&'static str>, body: &[u8]| {
        let list: Vec<_> = content_type.iter().map(|value| ("content-type", value.as_bytes())).collect();
        records(&headers(&list), body)
    };
    for (content_type, body, expected, is_stored) in [
        (Some("application/json"), &b" {\"a\":1} "[..], Encoding::Json, false),
        (Some("Application/JSON; charset=UTF-8"), b"1", Encoding::Json, false),
        (Some("application/json; profile=x"), b"1", Encoding::Json, true),
        (Some("Application/Problem+JSON; charset=utf-8"), b"null", Encoding::Json, true),
        (Some("text/plain"), "é".as_bytes(), Encoding::Text, false),
        (Some("text/plain;charset=\"utf-8\""), b"", Encoding::Text, false),
        (Some("text/plain"), b"\xe9", Encoding::Bytes, true),
        (Some("text/plain; charset=latin1"), b"e", Encoding::Text, true),
        (Some("text/csv"), b"e", Encoding::Text, true),
        (Some("application/octet-stream"), b"x", Encoding::Bytes, false),
        (Some("image/png"), b"x", Encoding::Bytes, true),
        (Some("nonsense"), b"x", Encoding::Bytes, true),
        (Some("application/x-www-form-urlencoded"), b"x", Encoding::Bytes, false),
        (None, b"x", Encoding::Bytes, false),
    ] {
        let stored = content_type.filter(|_| is_stored).map(|stated| format!("content-type: {stated}"));
        assert_eq!(
            of(content_type, body),
            Ok(vec![(expected, None, stored.into_iter().collect())]),
            "{content_type:?}"
        );
    }
    for body in [&b""[..], b"{", b"\xff", b"1 2"] {
        assert_eq!(of(Some("application/json"), body), Err(ErrorCode::RecordRejected));
    }
}

/// A CloudEvent becomes the record that the Kafka binding describes. Its partition key is the record's key unless the
/// request has one.
#[test]
fn events_become_records() {
    let event = [
        ("ce-specversion", &b"1.0"[..]),
        ("ce-id", b"1"),
        ("ce-source", b"/s"),
        ("ce-type", b"t"),
        ("ce-partitionkey", b"p"),
    ];
    let with = |more: &[(&'static str, &'static [u8])]| headers(&[&event, more].concat());
    let stored =
        ["ce_specversion: 1.0", "ce_id: 1", "ce_source: /s", "ce_type: t", "ce_partitionkey: p"].map(str::to_owned);
    let with_type = |stated: &str| [&[format!("content-type: {stated}")], &stored[..]].concat();
    let json = "application/json";
    for (body, encoding) in
        [(&b"{}"[..], Encoding::Json), (b"plain", Encoding::Text), (b"", Encoding::Text), (b"\xff", Encoding::Bytes)]
    {
        let found = records(&with(&[("content-type", json.as_bytes())]), body);
        assert_eq!(found, Ok(vec![(encoding, Some("p".to_owned()), with_type(json))]));
    }
    let keyed = records(&with(&[("record-key", b"")]), b"{}");
    assert_eq!(keyed, Ok(vec![(Encoding::Json, Some(String::new()), stored.to_vec())]));

    let text = r#"{"specversion":"1.0","id":"1","source":"/s","type":"t","partitionkey":"q"}"#;
    let record = |stated: &str| (Encoding::Json, Some("q".to_owned()), vec![format!("content-type: {stated}")]);
    let structured = "application/cloudevents+json; charset=utf-8";
    assert_eq!(
        records(&with(&[("content-type", structured.as_bytes())]), text.as_bytes()),
        Ok(vec![record(structured)])
    );
    let batch = headers(&[("content-type", b"application/cloudevents-batch+json; charset=utf-8")]);
    assert_eq!(
        records(&batch, format!("[{text},{text}]").as_bytes()),
        Ok(vec![record(EVENT_JSON), record(EVENT_JSON)])
    );
    assert_eq!(records(&headers(&[("content-type", EVENT_JSON.as_bytes())]), b"{}"), Err(ErrorCode::RecordRejected));
    let avro = "application/cloudevents+avro";
    let expected = (Encoding::Bytes, None, vec![format!("content-type: {avro}")]);
    assert_eq!(records(&headers(&[("content-type", avro.as_bytes())]), b"\0"), Ok(vec![expected]));
}

/// An empty key is a key, headers may repeat, and the content type that curl adds by itself is ignored.
#[test]
fn headers_are_read() {
    let map = headers(&[
        ("content-type", b"image/png"),
        ("record-key", b""),
        ("record-timestamp", b"0"),
        ("record-partition", b"3"),
        ("record-header-unit", b"C"),
        ("record-header-unit", b""),
        ("x-kept", b"k"),
    ]);
    let kept = KeptHeaders::parse(Some("X-Kept")).unwrap();
    let raw = RawRecord::read(&map, Some(3), &kept).unwrap();
    assert_eq!(
        (raw.key.as_deref(), raw.timestamp, raw.partition),
        (Some(&b""[..]), Some(0), Some(PartitionIndex::new(3)))
    );
    let value = RawValue { encoding: Encoding::Bytes, value: b"", key: None };
    let read: Vec<_> = raw.headers(&value).iter().map(|header| (header.name, header.value.unwrap())).collect();
    assert_eq!(read, [("content-type", &b"image/png"[..]), ("x-kept", b"k"), ("unit", b"C"), ("unit", b"")]);
    let form = headers(&[("content-type", b"application/x-www-form-urlencoded"), ("record-key-base64", b"/w==")]);
    let raw = self::read(&form, None).unwrap();
    assert_eq!((raw.key.as_deref(), raw.headers(&value).len(), raw.partition), (Some(&b"\xff"[..]), 0, None));
}

/// A retry must match everything that is stored. It may reorder headers, except headers with the same name.
#[test]
fn retries_are_compared() {
    let fields = |list: &[(&'static str, &[u8])]| {
        let map = headers(list);
        let raw = read(&map, None).unwrap();
        raw.fields(b"value").iter().map(|field| field.to_vec()).collect::<Vec<_>>()
    };
    let [a, b, c] = [("record-header-a", "1"), ("record-header-b", "2"), ("record-header-b", "3")]
        .map(|(name, value)| (name, value.as_bytes()));
    assert_eq!(fields(&[a, b, c]), fields(&[b, a, c]));
    assert_ne!(fields(&[a, b, c]), fields(&[a, c, b]));
    assert_ne!(fields(&[a, b]), fields(&[a, c]));
    assert_ne!(fields(&[("content-type", b"text/plain")]), fields(&[]));
    let event = |subject: &'static [u8]| {
        fields(&[
            ("ce-specversion", b"1.0"),
            ("ce-id", b"1"),
            ("ce-source", b"/s"),
            ("ce-type", b"t"),
            ("ce-subject", subject),
        ])
    };
    assert_ne!(event(b"a"), event(b"b"));
}

/// The error names the header that cannot be read.
#[test]
fn bad_headers_are_named() {
    for (list, name) in [
        (&[("record-key", &b"\xc3\xa9"[..])][..], "record-key"),
        (&[("record-key", b"a"), ("record-key", b"b")], "record-key"),
        (&[("record-key", b"a"), ("record-key-base64", b"")], "record-key-base64"),
        (&[("record-key-base64", b"/w")], "record-key-base64"),
        (&[("record-timestamp", b"-1")], "record-timestamp"),
        (&[("record-timestamp", b"")], "record-timestamp"),
        (&[("record-timestamp", b"9223372036854775808")], "record-timestamp"),
        (&[("record-partition", b"x")], "record-partition"),
        (&[("record-partition", b"2")], "record-partition"),
        (&[("record-header-", b"x")], "record-header-"),
        (&[("record-header-a", b"\xff")], "record-header-a"),
        (&[("content-type", b"\xff")], "content-type"),
        (&[("ce-id", b"1")], "ce-specversion"),
    ] {
        let map = headers(list);
        let error = read(&map, Some(1)).unwrap_err();
        assert_eq!((error.code(), &error.extras()["header"]), (ErrorCode::MalformedHeader, &json!(name)));
    }
}
