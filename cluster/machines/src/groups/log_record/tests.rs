use uuid::Uuid;

use super::*;

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A committed offset has the bytes that Kafka 4.4.0 writes.
#[test]
fn offsets_have_kafkas_bytes() {
    let value = CommittedOffset {
        next_offset: Offset::new(2).unwrap(),
        leader_epoch: None,
        metadata: "my note".to_owned(),
        committed_at: Timestamp::from_millis(0x01a2_857e_186c),
        dropped_at: None,
        kafka_offset: None,
        topic_id: TopicId::new(Uuid::from_u128(0x873b_1a84_0920_4b75_9cc9_98eb_2bd4_f2a5)),
    };
    let record = GroupRecord::Offset {
        topic: TopicName::new("t").unwrap(),
        partition: PartitionIndex::new(3),
        value: Some(value),
    };
    let (key, value) = encode(&group(), &record);
    assert_eq!(hex(&key), "000100016700017400000003");
    let expected = "00040000000000000002ffffffff086d79206e6f7465000001a2857e186c010010873b1a8409204b759cc998eb2bd4f2a5";
    assert_eq!(hex(value.as_ref().unwrap()), expected);
    assert_eq!(decode(&key, value.as_deref()), Ok(Some((group(), record))));
}

/// A group's owner is a tagged field in its epoch record.
#[test]
fn owners_keep_their_bytes() {
    let record = GroupRecord::Epoch { value: Some(7), owner: Principal::user("a") };
    let (key, value) = encode(&group(), &record);
    assert_eq!(hex(value.as_ref().unwrap()), "00000000000701e8070707557365723a61");
    assert_eq!(decode(&key, value.as_deref()), Ok(Some((group(), record))));
}

/// The awaited topics are a tagged field in the target epoch record.
#[test]
fn awaited_topics_keep_their_bytes() {
    let topics = [AwaitedTopic::Name(TopicName::new("t").unwrap()), AwaitedTopic::Pattern(".".to_owned())];
    let record = GroupRecord::TargetEpoch {
        value: Some(7),
        awaited: topics.map(|topic| (topic, Timestamp::from_millis(9))).into(),
    };
    let (key, value) = encode(&group(), &record);
    assert_eq!(hex(value.as_ref().unwrap()), "00000000000701f4071703000274000000000000000901022e0000000000000009");
    assert_eq!(decode(&key, value.as_deref()), Ok(Some((group(), record))));
}

/// Unknown record types are skipped. A value of an unknown version and a record that is cut short are errors.
#[test]
fn other_records_are_recognised() {
    let (key, value) = encode(&group(), &GroupRecord::Epoch { value: Some(7), owner: None });
    assert_eq!((hex(&key), hex(value.as_ref().unwrap())), ("0003000167".to_owned(), "00000000000700".to_owned()));
    assert_eq!(decode(&[0, 99, 1], None), Ok(None));
    let mut newer = value.clone().unwrap();
    newer[1] = 9;
    assert_eq!(decode(&key, Some(&newer)), Err(WireError::Version(9)));
    for length in 0..key.len() {
        assert_eq!(decode(&key[..length], value.as_deref()), Err(WireError::Truncated), "{length}");
    }
    assert_eq!(decode(&key, Some(&value.unwrap()[..4])), Err(WireError::Truncated));
}
