//! Disks that appear after systemd has started the broker. Renaming a directory stands for mounting its disk.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::{assert_records, write_records};
use crate::support::confined::obey_permissions;
use crate::support::Broker;

fn service(arguments: &[&str]) -> Broker {
    let broker = Broker::start_on(
        |it| obey_permissions(it.env("INVOCATION_ID", "1").env_remove("SYSTEMD_EXEC_PID")),
        arguments,
    );
    write_records(|_| {}, &broker);
    broker
}

/// Starts the broker while an empty mount point with this mode is in place of a directory.
fn begin_without(broker: &mut Broker, directory: &Path, mode: u32) {
    broker.kill();
    fs::rename(directory, directory.with_extension("disk")).unwrap();
    fs::create_dir(directory).unwrap();
    fs::set_permissions(directory, Permissions::from_mode(mode)).unwrap();
    broker.begin_again();
    broker.wait_for_line(&format!("the data directory {} to be mounted", directory.display()));
}

fn mount(broker: &mut Broker, directory: &Path) {
    // This fails unless the mount point is still empty.
    fs::rename(directory.with_extension("disk"), directory).unwrap();
    broker.wait_until_ready();
    assert_records(|_| {}, broker);
}

#[test]
fn a_service_waits_for_its_data_directory_and_can_be_stopped_meanwhile() {
    let mut broker = service(&[]);
    let data = broker.data_dir();
    begin_without(&mut broker, &data, 0o555);
    assert!(broker.terminate().success());
    // A directory of an earlier release lacks this file, and only a new node writes it.
    let mark = data.with_extension("disk").join("all-kafka-settings");
    let _ = fs::remove_file(&mark);
    broker.begin_again();
    broker.wait_for_line("to be mounted");
    mount(&mut broker, &data);
    assert!(!data.join("all-kafka-settings").exists(), "the empty mount point chose the settings");
}

#[test]
fn each_of_several_disks_is_awaited_although_its_mount_point_is_writable() {
    let disks = tempfile::tempdir().unwrap();
    let more = disks.path().join("more");
    fs::create_dir(&more).unwrap();
    let mut broker = service(&["--more-data-dirs", more.to_str().unwrap()]);
    assert!(!broker.log().contains("to be mounted"), "a new node waits");
    for directory in [more, broker.data_dir()] {
        begin_without(&mut broker, &directory, 0o755);
        mount(&mut broker, &directory);
    }
}
