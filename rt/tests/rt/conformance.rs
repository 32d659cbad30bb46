//! Checks the promises of both backends: every case runs in the simulator with a few seeds, and on
//! Linux with a temporary directory and the loopback interface: on epoll, and on io_uring where the
//! machine allows it.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_rt::uring::{launch_on, run_one, run_one_on, Options};
use chronik_rt::{
    either, join_all, Either, FileOptions, IoBackend, ListenOptions, Semaphore, Shard, Stream,
    BLOCK_BYTES,
};

/// Runs a case on every backend.
macro_rules! conform {
    ($($case:ident),* $(,)?) => {
        /// Boxed, so that each case is compiled once.
        mod cases {
            $(pub const fn $case() -> super::Case {
                |shard, path| Box::pin(super::$case(shard, path))
            })*
        }
        mod simulated {
            $(#[test]
            fn $case() {
                super::simulate(super::cases::$case());
            })*
        }
        mod preferred {
            $(#[test]
            fn $case() {
                super::on_linux(None, super::cases::$case());
            })*
        }
        mod epoll {
            $(#[test]
            fn $case() {
                super::on_linux(Some(super::IoBackend::Epoll), super::cases::$case());
            })*
        }
    };
}

type Case = fn(Shard, PathBuf) -> Pin<Box<dyn Future<Output = ()>>>;

fn simulate(case: Case) {
    for seed in 0..10 {
        chronik_rt::sim::run(seed, move |shard| case(shard, "/data".into()));
    }
}

fn on_linux(backend: Option<IoBackend>, case: Case) {
    // Not on tmpfs, which does not support direct I/O.
    let root = env!("CARGO_TARGET_TMPDIR");
    let dir = tempfile::Builder::new().tempdir_in(root).expect("temporary directory");
    let path = dir.path().to_owned();
    let main = move |shard| case(shard, path);
    match backend {
        Some(backend) => run_one_on(backend, main),
        None => run_one(main),
    }
}

#[test]
fn io_uring_is_preferred_and_epoll_is_the_fallback() {
    let obstacle = chronik_rt::preflight::io_uring_obstacle();
    let expected = if obstacle.is_some() { IoBackend::Epoll } else { IoBackend::IoUring };
    assert_eq!(run_one(|shard| async move { shard.io_backend() }), Some(expected));
    let forced = launch_on(IoBackend::IoUring, Options::default(), |_| async {});
    assert_eq!(forced.and_then(|running| running.join()).is_err(), obstacle.is_some());
}

conform!(
    spawned_tasks_run_and_are_cancelled,
    timers_fire_in_order,
    timeout_drops_the_future,
    blocking_returns_values_and_panics,
    direct_writes_are_read_back,
    allocated_space_is_zero_and_existing_bytes_stay,
    a_dropped_write_still_happens,
    many_writes_in_flight,
    more_writes_than_a_ring_holds,
    files_are_opened_while_other_operations_run,
    reads_of_any_alignment_and_past_the_end,
    reads_in_steps_take_turns,
    buffered_files,
    directories,
    replace_is_whole,
    subdirectories_are_made_once,
    a_map_outlives_its_file,
    a_file_is_named_until_its_last_name_is_removed,
    errors_name_the_path,
    frozen_buffers_survive_their_buffer,
    streams_carry_bytes,
    streams_end_and_hang_up,
    big_writes_meet_a_slow_reader,
    refused_connections,
    a_detached_stream_is_adopted_again,
    a_dropped_read_loses_nothing,
    deferred_writes_keep_their_order,
    deferred_writes_are_sent_before_the_end,
    deferred_writes_outlast_a_full_socket,
    a_deferred_write_fails_later,
    datagrams_arrive_whole_with_their_sender,
    addresses_resolve_to_themselves,
    channel_to_itself,
    thread_channels,
);

/// For whatever must happen.
const TIMEOUT: Duration = Duration::from_secs(90);

fn direct() -> FileOptions {
    FileOptions::READ_WRITE_DIRECT
}

