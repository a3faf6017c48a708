//! Defines the permission that each route requires, which is checked before the request body is read.
//!
//! The gateway checks the permission again, and also checks the topics named in the body. A route without a rule is
//! restricted to administrators.

use std::borrow::Cow;
use std::collections::HashMap;

use axum::http::Method;
use percent_encoding::percent_decode_str;
use tidegate_cluster::{Error, Gateway};
use tidegate_model::security::{AuditKind, Operation, RequestKind, Resource, ResourceType};
use tidegate_types::acl::scoped::{Protocol, ScopeRule};
use utoipa::openapi::OpenApi;

use crate::operation_list::{Endpoint, endpoints};

/// The authorization that a request requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The route needs no credential.
    Public,
    /// The handler decides whether it needs a credential.
    Optional,
    /// Any valid credential. The response has only what the caller may see.
    Authenticated,
    /// The caller needs this permission on the resource named in the path or, if there is none, in the body.
    Permission(Operation, ResourceType),
    /// `alter` on the cluster, with a credential that is not restricted by a scope.
    Administrator,
}

const fn topic(operation: Operation) -> Need {
    Need::Permission(operation, ResourceType::Topic)
}

const fn group(operation: Operation) -> Need {
    Need::Permission(operation, ResourceType::Group)
}

const fn cluster(operation: Operation) -> Need {
    Need::Permission(operation, ResourceType::Cluster)
}

const CHANGE: Option<AuditKind> = Some(AuditKind::Change);

/// The access rules of the HTTP API. Each row has a required authorization, the kind of audit event to write, and the
/// space-separated ids of the operations that it applies to.
const RULES: &[(Need, Option<AuditKind>, &str)] = &[
    (Need::Public, None, "getLiveness getOpenApi getSignInMethods"),
    (Need::Optional, None, "getReadiness openSocket"),
    (Need::Authenticated, None, "getLimits listNodes getNode getCaller listTokens"),
    (Need::Authenticated, None, "listTopics listTopicStats kafkaRestListTopics listGroups listGroupStats listQueues"),
    (Need::Authenticated, Some(AuditKind::Token), "createToken createTicket revokeToken createSession deleteSession"),
    (topic(Operation::Describe), None, "getTopic getTopicStats getTopicHistory getOffsets"),
    (topic(Operation::Describe), CHANGE, "ensureTopic alterTopic"),
    (topic(Operation::Create), CHANGE, "createTopic beginRestore finishRestore"),
    (topic(Operation::Delete), CHANGE, "deleteTopic trimPartition"),
    (
        topic(Operation::Write),
        None,
        "produceRecords produceToPartition produceRaw produceValues produceStream produceBatches",
    ),
    (
        topic(Operation::Write),
        None,
        "kafkaRestProduce kafkaRestProduceToPartition initProducer bindProducer unbindProducer",
    ),
    (
        topic(Operation::Read),
        None,
        "fetchRecords fetchValue fetchBatches fetchPartitions followTopic searchTopic exportCsv exportNdjson",
    ),
    (topic(Operation::Read), None, "fetchKeyValue fetchKeyRecords listKeys"),
    (topic(Operation::Write), None, "deleteKey"),
    (topic(Operation::Read), None, "readStream readTopicStream"),
    (topic(Operation::Write), None, "createStream appendToStream deleteStream"),
    (topic(Operation::Write), None, "createTopicStream appendToTopicStream deleteTopicStream"),
    (topic(Operation::Write), None, "executeTransaction beginTransaction writeTransactionStep"),
    (Need::Authenticated, None, "commitTransaction getTransaction listTransactions"),
    (Need::Authenticated, CHANGE, "abortTransaction"),
    (Need::Permission(Operation::Write, ResourceType::TransactionalId), None, "claimTransactionalId"),
    (group(Operation::Describe), None, "getGroup getGroupLag getGroupOffsets getGroupStats"),
    (
        group(Operation::Read),
        None,
        "joinGroup heartbeat pollGroup leaveGroup leaveGroupByPost commitMemberOffsets commitOffsets",
    ),
    (group(Operation::Read), None, "resetOffsets"),
    (group(Operation::Describe), None, "getQueue getQueuePositions getQueueStats"),
    (group(Operation::Read), None, "receiveRecords receiveValue settleRecords settleRecord peekQueue exportQueue"),
    (group(Operation::Read), CHANGE, "ensureQueue seekQueue redriveDeadLetters discardDeadLetters"),
    (group(Operation::Read), None, "getJob"),
    (group(Operation::Read), CHANGE, "cancelJob retryJob resendJob retryFailedJobs deadLetterFailedJobs"),
    (group(Operation::AlterConfigs), CHANGE, "alterQueue importQueue deletePush rotatePushSecret testPush"),
    (group(Operation::Delete), CHANGE, "deleteGroup deleteOffsets deleteQueue"),
    (
        cluster(Operation::Describe),
        None,
        "getMetrics getCluster getClusterStats getQuorum planUpgrade planReassignment listReassignments getReassignment",
    ),
    (
        cluster(Operation::Describe),
        None,
        "listUsers getUser listFailedLogins listAcls checkAcl listQuotas listUsage listProducerNames",
    ),
    (cluster(Operation::DescribeConfigs), None, "getClusterConfig"),
    (cluster(Operation::AlterConfigs), CHANGE, "alterClusterConfig"),
    (cluster(Operation::Alter), CHANGE, "addNode removeNode replaceNode drainNode undrainNode finalizeUpgrade"),
    (cluster(Operation::Alter), CHANGE, "electLeaders createReassignment cancelReassignment"),
    (
        Need::Administrator,
        CHANGE,
        "putUser deleteUser createKey alterAcls setQuota unbindProducerNames exportAccounts importAccounts",
    ),
];

