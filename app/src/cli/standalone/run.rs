//! `standalone`: runs a broker with a checked configuration until it is stopped.
//!
//! Prepares the process (signals, open files, data directory, port), starts the shards, and
//! waits. `shards` and `bootstrap` contain the broker itself.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{mpsc, Arc, Mutex};
use std::time::{Duration, Instant};

use bootstrap::{FormationError, StartError};
use rt::thread_channel::ThreadReceiver;
use rt::{uring, IoBackend, Shard};
use shards::config::{
    Acknowledge, ListenerOptions, Options, ReplicaRecoveryOptions, SchemaRegistryOptions,
    SecurityOptions, Settings,
};
use shards::log::CacheBudget;
use shards::metadata::NodeId;
use shards::META_SHARD;
use wal::read_errors::{is_denial, DENIAL_HINT};

use super::attempt::{Attempt, Setback};
use super::force;
use super::port::{dual_stack, http_ports, PortClaim, Use};
use super::screen::Screen;
use super::signals::{self, Signals, StopSwitch};
use super::systemd;
use super::validation::{
    choose_node_id, compare_with_last_start, identity_options, validate, validate_host, Validated,
};
use crate::audit_log::AuditLog;
use crate::cli::doctor::machine::file_system_warning;
use crate::cli::link::sources::SourceFiles;
use crate::config::{Config, Resolved, Sources};
use crate::directory::{self, DataDirectory};
use crate::failure::{Exit, Failure};
use crate::host::{causes, cgroup, memory};
use crate::logging::{last_run, Logging};
use crate::offline_dirs::{self, Probe};
use crate::secrets::Reloader;

/// A stop takes at most 10 s. This is the part of it for writing data to segments.
const FLUSH_LIMIT: Duration = Duration::from_secs(8);

/// The assumed limit of open files if the system does not provide it.
const OPEN_FILES_USUAL: u64 = 1024;
/// Descriptors that are not client connections: standard streams, rings, listeners, directories, and the
/// admin port's reserve for probes.
const FILES_OF_PROCESS: u64 = 128;
const ADMIN_CONNECTIONS_MAX: u32 = 2048;
/// The connections of the metrics port, with its reserve.
const FILES_OF_METRICS_PORT: u32 = 128;
/// Descriptors of a shard besides its segments: log files and a reserve.
const FILES_PER_SHARD: u64 = 128;
/// The minimum and maximum number of segments that a shard keeps open. If more partitions than this
/// receive records, every flush round has to open their segments again.
const SEGMENTS_PER_SHARD: RangeInclusive<u64> = 16..=8192;

