//! The topics that the regular expressions of a group match, and those of them that ACLs hide from each
//! member. An expression is matched against each topic once. Only the matches are
//! kept: 16 characters can compile to hundreds of kilobytes, and a shard needs one expression at a time.
//!
//! None of this is stored. A new coordinator learns with a member's first heartbeat what the member may
//! see, and keeps the targets unless they contradict that. Part of the coordinator; pure.

use std::collections::BTreeSet;
use std::fmt;

use super::group::{Consumer, ConsumerGroup};
use super::{Catalog, TopicFilter};
use crate::consumer_groups::memory;
use crate::pattern::Pattern;

/// The number of different expressions in a group. Each is matched against all topics when a
/// coordinator first sees it, and the shard does nothing else meanwhile.
pub(super) const EXPRESSIONS_MAX: usize = 32;
pub(super) const TOO_MANY_EXPRESSIONS: &str =
    "The members of a group can't use more than 32 different regular expressions.";

/// The topics of one expression.
#[derive(Debug, Default)]
pub(super) struct Matches {
    /// The version of the catalog from which `names` come.
    version: u64,
    /// See [`Catalog::names_since`].
    mark: u64,
    pub names: BTreeSet<String>,
}

impl Matches {
    /// Returns whether the names have changed.
    fn update(&mut self, expression: &str, catalog: &dyn Catalog) -> bool {
        let before = self.names.len();
        self.names.retain(|name| catalog.topic(name).is_some());
        let kept = self.names.len();
        let (new, mark) = catalog.names_since(self.mark);
        self.mark = mark;
        if let Some(pattern) = new.first().and_then(|_| Pattern::of_topics(expression)) {
            self.names.extend(new.into_iter().filter(|name| pattern.matches(name)));
        }
        kept < before || kept < self.names.len()
    }
}

/// An estimate of the memory of these names in a set.
pub(super) fn names_bytes<'a>(names: impl IntoIterator<Item = &'a String>) -> usize {
    names.into_iter().map(|name| memory::ITEM_BYTES + name.len()).sum()
}

/// What a member may see, as of its last heartbeat.
#[derive(Default)]
pub(super) struct Visibility {
    filter: Option<TopicFilter>,
    /// The matches of its expression that `filter` refuses.
    hidden: BTreeSet<String>,
    hidden_bytes: usize,
}

impl ConsumerGroup {
    /// Brings the matches of all expressions up to date.
    pub(super) fn match_expressions(&mut self, catalog: &dyn Catalog) {
        let used = &self.totals.expressions;
        self.matches.retain(|expression, _| used.count(expression) > 0);
        let version = catalog.version();
        let is_outdated =
            |it: &&String| self.matches.get(*it).is_none_or(|it| it.version != version);
        for expression in Vec::from_iter(used.texts().filter(is_outdated).cloned()) {
            let matches = self.matches.entry(expression.clone()).or_default();
            matches.version = version;
            if !matches.update(&expression, catalog) {
                continue;
            }
            // Each member's ACLs apply to the new matches now. Otherwise it could be assigned a hidden
            // topic, and revoking that would take another epoch.
            let users = self.members.values_mut().filter(|it| it.subscriber.regex == expression);
            for member in users {
                self.totals.change(member, |it| {
                    let known = it.visibility.take();
                    it.visibility = known.map(|it| Visibility::new(it.filter, Some(matches)));
                });
            }
        }
    }

    /// Notes what a member may see. Returns whether the targets must be computed again. The group must
    /// be resolved.
    pub(super) fn set_filter(&mut self, id: &str, filter: Option<TopicFilter>) -> bool {
        let member = self.members.get_mut(id).expect("it has subscribed");
        let matches = self.matches.get(&member.subscriber.regex);
        let visibility = Visibility::new(filter, matches);
        self.is_uncounted |= visibility.hidden_bytes != member.hidden_bytes();
        let before = self.totals.change(member, |it| it.visibility.replace(visibility));
        let (Some(matches), member) = (matches, &self.members[id]) else { return false };
        let sees_more = match before {
            Some(before) => before.hidden.iter().any(|name| member.sees(name)),
            None => matches.names.iter().any(|name| member.sees(name) && self.is_unassigned(name)),
        };
        let hidden = member.visibility.iter().flat_map(|it| &it.hidden);
        let mut hidden = hidden.filter(|name| !member.subscriber.topics.contains(*name));
        sees_more || hidden.any(|name| self.is_in_target(member, name))
    }

    fn is_unassigned(&self, topic: &str) -> bool {
        let is_held =
            |(id, count): &(_, i32)| self.held.range((*id, 0)..(*id, *count)).next().is_some();
        self.topics.get(topic).is_some_and(|it| !is_held(it))
            && !self.members.values().any(|member| self.is_in_target(member, topic))
    }

    fn is_in_target(&self, member: &Consumer, topic: &str) -> bool {
        let found = self.topics.get(topic);
        found.is_some_and(|(id, count)| {
            member.target.range((*id, 0)..(*id, *count)).next().is_some()
        })
    }
}

impl Consumer {
    pub(crate) fn hidden_bytes(&self) -> usize {
        self.visibility.as_ref().map_or(0, |it| it.hidden_bytes)
    }

    /// The matches of its expression that it may not see, if there are any.
    pub(crate) fn hidden(&self) -> Option<&BTreeSet<String>> {
        self.visibility.as_ref().map(|it| &it.hidden).filter(|it| !it.is_empty())
    }

    /// Whether it may see a match of its expression, as far as this coordinator knows.
    pub(crate) fn sees(&self, topic: &str) -> bool {
        self.visibility.as_ref().is_none_or(|it| !it.hidden.contains(topic))
    }
}

impl Visibility {
    fn new(filter: Option<TopicFilter>, matches: Option<&Matches>) -> Visibility {
        let Some((filter, matches)) = filter.zip(matches) else {
            return Visibility::default();
        };
        let hidden: BTreeSet<_> =
            matches.names.iter().filter(|name| !filter(name)).cloned().collect();
        Visibility { filter: Some(filter), hidden_bytes: names_bytes(&hidden), hidden }
    }
}

impl fmt::Debug for Visibility {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Visibility").field("hidden", &self.hidden).finish_non_exhaustive()
    }
}
