//! Builds the index of a log during a replay, from its frames in order.
//!
//! For corrupt frames it uses the records that could be salvaged, and for the others the
//! inventories of later frames. The frames after a loss are held back until one of their
//! inventories covers all of it, or until there are a few of them. If something remains unknown,
//! every replica may have lost records (`index`). Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::format::{RecordHeader, RecordKind};
use crate::frame_scan::{LostFrames, ScannedFrame};
use crate::index::LiveIndex;
use crate::inventory::{self, Item};
use crate::replay::Met;
use crate::salvage::{Salvaged, SalvagedRecord};
use crate::types::{FrameNumber, Location};

/// How many bytes of an entry's body recovery returns.
pub const PREFIX_BYTES: usize = 192;
/// The inventories of this many frames after a loss are used.
const ASKED_FRAMES: usize = 4;

#[derive(Default)]
pub(crate) struct Builder {
    pub index: LiveIndex<Bytes>,
    pub records: u64,
    pub last: Option<ScannedFrame>,
    loss: Option<Loss>,
}

/// Lost frames, and what followed them.
struct Loss {
    frames: LostFrames,
    salvaged: Salvaged,
    /// Records of the lost frames, from the inventories of later ones.
    known: BTreeMap<FrameNumber, Vec<Item>>,
    waiting: Vec<ScannedFrame>,
}

impl Loss {
    /// The owner and kind of every record in the lost frames is known.
    fn is_known(&self) -> bool {
        let Some(first) = self.frames.first else { return false };
        let known = |number| {
            let number = FrameNumber(number);
            self.salvaged.whole.contains(&number) || self.known.contains_key(&number)
        };
        // From the end: usually nothing is known of the last one either, and there may be many.
        (first.0..=self.frames.last.0).rev().all(known)
    }
}

impl Builder {
    pub(crate) fn meet(&mut self, met: Met) {
        match met {
            Met::Lost(frames, salvaged) => {
                self.settle();
                let (known, waiting) = (BTreeMap::new(), Vec::new());
                self.loss = Some(Loss { frames, salvaged, known, waiting });
            }
            Met::Frame(frame) => match &mut self.loss {
                None => self.take(frame),
                Some(loss) => {
                    loss.known.extend(inventory::read(&frame.header, &frame.bytes));
                    loss.waiting.push(frame);
                    if loss.is_known() || loss.waiting.len() == ASKED_FRAMES {
                        self.settle();
                    }
                }
            },
        }
    }

    /// Applies what is known of a loss, and then the frames that were held back.
    pub(crate) fn settle(&mut self) {
        let Some(loss) = self.loss.take() else { return };
        let all = loss.is_known();
        let Loss { frames, salvaged, known, waiting } = loss;
        let mut found: BTreeMap<FrameNumber, Vec<SalvagedRecord>> = BTreeMap::new();
        for record in salvaged.records {
            found.entry(record.frame).or_default().push(record);
        }
        let numbers: BTreeSet<FrameNumber> = found.keys().chain(known.keys()).copied().collect();
        // Inventories reach back to frames before the loss.
        for number in numbers.range(frames.first.unwrap_or_default()..=frames.last) {
            let items = known.get(number).filter(|_| !salvaged.whole.contains(number));
            let found = found.remove(number).unwrap_or_default();
            self.take_found(&frames, found, items.map_or(&[], Vec::as_slice));
        }
        if !all {
            self.index.doubt_all(frames.corruption);
        }
        waiting.into_iter().for_each(|frame| self.take(frame));
    }

    /// Applies the records of one lost frame: the salvaged ones, and between them those that are
    /// known only from inventories.
    fn take_found(&mut self, frames: &LostFrames, found: Vec<SalvagedRecord>, items: &[Item]) {
        let mut found = found.into_iter().peekable();
        for item in items {
            match found.next_if(|found| Item::of(&found.header) == *item) {
                Some(found) => self.take_one(frames, found),
                None => self.index.lose_item(item, frames.place, frames.corruption),
            }
        }
        found.for_each(|found| self.take_one(frames, found));
    }

    fn take_one(&mut self, frames: &LostFrames, found: SalvagedRecord) {
        match &found.body {
            Some(body) => self.apply(&found.header, found.location, body),
            None => self.index.lose(&found.header, found.location, frames.corruption),
        }
    }

    fn take(&mut self, frame: ScannedFrame) {
        for record in frame.records() {
            self.apply(&record.header, record.location(&frame.header), record.body);
        }
        self.last = Some(frame);
    }

    fn apply(&mut self, header: &RecordHeader, location: Location, body: &[u8]) {
        let kept: &[u8] = match header.kind {
            RecordKind::Append | RecordKind::Relocated | RecordKind::Pointer => {
                &body[..body.len().min(PREFIX_BYTES)]
            }
            RecordKind::Membership | RecordKind::Checkpoint => body,
            _ => &[],
        };
        let kept = Bytes::copy_from_slice(kept);
        self.index.apply(header, location, body, kept);
        self.records += 1;
    }
}