/// Runs a broker until it is told to stop.
pub(super) fn run(resolved: Resolved, sources: Sources, signals: Signals) -> Result<(), Failure> {
    let reported = resolved.clone();
    let Resolved { mut config, file, warnings, sizing, has_kafka_settings, .. } = resolved;
    offline_dirs::check_restart(&config)?;
    signals.defer();
    let logging = start_logging(reported)?;
    if let Some(file) = &file {
        tracing::info!("configuration read from {}", file.display());
    }
    for warning in warnings.iter().chain(sizing.warnings()) {
        tracing::warn!("{warning}");
    }
    warn_of_relaxed_flush(&config);
    // The soft limit is often 1024, for programs that use `select`. The hard limit is the real one.
    let open_files = rt::raise_open_files().unwrap_or_else(|error| {
        tracing::warn!("the limit of open files cannot be raised: {error}");
        OPEN_FILES_USUAL
    });
    let Validated { mut security, mut reloader, bucket, warnings: of_files } =
        validate(&mut config)?;
    reloader.report(move || warnings.clone());
    let (backend, of_host) = validate_host(&mut config, Probe::Write)?;
    of_files.iter().chain(&of_host).for_each(|warning| tracing::warn!("{warning}"));
    let _directories = prepare_data_dirs(&mut config, has_kafka_settings)?;
    let audit = audit_log(&config, &mut reloader)?;
    force_bootstrap(&config, &security, audit.as_ref())?;
    let kafka_address = SocketAddr::new(config.broker.bind_addr, config.broker.kafka_port);
    let port = PortClaim::of(&config, kafka_address, Use::Kafka)?;
    let others = claim_listeners(&config, &mut security.listeners, &port)?;
    let raft_claim = claim_raft_port(&mut config)?;
    // Only one shard listens there. A start that would fail must not migrate the directory first.
    for (address, purpose) in http_ports(&config) {
        PortClaim::of(&config, address, purpose)?;
    }
    let bound = port.address();
    warn_of_unknown_name(config.broker.advertised_addr.clone(), bound.port());

    let cache = elastic_cache(&config, sizing.cache_tail_bytes, &sources)?;
    let stop = StopSwitch::default();
    signals.handle(signals::handler(stop.clone(), logging, sources, reloader)?);
    let switch = stop.clone();
    offline_dirs::prepare_restart(&config, move || switch.is_thrown())
        .map_err(|error| machine("the thread for restarts cannot be started", &error))?;
    last_run::begin(&config.broker.data_dir);
    let ports = [Some(port), raft_claim].into_iter().flatten().chain(others).collect();
    let ports = Arc::new(Mutex::new(ports));
    let mut attempt = Attempt { config, sizing, backend };
    loop {
        let launch = uring::Options { shards: attempt.config.shards, ..uring::Options::default() };
        let descriptors =
            Descriptors::share(open_files, launch.shard_count()).with_http_ports(&attempt.config);
        let options = broker_options(&attempt, security.clone(), bound, descriptors)?;
        let options = options.with_schema_registry(schema_registry(&attempt.config, descriptors));
        let options = Arc::new(options.with_bucket(bucket.clone()));
        let screen = screen(&attempt, &launch, &options, bound);
        let cache = cache.clone();
        let start = Start { options, stop: stop.clone(), screen, ports: ports.clone(), cache };
        let served = serve(attempt.backend.kind(), launch, start);
        audit.iter().for_each(AuditLog::flush);
        match served {
            Ok(()) => return Ok(()),
            Err(setback) => attempt
                .retreat(setback)
                .map_err(|failure| causes::explain(failure, attempt.config.data_dirs()))?,
        }
    }
}

fn start_logging(resolved: Resolved) -> Result<Logging, Failure> {
    let logging = Logging::start(&resolved.config.log_filter)?;
    let process = super::process::Process { logging: logging.clone(), resolved: resolved.into() };
    shards::shard::process::install(Box::new(process));
    Ok(logging)
}

fn force_bootstrap(
    config: &Config,
    security: &SecurityOptions,
    audit: Option<&AuditLog>,
) -> Result<(), Failure> {
    if !config.force_bootstrap || offline_dirs::is_restart() {
        return Ok(());
    }
    // A start that is refused anyway must not give up the other nodes.
    compare_with_last_start(config, security.clone())?;
    let forced = force::run(config);
    // The start may still fail, and the change would stay.
    audit.into_iter().for_each(AuditLog::flush);
    forced
}

fn warn_of_relaxed_flush(config: &Config) {
    if config.broker.acknowledge == Acknowledge::Relaxed {
        tracing::warn!(
            "flush = relaxed: a crash can lose acknowledged records; `flush = always` acknowledges \
             them when they are on disk"
        );
    }
}

fn audit_log(config: &Config, reloader: &mut Reloader) -> Result<Option<AuditLog>, Failure> {
    let file = config.security.audit_file.clone();
    if file.is_none() && !config.security.profile.always_audits {
        return Ok(None);
    }
    let log = AuditLog::start(file)
        .map_err(|error| machine("audit_log_file cannot be opened", &error))?;
    let reopened = log.clone();
    reloader.add(move || reopened.reopen());
    log.install();
    Ok(Some(log))
}

/// Starts to watch the free memory. Returns the budget of the cache beyond its tail, unless its
/// size is explicit.
fn elastic_cache(
    config: &Config,
    tail_bytes: Option<u64>,
    sources: &Sources,
) -> Result<Option<CacheBudget>, Failure> {
    let root = cgroup::root(sources.environment.get(cgroup::ROOT_VARIABLE));
    let size = config.cache_memory_bytes;
    let bounds = tail_bytes.map_or(size..=size, |tail| tail / 4..=size - tail);
    let budget = memory::follow(root, bounds).map(|budget| tail_bytes.and(Some(budget)));
    budget.map_err(|error| machine("the thread that watches the memory cannot be started", &error))
}

