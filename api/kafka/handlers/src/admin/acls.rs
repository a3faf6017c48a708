//! Handles `DescribeAcls`, `CreateAcls` and `DeleteAcls`.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use serde_json::json;
use tidegate_cluster::Gateway;
use tidegate_kafka::context::Context;
use tidegate_model::security::Acl;
use tokio::task::yield_now;

use super::acl_terms::{read, select, write};
use super::items::{Status, check_count};

/// Maximum number of ACLs in one metadata log entry, and in the audit event for that entry.
const ACLS_PER_CHANGE: usize = 500;

pub(crate) async fn describe_acls(context: &Context, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let resources = describe(&context.gateway, &filter);
    let Status { code, message } = Status::of(&resources);
    DescribeAclsResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resources(resources.unwrap_or_default())
}

fn describe(gateway: &Gateway, filter: &DeleteAclsFilter) -> Result<Vec<DescribeAclsResource>, Status> {
    let accounts = gateway.describe_accounts()?;
    let mut by_resource = BTreeMap::<_, Vec<_>>::new();
    for acl in select(&accounts, filter)?.into_iter().map(write) {
        by_resource.entry((acl.resource_type, acl.resource_name, acl.pattern_type)).or_default().push(
            AclDescription::default()
                .with_principal(acl.principal)
                .with_host(acl.host)
                .with_operation(acl.operation)
                .with_permission_type(acl.permission_type),
        );
    }

    let resources = by_resource.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name)
            .with_pattern_type(pattern_type)
            .with_acls(acls)
    });
    Ok(resources.collect())
}

fn admit(gateway: &Gateway, count: usize) -> Result<(), Status> {
    gateway.authorize_administrator()?;
    check_count(count, "items")
}

pub(crate) async fn create_acls(context: &Context, request: CreateAclsRequest) -> CreateAclsResponse {
    let admitted = admit(&context.gateway, request.creations.len());
    let mut results = Vec::new();
    for creations in request.creations.chunks(ACLS_PER_CHANGE) {
        let acls: Vec<_> = creations.iter().map(|given| admitted.clone().and_then(|()| read(given))).collect();
        let valid = acls.iter().flatten().cloned().collect();
        let stored = alter(context, "CreateAcls", valid, Vec::new()).await;

        for acl in acls {
            let Status { code, message } = Status::of(&acl.and(stored.clone()));
            results.push(AclCreationResult::default().with_error_code(code).with_error_message(message));
        }
    }
    CreateAclsResponse::default().with_results(results)
}

async fn alter(context: &Context, operation: &'static str, add: Vec<Acl>, remove: Vec<Acl>) -> Result<(), Status> {
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }
    let body = json!({"add": add, "remove": remove});
    let alter = |gateway: Gateway| async move { gateway.alter_acls(add, remove).await.map(drop) };
    Ok(context.audited(operation, "", body, alter).await?)
}

pub(crate) async fn delete_acls(context: &Context, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let results = delete(context, &request.filters).await;
    DeleteAclsResponse::default()
        .with_filter_results(results.unwrap_or_else(|status| vec![filter_result(status); request.filters.len()]))
}

fn filter_result(status: Status) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default().with_error_code(status.code).with_error_message(status.message)
}

async fn delete(context: &Context, filters: &[DeleteAclsFilter]) -> Result<Vec<DeleteAclsFilterResult>, Status> {
    admit(&context.gateway, filters.len())?;
    // Sync first, so that an ACL that was just added through another node is deleted too.
    context.gateway.sync_metadata().await?;
    let accounts = context.gateway.describe_accounts()?;

    let mut results = Vec::new();
    let mut selected = BTreeSet::new();
    let mut matches = 0;
    for filter in filters {
        let acls = select(&accounts, filter);
        let result = filter_result(Status::of(&acls));
        let acls = acls.unwrap_or_default();
        matches += acls.len();
        check_count(matches, "matching ACLs")?;

        results.push(result.with_matching_acls(acls.iter().copied().map(write).collect()));
        selected.extend(acls.into_iter().cloned());
        // Each filter may have to look at all ACLs.
        yield_now().await;
    }

    for acls in Vec::from_iter(selected).chunks(ACLS_PER_CHANGE) {
        alter(context, "DeleteAcls", Vec::new(), acls.to_vec()).await?;
    }
    Ok(results)
}
