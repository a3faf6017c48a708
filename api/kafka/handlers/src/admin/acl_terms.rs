//! Converts ACLs and ACL filters to and from Kafka's numeric codes.

use std::net::IpAddr;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use tidegate_cluster::Principal;
use tidegate_kafka::errors::text;
use tidegate_model::security::acl::ANY_NAME;
use tidegate_model::security::{Accounts, Acl, Operation, PatternType, Permission, ResourceType};

use super::items::Status;

const CLUSTER_NAME: &str = "kafka-cluster";
const ANY_HOST: &str = "*";
/// Kafka's wildcard code, which matches every value in any field of an ACL filter.
const ANY: i8 = 1;
/// A filter with this pattern type selects all ACLs that apply to the resource named in the filter.
const MATCH: i8 = 2;

const RESOURCE_TYPES: &[(i8, ResourceType)] = &[
    (2, ResourceType::Topic),
    (3, ResourceType::Group),
    (4, ResourceType::Cluster),
    (5, ResourceType::TransactionalId),
];
const PATTERNS: &[(i8, PatternType)] = &[(3, PatternType::Literal), (4, PatternType::Prefixed)];
const PERMISSIONS: &[(i8, Permission)] = &[(2, Permission::Deny), (3, Permission::Allow)];
const OPERATIONS: &[(i8, Operation)] = &[
    (2, Operation::All),
    (3, Operation::Read),
    (4, Operation::Write),
    (5, Operation::Create),
    (6, Operation::Delete),
    (7, Operation::Alter),
    (8, Operation::Describe),
    (10, Operation::DescribeConfigs),
    (11, Operation::AlterConfigs),
    (12, Operation::IdempotentWrite),
];

fn term<T: Copy>(terms: &[(i8, T)], code: i8, what: &str) -> Result<T, Status> {
    let found = terms.iter().find_map(|(own, term)| (*own == code).then_some(*term));
    found.ok_or_else(|| Status::invalid(format!("the {what} with the number {code} is not supported")))
}

fn code<T: Copy + PartialEq>(terms: &[(i8, T)], term: T) -> i8 {
    terms.iter().find_map(|(code, own)| (*own == term).then_some(*code)).unwrap_or(0)
}

/// Parses an ACL's host. `None` means every host.
fn read_host(host: &str) -> Result<Option<IpAddr>, Status> {
    let address = (host != ANY_HOST).then(|| host.parse::<IpAddr>()).transpose();
    Ok(address
        .map_err(|_| Status::invalid("an ACL's host must be an IP address or '*'"))?
        .map(|address| address.to_canonical()))
}

fn name_of(acl: &Acl) -> &str {
    if acl.resource_type == ResourceType::Cluster { CLUSTER_NAME } else { &acl.name }
}

pub(super) fn read(given: &AclCreation) -> Result<Acl, Status> {
    let resource_type = term(RESOURCE_TYPES, given.resource_type, "resource type")?;
    let permission = term(PERMISSIONS, given.permission_type, "permission")?;

    let name = match (resource_type, given.resource_name.as_str()) {
        (ResourceType::Cluster, CLUSTER_NAME) => ANY_NAME,
        (ResourceType::Cluster, _) => {
            return Err(Status::invalid(format!("in an ACL, the cluster name must be {CLUSTER_NAME}")));
        }
        (_, name) => name,
    };
    let acl = Acl {
        principal: Principal::parse(&given.principal)
            .ok_or_else(|| Status::invalid("a principal must be User:NAME, Group:NAME or User:*"))?,
        resource_type,
        pattern_type: term(PATTERNS, given.resource_pattern_type, "pattern type")?,
        name: name.to_owned(),
        operation: term(OPERATIONS, given.operation, "operation")?,
        permission,
        host: read_host(&given.host)?,
    };
    acl.check().map_err(|fault| Status::invalid(fault.detail))?;
    Ok(acl)
}

/// Converts an ACL to Kafka's representation. `DeleteAclsMatchingAcl` is used because it has all of an ACL's fields.
pub(super) fn write(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(code(RESOURCE_TYPES, acl.resource_type))
        .with_resource_name(text(name_of(acl)))
        .with_pattern_type(code(PATTERNS, acl.pattern_type))
        .with_principal(text(&acl.principal))
        .with_host(acl.host.map_or_else(|| ANY_HOST.into(), text))
        .with_operation(code(OPERATIONS, acl.operation))
        .with_permission_type(code(PERMISSIONS, acl.permission))
}

/// The ACLs that a filter selects.
pub(super) fn select<'a>(accounts: &'a Accounts, filter: &DeleteAclsFilter) -> Result<Vec<&'a Acl>, Status> {
    let codes = [filter.resource_type_filter, filter.pattern_type_filter, filter.operation, filter.permission_type];
    if codes.iter().any(|code| *code < ANY) {
        return Err(Status::invalid("a field of the ACL filter has the value UNKNOWN"));
    }

    let principal = filter.principal_filter.as_deref().map(|name| Principal::parse(name).ok_or(())).transpose();
    let (Ok(principal), Ok(host)) = (principal, filter.host_filter.as_deref().map(read_host).transpose()) else {
        return Ok(Vec::new());
    };
    let is_selected = |acl: &&Acl| {
        [ANY, code(RESOURCE_TYPES, acl.resource_type)].contains(&filter.resource_type_filter)
            && [ANY, MATCH, code(PATTERNS, acl.pattern_type)].contains(&filter.pattern_type_filter)
            && [ANY, code(OPERATIONS, acl.operation)].contains(&filter.operation)
            && [ANY, code(PERMISSIONS, acl.permission)].contains(&filter.permission_type)
            && host.is_none_or(|host| host == acl.host)
            && filter.resource_name_filter.as_deref().is_none_or(|name| has_name(acl, name, filter.pattern_type_filter))
    };
    Ok(accounts.acls().list(principal.as_ref(), None).filter(is_selected).collect())
}

fn has_name(acl: &Acl, name: &str, pattern: i8) -> bool {
    match (pattern, acl.pattern_type) {
        (MATCH, PatternType::Literal) => [name, ANY_NAME].contains(&name_of(acl)),
        (MATCH, PatternType::Prefixed) => name.starts_with(name_of(acl)),
        _ => name_of(acl) == name,
    }
}
