//! What the handlers of metadata and administration need from the broker. They run on the shard of
//! the connection.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use metadata::{Broker, Command, GroupId, Image, NodeId, Outcome, TopicId};
use net::audit::Origin;
use net::ConnectionContext;

use crate::cluster::replica_recovery::replacement::ReplaceError;
use crate::config::{Options, Settings};
pub use crate::shard::cluster_view::Leadership;
pub use crate::shard::controller::quorum::{Quorum, Voter};
use crate::shard::leaders::leader_moves::{LeaderMove, MoveError};

pub use metadata::SubmitError;

/// The broker, as these handlers use it.
pub trait Admin {
    /// Lets the other tasks of the shard run during a long loop. None without a shard.
    fn yielder(&self) -> Option<rt::Yielder<'_>> {
        None
    }

    /// The operator's settings of this node.
    fn settings(&self) -> &Settings;

    /// Whether requests are authorized by ACLs.
    fn has_acls(&self) -> bool {
        false
    }

    /// Whether this node has a listener for anonymous clients, and no ACL restricts them.
    fn admits_anonymous_super_users(&self) -> bool {
        false
    }

    /// Whether this node enforces ACLs, and exempts a user from them.
    fn is_super_user(&self, _user: &str) -> bool {
        false
    }

    fn profile(&self) -> crate::config::Profile {
        crate::config::Profile::DEFAULT
    }

    /// The setting by which a feature of this node keeps its state in this topic, if one does.
    fn setting_that_uses(&self, _topic: &str) -> Option<&'static str> {
        None
    }

    /// The number of this node's shards.
    fn shards(&self) -> u16 {
        1
    }

    /// The metadata that this shard serves now.
    fn image(&self) -> Arc<Image>;

    /// Executes a command of `__meta`. Resolves when every shard serves the new image and
    /// * created partitions have a leader and accept Produce, unless they cannot elect one soon;
    /// * requests that waited for deleted topics have ended, and their committed offsets are not
    ///   shown any more.
    ///
    /// After `timeout` the outcome is unknown: the command may still take place.
    fn submit(
        &self,
        origin: Origin,
        command: Command,
        timeout: Duration,
    ) -> impl Future<Output = Result<Outcome, SubmitError>>;

    /// A share group is about to get a delay, which must not apply to the records that it has already.
    fn note_backlog(&self, _group: &str) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Records that a user has chosen replicas of these topics, which need not exist yet.
    fn mark_manual(&self, _topics: Vec<TopicId>) -> impl Future<Output = Result<(), SubmitError>> {
        std::future::ready(Ok(()))
    }

    /// A topic is about to be created, which may be the first one of a new cluster.
    fn expect_topic(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Raises the format level if every member supports it, or only checks that.
    fn raise_format_level(
        &self,
        level: u16,
        only_check: bool,
    ) -> impl Future<Output = Result<(), SubmitError>> {
        let command = (!only_check).then_some(Command::SetFormatLevel { level });
        async move {
            let Some(command) = command else { return Ok(()) };
            self.submit(Origin::Request, command, SUBMIT_TIMEOUT).await.map(drop)
        }
    }

    /// The leader of a group, `__meta` included, as far as this shard knows. Never waits.
    fn leadership(&self, group: GroupId) -> Leadership;

    /// Who probably leads a partition that this node has led, if this node is isolated from the others. Some
    /// clients ask the node again that they have asked last: "no leader" would keep them here.
    fn probable_leader(&self, _: GroupId) -> Option<NodeId> {
        None
    }

    /// Has other nodes lead groups; the results in the order of `moves`. This node shows the new leaders.
    fn move_leaders(
        &self,
        moves: &[LeaderMove],
        timeout: Duration,
    ) -> impl Future<Output = Vec<Result<(), MoveError>>>;

    /// Gives up a dead node, unless a partition has no majority without it.
    fn replace_node(&self, node: NodeId) -> impl Future<Output = Result<(), ReplaceError>> {
        async move {
            self.submit(Origin::Request, Command::UnregisterBroker { node }, SUBMIT_TIMEOUT)
                .await?;
            Ok(())
        }
    }

    /// Has those of these groups that have no majority go on with their best replica. Returns the groups of which no
    /// replica runs, and those that have a majority after all.
    fn elect_unclean(
        &self,
        groups: Vec<GroupId>,
    ) -> impl Future<Output = Result<(Vec<GroupId>, Vec<GroupId>), SubmitError>> {
        std::future::ready(Ok((groups, Vec::new())))
    }

    /// Whether clients may be sent to a registered broker; to this node they may until it drains.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Whether a broker has enough free disk space to be preferred for new partitions.
    fn has_space(&self, _node: NodeId) -> bool {
        true
    }

    /// Whether new partitions use a broker only if there are too few others.
    fn is_avoided(&self, node: NodeId) -> bool {
        !self.has_space(node)
    }

    /// Whether Metadata lists a registered broker. It does for a while after the broker has gone.
    fn is_listed(&self, node: NodeId) -> bool {
        self.is_alive(node)
    }

    /// For how long this node has not heard from a broker.
    fn absence(&self, _node: NodeId) -> Duration {
        Duration::MAX
    }

    /// The address of `broker` for the client of the connection `context`; `None` if the broker has
    /// none for it.
    fn host(&self, broker: &Broker, context: &ConnectionContext) -> Option<Host>;

    /// The largest record batch that all nodes accept, even if a topic allows more.
    fn batch_max_bytes(&self) -> u64;

    /// Sixteen random bytes for a topic id.
    fn entropy(&self) -> [u8; 16];

    /// The replicas of `__meta`; may ask shard 0.
    fn quorum(&self) -> impl Future<Output = Quorum>;
}

/// The address of a broker for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub name: String,
    pub port: u16,
}

impl Host {
    /// See [`Admin::host`]. The options are those of this node.
    pub(crate) fn of(
        broker: &Broker,
        context: &ConnectionContext,
        options: &Options,
    ) -> Option<Host> {
        if broker.id != options.settings.node() {
            let endpoint =
                broker.endpoint(&context.listener).filter(|endpoint| !endpoint.host.is_empty())?;
            return Some(Host { name: endpoint.host.clone(), port: endpoint.port });
        }
        let own = options.listeners().into_iter().find(|it| *it.name == *context.listener)?;
        // If advertised_addr is not set, the address to which this client has connected is one that
        // works for it, also through containers and tunnels.
        let reached = || context.local.ip().to_canonical().to_string();
        Some(Host { name: own.advertised_host.unwrap_or_else(reached), port: own.advertised_port })
    }
}

/// The timeout of commands whose request has none.
pub(crate) const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
