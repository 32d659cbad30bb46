//! Asks the source of a link for its end offsets every second, and for its topics and groups every five.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::offsets::LATEST;
use shards::metadata::{Link, LinkStep, Mirror, Stage};
use shards::Broker;

use super::{groups, promotion, reports_of, submit, tombstones_kept_ms, topics, Ends, View, PAUSE};
use crate::copy::report::gather;
use crate::source::Source;

const ENDS_INTERVAL: Duration = Duration::from_secs(1);
const PASS_INTERVAL: Duration = Duration::from_secs(5);
/// How often `synced_ms` is stored, unless tombstones are kept for less than four times as long.
const STORED_EVERY_MS: i64 = 600_000;
const STORED_AT_ONCE: usize = 100;

/// Runs until it is dropped.
pub(super) async fn run(broker: Broker, view: Rc<View>) {
    let (shard, source) = (broker.shard(), Source::new(&broker, view.name.clone()));
    let (mut ends_at, mut pass_at, mut before) = (shard.now(), shard.now(), None);
    loop {
        shard.sleep(PAUSE).await;
        let Some(link) = broker.image().links().by_name.get(&view.name).cloned() else { continue };
        promotion::check_halted(&broker, &source, &view, &link).await;
        let is_new = before.replace(link.clone()).is_none_or(|it| it != link);
        if link.is_paused || (shard.now() < ends_at && !is_new) {
            continue;
        }
        ends_at = shard.now() + ENDS_INTERVAL;
        let mut outcome = measure(&broker, &source, &view, &link).await;
        if outcome.is_ok() && (shard.now() >= pass_at || is_new) {
            let began = shard.now();
            outcome = pass(&broker, &source, &view, &link).await;
            pass_at = if outcome.is_ok() { began + PASS_INTERVAL } else { began };
        }
        let mut seen = view.seen.borrow_mut();
        let since = seen.failure.take().map_or(shard.now(), |(since, _)| since);
        seen.failure = outcome.err().map(|why| (since, why));
    }
}

async fn pass(broker: &Broker, source: &Source, view: &View, link: &Link) -> Result<(), String> {
    let described = source.describe(&link.source_cluster, None).await?;
    let followed = topics::follow(broker, source, view, (link, &described)).await;
    let mirrors = Vec::from_iter(broker.image().links().of(&view.name).cloned());
    let reports = view.seen.borrow().reports.clone();
    let copied = groups::copy(broker, source, (link, &described), (&mirrors, &reports)).await;
    let stored = store_progress(broker, view).await;
    let (groups, failure) = copied?;
    let mut seen = view.seen.borrow_mut();
    if failure.is_none() {
        seen.groups.clear();
    }
    seen.groups.extend(groups.into_iter().map(|it| (it.group.clone(), it)));
    followed.and(stored).and(failure.map_or(Ok(()), Err))
}

