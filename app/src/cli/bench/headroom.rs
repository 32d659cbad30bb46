//! Keeps a run from filling a disk. *Headroom* is the free space above a broker's reserve.
//!
//! The least headroom among the brokers of the topic limits its bytes. Other writers, kept WAL files and
//! nodes on one disk take more than that predicts, so the headroom is also watched during the run.

use std::time::Duration;

use shards::metrics::usage::ClusterUsage;

use super::plan::Plan;
use super::plot::size;
use super::scratch::Layout;
use crate::cli::client::connect::Session;
use crate::cli::client::http;
use crate::cli::output::note;
use crate::failure::{Exit, Failure};

/// For a broker that reports none: the default of `disk_reserve_bytes`.
const ASSUMED_RESERVE_BYTES: u64 = 1 << 30;
/// A run ends when only this part of the headroom is left.
const LEFT_DIVISOR: u64 = 8;
/// The pause between two checks lets such a disk fill only that part, within these limits.
const FAST_DISK_BYTES_PER_SECOND: f64 = 2e9;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

const UNKNOWN: &str = "the free disk space of a broker is unknown";
const REMEDY: &str = "grant the user Describe on the cluster, add the admin port to -b, or set \
                      --max-bytes to what each disk can spare";

pub(crate) struct Headroom {
    brokers: Vec<i32>,
    /// Where to ask over HTTP, for a user who may not describe the cluster.
    http: Option<String>,
    /// Of each broker that has reported it, before the run.
    initial_bytes: Vec<u64>,
}

impl Headroom {
    pub(crate) async fn measure(
        session: &Session,
        layout: &Layout,
        http: Option<String>,
    ) -> Headroom {
        let mut headroom =
            Headroom { brokers: layout.holders.clone(), http: None, initial_bytes: vec![] };
        headroom.initial_bytes = headroom.bytes(session).await;
        if headroom.initial_bytes.is_empty() && http.is_some() {
            headroom.http = http;
            headroom.initial_bytes = headroom.bytes(session).await;
        }
        headroom
    }

    /// Lowers the plan's limit, and returns whether a disk is the reason. If the headroom is unknown and
    /// the user has named no limit, the run takes `blind_bytes`, or fails without them.
    pub(crate) fn limit(&self, plan: &mut Plan, blind_bytes: Option<u64>) -> Result<bool, Failure> {
        if self.initial_bytes.len() < self.brokers.len() {
            match blind_bytes {
                _ if plan.is_max_bytes_given => {
                    note(&format!("warning: {UNKNOWN}, so only --max-bytes protects its disk"));
                }
                Some(bytes) if bytes >= plan.needed_bytes() => {
                    plan.max_bytes = bytes;
                    note(&format!("warning: {UNKNOWN}, so the run writes little; {REMEDY}"));
                }
                _ => return Err(Failure::new(Exit::Failed, UNKNOWN).hint(REMEDY)),
            }
        }
        plan.fit_into(self.initial_bytes.iter().copied().min())
    }

    /// Returns when the run must end.
    pub(crate) async fn watch(&self, session: &Session) -> Failure {
        let Some(initial) = self.initial_bytes.iter().min() else {
            return std::future::pending().await;
        };
        let floor = initial / LEFT_DIVISOR;
        let pause = Duration::from_secs_f64(floor as f64 / FAST_DISK_BYTES_PER_SECOND);
        loop {
            session.shard().sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
            if let Some(left) = self.bytes(session).await.into_iter().find(|left| *left < floor) {
                return shortage(left);
            }
        }
    }

    async fn bytes(&self, session: &Session) -> Vec<u64> {
        let Some(http) = &self.http else {
            let asking = self.brokers.iter().map(|broker| of_broker(session, *broker));
            return rt::join_all(asking).await.into_iter().flatten().collect();
        };
        let usage = http::read::<ClusterUsage>(session.shard(), http, "/cluster/usage").await;
        let nodes = usage.unwrap_or_default().nodes.into_iter();
        nodes.filter(|it| self.brokers.contains(&it.node)).filter_map(|it| it.room_bytes).collect()
    }
}

pub(crate) fn shortage(headroom_bytes: u64) -> Failure {
    let message =
        format!("the disk of a broker has only {} above its reserve", size(headroom_bytes));
    Failure::new(Exit::Failed, message).hint("make room on it first")
}

/// Of its fullest directory (KIP-827).
async fn of_broker(session: &Session, broker: i32) -> Option<u64> {
    let asking = admin::replicas::free_and_reserved_bytes(session, broker);
    let (free, reserve) = session.shard().timeout(RESPONSE_LIMIT, asking).await.ok()??;
    Some(free.saturating_sub(reserve.unwrap_or(ASSUMED_RESERVE_BYTES)))
}
