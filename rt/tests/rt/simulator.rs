//! Checks the simulator itself: the effects of crashes on disks and of the network on streams, and
//! that the seed determines everything.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_rt::sim::{CrashKind, NodeId, SimOptions, Simulation};
use chronik_rt::{FileOptions, ListenOptions, Mutation, Shard, ShardChannels, ShardId};

const DIRECT: FileOptions = FileOptions::READ_WRITE_DIRECT;
const HOUR: Duration = Duration::from_secs(3600);

/// A simulation with one node that runs `main` once per incarnation until it returns.
fn node<M, F>(seed: u64, main: M) -> (Simulation, NodeId)
where
    M: Fn(Shard) -> F + 'static,
    F: std::future::Future<Output = ()> + 'static,
{
    let sim = Simulation::new(seed, SimOptions::default());
    let node = sim.add_node("a", 1, main);
    (sim, node)
}

fn finish(sim: &Simulation, node: NodeId) {
    assert!(sim.run_until(|w| !w.is_running(node), HOUR), "seed {}", sim.seed());
}

async fn block(shard: &Shard, byte: u8, blocks: usize) -> chronik_rt::Buf {
    let mut buf = shard.buffer(blocks * 4096);
    buf.resize_zeroed(blocks * 4096);
    buf.fill(byte);
    buf
}

/// Only synced data certainly survives a power cut. All other data is lost, kept or torn.
#[test]
fn a_power_cut_keeps_what_was_synced_and_tears_the_rest() {
    let mut fates = BTreeSet::new();
    for seed in 0..200 {
        let (sim, a) = node(seed, |shard| async move {
            let dir = shard.create_dir("/d").await.expect("directory");
            let file = dir.create_file("f", DIRECT).await.expect("file");
            dir.sync().await.expect("sync");
            file.write_at(block(&shard, 1, 2).await, 0).await.expect("write");
            file.sync().await.expect("sync");
            file.write_at(block(&shard, 2, 2).await, 8192).await.expect("write");
            std::future::pending::<()>().await;
        });
        sim.run_for(Duration::from_secs(1));
        sim.crash(a, CrashKind::PowerCut);
        let content = sim.disk(a).read_file("/d/f").expect("its entry was synced");
        assert!(content.len() >= 8192 && content[..8192].iter().all(|byte| *byte == 1));
        let tail = &content[8192..];
        for sector in tail.chunks(512) {
            assert!(sector.iter().all(|byte| *byte == sector[0]), "sectors are atomic");
        }
        let written = tail.chunks(512).filter(|sector| sector[0] == 2).count();
        fates.insert(match (tail.len(), written) {
            (0, _) => "lost",
            (8192, 16) => "kept",
            (_, 0) => "length without bytes",
            _ => "torn",
        });
    }
    assert_eq!(fates.len(), 4, "{fates:?}");
}

/// An unlinked file exists while a process has it open. A crash closes all files.
#[test]
fn a_crash_closes_the_files_that_were_open() {
    for kind in [CrashKind::Kill, CrashKind::PowerCut] {
        let (sim, a) = node(1, |shard| async move {
            let dir = shard.create_dir("/d").await.expect("directory");
            let file = dir.create_file("f", DIRECT).await.expect("file");
            file.write_at(block(&shard, 1, 2).await, 0).await.expect("write");
            dir.unlink("f").await.expect("unlink");
            dir.sync().await.expect("sync");
            std::future::pending::<()>().await;
            drop(file);
        });
        let empty = sim.disk(a).space().available_bytes;
        sim.run_for(Duration::from_secs(1));
        assert_eq!(sim.disk(a).space().available_bytes, empty - 8192, "the file is still open");
        sim.crash(a, kind);
        assert_eq!(sim.disk(a).space().available_bytes, empty, "{kind:?}");
    }
}