/// Routes that are not in the OpenAPI document and expose no cluster data.
const PUBLIC_PAGES: [&str; 10] = [
    "/",
    "/asyncapi.json",
    "/docs",
    "/docs/",
    "/docs/openapi.json",
    "/docs/{*file}",
    "/console",
    "/console/",
    "/console/{*path}",
    "/tidegate.js",
];

impl Need {
    /// Returns an operation's required authorization and the kind of its audit events.
    pub fn of(operation_id: &str) -> Option<(Self, Option<AuditKind>)> {
        RULES
            .iter()
            .find(|(.., ids)| ids.split(' ').any(|id| id == operation_id))
            .map(|(need, audit, _)| (*need, *audit))
    }

    /// Describes the requirement for the OpenAPI document.
    pub fn text(self) -> String {
        match self {
            Self::Public => "public".to_owned(),
            Self::Optional => "optional".to_owned(),
            Self::Authenticated => "authenticated".to_owned(),
            Self::Permission(operation, resource_type) => format!("{} {}", operation.as_str(), resource_type.as_str()),
            Self::Administrator => "administrator".to_owned(),
        }
    }
}

/// The access rule of one operation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    pub(crate) need: Need,
    pub(crate) audit: Option<AuditKind>,
    pub(crate) kind: RequestKind,
    /// The index of the URL path segment that names the resource to authorize.
    segment: Option<usize>,
    scoped: Option<ScopeRule>,
}

impl Rule {
    const fn plain(need: Need) -> Self {
        Self { need, audit: None, kind: RequestKind::Ordinary, segment: None, scoped: Some(ScopeRule::Open) }
    }

    /// Whether the operation requires a permission on the cluster.
    pub(crate) const fn is_for_operators(self) -> bool {
        matches!(self.need, Need::Administrator | Need::Permission(_, ResourceType::Cluster))
    }

    /// Checks that the caller has the permission that this route requires.
    ///
    /// # Errors
    /// [`Error::Access`].
    pub(crate) fn check(self, caller: &Gateway, path: &str) -> Result<(), Error> {
        // The administrator check rejects every scoped credential itself, with a more specific error.
        if matches!(self.scoped, None | Some(ScopeRule::Refused)) && self.need != Need::Administrator {
            caller.require_scope_rule(|| self.scoped)?;
        }
        match (self.need, self.segment) {
            (Need::Administrator, _) => caller.authorize_administrator(),
            (Need::Permission(operation, ResourceType::Cluster), _) => caller.authorize(operation, Resource::CLUSTER),
            // The gateway decides later whether a token with `scope.keys` may use the request's keys.
            (Need::Permission(operation, ResourceType::Topic), Some(segment)) => {
                caller.authorize_some_keys(operation, &decoded_segment(path, segment))
            }
            (Need::Permission(operation, resource_type), Some(segment)) => {
                caller.authorize(operation, Resource { resource_type, name: &decoded_segment(path, segment) })
            }
            (Need::Public | Need::Optional | Need::Authenticated | Need::Permission(..), _) => Ok(()),
        }
    }
}