/// Locks the usable data directories, and takes the node id from the first one.
fn prepare_data_dirs(
    config: &mut Config,
    has_kafka_settings: bool,
) -> Result<Vec<DataDirectory>, Failure> {
    let directories =
        DataDirectory::claim_all(&config.broker.data_dir, &config.broker.more_data_dirs)?;
    if has_kafka_settings {
        crate::config::mark(&config.broker.data_dir)
            .map_err(|error| machine("the data directory cannot be written", &error))?;
    }
    if let Some(text) = choose_node_id(config) {
        tracing::info!("{text}");
    }
    for warning in config.data_dirs().filter_map(file_system_warning) {
        tracing::warn!("{warning}");
    }
    Ok(directories)
}

fn screen(
    attempt: &Attempt,
    launch: &uring::Options,
    options: &Options,
    bound: SocketAddr,
) -> Screen {
    let config = &attempt.config;
    Screen {
        shards: launch.shard_count(),
        cpus: launch.cpu_list(),
        is_pinned: launch.binds(),
        sizing: attempt.sizing.clone(),
        backend: attempt.backend.clone(),
        data_dir: data_dirs(config).into(),
        bind: SocketAddr::new(config.broker.bind_addr, bound.port()),
        dual_stack: config.broker.bind_addr.is_unspecified() && bound.is_ipv6(),
        advertised: advertised(options, bound.port()),
        connections_max: options.connections_ceiling,
        admin_connections_max: options.admin_connections_max,
        raft_port: config.own_peer().map(|peer| peer.raft_port),
        counts_records: config.counts_records(),
        listeners: bound_listeners(config, &options.security.listeners),
        config: with_bound_ports(config, &options.security.listeners, bound),
        is_restricted: options.security.is_restricted(),
        backup: options
            .bucket
            .as_ref()
            .map(|it| format!("{}, every {:?}", it.objects.url(), it.interval)),
        relaxed: options.acknowledge == Acknowledge::Relaxed,
    }
}

/// The configuration with the Kafka ports that were bound in place of 0.
fn with_bound_ports(config: &Config, listeners: &[ListenerOptions], first: SocketAddr) -> Config {
    let mut config = config.clone();
    config.broker.kafka_port = first.port();
    for (set, bound) in config.security.listeners.iter_mut().zip(listeners) {
        set.bind.set_port(bound.bind.port());
    }
    config
}

/// Reserves the ports of the listeners after the first one, and gives all their bound addresses.
fn claim_listeners(
    config: &Config,
    listeners: &mut [ListenerOptions],
    first: &PortClaim,
) -> Result<Vec<PortClaim>, Failure> {
    let others = listeners.iter().skip(1).map(|it| PortClaim::of(config, it.bind, Use::Kafka));
    let others: Vec<_> = others.collect::<Result<_, _>>()?;
    for (listener, claim) in listeners.iter_mut().zip([first].into_iter().chain(&others)) {
        listener.bind = claim.address();
        if listener.advertised_port == 0 {
            listener.advertised_port = listener.bind.port();
        }
    }
    Ok(others)
}

/// Reserves the Raft port of a member. If its address is set, it becomes the one that was bound.
fn claim_raft_port(config: &mut Config) -> Result<Option<PortClaim>, Failure> {
    let address = config.own_peer().map(|peer| SocketAddr::new(config.raft_ip(), peer.raft_port));
    let claim = address.map(|it| PortClaim::of(config, it, Use::Raft)).transpose()?;
    let bound = claim.as_ref().map(|it| it.address().ip());
    config.broker.raft_addr = config.broker.raft_addr.and(bound);
    Ok(claim)
}

/// The option `listeners`, with the ports that were bound.
fn bound_listeners(config: &Config, bound: &[ListenerOptions]) -> String {
    let all = config.security.listeners.iter().zip(bound).map(|(set, bound)| {
        format!("{}://{}", set.name, SocketAddr::new(set.bind.ip(), bound.bind.port()))
    });
    all.collect::<Vec<_>>().join(",")
}

