//! Fits the number of shards and the budgets to the machine and to the limits of the control group.
//!
//! Only defaults change. A value that the operator has set stays, with a warning if it does not fit.
//! Reads nothing: the limits are arguments.

use rt::Space;

use super::{Origin, Resolved, Value};
use crate::host::cgroup::{Limits, Quota};

/// Each budget: its option, its use, and the divisor of the memory limit that gives its default.
/// Together they take 7/16. The rest is for connections, partitions, and the kernel's page cache,
/// which counts towards the limit too.
const BUDGETS: [(&str, &str, u64); 3] = [
    ("request_memory_bytes", "requests", 4),
    ("cache_memory_bytes", "the cache", 8),
    ("log_cleaner_dedupe_buffer_size", "compaction", 16),
];
/// The limits of what clients keep, each with the bytes of the memory limit that one of its units needs. They reserve
/// nothing. If all of them are reached, they take about a third of the memory.
const KEPT: [(&str, u64); 6] = [
    ("schemas_max_bytes", 32),
    ("metadata_max_bytes", 16),
    ("groups_max_bytes", 16),
    ("transactions_max_bytes", 32),
    ("producers_max", 8 * 1024),
    ("aborted_transactions_max", 16 * 32),
];
/// The lowest value that the options of requests and of the cache accept.
const BUDGET_MIN_MIB: u64 = 16;
/// With their copies for the disk, large batches take about 2.5 times the request memory, and a busy node needs
/// about 100 MiB besides. So below the first limit no budget gets more than an eighth, and below the second none fits.
const TIGHT_MIB: u64 = 512;
const MEMORY_MIN_MIB: u64 = 256;

/// What the defaults of requests, the cache and the write-ahead log give to each shard, if the machine can afford it.
const REQUESTS_PER_SHARD_MIB: u64 = 64;
const CACHE_PER_SHARD_MIB: u64 = 64;
const LOG_PER_SHARD_MIB: u64 = 512;

/// The memory of a busy shard outside all budgets: write buffers, queues, and what its allocator keeps.
const SHARD_MIB: u64 = 16;
/// By default, that takes at most this part of the memory, and the write-ahead logs this part of the disk.
const SHARDS_DIVISOR: u64 = 4;
const LOG_DIVISOR: u64 = 20;

/// The default of `partitions_per_shard` is at most this number divided by the number of shards, and
/// 1 with more than [`GROUPING_SHARDS_MAX`].
const PARTITIONS_FOR_ALL_SHARDS: u64 = 16;
const GROUPING_SHARDS_MAX: u64 = 4;

/// What the start screen and `doctor` say about shards and memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sizing {
    /// Why there are so many shards.
    pub shards: Fit,
    /// The budgets, and where they come from.
    pub memory: Fit,
    /// The CPU quota, the memory or the disk has lowered the number of shards.
    pub follows_quota: bool,
    /// Set unless the operator has sized the cache: its part for the newest batches. The rest of
    /// `cache_memory_bytes` is used only while memory is free.
    pub cache_tail_bytes: Option<u64>,
    /// The memory of the host, or the limit if that is lower.
    pub memory_bytes: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Fit {
    pub text: String,
    /// What does not fit, and what to change.
    pub warning: Option<String>,
}

impl Sizing {
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &String> {
        self.shards.warning.iter().chain(&self.memory.warning)
    }
}