#[test]
fn a_dsync_write_is_durable_when_it_completes() {
    for seed in 0..50 {
        let (sim, a) = node(seed, |shard| async move {
            let dir = shard.create_dir("/d").await.expect("directory");
            let options = FileOptions { dsync: true, ..DIRECT };
            let file = dir.create_file("f", options).await.expect("file");
            dir.sync().await.expect("sync");
            // An older write in the page cache must not replace a newer durable one.
            let cached = dir.open_file("f", DIRECT).await.expect("file");
            cached.write_at(block(&shard, 1, 1).await, 0).await.expect("write");
            file.write_at(block(&shard, 2, 1).await, 0).await.expect("write");
            std::future::pending::<()>().await;
        });
        sim.run_for(Duration::from_secs(1));
        sim.crash(a, CrashKind::PowerCut);
        let content = sim.disk(a).read_file("/d/f").expect("its entry was synced");
        assert_eq!(content, [2; 4096], "seed {seed}");
    }
}

#[test]
fn completed_operations_survive_a_killed_process() {
    for seed in 0..50 {
        let (sim, a) = node(seed, |shard| async move {
            let dir = shard.create_dir("/d").await.expect("directory");
            let file = dir.create_file("f", DIRECT).await.expect("file");
            file.write_at(block(&shard, 1, 1).await, 0).await.expect("write");
            drop(file.write_at(block(&shard, 2, 1).await, 0));
            std::future::pending::<()>().await;
        });
        let disk = sim.disk(a);
        let wrote =
            |_: &Simulation| disk.read_file("/d/f").is_some_and(|content| content == [1; 4096]);
        assert!(sim.run_until(wrote, HOUR));
        sim.crash(a, CrashKind::Kill);
        let content = sim.disk(a).read_file("/d/f").expect("names survive");
        assert_eq!(content.len(), 4096);
        assert!(content.iter().all(|byte| matches!(byte, 1 | 2)));
    }
}

#[test]
fn directory_entries_need_their_sync() {
    let mut seen = BTreeSet::new();
    for seed in 0..100 {
        let (sim, a) = node(seed, |shard| async move {
            let dir = shard.create_dir("/d").await.expect("directory");
            let sub = dir.create_subdir("sub").await.expect("directory");
            dir.create_file("old", DIRECT).await.expect("file");
            dir.sync().await.expect("sync");
            dir.create_file("new", DIRECT).await.expect("file");
            dir.rename_into("old", &sub, "moved").await.expect("rename");
            std::future::pending::<()>().await;
        });
        sim.run_for(Duration::from_secs(1));
        sim.crash(a, CrashKind::PowerCut);
        let files = sim.disk(a).files();
        let files: Vec<_> = files.iter().map(|path| path.to_string_lossy().into_owned()).collect();
        let old = files.contains(&"/d/old".to_owned());
        let moved = files.contains(&"/d/sub/moved".to_owned());
        assert!(old != moved, "a rename is atomic: {files:?}");
        seen.insert((files.contains(&"/d/new".to_owned()), moved));
    }
    assert_eq!(seen.len(), 4, "{seen:?}");
}

#[test]
fn replace_survives_a_power_cut_at_every_step() {
    let mut outcomes = BTreeSet::new();
    for operation in 1..60 {
        let (sim, a) = node(operation, |shard| async move {
            let dir = shard.create_dir("/d").await.expect("directory");
            for text in ["one", "two", "three"] {
                if dir.exists("f").await.expect("exists") && text == "one" {
                    return;
                }
                dir.replace("f", text.as_bytes()).await.expect("replace");
            }
        });
        sim.crash_at_disk_operation(a, operation, CrashKind::PowerCut);
        finish(&sim, a);
        let content = sim.disk(a).read_file("/d/f");
        let text = content.map(|content| String::from_utf8(content).expect("text"));
        assert!(
            matches!(text.as_deref(), None | Some("one" | "two" | "three")),
            "{text:?} at operation {operation}"
        );
        outcomes.insert(text);
    }
    assert_eq!(outcomes.len(), 4, "{outcomes:?}");
}

