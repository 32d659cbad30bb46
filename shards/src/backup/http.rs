//! The backup over HTTP. Any node responds.
//!
//! ```text
//! GET  /backup/status
//! GET  /backup/points    at_ms=TIME, limit=N: the last restore points up to a time
//! GET  /backup/restore   id=ID, topic=NAME: how far a restore is, and whether that topic exists
//! POST /backup/restore   at_ms=TIME or point=N; topic=NAME, as=NAME; and with true or false: with_offsets, download,
//!                        accept_loss, take_over, lower_security, cancel, dry_run
//! POST /backup/reclaim   with true or false: take_over, accept_loss
//! ```
//! Times are milliseconds since 1970. Status 503 says that the same request may succeed in a moment.

use std::str::FromStr;

use backup::format::{Quality, Summary};
use backup::history;
use net::{HttpRequest, HttpResponse, LocalFuture};
use serde::Serialize;
use serde_json::json;

use super::documents::*;
use crate::backup::bucket::ownership::Ownership;
use crate::backup::bucket::{rpcs, Bucket};
use crate::backup::restore_request::{self, Plan, Refusal, Wish};
use crate::backup::{reclaim, restore};
use crate::http::{json, parameters};
use crate::shard::feature::Endpoint;
use crate::shard::{Broker, META_SHARD};

const NO_BUCKET: &str =
    "this node has no object store: set object_store.backend and a bucket, or object_store.path\n";
const RESTORE_POINTS_SHOWN: u64 = 20;
const RESTORE_POINTS_SHOWN_MAX: u64 = 200;

/// A status and its text.
type Mistake = (u16, String);

pub(super) const ROUTES: &[Endpoint] = crate::endpoints! { broker, request;
    GET "/backup/status" Read => with_bucket(&broker, request, async |broker, bucket, _| Ok(status(broker, bucket))).await;
    GET "/backup/points" Read => with_bucket(&broker, request, async |_, bucket, it| restore_points(bucket, it).await).await;
    GET "/backup/restore" Read => with_bucket(&broker, request, progress).await;
    POST "/backup/restore" Change => with_bucket(&broker, request, begin).await;
    POST "/backup/reclaim" Change => with_bucket(&broker, request, take_back).await;
};

/// The status, and the progress of a restore that is running. None without an object store.
pub fn overview(broker: &Broker) -> LocalFuture<Option<(BackupStatus, Option<RestoreProgress>)>> {
    Box::pin(broker.call(META_SHARD, async move |broker| {
        let bucket = broker.bucket()?;
        let status = status(&broker, bucket);
        let progress = match status.restore {
            Some(_) => progress(&broker, bucket, Vec::new()).await.ok(),
            None => None,
        };
        Some((status, progress))
    }))
}

async fn with_bucket<T: Serialize + Send + 'static>(
    broker: &Broker,
    request: HttpRequest,
    respond: impl AsyncFnOnce(&Broker, &Bucket, Vec<(String, String)>) -> Result<T, Mistake>
        + Send
        + 'static,
) -> HttpResponse {
    let responding = broker.call(META_SHARD, async move |broker| {
        let Some(bucket) = broker.bucket() else { return Ok(None) };
        let parameters = parameters::of(&request).map_err(|mistake| (400, mistake))?;
        respond(&broker, bucket, parameters).await.map(Some)
    });
    match responding.await {
        Ok(Some(response)) => json(200, &json!(response)),
        Ok(None) => HttpResponse::text(409, NO_BUCKET),
        Err((status, text)) => HttpResponse::text(status, format!("{}\n", net::text::line(&text))),
    }
}

