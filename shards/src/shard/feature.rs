//! The interface through which a feature plugs into the broker, so that the broker need not know it.
//!
//! Each shard has its own instance of a [`Feature`], which holds the feature's state there. A feature's tasks end with the
//! shard, and [`Broker::shutdown`] tells them earlier. Produce and Fetch call no feature; they ask only the [`Archive`], and the
//! validator of a topic that checks schemas.

use std::any::Any;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use log::Offset;
use net::http::site::Site;
use net::{HttpRequest, HttpResponse, LocalFuture};

use super::health::Problem;
use super::rpc::RpcHandler;
use super::samples::Samples;
use super::validators::Validator;
use super::Broker;
use crate::config::schema_rules::SchemaRules;
use crate::partition::Partition;

pub trait Feature: Any {
    /// Asked once, when the feature is plugged in. At most one feature has an archive.
    fn archive(&self, _: &Broker) -> Option<Box<dyn Archive>> {
        None
    }

    /// Starts the feature's tasks. The node has opened its partitions, but not yet its ports.
    fn start(&self, _: &Broker) {}

    /// The RPCs to which it responds; see [`crate::rpcs`].
    ///
    /// Mark this and [`Feature::routes`] `#[inline(never)]`. Otherwise the crate that plugs the
    /// feature in compiles every handler again.
    fn rpcs(&self) -> &'static [RpcHandler] {
        &[]
    }

    /// What responds in place of some of those handlers, on a plaintext connection to a node that
    /// [distrusts its peers](crate::config::SecurityOptions::distrusts_peers).
    fn distrusted_rpcs(&self) -> &'static [RpcHandler] {
        &[]
    }

    /// Its paths for operators; see [`crate::routes`]. The broker checks the host and the sender, and audits changes.
    fn routes(&self) -> &'static [Route] {
        &[]
    }

    /// The same, with the access that each route declares; see [`crate::endpoints`].
    fn endpoints(&self) -> &'static [Endpoint] {
        &[]
    }

    /// Takes a path for which the feature makes those checks itself.
    fn site(&self, _: &Broker, _path: &str) -> Option<Site> {
        None
    }

    /// Judges the batches of one topic on this shard, for as long as the topic has these rules.
    fn validator(&self, _topic: &Arc<str>, _: SchemaRules) -> Option<Box<dyn Validator>> {
        None
    }

    /// The topic in which it keeps its state.
    fn state_topic(&self, _: &Broker) -> Option<StateTopic> {
        None
    }

    /// Adds the metrics of this shard.
    fn metrics(&self, _: &Broker, _: &mut Samples) {}

    /// What is wrong on this node. Only one shard is asked, and it must not wait.
    fn problems(&self, _: &Broker) -> Vec<Problem> {
        Vec::new()
    }
}

/// An ordinary topic with one compacted partition, to whose records those of other topics may refer. So a backup notes
/// its end last.
#[derive(Clone, Copy, Debug)]
pub struct StateTopic {
    pub name: &'static str,
    /// The setting by which this node uses the topic, if it does. Then it creates the topic with the replicas of an
    /// internal one, and refuses to delete it, to add partitions and to give it another cleanup policy.
    pub setting: Option<&'static str>,
}

/// A copy of the partitions outside the node's disks, with which their logs must stay in step.
pub trait Archive: Any {
    /// Reads the records that only the archive has.
    fn reader(&self) -> &backup::Reader;

    /// Whether the cluster serves no clients, because it is being restored or may have to be.
    fn keeps_clients_out(&self, broker: &Broker) -> bool;

    /// Whether a node is stopping, or is down after a clean stop. Otherwise the next result is no.
    fn knows_stops(&self) -> bool;

    /// Whether a partition loses its majority with such nodes. The archive could not copy a commit there.
    fn is_held_for_stop(&self, broker: &Broker, partition: &metadata::Partition) -> bool;

    /// A commit marker has just been appended to this partition, and is not committed yet.
    fn note_commit_marker(&self, partition: &Partition);

    /// How far a compaction pass may go. None if it must wait; otherwise [`Archive::end_compaction`] follows.
    fn begin_compaction(&self, broker: &Broker, partition: &Partition) -> Option<CompactionBounds>;

    fn end_compaction(&self);
}

#[derive(Clone, Copy, Debug)]
pub struct CompactionBounds {
    /// Later records must not replace earlier ones, because the restore point that is under way does not have them.
    pub stable: Offset,
    /// Delete horizons are set only below this offset.
    pub segments_end: Offset,
}

pub type Route = net::http::router::Route<fn(Broker, HttpRequest) -> LocalFuture<HttpResponse>>;

/// A route that declares who may use it.
pub type Endpoint =
    net::http::router::Route<(Access, fn(Broker, HttpRequest) -> LocalFuture<HttpResponse>)>;

