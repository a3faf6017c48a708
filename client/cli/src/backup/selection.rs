//! Selects topics by the patterns on the command line, and counts the nodes that can store them.

use tidegate_client::ClusterDescription;
use tidegate_transfer::failure::Failure;

/// Returns the topic names that match any of `patterns`, sorted; all names if there are no patterns. `place` is a
/// phrase for the error message, such as "in the backup".
///
/// # Errors
/// [`Failure::Usage`] for an invalid pattern, [`Failure::NotFound`] for a pattern that matches no name.
pub(super) fn matching<'n>(
    names: impl Iterator<Item = &'n str> + Clone,
    patterns: &[String],
    place: &str,
) -> Result<Vec<String>, Failure> {
    let mut selected = Vec::new();
    for text in patterns {
        let pattern = glob::Pattern::new(text)
            .map_err(|error| Failure::Usage(format!("'{text}' is not a valid pattern: {error}")))?;
        let before = selected.len();
        selected.extend(names.clone().filter(|name| pattern.matches(name)).map(str::to_owned));
        if selected.len() == before {
            return Err(Failure::NotFound(format!("no topic {place} matches '{text}'")));
        }
    }
    if patterns.is_empty() {
        selected.extend(names.map(str::to_owned));
    }
    selected.sort_unstable();
    selected.dedup();
    Ok(selected)
}

/// The number of nodes that store partitions.
pub(super) fn brokers(cluster: &ClusterDescription) -> u16 {
    let brokers = cluster.nodes.iter().filter(|node| node.roles.iter().any(|role| role == "broker"));
    u16::try_from(brokers.count()).unwrap_or(u16::MAX)
}
