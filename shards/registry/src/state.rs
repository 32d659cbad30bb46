//! What the records of `_schemas` add up to, with an index for each kind of lookup. Pure.
//!
//! It depends on the records alone, so all nodes agree. Compaction must not change it either: a removal therefore writes
//! a tombstone for every spelling of its key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::error::{Code, Result};
use crate::names::{self, Visible};
use crate::records::{Change, Config, Entry, Ids, Key, Record, Version};
use crate::stored::{Bundle, Digest, Stored};

/// Clients may remember ids that a disaster has lost, so a log that was written elsewhere continues this much higher.
pub(crate) const ID_GAP: i32 = 1000;
/// What a version or a setting takes in memory besides its texts.
pub(crate) const ENTRY_BYTES: usize = 512;

pub(crate) type Versions = BTreeMap<i32, Version>;

#[derive(Default)]
pub(crate) struct State {
    /// None is empty.
    pub subjects: BTreeMap<Arc<str>, Versions>,
    pub configs: BTreeMap<String, Config>,
    pub modes: BTreeMap<String, String>,
    index: BTreeSet<(Clue, Arc<str>, i32)>,
    /// The keys in the log that another registry has spelled differently.
    spellings: BTreeMap<Key, BTreeSet<Bytes>>,
    /// The versions that CLEAR_SUBJECT has removed, and whose records are still in the log.
    cleared: BTreeSet<(Arc<str>, i32)>,
    ids: Ids,
    /// The highest id that this node saw before it had to read the log again.
    highest_before: i32,
    pub counts: Counts,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    pub versions: usize,
    pub bytes: usize,
    pub skipped_records: u64,
}

/// What leads to a version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Clue {
    Id(i32),
    Guid(Digest),
    /// See [`Stored::alias`].
    Alias(Digest),
    /// None leads to the versions whose records have none.
    Fingerprint(Option<Digest>),
    /// A subject and a version that it references.
    Reference(Box<(String, i32)>),
}

/// A version with its subject and number.
pub(crate) type Found<'a> = (&'a Arc<str>, i32, &'a Version);

impl State {
    /// Forgets all but the ids that were given.
    pub(crate) fn start_over(&mut self) -> State {
        let highest_before = self.ids.highest.max(self.highest_before);
        std::mem::replace(self, State { highest_before, ..State::default() })
    }

    pub(crate) fn apply(&mut self, entry: Entry) {
        let (key, change, spelling) = match entry {
            Entry::Known(key, change, spelling) => (key, change, spelling),
            Entry::Meaningless => return,
            Entry::Gap => return self.ids.origin.clear(),
            Entry::Skipped(id) => {
                self.ids.highest = self.ids.highest.max(id);
                return self.counts.skipped_records += 1;
            }
        };
        self.note_spelling(&key, spelling, matches!(change, Change::Tombstone));
        let bytes = &mut self.counts.bytes;
        match (key, change) {
            (Key::Schema(subject, number), Change::Version(version)) => {
                self.insert(&subject, number, version)
            }
            (Key::Schema(subject, number), _) => self.remove(&subject, number),
            (Key::Config(scope), Change::Config(config)) => {
                set(&mut self.configs, scope, Some(config), bytes)
            }
            (Key::Config(scope), _) => set(&mut self.configs, scope, None, bytes),
            (Key::Mode(scope), Change::Mode(mode)) => {
                set(&mut self.modes, scope, Some(mode), bytes)
            }
            (Key::Mode(scope), _) => set(&mut self.modes, scope, None, bytes),
            (Key::DeleteSubject(subject), Change::DeleteUpTo(last)) => {
                let versions = self.subjects.get_mut(subject.as_str()).into_iter();
                versions
                    .flat_map(|all| all.range_mut(..=last))
                    .for_each(|(_, it)| it.is_deleted = true);
            }
            (Key::ClearSubject(scope), Change::Clear) => {
                let deleted = self.within(&scope).filter(|(.., it)| it.is_deleted);
                let deleted =
                    Vec::from_iter(deleted.map(|(subject, number, _)| (subject.clone(), number)));
                deleted.iter().for_each(|(subject, number)| self.remove(subject, *number));
                self.cleared.extend(deleted);
            }
            (_, Change::Ids(ids)) => {
                self.ids = Ids { highest: ids.highest.max(self.ids.highest), ..ids }
            }
            _ => {}
        }
    }

