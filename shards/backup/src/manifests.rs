//! Reads and writes the manifest of a partition with its pages.
//!
//! A busy partition gets a new manifest for each restore point. So its older entries move to pages, which are written once.

use std::ops::Range;

use crate::format::{Entry, Kind, Manifest, PartitionState};
use crate::{Error, Object, Store};

impl Manifest {
    /// The manifest of a partition, without the entries that its start has passed.
    pub async fn load(store: &Store, state: &PartitionState) -> Result<Manifest, Error> {
        let Some(object) = &state.manifest else { return Ok(Manifest::default()) };
        let mut manifest = store.head(object, Manifest::decode).await?;
        manifest.pages.retain(|page| page.end > state.start);
        manifest.segments.retain(|segment| segment.end > state.start);
        Ok(manifest)
    }

    /// The remote segments of a partition that reach into these offsets.
    pub async fn segments_within(
        store: &Store,
        state: &PartitionState,
        offsets: Range<i64>,
    ) -> Result<Vec<Entry>, Error> {
        let start = offsets.start;
        let mut manifest = Manifest::load(store, &PartitionState { start, ..*state }).await?;
        manifest.pages.retain(|page| page.base < offsets.end);
        manifest.flatten(store, start).await?;
        manifest.segments.retain(|segment| segment.base < offsets.end);
        Ok(manifest.segments)
    }

    /// Replaces the pages by those of their segments that end above `start`.
    pub async fn flatten(&mut self, store: &Store, start: i64) -> Result<(), Error> {
        let mut segments = Vec::new();
        for page in &self.pages {
            segments.extend(store.head(&page.object, Manifest::decode).await?.segments);
        }
        segments.retain(|segment| segment.end > start);
        segments.append(&mut self.segments);
        *self = Manifest { pages: Vec::new(), segments };
        Ok(())
    }

    /// Uploads it with its new pages, and makes it the manifest of a partition.
    pub async fn save(
        mut self,
        store: &Store,
        born: u64,
        page_entries: usize,
        state: &mut PartitionState,
    ) -> Result<(), Error> {
        let upload = |it: &Manifest| {
            store.upload(Object::new(store.shard(), Kind::Manifest, born, &it.encode(), Vec::new()))
        };
        while self.segments.len() > page_entries {
            let page = Manifest {
                pages: Vec::new(),
                segments: self.segments.drain(..page_entries).collect(),
            };
            let (first, object) = (page.segments[0], upload(&page).await?);
            self.pages.push(page.segments.iter().skip(1).fold(
                Entry { object, ..first },
                |all, next| Entry {
                    end: next.end,
                    bytes: all.bytes + next.bytes,
                    max_timestamp: all.max_timestamp.max(next.max_timestamp),
                    newest_ms: all.newest_ms.max(next.newest_ms),
                    ..all
                },
            ));
        }
        state.manifest =
            if self.entries().next().is_some() { Some(upload(&self).await?) } else { None };
        state.segments_bytes = self.entries().map(|entry| entry.bytes).sum();
        Ok(())
    }
}
