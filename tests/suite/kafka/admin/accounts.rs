//! ACLs, quotas and passwords.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
};
use serde_json::json;

use super::{create, get, start, text, topic, user};
use crate::security::audited;

const ANY: i8 = 1;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// Allows Ann to create topics.
fn acl(pattern: i8, name: &str) -> AclCreation {
    let acl = AclCreation::default().with_principal(text("User:ann")).with_host(text("*")).with_permission_type(3);
    acl.with_operation(5).with_resource_type(2).with_resource_pattern_type(pattern).with_resource_name(text(name))
}

fn filter(pattern: i8, name: Option<&str>) -> DescribeAclsRequest {
    let any = DescribeAclsRequest::default().with_resource_type_filter(ANY).with_operation(ANY);
    let any = any.with_permission_type(ANY).with_principal_filter(None).with_host_filter(None);
    any.with_pattern_type_filter(pattern).with_resource_name_filter(name.map(text))
}

/// ACLs take effect, filters select as in Kafka, and only administrators change them.
#[test]
fn acls_are_created_found_and_deleted() {
    let (node, mut admin) = start();
    let mut ann = user(&node, &[]);
    let of_cluster = acl(LITERAL, "kafka-cluster").with_resource_type(4);
    let cases = [
        (acl(PREFIXED, "shop"), 0),
        (acl(LITERAL, "*").with_host(text("::1")), 0),
        (of_cluster.clone().with_operation(10), 0),
        (of_cluster.clone().with_operation(12), 0),
        (of_cluster.clone().with_operation(12).with_permission_type(2), 42),
        (of_cluster, 42),
        (acl(MATCH, "shop"), 42),
        (acl(PREFIXED, ""), 42),
        (acl(LITERAL, "a").with_principal(text("ann")), 42),
    ];
    let creation = CreateAclsRequest::default().with_creations(cases.clone().map(|(acl, _)| acl).into());
    let all = DeleteAclsFilter::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
    let all = all.with_operation(ANY).with_permission_type(ANY).with_resource_name_filter(None).with_host_filter(None);
    let filters = ["ann", "User:bob", "User:ann"].map(|name| all.clone().with_principal_filter(Some(text(name))));
    let deletion = DeleteAclsRequest::default().with_filters(filters.into());

    for version in 1..=3 {
        let results = admin.call(version, &creation).unwrap().results;
        assert_eq!(Vec::from_iter(results.iter().map(|it| it.error_code)), cases.clone().map(|(_, code)| code));
        assert_eq!(create(&mut ann, topic(&format!("shop{version}"))), 0);
        assert_eq!(ann.call(version, &creation).unwrap().results[0].error_code, 31);
        assert_eq!(ann.call(version, &deletion).unwrap().filter_results[2].error_code, 31);

        for (request, names) in [
            (filter(ANY, None), "* shop kafka-cluster"),
            (filter(MATCH, Some("shop1")), "* shop"),
            (filter(ANY, Some("shop")), "shop"),
            (filter(LITERAL, Some("shop")), ""),
            (filter(ANY, None).with_host_filter(Some(text("0:0:0:0:0:0:0:1"))), "*"),
            (filter(ANY, None).with_operation(10), "kafka-cluster"),
            (filter(ANY, None).with_operation(12), "kafka-cluster"),
        ] {
            let found = admin.call(version, &request).unwrap().resources;
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.resource_name.as_str())).join(" "), names);
        }

        let results = admin.call(version, &deletion).unwrap().filter_results;
        assert_eq!(Vec::from_iter(results.iter().map(|it| it.matching_acls.len())), [0, 0, 4]);
        assert_eq!(create(&mut ann, topic("shop")), 29);
        assert_eq!(ann.call(version, &filter(ANY, None)).unwrap().error_code, 31);
    }

    let events = audited(&node.admin, 0, &json!({"operation": "CreateAcls"}));
    assert!(events.iter().any(|event| event["body"]["add"][0]["name"] == "shop"));
}

/// Every other permission on the cluster implies `describe`.
#[test]
fn idempotent_write_grants_nothing() {
    let (node, _admin) = start();
    let mut ann = user(&node, &["allow idempotent_write cluster *"]);
    assert_eq!(ann.call(3, &filter(ANY, None)).unwrap().error_code, 31);
}

fn quota(entity_type: &str, name: Option<&str>, key: &str, value: Option<f64>) -> AlterClientQuotasRequest {
    let entity = EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.map(text));
    let operation = OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![operation]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

/// A change of one quota keeps the user's other limits.
#[test]
fn users_have_quotas_and_passwords() {
    let (node, mut admin) = start();
    let mut ann = user(&node, &[]);
    let rate = json!({"principal": "User:bob", "rate": {"in_flight": 4, "bytes_out_per_second": 9}});
    node.admin.must("PUT", "/v1/security/quotas", &rate).unwrap();

    for version in 0..=1 {
        for (request, code) in [
            (quota("user", None, "consumer_byte_rate", Some(1e9)), 0),
            (quota("user", Some("bob"), "producer_byte_rate", Some(1024.0)), 0),
            (quota("user", Some("bob"), "consumer_byte_rate", None), 0),
            (quota("user", Some("bob"), "producer_byte_rate", Some(1.0)).with_validate_only(true), 0),
            (quota("user", Some("bob"), "producer_byte_rate", Some(1.5)), 42),
            (quota("user", Some("bob"), "producer_byte_rate", Some(1e18)), 42),
            (quota("user", Some("bob"), "request_percentage", Some(1.0)), 42),
            (quota("client-id", Some("bob"), "producer_byte_rate", Some(1.0)), 42),
        ] {
            assert_eq!(admin.call(version, &request).unwrap().entries[0].error_code, code, "{request:?}");
            assert_eq!(ann.call(version, &request).unwrap().entries[0].error_code, 31);
        }
        for (match_type, name, values) in
            [(0, Some("bob"), &[1024.0][..]), (1, None, &[1e9]), (2, None, &[1e9, 1024.0])]
        {
            let users = ComponentData::default().with_entity_type(text("user")).with_match_type(match_type);
            let request =
                DescribeClientQuotasRequest::default().with_components(vec![users.with_match(name.map(text))]);
            let entries = admin.call(version, &request).unwrap().entries.unwrap();
            assert_eq!(Vec::from_iter(entries.iter().flat_map(|it| &it.values).map(|it| it.value)), values);
            assert_eq!(ann.call(version, &request).unwrap().error_code, 31);
        }
    }
    let stored = get(&node, "/v1/security/quotas");
    assert_eq!(stored["items"][1]["rate"], json!({"in_flight": 4, "bytes_in_per_second": 1024}));
    audited(&node.admin, 0, &json!({"operation": "AlterClientQuotas", "path": "User:bob"}));

    node.admin.must("PUT", "/v1/security/users/bob", &json!({"password": "a long password"})).unwrap();
    let users = ["bob", "ann"].map(|name| UserName::default().with_name(text(name)));
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(users.into()));
    let results = admin.call(0, &request).unwrap().results;
    assert_eq!((results[0].credential_infos[0].iterations, results[1].error_code), (16_384, 91));
    assert_eq!(ann.call(0, &request).unwrap().error_code, 31);
}