/// What DescribeConfigs shows of the listeners and of authorization, if they are configured.
fn security_facts(config: &Config, security: &SecurityOptions) -> Vec<(&'static str, String)> {
    let advertised = security.listeners.iter().filter_map(|it| {
        Some(format!(
            "{}://{}",
            it.name,
            host_and_port(it.advertised_host.as_ref()?, it.advertised_port)
        ))
    });
    // Consoles look for this name before they show ACLs.
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let facts = [
        ("listeners", bound_listeners(config, &security.listeners)),
        ("advertised.listeners", advertised.collect::<Vec<_>>().join(",")),
        ("authorizer.class.name", if security.has_acls { authorizer } else { "" }.to_owned()),
    ];
    facts.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// The arguments with which every shard starts.
#[derive(Clone)]
struct Start {
    options: Arc<Options>,
    stop: StopSwitch,
    screen: Screen,
    /// Held until every shard listens.
    ports: Arc<Mutex<Vec<PortClaim>>>,
    cache: Option<CacheBudget>,
}

fn serve(backend: IoBackend, launch: uring::Options, start: Start) -> Result<(), Setback> {
    let (ended, outcomes) = mpsc::channel();
    let main = move |shard: Shard| {
        let (start, ended) = (start.clone(), ended.clone());
        async move {
            // If the receiver is gone, another shard has failed, and the process ends.
            let _ = ended.send(shard_main(shard, start).await);
        }
    };
    let running = uring::launch_on(backend, launch, main).map_err(Setback::Launch)?;
    // Each shard has a copy of `main`, and drops its sender with its last future.
    let setback = match outcomes.iter().find_map(Result::err) {
        Some(setback @ (Setback::Move(_) | Setback::IdInUse)) => {
            // The other shards wait for the first one, and have opened nothing.
            running.stop();
            Some(setback)
        }
        Some(setback) => return Err(setback),
        None => None,
    };
    running
        .join()
        .map_err(|error| Setback::Final(Failure::new(Exit::Failed, error.to_string())))?;
    setback.map_or(Ok(()), Err)?;
    tracing::info!("stopped");
    Ok(())
}

/// Runs one shard from its start to its stop.
async fn shard_main(shard: Shard, start: Start) -> Result<(), Setback> {
    let stop = start.stop.subscribe();
    let Start { options, screen, ports, stop: all, cache } = start;
    if let Some(budget) = cache {
        shard.common(|| budget);
    }
    let mut ready = None;
    shard.common(|| bootstrap::OnWaiting(systemd::waiting));
    let started = bootstrap::start(&shard, &options, |it| ready = Some(it));
    let broker = match rt::either(started, stop.recv()).await {
        rt::Either::Left(broker) => {
            broker.map_err(|error| Setback::of_start(&error, refused(&options, &error)))?
        }
        rt::Either::Right(_) => return Ok(()),
    };
    let reporting = ready.map(|ready| {
        ports.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).clear();
        screen.show(&ready, shards::http::why_not_ready(&broker));
        shard.spawn(systemd::follow(broker.clone()))
    });
    let asking = (shard.id() == META_SHARD)
        .then(|| shard.spawn(ask_to_stop(broker.clone(), all.requests())));
    let ended = async {
        match shard.id() {
            META_SHARD => broker.controller().ended().await,
            _ => std::future::pending().await,
        }
    };
    let reason = match rt::either(stop.recv(), ended).await {
        rt::Either::Left(_) => None,
        rt::Either::Right(reason) => Some(reason),
    };
    drop(asking);
    if let Some(task) = reporting {
        drop(task);
        systemd::stopping();
    }
    if reason.is_some() {
        all.throw(Instant::now());
    }
    let has_left = reason.is_some() && broker.controller().has_left_as_ordered(broker.node_id());
    if has_left {
        tracing::info!(
            "this node has left the cluster as ordered, and its data directory can be deleted"
        );
    }
    let reason = reason.filter(|_| !has_left);
    shards::lifecycle::stop(broker, FLUSH_LIMIT).await;
    let failure =
        |reason| Failure::new(Exit::DataDirectory, format!("the broker has stopped: {reason}"));
    reason.map_or(Ok(()), |reason| Err(Setback::Final(failure(reason))))
}

async fn ask_to_stop(broker: shards::Broker, requests: ThreadReceiver<()>) {
    while requests.recv().await.is_some() {
        shards::stops::own::ask(&broker).await;
        // That decision also handles the signals that came meanwhile.
        while requests.try_recv().is_some() {}
    }
}

/// How the limit of open files is divided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Descriptors {
    /// The open segments of each shard.
    segments: u64,
    /// The connections of the Kafka listeners. With those of HTTP ports, at least half of the limit.
    connections: u32,
    admin_connections: u32,
    registry_connections: u32,
}

