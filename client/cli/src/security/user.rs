//! Implements the `user` commands, which manage the cluster's users and their passwords, groups and API keys.

use serde::Serialize;
use tidegate_client::Client;
use tidegate_client::security::{Acl, AclFilter, FailedLogins, TokenInfo, User, UserChange};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::shown;
use tidegate_transfer::terminal::output::{Field, OutputStyle, styled_table};

use super::token::{TokenArguments, show_created};
use super::words::{listed, safe};
use super::{acl, prompt, token};
use crate::invocation::Invocation;

/// The subcommands of `user`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user. The user has no permissions until an ACL grants them
    #[command(
        after_help = "Examples:\n  tidegate user create billing\n  tidegate user create anna --with-password --group ops"
    )]
    Create {
        /// The user's name: 1 to 64 letters, digits, '.', '_', '@' and '-'
        user: String,
        /// Set a password, which is read from the terminal or from standard input
        #[arg(long)]
        with_password: bool,
        /// Add the user to this user group; can be repeated
        #[arg(long = "group", value_name = "NAME")]
        groups: Vec<String>,
    },
    /// List the users
    #[command(after_help = "Examples:\n  tidegate user list")]
    List,
    /// List the client addresses with recent failed logins on this node, and whether they are throttled
    #[command(after_help = "Examples:\n  tidegate user failed-logins")]
    FailedLogins,
    /// Show a user with its ACLs, tokens and API keys
    #[command(after_help = "Examples:\n  tidegate user describe anna")]
    Describe {
        /// The user's name
        user: String,
    },
    /// Set a user's password, which is read from the terminal or from standard input
    #[command(after_help = "Examples:\n  tidegate user passwd anna\n  tidegate user passwd anna < password.txt")]
    Passwd {
        /// The user's name
        user: String,
    },
    /// Replace the groups that a user belongs to. ACLs refer to these groups as Group:NAME
    #[command(after_help = "Examples:\n  tidegate user groups anna ops billing\n  tidegate user groups anna --none")]
    Groups {
        /// The user's name
        user: String,
        /// The groups' names
        #[arg(value_name = "GROUP", required_unless_present = "none")]
        groups: Vec<String>,
        /// Remove the user from all groups
        #[arg(long, conflicts_with = "groups")]
        none: bool,
    },
    /// Create an API key for a user and print it. The key is shown only once, and by default never expires
    #[command(after_help = "Examples:\n  tidegate user key billing > billing.token\n  \
                            tidegate user key billing --name reports --action read --topic orders --expires 90d")]
    Key {
        /// The user's name
        user: String,
        #[command(flatten)]
        settings: Box<TokenArguments>,
    },
    /// Delete a user with its tokens, API keys, ACLs and quota
    #[command(after_help = "Examples:\n  tidegate user delete anna --yes")]
    Delete {
        /// The user's name
        user: String,
        /// Confirm the deletion
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(command: &UserCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(async {
        let client = invocation.client()?;
        match command {
            UserCommand::Create { user, with_password, groups } => {
                match invocation.watched(client.describe_user(user)).await {
                    Ok(_) => return Err(Failure::Local(format!("user {user} exists already"))),
                    Err(error) if error.problem().is_some_and(|problem| problem.code == "user-not-found") => {}
                    Err(error) => return Err(error.into()),
                }
                let password = if *with_password { Some(prompt::new_password().await?) } else { None };
                let (created, _) = invocation
                    .watched(client.put_user(user, &UserChange { password, groups: Some(groups.clone()) }))
                    .await?;
                output.change(&created, &format!("user {user} is created"))
            }
            UserCommand::List => {
                let users = invocation.watched(invocation.read_client()?.list_users()).await?;
                output.list(&users, |user| safe(&user.name), |style| table(style, &users))
            }
            UserCommand::FailedLogins => {
                let failed = invocation.watched(invocation.read_client()?.list_failed_logins()).await?;
                output.list(&failed, |entry| safe(&entry.address), |style| failures_table(style, &failed))
            }
            UserCommand::Describe { user } => {
                let details = invocation.watched(Details::of(&invocation.read_client()?, user)).await?;
                output.named(user, &details, |style| details.text(style))
            }
            UserCommand::Passwd { user } => {
                // Check that the user exists, because changing an unknown user would create it.
                invocation.watched(client.describe_user(user)).await?;
                let change = UserChange { password: Some(prompt::new_password().await?), groups: None };
                output.change(
                    &invocation.watched(client.put_user(user, &change)).await?.0,
                    &format!("the password of {user} is set"),
                )
            }
            UserCommand::Groups { user, groups, .. } => {
                invocation.watched(client.describe_user(user)).await?;
                let (changed, _) = invocation
                    .watched(client.put_user(user, &UserChange { password: None, groups: Some(groups.clone()) }))
                    .await?;
                output.change(&changed, &format!("groups of {user}: {}", listed(&changed.groups)))
            }
            UserCommand::Key { user, settings } => {
                show_created(&invocation.watched(client.create_key(user, &settings.settings()?)).await?, output)
            }
            UserCommand::Delete { user, yes } => {
                let found = invocation.watched(client.describe_user(user)).await?;
                if !yes {
                    let plan = format!(
                        "user {user} would be deleted with its tokens, API keys, ACLs and quota; confirm with --yes"
                    );
                    return Err(Failure::Unconfirmed(plan));
                }
                super::token::warn_of_effects(&invocation.watched(client.delete_user(user)).await?, output);
                output.change(&found, &format!("user {user} is deleted"))
            }
        }
    })
}

/// The result of `user describe`.
#[derive(Serialize)]
struct Details {
    #[serde(flatten)]
    user: User,
    acls: Vec<Acl>,
    tokens: Vec<TokenInfo>,
}

impl Details {
    async fn of(client: &Client, name: &str) -> Result<Self, Failure> {
        let user = client.describe_user(name).await?;
        let acls =
            client.list_acls(&AclFilter { principal: Some(user.principal.clone()), ..AclFilter::default() }).await?;
        let mut tokens = client.list_tokens(Some(&user.principal)).await?;
        tokens.sort_by_key(|token| token.created_at);
        Ok(Self { user, acls, tokens })
    }

    fn text(&self, style: OutputStyle) -> String {
        let mut tables = vec![table(style, std::slice::from_ref(&self.user))];
        tables.extend((!self.acls.is_empty()).then(|| acl::table(style, &self.acls)));
        tables.extend((!self.tokens.is_empty()).then(|| token::table(style, &self.tokens)));
        tables.iter().map(|table| table.trim_end()).collect::<Vec<_>>().join("\n\n")
    }
}

fn table(style: OutputStyle, users: &[User]) -> String {
    let row = |user: &User| {
        let password = if user.has_password { "yes" } else { "no" }.to_owned();
        [safe(&user.name), listed(&user.groups), password, shown(user.created_at)].map(Field::from).into()
    };
    styled_table(style, &["USER", "GROUPS", "PASSWORD", "CREATED"], users.iter().map(row))
}

fn failures_table(style: OutputStyle, failed: &[FailedLogins]) -> String {
    let row = |entry: &FailedLogins| {
        let throttled = if entry.throttled { "yes" } else { "no" }.to_owned();
        [safe(&entry.address), entry.failures.to_string(), throttled, listed(&entry.users)].map(Field::from).into()
    };
    styled_table(style, &["ADDRESS", "FAILURES", "THROTTLED", "USERS"], failed.iter().map(row))
}
