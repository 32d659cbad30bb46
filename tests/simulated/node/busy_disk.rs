//! A disk on which operations queue for many seconds, but which keeps completing them, causes no error.

use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{CrashKind, DeviceModel, SimOptions, Simulation};

use crate::node::talk::{self, begin_client, run_client, LIMIT, PRODUCE_VERSION, TOPIC};

const PARTITIONS: i32 = 16;
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn consumers_of_a_saturated_disk_wait_for_their_records() {
    let sim = Simulation::new(3, SimOptions { net_fragment: false, ..SimOptions::default() });
    let options = || talk::options(&[("num.partitions", &PARTITIONS.to_string())]);
    let (node, address) = talk::add_broker(&sim, 2, options, async |_| {});
    run_client(&sim, address, async |shard, client| {
        talk::create(client).await;
        for partition in (0..3 * PARTITIONS).map(|it| it % PARTITIONS) {
            let batch = BatchBuilder::new().record(1000, None, Some(&[0; 20_000]));
            let request = talk::produce_request(partition, 5000, batch.build().unwrap().bytes);
            let response = client.call(&request, PRODUCE_VERSION).await.unwrap();
            assert_eq!(requests::produced(&response).0, 0);
        }
        shard.sleep(30 * SECOND).await;
    });
    sim.crash(node, CrashKind::Kill);
    sim.restart(node);
    sim.run_for(5 * SECOND);
    sim.disk(node).set_model(DeviceModel { bytes_per_second: 80_000, ..DeviceModel::VIRTUAL_DISK });
    let fetch = |partition| {
        begin_client(&sim, address, async move |_, client| {
            let request = requests::fetch(TOPIC, partition, 0, 100_000);
            let found = client.call(&request, 12).await.unwrap().responses[0].partitions.remove(0);
            (found.error_code, found.records.is_some_and(|it| !it.is_empty()))
        })
    };
    let began = sim.now();
    for job in Vec::from_iter((0..PARTITIONS).map(fetch)) {
        assert_eq!(job.finish(&sim, LIMIT), (0, true));
    }
    assert!(sim.now() - began > 8 * SECOND, "the reads have queued");
}
