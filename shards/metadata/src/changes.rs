//! Finds the topics in which two images differ, so that shards do work only for those.
//!
//! Images share the topics that have not changed. So this compares pointers, and reads no other topic. Pure.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::image::{Image, Topic};

/// A topic that was created, changed or deleted. If it has both versions, they have the same id.
#[derive(Clone, Debug)]
pub struct TopicChange {
    pub old: Option<Arc<Topic>>,
    pub new: Option<Arc<Topic>>,
}

impl Image {
    /// The changes since `old`, by name. After a snapshot was taken over, all topics count as changed.
    pub fn topics_changed_since(&self, old: &Image) -> Vec<TopicChange> {
        let mut changes = Vec::new();
        if Arc::ptr_eq(&self.topics, &old.topics) {
            return changes;
        }
        let (mut olds, mut news) = (old.topics().peekable(), self.topics().peekable());
        loop {
            let order = match (olds.peek(), news.peek()) {
                (None, None) => return changes,
                (Some(old), Some(new)) if Arc::ptr_eq(old, new) => {
                    olds.next();
                    news.next();
                    continue;
                }
                (Some(old), Some(new)) => (&old.name, old.id).cmp(&(&new.name, new.id)),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            let old = olds.next_if(|_| order.is_le()).cloned();
            changes.push(TopicChange { old, new: news.next_if(|_| order.is_ge()).cloned() });
        }
    }
}

impl TopicChange {
    /// The topic, if it was deleted.
    pub fn deleted(&self) -> Option<&Arc<Topic>> {
        self.old.as_ref().filter(|_| self.new.is_none())
    }
}
