//! `chronik-server doctor`: checks whether this machine and its data directory are suitable for the
//! broker, and prints a table.
//!
//! Changes nothing: the disk is measured in a temporary directory. The checks include those that
//! `standalone` makes when it starts, and some that only warn.

mod check;
mod health;
pub(super) mod machine;
mod ready;
mod security;
mod sockets;

use std::path::{Path, PathBuf};

use clap::{ArgMatches, Command};
use rt::preflight::{Finding, Severity};
use rt::IoBackend;
use serde_json::{json, Value};
use wal::probe::Probe;
use wal::Flush;

use super::client::connect::on_shard_of;
use super::output::{format_flag, note, Table};
use super::{options, progress};
use crate::cli::report::Format;
use crate::config::sizing::Fit;
use crate::config::{Config, Resolved};
use crate::failure::{Exit, Failure};
use crate::host::backend::{self, Backend};
use check::{Check, Verdict};

/// The names of the checks in `rt`, in the order of the table.
const PREFLIGHT: [&str; 2] = ["open files", "cpus"];
/// A durable write that takes longer makes every acknowledgement slow.
const SLOW_WRITE_MICROS: u128 = 10_000;

pub(crate) fn command() -> Command {
    let command = Command::new("doctor")
        .about("Check the host and the data directory, and recommend fixes")
        .long_about(
            "Check the host and the data directory, and recommend fixes. The command reads the \
             same settings as `standalone`. Exits with code 0 if no check fails, even if there \
             are warnings.",
        );
    options::with_options(ready::with_flags(command.arg(format_flag())))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    if matches.get_flag("ready") {
        return ready::run(matches);
    }
    if matches.get_flag("stoppable") {
        return ready::stoppable(matches);
    }
    let resolved = options::resolve(&options::sources(matches))?;
    crate::config::check_confirmed(&resolved)?;
    let warnings = &resolved.warnings;
    for warning in warnings {
        note(&format!("warning: {warning}"));
    }
    let checks = checks(&resolved, true);
    let failed = checks.iter().filter(|check| check.verdict == Verdict::Fail).count();
    let json = json!({
        "checks": checks.iter().map(Check::json).collect::<Value>(),
        "failed": failed,
        "warnings": warnings,
    });
    Format::of(matches).show(&table(&checks), &json);
    let checks = match failed {
        0 => return Ok(()),
        1 => "one check".to_owned(),
        failed => format!("{failed} checks"),
    };
    let message = format!("{checks} failed: the broker cannot start here, or accepts no records");
    Err(Failure::new(Exit::Machine, message))
}

/// For a bug report. A running node does not measure its disks, which would delay its writes.
pub(crate) fn findings(resolved: &Resolved, measures_disks: bool) -> Value {
    checks(resolved, measures_disks).iter().map(Check::json).collect()
}

fn checks(Resolved { config, sizing, .. }: &Resolved, measures_disks: bool) -> Vec<Check> {
    let backend = Backend::choose(config.io_backend);
    let shards = rt::uring::Options { shards: config.shards, ..Default::default() }.shard_count();
    let mut checks = vec![machine::kernel(), io_uring(&backend), machine::locked_memory()];
    checks.extend(preflight(rt::preflight::limits_and_cpus()));
    let text = format!("{} ({})", shards, sizing.shards.text);
    checks.extend([
        fit("shards", Fit { text, ..sizing.shards.clone() }),
        fit("memory", sizing.memory.clone()),
    ]);
    checks.extend(machine::checks());
    checks.extend(sockets::checks(&config.broker.replication.timings));
    let longest = net::registry::FRAME_MAX_BYTES;
    checks.push(Check::ok("batches", format!("up to {longest} bytes, as far as topics allow it")));
    let can_run = checks.iter().all(|check| check.verdict != Verdict::Fail);
    match measures_disks {
        true => {
            checks.extend(directory(config, backend.ok().filter(|_| can_run).map(|it| it.kind())))
        }
        false => checks.extend(config.data_dirs().map(machine::file_system)),
    }
    checks.extend(security::checks(config));
    checks
}

