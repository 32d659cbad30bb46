//! What a node learns of those that it does not hear, through the leader of `__meta`. On shard 0.
//!
//! If only the link between two nodes is cut, each still leads partitions. Clients that ask the other one must be sent
//! there, because some of them ask nobody else. `reach.rs` sees to it that the leader of `__meta` hears both.
//! Such a node also gets replicas of new topics, and cannot be replaced or unregistered. Raft does not use this.
//!
//! ```text
//! call 15  hearsay: list of node i32
//!                   answer: list of { node i32, its leaders as in notice 1 }, for those that the asked node hears
//! ```
//! Numbers are little-endian.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use metadata::{NodeId, META_GROUP};
use replication::{Place, CALL_MAX_BYTES};
use wal::{FieldError, Fields, GroupId, Term};

use crate::shard::nodes::RemoteLeader;
use crate::shard::{Broker, META_SHARD};

pub(crate) const HEARSAY: u16 = 15;

/// Between two questions while nodes are silent.
const INTERVAL: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(1);

/// Nodes that are up, each with what it leads.
type Heard = Vec<(NodeId, Vec<Led>)>;

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut had_heard = false;
    loop {
        broker.shard().sleep(INTERVAL).await;
        let heard = Arc::new(ask(&broker).await.unwrap_or_default());
        if !std::mem::replace(&mut had_heard, !heard.is_empty()) && heard.is_empty() {
            continue;
        }
        let noting = move |broker: Broker| {
            note(&broker, &heard);
            std::future::ready(())
        };
        broker.call_all(noting).await;
    }
}

async fn ask(broker: &Broker) -> Option<Heard> {
    let (nodes, network) = (broker.nodes(), broker.nodes().network()?);
    let mut silent = network.peers();
    silent.retain(|node| !network.is_up(*node) && !network.is_stopped(*node));
    let asked = nodes.leader_of(META_GROUP)?.node;
    if silent.is_empty() || !network.is_up(asked) {
        return None;
    }
    let mut question = BytesMut::new();
    question.put_u32_le(silent.len() as u32);
    silent.iter().for_each(|node| question.put_i32_le(node.0));
    let answer =
        network.call(asked, Place::Shard(META_SHARD), HEARSAY, question.freeze(), PATIENCE);
    let one = |fields: &mut Fields<'_>| {
        Ok::<_, FieldError>((NodeId(fields.i32()?), read_leaders(fields)?))
    };
    Fields::new(&answer.await.ok()?).list(one).ok()
}

fn note(broker: &Broker, heard: &Heard) {
    broker.nodes().note_heard_of(heard.iter().map(|(node, _)| *node).collect());
    for (node, led) in heard {
        for (group, term, in_sync) in led {
            broker.nodes().note_leader(
                *group,
                RemoteLeader { node: *node, term: *term, in_sync: in_sync.clone() },
            );
        }
    }
}

/// Answers another node. Nodes whose leaders do not fit into the answer are left out.
pub(crate) fn answer(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let asked = Fields::new(question).list(|fields| fields.i32().map(NodeId)).ok()?;
    let network = broker.nodes().network()?;
    let (mut count, mut list) = (0_u32, BytesMut::new());
    for node in BTreeSet::from_iter(asked).into_iter().filter(|node| network.is_up(*node)) {
        let led = broker.nodes().led_by(node).into_iter();
        let led = encode_leaders(
            &led.map(|(group, it)| (group, it.term, it.in_sync)).collect::<Vec<_>>(),
        );
        if list.len() + led.len() + 8 <= CALL_MAX_BYTES {
            count += 1;
            list.put_i32_le(node.0);
            list.put_slice(&led);
        }
    }
    Some([&count.to_le_bytes(), &list[..]].concat().into())
}

/// A group that a node leads, its term, and the nodes with in-sync replicas.
pub(crate) type Led = (GroupId, Term, Vec<NodeId>);

pub(crate) fn encode_leaders(led: &[Led]) -> Bytes {
    let mut out = BytesMut::with_capacity(4 + 32 * led.len());
    out.put_u32_le(led.len() as u32);
    for (group, term, in_sync) in led {
        out.put_u64_le(group.0);
        out.put_u64_le(term.0);
        out.put_u32_le(in_sync.len() as u32);
        in_sync.iter().for_each(|node| out.put_i32_le(node.0));
    }
    out.freeze()
}

pub(crate) fn read_leaders(fields: &mut Fields<'_>) -> Result<Vec<Led>, FieldError> {
    fields.list(|fields| {
        let (group, term) = (GroupId(fields.u64()?), Term(fields.u64()?));
        Ok::<_, FieldError>((group, term, fields.list(|fields| fields.i32().map(NodeId))?))
    })
}
