//! The subschemas of a graph in the form that validation runs: a set of types and a list of checks.
//!
//! Building them also checks the values of the keywords, as the metaschema would. It accepts negative
//! counts, as Confluent's registry does. Rules have the positions of their nodes; further ones follow.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use serde_json::Value;

use super::document::{Kind, Tokens};
use super::number::Number;
use crate::json_schema::draft::Draft;
use crate::json_schema::graph::Graph;
use crate::json_schema::keywords::strings;
use crate::json_schema::pattern::Pattern;
use crate::json_schema::{Node, ANYTHING, NOTHING};
use crate::walk::Budget;
use crate::SchemaError;

/// In the order of [`Kind`]. Their positions are the bits of a set of types.
pub(super) const TYPES: [&str; 7] =
    ["null", "boolean", "object", "array", "string", "number", "integer"];
pub(super) const INTEGER: u8 = 1 << 6;
pub(super) const ANY_TYPE: u8 = 0x7f;
/// Longer chains of references are followed during validation.
const ALIASES_MAX: usize = 16;

pub(in crate::json_schema) struct Rules {
    pub(super) list: Vec<Rule>,
    pub(super) root: usize,
    /// An estimate of its memory, without the patterns.
    pub(super) size_bytes: usize,
}

#[derive(Default)]
pub(super) struct Rule {
    pub types: u8,
    /// Each applies to these types. Those that need no other rule come first.
    pub checks: Vec<(u8, Check)>,
    /// Whether a check needs to know which items or properties the others have evaluated.
    pub has_unevaluated: bool,
    /// Whether its verdicts are remembered: several places refer to it, or the rules that it
    /// applies cannot be skipped, because it needs to know what they evaluate.
    pub is_shared: bool,
    /// Only if a dynamic reference has a target there.
    pub resource: Option<usize>,
}

pub(super) enum Check {
    Unknown,
    /// The sorted identities of the allowed values, and the beginning of their text.
    Listed(Vec<u128>, String),
    /// The value must not lie on this side of the bound, nor on it if that is exclusive.
    Bound(Number, Ordering, bool),
    MultipleOf(Number),
    /// Of a string, an array or an object.
    Size(RangeInclusive<usize>),
    Pattern(Arc<Pattern>),
    Unique,
    Required(Names),
    Properties(Names),
    /// For each property that is not named: a rule for its key selects it for a rule for its value.
    Selected(Names, usize, usize),
    PropertyNames(usize),
    /// The rules for the first items, and for the others.
    Items(Vec<usize>, Option<usize>),
    /// With whether the matches count as evaluated.
    Contains(usize, RangeInclusive<usize>, bool),
    All(Vec<usize>),
    /// The number of these rules that the value may match.
    Count(Vec<usize>, RangeInclusive<usize>),
    /// `if`, `then` and `else`.
    Conditional([usize; 3]),
    /// The rules for an object that has these keys.
    Dependent(Names),
    /// The target in each resource, and the one that applies without any of them.
    Dynamic(Vec<(usize, usize)>, usize),
    Unevaluated(usize),
}

/// The names of properties, each with a rule.
#[derive(Default)]
pub(super) struct Names(Vec<(Box<[u8]>, usize)>);

impl Names {
    fn new<'a>(pairs: impl IntoIterator<Item = (&'a str, usize)>) -> Names {
        let mut list: Vec<(Box<[u8]>, _)> =
            pairs.into_iter().map(|(name, id)| (name.as_bytes().into(), id)).collect();
        list.sort_unstable_by(|one, other| order(&one.0, &other.0));
        Names(list)
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<usize> {
        self.0.binary_search_by(|it| order(&it.0, name)).ok().map(|at| self.0[at].1)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.0.iter().map(|it| &*it.0)
    }
}

/// Most comparisons need only the lengths.
fn order(one: &[u8], other: &[u8]) -> Ordering {
    one.len().cmp(&other.len()).then_with(|| one.cmp(other))
}

