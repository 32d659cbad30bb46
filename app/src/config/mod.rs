//! The broker's configuration: one registry, three sources, one typed result.
//!
//! A flag beats the environment, the environment beats the file, and the file beats the default.
//! Every mistake is collected, so that one start names them all. Runs on the main thread before any
//! shard exists; the result is immutable.

mod access;
mod binding;
mod cluster;
pub(crate) mod data_dir;
mod declare;
pub(crate) mod deployment;
mod file;
mod http;
mod ineffective;
mod kafka;
mod keys;
mod listeners;
mod misspelt;
mod node_id;
mod object_store;
mod openings;
mod overrides;
mod overruled;
mod peers;
mod reading;
mod reference;
mod registry;
mod round_trip;
mod security;
pub(crate) mod sizing;
mod sources;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use rt::IoBackend;
use shards::config::{Bootstrap, Options, PeerOptions};
use shards::metadata::NodeId;

use crate::input::{path, word};

pub(crate) use cluster::EXPECT_ADVICE;
pub(crate) use kafka::convert;
pub(crate) use kafka::upgraded::{check_confirmed, mark};
pub(crate) use keys::KEYS;
pub(crate) use listeners::Listener;
pub(crate) use node_id::another_node_id;
pub(crate) use reference::{listing, reference};
pub(crate) use registry::{nearest_of, Default, Key, Target};
pub(crate) use security::Security;
pub(crate) use sizing::Sizing;
pub(crate) use value::{is_host, Kind, Value};

/// Environment variables that name the configuration file, the strongest first.
pub(crate) const FILE_VARIABLES: [&str; 2] = ["CHRONIK_CONFIG", "CHRONIK_CLUSTER_CONFIG"];

/// Variables with our prefix that belong to the commands that talk to a broker.
pub(crate) const TOOL_VARIABLES: [&str; 4] = [
    "CHRONIK_BOOTSTRAP_SERVER",
    "CHRONIK_COMMAND_CONFIG",
    "CHRONIK_PROFILE",
    "CHRONIK_SCHEMA_REGISTRY",
];

/// Variables with our prefix that describe the installation, and are no options.
const HOST_VARIABLES: [&str; 3] =
    [binding::DEFAULT_VARIABLE, data_dir::DEFAULT_VARIABLE, crate::host::cgroup::ROOT_VARIABLE];

/// Everything that can be set, checked. Fields are named as in the file; units end their names.
#[derive(Clone, Debug, std::default::Default)]
pub(crate) struct Config {
    /// The settings that the broker takes as they are. The other fields of `Config` are those that
    /// this process uses, or converts first. The results of that, such as `security`, `cluster` and
    /// `settings`, are never stored here: `standalone` adds them to a copy.
    pub broker: Options,
    pub node_id: i32,
    /// Whether `broker.bind_addr` is loopback because no setting has asked for more.
    pub is_local_by_default: bool,
    pub schema_registry_port: Option<u16>,
    pub schema_registry_addr: Option<IpAddr>,
    pub schemas_max_bytes: u64,
    pub console_url: Option<String>,
    pub link_sources_dir: Option<PathBuf>,
    /// Host names that HTTP requests may use, besides those that the broker knows.
    pub http_hosts: Vec<String>,
    /// `None`: whether there are peers decides.
    pub enabled: Option<bool>,
    pub cluster_name: String,
    pub cluster_id: Option<String>,
    pub peers: Vec<PeerOptions>,
    pub bootstrap: Bootstrap,
    pub force_bootstrap: bool,
    /// `HOST:PORT` of nodes whose cluster this one joins.
    pub join: Vec<String>,
    /// A domain, or the complete name of service records.
    pub discovery_srv: Option<String>,
    /// `None`: the servers of the system.
    pub dns_server: Option<SocketAddr>,
    pub gossip_bind: Option<SocketAddr>,
    /// `HOST:PORT` of nodes that are asked for the others.
    pub gossip_join: Vec<String>,
    pub gossip_key: Option<String>,
    /// `crate::secrets` reads it into `gossip_key`.
    pub gossip_key_file: Option<PathBuf>,
    /// Addresses, or a provider that knows them.
    pub retry_join: Option<String>,
    /// The URL of a directory in which nodes register.
    pub discovery: Option<String>,
    /// Variables that clouds and Kubernetes understand.
    pub surroundings: BTreeMap<String, String>,
    pub bootstrap_expect: Option<u16>,
    pub bootstrap_timeout_ms: Option<u64>,
    /// Whether the node id follows from the name of a pod in a StatefulSet. Then those with the lowest numbers
    /// form the cluster, and pods that are added later never do.
    pub is_pod: bool,
    /// Whether `node_id` means nothing until [`Config::choose_node_id`] is called.
    pub lacks_node_id: bool,
    /// `None`: one per CPU of the affinity mask.
    pub shards: Option<u16>,
    /// `None`: io_uring where it works, and epoll elsewhere.
    pub io_backend: Option<IoBackend>,
    pub cache_memory_bytes: u64,
    pub log_filter: String,
    pub kafka_environment: bool,
    pub conversion_incomplete: bool,
    pub security: security::Security,
    pub object_store: object_store::ObjectStore,
    /// What the operator set of Kafka's own settings, under Kafka's names. The rest have the
    /// defaults of [`shards::config::broker`].
    pub kafka: BTreeMap<&'static str, String>,
}

