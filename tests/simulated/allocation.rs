//! What a produce request allocates on the shard that serves it, from socket to log, under a
//! counting allocator.
//!
//! The figures of a request do not depend on how many records its batch holds, and the payload gets
//! memory twice: in the socket's buffer and in the log's. A test binary of its own,
//! because it replaces the allocator. `--nocapture` prints the figures.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{mpsc, Arc};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{MetadataRequest, ProduceRequest, ResponseHeader};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use net::builder::BatchBuilder;
use net::client::encode_frame;
use rt::{uring, Shard};
use shards::config::Options;
use shards::metadata::NodeId;

mod job;
#[path = "allocation/large.rs"]
mod large;
#[path = "../broker/support/ports.rs"]
mod ports;
#[path = "allocation/replicated.rs"]
mod replicated;

/// Counts the allocations of threads that asked for it.
struct Counting;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
static BYTES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static IS_COUNTED: Cell<bool> = const { Cell::new(false) };
    /// The allocations of this thread, and their bytes.
    static OWN: Cell<[usize; 2]> = const { Cell::new([0; 2]) };
}

fn count(bytes: usize) {
    OWN.with(|own| own.update(|[count, all]| [count + 1, all + bytes]));
    // A thread that ends allocates when its variables are gone.
    if IS_COUNTED.try_with(Cell::get).unwrap_or(false) {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        BYTES.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

// SAFETY: every call goes to the system allocator with its own arguments.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller's contract is the system allocator's.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the pointer came from `alloc` above with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size);
        // SAFETY: the pointer came from `alloc` above with this layout.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const TOPIC: &str = "counted";
const TIMEOUT: Duration = Duration::from_secs(120);
/// Record bytes of a request, however many records they are cut into.
const PAYLOAD_BYTES: usize = 512_000;
const ROUNDS: usize = 12;
const REQUESTS_PER_ROUND: u64 = 25;

/// A node of one shard on io_uring, and its port.
fn start_node(directory: &std::path::Path) -> (uring::Running, u16) {
    let mut options = Options::new(NodeId(1), directory.to_path_buf());
    options.bind_addr = Ipv4Addr::LOCALHOST.into();
    options.kafka_port = ports::reserve();
    options.wal_budget_bytes = 256 << 20;
    options.disk_reserve_bytes = 0;
    let options = Arc::new(options);
    let (ready, heard) = mpsc::channel();
    let main = move |shard: Shard| {
        let (options, ready) = (options.clone(), ready.clone());
        async move {
            IS_COUNTED.set(true);
            let on_ready = move |started: bootstrap::Ready| {
                ready.send(started.kafka_port).expect("the test waits");
            };
            let started = bootstrap::start(&shard, &options, on_ready).await;
            let _broker = started.expect("the node starts");
            std::future::pending::<()>().await
        }
    };
    let launch = uring::Options { shards: Some(1), cpus: Some(Vec::new()) };
    let running = uring::launch(launch, main).expect("io_uring is there");
    let port = heard.recv_timeout(TIMEOUT).expect("the node is ready");
    (running, port)
}

fn frame<R: Request>(request: &R, version: i16) -> Bytes {
    encode_frame(&StrBytes::from_static_str("count"), 0, request, version).expect("a request")
}

fn exchange<R: Request>(stream: &mut TcpStream, frame: &[u8], version: i16) -> R::Response {
    stream.write_all(frame).expect("sent");
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("an answer");
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).expect("a whole answer");
    let mut response = Bytes::from(response);
    ResponseHeader::decode(&mut response, R::Response::header_version(version)).expect("a header");
    R::Response::decode(&mut response, version).expect("an answer that can be decoded")
}

fn create(stream: &mut TcpStream) {
    let request = requests::metadata(&[TOPIC]);
    let response = exchange::<MetadataRequest>(stream, &frame(&request, 9), 9);
    assert_eq!(response.topics[0].error_code, 0);
}

/// A produce of one batch with so many records.
fn produce(records: usize, payload_bytes: usize) -> Bytes {
    let value = vec![b'x'; payload_bytes / records];
    let batch = (0..records)
        .fold(BatchBuilder::new(), |batch, _| batch.record(1_000, None, Some(&value)))
        .build();
    frame(&requests::produce(TOPIC, 0, batch.expect("a batch").bytes, 30_000), 9)
}

/// What one request costs the shard.
#[derive(Clone, Copy, Debug)]
struct Cost {
    allocations: f64,
    bytes: f64,
}

/// The cheapest of some rounds: flush rounds and other background work fall into some of them.
fn cost(stream: &mut TcpStream, records: usize, payload_bytes: usize) -> Cost {
    let frame = produce(records, payload_bytes);
    let round = || {
        let before = (ALLOCATIONS.load(Ordering::Relaxed), BYTES.load(Ordering::Relaxed));
        for _ in 0..REQUESTS_PER_ROUND {
            let response = exchange::<ProduceRequest>(stream, &frame, 9);
            let told = &response.responses[0].partition_responses[0];
            assert_eq!(told.error_code, 0, "{told:?}");
        }
        let after = (ALLOCATIONS.load(Ordering::Relaxed), BYTES.load(Ordering::Relaxed));
        let each = |before, after| (after - before) as f64 / REQUESTS_PER_ROUND as f64;
        Cost { allocations: each(before.0, after.0), bytes: each(before.1, after.1) }
    };
    let rounds: Vec<Cost> = std::iter::repeat_with(round).take(ROUNDS).skip(1).collect();
    let least = |of: fn(&Cost) -> f64| rounds.iter().map(of).fold(f64::INFINITY, f64::min);
    let cost = Cost { allocations: least(|c| c.allocations), bytes: least(|c| c.bytes) };
    println!(
        "produce of {records} records in {} bytes: {:.1} allocations, {:.2} bytes for each byte",
        frame.len(),
        cost.allocations,
        cost.bytes / frame.len() as f64
    );
    cost
}

#[test]
fn a_produce_allocates_nothing_per_record_and_has_space_for_its_payload_twice() {
    let directory = tempfile::tempdir().expect("a folder");
    let (running, port) = start_node(directory.path());
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("connects");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a limit");
    stream.set_nodelay(true).expect("an option");
    create(&mut stream);
    cost(&mut stream, 1, 100);
    let one = cost(&mut stream, 1, PAYLOAD_BYTES);
    let many = cost(&mut stream, 4_000, PAYLOAD_BYTES);
    // How many reads and wake-ups a request takes varies a little.
    let more = many.allocations - one.allocations;
    assert!(more < 100.0, "3,999 records more cost {more} allocations more");
    let copies = many.bytes / PAYLOAD_BYTES as f64;
    assert!(copies < 2.5, "memory for {copies} payloads: one copy too many");
    // Before its directory is gone.
    running.stop();
    running.join().expect("a clean end");
}
