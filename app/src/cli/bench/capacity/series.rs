//! Measures one cluster with one replication factor, in a topic that exists only for that.
//!
//! The steps are: the path from the client alone, a warm-up, the peak, a rest, and parts of the peak.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::Credentials;
use rt::thread_channel::channel;
use shards::api::diagnosis::commands::shell_word;
use shards::metrics::usage::ClusterUsage;

use super::load::{self, Pacing, Step};
use super::results::{Point, Results, Series};
use super::verdict::{self, Peak};
use crate::cli::bench::headroom::Headroom;
use crate::cli::bench::lane::{self, Route};
use crate::cli::bench::plan::Plan;
use crate::cli::bench::plot::size;
use crate::cli::bench::scratch::{Layout, Scratch};
use crate::cli::client::connect::{on_shard, open_with, Session};
use crate::cli::client::http;
use crate::cli::output::note;
use crate::failure::{Exit, Failure};

/// The parts of the peak at which latency is measured. Each takes one unit of time.
const LOADS: [f64; 4] = [0.25, 0.5, 0.75, 0.9];
/// With half a unit each for the client's path and the rest, and two each for the warm-up and the peak.
const TIME_UNITS: u32 = 9;
const UNIT_MIN: Duration = Duration::from_millis(300);
/// The units of time at the peak's rate that all steps write.
const BYTE_UNITS: f64 = 6.4;
/// The equivalent command runs for about this long.
const COMMAND_SECONDS: f64 = 30.0;

const ENDED_EARLY: &str =
    "Steps have ended early at the limit of bytes, which is --max-bytes or a \
                           quarter of the usable space. A short peak may not be sustainable.";
const SHARED_HOST: &str = "The client shares its host with a broker, so they compete for the CPUs.";

/// What all series of a report share.
#[derive(Clone)]
pub(crate) struct Setup {
    pub plan: Plan,
    /// The beginning of the topics' names.
    pub topic: String,
    pub threads: usize,
    pub stopped_by: Arc<OnceLock<Failure>>,
}

impl Setup {
    pub(crate) fn check_running(&self) -> Result<(), Failure> {
        self.stopped_by.get().cloned().map_or(Ok(()), Err)
    }
}

/// A cluster that is measured.
#[derive(Clone)]
pub(crate) struct Subject {
    bootstrap: String,
    /// For Kafka's tools, which would hang at an admin port among the bootstrap servers.
    listeners: String,
    credentials: Arc<Credentials>,
    properties: Option<PathBuf>,
    /// Only the first one is asked over HTTP, so the second never sees the admin token.
    has_usage: bool,
    pub brokers: usize,
}

impl Subject {
    pub(crate) fn new(
        bootstrap: String,
        credentials: Arc<Credentials>,
        properties: Option<PathBuf>,
        is_first: bool,
    ) -> Result<Subject, Failure> {
        let mut subject = Subject {
            bootstrap,
            listeners: String::new(),
            credentials,
            properties,
            has_usage: is_first,
            brokers: 0,
        };
        let listeners = subject.in_session(async |session| {
            let brokers = session.metadata(Some(&[]), false).await?.brokers;
            Ok(Vec::from_iter(brokers.iter().map(|broker| match broker.host.contains(':') {
                true => format!("[{}]:{}", broker.host, broker.port),
                false => format!("{}:{}", broker.host, broker.port),
            })))
        })?;
        let usage = subject.usage();
        subject.has_usage = usage.is_some();
        subject.brokers = usage.map_or(listeners.len(), |usage| usage.nodes.len()).max(1);
        subject.listeners = listeners[..listeners.len().min(3)].join(",");
        Ok(subject)
    }

    /// Cordoned nodes are left out, since they get no partitions.
    pub(crate) fn usage(&self) -> Option<ClusterUsage> {
        let response = self.has_usage.then(|| http::ask("GET", "/cluster/usage".into()))?;
        let mut usage: ClusterUsage = response.ok()?.document().ok()?;
        usage.nodes.retain(|node| !node.cordoned);
        Some(usage)
    }

    fn in_session<T: Send + 'static>(
        &self,
        body: impl AsyncFnOnce(Session) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let Subject { bootstrap, credentials, .. } = self.clone();
        on_shard(async move |shard| body(open_with(shard, &bootstrap, credentials).await?).await)
    }
}

/// Adds the series to the results as soon as it has its peak.
pub(crate) fn measure(
    setup: &Setup,
    subject: &Subject,
    factor: i16,
    time: Duration,
    results: &mut Results,
) -> Result<(), Failure> {
    let mut plan = Plan { replication_factor: Some(factor), ..setup.plan.clone() };
    let mut topic = Scratch::new(format!("{}-{}", setup.topic, results.series.len()));
    let (created, topic, plan) = subject.in_session(async move |session| {
        Ok((topic.create(&session, &mut plan).await, topic, plan))
    })?;
    let setup = Setup { plan, topic: topic.name.clone(), ..setup.clone() };
    let hint = format!("delete the topic with `chronik-server topic delete {}`", topic.name);
    let outcome =
        created.and_then(|()| within_headroom(setup, subject, topic.clone(), time, results));
    let deleted = subject
        .in_session(async move |session| topic.delete(&session).await)
        .map_err(|failure| failure.hint(hint));
    if let (Err(_), Err(left)) = (&outcome, &deleted) {
        note(left.to_string().trim_end());
    }
    outcome.and(deleted)
}