#[test]
fn destructors_of_a_crashed_incarnation_do_nothing() {
    struct WriteOnDrop(Shard, chronik_rt::File);
    impl Drop for WriteOnDrop {
        fn drop(&mut self) {
            let mut buf = self.0.buffer(4096);
            buf.resize_zeroed(4096);
            drop(self.1.write_at(buf, 0));
            self.0.spawn(async {}).detach();
        }
    }
    let (sim, a) = node(1, |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        let file = dir.create_file("f", DIRECT).await.expect("file");
        dir.sync().await.expect("sync");
        let _guard = WriteOnDrop(shard.clone(), file);
        std::future::pending::<()>().await;
    });
    sim.run_for(Duration::from_secs(1));
    let before = sim.disk(a).operations();
    sim.crash(a, CrashKind::Kill);
    sim.run_for(Duration::from_secs(1));
    assert_eq!(sim.disk(a).operations(), before);
    assert_eq!(sim.disk(a).read_file("/d/f"), Some(Vec::new()));
}

#[test]
fn disks_fail_and_fill_as_configured() {
    let (sim, a) = node(1, |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        let file = dir.create_file("f", DIRECT).await.expect("file");
        dir.sync().await.expect("sync");
        let code = |error: std::io::Error| chronik_rt::os_code(&error);
        let mut errors = Vec::new();
        for round in 0.. {
            shard.sleep(Duration::from_millis(100)).await;
            let written = file.write_at(block(&shard, 7, 1).await, round * 4096).await;
            errors.extend(written.err().map(code));
            errors.extend(file.sync().await.err().map(code));
            errors.extend(file.read_at(0, 1).await.err().map(code));
            if errors.len() == 4 {
                break;
            }
        }
        let eio = Some(libc::EIO);
        assert_eq!(errors, [eio, eio, eio, Some(libc::ENOSPC)]);
        shard.common(|| ());
    });
    sim.run_for(Duration::from_millis(500));
    let disk = sim.disk(a);
    let once = |change: &dyn Fn(&mut chronik_rt::sim::DiskFaults)| {
        let mut faults = disk.faults();
        change(&mut faults);
        disk.set_faults(faults);
        sim.run_for(Duration::from_millis(500));
    };
    once(&|faults| faults.fail_next_write = Some(libc::EIO));
    once(&|faults| faults.fail_next_sync = Some(libc::EIO));
    once(&|faults| faults.fail_next_read = Some(libc::EIO));
    assert!(sim.is_running(a));
    disk.set_capacity(disk.space().total_bytes - disk.space().available_bytes);
    finish(&sim, a);
}

/// Nothing is synced: a power cut may restore the first file, but until then another one has its space.
#[test]
fn a_removed_file_takes_no_space() {
    let (sim, a) = node(1, |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        for name in ["f", "g"] {
            let file = dir.create_file(name, DIRECT).await.expect("file");
            dir.sync().await.expect("sync");
            file.write_at(block(&shard, 1, 4).await, 0).await.expect("there is space");
            drop(file);
            dir.unlink(name).await.expect("unlink");
        }
    });
    sim.disk(a).set_capacity(16_384);
    finish(&sim, a);
}

#[test]
fn allocated_space_can_be_written_on_a_full_disk() {
    let (sim, a) = node(1, |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        let file = dir.create_file("f", DIRECT).await.expect("file");
        let kind = |error: std::io::Error| error.kind();
        assert_eq!(file.allocate(40_960).await.map_err(kind), Err(std::io::ErrorKind::StorageFull));
        file.allocate(16_384).await.expect("there is enough space");
        file.write_at(block(&shard, 1, 4).await, 0).await.expect("the space was allocated");
        let beyond = file.write_at(block(&shard, 1, 1).await, 16_384).await.map(drop);
        assert_eq!(beyond.map_err(kind), Err(std::io::ErrorKind::StorageFull));
    });
    sim.disk(a).set_capacity(16_384);
    finish(&sim, a);
}

