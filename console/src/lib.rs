//! The console: its pages, and the JSON interface under `/api/v1` that `openapi.yaml` describes.
//!
//! It changes nothing by itself. Changes and records are Kafka requests, which pass the broker's
//! handlers, ACLs, quotas and audit log in the name of the caller (`kafka.rs`). Figures for which
//! Kafka has no request come from `observe`, and the same ACLs filter them.
//!
//! The shard of a connection reads the request, and shard 0 responds to it. Nothing is stored on disk.

mod access;
mod api;
mod cached;
mod error;
mod http;
mod kafka;
mod nodes;
mod observe;
#[cfg(feature = "schema-registry")]
mod registry_port;

use std::ops::Deref;
use std::rc::Rc;

use net::http::site::Site;
use rt::Shard;
use shards::shard::feature::Feature;
use shards::shard::rpc::RpcHandler;
use shards::{Broker, META_SHARD};

pub use http::waiting::site as waiting_site;
#[cfg(feature = "schema-registry")]
pub use registry_port::open as open_registry;

/// Switches the console on. To be called on shard 0, before the ports open.
pub async fn install(broker: &Broker) {
    let plug_in = |broker: &Broker| broker.plug_in(Rc::new(State::default()));
    // Shard 0 comes last: from then on, other nodes can ask it about all shards.
    let on_others = move |broker: Broker| async move {
        if broker.shard().id() != META_SHARD {
            plug_in(&broker);
        }
    };
    broker.call_all(on_others).await;
    plug_in(broker);
    observe::start(&Console::of(broker.clone()));
}

/// The console on one shard.
#[derive(Clone)]
struct Console {
    broker: Broker,
    state: Rc<State>,
}

/// Other shards than shard 0 use only `budgets`.
#[derive(Default)]
struct State {
    budgets: http::Budgets,
    sessions: shards::http::sign_in::Remembered,
    throttles: nodes::execute::Throttles,
    slots: nodes::Slots,
    polls: observe::polls::Polls,
    observed: observe::Observed,
    pages: api::records::pages::Pages,
}

impl Console {
    fn of(broker: Broker) -> Console {
        Console { state: broker.feature().expect("every shard has the console"), broker }
    }

    fn shard(&self) -> &Shard {
        self.broker.shard()
    }

    /// Runs long work on a plain thread. Few run at once, because files need the same threads.
    async fn aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> error::Result<T> {
        let _turn = self.budgets.threads.acquire(1).await;
        Ok(self.shard().blocking(work).await?)
    }
}

impl Deref for Console {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl Feature for State {
    fn site(&self, broker: &Broker, path: &str) -> Option<Site> {
        let console = http::serves(broker.options(), path).then(|| Console::of(broker.clone()))?;
        Some(Box::new(move |visit| Box::pin(http::respond(console, visit))))
    }

    #[inline(never)]
    fn rpcs(&self) -> &'static [RpcHandler] {
        shards::rpcs! { broker;
            nodes::CONSOLE, Meta, request => nodes::respond(Console::of(broker), request).await;
            nodes::CONSOLE_BULK, Meta, request => nodes::respond(Console::of(broker), request).await;
        }
    }

    #[inline(never)]
    fn distrusted_rpcs(&self) -> &'static [RpcHandler] {
        shards::rpcs! { broker;
            nodes::CONSOLE, Meta, request => nodes::respond_to_distrusted(Console::of(broker), request).await;
            nodes::CONSOLE_BULK, Meta, request => nodes::respond_to_distrusted(Console::of(broker), request).await;
        }
    }
}
