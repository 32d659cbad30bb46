//! JSON Schema, drafts 4 to 2020-12, as a graph of subschemas. The default is draft 7.
//!
//! [`graph`] resolves every `$ref` within the given files and translates older drafts to 2020-12.
//! boon gets that graph as one flat document, checks it against the metaschema, and validates
//! records with it. So boon never sees a client's URL, and the checker and the bound on validation
//! work on exactly what boon executes.

mod compatibility;
mod graph;
mod keywords;
mod pattern;
mod resources;
mod validate;

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use serde_json::{Map, Value};

use crate::json::Json;
use crate::limits::{Exceeded, Steps};
use crate::{Import, SchemaError};
use pattern::Patterns;

/// The nodes of the schemas `true` and `false`.
const ANYTHING: usize = 0;
const NOTHING: usize = 1;

pub(crate) struct JsonSchema {
    /// Nodes refer to each other by their position here.
    nodes: Vec<Node>,
    root: usize,
    patterns: Patterns,
    compiled: validate::Compiled,
}

/// A subschema without its annotations. A `$ref` is a member of `allOf`.
#[derive(Default, PartialEq)]
struct Node {
    /// The keywords whose values are not schemas.
    assertions: Map<String, Value>,
    /// The other keywords. Within each, the key is a name, a position, or empty.
    children: BTreeMap<&'static str, IndexMap<String, usize>>,
    /// The values of `enum` or `const`, as sorted JSON.
    values: Option<BTreeSet<String>>,
    has_default: bool,
    /// The steps for checking a value against `assertions` and the names in `children`.
    weight: usize,
}

impl JsonSchema {
    pub(crate) fn parse(json: &Json, imports: &[Import]) -> Result<JsonSchema, SchemaError> {
        let parse = |it: &Import| Json::parse(it.text).map_err(|error| error.in_import(it.name));
        let imported = imports.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let files = imports.iter().map(|import| import.name).zip(&imported);
        let resources = resources::Resources::new(json, files)?;
        let graph = graph::Graph::build(&resources)?;
        let compiled = validate::compile(&graph)?;
        Ok(JsonSchema { root: graph.root, nodes: graph.nodes, patterns: graph.patterns, compiled })
    }

    /// The subschemas of `node` that apply to the property `name`, and those that may apply because
    /// a pattern cannot be run.
    fn property(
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

impl Node {
    /// The subschema of a keyword that has only one.
    fn child(&self, keyword: &str) -> Option<usize> {
        self.named(keyword, "")
    }

    fn named(&self, keyword: &str, name: &str) -> Option<usize> {
        self.children.get(keyword)?.get(name).copied()
    }

    fn each<'a>(&'a self, keyword: &str) -> impl Iterator<Item = (&'a str, usize)> + 'a {
        self.children.get(keyword).into_iter().flatten().map(|(name, id)| (name.as_str(), *id))
    }

    /// The subschema for the item of an array at `position`.
    fn item(&self, position: usize) -> usize {
        let prefix = self.children.get("prefixItems").and_then(|items| items.get_index(position));
        prefix.map(|(_, id)| *id).or(self.child("items")).unwrap_or(ANYTHING)
    }
}