#[test]
fn existing_blocks_can_be_written_on_a_disk_that_is_more_than_full() {
    let (sim, a) = node(1, |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        let file = dir.create_file("f", DIRECT).await.expect("file");
        file.write_at(block(&shard, 1, 4).await, 0).await.expect("there is room");
        shard.sleep(Duration::from_millis(100)).await;
        file.write_at(block(&shard, 2, 4).await, 0).await.expect("its own blocks");
        let beyond = file.write_at(block(&shard, 1, 1).await, 16_384).await.map(drop);
        let kind = beyond.map_err(|error| error.kind());
        assert_eq!(kind, Err(std::io::ErrorKind::StorageFull));
    });
    sim.run_for(Duration::from_millis(50));
    sim.disk(a).set_capacity(4096);
    finish(&sim, a);
}

/// Writes and lets the sync fail. The bytes can then be read, but are not durable.
fn forgotten(seed: u64, dsync: bool, write_again: bool) -> (Simulation, NodeId) {
    let (sim, a) = node(seed, move |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        let options = FileOptions { dsync, ..DIRECT };
        let file = dir.create_file("f", options).await.expect("file");
        dir.sync().await.expect("sync");
        shard.sleep(Duration::from_millis(100)).await;
        let written = file.write_at(block(&shard, 1, 4).await, 0).await;
        assert_eq!(written.is_err(), dsync);
        assert!(dsync || file.sync().await.is_err());
        assert_eq!(file.read_at(0, 16_384).await.expect("read")[..], [1; 16_384]);
        if write_again {
            file.write_at(block(&shard, 1, 4).await, 0).await.expect("write");
        }
        file.sync().await.expect("the second sync reports success");
        std::future::pending::<()>().await;
    });
    sim.run_for(Duration::from_millis(50));
    let mut faults = sim.disk(a).faults();
    faults.fail_next_sync = Some(libc::EIO);
    sim.disk(a).set_faults(faults);
    sim.run_for(Duration::from_secs(1));
    assert!(sim.is_running(a));
    (sim, a)
}

#[test]
fn a_failed_sync_never_makes_its_bytes_durable() {
    for dsync in [false, true] {
        let mut lost = 0;
        for seed in 0..40 {
            let (sim, a) = forgotten(seed, dsync, false);
            assert_eq!(sim.disk(a).read_file("/d/f"), Some(vec![1; 16_384]));
            sim.crash(a, CrashKind::PowerCut);
            let content = sim.disk(a).read_file("/d/f").expect("entry");
            lost += u32::from(content != [1; 16_384]);
        }
        assert!(lost > 10, "{lost}");
    }
}

#[test]
fn bytes_of_a_failed_sync_become_durable_if_they_are_written_again() {
    for seed in 0..40 {
        let (sim, a) = forgotten(seed, seed % 2 == 0, true);
        sim.crash(a, CrashKind::PowerCut);
        assert_eq!(sim.disk(a).read_file("/d/f"), Some(vec![1; 16_384]));
    }
}

#[test]
fn bit_rot_and_truncation_are_visible() {
    let (sim, a) = node(1, |shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        if !dir.exists("f").await.expect("exists") {
            dir.replace("f", b"hello").await.expect("replace");
            return;
        }
        assert_eq!(&dir.read("f").await.expect("read")[..], b"hmll");
        dir.replace("seen", b"").await.expect("replace");
    });
    finish(&sim, a);
    assert!(sim.disk(a).flip_bits("/d/f", 1, b'e' ^ b'm'));
    assert!(sim.disk(a).truncate_file("/d/f", 4));
    assert!(!sim.disk(a).truncate_file("/d/g", 4));
    sim.restart(a);
    finish(&sim, a);
    assert!(sim.disk(a).read_file("/d/seen").is_some());
    assert!(sim.disk(a).remove_file("/d/seen"));
    assert!(sim.disk(a).read_file("/d/seen").is_none());
}

