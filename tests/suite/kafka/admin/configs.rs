//! The configs of topics, brokers and groups.

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, CreateTopicsRequest, DescribeConfigsRequest, ListConfigResourcesRequest,
};
use serde_json::json;
use tidegate_tests::kafka::Client;
use tidegate_tests::process::Process;

use super::{BROKER, DELETE, GROUP, SET, TOPIC, alter, change, create, get, start, text, topic, user};
use crate::backup::accounts::Vault;
use crate::security::audited;

const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn question(resource_type: i8, name: &str, config: Option<&str>) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default().with_resource_type(resource_type).with_resource_name(text(name));
    let resource = resource.with_configuration_keys(config.map(|config| vec![text(config)]));
    DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true)
}

/// The value of a config, and the number of its source.
pub(super) fn shown(client: &mut Client, resource_type: i8, name: &str, config: &str) -> String {
    let config = client.call(4, &question(resource_type, name, Some(config))).unwrap().results[0].configs.remove(0);
    format!("{} from {}", config.value.unwrap(), config.config_source)
}

fn replace(client: &mut Client, version: i16, resource_type: i8, name: &str, config: &str) -> i16 {
    let config = AlterableConfig::default().with_name(text(config)).with_value(Some(text("7")));
    let resource = AlterConfigsResource::default().with_resource_type(resource_type).with_resource_name(text(name));
    let request = AlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
    client.call(version, &request).unwrap().responses[0].error_code
}

/// The values that Kafka accepts are accepted. A refused change leaves the old value.
#[test]
fn topic_configs_take_kafkas_values() {
    let (_node, mut client) = start();
    assert_eq!(create(&mut client, topic("t")), 0);
    for (operation, config, value, code, after) in [
        (APPEND, "cleanup.policy", "delete, compact", 0, "delete,compact from 1"),
        (SUBTRACT, "cleanup.policy", "delete", 0, "compact from 1"),
        (SUBTRACT, "cleanup.policy", "compact", 0, " from 1"),
        (DELETE, "cleanup.policy", "", 0, "delete from 5"),
        (APPEND, "retention.ms", "1", 40, "604800000 from 5"),
        (SET, "retention.ms", "-2", 40, "604800000 from 5"),
        (9, "retention.ms", "1", 42, "604800000 from 5"),
        (SET, "unclean.leader.election.enable", " False", 0, "false from 1"),
        (SET, "max.message.bytes", "512", 0, "512 from 1"),
        (SET, "max.message.bytes", "104857600", 0, "104857600 from 1"),
        (SET, "segment.index.bytes", "100", 0, "100 from 1"),
        (SET, "retention.bytes", "-2", 0, "-2 from 1"),
        (SET, "remote.storage.enable", "False", 0, "false from 1"),
        (SET, "remote.storage.enable", "true", 40, "false from 1"),
        (SET, "leader.replication.throttled.replicas", "0:1", 0, "0:1 from 1"),
        (APPEND, "leader.replication.throttled.replicas", "1:2", 0, "0:1,1:2 from 1"),
        (DELETE, "leader.replication.throttled.replicas", "", 0, " from 5"),
    ] {
        assert_eq!(alter(&mut client, TOPIC, "t", &[(operation, config, value)]), code, "{config}={value}");
        assert_eq!(shown(&mut client, TOPIC, "t", config), after);
    }

    for (value, code) in [("5", 0), ("five", 40)] {
        let dry_run = change(TOPIC, "t", &[(SET, "retention.ms", value)]).with_validate_only(true);
        assert_eq!(client.call(0, &dry_run).unwrap().responses[0].error_code, code);
    }
    assert_eq!(alter(&mut client, TOPIC, "t", &[(SET, "retention.ms", "5"), (SET, "no.such", "1")]), 40);
    assert_eq!(alter(&mut client, TOPIC, "t", &[(SET, "retention.ms", "5"), (DELETE, "retention.ms", "")]), 42);
    assert_eq!(shown(&mut client, TOPIC, "t", "retention.ms"), "604800000 from 5");
    assert_eq!(alter(&mut client, TOPIC, "missing", &[]), 3);
}

/// A config that Kafka lacks is listed if it is set, but as read-only, so that a mirror does not copy it. A mirror's
/// repeated requests change nothing. A request that replaces all configs resets what was listed.
#[test]
fn configs_that_kafka_lacks_are_listed_but_not_mirrored() {
    let (node, mut client) = start();
    node.admin.must("PUT", "/v1/topics/t", &json!({"config": {"durability": "replicated"}})).unwrap();
    for version in 1..=4 {
        let sync = [(SET, "retention.ms", "5"), (DELETE, "segment.ms", ""), (DELETE, "of.a.later.kafka", "")];
        assert_eq!(alter(&mut client, TOPIC, "t", &sync), 0);

        let configs = client.call(version, &question(TOPIC, "t", None)).unwrap().results.remove(0).configs;
        let read_only = configs.iter().filter(|config| config.read_only);
        assert_eq!(Vec::from_iter(read_only.map(|it| (it.name.as_str(), it.config_source))), [("durability", 1)]);

        let own = configs.iter().filter(|it| it.config_source == 1 && !it.read_only).flat_map(|it| &it.synonyms);
        assert_eq!(Vec::from_iter(own.map(|synonym| synonym.name.as_str())), ["retention.ms", "log.retention.ms"]);
    }

    for version in 0..=2 {
        assert_eq!(replace(&mut client, version, TOPIC, "t", "flush.ms"), 0);
    }
    assert_eq!(shown(&mut client, TOPIC, "t", "retention.ms"), "604800000 from 5");
    assert_eq!(shown(&mut client, TOPIC, "t", "durability"), "fsync from 5");

    let events = audited(&node.admin, 0, &json!({"operation": "AlterConfigs", "path": "t"}));
    let synced = events.iter().filter(|event| event["operation"] == "IncrementalAlterConfigs");
    assert_eq!(Vec::from_iter(synced.map(|event| &event["body"]["config"])), [&json!({"retention.ms": "5"})]);
}

