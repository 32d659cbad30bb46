//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

pub use crate::compress::Compression as Folding;
pub use crate::records::DecompressedRecords as Unfolded;
pub use crate::{api_versions as software, record_scan as scan};

/// The former names of [`crate::decompress`].
pub mod unfold {
    pub use crate::decompress::{
        decompress, decompressed_max_bytes as unfolded_max_bytes, Decompression as Unfolding,
    };
}
