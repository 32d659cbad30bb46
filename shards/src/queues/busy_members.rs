//! Shortens the fetches of a member that works through a key at another node.
//!
//! librdkafka asks one broker after the other, so each turn of a key would wait at every idle one.
//! A node that gives such a member a record with others behind it tells the other nodes. Only
//! those wait less, and only for a moment, so an idle member never spins. From format level 12 on.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rt::Instant;

use super::window::Holder;
use super::{rpcs, Queues};
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

pub(super) const BUSY_MEMBERS: Rpc<Vec<Id>, ()> = Rpc::json(RpcId::BusyMembers);

/// The longest wait of a busy member.
pub(crate) const WAIT: Duration = Duration::from_millis(5);
/// A shard tells the other nodes at most once in this time.
const INTERVAL: Duration = Duration::from_millis(200);
/// A member is busy for so long, and for one more fetch, since its work may take longer.
const BUSY: Duration = Duration::from_millis(400);
const KEPT: Duration = Duration::from_secs(60);
const MEMBERS_MAX: usize = 10_000;

/// A hash of a group and a member. A collision only shortens a wait.
type Id = u32;

#[derive(Default)]
pub(super) struct Unsent {
    members: RefCell<BTreeSet<Id>>,
    is_sending: Cell<bool>,
}

/// When another node has last named each member. All shards share it.
#[derive(Clone, Default)]
struct Heard(Arc<Mutex<BTreeMap<Id, Instant>>>);

pub(crate) fn announce(broker: &Broker, holder: &Holder) {
    let queues = Queues::of(broker);
    if rpcs::has_changes(broker) {
        queues.busy.members.borrow_mut().insert(id(holder));
        if !queues.busy.is_sending.replace(true) {
            broker.shard().spawn(send_all(broker.clone())).detach();
        }
    }
}

async fn send_all(broker: Broker) {
    let unsent = &Queues::of(&broker).busy;
    while let Some(members) = Some(unsent.members.take()).filter(|it| !it.is_empty()) {
        let (next, image) = (broker.shard().now() + INTERVAL, broker.image());
        let others = image.brokers().map(|it| it.id).filter(|node| *node != broker.node_id());
        let members = Vec::from_iter(members);
        let tell = |node| BUSY_MEMBERS.send_if_alive(&broker, node, &members, INTERVAL);
        rt::join_all(others.map(tell)).await;
        broker.shard().sleep_until(next).await;
    }
    unsent.is_sending.set(false);
}

pub(super) fn respond(broker: &Broker, members: Vec<Id>) -> Option<()> {
    with_heard(broker, |heard, now| {
        if heard.len() + members.len() > MEMBERS_MAX {
            heard.retain(|_, at| now < *at + KEPT);
        }
        let remaining = MEMBERS_MAX.saturating_sub(heard.len());
        heard.extend(members.into_iter().take(remaining).map(|member| (member, now)));
    });
    Some(())
}

pub(crate) fn is_busy_elsewhere(broker: &Broker, holder: &Holder) -> bool {
    with_heard(broker, |heard, now| {
        let Some(&at) = heard.get(&id(holder)) else { return false };
        if now > at + BUSY {
            heard.remove(&id(holder));
        }
        true
    })
}

fn with_heard<T>(
    broker: &Broker,
    work: impl FnOnce(&mut BTreeMap<Id, Instant>, Instant) -> T,
) -> T {
    let heard = broker.shard().common(Heard::default);
    let mut heard = heard.0.lock().unwrap_or_else(PoisonError::into_inner);
    work(&mut heard, broker.shard().now())
}

fn id(holder: &Holder) -> Id {
    [&holder.group, &holder.member].iter().fold(0, |crc, it| rt::crc32c_append(crc, it.as_bytes()))
}
