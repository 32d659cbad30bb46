//! What the controller does for links, on shard 0.
//!
//! Each link has two tasks. One asks the source (`watch.rs`). The other takes the steps that need no source
//! (`promotion.rs`), so that a source that hangs cannot delay a forced promotion. All that must survive the controller
//! is in `__meta`, and each update names the attempt that it has seen.

mod acls;
mod conflicts;
pub(crate) mod coordinator;
mod creation;
mod explicit_configs;
mod groups;
mod losses;
pub(crate) mod operator_requests;
mod preflight;
mod promotion;
mod source_groups;
pub(crate) mod status;
mod topics;
mod watch;
mod wider_access;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use net::audit::Origin;
use rt::Instant;
use shards::coordinators::pattern::Selection;
use shards::metadata::{Command, Configs, Image, LinkStep, Mirror, TopicId};
use shards::Broker;

use crate::copy::report::{Report, Reports};
use crate::documents::GroupStatus;
use crate::source::Described;
use crate::Links;

const PAUSE: Duration = Duration::from_millis(100);
const PROBLEMS_INTERVAL: Duration = Duration::from_secs(1);
/// A mirror may be behind for this long, however short `delete.retention.ms` is.
pub(crate) const TOMBSTONES_MIN_MS: i64 = 60_000;

/// What the controller has learnt about one link.
pub(crate) struct View {
    name: Arc<str>,
    seen: RefCell<Seen>,
}

#[derive(Default)]
struct Seen {
    /// Why the last pass has failed, and since when passes fail.
    failure: Option<(Instant, String)>,
    /// Why the last promotion was taken back.
    setback: Option<String>,
    /// By topic.
    skipped: BTreeMap<String, String>,
    /// Why a mirror lacks partitions or configurations of its source.
    outdated: BTreeMap<TopicId, String>,
    /// By topic: the explicit configurations that this controller has copied last.
    copied_configs: BTreeMap<String, Configs>,
    sources: BTreeMap<TopicId, Ends>,
    groups: BTreeMap<String, GroupStatus>,
    reports: Reports,
    /// A deletion waits for a full pass that begins after this time.
    awaited_since: Option<Instant>,
    /// Of the last pass.
    described: Option<Described>,
    warnings: Vec<String>,
    /// The partitions that are behind, and have not moved since the previous measurement.
    waiting: u32,
    /// When the ACLs were compared, and the warnings.
    acls: Option<(Instant, Vec<String>)>,
}

/// The end offsets of a mirror's source.
#[derive(Default)]
struct Ends {
    /// The last ones that were seen, by partition.
    offsets: Vec<Option<i64>>,
    /// When the last pass began that has got all of them, and when the first one ended that has got the same.
    still: Option<(Instant, Instant)>,
    /// Why the last pass has not got all of them.
    failure: Option<String>,
    /// As in [`Mirror`], where they are stored from time to time.
    synced_ms: i64,
    may_lack_tombstones: bool,
    /// Earlier ends with their time, which becomes `synced_ms` when the mirror reaches them.
    goal: Option<(i64, Vec<Option<i64>>)>,
    /// See [`crate::notes::begun`].
    has_begun: bool,
    /// An accepted doubt, after which the mirror was behind for too long again.
    outdated_acceptance: Option<i64>,
    /// The measurements in a row that have failed although the topic exists.
    failures: u32,
    /// After a promotion: the new topic of the same name, to which they belong.
    recreated: Option<TopicId>,
    /// When its configurations were copied.
    configured_at: Option<Instant>,
    /// By partition: our end, and for how many measurements it has stayed behind without moving.
    stalls: Vec<(Option<i64>, u32)>,
}