#[test]
fn an_image_shows_the_disk_after_a_crash_while_the_node_continues() {
    let write = |shard: Shard| async move {
        let dir = shard.create_dir("/d").await.expect("directory");
        let file = dir.create_file("f", DIRECT).await.expect("file");
        dir.sync().await.expect("sync");
        file.write_at(block(&shard, 1, 1).await, 0).await.expect("write");
        file.sync().await.expect("sync");
        file.write_at(block(&shard, 2, 1).await, 0).await.expect("write");
        shard.sleep(Duration::from_secs(1)).await;
        file.sync().await.expect("sync");
        std::future::pending::<()>().await;
    };
    let (sim, a) = node(7, write);
    sim.run_for(Duration::from_millis(500));
    let trace = sim.trace_hash();
    let mut seen = BTreeSet::new();
    for seed in 0..40 {
        let image = sim.disk(a).after(CrashKind::PowerCut, seed);
        let (other, b) = node(1, |_| std::future::pending::<()>());
        for _ in 0..2 {
            other.disk(b).replace(&image);
            let content = other.disk(b).read_file("/d/f").expect("its entry was synced");
            seen.insert((content[0], content[4095]));
        }
    }
    assert_eq!(seen.len(), 4, "old, new and torn: {seen:?}");
    let killed = sim.disk(a).after(CrashKind::Kill, 0);
    assert_eq!(sim.trace_hash(), trace, "the node is not affected");
    sim.run_for(Duration::from_secs(1));
    sim.crash(a, CrashKind::PowerCut);
    assert_eq!(sim.disk(a).read_file("/d/f"), Some(vec![2; 4096]), "synced since");
    sim.disk(a).replace(&killed);
    assert_eq!(sim.disk(a).read_file("/d/f"), Some(vec![2; 4096]), "a kill keeps the cache");
    assert!(sim.disk(a).write_file("/d/f", b"new") && sim.disk(a).write_file("/d/g", b"g"));
    sim.crash(a, CrashKind::PowerCut);
    assert_eq!(sim.disk(a).read_file("/d/f"), Some(b"new".to_vec()));
    assert!(!sim.disk(a).write_file("/nowhere/f", b""));
}

#[test]
fn a_slow_disk_is_slow_and_the_wall_clock_jumps() {
    let (sim, a) = node(1, |shard| async move {
        let wall = shard.wall_ms();
        let start = shard.now();
        shard.sleep(Duration::from_millis(10)).await;
        let dir = shard.create_dir("/d").await.expect("directory");
        assert!(shard.now() - start > Duration::from_secs(2));
        assert!(shard.wall_ms() < wall - 50_000, "back by a minute");
        dir.sync().await.expect("sync");
    });
    let mut faults = sim.disk(a).faults();
    faults.slow_by_ns = 2_000_000_000;
    sim.disk(a).set_faults(faults);
    sim.run_for(Duration::from_millis(1));
    sim.jump_wall_clock(a, -60_000);
    finish(&sim, a);
}

/// An echo server that is restarted after every crash, and a client that connects until it has got
/// `rounds` echoes over connections that may break at any time.
fn echo_simulation(seed: u64, options: SimOptions, rounds: u32) -> (Simulation, NodeId, NodeId) {
    let sim = Simulation::new(seed, options);
    let server = sim.add_node("server", 2, |shard| async move {
        let any: SocketAddr = "0.0.0.0:9092".parse().expect("address");
        let options = ListenOptions { reuse_port: true, ..ListenOptions::new(any) };
        let listener = shard.listen(options).expect("listen");
        loop {
            let stream = shard.adopt(listener.accept().await.expect("accept"));
            let echo = async move {
                let mut buffer = BytesMut::new();
                while let Ok(n) = stream.read_into(&mut buffer).await {
                    let parts = &mut vec![buffer.split().freeze()];
                    if n == 0 || stream.write_all(parts).await.is_err() {
                        break;
                    }
                }
            };
            shard.spawn(echo).detach();
        }
    });
    let client = sim.add_node("client", 1, move |shard| async move {
        let to = shard.resolve("server", 9092).await.expect("a node's name")[0];
        let mut done = 0;
        while done < rounds {
            let Ok(stream) = shard.connect(to).await else {
                shard.sleep(Duration::from_millis(100)).await;
                continue;
            };
            while done < rounds {
                let text = Bytes::from(format!("round {done} of {rounds}"));
                if stream.write_all(&mut vec![text.clone()]).await.is_err() {
                    break;
                }
                let mut buffer = BytesMut::new();
                let response = async {
                    while buffer.len() < text.len() {
                        if !matches!(stream.read_into(&mut buffer).await, Ok(n) if n > 0) {
                            return false;
                        }
                    }
                    true
                };
                if shard.timeout(Duration::from_secs(10), response).await != Ok(true) {
                    break;
                }
                assert_eq!(buffer, text);
                done += 1;
            }
        }
    });
    (sim, server, client)
}

