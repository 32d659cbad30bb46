//! The state that monitoring keeps between scrapes, its tasks, and its calls between nodes.
//!
//! Every shard has the feature, and only shard 0 uses its state. Nothing is stored on disk.

use std::rc::Rc;

use bytes::Bytes;
use rt::Semaphore;

use super::{
    activity, clients, groups, hardware, holdings, lags, report, telemetry, usage, violations,
    Samples,
};
use crate::shard::feature::{Call, Feature};
use crate::shard::nodes::json_calls::respond;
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
        activity::with_table(broker, |_| ());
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

    fn calls(&self) -> &'static [Call] {
        crate::calls! { broker, body;
            positions::POSITIONS, Meta => positions::respond(&broker, body).await;
            clients::CLIENTS, Meta => respond(&body, async |()| Some(clients::of_node(&broker).await)).await;
            usage::USAGE, Meta => respond(&body, async |()| Some(usage::of_node(&broker).await)).await;
            holdings::HOLDINGS, Meta => respond(&body, async |()| Some(holdings::of_node(&broker))).await;
            violations::VIOLATIONS, Meta => respond(&body, async |topic: String| Some(violations::of_node(&broker, &topic))).await;
            violations::TOTALS, Meta => respond(&body, async |topic: String| Some(violations::totals_of_node(&broker, &topic))).await;
            telemetry::MOVED, Meta => respond(&body, async |(user, id): (String, [u8; 16])| {
                telemetry::forget(&broker, &user, uuid::Uuid::from_bytes(id));
                Some(())
            }).await;
            telemetry::SUMMARIES, Meta => respond(&body, async |()| telemetry::of_node(&broker).await).await;
            report::REPORT, Meta => respond(&body, async |()| Some(report::of_node(&broker).await)).await;
            groups::GROUPS, Meta => respond(&body, async |page| groups::read(&broker, page).await).await;
            hardware::TEST, Meta => respond(&body, async |test| Some(hardware::run(&broker, test).await)).await;
            hardware::DISCARD, Any => Some(Bytes::new());
        }
    }

    fn distrusted_calls(&self) -> &'static [Call] {
        crate::calls! { broker, body;
            hardware::TEST, Meta => respond(&body, async |_: hardware::Test| Some(hardware::refusal(&broker))).await;
            report::REPORT, Meta => respond(&body, async |()| Some(report::refusal(&broker))).await;
        }
    }
}
