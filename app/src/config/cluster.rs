//! What the settings of a cluster mean together: the defaults that follow from the list of peers, and
//! the mistakes that no single option shows.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use shards::config::{
    Bootstrap, ClusterOptions, DiscoveryOptions, GossipOptions, Method, PeerOptions,
};
use shards::metadata::NodeId;
use shards::nodes::RAFT_PORT;

use super::binding::is_loopback;
use super::keys::GOSSIP_PORT;
use super::{Config, Value};

/// The replicas of new topics, where there are enough nodes: one can fail.
const USUAL_REPLICAS: usize = 3;

/// Each message between nodes carries the name.
const NAME_BYTES_MAX: usize = 255;

impl Config {
    /// The cluster that this node belongs to; none if it stands alone.
    pub(crate) fn cluster(&self) -> Option<ClusterOptions> {
        let is_unlisted = self.is_unlisted();
        let is_member = self.enabled.unwrap_or(is_unlisted || !self.peers.is_empty());
        let (name, mut join) = (self.cluster_name.clone(), self.join.clone());
        if self.has_gossip() {
            join.clear();
        }
        let bootstrap = self.bootstrap;
        let peers = match is_unlisted {
            true => vec![self.unlisted_peer()],
            false => self.peers.clone(),
        };
        let expected = self.bootstrap_expect.unwrap_or((bootstrap == Bootstrap::Alone).into());
        let is_late_pod = self.is_pod && self.node_id > expected.into();
        let forms_cluster = match self.bootstrap_expect {
            Some(_) => !is_late_pod,
            None => expected > 0 || self.discovery_srv.is_some(),
        };
        let discovery =
            self.method().map(|method| DiscoveryOptions { method, expected, forms_cluster });
        let formation_limit = self.bootstrap_timeout_ms.map(Duration::from_millis);
        is_member.then_some(ClusterOptions {
            name,
            peers,
            join,
            bootstrap,
            discovery,
            formation_limit,
        })
    }

    pub(super) fn has_gossip(&self) -> bool {
        self.gossip_bind.is_some() || !self.gossip_join.is_empty()
    }

    /// Whether the service records say how many nodes form the cluster.
    pub(crate) fn counts_records(&self) -> bool {
        self.discovery_srv.is_some()
            && self.bootstrap_expect.is_none()
            && self.enabled != Some(false)
    }

    /// Whether this node gossips, or will unless Raft ports respond.
    fn may_gossip(&self) -> bool {
        matches!(self.method(), Some(Method::Gossip(_) | Method::AddressesOrGossip { .. }))
    }

    pub(super) fn has_gossip_key(&self) -> bool {
        self.gossip_key.is_some() || self.gossip_key_file.is_some()
    }

    /// How this node looks for the others.
    fn method(&self) -> Option<Method> {
        if let Some(srv) = self.discovery_srv.clone() {
            return Some(Method::Dns { srv, server: self.dns_server });
        }
        if self.has_gossip() {
            let usual = SocketAddr::new(self.broker.bind_addr, GOSSIP_PORT);
            // As in other systems with gossip, `join` names gossip ports then.
            let raft_port = format!(":{RAFT_PORT}");
            let told = |address: &String| match address.strip_suffix(&raft_port) {
                Some(host) => format!("{host}:{GOSSIP_PORT}"),
                None => address.clone(),
            };
            let join = self.gossip_join.iter().cloned().chain(self.join.iter().map(told));
            return Some(Method::Gossip(GossipOptions {
                bind: self.gossip_bind.unwrap_or(usual),
                join: join.collect(),
                key: self.gossip_key.clone(),
            }));
        }
        match self.search() {
            Some(text) if text.contains('=') => {
                let (text, environment) = (text.to_owned(), self.surroundings.clone());
                Some(Method::Provider { text, environment })
            }
            None if self.discovery.is_some() => self.discovery.clone().map(Method::Enrolment),
            text => self.at_addresses(
                text.iter().flat_map(|it| it.split(',')).map(str::to_owned).collect(),
            ),
        }
    }