fn status(broker: &Broker, bucket: &Bucket) -> BackupStatus {
    let (catalog, image) = (bucket.view().catalog.unwrap_or_default(), broker.image());
    let (summary, has_restore_points) = (&catalog.summary, catalog.number() > 0);
    let deleted = catalog.deleted.iter().rev();
    let deleted = deleted.map(|it| DeletedTopic {
        name: it.name.clone(),
        point: it.point,
        time_ms: it.time_ms,
    });
    let consistent =
        ConsistentRestorePoint { number: summary.consistent, time_ms: summary.consistent_ms };
    BackupStatus {
        url: bucket.store().url(),
        cluster_id: image.cluster_id(),
        owner: has_restore_points.then(|| summary.cluster.clone()),
        is_owner: Some(bucket.view().ownership == Ownership::Own),
        problem: bucket.problem(broker),
        serves_clients: !bucket.keeps_clients_out(broker),
        now_ms: broker.shard().wall_ms(),
        interval_ms: bucket.options.interval.as_millis() as u64,
        history_ms: broker.metadata().config().backup_history.as_millis() as u64,
        newest: has_restore_points.then(|| restore_point(summary)),
        consistent: (summary.consistent > 0).then_some(consistent),
        oldest: has_restore_points.then_some(summary.oldest.max(1)),
        topics: catalog.topics.values().filter(|it| !metadata::is_internal(&it.name)).count(),
        bytes: catalog.topics.values().map(|topic| topic.bytes()).sum(),
        deleted_topics: deleted.collect(),
        restore: image.restore().map(|it| {
            let topic = it.topic.as_ref().map(|topic| topic.name.clone());
            RunningRestore { id: it.id.to_string(), point: it.point, topic }
        }),
    }
}

fn restore_point(summary: &Summary) -> RestorePoint {
    RestorePoint {
        number: summary.number,
        time_ms: summary.time_ms,
        cluster_id: summary.cluster.clone(),
        consistent: summary.quality == Quality::Consistent,
        reason: summary.reason.clone(),
        behind_partitions: summary.behind_partitions,
        behind_bytes: summary.behind_bytes,
    }
}

async fn restore_points(
    bucket: &Bucket,
    parameters: Vec<(String, String)>,
) -> Result<RestorePoints, Mistake> {
    let (mut at_ms, mut limit) = (None, RESTORE_POINTS_SHOWN);
    for (name, value) in parameters {
        match name.as_str() {
            "at_ms" => at_ms = Some(parse(&name, &value)?),
            "limit" => limit = parse::<u64>(&name, &value)?.clamp(1, RESTORE_POINTS_SHOWN_MAX),
            _ => return Err(unknown(&name, "at_ms and limit")),
        }
    }
    let (store, failed) = (bucket.store(), |error: backup::Error| (503, error.to_string()));
    let newest = history::newest(store, bucket.view().catalog.as_ref()).await.map_err(failed)?;
    let last = match at_ms {
        Some(at_ms) => history::at(store, &newest.summary, at_ms)
            .await
            .map_err(failed)?
            .map_or(0, |it| it.number),
        None => newest.number(),
    };
    let oldest = newest.summary.oldest.max(1);
    let shown = history::summaries(store, (last + 1).saturating_sub(limit).max(oldest)..=last)
        .await
        .map_err(failed)?;
    let first =
        history::summaries(store, oldest..=oldest.min(newest.number())).await.map_err(failed)?;
    Ok(RestorePoints {
        oldest: first.first().map(restore_point),
        points: shown.iter().map(restore_point).collect(),
    })
}

async fn begin(
    broker: &Broker,
    bucket: &Bucket,
    parameters: Vec<(String, String)>,
) -> Result<RestorePlan, Mistake> {
    let plan =
        restore_request::carry_out(broker, bucket, &wish(parameters)?).await.map_err(refused)?;
    let Plan { restore, point: chosen, topics, users, acls, was_running, earlier_point, forecast } =
        plan;
    Ok(RestorePlan {
        id: restore.id.to_string(),
        topic: restore.topic.map(|topic| topic.name),
        point: restore_point(&chosen),
        topics,
        users,
        acls,
        with_offsets: restore.with_offsets,
        was_running,
        earlier_point,
        losses: forecast.losses,
        warnings: forecast.warnings,
    })
}

