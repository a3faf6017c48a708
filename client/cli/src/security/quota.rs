//! Implements the `quota` commands, which manage the rate limits of principals and show their resource usage.

use tidegate_client::security::{Quota, Rate, Usage};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{Field, OutputStyle, styled_table};

use super::words::{principal, safe};
use crate::invocation::Invocation;
use crate::syntax::size::parse_bytes;

/// The subcommands of `quota`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum QuotaCommand {
    /// List the quotas
    #[command(after_help = "Examples:\n  tidegate quota list")]
    List,
    /// Show each user's usage of shared resources, starting with the users closest to a limit
    #[command(after_help = "Examples:\n  tidegate quota usage\n  tidegate quota usage User:anna")]
    Usage {
        /// Show only this user's usage
        #[arg(value_parser = principal)]
        principal: Option<String>,
    },
    /// Set a principal's quota, replacing all of its previous limits. Each node enforces the quota separately
    #[command(after_help = "Examples:\n  tidegate quota set User:anna --requests-per-second 100 --in-flight 10\n  \
                            tidegate quota set 'User:*' --bytes-in-per-second 1000000")]
    Set {
        /// The principal; User:* for all users without a quota of their own
        #[arg(value_parser = principal)]
        principal: String,
        #[command(flatten)]
        rate: RateArguments,
    },
    /// Remove a principal's quota
    #[command(after_help = "Examples:\n  tidegate quota remove User:anna")]
    Remove {
        /// The principal
        #[arg(value_parser = principal)]
        principal: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct RateArguments {
    /// Maximum requests per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    requests_per_second: Option<u64>,
    /// Maximum request bytes per second
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    bytes_in_per_second: Option<u64>,
    /// Maximum response bytes per second
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    bytes_out_per_second: Option<u64>,
    /// Maximum number of concurrent requests, sockets and streams
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    in_flight: Option<u64>,
}

impl RateArguments {
    /// Returns the rate limits given in the flags; `None` if no limit was given.
    pub(super) fn rate(&self) -> Option<Rate> {
        let Self { requests_per_second, bytes_in_per_second, bytes_out_per_second, in_flight } = *self;
        Some(Rate { requests_per_second, bytes_in_per_second, bytes_out_per_second, in_flight })
            .filter(|rate| *rate != Rate::default())
    }
}

pub(crate) fn run(command: &QuotaCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(invocation.watched(async {
        match command {
            QuotaCommand::List => {
                let quotas = invocation.read_client()?.list_quotas().await?;
                output.list(&quotas, |quota| safe(&quota.principal), |style| table(style, &quotas))
            }
            QuotaCommand::Usage { principal } => {
                let usage = invocation.read_client()?.list_usage(principal.as_deref()).await?;
                output.list(&usage, |it| safe(&it.principal), |style| usage_table(style, &usage))
            }
            QuotaCommand::Set { principal, rate } => {
                let none = || Failure::Usage("a quota needs a limit, such as --requests-per-second 100".to_owned());
                let quota = invocation
                    .client()?
                    .set_quota(&Quota { principal: principal.clone(), rate: rate.rate().ok_or_else(none)? })
                    .await?;
                output.named(principal, &quota, |style| table(style, std::slice::from_ref(&quota)))
            }
            QuotaCommand::Remove { principal } => {
                let client = invocation.client()?;
                let quota = client.list_quotas().await?.into_iter().find(|quota| quota.principal == *principal);
                let quota = quota.ok_or_else(|| Failure::NotFound(format!("{principal} has no quota")))?;
                client.set_quota(&Quota { principal: principal.clone(), rate: Rate::default() }).await?;
                output.change(&quota, &format!("the quota of {principal} is removed"))
            }
        }
    }))
}

/// The table headings for a quota's limits, in the order of [`rate_fields`].
pub(super) const RATE_COLUMNS: [&str; 4] = ["REQUESTS/S", "BYTES IN/S", "BYTES OUT/S", "IN FLIGHT"];

pub(super) fn rate_fields(rate: &Rate) -> [Field; 4] {
    [rate.requests_per_second, rate.bytes_in_per_second, rate.bytes_out_per_second, rate.in_flight]
        .map(|limit| limit.map_or_else(|| Field::number("-"), Field::count))
}

fn table(style: OutputStyle, quotas: &[Quota]) -> String {
    let row = |quota: &Quota| [safe(&quota.principal).into()].into_iter().chain(rate_fields(&quota.rate)).collect();
    styled_table(style, &[&["PRINCIPAL"], &RATE_COLUMNS[..]].concat(), quotas.iter().map(row))
}

fn usage_table(style: OutputStyle, usage: &[Usage]) -> String {
    let row = |it: &Usage| {
        vec![safe(&it.principal).into(), safe(&it.resource).into(), Field::count(it.used), Field::count(it.limit)]
    };
    styled_table(style, &["PRINCIPAL", "RESOURCE", "USED", "LIMIT"], usage.iter().map(row))
}
