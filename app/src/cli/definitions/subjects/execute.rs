//! Checks the changes of subjects, and makes them.
//!
//! The registry can only check a version against those that it has, so each new one is also parsed here, and compared
//! with those that will precede it. Deletions are soft, so records stay readable.

use std::collections::BTreeMap;

use schemas::{Format, Import, Schema, FILES_MAX};
use serde::de::IgnoredAny;
use serde_json::{json, Value};

use super::super::model::fail_on;
use super::super::plan::Change;
use super::compare::{meant, Key, Registrar};
use super::{level, Content};
use crate::cli::access::security::encoded;
use crate::cli::schema::context_of;
use crate::cli::schema::register::Verdict;
use crate::failure::{Exit, Failure};

impl Registrar {
    pub(in super::super) fn check(&mut self, changes: &[Change]) -> Result<(), Failure> {
        let mut problems = Vec::new();
        let subjects = self.levels.iter().map(|it| (&it.1 .0, it.0));
        let subjects = subjects.chain(self.old.iter().map(|it| (&it.1 .0, it.0)));
        let subjects = subjects.chain(self.new.iter().map(|it| (&it.1 .0 .0, it.0)));
        for (subject, index) in BTreeMap::from_iter(subjects) {
            let path = format!("/mode/{}?defaultToGlobal=true", encoded(subject));
            let found = self.registry.get::<Value>(&path)?.unwrap_or_default();
            if let Some(mode) = found["mode"].as_str().filter(|it| *it != "READWRITE") {
                let message = format!("subject `{subject}` is in the mode {mode}");
                problems.push(changes[index].locate(Failure::new(Exit::Failed, message)));
            }
        }
        let mut earlier = BTreeMap::<String, Vec<Content>>::new();
        for (index, (key, content)) in self.new.clone() {
            let earlier = earlier.entry(key.0.clone()).or_default();
            let checked = self.check_version(&key.0, &content, earlier);
            problems.extend(checked.err().map(|it| changes[index].locate(it)));
            earlier.push(content);
        }
        fail_on(problems)
    }

    /// `earlier` are the new versions of the subject before this one.
    fn check_version(
        &mut self,
        subject: &str,
        content: &Content,
        earlier: &[Content],
    ) -> Result<(), Failure> {
        let new = self.parsed(subject, content, true)?;
        new.validate().map_err(invalid)?;
        let mut problems = Vec::new();
        let planned =
            self.levels.iter().find(|(_, it)| it.0 == subject).map(|(_, it)| it.1.clone());
        let resolved = self.resolved(subject, content);
        if let (None, [], Some(resolved)) = (&planned, earlier, resolved) {
            let path =
                format!("/compatibility/subjects/{}/versions?verbose=true", encoded(subject));
            let verdict = self.registry.ask::<Verdict>("POST", &path, Some(&resolved.body()))?;
            let Some(refusal) = verdict.ok().filter(|it| !it.is_compatible) else { return Ok(()) };
            return Err(incompatible(subject, &refusal.messages.unwrap_or_default()));
        }
        let level = match planned {
            Some(Some(level)) => level,
            _ => {
                self.inherited_level(if planned.is_some() { context_of(subject) } else { subject })?
            }
        };
        let stored = self.live.get(subject).into_iter().flat_map(|it| it.values());
        let before =
            stored.map(|it| (&it.content, false)).chain(earlier.iter().map(|it| (it, true)));
        for (old, has_labels) in
            before.rev().take(if level.ends_with("_TRANSITIVE") { usize::MAX } else { 1 })
        {
            // An invalid one has been reported.
            let Ok(old) = self.parsed(subject, old, has_labels) else { continue };
            if level.starts_with("BACKWARD") || level.starts_with("FULL") {
                problems.extend(new.problems_reading(&old));
            }
            if level.starts_with("FORWARD") || level.starts_with("FULL") {
                problems.extend(old.problems_reading(&new));
            }
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(incompatible(subject, &problems))
        }
    }

    /// The level of a subject or a context, or else that of the registry.
    fn inherited_level(&mut self, name: &str) -> Result<String, Failure> {
        let path = match name {
            "" => "/config".to_owned(),
            _ => format!("/config/{}?defaultToGlobal=true", encoded(name)),
        };
        Ok(level(&mut self.registry, &path)?.unwrap_or("BACKWARD".into()))
    }

