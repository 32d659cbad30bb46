//! Subjects and their contexts. Pure.
//!
//! A subject outside the default context is written `:.context:name`. Without a name, that form stands for the context.

use shards::coordinators::consumer_groups::consumer_protocol::TopicFilter;

use crate::error::{Code, Result};

const SUBJECT_MAX_BYTES: usize = 255;
pub(crate) const DEFAULT_CONTEXT: &str = ".";

/// The context with its leading dot, and the name in it.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// The stored form of a subject, which is in `context` unless it names another one.
pub(crate) fn qualified(context: &str, subject: &str) -> String {
    match if subject.starts_with(":.") { split(subject) } else { (context, subject) } {
        (DEFAULT_CONTEXT, name) => name.to_owned(),
        (context, name) => format!(":{context}:{name}"),
    }
}

/// The subject, its context and the whole registry: the scopes from which it inherits its settings.
pub(crate) fn scopes(subject: &str) -> [String; 3] {
    [subject.to_owned(), qualified(split(subject).0, ""), String::new()]
}

/// The topic whose ACLs apply. None for a context or the whole registry.
pub(crate) fn topic_of(subject: &str) -> Option<&str> {
    let name = Some(split(subject).1).filter(|name| !name.is_empty())?;
    Some(name.strip_suffix("-value").or(name.strip_suffix("-key")).unwrap_or(name))
}

/// Checks a name that is about to be stored.
pub(crate) fn check(subject: &str) -> Result<()> {
    let is_nested = split(subject).1.starts_with(":.");
    if subject.len() > SUBJECT_MAX_BYTES || subject.contains(char::is_control) || is_nested {
        return Err(Code::InvalidSubject.because(format!(
            "A subject has at most {SUBJECT_MAX_BYTES} bytes, one context and no control characters."
        )));
    }
    Ok(())
}

/// The subjects that a caller may read. It may pass to another thread.
#[derive(Clone, Default)]
pub(crate) struct Visible(pub Option<TopicFilter>);

impl Visible {
    pub(crate) fn has(&self, subject: &str) -> bool {
        self.0.as_ref().is_none_or(|has| has(topic_of(subject).unwrap_or(subject)))
    }
}
