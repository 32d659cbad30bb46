//! Finds the end offsets of a link's source every second, and its topics and groups every five.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::offsets::LATEST;
use shards::metadata::{Image, Link, LinkStep, Mirror, Stage};
use shards::Broker;

use super::preflight::Preflight;
use super::{
    acls, conflicts, groups, losses, promotion, reports_of, submit, tombstones_kept_ms, topics,
    Ends, View, PAUSE,
};
use crate::copy::report::{gather, Report, Reports};
use crate::notes;
use crate::source::{Described, Source, Trouble};

const ENDS_INTERVAL: Duration = Duration::from_secs(1);
const PASS_INTERVAL: Duration = Duration::from_secs(5);
const ACLS_INTERVAL: Duration = Duration::from_secs(15);
/// Promoted partitions need ListOffsets requests, whose interval grows with their number.
const INTERVAL_PER_PROMOTED: Duration = Duration::from_millis(20);
pub(super) const PROMOTED_INTERVAL_MAX: Duration = Duration::from_secs(60);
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
        let awaited = view.seen.borrow().awaited_since;
        let is_new = before.replace(link.clone()).is_none_or(|it| it != link) || awaited.is_some();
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
        seen.awaited_since.take_if(|it| Some(*it) == awaited);
        let since = seen.failure.take().map_or(shard.now(), |(since, _)| since);
        seen.failure = outcome.err().map(|why| (since, why));
    }
}

async fn pass(broker: &Broker, source: &Source, view: &View, link: &Link) -> Result<(), String> {
    let described = source.describe(&link.source_cluster, None).await?;
    let followed = topics::follow(broker, source, view, (link, &described)).await;
    let reports = view.seen.borrow().reports.clone();
    let copied = groups::copy(broker, source, (&view.name, link, &described), &reports).await;
    let copied = copied.and_then(|(groups, failure)| {
        let known = &mut view.seen.borrow_mut().groups;
        known.retain(|_, _| failure.is_some());
        known.extend(groups.into_iter().map(|it| (it.group.clone(), it)));
        failure.map_or(Ok(()), Err)
    });
    let stored = store_progress(broker, view).await;
    let now = broker.shard().now();
    if view.seen.borrow().acls.as_ref().is_none_or(|it| it.0 + ACLS_INTERVAL <= now) {
        let warnings = acls::warnings(broker, source, &view.name).await;
        let before = view.seen.borrow_mut().acls.replace((now, warnings.clone()));
        // Nobody may look at the status of a standby before it is needed.
        for new in
            warnings.iter().filter(|it| before.as_ref().is_none_or(|all| !all.1.contains(it)))
        {
            tracing::warn!("link {}: {new}", view.name);
        }
    }
    let mut seen = view.seen.borrow_mut();
    seen.warnings =
        Preflight { broker, source, name: &view.name, link, described: &described }.left_behind();
    seen.described = Some(described);
    copied.and(followed).and(stored)
}

/// The mirrors whose ends are to be found now.
fn due<'a>(image: &'a Image, view: &'a View, now: rt::Instant) -> Vec<&'a Arc<Mirror>> {
    let mirrors = || image.links().of(&view.name);
    let promoted: u32 = mirrors().map(|it| it.ends.len() as u32).sum();
    let interval = (INTERVAL_PER_PROMOTED * promoted).min(PROMOTED_INTERVAL_MAX);
    let seen = view.seen.borrow();
    let is_due = |mirror: &&Arc<Mirror>| match mirror.stage {
        Stage::Promoted if seen.awaited_since.is_none() => {
            let last = seen.sources.get(&mirror.topic).and_then(|it| it.still);
            last.is_none_or(|(asked, _)| asked + interval <= now)
        }
        stage => stage != Stage::Refused,
    };
    mirrors().filter(is_due).collect()
}

