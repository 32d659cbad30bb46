//! From the options of a cluster to this node's place in it. Shard 0 forms the cluster, or finds the one
//! that exists; every shard opens the Raft port.

use std::net::SocketAddr;

use formation::{
    Address, Cluster, ConfigError, InitialMembers, Message, Peer, PeerSet, Replaces, Stored,
};
use replication::{ClusterId, Network, NodeUuid};
use rt::{Dir, Shard};
use shards::config::{Bootstrap, ClusterOptions, Options, PeerOptions, ReplicationOptions};
use shards::connections::waiting::Reason;
use shards::metadata::{Endpoint, Member, NodeId, META_OWNER, RAFT_ENDPOINT};
use shards::nodes::{initial_replica, raft_address, Membership};
use uuid::Uuid;

use crate::copies::CopyGuard;
use crate::demands::Demand;
use crate::discovery::{Finder, Own};
use crate::formation_driver::{self, FormationError, Formed, Inbox, Inputs, Knowledge};
use crate::identity::Identity;
use crate::places::{Places, Search, JOIN};
use crate::registration::{Qualities, Wish};
use crate::{aside, duplicates, growth, removal, validation, Prepared, StartError};

/// What shard 0 has before it serves.
pub(crate) struct Joined {
    pub network: Network,
    /// Of the driver of the formation protocol.
    pub inbox: Inbox,
    /// See [`formation_driver::Formed::request`].
    pub request: Message,
    pub guard: CopyGuard,
}

/// Finds the cluster that this node is to belong to, or forms it with the others; none if it stands
/// alone.
pub(crate) async fn join(
    shard: &Shard,
    data: &Dir,
    options: &Options,
    prepared: &mut Prepared,
    reason: &Reason,
    (inbox, inputs): (Inbox, Inputs),
) -> Result<Option<Joined>, StartError> {
    let stored = formation_driver::stored(data).await?;
    let known = stored.as_ref().and_then(Stored::cluster);
    validation::check_membership(options, Some(&prepared.identity), known)?;
    let Some(cluster) = &options.cluster else { return Ok(None) };
    if prepared.identity.founded && known.is_none() {
        growth::check_directory(shard, data, &prepared.layout).await?;
    }
    let node = NodeId(prepared.identity.node_id);
    let own = own_peer(options).expect("it is in the list");
    let guard = CopyGuard::new(shard, data, node, raft_address(&own.host, own.raft_port));
    // A copy must be recognised before any method of discovery announces it.
    let mut network = None;
    if let Some(known) = known {
        let opened =
            open_network(shard, options, &prepared.identity, Some(known.id), Some(&inbox))?;
        Box::pin(guard.check(&opened, options.replication.election_timeout)).await?;
        network = Some(opened);
    }
    let (channel, member) = ((inbox.clone(), inputs), (stored, network));
    let finding = find(shard, data, options, &mut prepared.identity, member, reason, channel);
    let finding = Box::pin(finding);
    let (formed, network) = match cluster.formation_limit {
        None => finding.await?,
        Some(limit) => {
            let found = shard.timeout(limit, finding).await;
            found.map_err(|_| FormationError::TimedOut(limit, reason.text()))??
        }
    };
    inbox.note_member();
    let identity = &mut prepared.identity;
    identity.cluster_id = formed.cluster.id;
    if let Some(admitted) = formed.admitted {
        // This comes first: whoever knows that it has joined knows with which replica.
        identity.metadata_replica = Some(admitted.replica);
        prepared.told = admitted.members;
        identity.store(data).await?;
        inbox.joined().await;
    }
    aside::note_joined(data).await?;
    prepared.cluster = Some(formed.cluster);
    Ok(Some(Joined { network, inbox, request: formed.request, guard }))
}

