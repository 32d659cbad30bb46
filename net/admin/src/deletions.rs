//! Counts the records that a change of configurations would delete, so that a person can be asked first.
//!
//! It counts offsets, which transaction markers and compacted records have too, so no count is exact. Retention
//! deletes whole segments, so some of the records may stay a little longer. It changes nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use client::{by_leader, Cluster, Leaders};
use net::text::counted;

use crate::configs::{self, Changes, Settings, Source};
use crate::offsets::{self, Offsets, Outcomes, EARLIEST, EARLIEST_LOCAL, LATEST};
use crate::replicas::{self, Sizes};
use crate::topics::TOPICS_AT_ONCE;

/// The configurations of a topic that can delete records, each with Kafka's default.
const RULES: [(&str, &str); 7] = [
    ("retention.ms", "604800000"),
    ("retention.bytes", "-1"),
    ("cleanup.policy", "delete"),
    ("remote.storage.enable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("min.compaction.lag.ms", "0"),
    ("delete.retention.ms", "86400000"),
];

/// From the most certain to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// Markers count as records. For a limit in bytes, the records count as equally long.
    Estimate,
    /// Compaction removes only those whose key has a later record, and leaves gaps. The size of remote records is not known.
    AtMost,
    /// A partition does not respond, or the caller may not ask.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub records: u64,
    pub certainty: Certainty,
}

/// What a topic's configurations let a broker delete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Rules {
    age_max_ms: Option<u64>,
    size_max_bytes: Option<u64>,
    /// If it compacts: how long a replaced record stays, and how long a tombstone.
    compaction_delays_ms: Option<[u64; 2]>,
    drops_remote_records: bool,
}

/// The rules that a change makes stricter.
#[derive(Clone, Copy)]
struct Stricter<'a> {
    leaders: &'a Leaders,
    rules: Rules,
    /// Many of its offsets may have no record.
    is_compacted: bool,
}

/// What changes of a topic's configurations, or of the brokers' defaults for them, would delete in it. `source` says which.
/// None if that is nothing. The names are those of a topic's configurations, and the values have no units.
pub async fn forecast<C: Cluster>(
    cluster: &C,
    topic: &str,
    source: Source,
    changes: &Changes,
) -> Option<Deletion> {
    if !may_delete(changes) {
        return None;
    }
    let leaders = cluster.leaders(topic).await.unwrap_or_default();
    forecast_all(cluster, &[(topic.to_owned(), leaders)], source, changes).await
}

/// The sum of [`forecast_each`] over topics that get the same changes.
pub async fn forecast_all<C: Cluster>(
    cluster: &C,
    topics: &[(String, Leaders)],
    source: Source,
    changes: &Changes,
) -> Option<Deletion> {
    let all = topics.iter().map(|(name, leaders)| Changed { name, leaders, changes });
    forecast_each(cluster, all, source).await.into_values().reduce(Deletion::and)
}

/// A topic, and the changes of its configurations.
pub struct Changed<'a> {
    pub name: &'a str,
    pub leaders: &'a Leaders,
    pub changes: &'a Changes,
}

