//! Plans where replicas go. A replica stays where it is unless a rule needs it elsewhere. No I/O.

use std::collections::BTreeMap;

/// The nodes that are to have the replicas, each with its rack.
pub(super) type Racks = BTreeMap<u64, Option<String>>;

/// The new replicas of partitions, in their order. Each partition keeps its number of replicas, or gets `raise` if that
/// is more. Replicas are spread over the racks first, and then over the nodes; so are the preferred leaders. `None` if
/// there are too few nodes.
pub(super) fn plan(current: &[Vec<u64>], nodes: &Racks, raise: usize) -> Option<Vec<Vec<u64>>> {
    let mut planned: Vec<Vec<u64>> =
        current.iter().map(|now| now.iter().copied().filter(|node| nodes.contains_key(node)).collect()).collect();
    let mut load: BTreeMap<u64, usize> = nodes.keys().map(|node| (*node, 0)).collect();
    planned.iter().flatten().for_each(|node| *load.entry(*node).or_default() += 1);
    // The replicas in the rack of a node, and then those on the node.
    let cost = |node: u64, others: &[u64], load: &BTreeMap<u64, usize>| {
        (others.iter().filter(|other| nodes[&node].is_some() && nodes[other] == nodes[&node]).count(), load[&node])
    };
    let best = |others: &[u64], load: &_| {
        nodes.keys().copied().filter(|node| !others.contains(node)).min_by_key(|node| cost(*node, others, load))
    };
    for (replicas, now) in planned.iter_mut().zip(current) {
        while replicas.len() < now.len().max(raise) {
            let node = best(replicas, &load)?;
            *load.entry(node).or_default() += 1;
            replicas.push(node);
        }
    }
    // Each move lowers the cost, so this ends.
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for replicas in &mut planned {
            for place in (0..replicas.len()).rev() {
                let from = replicas.remove(place);
                *load.entry(from).or_default() -= 1;
                let to = best(replicas, &load)
                    .filter(|to| cost(*to, replicas, &load) < cost(from, replicas, &load))
                    .unwrap_or(from);
                *load.entry(to).or_default() += 1;
                replicas.insert(place, to);
                has_moved |= to != from;
            }
        }
    }
    spread_leaders(&mut planned);
    Some(planned)
}

fn spread_leaders(planned: &mut [Vec<u64>]) {
    let mut led = BTreeMap::<u64, usize>::new();
    planned.iter().filter_map(|replicas| replicas.first()).for_each(|node| *led.entry(*node).or_default() += 1);
    for replicas in planned.iter_mut().filter(|replicas| !replicas.is_empty()) {
        *led.entry(replicas[0]).or_default() -= 1;
        let place =
            (0..replicas.len()).min_by_key(|place| led.get(&replicas[*place]).copied().unwrap_or(0)).unwrap_or(0);
        replicas.swap(0, place);
        *led.entry(replicas[0]).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each digit is a replica, and each letter the rack of the node at its place; `.` is a node without a rack, `-`
    /// one that is left out.
    #[test]
    fn plans_move_only_what_they_must() {
        for (current, racks, raise, expected) in [
            ("123 231 312", "...", 0, Some("123 231 312")),
            ("1 1 1", "...", 3, Some("213 312 123")),
            ("1 1 1 1", "..", 0, Some("2 2 1 1")),
            ("12 23 31", "..-.", 0, Some("12 24 41")),
            ("12 12", "aab", 0, Some("13 32")),
            ("12", "..", 3, None),
        ] {
            let digits = |text: &str| text.chars().filter_map(|digit| digit.to_digit(10)).map(u64::from).collect();
            let read = |text: &str| text.split(' ').map(digits).collect::<Vec<Vec<u64>>>();
            let nodes = (1..)
                .zip(racks.chars())
                .filter(|(_, rack)| *rack != '-')
                .map(|(node, rack)| (node, (rack != '.').then(|| rack.into())));
            let sorted = |mut plan: Vec<Vec<u64>>| {
                let mut leaders: Vec<_> = plan.iter().map(|replicas| replicas[0]).collect();
                leaders.sort_unstable();
                leaders.dedup();
                plan.iter_mut().for_each(|replicas| replicas.sort_unstable());
                (plan, leaders.len())
            };
            assert_eq!(
                plan(&read(current), &nodes.collect(), raise).map(sorted),
                expected.map(read).map(sorted),
                "{current} on {racks}"
            );
        }
    }
}
