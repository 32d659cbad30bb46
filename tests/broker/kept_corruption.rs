//! Corruption of what describes kept WAL files costs no record, and a copy of a data directory is safe.

use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use net::batch::Batches;

use crate::budgets::metric;
use crate::hostile::batch;
use crate::repair::files;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, output, run, Broker};

const FLAGS: [&str; 3] = ["--wal-keep-files=always", "--wal-budget-bytes=64MiB", "--shards=1"];
const BATCHES: i64 = 250;
const VALUE_BYTES: usize = 40_000;

/// Both partitions have batches of the same offsets and sizes in each kept file.
fn value(partition: i32, offset: i64) -> Vec<u8> {
    vec![(2 * offset + i64::from(partition)) as u8; VALUE_BYTES]
}

/// A stopped node whose partitions each have a closed segment and an active one.
fn stopped_node() -> Broker {
    let mut broker = Broker::start_with(&FLAGS);
    let mut wire = Wire::connect(broker.port());
    let topic = requests::new_topic("orders", 2, 1, &[("segment.bytes", "8000000")]);
    assert_eq!(
        wire.request(7, &requests::create_topics([topic], TIMEOUT_MS)).topics[0].error_code,
        0
    );
    for offset in 0..BATCHES {
        let batches = (0..2).map(|number| (number, Bytes::from(batch(&[&value(number, offset)]))));
        let response = wire.request(9, &requests::produce_each("orders", batches, TIMEOUT_MS));
        assert!(response.responses[0].partition_responses.iter().all(|part| part.error_code == 0));
    }
    assert!(broker.terminate().success());
    broker
}

/// The number of records that both partitions serve as they were written. None may be wrong.
fn served(broker: &Broker) -> i64 {
    let mut wire = Wire::connect(broker.port());
    let mut count = 0;
    for partition in 0..2 {
        let mut offset = 0;
        eventually("the partition is read to its end", || {
            let request = requests::fetch("orders", partition, offset, 16 << 20);
            let found = wire.request(11, &request).responses.remove(0).partitions.remove(0);
            for batch in Batches::new(found.records.unwrap_or_default()).map(Result::unwrap) {
                // The placeholder of a lost batch is short.
                if let Some(start) = batch.bytes.len().checked_sub(VALUE_BYTES + 1) {
                    assert!(
                        batch.bytes[start..].starts_with(&value(partition, offset)),
                        "{offset}"
                    );
                    count += 1;
                }
                offset = batch.header.next_offset();
            }
            offset == BATCHES
        });
    }
    count
}

/// The holes of the closed segment of partition 0, and its links in the order of their positions.
fn first_holes(broker: &Broker) -> (PathBuf, Vec<PathBuf>) {
    let mut links = files(&broker.data_dir().join("topics"), ".kept");
    links.sort();
    let holes = links[0].parent().unwrap().to_owned();
    links.retain(|link| link.starts_with(&holes));
    links.sort_by_key(|link| range_of(link).start);
    (holes, links)
}

/// The links of all segments to the file of this one.
fn names_of(broker: &Broker, link: &Path) -> Vec<PathBuf> {
    let file_of = |link: &Path| fs::metadata(link).unwrap().ino();
    let mut links = files(&broker.data_dir().join("topics"), ".kept");
    links.retain(|other| file_of(other) == file_of(link));
    links
}

fn range_of(link: &Path) -> std::ops::Range<i64> {
    let mut numbers = link.file_name().unwrap().to_str().unwrap().split('-').map(str::parse);
    numbers.next().unwrap().unwrap()..numbers.next().unwrap().unwrap()
}

fn repair(broker: &Broker) -> String {
    let ended = run(&["repair", "--yes", "--data-dir", broker.data_dir().to_str().unwrap()]);
    assert!(ended.status.success(), "{ended:?}");
    String::from_utf8(ended.stdout).unwrap()
}

#[test]
fn corrupt_tables_are_rebuilt_and_their_holes_filled() {
    let mut broker = stopped_node();
    let mut tables = files(&broker.data_dir(), "table");
    tables.sort();
    let open = |at: usize| fs::File::options().write(true).open(&tables[at]).unwrap();
    open(0).write_all_at(b"x", 1).unwrap();
    open(1).set_len(3).unwrap();
    tables[2..].iter().for_each(|table| fs::remove_file(table).unwrap());
    assert_eq!(repair(&broker), "no partition needs a repair\n");
    broker.restart();
    assert_eq!(served(&broker), 2 * BATCHES);
    broker.wait_for_line("was rebuilt");
    assert!(broker.terminate().success());
    broker.restart_with(&["--wal-keep-files=never", "--shards=1"]);
    eventually("the holes are filled", || files(&broker.data_dir(), ".kept").is_empty());
    assert_eq!(served(&broker), 2 * BATCHES);
}

