//! [`MetadataCache`]: the metadata image that one shard serves, and the configurations that follow from it.
//!
//! Only `replicas/placement.rs` changes it, when it installs an image. Everything else reads it, and
//! never waits for `__meta` to do so. There is one per shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use metadata::sizes::Sizes;
use metadata::{Image, TopicChange, TopicId};
use rt::{Notify, Shard};

use super::validators::Validators;
use crate::config::{BrokerConfig, BrokerView, Options, TopicConfig};

/// Other tasks run after this many topics of a large change.
const TOPICS_AT_ONCE: usize = 32;

pub struct MetadataCache {
    options: Arc<Options>,
    image: RefCell<Arc<Image>>,
    /// The broker's configuration according to that image.
    config: RefCell<Rc<BrokerConfig>>,
    topic_configs: RefCell<BTreeMap<TopicId, Arc<TopicConfig>>>,
    /// The sizes of the last image that was measured.
    measured: RefCell<Option<Rc<Sizes>>>,
    pub(super) level_raised: Notify,
    /// Notified once for each new image, for the one task that waits.
    pub(super) installed: Notify,
}

impl MetadataCache {
    /// It begins with the empty image.
    pub(crate) fn new(options: Arc<Options>) -> MetadataCache {
        let image = Arc::new(Image::empty());
        let config = BrokerConfig::resolve(&options.settings, &image);
        MetadataCache {
            options,
            image: RefCell::new(image),
            config: RefCell::new(Rc::new(config)),
            topic_configs: RefCell::default(),
            measured: RefCell::default(),
            level_raised: Notify::new(),
            installed: Notify::new(),
        }
    }

    /// The current metadata of this shard.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    /// Looks at it without touching the reference count, which all shards share.
    pub fn with_image<T>(&self, look: impl FnOnce(&Image) -> T) -> T {
        look(&self.image.borrow())
    }

    /// The current metadata if they have any quota. Otherwise the reference count, which all shards share, is not touched.
    pub(crate) fn image_with_quotas(&self) -> Option<Arc<Image>> {
        let image = self.image.borrow();
        (!image.access().quotas.is_empty()).then(|| image.clone())
    }

    /// The broker's current configuration.
    pub fn config(&self) -> Rc<BrokerConfig> {
        self.config.borrow().clone()
    }

    /// The effective configuration of a topic in the current metadata.
    pub fn topic_config(&self, topic: TopicId) -> Option<Arc<TopicConfig>> {
        self.topic_configs.borrow().get(&topic).cloned()
    }

    /// The sizes of the present image.
    pub(crate) fn sizes(&self) -> Rc<Sizes> {
        let (image, mut measured) = (self.image(), self.measured.borrow_mut());
        measured.take_if(|sizes| sizes.version != image.version());
        measured.get_or_insert_with(|| Rc::new(Sizes::of(&image))).clone()
    }

    /// Waits until the format level of the cluster is above this one, and returns it.
    pub async fn format_level_above(&self, level: u16) -> u16 {
        while self.image().format_level() <= level {
            self.level_raised.notified().await;
        }
        self.image().format_level()
    }

    /// Resolves the configurations that `new` has changed since the current image, of all topics: each shard
    /// checks the batches that its own connections receive.
    pub(super) async fn resolve_topics(
        &self,
        shard: &Shard,
        new: &Image,
        changes: &[TopicChange],
        validators: &Validators,
    ) {
        let view = BrokerView::new(&self.options.settings, new);
        let defaults_changed =
            self.with_image(Image::broker_configs_version) != new.broker_configs_version();
        let configs = &self.topic_configs;
        // Most topics have the same configurations, and share the result.
        let mut resolved = BTreeMap::new();
        let mut yielder = rt::Yielder::new(shard, TOPICS_AT_ONCE);
        for TopicChange { old: before, new: topic } in changes {
            yielder.step().await;
            let Some(topic) = topic else { continue };
            let same =
                before.as_ref().is_some_and(|it| it.configs_version == topic.configs_version);
            if !same || defaults_changed {
                let is_restoring = new.is_restoring(topic);
                let link = new.mirror(topic.id).map(|mirror| mirror.link.clone());
                let config = resolved
                    .entry((&topic.configs, is_restoring, link.clone()))
                    .or_insert_with(|| {
                        Arc::new(TopicConfig {
                            is_restoring,
                            link,
                            ..TopicConfig::resolve(&topic.configs, &view)
                        })
                    });
                configs.borrow_mut().insert(topic.id, config.clone());
                validators.configure(topic);
            }
        }
        for topic in changes.iter().filter_map(TopicChange::deleted) {
            configs.borrow_mut().remove(&topic.id);
            validators.remove(topic.id);
        }
    }

    pub(super) fn set_config(&self, config: BrokerConfig) {
        self.config.replace(Rc::new(config));
    }

    /// Serves this image from now on. Its configurations must have been resolved.
    pub(super) fn set_image(&self, image: Arc<Image>) {
        self.image.replace(image);
        self.installed.notify_one();
    }
}
