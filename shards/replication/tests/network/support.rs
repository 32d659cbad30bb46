//! A cluster of simulated nodes whose groups write down what they are given.
//!
//! Replica r of a group is placed on node r modulo 10. `Record` is what a test sees from outside;
//! it survives the crashes of the nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::future::Future;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chronik_replication::{
    ClusterId, Config, Formation, Handlers, Handshake, Identity, LocalFuture, Network, NodeUuid,
    Peer, PeerChange, PeerEvent, RaftGroups,
};
use raft::driver::{Outgoing, OutgoingPayload};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::transport::Incoming;
use rt::sim::{SimOptions, Simulation};
use rt::{Instant, Shard, ShardId};
use wal::{GroupId, Index, NodeId, Owner, ReplicaId, Term};

pub const PORT: u16 = 9093;
pub const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Something that happened on a shard of a node.
#[derive(Debug, Clone, PartialEq)]
pub struct Observation {
    pub at: Instant,
    pub node: i32,
    pub shard: ShardId,
    pub event: Event,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// `index` is that of the first entry, or `commit` if there is none.
    Message {
        group: u64,
        kind: MessageType,
        index: u64,
        payload: Vec<Bytes>,
    },
    Unreachable {
        group: u64,
        node: i32,
    },
    Peer {
        node: i32,
        change: PeerChange,
    },
    OneWayMessage {
        from: i32,
        kind: u16,
        body: Bytes,
    },
}

pub type Record = Rc<RefCell<Vec<Observation>>>;

/// The observations that `pick` selects.
pub fn select<T>(record: &Record, pick: impl Fn(&Observation) -> Option<T>) -> Vec<T> {
    record.borrow().iter().filter_map(pick).collect()
}

pub fn changes(record: &Record, seen_by: i32, of: i32) -> Vec<PeerChange> {
    select(record, |got| match got.event {
        Event::Peer { node, change }
            if (got.node, got.shard, node) == (seen_by, ShardId(0), of) =>
        {
            Some(change)
        }
        _ => None,
    })
}

/// Records what the network passes to the groups and the broker of a shard.
pub struct ShardRecorder {
    pub node: i32,
    pub shard: Shard,
    pub record: Record,
}

impl ShardRecorder {
    fn record(&self, event: Event) {
        let (at, shard) = (self.shard.now(), self.shard.id());
        self.record.borrow_mut().push(Observation { at, node: self.node, shard, event });
    }
}

pub fn replica(group: u64, node: i32) -> ReplicaId {
    ReplicaId(group * 10 + node as u64)
}

pub fn node_of(replica: ReplicaId) -> NodeId {
    NodeId((replica.0 % 10) as i32)
}

/// The payload of an entry.
pub fn payload(group: u64, index: u64, bytes: usize) -> Bytes {
    let seed = group.wrapping_mul(31).wrapping_add(index) as u8;
    (0..bytes).map(|at| seed.wrapping_add(at as u8)).collect()
}

/// How long the payloads of a group's entries are, where they have to be read back.
pub fn length(group: u64, index: u64) -> usize {
    (group * 7919 + index * 104_729) as usize % 3000
}

impl RaftGroups for ShardRecorder {
    fn receive(&self, incoming: Incoming, _: Option<u32>) {
        let Incoming { group, message, payloads: payload } = incoming;
        let kind = MessageType::try_from(message.msg_type).expect("a kind");
        let index = message.entries.first().map_or(message.commit, |entry| entry.index);
        self.record(Event::Message { group: group.0, kind, index, payload });
    }

    /// The log takes its time, and a different one for each entry.
    fn read_payload(&self, owner: Owner, index: Index, _: Term) -> LocalFuture<Option<Bytes>> {
        let shard = self.shard.clone();
        Box::pin(async move {
            shard.sleep(Duration::from_micros(shard.random() % 3000)).await;
            let group = owner.group.0;
            // Group 13 has lost its entries.
            (group != 13).then(|| payload(group, index.0, length(group, index.0)))
        })
    }

