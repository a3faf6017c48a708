//! Tests the assignors against tables of expected results, a brute-force model and Kafka.

mod kafka;
mod model;

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use tidegate_types::Assignor;

use model::{Group, Slot};

/// Changes of a group, and the assignment that they lead to.
type Step = (&'static str, &'static str);

/// Topics, the assignor, and steps.
const CASES: &[(&str, Assignor, &[Step])] = &[
    ("t:6", Assignor::Range, &[("+A +B +C", "A t0,1 | B t2,3 | C t4,5")]),
    ("a:5 b:2 c:1", Assignor::Range, &[("+A +B=a,b +C=a", "A a0,1 b0 c0 | B a2,3 b1 | C a4")]),
    ("t:6", Assignor::RoundRobin, &[("+A +B +C", "A t0,3 | B t1,4 | C t2,5")]),
    // The rotation continues from topic to topic, and skips members that do not subscribe.
    (
        "a:2 b:3 c:3",
        Assignor::RoundRobin,
        &[("+A +B +C", "A a0 b1 c1 | B a1 b2 c2 | C b0 c0"), ("+B=a +C=a,c", "A a0 b0,1,2 c1 | B a1 | C c0,2")],
    ),
    // Static members come first, so that a restart under another member id changes nothing.
    ("t:3", Assignor::Range, &[("+A +B#2 +C#1", "A t2 | B t1 | C t0"), ("-C +Z#1", "A t2 | B t1 | Z t0")]),
    // Kafka 4.4.0 assigns the same.
    (
        "t:6",
        Assignor::Sticky,
        &[("+A", "A t0,1,2,3,4,5"), ("+B", "A t0,1,2 | B t3,4,5"), ("+C", "A t0,1 | B t3,4 | C t2,5")],
    ),
    (
        "t:12",
        Assignor::CooperativeSticky,
        &[
            ("+A +B +C", "A t0,1,2,3 | B t4,5,6,7 | C t8,9,10,11"),
            ("+D", "A t0,1,2 | B t4,5,6 | C t8,9,10 | D t3,7,11"),
            ("-B", "A t0,1,2,4 | C t5,8,9,10 | D t3,6,7,11"),
        ],
    ),
    // Each topic is spread over the members.
    ("a:3 b:3", Assignor::CooperativeSticky, &[("+A", "A a0,1,2 b0,1,2"), ("+B", "A a0 b0,1 | B a1,2 b2")]),
    // A topic grows, and another one is deleted.
    (
        "a:2 b:2",
        Assignor::CooperativeSticky,
        &[("+A +B", "A a0 b0 | B a1 b1"), ("a:4", "A a0,2 b0 | B a1,3 b1"), ("a:0", "A b0 | B b1")],
    ),
    ("t:2", Assignor::CooperativeSticky, &[("+A +B +C +D", "A t0 | B t1 | C | D"), ("-A", "B t1 | C t0 | D")]),
    // C can only have partitions of b. So A gives one of a to B, and B gives one of b to C.
    (
        "a:4 b:2",
        Assignor::CooperativeSticky,
        &[("+A=a +B", "A a0,1,2 | B a3 b0,1"), ("+C=b", "A a0,1 | B a2,3 | C b0,1")],
    ),
    // The replicas of partitions 0, 3, … are in rack x, those of 1, 4, … in rack y, and so on.
    (
        "t:6@x,y,z",
        Assignor::CooperativeSticky,
        &[("+A@z +B@x +C@y", "A t2,5 | B t0,3 | C t1,4"), ("+D@z", "A t2,5 | B t0,3 | C t1 | D t4")],
    ),
    // A gives up the partitions that are not in its rack.
    ("t:4@x,y", Assignor::CooperativeSticky, &[("+A@y", "A t0,1,2,3"), ("+B@x", "A t1,3 | B t0,2")]),
];

#[test]
fn partitions_go_to_members() {
    for (topics, assignor, steps) in CASES {
        let mut group = Group::new(topics);
        for (step, expected) in *steps {
            step.split(' ').for_each(|change| group.change(change));
            group.assign(*assignor);
            assert_eq!(group.to_string(), *expected, "{topics} {assignor:?} {step}");
        }
    }
}

/// Members that claim the same partitions, or partitions that do not exist, still get a valid assignment.
#[test]
fn a_wrong_history_does_no_harm() {
    let mut group = Group::new("t:4");
    group.change("+A");
    group.change("+B");
    for member in group.members.values_mut() {
        member.current = [("t".to_owned(), (0..9).collect()), ("gone".to_owned(), BTreeSet::from([0]))].into();
    }
    group.assign(Assignor::CooperativeSticky);
    assert_eq!(group.to_string(), "A t0,1 | B t2,3");
}

/// Each name leads to its assignor.
#[test]
fn names_lead_to_assignors() {
    assert!(Assignor::ALL.iter().all(|assignor| Assignor::from_name(assignor.name()) == Some(*assignor)));
    assert_eq!(
        (Assignor::from_name("uniform"), Assignor::from_name("Range")),
        (Some(Assignor::CooperativeSticky), None)
    );
}

/// The lowest cost ([`Group::cost`]) of all assignments, by trying them.
fn lowest_cost(
    slots: &[(Slot, Vec<&str>)],
    previous: &BTreeMap<Slot, String>,
    loads: &mut BTreeMap<String, usize>,
    cost: (usize, usize),
    best: &mut (usize, usize),
) {
    let Some(((slot, members), rest)) = slots.split_first() else {
        *best = cost.min(*best);
        return;
    };
    for member in members {
        let load = loads.get(*member).copied().unwrap_or(0);
        let moved = usize::from(previous.get(slot).is_none_or(|owner| owner != member));
        let cost = (cost.0 + 2 * load + 1, cost.1 + moved);
        if cost < *best {
            loads.insert((*member).to_owned(), load + 1);
            lowest_cost(rest, previous, loads, cost, best);
            loads.insert((*member).to_owned(), load);
        }
    }
}

proptest! {
    /// After each change of a group, every partition has one owner that subscribes to its topic. No assignment is more
    /// even, and none that is as even moves fewer partitions. If nothing changes, no partition moves.
    #[test]
    fn sticky_is_even_and_moves_little(changes in model::changes(&["A", "B", "C", "D"], 3, 8)) {
        let mut group = Group::new("a:3 b:2 c:3");
        for change in changes {
            group.change(&change);
            let previous = group.owners();
            group.assign(Assignor::CooperativeSticky);
            let candidates = group.candidates();
            let owners = group.owners();
            prop_assert!(owners.keys().eq(candidates.iter().map(|(slot, _)| slot)));
            prop_assert!(candidates.iter().all(|(slot, members)| members.contains(&owners[slot].as_str())));
            let mut best = (usize::MAX, 0);
            lowest_cost(&candidates, &previous, &mut BTreeMap::new(), (0, 0), &mut best);
            prop_assert_eq!(group.cost(&previous), best, "{}", group);
            let shown = group.to_string();
            group.assign(Assignor::CooperativeSticky);
            prop_assert_eq!(shown, group.to_string());
        }
    }
}
