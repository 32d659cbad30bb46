//! The schema registry: Confluent's REST API over the records of the topic `_schemas`.
//!
//! Shard 0 of a node with `schema_registry_port` replays that topic into memory (`log`, `state`) and responds to requests
//! (`routes`, `service`). Parsing, checking and listing run on plain threads. The port and its logins belong to the
//! console. `docs/internals/schemas.md` has the rules that keep an id unique. `validation` judges the batches of topics
//! that check schemas, on every node.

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
mod validation;

use std::rc::Rc;
use std::sync::Arc;

use shards::config::schema_rules::SchemaRules;
use shards::shard::feature::{Feature, StateTopic};
use shards::shard::health::Problem;
use shards::shard::rpc::RpcHandler;
use shards::shard::samples::Samples;
use shards::shard::validators::Validator;
use shards::{Broker, META_SHARD};

pub use decoder::{Decoded, Decoder, Encoder, Unencodable};
use log::follower::Follower;
pub use service::{Request, Response, Service};
use validation::keeper::Keeper;
use validation::{TopicValidator, Validation};

/// The topic that has all state.
pub(crate) const TOPIC: &str = "_schemas";

/// The feature on one shard. Every node has it, since any of them may lead the topic.
pub struct Registry {
    /// Only on shard 0 of a node with the port.
    local: Option<Rc<service::Local>>,
    reservation: log::leader::Reservation,
    validation: Rc<Validation>,
    /// Only on shard 0.
    keeper: Option<Rc<Keeper>>,
}

impl Registry {
    pub fn new(shard: &rt::Shard, options: &shards::config::Options) -> Registry {
        let follower = (shard.id() == META_SHARD).then(|| Rc::new(Follower::new(shard)));
        let served = follower.clone().filter(|_| options.schema_registry.is_some());
        Registry {
            local: served.map(|it| Rc::new(service::Local::new(it))),
            reservation: Default::default(),
            validation: Rc::new(Validation::new(shard)),
            keeper: follower.map(|it| Rc::new(Keeper::new(it))),
        }
    }
}

impl Feature for Registry {
    fn start(&self, broker: &Broker) {
        if let Some(service) = Service::of(broker) {
            broker.shard().spawn(service.follow()).detach();
        }
    }

    #[inline(never)]
    fn rpcs(&self) -> &'static [RpcHandler] {
        log::leader::HANDLERS
    }

    fn validator(&self, topic: &Arc<str>, rules: SchemaRules) -> Option<Box<dyn Validator>> {
        Some(Box::new(TopicValidator::new(self.validation.clone(), topic.clone(), rules)))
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
        let text = text.or_else(|| {
            let topic = broker
                .validators()
                .any_topic()
                .filter(|_| broker.image().topic(TOPIC).is_none())?;
            Some(format!(
                "the topic {topic} validates its records, but {TOPIC} does not exist, so none is \
                 valid: register its schemas, or restore {TOPIC}"
            ))
        });
        Vec::from_iter(text.map(|text| Problem::of_schema_registry(broker.node_id(), text)))
    }
}
