//! The records of streams groups in `__consumer_offsets`, from format level 7 on. Pure.
//!
//! ```text
//! key                       value, after the version i16 0
//! 1010, group               the Topology of StreamsGroupHeartbeat, with its subtopologies in the order of their ids
//! 1011, group               epoch i32
//! 1012, group, member id    Profile
//! 1013, group, member id    Progress
//! ```
//! Values have Kafka's flexible encoding. The key types are far from Kafka's, whose tools skip them.

use bytes::{BufMut, Bytes, BytesMut};

use super::topology::{Endpoint, KeyValue, Topology};
use crate::flexible::{flexible, Flexible};
use crate::journal::RawRecord;
use crate::wire::{Reader, RecordError, Writer};

const TOPOLOGY: i16 = 1010;
const EPOCH: i16 = 1011;
const PROFILE: i16 = 1012;
const PROGRESS: i16 = 1013;

/// `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StreamsRecord {
    /// The first record of a group; its tombstone is the last.
    Topology(Option<Topology>),
    Epoch(Option<i32>),
    /// The same for a member.
    Profile(String, Option<Profile>),
    Progress(String, Option<Progress>),
}

flexible! {
    /// What a member has said of itself.
    pub(crate) struct Profile {
        instance_id: Option<String>,
        rack: Option<String>,
        client_id: String,
        client_host: String,
        process_id: String,
        endpoint: Option<Endpoint>,
        tags: Vec<KeyValue>,
        topology_epoch: i32,
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
    }

    /// Both lists are in the order of their tasks. A task that is being demoted is assigned as a
    /// standby, and revoking as an active task.
    pub(crate) struct Progress {
        epoch: i32,
        previous_epoch: i32,
        assigned: Vec<Holding>,
        revoking: Vec<Holding>,
    }

    pub(crate) struct Holding {
        subtopology: u16,
        partition: i32,
        is_active: bool,
        /// The member epoch in which the member got it.
        since: i32,
    }
}

impl StreamsRecord {
    pub(super) fn encode(&self, group: &str) -> RawRecord {
        let (kind, member, value) = match self {
            Self::Topology(it) => (TOPOLOGY, None, encode(it)),
            Self::Epoch(it) => (EPOCH, None, encode(it)),
            Self::Profile(id, it) => (PROFILE, Some(id), encode(it)),
            Self::Progress(id, it) => {
                (PROGRESS, Some(id), encode(&it.as_ref().map(Progress::stored)))
            }
        };
        let mut key = Writer::new();
        key.i16(kind);
        key.string(group);
        member.into_iter().for_each(|id| key.string(id));
        (key.finish(), value)
    }

    /// Returns the group with the record.
    pub(crate) fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(String, StreamsRecord), RecordError> {
        let mut key = Reader::new(key);
        let kind = key.i16("key version")?;
        if !(TOPOLOGY..=PROGRESS).contains(&kind) {
            return Err(RecordError::UnknownKey(kind));
        }
        let group = key.string("group")?;
        let record = match kind {
            TOPOLOGY => Self::Topology(decode(kind, value)?),
            EPOCH => Self::Epoch(decode(kind, value)?),
            PROFILE => Self::Profile(key.string("member")?, decode(kind, value)?),
            _ => Self::Progress(key.string("member")?, decode(kind, value)?.map(Progress::loaded)),
        };
        key.finish().map(|()| (group, record))
    }
}

impl Progress {
    /// The record has both roles of a demoted task in `revoking`, active first. A release that
    /// cannot demote then revokes the task, instead of waiting for a task that it still assigns.
    fn stored(&self) -> Progress {
        let is_demoted = |it: &Holding| Holding::find(&self.revoking, it.task()).is_some();
        let (demoted, assigned) = self.assigned.iter().cloned().partition(is_demoted);
        let mut revoking = [self.revoking.clone(), demoted].concat();
        revoking.sort_by_key(Holding::task);
        Progress { assigned, revoking, ..*self }
    }

    fn loaded(mut self) -> Progress {
        let demoted = self.revoking.windows(2).filter(|pair| pair[0].task() == pair[1].task());
        self.assigned.extend(demoted.map(|pair| pair[1].clone()));
        self.assigned.sort_by_key(Holding::task);
        self.revoking.dedup_by_key(|it| it.task());
        self
    }
}

fn encode(value: &Option<impl Flexible>) -> Option<Bytes> {
    let mut out = BytesMut::new();
    out.put_i16(0);
    value.as_ref()?.put(&mut out);
    Some(out.freeze())
}

fn decode<T: Flexible>(kind: i16, value: Option<&[u8]>) -> Result<Option<T>, RecordError> {
    Reader::value(kind, value, |_| {
        T::decode(&value.unwrap_or_default()[size_of::<i16>()..])
            .map_err(|_| RecordError::Malformed("value"))
    })
}
