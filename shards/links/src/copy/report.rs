//! Tells the controller how far the partitions of a link are. A leader takes its step of a promotion when it is asked,
//! so it keeps no state for that.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shards::metadata::{Mirror, Stage};
use shards::partition::{confirm_leader, Partition, PartitionRef};
use shards::shard::import::Import;
use shards::Broker;
use wal::{GroupId, Term};

use super::mirrored::is_at_attempt;
use crate::{rpcs, Links};

/// For a step of a promotion. The controller asks again.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Of one partition.
const OPEN_SHOWN_MAX: usize = 10;

/// The link, and whether only mirrors are meant that are being adopted or promoted.
pub(crate) type Request = (String, bool);

/// The names are short, because a node may lead 100,000 partitions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    #[serde(rename = "g")]
    group: u64,
    #[serde(rename = "t")]
    term: u64,
    #[serde(rename = "a")]
    pub attempt: u64,
    /// The high watermark.
    #[serde(rename = "e")]
    pub end: i64,
    /// The leader has done what the mirror's stage asks of it.
    #[serde(rename = "d")]
    pub is_done: bool,
    /// The leader epoch and the high watermark of the source in a recent fetch.
    #[serde(rename = "s", default, skip_serializing_if = "Option::is_none")]
    pub source: Option<(i32, i64)>,
    /// The first offsets of open transactions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open: Vec<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// In an adoption: the time of the last batch, if the source has more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind_since_ms: Option<i64>,
}

pub(crate) type Reports = BTreeMap<GroupId, Report>;

/// Whether the controller waits for the leaders of such a mirror.
pub(crate) fn is_changing(stage: Stage) -> bool {
    matches!(stage, Stage::Adopting | Stage::Halted | Stage::Forced | Stage::Closing)
}

/// The reports of all leaders that respond.
pub(crate) async fn gather(broker: &Broker, link: &str, only_changing: bool) -> Reports {
    let request = (link.to_owned(), only_changing);
    let responses = rpcs::ask_all(broker, &rpcs::REPORT, &request, NODE_TIMEOUT).await;
    let mut all =
        Vec::from_iter(responses.into_iter().filter_map(|(_, reports)| reports).flatten());
    all.sort_by_key(|report| report.term);
    all.into_iter().map(|report| (GroupId(report.group), report)).collect()
}

pub(crate) async fn of_node(broker: &Broker, request: Request) -> Vec<Report> {
    broker.call_all(move |broker| of_shard(broker, request.clone())).await.concat()
}

async fn of_shard(broker: Broker, (link, only_changing): Request) -> Vec<Report> {
    let (image, links, mut led) = (broker.image(), Links::of(&broker), Vec::new());
    let is_meant =
        |stage: Stage| if only_changing { is_changing(stage) } else { stage.is_mirror() };
    for mirror in image.links().of(&link).filter(|mirror| is_meant(mirror.stage)) {
        led.extend(
            super::led(&broker, &image, mirror)
                .map(|(partition, term)| (&**mirror, partition, term)),
        );
    }
    // An earlier leader may have finished the promotion, and clients may have written since.
    let closes = only_changing && led.iter().any(|(mirror, ..)| mirror.stage == Stage::Closing);
    let closes = closes
        && broker.shard().timeout(STEP_TIMEOUT, broker.await_committed_metadata()).await.is_ok();
    let report = async |(mirror, partition, term): &(&Mirror, PartitionRef, Term)| {
        let group = partition.borrow().identity().owner.group;
        let copied = links.partitions.borrow().get(&group).cloned();
        let copied =
            copied.filter(|it| it.mirror.attempt == mirror.attempt && it.is_current(&broker));
        let step = match mirror.stage {
            Stage::Halted | Stage::Forced => settle(&broker, mirror, (partition, *term)).await,
            Stage::Closing if closes => settle(&broker, mirror, (partition, *term)).await,
            Stage::Adopting | Stage::Following => {
                Ok(copied.as_ref().is_some_and(|it| it.is_verified()))
            }
            _ => Ok(false),
        };
        let partition = partition.borrow();
        Report {
            group: group.0,
            term: term.0,
            attempt: mirror.attempt,
            end: partition.high_watermark(),
            source: copied.as_ref().and_then(|it| it.source_end(broker.shard().now())),
            is_done: step == Ok(true),
            open: partition
                .producers()
                .open_offsets()
                .iter()
                .take(OPEN_SHOWN_MAX)
                .copied()
                .collect(),
            behind_since_ms: copied
                .as_ref()
                .filter(|_| mirror.stage == Stage::Adopting)
                .and_then(|it| it.behind_since_ms()),
            problem: step.err().or_else(|| copied?.problem(broker.shard().now())),
        }
    };
    rt::join_all(led.iter().map(report)).await
}

/// Returns whether all that was copied is committed, and in [`Stage::Closing`] also the end of its transactions.
async fn settle(
    broker: &Broker,
    mirror: &Mirror,
    (partition, term): (&PartitionRef, Term),
) -> Result<bool, String> {
    let goes_on = |partition: &Partition| is_at_attempt(broker, partition, mirror);
    let import = Import {
        broker,
        partition,
        term,
        goes_on: &goes_on,
        timeout: STEP_TIMEOUT,
        validated_from: None,
        remote_end: 0,
    };
    let settling = async {
        if mirror.stage == Stage::Closing {
            import.abort_open(i64::MAX).await?;
            import.forget_producers().await?;
        }
        import.committed().await
    };
    let number = partition.borrow().identity().partition;
    let confirmed = async {
        settling.await.map_err(|error| format!("partition {number}: {error}"))?;
        Ok(confirm_leader(partition).await && partition.borrow().check_open() == Ok(term))
    };
    broker.shard().timeout(STEP_TIMEOUT, confirmed).await.unwrap_or(Ok(false))
}
