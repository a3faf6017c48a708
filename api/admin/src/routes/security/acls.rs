//! Routes that list and change ACLs, and explain why an operation is allowed or denied.

use std::net::IpAddr;

use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::paging::{end_page, read_limit, wrong_page_token};
use tidegate_api::request::{Json, NoParameters, Query, require_range};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_model::security::acl::{ANY_NAME, AclFault};
use tidegate_model::security::{
    self, AccessReason, Explanation, Identity, Method, NamePattern, Operation, PatternType, Permission, Resource,
    ResourceType, Template,
};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::requests::{NameOrPrefix, read_principal};

const CHANGES_MAX: usize = 1_000;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list_acls, alter_acls)).routes(routes!(check_acl))
}

/// An access control rule. An operation is allowed if an ACL allows it and none denies it.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "operation": "read", "resource_type": "topic", "name": "flights"}))]
struct Acl {
    /// `User:NAME`, `Group:NAME`, or `User:*` for every user.
    principal: String,
    /// `allow` (the default) or `deny`.
    #[schema(nullable = false, value_type = Option<String>, pattern = "^(allow|deny)$")]
    permission: Option<Permission>,
    /// The operation that the ACL allows or denies. Allowing any operation also allows `describe`.
    ///
    /// Groups support `read`, `delete`, `describe`, `alter_configs` and `describe_configs`. The cluster supports
    /// `alter`, `describe`, `alter_configs` and `describe_configs`. Transactional ids support `write` and `describe`.
    #[schema(value_type = String, pattern = "^(all|read|write|create|delete|alter|describe|describe_configs|alter_configs|idempotent_write)$")]
    operation: Operation,
    /// `topic`, `group`, `transactional_id` or `cluster`.
    #[schema(value_type = String, pattern = "^(topic|group|transactional_id|cluster)$")]
    resource_type: ResourceType,
    /// `literal` (the default) or `prefixed`.
    #[schema(nullable = false, value_type = Option<String>, pattern = "^(literal|prefixed)$")]
    pattern_type: Option<PatternType>,
    /// The resource name or prefix. The literal `*` matches all names. Not required for the cluster.
    #[schema(nullable = false, max_length = 255)]
    name: Option<String>,
    /// The IP address from which the client connects, or `*` (the default) for all.
    #[schema(nullable = false)]
    host: Option<String>,
}

fn read_host(host: Option<&str>, pointer: &str) -> Result<Option<IpAddr>, ApiError> {
    let wrong = |_| ApiError::invalid(format!("{pointer}/host"), "host", "a host must be an IP address or '*'");
    host.filter(|host| *host != "*")
        .map(|host| host.parse::<IpAddr>().map(|host| host.to_canonical()).map_err(wrong))
        .transpose()
}

/// Validates a resource name, which is required for every resource type except the cluster.
fn read_name(resource_type: ResourceType, name: Option<String>, pointer: &str) -> Result<String, ApiError> {
    name.or_else(|| (resource_type == ResourceType::Cluster).then(|| ANY_NAME.to_owned())).ok_or_else(|| {
        ApiError::invalid(
            format!("{pointer}/name"),
            "required",
            "this resource needs a name; set `name`, or use '*' for all names",
        )
    })
}

fn refused(fault: AclFault, pointer: &str) -> ApiError {
    ApiError::invalid(format!("{pointer}/{}", fault.field), fault.rule, fault.detail)
}

impl Acl {
    fn read(self, pointer: &str) -> Result<security::Acl, ApiError> {
        let Self { operation, resource_type, .. } = self;
        let name = read_name(resource_type, self.name, pointer)?;
        let pattern_type = self.pattern_type.unwrap_or(PatternType::Literal);
        let principal = read_principal(&self.principal, &format!("{pointer}/principal"))?;
        let host = read_host(self.host.as_deref(), pointer)?;
        let permission = self.permission.unwrap_or(Permission::Allow);
        let acl = security::Acl { principal, resource_type, pattern_type, name, operation, permission, host };
        acl.check().map_err(|fault| refused(fault, pointer))?;
        Ok(acl)
    }
}

