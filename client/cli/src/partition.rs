//! Implements the `partition` commands, which list partitions, change their leaders and reassign their replicas.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap_complete::ArgValueCompleter;
use serde::Serialize;
use tidegate_client::{Client, MoveGoal, MovePlan, PartitionDescription, PlannedMove, Reassignment};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{Field, Output, OutputStyle, styled_table};
use tidegate_transfer::terminal::screen::visible;
use tidegate_types::{ErrorCode, TopicName};

use crate::invocation::Invocation;
use crate::syntax::size::parse_bytes;
use crate::syntax::topic_name;

/// How often to poll a running reassignment.
const WAIT_INTERVAL: Duration = Duration::from_millis(200);

/// The subcommands of `partition`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PartitionCommand {
    /// List partitions with their leaders and replicas
    #[command(after_help = "Examples:\n  tidegate partition list orders\n  tidegate partition list --node 2")]
    List {
        /// The topics [default: all except internal ones]
        #[arg(value_name = "TOPIC", value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
        topics: Vec<String>,
        /// List only partitions with a replica on this node, including partitions of internal topics
        #[arg(long, value_name = "ID")]
        node: Option<u64>,
    },
    /// Elect each partition's preferred (first) replica as its leader
    #[command(after_help = "Examples:\n  tidegate partition elect\n  tidegate partition elect orders 0 --unclean")]
    Elect {
        /// The topic [default: all partitions]
        #[arg(requires = "partition")]
        #[arg(value_name = "TOPIC", value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
        topic: Option<String>,
        /// The partition
        partition: Option<u32>,
        /// If a partition has no leader, allow electing a replica that may lack acknowledged records. Any records that
        /// it lacks are lost
        #[arg(long, requires = "topic")]
        unclean: bool,
    },
    /// Make an in-sync replica the partition's leader and its preferred replica
    #[command(after_help = "Examples:\n  tidegate partition transfer orders 0 2")]
    Transfer {
        /// The topic
        #[arg(value_name = "TOPIC", value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
        topic: String,
        /// The partition
        partition: u32,
        /// The id of the new leader
        node: u64,
    },
    /// Move replicas to other nodes
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate partition move plan -o json > plan.json\n  tidegate partition move apply plan.json"
    )]
    Move(MoveCommand),
}

/// The subcommands of `partition move`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum MoveCommand {
    /// Plan replica moves that spread topics over nodes and racks, without changing anything
    #[command(
        after_help = "Examples:\n  tidegate partition move plan orders --min-replicas 3\n  tidegate partition move plan --nodes 1,2,4 -o json"
    )]
    Plan {
        /// The topics [default: all, internal ones included]
        #[arg(value_name = "TOPIC", value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
        topics: Vec<String>,
        /// The nodes to place replicas on [default: all brokers that are online and not drained]
        #[arg(long, value_name = "IDS", value_delimiter = ',')]
        nodes: Vec<u64>,
        /// Give each partition at least this number of replicas
        #[arg(long, value_name = "N")]
        min_replicas: Option<u8>,
    },
    /// Start the moves in a plan
    #[command(after_help = "Examples:\n  tidegate partition move apply plan.json --throttle 10MiB --wait")]
    Apply {
        /// File containing the output of `partition move plan -o json`
        file: PathBuf,
        /// Maximum rate of copying to each node, in bytes per second, such as 10MiB
        #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
        throttle: Option<u64>,
        /// Wait until all partitions are moved; --timeout limits the wait
        #[arg(long)]
        wait: bool,
    },
    /// Show running and recently finished reassignments
    #[command(after_help = "Examples:\n  tidegate partition move status")]
    Status,
    /// Cancel a reassignment. Partitions that are still moving return to their previous replicas
    #[command(after_help = "Examples:\n  tidegate partition move cancel 17")]
    Cancel {
        /// The id of the reassignment
        id: u64,
    },
}

#[derive(Debug, Serialize)]
struct Listed {
    topic: String,
    #[serde(flatten)]
    of: PartitionDescription,
}

