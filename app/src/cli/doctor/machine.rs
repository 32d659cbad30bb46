//! The doctor's checks of this machine, based on files in /proc and /sys.
//!
//! Only reads. A value that cannot be read is reported as unknown and is not a problem, because
//! containers hide many of them.

use std::path::Path;

use super::check::{Check, Verdict};
use crate::host::mounts::Mount;

const NO_OVERCOMMIT: &str = "2";
/// File systems that lose all data when the machine restarts.
const VOLATILE: [&str; 2] = ["tmpfs", "ramfs"];
/// File systems on another machine, or whose durability depends on another program.
const REMOTE: [&str; 9] =
    ["nfs", "nfs4", "cifs", "smb3", "9p", "ceph", "glusterfs", "virtiofs", "fuse"];
/// Clocks that can be read without accessing a device.
const FAST_CLOCKS: [&str; 5] =
    ["tsc", "kvm-clock", "arch_sys_counter", "xen", "hyperv_clocksource_tsc_page"];

/// The release is only shown. Distributions add features to old kernels and switch them off in new
/// ones, so the other checks probe what the broker needs.
pub(crate) fn kernel() -> Check {
    Check::ok("kernel", format!("Linux {}", text_of("/proc/sys/kernel/osrelease")))
}

/// The limit is only shown: epoll locks no memory, and the check of io_uring tries whether it gets
/// enough.
pub(crate) fn locked_memory() -> Check {
    let limits = text_of("/proc/self/limits");
    let line = limits.lines().find_map(|line| line.strip_prefix("Max locked memory"));
    let hard = line.and_then(|line| line.split_whitespace().nth(1)).unwrap_or("unknown");
    let found = hard.parse::<u64>().map_or(hard.into(), |bytes| format!("{} KiB", bytes >> 10));
    Check::ok("memlock", format!("{found}; the broker starts with any limit"))
}

/// Settings with which the broker runs, but which could be better.
pub(crate) fn checks() -> Vec<Check> {
    let clocks = "/sys/devices/system/clocksource/clocksource0/current_clocksource";
    let governor = "/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor";
    vec![
        overcommit(&text_of("/proc/sys/vm/overcommit_memory")),
        congestion(&text_of("/proc/sys/net/ipv4/tcp_congestion_control")),
        clock(&text_of(clocks)),
        cpu_governor(&text_of(governor)),
    ]
}

/// The file system that a directory is on.
pub(crate) fn file_system(directory: &Path) -> Check {
    judge_file_system(&Mount::of(directory).unwrap_or_default())
}

/// The warning that a broker logs about the file system of its data directory, if there is one.
pub(crate) fn file_system_warning(directory: &Path) -> Option<String> {
    let check = file_system(directory);
    let text = format!("data directory on {}; {}", check.found, check.change);
    (check.verdict != Verdict::Ok).then_some(text)
}

pub(super) fn text_of(file: &str) -> String {
    std::fs::read_to_string(file).map(|text| text.trim().to_owned()).unwrap_or_default()
}

fn overcommit(mode: &str) -> Check {
    match mode {
        NO_OVERCOMMIT => Check::bad(
            "overcommit",
            Verdict::Warn,
            "vm.overcommit_memory = 2: the kernel refuses to reserve more memory than it has",
            "the broker reserves more memory than it uses, and a refused allocation ends it; run \
             `sysctl vm.overcommit_memory=0` and keep the setting in /etc/sysctl.d",
        ),
        "" => Check::ok("overcommit", "unknown"),
        mode => Check::ok("overcommit", format!("vm.overcommit_memory = {mode}")),
    }
}

fn congestion(name: &str) -> Check {
    match name {
        "bbr" => Check::bad(
            "congestion",
            Verdict::Warn,
            "bbr: connections within one machine are 30-45% slower than with cubic",
            "if clients run on this machine, run `sysctl net.ipv4.tcp_congestion_control=cubic` \
             and keep the setting in /etc/sysctl.d",
        ),
        "" => Check::ok("congestion", "unknown"),
        name => Check::ok("congestion", name),
    }
}

