//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

pub use crate::{BareEntry as EmptyEntry, ForeignSegment as Foreign};

use crate::{LogContext, PartitionLog, ReadAnswer, ReadError, ReadRequest};

impl PartitionLog {
    /// The same as [`Self::read`].
    #[deprecated(note = "use `read`, which also reads ahead")]
    pub async fn read_in_sequence(&self, request: ReadRequest) -> Result<ReadAnswer, ReadError> {
        self.read(request).await
    }
}

impl LogContext {
    /// Fills the holes that these logs have in their oldest kept files. Returns whether it has
    /// filled any.
    ///
    /// `pause` is the multiple of its own time for which it leaves the disk to producers, up to 31.
    /// It then ends when keeping resumes. Urgent filling, with `None`, does neither.
    pub async fn fill_oldest(&self, logs: &[PartitionLog], pause: Option<u32>) -> bool {
        let debt = pause.map_or(1.0, |pause| 0.5 - (1.0 + f64::from(pause)).log2() / 10.0);
        self.fill_holes(logs, debt).await
    }
}
