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
use crate::replicas;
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
struct Stricter {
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

/// The sum of [`forecast`] over these topics, which share their requests. A topic without partitions counts as unknown.
pub async fn forecast_all<C: Cluster>(
    cluster: &C,
    topics: &[(String, Leaders)],
    source: Source,
    changes: &Changes,
) -> Option<Deletion> {
    if !may_delete(changes) {
        return None;
    }
    let (unknown, mut all) = (Deletion { records: 0, certainty: Certainty::Unknown }, Vec::new());
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let names = Vec::from_iter(some.iter().map(|(name, _)| name.clone()));
        let Ok(described) = configs::describe_topics(cluster, &names, true).await else {
            all.push(unknown);
            continue;
        };
        let (mut stricter, mut leaders) = (Vec::new(), BTreeMap::new());
        for ((name, own), settings) in some.iter().zip(described) {
            let rules = |it| {
                let before = Rules::of(&it, source, &[]);
                let rules = Rules::of(&it, source, changes).beyond(before);
                Stricter { rules, is_compacted: before.compaction_delays_ms.is_some() }
            };
            match settings.map(rules) {
                Ok(it) if it.rules == Rules::default() => {}
                Ok(rules) if !own.is_empty() => {
                    stricter.push((name, rules));
                    leaders.insert(name.clone(), own.clone());
                }
                _ => all.push(unknown),
            }
        }
        let now_ms = cluster.shard().wall_ms();
        let logs = Logs { cluster, leaders, now_ms, found: RefCell::default() };
        for (name, rules) in stricter {
            all.push(count(&logs, name, rules).await.unwrap_or(unknown));
        }
    }
    all.retain(|it| it.records > 0 || it.certainty == Certainty::Unknown);
    all.into_iter().reduce(Deletion::and)
}

fn may_delete(changes: &Changes) -> bool {
    changes.iter().any(|(name, _)| RULES.iter().any(|(rule, _)| rule == name))
}

async fn count<C: Cluster>(logs: &Logs<'_, C>, topic: &str, new: Stricter) -> Option<Deletion> {
    let Stricter { rules, is_compacted } = new;
    let (cluster, leaders) = (logs.cluster, &logs.leaders[topic]);
    let at = async |timestamp| logs.offsets(topic, timestamp).await;
    let (firsts, ends) = (at(EARLIEST).await?, at(LATEST).await?);
    let mut kept = firsts.clone();
    let mut certainty = if is_compacted { Certainty::AtMost } else { Certainty::Estimate };
    let mut raise = |partition: i32, offset: i64, how: Certainty| {
        if let Some(kept) = kept.get_mut(&partition).filter(|kept| offset > **kept) {
            (*kept, certainty) = (offset, certainty.max(how));
        }
    };
    if let Some(age_ms) = rules.age_max_ms {
        let since_ms = logs.now_ms.saturating_sub_unsigned(age_ms).max(0);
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
            let sizes = replicas::sizes(cluster, leader, topic, partitions.clone()).await.ok()?;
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

/// The offsets of several topics. The first question about a time asks about all of them.
struct Logs<'a, C> {
    cluster: &'a C,
    leaders: BTreeMap<String, Leaders>,
    now_ms: i64,
    /// By timestamp and topic.
    found: RefCell<BTreeMap<i64, BTreeMap<String, Outcomes>>>,
}

impl<C: Cluster> Logs<'_, C> {
    /// None unless every partition has one.
    async fn offsets(&self, topic: &str, timestamp: i64) -> Option<Offsets> {
        if !self.found.borrow().contains_key(&timestamp) {
            let all = offsets::of_topics(self.cluster, &self.leaders, timestamp, false).await;
            self.found.borrow_mut().insert(timestamp, all.unwrap_or_default());
        }
        let found = self.found.borrow();
        let found = found[&timestamp].get(topic)?;
        self.leaders[topic].keys().map(|it| Some((*it, (*found.get(it)?).ok()?))).collect()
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
    fn and(self, other: Deletion) -> Deletion {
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
