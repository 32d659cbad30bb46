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

use bytes::Bytes;
use log::Offset;
use net::http::site::Site;
use net::{HttpAnswer, HttpRequest, LocalFuture};

use super::health::Problem;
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

    /// The calls of other nodes to which it responds; see [`crate::calls`].
    ///
    /// Mark this and [`Feature::routes`] `#[inline(never)]`. Otherwise the crate that plugs the
    /// feature in compiles every handler again.
    fn calls(&self) -> &'static [Call] {
        &[]
    }

    /// What responds in place of some of those calls, on a plaintext connection to a node that
    /// [distrusts its peers](crate::config::SecurityOptions::distrusts_peers).
    fn distrusted_calls(&self) -> &'static [Call] {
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

    /// Whether a node is stopping, or is down after a clean stop. Otherwise the next answer is no.
    fn knows_stops(&self) -> bool;

    /// Whether a partition loses its majority with such nodes. The archive could not copy a commit there.
    fn is_held_for_stop(&self, broker: &Broker, partition: &metadata::Partition) -> bool;

    /// A commit marker has just been appended to this partition, and is not committed yet.
    fn note_commit_marker(&self, partition: &Partition);

    /// How far a pass of compaction may go. None if it must wait; otherwise [`Archive::end_compaction`] follows.
    fn begin_compaction(&self, broker: &Broker, partition: &Partition) -> Option<CompactionBounds>;

    fn end_compaction(&self);
}

#[derive(Clone, Copy, Debug)]
pub struct CompactionBounds {
    /// Later records must not replace earlier ones, because the restore point that is under way does not have them.
    pub stable: Offset,
    /// Delete horizons are set only below this offset.
    pub sealed: Offset,
}

pub type Route = net::http::router::Route<fn(Broker, HttpRequest) -> LocalFuture<HttpAnswer>>;

/// A route that declares who may use it.
pub type Endpoint =
    net::http::router::Route<(Access, fn(Broker, HttpRequest) -> LocalFuture<HttpAnswer>)>;

/// The kinds of routes. `http/gate.rs` says what each demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A health check. A stranger gets its status code, but no names.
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

/// One kind of call between nodes. `node/calls.rs` lists the numbers that are taken.
#[derive(Clone, Copy)]
pub struct Call {
    pub kind: u16,
    pub shard: Responder,
    /// None rejects the call.
    pub respond: fn(Broker, Bytes) -> LocalFuture<Option<Bytes>>,
}

/// The shards that respond to a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Responder {
    Any,
    Meta,
}

/// A table of [`Call`]s: `calls! { broker, body; KIND, Meta => respond(&broker, &body).await; }`.
#[macro_export]
macro_rules! calls {
    ($broker:ident, $body:ident; $($kind:expr, $shard:ident => $response:expr;)*) => {
        const { &[$($crate::shard::feature::Call {
            kind: $kind,
            shard: $crate::shard::feature::Responder::$shard,
            respond: |$broker, $body| Box::pin(async move {
                let _ = (&$broker, &$body);
                $response
            }),
        }),*] }
    };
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
    calls: RefCell<BTreeMap<u16, Call>>,
    distrusted_calls: RefCell<BTreeMap<u16, Call>>,
    archive: OnceCell<Box<dyn Archive>>,
}

impl Features {
    pub(crate) fn all(&self) -> Vec<Rc<dyn Feature>> {
        self.all.borrow().clone()
    }

    pub(crate) fn call(&self, kind: u16) -> Option<Call> {
        self.calls.borrow().get(&kind).copied()
    }

    /// None if the call is the same for every caller.
    pub(crate) fn distrusted_call(&self, kind: u16) -> Option<Call> {
        self.distrusted_calls.borrow().get(&kind).copied()
    }

    fn add(&self, feature: Rc<dyn Feature>) {
        for call in feature.calls() {
            let taken = self.calls.borrow_mut().insert(call.kind, *call);
            assert!(taken.is_none(), "two calls between nodes have the number {}", call.kind);
        }
        for call in feature.distrusted_calls() {
            assert!(feature.calls().iter().any(|it| it.kind == call.kind), "it replaces a call");
            self.distrusted_calls.borrow_mut().insert(call.kind, *call);
        }
        self.all.borrow_mut().push(feature);
    }
}

impl Broker {
    /// Adds a feature to this shard.
    ///
    /// # Panics
    /// If the number of one of its calls is taken, or if it brings a second archive.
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

    struct Echo;

    impl Feature for Echo {
        fn calls(&self) -> &'static [Call] {
            calls! { broker, body; 7, Any => Some(body); }
        }
    }

    #[test]
    #[should_panic(expected = "have the number 7")]
    fn a_call_number_is_taken_once() {
        let features = Features::default();
        features.add(Rc::new(Echo));
        assert!(features.call(7).is_some() && features.call(8).is_none());
        features.add(Rc::new(Echo));
    }
}
