//! Turns an operator's wish into a restore: chooses the point, checks that nothing speaks against it, and begins it.
//! On shard 0 of any node. A refusal says what to change.

use std::sync::Arc;
use std::time::Duration;

use backup::format::{Quality, Summary};
use backup::{history, time, Catalog, Error};
use metadata::{
    Command, MetaError, Restore, RestoreStep, RestoredTopic, SubmitError, Term, Topic, BUCKET_LEVEL,
};

use super::restore::Source;
use crate::api::topics::create_topics::{check_new_name, new_topic_id};
use crate::config::{BrokerView, TopicConfig};
use crate::shard::bucket::{fill, view, Bucket};
use crate::shard::controller::decided::serve_decided;
use crate::shard::Broker;

/// If an inconsistent point is newer than the last consistent one by more than this, the operator must choose.
const CHOICE_MS: i64 = 30_000;
/// A cluster that has written no point for two intervals and this long counts as gone.
const QUIET: Duration = Duration::from_secs(2);
const QUIET_MAX: Duration = Duration::from_secs(60);
/// The old cluster may have shown more leader epochs, and given out more producer ids, than its metadata in the bucket say.
const SKIPPED_EPOCHS: u64 = 1 << 16;
const SKIPPED_PRODUCER_IDS: i64 = 1 << 40;

#[derive(Clone, Debug, Default)]
pub(crate) struct Wish {
    pub at_ms: Option<i64>,
    pub point: Option<u64>,
    pub topic: Option<String>,
    pub new_name: Option<String>,
    pub with_offsets: bool,
    pub download: bool,
    pub accepts_loss: bool,
    pub takes_over: bool,
    pub cancels: bool,
    pub is_dry_run: bool,
}

/// What is restored.
pub(crate) struct Plan {
    pub restore: Restore,
    pub point: Summary,
    pub topics: Vec<PlannedTopic>,
    pub users: usize,
    pub acls: usize,
    /// It was under way before this wish.
    pub was_running: bool,
    /// The last point of a deleted topic that has had the name of the restored one before it.
    pub earlier_point: Option<u64>,
}

pub(crate) struct PlannedTopic {
    pub name: String,
    pub partitions: usize,
    pub replicas: usize,
    /// The number of offsets, and about the size of the batches that come to the disks and that stay in the bucket.
    pub offsets: i64,
    pub local_bytes: u64,
    pub remote_bytes: u64,
}

pub(crate) enum Refusal {
    /// The same wish may succeed in a moment.
    Later(String),
    Never(String),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        match error {
            Error::Unavailable(_) => Refusal::Later(format!("the bucket does not answer: {error}")),
            _ if error.is_loss() => {
                Refusal::Never(format!("{error}: choose another point with --point"))
            }
            _ => Refusal::Never(error.to_string()),
        }
    }
}

impl From<SubmitError> for Refusal {
    fn from(error: SubmitError) -> Refusal {
        match error {
            SubmitError::Refused(error) => Refusal::Never(error.to_string()),
            error => Refusal::Later(error.to_string()),
        }
    }
}

fn never<T>(reason: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Never(reason.into()))
}

pub(crate) async fn carry_out(
    broker: &Broker,
    bucket: &Bucket,
    wish: &Wish,
) -> Result<Plan, Refusal> {
    if broker.shard().timeout(Duration::from_secs(10), serve_decided(broker)).await.is_err() {
        return Err(Refusal::Later(
            "the metadata have no leader: a majority of the nodes must run".to_owned(),
        ));
    }
    if let Some(running) = broker.image().restore() {
        return steer(broker, bucket, wish, running).await;
    }
    let newest = view::refresh(broker, bucket, false).await?;
    check_cluster(broker, bucket, wish, &newest)?;
    let (source, old) = choose(bucket, wish, &newest).await?;
    let mut restore = Restore {
        id: broker.shard().random(),
        point: source.catalog.number(),
        newest: newest.number(),
        with_offsets: wish.with_offsets || old.is_none(),
        download: wish.download,
        accepts_loss: wish.accepts_loss,
        ..Restore::default()
    };
    let (mut epochs_max, mut next_producer_id) =
        (source.image.epochs_max(), source.state.next_producer_id());
    if let Some(old) = old {
        let name = wish.new_name.clone().unwrap_or_else(|| old.name.to_string());
        check_name(broker, &name)?;
        restore.download |= fill::must_download(&config_of(broker, &broker.image(), &old));
        restore.topic =
            Some(RestoredTopic { source: old.id, id: new_topic_id(broker, &broker.image()), name });
    } else {
        match Source::load(bucket.store(), newest.number()).await {
            Ok(last) => {
                epochs_max = epochs_max.max(last.image.epochs_max());
                next_producer_id = next_producer_id.max(last.state.next_producer_id());
            }
            Err(error @ Error::Unavailable(_)) => return Err(error.into()),
            Err(_) => {}
        }
        (epochs_max, next_producer_id) =
            (Term(epochs_max.0 + SKIPPED_EPOCHS), next_producer_id + SKIPPED_PRODUCER_IDS);
    }
    let plan = plan(broker, &source, restore.clone(), false);
    if !wish.is_dry_run {
        broker
            .submit(Command::Restore {
                step: RestoreStep::Begin { restore, epochs_max, next_producer_id },
            })
            .await?;
        tracing::info!(
            "the restore of point {} of {} begins",
            plan.point.number,
            time::format(plan.point.time_ms)
        );
    }
    Ok(plan)
}

