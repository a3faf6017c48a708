//! Kafka's admin requests. The numbers in these tests are Kafka error codes.

mod accounts;
mod configs;
mod replicas;
mod scopes;
mod topics;
mod versions;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use serde_json::Value;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::kafka::Client;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// A node with accounts, and a connection of its administrator.
fn start() -> (Guarded, Client) {
    let node = Guarded::start(&[]).unwrap();
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login("admin", &node.admin.token).unwrap();
    (node, client)
}

/// A connection of a new user with these ACLs.
fn user(node: &Guarded, acls: &[&str]) -> Client {
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login("ann", &node.admin.user("ann", acls).unwrap().token).unwrap();
    client
}

fn get(node: &Guarded, target: &str) -> Value {
    node.admin.call("GET", target, &Value::Null).unwrap().json()
}

fn text(value: &str) -> StrBytes {
    value.to_owned().into()
}

fn name(topic: &str) -> TopicName {
    text(topic).into()
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// A topic with the cluster's defaults.
fn topic(topic: &str) -> CreatableTopic {
    CreatableTopic::default().with_name(name(topic)).with_num_partitions(-1).with_replication_factor(-1)
}

fn assigned(index: i32, replicas: &[i32]) -> CreatableReplicaAssignment {
    CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers(replicas))
}

fn create(client: &mut Client, topic: CreatableTopic) -> i16 {
    client.call(7, &CreateTopicsRequest::default().with_topics(vec![topic])).unwrap().topics[0].error_code
}

fn change(resource_type: i8, name: &str, configs: &[(i8, &str, &str)]) -> IncrementalAlterConfigsRequest {
    let configs = configs.iter().map(|(operation, name, value)| {
        AlterableConfig::default().with_config_operation(*operation).with_name(text(name)).with_value(Some(text(value)))
    });
    let resource = AlterConfigsResource::default().with_resource_type(resource_type).with_resource_name(text(name));
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(configs.collect())])
}

fn alter(client: &mut Client, resource_type: i8, name: &str, configs: &[(i8, &str, &str)]) -> i16 {
    client.call(1, &change(resource_type, name, configs)).unwrap().responses[0].error_code
}
