//! The rules of the house that a compiler does not check, as tests.
//!
//! Which crate may depend on which; what the crates that run under the simulator must never touch
//! (clocks, threads, files, sockets, random iteration, statics); how long files and functions may
//! be. Reads the sources as text with comments and literals blanked, so words in prose do not count.
//! Every rule holds for every file of the tree, so a new crate is checked from its first commit on.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

#[path = "layering/exports.rs"]
mod exports;
#[path = "layering/text.rs"]
mod text;

use std::fs;
use std::path::{Path, PathBuf};

use text::{code_only, functions, line_of, mentions, shipped};

/// Each crate, and the crates of ours that it may name.
const EDGES: &[(&str, &[&str])] = &[
    ("rt/dns", &[]),
    ("rt", &["dns"]),
    ("rt/gssapi", &["rt"]),
    ("wal", &["rt"]),
    ("raft/proto", &[]),
    ("raft", &["rt", "wal", "raft-proto"]),
    ("security", &["rt", "gssapi"]),
    ("net", &["rt", "security"]),
    ("net/client", &["rt", "security", "net"]),
    ("net/admin", &["rt", "security", "net", "client", "metadata", "coordinators"]),
    ("shards/replication", &["rt", "security", "wal", "raft"]),
    ("shards/metadata", &["security", "wal", "raft"]),
    ("shards/log", &["rt", "wal", "net"]),
    ("shards/coordinators", &["rt", "net"]),
    ("shards/backup", &["rt", "wal", "net", "log", "metadata"]),
    (
        "shards",
        &[
            "rt",
            "security",
            "wal",
            "raft",
            "net",
            "replication",
            "metadata",
            "log",
            "coordinators",
            "backup",
            "client",
        ],
    ),
    ("shards/links", &["rt", "wal", "net", "shards", "client", "admin"]),
    ("shards/registry", &["rt", "wal", "net", "schemas", "shards"]),
    (
        "console",
        &[
            "rt",
            "security",
            "net",
            "replication",
            "shards",
            "record-text",
            "client",
            "admin",
            "registry",
        ],
    ),
    ("bootstrap/formation", &["wal"]),
    ("bootstrap/gossip", &["rt", "wal"]),
    ("bootstrap/migration", &["rt", "wal", "raft", "shards"]),
    ("bootstrap/discovery", &["rt", "net"]),
    (
        "bootstrap",
        &[
            "rt",
            "security",
            "wal",
            "raft",
            "net",
            "replication",
            "shards",
            "formation",
            "gossip",
            "console",
            "links",
            "migration",
            "discovery",
            "registry",
        ],
    ),
    ("rt/cloud", &["rt"]),
    ("net/record-text", &["net"]),
    ("shards/schemas", &[]),
    ("perf", &["net", "rt", "security", "requests"]),
    ("perf/hosts", &["perf", "rt", "net", "shards", "bootstrap", "requests"]),
    ("tests/requests", &["client", "net"]),
    ("tests/differential", &[]),
    ("fuzz", &["rt", "security", "wal", "raft", "net", "shards", "backup", "bootstrap", "schemas"]),
    (
        "tests/simulated",
        &[
            "rt",
            "security",
            "wal",
            "raft",
            "net",
            "replication",
            "shards",
            "formation",
            "gossip",
            "client",
            "admin",
            "backup",
            "links",
            "bootstrap",
            "requests",
        ],
    ),
    (
        "app",
        &[
            "rt",
            "security",
            "wal",
            "raft",
            "net",
            "shards",
            "backup",
            "links",
            "bootstrap",
            "client",
            "admin",
            "cloud",
            "record-text",
            "schemas",
        ],
    ),
    (
        ".",
        &[
            "app",
            "rt",
            "security",
            "replication",
            "wal",
            "raft",
            "net",
            "shards",
            "backup",
            "bootstrap",
            "client",
            "schemas",
            "requests",
        ],
    ),
];

