//! Implements the `token` commands, which create, list and revoke tokens.

use serde_json::json;
use tidegate_client::security::{
    CreatedToken, NamePattern, NewToken, Operation, Revocation, Scope, TokenInfo, WriteRule,
};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::shown;
use tidegate_transfer::terminal::output::{Field, Output, OutputStyle, styled_table};

use super::quota::{RATE_COLUMNS, RateArguments, rate_fields};
use super::words::{end_text, lifetime, listed, operation, principal, safe, scope_text};
use crate::invocation::Invocation;

const CREATE_HELP: &str = "\
Examples:
  TOKEN=$(tidegate token create --action read --topic orders)
  tidegate token create --action read,write --topic-prefix chat. --expires 1h --requests-per-second 20
  tidegate token create --action read,write --topic chat --write-header author=ann --filter 'headers.room == \"a\"'

A token is valid for 10 minutes by default, and for at most 30 days. It never outlives the
credential that created it, and never has more permissions than that credential.";

/// The subcommands of `token`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token for your own principal and print it. The token is shown only once
    #[command(after_help = CREATE_HELP)]
    Create(Box<TokenArguments>),
    /// List your tokens and API keys; administrators see every user's
    #[command(after_help = "Examples:\n  tidegate token list\n  tidegate token list --principal User:anna -o wide")]
    List {
        /// List only this principal's tokens and API keys
        #[arg(long, value_parser = principal)]
        principal: Option<String>,
    },
    /// Revoke a token or an API key, and all tokens that were created with it
    #[command(after_help = "Examples:\n  tidegate token revoke 3f9a1c0e5b7d2a64")]
    Revoke {
        /// The id that `token list` shows
        id: String,
    },
}

/// The settings of a token or an API key.
#[derive(Debug, clap::Args)]
pub(crate) struct TokenArguments {
    /// A name to show in `token list`
    #[arg(long)]
    name: Option<String>,
    /// How long the credential is valid, such as 10m, 12h or 30d
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    expires: Option<u64>,
    /// Allow only these operations, such as read,write, on the resources given with --topic, --group and related flags
    #[arg(long = "action", value_name = "OPERATIONS", value_delimiter = ',', value_parser = operation)]
    actions: Vec<Operation>,
    /// Allow --action on this topic; can be repeated
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// Allow --action on all topics with this prefix; can be repeated
    #[arg(long = "topic-prefix", value_name = "PREFIX")]
    topic_prefixes: Vec<String>,
    /// Allow --action on this consumer group; can be repeated
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// Allow --action on all consumer groups with this prefix; can be repeated
    #[arg(long = "group-prefix", value_name = "PREFIX")]
    group_prefixes: Vec<String>,
    /// Allow --action on this transactional id; can be repeated. End the id with * to match a prefix
    #[arg(long = "transactional-id", value_name = "NAME")]
    transactional_ids: Vec<String>,
    /// Allow --action on the cluster
    #[arg(long)]
    cluster: bool,
    /// Allow only requests that name this record key; can be repeated
    #[arg(long = "key", value_name = "KEY", requires = "actions")]
    keys: Vec<String>,
    /// Allow only requests that name a record key with this prefix; can be repeated
    #[arg(long = "key-prefix", value_name = "PREFIX", requires = "actions")]
    key_prefixes: Vec<String>,
    /// Allow writing only records with this key. End the key with * to match a prefix
    #[arg(long, value_name = "KEY", requires = "actions")]
    write_key: Option<String>,
    /// Header that the node adds to every record written with this credential; can be repeated
    #[arg(long = "write-header", value_name = "NAME=VALUE", requires = "actions", value_parser = header)]
    write_headers: Vec<(String, String)>,
    /// Allow reading only records that match this CEL expression
    #[arg(long, value_name = "EXPRESSION", requires = "actions")]
    filter: Option<String>,
    /// Allow the credential to create tokens, which a credential restricted with --action otherwise cannot do
    #[arg(long)]
    can_mint: bool,
    #[command(flatten)]
    rate: RateArguments,
}