    /// The method for these addresses of `retry_join`, and for those of `join`.
    fn at_addresses(&self, addresses: Vec<String>) -> Option<Method> {
        let has_gossip_port = |address: &&String| {
            address.rsplit_once(':').is_some_and(|(_, port)| port.trim().parse() == Ok(GOSSIP_PORT))
        };
        let join: Vec<_> =
            addresses.iter().chain(&self.join).filter(has_gossip_port).cloned().collect();
        if !join.is_empty() {
            let bind = SocketAddr::new(self.broker.bind_addr, GOSSIP_PORT);
            let gossip = GossipOptions { bind, join, key: self.gossip_key.clone() };
            return Some(Method::AddressesOrGossip { addresses, gossip });
        }
        let forms_at_join = !self.join.is_empty() && self.bootstrap_expect.is_some();
        (forms_at_join || !addresses.is_empty()).then_some(Method::Addresses(addresses))
    }

    /// What `retry_join` names. With `true` it asks for what `join` does anyway.
    fn search(&self) -> Option<&str> {
        self.retry_join.as_deref().filter(|text| *text != "true")
    }

    /// Whether this node forms a cluster alone, or joins one, without a list of peers.
    fn is_unlisted(&self) -> bool {
        let forms_cluster = self.bootstrap != Bootstrap::No;
        let is_led = forms_cluster || !self.join.is_empty() || self.method().is_some();
        self.peers.is_empty() && is_led
    }

    /// This node as the others of its cluster know it, if nobody lists it.
    fn unlisted_peer(&self) -> PeerOptions {
        let kafka_port = self.broker.advertised_port.unwrap_or(self.broker.kafka_port);
        PeerOptions {
            node: NodeId(self.node_id),
            host: self.broker.advertised_addr.clone().unwrap_or_default(),
            kafka_port,
            // Port 65535 has no next one: the checks name that it is used twice.
            raft_port: self.security.raft_port.unwrap_or(self.broker.kafka_port.saturating_add(1)),
        }
    }

    /// Adds this node's Kafka port to its entry in `peers`, if that omits it.
    pub(super) fn complete_own_peer(&mut self) {
        let is_own = |peer: &&mut PeerOptions| peer.node.0 == self.node_id && peer.kafka_port == 0;
        self.peers
            .iter_mut()
            .filter(is_own)
            .for_each(|peer| peer.kafka_port = self.broker.kafka_port);
    }

    /// The address of the Raft port.
    pub(crate) fn raft_ip(&self) -> IpAddr {
        self.broker.raft_addr.unwrap_or(self.broker.bind_addr)
    }

    /// This node as the cluster lists it; none if it stands alone.
    pub(crate) fn own_peer(&self) -> Option<PeerOptions> {
        self.cluster()?.peers.into_iter().find(|peer| peer.node.0 == self.node_id)
    }
}

/// What follows from the name of a StatefulSet's pod, such as `chronik-2`: its node id, which is 3, and the name
/// that the headless service gives it, if that is the domain.
pub(crate) fn of_pod(host: &str, domain: &str) -> Option<Vec<(&'static str, Value)>> {
    let (_, ordinal) = host.rsplit_once('-')?;
    let node = ordinal.parse::<u8>().ok()?.checked_add(1)?;
    let mut found = vec![("node_id", Value::Integer(node.into()))];
    if is_service(domain) {
        // The records may be named completely.
        let labels: Vec<_> = domain.split('.').filter(|label| !label.starts_with('_')).collect();
        let name = format!("{host}.{}", labels.join("."));
        found.push(("advertised_addr", Value::Text(name.trim_end_matches('.').to_owned())));
    }
    Some(found)
}

/// Whether a domain is that of a service in Kubernetes.
pub(crate) fn is_service(domain: &str) -> bool {
    domain.split('.').any(|label| label.eq_ignore_ascii_case("svc"))
}

/// The peer that has the name of this machine, as in the host part of its address.
pub(crate) fn peer_of_host(peers: &[PeerOptions], host: &str) -> Option<NodeId> {
    let is_this = |peer: &&PeerOptions| {
        let first_label = peer.host.split('.').next().unwrap_or_default();
        let is_name = peer.host.parse::<IpAddr>().is_err();
        is_name && [peer.host.as_str(), first_label].iter().any(|it| it.eq_ignore_ascii_case(host))
    };
    let mut found = peers.iter().filter(is_this);
    let node = found.next()?.node;
    found.next().is_none().then_some(node)
}

/// What the options are that nobody sets, by name. `replicas` is the replication factor, if it is set.
pub(crate) fn defaults(
    peers: &[PeerOptions],
    node: NodeId,
    replicas: Option<i64>,
) -> Vec<(&'static str, Value)> {
    let mut found = self::replicas(peers.len(), replicas);
    // If it is not listed, that is a mistake which is reported later.
    if let Some(own) = peers.iter().find(|peer| peer.node == node) {
        let port = Value::Integer(own.kafka_port.into());
        found.push(("advertised_addr", Value::Text(own.host.clone())));
        if own.kafka_port != 0 {
            found.extend([("advertised_port", port.clone()), ("kafka_port", port)]);
        }
    }
    found
}