/// Where a value came from, as messages name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Default,
    /// It follows from the list of peers.
    Peers,
    /// It follows from the way in which this node finds others.
    Member,
    /// It follows from `network.round_trip_ms`.
    RoundTrip,
    /// It follows from the machine or the installation; the text says from what.
    Host(String),
    File {
        path: PathBuf,
        line: usize,
    },
    Environment(String),
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::Peers => f.write_str("from the list of peers"),
            Origin::Member => f.write_str("default in a cluster"),
            Origin::RoundTrip => f.write_str("from network.round_trip_ms"),
            Origin::Host(why) => f.write_str(why),
            Origin::File { path, line } => write!(f, "{}:{line}", path.display()),
            Origin::Environment(name) => write!(f, "environment {name}"),
            Origin::Flag(name) => write!(f, "flag --{name}"),
        }
    }
}

/// What the three sources said, not yet checked.
#[derive(Clone, Debug, std::default::Default)]
pub(crate) struct Sources {
    /// Flags that were given: the option's name in the registry, and the text. Those that take addresses may be
    /// repeated.
    pub flags: Vec<(String, String)>,
    /// The whole environment.
    pub environment: BTreeMap<String, String>,
    /// The configuration file that a flag names.
    pub file: Option<PathBuf>,
    /// The name of this machine.
    pub host: String,
}

/// A configuration, and where each value of it came from.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    pub config: Config,
    pub file: Option<PathBuf>,
    /// Every option's value as text (`None`: unset) and its origin, in the registry's order.
    pub values: Vec<(&'static str, Option<Value>, Origin)>,
    /// The options that are set for one listener.
    pub overrides: Vec<overrides::Override>,
    /// Things that work but are probably not what was meant.
    pub warnings: Vec<String>,
    /// What is ambiguous. Each is read as releases have always read it, for a node that has data.
    pub doubts: Vec<String>,
    /// Settings about membership, security or retention that cannot take effect. They stop only a new node.
    pub unmet: Vec<String>,
    /// Whether it has settings of Kafka. The node must [`mark`] its data directory then.
    pub has_kafka_settings: bool,
    /// Those of them that release 0.2.0 ignored, each with its origin. See [`check_confirmed`].
    pub once_ignored: Vec<String>,
    /// Empty until [`sizing::fit`] has run.
    pub sizing: Sizing,
}

impl Resolved {
    fn place(&self, name: &str) -> usize {
        let place = self.values.iter().position(|(key, ..)| *key == name);
        place.unwrap_or_else(|| unreachable!("{name} is no option"))
    }

    fn value(&self, name: &str) -> Option<&Value> {
        self.values[self.place(name)].1.as_ref()
    }

    pub(crate) fn origin(&self, name: &str) -> &Origin {
        &self.values[self.place(name)].2
    }