/// Returns the percent-decoded path segment at `index`; empty if the path is shorter. This runs for every request, so
/// it avoids `str::split`, which is slow on short strings.
fn decoded_segment(path: &str, index: usize) -> Cow<'_, str> {
    let mut segments = path.as_bytes().split(|byte| *byte == b'/');
    let start: usize = segments.by_ref().take(index).map(|segment| segment.len() + 1).sum();
    let text = segments.next().map_or("", |segment| &path[start..][..segment.len()]);

    if text.bytes().any(|byte| byte == b'%') { percent_decode_str(text).decode_utf8_lossy() } else { text.into() }
}

/// The access rules of all routes, keyed by path template and then by HTTP method.
#[derive(Debug)]
pub(crate) struct Rules(HashMap<String, Vec<(&'static str, Rule)>>);

impl Rules {
    pub(crate) fn new(document: &OpenApi) -> Self {
        let mut rules: HashMap<_, Vec<_>> = HashMap::new();
        for Endpoint { method, path: template, operation } in endpoints(document) {
            let id = operation.operation_id.as_deref().unwrap_or_default();
            let (need, audit) = Need::of(id).unwrap_or((Need::Administrator, None));
            let kind = match id {
                "commitTransaction" | "abortTransaction" | "settleRecords" | "settleRecord" => RequestKind::Ending,
                _ => RequestKind::Ordinary,
            };
            let segment = template
                .split('/')
                .position(|segment| matches!(segment, "{topic}" | "{group}" | "{queue}" | "{transactional_id}"));
            rules
                .entry(template.to_owned())
                .or_default()
                .push((method, Rule { need, audit, kind, segment, scoped: ScopeRule::of(Protocol::Http, id) }));
        }
        Self(rules)
    }

    /// Looks up a request's access rule. `template` is the path pattern of the matched route, if any.
    pub(crate) fn of(&self, method: &Method, template: Option<&str>, path: &str) -> Rule {
        let Some(template) = template else {
            return Rule::plain(if path == "*" { Need::Public } else { Need::Authenticated });
        };
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        match self.0.get(template).map(|rules| rules.iter().find(|(known, _)| *known == method)) {
            Some(Some((_, rule))) => *rule,
            // Load balancers check health with OPTIONS. On other paths, an unsupported method gets 405.
            Some(None) => {
                Rule::plain(if matches!(template, "/livez" | "/readyz") { Need::Public } else { Need::Authenticated })
            }
            None => Rule::plain(if PUBLIC_PAGES.contains(&template) { Need::Public } else { Need::Administrator }),
        }
    }
}

#[cfg(test)]
mod tests {
    use utoipa::openapi::path::{HttpMethod, OperationBuilder};

    use super::*;
    use crate::operation_list::committed_document;

    /// Each operation has exactly one rule, and each rule has its operation.
    #[test]
    fn rules_and_operations_agree() {
        let document = committed_document();
        let mut operations: Vec<_> =
            endpoints(&document).into_iter().map(|it| it.operation.operation_id.clone().unwrap()).collect();
        let mut ruled: Vec<_> = RULES.iter().flat_map(|(.., ids)| ids.split(' ')).collect();
        operations.sort_unstable();
        ruled.sort_unstable();
        assert_eq!(operations, ruled);
    }

    /// The permission check sees the same percent-decoded resource name as the handler.
    #[test]
    fn segments_are_decoded() {
        assert_eq!(
            [0, 1, 2, 3, 4, 5].map(|index| decoded_segment("/ä//a%2Fb/c", index)),
            ["", "ä", "", "a/b", "c", ""]
        );
    }

    /// A route without a rule is restricted to administrators.
    #[test]
    fn forgotten_routes_are_for_administrators() {
        let mut document = OpenApi::default();
        let operation = OperationBuilder::new().operation_id(Some("getNew"));
        document.paths.add_path_operation("/v1/new", vec![HttpMethod::Get], operation);

        let rules = Rules::new(&document);
        for template in ["/v1/new", "/undocumented"] {
            assert_eq!(rules.of(&Method::HEAD, Some(template), template).need, Need::Administrator);
        }
    }
}