/// The defaults for replicas with so many nodes; `set` is the replication factor, if it is set.
pub(crate) fn replicas(nodes: usize, set: Option<i64>) -> Vec<(&'static str, Value)> {
    let replicas = set.unwrap_or(nodes.min(USUAL_REPLICAS) as i64);
    // Every group and transaction depends on the internal topics, whatever the replicas of its own topics.
    let internal =
        if nodes < USUAL_REPLICAS { replicas } else { replicas.max(USUAL_REPLICAS as i64) };
    vec![
        ("replication_factor", Value::Integer(replicas)),
        ("min_insync_replicas", Value::Integer(replicas / 2 + 1)),
        ("offsets_topic_replication_factor", Value::Integer(internal)),
        ("transaction_state_log_replication_factor", Value::Integer(internal)),
    ]
}

/// The options that say how this node finds others.
pub(crate) const SEARCHES: [&str; 6] =
    ["join", "discovery_srv", "gossip.bind", "gossip.join", "retry_join", "discovery"];

/// There is one way to the other nodes, and it may need to know how many there are.
fn contradictory_ways(config: &Config) -> Vec<String> {
    let (has_gossip, forms_alone) = (config.has_gossip(), config.bootstrap == Bootstrap::Alone);
    let ways = [
        ("[[peers]]", !config.peers.is_empty()),
        ("`bootstrap`", forms_alone),
        // It may be added to these, or name gossip ports.
        (
            "`join`",
            !config.join.is_empty() && !has_gossip && config.peers.is_empty() && !forms_alone,
        ),
        ("`discovery_srv`", config.discovery_srv.is_some()),
        ("gossip", has_gossip),
        ("`retry_join`", config.search().is_some()),
        ("`discovery`", config.discovery.is_some()),
    ];
    let mut found = Vec::new();
    let ways: Vec<_> = ways.into_iter().filter(|(_, is_set)| *is_set).map(|(way, _)| way).collect();
    if ways.len() > 1 {
        found.push(format!(
            "{} are set, and each is a way of its own to the other nodes\n  hint: keep one of them",
            ways.join(" and ")
        ));
    }
    if config.bootstrap == Bootstrap::Manual && !config.join.is_empty() {
        found.push(
            "`bootstrap` is manual, so this node waits for an operator, and `join` names a cluster\n  hint: \
             remove one of them"
                .to_owned(),
        );
    }
    let joins = !config.join.is_empty() && config.peers.is_empty() && !forms_alone;
    // A node that is told to join needs no number.
    let needs_number = has_gossip && !joins;
    let takes_number =
        has_gossip || joins || config.discovery_srv.is_some() || config.search().is_some();
    match config.bootstrap_expect {
        None if needs_number => found.push(format!(
            "{} is set, and bootstrap_expect is not\n  hint: set it to the number of nodes that found the \
             cluster, the same on every node",
            ways.join(" and ")
        )),
        Some(_) if !takes_number => found.push(
            "`bootstrap_expect` is set, and nodes are not looked for\n  hint: set join, discovery_srv, gossip.join or \
             retry_join in place of [[peers]] or bootstrap, or remove it"
                .to_owned(),
        ),
        _ => {}
    }
    if let Some(Method::Provider { text, environment }) = config.method() {
        let error = bootstrap::check_provider(&text, &environment).err();
        found.extend(error.map(|error| {
            format!("`retry_join` names no provider that can be asked\n  hint: {error}")
        }));
    }
    found.extend(wrong_gossip_key(config));
    found.extend(config.discovery.as_deref().and_then(wrong_url));
    found
}

fn wrong_gossip_key(config: &Config) -> Option<String> {
    let name = match (&config.gossip_key, &config.gossip_key_file) {
        (None, None) => return None,
        (Some(_), None) => "gossip.key",
        (None, Some(_)) => "gossip.key_file",
        (Some(_), Some(_)) => {
            return Some("`gossip.key` and `gossip.key_file` are set\n  hint: remove one".into())
        }
    };
    let hint = "hint: set gossip.join, or remove it";
    (!config.may_gossip()).then(|| format!("`{name}` is set, and nodes do not gossip\n  {hint}"))
}