    /// Replaces the value of an option by one that follows from the host.
    fn derive(&mut self, name: &str, value: Value, why: &str) {
        let place = self.place(name);
        match KEYS[place].target {
            Target::Field(set) => set(&mut self.config, &value),
            Target::Kafka(name) => drop(self.config.kafka.insert(name, value.to_string())),
        }
        self.values[place] = (KEYS[place].name, Some(value), Origin::Host(why.to_owned()));
    }
}

/// An operator's mistake: the broker does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Mistake {
    #[error("{path}: cannot be read: {reason}\n  hint: --config names the configuration file")]
    Unreadable { path: String, reason: String },
    #[error("{place}: not valid TOML: {message}")]
    Syntax { place: String, message: String },
    #[error("{origin}: unknown option `{name}`{}", hint(.name, .nearest))]
    Unknown { origin: String, name: String, nearest: Option<&'static str> },
    #[error("{origin}: `{name}` is set twice; first at {first}")]
    Twice { origin: String, name: String, first: String },
    #[error("{origin}: `{name}`: {message}")]
    Illegal { origin: String, name: String, message: String },
    #[error("{0}")]
    Contradiction(String),
}

fn hint(name: &str, nearest: &Option<&'static str>) -> String {
    if name.replace('_', ".") == shards::config::leader_racks::KEY {
        return "\n  hint: all nodes must agree on it: run `chronik-server broker config set leader.racks=LIST`".into();
    }
    let Some(nearest) = nearest else {
        return "\n  hint: `chronik-server config reference` lists every option".into();
    };
    let last_word = |name: &str| name.rsplit(['_', '.', '-']).next().map(str::to_owned);
    let kind = registry::find(nearest).map(|key| key.kind);
    let values = match kind {
        _ if last_word(name) == last_word(nearest) => "",
        Some(Kind::Millis { .. } | Kind::Minutes { .. }) => " It also takes values such as 12h.",
        Some(Kind::Bytes { .. }) => " It also takes values such as 512 MiB.",
        _ => "",
    };
    format!("\n  hint: did you mean `{nearest}`?{values}")
}

/// The mistake of an option that does not exist.
fn unknown(origin: String, name: String) -> Mistake {
    Mistake::Unknown { origin, nearest: registry::nearest(&name), name }
}

/// Checks everything the sources say and resolves it. All mistakes are reported together.
pub(crate) fn resolve(sources: &Sources) -> Result<Resolved, Vec<Mistake>> {
    read(sources).finish(file_path(sources))
}

/// In the paths of a configuration file, this variable stands for the file's directory.
pub(crate) const DIRECTORY_VARIABLE: &str = "CHRONIK_CONFIG_DIR";

fn read(sources: &Sources) -> Resolver {
    let environment = sources.environment.clone();
    let mut resolver = Resolver { environment, ..Resolver::default() };
    if let Some(path) = &file_path(sources) {
        let directory = std::path::absolute(path).unwrap_or_default().with_file_name("");
        let directory = directory.components().as_path().to_string_lossy().into_owned();
        resolver.environment.insert(DIRECTORY_VARIABLE.to_owned(), directory);
        resolver.read_file(path);
        resolver.environment.clone_from(&sources.environment);
    }
    let in_file = resolver.chosen.clone();
    resolver.read_environment(&sources.environment);
    resolver.read_flags(&sources.flags);
    resolver.read_kafka_environment();
    resolver.warnings.extend(overruled::warnings(&in_file, &resolver.chosen));
    resolver.fit_kafka_settings();
    resolver.split_advertised_addr();
    resolver.derive_from_peers(&sources.host);
    resolver.derive_from_round_trip();
    resolver
}

fn file_path(sources: &Sources) -> Option<PathBuf> {
    let mut named = FILE_VARIABLES.iter().filter_map(|name| sources.environment.get(*name));
    let named = || named.find(|it| !word::bare(it).is_empty()).map(|it| path::meant(it));
    sources.file.clone().or_else(named)
}

