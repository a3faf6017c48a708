use proptest::prelude::*;
use tidegate_types::record::Header;
use tidegate_types::{Encoding, Offset, StoredBatch};

use super::*;
use crate::records::fixtures::batch;

const ORDER: &str =
    r#"{"total":12,"rate":0.5,"city":"Zürich","items":[{"sku":"a"},{"sku":"b"}],"id":9007199254740993}"#;

fn expression(source: &str) -> FilterFields {
    FilterFields { filter: Some(source.to_owned()), ..FilterFields::default() }
}

/// The result for a record with this value; `None` if the expression has none.
fn result(filter: &Filter, value: &str) -> Result<Option<bool>, TooExpensive> {
    let headers = [Header { name: "to", value: Some(b"http://a") }, Header { name: "to", value: Some(b"b") }];
    let stored = batch(5, &[(Encoding::Json, Some(b"user-1"), Some(value.as_bytes()), &headers)]);
    let records = StoredBatch::parse(&stored.into()).unwrap().records().unwrap();
    let mut tally = FilterCounts::default();
    let matches = filter.matches(PartitionIndex::new(3), &records.iter().next().unwrap().unwrap(), &mut tally)?;
    Ok((tally.errors == 0).then_some(matches))
}

/// An expression sees all parts of a record. An error is no match, and is counted.
#[test]
fn expressions_select_records() {
    for (source, expected) in [
        ("value.total > 10 && value.rate < 1 && value.total + 1 == 13", Some(true)),
        ("value.total == 12.0", Some(true)),
        ("value.id == 9007199254740992", Some(false)),
        ("key.startsWith('user-') && headers.to == 'b' && !tombstone", Some(true)),
        ("[partition, offset, timestamp] == [3, 5, 7]", Some(true)),
        ("value.items.exists(item, item.sku == 'b') && value.items.map(item, item.sku) == ['a', 'b']", Some(true)),
        ("value.items.all(key, key.sku == 'b')", Some(false)),
        ("value.city.matches('(?i)^zÜ.ich$') && !matches(key, '^1') && text.contains('sku')", Some(true)),
        ("has(value.none) || type(value.total) != int || 'x' in headers", Some(false)),
        ("value.none > 1", None),
        ("value.none > 1 || true", Some(true)),
        ("value.total", None),
        ("value.total / 0 == 1", None),
    ] {
        assert_eq!(result(&expression(source).compile_unlimited().unwrap().unwrap(), ORDER), Ok(expected), "{source}");
    }
}

/// All conditions must hold. Any header of a name can match.
#[test]
fn conditions_are_combined() {
    for (key, prefix, headers, expected) in [
        ("user-1", "user", &["to:http://a", "to:b"][..], true),
        ("user", "user", &[], false),
        ("user-1", "ser", &[], false),
        ("user-1", "", &["to:b", "to:c"], false),
    ] {
        let header = Some(headers.iter().map(ToString::to_string).collect());
        let fields = FilterFields {
            key: Some(key.to_owned()),
            key_prefix: Some(prefix.to_owned()),
            header,
            ..FilterFields::default()
        };
        assert_eq!(
            result(&fields.compile_unlimited().unwrap().unwrap(), "1"),
            Ok(Some(expected)),
            "{key} {prefix} {headers:?}"
        );
    }
}

/// A record that the token's filter hides, or cannot check, gives the same result whether or not the request has
/// guessed its key.
#[test]
fn key_conditions_reveal_no_hidden_key() {
    let clock: Arc<dyn Clock> = Arc::new(tidegate_types::time::SystemClock::new());
    let memory = Limit::new(LimitKind::Filters, usize::MAX);
    let with_token = |fields: FilterFields| {
        fields.compile_with(Some("value.all(a, value.all(b, a == b))"), &memory, &clock, '?').unwrap().unwrap()
    };
    let expensive = format!("{:?}", [1; 3_000]);
    assert!(result(&with_token(FilterFields::default()), &expensive).is_err());

    for (guess, is_right) in [("user-1", true), ("user-2", false)] {
        for fields in [
            FilterFields { key: Some(guess.to_owned()), ..FilterFields::default() },
            FilterFields { key_prefix: Some(guess.to_owned()), ..FilterFields::default() },
        ] {
            let filter = with_token(fields);
            assert_eq!(result(&filter, "[1]"), Ok(Some(is_right)));
            for hidden in ["[1, 2]", "7", expensive.as_str()] {
                assert_eq!(result(&filter, hidden), Ok(Some(false)), "{guess}");
            }
        }
    }
}

/// Mistakes are refused before a record is read.
#[test]
fn mistakes_are_refused() {
    let deep = "1+".repeat(70) + "1";
    let long = format!("key == '{}'", "x".repeat(2_000));
    let folded = r"key.matches(r'(?i)[\w-]+@[\w-]+') || text.matches(r'(?i:\pL)')";
    assert!(expression(&folded.replace("(?i)", "")).compile_unlimited().is_ok());
    for source in [
        "",
        "value >",
        "total > 1",
        "key.lower()",
        "key.matches(text)",
        "key.matches('(')",
        "A{b: 1}",
        folded,
        &deep,
        &long,
    ] {
        assert!(expression(source).compile_unlimited().is_err(), "{source}");
    }
}