/// Brokers have the configs of the cluster. Groups have their own. Both need permissions on the cluster.
#[test]
fn brokers_and_groups_have_configs() {
    let (node, mut client) = start();
    assert_eq!(create(&mut client, topic("t")), 0);
    assert_eq!(alter(&mut client, BROKER, "", &[(SET, "log.retention.hours", "1")]), 40);
    let configs = [(SET, "log.retention.ms", "3600000"), (SET, "num.io.threads", "9")];
    assert_eq!(alter(&mut client, BROKER, "", &configs), 0);
    assert_eq!(shown(&mut client, BROKER, "", "num.io.threads"), "9 from 3");
    assert_eq!(replace(&mut client, 2, BROKER, "1", "num.partitions"), 0);
    assert_eq!(shown(&mut client, TOPIC, "t", "retention.ms"), "3600000 from 3");
    assert_eq!(get(&node, "/v1/cluster/config")["config"]["num.partitions"]["value"], "7");
    assert_eq!(shown(&mut client, BROKER, "1", "default.replication.factor"), "1 from 4");
    assert_eq!(alter(&mut client, BROKER, "", &[(DELETE, "log.retention.hours", "")]), 0);
    assert_eq!(shown(&mut client, BROKER, "1", "log.retention.ms"), "604800000 from 5");

    let timeout = "consumer.session.timeout.ms";
    assert_eq!(alter(&mut client, GROUP, "g", &[(SET, timeout, "0")]), 40);
    assert_eq!(alter(&mut client, GROUP, "g", &[(SET, timeout, "50000")]), 0);
    assert_eq!(shown(&mut client, GROUP, "g", timeout), "50000 from 8");
    assert_eq!(shown(&mut client, GROUP, "other", timeout), "45000 from 5");

    let list = ListConfigResourcesRequest::default();
    assert_eq!(client.call(0, &list).unwrap().config_resources, []);
    let resources = client.call(1, &list).unwrap().config_resources;
    assert!(Vec::from_iter(resources.iter().map(|it| it.resource_name.as_str())).ends_with(&["t", "1", "g"]));

    let mut ann = user(&node, &["allow read topic t", "allow read group g"]);
    for (resource_type, name, codes) in [
        (TOPIC, "t", [0, 29]),
        (TOPIC, "u", [29, 29]),
        (BROKER, "1", [31, 31]),
        (GROUP, "g", [0, 31]),
        (GROUP, "h", [30, 31]),
    ] {
        let described = ann.call(4, &question(resource_type, name, None)).unwrap().results[0].error_code;
        assert_eq!([described, alter(&mut ann, resource_type, name, &[])], codes, "{name}");
    }
    assert_eq!(ann.call(1, &list).unwrap().error_code, 31);
}

#[test]
fn configs_without_effect_survive_a_restore() {
    let (old, mut client) = start();
    assert_eq!(create(&mut client, topic("t")), 0);
    assert_eq!(alter(&mut client, TOPIC, "t", &[(SET, "preallocate", "false")]), 0);
    assert_eq!(alter(&mut client, BROKER, "", &[(SET, "num.io.threads", "9")]), 0);
    let vault = Vault::new();
    vault.expect(&old.admin, "create --key-file right", 0, "");

    let (new, mut client) = start();
    vault.expect(&new.admin, "restore --key-file right", 0, "");
    assert_eq!(shown(&mut client, TOPIC, "t", "preallocate"), "false from 1");
    assert_eq!(shown(&mut client, BROKER, "", "num.io.threads"), "9 from 3");
}

#[test]
fn the_configs_of_a_response_count_as_memory() {
    let data = tempfile::tempdir().unwrap();
    let limits = ["--set", "limit.in.flight.bytes=1048576", "--set", "limit.body.bytes=65536"];
    let node = Process::start_with(data.path(), &limits).unwrap();
    let mut client = Client::connect(node.kafka_address()).unwrap();

    let topics = (0..300).map(|number| topic(&format!("t{number}"))).collect();
    let request = CreateTopicsRequest::default().with_topics(topics).with_validate_only(true);
    let created = client.call(7, &request).unwrap().topics;
    assert!(created.iter().all(|topic| topic.error_code == 0));
    assert!(client.call(4, &request).unwrap().topics.iter().all(|topic| topic.error_code == 0));

    let groups = (0..1_500).flat_map(|number| question(GROUP, &format!("g{number}"), None).resources).collect();
    let described = client.call(4, &question(GROUP, "", None).with_resources(groups)).unwrap().results;
    assert_eq!((created[0].topic_config_error_code, described[0].error_code), (0, 0));
    assert_eq!((created[299].topic_config_error_code, described[1_499].error_code), (7, 7));
}