#[derive(std::default::Default)]
struct Resolver {
    chosen: BTreeMap<&'static str, (Value, Origin)>,
    mistakes: Vec<Mistake>,
    warnings: Vec<String>,
    /// By option. A value that a stronger source replaces has none.
    doubts: BTreeMap<&'static str, String>,
    /// The options whose values are translated from Kafka's.
    of_kafka: BTreeSet<&'static str>,
    environment: BTreeMap<String, String>,
    overrides: Vec<overrides::Override>,
    /// Kafka's settings that are read, the strongest last.
    kafka_entries: Vec<kafka::Entry>,
    /// Those that no option implements, until all sources are read.
    skipped: Vec<kafka::Skipped>,
    unmet: Vec<String>,
    once_ignored: Vec<String>,
    /// The result is a file for any machine, so the data on this one does not matter.
    is_converting: bool,
    /// The port that `advertised_addr` was written with.
    port_of_address: Option<u16>,
    in_kubernetes: bool,
    surroundings: BTreeMap<String, String>,
    is_pod: bool,
    lacks_node_id: bool,
}

impl Resolver {
    /// In a cluster, the list of peers gives the defaults of other options.
    fn derive_from_peers(&mut self, host: &str) {
        let value = |name: &str| self.chosen.get(name).map(|(value, _)| value);
        if value("enabled") == Some(&Value::Bool(false)) {
            return;
        }
        let Some(Value::Peers(peers)) = value("peers") else {
            return self.derive_without_peers(host);
        };
        let node = match value("node_id") {
            Some(id) => Some(NodeId(id.number())),
            None => cluster::peer_of_host(peers, host),
        };
        let Some(node) = node else {
            let ids: Vec<_> = peers.iter().map(|peer| peer.node.to_string()).collect();
            return self.mistakes.push(Mistake::Contradiction(format!(
                "node_id is not set, and no address in [[peers]] has the name of this machine, \
                 `{host}`\n  hint: set node_id to the id of this node: {}",
                ids.join(", ")
            )));
        };
        let replicas = value("replication_factor").map(Value::number);
        let mut defaults = cluster::defaults(peers, node, replicas);
        defaults.push(("node_id", Value::Integer(node.0.into())));
        for (name, value) in defaults {
            self.chosen.entry(name).or_insert((value, Origin::Peers));
        }
    }

    /// A node that forms a cluster alone or joins has no list from which its address follows.
    fn derive_without_peers(&mut self, host: &str) {
        let value = |name: &str| self.chosen.get(name).map(|(value, _)| value);
        let others = cluster::SEARCHES.into_iter().find(|name| value(name).is_some());
        let bootstrap = value("bootstrap").map(Value::text).unwrap_or_default();
        if others.is_none() && !["true", "manual"].contains(&bootstrap.as_str()) {
            return;
        }
        let domain = value("discovery_srv").map(Value::text).unwrap_or_default();
        let in_kubernetes = self.in_kubernetes || cluster::is_service(&domain);
        let pod = in_kubernetes.then(|| cluster::of_pod(host, &domain)).flatten();
        let has_id = value("node_id").is_some();
        self.lacks_node_id = others.is_some() && !has_id && pod.is_none() && bootstrap != "true";
        self.is_pod = pod.is_some() && !has_id;
        let replicas = value("replication_factor").map(Value::number);
        let mut defaults = cluster::replicas(usize::MAX, replicas);
        defaults.extend(pod.into_iter().flatten());
        defaults.push(("advertised_addr", Value::Text(host.to_owned())));
        for (name, value) in defaults {
            self.chosen.entry(name).or_insert((value, Origin::Member));
        }
    }