pub(crate) fn run(command: &PartitionCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    let client = invocation.client()?;
    invocation.block_on(async {
        match command {
            PartitionCommand::List { topics, node } => {
                let mut listed = partitions(&client, topics).await?;
                let is_shown = |topic: &str| !topics.is_empty() || node.is_some() || !TopicName::is_reserved(topic);
                listed.retain(|it| is_shown(&it.topic) && node.is_none_or(|node| it.of.replicas.contains(&node)));
                output.list(
                    &listed,
                    |it| format!("{}-{}", it.topic, it.of.partition),
                    |style| partitions_table(style, &listed),
                )
            }
            PartitionCommand::Elect { topic, partition, unclean } => {
                let results = client.elect_leaders(topic.as_deref().zip(*partition), *unclean).await?;
                let rows = results.iter().map(|it| {
                    vec![
                        it.topic.as_str().into(),
                        Field::number(it.partition),
                        it.result.as_str().into(),
                        ids(&it.leader),
                    ]
                });
                let table = |style| styled_table(style, &["TOPIC", "PARTITION", "RESULT", "LEADER"], rows);
                output.list(&results, |it| format!("{}-{}", it.topic, it.partition), table)
            }
            PartitionCommand::Transfer { topic, partition, node } => {
                transfer(&client, topic, *partition, *node, output).await
            }
            PartitionCommand::Move(MoveCommand::Plan { topics, nodes, min_replicas }) => {
                let goal = MoveGoal {
                    topics: (!topics.is_empty()).then(|| topics.clone()),
                    nodes: (!nodes.is_empty()).then(|| nodes.clone()),
                    min_replication_factor: min_replicas.filter(|replicas| *replicas > 0).map(u16::from),
                };
                show_plan(&client, &goal, output).await
            }
            PartitionCommand::Move(MoveCommand::Apply { file, throttle, wait }) => {
                apply(&client, file, *throttle, *wait, invocation).await
            }
            PartitionCommand::Move(MoveCommand::Status) => show_moves(&client.reassignments().await?, output),
            PartitionCommand::Move(MoveCommand::Cancel { id }) => {
                client.cancel_reassignment(*id).await?;
                show_moves(&[client.reassignment(*id).await?], output)
            }
        }
    })
}

/// Lists the partitions of `topics`, or of all topics if `topics` is empty.
async fn partitions(client: &Client, topics: &[String]) -> Result<Vec<Listed>, Failure> {
    let mut topics = topics.to_vec();
    if topics.is_empty() {
        topics.extend(client.list_topics("").await?.into_iter().map(|topic| topic.name));
    }
    let mut listed = Vec::new();
    for topic in topics {
        listed.extend(
            client.describe_topic(&topic).await?.partitions.into_iter().map(|of| Listed { topic: topic.clone(), of }),
        );
    }
    Ok(listed)
}

async fn transfer(client: &Client, topic: &str, partition: u32, node: u64, output: &Output) -> Result<(), Failure> {
    let described = client.describe_topic(topic).await?.partitions.into_iter().find(|it| it.partition == partition);
    let Some(PartitionDescription { mut replicas, in_sync_replicas, .. }) =
        described.filter(|it| it.in_sync_replicas.contains(&node))
    else {
        return Err(Failure::Local(format!(
            "node {node} has no in-sync replica of {topic}-{partition}, so it cannot become the leader"
        )));
    };
    // Reordering the replicas is a reassignment, which finishes only when all replicas are in sync.
    if let Some(behind) = replicas.iter().find(|replica| !in_sync_replicas.contains(replica)) {
        return Err(Failure::Local(format!(
            "cannot transfer leadership: the replica on node {behind} is not in sync; wait for it, or drain the \
             leader's node with `tidegate node drain`"
        )));
    }
    replicas.sort_by_key(|replica| *replica != node);
    let partitions = vec![PlannedMove { topic: topic.to_owned(), partition, replicas }];
    client.reassign(&MovePlan { partitions, throttle_bytes_per_second: None }).await?;
    match client
        .elect_leaders(Some((topic, partition)), false)
        .await?
        .pop()
        .filter(|election| election.leader == Some(node))
    {
        Some(election) => {
            output.named(&node.to_string(), &election, |_| format!("node {node} leads {topic}-{partition}"))
        }
        None => Err(Failure::Local(format!(
            "node {node} cannot lead {topic}-{partition} yet: it is drained, or a replica is not in sync"
        ))),
    }
}