#[test]
fn a_repair_discards_no_batch_that_a_kept_file_has() {
    for corruption in ["name", "segment", "table and headers", "table and link"] {
        let mut broker = stopped_node();
        let (holes, links) = first_holes(&broker);
        // A batch at the edge of a hole may have been copied instead.
        let mut lost_max = 0;
        match corruption {
            "name" => fs::rename(&links[1], holes.join("#1234")).unwrap(),
            "segment" => {
                fs::remove_file(holes.with_extension("log")).unwrap();
                let kept: i64 = links.iter().map(|link| range_of(link).count() as i64).sum();
                lost_max = (8_000_000 - kept) / VALUE_BYTES as i64;
            }
            "table and headers" => {
                fs::remove_file(holes.join("table")).unwrap();
                // The second file also loses the header of its first frame, and a batch with it.
                for (link, bytes) in [(&links[0], 4096), (&links[1], 8192)] {
                    let kept = fs::File::options().write(true).open(link).unwrap();
                    kept.write_all_at(&vec![0; bytes], 0).unwrap();
                }
                lost_max = 1;
            }
            _ => {
                fs::remove_file(holes.join("table")).unwrap();
                fs::remove_file(&links[1]).unwrap();
                lost_max = range_of(&links[1]).count() as i64 / VALUE_BYTES as i64 + 2;
            }
        }
        assert!(
            lost_max < BATCHES / 3,
            "{corruption}: most records are in the remaining kept files"
        );
        repair(&broker);
        assert_eq!(repair(&broker), "no partition needs a repair\n");
        broker.restart();
        assert!(served(&broker) >= 2 * BATCHES - lost_max, "{corruption}");
    }
}

#[test]
fn a_repair_finds_the_batches_of_deleted_links_through_other_segments() {
    for loses_directory in [false, true] {
        let mut broker = stopped_node();
        let (holes, links) = first_holes(&broker);
        if loses_directory {
            fs::remove_dir_all(holes).unwrap();
        } else {
            // Each partition needs a link that the repair of the other one removes.
            let replica = holes.parent().unwrap();
            let first = names_of(&broker, &links[0]).into_iter();
            let last = names_of(&broker, links.last().unwrap()).into_iter();
            let own = first.filter(|link| link.starts_with(replica));
            for link in own.chain(last.filter(|link| !link.starts_with(replica))) {
                fs::remove_file(link).unwrap();
            }
        }
        assert_ne!(repair(&broker), "no partition needs a repair\n");
        broker.restart();
        assert_eq!(served(&broker), 2 * BATCHES);
    }
}

#[test]
fn a_repair_restores_nothing_that_compaction_may_have_removed() {
    let mut broker = stopped_node();
    let (holes, _) = first_holes(&broker);
    fs::remove_dir_all(holes.parent().unwrap()).unwrap();
    repair(&broker);
    broker.restart();
    // Only the active segment is known not to be a compacted copy.
    let closed = 8_000_000 / batch(&[&value(0, 0)]).len() as i64;
    assert_eq!(served(&broker), 2 * BATCHES - closed);
}

#[test]
fn the_metrics_show_kept_files_that_only_a_corrupt_segment_holds() {
    let mut broker = stopped_node();
    let (_, links) = first_holes(&broker);
    for link in names_of(&broker, &links[0]) {
        fs::remove_file(link).unwrap();
    }
    repair(&broker);
    let kept = |broker: &Broker, directory| files(&broker.data_dir().join(directory), ".kept");
    assert!(!kept(&broker, "damaged").is_empty());
    broker.restart();
    Wire::connect(broker.port()).request(5, &requests::delete_topic("orders", TIMEOUT_MS, 5));
    eventually("the topic is deleted", || kept(&broker, "topics").is_empty());
    let is_shown = || metric(&broker, "chronik_kept_wal_dead_bytes") > 0.0;
    eventually("the files are counted", is_shown);
    fs::remove_dir_all(broker.data_dir().join("damaged")).unwrap();
    eventually("they are gone", || metric(&broker, "chronik_kept_wal_bytes") == 0.0);
}

#[test]
fn an_export_says_what_it_lacks() {
    let broker = stopped_node();
    let mut segments = files(&broker.data_dir(), ".log");
    segments.sort();
    let export = |at: usize, name: &str| {
        let copy = broker.data_dir().with_file_name(name);
        let paths = [&segments[at], &copy].map(|path| path.to_str().unwrap());
        let ended = run(&["inspect", "--export-segment", paths[0], paths[1]]);
        assert!(ended.status.success(), "{ended:?}");
        String::from_utf8(ended.stderr).unwrap()
    };
    assert_eq!(export(0, "closed"), "");
    assert!(export(1, "active").contains(&format!("before offset {}", BATCHES - 1)));
    fs::remove_dir_all(first_holes(&broker).0).unwrap();
    assert!(export(0, "damaged").contains("is damaged"));
}

#[test]
fn a_start_allocates_the_wal_of_a_sparse_copy() {
    let mut broker = Broker::start_with(&FLAGS);
    eventually("the WAL has spares", || files(&broker.data_dir(), ".spare").len() >= 2);
    assert!(broker.terminate().success());
    let data = broker.data_dir();
    let original = data.with_file_name("original");
    fs::rename(&data, &original).unwrap();
    let copied =
        output(Command::new("cp").args(["-a", "--sparse=always"]).args([&original, &data]));
    assert!(copied.status.success(), "{copied:?}");
    let sparse = || {
        let all = [".wal", ".spare"].into_iter().flat_map(|suffix| files(&data, suffix));
        all.filter_map(|file| file.metadata().ok())
            .filter(|file| file.blocks() * 512 < file.len())
            .count()
    };
    assert!(sparse() >= 3);
    broker.restart();
    assert_eq!(sparse(), 0);
}
