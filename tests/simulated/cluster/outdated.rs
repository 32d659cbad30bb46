//! A leader was paused, and another one has taken over. When it runs again it does not know that for a moment:
//! it must not tell consumers that records do not exist which the other one has acknowledged. They would go on
//! elsewhere, and miss records or read them again.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::Mutation;

use crate::cluster::client::ClusterClient;
use crate::cluster::elections::with_records;

/// When the new leader's records were written; the older ones are from the beginning of time.
const LATER: i64 = 5;
const LARGEST_TIMESTAMP: i64 = -3;
const OLD: usize = 1;

impl ClusterClient {
    /// Code and offset of the first record from this time on.
    pub async fn offset_at(&self, node: usize, partition: usize, time: i64) -> (i16, i64) {
        let request = requests::list_offsets("spread", &[partition as i32], time);
        requests::listed(&self.call(node, &request, 7).await)
    }
}

#[test]
fn a_leader_that_was_replaced_denies_no_record() {
    for hears_of_successor in [true, false] {
        let codes = codes_of_replaced_leader(hears_of_successor, None);
        assert!(codes.iter().all(|(_, code)| ![0, 1].contains(code)), "{codes:?}");
    }
}

#[test]
fn a_leader_that_asks_no_witness_is_caught() {
    let codes = codes_of_replaced_leader(false, Some(Mutation::SkipWitnesses));
    assert!(codes.contains(&(3, 0)), "{codes:?}");
}

/// The error code for each request.
fn codes_of_replaced_leader(
    hears_of_successor: bool,
    mutation: Option<Mutation>,
) -> Vec<(i32, i16)> {
    let cluster = with_records(8, 2);
    mutation.into_iter().for_each(|it| cluster.sim.mutate(it));
    if !hears_of_successor {
        cluster.isolate(OLD);
    }
    cluster.sim.pause(cluster.node(OLD));
    cluster.client(|client| async move {
        client.leaders_but(2, "spread", OLD).await;
        let leader = client.leaders(2, "spread").await[0];
        for offset in 2..5 {
            let batch = BatchBuilder::new().record(LATER, None, Some(b"later"));
            assert_eq!(client.produce_batch(leader, "spread", 0, batch).await, (0, offset));
        }
    });
    let responses = Rc::new(RefCell::new(Vec::new()));
    let mut asked = Vec::new();
    for request in 0..4 {
        let responses = responses.clone();
        asked.push(cluster.begin_client(move |client| async move {
            let code = match request {
                0 => client.offset_at(OLD, 0, LATER).await.0,
                1 => client.offset_at(OLD, 0, LARGEST_TIMESTAMP).await.0,
                // Such a client knows no leader epochs.
                2 => client.fetch(OLD, "spread", 0, 4, 8).await.code,
                _ => client.offset_at(OLD, 0, -1).await.0,
            };
            responses.borrow_mut().push((request, code));
        }));
    }
    cluster.sim.run_for(Duration::from_millis(100));
    cluster.isolate(OLD);
    cluster.sim.resume(cluster.node(OLD));
    let all = |_: &rt::sim::Simulation| asked.iter().all(|flag: &Rc<Cell<bool>>| flag.get());
    assert!(cluster.sim.run_until(all, Duration::from_secs(30)), "it does not answer");
    responses.take()
}