/// The directories whose code does not run under the seeded simulator. Tests are exempt as well.
const NOT_SIMULATED: &[&str] = &["rt/", "perf/", "app/", "src/", "net/record-text/"];

/// What the simulated crates must not name, and what they use instead.
const BANNED: &[(&str, &str)] = &[
    ("std::time::Instant", "rt::Instant and Shard::now"),
    ("std::time::SystemTime", "Shard::wall_ms"),
    ("SystemTime::now", "Shard::wall_ms"),
    ("std::thread", "Shard::spawn and Shard::blocking"),
    ("thread::spawn", "Shard::spawn and Shard::blocking"),
    ("std::fs", "rt::Dir and rt::File"),
    ("std::process", "an error that the caller reports"),
    ("std::env", "the option registry of the binary"),
    ("TcpStream", "rt::Stream"),
    ("TcpListener", "rt::Listener"),
    ("UdpSocket", "rt::DatagramSocket"),
    ("HashMap", "BTreeMap or indexmap::IndexMap: iteration order must be the same in every run"),
    ("HashSet", "BTreeSet or indexmap::IndexSet: iteration order must be the same in every run"),
    ("RandomState", "a fixed hasher"),
    ("thread_local!", "state of the shard"),
    ("static mut", "state of the shard"),
    ("OnceLock", "state of the shard"),
    ("LazyLock", "a const, or state of the shard"),
    ("fastrand::", "Shard::random"),
    ("getrandom::", "Shard::entropy"),
    ("rand::thread_rng", "Shard::random"),
    ("Uuid::new_v4", "Shard::entropy"),
    ("tokio::", "rt"),
];

/// Where a banned name stands all the same, and why that is no breach.
const EXCEPTIONS: &[(&str, &str)] = &[
    // A long check yields its CPU, which changes no result and starts no thread.
    ("shards/schemas/src/walk.rs", "std::thread"),
    ("shards/registry/src/validation/mod.rs", "std::thread"),
    // Both are built at their first use, and depend only on a constant or on the schema.
    ("shards/schemas/src/json_schema/mod.rs", "OnceLock"),
    ("shards/schemas/src/json_schema/pattern/search.rs", "LazyLock"),
    // The empty message that a getter of an absent field refers to: a constant in all but type.
    ("raft/proto/src/accessors.rs", "OnceLock"),
    // rustls wants its list of algorithms to be static, and it cannot be made in a constant.
    ("security/src/tls/p521.rs", "OnceLock"),
    // The audit log belongs to the process, as the text log does. No result depends on it.
    ("net/src/audit.rs", "OnceLock"),
    // So do its log levels and its settings. A simulation installs none.
    ("shards/src/shard/process.rs", "OnceLock"),
    // Memory that is used again. No result depends on it.
    ("net/src/batch/one_shot.rs", "thread_local!"),
    ("raft/src/spares.rs", "thread_local!"),
];

/// What nobody writes, anywhere.
const UNFINISHED: &[&str] =
    &["todo!(", "unimplemented!(", "#[ignore]", "allow(dead_code)", "allow(unused", "dbg!("];

const FILE_LINES_MAX: usize = 800;
const FUNCTION_LINES_MAX: usize = 70;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The paths from the root of all files whose names end so.
fn files(ending: &str) -> Vec<String> {
    let (mut directories, mut found) = (vec![root()], Vec::new());
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).unwrap() {
            let path = entry.unwrap().path();
            let name = path.strip_prefix(root()).unwrap().display().to_string();
            if !path.is_dir() {
                found.extend(name.ends_with(ending).then_some(name));
            } else if holds_sources(&path) {
                directories.push(path);
            }
        }
    }
    assert!(!found.is_empty(), "no file ends with {ending}");
    found.sort();
    found
}

/// Not what cargo builds, nor the directories that the README's commands make.
fn holds_sources(directory: &Path) -> bool {
    let name = directory.file_name().unwrap().to_string_lossy();
    let is_ignored =
        ["data", "bucket", "certs"].iter().any(|ignored| directory == root().join(ignored));
    !(is_ignored
        || name == "target"
        || name == "node_modules"
        || name.starts_with('.')
        || is_cache(directory))
}