async fn spawned_tasks_run_and_are_cancelled(shard: Shard, _: PathBuf) {
    assert_eq!(shard.spawn(async { 7 }).await, 7);
    let dropped = Rc::new(Cell::new(false));
    struct SetOnDrop(Rc<Cell<bool>>);
    impl Drop for SetOnDrop {
        fn drop(&mut self) {
            self.0.set(true);
        }
    }
    let guard = SetOnDrop(Rc::clone(&dropped));
    let task = shard.spawn(async move {
        std::future::pending::<()>().await;
        drop(guard);
    });
    shard.yield_now().await;
    drop(task);
    shard.sleep(Duration::from_millis(1)).await;
    assert!(dropped.get());
    let outputs = join_all((0..5).map(|i| shard.spawn(async move { i }))).await;
    assert_eq!(outputs, [0, 1, 2, 3, 4]);
}

async fn timers_fire_in_order(shard: Shard, _: PathBuf) {
    let order = Rc::new(RefCell::new(Vec::new()));
    let tasks = [30, 10, 20].map(|ms| {
        let (inner, order) = (shard.clone(), Rc::clone(&order));
        shard.spawn(async move {
            inner.sleep(Duration::from_millis(ms)).await;
            order.borrow_mut().push(ms);
        })
    });
    let start = shard.now();
    join_all(tasks).await;
    assert_eq!(*order.borrow(), [10, 20, 30]);
    let took = shard.now() - start;
    assert!(took >= Duration::from_millis(30), "{took:?}");
}

async fn timeout_drops_the_future(shard: Shard, _: PathBuf) {
    assert_eq!(shard.timeout(Duration::from_secs(5), async { 3 }).await, Ok(3));
    let never = std::future::pending::<()>();
    assert_eq!(shard.timeout(Duration::from_millis(2), never).await, Err(chronik_rt::Elapsed));
    let left = either(async { 1 }, async { 2 }).await;
    assert_eq!(left, Either::Left(1));
}

async fn blocking_returns_values_and_panics(shard: Shard, _: PathBuf) {
    assert_eq!(shard.blocking(|| 6 * 7).await, Ok(42));
    let failed: Result<(), _> = shard.blocking(|| panic!("on purpose")).await;
    let text = failed.expect_err("it panicked").to_string();
    assert!(text.contains("on purpose"), "{text}");
    assert_eq!(shard.blocking(|| 1).await, Ok(1), "the pool survives a panic");
}

async fn direct_writes_are_read_back(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    for (name, dsync) in [("plain", false), ("dsync", true)] {
        let file = dir.create_file(name, FileOptions { dsync, ..direct() }).await.expect("file");
        let mut buf = shard.buffer(10_000);
        assert_eq!(buf.capacity(), 12_288);
        assert_eq!(buf.as_ptr() as usize % 4096, 0);
        buf.extend_from_slice(b"hello");
        buf.resize_zeroed(8192);
        let back = file.write_at(buf, 4096).await.expect("write");
        assert_eq!(&back[..6], b"hello\0");
        file.sync().await.expect("sync");
        assert_eq!(file.size().await.expect("size"), 12_288);
        assert_eq!(&file.read_at(4096, 5).await.expect("read")[..], b"hello");
        assert_eq!(&file.read_at(0, 4096).await.expect("read")[..], [0; 4096]);
        file.set_len(4097).await.expect("set_len");
        assert_eq!(&file.read_at(4090, 100).await.expect("read")[..], b"\0\0\0\0\0\0h");
        file.close().await.expect("close");
    }
}

async fn allocated_space_is_zero_and_existing_bytes_stay(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let file = dir.create_file("f", direct()).await.expect("file");
    let mut buf = shard.buffer(4096);
    buf.resize_zeroed(4096);
    buf.fill(7);
    file.write_at(buf, 4096).await.expect("write");
    file.allocate(20_000).await.expect("allocate");
    assert_eq!(file.size().await.expect("size"), 20_000);
    assert_eq!(&file.read_at(8190, 4).await.expect("read")[..], [7, 7, 0, 0]);
    file.allocate(4096).await.expect("an allocation below the present length");
    assert_eq!(file.size().await.expect("size"), 20_000);
}

async fn a_dropped_write_still_happens(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let file = dir.create_file("f", direct()).await.expect("file");
    let mut buf = shard.buffer(4096);
    buf.resize_zeroed(4096);
    buf.fill(9);
    drop(file.write_at(buf, 0));
    for _ in 0..45_000 {
        shard.sleep(Duration::from_millis(2)).await;
        if file.size().await.expect("size") == 4096 {
            break;
        }
    }
    assert_eq!(&file.read_at(0, 4096).await.expect("read")[..], [9; 4096]);
}

