//! Applies rules to the values of a document, with a stack of its own, so that it can pause.
//!
//! A frame applies one rule to one value, check after check. A check that needs another rule calls
//! it, and is entered again with the verdict. It stops as soon as its own verdict is certain.
//! Expensive verdicts are remembered, so alternatives that share a definition take no exponential time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use indexmap::IndexSet;

use super::document::{Document, Kind, STEP_BYTES};
use super::rules::{Check, Names, Rules, INTEGER};
use crate::json_schema::pattern::{Pattern, Search, Variants};
use crate::json_schema::reading::Dialect;
use crate::limits::at_most;
use crate::walk::{Budget, Walked, PAUSE_STEPS};
use crate::DataError;

const FRAMES_MAX: usize = 20_000;
const SCOPES_MAX: usize = 2000;
const MARKS_MAX: usize = 16_000_000;
/// A verdict is remembered if it took this many steps. All are forgotten when there are too many.
const REMEMBERED_MIN_STEPS: usize = 512;
const REMEMBERED_MAX: usize = 100_000;
/// Entering a check, or looking a name up.
const CHECK_STEPS: usize = 4;

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Verdict {
    #[default]
    Valid,
    /// It depends on something that is not checked.
    Unknown,
    Invalid(Fault),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Fault {
    pub value: u32,
    pub rule: u32,
    /// `None` if the value has another type.
    pub check: Option<u32>,
}

#[derive(Default)]
pub(super) struct State {
    /// The frames that wait for a verdict, and during a pause the one that runs.
    frames: Vec<Frame>,
    /// The verdict of the last call, until the caller takes it.
    returned: Option<Verdict>,
    /// The evaluated items and keys, each as twice its token, plus one if that is uncertain.
    marks: Vec<u32>,
    /// By value, rule and scope.
    remembered: BTreeMap<(u32, u32, u32), Verdict>,
    /// The resources with dynamic anchors on the way to a frame, outermost first. Scope 0 has none,
    /// and is not here.
    scopes: IndexSet<Vec<usize>>,
    search: Search,
    /// The last value whose identity was needed.
    identity: Option<(u32, u128)>,
    dialect: Dialect,
}

impl State {
    pub(crate) fn reset(&mut self, dialect: Dialect) {
        self.dialect = dialect;
        self.frames.clear();
        self.marks.clear();
        self.remembered.clear();
        self.scopes.clear();
        self.search.reset();
        (self.returned, self.identity) = (None, None);
    }

    fn resources(&self, scope: u32) -> &[usize] {
        scope.checked_sub(1).map_or(&[], |it| &self.scopes[it as usize])
    }
}

#[derive(Clone, Copy, Default)]
struct Frame {
    rule: u32,
    value: u32,
    scope: u32,
    check: u32,
    is_unknown: bool,
    /// Whether its caller needs its marks, and whether anything does.
    passes_marks: bool,
    keeps_marks: bool,
    /// The number of marks when it began, and when its last call began.
    first_mark: u32,
    call_mark: u32,
    /// The steps that were left when it began.
    steps_left: usize,
    progress: Progress,
}

/// How far the present check has come.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// The items, properties or rules that it has begun.
    begun: u32,
    /// The token of the last of those items, or the key of that property.
    child: u32,
    /// The calls that were valid, and those that were unknown.
    certain: u32,
    possible: u32,
    /// The verdict of the rule that decides whether the next one applies.
    guard: Option<Verdict>,
    /// The first of the faults that lie deepest in the value.
    cause: Option<Fault>,
}

enum Step {
    /// Applies this rule to this value.
    Call(usize, u32),
    /// Enters the check again.
    Again,
    Done(Verdict),
}

pub(super) struct Machine<'a> {
    pub rules: &'a Rules,
    pub variants: &'a Variants,
    pub document: Document<'a>,
    pub state: &'a mut State,
    pub budget: &'a mut Budget,
}

