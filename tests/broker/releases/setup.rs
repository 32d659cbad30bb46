//! The flags with which the nodes of a release are recorded, and with which its data is opened.
//!
//! Nothing may expire, however old the archives get. A release gets only flags that it knows.

use std::sync::LazyLock;

use tempfile::TempDir;

use super::{has_levels, has_links, FIRST};
use crate::support::ports;

/// Small logs, and no expiry.
pub const FLAGS: [&str; 8] = [
    "--wal-budget-bytes=64MiB",
    "--offsets-topic-num-partitions=2",
    "--offsets-retention-minutes=2147483647",
    "--producer-id-expiration-ms=2147483647",
    "--group-initial-rebalance-delay-ms=0",
    "--log-retention-check-interval-ms=200",
    "--log-retention-ms=-1",
    "--shards=2",
];
/// For releases with clusters.
pub const LATER_FLAGS: [&str; 6] = [
    "--transaction-state-log-num-partitions=2",
    "--transactional-id-expiration-ms=2147483647",
    "--log-cleaner-backoff-ms=100",
    "--acls-enabled=true",
    "--super-users=User:ANONYMOUS",
    "--raft-snapshot-threshold=512",
];
/// The members of share groups and streams groups stay without heartbeats.
const QUEUE_FLAGS: [&str; 5] = [
    "--group-share-max-session-timeout-ms=2147483647",
    "--group-share-session-timeout-ms=2147483647",
    "--group-streams-max-session-timeout-ms=2147483647",
    "--group-streams-session-timeout-ms=2147483647",
    "--group-streams-initial-rebalance-delay-ms=0",
];

/// A release, and what up to three of its nodes need beside their data.
pub struct Setup {
    pub release: String,
    /// That of node 1.
    pub registry_port: u16,
    /// It is not archived, because the ports in its files would belong to other tests later.
    pub link_sources: TempDir,
    own_flags: [[String; 2]; 3],
}

impl Setup {
    pub fn of(release: &str) -> Setup {
        let link_sources = tempfile::tempdir().unwrap();
        let registry_ports = [(); 3].map(|()| ports::reserve());
        let own_flags = registry_ports.map(|port| {
            let sources = format!("--link-sources-dir={}", link_sources.path().display());
            [format!("--schema-registry-port={port}"), sources]
        });
        Setup { release: release.into(), registry_port: registry_ports[0], link_sources, own_flags }
    }

    pub fn flags(&self, node: usize) -> Vec<&str> {
        let mut flags = FLAGS.to_vec();
        if self.release != FIRST {
            flags.extend(LATER_FLAGS);
            flags.extend(["--admin-token-file", admin_token_file()]);
        }
        if has_links(&self.release) {
            flags.extend(QUEUE_FLAGS);
            flags.extend(self.own_flags[node - 1].iter().map(String::as_str));
        }
        flags
    }

    /// As [`Setup::flags`], for a node that has a rack and admits new members.
    pub fn member_flags(&self, node: usize) -> Vec<&str> {
        let rack = ["--rack=fra", "--rack=ams", "--rack=lon"][node - 1];
        let mut flags = self.flags(node);
        if has_levels(&self.release) {
            flags.extend([rack, "--raft-trusted-network=true"]);
        }
        flags
    }
}

/// With ACLs, changes over HTTP need a token.
pub fn admin_token_file() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let path = format!("{}/admin-token", env!("CARGO_TARGET_TMPDIR"));
        let file = tempfile::NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        std::fs::write(&file, "the-token-of-these-tests\n").unwrap();
        file.persist(&path).unwrap();
        path
    });
    &PATH
}

pub fn as_strs(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}
