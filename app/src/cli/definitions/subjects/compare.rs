//! Compares the defined subjects with the registry, and orders the new versions so that references come first.
//!
//! Versions before the last defined one are a subject's history, and are never deleted. It only reads.

use std::collections::{BTreeMap, BTreeSet};

use clap::ArgMatches;
use serde_json::{json, Value};

use super::super::model::{Configs, Definitions, Entry, Kind, Source};
use super::super::plan::{Action, Field, Plan, Steps};
use super::{check_owner, list, own_level, Content, Live, Subject};
use crate::cli::access::security::encoded;
use crate::cli::schema::referenced;
use crate::cli::schema::registry::{Reference, Registry, Version};
use crate::failure::{Exit, Failure};

const LEVEL: &str = "compatibility";

/// A subject, and a version's label or number.
pub(super) type Key = (String, i32);

/// The part of a plan that concerns the registry.
pub(in super::super) struct Registrar {
    pub(super) registry: Registry,
    pub(super) live: Live,
    /// The registry's number for each defined version. None until it is registered.
    pub(super) numbers: BTreeMap<Key, Option<i32>>,
    /// None removes a subject's own level.
    pub(super) levels: Steps<(String, Option<String>)>,
    pub(super) new: Steps<(Key, Content)>,
    /// Without a version, the whole subject.
    pub(super) old: Steps<(String, Option<i32>)>,
}

impl Registrar {
    pub(in super::super) fn compare(
        matches: &ArgMatches,
        has_topic: Option<bool>,
        all: &Definitions,
        plan: &mut Plan,
    ) -> Result<Registrar, Failure> {
        let mut registry = Registry::of(matches)?;
        let (live, (levels, new, old)) = (list(&mut registry)?, Default::default());
        check_owner(matches, has_topic, &live)?;
        let keys = all.subjects.iter().flat_map(|(name, entry)| {
            entry.value.versions.keys().map(|label| ((name.clone(), *label), None))
        });
        let mut this = Registrar { registry, live, numbers: keys.collect(), levels, new, old };
        for (name, entry) in &all.subjects {
            this.compare_level(name, entry, all.scope.contains(Kind::Subject, name), plan)?;
        }
        this.compare_versions(all, plan)?;
        for (name, entry) in &all.subjects {
            this.check_order(name, &entry.value, plan);
        }
        this.find_deletions(all, plan);
        Ok(this)
    }

    fn compare_level(
        &mut self,
        name: &str,
        entry: &Entry<Subject>,
        is_in_scope: bool,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        let present =
            own_level(&mut self.registry, name).map_err(|it| entry.source.blame("", it))?;
        let [present, wanted] = [present, entry.value.compatibility.clone()]
            .map(|level| Configs::from_iter(level.map(|it| (LEVEL.to_owned(), it))));
        let fields = plan.differences(
            &format!("subject {name}"),
            is_in_scope,
            [&present, &wanted],
            |_, a, b| a == b,
        );
        if !fields.is_empty() {
            let index = plan.add(Action::Update, Kind::Subject, name, fields, Some(&entry.source));
            self.levels.push((index, (name.to_owned(), entry.value.compatibility.clone())));
        }
        Ok(())
    }

    /// A version has its turn after the earlier ones of its subject, and after those that it references.
    fn compare_versions(&mut self, all: &Definitions, plan: &mut Plan) -> Result<(), Failure> {
        let mut waiting = BTreeSet::from_iter(self.numbers.keys().cloned());
        let defined = |(name, label): &Key| &all.subjects[name].value.versions[label];
        while let Some(first) = waiting.first().cloned() {
            let count = waiting.len();
            for key in waiting.clone() {
                let (content, source) = defined(&key);
                let mut earlier = waiting.range((key.0.clone(), 0)..key.clone());
                if earlier.next().is_none()
                    && content.references.iter().all(|it| !waiting.contains(&meant(&key.0, it)))
                {
                    waiting.remove(&key);
                    self.compare_version(key, content, source, plan)?;
                }
            }
            if waiting.len() == count {
                return Err(defined(&first)
                    .1
                    .mistake("references", "the references lead to a cycle"));
            }
        }
        Ok(())
    }

    fn compare_version(
        &mut self,
        key: Key,
        content: &Content,
        source: &Source,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        let mut number = None;
        if let (Some(versions), Some(resolved)) =
            (self.live.get(&key.0), self.resolved(&key.0, content))
        {
            // Versions that differ only in their metadata have the same content.
            let mut candidates = versions.get(&key.1).into_iter().chain(versions.values());
            number = candidates.find(|it| it.content == resolved).map(|it| it.version);
            if number.is_none() {
                // The registry ignores differences such as white space.
                let path = format!("/subjects/{}", encoded(&key.0));
                let found = self.registry.ask::<Version>("POST", &path, Some(&resolved.body()));
                number = found.map_err(|it| source.blame("", it))?.ok().and_then(|it| it.version);
            }
        }
        self.numbers.insert(key.clone(), number);
        if number.is_none() {
            let index = plan.add(
                Action::Create,
                Kind::Subject,
                &key.0,
                vec![Field::added("version", key.1)],
                Some(source),
            );
            self.new.push((index, (key, content.clone())));
        }
        Ok(())
    }

