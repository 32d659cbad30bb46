//! Whether one JSON schema accepts every value that another does.
//!
//! The checker says yes only if it can show it, apart from two rules of Confluent's registry: a
//! property with a default may become required, and `oneOf` may get alternatives that overlap.
//! This file takes `allOf`, `anyOf` and `oneOf` apart; `keywords` compares what remains.

mod keywords;

use std::collections::BTreeSet;

use self::keywords::{types_of, ALL_TYPES, TYPES};
use super::{JsonSchema, Node, ANYTHING, NOTHING};
use crate::check::{Check, Checker, Verdict};
use crate::limits::{Exceeded, Steps};

impl JsonSchema {
    pub(super) fn includes(&self, writer: &JsonSchema) -> bool {
        let mut comparison = Comparison { reader: self, writer, check: Check::new() };
        comparison.reads_all(self.root, [writer.root]).unwrap_or(false)
    }

    /// The subschemas of `node` that apply to the property `name`, and those that may apply because
    /// a pattern cannot be run.
    fn subschemas_of(
        &self,
        node: &Node,
        name: &str,
        steps: &mut Steps,
    ) -> Result<(Vec<usize>, Vec<usize>), Exceeded> {
        let (mut certain, mut possible) =
            (Vec::from_iter(node.named("properties", name)), Vec::new());
        for (pattern, id) in node.each("patternProperties") {
            match self.patterns.matches(pattern, name, steps)? {
                Some(true) => certain.push(id),
                Some(false) => {}
                None => possible.push(id),
            }
        }
        if certain.is_empty() {
            let list = if possible.is_empty() { &mut certain } else { &mut possible };
            list.extend(node.child("additionalProperties"));
        }
        Ok((certain, possible))
    }
}

/// What is known about a value of the writer. Leaving anything out only makes the checker stricter.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Written {
    /// The nodes that it satisfies, including the members of their `allOf`.
    pub(super) nodes: BTreeSet<usize>,
    /// The `anyOf` and `oneOf` of these nodes that have not been taken apart.
    choices: Vec<(usize, &'static str)>,
    /// The types that it can have, as bits. Without any, there is no such value.
    pub(super) types: u8,
}

pub(super) struct Comparison<'a> {
    pub(super) reader: &'a JsonSchema,
    pub(super) writer: &'a JsonSchema,
    pub(super) check: Check<(usize, Written)>,
}

impl Checker for Comparison<'_> {
    type Pair = (usize, Written);

    fn check(&mut self) -> &mut Check<Self::Pair> {
        &mut self.check
    }
}

impl<'a> Comparison<'a> {
    /// Whether the reader's node accepts each value that satisfies all of the writer's `nodes`.
    pub(super) fn reads_all(
        &mut self,
        reader: usize,
        nodes: impl IntoIterator<Item = usize>,
    ) -> Verdict {
        let unknown = Written { nodes: BTreeSet::new(), choices: Vec::new(), types: ALL_TYPES };
        let written = self.narrow(unknown, nodes.into_iter().collect())?;
        self.reads(reader, &written)
    }

    fn narrow(
        &mut self,
        mut written: Written,
        mut pending: Vec<usize>,
    ) -> Result<Written, Exceeded> {
        while let Some(id) = pending.pop() {
            let node = &self.writer.nodes[id];
            self.check.steps.spend(node.weight)?;
            if id != ANYTHING && written.nodes.insert(id) {
                written.types &= if id == NOTHING { 0 } else { types_of(node) };
                pending.extend(node.each("allOf").map(|(_, id)| id));
                let choices =
                    ["anyOf", "oneOf"].into_iter().filter(|it| node.children.contains_key(it));
                written.choices.extend(choices.map(|keyword| (id, keyword)));
            }
        }
        Ok(written)
    }