/// The table, followed by the changes that are needed.
fn table(checks: &[Check]) -> String {
    let mut table = Table::new(&["CHECK", "VERDICT", "FOUND"]);
    for check in checks {
        table.row([check.what.into(), check.verdict.name().into(), check.found.clone()]);
    }
    let changes = checks.iter().filter(|check| !check.change.is_empty());
    let changes: String =
        changes.map(|check| format!("  {}: {}\n", check.what, check.change)).collect();
    match changes.is_empty() {
        true => table.to_string(),
        false => format!("{table}\nchanges needed:\n{changes}"),
    }
}

/// One line for each check of `rt`, which reports only some of them.
fn preflight(findings: Vec<Finding>) -> Vec<Check> {
    let line = |what: &'static str| {
        let found = findings.iter().find(|finding| finding.what == what);
        let Some(finding) = found else { return Check::ok(what, "enough") };
        let verdict = match finding.severity {
            Severity::Error => Verdict::Fail,
            Severity::Warning => Verdict::Warn,
            Severity::Info => Verdict::Ok,
        };
        Check { what, verdict, found: finding.detail.clone(), change: finding.hint.clone() }
    };
    PREFLIGHT.map(line).into()
}

/// Which backend the shards would use, and why.
fn io_uring(backend: &Result<Backend, Finding>) -> Check {
    const WHAT: &str = "io_uring";
    match backend {
        Ok(it @ Backend::Unavailable(obstacle)) => {
            Check::bad(WHAT, Verdict::Warn, it.text(), &obstacle.hint)
        }
        Ok(it) => Check::ok(WHAT, it.text()),
        Err(obstacle) => {
            let Failure { message, hint, .. } = backend::refusal(obstacle);
            Check::bad(WHAT, Verdict::Fail, message, hint.unwrap_or_default())
        }
    }
}

/// Whether the shards or the budgets fit the limits of the control group.
fn fit(what: &'static str, Fit { text, warning }: Fit) -> Check {
    match warning {
        None => Check::ok(what, text),
        Some(warning) => Check::bad(what, Verdict::Warn, text, warning),
    }
}

/// The checks of the data directory: whether it can be written, how fast, how much fits, and whether its
/// partitions are served. `backend` is `None` if the broker cannot start.
fn directory(config: &Config, backend: Option<IoBackend>) -> Vec<Check> {
    let data = std::path::absolute(&config.broker.data_dir)
        .unwrap_or_else(|_| config.broker.data_dir.clone());
    let place = existing(&data);
    let at = match place == data {
        true => format!("{}", data.display()),
        false => format!("{} (does not exist yet)", data.display()),
    };
    let Some(backend) = backend else {
        let found = "not checked, because no shard can run on this machine";
        return vec![Check::ok("data directory", at), Check::bad("disk", Verdict::Warn, found, "")];
    };
    match measure(backend, place.clone()) {
        Ok((probe, space)) => {
            let is_new = place != data;
            let needed = if is_new { config.broker.wal_budget_bytes } else { 0 };
            let mut checks = vec![
                Check::ok("data directory", at),
                machine::file_system(&place),
                disk(&probe),
                free_space(space.available_bytes, config.broker.disk_reserve_bytes, needed),
            ];
            if crate::offline_dirs::is_degraded(config)
                || !config.broker.offline_data_dirs.is_empty()
            {
                let detail = "a data directory is offline, so the further ones and the partitions are not checked";
                let hint = "the broker starts without it; bring its disk back, or replace it";
                checks.push(Check::bad("more directories", Verdict::Warn, detail, hint));
                return checks;
            }
            checks.extend(additional_directories(config, backend));
            let has_all =
                crate::additional_directories::check_places(&data, &config.broker.more_data_dirs)
                    .is_ok();
            checks.extend((!is_new && has_all).then(|| health::partitions(config, &data)));
            checks
        }
        Err(failure) => vec![Check::bad(
            "data directory",
            Verdict::Fail,
            format!("{at}: {}", failure.message),
            "make it writable by this user, or name another directory with --data-dir",
        )],
    }
}

