//! Several shards: channels, moving connections and memory between shards, common values, stops and
//! panics, on both backends where possible.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_rt::sim::{SimOptions, Simulation};
use chronik_rt::uring::{launch, LaunchError, Options};
use chronik_rt::{
    either, AcceptedStream, Either, FileOptions, ListenOptions, Shard, ShardChannels, ShardId,
};

/// Runs `main` on each shard of one node on both backends, until all have returned.
fn on_both<M, F>(shards: u16, main: M)
where
    M: Fn(Shard) -> F + Send + Clone + 'static,
    F: Future<Output = ()> + 'static,
{
    for seed in 0..5 {
        let sim = Simulation::new(seed, SimOptions::default());
        let node = sim.add_node("node", shards, main.clone());
        let limit = Duration::from_secs(3600);
        assert!(sim.run_until(|w| !w.is_running(node), limit), "stuck with seed {seed}");
    }
    on_uring(shards, main).expect("shards");
}

fn on_uring<M, F>(shards: u16, main: M) -> Result<(), LaunchError>
where
    M: Fn(Shard) -> F + Send + Clone + 'static,
    F: Future<Output = ()> + 'static,
{
    launch(Options { shards: Some(shards), cpus: None }, main)?.join()
}

/// More shards than the machine has cores, with channels that are usually full.
#[test]
fn messages_between_all_shards_arrive_in_order() {
    const MESSAGES: u64 = 500;
    on_both(4, |shard| async move {
        let channels = shard.common(|| ShardChannels::<u64>::new(shard.count(), 8));
        let port = channels.join(&shard);
        let senders = (0..shard.count()).map(|to| {
            let sender = port.sender(ShardId(to));
            shard.spawn(async move {
                for i in 0..MESSAGES {
                    sender.send(i).await;
                }
            })
        });
        let senders: Vec<_> = senders.collect();
        let mut next = vec![0; usize::from(shard.count())];
        for _ in 0..MESSAGES * u64::from(shard.count()) {
            let (from, value) = port.recv().await;
            let expected = &mut next[usize::from(from.0)];
            assert_eq!(value, *expected, "from {from}");
            *expected += 1;
        }
        for sender in senders {
            sender.await;
        }
    });
}

/// Each message waits for the previous one, so the shards sleep in between.
#[test]
fn sleeping_shards_are_woken() {
    on_both(2, |shard| async move {
        let channels = shard.common(|| ShardChannels::<u32>::new(shard.count(), 2));
        let port = channels.join(&shard);
        let other = port.sender(ShardId(1 - shard.id().0));
        for round in 0..200 {
            if shard.id().0 == 0 {
                if round % 20 == 0 {
                    shard.sleep(Duration::from_millis(2)).await;
                }
                other.send(round).await;
                assert_eq!(port.recv().await.1, round);
            } else {
                let (_, value) = port.recv().await;
                other.send(value).await;
            }
        }
    });
}

#[test]
fn memory_is_read_and_freed_on_other_shards_and_threads() {
    on_both(2, |shard| async move {
        let channels = shard.common(|| ShardChannels::<Bytes>::new(shard.count(), 64));
        let port = channels.join(&shard);
        let other = port.sender(ShardId(1 - shard.id().0));
        for round in 0..300_u32 {
            let mut buf = shard.buffer(16_384);
            buf.extend_from_slice(&round.to_le_bytes());
            let bytes = buf.freeze();
            let kept = bytes.clone();
            other.send(bytes).await;
            let (_, received) = port.recv().await;
            assert_eq!(received[..], round.to_le_bytes());
            if round % 50 == 0 {
                let part = received.slice(1..3);
                drop(received);
                shard.blocking(move || drop(part)).await.expect("no panic");
            }
            assert_eq!(kept[..], round.to_le_bytes());
        }
    });
}

#[test]
fn an_accepted_connection_moves_to_another_shard() {
    on_both(2, |shard| async move {
        let address = shard.common(|| Arc::new(Mutex::new(None::<SocketAddr>)));
        let channels = shard.common(|| ShardChannels::<AcceptedStream>::new(shard.count(), 4));
        let port = channels.join(&shard);
        if shard.id().0 == 0 {
            let any = "127.0.0.1:0".parse().expect("address");
            let listener = shard.listen(ListenOptions::new(any)).expect("listen");
            *address.lock().expect("lock") = Some(listener.local_addr());
            let accepted = listener.accept().await.expect("accept");
            port.sender(ShardId(1)).send(accepted).await;
            // The connection is dropped before a shard adopts it: the client reads the end of the
            // stream.
            drop(listener.accept().await.expect("accept"));
        } else {
            let to = loop {
                if let Some(to) = *address.lock().expect("lock") {
                    break to;
                }
                shard.sleep(Duration::from_millis(1)).await;
            };
            let client = shard.connect(to).await.expect("connect");
            let server = shard.adopt(port.recv().await.1);
            assert_eq!(server.peer_addr(), client.local_addr());
            client.write_all(&mut vec![Bytes::from_static(b"x")]).await.expect("write");
            let mut buffer = BytesMut::new();
            assert_eq!(server.read_into(&mut buffer).await.expect("read"), 1);
            let unwanted = shard.connect(to).await.expect("connect");
            let mut buffer = BytesMut::new();
            assert_eq!(unwanted.read_into(&mut buffer).await.unwrap_or(0), 0);
        }
    });
}

