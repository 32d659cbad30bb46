//! Links: a cluster follows topics and committed offsets of another one, at the same offsets, until they are promoted.
//!
//! The source sees an ordinary consumer. Each shard copies the partitions that it leads (`copy`). The controller creates
//! the topics, copies the committed offsets and leads promotions (`control`). `docs/internals/links.md` has the rules.

mod control;
mod copy;
pub mod documents;
mod http;
mod metrics;
mod notes;
mod rpcs;
mod source;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use shards::shard::feature::{Endpoint, Feature};
use shards::shard::health::Problem;
use shards::shard::rpc::RpcHandler;
use shards::shard::samples::Samples;
use shards::{Broker, META_SHARD};
use wal::GroupId;

pub use source::is_link_name;

type ByLink<T> = RefCell<BTreeMap<Arc<str>, T>>;

/// The feature, with its state on one shard.
#[derive(Default)]
pub struct Links {
    /// The partitions that this shard copies now.
    partitions: RefCell<BTreeMap<GroupId, Rc<copy::Mirrored>>>,
    counts: ByLink<metrics::Counts>,
    /// On shard 0: when the node's rate allows the next fetch.
    paid_until: ByLink<rt::Instant>,
    /// On shard 0 of the controller.
    views: ByLink<Rc<control::View>>,
    /// The controller gives a copy to each of its shards.
    problems: RefCell<Vec<String>>,
}

impl Links {
    fn of(broker: &Broker) -> Rc<Links> {
        broker.feature().expect("the feature is plugged into every shard")
    }
}

impl Feature for Links {
    fn start(&self, broker: &Broker) {
        broker.shard().spawn(copy::run(broker.clone())).detach();
        if broker.shard().id() == META_SHARD {
            broker.shard().spawn(control::run(broker.clone())).detach();
        }
    }

    #[inline(never)]
    fn rpcs(&self) -> &'static [RpcHandler] {
        rpcs::HANDLERS
    }

    #[inline(never)]
    fn endpoints(&self) -> &'static [Endpoint] {
        http::ROUTES
    }

    fn metrics(&self, broker: &Broker, samples: &mut Samples) {
        metrics::add(broker, self, samples);
    }

    fn problems(&self, broker: &Broker) -> Vec<Problem> {
        let problem = |text: &String| Problem::of_link(broker.node_id(), text.clone());
        self.problems.borrow().iter().map(problem).collect()
    }
}