/// Talks to the other nodes until there is a cluster with this one. A member has opened its network already.
async fn find(
    shard: &Shard,
    data: &Dir,
    options: &Options,
    identity: &mut Identity,
    (mut stored, network): (Option<Stored>, Option<Network>),
    reason: &Reason,
    channel: (Inbox, Inputs),
) -> Result<(Formed, Network), StartError> {
    let cluster = options.cluster.as_ref().expect("the caller has seen that there is one");
    let node = NodeId(identity.node_id);
    let wrong = |error: ConfigError| FormationError::Start(error.into());
    let known = stored.as_ref().and_then(Stored::cluster);
    let own = own_of(options, cluster, identity.node_uuid, known.is_some());
    let finder = match &cluster.discovery {
        // On the heap: the future of a start is large already.
        Some(options) => Some(Box::pin(Finder::open(shard, options, &own, reason)).await?),
        None => None,
    };
    let places = places(&own, cluster, finder.as_ref());
    let wish = wish(data, options, known.is_some()).await?;
    let initial_members = initial_members_of(cluster, finder.as_ref());
    let stands_by = wish.stands_by && initial_members != InitialMembers::Listed;
    let config = formation::Config {
        cluster_name: cluster.name.clone(),
        node,
        uuid: identity.node_uuid,
        initial_members: if stands_by { InitialMembers::Others } else { initial_members },
        manual: cluster.bootstrap == Bootstrap::Manual,
        peers: cluster.peers.iter().map(listed).collect(),
        gaps: places.gaps(shard.now()),
        cluster_id: identity.cluster_id,
    };
    config.check().map_err(wrong)?;
    known.iter().for_each(|known| warn_of_newcomers(known, &config));
    let inbox = channel.0.clone();
    let grows = identity.founded && known.is_none();
    let cluster_id = known.map(|known| known.id).or(grows.then_some(identity.cluster_id));
    if cluster_id.is_some() {
        inbox.note_member();
    }
    let open = || open_network(shard, options, identity, cluster_id, Some(&inbox));
    let network = network.map_or_else(open, Ok)?;
    if grows {
        Box::pin(growth::begin((shard, data, &network), (cluster, &config), identity)).await?;
        stored = formation_driver::stored(data).await?;
    }
    let (has_metadata, may_change_id) = (identity.founded, options.replica_recovery.may_change_id);
    let pinned = options.cluster_id;
    let met = Demand::met_by(&options.security, options.security.profile);
    let qualities = Qualities { met, retention: options.settings.to_remember() };
    let knowledge =
        Knowledge { config, stored, places, has_metadata, wish, qualities, may_change_id, pinned };
    if let Some(finder) = finder {
        shard.spawn(finder.watch(shard.clone(), network.clone(), inbox)).detach();
    }
    match Box::pin(formation_driver::form(shard, data, &network, knowledge, channel, reason)).await
    {
        Err(FormationError::Taken(node))
            if may_change_id && formation_driver::stored(data).await?.is_none() =>
        {
            Err(FormationError::IdInUse(node).into())
        }
        Err(FormationError::Removed) => {
            removal::prepare_rejoin(shard, data, options).await;
            Err(FormationError::Removed.into())
        }
        formed => Ok((formed?, network)),
    }
}

/// This node as the methods of discovery announce it.
fn own_of<'a>(
    options: &'a Options,
    cluster: &'a ClusterOptions,
    uuid: Uuid,
    is_member: bool,
) -> Own<'a> {
    Own {
        peer: own_peer(options).expect("it is in the list"),
        uuid,
        cluster_name: &cluster.name,
        is_member,
        signer: options.aws_signer.clone(),
        timings: options.replication.timings,
    }
}

async fn wish(data: &Dir, options: &Options, is_member: bool) -> std::io::Result<Wish> {
    let stands_by = !is_member && aside::rejoins(data).await?;
    let was_rejected = duplicates::was_rejected(data, options.settings.node()).await?;
    let replaces = match options.replica_recovery {
        recovery if !recovery.replace_nodes || was_rejected => Replaces::Nobody,
        recovery if recovery.may_change_id => Replaces::AtSameAddress,
        _ => Replaces::Anywhere,
    };
    Ok(Wish { replaces, stands_by })
}

fn initial_members_of(cluster: &ClusterOptions, finder: Option<&Finder>) -> InitialMembers {
    match finder {
        Some(finder) => finder.initial_members(),
        None if cluster.join.is_empty() => InitialMembers::Listed,
        // Only this node forms the cluster, when it has asked the others.
        None if cluster.bootstrap == Bootstrap::Alone => InitialMembers::Expected(1),
        None => InitialMembers::Others,
    }
}

/// Where this node looks for others that it does not list.
fn places(own: &Own<'_>, cluster: &ClusterOptions, finder: Option<&Finder>) -> Places {
    let mut places = Places::new(own.address());
    if !cluster.join.is_empty() {
        let addresses = cluster.join.iter().cloned().collect();
        // Nodes that form a cluster together must know where each of them is.
        let is_shared =
            !matches!(initial_members_of(cluster, finder), InitialMembers::Expected(2..));
        places.search(
            JOIN,
            Search { addresses, is_shared, is_configured: true, ..Search::default() },
        );
    }
    if let Some(finder) = finder {
        finder.announce(&mut places, own);
    }
    places
}

/// New nodes with an edited list can be a majority of it while the old ones cannot be reached. Nobody could
/// tell them from nodes that form a cluster for the first time.
fn warn_of_newcomers(cluster: &Cluster, config: &formation::Config) {
    let (listed, initial_members) = (config.list(), cluster.nodes());
    let newcomers: PeerSet =
        listed.iter().filter(|node| !initial_members.contains(*node)).collect();
    // A node that has joined without a list has one with only itself.
    let has_list = config.initial_members == InitialMembers::Listed && listed.len() > 1;
    if has_list && cluster.epoch != Cluster::GROWN_EPOCH && newcomers.len() >= listed.majority() {
        tracing::warn!(
            "[[peers]] lists more new nodes, {newcomers}, than founding members of this cluster, {initial_members}: \
             set `join` on the new nodes, or they found a second cluster when they cannot reach this one"
        );
    }
}

