//! Finds the subjects against which a topic validates its records. Pure.
//!
//! A looser version of such a subject would let invalid records in, so adding a version needs the
//! right that switching the validation off needs.

use shards::config::schema_rules::{SchemaRules, SubjectName};
use shards::metadata::{Image, Topic};

use super::scan::PARTS;
use crate::names::{self, DEFAULT_CONTEXT};

pub(crate) fn is_validated(image: &Image, subject: &str) -> bool {
    let strategies =
        |topic: &Topic| SchemaRules::of(&topic.configs).map_or([None; 2], |it| it.strategies);
    let is_of_topic = |(dash, _)| {
        let Some(topic) = image.topic(&subject[..dash]) else { return false };
        strategies(topic).into_iter().zip(PARTS).any(|(strategy, part)| {
            strategy == Some(SubjectName::TopicAndRecord)
                || strategy == Some(SubjectName::Topic) && &subject[dash + 1..] == part
        })
    };
    // No topic says which names its records have, so each name of a record counts.
    let is_of_record = || {
        names::topic_of(subject) == Some(subject)
            && image.topics().any(|it| strategies(it).contains(&Some(SubjectName::Record)))
    };
    names::split(subject).0 == DEFAULT_CONTEXT
        && (subject.match_indices('-').any(is_of_topic) || is_of_record())
}
