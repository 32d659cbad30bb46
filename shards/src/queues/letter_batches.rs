//! Builds batches of dead letters. Pure, but it may compress, so it does not run on a shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinators::consumer_groups::share_protocol::RecordState;
use net::batch::Batch;
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::records::{DecompressedRecords, EncodedHeaders};

use crate::config::group_settings::bare_letter_bytes;

/// The most bytes that a round reads or copies before it stops.
pub(super) const ROUND_BYTES: usize = 1 << 20;
/// Records of a batch that is larger when it is decompressed are not copied.
const DECOMPRESSED_MAX_BYTES: usize = 64 << 20;
const TOO_LARGE: &str = "The record exceeds max.message.bytes of the dead-letter topic.";
const NO_HEADERS: &str = "The record's headers are malformed, or exceed max.message.bytes.";
const MISSING: &str = "The record was deleted, or its batch is too large to read.";

/// An offset, why it is dead, and its delivery count.
pub(super) type Letter = (i64, RecordState, u8);
pub(super) type Copies = BTreeMap<i64, Original>;

pub(super) struct Original {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    /// `None` if they are malformed.
    headers: Option<EncodedHeaders>,
    /// For a letter that does not fit without compression.
    codec: Codec,
}

/// The parts of its record that a letter contains, and why the rest is omitted.
#[derive(Clone, Copy, Default)]
struct Content<'a> {
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Option<&'a EncodedHeaders>,
    omission: Option<&'static str>,
    /// For a letter that has a batch of its own.
    codec: Option<Codec>,
}

pub(super) struct Letters {
    pub group: Arc<str>,
    pub topic: String,
    pub partition: i32,
    pub now_ms: i64,
    /// At least one.
    pub letters: Vec<Letter>,
    /// `None` if the group does not ask for them.
    pub copies: Option<Copies>,
}

/// Also returns the offset up to which it has searched.
pub(super) fn copy(batches: impl Iterator<Item = Batch>, offsets: &[i64]) -> (Copies, i64) {
    let (mut copies, mut end, mut bytes) = (Copies::new(), 0, 0);
    for batch in batches {
        end = batch.header.next_offset();
        let next = offsets.get(offsets.partition_point(|it| *it < batch.header.base_offset));
        if batch.header.is_control() || next.is_none_or(|next| *next >= end) {
            continue;
        }
        let Ok(records) = DecompressedRecords::new(&batch, DECOMPRESSED_MAX_BYTES) else {
            continue;
        };
        for record in
            records.iter().flatten().filter(|it| offsets.binary_search(&it.offset).is_ok())
        {
            let original = Original {
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                headers: record.copy_headers().ok(),
                codec: batch.header.codec().filter(|it| *it != Codec::None).unwrap_or(Codec::Gzip),
            };
            bytes += original.content().size_bytes();
            copies.insert(record.offset, original);
            if bytes >= ROUND_BYTES {
                return (copies, record.offset + 1);
            }
        }
    }
    (copies, end)
}

impl Letters {
    /// A batch of as many letters as fit, and the reason for each one that lacks its record.
    pub(crate) fn build(&self, max_bytes: usize) -> Option<(Batch, Vec<&'static str>)> {
        let mut builder = BatchBuilder::new();
        let mut omissions = Vec::new();
        let bare_bytes = bare_letter_bytes(&self.group, &self.topic);
        for letter in &self.letters {
            let content = self.content_of(letter.0);
            if builder.size_bytes() + bare_bytes + content.size_bytes() <= max_bytes {
                self.push(&mut builder, letter, content);
                omissions.extend(content.omission);
                continue;
            }
            if builder.record_count() > 0 {
                break;
            }
            return content.forms().into_iter().find_map(|content| {
                let mut builder = BatchBuilder::new().codec(content.codec.unwrap_or(Codec::None));
                self.push(&mut builder, letter, content);
                let batch = builder.build().ok().filter(|it| it.bytes.len() <= max_bytes)?;
                Some((batch, Vec::from_iter(content.omission)))
            });
        }
        Some((builder.build().ok()?, omissions))
    }