/// `cpus` is the number of CPUs in the affinity mask, and `disk` the least space of all data directories.
pub(crate) fn fit(resolved: &mut Resolved, limits: Limits, cpus: u16, disk: Option<Space>) {
    let memory_bytes = limits.memory_bytes.into_iter().chain(limits.host_memory_bytes).min();
    let shards = shards(resolved, (limits.cpu, memory_bytes, disk), cpus);
    let count = resolved.config.shards.unwrap_or(cpus).into();
    let cache_max_mib = memory_bytes.map_or(0, |bytes| (bytes / 8) >> 20);
    grow(resolved, "cache_memory_bytes", (CACHE_PER_SHARD_MIB, count), cache_max_mib);
    grow(resolved, "request_memory_bytes", (REQUESTS_PER_SHARD_MIB, count), cache_max_mib);
    log(resolved, count, disk);
    spread(resolved, count);
    let follows_quota = matches!(resolved.origin("shards"), Origin::Host(_));
    let mut memory = memory(resolved, limits, count);
    let cache_tail_bytes = memory_bytes.and_then(|bytes| use_free(resolved, bytes));
    if cache_tail_bytes.is_some() {
        let mib = resolved.config.cache_memory_bytes >> 20;
        let growth = format!("the cache (up to {mib} MiB while memory is free)");
        memory.text = memory.text.replace("the cache", &growth);
    }
    limits.memory_bytes.into_iter().for_each(|bytes| kept(resolved, bytes));
    resolved.sizing = Sizing { shards, memory, follows_quota, cache_tail_bytes, memory_bytes };
}

/// Raises the default of the cache to a third of the memory, and returns what it was before.
fn use_free(resolved: &mut Resolved, memory_bytes: u64) -> Option<u64> {
    let name = "cache_memory_bytes";
    let before = resolved.config.cache_memory_bytes;
    let third = (memory_bytes / 3) >> 20 << 20;
    let is_default = matches!(resolved.origin(name), Origin::Default | Origin::Host(_));
    (is_default && third > before).then(|| {
        let reason = format!("from the memory limit of {} MiB", memory_bytes >> 20);
        resolved.derive(name, Value::Integer(third as i64), &reason);
        before
    })
}

fn shards(
    resolved: &mut Resolved,
    (quota, memory_bytes, disk): (Option<Quota>, Option<u64>, Option<Space>),
    cpus: u16,
) -> Fit {
    let below = |count: u16| quota.filter(|quota| quota.threads() < u64::from(count));
    if let Some(count) = resolved.config.shards {
        let warning = below(count).map(|quota| {
            format!(
                "shards is {count}, but the CPU quota is {quota}: under load the kernel pauses all \
                 shards together; remove the option, or raise the quota"
            )
        });
        return Fit { text: format!("set by {}", resolved.origin("shards")), warning };
    }
    // The free space must not count: the number would change, and the logs move, as the disk fills.
    let log_bytes = disk.map(|disk| {
        (disk.total_bytes / LOG_DIVISOR).max(resolved.config.broker.wal_budget_bytes).max(1 << 30)
    });
    let limits = [
        quota.map(|quota| (quota.threads(), format!("from the CPU quota of {quota}"))),
        memory_bytes
            .map(|bytes| bytes >> 20)
            .map(|mib| (mib / SHARDS_DIVISOR / SHARD_MIB, format!("for {mib} MiB of memory"))),
        log_bytes.map(|bytes| (bytes / log_min_bytes(), "for the size of the disk".to_owned())),
    ];
    let lowest = limits.into_iter().flatten().min_by_key(|(count, _)| *count);
    let Some((count, text)) = lowest.filter(|(count, _)| *count < cpus.into()) else {
        return Fit { text: "one per CPU".to_owned(), warning: None };
    };
    resolved.derive("shards", Value::Integer(count.max(1) as i64), &text);
    Fit { text, warning: None }
}

/// The smallest write-ahead log of a shard.
fn log_min_bytes() -> u64 {
    wal::WalOptions::for_shards(0, 1).budget_bytes
}

fn log(resolved: &mut Resolved, shards: u64, disk: Option<Space>) {
    let least_mib = (shards * log_min_bytes()) >> 20;
    // In whole GiB, so that the budget seldom changes with the free space.
    let max_gib =
        disk.map_or(0, |disk| (disk.total_bytes / LOG_DIVISOR).min(disk.available_bytes / 4) >> 30);
    grow(resolved, "wal_budget_bytes", (LOG_PER_SHARD_MIB, shards), least_mib.max(max_gib << 10));
    let budget = resolved.config.broker.wal_budget_bytes;
    if budget >> 20 < least_mib {
        resolved.warnings.push(format!(
            "wal_budget_bytes is {} MiB, but the write-ahead logs of {shards} shards take {least_mib} MiB: \
             raise it, or set shards to at most {}",
            budget >> 20,
            budget / log_min_bytes()
        ));
    }
}

