//! What the files define, where each definition stands, and which names they may delete.
//!
//! Pure. The cluster's state has the same values, without their places.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin::acls::{Acl, PREFIXED};

use super::subjects::Subject;
use crate::failure::{Exit, Failure};

/// A kind of definition. Its word is a table of the files, a key of their scope and a value of flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Topic,
    Group,
    Acl,
    Quota,
    UserGroup,
    Subject,
}

impl Kind {
    pub(super) const ALL: [Kind; 6] =
        [Kind::Topic, Kind::Group, Kind::Acl, Kind::Quota, Kind::UserGroup, Kind::Subject];

    pub(super) fn word(self) -> &'static str {
        match self {
            Kind::Topic => "topics",
            Kind::Group => "groups",
            Kind::Acl => "acls",
            Kind::Quota => "quotas",
            Kind::UserGroup => "user_groups",
            Kind::Subject => "subjects",
        }
    }

    pub(super) fn singular(self) -> &'static str {
        self.word().trim_end_matches('s')
    }
}

pub(super) type Configs = BTreeMap<String, String>;
pub(super) type Limits = BTreeMap<String, f64>;
/// The name for each type of client. None is the default.
pub(super) type Entity = BTreeMap<String, Option<String>>;
pub(super) type Defined<K, T> = BTreeMap<K, Entry<T>>;

/// The types of a quota's entity, from the one that decides its scope, each with its key in a file.
pub(super) const ENTITY_KEYS: [(&str, &str); 3] =
    [("user", "user"), ("client-id", "client_id"), ("ip", "ip")];

#[derive(Default)]
pub(super) struct Definitions {
    pub scope: Scope,
    pub topics: Defined<String, Topic>,
    pub groups: Defined<String, Configs>,
    pub acls: Defined<Acl, ()>,
    pub quotas: Defined<Entity, Limits>,
    /// The members of each stored group of users.
    pub user_groups: Defined<String, BTreeSet<String>>,
    pub subjects: Defined<String, Subject>,
}

impl Definitions {
    /// Whether the files say anything about a kind. The others are not read, and need no rights.
    pub(super) fn concern(&self, kind: Kind) -> bool {
        let count = match kind {
            Kind::Topic => self.topics.len(),
            Kind::Group => self.groups.len(),
            Kind::Acl => self.acls.len(),
            Kind::Quota => self.quotas.len(),
            Kind::UserGroup => self.user_groups.len(),
            Kind::Subject => self.subjects.len(),
        };
        count > 0 || self.scope.has(kind)
    }
}

/// What is None is left to the broker.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: Configs,
}

pub(super) struct Entry<T> {
    pub value: T,
    pub source: Source,
}

/// The lines of a definition and of its keys.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub file: Arc<str>,
    pub line: usize,
    pub keys: BTreeMap<String, usize>,
}

impl Source {
    /// `FILE:LINE` of a key, or of the definition if that lacks the key.
    pub(super) fn place(&self, key: &str) -> String {
        format!("{}:{}", self.file, self.keys.get(key).unwrap_or(&self.line))
    }

    /// Begins a failure with the place of a key.
    pub(super) fn blame(&self, key: &str, failure: Failure) -> Failure {
        Failure { message: format!("{}: {}", self.place(key), failure.message), ..failure }
    }

    pub(super) fn mistake(&self, key: &str, message: impl std::fmt::Display) -> Failure {
        self.blame(key, Failure::new(Exit::Usage, message.to_string()))
    }
}

/// For each kind, the names that the files own: whole names, and prefixes that end with `*`.
#[derive(Clone, Default)]
pub(super) struct Scope(BTreeMap<Kind, Vec<String>>);

impl Scope {
    pub(super) fn add(&mut self, kind: Kind, pattern: String) {
        self.0.entry(kind).or_default().push(pattern);
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.0.contains_key(&kind)
    }

    pub(super) fn contains(&self, kind: Kind, name: &str) -> bool {
        self.contains_prefix(kind, name) || self.patterns(kind).any(|it| it == name)
    }

    /// An ACL belongs to the scope that has all the resources to which it applies.
    pub(super) fn contains_acl(&self, acl: &Acl) -> bool {
        match acl.name.as_str() {
            name if acl.pattern == PREFIXED => self.contains_prefix(Kind::Acl, name),
            "*" => self.contains_prefix(Kind::Acl, ""),
            name => self.contains(Kind::Acl, name),
        }
    }

    /// A quota belongs to its user, or else to its client id or address. A default stands for all names.
    pub(super) fn contains_quota(&self, entity: &Entity) -> bool {
        match ENTITY_KEYS.iter().find_map(|(kind, _)| entity.get(*kind)) {
            Some(Some(name)) => self.contains(Kind::Quota, name),
            _ => self.contains_prefix(Kind::Quota, ""),
        }
    }

    fn contains_prefix(&self, kind: Kind, prefix: &str) -> bool {
        self.patterns(kind).filter_map(|it| it.strip_suffix('*')).any(|it| prefix.starts_with(it))
    }

    fn patterns(&self, kind: Kind) -> impl Iterator<Item = &String> {
        self.0.get(&kind).into_iter().flatten()
    }
}

/// Whether the broker or the schema registry keeps its own state in a topic.
pub(super) fn is_internal(topic: &str) -> bool {
    topic.starts_with("__") || topic == SCHEMAS_TOPIC
}

pub(super) const SCHEMAS_TOPIC: &str = "_schemas";

/// Kafka's tools set these configurations for the time of a reassignment.
pub(super) const THROTTLES: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// One failure for all problems, which names the first ones.
pub(super) fn fail_on(problems: Vec<Failure>) -> Result<(), Failure> {
    const SHOWN_MAX: usize = 20;
    let (more, mut problems) = (problems.len().saturating_sub(SHOWN_MAX), problems.into_iter());
    let Some(mut failure) = problems.next() else { return Ok(()) };
    for other in problems.take(SHOWN_MAX - 1) {
        failure.details.push(other.message);
        failure.details.extend(other.details);
    }
    Err(if more > 0 { failure.detail(format!("and {more} more")) } else { failure })
}