async fn take_back(
    broker: &Broker,
    bucket: &Bucket,
    parameters: Vec<(String, String)>,
) -> Result<Reclaimed, Mistake> {
    if let Some((name, _)) =
        parameters.iter().find(|(name, _)| !["take_over", "accept_loss"].contains(&name.as_str()))
    {
        return Err(unknown(name, "take_over and accept_loss"));
    }
    reclaim::carry_out(broker, bucket, &wish(parameters)?).await.map_err(refused)
}

fn refused(refusal: Refusal) -> Mistake {
    match refusal {
        Refusal::Later(text) => (503, text),
        Refusal::Never(text) => (409, text),
    }
}

fn wish(parameters: Vec<(String, String)>) -> Result<Wish, Mistake> {
    let mut wish = Wish::default();
    for (name, value) in parameters {
        let flag = || parameters::flag(&name, &value).map_err(|mistake| (400, mistake));
        match name.as_str() {
            "at_ms" => wish.at_ms = Some(parse(&name, &value)?),
            "point" => wish.point = Some(parse(&name, &value)?),
            "topic" => wish.topic = Some(value),
            "as" => wish.new_name = Some(value),
            "with_offsets" => wish.with_offsets = flag()?,
            "download" => wish.download = flag()?,
            "accept_loss" => wish.accepts_loss = flag()?,
            "take_over" => wish.takes_over = flag()?,
            "lower_security" => wish.lowers_security = flag()?,
            "cancel" => wish.cancels = flag()?,
            "dry_run" => wish.is_dry_run = flag()?,
            _ => {
                let known = "at_ms, point, topic, as, with_offsets, download, accept_loss, take_over, lower_security, cancel and dry_run";
                return Err(unknown(&name, known));
            }
        }
    }
    match wish {
        Wish { at_ms: Some(_), point: Some(_), .. } => {
            Err((400, "name either `at_ms` or `point`".to_owned()))
        }
        Wish { topic: None, new_name: Some(_), .. } => Err((400, "`as` needs `topic`".to_owned())),
        Wish { topic: Some(_), takes_over: true, .. } => {
            Err((400, "only the restore of a whole cluster can take a backup over".to_owned()))
        }
        wish => Ok(wish),
    }
}

async fn progress(
    broker: &Broker,
    bucket: &Bucket,
    parameters: Vec<(String, String)>,
) -> Result<RestoreProgress, Mistake> {
    let image = broker.image();
    let (mut id, mut has_topic) = (image.restore().map(|restore| restore.id), None);
    for (name, value) in parameters {
        match name.as_str() {
            "id" => id = Some(parse(&name, &value)?),
            "topic" => has_topic = Some(image.topic(&value).is_some()),
            _ => return Err(unknown(&name, "id and topic")),
        }
    }
    let running = image.restore().filter(|restore| Some(restore.id) == id);
    let progress = rpcs::progress(broker, id.unwrap_or_default()).await;
    let groups = running.map(|restore| restore::groups(&image, restore)).unwrap_or_default();
    Ok(RestoreProgress {
        running: running.is_some(),
        has_topic,
        partitions: groups.len(),
        filled_partitions: groups.iter().filter(|group| progress.filled.contains(group)).count(),
        bytes: progress.all_bytes.max(progress.bytes),
        filled_bytes: progress.bytes,
        problem: progress.problem.or_else(|| bucket.problem(broker)).filter(|_| running.is_some()),
        notes: progress.notes,
    })
}

fn parse<T: FromStr>(name: &str, value: &str) -> Result<T, Mistake> {
    value.parse().map_err(|_| (400, format!("`{name}` is a number, not `{value}`")))
}

fn unknown(name: &str, known: &str) -> Mistake {
    (400, format!("`{name}` is unknown: the parameters are {known}"))
}