    fn content_of(&self, offset: i64) -> Content<'_> {
        let Some(copies) = &self.copies else { return Content::default() };
        let missing = Content { omission: Some(MISSING), ..Content::default() };
        copies.get(&offset).map_or(missing, Original::content)
    }

    fn push(
        &self,
        builder: &mut BatchBuilder,
        &(offset, state, count): &Letter,
        content: Content<'_>,
    ) {
        let message = match state {
            RecordState::Rejected => "Offset rejected by client.",
            _ => "Offset delivery count exceeded the threshold.",
        };
        let [partition, offset, count] =
            [self.partition.into(), offset, count.into()].map(|it| it.to_string());
        let headers = [
            ("__dlq.errors.topic", &*self.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &self.group),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ];
        let omission = content.omission.map(|it| ("__dlq.errors.omitted", it));
        let headers = headers.into_iter().chain(omission);
        let headers = Vec::from_iter(headers.map(|(name, it)| (name, Some(it.as_bytes()))));
        // Clients take the last header of a name, and a replayed letter has these names too.
        let none = EncodedHeaders::default();
        let copied = content.headers.unwrap_or(&none);
        builder.push_copy(self.now_ms, content.key, content.value, copied, &headers);
    }
}

impl Original {
    fn content(&self) -> Content<'_> {
        Content {
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: self.headers.as_ref(),
            omission: self.headers.is_none().then_some(NO_HEADERS),
            codec: Some(self.codec),
        }
    }
}

impl<'a> Content<'a> {
    fn size_bytes(self) -> usize {
        let fields = [self.key, self.value].into_iter().flatten().map(<[u8]>::len);
        fields.sum::<usize>() + self.headers.map_or(0, EncodedHeaders::size_bytes)
    }

    /// The forms to try for a large record, from the whole one to none of it.
    fn forms(self) -> [Content<'a>; 5] {
        let omission = Some(TOO_LARGE);
        [
            self,
            Content { headers: None, omission: Some(NO_HEADERS), ..self },
            Content { value: None, omission, ..self },
            Content { value: None, headers: None, omission, ..self },
            Content { omission, ..Content::default() },
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The letter's value, the number of copied headers, and the omission.
    fn letter_of(value: &[u8], header: &[u8]) -> (Option<Vec<u8>>, usize, Vec<&'static str>) {
        let headers = [("a", Some(header)), ("b", None)];
        let batch = BatchBuilder::new().record_with_headers(0, None, Some(value), &headers);
        let letters = Letters {
            group: "g".into(),
            topic: "t".to_owned(),
            partition: i32::MAX,
            now_ms: 0,
            letters: vec![(0, RecordState::Exhausted, 25)],
            copies: Some(copy([batch.build().unwrap()].into_iter(), &[0]).0),
        };
        assert!(letters.build(bare_letter_bytes("g", "t")).is_some());
        let (batch, omissions) = letters.build(1000).unwrap();
        let records = DecompressedRecords::new(&batch, 1 << 20).unwrap();
        let record = records.iter().next().unwrap().unwrap();
        let copied = record.headers().flatten().filter(|it| !it.key.starts_with(b"__dlq")).count();
        (record.value.map(<[u8]>::to_vec), copied, omissions)
    }

    #[test]
    fn a_letter_lacks_only_the_part_that_does_not_fit() {
        let numbers = (1..500_u32).map(|it| it.wrapping_pow(7).wrapping_mul(0x9e37_79b9));
        let noise = Vec::from_iter(numbers.flat_map(u32::to_le_bytes));
        assert_eq!(letter_of(b"v", &[0; 5000]), (Some(b"v".to_vec()), 2, vec![]));
        assert_eq!(letter_of(b"v", &noise), (Some(b"v".to_vec()), 0, vec![NO_HEADERS]));
        assert_eq!(letter_of(&noise, b"h"), (None, 2, vec![TOO_LARGE]));
        assert_eq!(letter_of(&noise, &noise), (None, 0, vec![TOO_LARGE]));
    }
}
