//! Says before a restore what it will lack, and what retention will delete afterwards. On shard 0.
//!
//! A *loss* goes beyond what the backup promises, and needs the operator's consent. A *warning* does not.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use backup::format::Summary;
use backup::replay::{replay, Depth, Found};
use backup::{history, time, Catalog, Error, PartitionKey, Store};
use coordinators::consumer_groups::OFFSETS_TOPIC;
use metadata::{Restore, Topic, TopicId};
use net::text::counted;

use super::restore::Source;
use crate::config::{retention_config, TopicConfig};

/// The promised recovery point objective is two intervals, but at least this.
const PROMISE_MIN_MS: i64 = 10_000;
/// The objects are checked for this long, so that a restore does not wait for a long history.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Of each kind. One more line counts the others.
const LINES_MAX: usize = 10;

#[derive(Default)]
pub(crate) struct Forecast {
    pub losses: Vec<String>,
    pub warnings: Vec<String>,
}

/// A topic of the restore, with the configuration that it will have.
pub(super) type Restored = (Arc<Topic>, TopicConfig);

/// The offsets of a topic that are older than its retention.
#[derive(Default)]
struct Expiry {
    offsets: i64,
    /// With this retention, the old cluster would have deleted some of them long before the restore point.
    is_overdue: bool,
}

fn promise_ms(restore_point: &Summary) -> i64 {
    PROMISE_MIN_MS.max(2 * i64::from(restore_point.interval_ms))
}

impl Forecast {
    fn add(&mut self, is_loss: bool, text: String) {
        if is_loss { &mut self.losses } else { &mut self.warnings }.push(text);
    }

    /// `last` is the last readable restore point up to the requested time, and `newest` the number of the newest one.
    pub(super) fn note_time(&mut self, last: &Summary, at_ms: Option<i64>, newest: u64) {
        let (number, time) = (last.number, time::format(last.time_ms));
        match at_ms {
            Some(at_ms) if number < newest && at_ms.saturating_sub(last.time_ms) > promise_ms(last) => {
                self.warnings.push(format!(
                    "the last point up to that time is point {number} of {time}. If the cluster was running in between, \
                     its clock was wrong or its backup was interrupted: see `chronik-server backup points`"
                ));
            }
            None if number < newest => self.add(
                (newest - number) as i64 * i64::from(last.interval_ms) > promise_ms(last),
                format!("the points after point {number} of {time}, up to point {newest}, cannot be read"),
            ),
            _ => {}
        }
    }

    /// A cluster that reclaims its prefix names its own last consistent restore point in the claim. Later ones are not its own.
    pub(super) async fn note_writer(
        &mut self,
        store: &Store,
        newest: &Summary,
        chosen: u64,
    ) -> Result<(), Error> {
        let mut next = newest.claim;
        while next > chosen {
            let found = history::summaries(store, next - 1..=next).await?;
            let [before, claim] = &found[..] else { break };
            if claim.consistent < chosen {
                self.losses.push(format!(
                    "point {chosen} is from another writer, before this backup was reclaimed with point {next}. Its own \
                     last one before that is point {}",
                    claim.consistent
                ));
                break;
            }
            next = before.claim;
        }
        Ok(())
    }

    /// `later` is inconsistent, and is the last restore point that would have met the request.
    pub(super) fn note_later(&mut self, chosen: &Catalog, later: &Catalog, topic: Option<TopicId>) {
        let meant =
            later.partitions().filter(|((id, _), _)| topic.is_none_or(|topic| topic == *id));
        let more: i64 = meant
            .map(|(key, it)| (it.end - chosen.partition(key).map_or(0, |it| it.end)).max(0))
            .sum();
        let (chosen, later) = (&chosen.summary, &later.summary);
        if more > 0 {
            let text = format!(
                "choose a point. `--point {}` is the last consistent one, of {}. `--point {}` has {more} more offsets, up \
                 to {}, but transactions may be half applied in it ({})",
                chosen.number,
                time::format(chosen.time_ms),
                later.number,
                time::format(later.time_ms),
                later.reason
            );
            let gap_ms =
                (later.number - chosen.number) as i64 * i64::from(later.interval_ms).min(1000);
            let is_loss = gap_ms.max(later.time_ms - chosen.time_ms) > promise_ms(later);
            self.add(
                is_loss,
                if is_loss { text } else { text.replacen("choose a point. ", "", 1) },
            );
        }
    }

    fn note_unreadable_restore_points(&mut self, source: &Source, restore: &Restore) {
        let catalog = &source.catalog;
        for (number, error) in &source.unreadable {
            self.losses.push(format!(
                "point {number} cannot be read ({error}), so the records that it added may be missing, and transactions \
                 may be half applied. The points before it do not depend on it"
            ));
        }
        let is_unknown =
            |it: &&Arc<Topic>| !it.is_internal() && !catalog.topics.contains_key(&it.id);
        if let Some((first, _)) = source.unreadable.first().filter(|_| restore.topic.is_none()) {
            self.losses.extend(source.image.topics().filter(is_unknown).map(|topic| {
                format!(
                    "topic {} is missing, and only a point before {first} can have it",
                    topic.name
                )
            }));
        }
    }

