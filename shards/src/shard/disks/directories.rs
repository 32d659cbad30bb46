//! [`DataDirectories`]: the data directories of this node, their free space and their cordons.
//!
//! A directory's number is its position in the options, beginning with 0. `space.rs` decides whether the
//! node's disks count as full, and tells the instance of each shard.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::Image;
use rt::Dir;

use crate::config::balancing::{includes, CORDONED};
use crate::config::broker::parsed;
use crate::config::Options;
use crate::shard::broker::absolute;

pub struct DataDirectories {
    options: Arc<Options>,
    /// Never empty.
    all: Vec<Dir>,
    is_full: Cell<bool>,
}

impl DataDirectories {
    pub(crate) fn new(options: Arc<Options>, first: &Dir, more: &[Dir]) -> DataDirectories {
        let all = [first].into_iter().chain(more).cloned().collect();
        DataDirectories { options, all, is_full: Cell::new(false) }
    }

    /// The directory that has the node's own files.
    pub fn first(&self) -> &Dir {
        &self.all[0]
    }

    /// The first directory, then the additional ones as the options list them.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Dir> {
        self.all.iter()
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// The space of the directory that has the least of it free.
    pub async fn least_space(&self) -> std::io::Result<rt::Space> {
        let mut least = self.first().space().await?;
        for data in &self.all[1..] {
            least = std::cmp::min_by_key(least, data.space().await?, |it| it.available_bytes);
        }
        Ok(least)
    }

    /// Whether too little space is left for more records.
    pub fn is_full(&self) -> bool {
        self.is_full.get()
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.is_full.set(is_full);
    }

    /// The numbers of the directories that `cordoned.log.dirs` lists.
    pub(crate) fn cordoned(&self, image: &Image) -> BTreeSet<usize> {
        let list: String = parsed(&self.options.settings, image, CORDONED).unwrap_or_default();
        let all = self.iter().enumerate().filter(|_| !list.is_empty());
        all.filter(|(_, data)| includes(&list, &absolute(data.path())))
            .map(|(number, _)| number)
            .collect()
    }
}