/// Raises a default to `each_mib` for each shard, but not above `max_mib`.
fn grow(resolved: &mut Resolved, name: &str, (each_mib, shards): (u64, u64), max_mib: u64) {
    let bytes = ((each_mib * shards).min(max_mib) << 20) as i64;
    let default = resolved.value(name).filter(|_| *resolved.origin(name) == Origin::Default);
    if default.is_some_and(|default| bytes > default.number()) {
        resolved.derive(
            name,
            Value::Integer(bytes),
            &format!("for {shards} shards on this machine"),
        );
    }
}

/// Grouping partitions saves CPU time, but limits a small topic to few cores, and to the disks of their WALs.
fn spread(resolved: &mut Resolved, shards: u64) {
    let (most, reason) = match resolved.config.broker.more_data_dirs.is_empty() {
        false => (1, "for several data directories".to_owned()),
        true if shards > GROUPING_SHARDS_MAX => (1, format!("for {shards} shards")),
        true => ((PARTITIONS_FOR_ALL_SHARDS / shards) as i64, format!("for {shards} shards")),
    };
    let name = "partitions_per_shard";
    let default = resolved.value(name).filter(|_| *resolved.origin(name) == Origin::Default);
    if default.is_some_and(|default| most < default.number()) {
        resolved.derive(name, Value::Integer(most), &reason);
    }
}

fn kept(resolved: &mut Resolved, limit_bytes: u64) {
    let reason = format!("from the memory limit of {} MiB", limit_bytes >> 20);
    for (name, divisor) in KEPT {
        let share = i64::try_from(limit_bytes.max(32 << 20) / divisor).unwrap_or(i64::MAX);
        let default = resolved.value(name).filter(|_| *resolved.origin(name) == Origin::Default);
        if default.is_some_and(|default| share < default.number()) {
            resolved.derive(name, Value::Integer(share), &reason);
        }
    }
}

