//! `chronik-server bench` measures a broker, ours or Apache Kafka, through the Kafka protocol.
//!
//! Three phases follow each other in a topic that exists only for the run: latency at a paced rate
//! while the broker is quiet, produce throughput, and consume throughput. Nothing is sent twice, so
//! every error of a broker ends the run. All connections belong to one shard. The throughput
//! phases work only on whole batches, so that the client is not the limit. `capacity` has the
//! longer `bench report`. Both write through `generator`.

mod capacity;
mod consume;
mod generator;
mod headroom;
mod lane;
mod latency;
mod plan;
mod plot;
mod produce;
mod report;
mod scratch;
mod throughput;
mod ticker;

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use clap::ArgMatches;
use rt::signals::Signal;
use rt::thread_channel::channel;
use rt::Either;

use self::headroom::Headroom;
use self::plan::Plan;
use self::report::{Report, Setup};
use self::scratch::Scratch;
use self::ticker::Ticker;
use super::client::connect::{bootstrap, in_session, Session};
use super::output::{is_json, note, print, print_json};
use super::{progress, Entry};
use crate::failure::{Exit, Failure};

pub(crate) const COMMANDS: &[Entry] = &[(plan::command, run)];

/// `timeout` and a closing terminal send two signals at once, which count as one.
const SAME_SIGNAL: Duration = Duration::from_secs(1);
/// The default limit where the free space is unknown.
const BLIND_BYTES: u64 = 64 << 20;

fn run(matches: &ArgMatches) -> Result<(), Failure> {
    if let Some(("report", of_report)) = matches.subcommand() {
        return capacity::run(matches, of_report);
    }
    let (mut plan, as_json) = (Plan::read(matches)?, is_json(matches));
    let name = scratch::unique_name();
    let (sender, stop) = channel();
    stop_at_signals(name.clone(), move || _ = sender.send(()))?;
    progress::waiting("preparing the topic");
    in_session(move |mut session| async move {
        let mut topic = Scratch::new(name);
        // Signals wait meanwhile: a topic whose creation is under way could not be deleted.
        let mut outcome = topic.create(&session, &mut plan).await;
        let mut report = None;
        if outcome.is_ok() {
            let measuring = measure(&mut session, &topic, plan, &mut report);
            outcome = match rt::either(stop.recv(), measuring).await {
                Either::Left(_) => Err(Failure::new(Exit::Failed, "a signal has ended the run")),
                Either::Right(outcome) => outcome,
            };
        }
        progress::waiting("deleting the topic");
        let deleted = topic.delete(&session).await;
        progress::end();
        match report.filter(|report| report.latency.is_some()) {
            Some(report) if as_json => print_json(&report.json()),
            Some(report) => print(&report.text()),
            None => {}
        }
        match (outcome, deleted) {
            (Err(first), Err(left)) => {
                let details = [vec![left.message], left.details].concat();
                Err(Failure {
                    details: [first.details, details].concat(),
                    hint: left.hint,
                    ..first
                })
            }
            (outcome, deleted) => outcome.and(deleted),
        }
    })
}

/// Runs the phases. Each adds its figures to the report when it has ended without an error.
async fn measure(
    session: &mut Session,
    topic: &Scratch,
    mut plan: Plan,
    report: &mut Option<Report>,
) -> Result<(), Failure> {
    let layout = topic.ready(session, plan.partitions).await?;
    let mut lanes = lane::open(session, &topic.name, &layout, plan.connections).await?;
    let headroom = Headroom::measure(session, &layout, Some(bootstrap())).await;
    let is_short_of_space = headroom.limit(&mut plan, Some(BLIND_BYTES))?;
    note(&format!(
        "Measuring for up to {} s in topic {}. It takes at most {} on each replica, and is deleted \
         at the end.",
        plan.duration.as_secs(),
        topic.name,
        plot::size(plan.max_bytes),
    ));
    let report = report.insert(Report::new(Setup {
        topic: topic.name.clone(),
        leaders: layout.leaders.len(),
        replication_factor: layout.replication_factor,
        connections: lanes.len(),
        is_local: lanes.iter().any(lane::Lane::is_local),
        is_short_of_space,
        plan: plan.clone(),
    }));
    let (shard, mut ticker) = (session.shard(), Ticker::new(plan.duration));

    let writing = async {
        ticker.begin("latency", plan.latency_time());
        let latency = report.latency.insert(latency::measure(shard, &mut lanes, &plan).await?);
        let left_bytes = plan.max_bytes.saturating_sub(latency.written_bytes);

        ticker.begin("produce", plan.produce_time());
        produce::measure(shard, &mut lanes, &plan, left_bytes).await
    };
    let (produced, written) =
        match rt::either(Box::pin(writing), Box::pin(headroom.watch(session))).await {
            Either::Left(outcome) => outcome?,
            Either::Right(shortage) => return Err(shortage),
        };
    report.produce = Some(produced);

    ticker.begin("consume", plan.consume_time());
    report.consume = Some(consume::measure(shard, &mut lanes, &plan, written).await?);
    Ok(())
}

/// Calls `stop` at the first signal to stop. A later signal ends the process.
fn stop_at_signals(topic: String, stop: impl Fn() + Send + 'static) -> Result<(), Failure> {
    let unable = |error| Failure::new(Exit::Machine, format!("signals: {error}"));
    rt::signals::block().map_err(unable)?;
    let first = OnceLock::new();
    let deliver = move |signal| match signal {
        Signal::User1 => {}
        _ if first.get_or_init(Instant::now).elapsed() < SAME_SIGNAL => stop(),
        _ => {
            progress::end();
            note(&format!("error: a second signal has ended the run; topic {topic} may remain"));
            std::process::exit(Exit::Failed as i32);
        }
    };
    rt::signals::deliver(deliver).map_err(unable).map(drop)
}