/// Cargo leaves this mark in a target directory of any name.
fn is_cache(directory: &Path) -> bool {
    directory.join("CACHEDIR.TAG").exists()
}

/// Every Rust file whose path from the root is `wanted`, with that path.
fn sources(wanted: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let read = |name: String| (name.clone(), fs::read_to_string(root().join(name)).unwrap());
    let found: Vec<_> = files(".rs").into_iter().filter(|name| wanted(name)).map(read).collect();
    assert!(!found.is_empty(), "the rule applies to no file");
    found
}

fn is_test_file(name: &str) -> bool {
    let in_directory = |directory: &str| {
        name.starts_with(&format!("{directory}/")) || name.contains(&format!("/{directory}/"))
    };
    name.ends_with("/tests.rs")
        || in_directory("tests")
        || in_directory("benches")
        || in_directory("fuzz")
}

fn report(problems: Vec<String>) {
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}

fn manifest(directory: &str) -> toml::Table {
    fs::read_to_string(root().join(directory).join("Cargo.toml")).unwrap().parse().unwrap()
}

/// The packages that a crate depends on for any purpose and any target, under whatever name, each
/// with whether it is one of ours.
fn dependencies(directory: &str) -> Vec<(String, bool)> {
    let (own, workspace) = (manifest(directory), manifest("."));
    let targets = own.get("target").and_then(toml::Value::as_table).into_iter().flatten();
    let tables = targets.filter_map(|(_, table)| table.as_table()).chain([&own]);
    let lists = tables.flatten().filter(|(kind, _)| kind.ends_with("dependencies"));
    let resolve = |(name, entry): (&String, &toml::Value)| {
        let inherits = entry.get("workspace").is_some();
        let entry = if inherits { &workspace["workspace"]["dependencies"][name] } else { entry };
        let package = entry.get("package").and_then(toml::Value::as_str).unwrap_or(name);
        (package.to_string(), entry.get("path").is_some())
    };
    lists.flat_map(|(_, list)| list.as_table().unwrap()).map(resolve).collect()
}

#[test]
fn dependencies_go_one_way() {
    let mut problems = Vec::new();
    // A crate that a member names by its path is a member too, without being listed as one.
    for path in files("Cargo.toml") {
        let directory = path.strip_suffix("/Cargo.toml").unwrap_or(".");
        let Some((_, allowed)) = EDGES.iter().find(|(listed, _)| *listed == directory) else {
            problems.push(format!("{directory} is a crate without a place in the layers"));
            continue;
        };
        for (package, is_ours) in dependencies(directory) {
            let name = package.strip_prefix("chronik-").unwrap_or(&package);
            if is_ours && !allowed.contains(&name) {
                problems.push(format!("{directory} must not depend on {name}"));
            }
            if name == "glommio" && directory != "rt" {
                problems.push(format!("{directory} must not depend on glommio: rt hides it"));
            }
        }
    }
    report(problems);
}

/// The directories of `shards/src`, lowest first. Each imports from those before it and from itself.
const LAYERS: &[&str] = &[
    "config",
    "partition",
    "fetch",
    "shard",
    "cluster",
    "queues",
    "metrics",
    "api",
    "http",
    "connections",
    "backup",
    "node",
    "repair",
    "lib.rs",
];

#[test]
fn the_directories_of_the_broker_import_downwards() {
    let mut problems = Vec::new();
    for (name, source) in sources(|name| name.starts_with("shards/src/") && !is_test_file(name)) {
        let directory = name.split('/').nth(2).unwrap();
        let Some(place) = LAYERS.iter().position(|layer| *layer == directory) else {
            problems.push(format!("{name} is in none of the folders {LAYERS:?}"));
            continue;
        };
        let code = shipped(&source);
        for above in &LAYERS[place + 1..] {
            for line in mentions(&code, &format!("crate::{above}")) {
                problems.push(format!("{name}:{line}: `{above}` lies above `{directory}`"));
            }
        }
    }
    report(problems);
}

