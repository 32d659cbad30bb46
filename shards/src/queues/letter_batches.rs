//! Builds batches of dead letters. Pure, but it may compress, so it does not run on a shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinators::consumer_groups::share_protocol::RecordState;
use net::batch::Batch;
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::records::DecompressedRecords;

/// The most bytes that a round reads or copies before it stops.
pub(super) const ROUND_BYTES: usize = 1 << 20;
/// Records of a batch that is larger when it is decompressed are not copied.
const DECOMPRESSED_MAX_BYTES: usize = 64 << 20;
/// The most that a letter takes besides its key, its value, and the names of its group and topic.
const OVERHEAD_BYTES: usize = 400;
const TOO_LARGE: &str = "The record exceeds max.message.bytes of the dead-letter topic.";
const MISSING: &str = "The record was deleted, or its batch is too large to read.";

/// An offset, why it is dead, and its delivery count.
pub(super) type Letter = (i64, RecordState, u8);
pub(super) type Copies = BTreeMap<i64, Original>;

pub(super) struct Original {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    /// For a letter that does not fit without compression.
    codec: Codec,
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
            let fields = [record.key, record.value];
            bytes += fields.iter().flatten().map(|field| field.len()).sum::<usize>();
            let [key, value] = fields.map(|field| field.map(<[u8]>::to_vec));
            let codec = batch.header.codec().filter(|it| *it != Codec::None).unwrap_or(Codec::Gzip);
            copies.insert(record.offset, Original { key, value, codec });
            if bytes >= ROUND_BYTES {
                return (copies, record.offset + 1);
            }
        }
    }
    (copies, end)
}

impl Letters {
    /// A batch of as many letters as fit, and the reason for each one that lacks its record.
    pub fn build(&self, max_bytes: usize) -> Option<(Batch, Vec<&'static str>)> {
        let mut builder = BatchBuilder::new();
        let mut omissions = Vec::new();
        for letter in &self.letters {
            let original = self.copies.as_ref().and_then(|it| it.get(&letter.0));
            let fields = original.map_or([None; 2], |it| [it.key.as_deref(), it.value.as_deref()]);
            let omission = (self.copies.is_some() && original.is_none()).then_some(MISSING);
            let bytes = fields.iter().flatten().map(|it| it.len()).sum::<usize>();
            let bare = OVERHEAD_BYTES + self.group.len() + self.topic.len();
            if builder.size_bytes() + bare + bytes <= max_bytes {
                self.push(&mut builder, letter, fields, omission);
                omissions.extend(omission);
                continue;
            }
            if builder.record_count() > 0 {
                break;
            }
            let shortened = omission.or(Some(TOO_LARGE));
            let forms =
                [(fields, omission), ([fields[0], None], shortened), ([None; 2], shortened)];
            return forms.into_iter().find_map(|(fields, omission)| {
                let mut builder =
                    BatchBuilder::new().codec(original.map_or(Codec::None, |it| it.codec));
                self.push(&mut builder, letter, fields, omission);
                let batch = builder.build().ok().filter(|it| it.bytes.len() <= max_bytes)?;
                Some((batch, Vec::from_iter(omission)))
            });
        }
        Some((builder.build().ok()?, omissions))
    }

    fn push(
        &self,
        builder: &mut BatchBuilder,
        &(offset, state, count): &Letter,
        [key, value]: [Option<&[u8]>; 2],
        omission: Option<&str>,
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
        let headers = headers.into_iter().chain(omission.map(|it| ("__dlq.errors.omitted", it)));
        let headers = Vec::from_iter(headers.map(|(name, it)| (name, Some(it.as_bytes()))));
        builder.push(self.now_ms, key, value, &headers);
    }
}
