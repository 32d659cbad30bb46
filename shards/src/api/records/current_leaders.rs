//! Names the current leader of a partition to clients that have asked another node (KIP-951), so that
//! they need not ask for the metadata first.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use metadata::NodeId;
use net::wire::{Leader, NodeEndpoint};
use net::{ConnectionContext, ErrorCode};
use wal::GroupId;

use crate::api::Host;
use crate::config::Options;
use crate::shard::cluster_view::ClusterView;

/// The longest delay of a response during a leadership transfer, which takes a few round trips.
pub(super) const SUCCESSOR_WAIT_MAX: Duration = Duration::from_millis(500);
pub(super) const SUCCESSOR_INTERVAL: Duration = Duration::from_millis(2);

/// Whether this node has rejected a request, but still is the last leader that it knows. The response
/// should wait until it can name the next one: Metadata would repeat this node, and franz-go then
/// waits five seconds before it asks again.
pub(super) fn awaits_successor(
    cluster: &ClusterView,
    error: ErrorCode,
    group: Option<GroupId>,
) -> bool {
    error == ErrorCode::NotLeaderOrFollower
        && group.is_some_and(|group| cluster.leadership(group).leader == Some(cluster.nodes.own()))
}

/// The leaders that one response names, with their addresses.
pub(crate) struct CurrentLeaders<'a> {
    cluster: &'a ClusterView,
    options: &'a Options,
    context: Rc<ConnectionContext>,
    endpoints: BTreeMap<NodeId, NodeEndpoint>,
}

impl<'a> CurrentLeaders<'a> {
    pub(crate) fn new(
        cluster: &'a ClusterView,
        options: &'a Options,
        context: &Rc<ConnectionContext>,
    ) -> CurrentLeaders<'a> {
        CurrentLeaders { cluster, options, context: context.clone(), endpoints: BTreeMap::new() }
    }

    /// The leader of a partition, if `error` says that the client has an old leader or epoch, and this node knows better.
    pub(crate) fn after(&mut self, error: ErrorCode, group: Option<GroupId>) -> Option<Leader> {
        let is_fenced = error == ErrorCode::FencedLeaderEpoch;
        let group = group.filter(|_| is_fenced || error == ErrorCode::NotLeaderOrFollower)?;
        let known = self.cluster.leadership(group);
        let node = known.leader.filter(|node| is_fenced || *node != self.cluster.nodes.own())?;
        let image = self.cluster.metadata.image();
        let registered = image.broker(node).filter(|_| self.cluster.accepts_clients(node))?;
        let host = Host::of(registered, &self.context, self.options)?;
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let endpoint = NodeEndpoint {
            node_id: node.0,
            host: text(&host.name),
            port: host.port.into(),
            rack: registered.rack.as_deref().map(text),
        };
        self.endpoints.insert(node, endpoint);
        Some(Leader { id: node.0, epoch: known.epoch })
    }

    pub(crate) fn endpoints(self) -> Vec<NodeEndpoint> {
        self.endpoints.into_values().collect()
    }
}
