//! The frame around each datagram: version, cluster, sender, and a signature if the nodes share a key.
//!
//! A signed datagram counts once. Each has a number, and a receiver remembers the latest ones of every sender for
//! as long as that one speaks. What was recorded earlier can be repeated only after the sender has been silent for
//! ten seconds; then it may make a node look alive that is not, until that one is probed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BufMut;
use ring::hmac;
use rt::Instant;
use thiserror::Error;
use uuid::Uuid;
use wal::{FieldError, Fields};

use crate::codec::CodecError;

const VERSION: u8 = 1;
const SIGNATURE_BYTES: usize = 32;
const FRAME_BYTES: usize = 46 + SIGNATURE_BYTES;
/// How long the numbers of a silent sender are remembered. A node whose clock has gone back while it was down is
/// refused for as long.
const MEMORY: Duration = Duration::from_secs(10);

/// Why a datagram has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum Refusal {
    #[error("it is no gossip of this program: {0}")]
    Malformed(#[from] CodecError),
    #[error("it has version {0}, and this release supports version {VERSION}: run the same release on every node")]
    Version(u8),
    #[error("its sender has another cluster_name: set the same on every node, or keep the clusters apart")]
    Cluster,
    #[error("its sender has no gossip.key, and this node has one: set the same on every node")]
    Unsigned,
    #[error("its sender has another gossip.key: set the same on every node")]
    Signature,
    #[error("it was received before")]
    Repeated,
    #[error("there are too many nodes already: set the same gossip.key on every node, so that nobody invents some")]
    Full,
}

impl From<FieldError> for Refusal {
    fn from(error: FieldError) -> Refusal {
        Refusal::Malformed(error.into())
    }
}

/// A datagram that counts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Received<'a> {
    pub sender: Uuid,
    pub number: u64,
    /// The number of the datagram to which this one responds; 0 for none.
    pub in_response_to: u64,
    pub content: &'a [u8],
}

pub(crate) struct Envelope {
    key: Option<hmac::Key>,
    /// Identifies the cluster's name.
    cluster: u32,
    sender: Uuid,
    /// Later generations of a sender have higher numbers.
    generation: u64,
    sent: u64,
    heard: BTreeMap<Uuid, Heard>,
}

/// The latest datagrams of a sender.
struct Heard {
    generation: u64,
    highest: u64,
    /// Bit `n` is set if the one `n + 1` before the highest has arrived.
    before: u64,
    at: Instant,
}

impl Envelope {
    /// Without a key nothing is signed, and everything is believed.
    pub(crate) fn new(
        key: Option<&[u8]>,
        cluster_name: &str,
        sender: Uuid,
        generation: u64,
    ) -> Envelope {
        let key = key.map(|key| hmac::Key::new(hmac::HMAC_SHA256, key));
        let cluster = crc32c::crc32c(cluster_name.as_bytes());
        Envelope { key, cluster, sender, generation, sent: 0, heard: BTreeMap::new() }
    }

    /// The number of the latest datagram.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    pub(crate) fn wrap(&mut self, content: &[u8], in_response_to: u64) -> Vec<u8> {
        self.sent += 1;
        let mut out = Vec::with_capacity(content.len() + FRAME_BYTES);
        out.put_u8(VERSION);
        out.put_u8(self.key.is_some().into());
        out.put_u32_le(self.cluster);
        out.put_slice(self.sender.as_bytes());
        out.put_u64_le(self.generation);
        out.put_u64_le(self.sent);
        out.put_u64_le(in_response_to);
        out.put_slice(content);
        if let Some(key) = &self.key {
            let signature = hmac::sign(key, &out);
            out.put_slice(signature.as_ref());
        }
        out
    }

    /// Checks a datagram.
    pub(crate) fn unwrap<'a>(
        &mut self,
        datagram: &'a [u8],
        now: Instant,
    ) -> Result<Received<'a>, Refusal> {
        let mut fields = Fields::new(datagram);
        let version = fields.u8()?;
        if version != VERSION {
            return Err(Refusal::Version(version));
        }
        let is_signed = fields.bool()?;
        if fields.u32()? != self.cluster {
            return Err(Refusal::Cluster);
        }
        let sender = Uuid::from_bytes(fields.array()?);
        let (generation, number, in_response_to) = (fields.u64()?, fields.u64()?, fields.u64()?);
        let signature = if is_signed { SIGNATURE_BYTES } else { 0 };
        let length = fields.remaining().checked_sub(signature).ok_or(FieldError::Short)?;
        let received = Received { sender, number, in_response_to, content: fields.bytes(length)? };
        // Who has a key refuses the responses of a node without one, and says so.
        let Some(key) = &self.key else { return Ok(received) };
        if !is_signed {
            return Err(Refusal::Unsigned);
        }
        let signed = datagram.split_last_chunk::<SIGNATURE_BYTES>();
        let (signed, signature) = signed.ok_or(FieldError::Short)?;
        hmac::verify(key, signed, signature).map_err(|_| Refusal::Signature)?;
        if !self.is_new(sender, generation, number, now) {
            return Err(Refusal::Repeated);
        }
        Ok(received)
    }

    fn is_new(&mut self, sender: Uuid, generation: u64, number: u64, now: Instant) -> bool {
        self.heard.retain(|_, heard| now.saturating_since(heard.at) < MEMORY);
        let fresh = || Heard { generation, highest: 0, before: 0, at: now };
        let heard = self.heard.entry(sender).or_insert_with(fresh);
        if generation > heard.generation {
            *heard = fresh();
        }
        let is_new = generation == heard.generation && heard.take(number);
        if is_new {
            heard.at = now;
        }
        is_new
    }
}