#[test]
fn clients_get_through_resets_partitions_and_crashes() {
    for seed in 0..20 {
        let options = SimOptions { net_reset_per_million: 20_000, ..SimOptions::default() };
        let (sim, server, client) = echo_simulation(seed, options, 300);
        for round in 0..6 {
            sim.run_for(Duration::from_millis(5 + sim.random() % 20));
            match round % 6 {
                0 => sim.crash(server, CrashKind::Kill),
                1 => sim.block_link(server, client),
                2 => sim.block_link(client, server),
                3 => sim.reset_connections(server, client),
                4 => sim.crash(server, CrashKind::PowerCut),
                _ => {}
            }
            sim.run_for(Duration::from_millis(sim.random() % 500));
            sim.heal_all();
            if !sim.is_running(server) {
                sim.restart(server);
            }
        }
        finish(&sim, client);
    }
}

/// The kernel of a paused node continues: the node finds the received data when it is resumed.
#[test]
fn a_paused_node_stops_and_continues() {
    for seed in 0..20 {
        let (sim, server, client) = echo_simulation(seed, SimOptions::default(), 200);
        sim.run_for(Duration::from_millis(5));
        sim.pause(server);
        sim.run_for(Duration::from_secs(5));
        assert!(sim.is_running(client), "it waits for an echo");
        sim.resume(server);
        let begun = sim.now();
        finish(&sim, client);
        assert!(sim.now() - begun < Duration::from_secs(2), "the data was not sent again");
    }
}

/// Sends numbers to another node, and returns what has arrived there.
fn datagrams_between(sim: &Simulation, blocked: bool) -> Vec<u8> {
    let arrived = Rc::new(RefCell::new(Vec::new()));
    let seen = arrived.clone();
    let receiver = sim.add_node("receiver", 1, move |shard| {
        let seen = seen.clone();
        async move {
            let socket = shard.datagrams("0.0.0.0:7946".parse().expect("address")).expect("bind");
            let mut buffer = BytesMut::with_capacity(1);
            while socket.receive_into(&mut buffer).await.is_ok() {
                seen.borrow_mut().push(buffer[0]);
                buffer.clear();
            }
        }
    });
    let sender = sim.add_node("sender", 1, |shard| async move {
        let socket = shard.datagrams("0.0.0.0:7946".parse().expect("address")).expect("bind");
        let to = shard.resolve("receiver", 7946).await.expect("a node's name")[0];
        for number in 0..200 {
            socket.send_to(&[number], to).expect("send");
        }
        shard.sleep(Duration::from_secs(1)).await;
    });
    if blocked {
        sim.block_link(sender, receiver);
    }
    sim.run_for(Duration::from_secs(2));
    let arrived = arrived.borrow();
    arrived.clone()
}

#[test]
fn datagrams_are_lost_repeated_and_mixed_up() {
    let sent: Vec<u8> = (0..200).collect();
    let mut arrived = datagrams_between(&Simulation::new(1, SimOptions::default()), false);
    assert_ne!(arrived, sent, "each has a delay of its own");
    arrived.sort();
    assert_eq!(arrived, sent);
    assert_eq!(datagrams_between(&Simulation::new(1, SimOptions::default()), true), []);
    let lossy = SimOptions { datagram_loss_per_million: 200_000, ..SimOptions::default() };
    let arrived = datagrams_between(&Simulation::new(1, lossy), false);
    let times = |number: &u8| arrived.iter().filter(|it| *it == number).count();
    for count in 0..3 {
        let share = sent.iter().filter(|number| times(number) == count).count();
        assert!(share > 20, "{share} datagrams arrived {count} times");
    }
}