    /// Reads the heads of the objects that the restore needs.
    pub(super) async fn note_contents(
        &mut self,
        store: &Store,
        (source, restore): (&Source, &Restore),
        topics: &[Restored],
    ) -> Result<(), Error> {
        let (catalog, now_ms) = (&source.catalog, store.shard().wall_ms());
        self.note_unreadable_restore_points(source, restore);
        let configs: BTreeMap<TopicId, &TopicConfig> =
            topics.iter().map(|(it, config)| (it.id, config)).collect();
        let is_needed = |id: &TopicId| {
            configs.contains_key(id)
                || (restore.with_offsets && catalog.topics[id].name == OFFSETS_TOPIC)
        };
        let from = catalog
            .partitions()
            .filter(|((id, _), _)| is_needed(id))
            .map(|(key, it)| (key, it.start));
        // Retention deletes a prefix, which ends here so far.
        let mut expired_to: BTreeMap<PartitionKey, i64> = from.collect();
        let (from, mut expiries) = (expired_to.clone(), BTreeMap::<TopicId, Expiry>::new());
        let take = async |key: PartitionKey, found| {
            match (found, configs.get(&key.0)) {
                (Found::Hole(offsets, error), _) => {
                    self.losses.push(hole((catalog, restore), key, offsets, &error))
                }
                (Found::Listed(offsets, timestamp @ 0..), Some(config))
                    if expired_to[&key] == offsets.start =>
                {
                    let retention = retention_config(config);
                    let ends_ms = timestamp.saturating_add(retention.retention_ms);
                    if retention.delete && retention.retention_ms >= 0 && ends_ms < now_ms {
                        let expiry = expiries.entry(key.0).or_default();
                        expiry.offsets += offsets.end - offsets.start;
                        expiry.is_overdue |=
                            ends_ms.saturating_add(config.segment_ms) < catalog.summary.time_ms;
                        expired_to.insert(key, offsets.end);
                    }
                }
                _ => {}
            }
            true
        };
        let checking = replay(store, catalog, &from, Depth::Heads, take);
        if store.shard().timeout(CHECK_TIMEOUT, checking).await.ok().transpose()?.is_none() {
            self.warnings.push(format!(
                "only the objects that could be read within {} s were checked for missing and expiring records: \
                 `chronik-server backup verify` finds all missing ones",
                CHECK_TIMEOUT.as_secs()
            ));
        }
        for topic in topics {
            self.note_retention((catalog, restore), topic, expiries.remove(&topic.0.id));
        }
        self.shorten();
        Ok(())
    }

    /// A new cluster may lack the settings of the old one, so its defaults may delete what that one kept.
    fn note_retention(
        &mut self,
        (catalog, restore): (&Catalog, &Restore),
        (topic, config): &Restored,
        expiry: Option<Expiry>,
    ) {
        let name = restore.topic.as_ref().map_or(&*topic.name, |it| &it.name);
        let mut add = |key: &str, is_overdue: bool, what: String| {
            let is_default = restore.topic.is_none() && !topic.configs.contains_key(key);
            let remedy = match is_default {
                true => format!(
                    "restart the nodes with the old cluster's log_{} and log_cleanup_policy first",
                    key.replace('.', "_")
                ),
                false => "raise it before the next retention check".to_owned(),
            };
            self.add(is_default && is_overdue, format!("retention will delete {what} of topic {name}, because of {key}: to keep them, {remedy}"));
        };
        if let Some(Expiry { offsets, is_overdue }) = expiry {
            add("retention.ms", is_overdue, format!("about {}", counted(offsets as u64, "offset")));
        }
        let retention = retention_config(config);
        let largest = catalog.topics[&topic.id]
            .partitions
            .iter()
            .map(|it| it.segments_bytes + it.packed_bytes)
            .max();
        let excess = u64::try_from(retention.retention_bytes)
            .ok()
            .zip(largest)
            .and_then(|(max, it)| it.checked_sub(max));
        if let Some(excess) = excess.filter(|it| retention.delete && *it > 0) {
            add(
                "retention.bytes",
                excess > 2 * u64::from(config.segment_bytes),
                format!("up to {excess} bytes of each partition"),
            );
        }
    }

    fn shorten(&mut self) {
        for lines in [&mut self.losses, &mut self.warnings] {
            if let more @ 1.. = lines.drain(lines.len().min(LINES_MAX)..).count() {
                lines.push(format!("and {more} more"));
            }
        }
    }
}

fn hole(
    (catalog, restore): (&Catalog, &Restore),
    key: PartitionKey,
    offsets: Range<i64>,
    error: &Error,
) -> String {
    let (name, last) = (&catalog.topics[&key.0].name, offsets.end - 1);
    let stays_remote = !restore.download
        && catalog.partition(key).is_some_and(|it| offsets.start < it.segments_end);
    let effect =
        if stays_remote { ", and consumers stop there unless you add --download" } else { "" };
    format!("offsets {} to {last} of {name}-{} are lost ({error}){effect}", offsets.start, key.1)
}

/// The last restore point whose summary can be read.
pub(super) async fn last_readable(
    store: &Store,
    newest: &Catalog,
) -> Result<Option<Summary>, Error> {
    if !newest.is_broken() {
        return Ok(Some(newest.summary.clone()));
    }
    for number in (newest.summary.full.max(1)..=newest.number()).rev() {
        match history::summary(store, number).await {
            Err(error) if error.is_loss() => {}
            read => return read.map(Some),
        }
    }
    Ok(None)
}