    /// A registry only appends, so an older version that it lacks would become the one that producers use.
    fn check_order(&self, name: &str, subject: &Subject, plan: &mut Plan) {
        let (mut missing, mut seen) = (None, BTreeSet::new());
        for (label, (_, source)) in &subject.versions {
            let Some(number) = self.numbers[&(name.to_owned(), *label)] else {
                missing = Some((label, source));
                continue;
            };
            // An export repeats a content whose metadata has changed.
            if seen.insert(number)
                && subject.versions.keys().next_back() == Some(label)
                && let Some((older, source)) = missing
            {
                let message = format!(
                    "subject `{name}` has version {label} but not {older}, which would become its latest"
                );
                plan.problems.push(source.mistake("", message).hint("remove it from the file"));
            }
        }
    }

    /// The content with the registry's numbers in its references. None if one is not registered yet.
    pub(super) fn resolved(&self, subject: &str, content: &Content) -> Option<Content> {
        let mut content = content.clone();
        for reference in &mut content.references {
            if let Some(number) = self.numbers.get(&meant(subject, reference)) {
                reference.version = (*number)?;
            }
        }
        Some(content)
    }

    fn find_deletions(&mut self, all: &Definitions, plan: &mut Plan) {
        let mut doomed = BTreeMap::new();
        for (name, versions) in &self.live {
            let is_in_scope = all.scope.contains(Kind::Subject, name);
            let Some(entry) = all.subjects.get(name) else {
                if plan.may_delete(is_in_scope) {
                    doomed.insert((name.clone(), None), Vec::from_iter(versions.keys().copied()));
                }
                continue;
            };
            let numbers =
                entry.value.versions.keys().map(|label| self.numbers[&(name.clone(), *label)]);
            // A new version will be the latest.
            let Some(last) =
                numbers.collect::<Option<Vec<_>>>().and_then(|it| it.into_iter().max())
            else {
                continue;
            };
            for number in versions.keys().filter(|it| **it > last) {
                plan.unowned
                    .extend((!is_in_scope).then(|| format!("version {number} of subject {name}")));
                if plan.may_delete(is_in_scope) {
                    doomed.insert((name.clone(), Some(*number)), vec![*number]);
                }
            }
        }
        self.order_deletions(doomed, plan);
    }

    /// The registry deletes nothing that is still referenced.
    fn order_deletions(
        &mut self,
        mut doomed: BTreeMap<(String, Option<i32>), Vec<i32>>,
        plan: &mut Plan,
    ) {
        let mut referrers = BTreeMap::<Key, BTreeSet<Key>>::new();
        let stored = self
            .live
            .values()
            .flat_map(BTreeMap::values)
            .map(|it| ((it.subject.clone(), it.version), &it.content));
        // A new version has no number yet, and 0 is none.
        for (referrer, content) in
            stored.chain(self.new.iter().map(|(_, (key, it))| ((key.0.clone(), 0), it)))
        {
            let targets = content.references.iter().map(|it| meant(&referrer.0, it));
            for target in targets.filter(|it| referrer.1 != 0 || !self.numbers.contains_key(it)) {
                referrers.entry(target).or_default().insert(referrer.clone());
            }
        }
        let mut gone = BTreeSet::<Key>::new();
        while let Some((blocked, _)) = doomed.first_key_value().map(|(key, _)| key.clone()) {
            let count = doomed.len();
            doomed.retain(|(name, version), numbers| {
                let own = BTreeSet::from_iter(numbers.iter().map(|it| (name.clone(), *it)));
                let mut others = own.iter().filter_map(|it| referrers.get(it)).flatten();
                if others.any(|it| !gone.contains(it) && !own.contains(it)) {
                    return true;
                }
                let fields = numbers.iter().map(|it| Field::removed("version", it)).collect();
                let index = plan.add(Action::Delete, Kind::Subject, name, fields, None);
                self.old.push((index, (name.clone(), *version)));
                gone.extend(own);
                false
            });
            if doomed.len() == count {
                let message = format!("subject `{blocked}` has a version that no file defines, and that another schema references");
                return plan.problems.push(
                    Failure::new(Exit::Usage, message).hint("define it, or narrow the scope"),
                );
            }
        }
    }
}

pub(super) fn meant(referrer: &str, reference: &Reference) -> Key {
    (referenced(referrer, &reference.subject), reference.version)
}

impl Content {
    pub(super) fn body(&self) -> Value {
        json!({ "schemaType": self.format, "schema": self.schema, "references": self.references })
    }
}
