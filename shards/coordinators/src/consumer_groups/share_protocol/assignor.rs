//! The assignor `simple` (KIP-932). Pure.
//!
//! Topics with the same subscribers are assigned together. Each partition goes to ceil(members / partitions) members,
//! so no member is idle. A member keeps its partitions unless that unbalances the group.

use std::collections::{BTreeMap, BTreeSet};

use crate::consumer_groups::consumer_protocol::{PartitionId, Partitions};

/// The new partitions of each member. `subscribed` has the partitions of each list of members, which are indexes
/// into `previous`.
pub(super) fn assign(
    subscribed: &BTreeMap<Vec<usize>, Vec<PartitionId>>,
    previous: &[&Partitions],
) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); previous.len()];
    for (members, partitions) in subscribed {
        let sharers = members.len().div_ceil(partitions.len());
        let mut vacancies = BTreeMap::new();
        vacancies.extend(partitions.iter().map(|partition| (*partition, sharers)));
        let places = sharers * partitions.len();
        let (quota, mut extras) = (places / members.len(), places % members.len());
        let mut loads = BTreeSet::new();
        for &member in members {
            let (most, mut load) = (quota + usize::from(extras > 0), 0);
            for partition in previous[member] {
                if let Some(left @ 1..) = vacancies.get_mut(partition).filter(|_| load < most) {
                    (*left, load) = (*left - 1, load + 1);
                    targets[member].insert(*partition);
                }
            }
            extras -= usize::from(load > quota);
            loads.insert((load, member));
        }
        for (partition, left) in vacancies {
            let others = loads.iter().filter(|(_, member)| !targets[*member].contains(&partition));
            for (load, member) in Vec::from_iter(others.take(left).copied()) {
                targets[member].insert(partition);
                loads.remove(&(load, member));
                loads.insert((load + 1, member));
            }
        }
    }
    targets
}