/// What is wrong with the URL of `discovery`. It may have a password, and is not shown.
fn wrong_url(url: &str) -> Option<String> {
    let place = ["http://", "https://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    let host = place.map(|place| place.split('/').next().unwrap_or_default());
    let hint = match host {
        None => "it begins with http:// or https://",
        Some(host) if host.contains('@') => "remove the name and password, which are never sent",
        Some(_) => return None,
    };
    Some(format!("`discovery` is no URL that can be asked\n  hint: {hint}"))
}

/// What whoever sets it expects of a cluster, where there is none.
fn without_effect(config: &Config) -> Vec<String> {
    let is_set = [
        ("retry_join", config.retry_join.is_some()),
        ("gossip.key", config.gossip_key.is_some()),
        ("gossip.key_file", config.gossip_key_file.is_some()),
        ("bootstrap_expect", config.bootstrap_expect.is_some()),
    ];
    let set = is_set.into_iter().filter(|(_, is_set)| *is_set && config.enabled != Some(false));
    let text = |(name, _)| {
        format!(
            "`{name}` is set, and nothing says where other nodes are\n  hint: set join, gossip.join, \
             discovery_srv or [[peers]], or remove it"
        )
    };
    set.map(text).collect()
}

pub(crate) fn invalid_id(config: &Config) -> Option<String> {
    let text =
        config.cluster_id.as_ref().filter(|it| shards::nodes::ClusterId::parse(it).is_none())?;
    Some(format!(
        "cluster_id is {text:?}, which is not a cluster id\n  hint: copy the 22 characters that a node of the cluster \
         prints at startup, or remove cluster_id to bootstrap a new cluster"
    ))
}

/// Settings that are legal one by one and make no cluster.
pub(crate) fn contradictions(config: &Config) -> Vec<String> {
    let Some(cluster) = config.cluster() else { return without_effect(config) };
    let (peers, mut found) = (&cluster.peers, Vec::new());
    if cluster.name.len() > NAME_BYTES_MAX || cluster.name.chars().any(char::is_control) {
        found.push(format!(
            "cluster_name is too long or has control characters\n  hint: use at most \
             {NAME_BYTES_MAX} bytes of text"
        ));
    }
    if peers.is_empty() {
        found.push(
            "`enabled = true` makes this node a member of a cluster, and no peers are set\n  hint: \
             list every node of the cluster under [[peers]], this one included, or remove `enabled`"
                .to_owned(),
        );
        return found;
    }
    found.extend(contradictory_ways(config));
    if let [only] = config.peers.as_slice() {
        found.push(format!(
            "[[peers]] lists only node {}, and a cluster has several nodes\n  hint: list all of them, \
             the same on every node, or remove [[peers]] for a broker that stands alone",
            only.node
        ));
    }
    for PeerOptions { node, host, kafka_port, raft_port } in peers {
        if kafka_port == raft_port {
            found.push(format!(
                "node {node} in [[peers]] uses port {kafka_port} for Kafka and for Raft\n  hint: \
                 remove its raft_port, which is the Kafka port + 1 by default, or set another one"
            ));
        } else if host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
            found.push(format!(
                "node {node} in [[peers]] has the wildcard address {host}, to which nobody can \
                 connect\n  hint: set `addr` to a name or address that all nodes and clients reach"
            ));
        }
    }
    if found.is_empty() {
        let error = bootstrap::check_peers(NodeId(config.node_id), peers).err();
        found.extend(error.map(|error| error.to_string()));
    }
    found.extend(ports_of_this_node(config));
    for name in [
        "default.replication.factor",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
    ] {
        let replicas = number(config, name);
        if replicas > peers.len() && !config.is_unlisted() {
            let option = name.trim_start_matches("default.").replace('.', "_");
            found.push(format!(
                "{option} is {replicas}, and [[peers]] lists {} nodes: a node has one replica of a \
                 partition at most\n  hint: lower {option}, or add nodes",
                peers.len()
            ));
        }
    }
    found
}