impl Kind {
    pub(crate) fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl Rules {
    pub(in crate::json_schema) fn new(graph: &Graph) -> Result<Rules, SchemaError> {
        let count = graph.nodes.len();
        let mut builder = Builder { graph, further: Vec::new(), uses: vec![0; count] };
        let root = builder.link(graph.root);
        let mut list = vec![Rule { types: ANY_TYPE, ..Rule::default() }, Rule::default()];
        for (id, (place, ..)) in graph.places.iter().enumerate().skip(NOTHING + 1) {
            list.push(builder.rule(id).map_err(|(keyword, expected)| {
                let place = place.json.get(keyword).map_or(place.clone(), |it| place.inner(it));
                place.invalid(format_args!("{keyword:?} is invalid: it must be {expected}"))
            })?);
        }
        let targets = graph.dynamic.values().flatten().flatten();
        let anchored = BTreeSet::from_iter(targets.clone().map(|it| it.0));
        targets.for_each(|it| builder.uses[it.1] += 2);
        for ((rule, uses), resource) in list.iter_mut().zip(builder.uses).zip(&graph.resources) {
            rule.is_shared = uses > 1 || rule.has_unevaluated;
            rule.resource = anchored.get(resource).copied();
        }
        list.extend(builder.further);
        // A unit of weight stands for 128 bytes of text, or as many as 64 listed values.
        let weight: usize = graph.nodes.iter().map(|it| it.weight.saturating_sub(1)).sum();
        let checks: usize = list.iter().map(|it| it.checks.len()).sum();
        let size_bytes = 128 * (list.len() + checks) + 1024 * weight;
        Ok(Rules { list, root, size_bytes })
    }
}

/// The error has a keyword, and what its value must be.
type Built<T> = Result<T, (&'static str, &'static str)>;

struct Builder<'a> {
    graph: &'a Graph<'a>,
    further: Vec<Rule>,
    /// The references to each node.
    uses: Vec<usize>,
}

