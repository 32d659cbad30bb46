//! Whether one Avro schema reads the data of another.
//!
//! The rules are "Schema Resolution" in Avro's specification. Where that leaves room, the verdict
//! is that of `SchemaCompatibility` in Avro's Java library; `oracle/run.sh` compares the two.
//! Logical types do not count. Unlike there, neither does a default that no reader could use.

use std::mem::discriminant;

use indexmap::IndexMap;

use super::encode::Encoder;
use super::{Avro, Field, Kind, Type};
use crate::check::{Check, Checker, Verdict};

impl Avro {
    pub(crate) fn problems_reading(&self, writer: &Avro) -> Vec<String> {
        let mut comparison =
            Comparison { readers: &self.types, writers: &writer.types, check: Check::new() };
        let verdict = comparison.reads(self.root, writer.root);
        comparison.check.finish(verdict)
    }
}

struct Comparison<'a> {
    readers: &'a [Type],
    writers: &'a [Type],
    check: Check<(usize, usize)>,
}

impl Checker for Comparison<'_> {
    type Pair = (usize, usize);

    fn check(&mut self) -> &mut Check<Self::Pair> {
        &mut self.check
    }
}

impl Comparison<'_> {
    fn reads(&mut self, reader_id: usize, writer_id: usize) -> Verdict {
        let (reader, writer) = (&self.readers[reader_id], &self.writers[writer_id]);
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                branches.iter().try_fold(true, |all, it| Ok(all & self.reads(reader_id, *it)?))
            }
            (Kind::Union(branches), _) => self.any_branch_reads(branches, writer_id),
            _ if !matches(reader, writer) => {
                let (read, written) = (&reader.name, &writer.name);
                let is_renamed = discriminant(&reader.kind) == discriminant(&writer.kind);
                let hint = if is_renamed { "; a renamed type needs an alias" } else { "" };
                self.fail(format_args!(
                    "the reader's {read} cannot read the writer's {written}{hint}"
                ))
            }
            _ => self.once((reader_id, writer_id), |this| this.reads_contents(reader, writer)),
        }
    }

    fn any_branch_reads(&mut self, branches: &[usize], writer_id: usize) -> Verdict {
        let (writer, known) = (&self.writers[writer_id], self.check.problems.len());
        self.check.steps.spend(1 + branches.len() * (1 + writer.name.len() / 64) / 8)?;
        let mut has_candidate = false;
        for branch in branches {
            if matches(&self.readers[*branch], writer) {
                has_candidate = true;
                if self.reads(*branch, writer_id)? {
                    self.check.problems.truncate(known);
                    return Ok(true);
                }
            }
        }
        let rule = format_args!("the reader's union lacks the writer's {}", writer.name);
        self.require(has_candidate, rule).map(|_| false)
    }

    fn reads_contents(&mut self, reader: &Type, writer: &Type) -> Verdict {
        match (&reader.kind, &writer.kind) {
            (Kind::Array(read), Kind::Array(written)) => {
                self.at("items", |this| this.reads(*read, *written))
            }
            (Kind::Map(read), Kind::Map(written)) => {
                self.at("values", |this| this.reads(*read, *written))
            }
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                self.fail(format_args!(
                    "the size of {} is {read} for the reader, but {written} for the writer",
                    reader.name
                ))
            }
            (Kind::Enum { symbols: read, default: None }, Kind::Enum { symbols, .. }) => {
                symbols.iter().try_fold(true, |all, symbol| {
                    self.check.steps.spend_on(symbol)?;
                    let rule = format_args!(
                        "the reader's enum {} lacks the symbol {symbol} and has no default",
                        reader.name
                    );
                    Ok(all & self.require(read.contains(symbol), rule)?)
                })
            }
            (Kind::Record(read), Kind::Record(written)) => {
                read.iter().try_fold(true, |all, (name, field)| {
                    Ok(all & self.at(name, |this| this.reads_field(name, field, written))?)
                })
            }
            _ => Ok(true),
        }
    }

    fn reads_field(
        &mut self,
        name: &str,
        field: &Field,
        written: &IndexMap<String, Field>,
    ) -> Verdict {
        field.attributes.aliases.iter().try_for_each(|alias| self.check.steps.spend_on(alias))?;
        let names = field.attributes.aliases.iter().map(String::as_str).chain([name]);
        let mut sources = names.filter_map(|name| written.get(name));
        match (sources.next(), sources.next()) {
            (Some(source), None) => self.reads(field.type_, source.type_),
            (Some(_), Some(_)) => {
                self.fail("the field's aliases match several of the writer's fields")
            }
            (None, _) => {
                let Some(default) = &field.default else {
                    return self
                        .fail("the reader's field has no default, and the writer lacks the field");
                };
                match Encoder::new(self.readers, &mut self.check.steps).default(
                    field.type_,
                    default,
                    1,
                ) {
                    Ok(()) => Ok(true),
                    Err(error) => self.fail(format_args!(
                        "the writer lacks the field, and the reader's default is invalid: {error}"
                    )),
                }
            }
        }
    }
}

/// Whether the types are of the same kind and name, or the writer's can be promoted.
fn matches(reader: &Type, writer: &Type) -> bool {
    match (&reader.kind, &writer.kind) {
        (Kind::Long, Kind::Int)
        | (Kind::Float, Kind::Int | Kind::Long)
        | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
        | (Kind::String, Kind::Bytes)
        | (Kind::Bytes, Kind::String) => true,
        (read, written) => {
            discriminant(read) == discriminant(written)
                && (reader.simple_name() == writer.simple_name()
                    || reader.attributes.aliases.contains(&writer.name))
        }
    }
}
