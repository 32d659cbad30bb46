//! Starts a node: from a data directory, new or existing, to a broker that accepts clients.
//!
//! Runs on every shard. Shard 0 reads or creates the node's identity and the layout of its logs,
//! and sends them to the others. Then each shard starts its part of the broker, shard 0 forms the
//! cluster if this node belongs to none, and the port opens as soon as this node leads all of its
//! partitions.
//!
//! A node with existing state never forms a cluster again.

mod alone;
mod aside;
mod census;
mod copies;
mod demands;
mod discovery;
mod duplicates;
mod faults;
mod findings;
mod formation_driver;
mod formation_error;
mod growth;
mod identity;
mod last_start;
mod level;
mod membership;
mod operator_requests;
mod places;
mod registration;
mod removal;
mod replaced_initial_members;
mod retention;
mod signs;
mod validation;

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use formation::{Cluster, Peer};
use rt::{Dir, Shard, ShardChannels, ShardId};
use shards::api::audit::Origin;
use shards::config::{FlushMode, Options};
use shards::connections::waiting::{Reason, WaitingRoom};
use shards::connections::{listener, users};
use shards::metadata::{
    Command, Endpoint, Member, NodeId, SubmitError, FEATURE_LEVEL, FORMAT_LEVEL, META_OWNER,
    SCALING_LEVEL,
};
use shards::nodes::Membership;
use shards::shard::feature::Feature;
use shards::{lifecycle, Broker};
use thiserror::Error;
use uuid::Uuid;
use wal::ages::Ages;
use wal::directories::Directories;
use wal::layout::{Layout, LayoutError};
use wal::{offline, shard_of, Corruption, Flush, Owner, Recovered, ReplayProgress, Wal, WalError};

use crate::copies::CopyGuard;

pub use alone::{AloneError, Remains};
pub use demands::Demand;
pub use discovery::check_provider;
pub use formation_driver::FormationError;
pub use identity::{Identity, IdentityError, FILE as IDENTITY_FILE};
pub use last_start::compare_with_last_start;
pub use membership::check_peers;
pub use migration::{is_needed as needs_migration, MigrationError};
pub use validation::check_data_dirs;

