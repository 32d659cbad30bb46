//! What each client has recently experienced on this node: denials, throttling, fetches and groups.
//!
//! The shards of a node share one table in memory, with a row for each user, client id and address. A frequent
//! request reaches it at most once a second for each connection. Clients choose their names, so the table shortens
//! them. A full table drops rows of the users that have most, and there of the addresses that have most.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use metadata::access::{Operation, QuotaEntity, Rate, Resource};
use metadata::GroupId;
use net::{ApiKey, ConnectionContext};
use rt::Shard;
use serde::{Deserialize, Serialize};

const KEPT_MS: i64 = 24 * 3_600_000;
const ROWS_MAX: usize = 4096;
/// A full table drops this many rows at once, so that few requests pay for choosing them.
const ROWS_DROPPED: usize = ROWS_MAX / 8;
/// After that, only a denial or a throttle makes space again within this time.
const DROPPING_PAUSE_MS: i64 = 10_000;
/// Of one row.
pub(crate) const DENIALS_MAX: usize = 16;
const GROUPS_MAX: usize = 8;
pub(crate) const READS_MAX: usize = 256;
/// A partition that fetches have not named for this long is no longer read.
const READS_KEPT_MS: i64 = 60_000;
const ADDRESSES_MAX: usize = 256;
const NAME_MAX_BYTES: usize = 255;
/// The client id of requests without a socket, such as those of the console.
const INTERNAL: &str = "(internal)";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Names {
    pub user: String,
    pub host: IpAddr,
    pub client_id: String,
}

#[derive(Clone, Default)]
pub(crate) struct Row {
    pub last_ms: i64,
    /// The oldest comes first.
    pub denials: Vec<Denied>,
    pub has_dropped_denials: bool,
    /// The last quota of each rate.
    pub throttles: BTreeMap<Rate, Throttled>,
    pub fetch: Option<Fetched>,
    /// The partitions that it fetches with `read_committed`.
    pub reads: BTreeMap<GroupId, Read>,
    pub has_more_reads: bool,
    pub groups: BTreeMap<String, GroupUse>,
}

#[derive(Clone)]
pub(crate) struct Denied {
    pub operation: Operation,
    pub resource: Resource,
    pub name: String,
    pub api: ApiKey,
    /// The groups in the user's OAuth token.
    pub claimed: Arc<[String]>,
    pub count: u64,
    pub last_ms: i64,
}

#[derive(Clone)]
pub(crate) struct Throttled {
    /// As it is configured.
    pub entity: QuotaEntity,
    pub limit: f64,
    pub last_ms: i64,
    pub delay_ms: i32,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Fetched {
    pub last_ms: i64,
    /// None in a share group, whose configuration decides that.
    pub read_committed: Option<bool>,
}

#[derive(Clone, Copy)]
pub(crate) struct Read {
    pub offset: i64,
    last_ms: i64,
}

/// When a client last sent each kind of request for a group.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GroupUse {
    /// Of any kind, including FindCoordinator.
    pub last_ms: i64,
    pub heartbeat_ms: Option<i64>,
    pub commit_ms: Option<i64>,
    pub left_ms: Option<i64>,
    pub leave_reason: Option<String>,
}

/// The last connection of an address that its `connection_creation_rate` has rejected.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rejected {
    pub is_default: bool,
    pub limit: f64,
    pub last_ms: i64,
}

#[derive(Default)]
pub(crate) struct Table {
    rows: BTreeMap<Names, Row>,
    pub addresses: BTreeMap<IpAddr, Rejected>,
    /// Nothing is known about earlier times.
    pub since_ms: i64,
    /// When rows were last dropped before their time.
    pub dropped_ms: Option<i64>,
}

/// The table of this node. The first call begins it.
pub(crate) fn with_table<T>(shard: &Shard, work: impl FnOnce(&mut Table) -> T) -> T {
    let new = || Table { since_ms: shard.wall_ms(), ..Table::default() };
    let table = shard.common(|| Arc::new(Mutex::new(new())));
    let mut table = table.lock().unwrap_or_else(PoisonError::into_inner);
    work(&mut table)
}