impl Machine<'_> {
    /// Begins or continues the validation. `None` is a pause.
    pub(crate) fn run(mut self) -> Walked<Option<Verdict>> {
        let pause_at = self.budget.left().saturating_sub(PAUSE_STEPS);
        let mut frame = match self.state.frames.pop() {
            Some(paused) => paused,
            None => match self.enter(self.rules.root, 0, (0, false)) {
                Ok(frame) => frame,
                Err(verdict) => return Ok(Some(verdict)),
            },
        };
        while self.budget.left() >= pause_at {
            self.budget.spend(CHECK_STEPS)?;
            let Some(verdict) = self.advance(&mut frame)? else { continue };
            self.leave(&frame, verdict);
            let Some(caller) = self.state.frames.pop() else { return Ok(Some(verdict)) };
            (frame, self.state.returned) = (caller, Some(verdict));
        }
        self.state.frames.push(frame);
        Ok(None)
    }

    /// Takes one step, after which `frame` may be a callee. Returns the verdict if the frame has ended.
    fn advance(&mut self, frame: &mut Frame) -> Walked<Option<Verdict>> {
        let checks = &self.rules.list[frame.rule as usize].checks;
        let Some((types, check)) = checks.get(frame.check as usize) else {
            return Ok(Some(if frame.is_unknown { Verdict::Unknown } else { Verdict::Valid }));
        };
        let step = match types & self.document.token(frame.value).kind.bit() {
            0 => Step::Done(Verdict::Valid),
            _ => self.step(frame, check)?,
        };
        match step {
            Step::Again => {}
            Step::Done(invalid @ Verdict::Invalid(_)) => return Ok(Some(invalid)),
            Step::Done(verdict) => {
                frame.is_unknown |= verdict == Verdict::Unknown;
                (frame.check, frame.progress) = (frame.check + 1, Progress::default());
            }
            Step::Call(rule, value) => {
                frame.call_mark = self.state.marks.len() as u32;
                match self.enter(
                    rule,
                    value,
                    (frame.scope, frame.keeps_marks && value == frame.value),
                ) {
                    Ok(callee) => self.state.frames.push(std::mem::replace(frame, callee)),
                    Err(verdict) => self.state.returned = Some(verdict),
                }
                at_most(self.state.frames.len(), FRAMES_MAX, "levels of subschemas")
                    .and_then(|()| at_most(self.state.marks.len(), MARKS_MAX, "evaluated values"))
                    .and_then(|()| at_most(self.state.scopes.len(), SCOPES_MAX, "dynamic scopes"))
                    .map_err(DataError::from)?;
            }
        }
        Ok(None)
    }

    /// Fails with the verdict if that needs no frame.
    fn enter(
        &mut self,
        id: usize,
        value: u32,
        (mut scope, passes_marks): (u32, bool),
    ) -> Result<Frame, Verdict> {
        let (rule, token, id) = (&self.rules.list[id], self.document.token(value), id as u32);
        let mut is_integer = || {
            token.is_plain || {
                self.budget.take(8 + token.len as usize);
                self.document.number(value).as_double().fract() == 0.0
            }
        };
        let has_type = rule.types & token.kind.bit() != 0
            || (token.kind == Kind::Number && rule.types & INTEGER != 0 && is_integer());
        if !has_type {
            return Err(Verdict::Invalid(Fault { value, rule: id, check: None }));
        }
        if rule.checks.is_empty() {
            return Err(Verdict::Valid);
        }
        if let Some(resource) = rule.resource {
            let outer = self.state.resources(scope);
            self.budget.take(4 + outer.len());
            if !outer.contains(&resource) {
                let inner = [outer, &[resource]].concat();
                scope = self.state.scopes.insert_full(inner).0 as u32 + 1;
            }
        }
        if rule.is_shared && !passes_marks && !self.state.remembered.is_empty() {
            self.budget.take(4 * CHECK_STEPS);
            self.state.remembered.get(&(value, id, scope)).map_or(Ok(()), |it| Err(*it))?;
        }
        let is_container = matches!(token.kind, Kind::Array | Kind::Object);
        Ok(Frame {
            rule: id,
            value,
            scope,
            passes_marks,
            keeps_marks: passes_marks || (rule.has_unevaluated && is_container),
            first_mark: self.state.marks.len() as u32,
            steps_left: self.budget.left(),
            ..Frame::default()
        })
    }

    fn leave(&mut self, frame: &Frame, verdict: Verdict) {
        let State { marks, remembered, .. } = self.state;
        if !frame.passes_marks || matches!(verdict, Verdict::Invalid(_)) {
            marks.truncate(frame.first_mark as usize);
        }
        let was_expensive = frame.steps_left - self.budget.left() >= REMEMBERED_MIN_STEPS;
        let may_return = self.rules.list[frame.rule as usize].is_shared;
        if was_expensive && may_return {
            if remembered.len() == REMEMBERED_MAX {
                remembered.clear();
            }
            remembered.insert((frame.value, frame.rule, frame.scope), verdict);
        }
    }

    fn step(&mut self, frame: &mut Frame, check: &Check) -> Walked<Step> {
        let (returned, value) = (self.state.returned.take(), frame.value);
        let next = match check {
            Check::Count(rules, matches) => return Ok(self.count(frame, rules, matches, returned)),
            Check::Contains(rule, matches, evaluates) => {
                return Ok(self.contains(frame, (*rule, matches, *evaluates), returned));
            }
            Check::Conditional(rules) => return Ok(self.conditional(frame, *rules, returned)),
            Check::Selected(names, selector, rule) => {
                return self.selected(frame, (names, *selector, *rule), returned);
            }
            Check::Unevaluated(rule) => return self.unevaluated(frame, *rule, returned),
            // The others need all of their calls to be valid.
            _ if !frame.accepts(returned) => return Ok(Step::Done(returned.unwrap_or_default())),
            Check::All(rules) => frame.next_of(rules).map(|it| Step::Call(it, value)),
            Check::Dynamic(targets, own) => match returned {
                Some(_) => None,
                None => Some(Step::Call(self.dynamic(frame, targets)?.unwrap_or(*own), value)),
            },
            Check::Properties(names) => self.next_named(frame, names)?.map(|(rule, key)| {
                self.mark(frame, key, true);
                Step::Call(rule, key + 1)
            }),
            Check::Dependent(names) => {
                self.next_named(frame, names)?.map(|(rule, _)| Step::Call(rule, value))
            }
            Check::PropertyNames(rule) => self.next_child(frame).map(|key| Step::Call(*rule, key)),
            Check::Items(first, rest) => self.next_child(frame).and_then(|item| {
                let rule = first.get(frame.progress.begun as usize - 1).copied().or(*rest)?;
                self.mark(frame, item, true);
                Some(Step::Call(rule, item))
            }),
            Check::Pattern(pattern) => return self.pattern(frame, pattern),
            Check::Unknown if frame.keeps_marks => {
                self.budget.spend(self.document.token(value).len as usize)?;
                self.state.marks.extend(self.document.children(value).map(|it| 2 * it + 1));
                return Ok(Step::Done(Verdict::Unknown));
            }
            _ => return Ok(frame.conclude(self.assertion(check, value)?)),
        };
        Ok(next.unwrap_or(Step::Done(Verdict::Valid)))
    }

    fn pattern(&mut self, frame: &Frame, pattern: &Pattern) -> Walked<Step> {
        let (text, dialect) = (self.document.bytes(frame.value), self.state.dialect);
        let search = &mut self.state.search;
        if !search.has_begun() {
            self.budget.spend(text.len() / STEP_BYTES)?;
        }
        let Some(automaton) = self.variants.automaton(pattern, (text, dialect), search) else {
            return Ok(frame.conclude(None));
        };
        let (found, steps) = search.run(automaton, (text, dialect), PAUSE_STEPS);
        self.budget.spend(steps)?;
        let Some(found) = found else { return Ok(Step::Again) };
        self.budget.spend(usize::from(found) * text.len() / STEP_BYTES)?;
        Ok(frame.conclude((!found || !pattern.is_in_doubt(text, dialect)).then_some(found)))
    }

    /// Whether a check holds that needs no other rule, if that is known.
    fn assertion(&mut self, check: &Check, value: u32) -> Walked<Option<bool>> {
        let (document, token) = (self.document, self.document.token(value));
        let len = token.len as usize;
        Ok(Some(match check {
            Check::Listed(identities, _) => {
                let identity = match self.state.identity.filter(|it| it.0 == value) {
                    Some((_, known)) => known,
                    None => document.identity(value, self.budget)?,
                };
                self.state.identity = Some((value, identity));
                identities.binary_search(&identity).is_ok()
            }
            Check::Bound(bound, side, is_exclusive) => {
                self.budget.spend(4 + len)?;
                let order = document.number(value).compare(*bound);
                if order.is_eq() && *is_exclusive && document.is_rounded(value) {
                    return Ok(None);
                }
                order != *side && !(order.is_eq() && *is_exclusive)
            }
            Check::MultipleOf(factor) => {
                self.budget.spend(64 + len)?;
                return Ok(document.number(value).is_multiple_of(*factor));
            }
            Check::Size(sizes) if token.kind == Kind::String => {
                self.budget.spend(len / STEP_BYTES)?;
                sizes
                    .contains(&document.bytes(value).iter().filter(|it| *it & 0xc0 != 0x80).count())
            }
            Check::Size(sizes) => sizes.contains(&len),
            Check::Unique => {
                self.budget.spend(16 + len * (len + 1).ilog2() as usize)?;
                let identities =
                    document.children(value).map(|it| document.identity(it, self.budget));
                let mut identities = identities.collect::<Walked<Vec<_>>>()?;
                identities.sort_unstable();
                let is_unique = identities.windows(2).all(|it| it[0] != it[1]);
                if !is_unique && (value..token.end).any(|it| document.is_rounded(it)) {
                    return Ok(None);
                }
                is_unique
            }
            Check::Required(names) => {
                let mut missing = names.iter().len();
                for key in document.children(value) {
                    if missing == 0 {
                        break;
                    }
                    missing -= usize::from(self.find(names, key)?.is_some());
                }
                missing == 0
            }
            _ => return Ok(None),
        }))
    }

    fn count(
        &mut self,
        frame: &mut Frame,
        rules: &[usize],
        matches: &RangeInclusive<usize>,
        returned: Option<Verdict>,
    ) -> Step {
        if returned == Some(Verdict::Unknown) {
            self.doubt_marks(frame);
        }
        if let Some(Verdict::Invalid(fault)) = returned {
            let depth = |value| self.document.token(value).depth;
            if depth(fault.value) > depth(frame.progress.cause.map_or(frame.value, |it| it.value)) {
                frame.progress.cause = Some(fault);
            }
        }
        let next = (!frame.is_decided(matches, returned)).then(|| frame.next_of(rules)).flatten();
        next.map_or_else(|| frame.counted(matches), |rule| Step::Call(rule, frame.value))
    }

    fn contains(
        &mut self,
        frame: &mut Frame,
        (rule, matches, evaluates): (usize, &RangeInclusive<usize>, bool),
        returned: Option<Verdict>,
    ) -> Step {
        if let (Some(found @ (Verdict::Valid | Verdict::Unknown)), true) = (returned, evaluates) {
            self.mark(frame, frame.progress.child, found == Verdict::Valid);
        }
        let next = (!frame.is_decided(matches, returned)).then(|| self.next_child(frame)).flatten();
        next.map_or_else(|| frame.counted(matches), |item| Step::Call(rule, item))
    }

    /// If the condition is unknown, both branches are applied, and count only if they agree.
    fn conditional(
        &mut self,
        frame: &mut Frame,
        rules: [usize; 3],
        returned: Option<Verdict>,
    ) -> Step {
        let Some(returned) = returned else { return Step::Call(rules[0], frame.value) };
        let condition = *frame.progress.guard.get_or_insert(returned);
        if condition == Verdict::Unknown {
            self.doubt_marks(frame);
        }
        let Progress { begun, certain, cause, .. } = &mut frame.progress;
        *begun += 1;
        match (*begun, condition, returned) {
            (1, Verdict::Invalid(_), _) => Step::Call(rules[2], frame.value),
            (1, ..) => Step::Call(rules[1], frame.value),
            (2, Verdict::Unknown, _) => {
                *certain = u32::from(returned == Verdict::Valid);
                *cause = if let Verdict::Invalid(fault) = returned { Some(fault) } else { None };
                Step::Call(rules[2], frame.value)
            }
            (2, ..) => Step::Done(returned),
            (.., Verdict::Valid) if *certain == 1 => Step::Done(returned),
            (.., Verdict::Invalid(_)) if cause.is_some() => Step::Done(returned),
            _ => Step::Done(Verdict::Unknown),
        }
    }

    fn selected(
        &mut self,
        frame: &mut Frame,
        (names, selector, rule): (&Names, usize, usize),
        returned: Option<Verdict>,
    ) -> Walked<Step> {
        match (frame.progress.guard, returned) {
            (None, Some(found @ (Verdict::Valid | Verdict::Unknown))) => {
                frame.progress.guard = returned;
                self.mark(frame, frame.progress.child, found == Verdict::Valid);
                return Ok(Step::Call(rule, frame.progress.child + 1));
            }
            (Some(_), Some(verdict)) if !frame.accepts(returned) => return Ok(Step::Done(verdict)),
            _ => frame.progress.guard = None,
        }
        while let Some(key) = self.next_child(frame) {
            if self.find(names, key)?.is_none() {
                return Ok(Step::Call(selector, key));
            }
        }
        Ok(Step::Done(Verdict::Valid))
    }

    fn unevaluated(
        &mut self,
        frame: &mut Frame,
        rule: usize,
        returned: Option<Verdict>,
    ) -> Walked<Step> {
        if !frame.accepts(returned) {
            return Ok(Step::Done(returned.unwrap_or_default()));
        }
        let first = frame.first_mark as usize;
        if frame.progress.begun == 0 {
            self.budget.spend(CHECK_STEPS * (self.state.marks.len() - first))?;
            self.state.marks[first..].sort_unstable();
        }
        let is_object = self.document.token(frame.value).kind == Kind::Object;
        while let Some(child) = self.next_child(frame) {
            self.budget.spend(2 * CHECK_STEPS)?;
            let has = |mark| self.state.marks[first..].binary_search(&mark).is_ok();
            if !has(2 * child) {
                frame.progress.guard = has(2 * child + 1).then_some(Verdict::Unknown);
                return Ok(Step::Call(rule, child + u32::from(is_object)));
            }
        }
        self.state.marks.truncate(first);
        self.state.marks.extend(self.document.children(frame.value).map(|it| 2 * it));
        Ok(Step::Done(Verdict::Valid))
    }

    /// The target in the outermost resource on the way here that has one.
    fn dynamic(&mut self, frame: &Frame, targets: &[(usize, usize)]) -> Walked<Option<usize>> {
        let mut resources = self.state.resources(frame.scope).iter().copied();
        self.budget.spend(resources.len() * targets.len())?;
        Ok(resources.find_map(|resource| Some(targets.iter().find(|it| it.0 == resource)?.1)))
    }

    /// The next item of the frame's array, or the next key of its object.
    fn next_child(&self, frame: &mut Frame) -> Option<u32> {
        let (container, progress) = (self.document.token(frame.value), &mut frame.progress);
        let last_value = progress.child + u32::from(container.kind == Kind::Object);
        progress.child = match progress.begun {
            begun if begun == container.len => return None,
            0 => frame.value + 1,
            _ => self.document.token(last_value).end,
        };
        progress.begun += 1;
        Some(progress.child)
    }

    /// The rule of the next key that has one, and that key.
    fn next_named(&mut self, frame: &mut Frame, names: &Names) -> Walked<Option<(usize, u32)>> {
        while let Some(key) = self.next_child(frame) {
            if let Some(rule) = self.find(names, key)? {
                return Ok(Some((rule, key)));
            }
        }
        Ok(None)
    }

    fn find(&mut self, names: &Names, key: u32) -> Walked<Option<usize>> {
        let name = self.document.bytes(key);
        self.budget.spend(CHECK_STEPS + name.len() / STEP_BYTES)?;
        Ok(names.find(name))
    }

    fn mark(&mut self, frame: &Frame, child: u32, is_certain: bool) {
        if frame.keeps_marks {
            self.state.marks.push(2 * child + u32::from(!is_certain));
        }
    }

    /// The marks of the last call count only if something unknown is valid.
    fn doubt_marks(&mut self, frame: &Frame) {
        let marks = &mut self.state.marks[frame.call_mark as usize..];
        self.budget.take(marks.len() / 8);
        marks.iter_mut().for_each(|it| *it |= 1);
    }
}