async fn many_writes_in_flight(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let file = dir.create_file("f", direct()).await.expect("file");
    let writes = (0..64_u8).map(|i| {
        let mut buf = shard.buffer(4096);
        buf.resize_zeroed(4096);
        buf.fill(i);
        file.write_at(buf, u64::from(i) * 4096)
    });
    for result in join_all(writes).await {
        result.expect("write");
    }
    let all = file.read_at(0, 64 * 4096).await.expect("read");
    for (i, block) in all.chunks(4096).enumerate() {
        assert!(block.iter().all(|byte| usize::from(*byte) == i));
    }
}

async fn reads_of_any_alignment_and_past_the_end(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let file = dir.create_file("f", direct()).await.expect("file");
    let mut buf = shard.buffer(8192);
    buf.resize_zeroed(8192);
    for (i, byte) in buf.iter_mut().enumerate() {
        *byte = (i % 251) as u8;
    }
    file.write_at(buf, 0).await.expect("write");
    file.set_len(5000).await.expect("set_len");
    for options in [direct(), FileOptions::READ_DIRECT, FileOptions::READ] {
        let file = dir.open_file("f", options).await.expect("open");
        for (position, len) in [(0, 5000), (1, 1), (4095, 2), (4097, 10_000), (4999, 1), (3, 0)] {
            let bytes = file.read_at(position, len).await.expect("read");
            let end = 5000.min(position as usize + len);
            assert_eq!(bytes.len(), end - position as usize, "{position} {len}");
            let wanted = (position as usize..end).map(|i| (i % 251) as u8);
            assert!(bytes.iter().copied().eq(wanted), "{position} {len}");
        }
        for (position, len) in [(0, 4096), (0, 8192), (1, 4990), (4095, 2), (4097, 10_000), (3, 0)]
        {
            let whole = file.read_at(position, len).await.expect("read");
            for step in [4096, 8192] {
                let steps = Cell::new(0);
                let next = async || {
                    steps.set(steps.get() + 1);
                    (step, ())
                };
                let bytes = file.read_in_steps(position, len, next).await.expect("read");
                assert_eq!(bytes, whole, "{position} {len}");
                assert!(steps.get() <= 2, "{} steps", steps.get());
            }
        }
        assert!(file.read_at(5000, 10).await.expect("read").is_empty());
        assert!(file.read_at(100_000, 10).await.expect("read").is_empty());
    }
}

async fn reads_in_steps_take_turns(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let file = dir.create_file("f", direct()).await.expect("file");
    let mut buf = shard.buffer(64 * 4096);
    buf.resize_zeroed(64 * 4096);
    file.write_at(buf, 0).await.expect("write");
    let turns = Semaphore::new(1);
    let ended = RefCell::new(Vec::new());
    let read = |blocks: usize| {
        let (file, turns, ended) = (&file, &turns, &ended);
        async move {
            let next = async || (4096, turns.acquire(1).await);
            let bytes = file.read_in_steps(0, blocks * 4096, next).await.expect("read");
            assert_eq!(bytes.len(), blocks * 4096);
            ended.borrow_mut().push(blocks);
        }
    };
    join_all([read(64), read(2), read(3)]).await;
    assert_eq!(*ended.borrow(), [2, 3, 64], "a long read delays a short one by one step");
    // Another task keeps the permit, so nothing is read.
    let held = turns.acquire(1).await;
    let waiting = shard.timeout(Duration::from_millis(20), read(1)).await;
    assert!(waiting.is_err());
    drop(held);
    read(1).await;
}

async fn buffered_files(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let options = FileOptions { read: true, write: true, ..FileOptions::default() };
    let file = dir.create_file("f", options).await.expect("file");
    let mut buf = shard.buffer(100);
    buf.extend_from_slice(b"abc");
    let buf = file.write_at(buf, 2).await.expect("write");
    assert_eq!(&buf[..], b"abc");
    assert_eq!(&file.read_at(0, 10).await.expect("read")[..], b"\0\0abc");
    file.sync().await.expect("sync");
}

