//! `chronik-server cluster status`: the nodes of a cluster, and the partitions that lack replicas.
//!
//! Kafka's protocol tells who is up and who leads what, and HTTP tells the rest if a broker serves it. Any node
//! responds, so the command also works while others are down.

mod json;
mod racks;
mod text;

use clap::{ArgMatches, Command};
use client::spares::Spare;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{DescribeClusterResponse, MetadataResponse};
use rt::Shard;
use shards::http::documents::{ClusterStatus, Member, NodeStatus, Reassignments, Verbatim};

use super::progress;
use crate::cli::client::connect::{bootstrap, on_shard, open};
use crate::cli::client::http;
use crate::cli::output::{note, or_dash};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

const NO_HTTP: &str = "note: to see health problems, versions and format levels of a cluster with TLS or SASL, name a node's \
                       admin port too: -b HOST:PORT,[https://]HOST:ADMIN_PORT";

pub(crate) fn command() -> Command {
    Command::new("status")
        .about("Show nodes, leadership and under-replicated partitions")
        .long_about(
            "Show nodes, leadership, under-replicated partitions, and the health problems of all \
             nodes with their remedies. With multiple racks, also show whether the cluster would \
             survive the loss of each rack. Exits with code 1 if the cluster has no quorum, or if \
             a partition has no leader or rejects writes or reads.",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let bootstrap = bootstrap();
    let status = on_shard(move |shard| status(shard, bootstrap))?;
    if status.http.format_level.is_none() {
        note(NO_HTTP);
    }
    Format::of(matches).show(&text::of(&status), &json::of(&status));
    match status.is_serving() {
        true => Ok(()),
        // Everything is said.
        false => Err(Failure::silent(Exit::Failed)),
    }
}

struct Status {
    cluster_id: String,
    controller_id: i32,
    /// The members by id, and then those that are listed but have not joined or were removed.
    nodes: Vec<Node>,
    partitions: Vec<Partition>,
    /// The response of `GET /cluster/status`. Empty if there is none.
    http: ClusterStatus,
    moves: Option<Verbatim<Reassignments>>,
}

struct Node {
    id: i32,
    /// For clients; of a node that is no member, its Raft address.
    address: String,
    state: State,
    /// The numbers of partitions.
    leads: usize,
    replicas: usize,
    in_sync: usize,
    /// The rest comes from the HTTP response.
    raft_address: Option<String>,
    votes: Option<bool>,
    http: Member,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Up,
    Down,
    Decommissioning,
    /// It has no replica and no vote until somebody rebalances.
    Standby,
    NotAMember,
}

struct Partition {
    topic: String,
    number: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
}

impl Status {
    fn new(
        cluster: &DescribeClusterResponse,
        topics: &MetadataResponse,
        http: ClusterStatus,
        reassignments: Option<Verbatim<Reassignments>>,
    ) -> Status {
        let partitions = topics.topics.iter().flat_map(|topic| {
            let name = topic.name.clone().unwrap_or_default().to_string();
            topic.partitions.iter().map(move |partition| Partition::new(&name, partition))
        });
        let partitions: Vec<Partition> = partitions.collect();
        let member = |broker: &DescribeClusterBroker| {
            let own = http.nodes.iter().find(|it| it.id == broker.broker_id.0);
            Node::member(broker, own, &partitions)
        };
        let mut nodes: Vec<Node> = cluster.brokers.iter().map(member).collect();
        nodes.sort_by_key(|node| node.id);
        nodes.extend(http.nodes.iter().filter(|it| !it.joined).map(Node::missing));
        let (cluster_id, controller_id) = (cluster.cluster_id.to_string(), cluster.controller_id.0);
        Status { cluster_id, controller_id, nodes, partitions, http, moves: reassignments }
    }

    /// Whether clients can use all partitions, as far as is known.
    fn is_serving(&self) -> bool {
        let has_leaders = self.partitions.iter().all(|it| it.leader.is_some());
        self.has_quorum() && has_leaders && self.rejects_requests() != Some(true)
    }

    /// Whether partitions that have a leader reject requests. None if no node has said so over HTTP.
    fn rejects_requests(&self) -> Option<bool> {
        let mut kinds = self.http.problem_details.iter().flatten().map(|it| it.kind.as_str());
        let fails = kinds.any(|kind| ["writes_fail", "reads_fail"].contains(&kind));
        Some(self.http.partitions.rejecting_writes? > 0 || fails)
    }

    /// The HTTP response may be newer than the metadata, or missing.
    fn under_replicated(&self) -> usize {
        let shown = self.partitions.iter().filter(|it| it.is_under_replicated()).count();
        shown.max(self.http.partitions.under_replicated)
    }

    fn has_quorum(&self) -> bool {
        let voters = self.voters();
        voters.iter().filter(|node| node.is_up()).count() > voters.len() / 2
    }

    /// During an election or without a majority there is none, whatever the protocol needs to name. Without
    /// an HTTP response, the size is 0.
    fn controller(&self) -> Option<i32> {
        let named =
            if self.http.size > 1 { self.http.controller_id } else { Some(self.controller_id) };
        named.filter(|_| self.has_quorum())
    }

    fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.state != State::NotAMember)
    }

    /// The members that do not stand by.
    fn active(&self) -> Vec<&Node> {
        self.members().filter(|node| node.http.stands_by != Some(true)).collect()
    }

    /// Those that vote on the metadata: all active nodes, unless the HTTP response names some.
    fn voters(&self) -> Vec<&Node> {
        let mut voters = self.active();
        if voters.iter().any(|node| node.votes == Some(true)) {
            voters.retain(|node| node.votes == Some(true));
        }
        voters
    }
}

