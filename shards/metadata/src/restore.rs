//! The restore from a bucket that is under way, if any. Pure; any shard.
//!
//! It is part of the metadata, so any node may fail during it. The leader of `__meta` prepares it, the leaders of the
//! partitions fill them, and the leader of `__meta` finishes it. Until then clients cannot use these partitions.
//!
//! ```text
//! restore: id u64, restore point u64, newest u64, option<{source [16], id [16], name str}>, with_offsets u8, download u8,
//!          accepts_loss u8, is_prepared u8
//! step:    1, restore, largest leader epoch u64, next producer id i64 | 2 to 5, id u64
//! ```

use std::sync::Arc;

use wal::{FieldError, Fields};

use super::codec::{DecodeError, Writer};
use super::command::{read_topic_id, Outcome};
use super::error::MetaError;
use super::ids::{Term, TopicId};
use super::image::{Image, Topic};
use super::state::State;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restore {
    /// A random number.
    pub id: u64,
    /// The restore point that is restored, and the newest one at the time of the request.
    pub point: u64,
    pub newest: u64,
    /// None: the whole cluster.
    pub topic: Option<RestoredTopic>,
    pub with_offsets: bool,
    /// Remote segments are copied to the disks too.
    pub download: bool,
    /// Records that the bucket has lost are left out.
    pub accepts_loss: bool,
    /// All of its topics exist.
    pub is_prepared: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    /// Its id in the restore point.
    pub source: TopicId,
    /// The id and the name that it gets.
    pub id: TopicId,
    pub name: String,
}

/// See [`super::Command::Restore`]. All steps but the first name their restore, and change nothing if it is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreStep {
    /// Leader epochs and producer ids of new partitions will be above those that the bucket may have.
    Begin {
        restore: Restore,
        epochs_max: Term,
        next_producer_id: i64,
    },
    Prepare(u64),
    AcceptLoss(u64),
    Finish(u64),
    /// Deletes the topic of a restore of one topic.
    Cancel(u64),
}

impl Image {
    pub fn restore(&self) -> Option<&Arc<Restore>> {
        self.restore.as_ref()
    }

    /// Whether a restore has yet to fill the partitions of a topic.
    pub fn is_restoring(&self, topic: &Topic) -> bool {
        let is_meant = |restore: &Restore| {
            restore.topic.as_ref().map_or(!topic.is_internal(), |it| it.id == topic.id)
        };
        self.restore.as_deref().is_some_and(is_meant)
    }
}

impl State {
    /// No producer has got this id or a higher one.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    pub(super) fn take_restore_step(&mut self, step: RestoreStep) -> Result<Outcome, MetaError> {
        let running = self.image.restore.as_deref().cloned();
        match (step, running) {
            (RestoreStep::Begin { restore, .. }, Some(running)) if restore.id != running.id => {
                return Err(MetaError::RestoreIsRunning)
            }
            (RestoreStep::Begin { restore, epochs_max, next_producer_id }, None) => {
                match &restore.topic {
                    Some(topic) => self.check_new_name(&topic.name)?,
                    None if self.image.topics().len() > 0 => return Err(MetaError::HasTopics),
                    None => {}
                }
                self.reserve_epochs(epochs_max);
                self.pass_epochs();
                self.next_producer_id = self.next_producer_id.max(next_producer_id);
                self.set_restore(Some(restore));
            }
            (RestoreStep::Prepare(id), Some(running)) if id == running.id => {
                self.set_restore(Some(Restore { is_prepared: true, ..running }));
            }
            (RestoreStep::AcceptLoss(id), Some(running)) if id == running.id => {
                self.set_restore(Some(Restore { accepts_loss: true, ..running }));
            }
            (RestoreStep::Finish(id), Some(running)) if id == running.id => self.set_restore(None),
            (RestoreStep::Cancel(id), Some(Restore { id: running, topic: Some(topic), .. }))
                if id == running =>
            {
                // It may not exist yet.
                let _ = self.delete_topic(topic.id);
                self.set_restore(None);
            }
            _ => {}
        }
        Ok(Outcome::Done)
    }

    /// The deletion of its topic ends a restore.
    pub(super) fn end_restore_of(&mut self, topic: TopicId) {
        if self
            .image
            .restore
            .as_ref()
            .and_then(|it| it.topic.as_ref())
            .is_some_and(|it| it.id == topic)
        {
            self.set_restore(None);
        }
    }

    fn set_restore(&mut self, restore: Option<Restore>) {
        let image = self.change();
        image.restore = restore.map(Arc::new);
        // Shards resolve the configurations of all topics again, which say whether they are restored.
        image.broker_configs_version = image.version;
    }
}

impl Restore {
    pub(super) fn write(&self, w: &mut Writer) {
        [self.id, self.point, self.newest].into_iter().for_each(|number| w.u64(number));
        w.option(self.topic.as_ref(), |w, topic| {
            w.uuid(topic.source.0);
            w.uuid(topic.id.0);
            w.str(&topic.name);
        });
        [self.with_offsets, self.download, self.accepts_loss, self.is_prepared]
            .into_iter()
            .for_each(|it| w.bool(it));
    }

    pub(super) fn read(r: &mut Fields<'_>) -> Result<Restore, FieldError> {
        let topic = |r: &mut Fields<'_>| {
            Ok::<_, FieldError>(RestoredTopic {
                source: read_topic_id(r)?,
                id: read_topic_id(r)?,
                name: r.string()?,
            })
        };
        Ok(Restore {
            id: r.u64()?,
            point: r.u64()?,
            newest: r.u64()?,
            topic: r.option(topic)?,
            with_offsets: r.bool()?,
            download: r.bool()?,
            accepts_loss: r.bool()?,
            is_prepared: r.bool()?,
        })
    }
}

impl RestoreStep {
    pub(super) fn write(&self, w: &mut Writer) {
        let (kind, id) = match self {
            RestoreStep::Begin { restore, epochs_max, next_producer_id } => {
                w.u8(1);
                restore.write(w);
                w.u64(epochs_max.0);
                return w.i64(*next_producer_id);
            }
            RestoreStep::Prepare(id) => (2, id),
            RestoreStep::AcceptLoss(id) => (3, id),
            RestoreStep::Finish(id) => (4, id),
            RestoreStep::Cancel(id) => (5, id),
        };
        w.u8(kind);
        w.u64(*id);
    }

    pub(super) fn read(r: &mut Fields<'_>) -> Result<RestoreStep, DecodeError> {
        Ok(match r.u8()? {
            1 => RestoreStep::Begin {
                restore: Restore::read(r)?,
                epochs_max: Term(r.u64()?),
                next_producer_id: r.i64()?,
            },
            2 => RestoreStep::Prepare(r.u64()?),
            3 => RestoreStep::AcceptLoss(r.u64()?),
            4 => RestoreStep::Finish(r.u64()?),
            5 => RestoreStep::Cancel(r.u64()?),
            other => return Err(DecodeError::Kind { what: "step of a restore", found: other }),
        })
    }
}