    fn finish(mut self, file: Option<PathBuf>) -> Result<Resolved, Vec<Mistake>> {
        let surroundings = std::mem::take(&mut self.surroundings);
        let (is_pod, lacks_node_id) = (self.is_pod, self.lacks_node_id);
        let mut config = Config { is_pod, lacks_node_id, surroundings, ..Config::default() };
        let mut values = Vec::with_capacity(KEYS.len());
        for key in KEYS {
            let (value, origin) = match self.chosen.remove(key.name) {
                Some((value, origin)) => (Some(value), origin),
                None => (key.default_value(), Origin::Default),
            };
            match (&value, key.target) {
                // The cluster's value applies, which this node's default must not lower.
                _ if origin == Origin::Default && key.name == "object_store.history_ms" => {}
                (Some(value), Target::Field(set)) => set(&mut config, value),
                (Some(value), Target::Kafka(name)) if origin != Origin::Default => {
                    config.kafka.insert(name, value.to_string());
                }
                _ => {}
            }
            let is_open = lacks_node_id && key.name == "node_id";
            values.push((key.name, value.filter(|_| !is_open), origin));
        }
        if self.mistakes.is_empty() {
            self.choose_bind_addr(&mut config, &mut values);
            let is_set = |name: &str| {
                values.iter().any(|(key, _, origin)| {
                    use Origin::{Default, Host, Member, Peers};
                    *key == name && !matches!(origin, Default | Peers | Member | Host(_))
                })
            };
            self.mistakes.extend(
                security::resolve(&mut config, &self.overrides, is_set)
                    .into_iter()
                    .map(Mistake::Contradiction),
            );
            config.complete_own_peer();
            self.mistakes.extend(contradictions(&config, &values));
            self.mistakes.extend(config.separate_offline_dirs().map(Mistake::Contradiction));
        }
        if !self.mistakes.is_empty() {
            return Err(self.mistakes);
        }
        self.report(&config);
        let is_unset = |name| values.iter().any(|it| it.0 == name && it.2 == Origin::Default);
        self.warnings
            .extend(config.closed_admin_port().filter(|_| is_unset("http_anonymous_reads")));
        Ok(Resolved {
            config,
            file,
            values,
            overrides: self.overrides,
            warnings: self.warnings,
            doubts: self.doubts.into_values().collect(),
            unmet: self.unmet,
            has_kafka_settings: !self.kafka_entries.is_empty(),
            once_ignored: self.once_ignored,
            sizing: Sizing::default(),
        })
    }

    /// Adds what there is to say about a configuration without mistakes.
    fn report(&mut self, config: &Config) {
        self.warnings.extend(cluster::warnings(config));
        self.warnings.extend(security::warnings(config));
        self.warnings.extend(ineffective::warnings(&config.security));
        self.warnings.extend(access::warnings(config));
        self.warnings.extend(object_store::warnings(config));
        self.judge_issuer_settings(&config.security);
        self.unmet.extend(overrides::unused(&config.security.listeners, &self.overrides));
        self.unmet.extend(config.conversion_incomplete.then(|| {
            "conversion_incomplete is set: resolve the Kafka settings that the comments above it list, and remove it".into()
        }));
    }
}

/// Values that are legal one by one and make no sense together.
fn contradictions(config: &Config, values: &[(&str, Option<Value>, Origin)]) -> Vec<Mistake> {
    let number = |name: &str| {
        let found =
            values.iter().find(|(key, ..)| *key == name).and_then(|(_, value, _)| value.as_ref());
        found.map_or(0, Value::number::<i64>)
    };
    let mut found = group_contradictions(&number);
    found.extend(invalid_kafka_values(config));
    let (beat, election) = ("raft.heartbeat_interval_ms", "raft.election_timeout_ms");
    if 3 * number(beat) > number(election) {
        found.push(format!(
            "{beat} is {}, and {election} is {}: a lost heartbeat would cause an election\n  hint: set \
             {beat} to a third of {election} or less",
            number(beat),
            number(election)
        ));
    }
    found.extend(round_trip::contradiction(&config.broker.replication));
    if number("isr.check_interval_ms") > number("isr.max_lag_ms") {
        found.push(
            "isr.check_interval_ms is above isr.max_lag_ms: replicas would be looked at too rarely \
             to know that they are in sync"
                .into(),
        );
    }
    let advertised =
        config.broker.advertised_addr.as_ref().and_then(|host| host.parse::<IpAddr>().ok());
    if advertised.is_some_and(|address| address.is_unspecified()) {
        found.push(
            "advertised_addr is the wildcard address, to which no client can connect\n  hint: set \
             it to a name or address at which clients reach this machine, or remove it"
                .into(),
        );
    }
    found.extend(http::contradictions(config));
    found.extend(cluster::invalid_id(config));
    found.extend(cluster::contradictions(config));
    found.into_iter().map(Mistake::Contradiction).collect()
}