/// Between two reports of a node that waits for others.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How often it looks which ones are missing.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// For how long an HTTP port may still be in use.
const PORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two attempts to change the metadata.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Why a node did not start. Every message says what to do about it.
#[derive(Debug, Error)]
pub enum StartError {
    #[error("data directory: {0}")]
    Directory(#[from] io::Error),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("write-ahead log: {0}")]
    Wal(#[from] WalError),
    #[error("{what}{0}", what = if matches!(.0, LayoutError::Directory(_)) { "" } else { "write-ahead log: " })]
    Layout(#[from] LayoutError),
    #[error(
        "more_data_dirs needs format level {SCALING_LEVEL}, because earlier releases cannot read such a node: start \
         without it, run `chronik-server cluster upgrade`, and set it again"
    )]
    DirectoriesNeedLevel,
    #[error(transparent)]
    Migration(#[from] MigrationError),
    #[error(transparent)]
    Formation(#[from] FormationError),
    #[error(transparent)]
    Shard(#[from] lifecycle::StartError),
    #[error("metadata: {0}")]
    Submit(#[from] SubmitError),
    #[error(transparent)]
    Lacks(Demand),
    #[error("the Kafka port cannot be bound: {0}")]
    Port(io::Error),
    #[error("admin_port {port} cannot be bound: {error}; choose another port")]
    AdminPort { port: u16, error: io::Error },
    #[error("metrics_port {port} cannot be bound: {error}; choose another port")]
    MetricsPort { port: u16, error: io::Error },
    #[error("schema_registry_port {port} cannot be bound: {error}; choose another port")]
    SchemaRegistryPort { port: u16, error: io::Error },
}

impl StartError {
    /// Whether the reason is that the disk has no space for the files that a start must write.
    pub fn is_no_space(&self) -> bool {
        match self {
            StartError::Directory(error) | StartError::Identity(IdentityError::Io(error)) => {
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            StartError::Layout(LayoutError::Disk(error)) => error.is_no_space(),
            StartError::Migration(error) => error.is_no_space(),
            StartError::Wal(error) | StartError::Layout(LayoutError::Wal { error, .. }) => {
                match error {
                    WalError::Disk(error) | WalError::Poisoned(error) => error.is_no_space(),
                    other => matches!(other, WalError::NoSpace { .. }),
                }
            }
            _ => false,
        }
    }
}

/// The facts that the start screen shows once the broker accepts clients.
#[derive(Clone, Debug)]
pub struct Ready {
    pub node_id: i32,
    pub cluster_id: String,
    pub kafka_port: u16,
    pub admin_port: Option<u16>,
    pub metrics_port: Option<u16>,
    pub schema_registry_port: Option<u16>,
    pub flush: Flush,
    /// The result of the probe of the disk, as text.
    pub flush_cost: String,
    pub newly_formed: bool,
    /// The value for the setting `cluster_id`, if this node is in a cluster and lacks the setting.
    pub id_to_pin: Option<String>,
}

/// A value of [`Shard::common`]. It is called when a start has waited some seconds for other nodes.
#[derive(Clone, Copy)]
pub struct OnWaiting(pub fn());

impl OnWaiting {
    fn call(shard: &Shard) {
        shard.common(|| OnWaiting(|| ())).0();
    }

    async fn during<T>(shard: &Shard, mut step: Pin<Box<impl Future<Output = T>>>) -> T {
        if let Ok(outcome) = shard.timeout(REPORT_INTERVAL, &mut step).await {
            return outcome;
        }
        OnWaiting::call(shard);
        step.await
    }
}

/// What shard 0 sends to the other shards before they open their logs.
#[derive(Clone, Debug)]
struct Prepared {
    identity: Identity,
    layout: Layout,
    /// The data directories, by their numbers in the layout.
    directories: Vec<PathBuf>,
    /// Why a replica that the logs lack may have existed all the same.
    lost: Option<Corruption>,
    flush: Flush,
    /// The cluster that this node is a member of, as it was formed.
    cluster: Option<Cluster>,
    /// The members of which it was told when it joined.
    told: Vec<Peer>,
    /// The defaults for retention of an earlier start.
    remembered: shards::metadata::Configs,
}

/// Starts this shard's part of a node. Its steps are boxed, because the stack of a shard holds several copies of
/// its first future in builds without optimisation. On shard 0 it returns when the port is open on every shard.
/// Returns the broker of this shard, to be stopped with [`lifecycle::stop`].
pub async fn start(
    shard: &Shard,
    options: &Arc<Options>,
    on_ready: impl FnOnce(Ready),
) -> Result<Broker, StartError> {
    boxed_start(shard, options, Box::new(on_ready)).await
}

/// A future's code is compiled in the crate that boxes or spawns it. Without this box, every program that starts a
/// node would compile the whole start again.
fn boxed_start<'a>(
    shard: &'a Shard,
    options: &'a Arc<Options>,
    on_ready: Box<dyn FnOnce(Ready) + 'a>,
) -> Pin<Box<dyn Future<Output = Result<Broker, StartError>> + 'a>> {
    Box::pin(start_in_steps(shard, options, on_ready))
}

async fn start_in_steps(
    shard: &Shard,
    options: &Arc<Options>,
    on_ready: Box<dyn FnOnce(Ready) + '_>,
) -> Result<Broker, StartError> {
    let data = shard.create_dir(&options.data_dir).await?;
    let channels = shard.common(|| ShardChannels::<Prepared>::new(shard.count(), 1));
    let port = channels.join(shard);
    let (mut joined, mut waiting_room, reason) = (None, None, Reason::default());
    let (prepared, flush_cost) = if shard.id() == ShardId(0) {
        Box::pin(last_start::check_if_alone(&data, options)).await?;
        let channel = formation_driver::inbox();
        if options.cluster.is_some() {
            waiting_room = open_waiting_room(shard, options, &reason, &channel.0)?;
        }
        let (mut prepared, cost) = Box::pin(prepare(shard, &data, options)).await?;
        let joining = membership::join(shard, &data, options, &mut prepared, &reason, channel);
        joined = OnWaiting::during(shard, Box::pin(joining)).await?;
        reason.set("the start is under way");
        for other in 1..shard.count() {
            port.sender(ShardId(other)).send(prepared.clone()).await;
        }
        (prepared, cost)
    } else {
        (port.recv().await.1, String::new())
    };
    let network = joined.as_ref().map(|joined| joined.network.clone());
    let mut membership = membership::of_shard(shard, options, &prepared, network)?;
    if let (Some(membership), Some(joined)) = (&mut membership, &joined) {
        membership.operator_handler = Some(Rc::new(joined.inbox.clone()));
    }
    let starting = Box::pin(start_shard(shard, options, &data, &prepared, membership));
    let broker = match rt::either(starting, tell_replay(shard, &reason)).await {
        rt::Either::Left(broker) => broker?,
        rt::Either::Right(never) => match never {},
    };
    let guard = joined.map(|membership::Joined { inbox, request, guard, .. }| {
        inbox.serve(broker.clone());
        shard.spawn(removal::watch(broker.clone(), request, prepared.identity.clone())).detach();
        guard
    });
    if shard.id() == ShardId(0) {
        let newly_formed = Box::pin(enter_cluster(&broker, &prepared, guard, &reason)).await?;
        if prepared.lost.is_some() {
            offline::settle(&data).await?;
        }
        Box::pin(last_start::record(&broker)).await;
        Box::pin(users::follow_keys(&broker)).await;
        if let Some(room) = waiting_room {
            room.close().await;
        }
        broker.call_all(|broker| async move { broker.start_features() }).await;
        let [admin_port, metrics_port, schema_registry_port] = open_ports(&broker).await?;
        let cluster_id = broker.image().cluster_id();
        let unpinned = broker.nodes().membership().filter(|_| options.cluster_id.is_none());
        on_ready(Ready {
            node_id: prepared.identity.node_id,
            cluster_id,
            kafka_port: broker.port(),
            admin_port,
            metrics_port,
            schema_registry_port,
            flush: prepared.flush,
            flush_cost,
            newly_formed,
            id_to_pin: unpinned.map(|membership| membership.cluster.to_string()),
        });
    }
    Ok(broker)
}

fn open_waiting_room(
    shard: &Shard,
    options: &Options,
    reason: &Reason,
    inbox: &formation_driver::Inbox,
) -> Result<Option<WaitingRoom>, StartError> {
    reason.set("the start is under way");
    let room = WaitingRoom::open(shard, options, reason.clone(), Rc::new(inbox.clone()));
    let room = room.map_err(StartError::Port)?;
    if let Some(room) = room.as_ref().filter(|_| options.console) {
        room.serve(console::waiting_site);
    }
    Ok(room)
}

/// The part of a start that shard 0 does for the whole node, before any shard opens its log.
async fn prepare(
    shard: &Shard,
    data: &Dir,
    options: &Options,
) -> Result<(Prepared, String), StartError> {
    let mut more = Vec::new();
    for path in &options.more_data_dirs {
        more.push(shard.create_dir(path).await?);
    }
    if options.cluster.is_some() {
        aside::set_aside(data, &more).await?;
    }
    let offline = options.offline_data_dirs.len();
    let directories = Directories::open(shard, data, &options.more_data_dirs, offline).await?;
    let layout = Layout::open(shard, &directories, shard.count()).await?;
    let node_uuid = Uuid::from_bytes(layout.node);
    let node_id = options.settings.node().0;
    let identity = Identity::load_or_create(shard, data, node_id, node_uuid).await?;
    let adds_directories = validation::check_layout(&identity, &layout, &directories).await?;
    let (flush, cost) = match options.wal_flush {
        FlushMode::Dsync => (Flush::Dsync, "as configured".to_owned()),
        FlushMode::Fdatasync => (Flush::Fdatasync, "as configured".to_owned()),
        FlushMode::Probed => {
            let probe = wal::probe::probe(shard, data).await?;
            (probe.flush, format!("{} us per durable 4 KiB write", probe.cost().as_micros()))
        }
    };
    let layout = migrate(shard, data, options, &identity, layout, flush).await?;
    shards::shard::set_aside_superseded(&directories).await?;
    let adds_directories = adds_directories || directories.has_successors();
    let layout = if layout.shards == shard.count() && !adds_directories {
        layout
    } else {
        let (was, is) = (layout.shards, shard.count());
        if was != is {
            tracing::info!("the number of shards changes from {was} to {is}; the logs are moved");
        }
        if adds_directories {
            let count = directories.next().online().len();
            tracing::info!("the logs are distributed over {count} data directories");
        }
        let wal_options = options.wal_options(is, flush);
        let place = move |owner: Owner| shard_of(owner.group, is);
        layout.change(shard, &directories, is, wal_options, place).await?
    };
    let directories = directories.next();
    for id in 0..shard.count() {
        // Created here, one after the other, because the shards would create their parent directory at
        // the same time.
        layout.wal_dir_in(&directories, ShardId(id)).await?;
    }
    Ages::of(directories.online()).raise().await;
    let lost = offline::is_unsettled(data).await?.then_some(Corruption::DirectoryOffline);
    let directories = directories.all().iter().map(|data| data.path().to_owned()).collect();
    let remembered = retention::remember(data, &options.settings, identity.format_level).await?;
    let told = Vec::new();
    Ok((
        Prepared { identity, layout, directories, lost, flush, cluster: None, told, remembered },
        cost,
    ))
}

/// Brings the directory of an earlier release to today's formats.
async fn migrate(
    shard: &Shard,
    data: &Dir,
    options: &Options,
    identity: &Identity,
    layout: Layout,
    flush: Flush,
) -> Result<Layout, StartError> {
    // A start that is refused anyway leaves the directory to the old release.
    let is_refused = options.cluster.as_ref().is_some_and(|cluster| !growth::is_wanted(cluster));
    if is_refused && identity.founded && needs_migration(data, &layout).await? {
        return Err(FormationError::Alone.into());
    }
    let (node, uuid) = (NodeId(identity.node_id), identity.node_uuid);
    let node = migration::Node {
        member: Member { node, uuid, replica: META_OWNER.replica },
        is_formed: identity.founded,
        wal: options.wal_options(layout.shards, flush),
    };
    Ok(migration::run(shard, data, layout, node).await?)
}

async fn start_shard(
    shard: &Shard,
    options: &Arc<Options>,
    data: &Dir,
    prepared: &Prepared,
    membership: Option<Membership>,
) -> Result<Broker, StartError> {
    let layout = &prepared.layout;
    let with_log = shard.open_dir(&prepared.directories[layout.directory_of(shard.id())]).await?;
    let directory = layout.wal_dir(&with_log, shard.id()).await?;
    let wal_options = options.wal_options(shard.count(), prepared.flush);
    let (wal, recovered) =
        Wal::open(shard, directory, wal_options, layout.identity(shard.id())).await?;
    report(shard, &recovered);
    let start = lifecycle::Start {
        shard: shard.clone(),
        options: retention::with_remembered(options, &prepared.remembered),
        data: data.clone(),
        wal,
        recovered: recovered.replicas,
        lost: recovered.report.lost.or(prepared.lost),
        is_formed: prepared.identity.founded,
        membership,
    };
    let (backup, links) = (Rc::new(shards::backup::Backup), Rc::new(links::Links::default()));
    #[cfg(feature = "schema-registry")]
    let features: [Rc<dyn Feature>; 3] =
        [backup, links, Rc::new(registry::Registry::new(shard, options))];
    #[cfg(not(feature = "schema-registry"))]
    let features: [Rc<dyn Feature>; 2] = [backup, links];
    let broker = lifecycle::start(start, features.into()).await?;
    broker.use_format_level(prepared.identity.format_level);
    Ok(broker)
}

/// Logs the result of reading the write-ahead log.
fn report(shard: &Shard, recovered: &Recovered) {
    let report = &recovered.report;
    let affected = recovered.replicas.values().any(|replica| replica.corrupt.is_some());
    for corruption in &report.corruption {
        if affected || report.lost.is_some() {
            tracing::error!(
                "the write-ahead log of shard {} is damaged: {corruption}; each replica that this affects \
                 is offline, and the log says how it recovers",
                shard.id()
            );
        } else {
            // It stays there until its file is used again: after a repair, for example.
            tracing::info!(
                "a part of the write-ahead log of shard {} that no partition needs is damaged: {corruption}",
                shard.id()
            );
        }
    }
    if !report.fresh {
        let ended = if report.stopped { "stopped in order" } else { "not stopped in order" };
        let (records, files, took) = (report.records, report.files, report.took);
        tracing::info!(
            "write-ahead log of shard {}: read {records} records in {files} files within \
             {took:.1?}; {ended}",
            shard.id()
        );
    }
}

/// Waits for the metadata and registers this node, unless it is removed or turns out to be a copy. True if this node has
/// written the first command of a new cluster.
async fn enter_cluster(
    broker: &Broker,
    prepared: &Prepared,
    guard: Option<CopyGuard>,
    reason: &Reason,
) -> Result<bool, StartError> {
    let entering = async {
        let newly_formed =
            Box::pin(form_cluster(broker, broker.directories().first(), prepared, reason)).await?;
        demands::check(broker).await?;
        register(broker, &prepared.identity).await?;
        // The metadata is now at least as new as the registration.
        demands::check(broker).await?;
        demands::raise_if_alone(broker).await?;
        // If this fails, the broker repeats it later. Until then it keeps no less than the cluster.
        let _ = shards::retention::declare(broker, shards::api::audit::Origin::Start).await;
        while let Err(error) = broker.reserve_epochs().await {
            wait_after(broker, error).await?;
        }
        if let Some(guard) = &guard {
            guard.record_address().await;
        }
        Ok(newly_formed)
    };
    let rejected = async {
        match guard.as_ref().zip(broker.nodes().network()) {
            Some((guard, network)) => guard.rejected(network).await,
            None => std::future::pending().await,
        }
    };
    match rt::either(entering, rt::either(broker.controller().ended(), rejected)).await {
        rt::Either::Left(entered) => entered,
        rt::Either::Right(rt::Either::Left(end)) => Err(lifecycle::StartError::from(end).into()),
        rt::Either::Right(rt::Either::Right(rejection)) => Err(rejection.into()),
    }
}

/// Writes the first command of a new cluster; true if this node did.
async fn form_cluster(
    broker: &Broker,
    data: &Dir,
    prepared: &Prepared,
    reason: &Reason,
) -> Result<bool, StartError> {
    let identity = &prepared.identity;
    let controller = broker.controller();
    match rt::either(controller.ready(), report_waiting(broker, reason)).await {
        rt::Either::Left(ready) => ready.map_err(lifecycle::StartError::from)?,
        rt::Either::Right(never) => match never {},
    }
    let newly = !controller.image().is_formed();
    let members = membership::initial_members(prepared);
    let nodes: Vec<i32> = members.iter().map(|member| member.node.0).collect();
    if newly {
        let cluster_id = identity.cluster_id;
        let command = Command::FormCluster { cluster_id, feature_level: FEATURE_LEVEL, members };
        submit(broker, command).await?;
    }
    // Scripts wait for this line on each initial member, whichever of them wrote the command.
    if !identity.founded && nodes.contains(&identity.node_id) {
        tracing::info!("Bootstrapped __meta partition with cluster {nodes:?}");
    }
    // An earlier start may have crashed after it had created the cluster.
    let is_first_start = !identity.founded && nodes.contains(&identity.node_id);
    if newly || (is_first_start && controller.image().topics().len() == 0) {
        submit(broker, shards::config::dead_nodes::enable_by_default()).await?;
    }
    let is_alone = prepared.cluster.is_none();
    // A repair may have taken the metadata back.
    let level =
        if newly || (is_alone && !identity.founded) { FORMAT_LEVEL } else { identity.format_level };
    if level > broker.controller().image().format_level() {
        match is_alone {
            true => submit(broker, Command::SetFormatLevel { level }).await?,
            false => broker.shard().spawn(level::raise(broker.clone(), level)).detach(),
        }
    }
    let format_level = identity.format_level.max(broker.controller().image().format_level());
    let current = Identity { founded: true, format_level, ..identity.clone() };
    if current != *identity {
        // Each shard responds when it has opened its log. From then on, all of the logs must exist.
        broker.call_all(|_| std::future::ready(())).await;
        current.store(data).await?;
    }
    broker.shard().spawn(level::record(broker.clone(), data.clone(), current)).detach();
    Ok(newly)
}

/// Says how far the logs are read.
async fn tell_replay(shard: &Shard, reason: &Reason) -> Infallible {
    let progress = ReplayProgress::of(shard);
    loop {
        let (read, found) = progress.bytes();
        let (read, found) = (read >> 20, found >> 20);
        reason.set(format!("it reads its write-ahead log: {read} MiB of at most {found} MiB"));
        shard.sleep(LOOK_INTERVAL).await;
    }
}

/// Says which nodes are missing while this one waits for a majority of the cluster.
async fn report_waiting(broker: &Broker, reason: &Reason) -> Infallible {
    let mut report_at = broker.shard().now() + REPORT_INTERVAL;
    loop {
        let others = broker.nodes().network().map(|network| network.peers()).unwrap_or_default();
        let down = others.into_iter().filter(|node| !broker.nodes().is_alive(*node));
        let down: Vec<String> = down.map(|node| node.to_string()).collect();
        let text = match down.is_empty() {
            true => "a leader of the metadata, which the nodes elect now".to_owned(),
            false => {
                format!("a majority of the cluster; it cannot reach node {}", down.join(", node "))
            }
        };
        let problems = shards::shard::health::identity_problems(broker);
        let lines = problems.iter().map(|it| format!("\n  {}. {}", it.text, it.remedy));
        let text = text + &lines.collect::<String>();
        if broker.shard().now() >= report_at {
            report_at = broker.shard().now() + REPORT_INTERVAL;
            tracing::warn!("this node serves no clients yet: it waits for {text}");
            if !down.is_empty() {
                OnWaiting::call(broker.shard());
            }
        }
        reason.set_with(format!("it waits for {text}"), findings::of_member(broker));
        broker.shard().sleep(LOOK_INTERVAL).await;
    }
}

/// Has a command of the start carried out. Each of them may be repeated.
async fn submit(broker: &Broker, command: Command) -> Result<(), StartError> {
    while let Err(error) = broker.submit_for(Origin::Start, command.clone()).await {
        wait_after(broker, error).await?;
    }
    Ok(())
}

/// While the nodes of a cluster come and go, a change of the metadata can fail for a moment. Any other error
/// ends the start.
async fn wait_after(broker: &Broker, error: SubmitError) -> Result<(), StartError> {
    let is_passing = matches!(error, SubmitError::TimedOut | SubmitError::Unavailable(_));
    if !is_passing || broker.nodes().network().is_none() || broker.shutdown().has_begun() {
        return Err(error.into());
    }
    tracing::warn!("the start waits for the other nodes: {error}");
    OnWaiting::call(broker.shard());
    broker.shard().sleep(RETRY_PAUSE).await;
    Ok(())
}

async fn register(broker: &Broker, identity: &Identity) -> Result<(), StartError> {
    let options = broker.options();
    let endpoints = options.listeners().into_iter().map(|listener| Endpoint {
        name: listener.name,
        host: listener.advertised_host.unwrap_or_default(),
        port: listener.advertised_port,
    });
    let mut endpoints: Vec<_> = endpoints.collect();
    endpoints.extend(membership::raft_endpoint(options));
    let command = Command::RegisterBroker {
        node: NodeId(identity.node_id),
        node_uuid: identity.node_uuid,
        endpoints,
        rack: options.settings.rack().map(str::to_owned),
    };
    submit(broker, command).await?;
    let node = identity.node_id;
    tracing::info!("Successfully registered broker {node} in Raft metadata");
    // While one attempt fails, another node may make the changes.
    loop {
        let changes = users::missing_at_start(broker);
        if changes.is_empty() {
            return Ok(());
        }
        let is_again = options.security.creates_user_again;
        let setting = if is_again { "initial_user_again" } else { "initial_password_file" };
        let command = Command::ChangeAccess { changes };
        match broker.submit_for(Origin::Setting(setting), command).await {
            Ok(_) => return Ok(()),
            Err(error) => wait_after(broker, error).await?,
        }
    }
}

/// Opens the Kafka port on every shard, and the admin, metrics and schema registry ports on this one, if they are
/// configured, and returns their numbers. This node leads all of its partitions by now.
async fn open_ports(broker: &Broker) -> Result<[Option<u16>; 3], StartError> {
    if broker.options().console {
        console::install(broker).await;
    }
    let admin_port = match broker.options().admin_port {
        Some(port) => {
            let opened = when_free(broker, || listener::open_admin(broker, port)).await;
            Some(opened.map_err(|error| StartError::AdminPort { port, error })?)
        }
        None => None,
    };
    let metrics_port = match broker.options().metrics_port {
        Some(port) => {
            let opened = when_free(broker, || listener::open_metrics(broker, port)).await;
            Some(opened.map_err(|error| StartError::MetricsPort { port, error })?)
        }
        None => None,
    };
    let registry_port = match &broker.options().schema_registry {
        #[cfg(feature = "schema-registry")]
        Some(options) => {
            let (port, opened) = (
                options.address.port(),
                when_free(broker, || console::open_registry(broker, options)).await,
            );
            Some(opened.map_err(|error| StartError::SchemaRegistryPort { port, error })?)
        }
        _ => None,
    };
    let opened = broker.call_all(move |broker| async move { listener::open(&broker) }).await;
    for one in opened {
        one.map_err(StartError::Port)?;
    }
    tracing::info!("Bootstrap complete for node {}", broker.node_id());
    Ok([admin_port, metrics_port, registry_port])
}

/// The waiting room may have had this port, and io_uring releases a socket a moment after it is closed.
async fn when_free(broker: &Broker, open: impl Fn() -> io::Result<u16>) -> io::Result<u16> {
    let until = broker.shard().now() + PORT_TIMEOUT;
    loop {
        match open() {
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse && broker.shard().now() < until =>
            {
                broker.shard().sleep(PORT_TIMEOUT / 100).await
            }
            bound => return bound,
        }
    }
}