/// Runs for as long as shard 0 lives.
pub(crate) async fn run(broker: Broker) {
    let (links, shard, mut tasks) = (Links::of(&broker), broker.shard(), BTreeMap::new());
    let mut problems_at = shard.now();
    loop {
        let is_idle = broker.metadata().with_image(|image| image.links().by_name.is_empty());
        shard.sleep(if is_idle { crate::copy::IDLE_PAUSE } else { PAUSE }).await;
        let (image, decides) = (broker.image(), shards::decides(&broker));
        links
            .views
            .borrow_mut()
            .retain(|name, _| decides && image.links().by_name.contains_key(name));
        for name in image.links().by_name.keys().filter(|_| decides) {
            View::of(&broker, name);
        }
        let views = links.views.borrow().clone();
        tasks.retain(|name, (view, _)| views.get(name).is_some_and(|it| Rc::ptr_eq(it, view)));
        for (name, view) in &views {
            tasks.entry(name.clone()).or_insert_with(|| {
                let watching = shard.spawn(watch::run(broker.clone(), view.clone()));
                (
                    view.clone(),
                    [watching, shard.spawn(promotion::run(broker.clone(), view.clone()))],
                )
            });
        }
        if shard.now() >= problems_at {
            problems_at = shard.now() + PROBLEMS_INTERVAL;
            publish_problems(&broker, views.values()).await;
        }
    }
}

async fn publish_problems(broker: &Broker, views: impl Iterator<Item = &Rc<View>>) {
    let text = |view: &Rc<View>| {
        Some(format!("link {}: {}", view.name, status::of(broker, view)?.problem?))
    };
    let (problems, before) =
        (Vec::from_iter(views.filter_map(text)), Links::of(broker).problems.borrow().clone());
    if problems.len() > before.len() {
        problems
            .iter()
            .filter(|it| !before.contains(it))
            .for_each(|problem| tracing::warn!("{problem}"));
    }
    if problems != before {
        let store = move |broker: Broker| {
            std::future::ready(Links::of(&broker).problems.replace(problems.clone()))
        };
        broker.call_all(store).await;
    }
}

impl View {
    fn of(broker: &Broker, name: &Arc<str>) -> Rc<View> {
        let new = || {
            let noted = crate::notes::conflicts(&broker.image(), name).into_iter();
            let groups = noted.map(|it| (it.group.clone(), it)).collect();
            Rc::new(View { name: name.clone(), seen: Seen { groups, ..Seen::default() }.into() })
        };
        Links::of(broker).views.borrow_mut().entry(name.clone()).or_insert_with(new).clone()
    }
}

/// The report for each partition of a mirror, if its leader knows the mirror's present state.
fn reports_of<'a>(image: &Image, mirror: &Mirror, reports: &'a Reports) -> Vec<Option<&'a Report>> {
    let partitions =
        image.topic_by_id(mirror.topic).into_iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|it| reports.get(&it.group).filter(|report| report.attempt == mirror.attempt))
        .collect()
}

/// The ends of a mirror, if all its leaders have done what its stage asks for.
fn done(image: &Image, mirror: &Mirror, reports: &Reports) -> Option<Vec<i64>> {
    let end = |report: Option<&Report>| report.filter(|it| it.is_done).map(|it| it.end);
    reports_of(image, mirror, reports).into_iter().map(end).collect()
}

/// For how long a mirror may be behind before its source may remove tombstones and markers that it lacks.
fn tombstones_kept_ms(broker: &Broker, mirror: &Mirror) -> Option<i64> {
    let config =
        broker.metadata().topic_config(mirror.topic).filter(|config| config.cleanup.compact)?;
    Some(config.compaction.delete_retention_ms.max(TOMBSTONES_MIN_MS))
}

async fn submit(broker: &Broker, step: LinkStep) -> Result<(), String> {
    // A link updates its mirrors by itself. All other steps are an operator's requests.
    let origin = match &step {
        LinkStep::Update(mirrors) => mirrors.first().map(|it| Origin::Link(it.link.to_string())),
        _ => None,
    };
    crate::notes::commit(broker, origin.unwrap_or(Origin::Request), Command::Link { step }).await
}
