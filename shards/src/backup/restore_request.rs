//! Turns an operator's wish into a restore: chooses the restore point, checks that nothing speaks against it, and begins it.
//! On shard 0 of any node. A refusal says what to change.

use std::sync::Arc;
use std::time::Duration;

use backup::format::{Quality, Summary};
use backup::{history, time, Catalog, Error};
use metadata::{
    Command, Image, MetaError, Restore, RestoreStep, RestoredTopic, SubmitError, Term, Topic,
    BUCKET_LEVEL,
};
use net::audit::Origin;

use super::documents::PlannedTopic;
use super::liveness;
use super::losses::{self, Forecast, Restored};
use super::restore::Source;
use super::restored_users;
use crate::api::topics::create_topics::{check_new_name, new_topic_id};
use crate::backup::bucket::ownership::Ownership;
use crate::backup::bucket::{fill, view, Bucket};
use crate::cluster::protection;
use crate::config::{BrokerView, TopicConfig};
use crate::shard::controller::commit_index::await_committed_metadata;
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::backup::order";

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
    pub lowers_security: bool,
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
    /// The last restore point of a deleted topic that has had the name of the restored one before it.
    pub earlier_point: Option<u64>,
    pub forecast: Forecast,
}

pub(crate) enum Refusal {
    /// The same wish may succeed in a moment.
    Later(String),
    Never(String),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        match error {
            Error::Unavailable(_) => {
                Refusal::Later(format!("the bucket does not respond: {error}"))
            }
            Error::Taken(_) => Refusal::Later(error.to_string()),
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

pub(super) async fn await_metadata(broker: &Broker) -> Result<(), Refusal> {
    let current =
        broker.shard().timeout(Duration::from_secs(10), await_committed_metadata(broker)).await;
    current.map_err(|_| {
        Refusal::Later("the metadata have no leader: a majority of the nodes must run".to_owned())
    })
}

/// The first listing can take longer than a request may.
async fn read_restore_points(
    broker: &Broker,
    bucket: &Bucket,
) -> Result<(Arc<Catalog>, Ownership), Refusal> {
    if bucket.view().is_pending() {
        return Err(Refusal::Later(super::STILL_LISTING.to_owned()));
    }
    Ok(view::refresh(broker, bucket, false).await?)
}

pub(crate) async fn carry_out(
    broker: &Broker,
    bucket: &Bucket,
    wish: &Wish,
) -> Result<Plan, Refusal> {
    await_metadata(broker).await?;
    if let Some(running) = broker.image().restore() {
        return steer(broker, bucket, wish, running).await;
    }
    let (newest, ownership) = read_restore_points(broker, bucket).await?;
    check_cluster(broker, bucket, wish, (&newest, ownership))?;
    let mut forecast = Forecast::default();
    let (source, old) = choose(bucket, wish, &newest, &mut forecast).await?;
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
        restore.download |= fill::must_download(&present_config(broker, &old));
        restore.topic =
            Some(RestoredTopic { source: old.id, id: new_topic_id(broker, &broker.image()), name });
    } else {
        forecast.warnings.extend(check_security(broker, wish, &source.image).await?);
        forecast.warnings.extend(restored_users::warning(broker, source.image.access()));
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
    forecast
        .note_contents(bucket.store(), (&source, &restore), &restored(broker, &source, &restore))
        .await?;
    let is_accepted = wish.accepts_loss
        || wish.is_dry_run
        || broker.shard().is_mutated(rt::Mutation::RestoreHidesLoss);
    if !forecast.losses.is_empty() && !is_accepted {
        let losses = forecast.losses.join("; ");
        return never(format!(
            "nothing was restored: {losses}. To restore point {} anyway, add --accept-loss",
            restore.point
        ));
    }
    let plan = Plan { forecast, ..plan(broker, &source, restore.clone(), false) };
    if !wish.is_dry_run {
        submit(broker, RestoreStep::Begin { restore, epochs_max, next_producer_id }).await?;
        tracing::info!(target: LOG_TARGET,
            "the restore of point {} of {} begins",
            plan.point.number,
            time::format(plan.point.time_ms)
        );
    }
    Ok(plan)
}

/// Returns a warning if the operator accepts that the records become less protected.
async fn check_security(
    broker: &Broker,
    wish: &Wish,
    old: &Image,
) -> Result<Option<String>, Refusal> {
    match protection::exposure(broker, old).await {
        Some(exposure) if !wish.lowers_security && !wish.is_dry_run => never(format!(
            "nothing was restored: {exposure}. Start all nodes with the security settings of the \
             original cluster, or add --lower-security"
        )),
        accepted => Ok(accepted),
    }
}

async fn submit(broker: &Broker, step: RestoreStep) -> Result<(), SubmitError> {
    broker.submit_for(Origin::Request, Command::Restore { step }).await.map(drop)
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
        submit(broker, step).await?;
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
                forecast: Forecast::default(),
            })
        }
        Err(error) => Err(error.into()),
    }
}