    fn report_unreachable(&self, group: GroupId, replica: ReplicaId) {
        self.record(Event::Unreachable { group: group.0, node: node_of(replica).0 });
    }
}

impl Handlers for ShardRecorder {
    fn node_of(&self, _: GroupId, replica: ReplicaId) -> Option<NodeId> {
        Some(node_of(replica))
    }

    /// Kinds: 1 echoes, 2 takes as many ms as the body says, 3 responds with as many bytes,
    /// 4 with the number of messages so far, 5 with its transport; 0x8001 and 0x8002 are 1 and 2 in bulk.
    fn handle_rpc(&self, from: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>> {
        let (shard, node) = (self.shard.clone(), self.node);
        let number = || std::str::from_utf8(&body).ok()?.parse::<u64>().ok();
        let number = number().unwrap_or(0);
        let is_message = |got: &&Observation| matches!(got.event, Event::Message { .. });
        let messages = self.record.borrow().iter().filter(is_message).count();
        Box::pin(async move {
            match kind {
                1 | 0x8001 => {
                    let text = String::from_utf8_lossy(&body).into_owned();
                    let shard = shard.id();
                    Some(format!("{node}/{shard} to {from}: {text}").into())
                }
                2 | 0x8002 => {
                    shard.sleep(Duration::from_millis(number)).await;
                    Some(body)
                }
                3 => Some(Bytes::from(vec![0; number as usize])),
                4 => Some(messages.to_string().into()),
                5 => Some("plaintext".into()),
                _ => None,
            }
        })
    }

    fn handle_rpc_over_tls(
        &self,
        from: NodeId,
        kind: u16,
        body: Bytes,
    ) -> LocalFuture<Option<Bytes>> {
        match kind {
            5 => Box::pin(std::future::ready(Some("tls".into()))),
            _ => self.handle_rpc(from, kind, body),
        }
    }

    fn handle_one_way(&self, from: NodeId, kind: u16, body: &Bytes) {
        self.record(Event::OneWayMessage { from: from.0, kind, body: body.clone() });
    }

    fn peer_changed(&self, event: PeerEvent) {
        self.record(Event::Peer { node: event.node.0, change: event.change });
    }
}

/// Responds with its own name, and the request.
pub struct InitialMember(pub Identity);

impl Formation for InitialMember {
    fn respond(&self, from: &Identity, _: Handshake, request: Bytes) -> LocalFuture<Option<Bytes>> {
        let response = format!("{} to {}: {request:?}", self.0.node, from.node);
        let is_refused = request == "?"[..];
        Box::pin(async move { (!is_refused).then(|| response.into()) })
    }
}

pub fn uuid(node: i32) -> NodeUuid {
    NodeUuid([node as u8; 16])
}

pub fn identity(node: i32) -> Identity {
    Identity {
        node: NodeId(node),
        uuid: uuid(node),
        cluster: None,
        cluster_name: "test".to_owned(),
    }
}

pub fn peer(node: i32) -> Peer {
    Peer { node: NodeId(node), uuid: Some(uuid(node)), address: format!("node{node}:{PORT}") }
}

pub fn bind() -> SocketAddr {
    SocketAddr::new([0, 0, 0, 0].into(), PORT)
}

/// Starts this shard's part of a node that belongs to the cluster.
pub fn join(shard: &Shard, node: i32, peers: &[i32], record: &Record) -> Network {
    join_with(shard, Config::new(identity(node), bind()), peers, record)
}

pub fn join_with(shard: &Shard, config: Config, peers: &[i32], record: &Record) -> Network {
    let (identity, node) = (config.identity.clone(), config.identity.node.0);
    let cluster = identity.cluster.unwrap_or(CLUSTER);
    let network = Network::start(shard, config, Rc::new(InitialMember(identity))).expect("a port");
    let recorder = Rc::new(ShardRecorder { node, shard: shard.clone(), record: Rc::clone(record) });
    network.serve(cluster, Rc::clone(&recorder) as Rc<dyn RaftGroups>, recorder);
    if shard.id() == ShardId(0) {
        network.set_peers(peers.iter().map(|node| peer(*node)).collect());
    }
    network
}

/// A simulation with nodes 1 to n of so many shards each; `script` runs on each shard of each, and the
/// node lives on when it has returned.
pub fn cluster<F>(
    seed: u64,
    options: SimOptions,
    shards: &[u16],
    script: impl Fn(i32, Shard, Network) -> F + Clone + 'static,
) -> (Simulation, Record)
where
    F: Future<Output = ()> + 'static,
{
    let (sim, record) = (Simulation::new(seed, options), Record::default());
    let all: Vec<i32> = (1..=shards.len() as i32).collect();
    for (node, shards) in (1..).zip(shards) {
        let (record, all, script) = (Rc::clone(&record), all.clone(), script.clone());
        sim.add_node(&format!("node{node}"), *shards, move |shard| {
            let network = join(&shard, node, &all, &record);
            let running = script(node, shard, network);
            async move {
                running.await;
                std::future::pending().await
            }
        });
    }
    (sim, record)
}

/// A descriptor of an entry with records, as `raft/FORMAT.md` lays it out.
fn descriptor(length: usize) -> Bytes {
    let mut bytes = vec![0; 32];
    bytes[0] = 1;
    bytes[24..28].copy_from_slice(&(length as u32).to_le_bytes());
    bytes.into()
}

/// An append of one entry. Without a payload it has to be read back from the log.
pub fn append(group: u64, from: i32, to: i32, index: u64, payload: Option<Bytes>) -> Outgoing {
    let bytes = payload.as_ref().map_or_else(|| length(group, index), Bytes::len);
    let entry = Entry { index, term: 1, data: descriptor(bytes), ..Entry::default() };
    let payload = match payload {
        Some(payload) => OutgoingPayload::Memory(vec![payload]),
        None => OutgoingPayload::Wal(Index(index), Term(1)),
    };
    let mut outgoing = plain(group, from, to, MessageType::MsgAppend, 0);
    outgoing.message.entries.push(entry);
    outgoing.message.index = index - 1;
    outgoing.message.log_term = 1;
    outgoing.payloads.push(payload);
    outgoing
}

/// A message without entries; `commit` tells it from others.
pub fn plain(group: u64, from: i32, to: i32, kind: MessageType, commit: u64) -> Outgoing {
    let owner = Owner { group: GroupId(group), replica: replica(group, from) };
    let message = Message {
        msg_type: kind as i32,
        from: owner.replica.0,
        to: replica(group, to).0,
        term: 1,
        commit,
        ..Message::default()
    };
    Outgoing { from: owner, message, payloads: Vec::new() }
}

/// The indexes that a node's group was given, by kind of message.
pub fn indexes(record: &Record, node: i32) -> BTreeMap<(u64, i32), Vec<u64>> {
    let mut indexes: BTreeMap<(u64, i32), Vec<u64>> = BTreeMap::new();
    for got in record.borrow().iter().filter(|got| got.node == node) {
        if let Event::Message { group, kind, index, .. } = &got.event {
            indexes.entry((*group, *kind as i32)).or_default().push(*index);
        }
    }
    indexes
}

/// Collects the log lines of warnings and worse while a test runs on this thread.
#[derive(Clone, Default)]
pub struct Lines(Arc<Mutex<Vec<String>>>);

impl Lines {
    pub fn collect(run: impl FnOnce()) -> Vec<String> {
        let lines = Lines::default();
        tracing::subscriber::with_default(lines.clone(), run);

        std::mem::take(&mut *lines.0.lock().expect("lock"))
    }
}

impl tracing::Subscriber for Lines {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::WARN
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        struct Text(String);
        impl tracing::field::Visit for Text {
            fn record_debug(&mut self, _: &tracing::field::Field, value: &dyn std::fmt::Debug) {
                write!(self.0, "{value:?}").expect("text");
            }
        }
        let mut text = Text(String::new());
        event.record(&mut text);
        self.0.lock().expect("lock").push(text.0);
    }

    fn enter(&self, _: &tracing::span::Id) {}

    fn exit(&self, _: &tracing::span::Id) {}
}