fn clock(source: &str) -> Check {
    match source {
        "" => Check::ok("clock", "unknown"),
        source if FAST_CLOCKS.contains(&source) => Check::ok("clock", source),
        source => Check::bad(
            "clock",
            Verdict::Warn,
            format!("{source}: each reading of the time is a slow device access"),
            "boot with `clocksource=tsc`, or write the name of another clock to \
             /sys/devices/system/clocksource/clocksource0/current_clocksource",
        ),
    }
}

fn cpu_governor(name: &str) -> Check {
    match name {
        "" => Check::ok("governor", "none (the CPU or its host decides)"),
        "powersave" | "ondemand" | "conservative" => Check::bad(
            "governor",
            Verdict::Warn,
            format!("{name}: CPUs take long to wake up"),
            "run `cpupower frequency-set -g performance` if latency matters",
        ),
        name => Check::ok("governor", name),
    }
}

fn judge_file_system(mount: &Mount) -> Check {
    let kind = mount.kind.as_str();
    let family = kind.split('.').next().unwrap_or(kind);
    let bad = |found: String, change: &str| Check::bad("file system", Verdict::Warn, found, change);
    match kind {
        "" => Check::ok("file system", "unknown"),
        _ if mount.root.to_string_lossy().contains("/systemd-private-") => bad(
            "a private /tmp, which systemd deletes when the service stops".into(),
            "name a directory outside /tmp and /var/tmp with data_dir",
        ),
        _ if VOLATILE.contains(&kind) => bad(
            format!("{kind}: all data is lost when the machine restarts"),
            "name a directory on a disk with --data-dir",
        ),
        _ if REMOTE.contains(&family) => bad(
            format!("{kind}: another machine or program decides when a write is durable"),
            "name a directory on a disk of this machine with --data-dir",
        ),
        "overlay" => bad(
            "overlay: the directory is deleted together with the container".into(),
            "mount a volume and name it with --data-dir",
        ),
        "btrfs" | "zfs" | "bcachefs" => bad(
            format!("{kind}: every write goes to new blocks, which makes durable writes expensive"),
            "use ext4 or xfs; on this file system a full disk also stops the broker, so keep \
             disk_reserve_bytes well above what other programs and snapshots may take",
        ),
        "xfs" if !mount.options.iter().any(|it| it == "lazytime") => Check::ok(
            "file system",
            "xfs; the mount option lazytime would save most acknowledgements a thread switch",
        ),
        kind => Check::ok("file system", kind),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_settings_cause_a_warning() {
        assert_eq!(overcommit("2").verdict, Verdict::Warn);
        assert_eq!(overcommit("0").verdict, Verdict::Ok);
        assert!(congestion("bbr").change.contains("cubic"));
        assert_eq!(congestion("cubic").verdict, Verdict::Ok);
    }

    #[test]
    fn slow_clocks_and_governors_cause_a_warning() {
        assert_eq!(clock("tsc").verdict, Verdict::Ok);
        assert!(clock("hpet").change.contains("clocksource=tsc"));
        assert_eq!(cpu_governor("performance").verdict, Verdict::Ok);
        assert_eq!(cpu_governor("powersave").verdict, Verdict::Warn);
        assert_eq!((clock("").verdict, cpu_governor("").verdict), (Verdict::Ok, Verdict::Ok));
    }

    #[test]
    fn file_systems_that_lose_data_cause_a_warning() {
        for (kind, verdict) in [
            ("ext4", Verdict::Ok),
            ("xfs", Verdict::Ok),
            ("tmpfs", Verdict::Warn),
            ("nfs4", Verdict::Warn),
            ("fuse.sshfs", Verdict::Warn),
            ("overlay", Verdict::Warn),
            ("", Verdict::Ok),
        ] {
            let mount = Mount { kind: kind.into(), ..Mount::default() };
            assert_eq!(judge_file_system(&mount).verdict, verdict, "{kind}");
        }
        for (options, advises) in [(vec![], true), (vec!["lazytime".to_owned()], false)] {
            let xfs = Mount { kind: "xfs".into(), options, ..Mount::default() };
            assert_eq!(judge_file_system(&xfs).found.contains("lazytime"), advises);
        }
        let root = "/var/tmp/systemd-private-1f-chronik.service-a/tmp".into();
        let private = Mount { root, kind: "ext4".into(), ..Mount::default() };
        assert_eq!(judge_file_system(&private).verdict, Verdict::Warn);
    }
}