fn check_cluster(
    broker: &Broker,
    bucket: &Bucket,
    wish: &Wish,
    (newest, ownership): (&Catalog, Ownership),
) -> Result<(), Refusal> {
    let (image, url, owner) = (broker.image(), bucket.store().url(), &newest.summary.cluster);
    match (wish.topic.is_some(), ownership == Ownership::Own) {
        _ if wish.cancels => return never("no restore is under way"),
        _ if ![Ownership::Own, Ownership::Foreign].contains(&ownership) => {
            return never(bucket.problem(broker).unwrap_or_default())
        }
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
        // A new cluster raises its level as soon as all initial members run.
        return Err(if wish.topic.is_none() {
            Refusal::Later(error.to_string())
        } else {
            Refusal::Never(error.to_string())
        });
    }
    match wish.topic.is_some() || wish.takes_over || wish.is_dry_run {
        true => Ok(()),
        false => liveness::require_silence(broker, bucket, newest),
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

/// The restore point, and in it the one topic that is wished.
async fn choose(
    bucket: &Bucket,
    wish: &Wish,
    newest: &Catalog,
    forecast: &mut Forecast,
) -> Result<(Source, Option<Arc<Topic>>), Refusal> {
    let (store, oldest) = (bucket.store(), newest.summary.oldest.max(1));
    let last = match wish.point {
        Some(number) if !(oldest..=newest.number()).contains(&number) => {
            return never(format!(
                "there is no point {number}: the history has points {oldest} to {}",
                newest.number()
            ))
        }
        Some(number) => history::load_despite_corruption(store, number).await?.0,
        None => last_wished(bucket, wish, newest, forecast).await?,
    };
    let number = wish.point.unwrap_or(last.summary.consistent);
    let no_topic = |name: &str| {
        never(format!(
            "point {} has no topic {}: `chronik-server backup status` lists the deleted ones",
            last.number(),
            name.escape_debug()
        ))
    };
    let id = match &wish.topic {
        Some(name) if id_of(&last, name).is_none() => return no_topic(name),
        name => name.as_ref().and_then(|name| id_of(&last, name)),
    };
    let inconsistent = |what: &str| {
        never(format!(
            "there is no consistent point{what}. `--point {}` restores an inconsistent one, and `chronik-server backup \
             points` shows the history",
            last.number()
        ))
    };
    if number < oldest {
        return inconsistent("");
    }
    let source = Source::load(store, number).await?;
    if source.catalog.summary.quality == Quality::Claim {
        return never(format!(
            "point {number} only marks the beginning of a restore: choose another one"
        ));
    }
    if wish.point.is_none() {
        forecast.note_writer(store, &newest.summary, number).await?;
    }
    forecast.note_later(&source.catalog, &last, id);
    let Some(name) = &wish.topic else { return Ok((source, None)) };
    let found = source.topics().find(|topic| Some(topic.id) == id).cloned();
    match found {
        Some(topic) => Ok((source, Some(topic))),
        None if number < last.number() => inconsistent(&format!(" with topic {name}")),
        None => no_topic(name),
    }
}

fn id_of(catalog: &Catalog, name: &str) -> Option<metadata::TopicId> {
    catalog.topics.iter().find(|(_, topic)| topic.name == name).map(|(id, _)| *id)
}

/// The last restore point up to the wished time, consistent or not. For a deleted topic, the last one that has it.
async fn last_wished(
    bucket: &Bucket,
    wish: &Wish,
    newest: &Catalog,
    forecast: &mut Forecast,
) -> Result<Catalog, Refusal> {
    let store = bucket.store();
    let last = match wish.at_ms {
        Some(at_ms) => history::at(store, &newest.summary, at_ms).await?,
        None => losses::last_readable(store, newest).await?,
    };
    let Some(last) = last.filter(|it| it.number > 0) else {
        let when = wish.at_ms.map(|at_ms| format!(" at or before {}", time::format(at_ms)));
        return never(format!(
            "there is no consistent point{}: `chronik-server backup points` shows the history",
            when.unwrap_or_default()
        ));
    };
    let (mut catalog, _) = history::load_despite_corruption(store, last.number).await?;
    // The summary was readable, even if the rest of the restore point is not.
    catalog.summary = last.clone();
    let is_deleted = |name: &&String| id_of(&catalog, name).is_none();
    let deleted = wish.topic.as_ref().filter(is_deleted).and_then(|name| {
        newest.deleted.iter().rfind(|it| it.name == *name && it.point < last.number)
    });
    match deleted {
        Some(deleted) => Ok(history::load_despite_corruption(store, deleted.point).await?.0),
        None => {
            forecast.note_time(&last, wish.at_ms, newest.number());
            Ok(catalog)
        }
    }
}

fn present_config(broker: &Broker, topic: &Topic) -> TopicConfig {
    TopicConfig::resolve(
        &topic.configs,
        &BrokerView::new(&broker.options().settings, &broker.image()),
    )
}

/// The restore of a whole cluster brings the old dynamic defaults with it, and those for retention.
fn restored(broker: &Broker, source: &Source, restore: &Restore) -> Vec<Restored> {
    let (settings, image) = (&broker.options().settings, broker.image());
    let retention =
        super::restore::retention_step(&source.image).map(|it| image.retention_after(&it));
    let defaults = match restore.topic {
        Some(_) => BrokerView::new(settings, &image),
        None => BrokerView::new(settings, &source.image)
            .with_retention(retention.as_ref().unwrap_or(image.retention())),
    };
    let meant =
        source.topics().filter(|old| restore.topic.as_ref().is_none_or(|it| it.source == old.id));
    meant.map(|old| (old.clone(), TopicConfig::resolve(&old.configs, &defaults))).collect()
}

fn plan(broker: &Broker, source: &Source, restore: Restore, was_running: bool) -> Plan {
    let (nodes, one) = (broker.image().staying().count(), restore.topic.as_ref());
    let planned = |(old, config): Restored| {
        let stored = &source.catalog.topics[&old.id];
        let stays = !(restore.download || (one.is_none() && fill::must_download(&config)));
        let remote_bytes =
            if stays { stored.partitions.iter().map(|it| it.segments_bytes).sum() } else { 0 };
        PlannedTopic {
            name: one.map_or_else(|| old.name.to_string(), |it| it.name.clone()),
            partitions: old.partitions.len(),
            replicas: nodes.min(old.replication_factor() as usize),
            offsets: stored.partitions.iter().map(|it| it.end - it.start).sum(),
            local_bytes: stored.bytes() - remote_bytes,
            remote_bytes,
        }
    };
    let topics = restored(broker, source, &restore).into_iter().map(planned).collect();
    let access = source.image.access();
    let (users, acls) =
        if one.is_none() { (access.users.len(), access.acls.iter().count()) } else { (0, 0) };
    let (catalog, name) = (&source.catalog, one.and_then(|it| source.image.topic_by_id(it.source)));
    let earlier =
        catalog.deleted.iter().rfind(|it| name.is_some_and(|topic| *topic.name == *it.name));
    let (point, earlier_point) = (catalog.summary.clone(), earlier.map(|it| it.point));
    Plan {
        point,
        topics,
        users,
        acls,
        was_running,
        earlier_point,
        restore,
        forecast: Forecast::default(),
    }
}
