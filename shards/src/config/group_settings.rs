//! The effective settings of one share or streams group: its own configurations over those of the broker.
//!
//! Earlier releases have stored values that are invalid now. Such a text counts as the default. Pure; any shard.

use std::time::Duration;

use metadata::{ConfigResource, Configs, Image, Topic};

use super::group::{number, of_broker};
use super::{BrokerView, Settings, TopicConfig};

const OFFSET_RESET: &str = "share.auto.offset.reset";
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const DEAD_LETTERS_COPY: &str = "errors.deadletterqueue.copy.record.enable";
pub(crate) const KEY_ORDERING: &str = "share.key.ordering.enable";
pub(crate) const BACKOFF: &str = "share.retry.backoff.ms";
pub(crate) const BACKOFF_MAX: &str = "share.retry.backoff.max.ms";
pub(crate) const DELAY: &str = "share.delivery.delay.ms";
/// The topic configuration that allows dead letters.
pub const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The most that a batch of one dead letter takes besides its record, and the names of its group and topic.
const LETTER_OVERHEAD_BYTES: usize = 400;

pub(crate) struct GroupSettings<'a> {
    own: Option<&'a Configs>,
    brokers: BrokerView<'a>,
    image: &'a Image,
}

/// Where a group's dead letters for one topic go.
pub(crate) enum DeadLetterTarget<'a> {
    /// The group wants none.
    Unset,
    Ready {
        topic: &'a Topic,
        max_message_bytes: usize,
    },
    /// The broker is to create the topic of this name.
    Missing(&'a str),
    /// What the operator must change.
    Unsuitable(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Earliest,
    Latest,
    /// The first record of this many milliseconds before now.
    ByDuration(i64),
}

impl<'a> GroupSettings<'a> {
    pub(crate) fn of(settings: &'a Settings, image: &'a Image, group: &str) -> GroupSettings<'a> {
        let own = image.configs(&ConfigResource::Group(group.to_owned())).map(|it| &**it);
        GroupSettings { own, brokers: BrokerView::new(settings, image), image }
    }

    /// A group configuration, such as `share.session.timeout.ms`.
    pub(crate) fn number(&self, name: &str) -> i32 {
        number(self.own, &self.brokers, name)
    }

    /// A limit that only the broker has, such as `group.share.max.size`.
    pub(crate) fn limit(&self, name: &str) -> usize {
        of_broker(&self.brokers, name).and_then(|it| it.parse().ok()).unwrap_or_default()
    }

    pub(crate) fn lock_duration(&self) -> Duration {
        Duration::from_millis(self.number("share.record.lock.duration.ms") as u64)
    }

    pub(crate) fn offset_reset(&self) -> OffsetReset {
        self.text(OFFSET_RESET).and_then(OffsetReset::parse).unwrap_or(OffsetReset::Latest)
    }

    pub(crate) fn reads_committed(&self) -> bool {
        self.text("share.isolation.level") == Some("read_committed")
    }

    pub(crate) fn allows_renewal(&self) -> bool {
        self.text("share.renew.acknowledge.enable") != Some("false")
    }

    pub(crate) fn orders_keys(&self) -> bool {
        self.text(KEY_ORDERING) == Some("true")
    }

    pub(crate) fn dead_letter_topic(&self) -> Option<&'a str> {
        self.text(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty())
    }

    /// `group` is the name of this group, and `source` the topic of the rejected records.
    pub(crate) fn dead_letter_target(&self, group: &str, source: &str) -> DeadLetterTarget<'a> {
        use DeadLetterTarget::{Missing, Ready, Unset, Unsuitable};
        let Some(name) = self.dead_letter_topic() else { return Unset };
        let prefix = self.dead_letter_prefix();
        if !name.starts_with(prefix) || name == source {
            return Unsuitable(format!(
                "set {DEAD_LETTER_TOPIC} to another topic whose name begins with {prefix:?}"
            ));
        }
        let Some(topic) = self.image.topic(name) else {
            if self.creates_dead_letter_topics() {
                return Missing(name);
            }
            return Unsuitable(format!(
                "create the topic {name:.255} with {DEAD_LETTERS_ENABLE}=true"
            ));
        };
        let config = TopicConfig::resolve(&topic.configs, &self.brokers);
        let max_message_bytes = config.max_message_bytes as usize;
        if topic.configs.get(DEAD_LETTERS_ENABLE).is_none_or(|it| it != "true") {
            Unsuitable(format!("set {DEAD_LETTERS_ENABLE}=true on the topic {name}"))
        } else if config.cleanup.compact {
            Unsuitable(format!("remove compact from cleanup.policy of the topic {name}"))
        } else if max_message_bytes < bare_letter_bytes(group, source) {
            Unsuitable(format!("raise max.message.bytes of the topic {name}"))
        } else {
            Ready { topic, max_message_bytes }
        }
    }

    pub(crate) fn copies_dead_letters(&self) -> bool {
        self.text(DEAD_LETTERS_COPY) == Some("true")
    }

    fn dead_letter_prefix(&self) -> &'a str {
        of_broker(&self.brokers, "errors.deadletterqueue.topic.name.prefix").unwrap_or_default()
    }

    pub(crate) fn creates_dead_letter_topics(&self) -> bool {
        of_broker(&self.brokers, "errors.deadletterqueue.auto.create.topics.enable") == Some("true")
    }

    fn text(&self, name: &str) -> Option<&'a str> {
        let text = self.own?.get(name)?;
        mistake(name, text).is_none().then_some(text)
    }
}

