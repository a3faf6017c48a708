//! Kafka's protocol with TLS.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use rcgen::DnType;
use tidegate_tests::kafka::Client;

use super::authority::Authority;
use super::{Site, plain_batches};

fn fetch_all() -> FetchRequest {
    let partition = FetchPartition::default().with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default().with_topic(TopicName("t".into())).with_partitions(vec![partition]);
    FetchRequest::default().with_topics(vec![topic])
}

#[test]
fn a_fetch_equals_the_plain_read() {
    let folder = tempfile::tempdir().unwrap();
    let plain = plain_batches(&folder.path().join("data"));
    let site = Site::in_folder(folder, &[]);
    let address = site.node.kafka_address();

    let response = Client::over(site.caller.connect(address).unwrap()).call(12, &fetch_all()).unwrap();
    assert!(response.responses[0].partitions[0].records.as_deref() == Some(plain.as_slice()));
    assert!(Client::connect(address).unwrap().call(12, &fetch_all()).is_err());
    assert!(site.node.prints("does not speak TLS"));
}

#[test]
fn a_certificate_is_a_credential() {
    let clients = Authority::new("clients");
    let site = Site::asking("requested", &clients, &["auth.required=true"]);
    let fetch = |identity| {
        let connection = site.authority.caller(identity).connect(site.node.kafka_address()).unwrap();
        Client::over(connection).call(12, &fetch_all()).ok().map(|it| it.responses[0].partitions[0].error_code)
    };

    let without_permissions = clients.client(&[(DnType::CommonName, "alice")]);
    assert_eq!((fetch(Some(&without_permissions)), fetch(None)), (Some(29), None));
}