async fn directories(shard: Shard, path: PathBuf) {
    assert_eq!(
        shard.open_dir(path.join("a/b")).await.err().map(|error| error.kind()),
        Some(ErrorKind::NotFound)
    );
    let dir = shard.create_dir(path.join("a/b")).await.expect("create");
    assert_eq!(dir.path(), path.join("a/b"));
    shard.create_dir(path.join("a/b")).await.expect("again");
    let sub = dir.create_subdir("sub").await.expect("subdirectory");
    let taken = dir.create_subdir("sub").await.err().map(|error| error.kind());
    assert_eq!(taken, Some(ErrorKind::AlreadyExists));
    dir.create_file("x", direct()).await.expect("file");
    let taken = dir.create_file("x", direct()).await.err().map(|error| error.kind());
    assert_eq!(taken, Some(ErrorKind::AlreadyExists));
    dir.rename("x", "y").await.expect("rename");
    assert!(dir.exists("y").await.expect("exists"));
    assert!(!dir.exists("x").await.expect("exists"));
    dir.rename_into("y", &sub, "z").await.expect("rename");
    sub.sync().await.expect("sync");
    dir.sync().await.expect("sync");
    let names: Vec<_> = dir.list().await.expect("list");
    assert_eq!(names.len(), 1);
    assert!(names[0].is_dir && names[0].name == "sub");
    let sub = dir.open_subdir("sub").await.expect("open");
    assert_eq!(sub.list().await.expect("list")[0].name, "z");
    sub.link_into("z", &dir, "second").await.expect("link");
    let taken = sub.link_into("z", &dir, "second").await.err().map(|error| error.kind());
    assert_eq!(taken, Some(ErrorKind::AlreadyExists));
    sub.unlink("z").await.expect("unlink");
    assert!(
        dir.exists("second").await.expect("exists"),
        "the file still exists under its second name"
    );
    dir.unlink("second").await.expect("unlink");
    let gone = sub.unlink("z").await.err().map(|error| error.kind());
    assert_eq!(gone, Some(ErrorKind::NotFound));
    sub.replace("w", b"1").await.expect("replace");
    dir.remove_subdir_all("sub").await.expect("remove");
    assert!(dir.list().await.expect("list").is_empty());
    let space = dir.space().await.expect("space");
    assert!(space.available_bytes > 0 && space.available_bytes <= space.total_bytes);
    let odd = dir.exists("../x").await.err().map(|error| error.kind());
    assert_eq!(odd, Some(ErrorKind::InvalidInput));
}

async fn replace_is_whole(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    dir.replace("f", b"one").await.expect("replace");
    assert_eq!(&dir.read("f").await.expect("read")[..], b"one");
    dir.replace("f", b"second").await.expect("replace");
    assert_eq!(&dir.read("f").await.expect("read")[..], b"second");
    assert_eq!(&dir.map("f").await.expect("map")[..], b"second");
    dir.replace("empty", b"").await.expect("replace");
    assert!(dir.read("empty").await.expect("read").is_empty());
    assert!(dir.map("empty").await.expect("map").is_empty());
    assert_eq!(dir.list().await.expect("list").len(), 2);
}

async fn subdirectories_are_made_once(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let made = dir.make_subdir("sub").await.expect("made");
    made.replace("f", b"one").await.expect("replace");
    let found = dir.make_subdir("sub").await.expect("found");
    assert_eq!(&found.read("f").await.expect("read")[..], b"one");
    let error = found.make_subdir("f").await.err().expect("a file");
    assert_eq!(chronik_rt::os_code(&error), Some(libc::ENOTDIR));
}

async fn a_file_is_named_until_its_last_name_is_removed(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.unwrap();
    let file = dir.create_file("first", direct()).await.unwrap();
    dir.link_into("first", &dir, "second").await.unwrap();
    for name in ["first", "second"] {
        assert!(file.is_named().await.unwrap());
        dir.unlink(name).await.unwrap();
    }
    assert!(!file.is_named().await.unwrap());
    file.set_len(0).await.unwrap();
}

async fn a_map_outlives_its_file(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let content = vec![7; 3 * BLOCK_BYTES];
    dir.replace("f", &content).await.expect("replace");
    let map = dir.map("f").await.expect("map");
    let file = dir.open_file("f", FileOptions { write: true, ..FileOptions::READ }).await;
    file.expect("open").set_len(0).await.expect("cut");
    assert!(map[..] == content[..]);
}