#[test]
fn the_store_is_the_bottom_of_the_log_and_alone_reads_segments() {
    let mut problems = Vec::new();
    for (name, source) in sources(|it| it.starts_with("shards/log/src/") && !is_test_file(it)) {
        let code = shipped(&source).replace("crate::store::", "").replace("crate::types::", "");
        let banned: &[&str] = match name.split('/').nth(3).unwrap() {
            "store" | "types.rs" => &["crate::", "super::super", "net::"],
            // It reads a file of its own.
            "state_file.rs" => &["FileKind::Segment", ".segment("],
            _ => &[".read_at(", ".read_in_steps(", "ReadWindow"],
        };
        for (at, text) in banned.iter().flat_map(|text| code.match_indices(text)) {
            problems.push(format!("{name}:{}: {text}", line_of(&code, at)));
        }
    }
    report(problems);
}

/// The files of `shards/src` that take parts of a shard, and never the whole `Broker`.
const WITHOUT_BROKER: &[&str] = &[
    // The data path.
    "api/diagnosis/samples.rs",
    "api/records/current_leaders.rs",
    "api/records/fetch/reading.rs",
    "api/records/fetch/response.rs",
    "api/records/fetch/slots.rs",
    "api/records/produce/append.rs",
    "api/records/produce/batch_wait.rs",
    "api/records/produce/check.rs",
    "api/records/produce/in_flight.rs",
    // Background tasks and metrics.
    "cluster/replica_recovery/failed_reads.rs",
    "metrics/activity.rs",
    "metrics/expiry.rs",
    "shard/disks/moves.rs",
    "shard/disks/probe.rs",
    "shard/expiries.rs",
    "shard/leaders/announcements.rs",
    "shard/leaders/drain.rs",
    "shard/leaders/failover.rs",
    "shard/leaders/shutdown_transfer.rs",
    "shard/leaders/watchdog.rs",
    // The parts themselves.
    "shard/cluster_view.rs",
    "shard/disks/directories.rs",
    "shard/metadata_cache.rs",
    "shard/nodes/view.rs",
    "shard/pools.rs",
    "shard/replicas/partition_table.rs",
    "shard/shutdown.rs",
];

#[test]
fn code_that_takes_parts_does_not_name_the_broker() {
    let mut problems = Vec::new();
    for file in WITHOUT_BROKER {
        for (name, source) in sources(|name| name.strip_prefix("shards/src/") == Some(*file)) {
            let code = shipped(&source);
            let mut words = code.split(|it: char| !it.is_alphanumeric() && it != '_');
            if words.any(|word| word == "Broker") {
                problems.push(format!("{name} names `Broker`: pass it the parts that it needs"));
            }
        }
    }
    report(problems);
}

#[test]
fn placement_does_no_io() {
    let mut problems = Vec::new();
    for (name, source) in sources(|name| name.starts_with("shards/src/cluster/placement/")) {
        for word in ["async", "&Broker", "&Shard", "membership"] {
            let lines = mentions(&shipped(&source), word);
            problems.extend(lines.iter().map(|line| format!("{name}:{line}: {word}")));
        }
    }
    report(problems);
}