/// Changes the row of a connection's client, because it is in trouble. `change` also gets the time.
pub(crate) fn note(shard: &Shard, context: &ConnectionContext, change: impl FnOnce(&mut Row, i64)) {
    let (names, now_ms) = (Names::of(context), shard.wall_ms());
    with_table(shard, |table| change(table.row(names, now_ms), now_ms));
}

/// The same for an ordinary request. With more clients than rows, these must not keep the shards choosing rows.
pub(crate) fn sample(
    shard: &Shard,
    context: &ConnectionContext,
    change: impl FnOnce(&mut Row, i64),
) {
    let (names, now_ms) = (Names::of(context), shard.wall_ms());
    with_table(shard, |table| {
        let may_drop = table.dropped_ms.is_none_or(|ms| (now_ms - ms).abs() >= DROPPING_PAUSE_MS);
        if may_drop || table.has_space_for(&names) {
            change(table.row(names, now_ms), now_ms);
        }
    });
}

impl Names {
    fn of(context: &ConnectionContext) -> Names {
        Names {
            user: shortened(context.user()),
            host: context.peer.ip().to_canonical(),
            client_id: context.client_id().unwrap_or_else(|| INTERNAL.to_owned()),
        }
    }
}

/// A name as the table has it. One that was cut is longer than all others.
pub(crate) fn shortened(name: &str) -> String {
    match name.len() > NAME_MAX_BYTES {
        true => format!("{}…", &name[..name.ceil_char_boundary(NAME_MAX_BYTES)]),
        false => name.to_owned(),
    }
}

pub(crate) fn is_shortened(name: &str) -> bool {
    name.len() > NAME_MAX_BYTES
}

impl Table {
    pub(crate) fn rows(&self) -> &BTreeMap<Names, Row> {
        &self.rows
    }

    pub(crate) fn note_rejection(&mut self, address: IpAddr, rejected: Rejected) {
        self.addresses.insert(address.to_canonical(), rejected);
        drop_oldest(&mut self.addresses, ADDRESSES_MAX, |it| it.last_ms);
    }

    pub(crate) fn expire(&mut self, now_ms: i64) {
        let oldest_ms = now_ms - KEPT_MS;
        self.rows.retain(|_, row| {
            row.denials.retain(|it| it.last_ms > oldest_ms);
            row.has_dropped_denials &= row.denials.len() == DENIALS_MAX;
            row.throttles.retain(|_, it| it.last_ms + i64::from(it.delay_ms) > oldest_ms);
            row.groups.retain(|_, it| it.last_ms > oldest_ms);
            row.last_ms > oldest_ms || !row.throttles.is_empty()
        });
        self.addresses.retain(|_, it| it.last_ms > oldest_ms);
        self.dropped_ms.take_if(|ms| *ms <= oldest_ms);
        self.since_ms = self.since_ms.max(oldest_ms);
    }

    fn has_space_for(&self, names: &Names) -> bool {
        self.rows.len() < ROWS_MAX || self.rows.contains_key(names)
    }

    fn row(&mut self, names: Names, now_ms: i64) -> &mut Row {
        if !self.has_space_for(&names) {
            self.make_space(now_ms);
        }
        let row = self.rows.entry(names).or_default();
        row.last_ms = now_ms;
        row
    }