impl Descriptors {
    fn share(open_files: u64, shards: u16) -> Descriptors {
        let shards = u64::from(shards);
        let (fewest, most) = SEGMENTS_PER_SHARD.into_inner();
        let segments = (open_files / 4 / shards).clamp(fewest, most);
        let files = FILES_OF_PROCESS + (FILES_PER_SHARD + segments) * shards;
        let left = open_files - files.min(open_files / 2);
        let connections = u32::try_from(left).unwrap_or(u32::MAX);
        Descriptors { segments, connections, admin_connections: 0, registry_connections: 0 }
    }

    /// Sets aside the connections of the HTTP ports. The admin port and the schema registry each get up to a quarter.
    fn with_http_ports(mut self, config: &Config) -> Descriptors {
        if config.broker.metrics_port.is_some() {
            self.connections -= FILES_OF_METRICS_PORT.min(self.connections / 2);
        }
        if config.broker.admin_port.is_some() {
            self.admin_connections = (self.connections / 4).min(ADMIN_CONNECTIONS_MAX);
            self.connections -= self.admin_connections;
        }
        if config.schema_registry_port.is_some() {
            self.registry_connections = (self.connections / 4).min(ADMIN_CONNECTIONS_MAX);
            self.connections -= self.registry_connections;
        }
        self
    }
}

fn schema_registry(config: &Config, descriptors: Descriptors) -> Option<SchemaRegistryOptions> {
    Some(SchemaRegistryOptions {
        address: SocketAddr::new(
            dual_stack(config.schema_registry_ip()),
            config.schema_registry_port?,
        ),
        connections_max: descriptors.registry_connections as usize,
        needs_admin_token: config.schema_registry_needs_token(),
        max_bytes: config.schemas_max_bytes,
    })
}

/// The host names that HTTP requests may use.
fn http_hosts(config: &Config) -> Vec<String> {
    let own = ["localhost".to_owned(), directory::host_name()];
    own.into_iter().chain(config.published_hosts()).collect()
}

/// The broker's settings under Kafka's names.
pub(super) fn settings(
    config: &Config,
    security: &SecurityOptions,
    bound: SocketAddr,
) -> Result<Settings, Failure> {
    let mut settings = Settings::new(NodeId(config.node_id));
    let advertised = config.broker.advertised_addr.as_ref().map(|host| {
        let port = config.broker.advertised_port.unwrap_or(bound.port());
        format!("PLAINTEXT://{}", host_and_port(host, port))
    });
    let listener = SocketAddr::new(config.broker.bind_addr, bound.port());
    let mut facts =
        vec![("listeners", format!("PLAINTEXT://{listener}")), ("log.dirs", data_dirs(config))];
    facts.extend(advertised.map(|listener| ("advertised.listeners", listener)));
    facts.extend(security_facts(config, security));
    facts.extend(config.kafka.iter().map(|(name, value)| (*name, value.clone())));
    for (name, value) in facts {
        settings = settings
            .with(name, &value)
            .map_err(|error| Failure::new(Exit::Usage, error.to_string()))?;
    }
    Ok(settings)
}

/// Completes `config.broker` with what follows from other settings and from the host. `bound` is the
/// address on which the shards listen.
fn broker_options(
    attempt: &Attempt,
    security: SecurityOptions,
    bound: SocketAddr,
    descriptors: Descriptors,
) -> Result<Options, Failure> {
    let config = &attempt.config;
    let configured = identity_options(config);
    Ok(Options {
        replica_recovery: ReplicaRecoveryOptions {
            rejoins: config.is_pod,
            may_change_id: config.lacks_node_id,
            ..configured.replica_recovery
        },
        bind_addr: bound.ip(),
        kafka_port: bound.port(),
        admin_addr: configured.admin_addr.map(dual_stack),
        metrics_addr: configured.metrics_addr.map(dual_stack),
        console_url: config.console_url(),
        http_hosts: http_hosts(config),
        http_hosts_apply_to_all: !config.http_hosts.is_empty(),
        settings: settings(config, &security, bound)?,
        security,
        cache_bytes: attempt.sizing.cache_tail_bytes.unwrap_or(config.cache_memory_bytes),
        memory_bytes: attempt.sizing.memory_bytes,
        admin_connections_max: descriptors.admin_connections as usize,
        connections_ceiling: descriptors.connections,
        open_segments_max: descriptors.segments as usize,
        io_backend_reason: attempt.backend.reason(),
        aws_signer: aws_signer(config)?,
        link_sources: config.link_sources_dir.clone().map(|it| Arc::new(SourceFiles(it)) as _),
        ..configured
    })
}

