//! Bits flip in the batches that a node has in memory, until the operator restarts it.
//!
//! Consumers verify checksums themselves, and would fail on changed records. So records change only
//! in the topic that nobody reads. In the checked topic, offsets and leader epochs change.

use std::path::PathBuf;

use net::batch::BatchHeader;

use super::{Operator, OTHER};
use crate::cluster::clients::TOPIC;

/// The records of [`OTHER`] have only dots. Two bits differ, so no flip on a disk has this result.
const FLIPPED: &[u8] = b"........?........";
/// The last bytes of a batch's base offset and of its leader epoch.
const UNCOVERED: [usize; 2] = [7, 15];
/// A flush round is due after five seconds.
const LASTING_MS: (u64, u64) = (500, 7_000);

impl Operator {
    pub(super) fn flip_memory(&mut self, node: usize) -> Result<(), String> {
        let (cluster, random) = (&self.stage.cluster, self.stage.below(0, 1 << 30) as usize);
        self.note(format!("bits flip in the memory of node {node}"));
        cluster.edit_memory(node, OTHER, move |bytes| {
            let at = random % bytes.len();
            let dots = bytes.get_mut(at..at + FLIPPED.len());
            if let Some(dots) = dots.filter(|it| it.iter().all(|byte| *byte == b'.')) {
                dots.copy_from_slice(FLIPPED);
            }
        });
        cluster.edit_memory(node, TOPIC, move |bytes| {
            if BatchHeader::parse(bytes).is_ok() {
                bytes[UNCOVERED[random % 2]] ^= 1 << (random / 2 % 8);
            }
        });
        self.stage.run_for(LASTING_MS.0, LASTING_MS.1)?;
        cluster.crash(node, self.stage.kind());
        cluster.restart(node);
        let has_it = |bytes: Vec<u8>| {
            bytes.contains(&b'?') && bytes.windows(FLIPPED.len()).any(|it| it == FLIPPED)
        };
        for other in self.nodes() {
            let read = |file: &PathBuf| self.disk_of(other, file).salvage_file(file);
            if let Some(file) = self.files_of(other).iter().find(|it| read(it).is_some_and(has_it))
            {
                return Err(format!(
                    "COPIED: node {other} has stored a flipped record in {file:?}"
                ));
            }
        }
        Ok(())
    }
}
