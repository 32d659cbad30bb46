//! Splits a subschema into the forms that Confluent's registry compares.
//!
//! A form is a group of keywords that belong together, such as those of strings. A subschema with
//! several groups is the `allOf` of them, and a list in `type` is an `anyOf`. The registry loads
//! drafts 2019-09 and 2020-12 with another library than older ones, so some rules depend on that.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{JsonSchema, Node, ANYTHING, NOTHING};
use crate::limits::{Exceeded, Steps};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    Anything,
    Nothing,
    Reference(usize),
    /// A name in [`GROUPS`], `null`, `boolean` or `integer`.
    Group(&'static str),
    /// The list in `type`.
    Types,
    /// All forms of a subschema that has several.
    Whole,
}

/// The name of each group, and its keywords.
#[rustfmt::skip]
const GROUPS: [(&str, &[&str]); 11] = [
    ("enum", &["enum"]),
    ("const", &["const"]),
    ("not", &["not"]),
    ("allOf", &["allOf"]),
    ("anyOf", &["anyOf"]),
    ("oneOf", &["oneOf"]),
    ("if", &["if", "then", "else"]),
    ("string", &["maxLength", "minLength", "pattern", "format"]),
    ("number", &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"]),
    ("array", &["items", "prefixItems", "additionalItems", "unevaluatedItems", "maxItems",
        "minItems", "uniqueItems", "contains"]),
    ("object", &["properties", "patternProperties", "additionalProperties", "propertyNames",
        "unevaluatedProperties", "required", "maxProperties", "minProperties", "dependencies",
        "dependentRequired", "dependentSchemas"]),
];
const TYPES: [&str; 7] = ["null", "boolean", "object", "array", "string", "integer", "number"];

/// The keywords that give a subschema a form.
pub(super) fn grouped_keywords() -> impl Iterator<Item = &'static str> {
    GROUPS.iter().flat_map(|(_, keywords)| keywords.iter().copied())
}

#[derive(Clone, Copy)]
pub(super) struct Form<'a> {
    pub(super) schema: &'a JsonSchema,
    pub(super) id: usize,
    pub(super) kind: Kind,
}

impl<'a> Form<'a> {
    pub(super) fn new(schema: &'a JsonSchema, id: usize) -> Form<'a> {
        let kind = match schema.nodes[id].kinds[..] {
            _ if id == NOTHING => Kind::Nothing,
            [] => Kind::Anything,
            [only] => only,
            _ => Kind::Whole,
        };
        Form { schema, id, kind }
    }

    pub(super) fn node(self) -> &'a Node {
        &self.schema.nodes[self.id]
    }

    pub(super) fn has(self, keyword: &str) -> bool {
        self.node().compared.contains(&keyword)
    }

    pub(super) fn assertion(self, keyword: &str) -> Option<&'a Value> {
        self.node().assertions.get(keyword)
    }

    pub(super) fn named(self, keyword: &str, name: &str) -> Option<Form<'a>> {
        Some(Form::new(self.schema, self.node().named(keyword, name)?))
    }

    pub(super) fn child(self, keyword: &str) -> Option<Form<'a>> {
        self.named(keyword, "")
    }

    /// The subschema of a keyword for which `true` is the same as its absence.
    pub(super) fn restriction(self, keyword: &str) -> Option<Form<'a>> {
        self.child(keyword).filter(|it| it.id != ANYTHING)
    }

    pub(super) fn each(self, keyword: &'a str) -> impl Iterator<Item = (&'a str, Form<'a>)> {
        self.node().each(keyword).map(move |(name, id)| (name, Form::new(self.schema, id)))
    }

    pub(super) fn name(self) -> &'static str {
        match self.kind {
            Kind::Anything => "unrestricted schema",
            Kind::Nothing => "false",
            Kind::Reference(_) => "$ref",
            Kind::Group(name) => name,
            Kind::Types => "list of types",
            Kind::Whole => "combination of keywords",
        }
    }

    /// How the members combine, if the form has any.
    pub(super) fn combinator(self) -> Option<&'static str> {
        match self.kind {
            Kind::Group(name @ ("allOf" | "anyOf" | "oneOf")) => Some(name),
            Kind::Types => Some("anyOf"),
            Kind::Whole => Some("allOf"),
            _ => None,
        }
    }

    pub(super) fn members(self) -> Vec<Form<'a>> {
        let part = |kind| Form { kind, ..self };
        match self.kind {
            Kind::Whole => self.node().kinds.iter().copied().map(part).collect(),
            Kind::Types => types(self.node()).map(Kind::Group).map(part).collect(),
            _ => {
                let listed = self.each(self.name()).filter(|(key, _)| !key.starts_with('$'));
                let spread = |(_, member): (_, Form<'a>)| match member.kind {
                    Kind::Whole if self.schema.is_modern => member.members(),
                    _ => vec![member],
                };
                listed.flat_map(spread).collect()
            }
        }
    }

    /// The members without repetitions. Those with subschemas of their own are all distinct.
    pub(super) fn distinct_members(self, steps: &mut Steps) -> Result<Vec<Form<'a>>, Exceeded> {
        let mut members = self.members();
        members.iter().try_for_each(|it| steps.spend(8 * it.node().weight))?;
        let mut seen = BTreeSet::new();
        members.retain(|member| seen.insert((member.kind, member.contents())));
        Ok(members)
    }

    fn contents(self) -> String {
        let node = self.node();
        let is_annotated = node.is_annotated && node.kinds.len() < 2;
        if self.id == ANYTHING || self.combinator().is_some() || is_annotated {
            return self.id.to_string();
        }
        let group = GROUPS.iter().filter(|(name, _)| *name == group_of(self.name()));
        let keywords = group.flat_map(|(_, keywords)| *keywords).filter(|it| self.has(it));
        let values = keywords.map(|it| (it, self.assertion(it), node.children.get(it)));
        format!("{:?}", Vec::from_iter(values))
    }
}

/// The forms of a node.
pub(super) fn kinds(node: &Node, is_modern: bool) -> Vec<Kind> {
    let references = node.each("allOf").filter(|(key, _)| key.starts_with('$'));
    let mut kinds: Vec<_> = references.map(|(_, id)| Kind::Reference(id)).collect();
    if !is_modern && !kinds.is_empty() {
        return kinds;
    }
    match node.assertions.get("type") {
        Some(Value::Array(_)) => kinds.push(Kind::Types),
        _ => kinds.extend(types(node).map(Kind::Group)),
    }
    for (name, keywords) in GROUPS {
        let is_used = keywords.iter().any(|it| node.compared.contains(it));
        if is_used && !types(node).any(|it| group_of(it) == name) {
            kinds.push(Kind::Group(name));
        }
    }
    kinds
}

pub(super) fn group_of(name: &str) -> &str {
    match name {
        "integer" => "number",
        _ => name,
    }
}

fn types(node: &Node) -> impl Iterator<Item = &'static str> + '_ {
    TYPES.into_iter().filter(|name| match node.assertions.get("type") {
        Some(Value::Array(names)) => names.iter().any(|it| it == name),
        declared => declared.is_some_and(|it| it == name),
    })
}