/// Only a node that asks AWS for others needs one.
fn aws_signer(config: &Config) -> Result<Option<Arc<dyn rt::AwsSigner>>, Failure> {
    if !config.retry_join.as_ref().is_some_and(|text| text.contains("aws")) {
        return Ok(None);
    }
    let signer = cloud::Signer::start(config.surroundings.clone());
    let signer = signer.map_err(|error| machine("the thread for AWS cannot be started", &error))?;
    Ok(Some(Arc::new(signer)))
}

fn advertised(options: &Options, port: u16) -> Option<String> {
    let port = options.advertised_port.unwrap_or(port);
    options.advertised_addr.as_ref().map(|host| host_and_port(host, port))
}

fn host_and_port(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    }
}

/// The absolute paths of all data directories, separated by commas.
fn data_dirs(config: &Config) -> String {
    config
        .data_dirs()
        .map(|path| absolute(path).display().to_string())
        .collect::<Vec<_>>()
        .join(",")
}

fn absolute(path: &std::path::Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf())
}

/// Warns if the advertised name does not resolve on this machine, because it rarely resolves for
/// clients then. Runs on its own thread, because resolving a name may take long.
fn warn_of_unknown_name(host: Option<String>, port: u16) {
    let Some(host) = host else { return };
    let ask = move || {
        if let Err(error) = (host.as_str(), port).to_socket_addrs() {
            tracing::warn!(
                "the advertised name {host} does not resolve on this machine ({error}); clients \
                 must be able to resolve it"
            );
        }
    };
    // If the thread cannot be started, only the warning is missing.
    let _ = std::thread::Builder::new().name("resolve".into()).spawn(ask);
}

pub(super) fn refused(options: &Options, error: &StartError) -> Failure {
    let exit = match error {
        StartError::Lacks(_) => Exit::Usage,
        StartError::Port(_)
        | StartError::AdminPort { .. }
        | StartError::MetricsPort { .. }
        | StartError::Formation(FormationError::RaftPort(..) | FormationError::GossipPort(..)) => {
            Exit::Machine
        }
        StartError::Formation(FormationError::TimedOut(..)) => Exit::NoCluster,
        StartError::Submit(_) => Exit::Failed,
        _ => Exit::DataDirectory,
    };
    let data = options.data_dir.display();
    let failure = Failure::new(exit, format!("the broker cannot start: {error}"))
        .detail(format!("data directory {data}"));
    match error.is_no_space() {
        true => failure.hint(
            "free some space, or name a directory on a larger disk with --data-dir; for a new directory, \
             a smaller wal_budget_bytes also helps",
        ),
        false if matches!(error, StartError::Lacks(_)) => failure.hint(
            "if you have forgotten --config or a variable, add it. To open the cluster on purpose, \
             start this node once with --lower-security",
        ),
        false if is_denial(&failure.message) && exit == Exit::DataDirectory => failure.hint(DENIAL_HINT),
        // The layers below do not know whether the node has a cluster.
        false if options.cluster.is_some() && failure.message.contains("backup") => {
            let node = options.settings.node();
            failure.hint(format!("in a cluster, do this instead: {}", shards::nodes::replacement(node)))
        }
        false => failure,
    }
}

pub(super) fn machine(what: &str, error: &std::io::Error) -> Failure {
    Failure::new(Exit::Machine, format!("{what}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_get_the_remaining_descriptors_and_at_least_half() {
        let share = |open_files, shards| {
            let Descriptors { segments, connections, .. } = Descriptors::share(open_files, shards);
            (segments, u64::from(connections))
        };
        assert_eq!(share(1024, 2), (128, 512));
        assert_eq!(share(20_000, 2), (2500, 20_000 - 128 - 2 * 2628));
        assert_eq!(share(65_536, 64), (256, 65_536 - 128 - 64 * 384));
        assert_eq!(share(u64::MAX, 2), (8192, u64::from(u32::MAX)));
    }
}