/// Finds the ends of both sides.
pub(super) async fn measure(
    broker: &Broker,
    source: &Source,
    view: &View,
    link: &Link,
) -> Result<(), String> {
    let (image, began, began_ms) = (broker.image(), broker.shard().now(), broker.shard().wall_ms());
    let mirrors =
        Vec::from_iter(image.links().of(&view.name).filter(|it| it.stage != Stage::Refused));
    let names = Vec::from_iter(BTreeSet::from_iter(mirrors.iter().map(|it| it.name.to_string())));
    let described = source.describe(&link.source_cluster, Some(&names)).await?;
    let topic = |mirror: &Mirror| described.topic(&mirror.name, mirror.source);
    let led = mirrors.iter().flat_map(|mirror| {
        let leaders = topic(mirror).into_iter().flat_map(|topic| (0..).zip(&topic.leaders));
        leaders.filter_map(|(number, leader)| Some((&*mirror.name, number, (*leader)?)))
    });
    let (found, failure) = source.offsets(led, LATEST).await;
    let (ended, reports) = (broker.shard().now(), gather(broker, &view.name, false).await);
    let mut seen = view.seen.borrow_mut();
    seen.sources.retain(|id, _| image.links().mirrors.contains_key(id));
    for mirror in mirrors {
        let ends = seen.sources.entry(mirror.topic).or_insert_with(|| Ends::new(mirror));
        let count = topic(mirror).map_or(0, |topic| topic.leaders.len() as i32);
        let offsets =
            Vec::from_iter((0..count).map(|it| found.get(&(mirror.name.to_string(), it)).copied()));
        ends.failure = match topic(mirror) {
            Err(trouble) => Some(trouble.text().to_owned()),
            Ok(_) if offsets.contains(&None) => {
                failure.clone().or(Some("a partition has no leader in the source".into()))
            }
            Ok(_) => None,
        };
        if ends.failure.is_some() {
            continue;
        }
        let since =
            ends.still.filter(|_| ends.offsets == offsets).map_or(ended, |(_, since)| since);
        (ends.still, ends.offsets) = (Some((began, since)), offsets);
        let own = Vec::from_iter(
            reports_of(&image, mirror, &reports).into_iter().map(|it| it.map(|it| it.end)),
        );
        ends.may_lack_tombstones = ends.may_lack_tombstones(broker, mirror);
        ends.note_progress(&own, began_ms);
    }
    seen.reports = reports;
    Ok(())
}

impl Ends {
    pub(super) fn new(mirror: &Mirror) -> Ends {
        let (synced_ms, may_lack_tombstones) = (mirror.synced_ms, mirror.may_lack_tombstones);
        Ends {
            offsets: Vec::new(),
            still: None,
            failure: None,
            synced_ms,
            may_lack_tombstones,
            goal: None,
        }
    }

    pub(super) fn may_lack_tombstones(&self, broker: &Broker, mirror: &Mirror) -> bool {
        let behind_ms = broker.shard().wall_ms() - self.synced_ms;
        let is_late = tombstones_kept_ms(broker, mirror).is_some_and(|kept_ms| behind_ms > kept_ms);
        self.may_lack_tombstones
            || mirror.may_lack_tombstones
            || (is_late && mirror.stage.is_mirror())
    }

    /// The source had its present `offsets` at this time or later.
    fn note_progress(&mut self, own: &[Option<i64>], asked_ms: i64) {
        let has = |goal: &[Option<i64>]| {
            own.len() >= goal.len() && own.iter().zip(goal).all(|(own, goal)| own >= goal)
        };
        if has(&self.offsets) {
            (self.synced_ms, self.goal) = (asked_ms, None);
        } else if self.goal.as_ref().is_none_or(|(_, goal)| has(goal)) {
            let reached = self.goal.replace((asked_ms, self.offsets.clone()));
            self.synced_ms = reached.map_or(self.synced_ms, |(at_ms, _)| at_ms);
        }
    }
}

/// The next controller must know for how long each mirror has been behind.
async fn store_progress(broker: &Broker, view: &View) -> Result<(), String> {
    let changed = |mirror: &Arc<Mirror>| {
        let seen = view.seen.borrow();
        let &Ends { synced_ms, may_lack_tombstones, .. } = seen.sources.get(&mirror.topic)?;
        let every_ms = tombstones_kept_ms(broker, mirror)
            .map_or(STORED_EVERY_MS, |it| STORED_EVERY_MS.min(it / 4));
        let is_due = synced_ms - mirror.synced_ms >= every_ms
            || (may_lack_tombstones && !mirror.may_lack_tombstones);
        (is_due && mirror.stage == Stage::Following).then(|| Mirror {
            synced_ms,
            may_lack_tombstones,
            ..Mirror::clone(mirror)
        })
    };
    let changed = Vec::from_iter(broker.image().links().of(&view.name).filter_map(changed));
    for some in changed.chunks(STORED_AT_ONCE) {
        submit(broker, LinkStep::Update(some.to_vec())).await?;
    }
    Ok(())
}
