//! The assignors `uniform` and `range` (KIP-848). Each partition of a subscribed topic goes to exactly
//! one of its subscribers. Racks have no influence, as in Kafka. Pure.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::Partitions;
use crate::consumer_groups::audiences::Audiences;

/// How often `uniform` goes through all topics to balance the members.
const ROUNDS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Balances the members, and moves few partitions.
    Uniform,
    /// Cuts each topic into contiguous ranges, so that equal topics line up for joins.
    Range,
}

impl Assignor {
    pub fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// The new target of each member, from its previous one.
    pub(super) fn assign(self, audiences: &Audiences, previous: &[&Partitions]) -> Vec<Partitions> {
        let mut targets = vec![Partitions::new(); previous.len()];
        if self == Assignor::Range {
            for (members, topics) in audiences {
                topics.iter().for_each(|topic| cut(*topic, members, &mut targets));
            }
            return targets;
        }
        let kept = keep(audiences, previous, &mut targets);
        // Topics with few subscribers leave least choice, so they come first.
        let mut by_size = Vec::from_iter(audiences);
        by_size.sort_by_key(|(members, _)| members.len());
        for (members, topics) in by_size {
            let all = topics.iter().flat_map(|&(id, count)| (0..count).map(move |it| (id, it)));
            let mut loads = None;
            for partition in all.filter(|it| !kept.contains(it)) {
                let loads = loads.get_or_insert_with(|| loads_of(members, &targets));
                let (load, member) = loads.pop_first().expect("a topic has a subscriber");
                targets[member].insert(partition);
                loads.insert((load + 1, member));
            }
        }
        for _ in 0..ROUNDS_MAX {
            let moves = audiences.iter().map(|(members, it)| balance(members, it, &mut targets));
            if moves.sum::<usize>() == 0 {
                break;
            }
        }
        targets
    }
}

fn cut((id, count): (Uuid, i32), members: &[usize], targets: &mut [Partitions]) {
    let (partitions, mut rest) = (count as usize, (0..count).map(|number| (id, number)));
    for (place, member) in members.iter().enumerate().take(partitions) {
        let share = partitions / members.len() + usize::from(place < partitions % members.len());
        targets[*member].extend(rest.by_ref().take(share));
    }
}

/// Lets subscribers keep what they had. Returns those partitions.
fn keep(audiences: &Audiences, previous: &[&Partitions], targets: &mut [Partitions]) -> Partitions {
    let topics = audiences.iter().flat_map(|(members, topics)| {
        topics.iter().map(move |(id, count)| (*id, (0..*count, members)))
    });
    let (topics, mut kept) = (BTreeMap::from_iter(topics), Partitions::new());
    for (member, had) in previous.iter().enumerate() {
        let may_keep = |(id, number): &&(Uuid, i32)| {
            let topic = topics.get(id).filter(|(numbers, _)| numbers.contains(number));
            topic.is_some_and(|(_, members)| members.binary_search(&member).is_ok())
        };
        targets[member].extend(had.iter().filter(may_keep).filter(|it| kept.insert(**it)));
    }
    kept
}

/// Moves partitions of topics with the same subscribers from the busiest ones to the least busy.
/// Returns the number of moves.
fn balance(members: &[usize], topics: &[(Uuid, i32)], targets: &mut [Partitions]) -> usize {
    let sizes = || members.iter().map(|member| targets[*member].len());
    if sizes().max() < sizes().min().map(|least| least + 2) {
        return 0;
    }
    let ids: BTreeSet<Uuid> = topics.iter().map(|(id, _)| *id).collect();
    let (mut loads, mut moves) = (loads_of(members, targets), 0);
    while let Some((most, giver)) = loads.pop_last() {
        let Some(&(least, taker)) = loads.first().filter(|(least, _)| most >= least + 2) else {
            break;
        };
        let Some(&partition) = targets[giver].iter().rfind(|(id, _)| ids.contains(id)) else {
            continue;
        };
        targets[giver].remove(&partition);
        targets[taker].insert(partition);
        loads.pop_first();
        loads.extend([(most - 1, giver), (least + 1, taker)]);
        moves += 1;
    }
    moves
}

/// These members, ordered by how many partitions of all topics they have.
fn loads_of(members: &[usize], targets: &[Partitions]) -> BTreeSet<(usize, usize)> {
    members.iter().map(|member| (targets[*member].len(), *member)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assign(
        assignor: Assignor,
        topics: &[(i32, &[usize])],
        previous: &[Partitions],
    ) -> Vec<Partitions> {
        let mut audiences = Audiences::new();
        for (id, (partitions, members)) in (0..).zip(topics) {
            audiences.entry(members.to_vec()).or_default().push((Uuid::from_u128(id), *partitions));
        }
        assignor.assign(&audiences, &previous.iter().collect::<Vec<_>>())
    }

    #[test]
    fn a_new_member_gets_its_share_and_nothing_else_moves() {
        let mut targets = Vec::new();
        for members in 1..30 {
            targets.push(Partitions::new());
            let all: Vec<usize> = (0..members).collect();
            let next = assign(Assignor::Uniform, &[(7, &all), (1, &all), (15, &all)], &targets);
            assert_eq!(next.iter().flatten().collect::<BTreeSet<_>>().len(), 23);
            assert_eq!(next.iter().flatten().count(), 23);
            assert!(next.iter().all(|target| target.len() - 23 / members <= 1));
            assert!((0..members - 1).all(|member| next[member].is_subset(&targets[member])));
            targets = next;
        }
    }

    #[test]
    fn members_get_only_their_own_topics() {
        let sizes = |assignor| {
            let targets =
                assign(assignor, &[(3, &[0, 1]), (4, &[1, 2])], &vec![Partitions::new(); 3]);
            let of = |member: usize, id| {
                targets[member].iter().filter(|it| it.0.as_u128() == id).count()
            };
            [0, 1, 2].map(|member| (of(member, 0), of(member, 1)))
        };
        assert_eq!(sizes(Assignor::Range), [(2, 0), (1, 2), (0, 2)]);
        assert_eq!(sizes(Assignor::Uniform), [(2, 0), (1, 2), (0, 2)]);
    }
}
