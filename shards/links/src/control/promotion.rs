//! Takes mirrors through the stages of a promotion or an adoption.
//!
//! Mirrors that were requested together have one attempt and are checked together, since a transaction may span them.
//! Once there is no way back, each continues alone, so that an offline partition holds up no other topic.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use net::text::counted;
use shards::metadata::{Image, Link, LinkStep, Mirror, Stage};
use shards::Broker;

use super::{
    acls, done, groups, losses, reports_of, submit, tombstones_kept_ms, topics, watch, Seen, View,
    PAUSE,
};
use crate::copy::report::{gather, is_changing, Reports};
use crate::documents::{GroupStatus, Promotion};
use crate::http::{LinkRequest, Refusal};
use crate::source::Source;

/// For so long the source must have taken no writes.
const STILL: Duration = Duration::from_secs(5);
/// The ends of the source count for a promotion if they are younger.
const FRESH: Duration = Duration::from_secs(5);
/// A topic takes no writes while it is compared, so an adoption that takes longer is given up.
const ADOPTION_MAX_MS: i64 = 120_000;

/// The mirrors in one stage, by attempt.
fn sets(image: &Image, link: &str, stage: Stage) -> impl Iterator<Item = Vec<Arc<Mirror>>> + use<> {
    let mut sets = BTreeMap::<u64, Vec<_>>::new();
    for mirror in image.links().of(link).filter(|mirror| mirror.stage == stage) {
        sets.entry(mirror.attempt).or_default().push(mirror.clone());
    }
    sets.into_values()
}

/// The mirrors in their next stage, if all their leaders are done.
fn advanced(
    image: &Image,
    set: &[Arc<Mirror>],
    reports: &Reports,
    stage: Stage,
) -> Option<Vec<Mirror>> {
    let one = |mirror: &Arc<Mirror>| {
        let ends = done(image, mirror, reports)?;
        // The markers of a closing are not records of the source.
        let ends = if stage == Stage::Closing { ends } else { mirror.ends.clone() };
        Some(Mirror { stage, ends, ..Mirror::clone(mirror) })
    };
    set.iter().map(one).collect()
}

/// Takes the steps that need no source. Runs until it is dropped.
pub(super) async fn run(broker: Broker, view: Rc<View>) {
    loop {
        broker.shard().sleep(PAUSE).await;
        let (image, link) = (broker.image(), &*view.name);
        if !image
            .links()
            .of(link)
            .any(|mirror| is_changing(mirror.stage) && mirror.stage != Stage::Halted)
        {
            continue;
        }
        let (reports, mut updates) = (gather(&broker, link, true).await, Vec::new());
        for (from, to) in [(Stage::Forced, Stage::Closing), (Stage::Closing, Stage::Promoted)] {
            let each = sets(&image, link, from).flatten();
            let ready = Vec::from_iter(
                each.filter_map(|it| advanced(&image, &[it], &reports, to)).flatten(),
            );
            updates.extend((!ready.is_empty()).then_some(ready));
        }
        let adopting = sets(&image, link, Stage::Adopting).flatten();
        let decided = Vec::from_iter(
            adopting.filter_map(|mirror| adopted(&broker, &image, &mirror, &reports)),
        );
        updates.extend((!decided.is_empty()).then_some(decided));
        view.seen.borrow_mut().reports.extend(reports);
        for mirrors in updates {
            let promoted = mirrors.iter().filter(|it| it.stage == Stage::Promoted).count();
            // Only this controller may know what a dead source had.
            let lost =
                mirrors.iter().filter_map(|it| losses::finding(&image, &view.seen.borrow(), it));
            // After a failure, the next round decides anew.
            if crate::notes::store(&broker, lost.collect()).await.is_err() {
                continue;
            }
            if submit(&broker, LinkStep::Update(mirrors)).await.is_ok() && promoted > 0 {
                tracing::info!("link {link}: {} promoted", counted(promoted, "topic"));
            }
        }
    }
}

fn adopted(broker: &Broker, image: &Image, mirror: &Mirror, reports: &Reports) -> Option<Mirror> {
    if done(image, mirror, reports).is_some() {
        let since_ms = reports_of(image, mirror, reports)
            .into_iter()
            .filter_map(|it| it?.behind_since_ms)
            .min();
        let is_late =
            |(since_ms, kept_ms)| broker.shard().wall_ms().saturating_sub(since_ms) > kept_ms;
        let may_lack_tombstones =
            since_ms.zip(tombstones_kept_ms(broker, mirror)).is_some_and(is_late);
        return Some(Mirror { stage: Stage::Following, may_lack_tombstones, ..mirror.clone() });
    }
    let why = reports_of(image, mirror, reports).into_iter().find_map(|it| it?.problem.clone());
    let stopped = format!(
        "it could not be compared in time ({}): repeat --adopt",
        why.as_deref().unwrap_or("no report")
    );
    let is_late = broker.shard().wall_ms() - mirror.adopted_ms > ADOPTION_MAX_MS;
    is_late.then(|| Mirror { stage: Stage::Refused, stopped: Some(stopped), ..mirror.clone() })
}