fn memory(resolved: &mut Resolved, limits: Limits, shards: u64) -> Fit {
    let limit_bytes = limits.memory_bytes.into_iter().chain(limits.host_memory_bytes).min();
    let is_host = limit_bytes != limits.memory_bytes;
    let kind = if is_host { "host's memory" } else { "memory limit" };
    let limit = limit_bytes.map(|bytes| (bytes >> 20, format!("{kind} of {} MiB", bytes >> 20)));
    let (mut parts, mut total_mib) = (Vec::new(), 0);
    for (name, purpose, divisor) in BUDGETS {
        let mut mib = resolved.value(name).map_or(0, Value::number::<i64>).max(0) as u64 >> 20;
        let mut from = String::new();
        if let Some((limit_mib, limit)) = &limit {
            let divisor = if *limit_mib < TIGHT_MIB { divisor.max(8) } else { divisor };
            let share_mib = (limit_mib / divisor).max(BUDGET_MIN_MIB);
            if !matches!(resolved.origin(name), Origin::Default | Origin::Host(_)) {
                from = " (as set)".to_owned();
            } else if share_mib < mib {
                mib = share_mib;
                resolved.derive(
                    name,
                    Value::Integer(mib as i64 * (1 << 20)),
                    &format!("from the {limit}"),
                );
            }
        }
        parts.push(format!("{mib} MiB for {purpose}{from}"));
        total_mib += mib;
    }
    let text = parts.join(", ");
    let Some((limit_mib, limit)) = limit else { return Fit { text, warning: None } };
    let shards_mib = shards * SHARD_MIB;
    let warning = (4 * (total_mib + shards_mib) > 3 * limit_mib).then(|| {
        format!(
            "the memory budgets add up to {total_mib} MiB, and the shards need {shards_mib} MiB. That is \
             more than three quarters of the {limit}: \
             under load the kernel may kill the broker; raise the limit, or lower shards, {}",
            BUDGETS.map(|(name, ..)| name).join(", ")
        )
    });
    let too_little = (limit_mib < MEMORY_MIN_MIB).then(|| {
        format!("under load the broker can exceed the {limit}, and the kernel may kill it: give it at least {MEMORY_MIN_MIB} MiB")
    });
    let warning = too_little.or(warning);
    if is_host {
        return Fit { text, warning };
    }
    let is_derived =
        BUDGETS.iter().any(|(name, ..)| matches!(resolved.origin(name), Origin::Host(_)));
    Fit {
        text: format!("{text} ({} {limit})", if is_derived { "from the" } else { "with a" }),
        warning,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{resolve, Sources};

    /// On a machine with 16 CPUs.
    fn fitted(flags: &[(&str, &str)], quota: Option<u64>, memory_mib: Option<u64>) -> Resolved {
        let flags = flags.iter().map(|(name, text)| (name.to_string(), text.to_string()));
        let mut resolved =
            resolve(&Sources { flags: flags.collect(), ..Sources::default() }).unwrap();
        let limits = Limits {
            cpu: quota.map(Quota),
            memory_bytes: memory_mib.map(|mib| mib << 20),
            host_memory_bytes: None,
        };
        fit(&mut resolved, limits, 16, None);
        resolved
    }

    #[test]
    fn cache_and_log_grow_with_the_shards_within_the_means_of_the_machine() {
        let grown = |cpus, memory_gib: u64, (total_gib, free_gib): (u64, u64)| {
            let mut resolved = resolve(&Sources::default()).unwrap();
            let limits = Limits { host_memory_bytes: Some(memory_gib << 30), ..Limits::default() };
            let disk = Space { total_bytes: total_gib << 30, available_bytes: free_gib << 30 };
            fit(&mut resolved, limits, cpus, Some(disk));
            assert_eq!(resolved.config.cache_memory_bytes >> 20, (memory_gib << 10) / 3);
            (
                resolved.sizing.cache_tail_bytes.unwrap() >> 20,
                resolved.config.broker.wal_budget_bytes >> 20,
            )
        };
        assert_eq!(grown(1, 128, (2000, 2000)), (128, 1024));
        assert_eq!(grown(32, 128, (2000, 2000)), (2048, 16 << 10));
        assert_eq!(grown(32, 4, (100, 100)), (512, 5 << 10));
        assert_eq!(grown(32, 1, (2000, 7)), (128, 1024));
    }

    #[test]
    fn on_any_machine_the_parts_fit_and_explicit_shards_fit_or_cause_a_warning() {
        let memories = (7..=20).flat_map(|power| [1_u64 << power, (3 << power) / 2 - 1]);
        let defaults = resolve(&Sources::default()).unwrap();
        for (cpus, mib) in
            (1..=256_u16).flat_map(|cpus| memories.clone().map(move |mib| (cpus, mib)))
        {
            let limits = match cpus % 2 {
                0 => Limits { memory_bytes: Some(mib << 20), ..Limits::default() },
                _ => Limits { host_memory_bytes: Some(mib << 20), ..Limits::default() },
            };
            let total_bytes = [20 << 30, 50 << 30, 4 << 40][usize::from(cpus % 3)];
            for set in [None, Some(cpus)] {
                let mut resolved = defaults.clone();
                resolved.config.shards = set;
                fit(
                    &mut resolved,
                    limits,
                    cpus,
                    Some(Space { total_bytes, available_bytes: total_bytes / 9 }),
                );
                let shards = resolved.config.shards.unwrap_or(cpus);
                let (requests, cache, cleaner) = budgets_mib(&resolved);
                let all = requests + cache + cleaner.unwrap_or(128) + SHARD_MIB * u64::from(shards);
                let fits = 4 * all <= 3 * mib;
                assert_eq!(
                    fits && mib >= 256,
                    resolved.sizing.warnings().count() == 0,
                    "{cpus} CPUs, {mib} MiB"
                );
                let budget = resolved.config.broker.wal_budget_bytes;
                assert!(
                    wal::WalOptions::for_shards(budget, shards).budget_bytes * u64::from(shards)
                        <= budget
                );
                assert!(
                    set.is_some() || fits && budget <= total_bytes / 20,
                    "{cpus} CPUs, {mib} MiB"
                );
                assert!(shards == cpus || mib < 16 << 10 || total_bytes < 1 << 40);
            }
        }
    }

    #[test]
    fn a_log_budget_that_the_shards_exceed_causes_a_warning() {
        let warnings = |budget| fitted(&[("wal_budget_bytes", budget)], None, None).warnings;
        assert!(
            warnings("64MiB")[0].ends_with("take 256 MiB: raise it, or set shards to at most 4")
        );
        assert!(warnings("256MiB").is_empty());
    }

    #[test]
    fn partitions_are_grouped_less_on_more_shards_unless_that_is_set() {
        let most =
            |flags: &[(&str, &str)]| fitted(flags, None, None).config.broker.partitions_per_shard;
        let by_shards = ["1", "2", "4", "8", "64"].map(|shards| most(&[("shards", shards)]));
        assert_eq!(by_shards, [8, 8, 4, 1, 1]);
        assert_eq!(most(&[("shards", "2"), ("more_data_dirs", "/disk2")]), 1);
        assert_eq!((most(&[]), most(&[("partitions_per_shard", "8")])), (1, 8));
    }

    fn budgets_mib(resolved: &Resolved) -> (u64, u64, Option<u64>) {
        let config = &resolved.config;
        let cleaner = config.kafka.get("log.cleaner.dedupe.buffer.size");
        let cleaner = cleaner.map(|bytes| bytes.parse::<u64>().unwrap() >> 20);
        let cache = resolved.sizing.cache_tail_bytes.unwrap_or(config.cache_memory_bytes);
        (config.broker.request_memory_bytes >> 20, cache >> 20, cleaner)
    }

    #[test]
    fn shards_follow_the_quota_rounded_up_and_never_exceed_the_cpus() {
        for (quota, shards) in
            [(10, Some(1)), (1500, Some(2)), (2000, Some(2)), (15_001, None), (64_000, None)]
        {
            let resolved = fitted(&[], Some(quota), None);
            assert_eq!(resolved.config.shards, shards, "{quota}");
            assert_eq!(resolved.sizing.follows_quota, shards.is_some());
            assert_eq!(resolved.sizing.warnings().count(), 0);
        }
        assert_eq!(fitted(&[], Some(1500), None).sizing.shards.text, "from the CPU quota of 1.5");
    }

    #[test]
    fn budgets_shrink_with_the_limit() {
        for (limit, budgets, warnings) in [
            (None, (512, 128, None), 0),
            (Some(65_536), (512, 128, None), 0),
            (Some(2048), (512, 128, None), 0),
            (Some(1024), (256, 128, Some(64)), 0),
            (Some(256), (32, 32, Some(16)), 0),
            (Some(40), (16, 16, Some(16)), 1),
        ] {
            let resolved = fitted(&[("shards", "2")], None, limit);
            assert_eq!(budgets_mib(&resolved), budgets, "{limit:?}");
            assert_eq!(resolved.sizing.warnings().count(), warnings, "{limit:?}");
        }
    }

    #[test]
    fn what_clients_may_keep_shrinks_with_the_limit_unless_it_is_set() {
        let kept = fitted(&[("producers_max", "999999")], None, Some(1024)).config.broker.kept;
        assert_eq!((kept.groups_bytes, kept.producers), (64 << 20, 999_999));
        assert_eq!(
            fitted(&[], None, Some(65_536)).config.broker.kept,
            fitted(&[], None, None).config.broker.kept
        );
    }

    #[test]
    fn settings_win_and_cause_a_warning_if_they_do_not_fit() {
        let flags = [("shards", "4"), ("cache_memory_bytes", "1GiB")];
        let resolved = fitted(&flags, Some(2000), Some(1024));
        assert_eq!(resolved.config.shards, Some(4));
        assert_eq!(budgets_mib(&resolved), (256, 1024, Some(64)));
        let warnings = Vec::from_iter(resolved.sizing.warnings());
        assert!(warnings[0].starts_with("shards is 4, but the CPU quota is 2:"), "{warnings:?}");
        assert!(warnings[1].contains("add up to 1344 MiB"), "{warnings:?}");
        assert_eq!(fitted(&flags, Some(4000), Some(4096)).sizing.warnings().count(), 0);
    }
}
