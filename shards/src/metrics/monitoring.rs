//! The state that monitoring keeps between scrapes, its tasks, and its RPC handlers.
//!
//! Every shard has the feature, and only shard 0 uses its state. Nothing is stored on disk.

use std::rc::Rc;

use rt::Semaphore;

use super::{
    activity, clients, groups, hardware, holdings, lags, report, telemetry, usage, violations,
    Samples,
};
use crate::shard::feature::Feature;
use crate::shard::rpc::RpcHandler;
use crate::shard::{positions, Broker, META_SHARD};

pub(crate) struct Monitoring {
    pub(super) clients: clients::Collector,
    pub(super) lags: lags::Lags,
    /// A scrape of the whole cluster needs much memory, so one runs at a time.
    pub(crate) cluster_scrape: Semaphore,
    pub(super) hardware_test: Semaphore,
    pub report: Semaphore,
    pub telemetry: telemetry::Telemetry,
}

impl Monitoring {
    pub(crate) fn plug_into(broker: &Broker) {
        // The table covers the time from its first use on.
        activity::with_table(broker.shard(), |_| ());
        broker.plug_in(Rc::new(Monitoring {
            clients: clients::Collector::new(broker.shard().now()),
            lags: lags::Lags::default(),
            cluster_scrape: Semaphore::new(1),
            hardware_test: Semaphore::new(1),
            report: Semaphore::new(1),
            telemetry: telemetry::Telemetry::new(),
        }));
    }

    pub(crate) fn of(broker: &Broker) -> Rc<Monitoring> {
        assert_eq!(broker.shard().id(), META_SHARD, "only shard 0 monitors");
        broker.feature().expect("every shard has the feature")
    }
}

impl Feature for Monitoring {
    fn start(&self, broker: &Broker) {
        let shard = broker.shard();
        if shard.id() == META_SHARD {
            shard.spawn(clients::follow(broker.clone())).detach();
            shard.spawn(lags::follow(broker.clone())).detach();
            shard.spawn(hardware::remove_leftovers(broker.clone())).detach();
        }
    }

    fn metrics(&self, broker: &Broker, samples: &mut Samples) {
        if broker.shard().id() == META_SHARD {
            violations::add_samples(broker, samples);
            telemetry::add_samples(broker, samples);
        }
    }

    fn rpcs(&self) -> &'static [RpcHandler] {
        crate::rpcs! { broker;
            positions::POSITIONS, Meta, request => Some(request.look_up(&broker).await);
            clients::CLIENTS, Meta, () => Some(clients::of_node(&broker).await);
            usage::USAGE, Meta, () => Some(usage::of_node(&broker).await);
            holdings::HOLDINGS, Meta, () => Some(holdings::of_node(&broker));
            violations::VIOLATIONS, Meta, topic => Some(violations::of_node(&broker, &topic));
            violations::TOTALS, Meta, topic => Some(violations::totals_of_node(&broker, &topic));
            telemetry::MOVED, Meta, (user, id) => {
                telemetry::forget(&broker, &user, uuid::Uuid::from_bytes(id));
                Some(())
            };
            telemetry::SUMMARIES, Meta, () => telemetry::of_node(&broker).await;
            report::REPORT, Meta, () => Some(report::of_node(&broker).await);
            groups::GROUPS, Meta, page => groups::read(&broker, page).await;
            hardware::TEST, Meta, test => Some(hardware::run(&broker, test).await);
            hardware::DISCARD, Any, _ => Some(());
        }
    }

    fn distrusted_rpcs(&self) -> &'static [RpcHandler] {
        crate::rpcs! { broker;
            hardware::TEST, Meta, _ => Some(hardware::refusal(&broker));
            report::REPORT, Meta, () => Some(report::refusal(&broker).into());
        }
    }
}