/// The ports that this node listens on must differ, also where a proxy gives them other numbers.
fn ports_of_this_node(config: &Config) -> Option<String> {
    let own = config.own_peer()?;
    if config.broker.kafka_port == 0 {
        let listed = own.kafka_port;
        return Some(format!(
            "kafka_port is 0, which selects any free port, and others are told port {listed}\n  \
             hint: remove kafka_port"
        ));
    }
    let raft = own.raft_port;
    if let Some(port) = config.security.raft_port.filter(|port| *port != raft) {
        return Some(format!(
            "raft.port is {port}, and peers gives this node the Raft port {raft}\n  hint: write the \
             same port in both, as in {}@HOST:{}:{port}",
            own.node, own.kafka_port
        ));
    }
    let taken =
        [("kafka_port", Some(config.broker.kafka_port)), ("admin_port", config.broker.admin_port)];
    let (name, _) = taken.into_iter().find(|(_, port)| *port == Some(raft))?;
    // That the list itself has one port twice is said already.
    (name != "kafka_port" || own.kafka_port != raft).then(|| {
        format!("{name} is {raft}, which is this node's raft_port\n  hint: change one of them")
    })
}

/// For nodes that take the number of initial members from the service records.
pub(crate) const EXPECT_ADVICE: &str =
    "set --bootstrap-expect to the number of founding nodes, which is safer and faster";

/// What works and is probably not what was meant.
pub(crate) fn warnings(config: &Config) -> Vec<String> {
    let Some(ClusterOptions { peers, .. }) = config.cluster() else {
        let ignored = !config.peers.is_empty();
        let text = "enabled is false: this node stands alone, and [[peers]] is not used";
        let replicas = number(config, "default.replication.factor");
        let too_many = (replicas > 1).then(|| {
            format!(
                "replication_factor is {replicas}, but this node has no peers: a new topic is refused unless \
                 it asks for one replica. Remove the option, or set it to 1"
            )
        });
        return ignored.then(|| text.to_owned()).into_iter().chain(too_many).collect();
    };
    let mut found = Vec::new();
    if config.counts_records() {
        found.push(format!(
            "bootstrap_expect is not set, so a new cluster is founded by all nodes that the service records name, \
             at least three, once the records have been the same for their TTL and ten seconds: {EXPECT_ADVICE}"
        ));
    }
    let nodes = peers.len();
    // Of more nodes, only five vote.
    if nodes % 2 == 0 && nodes <= 6 {
        let survived = (nodes - 1) / 2;
        found.push(format!(
            "[[peers]] lists {nodes} nodes, an even number: the cluster survives the failure of \
             {survived}, as {} nodes would",
            nodes - 1
        ));
    }
    let replicas = number(config, "default.replication.factor");
    let in_sync = number(config, "min.insync.replicas");
    let refuses_spares =
        config.kafka.iter().any(|(name, value)| *name == "spare.replicas" && value == "none");
    if replicas == 2 && (nodes < 3 || refuses_spares) {
        found.push(
            "replication_factor is 2: both replicas must be up for a write, so the failure of one \
             node stops writes; 3 replicas survive it"
                .to_owned(),
        );
    } else if replicas > 2 && in_sync >= replicas {
        found.push(format!(
            "min_insync_replicas is {in_sync} with {replicas} replicas: the failure of one node stops \
             writes with acks=all"
        ));
    }
    let places: BTreeSet<bool> = peers.iter().map(|peer| is_loopback(&peer.host)).collect();
    if places.len() > 1 {
        found.push(
            "[[peers]] mixes loopback addresses with others: nodes on other machines cannot reach \
             the loopback ones"
                .to_owned(),
        );
    }
    found
}

