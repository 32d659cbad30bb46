//! Kafka's consumer protocol: what members tell each other through the coordinator, and how the
//! leader of a group shares out partitions.
//!
//! Writes version 0, and reads the fields that all versions begin with. The bytes come from other
//! clients, so no count in them determines an allocation. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};

use crate::metadata::{grouped, Partition};

pub(crate) const PROTOCOL_TYPE: &str = "consumer";
const RANGE: &str = "range";
/// The strategies that this member offers, the preferred one first. Java's consumer and librdkafka
/// offer `range` by default.
pub(crate) const STRATEGIES: [&str; 2] = [RANGE, "roundrobin"];

/// The number of partitions of each topic.
pub(crate) type Counts = BTreeMap<String, i32>;

/// The partitions of each member, in the order of `subscriptions`.
pub(crate) fn assign(
    strategy: &str,
    subscriptions: &[BTreeSet<String>],
    counts: &Counts,
) -> Vec<Vec<Partition>> {
    let mut shares = vec![Vec::new(); subscriptions.len()];
    let mut turn = 0;
    for (topic, count) in counts {
        let readers: Vec<_> =
            (0..shares.len()).filter(|it| subscriptions[*it].contains(topic)).collect();
        let Some(first) = readers.first() else { continue };
        let mut numbers = (0..*count).map(|number| (topic.clone(), number));
        if strategy == RANGE {
            let (each, extra) = (*count as usize / readers.len(), *count as usize % readers.len());
            for (index, reader) in readers.iter().enumerate() {
                shares[*reader].extend(numbers.by_ref().take(each + usize::from(index < extra)));
            }
            continue;
        }
        for partition in numbers {
            let reader = *readers.iter().find(|reader| **reader >= turn).unwrap_or(first);
            shares[reader].push(partition);
            turn = reader + 1;
        }
    }
    shares
}

pub(crate) fn write_subscription(topics: &[String]) -> Bytes {
    message(topics.len(), |out| topics.iter().for_each(|topic| put_string(out, topic)))
}

pub(crate) fn write_assignment(partitions: &[Partition]) -> Bytes {
    let topics = grouped(partitions.iter().cloned());
    message(topics.len(), |out| {
        for (topic, numbers) in &topics {
            put_string(out, topic);
            out.put_i32(numbers.len() as i32);
            numbers.iter().for_each(|number| out.put_i32(*number));
        }
    })
}

/// The topics of a member; none if the bytes are malformed.
pub(crate) fn read_subscription(mut bytes: &[u8]) -> Option<BTreeSet<String>> {
    bytes.try_get_i16().ok()?;
    (0..bytes.try_get_i32().ok()?).map(|_| string(&mut bytes)).collect()
}

/// The partitions of a member; none if the bytes are malformed.
pub(crate) fn read_assignment(mut bytes: &[u8]) -> Option<BTreeSet<Partition>> {
    let mut partitions = BTreeSet::new();
    // The coordinator gives no bytes to a member that the leader has left out.
    if bytes.is_empty() {
        return Some(partitions);
    }
    bytes.try_get_i16().ok()?;
    for _ in 0..bytes.try_get_i32().ok()? {
        let topic = string(&mut bytes)?;
        for _ in 0..bytes.try_get_i32().ok()? {
            partitions.insert((topic.clone(), bytes.try_get_i32().ok()?));
        }
    }
    Some(partitions)
}

/// The version, a list of topics, and no user data.
fn message(topics: usize, write_topics: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = Vec::new();
    out.put_i16(0);
    out.put_i32(topics as i32);
    write_topics(&mut out);
    out.put_i32(-1);
    out.into()
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

/// The name of a topic, which has at most 249 bytes.
fn string(bytes: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(bytes.try_get_i16().ok()?).ok().filter(|length| *length < 250)?;
    let text;
    (text, *bytes) = bytes.split_at_checked(length)?;
    String::from_utf8(text.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_goes_to_one_member_that_reads_its_topic() {
        let shares = |strategy| {
            let topics = |names: &str| names.chars().map(String::from).collect();
            let counts = Counts::from([("a".into(), 3), ("b".into(), 3), ("c".into(), 1)]);
            let shares = assign(strategy, &[topics("ab"), topics("x"), topics("ab")], &counts);
            let names = |share: &Vec<Partition>| {
                share.iter().map(|(topic, number)| format!("{topic}{number}")).collect()
            };
            shares.iter().map(names).collect::<Vec<String>>()
        };
        assert_eq!(shares("range"), ["a0a1b0b1", "", "a2b2"]);
        assert_eq!(shares("roundrobin"), ["a0a2b1", "", "a1b0b2"]);
    }

    #[test]
    fn messages_are_read_as_they_are_written_and_malformed_ones_are_refused() {
        let partitions = [("a".to_owned(), 0), ("a".to_owned(), 2), ("b".to_owned(), 1)];
        assert_eq!(read_assignment(&write_assignment(&partitions)), Some(partitions.into()));
        let topics = ["a".to_owned(), "b".to_owned()];
        assert_eq!(read_subscription(&write_subscription(&topics)), Some(topics.into()));
        let endless = b"\0\0\x7f\xff\xff\xff\0\x01a";
        assert_eq!((read_subscription(endless), read_assignment(endless)), (None, None));
    }
}