impl Node {
    fn member(
        broker: &DescribeClusterBroker,
        listed: Option<&NodeStatus>,
        partitions: &[Partition],
    ) -> Node {
        let id = broker.broker_id.0;
        let http = listed.and_then(|it| it.member.clone()).unwrap_or_default();
        let state = match () {
            // A node that is isolated names the others to Kafka clients, so that they find them.
            _ if broker.is_fenced || listed.is_some_and(|it| !it.reachable) => State::Down,
            _ if http.leaving.is_some() => State::Decommissioning,
            _ if http.stands_by == Some(true) => State::Standby,
            _ => State::Up,
        };
        Node {
            id,
            address: shards::nodes::raft_address(&broker.host, broker.port as u16),
            state,
            leads: partitions.iter().filter(|it| it.leader == Some(id)).count(),
            replicas: partitions.iter().filter(|it| it.replicas.contains(&id)).count(),
            in_sync: partitions.iter().filter(|it| it.in_sync.contains(&id)).count(),
            raft_address: listed.and_then(|it| it.raft_address.clone()),
            votes: listed.and_then(|it| it.votes),
            http,
        }
    }

    fn missing(listed: &NodeStatus) -> Node {
        Node {
            id: listed.id,
            address: or_dash(listed.raft_address.as_ref()),
            state: State::NotAMember,
            leads: 0,
            replicas: 0,
            in_sync: 0,
            raft_address: listed.raft_address.clone(),
            votes: listed.votes,
            http: Member::default(),
        }
    }

    fn is_up(&self) -> bool {
        !matches!(self.state, State::Down | State::NotAMember)
    }
}

impl State {
    fn name(self) -> &'static str {
        match self {
            State::Up => "up",
            State::Down => "down",
            State::Decommissioning => "leaving",
            State::Standby => "standby",
            State::NotAMember => "not a member",
        }
    }
}

impl Partition {
    fn new(topic: &str, partition: &MetadataResponsePartition) -> Partition {
        let spare = Spare::of(partition);
        let spare_in_sync = spare.filter(|spare| spare.is_in_sync).map(|spare| spare.node);
        let spare = spare.map(|spare| spare.node);
        Partition {
            topic: topic.to_owned(),
            number: partition.partition_index,
            leader: Some(partition.leader_id.0).filter(|id| *id >= 0),
            replicas: partition.replica_nodes.iter().map(|node| node.0).chain(spare).collect(),
            in_sync: partition.isr_nodes.iter().map(|node| node.0).chain(spare_in_sync).collect(),
        }
    }

    fn is_under_replicated(&self) -> bool {
        self.in_sync.len() < self.replicas.len()
    }
}

/// Asks the first broker that serves. Whoever waits for the cluster says what for.
async fn status(shard: Shard, bootstrap: String) -> Result<Status, Failure> {
    let places: Vec<String> = bootstrap.split(',').map(str::to_owned).collect();
    let mut failed: Option<Failure> = None;
    for place in &places {
        let mut body: Option<ClusterStatus> = http::read(&shard, place, "/cluster/status").await;
        let asked = match body.as_ref().filter(|it| it.status.as_deref() == Some("waiting")) {
            Some(body) => Err(does_not_serve(place, body)),
            None => ask(&shard, place).await,
        };
        match (asked, &mut failed) {
            (Ok((cluster, topics)), _) => {
                // A listener with TLS or SASL serves no HTTP, and an admin port nothing else.
                for other in places.iter().filter(|other| *other != place) {
                    if body.is_none() {
                        body = http::read(&shard, other, "/cluster/status").await;
                    }
                }
                let reassignments = match body {
                    None => None,
                    Some(_) => progress::ask(&shard, &places, "").await,
                };
                return Ok(Status::new(&cluster, &topics, body.unwrap_or_default(), reassignments));
            }
            (Err(failure), Some(first)) => first.details.extend(failure.details),
            (Err(failure), none) => *none = Some(failure),
        }
    }
    Err(failed.expect("a text has at least one part"))
}

async fn ask(
    shard: &Shard,
    place: &str,
) -> Result<(DescribeClusterResponse, MetadataResponse), Failure> {
    let session = open(shard.clone(), place).await?;
    let cluster = admin::replicas::brokers(&session, true).await?;
    Ok((cluster, session.metadata_with_spares(None).await?))
}

fn does_not_serve(place: &str, body: &ClusterStatus) -> Failure {
    let message = format!("node {} ({place}) does not serve clients yet", or_dash(body.node_id));
    let lines = body.problems.iter().flatten().flat_map(|problem| problem.lines());
    lines.fold(Failure::new(Exit::Failed, message), Failure::detail)
}