async fn errors_name_the_path(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let error = dir.open_file("missing", direct()).await.err().expect("no such file");
    assert!(error.to_string().contains("missing"), "{error}");
    assert_eq!(chronik_rt::os_code(&error), Some(libc::ENOENT));
}

async fn frozen_buffers_survive_their_buffer(shard: Shard, _: PathBuf) {
    let mut kept = Vec::new();
    for i in 0..300_u16 {
        let mut buf = shard.buffer(4096);
        buf.extend_from_slice(&i.to_le_bytes());
        kept.push(buf.freeze());
    }
    for (i, bytes) in kept.iter().enumerate() {
        assert_eq!(bytes[..], (i as u16).to_le_bytes());
    }
    let half = kept.split_off(150);
    let sum = shard.blocking(move || half.iter().map(|bytes| bytes.len()).sum::<usize>()).await;
    assert_eq!(sum, Ok(300));
    drop(kept);
    shard.yield_now().await;
}

async fn pair(shard: &Shard) -> (Stream, Stream) {
    let addr = "127.0.0.1:0".parse().expect("address");
    let listener = shard.listen(ListenOptions::new(addr)).expect("listen");
    let to = listener.local_addr();
    let inner = shard.clone();
    let client = shard.spawn(async move { inner.connect(to).await.expect("connect") });
    let accepted = listener.accept().await.expect("accept");
    (client.await, shard.adopt(accepted))
}

async fn read_exactly(stream: &Stream, len: usize) -> BytesMut {
    let mut buffer = BytesMut::new();
    while buffer.len() < len {
        assert_ne!(stream.read_into(&mut buffer).await.expect("read"), 0, "early end");
    }
    buffer
}

async fn streams_carry_bytes(shard: Shard, _: PathBuf) {
    let (client, server) = pair(&shard).await;
    assert_eq!(client.peer_addr(), server.local_addr());
    assert_eq!(client.local_addr(), server.peer_addr());
    let mut parts = vec![Bytes::from_static(b"ab"), Bytes::new(), Bytes::from_static(b"cde")];
    client.write_all(&mut parts).await.expect("write");
    assert!(parts.is_empty());
    assert_eq!(&read_exactly(&server, 5).await[..], b"abcde");
    server.write_all(&mut vec![Bytes::from_static(b"ok")]).await.expect("write");
    assert_eq!(&read_exactly(&client, 2).await[..], b"ok");
    let mut buffer = BytesMut::new();
    let waits = server.read_into(&mut buffer);
    assert!(shard.timeout(Duration::from_millis(5), waits).await.is_err());
    client.write_all(&mut vec![Bytes::from_static(b"z")]).await.expect("write");
    assert_eq!(&read_exactly(&server, 1).await[..], b"z");
}

async fn streams_end_and_hang_up(shard: Shard, _: PathBuf) {
    let (client, server) = pair(&shard).await;
    let watched = server.clone();
    let hangup = shard.spawn(async move { watched.closed().await });
    client.write_all(&mut vec![Bytes::from_static(b"unread")]).await.expect("write");
    shard.sleep(Duration::from_millis(5)).await;
    assert!(!hangup.is_finished());
    drop(client);
    shard
        .timeout(TIMEOUT, hangup)
        .await
        .expect("the end of the connection is noticed despite unread data");
    let mut buffer = read_exactly(&server, 6).await;
    assert_eq!(server.read_into(&mut buffer).await.expect("end"), 0);

    let (client, server) = pair(&shard).await;
    server.shutdown();
    let mut buffer = BytesMut::new();
    assert_eq!(client.read_into(&mut buffer).await.expect("end"), 0);
}