/// Finds the ends of both sides.
pub(super) async fn measure(
    broker: &Broker,
    source: &Source,
    view: &View,
    link: &Link,
) -> Result<(), String> {
    let (image, began, began_ms) = (broker.image(), broker.shard().now(), broker.shard().wall_ms());
    let mirrors = due(&image, view, began);
    let mut reports = gather(broker, &view.name, false).await;
    let heard = |it| fetched_ends(&image, it, &reports, view.seen.borrow().described.as_ref()?);
    let mut heard =
        BTreeMap::from_iter(mirrors.iter().filter_map(|it| Some((it.topic, heard(it)?))));
    let asked = Vec::from_iter(mirrors.iter().filter(|it| !heard.contains_key(&it.topic)));
    let names = Vec::from_iter(BTreeSet::from_iter(asked.iter().map(|it| it.name.to_string())));
    let described = source.describe(&link.source_cluster, Some(&names)).await?;
    let topic = |mirror: &Mirror| match described.topics.get(&*mirror.name) {
        // An overlooked producer may have created it again.
        Some(Ok(topic)) if mirror.stage == Stage::Promoted => Ok(topic),
        _ => described.topic(&mirror.name, mirror.source),
    };
    let led = asked.iter().flat_map(|mirror| {
        let leaders = topic(mirror).into_iter().flat_map(|topic| (0..).zip(&topic.leaders));
        leaders.filter_map(|(number, leader)| Some((&*mirror.name, number, (*leader)?)))
    });
    let (found, failure) = source.offsets(led, LATEST).await;
    let ended = broker.shard().now();
    if !asked.is_empty() {
        reports = gather(broker, &view.name, false).await;
    }
    let mut seen = view.seen.borrow_mut();
    seen.sources.retain(|id, _| image.links().mirrors.contains_key(id));
    for mirror in mirrors {
        let ends = seen.sources.entry(mirror.topic).or_insert_with(|| Ends::new(mirror));
        let count = topic(mirror).map_or(0, |topic| topic.leaders.len() as i32);
        let is_heard = heard.contains_key(&mirror.topic);
        let listed = (0..count).map(|it| found.get(&(mirror.name.to_string(), it)).copied());
        let offsets = heard.remove(&mirror.topic).unwrap_or_else(|| listed.collect());
        ends.failure = match topic(mirror) {
            Err(trouble) if !is_heard => Some(trouble.text().to_owned()),
            _ if offsets.contains(&None) => {
                failure.clone().or(Some("a partition has no leader in the source".into()))
            }
            _ => None,
        };
        let is_unwatched =
            ends.failure.is_some() && !matches!(topic(mirror), Err(Trouble::Fatal(_)));
        ends.failures = if is_unwatched { ends.failures.saturating_add(1) } else { 0 };
        if ends.failure.is_some() {
            continue;
        }
        ends.recreated = topic(mirror).ok().map(|it| it.id).filter(|it| *it != mirror.source);
        let since =
            ends.still.filter(|_| ends.offsets == offsets).map_or(ended, |(_, since)| since);
        (ends.still, ends.offsets) = (Some((began, since)), offsets);
        let own = Vec::from_iter(
            reports_of(&image, mirror, &reports).into_iter().map(|it| it.map(|it| it.end)),
        );
        ends.note_lateness(broker, mirror);
        ends.note_progress(&own, began_ms);
    }
    seen.reports = reports;
    let stalls = seen.sources.values().flat_map(|it| &it.stalls);
    seen.waiting = stalls.filter(|it| it.0.is_some() && it.1 > 0).count() as u32;
    Ok(())
}

/// The source's ends, as all our leaders have just seen them. This makes idle partitions cheap.
fn fetched_ends(
    image: &Image,
    mirror: &Mirror,
    reports: &Reports,
    described: &Described,
) -> Option<Vec<Option<i64>>> {
    let leaders = &described.topic(&mirror.name, mirror.source).ok()?.leaders;
    let reports = reports_of(image, mirror, reports);
    (mirror.stage == Stage::Following && reports.len() == leaders.len()).then_some(())?;
    // A leader that was replaced may still respond, with an old end.
    let end =
        |report: &Report, epoch| report.source.filter(|it| it.0 == epoch).map(|it| Some(it.1));
    reports.into_iter().zip(leaders).map(|(it, leader)| end(it?, leader.as_ref()?.epoch)).collect()
}

impl Ends {
    pub(super) fn new(mirror: &Mirror) -> Ends {
        let (synced_ms, may_lack_tombstones) = (mirror.synced_ms, mirror.may_lack_tombstones);
        Ends { synced_ms, may_lack_tombstones, ..Ends::default() }
    }

    pub(super) fn may_lack_tombstones(&self, broker: &Broker, mirror: &Mirror) -> bool {
        self.may_lack_tombstones
            || mirror.may_lack_tombstones
            || is_late(broker, mirror, self.synced_ms)
    }

    fn note_lateness(&mut self, broker: &Broker, mirror: &Mirror) {
        self.may_lack_tombstones = self.may_lack_tombstones(broker, mirror);
        let accepted_ms = notes::accepted_doubt(mirror).read(&broker.image());
        let outdated = accepted_ms.filter(|it| is_late(broker, mirror, self.synced_ms.max(*it)));
        self.outdated_acceptance = outdated.or(self.outdated_acceptance);
    }

    /// The source had its present `offsets` at this time or later.
    fn note_progress(&mut self, own: &[Option<i64>], asked_ms: i64) {
        self.stalls.resize(own.len(), (None, 0));
        for ((stall, own), theirs) in self.stalls.iter_mut().zip(own).zip(&self.offsets) {
            *stall =
                (*own, if stall.0 == *own && own < theirs { stall.1.saturating_add(1) } else { 0 });
        }
        // An empty partition that is behind has not reached the source's log start yet.
        self.has_begun |= own.len() == self.offsets.len()
            && own.iter().zip(&self.offsets).all(|(own, theirs)| *own > Some(0) || own == theirs);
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

fn is_late(broker: &Broker, mirror: &Mirror, since_ms: i64) -> bool {
    let behind_ms = broker.shard().wall_ms() - since_ms;
    mirror.stage.is_mirror() && tombstones_kept_ms(broker, mirror).is_some_and(|it| behind_ms > it)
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
    let image = broker.image();
    let finding = |it: &Arc<Mirror>| losses::finding(&image, &view.seen.borrow(), it);
    let mut findings = conflicts::findings(&image, &view.name, &view.seen.borrow());
    findings.extend(image.links().of(&view.name).filter_map(finding));
    notes::store(broker, findings).await
}