#[test]
fn common_values_are_created_once() {
    let made = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&made);
    let main = move |shard: Shard| {
        let count = Arc::clone(&count);
        async move {
            let value = shard.common(|| Arc::new(count.fetch_add(1, Ordering::SeqCst)));
            shard.sleep(Duration::from_millis(1)).await;
            assert_eq!(*shard.common(|| Arc::new(99_u64)), *value);
        }
    };
    on_uring(3, main).expect("shards");
    assert_eq!(made.load(Ordering::SeqCst), 1);
}

#[test]
fn a_panic_stops_all_shards_and_is_reported() {
    let result = on_uring(2, |shard| async move {
        if shard.id().0 == 1 {
            shard.spawn(async { panic!("on purpose") }).detach();
        }
        std::future::pending::<()>().await;
    });
    let error = result.expect_err("a shard panicked").to_string();
    assert!(error.contains("shard 1") && error.contains("on purpose"), "{error}");
}

#[test]
fn stopping_drops_tasks_after_their_writes() {
    let root = env!("CARGO_TARGET_TMPDIR");
    let dir = tempfile::Builder::new().tempdir_in(root).expect("temporary directory");
    let path = dir.path().to_owned();
    on_uring(1, move |shard| {
        let path = path.clone();
        async move {
            let dir = shard.create_dir(path).await.expect("directory");
            let options = chronik_rt::FileOptions::READ_WRITE_DIRECT;
            let file = dir.create_file("f", options).await.expect("file");
            for i in 0..32 {
                let mut buf = shard.buffer(65_536);
                buf.resize_zeroed(65_536);
                buf.fill(i);
                drop(file.write_at(buf, u64::from(i) * 65_536));
            }
            shard.stop_node();
            std::future::pending::<()>().await;
        }
    })
    .expect("a clean end");
    let content = std::fs::read(dir.path().join("f")).expect("file");
    assert_eq!(content.len(), 32 * 65_536);
    for (i, part) in content.chunks(65_536).enumerate() {
        assert!(part.iter().all(|byte| usize::from(*byte) == i));
    }
}

/// Timers, I/O and messages are served although other tasks are busy.
#[test]
fn a_busy_shard_serves_its_timers() {
    on_uring(2, |shard| async move {
        let spinning = shard.clone();
        let hog = shard.spawn(async move {
            loop {
                spinning.yield_now().await;
            }
        });
        // It would never end without them.
        for _ in 0..20 {
            shard.sleep(Duration::from_millis(1)).await;
        }
        drop(hog);
    })
    .expect("shards");
}

/// A process with idle shards uses almost no CPU time.
#[test]
fn idle_shards_sleep() {
    let used = Arc::new(AtomicU64::new(0));
    let result = Arc::clone(&used);
    // The CPU clocks of the threads are as exact as a separate process would be.
    on_uring(2, move |shard| {
        let result = Arc::clone(&result);
        async move {
            shard.sleep(Duration::from_millis(50)).await;
            let before = thread_cpu_ns();
            shard.sleep(Duration::from_millis(500)).await;
            result.fetch_max(thread_cpu_ns() - before, Ordering::SeqCst);
        }
    })
    .expect("shards");
    let used = Duration::from_nanos(used.load(Ordering::SeqCst));
    assert!(used < Duration::from_millis(10), "an idle shard used {used:?} in 500 ms");
}

fn thread_cpu_ns() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writes.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

#[test]
fn bytes_outlive_their_shard() {
    let (whole, read) = chronik_rt::uring::run_one(|shard| async move {
        let root = env!("CARGO_TARGET_TMPDIR");
        let dir = tempfile::Builder::new().tempdir_in(root).expect("temporary directory");
        let dir = shard.create_dir(dir.path()).await.expect("directory");
        let options = chronik_rt::FileOptions::READ_WRITE_DIRECT;
        let file = dir.create_file("f", options).await.expect("file");
        let mut buf = shard.buffer(4096);
        buf.resize_zeroed(4096);
        buf.fill(5);
        let buf = file.write_at(buf, 0).await.expect("write");
        (buf.freeze(), file.read_at(0, 4096).await.expect("read"))
    });
    assert_eq!((&whole[..], &read[..]), (&[5; 4096][..], &[5; 4096][..]));
}