    /// Users keep their rows round-robin, and so do the addresses of a user. Each keeps its newest.
    fn make_space(&mut self, now_ms: i64) {
        self.expire(now_ms);
        if self.rows.len() <= ROWS_MAX - ROWS_DROPPED {
            return;
        }
        let mut all = Vec::from_iter(self.rows.iter().enumerate().map(|(place, (names, row))| {
            Ranked { turn: 0, age: Reverse(row.last_ms), place, names }
        }));
        let rank = |rows: &mut [Ranked<'_>]| {
            rows.sort_unstable();
            rows.iter_mut().enumerate().for_each(|(turn, it)| it.turn = turn);
        };
        for of_user in all.chunk_by_mut(|a, b| a.names.user == b.names.user) {
            of_user.chunk_by_mut(|a, b| a.names.host == b.names.host).for_each(rank);
            rank(of_user);
        }
        all.sort_unstable();
        let mut is_kept = vec![false; all.len()];
        all.iter().take(ROWS_MAX - ROWS_DROPPED).for_each(|it| is_kept[it.place] = true);
        let mut is_kept = is_kept.into_iter();
        self.rows.retain(|_, _| is_kept.next() == Some(true));
        self.dropped_ms = Some(now_ms);
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Ranked<'a> {
    turn: usize,
    age: Reverse<i64>,
    place: usize,
    names: &'a Names,
}

impl Row {
    pub(crate) fn note_denial(&mut self, mut new: Denied) {
        let is_same = |it: &Denied| {
            (it.operation, it.resource, &it.name) == (new.operation, new.resource, &new.name)
        };
        if let Some(place) = self.denials.iter().position(is_same) {
            new.count += self.denials.remove(place).count;
        } else if self.denials.len() == DENIALS_MAX {
            self.denials.remove(0);
            self.has_dropped_denials = true;
        }
        self.denials.push(new);
    }

    /// Several connections may have the same names, so one fetch does not replace the partitions of another.
    pub(crate) fn note_reads(&mut self, offsets: &[(GroupId, i64)], now_ms: i64) {
        self.reads.retain(|_, it| now_ms - it.last_ms < READS_KEPT_MS);
        self.has_more_reads &= self.reads.len() == READS_MAX;
        for &(partition, offset) in offsets {
            match self.reads.len() < READS_MAX || self.reads.contains_key(&partition) {
                true => drop(self.reads.insert(partition, Read { offset, last_ms: now_ms })),
                false => self.has_more_reads = true,
            }
        }
    }

    pub(crate) fn note_group(&mut self, id: &str, now_ms: i64, change: impl FnOnce(&mut GroupUse)) {
        let group = self.groups.entry(shortened(id)).or_default();
        group.last_ms = now_ms;
        change(group);
        drop_oldest(&mut self.groups, GROUPS_MAX, |it| it.last_ms);
    }
}

fn drop_oldest<K: Ord + Clone, V>(all: &mut BTreeMap<K, V>, max: usize, time: fn(&V) -> i64) {
    if all.len() > max
        && let Some(oldest) = all.iter().min_by_key(|(_, it)| time(it)).map(|it| it.0.clone())
    {
        all.remove(&oldest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(user: &str, host: u8, client_id: impl ToString) -> Names {
        Names { user: user.into(), host: [10, 0, 0, host].into(), client_id: client_id.to_string() }
    }

    #[test]
    fn a_client_that_invents_names_displaces_only_its_own_rows() {
        let mut table = Table::default();
        let quiet = [names("shop", 1, "till"), names("noisy", 2, "neighbour")];
        quiet.iter().for_each(|it| _ = table.row(it.clone(), 0));
        for number in 1..3 * ROWS_MAX as i64 {
            table.row(names("noisy", 1, number), number);
            assert!(table.rows.len() <= ROWS_MAX);
        }
        assert!(quiet.iter().all(|it| table.rows.contains_key(it)) && table.dropped_ms.is_some());
        assert!(!table.rows.contains_key(&names("noisy", 1, 1)));
        table.expire(KEPT_MS + 3 * ROWS_MAX as i64);
        assert!(table.rows.is_empty() && table.dropped_ms.is_none());
    }

    #[test]
    fn a_name_that_was_cut_is_recognised() {
        for name in ["a".repeat(256), "é".repeat(128), "😀".repeat(9000)] {
            assert!(is_shortened(&shortened(&name)) && shortened(&name).len() < 270);
        }
        assert!(!is_shortened(&shortened(&"a".repeat(255))));
    }
}
