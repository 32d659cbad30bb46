//! A kept file never changes, and the log continues without it, also on a full disk.

use std::time::Duration;

use chronik_wal::{Index, Location};
use rt::sim::{assert_revealed, for_seeds, CrashKind};
use rt::{Mutation, Shard};

use super::{simulation, Shared};
use crate::common::{checkpoint, entry, open, owner};

const BODY_BYTES: usize = 20_000;

/// The group of each entry, with its location once it has a durable link.
type Entries = Shared<Vec<(u64, Option<Location>)>>;

async fn write_and_keep(shard: Shard, entries: Entries) {
    let (wal, recovered) = open(&shard).await;
    let links = shard.create_dir("/data/links").await.unwrap();
    for owner in recovered.replicas.keys() {
        checkpoint(&wal, owner.group.0, 1).unwrap();
    }
    loop {
        let group = shard.random();
        let Ok(frame) = entry(&wal, group, 1, &[group as u8; BODY_BYTES]) else {
            shard.sleep(Duration::from_millis(10)).await;
            continue;
        };
        let location = wal.locate(owner(group), Index(1)).unwrap();
        assert!(wal.keep(location).await.unwrap().is_none(), "it is not durable yet");
        wal.wait_durable(frame).await.unwrap();
        let link = async {
            let file = wal.keep(location).await.ok()??;
            file.dir.link_into(&file.name, &links, &group.to_string()).await.ok()?;
            links.sync().await.ok().map(|()| location)
        };
        let location = if group.is_multiple_of(4) { link.await } else { None };
        entries.borrow_mut().push((group, location));
        checkpoint(&wal, group, 1).unwrap();
    }
}

fn crashes(seed: u64, mutation: Option<Mutation>) {
    let entries = Entries::default();
    let own = entries.clone();
    let (sim, node) = simulation(seed, move |shard| write_and_keep(shard, own.clone()));
    mutation.inspect(|it| sim.mutate(*it));
    let (disk, limit) = (sim.disk(node), Duration::from_secs(60));
    for kind in [CrashKind::Kill, CrashKind::PowerCut].repeat(4) {
        sim.crash_at_disk_operation(node, disk.operations() + 1 + sim.random() % 200, kind);
        assert!(sim.run_until(|it| !it.is_running(node), limit));
        sim.restart(node);
    }
    let write = |count| {
        let goal = entries.borrow().len() + count;
        assert!(sim.run_until(|_| entries.borrow().len() >= goal, limit), "the log is stuck");
    };
    write(40);
    disk.set_capacity(disk.space().total_bytes - disk.space().available_bytes);
    write(60);
    let linked: Vec<_> = entries.take().into_iter().filter_map(|it| Some((it.0, it.1?))).collect();
    assert!(linked.len() > 5);
    for (group, location) in linked {
        let file = disk.read_file(format!("/data/links/{group}")).unwrap();
        let body = &file[location.position as usize..][..BODY_BYTES];
        assert!(body == [group as u8; BODY_BYTES], "a kept file was overwritten");
    }
}

#[test]
fn kept_files_survive_crashes_and_recycling() {
    for_seeds("-p chronik-wal --test wal kept_files", 20, |seed| crashes(seed, None));
}

#[test]
fn a_recycled_kept_file_is_revealed() {
    let mutation = Mutation::RecycleKept;
    assert_revealed(mutation, 10, &["overwritten"], |seed| {
        crashes(seed, Some(mutation));
        Ok(())
    });
}
