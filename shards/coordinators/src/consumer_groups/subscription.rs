//! The subscriptions and assignments that classic consumers exchange (ConsumerProtocolSubscription and
//! ConsumerProtocolAssignment, versions 0 to 3). Later versions begin in the same way. Pure.

use super::records::RecordError;
use crate::wire::{Reader, Writer};

const VERSION_MAX: i16 = 3;

/// Numbers of partitions, by the name of their topic.
pub type NamedPartitions = Vec<(String, Vec<i32>)>;

/// The topics of a subscription.
pub fn topics(metadata: &[u8]) -> Result<Vec<String>, RecordError> {
    let mut reader = Reader::new(metadata);
    if reader.i16("subscription version")? < 0 {
        return Err(RecordError::Malformed("subscription version"));
    }
    let mut topics = Vec::new();
    for _ in 0..reader.count("subscribed topics")? {
        topics.push(reader.string("subscribed topic")?);
    }
    Ok(topics)
}

/// The partitions that a member still owns, and its rack.
pub(super) fn owned_and_rack(
    metadata: &[u8],
) -> Result<(NamedPartitions, Option<String>), RecordError> {
    let mut reader = Reader::new(metadata);
    let version = reader.i16("subscription version")?;
    reader.array("subscribed topics", |reader| reader.string("subscribed topic").map(drop))?;
    reader.bytes_or_none("user data")?;
    let owned = if version >= 1 { partitions(&mut reader)? } else { Vec::new() };
    let rack = if version >= 3 {
        reader.i32("generation").and_then(|_| reader.nullable("rack"))?
    } else {
        None
    };
    Ok((owned, rack))
}

/// The partitions of an assignment. `None` if it is malformed or has the data of a custom assignor.
pub(super) fn assigned(assignment: &[u8]) -> Option<NamedPartitions> {
    if assignment.is_empty() {
        return Some(Vec::new());
    }
    let mut reader = Reader::new(assignment);
    reader.i16("assignment version").ok()?;
    let assigned = partitions(&mut reader).ok()?;
    reader.bytes_or_none("user data").ok()?.is_empty().then_some(assigned)
}

/// The partitions of an assignment, whatever follows them.
pub fn assigned_partitions(assignment: &[u8]) -> Result<NamedPartitions, RecordError> {
    let mut reader = Reader::new(assignment);
    reader.i16("assignment version")?;
    partitions(&mut reader)
}

/// An assignment in the version of the member's subscription. All versions have the same fields.
pub(super) fn assignment(metadata: &[u8], assigned: &NamedPartitions) -> bytes::Bytes {
    let version = Reader::new(metadata).i16("subscription version").unwrap_or(0);
    let mut out = Writer::new();
    out.i16(version.clamp(0, VERSION_MAX));
    out.count(assigned.len());
    for (topic, numbers) in assigned {
        out.string(topic);
        out.count(numbers.len());
        numbers.iter().for_each(|number| out.i32(*number));
    }
    out.i32(-1);
    out.finish()
}

fn partitions(reader: &mut Reader<'_>) -> Result<NamedPartitions, RecordError> {
    reader.array("topics", |reader| {
        Ok((reader.string("topic")?, reader.array("partitions", |reader| reader.i32("partition"))?))
    })
}

/// A subscription of version 0, for tests.
#[cfg(test)]
pub(super) fn encode(topics: &[&str]) -> bytes::Bytes {
    let mut out = Writer::new();
    out.i16(0);
    out.count(topics.len());
    for topic in topics {
        out.string(topic);
    }
    out.i32(-1);
    out.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_read_and_the_rest_is_not() {
        let metadata = encode(&["a", "bc"]);
        assert_eq!(metadata, &b"\0\0\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff"[..]);
        assert_eq!(topics(&metadata), Ok(vec!["a".to_owned(), "bc".to_owned()]));
    }

    #[test]
    fn other_bytes_are_errors() {
        for hostile in [&b""[..], b"\0", b"\xff\xff\0\0\0\0", b"\0\0\x7f\xff\xff\xff\0\0"] {
            assert!(topics(hostile).is_err(), "{hostile:?}");
        }
    }
}