/// An expression that costs too much has no result, even if a later part would decide it. Each record has its own
/// limit.
#[test]
fn the_cost_is_limited() {
    let filter = expression("value.all(a, value.all(b, a + b >= 0)) || true").compile_unlimited().unwrap().unwrap();
    assert_eq!(result(&filter, &format!("{:?}", [1; 3_000])), Err(TooExpensive(Offset::new(5).unwrap())));
    assert_eq!(result(&filter, "[1]"), Ok(Some(true)));
    let sums = expression(&format!("size(value{}) > 0", "+[1]".repeat(10))).compile_unlimited().unwrap().unwrap();
    assert_eq!(result(&sums, &format!("{:?}", vec![1; 1_000_000])), Err(TooExpensive(Offset::new(5).unwrap())));
}

/// The limits do not depend on the machine, so a test can name the last record that passes and the first that does not.
#[test]
fn the_limits_are_exact() {
    let doubling = (0..12).fold("size(a) == 0".to_owned(), |inner, _| format!("[a + a].exists(a, {inner})"));
    let list = |length: usize| format!("{:?}", vec![1; length]);
    let text = |length: usize| "x".repeat(length);
    for (source, cheap, expensive) in [
        ("value.exists(i, i == 1)", list(166_666), list(166_667)),
        ("size(value) > 0", list(1 << 19), list((1 << 19) + 1)),
        ("size(value.filter(i, i == 1)) > 0", list(50_000), list(150_000)),
        (&format!("![text].exists(a, {doubling})"), text(1_000), text(3_000)),
    ] {
        let filter = expression(source).compile_unlimited().unwrap().unwrap();
        assert_eq!(
            [result(&filter, &cheap).ok(), result(&filter, &expensive).ok()],
            [Some(Some(true)), None],
            "{source}"
        );
    }
}

/// Otherwise a loop that ends early would cost more in one evaluation than in the next.
#[test]
fn a_loop_visits_the_keys_of_a_map_in_their_order() {
    for keys in ["value.map(name, name)", "[] + value"] {
        let source = format!("{keys} == ['city', 'id', 'items', 'rate', 'total']");
        assert_eq!(result(&expression(&source).compile_unlimited().unwrap().unwrap(), ORDER), Ok(Some(true)));
    }
}

#[test]
fn an_index_is_an_integer() {
    for (index, expected) in [("1", Some(true)), ("1u", Some(true)), ("1.0", Some(true)), ("0.5", None)] {
        let filter = expression(&format!("value[{index}] == 8")).compile_unlimited().unwrap().unwrap();
        assert_eq!(result(&filter, "[7, 8]"), Ok(expected), "{index}");
    }
}

proptest! {
    /// Any text is refused or evaluated.
    #[test]
    fn any_text_has_an_outcome(source in r"(value|key|size|\.total|\.all\(x,|[-+*/%!<?:,.()\[\]{}'0-9é ]|==|&&){0,12}") {
        if let Ok(Some(filter)) = expression(&source).compile_unlimited() {
            prop_assert!(result(&filter, ORDER).is_ok());
        }
    }
}

/// The optimizations select the same records as a full evaluation. `[value][0]` disables them by hiding the field names
/// and texts.
#[test]
fn named_fields_and_needed_texts_change_no_match() {
    let values = [
        r#"{"a":"x","b":{"c":"yz"},"n":1}"#,
        r#" { "a" : "y" , "b" : { "c" : "x" } } "#,
        r#"{"a":"\u0078"}"#,
        r#"{"\u0061":"x"}"#,
        r#"{"a":"y","a":"x"}"#,
        r#"{"a":"x","a":"y"}"#,
        r#"{"a":"say \"x\""}"#,
        r#"{"a":["x"],"b":{"a":"x"}}"#,
        r#"{"a":null,"n":2}"#,
        r#"{"a":""}"#,
        r#"{"a":"x"} and more"#,
        r#"{"a":"x","b":"#,
        r#"["a","x"]"#,
        "x",
    ];
    let sources = [
        "$.a == 'x'",
        "'x' == $.a",
        "$.a == ''",
        "$.a != 'x'",
        "!($.a == 'x')",
        "($.a == 'x') == false",
        r#"$.a == 'say "x"'"#,
        "$.a == 'q' || $.n == 2",
        "$.a == 'q' || $.b.c == 'x'",
        "$.a == 'x' && $.n == 1",
        "$.a == 'q' ? false : true",
        "$.b.c.startsWith('y') || $.b.c.endsWith('x') || $.a.contains('ay')",
        "has($.a) && size($) == 1",
        "$.exists(name, name == 'n') && $.a == 'x'",
        "[{'a': 'q'}].all(value, value.a == 'q') && has($.n)",
        "$ == 'x'",
    ];
    for source in sources {
        let selected = |name| {
            let filter = expression(&source.replace('$', name)).compile_unlimited().unwrap().unwrap();
            Vec::from_iter(values.into_iter().filter(|value| result(&filter, value) == Ok(Some(true))))
        };
        let expected = selected("[value][0]");
        assert!(!expected.is_empty(), "{source}");
        assert_eq!(selected("value"), expected, "{source}");
    }

    let misspelt = expression("value.town == 'Bern'").compile_unlimited().unwrap().unwrap();
    assert_eq!(result(&misspelt, ORDER), Ok(None));
}
