//! The state of groups is stored in Kafka's format: other readers find the same values in the files.

use std::path::{Path, PathBuf};

use serde_json::json;
use tempfile::TempDir;
use tidegate_tests::http::Request;
use tidegate_tests::oracle::{self, problems};
use tidegate_tests::process::Process;

use crate::groups::Member;
use crate::topic::create_topic;

/// The log with the groups' records.
pub(crate) fn groups_log(data: &Path) -> PathBuf {
    let mut logs = oracle::log_files(data).unwrap();
    logs.retain(|log| {
        log.to_string_lossy().contains("__consumer_offsets-") && std::fs::metadata(log).unwrap().len() > 0
    });
    assert_eq!(logs.len(), 1, "all records of a group are in one partition: {logs:?}");
    logs.remove(0)
}

/// The data directory of a stopped node that has a group with members and offsets.
fn directory_with_a_group() -> TempDir {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let records = json!({"records": [{"text": "a"}, {"text": "b"}]});
    create_topic(node.address(), r#"{"name":"orders","partitions":1}"#);
    let produced = Request::json("/v1/topics/orders/records", records.to_string()).send(node.address()).unwrap();
    assert_eq!(produced.status, 200, "{}", produced.text());
    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest", "client_id": "shop"});
    // 订单组
    let group = "%E8%AE%A2%E5%8D%95%E7%BB%84";
    let mut member = Member::join(&node, group, "m", &subscription);
    let _other = Member::join(&node, group, "n", &subscription);
    member.poll(0);
    member.poll(0);
    member.leave();
    // A clean stop: Kafka's tool does not accept the space that a killed node leaves at the end of a log.
    node.terminate().unwrap();
    assert!(node.wait().unwrap().0.success());
    data
}

/// The second reader accepts the records of a group, and they are in the partition that Kafka would choose.
#[test]
fn the_second_reader_accepts_our_groups() {
    let data = directory_with_a_group();
    assert_eq!(problems(&oracle::verify(data.path(), &["--contiguous"]).unwrap()), [] as [&serde_json::Value; 0]);
    let log = groups_log(data.path());
    assert!(log.parent().unwrap().ends_with("__consumer_offsets-31"), "as Kafka's hash says: {}", log.display());
}

/// Kafka's own tool finds the members and offsets of a group.
#[test]
#[ignore = "needs Kafka's jars: make test-outside"]
fn kafkas_tool_reads_our_groups() {
    let data = directory_with_a_group();
    let log = groups_log(data.path());
    let said = oracle::kafka_tool(
        "org.apache.kafka.tools.DumpLogSegments",
        &["--offsets-decoder", "--files", log.to_str().unwrap()],
    )
    .unwrap();
    assert!(!said.contains("Exception") && !said.contains("rror"), "{said}");

    let topic = said.split_once(r#""topicId":""#).and_then(|(_, rest)| rest.split_once('"')).unwrap().0;
    let assignment = format!(r#"[{{"topicId":"{topic}","partitions":[0]}}]"#);
    for expected in [
        r#"{"type":"1","data":{"group":"订单组","topic":"orders","partition":0}} payload: {"version":"4","data":{"offset":2,"leaderEpoch":0,"#,
        r#"{"type":"3","data":{"groupId":"订单组"}} payload: {"version":"0","data":{"epoch":3}}"#,
        r#"{"type":"5","data":{"groupId":"订单组","memberId":"m"}} payload: {"version":"0","data":{"instanceId":null,"rackId":null,"clientId":"shop""#,
        r#""subscribedTopicNames":["orders"],"subscribedTopicRegex":null,"rebalanceTimeoutMs":300000,"serverAssignor":"cooperative-sticky"}}"#,
        r#"{"type":"7","data":{"groupId":"订单组","memberId":"n"}} payload: {"version":"0","data":{"topicPartitions":ASSIGNMENT}}"#,
        r#""state":0,"assignedPartitions":ASSIGNMENT,"partitionsPendingRevocation":[]}}"#,
        r#"{"type":"8","data":{"groupId":"订单组","memberId":"m"}} payload: <DELETE>"#,
    ] {
        let expected = expected.replace("ASSIGNMENT", &assignment);
        assert!(said.contains(&expected), "{expected}\n{said}");
    }
}
