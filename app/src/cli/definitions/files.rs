//! Finds the files of definitions, and reads the tables of one with the line of each key.
//!
//! A key that no reader has taken is a mistake, so that a misspelt one never counts as omitted.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use toml::de::{DeTable, DeValue};

use super::model::Source;
use crate::failure::{Exit, Failure};
use crate::input::text;

pub(super) struct File {
    /// Only schemas name files relative to it.
    #[cfg_attr(not(feature = "schema-registry"), expect(dead_code))]
    pub path: PathBuf,
    name: Arc<str>,
    text: String,
    line_starts: Vec<usize>,
}

/// The named files, and the `.toml` files in and below the named directories, each once. Hidden ones are skipped.
pub(super) fn find(named: &[PathBuf]) -> Result<Vec<File>, Failure> {
    let (mut files, mut seen) = (Vec::new(), BTreeSet::new());
    for path in named {
        collect(path, &mut seen, &mut files)?;
        if files.is_empty() {
            return Err(unreadable(path, "this directory has no .toml file"));
        }
    }
    Ok(files)
}

fn collect(
    path: &Path,
    seen: &mut BTreeSet<PathBuf>,
    files: &mut Vec<File>,
) -> Result<(), Failure> {
    if !seen.insert(path.canonicalize().unwrap_or(path.into())) {
        return Ok(());
    }
    if !path.is_dir() {
        let is_input = path.as_os_str() == "-";
        let read = if is_input { text::read_from(std::io::stdin()) } else { text::read(path) };
        let text = read.map_err(|error| unreadable(path, error))?;
        if text.trim().is_empty() {
            let hint = "a failed export leaves that; if you mean it, write a comment";
            return Err(unreadable(path, "the file is empty").hint(hint));
        }
        let line_starts = text.match_indices('\n').map(|(at, _)| at + 1).collect();
        files.push(File {
            path: path.into(),
            name: path.to_string_lossy().into(),
            text,
            line_starts,
        });
        return Ok(());
    }
    let entries = path.read_dir().and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let entries: BTreeSet<PathBuf> = entries.map_err(|error| unreadable(path, error))?;
    for entry in entries {
        let is_hidden = entry.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
        let is_toml = entry.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml"));
        if !is_hidden && (is_toml || entry.is_dir()) {
            collect(&entry, seen, files)?;
        }
    }
    Ok(())
}

fn unreadable(path: &Path, reason: impl Display) -> Failure {
    Failure::new(Exit::Usage, format!("{}: {reason}", path.display()))
}

impl File {
    pub(super) fn parse(&self) -> Result<DeTable<'_>, Failure> {
        DeTable::parse(&self.text).map(|it| it.into_inner()).map_err(|error| {
            let line = self.line_at(error.span().map_or(0, |it| it.start));
            let failure = self.source(line).mistake("", error.message());
            match self.text.lines().nth(line - 1).unwrap_or_default() {
                text if text.contains('\u{a0}') => {
                    failure.hint("this line has a no-break space; replace it with a plain one")
                }
                text if text.contains('=') && !error.message().contains("duplicate") => {
                    failure.hint("a value with a unit or a word needs plain quotes, as in \"7d\"")
                }
                _ => failure,
            }
        })
    }

    fn line_at(&self, position: usize) -> usize {
        self.line_starts.partition_point(|start| *start <= position) + 1
    }

    fn source(&self, line: usize) -> Source {
        Source { file: self.name.clone(), line, keys: Default::default() }
    }
}

/// A table, whose keys are taken one by one.
pub(super) struct Fields<'a> {
    pub file: &'a File,
    pub source: Source,
    table: &'a DeTable<'a>,
    taken: Vec<String>,
}

