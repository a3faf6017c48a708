//! Chooses which partitions of a topic each member gets, after the counts have been decided.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::allotments::Allotment;
use super::group::{Group, Member, Topic};

/// Chooses the new owner of each of a topic's partitions. A member that must give some up keeps those with the lowest
/// numbers.
///
/// If racks are known, a member prefers partitions with a replica in its rack. This applies both to the partitions that
/// it keeps and to new ones.
pub(super) fn place(
    group: &Group<'_>,
    topic: &Topic<'_>,
    previous: &[Option<Member>],
    allotments: &[Allotment],
) -> Vec<Member> {
    let mut missing = vec![0; group.members.len()];
    for allotment in allotments {
        missing[allotment.member] = allotment.count;
    }
    let mut owners = vec![None; previous.len()];
    let is_local = |partition: usize, member: Member| {
        group.rack(member).is_some_and(|rack| racks(topic, partition).contains(&rack))
    };
    let mut kept: Vec<(usize, Member)> =
        previous.iter().enumerate().filter_map(|(partition, owner)| Some((partition, (*owner)?))).collect();
    kept.sort_by_key(|(partition, owner)| !is_local(*partition, *owner));
    for (partition, owner) in kept {
        if missing[owner] > 0 {
            missing[owner] -= 1;
            owners[partition] = Some(owner);
        }
    }
    place_by_rack(group, topic, &mut owners, &mut missing);
    let mut rest =
        allotments.iter().flat_map(|allotment| std::iter::repeat_n(allotment.member, missing[allotment.member]));
    owners.into_iter().filter_map(|owner| owner.or_else(|| rest.next())).collect()
}

fn racks<'a>(topic: &Topic<'a>, partition: usize) -> &'a [&'a str] {
    topic.input.racks.get(partition).map_or(&[], Vec::as_slice)
}

/// Gives each unowned partition to a member that still needs partitions and is in the same rack as one of the
/// partition's replicas.
fn place_by_rack(group: &Group<'_>, topic: &Topic<'_>, owners: &mut [Option<Member>], missing: &mut [usize]) {
    // For each rack, the members that still need partitions, and how many they need in total.
    let mut waiting = BTreeMap::<&str, (usize, Vec<Member>)>::new();
    for member in topic.subscribers.iter().rev().filter(|member| missing[**member] > 0) {
        if let Some(rack) = group.rack(*member) {
            let (count, members) = waiting.entry(rack).or_default();
            *count += missing[*member];
            members.push(*member);
        }
    }
    for (partition, owner) in owners.iter_mut().enumerate().filter(|(_, owner)| owner.is_none()) {
        let count = |rack: &str| waiting.get(rack).map_or(0, |(count, _)| *count);
        let Some(rack) = racks(topic, partition).iter().max_by_key(|rack| (count(rack), Reverse(**rack))) else {
            continue;
        };
        let Some((count, members)) = waiting.get_mut(rack) else { continue };
        let Some(member) = members.last().copied() else { continue };
        *owner = Some(member);
        *count -= 1;
        missing[member] -= 1;
        if missing[member] == 0 {
            members.pop();
        }
    }
}