/// The timers of the storage, by file and argument. None of them throttles I/O, as only `rt::disk` may.
const STORAGE_TIMERS: &[(&str, &[&str])] = &[
    // Further attempts after a full disk or an error.
    ("wal/src/read_errors.rs", &["RETRY_PAUSE"]),
    ("shards/log/src/flush/filling.rs", &["RETRY_PAUSE"]),
    ("shards/log/src/flush/staged_batches.rs", &["FULL_DISK_PAUSE"]),
    ("shards/log/src/successor.rs", &["pause"]),
    ("shards/src/shard/replicas/import.rs", &["FULL_PAUSE"]),
    // When work begins. The writer's deadline is the scheduler's, or that of an empty frame.
    ("wal/src/background.rs", &["fill_from", "deadline"]),
    ("wal/src/reached.rs", &["NAMED_AFTER"]),
    ("wal/src/writer.rs", &["deadline"]),
    ("shards/log/src/flush/segment_flush.rs", &["FULL_DISK_PAUSE", "due"]),
    ("shards/src/shard/replicas/compaction.rs", &["due()"]),
    ("shards/src/shard/replicas/scrub.rs", &["FIRST_PAUSE", "(took * PAUSE_FACTOR)"]),
    // Periodic checks and timeouts.
    ("shards/log/src/directory_move/mod.rs", &["QUIESCE_TIMEOUT"]),
    ("shards/log/src/flush/lanes.rs", &["HANGS_AFTER"]),
    ("shards/src/shard/replicas/leftovers.rs", &["INTERVAL"]),
    ("shards/src/shard/replicas/partition_table.rs", &["pause"]),
    ("shards/src/shard/replicas/proof.rs", &["broker.options().replication.election_timeout"]),
    ("shards/src/shard/replicas/set_aside.rs", &["INTERVAL", "COUNT_EVERY"]),
    ("shards/src/shard/replicas/storage.rs", &["PRESSURE_CHECK", "RAISE_EVERY"]),
    ("shards/src/shard/replicas/synced.rs", &["INTERVAL"]),
    ("shards/src/shard/replicas/producer_rpcs.rs", &["THROTTLED_PAUSE"]),
    (
        "shards/src/shard/replicas/upkeep.rs",
        &["check", "Duration::from_millis(PRODUCERS_CHECK_MIN_MS"],
    ),
];

#[test]
fn only_the_scheduler_throttles_the_disks() {
    let is_storage = |name: &str| {
        let directories = ["wal/src/", "shards/log/src/", "shards/src/shard/replicas/"];
        directories.iter().any(|directory| name.starts_with(directory)) && !is_test_file(name)
    };
    let mut problems = Vec::new();
    for (name, source) in sources(is_storage) {
        let code = shipped(&source);
        let listed = STORAGE_TIMERS.iter().filter(|(file, _)| *file == name);
        // Each entry allows one call.
        let mut allowed = Vec::from_iter(listed.flat_map(|(_, arguments)| arguments.iter()));
        for (at, call) in
            [".sleep(", ".sleep_until("].iter().flat_map(|call| code.match_indices(call))
        {
            let argument = code[at + call.len()..].trim_start();
            match allowed.iter().position(|start| argument.starts_with(**start)) {
                Some(entry) => _ = allowed.remove(entry),
                None => problems.push(format!(
                    "{name}:{}: state a class and a debt (rt::disk), or list this timer in STORAGE_TIMERS",
                    line_of(&code, at)
                )),
            }
        }
        problems.extend(allowed.iter().map(|start| format!("{name}: it has no timer `{start}`")));
    }
    report(problems);
}

#[test]
fn only_the_client_and_admin_crates_build_requests() {
    let mut problems = Vec::new();
    for (name, source) in sources(|it| it.starts_with("app/") || it.starts_with("console/src/")) {
        let code = shipped(&source);
        for (end, _) in code.match_indices("Request::default") {
            let api = code[..end].rsplit(|it: char| !it.is_alphanumeric()).next().unwrap();
            let is_of_records = ["Produce", "Fetch", "InitProducerId"].contains(&api);
            let is_bench = is_of_records && name.starts_with("app/src/cli/bench/");
            if !is_bench && api != "ApiVersions" {
                problems.push(format!("{name}:{}: {api}Request", line_of(&code, end)));
            }
        }
    }
    report(problems);
}