/// A wish while a restore is under way can only be about that one.
async fn steer(
    broker: &Broker,
    bucket: &Bucket,
    wish: &Wish,
    running: &Arc<Restore>,
) -> Result<Plan, Refusal> {
    let source = Source::load(bucket.store(), running.point).await;
    let name = wish.new_name.as_ref().or(wish.topic.as_ref());
    let mut is_same =
        name.is_none_or(|name| running.topic.as_ref().is_some_and(|it| it.name == *name));
    is_same &= wish.point.is_none_or(|point| point == running.point);
    if let Some((at_ms, newest)) = wish.at_ms.zip(bucket.view().catalog) {
        is_same &= history::at(bucket.store(), &newest.summary, at_ms)
            .await?
            .is_some_and(|it| it.consistent == running.point);
    }
    let step = match &running.topic {
        _ if !is_same => return never(MetaError::RestoreIsRunning.to_string()),
        None if wish.cancels => return never("a restore of the whole cluster cannot be cancelled: let it finish, or restore into new data directories"),
        _ if wish.cancels => Some(RestoreStep::Cancel(running.id)),
        _ => wish.accepts_loss.then_some(RestoreStep::AcceptLoss(running.id)),
    };
    if let Some(step) = step.filter(|_| !wish.is_dry_run) {
        broker.submit(Command::Restore { step }).await?;
    }
    match source {
        Ok(source) => Ok(plan(broker, &source, Restore::clone(running), true)),
        // A cancellation needs no bucket.
        Err(_) if wish.cancels => {
            let (restore, point) = (Restore::clone(running), Summary::default());
            Ok(Plan {
                restore,
                point,
                topics: Vec::new(),
                users: 0,
                acls: 0,
                was_running: true,
                earlier_point: None,
            })
        }
        Err(error) => Err(error.into()),
    }
}

fn check_cluster(
    broker: &Broker,
    bucket: &Bucket,
    wish: &Wish,
    newest: &Catalog,
) -> Result<(), Refusal> {
    let (image, url, owner) = (broker.image(), bucket.store().url(), &newest.summary.cluster);
    match (wish.topic.is_some(), view::is_own(broker, newest)) {
        _ if wish.cancels => return never("no restore is under way"),
        (true, true) => {}
        (true, false) => return never(format!("{url} belongs to cluster {owner}: restore all of it, or ask that cluster")),
        (false, _) if image.topics().len() > 0 => return never(MetaError::HasTopics.to_string()),
        (false, true) => {
            return never(format!(
                "{url} has no backup but that of this cluster itself: to restore another one, start empty nodes with \
                 its object_store.prefix. For a single topic, add --topic"
            ))
        }
        (false, false) => {
            if let Some(member) = image.members().find(|it| image.broker(it.node).is_none()) {
                return Err(Refusal::Later(format!("node {} has not started yet", member.node)));
            }
        }
    }
    if let Err(error) = image.require_level(BUCKET_LEVEL, "a restore") {
        // A new cluster raises its level as soon as all founders run.
        return Err(if wish.topic.is_none() {
            Refusal::Later(error.to_string())
        } else {
            Refusal::Never(error.to_string())
        });
    }
    let (view, interval) =
        (bucket.view(), Duration::from_millis(newest.summary.interval_ms.into()));
    let quiet = QUIET_MAX.min(QUIET + 2 * interval);
    let is_watched = broker.shard().now() >= view.since + quiet;
    match view.has_advanced {
        _ if is_watched || wish.topic.is_some() || wish.takes_over || wish.is_dry_run => Ok(()),
        false => Err(Refusal::Later(format!("this node watches for {} s whether cluster {owner} still runs", quiet.as_secs()))),
        true => never(format!(
            "cluster {owner} has written to {url} within the last {} s: stop it and try again, or end its backup with \
             --take-over. For a drill, restore a copy of the prefix",
            quiet.as_secs()
        )),
    }
}