/// Runs the steps, while another thread watches the free space.
fn within_headroom(
    mut setup: Setup,
    subject: &Subject,
    topic: Scratch,
    time: Duration,
    results: &mut Results,
) -> Result<(), Failure> {
    let Plan { partitions, connections, .. } = setup.plan;
    let http = subject.has_usage.then(|| subject.bootstrap.clone());
    let (routes, headroom, layout) = subject.in_session(async move |mut session| {
        let layout = topic.ready(&session, partitions).await?;
        let routes = lane::routes(&mut session, &topic.name, &layout, connections).await?;
        Ok((routes, Headroom::measure(&session, &layout, http).await, layout))
    })?;
    headroom.limit(&mut setup.plan, None)?;
    note(&format!(
        "Topic {} takes at most {} on each replica.",
        setup.topic,
        size(setup.plan.max_bytes)
    ));
    let (done, is_done) = channel();
    let watch =
        async move |session: Session| match rt::either(is_done.recv(), headroom.watch(&session))
            .await
        {
            rt::Either::Left(_) => Ok(()),
            rt::Either::Right(shortage) => Err(shortage),
        };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            if let Err(failure) = subject.in_session(watch) {
                _ = setup.stopped_by.set(failure);
            }
        });
        let outcome = steps(&setup, subject, (&routes, &layout), time, results);
        _ = done.send(());
        outcome
    })
}

fn steps(
    setup: &Setup,
    subject: &Subject,
    (routes, layout): (&[Route], &Layout),
    time: Duration,
    results: &mut Results,
) -> Result<(), Failure> {
    let unit = (time / TIME_UNITS).max(UNIT_MIN);
    let unit_bytes = setup.plan.max_bytes as f64 / BYTE_UNITS;
    if unit_bytes < setup.plan.needed_bytes() as f64 {
        return Err(Failure::new(
            Exit::Usage,
            "the steps of the report have no room for their batches",
        )
        .hint("raise --max-bytes, free disk space, or lower --batch-size"));
    }
    let run =
        |step, watch: &mut dyn FnMut()| load::run(setup, &subject.credentials, routes, step, watch);
    let path =
        run(Step { pacing: Pacing::Discarded, time: unit / 2, max_bytes: u64::MAX }, &mut || {})?;
    let at_peak =
        Step { pacing: Pacing::Peak, time: 2 * unit, max_bytes: (2.0 * unit_bytes) as u64 };
    run(at_peak, &mut || {})?;
    let mut usages = Vec::new();
    let peak = run(at_peak, &mut || usages.extend(subject.usage()))?;
    let hardware = subject.has_usage.then_some(&results.hardware);
    let (resources, waits_ms, bottleneck) =
        verdict::of(&Peak { outcome: &peak, path: &path, layout, usages: &usages, hardware });
    let point = Point::of(1.0, &peak, &setup.plan);
    results.note_if(peak.is_exhausted, ENDED_EARLY);
    results.note_if(peak.is_local, SHARED_HOST);
    results.series.push(Series {
        cluster: subject.bootstrap.clone(),
        replication_factor: layout.replication_factor,
        commands: commands(
            &setup.plan,
            subject,
            layout.replication_factor,
            point.records_per_second,
        ),
        points: Vec::new(),
        peak: point,
        resources,
        waits_ms,
        bottleneck,
    });
    std::thread::sleep((unit / 2).min(Duration::from_secs(5)));
    for load in LOADS {
        let pacing = Pacing::BatchesPerSecond(load * peak.batches_per_second());
        let outcome =
            run(Step { pacing, time: unit, max_bytes: (load * unit_bytes) as u64 }, &mut || {})?;
        let series = results.series.last_mut().expect("it was added");
        series.points.push(Point::of(load, &outcome, &setup.plan));
    }
    Ok(())
}

/// How Kafka's tools create the same topic, and send the same records and batches.
fn commands(plan: &Plan, subject: &Subject, factor: usize, records_per_second: f64) -> [String; 2] {
    let Plan { partitions, record_bytes, batch_bytes, .. } = plan;
    let servers = shell_word(&subject.listeners);
    let file = |flag| {
        subject
            .properties
            .iter()
            .map(|file| format!(" {flag} {}", shell_word(&file.to_string_lossy())))
            .collect::<String>()
    };
    let configs: String = plan
        .topic_options
        .iter()
        .map(|(name, value)| format!(" --config {}", shell_word(&format!("{name}={value}"))))
        .collect();
    let records =
        (records_per_second * COMMAND_SECONDS).min((plan.max_bytes / record_bytes) as f64).ceil();
    let acks = if plan.acks == 1 { "1" } else { "all" };
    let request_bytes = (2 * record_bytes.max(batch_bytes)).max(1 << 20);
    [
        format!("kafka-topics.sh --create --topic perf --partitions {partitions} --replication-factor {factor}{configs} --bootstrap-server {servers}{}", file("--command-config")),
        format!(
            "kafka-producer-perf-test.sh --topic perf --num-records {records} --record-size {record_bytes} --throughput -1{} \
             --producer-props bootstrap.servers={servers} acks={acks} batch.size={batch_bytes} linger.ms=5 \
             max.request.size={request_bytes} enable.idempotence=false",
            file("--producer.config")
        ),
    ]
}
