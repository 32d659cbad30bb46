//! How a node joins a cluster that exists. It asks the members until one of them has had the metadata admit
//! it. From then on its node id belongs to its UUID, and it has a replica id of `__meta` that no other replica
//! ever had; only then may that replica exist.
//!
//! So a node that has lost its data directory is never taken for the one that it was: the replica that has
//! voted and acknowledged entries is gone, and the new one would not know of them. It can only ask for that
//! member to be given up (`shards::replacement`).

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use formation::{Address, Body, Message, Peer, Replaces, Sender};
use replication::{AskError, ConnectError, Handshake, Network, Refusal};
use rt::local::oneshot;
use rt::{Dir, Instant, Shard};
use shards::api::audit::{note_refused_node, Origin};
use shards::config::PeerOptions;
use shards::connections::waiting::Reason;
use shards::metadata::{
    Command, Configs, Endpoint, Image, MetaError, StandByStep, SubmitError, META_GROUP,
    RAFT_ENDPOINT, REPLICA_RECOVERY_LEVEL,
};
use shards::nodes::raft_address;
use shards::removal::has_member;
use shards::replacement::{self, ReplaceError};
use shards::{Broker, UNTRUSTED};
use uuid::Uuid;
use wal::{NodeId, ReplicaId};

use crate::demands::{self, Demand};
use crate::duplicates::{self, Applicants};
use crate::formation_driver::FormationError;
use crate::places::Contacts;
use crate::retention;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_bootstrap::admission";

/// The time in which a member has to respond. It waits for the consent of a majority.
const ASK_LIMIT: Duration = Duration::from_secs(5);
/// Between two rounds of requests.
const PAUSE: Duration = Duration::from_millis(200);
/// The same while this node waits to replace a member. Each request makes the cluster look at its replicas.
const REPLACEMENT_PAUSE: Duration = Duration::from_secs(1);
/// When the log first says why the node waits, and how often it does then.
const FIRST_REPORT: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// For so long a member may not know yet that a node was removed, and refuse the one that has its id now.
const REMOVAL_DELAY: Duration = Duration::from_secs(3);

/// Since when members refuse this node because they know its id with another UUID.
#[derive(Default)]
pub(crate) struct Taken(Option<Instant>);

impl Taken {
    /// Another member refuses it now. Returns whether they can be believed.
    pub(crate) fn is_certain(&mut self, shard: &Shard) -> bool {
        let now = shard.now();
        now.saturating_since(*self.0.get_or_insert(now)) >= REMOVAL_DELAY
    }
}

/// What a cluster tells a node that it has admitted.
pub(crate) struct Admitted {
    /// The node's replica of `__meta`.
    pub replica: ReplicaId,
    pub members: Vec<Peer>,
}

/// What a new node asks for, besides being admitted.
#[derive(Clone, Copy)]
pub(crate) struct Wish {
    pub replaces: Replaces,
    pub stands_by: bool,
}

/// What a node has shown with its request.
#[derive(Clone)]
pub(crate) struct Shown {
    /// The demands that it says it meets.
    pub met: Vec<Demand>,
    pub handshake: Handshake,
    /// Its defaults for retention, if it was asked for them.
    pub retention: Option<Configs>,
}

/// What a new node tells a member that asks for it.
#[derive(Clone, Default)]
pub(crate) struct Qualities {
    pub met: Vec<Demand>,
    /// Its defaults for retention.
    pub retention: Configs,
}

/// What a new node adds to its request, once a member has demanded it.
#[derive(Default)]
struct Marks {
    own: Qualities,
    demanded: Vec<Demand>,
    /// The addresses of the members that have asked for the defaults for retention.
    requesting: BTreeSet<String>,
}

impl Marks {
    fn note(&mut self, reason: &str) {
        let is_new = |it: &Demand| self.own.met.contains(it) && !self.demanded.contains(it);
        let demand = Demand::with_reason(reason).filter(is_new);
        self.demanded.extend(demand);
    }

    fn encode(&self, request: &Message, address: &str) -> Bytes {
        let encoded = demands::marked(&request.encode(), &self.demanded);
        match self.requesting.contains(address) {
            true => retention::marked(&encoded, &self.own.retention),
            false => encoded,
        }
    }
}

