//! The assignors `uniform` and `range` (KIP-848). Each partition of a subscribed topic goes to exactly
//! one of its subscribers. Racks have no influence, as in Kafka. Pure.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::Partitions;

/// How often `uniform` goes through all topics to balance the members.
const ROUNDS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Balances the members, and moves few partitions.
    Uniform,
    /// Cuts each topic into contiguous pieces, so that equal topics line up for joins.
    Range,
}

/// A topic to be assigned.
pub(super) struct Topic {
    pub id: Uuid,
    pub partitions: i32,
    /// Numbers of members, ascending; at least one.
    pub subscribers: Vec<usize>,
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
    pub(super) fn assign(
        self,
        mut topics: Vec<Topic>,
        previous: &[&Partitions],
    ) -> Vec<Partitions> {
        let mut targets = vec![Partitions::new(); previous.len()];
        if self == Assignor::Range {
            topics.iter().for_each(|topic| cut(topic, &mut targets));
            return targets;
        }
        // Topics with few subscribers leave least choice, so they come first.
        topics.sort_by_key(|topic| topic.subscribers.len());
        let free: Vec<_> = topics.iter().map(|topic| keep(topic, previous, &mut targets)).collect();
        for (topic, free) in topics.iter().zip(free).filter(|(_, free)| !free.is_empty()) {
            let mut loads = loads(topic, &targets);
            for number in free {
                let (load, member) = loads.pop_first().expect("a topic has a subscriber");
                targets[member].insert((topic.id, number));
                loads.insert((load + 1, member));
            }
        }
        let mut alike: BTreeMap<&[usize], Vec<&Topic>> = BTreeMap::new();
        topics.iter().for_each(|topic| alike.entry(&topic.subscribers).or_default().push(topic));
        for _ in 0..ROUNDS_MAX {
            if alike.values().map(|topics| balance(topics, &mut targets)).sum::<usize>() == 0 {
                break;
            }
        }
        targets
    }
}

fn cut(topic: &Topic, targets: &mut [Partitions]) {
    let (partitions, members) = (topic.partitions as usize, topic.subscribers.len());
    let mut rest = (0..topic.partitions).map(|number| (topic.id, number));
    for (place, member) in topic.subscribers.iter().enumerate() {
        let share = partitions / members + usize::from(place < partitions % members);
        targets[*member].extend(rest.by_ref().take(share));
    }
}

/// Lets subscribers keep what they had. Returns the other partitions.
fn keep(topic: &Topic, previous: &[&Partitions], targets: &mut [Partitions]) -> BTreeSet<i32> {
    let mut free: BTreeSet<i32> = (0..topic.partitions).collect();
    for &member in &topic.subscribers {
        let had = previous[member].range((topic.id, 0)..(topic.id, topic.partitions));
        targets[member].extend(had.filter(|(_, number)| free.remove(number)));
    }
    free
}

/// Moves partitions of topics with the same subscribers from the busiest ones to the least busy.
/// Returns the number of moves.
fn balance(topics: &[&Topic], targets: &mut [Partitions]) -> usize {
    let ids: BTreeSet<Uuid> = topics.iter().map(|topic| topic.id).collect();
    let (mut loads, mut moves) = (loads(topics[0], targets), 0);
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

/// The subscribers of a topic, ordered by how many partitions of all topics they have.
fn loads(topic: &Topic, targets: &[Partitions]) -> BTreeSet<(usize, usize)> {
    topic.subscribers.iter().map(|member| (targets[*member].len(), *member)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assign(
        assignor: Assignor,
        topics: &[(i32, &[usize])],
        previous: &[Partitions],
    ) -> Vec<Partitions> {
        let topic = |(id, (partitions, members)): (u128, &(i32, &[usize]))| Topic {
            id: Uuid::from_u128(id),
            partitions: *partitions,
            subscribers: members.to_vec(),
        };
        assignor
            .assign((0..).zip(topics).map(topic).collect(), &previous.iter().collect::<Vec<_>>())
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