/// The [`forecast`] of each topic that would lose records. The topics share their requests. One without partitions
/// counts as unknown.
pub async fn forecast_each<'a, C: Cluster>(
    cluster: &C,
    topics: impl Iterator<Item = Changed<'a>>,
    source: Source,
) -> BTreeMap<&'a str, Deletion> {
    let topics = Vec::from_iter(topics.filter(|it| may_delete(it.changes)));
    let unknown = Deletion { records: 0, certainty: Certainty::Unknown };
    let mut all = BTreeMap::new();
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let names = Vec::from_iter(some.iter().map(|it| it.name.to_owned()));
        let Ok(described) = configs::describe_topics(cluster, &names, true).await else {
            all.extend(some.iter().map(|it| (it.name, unknown)));
            continue;
        };
        let mut stricter = BTreeMap::new();
        for (&Changed { name, leaders, changes }, settings) in some.iter().zip(described) {
            let rules = |it| {
                let before = Rules::of(&it, source, &[]);
                let rules = Rules::of(&it, source, changes).beyond(before);
                Stricter { leaders, rules, is_compacted: before.compaction_delays_ms.is_some() }
            };
            match settings.map(rules) {
                Ok(it) if it.rules == Rules::default() => {}
                Ok(it) if !leaders.is_empty() => _ = stricter.insert(name, it),
                _ => _ = all.insert(name, unknown),
            }
        }
        let (now_ms, (found, sizes)) = (cluster.shard().wall_ms(), Default::default());
        let logs = Logs { cluster, topics: stricter, now_ms, found, sizes };
        for name in logs.topics.keys() {
            all.insert(*name, count(&logs, name).await.unwrap_or(unknown));
        }
    }
    all.retain(|_, it| it.records > 0 || it.certainty == Certainty::Unknown);
    all
}

fn may_delete(changes: &Changes) -> bool {
    changes.iter().any(|(name, _)| RULES.iter().any(|(rule, _)| rule == name))
}

async fn count<C: Cluster>(logs: &Logs<'_, '_, C>, topic: &str) -> Option<Deletion> {
    let Stricter { leaders, rules, is_compacted } = logs.topics[topic];
    let at = async |timestamp| logs.offsets(topic, timestamp).await;
    let (firsts, ends) = (at(EARLIEST).await?, at(LATEST).await?);
    let mut kept = firsts.clone();
    let mut certainty = if is_compacted { Certainty::AtMost } else { Certainty::Estimate };
    let mut raise = |partition: i32, offset: i64, how: Certainty| {
        if let Some(kept) = kept.get_mut(&partition).filter(|kept| offset > **kept) {
            (*kept, certainty) = (offset, certainty.max(how));
        }
    };
    if let Some(since_ms) = logs.kept_since_ms(rules) {
        for (partition, offset) in at(since_ms).await? {
            raise(
                partition,
                if offset < 0 { ends[&partition] } else { offset },
                Certainty::Estimate,
            );
        }
    }
    if rules.drops_remote_records {
        at(EARLIEST_LOCAL)
            .await?
            .into_iter()
            .for_each(|(partition, offset)| raise(partition, offset, Certainty::Estimate));
    }
    if let Some(size_max) = rules.size_max_bytes {
        // A broker tells only the size of what its disks have.
        let locals = at(EARLIEST_LOCAL).await.unwrap_or_else(|| firsts.clone());
        for (leader, partitions) in by_leader(leaders) {
            let sizes = logs.sizes(topic, leader).await?;
            for partition in partitions {
                let (size, end) = (*sizes.get(&partition)?, ends[&partition]);
                let fitting =
                    end.saturating_sub(locals[&partition]) as f64 * size_max as f64 / size as f64;
                if size > 0 {
                    raise(partition, end.saturating_sub(fitting as i64), Certainty::Estimate);
                }
                raise(partition, locals[&partition], Certainty::AtMost);
            }
        }
    }
    if rules.compaction_delays_ms.is_some() {
        ends.iter().for_each(|(partition, end)| {
            raise(*partition, end.saturating_sub(1), Certainty::AtMost)
        });
    }
    let records = kept.iter().map(|(partition, kept)| kept.abs_diff(firsts[partition]));
    Some(Deletion { records: records.fold(0, u64::saturating_add), certainty })
}

/// The offsets and sizes of several topics. The first request asks about all that have the same.
struct Logs<'c, 'a, C> {
    cluster: &'c C,
    topics: BTreeMap<&'a str, Stricter<'a>>,
    now_ms: i64,
    /// By timestamp and topic.
    found: RefCell<BTreeMap<i64, BTreeMap<String, Outcomes>>>,
    /// By leader.
    sizes: RefCell<BTreeMap<i32, Sizes>>,
}

