//! What the cluster has last written to its bucket. Pure; any shard.
//!
//! A copy of the cluster has the same id, so only this tells its restore points from the cluster's own. It changes
//! before each restore point is written, and is not part of the image, so that no shard has to follow it.
//!
//! ```text
//! mark: serial u64, url str, is restored u8, list<restore point>, list<former restore point>
//! restore point: number u64, checksum u32
//! ```

use std::sync::Arc;

use wal::{FieldError, Fields};

use super::codec::Writer;
use super::command::Outcome;
use super::state::State;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupMark {
    /// Counts the marks, from 1. A mark applies only directly after the one from which it was made.
    pub serial: u64,
    /// The bucket and the prefix.
    pub url: String,
    /// The cluster has been restored, so topics without tiered storage may have records only in the bucket.
    pub is_restored: bool,
    /// The restore points that may have been written, latest attempt first, and then the last ones that are known to be. Number 0
    /// stands for an empty prefix, and checksum 0 for an unknown one.
    pub points: Vec<(u64, u32)>,
    /// The same of the prefix that the cluster had before.
    pub former: Vec<(u64, u32)>,
}

impl State {
    pub fn backup_mark(&self) -> Option<&Arc<BackupMark>> {
        self.backup_mark.as_ref()
    }

    pub(super) fn mark_backup(&mut self, mark: BackupMark) -> Outcome {
        if mark.serial == self.backup_mark.as_ref().map_or(0, |it| it.serial) + 1 {
            self.backup_mark = Some(Arc::new(mark));
        }
        Outcome::Done
    }
}

impl BackupMark {
    pub(super) fn write(&self, w: &mut Writer) {
        w.u64(self.serial);
        w.str(&self.url);
        w.bool(self.is_restored);
        for points in [&self.points, &self.former] {
            w.list(points, |w, (number, crc)| {
                w.u64(*number);
                w.u32(*crc);
            });
        }
    }

    pub(super) fn read(r: &mut Fields<'_>) -> Result<BackupMark, FieldError> {
        let point = |r: &mut Fields<'_>| Ok::<_, FieldError>((r.u64()?, r.u32()?));
        Ok(BackupMark {
            serial: r.u64()?,
            url: r.string()?,
            is_restored: r.bool()?,
            points: r.list(point)?,
            former: r.list(point)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, OWNERSHIP_LEVEL};

    #[test]
    fn a_mark_follows_only_its_predecessor_and_leaves_the_image_alone() {
        let mut state = State::new();
        state.apply(Command::SetFormatLevel { level: OWNERSHIP_LEVEL }, 0).unwrap();
        let version = state.image().version();
        for (serial, point, expected) in
            [(2, 7, None), (1, 8, Some(8)), (1, 9, Some(8)), (2, 10, Some(10))]
        {
            let mark = BackupMark {
                serial,
                url: "u".to_owned(),
                is_restored: true,
                points: vec![(point, 3)],
                former: vec![(1, 2)],
            };
            let bytes = Command::MarkBackup { mark }.encode(0);
            state.apply(Command::decode(&bytes).unwrap().1, 0).unwrap();
            assert_eq!(state.backup_mark().map(|it| it.points[0].0), expected);
            assert_eq!(State::restore(&state.snapshot()), Ok(state.clone()));
        }
        assert_eq!(state.image().version(), version);
    }
}
