//! The schema registry: Confluent's REST API over the records of the topic `_schemas`.
//!
//! Shard 0 of a node with `schema_registry_port` replays that topic into memory (`log`, `state`) and responds to requests
//! (`routes`, `service`). Parsing, checking and listing run on plain threads. The port and its logins belong to the
//! console. `docs/internals/schemas.md` has the rules that keep an id unique.

mod contract;
mod decoder;
mod error;
mod log;
mod names;
mod records;
mod routes;
mod service;
mod state;
mod stored;

use std::rc::Rc;

use shards::shard::feature::{Call, Feature, StateTopic};
use shards::shard::health::Problem;
use shards::shard::samples::Samples;
use shards::{Broker, META_SHARD};

pub use decoder::{Decoded, Decoder};
pub use service::{Request, Response, Service};

/// The topic that has all state.
pub const TOPIC: &str = "_schemas";

/// The feature on one shard. Every node has it, since any of them may lead the topic.
pub struct Registry {
    /// Only on shard 0 of a node with the port.
    local: Option<Rc<service::Local>>,
    reservation: log::leader::Reservation,
}

impl Registry {
    pub fn new(shard: &rt::Shard, options: &shards::config::Options) -> Registry {
        let serves = options.schema_registry.is_some() && shard.id() == META_SHARD;
        Registry { local: serves.then(Rc::default), reservation: Default::default() }
    }
}

impl Feature for Registry {
    fn start(&self, broker: &Broker) {
        if let Some(service) = Service::of(broker) {
            broker.shard().spawn(service.follow()).detach();
        }
    }

    #[inline(never)]
    fn calls(&self) -> &'static [Call] {
        log::leader::CALLS
    }

    fn state_topic(&self, broker: &Broker) -> Option<StateTopic> {
        let setting = broker.options().schema_registry.as_ref().map(|_| "schema_registry_port");
        Some(StateTopic { name: TOPIC, setting })
    }

    fn metrics(&self, _: &Broker, samples: &mut Samples) {
        self.local.iter().for_each(|local| local.add_metrics(samples));
    }

    fn problems(&self, broker: &Broker) -> Vec<Problem> {
        let text = broker.options().schema_registry.as_ref().and_then(|_| service::trouble(broker));
        Vec::from_iter(text.map(|text| Problem::of_schema_registry(broker.node_id(), text)))
    }
}
