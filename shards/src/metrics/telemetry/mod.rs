//! The metrics that clients push (KIP-714), until a scrape reads them. On shard 0.
//!
//! A client that no subscription matches leaves nothing here. Sums are cumulative, so a client's series
//! continue at whichever node it pushes to. That node tells the others to forget the instance.

mod export;
mod known_clients;
pub mod otlp;
mod subscriptions;
mod table;

use std::cell::{Cell, RefCell};
use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use net::compress::{Codec, CompressError};
use net::ErrorCode;
use rt::{Instant, Semaphore};
use uuid::Uuid;

use super::monitoring::Monitoring;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;
pub(crate) use export::scrape;
pub(super) use export::{add_samples, of_node};
pub use export::{of_cluster, Summaries, Summary};
use subscriptions::Subscriptions;
pub(crate) use subscriptions::Wanted;
use table::Table;

/// A user and an instance, whose series now are on the sending node.
pub(super) const MOVED: Rpc<(String, [u8; 16]), ()> = Rpc::json(RpcId::TelemetryMoved);
pub(super) const SUMMARIES: Rpc<(), Vec<Summary>> = Rpc::json(RpcId::TelemetrySummaries);
/// For one push as it is sent.
pub(crate) const PUSH_MAX_BYTES: usize = 1 << 20;
/// A Java consumer reports about 1.5 KiB for each partition.
const DECOMPRESSED_MAX_BYTES: usize = 16 << 20;
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// A push delays the later responses of its connection, so it waits no longer for its turn.
const TIMEOUT: Duration = Duration::from_millis(200);
const DECODE_TIMEOUT: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Telemetry {
    subscriptions: RefCell<Subscriptions>,
    table: RefCell<Table>,
    expired_at: Cell<Instant>,
    decoder: Semaphore,
}

/// The sender of a request.
#[derive(Clone)]
pub(crate) struct Client {
    pub user: String,
    pub instance: Uuid,
    /// What selectors can match. The first is the client id.
    pub fields: [String; 6],
    pub connection: Weak<()>,
}

pub(crate) struct Push {
    pub subscription_id: i32,
    pub is_last: bool,
    pub codec: Codec,
    pub metrics: Bytes,
}

impl Telemetry {
    pub(super) fn new() -> Telemetry {
        let (subscriptions, table, expired_at) = Default::default();
        Telemetry { subscriptions, table, expired_at, decoder: Semaphore::new(1) }
    }
}

pub(crate) fn wanted(broker: &Broker, client: &Client) -> Wanted {
    let monitoring = Monitoring::of(broker);
    let mut subscriptions = monitoring.telemetry.subscriptions.borrow_mut();
    subscriptions.follow(&broker.image());
    subscriptions.wanted_of(&client.fields)
}

pub(crate) async fn push(broker: &Broker, client: Client, push: Push) -> Result<(), ErrorCode> {
    let (is_last, key) = (push.is_last, (&*client.user, client.instance));
    let pushed =
        take(broker, &client, push).await.or_else(|code| is_last.then_some(()).ok_or(code));
    with_table(broker, |table| match pushed {
        Ok(()) if is_last => table.end(key, broker.shard().now()),
        Ok(()) => {}
        Err(_) => table.note_refusal(key),
    });
    pushed
}

async fn take(broker: &Broker, client: &Client, push: Push) -> Result<(), ErrorCode> {
    let (shard, wanted, key) =
        (broker.shard(), wanted(broker, client), (&*client.user, client.instance));
    if wanted.id() != push.subscription_id || wanted.prefixes.is_empty() {
        forget(broker, key.0, key.1);
        return Err(ErrorCode::UnknownSubscriptionId);
    }
    if !with_table(broker, |table| table.admits(key, push.is_last, shard.now())) {
        return Err(ErrorCode::ThrottlingQuotaExceeded);
    }
    let (monitoring, interval) =
        (Monitoring::of(broker), Duration::from_millis(wanted.interval_ms as u64));
    let turn = shard.timeout(TIMEOUT, monitoring.telemetry.decoder.acquire(1)).await;
    let _turn = turn.map_err(|_| ErrorCode::ThrottlingQuotaExceeded)?;
    let decode = move || match net::decompress::decompress(
        push.codec,
        &push.metrics,
        DECOMPRESSED_MAX_BYTES,
    ) {
        Ok(message) => {
            let decoded = otlp::decode(&message, |name| wanted.has(name));
            (message.len(), decoded.map_err(|_| ErrorCode::InvalidRecord))
        }
        Err(CompressError::TooLarge { .. }) => {
            (DECOMPRESSED_MAX_BYTES, Err(ErrorCode::TelemetryTooLarge))
        }
        Err(_) => (DECOMPRESSED_MAX_BYTES, Err(ErrorCode::InvalidRecord)),
    };
    // Calls to a hanging disk can occupy all threads.
    let decoded = shard.timeout(DECODE_TIMEOUT, shard.blocking(decode)).await;
    let (bytes, pushed) =
        decoded.ok().and_then(Result::ok).ok_or(ErrorCode::ThrottlingQuotaExceeded)?;
    with_table(broker, |table| table.charge(key.0, bytes, shard.now()));
    let (pushed, terms) =
        (pushed?, (client.fields[0].clone(), interval, client.connection.clone()));
    if with_table(broker, |table| table.put(key, terms, pushed, shard.now())) {
        shard.spawn(announce(broker.clone(), client.clone())).detach();
    }
    Ok(())
}

/// A node that misses this keeps the series until they expire.
async fn announce(broker: Broker, client: Client) {
    let moved = (client.user, client.instance.into_bytes());
    let others = Vec::from_iter(broker.image().brokers().map(|it| it.id));
    let others = others.into_iter().filter(|it| *it != broker.node_id());
    rt::join_all(others.map(|it| MOVED.send_if_alive(&broker, it, &moved, RPC_TIMEOUT))).await;
}

pub(super) fn forget(broker: &Broker, user: &str, instance: Uuid) {
    with_table(broker, |table| table.remove(user, instance));
}

fn with_table<T>(broker: &Broker, work: impl FnOnce(&mut Table) -> T) -> T {
    let (monitoring, now) = (Monitoring::of(broker), broker.shard().now());
    let Telemetry { table, expired_at, .. } = &monitoring.telemetry;
    let mut table = table.borrow_mut();
    if now >= expired_at.get() + EXPIRY_INTERVAL {
        expired_at.set(now);
        table.expire(now);
    }
    work(&mut table)
}