/// The initial members of the cluster, or this node if it stands alone.
pub(crate) fn initial_members(prepared: &Prepared) -> Vec<Member> {
    let has_grown = prepared.cluster.as_ref().is_some_and(|it| it.epoch == Cluster::GROWN_EPOCH);
    let initial_member = |member: &formation::Member| Member {
        node: member.node,
        uuid: member.uuid,
        replica: if has_grown { META_OWNER.replica } else { initial_replica(member.node) },
    };
    let own = &prepared.identity;
    match &prepared.cluster {
        Some(cluster) => cluster.members.iter().map(initial_member).collect(),
        None => vec![Member {
            node: NodeId(own.node_id),
            uuid: own.node_uuid,
            replica: META_OWNER.replica,
        }],
    }
}

/// A node as the formation knows it.
fn listed(peer: &PeerOptions) -> Peer {
    let PeerOptions { node, host, kafka_port, raft_port } = peer.clone();
    Peer { node, address: Address { host, kafka_port, raft_port } }
}

/// Refuses a list of peers that contains an id or a port twice, or does not contain this node.
pub fn check_peers(node: NodeId, peers: &[PeerOptions]) -> Result<(), ConfigError> {
    formation::check_peers(node, &peers.iter().map(listed).collect::<Vec<_>>())
}

/// Opens the Raft port on this shard.
fn open_network(
    shard: &Shard,
    options: &Options,
    identity: &Identity,
    cluster: Option<Uuid>,
    inbox: Option<&Inbox>,
) -> Result<Network, StartError> {
    let name = options.cluster.as_ref().map(|cluster| cluster.name.clone()).unwrap_or_default();
    let own = replication::Identity {
        node: NodeId(identity.node_id),
        uuid: NodeUuid(identity.node_uuid.into_bytes()),
        cluster: cluster.map(|id| ClusterId(id.into_bytes())),
        cluster_name: name,
    };
    let port = raft_port(options);
    let bind = SocketAddr::new(options.raft_addr.unwrap_or(options.bind_addr), port);
    let mut config = replication::Config::new(own, bind);
    config.more_addrs = options.more_addrs(bind).to_vec();
    config.tls = options.security.node_tls.clone();
    let ReplicationOptions { heartbeat_interval, election_timeout, .. } = options.replication;
    config.limits.beat_every = heartbeat_interval / 2;
    // Others may hear it a little longer than this node.
    config.limits.silent_after = election_timeout * 6 / 5;
    let opened = Network::start(shard, config, formation_driver::formation_handler(inbox));
    let network = opened.map_err(|error| FormationError::RaftPort(port, error))?;
    network.demand_level(identity.format_level);
    options.cluster_id.into_iter().for_each(|id| network.expect_cluster(id));
    Ok(network)
}

fn raft_port(options: &Options) -> u16 {
    own_peer(options).expect("the founding has checked that this node is in the list").raft_port
}

/// This node as its cluster lists it.
fn own_peer(options: &Options) -> Option<&PeerOptions> {
    let (node, peers) = (options.settings.node(), options.cluster.iter().flat_map(|it| &it.peers));
    peers.into_iter().find(|peer| peer.node == node)
}

/// Where other nodes reach this one, for the metadata; none if it stands alone.
pub(crate) fn raft_endpoint(options: &Options) -> Option<Endpoint> {
    let own = own_peer(options)?;
    Some(Endpoint { name: RAFT_ENDPOINT.to_owned(), host: own.host.clone(), port: own.raft_port })
}

/// What this shard needs for its part in the cluster. Shard 0 has its network already.
pub(crate) fn of_shard(
    shard: &Shard,
    options: &Options,
    prepared: &Prepared,
    network: Option<Network>,
) -> Result<Option<Membership>, StartError> {
    let (Some(cluster), Some(listed)) = (&prepared.cluster, &options.cluster) else {
        return Ok(None);
    };
    let network = match network {
        Some(network) => network,
        None => open_network(shard, options, &prepared.identity, Some(cluster.id), None)?,
    };
    let peer = |peer: &PeerOptions| replication::Peer {
        node: peer.node,
        // The metadata know it.
        uuid: None,
        address: raft_address(&peer.host, peer.raft_port),
    };
    let told = |node: NodeId, address: &Address| replication::Peer {
        node,
        uuid: None,
        address: raft_address(&address.host, address.raft_port),
    };
    let members = cluster.members.iter().map(|member| told(member.node, &member.address));
    let told = members.chain(prepared.told.iter().map(|peer| told(peer.node, &peer.address)));
    let told = told.collect();
    let identity = &prepared.identity;
    let initial_replica = initial_replica(NodeId(identity.node_id));
    Ok(Some(Membership {
        network,
        cluster: ClusterId(cluster.id.into_bytes()),
        peers: listed.peers.iter().map(peer).collect(),
        told,
        initial_members: initial_members(prepared),
        replica: identity.metadata_replica.unwrap_or(initial_replica),
        operator_handler: None,
    }))
}