fn check_name(broker: &Broker, name: &str) -> Result<(), Refusal> {
    let image = broker.image();
    match check_new_name(&image, name) {
        _ if image.topic(name).is_some() => {
            never(format!("topic {name} exists: give the restored one another name with --as"))
        }
        _ if metadata::is_internal(name) => {
            never(format!("the name {name} belongs to the broker: choose another one with --as"))
        }
        checked => checked.or_else(|refusal| never(refusal.message.unwrap_or_default())),
    }
}

/// The point, and in it the one topic that is wished.
async fn choose(
    bucket: &Bucket,
    wish: &Wish,
    newest: &Catalog,
) -> Result<(Source, Option<Arc<Topic>>), Refusal> {
    let (store, oldest) = (bucket.store(), newest.summary.oldest.max(1));
    let number = match wish.point {
        Some(number) if !(oldest..=newest.number()).contains(&number) => {
            return never(format!(
                "there is no point {number}: the history has points {oldest} to {}",
                newest.number()
            ))
        }
        Some(number) => number,
        None => last_consistent(bucket, wish, &newest.summary).await?,
    };
    let mut source = Source::load(store, number).await?;
    if source.catalog.summary.quality == Quality::Claim {
        return never(format!(
            "point {number} only marks the beginning of a restore: choose another one"
        ));
    }
    let Some(name) = &wish.topic else { return Ok((source, None)) };
    let find = |source: &Source| source.topics().find(|topic| *topic.name == **name).cloned();
    let deleted = newest
        .deleted
        .iter()
        .rfind(|it| it.name == *name && it.point < number && wish.point.is_none());
    if let Some(deleted) = deleted.filter(|_| find(&source).is_none()) {
        source = Source::load(store, deleted.point).await?;
    }
    match find(&source) {
        Some(topic) => Ok((source, Some(topic))),
        None => never(format!(
            "point {number} has no topic {}: `chronik-server backup status` lists the deleted ones",
            name.escape_debug()
        )),
    }
}

async fn last_consistent(bucket: &Bucket, wish: &Wish, newest: &Summary) -> Result<u64, Refusal> {
    let last = match wish.at_ms {
        Some(at_ms) => history::at(bucket.store(), newest, at_ms).await?,
        None => Some(newest.clone()),
    };
    let Some(last) = last.filter(|it| it.consistent >= newest.oldest.max(1)) else {
        let when = wish
            .at_ms
            .map(|at_ms| format!(" at or before {}", time::format(at_ms)))
            .unwrap_or_default();
        return never(format!(
            "there is no consistent point{when}: `chronik-server backup points` shows the history"
        ));
    };
    if last.quality == Quality::Inconsistent && last.time_ms - last.consistent_ms > CHOICE_MS {
        return never(format!(
            "choose a point. `--point {}` is the last consistent one, of {}. `--point {}` has more records, up to {}, but \
             transactions may be half applied in it ({})",
            last.consistent,
            time::format(last.consistent_ms),
            last.number,
            time::format(last.time_ms),
            last.reason
        ));
    }
    Ok(last.consistent)
}

fn config_of(broker: &Broker, defaults: &metadata::Image, topic: &Topic) -> TopicConfig {
    TopicConfig::resolve(&topic.configs, &BrokerView::new(&broker.options().settings, defaults))
}

fn plan(broker: &Broker, source: &Source, restore: Restore, was_running: bool) -> Plan {
    let (nodes, one) = (broker.image().staying().count(), restore.topic.as_ref());
    let planned = |old: &Arc<Topic>| {
        let (stored, config) =
            (&source.catalog.topics[&old.id], config_of(broker, &source.image, old));
        let stays = !(restore.download || (one.is_none() && fill::must_download(&config)));
        let remote_bytes =
            if stays { stored.partitions.iter().map(|it| it.sealed_bytes).sum() } else { 0 };
        PlannedTopic {
            name: one.map_or_else(|| old.name.to_string(), |it| it.name.clone()),
            partitions: old.partitions.len(),
            replicas: nodes.min(old.replication_factor() as usize),
            offsets: stored.partitions.iter().map(|it| it.end - it.start).sum(),
            local_bytes: stored.bytes() - remote_bytes,
            remote_bytes,
        }
    };
    let topics = source
        .topics()
        .filter(|old| one.is_none_or(|it| it.source == old.id))
        .map(planned)
        .collect();
    let access = source.image.access();
    let (users, acls) =
        if one.is_none() { (access.users.len(), access.acls.iter().count()) } else { (0, 0) };
    let (catalog, name) = (&source.catalog, one.and_then(|it| source.image.topic_by_id(it.source)));
    let earlier =
        catalog.deleted.iter().rfind(|it| name.is_some_and(|topic| *topic.name == *it.name));
    let (point, earlier_point) = (catalog.summary.clone(), earlier.map(|it| it.point));
    Plan { point, topics, users, acls, was_running, earlier_point, restore }
}
