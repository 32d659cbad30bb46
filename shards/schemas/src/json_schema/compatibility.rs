//! Whether one JSON schema may read the records of another, by the rules of Confluent's registry.
//!
//! The rules compare structure, and not the sets of valid values. So they ignore some keywords,
//! like `format` and `if`, and refuse some rewrites that keep the meaning, like `const` to `enum`.
//! Such a change is accepted if `inclusion` shows that it is safe, as in release 0.3.0.
//! This file pairs the forms of the two schemas; `keywords` compares two forms of one group.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::form::{group_of, Form, Kind};
use super::JsonSchema;
use crate::check::{Check, Checker, Verdict};

impl JsonSchema {
    pub(crate) fn problems_reading(&self, writer: &JsonSchema) -> Vec<String> {
        if self.root == writer.root && self.nodes == writer.nodes {
            return Vec::new();
        }
        let mut comparison = Comparison { check: Check::new() };
        let verdict = comparison.reads(Form::new(self, self.root), Form::new(writer, writer.root));
        if !matches!(verdict, Ok(true)) && self.includes(writer) {
            return Vec::new();
        }
        comparison.check.finish(verdict)
    }
}

/// A form with its schema, because reader and writer change places under `not`.
type Key = (*const JsonSchema, usize, Kind);

pub(super) struct Comparison {
    pub(super) check: Check<[Key; 2]>,
}

impl Checker for Comparison {
    type Pair = [Key; 2];

    fn check(&mut self) -> &mut Check<Self::Pair> {
        &mut self.check
    }
}

impl Comparison {
    pub(super) fn reads(&mut self, reader: Form, writer: Form) -> Verdict {
        self.check.steps.spend(1)?;
        match (reader.kind, writer.kind) {
            (Kind::Anything, _) | (_, Kind::Nothing) => Ok(true),
            (Kind::Reference(_), _) | (_, Kind::Reference(_)) => {
                self.deeper(|this| this.reads(target(reader), target(writer)))
            }
            _ if are_alike(reader, writer) => {
                let pair = [reader, writer].map(|it| (&raw const *it.schema, it.id, it.kind));
                self.once(pair, |this| {
                    this.check.steps.spend(reader.node().weight + writer.node().weight)?;
                    match reader.combinator() {
                        Some(_) => this.combinations(reader, writer),
                        None => this.keywords(reader, writer),
                    }
                })
            }
            // Kafka Connect has written decimals both as strings and as numbers.
            _ if reader.node().is_connect_bytes && writer.node().is_connect_bytes => Ok(true),
            _ => self.deeper(|this| this.through_member(reader, writer)),
        }
    }

    /// Forms of different groups fit if the reader adds alternatives or drops conditions.
    fn through_member(&mut self, reader: Form, writer: Form) -> Verdict {
        let (pairs, one_suffices) = match (reader.combinator(), writer.combinator()) {
            (Some(word), _) => {
                (reader.members().iter().map(|it| (*it, writer)).collect(), word != "allOf")
            }
            (_, Some(word)) => {
                (writer.members().iter().map(|it| (reader, *it)).collect(), word == "allOf")
            }
            _ => (Vec::new(), false),
        };
        self.check.steps.spend(pairs.len() / 4)?;
        let mut causes = Vec::new();
        for (read, written) in pairs.iter().filter(|_| one_suffices || pairs.len() == 1) {
            if self.attempt(*read, *written, &mut causes)? {
                return Ok(true);
            }
        }
        self.check.problems.append(&mut causes);
        self.cannot_replace(reader, writer)
    }

    fn combinations(&mut self, reader: Form, writer: Form) -> Verdict {
        let read = reader.distinct_members(&mut self.check.steps)?;
        let written = writer.distinct_members(&mut self.check.steps)?;
        let may_replace = match (reader.combinator(), writer.combinator()) {
            (new, old) if new == old => true,
            (Some("anyOf"), _) => true,
            (Some("oneOf"), _) if written.len() == 1 => true,
            (_, old) => read.len() == 1 && (written.len() == 1 || old == Some("allOf")),
        };
        if !may_replace {
            return self.cannot_replace(reader, writer);
        }
        if read.len() > written.len() && reader.combinator() == Some("allOf") {
            return self.fail(format_args!("the reader's {} has more conditions", reader.name()));
        }
        if read.len() < written.len() && writer.combinator() != Some("allOf") {
            return self.fail(format_args!("the writer's {} has more alternatives", writer.name()));
        }
        self.pair_members(&read, &written)
    }

    /// Each member of the shorter list needs a partner of its own in the other.
    fn pair_members(&mut self, read: &[Form], written: &[Form]) -> Verdict {
        let mut matching = Matching::new(read.len().max(written.len()));
        for member in 0..read.len().min(written.len()) {
            let mut causes = Vec::new();
            let fits = |short: usize, long: usize| match read.len() < written.len() {
                true => self.attempt(read[short], written[long], &mut causes),
                false => self.attempt(read[long], written[short], &mut causes),
            };
            if !matching.add(member, fits)? {
                self.check.problems.append(&mut causes);
                return self.fail("an alternative or condition has no compatible counterpart");
            }
        }
        Ok(true)
    }

    /// Compares without reporting. `causes` gets the problems of the first pair that is alike.
    pub(super) fn attempt(
        &mut self,
        reader: Form,
        writer: Form,
        causes: &mut Vec<String>,
    ) -> Verdict {
        let known = self.check.problems.len();
        let compatible = self.reads(reader, writer)?;
        let problems = self.check.problems.split_off(known);
        if causes.is_empty() && are_alike(target(reader), target(writer)) {
            *causes = problems;
        }
        Ok(compatible)
    }

    pub(super) fn cannot_replace(&mut self, reader: Form, writer: Form) -> Verdict {
        let [read, written] = [reader.name(), writer.name()];
        self.fail(format_args!("the reader's {read} cannot replace the writer's {written}"))
    }
}

fn target(form: Form) -> Form {
    match form.kind {
        Kind::Reference(id) => Form::new(form.schema, id),
        _ => form,
    }
}

fn are_alike(reader: Form, writer: Form) -> bool {
    group_of(reader.name()) == group_of(writer.name())
        || (reader.combinator().is_some() && writer.combinator().is_some())
}

/// A bipartite matching of members to partners, which grows by augmenting paths.
struct Matching {
    free: BTreeSet<usize>,
    /// The member of each partner that is not free.
    taken: BTreeMap<usize, usize>,
}

impl Matching {
    fn new(partners: usize) -> Matching {
        Matching { free: (0..partners).collect(), taken: BTreeMap::new() }
    }

    /// Free partners are tried first, so lists in the same order take linear time.
    fn add(&mut self, member: usize, mut fits: impl FnMut(usize, usize) -> Verdict) -> Verdict {
        // A seeker is a member, with the partner that it would give up.
        let mut seekers = VecDeque::from([(member, None)]);
        let mut claims = BTreeMap::new();
        while let Some(seeker) = seekers.pop_front() {
            for partner in self.free.iter().chain(self.taken.keys()).copied() {
                if !fits(seeker.0, partner)? || claims.contains_key(&partner) {
                    continue;
                }
                claims.insert(partner, seeker);
                if let Some(holder) = self.taken.get(&partner) {
                    seekers.push_back((*holder, Some(partner)));
                    continue;
                }
                self.free.remove(&partner);
                let path = std::iter::successors(Some(partner), |it| claims[it].1);
                self.taken.extend(path.map(|it| (it, claims[&it].0)));
                return Ok(true);
            }
        }
        Ok(false)
    }
}