    fn note_spelling(&mut self, key: &Key, spelling: Option<Bytes>, is_gone: bool) {
        let Some(spelling) = spelling else { return };
        let all = self.spellings.entry(key.clone()).or_default();
        match is_gone {
            true => all.remove(&spelling),
            false => all.insert(spelling),
        };
        if all.is_empty() {
            self.spellings.remove(key);
        }
    }

    fn insert(&mut self, subject: &str, number: i32, mut version: Version) {
        self.remove(subject, number);
        // A computed fingerprint depends on the context, in which references are resolved.
        let context = names::split(subject).0;
        let twin = self.found_by(Clue::Id(version.id)).find(|it| names::split(it.0).0 == context);
        let twin = twin.map(|(.., it)| it.schema.clone());
        if let Some(twin) = twin.filter(|it| it.is_copy_of(&version.schema)) {
            version.schema = twin;
        }
        let subject = self
            .subjects
            .get_key_value(subject)
            .map_or_else(|| subject.into(), |(it, _)| it.clone());
        self.index.extend(clues(&subject, &version).map(|clue| (clue, subject.clone(), number)));
        self.ids.highest = self.ids.highest.max(version.id);
        self.counts.versions += 1;
        self.counts.bytes += size_bytes(&subject, &version.schema);
        self.subjects.entry(subject).or_default().insert(number, version);
    }

    fn remove(&mut self, subject: &str, number: i32) {
        self.cleared.remove(&(subject.into(), number));
        let Some((subject, mut versions)) = self.subjects.remove_entry(subject) else { return };
        if let Some(version) = versions.remove(&number) {
            for clue in clues(&subject, &version) {
                self.index.remove(&(clue, subject.clone(), number));
            }
            self.counts.versions -= 1;
            self.counts.bytes -= size_bytes(&subject, &version.schema);
        }
        if !versions.is_empty() {
            self.subjects.insert(subject, versions);
        }
    }

    /// The id above which none was ever given, for the log that `origin` names.
    pub(crate) fn highest_id(&self, origin: &str) -> i32 {
        let highest = self.ids.highest.max(self.highest_before);
        let is_whole = self.ids.origin == origin && self.ids.highest == highest;
        highest.saturating_add(if is_whole || highest == 0 { 0 } else { ID_GAP })
    }

