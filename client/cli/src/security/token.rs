//! `token …`: creates, lists and revokes tokens.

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

A token lasts 10 minutes by default, and at most 30 days. It ends with your own credential, and cannot do more than that.";

/// The subcommands of `token`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token of your principal, and print it. It is shown only once
    #[command(after_help = CREATE_HELP)]
    Create(Box<TokenArguments>),
    /// List your tokens and API keys; an administrator sees all
    #[command(after_help = "Examples:\n  tidegate token list\n  tidegate token list --principal User:anna -o wide")]
    List {
        /// Only those of this principal
        #[arg(long, value_parser = principal)]
        principal: Option<String>,
    },
    /// Revoke a token or an API key, and all tokens that it has created
    #[command(after_help = "Examples:\n  tidegate token revoke 3f9a1c0e5b7d2a64")]
    Revoke {
        /// The id that `token list` shows
        id: String,
    },
}

/// The settings of a token or an API key.
#[derive(Debug, clap::Args)]
pub(crate) struct TokenArguments {
    /// A name for the list of tokens
    #[arg(long)]
    name: Option<String>,
    /// How long it is valid, such as 10m, 12h or 30d
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    expires: Option<u64>,
    /// Allow only these operations, such as read,write, on the topics and groups that other flags name
    #[arg(long = "action", value_name = "OPERATIONS", value_delimiter = ',', value_parser = operation)]
    actions: Vec<Operation>,
    /// A topic for --action; can be repeated
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// All topics whose names begin with this text; can be repeated
    #[arg(long = "topic-prefix", value_name = "PREFIX")]
    topic_prefixes: Vec<String>,
    /// A consumer group for --action; can be repeated
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// All consumer groups whose names begin with this text; can be repeated
    #[arg(long = "group-prefix", value_name = "PREFIX")]
    group_prefixes: Vec<String>,
    /// A transactional id for --action; can be repeated. A * at its end stands for any rest
    #[arg(long = "transactional-id", value_name = "NAME")]
    transactional_ids: Vec<String>,
    /// Allow --action on the cluster
    #[arg(long)]
    cluster: bool,
    /// Let it write only records with this key. A * at its end stands for any rest
    #[arg(long, value_name = "KEY", requires = "actions")]
    write_key: Option<String>,
    /// Let the node add this header to each record that it writes; can be repeated
    #[arg(long = "write-header", value_name = "NAME=VALUE", requires = "actions", value_parser = header)]
    write_headers: Vec<(String, String)>,
    /// Let it read only records for which this CEL expression is true
    #[arg(long, value_name = "EXPRESSION", requires = "actions")]
    filter: Option<String>,
    /// Let it create tokens although it has --action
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
                Some(Scope { cluster: *cluster, writes: self.write_rule(), filter: filter.clone(), ..scope })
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
    let (name, value) = text.split_once('=').ok_or("a header is NAME=VALUE")?;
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

/// Names what has stopped together with a credential.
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

/// Writes the secret alone to standard output, so that `$(…)` gets it.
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