/// Applies the broker's rules, which also cover the elements of lists.
fn invalid_kafka_values(config: &Config) -> impl Iterator<Item = String> + '_ {
    config.kafka.iter().filter_map(|(name, value)| {
        let error = shards::config::broker::definition(name)?.check(value).err()?;
        Some(error.to_string())
    })
}

fn group_contradictions(number: &dyn Fn(&str) -> i64) -> Vec<String> {
    let ranges = [
        ("group_min_session_timeout_ms", "group_max_session_timeout_ms"),
        ("group_consumer_min_session_timeout_ms", "group_consumer_max_session_timeout_ms"),
        ("group_consumer_min_heartbeat_interval_ms", "group_consumer_max_heartbeat_interval_ms"),
        ("group_streams_min_session_timeout_ms", "group_streams_max_session_timeout_ms"),
        ("group_streams_min_heartbeat_interval_ms", "group_streams_max_heartbeat_interval_ms"),
        ("group_share_min_session_timeout_ms", "group_share_max_session_timeout_ms"),
        ("group_share_min_heartbeat_interval_ms", "group_share_max_heartbeat_interval_ms"),
        ("group_share_min_record_lock_duration_ms", "group_share_max_record_lock_duration_ms"),
        ("group_share_min_delivery_count_limit", "group_share_max_delivery_count_limit"),
        (
            "group_share_min_partition_max_record_locks",
            "group_share_max_partition_max_record_locks",
        ),
    ];
    let empty = ranges.into_iter().filter(|&(min, max)| number(min) > number(max));
    let mut found: Vec<String> = empty.map(|(min, max)| format!("{min} is above {max}")).collect();
    for protocol in ["consumer", "share", "streams"] {
        let beat = format!("group_{protocol}_heartbeat_interval_ms");
        let session = format!("group_{protocol}_session_timeout_ms");
        if number(&beat) >= number(&session) {
            found.push(format!("{beat} is not below {session}: every member would be removed"));
        }
    }
    found
}

impl Key {
    /// The default as a value; `None` where the option is unset by default.
    pub(crate) fn default_value(&self) -> Option<Value> {
        match self.default {
            Default::Is(text) => match self.kind.parse(text) {
                Ok(value) => Some(value),
                Err(message) => unreachable!("default of {}: {message}", self.name),
            },
            Default::Unset(_) => None,
        }
    }
}

impl Value {
    /// The number; its kind's range must fit `T`, which a test holds every option to.
    fn number<T: TryFrom<i64>>(&self) -> T {
        match self {
            Value::Integer(value) => T::try_from(*value)
                .unwrap_or_else(|_| unreachable!("the kind's range is wider than its field")),
            other => unreachable!("the registry promised a number, not {other:?}"),
        }
    }

    fn millis(&self) -> Duration {
        Duration::from_millis(self.number())
    }

    fn flag(&self) -> bool {
        match self {
            Value::Bool(value) => *value,
            other => unreachable!("the registry promised true or false, not {other:?}"),
        }
    }

    fn text(&self) -> String {
        match self {
            Value::Text(value) | Value::Secret(value) => value.clone(),
            other => unreachable!("the registry promised text, not {other:?}"),
        }
    }

    fn peers(&self) -> Vec<PeerOptions> {
        match self {
            Value::Peers(peers) => peers.clone(),
            other => unreachable!("the registry promised peers, not {other:?}"),
        }
    }

    /// What a word of a [`Kind::Choice`] stands for.
    fn word<T: Copy>(&self, meanings: &[(&str, T)]) -> T {
        let word = self.text();
        let found = meanings.iter().find(|(known, _)| *known == word);
        found.map(|(_, meaning)| *meaning).unwrap_or_else(|| unreachable!("no such word: {word}"))
    }

    fn address(&self) -> IpAddr {
        self.text().parse().unwrap_or_else(|_| unreachable!("the kind checked the address"))
    }
}

#[cfg(test)]
mod tests;