impl Heard {
    /// Notes a number. False if it was noted before, or is too old to tell.
    fn take(&mut self, number: u64) -> bool {
        if number > self.highest {
            let step = number - self.highest;
            let shifted = |bits: u64, by: u64| if by < 64 { bits << by } else { 0 };
            self.before = shifted(self.before, step) | shifted(1, step - 1);
            self.highest = number;
            return true;
        }
        let age = self.highest - number;
        let bit = if (1..=64).contains(&age) { 1 << (age - 1) } else { 0 };
        let is_new = bit != 0 && self.before & bit == 0;
        self.before |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn envelope(key: Option<&str>, sender: u128, generation: u64) -> Envelope {
        Envelope::new(key.map(str::as_bytes), "chronik", Uuid::from_u128(sender), generation)
    }

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn only_who_has_the_key_is_believed() {
        let keys = [None, Some("one key"), Some("another")];
        for (theirs, ours, refusal) in [
            (0, 0, None),
            (1, 1, None),
            (1, 0, None),
            (0, 1, Some(Refusal::Unsigned)),
            (2, 1, Some(Refusal::Signature)),
        ] {
            let datagram = envelope(keys[theirs], 1, 5).wrap(b"text", 0);
            let read =
                envelope(keys[ours], 2, 5).unwrap(&datagram, at(1)).map(|it| it.content.to_vec());
            assert_eq!(read, refusal.map_or(Ok(b"text".to_vec()), Err), "{theirs} to {ours}");
        }
        let datagram = envelope(keys[1], 1, 5).wrap(b"text", 0);
        for place in 0..datagram.len() {
            let mut changed = datagram.clone();
            changed[place] ^= 1;
            assert!(envelope(keys[1], 2, 5).unwrap(&changed, at(1)).is_err(), "byte {place}");
            assert!(envelope(keys[1], 2, 5).unwrap(&datagram[..place], at(1)).is_err());
        }
        let mut other = Envelope::new(None, "other", Uuid::from_u128(2), 5);
        assert_eq!(other.unwrap(&datagram, at(1)), Err(Refusal::Cluster));
    }

    #[test]
    fn a_datagram_counts_once_in_any_order() {
        let key = Some("one key");
        let (mut sender, mut receiver) = (envelope(key, 1, 5), envelope(key, 2, 5));
        let datagrams: Vec<_> = (0..200).map(|_| sender.wrap(b"", 0)).collect();
        let mut take = |number: usize, second| receiver.unwrap(&datagrams[number], at(second));
        for number in [3, 1, 2, 70, 68, 7, 140] {
            assert!(take(number, 1).is_ok(), "{number}");
            assert_eq!(take(number, 1), Err(Refusal::Repeated), "{number}");
        }
        assert_eq!(take(5, 1), Err(Refusal::Repeated), "too old to tell");
        // After a restart the sender counts from 1 again, and datagrams from before it are refused.
        let next = envelope(key, 1, 6).wrap(b"", 0);
        assert!(receiver.unwrap(&next, at(2)).is_ok());
        assert_eq!(receiver.unwrap(&datagrams[199], at(11)), Err(Refusal::Repeated));
        assert!(receiver.unwrap(&datagrams[199], at(12)).is_ok(), "its clock has gone back");
    }
}