impl Builder<'_> {
    fn rule(&mut self, id: usize) -> Built<Rule> {
        let (graph, node) = (self.graph, &self.graph.nodes[id]);
        let mut rule = Rule { types: types(node)?, ..Rule::default() };
        let place = &graph.places[id].0;
        let is_nullable = place.json.get("nullable").is_some_and(|it| it.compact(false) == "true");
        // OpenAPI 3.0 names no draft.
        if is_nullable && !place.names_draft && rule.types & Kind::Null.bit() == 0 {
            rule.types |= Kind::Null.bit();
            rule.checks.push((Kind::Null.bit(), Check::Unknown));
        }
        list_values(node, &mut rule)?;
        bound_numbers(node, &mut rule)?;
        for (kind, [min, max]) in [
            (Kind::String, ["minLength", "maxLength"]),
            (Kind::Array, ["minItems", "maxItems"]),
            (Kind::Object, ["minProperties", "maxProperties"]),
        ] {
            let size = counts(node, [min, max], 0)?;
            rule.checks.extend((size != (0..=usize::MAX)).then(|| (kind.bit(), Check::Size(size))));
        }
        if let Some(pattern) = typed(node, "pattern", Value::as_str, "a string")? {
            rule.checks.push((Kind::String.bit(), self.pattern(pattern)));
        }
        let has = |keyword| place.json.get(keyword).is_some();
        let has_format = typed(node, "format", Value::as_str, "a string")?.is_some();
        if has_format || has("contentEncoding") || has("contentMediaType") {
            rule.checks.push((Kind::String.bit() | Kind::Number.bit(), Check::Unknown));
        }
        let objects = self.object(node)?.into_iter().map(|it| (Kind::Object.bit(), it));
        rule.checks.extend(objects);
        rule.checks.extend(self.array(id)?.into_iter().map(|it| (Kind::Array.bit(), it)));
        rule.checks.extend(self.in_place(id).into_iter().map(|it| (ANY_TYPE, it)));
        for (kind, keyword) in
            [(Kind::Object, "unevaluatedProperties"), (Kind::Array, "unevaluatedItems")]
        {
            if let Some(rest) = self.child(node, keyword) {
                rule.checks.push((kind.bit(), Check::Unevaluated(rest)));
                rule.has_unevaluated = true;
            }
        }
        rule.checks.shrink_to_fit();
        Ok(rule)
    }

    fn object(&mut self, node: &Node) -> Built<Vec<Check>> {
        let required = |list| Check::Required(Names::new(strings(list).into_iter().zip(0..)));
        let mut checks = Vec::new();
        if typed(node, "required", Value::as_array, "an array of strings")?.is_some() {
            checks.push(required(node.assertions.get("required")));
        }
        let lists = node.assertions.get("dependentRequired").and_then(Value::as_object);
        if let Some(lists) = lists {
            let rules = lists.iter().map(|(name, it)| (&**name, self.add(required(Some(it)))));
            checks.push(Check::Dependent(Names::new(rules)));
        }
        checks.extend(self.named(node, "properties").map(Check::Properties));
        let mut selectors = Vec::new();
        for (pattern, id) in node.each("patternProperties") {
            let selector = self.add(self.pattern(pattern));
            selectors.push(selector);
            checks.push(Check::Selected(Names::default(), selector, self.link(id)));
        }
        if let Some(rest) = self.child(node, "additionalProperties") {
            let selector = match selectors.is_empty() {
                true => ANYTHING,
                false => self.add(Check::Count(selectors, 0..=0)),
            };
            checks.push(Check::Selected(Names::new(node.each("properties")), selector, rest));
        }
        checks.extend(self.child(node, "propertyNames").map(Check::PropertyNames));
        checks.extend(self.named(node, "dependentSchemas").map(Check::Dependent));
        Ok(checks)
    }

    fn array(&mut self, id: usize) -> Built<Vec<Check>> {
        let node = &self.graph.nodes[id];
        let is_unique = typed(node, "uniqueItems", Value::as_bool, "a boolean")? == Some(true);
        let mut checks = Vec::from_iter(is_unique.then_some(Check::Unique));
        let (first, rest) = (self.listed(node, "prefixItems"), self.child(node, "items"));
        let place = &self.graph.places[id].0;
        checks.extend((!first.is_empty() || rest.is_some()).then_some(Check::Items(first, rest)));
        let matches = counts(node, ["minContains", "maxContains"], 1)?;
        let evaluates = place.draft >= Draft::V2020_12;
        checks
            .extend(self.child(node, "contains").map(|it| Check::Contains(it, matches, evaluates)));
        Ok(checks)
    }

    /// The checks that apply other rules to the same value.
    fn in_place(&mut self, id: usize) -> Vec<Check> {
        let (graph, node) = (self.graph, &self.graph.nodes[id]);
        let (mut checks, mut all) = (Vec::new(), Vec::new());
        for (name, target) in node.each("allOf") {
            match graph
                .dynamic
                .get(&id)
                .filter(|_| ["$dynamicRef", "$recursiveRef"].contains(&name))
            {
                Some(None) => checks.push(Check::Unknown),
                Some(Some(targets)) => checks.push(Check::Dynamic(targets.clone(), target)),
                None => all.push(self.link(target)),
            }
        }
        checks.extend(graph.unchecked.contains(&id).then_some(Check::Unknown));
        checks.extend((!all.is_empty()).then_some(Check::All(all)));
        for (keyword, matches) in [("anyOf", 1..=usize::MAX), ("oneOf", 1..=1), ("not", 0..=0)] {
            let rules = self.listed(node, keyword);
            checks.extend((!rules.is_empty()).then_some(Check::Count(rules, matches)));
        }
        if node.child("if").is_some() {
            let rules = ["if", "then", "else"].map(|it| self.child(node, it).unwrap_or(ANYTHING));
            checks.push(Check::Conditional(rules));
        }
        checks
    }

    fn pattern(&self, pattern: &str) -> Check {
        self.graph.patterns.find(pattern).cloned().map_or(Check::Unknown, Check::Pattern)
    }

    /// Adds a rule that the schema does not have.
    fn add(&mut self, check: Check) -> usize {
        let checks = vec![(ANY_TYPE, check)];
        self.further.push(Rule { types: ANY_TYPE, checks, ..Rule::default() });
        self.graph.nodes.len() + self.further.len() - 1
    }

    fn child(&mut self, node: &Node, keyword: &str) -> Option<usize> {
        node.child(keyword).map(|id| self.link(id))
    }

    fn listed(&mut self, node: &Node, keyword: &str) -> Vec<usize> {
        node.each(keyword).map(|(_, id)| self.link(id)).collect()
    }

    fn named(&mut self, node: &Node, keyword: &str) -> Option<Names> {
        let pairs = node.each(keyword).map(|(name, id)| (name, self.link(id)));
        Some(Names::new(pairs)).filter(|it| !it.0.is_empty())
    }

    /// Skips the nodes that only refer to another one.
    fn link(&mut self, id: usize) -> usize {
        let graph = self.graph;
        let alias = |id: &usize| {
            let node = &graph.nodes[*id];
            let is_alias = node.assertions.is_empty()
                && node.children.values().map(|it| it.len()).sum::<usize>() == 1
                && graph.dynamic.is_empty()
                && !graph.unchecked.contains(id);
            node.named("allOf", "$ref").filter(|_| is_alias)
        };
        let target = std::iter::successors(Some(id), alias).take(ALIASES_MAX).last().unwrap_or(id);
        self.uses[target] += 1;
        target
    }
}