async fn show_plan(client: &Client, goal: &MoveGoal, output: &Output) -> Result<(), Failure> {
    // Omit the JSON pointers from validation errors, because they refer to a request that the user did not write.
    let moves = client.plan_moves(goal).await.map_err(|error| match error.problem() {
        Some(problem) if problem.known_code() == Some(ErrorCode::ValidationFailed) => {
            Failure::Local(visible(problem.detail.as_bytes()))
        }
        _ => Failure::Client(error),
    })?;

    let plan: MovePlan = moves.iter().cloned().collect();
    let rows =
        moves.iter().map(|it| vec![it.topic.as_str().into(), Field::number(it.partition), ids(&it.from), ids(&it.to)]);
    output.result(&plan, |style| {
        if moves.is_empty() {
            "nothing to move".to_owned()
        } else {
            styled_table(style, &["TOPIC", "PARTITION", "FROM", "TO"], rows)
        }
    })
}

async fn apply(
    client: &Client,
    file: &Path,
    throttle: Option<u64>,
    waits: bool,
    invocation: &Invocation,
) -> Result<(), Failure> {
    let refuse = |error: &dyn std::fmt::Display| Failure::Local(format!("{}: {error}", file.display()));
    let text = std::fs::read(file).map_err(|error| refuse(&error))?;
    let mut plan: MovePlan = serde_json::from_slice(&text).map_err(|error| refuse(&error))?;
    if plan.partitions.is_empty() {
        return show_moves(&[], &invocation.output);
    }
    plan.throttle_bytes_per_second = throttle.or(plan.throttle_bytes_per_second);
    let mut moved = client.reassign(&plan).await?;
    let begun = tokio::time::Instant::now();
    while waits && moved.state == "running" {
        if invocation.timeout().is_some_and(|timeout| begun.elapsed() >= timeout) {
            return Err(Failure::TooLate(format!(
                "timed out: reassignment {} is still moving {} partitions; see `tidegate partition move status`",
                moved.reassignment_id,
                moved.moving.len()
            )));
        }
        tokio::time::sleep(WAIT_INTERVAL).await;
        moved = client.reassignment(moved.reassignment_id).await?;
    }
    show_moves(&[moved], &invocation.output)
}

fn show_moves(moves: &[Reassignment], output: &Output) -> Result<(), Failure> {
    let row = |it: &Reassignment| {
        let waiting: std::collections::BTreeSet<_> =
            it.moving.iter().flat_map(|partition| &partition.waiting_for).collect();
        let counts = [Field::number(it.partition_count), Field::number(it.moving.len())];
        [Field::number(it.reassignment_id), it.state.as_str().into()]
            .into_iter()
            .chain(counts)
            .chain([ids(waiting)])
            .collect()
    };
    let table =
        |style| styled_table(style, &["ID", "STATE", "PARTITIONS", "MOVING", "WAITS FOR NODES"], moves.iter().map(row));
    output.list(moves, |it| it.reassignment_id.to_string(), table)
}

fn partitions_table(style: OutputStyle, listed: &[Listed]) -> String {
    let row = |Listed { topic, of }: &Listed| {
        vec![
            topic.as_str().into(),
            Field::number(of.partition),
            ids(&of.leader),
            ids(&of.replicas),
            ids(&of.in_sync_replicas),
        ]
    };
    styled_table(style, &["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC"], listed.iter().map(row))
}

fn ids<'n>(nodes: impl IntoIterator<Item = &'n u64>) -> Field {
    let text = nodes.into_iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    if text.is_empty() { "-".into() } else { text.into() }
}