impl<'a> Fields<'a> {
    pub(super) fn of(file: &'a File, table: &'a DeTable<'a>, position: usize) -> Fields<'a> {
        let mut source = file.source(file.line_at(position));
        let keys =
            table.keys().map(|key| (key.get_ref().to_string(), file.line_at(key.span().start)));
        source.keys = keys.collect();
        Fields { file, source, table, taken: Vec::new() }
    }

    /// Reads a string, number or boolean.
    pub(super) fn optional<T, E: Display>(
        &mut self,
        key: &str,
        read: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Failure> {
        let Some(value) = self.take(key) else { return Ok(None) };
        let text = scalar(value).ok_or_else(|| self.wrong(key, "write a single value"))?;
        read(&text).map(Some).map_err(|error| self.wrong(key, error))
    }

    pub(super) fn required<T, E: Display>(
        &mut self,
        key: &str,
        read: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T, Failure> {
        self.optional(key, read)?.ok_or_else(|| self.missing(key))
    }

    /// Reads an array of such values. One alone needs no brackets.
    pub(super) fn list<T, E: Display>(
        &mut self,
        key: &str,
        read: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<Vec<T>>, Failure> {
        let Some(value) = self.take(key) else { return Ok(None) };
        let texts = scalars(value).ok_or_else(|| self.wrong(key, "write an array of strings"))?;
        texts.iter().map(|it| read(it).map_err(|error| self.wrong(key, error)).map(Some)).collect()
    }

    pub(super) fn table(&mut self, key: &str) -> Result<Option<Fields<'a>>, Failure> {
        let Some(value) = self.take(key) else { return Ok(None) };
        let table = value.as_table().ok_or_else(|| self.wrong(key, "write a table"))?;
        let mut fields = Fields::of(self.file, table, 0);
        fields.source.line = self.source.keys[key];
        Ok(Some(fields))
    }

    pub(super) fn tables(&mut self, key: &str) -> Result<Vec<Fields<'a>>, Failure> {
        let Some(value) = self.take(key) else { return Ok(Vec::new()) };
        let wrong = || self.wrong(key, "write an array of tables, whose header has two brackets");
        let elements = value.as_array().ok_or_else(wrong)?.iter();
        elements
            .map(|it| {
                Ok(Fields::of(
                    self.file,
                    it.get_ref().as_table().ok_or_else(wrong)?,
                    it.span().start,
                ))
            })
            .collect()
    }

    /// All values of a table, with or without quotes around the dots of a key. An array is joined with commas.
    pub(super) fn flattened(&self, prefix: &str, into: &mut Vec<Flat>) -> Result<(), Failure> {
        for (key, value) in self.table {
            let name = format!("{prefix}{}", key.get_ref());
            if let DeValue::Table(inner) = value.get_ref() {
                Fields::of(self.file, inner, key.span().start)
                    .flattened(&format!("{name}."), into)?;
                continue;
            }
            let texts = scalars(value.get_ref());
            let texts =
                texts.ok_or_else(|| self.wrong(key.get_ref(), "write a string or a number"))?;
            into.push(Flat {
                name,
                text: texts.join(","),
                line: self.file.line_at(key.span().start),
            });
        }
        Ok(())
    }

    /// Records the line of a key of an inner table.
    pub(super) fn locate(&mut self, key: &str, line: usize) {
        self.source.keys.insert(key.to_owned(), line);
    }

    pub(super) fn is_number(&self, key: &str) -> bool {
        self.table.get(key).is_some_and(|it| it.get_ref().is_integer() || it.get_ref().is_float())
    }

    /// Fails if a key is left.
    pub(super) fn finish(self) -> Result<Source, Failure> {
        let Some(key) = self.left().next() else { return Ok(self.source.clone()) };
        let hint = format!("the keys here are {}", self.taken.join(", "));
        Err(self.source.mistake(key, format!("the key `{key}` is unknown")).hint(hint))
    }

    pub(super) fn missing(&self, key: &str) -> Failure {
        let misspelt =
            self.left().find(|it| strsim::damerau_levenshtein(&it.to_lowercase(), key) <= 2);
        let message = format!("this table needs the key `{key}`");
        self.source.mistake(misspelt.unwrap_or_default(), message)
    }

    fn left(&self) -> impl Iterator<Item = &str> {
        let keys = self.table.keys().map(|it| &**it.get_ref());
        keys.filter(|key| self.taken.iter().all(|it| it != key))
    }

    fn wrong(&self, key: &str, reason: impl Display) -> Failure {
        self.source.mistake(key, format!("{key}: {reason}"))
    }

    fn take(&mut self, key: &str) -> Option<&'a DeValue<'a>> {
        self.taken.push(key.to_owned());
        self.table.get(key).map(|it| it.get_ref())
    }
}

pub(super) struct Flat {
    pub name: String,
    pub text: String,
    pub line: usize,
}

fn scalars(value: &DeValue<'_>) -> Option<Vec<String>> {
    match value {
        DeValue::Array(elements) => elements.iter().map(|it| scalar(it.get_ref())).collect(),
        _ => scalar(value).map(|it| vec![it]),
    }
}

fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(it) => {
            i128::from_str_radix(it.as_str(), it.radix()).ok().map(|it| it.to_string())
        }
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(value) => Some(value.to_string()),
        _ => None,
    }
}
