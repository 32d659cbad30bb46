//! Chooses the disk of a new partition.
//!
//! Only on the disk of its shard's WAL, its *home*, can a partition keep WAL files. So it stays there
//! unless that disk would get too many of its topic's partitions, or of the node's. A partition counts
//! from its first records on, which is earlier than its first segment. So idle partitions do not count,
//! and the shard that flushes first knows what the others will need. All shards share the counts.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rt::Shard;

/// The topic's id, and the number within it.
type Partition = ([u8; 16], i32);

/// A disk may get this part more of the node's partitions than another, so that few leave their home.
const TOLERANCE_DIVISOR: usize = 4;

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Node>>);

/// The partitions that have got their first records from this process.
#[derive(Default)]
struct Node {
    places: BTreeMap<Partition, Place>,
    all: Counts,
    topics: BTreeMap<[u8; 16], Counts>,
}

#[derive(Clone, Copy)]
struct Place {
    disk: usize,
    /// Otherwise the disk is its home, where it is expected.
    is_chosen: bool,
}

/// For each disk, all partitions, and those for which it has been chosen.
#[derive(Default)]
struct Counts(BTreeMap<usize, (usize, usize)>);

pub(crate) struct Placement {
    shared: Shared,
    pub home: Cell<usize>,
}

impl Placement {
    pub(crate) fn new(shard: &Shard) -> Placement {
        Placement { shared: shard.common(Shared::default), home: Cell::new(0) }
    }

    /// A partition without a disk has got records.
    pub(crate) fn expect(&self, partition: Partition) {
        let mut node = self.lock();
        if !node.places.contains_key(&partition) {
            node.set(partition, Some(Place { disk: self.home.get(), is_chosen: false }));
        }
    }

    pub(crate) fn forget(&self, partition: Partition) {
        self.lock().set(partition, None);
    }

    /// One of `usable`, which is not empty.
    pub(crate) fn choose(&self, partition: Partition, usable: &[usize]) -> usize {
        let (mut node, home) = (self.lock(), self.home.get());
        node.set(partition, Some(Place { disk: home, is_chosen: false }));
        let (all, topic) = (&node.all, &node.topics[&partition.0]);
        let lightest = usable.iter().min_by_key(|disk| (topic.on(**disk), all.on(**disk)));
        let lightest = *lightest.expect("a node has a disk");
        let leaves = !usable.contains(&home)
            || topic.has_surplus((home, lightest), usable, 0)
            || (topic.on(lightest) < topic.on(home)
                && all.has_surplus((home, lightest), usable, all.on(lightest) / TOLERANCE_DIVISOR));
        let disk = if leaves { lightest } else { home };
        node.set(partition, Some(Place { disk, is_chosen: true }));
        disk
    }

    fn lock(&self) -> MutexGuard<'_, Node> {
        self.shared.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    fn set(&mut self, partition: Partition, place: Option<Place>) {
        let before = self.places.remove(&partition);
        self.places.extend(place.map(|place| (partition, place)));
        let topic = self.topics.entry(partition.0).or_default();
        for counts in [&mut self.all, &mut *topic] {
            before.inspect(|place| counts.add(*place, -1));
            place.inspect(|place| counts.add(*place, 1));
        }
        if topic.0.values().all(|(count, _)| *count == 0) {
            self.topics.remove(&partition.0);
        }
    }
}

impl Counts {
    fn add(&mut self, place: Place, change: isize) {
        let (count, chosen) = self.0.entry(place.disk).or_default();
        *count = count.saturating_add_signed(change);
        *chosen = chosen.saturating_add_signed(if place.is_chosen { change } else { 0 });
    }

    fn on(&self, disk: usize) -> usize {
        self.0.get(&disk).map_or(0, |(count, _)| *count)
    }

    /// Whether `home` has its share already, and one of its partitions would be better on `other`.
    fn has_surplus(
        &self,
        (home, other): (usize, usize),
        usable: &[usize],
        tolerance: usize,
    ) -> bool {
        let share = usable.iter().map(|disk| self.on(*disk)).sum::<usize>() / usable.len();
        self.0[&home].1 >= share.max(1) && self.on(home) > self.on(other) + 1 + tolerance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives records to topics with this many partitions on each shard, and then flushes one shard after
    /// the other. Returns the partitions on each disk, and how many of them are at home.
    fn place(
        topics: u8,
        on_shards: &[usize],
        disks: usize,
        usable: &[usize],
    ) -> (Vec<usize>, usize) {
        let (shared, mut counts, mut at_home) = (Shared::default(), vec![0; disks], 0);
        let shard = |number| Placement { shared: shared.clone(), home: Cell::new(number % disks) };
        let shards = Vec::from_iter((0..on_shards.len()).map(shard));
        let owners = shards.iter().zip(on_shards).flat_map(|(it, count)| vec![it; *count]);
        let of_topics = |(number, owner)| (0..topics).map(move |it| (owner, ([it; 16], number)));
        let all: Vec<(&Placement, Partition)> = (0..).zip(owners).flat_map(of_topics).collect();
        all.iter().for_each(|(owner, partition)| owner.expect(*partition));
        for (owner, partition) in &all {
            let disk = owner.choose(*partition, usable);
            counts[disk] += 1;
            at_home += usize::from(disk == owner.home.get());
        }
        all.iter().for_each(|(owner, partition)| owner.forget(*partition));
        assert!(shards[0].lock().topics.is_empty());
        (counts, at_home)
    }

    #[test]
    fn a_topic_is_spread_evenly_with_as_many_partitions_at_home_as_possible() {
        for (shards, disks) in (1..=16).flat_map(|shards| (1..=4).map(move |disks| (shards, disks)))
        {
            for each in [1, 2, 3, 30] {
                let (counts, at_home) =
                    place(1, &vec![each; shards], disks, &Vec::from_iter(0..disks));
                let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
                assert!(most - least <= 1, "{shards} shards: {counts:?}");
                assert!(shards % disks != 0 || at_home == shards * each);
            }
        }
        assert_eq!(place(1, &[4, 0, 0, 0, 4], 4, &[0, 1, 2, 3]), (vec![2; 4], 2));
    }

    #[test]
    fn small_topics_use_all_disks_and_stay_at_home_if_that_is_even() {
        assert_eq!(place(12, &[0, 1], 2, &[0, 1]), (vec![5, 7], 7));
        assert_eq!(place(10, &[1; 4], 4, &[0, 1, 2, 3]), (vec![10; 4], 40));
    }

    #[test]
    fn only_usable_disks_are_chosen() {
        assert_eq!(place(1, &[120; 4], 4, &[0, 2, 3]), (vec![160, 0, 160, 160], 360));
        assert_eq!(place(1, &[120], 3, &[1, 2]), (vec![0, 60, 60], 0));
    }
}