async fn big_writes_meet_a_slow_reader(shard: Shard, _: PathBuf) {
    const TOTAL: usize = 8 << 20;
    let (client, server) = pair(&shard).await;
    let writer = shard.spawn(async move {
        let mut parts: Vec<Bytes> = (0..2048).map(|i| Bytes::from(vec![i as u8; 4096])).collect();
        client.write_all(&mut parts).await.expect("write");
    });
    shard.sleep(Duration::from_millis(20)).await;
    assert!(!writer.is_finished(), "8 MiB do not fit into the buffers of the connection");
    let mut buffer = BytesMut::with_capacity(64 * 1024);
    let mut seen = 0;
    while seen < TOTAL {
        buffer.clear();
        let n = server.read_into(&mut buffer).await.expect("read");
        assert_ne!(n, 0);
        for (i, byte) in buffer.iter().enumerate() {
            assert_eq!(*byte, ((seen + i) / 4096) as u8);
        }
        seen += n;
    }
    writer.await;
}

async fn refused_connections(shard: Shard, _: PathBuf) {
    let addr = "127.0.0.1:0".parse().expect("address");
    let listener = shard.listen(ListenOptions::new(addr)).expect("listen");
    let to = listener.local_addr();
    let taken = shard.listen(ListenOptions::new(to)).err().expect("the port is taken");
    assert_eq!(taken.kind(), ErrorKind::AddrInUse);
    assert!(taken.to_string().contains(&to.to_string()), "{taken}");
    drop(listener);
    let refused = shard.connect(to).await.err().expect("nobody listens");
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    assert!(refused.to_string().contains(&to.to_string()), "{refused}");
}

async fn a_detached_stream_is_adopted_again(shard: Shard, _: PathBuf) {
    let (client, server) = pair(&shard).await;
    let (near, far) = (client.local_addr(), client.peer_addr());
    client.write_all(&mut vec![Bytes::from_static(b"hello, rest")]).await.expect("write");
    let mut first = BytesMut::with_capacity(5);
    while first.len() < 5 {
        server.read_into(&mut first).await.expect("read");
    }
    assert_eq!(&first[..], b"hello");
    // Both sides are detached after a read has waited on them.
    let mut nothing = BytesMut::new();
    let waits = client.read_into(&mut nothing);
    assert!(shard.timeout(Duration::from_millis(2), waits).await.is_err());
    let server = shard.adopt(server.detach().expect("detach"));
    let client = shard.adopt(client.detach().expect("detach"));
    assert_eq!((client.local_addr(), client.peer_addr()), (near, far));
    shard.sleep(Duration::from_millis(5)).await;
    assert_eq!(&read_exactly(&server, 6).await[..], b", rest", "nothing is lost");
    server.write_all(&mut vec![Bytes::from_static(b"ok")]).await.expect("write");
    assert_eq!(&read_exactly(&client, 2).await[..], b"ok");
    // A connection that is dropped before it is adopted is closed.
    drop(server.detach().expect("detach"));
    let end = client.read_into(&mut nothing);
    let end = shard.timeout(TIMEOUT, end).await.expect("the end is seen");
    assert_eq!(end.expect("end"), 0);
}

async fn a_dropped_read_loses_nothing(shard: Shard, _: PathBuf) {
    for pause in [None, Some(Duration::from_millis(5))] {
        let (client, server) = pair(&shard).await;
        let mut buffer = BytesMut::with_capacity(100);
        buffer.extend_from_slice(b"old");
        let mut read = Box::pin(server.read_into(&mut buffer));
        assert!(shard.timeout(Duration::from_millis(2), &mut read).await.is_err());
        client.write_all(&mut vec![Bytes::from_static(b"hello")]).await.expect("write");
        if let Some(pause) = pause {
            shard.sleep(pause).await;
        }
        drop(read);
        assert_eq!((&buffer[..], buffer.capacity()), (&b"old"[..], 100));
        client.write_all(&mut vec![Bytes::from_static(b"!")]).await.expect("write");
        let mut first = BytesMut::with_capacity(2);
        while first.len() < 2 {
            server.read_into(&mut first).await.expect("read");
        }
        let server = shard.adopt(server.detach().expect("detach"));
        let rest = shard.timeout(TIMEOUT, read_exactly(&server, 4)).await.expect("all arrives");
        assert_eq!([first, rest].concat(), b"hello!");
    }
}

/// The bytes of a test's stream from this position on.
fn numbered(position: usize, len: usize) -> Vec<Bytes> {
    vec![(position..position + len).map(|at| (at % 251) as u8).collect()]
}

async fn expect_numbered(shard: &Shard, stream: &Stream, len: usize) {
    let read = shard.timeout(TIMEOUT, read_exactly(stream, len)).await.expect("all arrives");
    assert!(read == numbered(0, len)[0], "the bytes differ");
}