/// An ACL in a response.
#[derive(Debug, Serialize, ToSchema)]
struct AclDetail {
    /// `User:NAME`, `Group:NAME` or `User:*`.
    principal: String,
    /// `allow` or `deny`.
    #[schema(value_type = String)]
    permission: Permission,
    /// The operation.
    operation: &'static str,
    /// `topic`, `group`, `transactional_id` or `cluster`.
    resource_type: &'static str,
    /// `literal` or `prefixed`.
    #[schema(value_type = String)]
    pattern_type: PatternType,
    /// The resource name or name prefix that the ACL applies to, or `*` for all names.
    name: String,
    /// The client IP address that the ACL applies to, or `*` for all.
    host: String,
}

impl From<&security::Acl> for AclDetail {
    fn from(acl: &security::Acl) -> Self {
        Self {
            principal: acl.principal.to_string(),
            permission: acl.permission,
            operation: acl.operation.as_str(),
            resource_type: acl.resource_type.as_str(),
            pattern_type: acl.pattern_type,
            name: acl.name.clone(),
            host: acl.host.map_or_else(|| "*".to_owned(), |host| host.to_string()),
        }
    }
}

/// A predefined set of ACLs (a template) for a common kind of client, such as a producer, applied to one principal.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"template": "consumer", "principal": "User:alice", "topic": {"name": "flights"}, "group": {"prefix": "alice-"}}))]
struct Grant {
    /// Which predefined set of ACLs to use. `producer` writes to `topic`. `consumer` reads `topic` in `group`.
    /// `browser_tail` reads `topic`. `operator` manages the cluster and all topics and groups, but reads and writes no
    /// records.
    #[schema(value_type = String, pattern = "^(producer|consumer|browser_tail|operator)$")]
    template: Template,
    /// `User:NAME`, `Group:NAME`, or `User:*` for every user.
    principal: String,
    #[schema(value_type = NameOrPrefix, required = false)]
    topic: Option<NameOrPrefix>,
    #[schema(value_type = NameOrPrefix, required = false)]
    group: Option<NameOrPrefix>,
    /// The IP address from which the client connects, or `*` (the default) for all.
    #[schema(nullable = false)]
    host: Option<String>,
}

impl Grant {
    fn read(self, pointer: &str) -> Result<Vec<security::Acl>, ApiError> {
        let principal = read_principal(&self.principal, &format!("{pointer}/principal"))?;
        let host = read_host(self.host.as_deref(), pointer)?;
        let permissions = self.template.permissions();
        let all = (PatternType::Literal, ANY_NAME.to_owned());
        let read = |given: Option<NameOrPrefix>, resource_type: ResourceType| {
            let pointer = format!("{pointer}/{}", resource_type.as_str());
            let field = resource_type.as_str();
            let is_needed =
                self.template != Template::Operator && permissions.iter().any(|(own, _)| *own == resource_type);
            match (given.map(|it| it.read(&pointer, resource_type == ResourceType::Topic)).transpose()?, is_needed) {
                (None, true) => {
                    Err(ApiError::invalid(pointer, "required", format!("this ACL template needs a {field}")))
                }
                (Some(_), false) => Err(ApiError::invalid(
                    pointer,
                    "not-allowed",
                    format!("this ACL template takes no {field}; remove the field"),
                )),
                (Some(it), _) if it.text() == ANY_NAME => {
                    Err(ApiError::invalid(pointer, "pattern", "to match all names, use an empty prefix, not '*'"))
                }
                (Some(NamePattern::Name(name)), _) => Ok((PatternType::Literal, name)),
                (Some(NamePattern::Prefix(prefix)), _) if !prefix.is_empty() => Ok((PatternType::Prefixed, prefix)),
                _ => Ok(all.clone()),
            }
        };
        let topic = read(self.topic, ResourceType::Topic)?;
        let group = read(self.group, ResourceType::Group)?;
        let acl = |&(resource_type, operation): &(ResourceType, Operation)| {
            let (pattern_type, name) = match resource_type {
                ResourceType::Topic => topic.clone(),
                ResourceType::Group => group.clone(),
                ResourceType::Cluster | ResourceType::TransactionalId => all.clone(),
            };
            security::Acl {
                principal: principal.clone(),
                resource_type,
                pattern_type,
                name,
                operation,
                permission: Permission::Allow,
                host,
            }
        };
        Ok(permissions.iter().map(acl).collect())
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ListAclsQuery {
    /// List only the ACLs with exactly this principal.
    #[param(nullable = false)]
    principal: Option<String>,
    /// List only the ACLs with this resource type.
    #[param(nullable = false, value_type = Option<String>, pattern = "^(topic|group|transactional_id|cluster)$")]
    resource_type: Option<ResourceType>,
    /// List only the ACLs that match this name: literally, by a prefix, or by `*`.
    #[param(nullable = false)]
    name: Option<String>,
    /// Maximum number of ACLs in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A page of ACLs, ordered by principal.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct AclPage {
    /// The ACLs of this page.
    items: Vec<AclDetail>,
    /// The token for the next page; absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// List ACLs
#[utoipa::path(
    get, path = "/v1/security/acls", operation_id = "listAcls", tag = "security", params(ListAclsQuery),
    responses((status = 200, description = "A page of ACLs", body = AclPage))
)]
async fn list_acls(state: ApiState, Query(query): Query<ListAclsQuery>) -> Result<JsonBody<AclPage>, ApiError> {
    let accounts = state.gateway()?.describe_accounts()?;
    let limit = read_limit(query.limit)?;
    let principal = query.principal.map(|text| read_principal(&text, "?principal")).transpose()?;
    let read_token = |token: String| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token).ok()?).ok();
    let after: Option<security::Acl> =
        query.page_token.map(|token| read_token(token).ok_or_else(wrong_page_token)).transpose()?;
    let is_wanted = |acl: &&security::Acl| {
        let matches = |name: &String| match acl.pattern_type {
            PatternType::Literal => {
                acl.name == *name || (acl.name == ANY_NAME && acl.resource_type != ResourceType::Cluster)
            }
            PatternType::Prefixed => name.starts_with(&acl.name),
        };
        query.resource_type.is_none_or(|wanted| wanted == acl.resource_type) && query.name.as_ref().is_none_or(matches)
    };
    let mut acls: Vec<_> =
        accounts.acls().list(principal.as_ref(), after.as_ref()).filter(is_wanted).take(limit + 1).collect();
    let next_page_token =
        end_page(&mut acls, limit, |last| URL_SAFE_NO_PAD.encode(serde_json::to_vec(last).unwrap_or_default()));
    Ok(JsonBody(AclPage { items: acls.into_iter().map(AclDetail::from).collect(), next_page_token }))
}

