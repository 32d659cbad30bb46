//! Finds the offsets to which a group is reset. As in `kafka-consumer-groups`, each is clamped to the log.

use client::Cluster;

use crate::offsets::{self, Offsets, Outcomes, EARLIEST, LATEST};
use crate::untimed::{self, Boundaries, Purpose};

/// The offset at which a group will continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Earliest,
    Latest,
    Offset(i64),
    Timestamp(i64),
    /// This number of offsets after the committed one.
    Shift(i64),
}

pub struct Planned {
    pub partition: i32,
    /// None if the group has no offset to shift.
    pub offset: Option<i64>,
    pub end_offset: i64,
}

/// In the order of the partitions' numbers. `committed` are the group's offsets in this topic.
/// `bounds` are the topic's part of [`offsets::bounds`]. If they lack a partition, the topic is asked again.
pub async fn plan<C: Cluster>(
    cluster: &C,
    (topic, partitions): (&str, &[i32]),
    bounds: [Option<&Outcomes>; 2],
    committed: &Offsets,
    target: Target,
) -> Result<(Vec<Planned>, Vec<String>), C::Error> {
    let bound = async |known: Option<&Outcomes>, timestamp| {
        let known = partitions.iter().map(|it| Some((*it, known?.get(it)?.ok()?)));
        match known.collect::<Option<Offsets>>() {
            Some(all) => Ok(all),
            None => offsets::of(cluster, topic, partitions, timestamp).await,
        }
    };
    let firsts = bound(bounds[0], EARLIEST).await?;
    // The ends come before the times, so that a record between the two is not passed.
    let ends = bound(bounds[1], LATEST).await?;
    let Boundaries { offsets: known, warnings } = match target {
        Target::Timestamp(ms) => {
            untimed::search(cluster, topic, &ends, ms, Purpose::Reading).await?
        }
        _ => Boundaries { offsets: committed.clone(), warnings: Vec::new() },
    };
    let planned = |(partition, end_offset): (i32, i64)| {
        let offset = target.resolve(firsts[&partition], end_offset, known.get(&partition).copied());
        Planned { partition, offset, end_offset }
    };
    Ok((ends.into_iter().map(planned).collect(), warnings))
}

impl Target {
    /// `known` is the offset of the timestamp, or the committed one for a shift.
    fn resolve(self, first: i64, end: i64, known: Option<i64>) -> Option<i64> {
        let known = known.filter(|offset| *offset >= 0);
        let wanted = match self {
            Target::Earliest => first,
            Target::Latest => end,
            Target::Offset(offset) => offset,
            Target::Timestamp(_) => known.unwrap_or(end),
            Target::Shift(by) => known?.saturating_add(by),
        };
        Some(wanted.min(end).max(first))
    }
}

#[cfg(test)]
mod tests {
    use super::Target::*;

    #[test]
    fn targets_stay_within_the_log() {
        let targets = [Earliest, Latest, Offset(7), Offset(2), Offset(12)];
        assert_eq!(targets.map(|it| it.resolve(5, 9, None)), [5, 9, 7, 5, 9].map(Some));
        // If no record is that recent, the group waits for the next one.
        assert_eq!([6, -1].map(|found| Timestamp(1).resolve(5, 9, Some(found))), [6, 9].map(Some));
        let shifts = [-1, 1, i64::MIN, i64::MAX].map(|by| Shift(by).resolve(5, 9, Some(7)));
        assert_eq!(shifts, [6, 8, 5, 9].map(Some));
        assert_eq!([None, Some(-1)].map(|from| Shift(1).resolve(5, 9, from)), [None, None]);
    }
}