async fn deferred_writes_keep_their_order(shard: Shard, _: PathBuf) {
    let (client, server) = pair(&shard).await;
    server.defer_short_writes();
    let mut written = 0;
    for len in [1, 0, 3000, 3000, 10, 5000, 4096, 1, 7] {
        server.write_all(&mut numbered(written, len)).await.expect("write");
        written += len;
    }
    expect_numbered(&shard, &client, written).await;
}

async fn deferred_writes_are_sent_before_the_end(shard: Shard, _: PathBuf) {
    let ends: [fn(Stream) -> Option<Stream>; 3] = [
        |_| None,
        |stream| Some(stream).inspect(Stream::shutdown),
        |stream| stream.detach().map(|_| None).expect("detach"),
    ];
    for end in ends {
        let (client, server) = pair(&shard).await;
        server.defer_short_writes();
        server.write_all(&mut numbered(0, 10)).await.expect("write");
        let _kept = end(server);
        expect_numbered(&shard, &client, 10).await;
        assert_eq!(client.read_into(&mut BytesMut::new()).await.expect("end"), 0);
    }
}

/// Makes short writes until one has to wait. Returns the number of bytes that were accepted.
async fn fill_with_deferred_writes(shard: &Shard, stream: &Stream) -> usize {
    stream.defer_short_writes();
    let mut written = 0;
    loop {
        let mut parts = numbered(written, 4000);
        let outcome = shard.timeout(Duration::from_millis(20), stream.write_all(&mut parts)).await;
        written += 4000 - parts.iter().map(Bytes::len).sum::<usize>();
        let Ok(outcome) = outcome else { return written };
        outcome.expect("write");
        shard.sleep(Duration::from_micros(100)).await;
    }
}

async fn deferred_writes_outlast_a_full_socket(shard: Shard, _: PathBuf) {
    for then in ["wait", "move", "flush and close"] {
        let (client, server) = pair(&shard).await;
        let written = fill_with_deferred_writes(&shard, &server).await;
        let inner = shard.clone();
        let _writer = shard.spawn(async move {
            let _kept = match then {
                "wait" => server,
                "move" => inner.adopt(server.detach().expect("detach")),
                _ => return server.flush().await.expect("flush"),
            };
            std::future::pending().await
        });
        shard.sleep(Duration::from_millis(5)).await;
        expect_numbered(&shard, &client, written).await;
    }
}

async fn a_deferred_write_fails_later(shard: Shard, _: PathBuf) {
    let (client, server) = pair(&shard).await;
    server.defer_short_writes();
    drop(client);
    for _ in 0..100 {
        if server.write_all(&mut numbered(0, 1)).await.is_err() {
            return;
        }
        shard.sleep(Duration::from_millis(5)).await;
    }
    panic!("no write has noticed that the peer is gone");
}

async fn datagrams_arrive_whole_with_their_sender(shard: Shard, _: PathBuf) {
    let any = "127.0.0.1:0".parse().expect("address");
    let (near, far) = (shard.datagrams(any).expect("bind"), shard.datagrams(any).expect("bind"));
    let taken = shard.datagrams(far.local_addr()).err().expect("the port is taken");
    assert_eq!(taken.kind(), ErrorKind::AddrInUse);
    let mut buffer = BytesMut::with_capacity(8);
    for text in [&b"one"[..], b"", b"much too long"] {
        let receiving = async { far.receive_into(&mut buffer).await };
        let sending = async {
            // The receiver waits already.
            shard.sleep(Duration::from_millis(1)).await;
            near.send_to(text, far.local_addr()).expect("send");
            std::future::pending::<()>().await;
        };
        let Either::Left(sender) = either(receiving, sending).await else { unreachable!() };
        assert_eq!(sender.expect("receive"), near.local_addr());
        assert_eq!(buffer, text[..text.len().min(8)]);
        buffer.clear();
    }
    // Nobody listens there, and the socket can be used afterwards.
    let to = far.local_addr();
    drop(far);
    shard.sleep(Duration::from_millis(1)).await;
    near.send_to(b"lost", to).expect("send");
    near.send_to(b"to itself", near.local_addr()).expect("send");
    near.receive_into(&mut buffer).await.expect("receive");
    assert_eq!(&buffer[..], b"to itsel");
}