/// Changes to ACLs, at most 1,000 in total.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"grant": [{"template": "producer", "principal": "User:alice", "topic": {"name": "flights"}}]}))]
struct AlterAcls {
    /// ACLs to add.
    #[schema(max_items = 1000)]
    #[serde(default)]
    add: Vec<Acl>,
    /// ACLs to remove. An ACL is removed only if all its fields match.
    #[schema(max_items = 1000)]
    #[serde(default)]
    remove: Vec<Acl>,
    /// Predefined sets of ACLs (templates) to add.
    #[schema(max_items = 1000)]
    #[serde(default)]
    grant: Vec<Grant>,
    /// Predefined sets of ACLs (templates) to remove.
    #[schema(max_items = 1000)]
    #[serde(default)]
    revoke: Vec<Grant>,
}

/// The ACLs that a request changed.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"added": [], "removed": []}))]
struct AclChanges {
    /// The ACLs that were added, excluding any that already existed.
    added: Vec<AclDetail>,
    /// The ACLs that existed and were removed.
    removed: Vec<AclDetail>,
}

/// Add and remove ACLs
///
/// Applies all changes atomically, removals first. The request is safe to retry. Subscriptions that lose their
/// permission are closed.
#[utoipa::path(
    patch, path = "/v1/security/acls", operation_id = "alterAcls", tag = "security", request_body = AlterAcls,
    responses((status = 200, description = "The ACLs that changed", body = AclChanges))
)]
async fn alter_acls(state: ApiState, _: Query<NoParameters>, body: Json<AlterAcls>) -> Result<Response, ApiError> {
    let AlterAcls { add, remove, grant, revoke } = body.value;
    let too_many = || ApiError::invalid("", "too-many", format!("a request can change at most {CHANGES_MAX} ACLs"));
    let mut room = CHANGES_MAX;
    let mut read = |(field, acls): (&str, Vec<Acl>), (template_field, grants): (&str, Vec<Grant>)| {
        let acls = acls.into_iter().enumerate().map(|(n, acl)| acl.read(&format!("/{field}/{n}")).map(|acl| vec![acl]));
        let mut all = Vec::new();
        for some in
            acls.chain(grants.into_iter().enumerate().map(|(n, grant)| grant.read(&format!("/{template_field}/{n}"))))
        {
            let some = some?;
            room = room.checked_sub(some.len()).ok_or_else(too_many)?;
            all.extend(some);
        }
        Ok::<_, ApiError>(all)
    };
    let add = read(("add", add), ("grant", grant))?;
    let remove = read(("remove", remove), ("revoke", revoke))?;
    let (added, removed) = state.gateway()?.alter_acls(add, remove).await?;
    let changes = AclChanges {
        added: added.iter().map(AclDetail::from).collect(),
        removed: removed.iter().map(AclDetail::from).collect(),
    };
    Ok((body.ignored, JsonBody(changes)).into_response())
}

