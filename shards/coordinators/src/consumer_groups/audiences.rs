//! Groups topics by their subscribers, for the assignors. Equal subscriptions are looked at once. Pure.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use uuid::Uuid;

/// For each list of members, by their ascending numbers: the topics that exactly they subscribe to, with their
/// numbers of partitions.
pub(super) type Audiences = BTreeMap<Vec<usize>, Vec<(Uuid, i32)>>;

/// Stands for a subscription, so that comparing two does not depend on their size.
pub(super) fn fingerprint(subscription: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(subscription)
}

/// Each member comes with the names of its topics, and with a key that only members with the same names share.
pub(super) fn audiences<'a>(
    members: impl Iterator<Item = (impl Ord, impl Iterator<Item = &'a String>)>,
    topics: &BTreeMap<String, (Uuid, i32)>,
) -> Audiences {
    let (mut places, mut alike) = (BTreeMap::new(), Vec::<Vec<usize>>::new());
    let mut readers = BTreeMap::<_, Vec<usize>>::new();
    for (number, (key, names)) in members.enumerate() {
        let place = *places.entry(key).or_insert_with(|| {
            for topic in names.filter_map(|name| topics.get(name)) {
                readers.entry(*topic).or_default().push(alike.len());
            }
            alike.push(Vec::new());
            alike.len() - 1
        });
        alike[place].push(number);
    }
    let mut by_readers = Audiences::new();
    readers
        .into_iter()
        .for_each(|(topic, places)| by_readers.entry(places).or_default().push(topic));
    let with_members = |(places, topics): (Vec<usize>, _)| {
        let mut members = Vec::from_iter(places.iter().flat_map(|place| &alike[*place]).copied());
        members.sort_unstable();
        (members, topics)
    };
    by_readers.into_iter().map(with_members).collect()
}