async fn addresses_resolve_to_themselves(shard: Shard, _: PathBuf) {
    let resolved = shard.resolve("10.1.2.3", 9093).await.expect("an address");
    assert_eq!(resolved, ["10.1.2.3:9093".parse().expect("address")]);
    let resolved = shard.resolve("::1", 9093).await.expect("an address");
    assert_eq!(resolved, ["[::1]:9093".parse().expect("address")]);
}

async fn channel_to_itself(shard: Shard, _: PathBuf) {
    let channels = shard.common(|| chronik_rt::ShardChannels::<u32>::new(1, 2));
    let port = channels.join(&shard);
    let sender = port.sender(shard.id());
    let sending = shard.spawn(async move {
        for i in 0..10 {
            sender.send(i).await;
        }
    });
    for i in 0..10 {
        assert_eq!(port.recv().await, (shard.id(), i));
    }
    sending.await;
}

async fn thread_channels(shard: Shard, _: PathBuf) {
    let (sender, receiver) = chronik_rt::thread_channel::channel();
    let job =
        shard.spawn({
            let shard = shard.clone();
            async move {
                shard.blocking(move || (0..5).for_each(|i| sender.send(i).expect("sent"))).await
            }
        });
    let mut seen = Vec::new();
    while let Some(value) = receiver.recv().await {
        seen.push(value);
    }
    assert_eq!(seen, [0, 1, 2, 3, 4]);
    job.await.expect("no panic");
    let (sender, response) = chronik_rt::thread_channel::oneshot::<u8>();
    drop(sender);
    assert_eq!(response.recv().await, None);
}

#[test]
fn the_temporary_directory_is_a_directory() {
    assert!(Path::new(env!("CARGO_TARGET_TMPDIR")).is_dir());
}

/// More writes than the ring accepts at once: each one completes, and each byte is in its place.
async fn more_writes_than_a_ring_holds(shard: Shard, path: PathBuf) {
    const WRITES: u64 = 1_500;
    let dir = shard.create_dir(&path).await.expect("directory");
    let file = dir.create_file("many", direct()).await.expect("file");
    let written: Vec<_> = (0..WRITES)
        .map(|number| {
            let mut buf = shard.buffer(BLOCK_BYTES);
            buf.extend_from_slice(&number.to_le_bytes());
            buf.resize_zeroed(BLOCK_BYTES);
            file.write_at(buf, number * BLOCK_BYTES as u64)
        })
        .collect();
    for write in written {
        write.await.expect("write");
    }
    for number in (0..WRITES).rev().step_by(7) {
        let read = file.read_at(number * BLOCK_BYTES as u64, 8).await.expect("read");
        assert_eq!(read[..], number.to_le_bytes());
    }
}

/// Opening files and all other operations do not block each other.
async fn files_are_opened_while_other_operations_run(shard: Shard, path: PathBuf) {
    let dir = shard.create_dir(&path).await.expect("directory");
    let opener = {
        let dir = dir.clone();
        shard.spawn(async move {
            for number in 0..100_u32 {
                let name = number.to_string();
                let file = dir.create_file(&name, direct()).await;
                drop(file.expect("create"));
                drop(dir.open_file(&name, FileOptions::READ).await.expect("open"));
                dir.unlink(&name).await.expect("remove");
            }
        })
    };
    let sleeper = {
        let shard = shard.clone();
        shard.clone().spawn(async move {
            for _ in 0..100 {
                shard.sleep(Duration::from_micros(200)).await;
            }
        })
    };
    let file = dir.create_file("log", direct()).await.expect("file");
    let mut buf = shard.buffer(BLOCK_BYTES);
    for round in 0..100_u8 {
        buf.set_len(0);
        buf.extend_from_slice(&[round; BLOCK_BYTES]);
        buf = file.write_at(buf, u64::from(round) * BLOCK_BYTES as u64).await.expect("write");
        file.sync().await.expect("sync");
    }
    opener.await;
    sleeper.await;
    let last = file.read_at(99 * BLOCK_BYTES as u64 + 5, 3).await.expect("read");
    assert_eq!(last[..], [99; 3]);
}