/// The most that a dead letter takes without the copy of its record.
pub(crate) fn bare_letter_bytes(group: &str, source: &str) -> usize {
    LETTER_OVERHEAD_BYTES + group.len() + source.len()
}

/// What is wrong with the value of a group configuration, beyond the rule of its definition.
pub(super) fn mistake(name: &str, value: &str) -> Option<&'static str> {
    match name {
        OFFSET_RESET if OffsetReset::parse(value).is_none() => Some(
            "The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>', such as by_duration:PT2H.",
        ),
        DEAD_LETTER_TOPIC if value.starts_with("__") => {
            Some("The name of a dead-letter topic must not begin with __.")
        }
        DEAD_LETTER_TOPIC if !value.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it)) => {
            Some("The name of a topic has only ASCII letters, digits, '.', '_' and '-'.")
        }
        _ => None,
    }
}

impl OffsetReset {
    fn parse(text: &str) -> Option<OffsetReset> {
        match text {
            "earliest" => Some(OffsetReset::Earliest),
            "latest" => Some(OffsetReset::Latest),
            _ => iso_millis(text.strip_prefix("by_duration:")?).map(OffsetReset::ByDuration),
        }
    }
}

/// A duration of ISO 8601 as Java reads it: days, hours, minutes and seconds.
fn iso_millis(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let rest = text.strip_prefix('P').filter(|it| it.ends_with(['D', 'H', 'M', 'S']))?;
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    let mut seconds = 0.0;
    let times = [('H', 3600.0), ('M', 60.0), ('S', 1.0)];
    for (mut part, units) in [(date, &[('D', 86_400.0)][..]), (time, &times)] {
        for (unit, factor) in units {
            let Some((digits, after)) = part.split_once(*unit) else { continue };
            let is_plain =
                digits.bytes().all(|it| it.is_ascii_digit() || it == b'.' && *unit == 'S');
            seconds += digits.parse::<f64>().ok().filter(|_| is_plain)? * factor;
            part = after;
        }
        part.is_empty().then_some(())?;
    }
    Some((seconds * 1e3) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_by_java() {
        let valid =
            [("PT1H", 3_600_000), ("p1dt1m", 86_460_000), ("PT0.5S", 500), ("P2D", 172_800_000)];
        valid.into_iter().for_each(|(text, ms)| assert_eq!(iso_millis(text), Some(ms), "{text}"));
        for text in
            ["", "P", "PT", "1H", "PT-1H", "P1H", "PT1M1H", "PT1.5H", "PTS", "P1M", "PT1e3S"]
        {
            assert_eq!(iso_millis(text), None, "{text}");
        }
    }
}
