//! What the three compatibility checkers share: the path, the problems, and the limits.
//!
//! A checker compares pairs of a reader's and a writer's type. Types can be recursive, so a pair
//! counts as compatible while it is being compared. If it then fails, all verdicts that were
//! reached in the meantime and may rest on it are forgotten.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::hash::Hash;

use indexmap::IndexSet;

use crate::error::shorten;
use crate::limits::{at_most, Exceeded, Steps, DEPTH_MAX};

const PROBLEMS_MAX: usize = 20;
/// References let a comparison go deeper than either schema is nested.
const RECURSION_MAX: usize = 4 * DEPTH_MAX;

/// Whether the reader can read the writer's data.
pub(crate) type Verdict = Result<bool, Exceeded>;

pub(crate) struct Check<Pair> {
    pub(crate) steps: Steps,
    /// A checker that tries alternatives truncates this to withdraw their problems.
    pub(crate) problems: Vec<String>,
    path: Vec<String>,
    depth: usize,
    assumed: IndexSet<Pair>,
    failed: BTreeSet<Pair>,
}

pub(crate) trait Checker: Sized {
    type Pair: Clone + Hash + Ord;

    fn check(&mut self) -> &mut Check<Self::Pair>;

    /// Runs `compare` unless the verdict on `pair` is known or assumed.
    fn once(&mut self, pair: Self::Pair, compare: impl FnOnce(&mut Self) -> Verdict) -> Verdict {
        let check = self.check();
        check.steps.spend(1)?;
        if check.failed.contains(&pair) {
            return self.fail("the reader's type does not accept all of the writer's values");
        }
        let (position, is_new) = check.assumed.insert_full(pair.clone());
        if !is_new {
            return Ok(true);
        }
        let compatible = self.deeper(compare)?;
        if !compatible {
            self.check().assumed.truncate(position);
            self.check().failed.insert(pair);
        }
        Ok(compatible)
    }

    /// Bounds the recursion of `compare`.
    fn deeper(&mut self, compare: impl FnOnce(&mut Self) -> Verdict) -> Verdict {
        self.check().depth += 1;
        at_most(self.check().depth, RECURSION_MAX, "levels of references")?;
        let verdict = compare(self);
        self.check().depth -= 1;
        verdict
    }

    /// Runs `compare` with `segment` added to the path.
    fn at(&mut self, segment: &str, compare: impl FnOnce(&mut Self) -> Verdict) -> Verdict {
        self.check().steps.spend_on(segment)?;
        self.check().path.push(shorten(segment));
        let verdict = compare(self);
        self.check().path.pop();
        verdict
    }

    /// Records that `rule` is broken at the current path.
    fn fail(&mut self, rule: impl Display) -> Verdict {
        let check = self.check();
        if check.problems.len() < PROBLEMS_MAX {
            let (path, rule) = (check.path.join("/"), rule.to_string());
            check.steps.spend(1 + (path.len() + rule.len()) / 128)?;
            check.problems.push(format!("/{path}: {}", shorten(&rule)));
        }
        Ok(false)
    }

    fn require(&mut self, holds: bool, rule: impl Display) -> Verdict {
        Ok(holds || self.fail(rule)?)
    }
}

impl<Pair> Check<Pair> {
    pub(crate) fn new() -> Check<Pair> {
        Check {
            steps: Steps::default(),
            problems: Vec::new(),
            path: Vec::new(),
            depth: 0,
            assumed: IndexSet::new(),
            failed: BTreeSet::new(),
        }
    }

    pub(crate) fn finish(self, verdict: Verdict) -> Vec<String> {
        match verdict {
            Ok(true) => Vec::new(),
            Ok(false) if self.problems.is_empty() => vec!["/: the schemas differ".to_string()],
            Ok(false) => self.problems,
            Err(Exceeded(why)) => vec![format!("/: the schemas are too complex to compare: {why}; split the subject, or use the level NONE")],
        }
    }
}