#[test]
fn names_resolve_as_the_simulation_defines() {
    let found = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&found);
    let (sim, a) = node(1, move |shard| {
        let seen = Rc::clone(&seen);
        async move {
            loop {
                let resolved = shard.resolve("db.example.com", 1).await;
                seen.borrow_mut().push(resolved.ok().map(|found| found[0].ip()));
                shard.sleep(Duration::from_secs(10)).await;
            }
        }
    });
    let b = sim.add_node("b", 1, |_| std::future::pending());
    for target in [None, Some(a), Some(b), None] {
        sim.set_name("db.example.com", target);
        sim.run_for(Duration::from_secs(10));
    }
    let wanted = [None, Some(sim.address(a)), Some(sim.address(b)), None];
    assert_eq!(found.borrow()[..4], wanted);
}

/// The same seed gives the same run, another seed a different one.
#[test]
fn a_seed_decides_everything() {
    let run = |seed| {
        let options = SimOptions { net_reset_per_million: 5_000, ..SimOptions::default() };
        let (sim, server, client) = echo_simulation(seed, options, 100);
        sim.crash_after_polls(server, 200, CrashKind::PowerCut);
        assert!(sim.run_until(|w| !w.is_running(server), HOUR));
        sim.restart(server);
        finish(&sim, client);
        (sim.trace_hash(), sim.now())
    };
    let mut hashes = BTreeSet::new();
    for seed in 0..20 {
        let first = run(seed);
        assert_eq!(first, run(seed), "seed {seed}");
        hashes.insert(first.0);
    }
    assert_eq!(hashes.len(), 20);
}

/// Several nodes with several shards each, with channels inside and streams between.
#[test]
fn many_nodes_with_many_shards() {
    let totals = Rc::new(RefCell::new(Vec::new()));
    let sim = Simulation::new(9, SimOptions::default());
    let nodes: Vec<NodeId> = (0..3)
        .map(|number| {
            let totals = Rc::clone(&totals);
            sim.add_node(&format!("n{number}"), 3, move |shard| {
                let totals = Rc::clone(&totals);
                async move { sum_of_all(shard, number, &totals).await }
            })
        })
        .collect();
    for node in nodes {
        finish(&sim, node);
    }
    // Each shard of each node has received all nine numbers.
    assert_eq!(*totals.borrow(), [45; 9]);
}

/// Sends its number to every shard of every node, through shard 0 of the other nodes.
async fn sum_of_all(shard: Shard, node: u64, totals: &RefCell<Vec<u64>>) {
    let channels = shard.common(|| ShardChannels::<u64>::new(shard.count(), 2));
    let port = channels.join(&shard);
    let mine = node * 3 + u64::from(shard.id().0) + 1;
    let own: Vec<_> = (0..shard.count()).map(|to| port.sender(ShardId(to))).collect();
    if shard.id().0 == 0 {
        let any: SocketAddr = "0.0.0.0:1000".parse().expect("address");
        let listener = shard.listen(ListenOptions::new(any)).expect("listen");
        let own = own.clone();
        let inner = shard.clone();
        let receive = async move {
            loop {
                let stream = inner.adopt(listener.accept().await.expect("accept"));
                let mut buffer = BytesMut::new();
                while stream.read_into(&mut buffer).await.expect("read") > 0 {}
                for sender in &own {
                    sender.send(u64::from(buffer[0])).await;
                }
            }
        };
        shard.spawn(receive).detach();
    }
    for sender in own {
        shard.spawn(async move { sender.send(mine).await }).detach();
    }
    for other in (0..3).filter(|other| *other != node) {
        let to = shard.resolve(&format!("n{other}"), 1000).await.expect("name")[0];
        let stream = loop {
            match shard.connect(to).await {
                Ok(stream) => break stream,
                Err(_) => shard.sleep(Duration::from_millis(10)).await,
            }
        };
        stream.write_all(&mut vec![Bytes::from(vec![mine as u8])]).await.expect("write");
    }
    let mut total = 0;
    for _ in 0..9 {
        total += port.recv().await.1;
    }
    totals.borrow_mut().push(total);
    // Others may still need this node's shard 0.
    shard.sleep(Duration::from_secs(10)).await;
}