/// Lets halted mirrors close if they have all that the source has, and follow again if not.
pub(super) async fn check_halted(broker: &Broker, source: &Source, view: &View, link: &Link) {
    let image = broker.image();
    for set in sets(&image, &view.name, Stage::Halted) {
        let reports = gather(broker, &view.name, true).await;
        let Some(closing) = advanced(&image, &set, &reports, Stage::Closing) else {
            view.seen.borrow_mut().reports.extend(reports);
            continue;
        };
        let checked = finish_copying(broker, source, (view, link), &reports, &closing).await;
        let following = || {
            set.iter().map(|it| Mirror { stage: Stage::Following, ..Mirror::clone(it) }).collect()
        };
        let mirrors = if checked.is_ok() { closing } else { following() };
        let failure = submit(broker, LinkStep::Update(mirrors)).await.err();
        view.seen.borrow_mut().setback = checked.err().or(failure);
    }
}

/// Copies configurations and committed offsets once more. The ends are compared last.
async fn finish_copying(
    broker: &Broker,
    source: &Source,
    (view, link): (&View, &Link),
    reports: &Reports,
    closing: &[Mirror],
) -> Result<(), String> {
    (!link.is_paused).then_some(()).ok_or("the link is paused")?;
    let described = source.describe(&link.source_cluster, None).await?;
    // A promotion of all mirrors then waits for a topic of the last seconds too.
    topics::follow(broker, source, view, (link, &described)).await?;
    if let Some((mirror, why)) =
        topics::update(broker, source, view, &described, &Vec::from_iter(closing)).await?.pop()
    {
        return Err(format!("topic {}: {why}", mirror.name));
    }
    groups::confirm_coordinators(source, &described).await?;
    let mut all = view.seen.borrow().reports.clone();
    all.extend(reports.clone());
    let (groups, failure) =
        groups::copy(broker, source, (&view.name, link, &described), &all).await?;
    view.seen.borrow_mut().groups.extend(groups.iter().map(|it| (it.group.clone(), it.clone())));
    failure.map_or(Ok(()), Err)?;
    groups::confirm_coordinators(source, &described).await?;
    let is_affected = |it: &&GroupStatus| {
        it.topics.is_empty() || closing.iter().any(|mirror| it.topics.contains(&*mirror.name))
    };
    let mut failed = groups.iter().filter(|it| it.state == "failed").filter(is_affected);
    if let Some((group, why)) = failed.find_map(|it| Some((&it.group, it.problem.as_ref()?))) {
        return Err(format!("the offsets of group {group:.200} are not copied: {why}"));
    }
    watch::measure(broker, source, view, link).await?;
    let (image, seen) = (broker.image(), view.seen.borrow());
    for mirror in closing {
        let count = image.topic_by_id(mirror.topic).map_or(0, |topic| topic.partitions.len());
        let ends = seen.sources.get(&mirror.topic).ok_or("a topic was deleted")?;
        ends.failure.clone().map_or(Ok(()), |why| Err(format!("topic {}: {why}", mirror.name)))?;
        let is_still = ends.still.is_some_and(|(asked, since)| since + STILL <= asked);
        let are_equal = mirror.ends.iter().copied().map(Some).eq(ends.offsets.iter().copied());
        if !is_still || !are_equal || count != mirror.ends.len() {
            return Err(format!("topic {} has taken a write in the source", mirror.name));
        }
    }
    Ok(())
}