impl Frame {
    /// Takes the verdict of a call that must be valid, unless it is unknown whether its rule applies.
    fn accepts(&mut self, returned: Option<Verdict>) -> bool {
        let is_doubtful = self.progress.guard == Some(Verdict::Unknown);
        match returned {
            None | Some(Verdict::Valid) => {}
            Some(Verdict::Invalid(_)) if !is_doubtful => return false,
            Some(_) => self.is_unknown = true,
        }
        true
    }

    fn next_of(&mut self, rules: &[usize]) -> Option<usize> {
        self.progress.begun += 1;
        rules.get(self.progress.begun as usize - 1).copied()
    }

    /// Counts the verdict of a call, and returns whether further calls can change nothing.
    fn is_decided(&mut self, matches: &RangeInclusive<usize>, returned: Option<Verdict>) -> bool {
        self.progress.certain += u32::from(returned == Some(Verdict::Valid));
        self.progress.possible += u32::from(returned == Some(Verdict::Unknown));
        let certain = self.progress.certain as usize;
        let has_enough = certain >= *matches.start() && *matches.end() == usize::MAX;
        certain > *matches.end() || (has_enough && !self.keeps_marks)
    }

    fn counted(&self, matches: &RangeInclusive<usize>) -> Step {
        let Progress { certain, possible, cause, .. } = self.progress;
        let (least, most) = (certain as usize, (certain + possible) as usize);
        match cause.filter(|_| most < *matches.start()) {
            Some(cause) => Step::Done(Verdict::Invalid(cause)),
            None if least > *matches.end() || most < *matches.start() => self.conclude(Some(false)),
            None => {
                self.conclude((matches.contains(&least) && matches.contains(&most)).then_some(true))
            }
        }
    }

    fn conclude(&self, holds: Option<bool>) -> Step {
        let fault = Fault { value: self.value, rule: self.rule, check: Some(self.check) };
        Step::Done(match holds {
            Some(true) => Verdict::Valid,
            Some(false) => Verdict::Invalid(fault),
            None => Verdict::Unknown,
        })
    }
}