impl<C: Cluster> Logs<'_, '_, C> {
    fn kept_since_ms(&self, rules: Rules) -> Option<i64> {
        Some(self.now_ms.saturating_sub_unsigned(rules.age_max_ms?).max(0))
    }

    /// None unless every partition has one.
    async fn offsets(&self, topic: &str, timestamp: i64) -> Option<Offsets> {
        if !self.found.borrow().contains_key(&timestamp) {
            let asks =
                |it: &Stricter| timestamp < 0 || self.kept_since_ms(it.rules) == Some(timestamp);
            let asked = self.topics.iter().filter(|(_, it)| asks(it));
            let asked = asked.map(|(name, it)| (name.to_string(), it.leaders.clone())).collect();
            let all = offsets::of_topics(self.cluster, &asked, timestamp, false).await;
            self.found.borrow_mut().insert(timestamp, all.unwrap_or_default());
        }
        let found = self.found.borrow();
        let found = found[&timestamp].get(topic)?;
        self.topics[topic].leaders.keys().map(|it| Some((*it, (*found.get(it)?).ok()?))).collect()
    }

    /// The bytes of the partitions that a broker leads.
    async fn sizes(&self, topic: &str, leader: i32) -> Option<BTreeMap<i32, u64>> {
        if !self.sizes.borrow().contains_key(&leader) {
            let limited = self.topics.iter().filter(|(_, it)| it.rules.size_max_bytes.is_some());
            let asked = limited
                .filter_map(|(name, it)| Some((*name, by_leader(it.leaders).remove(&leader)?)));
            let all = replicas::sizes_of_topics(self.cluster, leader, asked.collect()).await;
            self.sizes.borrow_mut().insert(leader, all.unwrap_or_default());
        }
        self.sizes.borrow()[&leader].get(topic).cloned()
    }
}

impl Rules {
    fn of(settings: &Settings, source: Source, changes: &Changes) -> Rules {
        let [age, size, policy, is_tiered, deletes_remote, lag, tombstones] =
            RULES.map(|(name, default)| {
                let value = settings.get(name).and_then(|it| {
                    match changes.iter().find(|(changed, _)| changed == name) {
                        Some((_, new)) => it.value_with(source, new.as_deref()),
                        None => it.value.as_deref(),
                    }
                });
                value.unwrap_or(default).trim().to_ascii_lowercase()
            });
        // A negative limit is none.
        let limit = |value: &str| value.parse().ok().filter(|_| policy.contains("delete"));
        Rules {
            age_max_ms: limit(&age),
            size_max_bytes: limit(&size),
            compaction_delays_ms: policy
                .contains("compact")
                .then(|| [lag, tombstones].map(|it| it.parse().unwrap_or(0))),
            drops_remote_records: is_tiered == "false" && deletes_remote == "true",
        }
    }

    /// Those that are stricter than they were.
    fn beyond(self, before: Rules) -> Rules {
        let stricter =
            |new: Option<u64>, old: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
        Rules {
            age_max_ms: stricter(self.age_max_ms, before.age_max_ms),
            size_max_bytes: stricter(self.size_max_bytes, before.size_max_bytes),
            compaction_delays_ms: self.compaction_delays_ms.filter(|new| {
                before.compaction_delays_ms.is_none_or(|old| new[0] < old[0] || new[1] < old[1])
            }),
            drops_remote_records: self.drops_remote_records && !before.drops_remote_records,
        }
    }
}

impl Deletion {
    pub fn and(self, other: Deletion) -> Deletion {
        Deletion {
            records: self.records.saturating_add(other.records),
            certainty: self.certainty.max(other.certainty),
        }
    }
}

/// `about 12 records`
impl fmt::Display for Deletion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = counted(self.records as usize, "record");
        match self.certainty {
            Certainty::Estimate => write!(out, "about {records}"),
            Certainty::AtMost => write!(out, "up to {records}"),
            Certainty::Unknown => write!(out, "an unknown number of records"),
        }
    }
}