/// Asks the other nodes, one after the other, until one says that the cluster has admitted this one.
pub(crate) async fn ask(
    (shard, data): (&Shard, &Dir),
    network: &Network,
    contacts: &Contacts,
    (mut request, wish, qualities): (Message, Wish, Qualities),
    waiting: &Reason,
) -> Result<Admitted, FormationError> {
    let own = request.from.node;
    // The first round often comes too early.
    let mut report_at = shard.now() + FIRST_REPORT;
    let (mut taken, mut marks) = (Taken::default(), Marks { own: qualities, ..Marks::default() });
    request.body = Body::Apply { replaces: wish.replaces, stands_by: wish.stands_by };
    loop {
        let (mut reasons, mut waits, mut is_duplicate) = (Vec::new(), None, false);
        for address in &contacts.all() {
            let encoded = marks.encode(&request, address);
            let reason = match network.ask(address, encoded, ASK_LIMIT).await {
                Ok(reply) => match Message::decode(&reply.body).map(|message| message.body) {
                    Ok(Body::Waits { reason }) if reason == retention::REQUEST => {
                        marks.requesting.insert(address.clone());
                        reasons.push(format!("{address}: {reason}"));
                        break;
                    }
                    Ok(Body::Admitted { replica, members }) => {
                        return Ok(Admitted { replica, members });
                    }
                    // The remaining members are asked too, so that all of them remember it.
                    Ok(Body::Waits { reason }) if reason == duplicates::REASON => {
                        duplicates::note_rejection(data, own).await?;
                        (request.body, is_duplicate) = (Body::Admit, true);
                        reason
                    }
                    Ok(Body::OtherUuid { .. }) if is_duplicate => continue,
                    Ok(Body::Waits { reason }) => {
                        marks.note(&reason);
                        (waits, taken) = (Some(reason), Taken::default());
                        break;
                    }
                    Ok(Body::OtherUuid { node, .. }) if node == own => {
                        if wish.replaces == Replaces::Nobody || taken.is_certain(shard) {
                            return Err(FormationError::Taken(own));
                        }
                        "it knows this id with another data directory".to_owned()
                    }
                    Ok(Body::Removed) => return Err(FormationError::Removed),
                    Ok(_) => "it is no member".to_owned(),
                    Err(error) => error.to_string(),
                },
                Err(error) if is_taken(&error) && taken.is_certain(shard) => {
                    return Err(FormationError::Taken(own));
                }
                Err(error) => error.to_string(),
            };
            reasons.push(format!("{address}: {reason}"));
        }
        if is_duplicate {
            return Err(FormationError::Taken(own));
        }
        let pause = if waits.is_some() { REPLACEMENT_PAUSE } else { PAUSE };
        let text = why_waiting(own, waits, &reasons);
        if shard.now() >= report_at {
            report_at = shard.now() + REPORT_INTERVAL;
            tracing::warn!(target: LOG_TARGET, "{text}");
        }
        waiting.set(text);
        shard.sleep(pause).await;
    }
}

/// `waits` is the reason that a member has given, and `reasons` are those for which the others gave none.
fn why_waiting(own: NodeId, waits: Option<String>, reasons: &[String]) -> String {
    match waits {
        Some(reason) if reason == UNTRUSTED => format!(
            "the cluster does not admit this node: {reason}. While the cluster enables TLS, a new node needs raft.ssl_mode = \"preferred\""
        ),
        Some(reason) if Demand::with_reason(&reason).is_some() || reason.starts_with(retention::REFUSAL) => {
            format!("the cluster does not admit this node: {}", reason.replace(char::is_control, " "))
        }
        Some(reason) => format!(
            "the cluster knows node {own} with another data directory, and this node waits to take its place: {}",
            reason.replace(|it: char| it.is_control() && it != '\n', " ")
        ),
        None => format!(
            "the cluster has not admitted this node yet: a majority of its members must run ({})",
            reasons.join("; ")
        ),
    }
}

/// Whether a member refuses this node because it knows its id with another UUID.
pub(crate) fn is_taken(error: &AskError) -> bool {
    matches!(error, AskError::Connect(ConnectError::Refused { refusal: Refusal::Uuid, .. }))
}

/// Whether a member refuses this node because its cluster has a higher format level.
pub(crate) fn is_too_old(error: &AskError) -> bool {
    matches!(error, AskError::Connect(ConnectError::Refused { refusal: Refusal::Version, .. }))
}