/// A setting of Kafka's that the defaults of a cluster always set.
fn number(config: &Config, name: &str) -> usize {
    config.kafka.get(name).and_then(|text| text.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use shards::config::{Bootstrap, Method};

    use crate::config::{resolve, Resolved, Sources};

    const THREE: &str = "1@node1:9092,2@node2.example.com:9092,3@10.0.0.3:9192:7000";

    fn with(flags: &[(&str, &str)]) -> Result<Resolved, String> {
        on("node2", flags)
    }

    fn on(host: &str, flags: &[(&str, &str)]) -> Result<Resolved, String> {
        let flags = flags.iter().map(|(name, text)| (name.to_string(), text.to_string()));
        let host = host.to_owned();
        let sources = Sources { flags: flags.collect(), host, ..Sources::default() };
        let joined = |mistakes: Vec<_>| mistakes.iter().map(|it| format!("{it}\n")).collect();
        resolve(&sources).map_err(joined)
    }

    #[test]
    fn the_list_of_peers_gives_the_defaults_of_a_member() {
        let config = with(&[("peers", THREE), ("node_id", "3")]).unwrap().config;
        assert_eq!(config.broker.advertised_addr.as_deref(), Some("10.0.0.3"));
        assert_eq!((config.broker.advertised_port, config.broker.kafka_port), (Some(9192), 9192));
        assert_eq!(config.own_peer().unwrap().raft_port, 7000);
        let kafka = |name: &str| config.kafka.get(name).map(String::as_str);
        assert_eq!(kafka("default.replication.factor"), Some("3"));
        assert_eq!(kafka("min.insync.replicas"), Some("2"));
        assert_eq!(kafka("offsets.topic.replication.factor"), Some("3"));
        assert_eq!(config.cluster().unwrap().peers.len(), 3);
    }

    #[test]
    fn a_node_joins_without_a_list() {
        let resolved = with(&[("join", "node1,node2:7000"), ("node_id", "4")]).unwrap();
        let cluster = resolved.config.cluster().unwrap();
        assert_eq!(cluster.join, ["node1:9093", "node2:7000"]);
        let own = resolved.config.own_peer().unwrap();
        assert_eq!((own.host.as_str(), own.kafka_port, own.raft_port), ("node2", 9092, 9093));
        assert_eq!(resolved.config.kafka["default.replication.factor"], "3");
        let initial_member =
            with(&[("bootstrap", "true"), ("kafka_port", "19092")]).unwrap().config;
        let own = initial_member.own_peer().unwrap();
        assert_eq!((own.node.0, own.kafka_port, own.raft_port), (1, 19092, 19093));
        assert!(initial_member.cluster().unwrap().join.is_empty());
        let careful = with(&[("bootstrap", "true"), ("join", "node3")]).unwrap().config;
        let cluster = careful.cluster().unwrap();
        assert_eq!((cluster.bootstrap, careful.node_id), (Bootstrap::Alone, 1));
        let manual = with(&[("bootstrap", "manual"), ("peers", THREE)]).unwrap().config;
        assert_eq!(manual.cluster().unwrap().peers.len(), 3);
    }

    /// Pods that are added later have higher numbers, and form no cluster, however few others there are.
    #[test]
    fn the_name_of_a_pod_gives_its_node_id_and_whether_it_forms_the_cluster() {
        let domain = "chronik.kafka.svc.cluster.local";
        for (pod, node, forms_cluster) in
            [("chronik-0", 1, true), ("chronik-2", 3, true), ("a-b-3", 4, false)]
        {
            let flags = [("discovery_srv", domain), ("bootstrap_expect", "3")];
            let config = on(pod, &flags).unwrap().config;
            assert_eq!(config.node_id, node);
            assert_eq!(config.own_peer().unwrap().host, format!("{pod}.{domain}"));
            let discovery = config.cluster().unwrap().discovery.unwrap();
            assert_eq!((discovery.forms_cluster, discovery.expected), (forms_cluster, 3));
        }
        let chosen = [("discovery_srv", domain), ("bootstrap_expect", "3"), ("node_id", "40")];
        let config = on("chronik-7", &chosen).unwrap().config;
        assert!(config.cluster().unwrap().discovery.unwrap().forms_cluster);
        let elsewhere = on("rack-2", &[("discovery_srv", "a.b"), ("bootstrap_expect", "3")]);
        let elsewhere = elsewhere.unwrap().config;
        assert!(elsewhere.lacks_node_id && !elsewhere.is_pod);
    }

    #[test]
    fn the_records_give_the_number_of_initial_members_if_nobody_else_does() {
        for host in ["node2", "chronik-4"] {
            let resolved = on(host, &[("discovery_srv", "chronik.kafka.svc")]).unwrap();
            let discovery = resolved.config.cluster().unwrap().discovery.unwrap();
            assert_eq!((discovery.forms_cluster, discovery.expected), (true, 0));
            assert!(resolved.warnings[0].contains("set --bootstrap-expect"));
        }
    }

    #[test]
    fn the_gossip_port_in_join_may_mean_gossip() {
        let join = ("join", "a:7946,b");
        for (flags, initial_members) in [
            (vec![join], None),
            (vec![join, ("gossip.key", "0123456789abcdef")], None),
            (vec![join, ("peers", THREE)], None),
            (vec![("retry_join", join.1)], None),
            (vec![join, ("bootstrap_expect", "3")], Some(3)),
            (vec![join, ("bootstrap", "true")], Some(1)),
        ] {
            let found = with(&flags).unwrap().config.cluster().unwrap().discovery.unwrap();
            assert_eq!(found.forms_cluster.then_some(found.expected), initial_members, "{flags:?}");
            let Method::AddressesOrGossip { gossip, .. } = found.method else {
                panic!("{flags:?}")
            };
            assert_eq!(gossip.join, ["a:7946"]);
        }
        let discovery = |flags| with(flags).unwrap().config.cluster().unwrap().discovery;
        assert_eq!(discovery(&[("join", "a:17946")]), None);
        assert!(discovery(&[("join", "a"), ("bootstrap_expect", "3")]).unwrap().forms_cluster);
        assert!(
            !discovery(&[("join", "a:7946"), ("gossip.bind", "0.0.0.0:7000")])
                .unwrap()
                .forms_cluster
        );
    }

    #[test]
    fn flags_with_addresses_can_be_repeated() {
        let config = with(&[("join", "a"), ("join", "b:7000,c")]).unwrap().config;
        assert_eq!(config.join, ["a:9093", "b:7000", "c:9093"]);
        let retry = |texts: &[&str]| {
            let flags: Vec<_> = texts.iter().map(|text| ("retry_join", *text)).collect();
            with(&flags).map(|it| it.config.retry_join.unwrap())
        };
        assert_eq!(retry(&["true", "a", "true", "b"]).unwrap(), "a:9093,b:9093");
        assert!(retry(&["provider=k8s label_selector=a=b", "c"]).unwrap_err().contains("keep one"));
    }

    #[test]
    fn each_way_to_the_other_nodes_is_understood() {
        let found = |flags: &[(&str, &str)]| {
            let flags = [flags, &[("node_id", "1"), ("bootstrap_expect", "3")]].concat();
            with(&flags).map(|it| it.config.cluster().unwrap().discovery.unwrap())
        };
        for (flags, join) in [
            ([("gossip.join", "a,b:7000"), ("bind_addr", "10.0.0.1")], "a:7946,b:7000"),
            ([("gossip.bind", "10.0.0.1"), ("join", "a,b:7000")], "a:7946,b:7000"),
        ] {
            let Method::Gossip(options) = found(&flags).unwrap().method else {
                panic!("no gossip")
            };
            assert_eq!(options.bind, "10.0.0.1:7946".parse().unwrap());
            assert_eq!(options.join.join(","), join);
        }
        let options = found(&[("retry_join", "a,b:7000")]).unwrap();
        assert_eq!(options.method, Method::Addresses(vec!["a:9093".into(), "b:7000".into()]));
        assert!((options.forms_cluster, options.expected) == (true, 3));
        let provider = found(&[("retry_join", "provider=aws tag_key=a tag_value=b")]).unwrap();
        assert!(matches!(provider.method, Method::Provider { .. }));
        let joins = with(&[("retry_join", "a"), ("node_id", "1")]).unwrap().config.cluster();
        assert!(!joins.unwrap().discovery.unwrap().forms_cluster);
        let keeps_trying = with(&[("join", "a"), ("retry_join", "true"), ("node_id", "1")]);
        assert_eq!(keeps_trying.unwrap().config.cluster().unwrap().join, ["a:9093"]);
        for (flags, said) in [
            (
                [("retry_join", "provider=aws"), ("gossip.key", "0123456789abcdef")],
                "`tag_key` is missing",
            ),
            ([("retry_join", "a"), ("gossip.join", "b")], "gossip and `retry_join` are set"),
            ([("discovery", "etcd"), ("cluster_name", "a")], "begins with http://"),
            (
                [("discovery", "http://me:short@etcd/a"), ("cluster_name", "a")],
                "remove the name and password",
            ),
            (
                [
                    ("retry_join", "provider=aws secret_access_key=short short"),
                    ("cluster_name", "a"),
                ],
                "a word without a value",
            ),
            (
                [
                    ("retry_join", "provider=aws tag_key=a tag_value=b secret_access_key=short"),
                    ("cluster_name", "a"),
                ],
                "credentials are taken from the environment",
            ),
            ([("gossip.join", "a"), ("gossip.key", "short")], "it is not a text of at least 16"),
        ] {
            let refusal = found(&flags).unwrap_err();
            assert!(refusal.contains(said), "{refusal}");
            assert!(!refusal.contains("short"), "a secret is never shown: {refusal}");
        }
    }

    #[test]
    fn what_is_set_is_stronger_than_the_list() {
        let set = [("replication_factor", "1"), ("kafka_port", "19092"), ("peers", THREE)];
        let resolved = with(&set).unwrap();
        let config = resolved.config;
        // Found by the name of this machine.
        assert_eq!(config.node_id, 2);
        assert_eq!((config.broker.kafka_port, config.broker.advertised_port), (19092, Some(9092)));
        assert_eq!(config.kafka["min.insync.replicas"], "1");
        assert_eq!(config.kafka["offsets.topic.replication.factor"], "3");
    }

    #[test]
    fn a_disabled_cluster_leaves_the_node_alone() {
        let resolved = with(&[("peers", THREE), ("enabled", "false")]).unwrap();
        assert_eq!(resolved.config.cluster(), None);
        assert_eq!((resolved.config.node_id, resolved.config.broker.kafka_port), (1, 9092));
        assert_eq!(resolved.config.broker.advertised_addr, None);
        assert!(resolved.warnings[0].contains("stands alone"), "{:?}", resolved.warnings);
    }

    #[test]
    fn every_list_that_cannot_work_is_refused_with_what_to_change() {
        let own = ("node_id", "1");
        for (flags, said) in [
            (vec![("enabled", "true")], "list every node of the cluster under [[peers]]"),
            (vec![("peers", "1@a:9092,3@b:9092")], "set node_id to the id of this node: 1, 3"),
            (vec![("peers", "1@a:9092"), own], "lists only node 1"),
            (vec![("peers", THREE), ("node_id", "4")], "this node is node 4, and [[peers]] lists"),
            (vec![("peers", "1@a:9092,1@b:9092"), own], "node 1 is listed twice"),
            (vec![("peers", "1@a:9092,2@a:9092"), own], "both use port 9092 of a"),
            (vec![("peers", "1@a:9092,2@a:9093"), own], "both use port 9093 of a"),
            (vec![("peers", "1@a:9092:9092,2@b:9092"), own], "for Kafka and for Raft"),
            (vec![("peers", "1@0.0.0.0:9092,2@b:9092"), own], "the wildcard address 0.0.0.0"),
            (vec![("peers", "1@a:9092,256@b:9092"), own], "is not ID@HOST:PORT"),
            (vec![("peers", THREE), own, ("replication_factor", "4")], "replication_factor is 4"),
            (vec![("peers", THREE), own, ("kafka_port", "0")], "remove kafka_port"),
            (vec![("peers", THREE), own, ("kafka_port", "9093")], "this node's raft_port"),
            (vec![("peers", THREE), own, ("admin_port", "9093")], "this node's raft_port"),
            (vec![("peers", THREE), own, ("cluster_name", "a\tb")], "cluster_name"),
            (vec![("gossip.join", "a")], "bootstrap_expect is not"),
            (
                vec![("join", "a"), ("bootstrap", "true"), ("bootstrap_expect", "3")],
                "not looked for",
            ),
            (vec![("join", "a:9093"), own, ("bootstrap", "manual")], "remove one of them"),
            (vec![("peers", THREE), own, ("bootstrap", "true")], "keep one of them"),
            (vec![own, ("retry_join", "true")], "nothing says where other nodes are"),
            (vec![own, ("bootstrap_expect", "3")], "nothing says where other nodes are"),
            (vec![("peers", THREE), own, ("gossip.key", "0123456789abcdef")], "do not gossip"),
            (vec![("peers", THREE), own, ("gossip.key_file", "key")], "do not gossip"),
            (vec![("kafka_port", "0"), ("bootstrap", "true")], "remove kafka_port"),
        ] {
            let error = with(&flags).map(|resolved| resolved.config).unwrap_err();
            assert!(error.contains(said), "{flags:?}: {error}");
        }
    }

    #[test]
    fn what_survives_no_failure_is_warned_about() {
        let warnings = |peers, flags: &[_]| {
            let flags = [&[("node_id", "1"), ("peers", peers)], flags].concat();
            with(&flags).unwrap().warnings
        };
        assert_eq!(warnings(THREE, &[]), [""; 0]);
        let pair = ("replication_factor", "2");
        assert_eq!(warnings(THREE, &[pair]), [""; 0]);
        assert_eq!(warnings(THREE, &[pair, ("spare_replicas", "none")]).len(), 1);
        let two = warnings("1@a:9092,2@b:9092", &[]);
        assert!(two[0].contains("survives the failure of 0, as 1 nodes would"), "{two:?}");
        assert!(two[1].contains("replication_factor is 2"), "{two:?}");
        let all = warnings(THREE, &[("min_insync_replicas", "3")]);
        assert!(all[0].contains("one node stops writes with acks=all"), "{all:?}");
        let mixed = warnings("1@localhost:1,2@b:9092,3@c:9092", &[]);
        assert!(mixed[0].contains("mixes loopback addresses"), "{mixed:?}");
    }
}