fn types(node: &Node) -> Built<u8> {
    let Some(value) = node.assertions.get("type") else { return Ok(ANY_TYPE) };
    let bits = |name: &Value| match TYPES.iter().position(|it| name == it)? {
        at if at == Kind::Number as usize => Some(1 << at | INTEGER),
        at => Some(1 << at),
    };
    let names = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let types = names.iter().try_fold(0, |all, it| Some(all | bits(it)?)).filter(|it| *it != 0);
    types
        .ok_or(("type", "null, boolean, object, array, string, number, integer, or a list of them"))
}

fn list_values(node: &Node, rule: &mut Rule) -> Built<()> {
    let listed = typed(node, "enum", Value::as_array, "an array")?.map(Vec::as_slice);
    let constant = node.assertions.get("const").map(std::slice::from_ref);
    for values in [listed, constant].into_iter().flatten() {
        let (text, mut tokens) = (Value::from(values).to_string(), Tokens::default());
        let budget = &mut Budget::new(usize::MAX);
        let identities = tokens.parse(text.as_bytes(), budget).and_then(|()| {
            let document = tokens.of(text.as_bytes());
            document.children(0).map(|it| document.identity(it, budget)).collect()
        });
        let mut identities: Vec<u128> = identities.map_err(|_| ("enum", "smaller"))?;
        identities.sort_unstable();
        // This saves the identity of a large value that cannot be listed.
        if !values.iter().any(|it| it.is_array() || it.is_object()) {
            rule.types &= !(Kind::Array.bit() | Kind::Object.bit());
        }
        rule.checks.push((ANY_TYPE, Check::Listed(identities, format!("{text:.200}"))));
    }
    Ok(())
}

fn bound_numbers(node: &Node, rule: &mut Rule) -> Built<()> {
    let number = |it: &Value| it.as_number().map(|it| Number::parse(it.to_string().as_bytes()));
    let mut checks = Vec::new();
    for (side, inclusive, exclusive) in [
        (Ordering::Less, "minimum", "exclusiveMinimum"),
        (Ordering::Greater, "maximum", "exclusiveMaximum"),
    ] {
        // In draft 4, the second keyword is a flag on the first.
        let flag = node.assertions.get(exclusive).and_then(Value::as_bool);
        let bound = typed(node, inclusive, number, "a number")?;
        checks.extend(bound.map(|it| Check::Bound(it, side, flag == Some(true))));
        if flag.is_none() {
            let bound = typed(node, exclusive, number, "a number")?;
            checks.extend(bound.map(|it| Check::Bound(it, side, true)));
        }
    }
    let positive = |it: &Value| number(it).filter(|it| it.as_double() > 0.0);
    checks.extend(typed(node, "multipleOf", positive, "a positive number")?.map(Check::MultipleOf));
    rule.checks.extend(checks.into_iter().map(|it| (Kind::Number.bit(), it)));
    Ok(())
}

fn counts(
    node: &Node,
    keywords: [&'static str; 2],
    default_min: usize,
) -> Built<RangeInclusive<usize>> {
    let count = |it: &Value| it.as_f64().filter(|it| it.fract() == 0.0).map(|it| it as usize);
    let [min, max] = keywords.map(|it| typed(node, it, count, "an integer"));
    Ok(min?.unwrap_or(default_min)..=max?.unwrap_or(usize::MAX))
}

/// The value of a keyword, if the node has it.
fn typed<'a, T>(
    node: &'a Node,
    keyword: &'static str,
    read: impl Fn(&'a Value) -> Option<T>,
    expected: &'static str,
) -> Built<Option<T>> {
    node.assertions.get(keyword).map(|it| read(it).ok_or((keyword, expected))).transpose()
}
