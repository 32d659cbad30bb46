//! Disks that appear after the broker has started. Renaming a directory stands for mounting its disk, unless `/etc/fstab` lists it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::{assert_records, write_records};
use crate::support::confined::obey_permissions;
use crate::support::{command_of, Broker, Host};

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

/// A host without systemd whose `/etc/fstab` lists this mount point, in namespaces of its own. None if this machine
/// allows no such namespaces.
fn host_that_lists(point: &Path, fstab: &Path) -> Option<Host> {
    fs::write(fstab, format!("/dev/late {} ext4 nofail 0 2\n", point.display())).unwrap();
    let fstab = fstab.to_owned();
    let in_namespaces = move || {
        let mut command = command_of(Path::new("unshare"));
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c"]);
        command.arg(r#"mount --bind "$0" /etc/fstab && exec "$@""#).arg(&fstab);
        command.env_remove("INVOCATION_ID").env_remove("SYSTEMD_EXEC_PID");
        command
    };
    if !in_namespaces().arg("true").status().is_ok_and(|status| status.success()) {
        eprintln!("NOT CHECKED: this machine allows no mount namespace");
        return None;
    }
    Some(Box::new(move |command: &mut Command| {
        let program = command.get_program().to_owned();
        *command = in_namespaces();
        command.arg(program).arg("standalone");
    }))
}

/// Mounts a directory in the namespace of a broker.
fn mount_for(broker: &Broker, disk: &Path, point: &Path) {
    let mut command = Command::new("nsenter");
    command.args(["--user", "--mount", "--preserve-credentials", "--target"]);
    command.arg(broker.process().to_string()).args(["mount", "--bind"]).args([disk, point]);
    assert!(command.status().unwrap().success());
}

#[test]
fn a_mount_of_fstab_is_awaited_without_systemd() {
    let mut broker = Broker::start();
    write_records(|_| {}, &broker);
    let data = broker.data_dir();
    let Some(host) = host_that_lists(&data, &data.with_extension("fstab")) else { return };
    broker.move_to(host);
    begin_without(&mut broker, &data, 0o755);
    assert_eq!(fs::read_dir(&data).unwrap().count(), 0, "it has written below the mount point");
    mount_for(&broker, &data.with_extension("disk"), &data);
    broker.wait_until_ready();
    assert_records(|_| {}, &broker);
}

#[test]
fn only_a_new_node_waits_for_the_disk_of_its_backup() {
    let disks = tempfile::tempdir().unwrap();
    let [point, disk] = ["point", "disk"].map(|name| disks.path().join(name));
    [&point, &disk].into_iter().for_each(|path| fs::create_dir(path).unwrap());
    let Some(host) = host_that_lists(&point, &disks.path().join("fstab")) else { return };
    let flags = ["--object-store-path", point.to_str().unwrap()];
    let mut broker = Broker::begin(host, disks.path(), &flags);
    broker.wait_for_line(&format!("the backup directory {} to be mounted", point.display()));
    mount_for(&broker, &disk, &point);
    broker.wait_until_ready();
    broker.kill();
    // The mount has ended with its namespace.
    broker.restart();
    assert_eq!(broker.log().matches("to be mounted").count(), 1);
}