    /// In the order of subjects and numbers, with the soft-deleted ones.
    pub(crate) fn found_by(&self, clue: Clue) -> impl Iterator<Item = Found<'_>> {
        self.found_from(clue, "")
    }

    /// The same from a subject on.
    pub(crate) fn found_from<'a>(
        &'a self,
        clue: Clue,
        first: &str,
    ) -> impl Iterator<Item = Found<'a>> + use<'a> {
        let entries = self.index.range((clue.clone(), Arc::from(first), i32::MIN)..);
        let entries = entries.take_while(move |(other, ..)| *other == clue);
        entries.map(|(_, subject, number)| (subject, *number, &self.subjects[subject][number]))
    }

    /// An alias counts only if no schema has it as its GUID.
    pub(crate) fn clue_of_guid(&self, guid: Digest) -> Clue {
        self.found_by(Clue::Guid(guid)).next().map_or(Clue::Alias(guid), |_| Clue::Guid(guid))
    }

    /// The newest version that is not deleted.
    pub(crate) fn latest(&self, subject: &str) -> Option<(i32, &Version)> {
        let found = self.subjects.get(subject)?.iter().rfind(|(_, it)| !it.is_deleted);
        found.map(|(number, it)| (*number, it))
    }

    /// The versions of a subject, of a context or of the whole registry.
    pub(crate) fn within<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = Found<'a>> {
        let is_subject = names::topic_of(scope).is_some();
        let subjects = self.subjects.range(Arc::from(scope)..);
        let subjects = subjects.take_while(move |(it, _)| {
            it.starts_with(scope) && !(is_subject && it.len() > scope.len())
        });
        subjects
            .flat_map(|(subject, all)| all.iter().map(move |(number, it)| (subject, *number, it)))
    }

    pub(crate) fn referrers(
        &self,
        subject: &str,
        number: i32,
    ) -> impl Iterator<Item = Found<'_>> + use<'_> {
        self.found_by(Clue::Reference(Box::new((subject.to_owned(), number))))
    }

    /// Whether a version is in a visible subject, or a schema of one imports it at any depth.
    pub(crate) fn is_readable(&self, subject: &str, number: i32, visible: &Visible) -> bool {
        let mut seen = BTreeSet::new();
        let mut pending = vec![(subject, number)];
        while let Some((subject, number)) = pending.pop() {
            if visible.has(subject) {
                return true;
            }
            let referrers =
                self.referrers(subject, number).filter(|_| number > 0).map(|it| (&**it.0, it.1));
            pending.extend(referrers.filter(|it| seen.insert(*it)));
        }
        false
    }

    pub(crate) fn tombstones(&self, key: Key) -> Vec<Record> {
        let others = self.spellings.get(&key).into_iter().flatten().cloned();
        others.chain([key.encode()]).map(|key| (key, None)).collect()
    }

    /// What must precede a change of a subject's DELETE_SUBJECT record, on which its cleared versions depend.
    pub(crate) fn tombstones_of_cleared(&self, subject: &str) -> Vec<Record> {
        let all = self.cleared.range((subject.into(), 0)..=(subject.into(), i32::MAX));
        all.flat_map(|(_, number)| self.tombstones(Key::Schema(subject.to_owned(), *number)))
            .collect()
    }

    /// The settings that apply to a scope.
    pub(crate) fn config(&self, scope: &str) -> Config {
        let all = names::scopes(scope).map(|it| self.configs.get(&it));
        let all = || all.iter().flatten();
        Config {
            level: Some(all().find_map(|it| it.level.clone()).unwrap_or("BACKWARD".to_owned())),
            normalize: all().find_map(|it| it.normalize),
        }
    }

    pub(crate) fn mode(&self, scope: &str) -> &str {
        let all = names::scopes(scope).map(|it| self.modes.get(&it));
        let overriding = all.iter().flatten().find(|it| **it == "READONLY_OVERRIDE");
        overriding.or(all.iter().flatten().next()).map_or("READWRITE", |it| it)
    }

    /// Resolves the references of a schema of this subject.
    pub(crate) fn bundle(&self, subject: &str, schema: &Arc<Stored>) -> Result<Bundle> {
        let mut imports = Vec::new();
        self.add_imports(subject, schema, 0, &mut imports)?;
        Ok(Bundle { schema: schema.clone(), imports })
    }

    fn add_imports(
        &self,
        subject: &str,
        schema: &Stored,
        depth: usize,
        all: &mut Vec<(String, Arc<Stored>)>,
    ) -> Result<()> {
        for reference in &schema.references {
            if all.iter().any(|(name, _)| *name == reference.name) {
                continue;
            }
            // Imported records can refer to each other in a circle.
            if all.len() + depth + 1 >= schemas::FILES_MAX {
                let text = format!(
                    "With its references, a schema has at most {} files.",
                    schemas::FILES_MAX
                );
                return Err(Code::TooLarge.because(text));
            }
            let (subject, number) =
                (names::qualified(names::split(subject).0, &reference.subject), reference.version);
            let version = self.subjects.get(subject.as_str()).and_then(|all| all.get(&number)).ok_or_else(|| {
                let text = format!("Invalid schema: it references version {number} of subject '{subject:.300}', which does not exist.");
                Code::InvalidSchema.because(text)
            })?;
            self.add_imports(&subject, &version.schema, depth + 1, all)?;
            all.push((reference.name.clone(), version.schema.clone()));
        }
        Ok(())
    }
}

pub(crate) fn size_bytes(subject: &str, schema: &Stored) -> usize {
    ENTRY_BYTES + subject.len() + schema.size_bytes()
}

fn set<T>(all: &mut BTreeMap<String, T>, scope: String, value: Option<T>, bytes: &mut usize) {
    *bytes -= ENTRY_BYTES * usize::from(all.remove(&scope).is_some());
    *bytes += ENTRY_BYTES * usize::from(value.is_some());
    all.extend(value.map(|value| (scope, value)));
}

fn clues<'a>(subject: &'a str, version: &'a Version) -> impl Iterator<Item = Clue> + 'a {
    let schema = &version.schema;
    let references = schema.references.iter().map(|it| {
        Clue::Reference(Box::new((
            names::qualified(names::split(subject).0, &it.subject),
            it.version,
        )))
    });
    let own =
        [Clue::Id(version.id), Clue::Guid(schema.guid), Clue::Fingerprint(schema.fingerprint)];
    own.into_iter().chain(schema.alias().map(Clue::Alias)).chain(references)
}