/// A file that handles responses of our routes may assign to a field of its own output, but reads none by name.
#[test]
fn responses_of_our_routes_are_read_through_their_types() {
    let directories = [
        "app/src/cli/cluster/",
        "app/src/cli/backup/",
        "app/src/cli/link/",
        "console/src/api/cluster/",
    ];
    let untyped = [".get(\"", ".pointer(", ".as_array(", ".as_object(", ".as_u64(", ".is_null("];
    let mut problems = Vec::new();
    for (name, source) in
        sources(|it| it.starts_with("app/src/cli/") || it.starts_with("console/src/api/"))
    {
        let code = shipped(&source);
        let is_named = |path: &&str| !mentions(&code, path).is_empty();
        let has_responses = ["client::http", "::documents"].iter().any(is_named)
            || directories.iter().any(|directory| name.starts_with(directory));
        if !has_responses || is_test_file(&name) {
            continue;
        }
        let is_read = |(at, index): &(usize, &str)| {
            code[..*at].ends_with(|it: char| it.is_alphanumeric() || "_)]?".contains(it))
                && !code[at + index.len()..].starts_with(" = ")
        };
        let calls = untyped.iter().chain(&["serde_json::from_"]);
        let found = calls.flat_map(|call| code.match_indices(call));
        for (at, text) in found.chain(code.match_indices("[\"\"]").filter(is_read)) {
            problems.push(format!("{name}:{}: {text}; use the route's type", line_of(&code, at)));
        }
    }
    report(problems);
}

#[test]
fn the_binary_contains_no_crate() {
    report(files("Cargo.toml").into_iter().filter(|path| path.starts_with("src/")).collect());
}

#[test]
fn the_executor_library_is_named_in_rt_only() {
    let mut problems = Vec::new();
    for (name, source) in sources(|name| !name.starts_with("rt/")) {
        if code_only(&source).contains("glommio") {
            problems.push(format!("{name} names glommio"));
        }
    }
    report(problems);
}

#[test]
fn simulated_crates_touch_the_world_through_rt_only() {
    let mut problems = Vec::new();
    let is_simulated =
        |name: &str| !NOT_SIMULATED.iter().any(|directory| name.starts_with(directory));
    for (name, source) in sources(|name| is_simulated(name) && !is_test_file(name)) {
        let code = shipped(&source);
        for (banned, instead) in BANNED {
            if EXCEPTIONS.contains(&(name.as_str(), *banned)) {
                continue;
            }
            for line in mentions(&code, banned) {
                problems.push(format!("{name}:{line}: {banned}; use {instead}"));
            }
        }
    }
    report(problems);
}

#[test]
fn unsafe_code_stays_in_rt() {
    let mut problems = Vec::new();
    // An allocator that counts cannot be written without, and it is test code.
    for (name, source) in sources(|name| !name.starts_with("rt/") && !is_test_file(name)) {
        for (index, line) in code_only(&source).lines().enumerate() {
            // This attribute only places a constructor, whose code is safe.
            let line = line.trim_start_matches("#[unsafe(link_section");
            if line.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "unsafe") {
                problems.push(format!("{name}:{}: unsafe", index + 1));
            }
        }
    }
    report(problems);
}

#[test]
fn nothing_is_left_unfinished() {
    let mut problems = Vec::new();
    for (name, source) in sources(|_| true) {
        let code = code_only(&source);
        for text in UNFINISHED {
            for (position, _) in code.match_indices(text) {
                problems.push(format!("{name}:{}: {text}", line_of(&code, position)));
            }
        }
    }
    report(problems);
}

#[test]
fn every_file_says_what_it_is_and_none_is_too_long() {
    let mut problems = Vec::new();
    for (name, source) in sources(|_| true) {
        if !source.starts_with("//!") {
            problems.push(format!("{name} does not open with `//!`"));
        }
        let lines = text::shipped_lines(&source);
        if lines > FILE_LINES_MAX && !is_test_file(&name) {
            problems
                .push(format!("{name} has {lines} lines without tests; {FILE_LINES_MAX} at most"));
        }
    }
    report(problems);
}

#[test]
fn functions_fit_on_a_page() {
    let mut problems = Vec::new();
    for (name, source) in sources(|name| !is_test_file(name)) {
        for (function, line, length) in functions(&shipped(&source)) {
            if length > FUNCTION_LINES_MAX {
                problems.push(format!("{name}:{line}: fn {function} has {length} lines"));
            }
        }
    }
    report(problems);
}