#[test]
fn a_crash_comes_at_any_poll_and_common_values_end_with_an_incarnation() {
    for polls in 1..60 {
        let incarnations = Rc::new(Cell::new(0));
        let count = Rc::clone(&incarnations);
        let (sim, a) = node(polls, move |shard| {
            count.set(count.get() + 1);
            async move {
                let tag = shard.common(|| std::sync::Arc::new(()));
                assert_eq!(std::sync::Arc::strong_count(&tag), 2, "of this life only");
                let dir = shard.create_dir("/d").await.expect("directory");
                for i in 0..10_u8 {
                    dir.replace("f", &[i; 100]).await.expect("replace");
                    shard.yield_now().await;
                }
            }
        });
        sim.crash_after_polls(a, polls, CrashKind::PowerCut);
        finish(&sim, a);
        let content = sim.disk(a).read_file("/d/f");
        assert!(content.is_none_or(|content| content == [content[0]; 100]), "it is whole");
        sim.restart(a);
        finish(&sim, a);
        assert_eq!(sim.disk(a).read_file("/d/f"), Some(vec![9; 100]));
        assert_eq!(incarnations.get(), 2);
    }
}

#[test]
fn mutations_are_switches_of_the_simulation() {
    let (sim, a) = node(1, |shard| async move {
        assert!(shard.is_mutated(Mutation::IgnoreChecksum));
        assert!(!shard.is_mutated(Mutation::SkipVoteSync));
    });
    sim.mutate(Mutation::IgnoreChecksum);
    finish(&sim, a);
    chronik_rt::uring::run_one(|shard| async move {
        assert!(Mutation::ALL.iter().all(|mutation| !shard.is_mutated(*mutation)));
    });
}

#[test]
#[should_panic(expected = "waits for something that never happens")]
fn a_body_that_is_stuck_is_reported() {
    chronik_rt::sim::run(1, |_| std::future::pending::<()>());
}

/// Every seed fails as expected, except one that fails in another way.
fn revealed(seeds: u64, other: Option<u64>) {
    chronik_rt::sim::assert_revealed("a fault", seeds, &["as expected"], |seed| match seed {
        _ if Some(seed) == other => panic!("this failure is unexpected"),
        _ => Err(format!("seed {seed} fails as expected")),
    });
}

#[test]
fn a_fault_is_revealed_by_several_seeds() {
    revealed(5, None);
}

#[test]
#[should_panic(expected = "only 4 of 4 seeds reveal it")]
fn a_fault_that_few_seeds_reveal_is_reported() {
    revealed(4, None);
}

#[test]
#[should_panic(expected = "a failure without any of")]
fn a_failure_that_the_fault_does_not_explain_is_reported() {
    revealed(5, Some(0));
}

/// On several cores a later seed may end before an earlier one. Which seeds are judged does not depend on that.
#[test]
fn only_the_first_seeds_that_reveal_a_fault_are_judged() {
    let is_over = AtomicBool::new(false);
    chronik_rt::sim::assert_revealed("a fault", 6, &["as expected"], |seed| {
        let waits = || seed == 4 && !is_over.load(Ordering::Relaxed);
        (0..200).take_while(|_| waits()).for_each(|_| thread::sleep(Duration::from_millis(1)));
        is_over.fetch_or(seed == 5, Ordering::Relaxed);
        Err(if seed == 5 { "in another way" } else { "as expected" }.into())
    });
}