/// The kinds of routes. `http/gate.rs` says what each demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A health check. An unauthenticated client gets its status code, but no names.
    Probe,
    /// Commands learn from its response what the port demands. So a refusal is expected, and not logged.
    Greeting,
    /// Metrics, which the metrics port serves too.
    Monitor,
    Read,
    Change,
    /// It needs a user whenever clients are restricted.
    ReadSecurity,
    ChangeSecurity,
}

/// A table of [`Route`]s: `routes! { broker, request; GET "/path" => respond(&broker, &request).await; }`.
#[macro_export]
macro_rules! routes {
    ($broker:ident, $request:ident; $($method:ident $path:literal => $response:expr;)*) => {
        const { &[$($crate::shard::feature::Route {
            method: stringify!($method),
            path: $path,
            handler: |$broker, $request| Box::pin(async move {
                let _ = (&$broker, &$request);
                $response
            }),
        }),*] }
    };
}

/// A table of [`Endpoint`]s: `endpoints! { broker, request; GET "/path" Read => respond(&broker).await; }`.
#[macro_export]
macro_rules! endpoints {
    ($broker:ident, $request:ident; $($method:ident $path:literal $access:ident => $response:expr;)*) => {
        const { &[$($crate::shard::feature::Endpoint {
            method: stringify!($method),
            path: $path,
            handler: ($crate::shard::feature::Access::$access, |$broker, $request| Box::pin(async move {
                let _ = (&$broker, &$request);
                $response
            })),
        }),*] }
    };
}

/// The features of one shard.
#[derive(Default)]
pub(crate) struct Features {
    all: RefCell<Vec<Rc<dyn Feature>>>,
    /// By the number of their RPC.
    handlers: RefCell<BTreeMap<u16, RpcHandler>>,
    distrusted_handlers: RefCell<BTreeMap<u16, RpcHandler>>,
    archive: OnceCell<Box<dyn Archive>>,
}

impl Features {
    pub(crate) fn all(&self) -> Vec<Rc<dyn Feature>> {
        self.all.borrow().clone()
    }

    pub(crate) fn handler(&self, number: u16) -> Option<RpcHandler> {
        self.handlers.borrow().get(&number).copied()
    }

    /// None if the RPC has the same handler for every sender.
    pub(crate) fn distrusted_handler(&self, number: u16) -> Option<RpcHandler> {
        self.distrusted_handlers.borrow().get(&number).copied()
    }

    fn add(&self, feature: Rc<dyn Feature>) {
        for handler in feature.rpcs() {
            let number = handler.id as u16;
            let taken = self.handlers.borrow_mut().insert(number, *handler);
            assert!(taken.is_none(), "two RPC handlers have the number {number}");
        }
        for handler in feature.distrusted_rpcs() {
            assert!(feature.rpcs().iter().any(|it| it.id == handler.id), "it replaces a handler");
            self.distrusted_handlers.borrow_mut().insert(handler.id as u16, *handler);
        }
        self.all.borrow_mut().push(feature);
    }
}

impl Broker {
    /// Adds a feature to this shard.
    ///
    /// # Panics
    /// If one of its RPCs already has a handler, or if it brings a second archive.
    pub fn plug_in(&self, feature: Rc<dyn Feature>) {
        if let Some(archive) = feature.archive(self) {
            assert!(self.features().archive.set(archive).is_ok(), "a node has one archive");
        }
        self.features().add(feature);
    }

    /// Starts the features that this shard has by now.
    pub fn start_features(&self) {
        self.features().all().iter().for_each(|feature| feature.start(self));
    }

    /// This shard's instance of a feature, if it is plugged in.
    pub fn feature<F: Feature>(&self) -> Option<Rc<F>> {
        let all = self.features().all.borrow();
        all.iter().find_map(|feature| (Rc::clone(feature) as Rc<dyn Any>).downcast().ok())
    }

    pub(crate) fn state_topics(&self) -> Vec<StateTopic> {
        self.features().all().iter().filter_map(|feature| feature.state_topic(self)).collect()
    }

    pub(crate) fn archive(&self) -> Option<&dyn Archive> {
        self.features().archive.get().map(Box::as_ref)
    }

    /// Whether the cluster is being restored, or may have to be.
    pub fn keeps_clients_out(&self) -> bool {
        self.archive().is_some_and(|archive| archive.keeps_clients_out(self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::rpc::{Rpc, RpcId};

    const ECHO: Rpc<u64, u64> = Rpc::binary(RpcId::WriteMarker);

    struct Echo;

    impl Feature for Echo {
        fn rpcs(&self) -> &'static [RpcHandler] {
            crate::rpcs! { broker; ECHO, Any, number => Some(number); }
        }
    }

    #[test]
    #[should_panic(expected = "have the number 7")]
    fn an_rpc_number_is_taken_once() {
        let features = Features::default();
        features.add(Rc::new(Echo));
        assert!(features.handler(7).is_some() && features.handler(8).is_none());
        features.add(Rc::new(Echo));
    }
}
