//! The text of a cursor: `PARTITION:OFFSET` for each partition, and one pair that stands for the topic.
//!
//! That pair has the partition -1 if the reader wants all partitions, also those that are added
//! later, and -2 if it has chosen some. Its offset is a negative number from the topic's id. So a
//! script that commits a cursor omits it like any other negative offset. Pure.

use std::collections::BTreeMap;

use shards::metadata::TopicId;

use super::EARLIEST;
use crate::error::{Error, Result};

const ALL: i32 = -1;
const CHOSEN: i32 = -2;
const ID_BITS: u32 = 48;

pub(crate) struct Cursor {
    pub offsets: BTreeMap<i32, i64>,
    /// `None` if a user or an earlier release has written the cursor.
    pub scope: Option<Scope>,
}

/// What a cursor reads.
#[derive(Clone, Copy)]
pub(crate) struct Scope {
    fingerprint: i64,
    pub has_all_partitions: bool,
}

impl Scope {
    pub(crate) fn new(topic: TopicId, has_all_partitions: bool) -> Scope {
        Scope { fingerprint: fingerprint(topic), has_all_partitions }
    }

    pub(crate) fn is_of(self, topic: TopicId) -> bool {
        self.fingerprint == fingerprint(topic)
    }
}

/// It is exact as a number of JavaScript, and its text never begins like the offsets -1 and -2.
fn fingerprint(topic: TopicId) -> i64 {
    let (_, random_half) = topic.0.as_u64_pair();
    -((2 << ID_BITS) + (random_half % (1 << ID_BITS)) as i64)
}

pub(crate) fn write(offsets: &BTreeMap<i32, i64>, scope: Option<Scope>) -> String {
    let scope = scope.map(|it| (if it.has_all_partitions { ALL } else { CHOSEN }, it.fingerprint));
    let pairs = offsets.iter().map(|(number, offset)| (*number, *offset)).chain(scope);
    Vec::from_iter(pairs.map(|(number, offset)| format!("{number}:{offset}"))).join(",")
}

pub(crate) fn parse(text: &str) -> Result<Cursor> {
    let mistake = || {
        Error::invalid("A cursor has PARTITION:OFFSET once for each partition, such as 0:15,1:7.")
    };
    let mut cursor = Cursor { offsets: BTreeMap::new(), scope: None };
    for pair in text.split(',') {
        let pair: Option<(i32, i64)> =
            pair.split_once(':').and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
        let is_repeated = match pair.ok_or_else(mistake)? {
            (number, offset @ EARLIEST..) => cursor.offsets.insert(number, offset).is_some(),
            (number @ (ALL | CHOSEN), fingerprint) => {
                let scope = Scope { fingerprint, has_all_partitions: number == ALL };
                cursor.scope.replace(scope).is_some()
            }
            _ => return Err(mistake()),
        };
        if is_repeated {
            return Err(mistake());
        }
    }
    (!cursor.offsets.is_empty()).then_some(cursor).ok_or_else(mistake)
}
