//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

pub use crate::{BareEntry as EmptyEntry, ForeignSegment as Foreign};

use crate::{PartitionLog, ReadAnswer, ReadError, ReadRequest};

impl PartitionLog {
    /// The same as [`Self::read`].
    #[deprecated(note = "use `read`, which also reads ahead")]
    pub async fn read_in_sequence(&self, request: ReadRequest) -> Result<ReadAnswer, ReadError> {
        self.read(request).await
    }
}