    /// `has_labels` says that its references name versions as the files do.
    fn parsed(
        &self,
        subject: &str,
        content: &Content,
        has_labels: bool,
    ) -> Result<Schema, Failure> {
        let mut imports = Vec::new();
        self.add_imports(subject, content, has_labels, 0, &mut imports)?;
        let format = Format::named(&content.format).ok_or_else(|| invalid(&content.format))?;
        Schema::parse(format, &content.schema, &imports).map_err(invalid)
    }

    /// Dependencies come first.
    fn add_imports<'a>(
        &'a self,
        subject: &str,
        content: &'a Content,
        has_labels: bool,
        depth: usize,
        imports: &mut Vec<Import<'a>>,
    ) -> Result<(), Failure> {
        if imports.len() + depth >= FILES_MAX {
            return Err(invalid(format!("it has more than {FILES_MAX} files with its references")));
        }
        for reference in &content.references {
            if imports.iter().all(|it| it.name != reference.name) {
                let key = meant(subject, reference);
                let (found, has_labels) = self.content_of(&key, has_labels).ok_or_else(|| {
                    invalid(format!(
                        "neither the files nor the registry have version {} of subject `{}`",
                        key.1, key.0
                    ))
                })?;
                self.add_imports(&key.0, found, has_labels, depth + 1, imports)?;
                imports.push(Import { name: &reference.name, text: &found.schema });
            }
        }
        Ok(())
    }

    /// With whether it comes from the files.
    fn content_of(&self, key: &Key, is_label: bool) -> Option<(&Content, bool)> {
        let number = match self.numbers.get(key).filter(|_| is_label) {
            Some(None) => {
                return self.new.iter().find(|(_, it)| it.0 == *key).map(|(_, it)| (&it.1, true))
            }
            Some(Some(number)) => *number,
            None => key.1,
        };
        Some((&self.live.get(&key.0)?.get(&number)?.content, false))
    }

    /// Changes the levels, under which the new versions are then registered.
    pub(in super::super) fn register(
        &mut self,
        changes: &[Change],
        done: impl Fn(usize),
    ) -> Result<(), Failure> {
        for (index, (subject, level)) in &self.levels {
            let (path, body) = (
                format!("/config/{}", encoded(subject)),
                level.as_ref().map(|it| json!({ "compatibility": it })),
            );
            let method = if body.is_some() { "PUT" } else { "DELETE" };
            let changed = self.registry.ask::<IgnoredAny>(method, &path, body.as_ref());
            changed.flatten().map_err(|it| changes[*index].locate(it))?;
            done(*index);
        }
        for (index, (key, content)) in std::mem::take(&mut self.new) {
            let number =
                self.register_version(&key.0, &content).map_err(|it| changes[index].locate(it))?;
            self.numbers.insert(key, number);
            done(index);
        }
        Ok(())
    }

    fn register_version(
        &mut self,
        subject: &str,
        content: &Content,
    ) -> Result<Option<i32>, Failure> {
        let resolved = self.resolved(subject, content);
        let body = resolved
            .ok_or_else(|| invalid("the registry has not told the version of a reference"))?
            .body();
        let path = format!("/subjects/{}", encoded(subject));
        Ok(self.registry.register(&path, "", &body)?.version)
    }

    pub(in super::super) fn delete(
        &mut self,
        changes: &[Change],
        done: impl Fn(usize),
    ) -> Result<(), Failure> {
        for (index, (subject, version)) in &self.old {
            let version = version.map(|it| format!("/versions/{it}")).unwrap_or_default();
            let path = format!("/subjects/{}{version}", encoded(subject));
            // What is missing has been deleted by somebody else.
            _ = self
                .registry
                .ask::<IgnoredAny>("DELETE", &path, None)
                .map_err(|it| changes[*index].locate(it))?;
            done(*index);
        }
        Ok(())
    }
}

fn invalid(reason: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Usage, format!("the schema is invalid: {reason}"))
}

fn incompatible(subject: &str, problems: &[String]) -> Failure {
    let message =
        format!("the schema is incompatible with an earlier version of subject `{subject}`");
    let hint =
        "correct it; to copy a history as it is, first apply it with compatibility = \"NONE\"";
    problems.iter().fold(Failure::new(Exit::Usage, message).hint(hint), Failure::detail)
}