    fn reads(&mut self, reader: usize, written: &Written) -> Verdict {
        if reader == ANYTHING || written.types == 0 {
            return Ok(true);
        }
        if reader == NOTHING {
            return Ok(false);
        }
        self.check.steps.spend(written.nodes.len())?;
        let node = &self.reader.nodes[reader];
        self.once((reader, written.clone()), |this| {
            let mut compatible = this.by_cases(node, None, written)?;
            for keyword in
                ["anyOf", "oneOf"].into_iter().filter(|it| node.children.contains_key(it))
            {
                compatible &= this.by_cases(node, Some(keyword), written)?;
            }
            node.each("allOf")
                .try_fold(compatible, |all, (_, id)| Ok(all & this.reads(id, written)?))
        })
    }

    /// Checks the reader's alternatives under `keyword`, or else its other keywords. If that fails
    /// for the writer as a whole, it may still hold for each of the writer's alternatives.
    fn by_cases(&mut self, reader: &'a Node, keyword: Option<&str>, written: &Written) -> Verdict {
        let mut compatible = match keyword {
            _ if written.types == 0 => true,
            Some(keyword) => self.any_alternative(reader, keyword, written)?,
            None => self.keywords(reader, written)?,
        };
        for (id, choice) in &written.choices {
            if compatible {
                break;
            }
            if keyword == Some("oneOf") && *choice == "anyOf" && self.may_overlap(reader)? {
                continue;
            }
            compatible = true;
            for (_, branch) in self.writer.nodes[*id].each(choice) {
                self.check.steps.spend(written.nodes.len())?;
                let case = Written { choices: Vec::new(), ..written.clone() };
                let case = self.narrow(case, vec![branch])?;
                compatible =
                    compatible && self.deeper(|this| this.by_cases(reader, keyword, &case))?;
            }
        }
        Ok(compatible)
    }

    fn any_alternative(&mut self, reader: &Node, keyword: &str, written: &Written) -> Verdict {
        // Each type of the writer may go to another alternative.
        'types: for (_, bit) in TYPES.iter().filter(|(_, bit)| written.types & bit != 0) {
            let case = Written { types: *bit, ..written.clone() };
            for (_, branch) in reader.each(keyword) {
                if self.types_read(branch, 1)? & bit != 0 && self.reads(branch, &case)? {
                    continue 'types;
                }
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Whether two alternatives of the reader's `oneOf` share a type.
    fn may_overlap(&mut self, reader: &Node) -> Verdict {
        let (mut seen, mut shared) = (0, 0);
        for (_, branch) in reader.each("oneOf") {
            let types = self.types_read(branch, 1)?;
            shared |= seen & types;
            seen |= types;
        }
        Ok(shared != 0)
    }

    /// The types that a node of the reader may accept. It follows references for a few levels.
    fn types_read(&mut self, id: usize, level: usize) -> Result<u8, Exceeded> {
        let node = &self.reader.nodes[id];
        self.check.steps.spend(node.weight)?;
        let mut members = node.each("allOf").take_while(|_| level < 4);
        members.try_fold(types_of(node), |all, (_, id)| Ok(all & self.types_read(id, level + 1)?))
    }

    /// Whether a node of the reader and one of the writer are the same schema.
    pub(super) fn are_equal(&mut self, reader: usize, writer: usize) -> Verdict {
        let (mut pending, mut seen) = (vec![(reader, writer)], BTreeSet::new());
        while let Some(pair) = pending.pop() {
            let (read, written) = (&self.reader.nodes[pair.0], &self.writer.nodes[pair.1]);
            self.check.steps.spend(read.weight)?;
            if !seen.insert(pair) {
                continue;
            }
            let shape =
                |node: &'a Node| node.children.iter().map(|(keyword, it)| (keyword, it.len()));
            if read.assertions != written.assertions || !shape(read).eq(shape(written)) {
                return Ok(false);
            }
            for (keyword, children) in &read.children {
                for (name, id) in children {
                    let Some(other) = written.named(keyword, name) else { return Ok(false) };
                    pending.push((*id, other));
                }
            }
        }
        Ok(true)
    }
}
