//! Implements the `acl` commands, which list, change and check access control lists.

use tidegate_client::security::{
    Acl, AclChange, AclCheck, AclFilter, AclTemplate, Grant, NamePattern, Operation, PatternType, Permission,
};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{CellColor, Field, OutputStyle, paint, styled_table};

use super::words::{Resource, api_name, operation, principal, resource_text, safe};
use crate::invocation::Invocation;

/// The subcommands of `acl`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum AclCommand {
    /// List ACLs
    #[command(
        after_help = "Examples:\n  tidegate acl list\n  tidegate acl list --principal User:anna --resource topic:orders"
    )]
    List(ListArguments),
    /// Add ACLs that allow or deny operations. A deny ACL overrides every allow ACL
    #[command(
        after_help = "Examples:\n  tidegate acl add User:anna read,write topic:orders\n  tidegate acl add Group:ops describe cluster\n  \
                            tidegate acl add 'User:*' all 'topic:payroll.*' --deny"
    )]
    Add(RuleArguments),
    /// Remove ACLs. Takes the same arguments as `acl add`
    #[command(after_help = "Examples:\n  tidegate acl remove User:anna write topic:orders")]
    Remove(RuleArguments),
    /// Add the ACLs for a common role, such as producer or consumer
    #[command(after_help = "Examples:\n  tidegate acl grant producer User:shop --topic orders\n  \
                            tidegate acl grant consumer User:billing --topic orders --group-prefix billing.\n  \
                            tidegate acl grant operator Group:ops")]
    Grant(GrantArguments),
    /// Remove a role's ACLs, even if the principal also needs some of them for another role
    #[command(after_help = "Examples:\n  tidegate acl revoke producer User:shop --topic orders")]
    Revoke(GrantArguments),
    /// Check whether a principal may perform an operation, and explain why; exit code 6 if it is denied
    #[command(after_help = "Examples:\n  tidegate acl check User:anna read topic:orders\n  \
                            tidegate acl check User:sso/ben alter cluster --member-of sso/ops")]
    Check(CheckArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArguments {
    /// List only ACLs for this principal
    #[arg(long, value_parser = principal)]
    principal: Option<String>,
    /// List only ACLs for this resource: topic:NAME, group:NAME, transactional_id:NAME or cluster
    #[arg(long, value_parser = Resource::parse)]
    resource: Option<Resource>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RuleArguments {
    /// User:NAME, Group:NAME, or User:* for all users
    #[arg(value_parser = principal)]
    principal: String,
    /// Comma-separated: read, write, create, delete, alter, describe, describe_configs, alter_configs,
    /// idempotent_write or all
    #[arg(value_parser = operations)]
    operations: Operations,
    /// topic:NAME, group:NAME, transactional_id:NAME or cluster. End the name with * to match a prefix
    #[arg(value_parser = Resource::parse)]
    resource: Resource,
    /// Deny the operations instead of allowing them
    #[arg(long)]
    deny: bool,
    /// The ACL applies only to clients with this IP address
    #[arg(long, value_name = "ADDRESS", default_value = "*", hide_default_value = true)]
    host: String,
}

/// The operations in one comma-separated argument. The alias keeps clap from treating the `Vec` as several arguments.
type Operations = Vec<Operation>;

fn operations(text: &str) -> Result<Operations, String> {
    text.split(',').map(operation).collect()
}

#[derive(Debug, clap::Args)]
pub(crate) struct GrantArguments {
    /// The role: producer or browser-tail (both require a topic), consumer (requires a topic and a group), or operator
    #[arg(value_parser = template)]
    template: AclTemplate,
    /// User:NAME, Group:NAME, or User:* for all users
    #[arg(value_parser = principal)]
    principal: String,
    /// The topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// All topics whose names begin with this text
    #[arg(long, value_name = "PREFIX", conflicts_with = "topic")]
    topic_prefix: Option<String>,
    /// The consumer group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// All consumer groups whose names begin with this text
    #[arg(long, value_name = "PREFIX", conflicts_with = "group")]
    group_prefix: Option<String>,
    /// The ACLs apply only to clients with this IP address
    #[arg(long, value_name = "ADDRESS")]
    host: Option<String>,
}

fn template(text: &str) -> Result<AclTemplate, String> {
    api_name(text).ok_or_else(|| "the role must be producer, consumer, browser-tail or operator".to_owned())
}

#[derive(Debug, clap::Args)]
pub(crate) struct CheckArguments {
    /// User:NAME or Group:NAME
    #[arg(value_parser = principal)]
    principal: String,
    /// read, write, create, delete, alter, describe, describe_configs, alter_configs or idempotent_write
    #[arg(value_parser = operation)]
    operation: Operation,
    /// topic:NAME, group:NAME, transactional_id:NAME or cluster
    #[arg(value_parser = Resource::parse)]
    resource: Resource,
    /// Assume that an identity provider lists the principal in this user group; can be repeated
    #[arg(long, value_name = "GROUP")]
    member_of: Vec<String>,
    /// The client's IP address
    #[arg(long, value_name = "ADDRESS")]
    host: Option<String>,
}

impl RuleArguments {
    fn acls(&self) -> Vec<Acl> {
        let acl = |operation: &Operation| Acl {
            principal: self.principal.clone(),
            permission: if self.deny { Permission::Deny } else { Permission::Allow },
            operation: *operation,
            resource_type: self.resource.kind,
            pattern_type: self.resource.pattern,
            name: self.resource.name.clone(),
            host: self.host.clone(),
        };
        self.operations.iter().map(acl).collect()
    }
}

impl GrantArguments {
    fn grants(&self) -> Result<Vec<Grant>, Failure> {
        let pattern = |name: &Option<String>, prefix: &Option<String>| {
            name.clone().map(NamePattern::Name).or(prefix.clone().map(NamePattern::Prefix))
        };
        let topic = pattern(&self.topic, &self.topic_prefix);
        let group = pattern(&self.group, &self.group_prefix);
        let (needed, rule) = match self.template {
            AclTemplate::Producer | AclTemplate::BrowserTail => {
                ((true, false), "needs --topic or --topic-prefix, and takes no group")
            }
            AclTemplate::Consumer => ((true, true), "needs --topic or --topic-prefix, and --group or --group-prefix"),
            AclTemplate::Operator => ((false, false), "takes no topic and no group"),
        };
        if (topic.is_some(), group.is_some()) != needed {
            return Err(Failure::Usage(format!("this role {rule}")));
        }
        Ok(vec![Grant {
            template: self.template,
            principal: self.principal.clone(),
            topic,
            group,
            host: self.host.clone(),
        }])
    }
}

pub(crate) fn run(command: &AclCommand, invocation: &Invocation) -> Result<(), Failure> {
    let nothing = AclChange::default();
    invocation.block_on(invocation.watched(async {
        match command {
            AclCommand::List(arguments) => list(arguments, invocation).await,
            AclCommand::Add(rule) => alter(&AclChange { add: rule.acls(), ..nothing }, invocation).await,
            AclCommand::Remove(rule) => alter(&AclChange { remove: rule.acls(), ..nothing }, invocation).await,
            AclCommand::Grant(role) => alter(&AclChange { grant: role.grants()?, ..nothing }, invocation).await,
            AclCommand::Revoke(role) => alter(&AclChange { revoke: role.grants()?, ..nothing }, invocation).await,
            AclCommand::Check(arguments) => check(arguments, invocation).await,
        }
    }))
}

async fn list(arguments: &ListArguments, invocation: &Invocation) -> Result<(), Failure> {
    let resource = arguments.resource.as_ref();
    let filter = AclFilter {
        principal: arguments.principal.clone(),
        resource_type: resource.map(|resource| resource.kind),
        name: resource.and_then(Resource::named),
    };
    let mut acls = invocation.read_client()?.list_acls(&filter).await?;
    acls.retain(|acl| resource.is_none_or(|resource| resource.pattern == acl.pattern_type));
    let name = |acl: &Acl| {
        format!(
            "{} {} {} {} {}",
            safe(&acl.principal),
            acl.permission,
            acl.operation,
            resource_text(acl),
            safe(&acl.host)
        )
    };
    invocation.output.list(&acls, name, |style| table(style, &acls))
}

async fn alter(change: &AclChange, invocation: &Invocation) -> Result<(), Failure> {
    let changed = invocation.client()?.alter_acls(change).await?;
    let is_removal = !change.remove.is_empty() || !change.revoke.is_empty();
    // Fail if nothing matched, so that a typo does not look like a successfully removed permission.
    if is_removal && changed.removed.is_empty() {
        return Err(Failure::NotFound("there is no such ACL; `tidegate acl list` lists them".to_owned()));
    }
    invocation.output.result(&changed, |style| match (is_removal, changed.added.is_empty()) {
        (true, _) => format!("removed:\n{}", table(style, &changed.removed)),
        (false, false) => format!("added:\n{}", table(style, &changed.added)),
        (false, true) => "nothing was added: the ACLs exist already".to_owned(),
    })
}

async fn check(arguments: &CheckArguments, invocation: &Invocation) -> Result<(), Failure> {
    if arguments.resource.pattern == PatternType::Prefixed {
        return Err(Failure::Usage("an ACL check applies to one resource, so the name cannot end with *".to_owned()));
    }
    let question = AclCheck {
        principal: arguments.principal.clone(),
        groups: arguments
            .member_of
            .iter()
            .map(|group| format!("Group:{}", group.strip_prefix("Group:").unwrap_or(group)))
            .collect(),
        host: arguments.host.clone(),
        operation: arguments.operation,
        resource_type: arguments.resource.kind,
        name: arguments.resource.named(),
    };
    let decision = invocation.read_client()?.check_acl(&question).await?;
    invocation.output.result(&decision, |style| {
        let label = if decision.allowed {
            paint(style.colour, CellColor::Good, "allowed")
        } else {
            paint(style.colour, CellColor::Bad, "denied")
        };
        let acls = if decision.acls.is_empty() { String::new() } else { table(style, &decision.acls) };
        format!("{label}: {}\n\n{acls}", safe(&decision.detail))
    })?;
    if decision.allowed { Ok(()) } else { Err(Failure::CheckFailed) }
}

pub(super) fn table(style: OutputStyle, acls: &[Acl]) -> String {
    let row = |acl: &Acl| {
        let colour = if acl.permission == Permission::Deny { CellColor::Bad } else { CellColor::Plain };
        let permission = Field::new(colour, acl.permission.to_string());
        vec![
            safe(&acl.principal).into(),
            permission,
            acl.operation.to_string().into(),
            resource_text(acl).into(),
            safe(&acl.host).into(),
        ]
    };
    styled_table(style, &["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "HOST"], acls.iter().map(row))
}
