//! What a log reads after a restart depends on what is asked of it, and not on what it stores.

use std::time::Duration;

use rt::sim::{CrashKind, NodeId, SimOptions, Simulation};

use super::*;

const BATCH_BYTES: usize = 100_000;
/// Their index has one full block, and the batches after it have 13 MB.
const BATCHES: i64 = 300;

type Incarnation = Box<dyn FnOnce(Bench, Partition) -> Local<'static, ()>>;

/// A node with one partition, whose active segment has [`BATCHES`] batches of one record.
struct Node {
    sim: Simulation,
    id: NodeId,
    incarnation: Rc<RefCell<Option<Incarnation>>>,
    is_done: Rc<Cell<bool>>,
}

impl Node {
    fn filled() -> Node {
        let (sim, durable) = (Simulation::new(3, SimOptions::default()), Rc::<Durable>::default());
        let (incarnation, is_done) =
            (Rc::<RefCell<Option<Incarnation>>>::default(), Rc::new(Cell::new(false)));
        let (next, done) = (incarnation.clone(), is_done.clone());
        let id = sim.add_node("broker", 1, move |shard| {
            let (durable, next, done) = (durable.clone(), next.clone(), done.clone());
            async move {
                let options = LogOptions { cache_bytes: 0, ..LogOptions::default() };
                let bench = Bench::start(shard, durable, options).await;
                let partition = bench.open(0, SegmentConfig::default()).await;
                next.take().expect("a life")(bench, partition).await;
                done.set(true);
                std::future::pending::<()>().await;
            }
        });
        let node = Node { sim, id, incarnation, is_done };
        node.run(async |bench, partition| append(&bench, &partition, BATCHES).await);
        node
    }

    /// Runs the node until `incarnation` ends, and kills it. Returns the bytes that it has read.
    fn run(&self, incarnation: impl AsyncFnOnce(Bench, Partition) + 'static) -> u64 {
        let before = self.sim.disk(self.id).read_bytes();
        let incarnation: Incarnation = Box::new(|bench, partition| {
            Box::pin(async move { incarnation(bench, partition).await })
        });
        self.incarnation.replace(Some(incarnation));
        if !self.sim.is_running(self.id) {
            self.sim.restart(self.id);
        }
        assert!(self.sim.run_until(|_| self.is_done.get(), Duration::from_secs(60)));
        self.is_done.set(false);
        self.sim.crash(self.id, CrashKind::Kill);
        self.sim.disk(self.id).read_bytes() - before
    }

    /// Leaves only the full block of the index, as earlier releases do.
    fn lose_last_index_block(&self) {
        let path = format!("/data/topics/{}/{:020}.index", identity(0).path(), 0);
        assert!(self.sim.disk(self.id).truncate_file(path, 4096));
    }
}

async fn append(bench: &Bench, partition: &Partition, batches: i64) {
    for _ in 0..batches {
        partition.batch(1, BATCH_BYTES, 1_000 + partition.log.log_end().0);
    }
    bench.flusher.round().await.expect("a round");
}

/// Reads the batches at these offsets concurrently.
async fn fetch(partition: &Partition, offsets: &[i64]) {
    let read = async |offset: &i64| {
        let (from, up_to) = (Offset(*offset), partition.log.log_end());
        let request = ReadRequest { from, up_to, max_bytes: 1, at_least_one: true };
        let response = partition.log.read(request).await.expect("a batch");
        assert!(response.batches == [partition.committed().swap_remove(*offset as usize).2]);
    };
    rt::join_all(offsets.iter().map(read)).await;
}

#[test]
fn a_restart_reads_no_segment_for_its_index() {
    let read_bytes = Node::filled().run(async |bench, partition| {
        append(&bench, &partition, 1).await;
        fetch(&partition, &[290]).await;
        assert_eq!(bench.context.stats().index_rebuilds, 0);
    });
    assert!(read_bytes < 5 * BATCH_BYTES as u64, "{read_bytes}");
}

#[test]
fn one_scan_of_headers_fills_a_gap_for_good_and_no_round_waits_for_it() {
    let node = Node::filled();
    node.lose_last_index_block();
    let read_bytes = node.run(async |bench, partition| {
        let no_scan = partition.log.inner.index_scan.acquire(1).await;
        append(&bench, &partition, 3).await;
        fetch(&partition, &[100, BATCHES]).await;
        drop(no_scan);
        fetch(&partition, &[200, 230, 260, 290]).await;
        assert_eq!(bench.context.stats().index_rebuilds, 1);
        append(&bench, &partition, 1).await;
    });
    assert!(read_bytes < 5 << 20, "{read_bytes}");
    node.run(async |bench, partition| {
        fetch(&partition, &[200, 290]).await;
        assert_eq!(bench.context.stats().index_rebuilds, 0);
    });
}

#[test]
fn a_segment_that_is_closed_with_a_long_gap_is_scanned_once() {
    let node = Node::filled();
    node.lose_last_index_block();
    node.run(async |bench, partition| {
        let no_scan = partition.log.inner.index_scan.acquire(1).await;
        let config = SegmentConfig { segment_bytes: 1 << 20, ..SegmentConfig::default() };
        partition.log.set_config(config);
        append(&bench, &partition, 3).await;
        assert_eq!(partition.log.segments(), 2);
        drop(no_scan);
        fetch(&partition, &[200, 230, 260, 290]).await;
        assert_eq!(bench.context.stats().index_rebuilds, 1);
    });
}

#[test]
fn the_newest_record_above_the_log_start_needs_no_scan() {
    let read_bytes = Node::filled().run(async |bench, partition| {
        // The last batch is not sealed until another one follows it.
        append(&bench, &partition, 1).await;
        partition.log.set_log_start(Offset(1));
        let newest = partition.log.max_timestamp(&WholeBatches).await.unwrap().unwrap();
        assert_eq!(newest.offset, Offset(BATCHES));
    });
    assert!(read_bytes < 8 << 20, "{read_bytes}");
}