impl TokenArguments {
    pub(super) fn settings(&self) -> Result<NewToken, Failure> {
        let patterns = |names: &[String], prefixes: &[String]| {
            names
                .iter()
                .cloned()
                .map(NamePattern::Name)
                .chain(prefixes.iter().cloned().map(NamePattern::Prefix))
                .collect::<Vec<_>>()
        };
        let topics = patterns(&self.topics, &self.topic_prefixes);
        let groups = patterns(&self.groups, &self.group_prefixes);
        let transactional_ids =
            Vec::from_iter(self.transactional_ids.iter().map(|name| match name.strip_suffix('*') {
                Some(prefix) => NamePattern::Prefix(prefix.to_owned()),
                None => NamePattern::Name(name.clone()),
            }));

        let names_nothing = topics.is_empty() && groups.is_empty() && transactional_ids.is_empty() && !self.cluster;
        let scope = match (self.actions.is_empty(), names_nothing) {
            (true, true) => None,
            (false, false) => {
                let Self { actions, cluster, filter, .. } = self;
                let scope = Scope { actions: actions.clone(), topics, groups, transactional_ids, ..Scope::default() };
                let keys = Some(patterns(&self.keys, &self.key_prefixes)).filter(|keys| !keys.is_empty());
                Some(Scope { cluster: *cluster, keys, writes: self.write_rule(), filter: filter.clone(), ..scope })
            }
            (true, false) => {
                return Err(Failure::Usage(
                    "topics, groups, transactional ids and --cluster need --action, such as --action read".to_owned(),
                ));
            }
            (false, true) => {
                return Err(Failure::Usage(
                    "--action needs --topic, --topic-prefix, --group, --group-prefix or --cluster".to_owned(),
                ));
            }
        };
        let can_mint = self.can_mint.then_some(true);
        Ok(NewToken { name: self.name.clone(), expires_in_ms: self.expires, scope, rate: self.rate.rate(), can_mint })
    }

    fn write_rule(&self) -> Option<WriteRule> {
        let key_prefix = self.write_key.as_ref().and_then(|key| key.strip_suffix('*')).map(str::to_owned);
        let key = self.write_key.clone().filter(|_| key_prefix.is_none());
        let rule = WriteRule { key, key_prefix, headers: self.write_headers.iter().cloned().collect() };
        (rule != WriteRule::default()).then_some(rule)
    }
}

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("a header must be NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(crate) fn run(command: &TokenCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(invocation.watched(async {
        match command {
            TokenCommand::Create(arguments) => {
                show_created(&invocation.client()?.create_token(&arguments.settings()?).await?, output)
            }
            TokenCommand::List { principal } => {
                let mut tokens = invocation.read_client()?.list_tokens(principal.as_deref()).await?;
                tokens.sort_by_key(|token| token.created_at);
                output.list(&tokens, |token| safe(&token.id), |style| table(style, &tokens))
            }
            TokenCommand::Revoke { id } => {
                warn_of_effects(&invocation.client()?.revoke_token(id).await?, output);
                output.change(&json!({"id": id, "revoked": true}), &format!("token {id} is revoked"))
            }
        }
    }))
}

/// Warns about the side effects of revoking a credential: queues that no longer send pushes or dead letters, and open
/// transactions that were aborted.
pub(super) fn warn_of_effects(revocation: &Revocation, output: &Output) {
    for queue in &revocation.stalled_queues {
        output.warning(&format!(
            "queue {} sends no pushes or dead letters until somebody sets them up again",
            safe(queue)
        ));
    }
    for id in revocation.aborted_transactions.iter().flatten() {
        output.warning(&format!("the open transaction {} is aborted", safe(id)));
    }
}

/// Prints a new token. Only its secret goes to standard output, so that a script can capture it with `$(…)`.
pub(super) fn show_created(created: &CreatedToken, output: &Output) -> Result<(), Failure> {
    let TokenInfo { id, kind, principal, expires_at, .. } = &created.info;
    if !output.format().is_for_programs() {
        output.note(&safe(&format!("{kind} {id} of {principal} {}; it is shown only once", end_text(*expires_at))));
    }
    output.result(created, |_| safe(created.token.expose()))
}

pub(super) fn table(style: OutputStyle, tokens: &[TokenInfo]) -> String {
    let row = |token: &TokenInfo| {
        let mut row: Vec<Field> = [&token.id, &token.kind, &token.principal].map(|text| safe(text).into()).into();
        let end = token.expires_at.map_or_else(|| "never".to_owned(), shown);
        row.extend([listed(&token.name), end, listed(token.scope.as_ref().map(scope_text))].map(Field::from));
        if style.wide {
            let can_mint = if token.can_mint { "yes" } else { "no" }.to_owned();
            row.extend([shown(token.created_at), listed(&token.parent_id), can_mint].map(Field::from));
            row.extend(rate_fields(&token.rate.unwrap_or_default()));
        }
        row
    };
    let mut columns = vec!["ID", "KIND", "PRINCIPAL", "NAME", "ENDS", "SCOPE"];
    if style.wide {
        columns.extend(["CREATED", "PARENT", "CAN MINT"].into_iter().chain(RATE_COLUMNS));
    }
    styled_table(style, &columns, tokens.iter().map(row))
}