/// Has the metadata admit a node, and responds to it. `response` is a message to it whose body is still missing.
pub(crate) async fn respond(
    (broker, applicants): (Broker, Applicants),
    (from, wish, shown): (Sender, Wish, Shown),
    mut response: Message,
    asker: oneshot::Sender<Option<Bytes>>,
) {
    let body = admit(&broker, &applicants, &from, (wish, shown)).await;
    let encoded = body.map(|body| {
        response.body = body;
        response.encode()
    });
    // It may have given up waiting; then it asks again.
    let _ = asker.send(encoded);
}

async fn admit(
    broker: &Broker,
    applicants: &Applicants,
    from: &Sender,
    (wish, shown): (Wish, Shown),
) -> Option<Body> {
    let (node, node_uuid) = (from.node, from.uuid);
    let known = broker.image().member(node).is_some_and(|member| member.uuid == node_uuid);
    // Without a leader the metadata may be old, and the sender may be the one that leads.
    let has_leader = broker.groups().status(META_GROUP).is_some_and(|it| it.leader.is_some());
    if known || from.cluster.is_some() && !has_leader {
        note_place(broker, from);
    }
    if !known && from.cluster.is_some() {
        // It was a member, and would take the id of a node that has come in its place.
        return match has_member(broker, node_uuid).await {
            Some(false) => Some(Body::Removed),
            _ => None,
        };
    }
    if !known {
        if let Some(reason) = objection(broker, from, &shown) {
            return Some(Body::Waits { reason });
        }
        if let Some(refusal) = make_space(broker, applicants, from, wish).await {
            return Some(refusal);
        }
        let command =
            match wish.stands_by && broker.image().format_level() >= REPLICA_RECOVERY_LEVEL {
                true => Command::StandBy { node, node_uuid, step: StandByStep::Admit },
                false => Command::AdmitNode { node, node_uuid },
            };
        match broker.submit_for(Origin::Join, command).await {
            Ok(_) => {
                tracing::info!(target: "audit", host = from.address.host, "Node {node} is admitted to the cluster")
            }
            Err(SubmitError::Refused(MetaError::BrokerIdTaken { .. })) => {
                tracing::warn!(target: LOG_TARGET,
                    "node {node} is not admitted: a member with this id has another data directory; remove the \
                     old node {node} from the cluster first, or give the new one another node_id"
                )
            }
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, "node {node} cannot be admitted now: {error}");
                return None;
            }
        }
    }
    let member = *broker.image().member(node)?;
    if member.uuid != node_uuid {
        return Some(Body::OtherUuid { node, known: member.uuid });
    }
    note_place(broker, from);
    register(broker, from).await?;
    Some(Body::Admitted { replica: member.replica, members: members(broker) })
}

/// Why the settings of a new node keep it out.
fn objection(broker: &Broker, from: &Sender, shown: &Shown) -> Option<String> {
    let (node, image) = (from.node, broker.image());
    // A listed node may start after the formation. Members connect only to the address in their list.
    let is_awaited = image.member(node).is_none() && listed(broker).any(|peer| peer.node == node);
    let reason = if !is_awaited
        && !shown.handshake.has_tls
        && broker.options().security.distrusts_peers()
    {
        if broker.network().refusal_lines.allows(broker.shard().now()) {
            tracing::warn!(target: "audit", "node {node} at {:?} is not admitted: {UNTRUSTED}", from.address.host);
        }
        UNTRUSTED.to_owned()
    } else if let Some(demand) = demands::unmet(broker, &shown.met).first() {
        demand.to_string()
    } else if is_awaited && image.topics().all(|topic| topic.is_internal()) {
        // A new cluster has nothing to lose, and raises its format level once the listed nodes are members.
        return None;
    } else {
        retention::objection(broker, shown.retention.as_ref(), shown.handshake.format_level_max)?
    };
    if reason != retention::REQUEST {
        note_refused_node(node, &from.address.host, &reason);
    }
    Some(reason)
}