#[test]
fn a_written_buffer_can_be_used_again_and_grow() {
    chronik_rt::uring::run_one(|shard| async move {
        let root = env!("CARGO_TARGET_TMPDIR");
        let dir = tempfile::Builder::new().tempdir_in(root).expect("temporary directory");
        let dir = shard.create_dir(dir.path()).await.expect("directory");
        let options = chronik_rt::FileOptions::READ_WRITE_DIRECT;
        let file = dir.create_file("f", options).await.expect("file");
        let mut buf = shard.buffer(16_384);
        for (round, blocks) in [1, 4, 2, 3, 4, 1].into_iter().enumerate() {
            buf.resize_zeroed(0);
            buf.resize_zeroed(blocks * 4096);
            buf.fill(round as u8 + 1);
            let position = round as u64 * 16_384;
            buf = file.write_at(buf, position).await.expect("write");
            assert_eq!((buf.len(), buf.capacity()), (blocks * 4096, 16_384));
            let back = file.read_at(position, 16_384).await.expect("read");
            assert_eq!(&back[..], &buf[..]);
        }
    });
}

/// If its CPU does not exist, a shard runs unbound.
#[test]
fn shards_are_bound_only_if_they_get_all_cpus_or_the_caller_names_them() {
    let all = Options::default().shard_count();
    let binds = |shards, cpus| Options { shards: Some(shards), cpus }.binds();
    assert!(binds(all, None) && !binds(all + 1, None));
    assert_eq!(binds(1, None), all == 1);
    assert!(binds(1, Some(vec![0, 1])) && !binds(3, Some(vec![0, 1])));
}

#[test]
fn shards_run_without_their_cpu() {
    let options = Options { shards: Some(1), cpus: Some(vec![4000]) };
    let running = launch(options, |shard| async move { shard.yield_now().await });
    running.expect("shards").join().expect("a clean end");
    assert!(Options::default().shard_count() >= 1);
    assert_eq!(Options { shards: Some(0), cpus: None }.shard_count(), 1);
}

/// If nobody waits for an open operation any more, the new descriptor is closed.
#[test]
fn a_cancelled_open_leaks_no_descriptor() {
    let open = |path: &std::path::Path| {
        let descriptors = std::fs::read_dir("/proc/self/fd").expect("descriptors");
        let targets = descriptors.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
        targets.filter(|target| target == path).count()
    };
    chronik_rt::uring::run_one(move |shard| async move {
        let root = env!("CARGO_TARGET_TMPDIR");
        let dir = tempfile::Builder::new().tempdir_in(root).expect("temporary directory");
        let (path, name) = (dir.path().join("given-up"), "given-up");
        let dir = shard.create_dir(dir.path()).await.expect("directory");
        let becomes = async |count: usize| {
            for _ in 0..45_000 {
                if open(&path) == count {
                    return;
                }
                shard.sleep(Duration::from_millis(2)).await;
            }
            panic!("{} descriptors instead of {count}", open(&path));
        };
        for _ in 0..20 {
            let opening = dir.create_file(name, FileOptions::READ_WRITE_DIRECT);
            // The operation is started and then dropped.
            assert!(matches!(either(opening, async {}).await, Either::Right(())));
            while !dir.exists(name).await.expect("look up") {
                shard.sleep(Duration::from_millis(1)).await;
            }
            // The file has its name before it has a descriptor.
            becomes(0).await;
            let file = dir.open_file(name, FileOptions::READ).await.expect("open");
            becomes(1).await;
            drop(file);
            dir.unlink(name).await.expect("unlink");
        }
    });
}

/// The kernel does not end a poll whose event it is about to report. The port must be closed all the same: clients
/// would wait for ever on a listener from which nobody accepts.
#[test]
fn a_port_is_closed_while_a_connection_arrives() {
    let main = |shard: Shard| async move {
        for _ in 0..20 {
            let listener = shard.listen(ListenOptions::new(([127, 0, 0, 1], 0).into())).unwrap();
            let addr = listener.local_addr();
            let pause = shard.sleep(Duration::from_millis(1));
            assert!(matches!(either(listener.accept(), pause).await, Either::Right(())));
            // The shard does not look at its channel between these two.
            let arrived = std::net::TcpStream::connect(addr).unwrap();
            drop(listener);
            let refused = || std::net::TcpStream::connect(addr).is_err();
            let mut looks = 0;
            while !refused() {
                assert!(looks < 1_000, "the port stays open");
                looks += 1;
                shard.sleep(Duration::from_millis(1)).await;
            }
            drop(arrived);
        }
    };
    on_uring(1, main).expect("a shard");
}

#[test]
fn futures_in_the_background_take_turns_behind_other_tasks_and_never_starve() {
    use std::cell::RefCell;
    use std::rc::Rc;
    chronik_rt::uring::run_one(|shard| async move {
        let order = Rc::new(RefCell::new(Vec::new()));
        let start = |number| {
            let (here, order) = (shard.clone(), order.clone());
            shard.spawn(async move {
                let work = std::pin::pin!(async { order.borrow_mut().push(number) });
                here.in_background(|| true, work).await;
            })
        };
        let _tasks: Vec<_> = (0..100).map(start).collect();
        // This task keeps the shard busy. It runs again after a few of them.
        let mut seen = 0;
        while seen < 100 {
            shard.yield_now().await;
            let now = order.borrow().len();
            assert!(now <= seen + 7, "{} futures have run in a row", now - seen);
            seen = now;
        }
        assert!(order.borrow().is_sorted());
        start(100).await;
    });
}
