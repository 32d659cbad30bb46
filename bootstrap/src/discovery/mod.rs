//! How this node finds the others: in DNS, by gossip, at a cloud provider, or where nodes register. On shard 0, for
//! as long as it runs, since nodes move and appear late.
//!
//! Each method reports addresses to the formation driver (`places.rs`). Who is at an address, and whether those
//! nodes form a cluster, is none of its business. But what it reports must never shrink while this node belongs to no
//! cluster: a node that is silent now may have formed one.

mod dns;
mod either;
mod gossip;
mod registries;
mod steadiness;

use std::time::Duration;

use formation::InitialMembers;
use replication::Network;
use rt::Shard;
use shards::config::{DiscoveryOptions, Method, PeerOptions};
use shards::connections::waiting::Reason;
use shards::nodes::raft_address;
use uuid::Uuid;

use crate::formation_driver::{FormationError, Inbox};
use crate::places::{Places, Search};

pub use registries::check_provider;

/// The method's name in messages if the addresses are configured.
const ADDRESSES: &str = "`retry_join`";

/// A method that is ready to look.
pub(crate) struct Finder {
    way: Way,
    initial_members: InitialMembers,
}

enum Way {
    Dns(dns::Records),
    Gossip(gossip::Talk),
    /// Raft addresses, of which some may turn out to be gossip addresses.
    Addresses(Vec<String>, Option<either::Undecided>),
    Provider(registries::Watch),
    Enrolment(registries::Enrolled),
}

/// This node, as the others are to find it.
pub(crate) struct Own<'a> {
    pub peer: &'a PeerOptions,
    pub uuid: Uuid,
    pub cluster_name: &'a str,
    /// Whether it belongs to a cluster already.
    pub is_member: bool,
    pub signer: Option<std::sync::Arc<dyn rt::AwsSigner>>,
    pub timings: shards::config::Timings,
}

impl Own<'_> {
    pub(crate) fn address(&self) -> String {
        raft_address(&self.peer.host, self.peer.raft_port)
    }
}

impl Finder {
    /// Opens what the method needs. A server in which the nodes register also decides who the initial members are.
    pub(crate) async fn open(
        shard: &Shard,
        options: &DiscoveryOptions,
        own: &Own<'_>,
        reason: &Reason,
    ) -> Result<Finder, FormationError> {
        let mut initial_members = expected(options.forms_cluster, options.expected);
        let way = match &options.method {
            Method::Dns { srv, server } => {
                if options.forms_cluster && options.expected == 0 {
                    initial_members = InitialMembers::Named;
                }
                Way::Dns(dns::Records::new(srv, *server, initial_members, options.expected, own))
            }
            Method::Gossip(gossip) => Way::Gossip(gossip::Talk::open(shard, gossip, own)?),
            Method::Addresses(addresses) => Way::Addresses(addresses.clone(), None),
            Method::AddressesOrGossip { addresses, gossip } => {
                Way::Addresses(addresses.clone(), Some(either::Undecided::new(shard, gossip, own)))
            }
            Method::Provider { text, environment } => {
                let provider = registries::Watch::new(text, environment, own);
                Way::Provider(provider.map_err(FormationError::Provider)?)
            }
            Method::Enrolment(url) => {
                let enrolled = registries::Enrolled::enter(shard, url, own, reason).await;
                initial_members = expected(enrolled.roll.is_first, enrolled.roll.size);
                Way::Enrolment(enrolled)
            }
        };
        Ok(Finder { way, initial_members })
    }

    pub(crate) fn initial_members(&self) -> InitialMembers {
        self.initial_members
    }

    /// Says what is missing before anything is found. Until then this node forms no cluster.
    pub(crate) fn announce(&self, places: &mut Places, own: &Own<'_>) {
        match &self.way {
            Way::Dns(records) => places.search(dns::DNS, records.search(&own.address())),
            Way::Gossip(talk) => talk.announce(places),
            Way::Addresses(addresses, undecided) => {
                undecided.iter().for_each(|undecided| undecided.announce(places));
                let addresses = addresses.iter().cloned().collect();
                places.search(
                    ADDRESSES,
                    Search { addresses, is_configured: true, ..Search::default() },
                );
            }
            Way::Provider(provider) => provider.announce(places),
            Way::Enrolment(enrolled) => enrolled.announce(places),
        }
    }

    /// Looks for as long as the shard runs.
    pub(crate) async fn watch(self, shard: Shard, network: Network, inbox: Inbox) {
        match self.way {
            Way::Dns(records) => records.watch(shard, inbox).await,
            Way::Gossip(talk) => talk.watch(shard, inbox).await,
            Way::Addresses(_, Some(undecided)) => undecided.watch(shard, network, inbox).await,
            Way::Addresses(_, None) => {}
            Way::Provider(provider) => provider.watch(shard, inbox).await,
            Way::Enrolment(enrolled) => enrolled.watch(shard, inbox).await,
        }
    }
}

/// This number of nodes forms the cluster; `forms_cluster` says whether this one may be among them.
fn expected(forms_cluster: bool, count: u16) -> InitialMembers {
    match forms_cluster {
        true => InitialMembers::Expected(count),
        false => InitialMembers::Others,
    }
}

/// Between two requests while nodes are missing.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