/// Gives up the member that has the id of a new node, if that is allowed. Otherwise returns the response.
async fn make_space(
    broker: &Broker,
    applicants: &Applicants,
    from: &Sender,
    wish: Wish,
) -> Option<Body> {
    let (node, image) = (from.node, broker.image());
    let known = image.member(node).filter(|_| broker.replaces_nodes())?.uuid;
    let is_in_place = address_of(broker, &image, node).is_some_and(|old| {
        (&old.host, old.raft_port) == (&from.address.host, from.address.raft_port)
    });
    // A node that has guessed its id just tries another one.
    let is_guess = wish.replaces == Replaces::AtSameAddress;
    if !is_guess && applicants.is_duplicate(broker, from, known, !is_in_place).await {
        return Some(Body::Waits { reason: duplicates::REASON.to_owned() });
    }
    let is_meant = match wish.replaces {
        Replaces::Nobody => false,
        Replaces::AtSameAddress => is_in_place,
        Replaces::Anywhere => true,
    };
    // Two nodes that run with one id are a mistake. The second one must not wait for the first one's next restart.
    if !is_meant || broker.nodes().is_alive(node) {
        return Some(Body::OtherUuid { node, known });
    }
    match replacement::allow(broker, node).await {
        // Another member was faster.
        Ok(()) | Err(ReplaceError::Submit(SubmitError::Refused(MetaError::UnknownBroker(_)))) => {
            None
        }
        Err(error) => Some(Body::Waits { reason: error.to_string() }),
    }
}

/// The list names the initial members, and need not change when one of them is replaced. So a node that has come later is
/// where it says, if that is another place. Its Raft port alone may differ: the list may name a relay.
fn note_place(broker: &Broker, from: &Sender) {
    let Address { host, kafka_port, raft_port } = &from.address;
    let mut peers = broker.options().cluster.iter().flat_map(|cluster| &cluster.peers);
    let is_there = |it: &PeerOptions| match it.kafka_port {
        0 => (&it.host, it.raft_port) == (host, *raft_port),
        listed => (&it.host, listed) == (host, *kafka_port),
    };
    let is_elsewhere = peers.any(|it| it.node == from.node && !is_there(it));
    let has_moved = is_elsewhere && !is_initial_member(broker, from.uuid);
    broker.nodes().note_moved(from.node, has_moved.then(|| raft_address(host, *raft_port)));
}

pub(crate) fn is_initial_member(broker: &Broker, node: Uuid) -> bool {
    broker.nodes().membership().is_some_and(|it| {
        it.initial_members.iter().any(|initial_member| initial_member.uuid == node)
    })
}

/// Has all members know where a node is that is not listed, and new or moved: they must reach it before it can
/// register itself.
async fn register(broker: &Broker, from: &Sender) -> Option<()> {
    let (node, image) = (from.node, broker.image());
    let is_listed = listed(broker).any(|peer| peer.node == node);
    let Address { host, kafka_port, raft_port } = &from.address;
    let endpoint = |name: &str, port| Endpoint { name: name.to_owned(), host: host.clone(), port };
    let raft = endpoint(RAFT_ENDPOINT, *raft_port);
    let known = image.broker(node);
    if is_listed || known.and_then(|known| known.raft_endpoint()) == Some(&raft) {
        return Some(());
    }
    // The node registers its own listeners before it serves clients.
    let endpoints = vec![endpoint(&broker.options().listeners()[0].name, *kafka_port), raft];
    let (node_uuid, rack) = (from.uuid, known.and_then(|known| known.rack.clone()));
    let command = Command::RegisterBroker { node, node_uuid, endpoints, rack };
    let registered = broker.submit_for(Origin::Join, command).await;
    registered
        .map_err(|error| tracing::warn!(target: LOG_TARGET, "node {node} cannot be admitted now: {error}"))
        .ok()?;
    Some(())
}

/// The entries of the list that still hold.
fn listed(broker: &Broker) -> impl Iterator<Item = &PeerOptions> {
    let peers = broker.options().cluster.iter().flat_map(|cluster| &cluster.peers);
    peers.filter(|peer| !broker.nodes().has_moved(peer.node))
}

/// The members whose addresses this node knows.
fn members(broker: &Broker) -> Vec<Peer> {
    let image = broker.image();
    let peer = |node| Some(Peer { node, address: address_of(broker, &image, node)? });
    image.members().filter_map(|member| peer(member.node)).collect()
}

fn address_of(broker: &Broker, image: &Image, node: NodeId) -> Option<Address> {
    if let Some(PeerOptions { host, kafka_port, raft_port, .. }) =
        listed(broker).find(|peer| peer.node == node)
    {
        let host = host.clone();
        return Some(Address { host, kafka_port: *kafka_port, raft_port: *raft_port });
    }
    let registered = image.broker(node)?;
    let raft = registered.raft_endpoint()?;
    let kafka_port = registered.endpoints.first()?.port;
    Some(Address { host: raft.host.clone(), kafka_port, raft_port: raft.port })
}