/// A permission to check.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "operation": "read", "resource_type": "topic", "name": "flights"}))]
struct AclCheck {
    /// `User:NAME`.
    principal: String,
    /// The groups that the user's identity provider reports, as `Group:NAME`. If the user is stored in the cluster, its
    /// stored groups are added.
    #[schema(nullable = false, max_items = 1000)]
    groups: Option<Vec<String>>,
    /// The client's IP address. If it is omitted, ACLs for a specific address do not apply.
    #[schema(nullable = false)]
    host: Option<String>,
    /// The operation to check.
    #[schema(value_type = String, pattern = "^(read|write|create|delete|alter|describe|describe_configs|alter_configs)$")]
    operation: Operation,
    /// `topic`, `group`, `transactional_id` or `cluster`.
    #[schema(value_type = String, pattern = "^(topic|group|transactional_id|cluster)$")]
    resource_type: ResourceType,
    /// The name of the topic, the group or the transactional id.
    #[schema(nullable = false, max_length = 255)]
    name: Option<String>,
}

/// Whether an operation is allowed, and why.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "allowed": false, "reason": "no_acl", "detail": "no ACL allows User:alice 'read' on topic 'flights'", "acls": []
}))]
struct AclDecision {
    /// Whether the operation is allowed.
    allowed: bool,
    /// Why the operation is allowed or denied: `super_user`, `allowed`, `denied`, `no_acl` or `internal_topic`.
    reason: &'static str,
    /// A human-readable explanation of `reason`.
    detail: String,
    /// The ACLs that deny the operation or, if there are none, the ACLs that allow it.
    acls: Vec<AclDetail>,
}

/// Check a permission
///
/// Reports whether the ACLs allow a principal to perform an operation, and which ACLs decide that. A token's scope can
/// restrict access further.
#[utoipa::path(
    post, path = "/v1/security/acls/check", operation_id = "checkAcl", tag = "security", request_body = AclCheck,
    responses((status = 200, description = "The answer", body = AclDecision))
)]
async fn check_acl(state: ApiState, _: Query<NoParameters>, body: Json<AclCheck>) -> Result<Response, ApiError> {
    let AclCheck { principal, groups, host, operation, resource_type, name } = body.value;
    if operation == Operation::All {
        return Err(ApiError::invalid("/operation", "operation", "specify a single operation to check, not `all`"));
    }
    require_range("/groups", groups.as_ref().map_or(0, Vec::len), 0, 1_000)?;
    let groups = groups.iter().flatten().map(|group| read_principal(group, "/groups")).collect::<Result<_, _>>()?;
    let who = Identity::new(Method::Jwt, read_principal(&principal, "/principal")?, groups, None);
    let resource = Resource { resource_type, name: &read_name(resource_type, name, "")? };
    resource.check(operation).map_err(|fault| refused(fault, ""))?;
    let Explanation { reason, acls } =
        state.gateway()?.explain(&who, read_host(host.as_deref(), "")?, operation, resource)?;
    let permission = format!("{principal} '{}' on {resource}", operation.as_str());
    let (allowed, reason, detail) = match reason {
        AccessReason::SuperUser => (true, "super_user", format!("{principal} is a super user (super.users)")),
        AccessReason::Allowed => (true, "allowed", format!("an ACL allows {permission}, and none denies it")),
        AccessReason::Denied => (false, "denied", format!("an ACL denies {permission}")),
        AccessReason::NoAcl => (false, "no_acl", format!("no ACL allows {permission}")),
        AccessReason::InternalTopic => {
            (false, "internal_topic", format!("{resource} is internal, and {principal} may not describe the cluster"))
        }
    };
    Ok((
        body.ignored,
        JsonBody(AclDecision { allowed, reason, detail, acls: acls.iter().map(AclDetail::from).collect() }),
    )
        .into_response())
}