/// The same checks of the disk for each of `more_data_dirs`.
fn additional_directories(config: &Config, backend: IoBackend) -> Vec<Check> {
    const WHAT: &str = "more directories";
    let failed =
        |it: Failure| Check::bad(WHAT, Verdict::Fail, it.message, it.hint.unwrap_or_default());
    let mut checks: Vec<Check> = match crate::additional_directories::check(config) {
        Ok(warnings) => {
            warnings.into_iter().map(|it| Check::bad(WHAT, Verdict::Warn, it, "")).collect()
        }
        Err(failure) => return vec![failed(failure)],
    };
    for path in &config.broker.more_data_dirs {
        match measure(backend, path.clone()) {
            Ok((probe, space)) => checks.extend([
                Check::ok(WHAT, path.display().to_string()),
                machine::file_system(path),
                disk(&probe),
                free_space(space.available_bytes, config.broker.disk_reserve_bytes, 0),
            ]),
            Err(failure) => checks.push(failed(failure)),
        }
    }
    checks
}

/// The directory, or its nearest existing parent.
fn existing(path: &Path) -> PathBuf {
    let found = path.ancestors().find(|directory| directory.is_dir());
    found.unwrap_or(Path::new("/")).to_path_buf()
}

fn measure(backend: IoBackend, place: PathBuf) -> Result<(Probe, rt::Space), Failure> {
    progress::waiting(&format!("measuring the disk of {}", place.display()));
    on_shard_of(backend, move |shard| async move {
        let failed = |error: std::io::Error| Failure::new(Exit::DataDirectory, error.to_string());
        let above = shard.open_dir(&place).await.map_err(failed)?;
        let space = above.space().await.map_err(failed)?;
        let name = format!(".chronik-doctor-{}", std::process::id());
        let own = above.create_subdir(&name).await.map_err(failed)?;
        let probe = wal::probe::probe(&shard, &own).await;
        above.remove_subdir_all(&name).await.map_err(failed)?;
        Ok((probe.map_err(failed)?, space))
    })
}

fn disk(probe: &Probe) -> Check {
    let (dsync, fdatasync) = (probe.dsync.as_micros(), probe.fdatasync.as_micros());
    let faster = match probe.flush {
        Flush::Dsync => "O_DSYNC",
        Flush::Fdatasync => "fdatasync",
    };
    let found =
        format!("a durable 4 KiB write takes {dsync} us by O_DSYNC, {fdatasync} us by fdatasync");
    match probe.cost().as_micros() > SLOW_WRITE_MICROS {
        false => Check::ok("disk", format!("{found}; a new measurement chooses {faster}")),
        true => Check::bad(
            "disk",
            Verdict::Warn,
            found,
            "every acknowledgement waits for such a write; use a disk with power-loss protection, \
             which takes a few tens of microseconds",
        ),
    }
}

/// `needed` is the disk space that the log of a new node allocates at its start.
fn free_space(available: u64, reserve: u64, needed: u64) -> Check {
    let found = format!("{} MiB; writes are refused below {} MiB", available >> 20, reserve >> 20);
    let change = "free some space, or lower disk_reserve_bytes (and wal_budget_bytes for a new \
                  node)";
    match available {
        _ if available < reserve.saturating_add(needed) => {
            Check::bad("free space", Verdict::Fail, found, change)
        }
        _ if available < reserve.saturating_mul(2).saturating_add(needed) => {
            Check::bad("free space", Verdict::Warn, found, change)
        }
        _ => Check::ok("free space", found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_that_rt_does_not_report_are_ok() {
        let finding = Finding {
            what: "open files",
            severity: Severity::Error,
            detail: "only 64".into(),
            hint: "raise it".into(),
        };
        let checks = preflight(vec![finding]);
        let verdicts: Vec<_> = checks.iter().map(|check| check.verdict).collect();
        assert_eq!(verdicts, [Verdict::Fail, Verdict::Ok]);
        assert_eq!(
            table(&checks),
            "CHECK       VERDICT  FOUND\nopen files  FAIL     only 64\ncpus        ok       \
             enough\n\nchanges needed:\n  open files: raise it\n"
        );
    }

    #[test]
    fn too_little_space_fails_and_little_space_warns() {
        let verdict = |available, needed| free_space(available, 100, needed).verdict;
        assert_eq!(verdict(99, 0), Verdict::Fail);
        assert_eq!(verdict(150, 0), Verdict::Warn);
        assert_eq!(verdict(200, 0), Verdict::Ok);
        assert_eq!(verdict(200, 150), Verdict::Fail);
    }
}