/// Begins a promotion if it is possible now. The operator repeats the request until nothing is awaited.
pub(super) async fn promote(
    broker: &Broker,
    view: &View,
    link: &Link,
    request: &LinkRequest,
) -> Result<Promotion, Refusal> {
    let (forces, accepts_loss, image) =
        (request.flag("force")?, request.flag("accept_loss")?, broker.image());
    let mut meant =
        Vec::from_iter(image.links().of(&view.name).filter(|it| it.stage != Stage::Refused));
    if let Some(names) = request.text("topics") {
        if let Some(name) = names.split(',').find(|name| !meant.iter().any(|it| &*it.name == *name))
        {
            return Err((
                409,
                format!("`{name}` is not a mirror of link {}; `link status` lists them", view.name),
            ));
        }
        meant.retain(|mirror| names.split(',').any(|name| name == &*mirror.name));
    }
    (!meant.is_empty()).then_some(()).ok_or((409, format!("link {} has no mirrors", view.name)))?;
    let (promoted, open): (Vec<_>, Vec<_>) =
        meant.into_iter().partition(|it| it.stage == Stage::Promoted);
    let promoted: Vec<_> = promoted.iter().map(|mirror| mirror.name.to_string()).collect();
    let next = |mirror: &&Arc<Mirror>| match (mirror.stage, forces) {
        (Stage::Following | Stage::Diverged, false) => {
            Some(Mirror { stage: Stage::Halted, ..Mirror::clone(mirror) })
        }
        (Stage::Following | Stage::Diverged | Stage::Halted, true) => {
            Some(Mirror { stage: Stage::Forced, ..Mirror::clone(mirror) })
        }
        _ => None,
    };
    let (mut next, mut waiting) = (Vec::from_iter(open.iter().filter_map(next)), None);
    if !forces {
        let seen = view.seen.borrow();
        next.iter()
            .try_for_each(|mirror| check_possible(broker, &seen, (link, mirror), accepts_loss))?;
        let adopting = open.iter().find(|it| it.stage == Stage::Adopting);
        waiting = adopting.map(|it| format!("topic {} is still compared with the source", it.name));
        waiting = waiting
            .or_else(|| next.iter().find_map(|mirror| awaited(broker, &image, &seen, mirror)));
    }
    next.retain(|_| waiting.is_none());
    if !next.is_empty() {
        let accepted = next.iter().filter(|_| accepts_loss);
        let accepted = accepted.flat_map(|it| losses::acceptance(broker, &view.seen.borrow(), it));
        crate::notes::store(broker, accepted.collect()).await.map_err(|why| (503, why))?;
        submit(broker, LinkStep::Update(next)).await.map_err(|why| (503, why))?;
    }
    let under_way = || {
        let seen = view.seen.borrow();
        let mut reports =
            open.iter().flat_map(|it| reports_of(&image, it, &seen.reports)).flatten();
        let problem =
            reports.find_map(|it| it.problem.clone()).or(seen.setback.clone().filter(|_| !forces));
        let remark =
            problem.map_or(String::new(), |why| format!("; the last attempt has failed: {why}"));
        format!("the leaders of all partitions of topic {} finish copying{remark}", open[0].name)
    };
    let waiting = waiting.or_else(|| (!open.is_empty()).then(under_way));
    let write_restrictions = waiting.is_none().then(|| acls::write_restrictions(broker, &promoted));
    Ok(Promotion { waiting, promoted, write_restrictions })
}

/// Refuses a planned promotion that waiting would not help.
fn check_possible(
    broker: &Broker,
    seen: &Seen,
    (link, mirror): (&Link, &Mirror),
    accepts_loss: bool,
) -> Result<(), Refusal> {
    let topic = &mirror.name;
    let refusal = match &mirror.stopped {
        _ if link.is_paused => "the link is paused: resume it, or use --force".to_owned(),
        Some(why) => format!("topic {topic} has stopped, so only --force promotes it: {why}"),
        None => match losses::unacknowledged(broker, seen, mirror).filter(|_| !accepts_loss) {
            Some(loss) => format!("topic {topic} needs --accept-loss: {loss}"),
            None => return Ok(()),
        },
    };
    Err((409, refusal))
}

/// What a planned promotion of this mirror waits for.
fn awaited(broker: &Broker, image: &Image, seen: &Seen, mirror: &Mirror) -> Option<String> {
    let (topic, ends) = (&mirror.name, seen.sources.get(&mirror.topic));
    let is_fresh = |(asked, _): &(rt::Instant, _)| *asked + FRESH >= broker.shard().now();
    let still = ends.filter(|it| it.failure.is_none()).and_then(|it| it.still).filter(is_fresh);
    let Some((ends, (asked, since))) = ends.zip(still) else {
        let why =
            seen.failure.as_ref().map(|(_, why)| why).or(ends.and_then(|it| it.failure.as_ref()));
        return Some(format!(
            "the end of topic {topic} in the source is not known: {}",
            why.map_or("asking", |it| it)
        ));
    };
    if asked < since + STILL {
        return Some(format!(
            "topic {topic} has taken writes in the source within {} s: stop its producers",
            STILL.as_secs()
        ));
    }
    let reports = reports_of(image, mirror, &seen.reports);
    if reports.len() != ends.offsets.len() {
        return Some(format!(
            "topic {topic} has {} here, and {} in the source",
            counted(reports.len(), "partition"),
            ends.offsets.len()
        ));
    }
    reports.into_iter().zip(&ends.offsets).enumerate().find_map(|(number, (report, end))| match report {
        None => Some(format!("the leader of {topic}-{number} has not reported yet")),
        Some(report) if Some(report.end) != *end || !report.is_done => {
            Some(report.problem.as_ref().map_or(format!("topic {topic} is still being copied"), |why| format!("topic {topic}, {why}")))
        }
        Some(report) => report.open.first().map(|offset| {
            format!("a transaction is open in {topic}-{number} from offset {offset}: end it in the source; --force aborts it")
        }),
    })
}
