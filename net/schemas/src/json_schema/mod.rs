//! JSON Schema, drafts 4 to 2020-12, as a graph of subschemas. The default is draft 7.
//!
//! [`graph`] resolves every `$ref` within the given files and translates older drafts to 2020-12.
//! [`validation`] checks records with it, and the other files compare two graphs.

mod compatibility;
mod draft;
mod form;
mod graph;
mod inclusion;
mod keywords;
mod pattern;
mod reading;
mod resources;
mod validation;

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use serde_json::{Map, Value};

use crate::json::{self, Json};
use crate::{Format, Import, SchemaError};
use draft::Draft;
use graph::Graph;
use pattern::Patterns;
use resources::Resources;
use validation::Rules;
pub(crate) use validation::Validator;
pub use validation::Workspace;

/// The nodes of the schemas `true` and `false`.
const ANYTHING: usize = 0;
const NOTHING: usize = 1;

pub(crate) struct JsonSchema {
    pub(crate) fingerprint: [u8; 16],
    /// Whether the root names draft 2019-09 or 2020-12.
    is_modern: bool,
    /// Nodes refer to each other by their position here.
    nodes: Vec<Node>,
    root: usize,
    patterns: Patterns,
    pub(crate) validator: Validator,
}

/// A subschema without its annotations. A `$ref` is a member of `allOf`.
#[derive(Default, PartialEq)]
struct Node {
    /// The keywords whose values are not schemas.
    assertions: Map<String, Value>,
    /// The other keywords. Within each, the key is a name, a position, or empty.
    children: BTreeMap<&'static str, IndexMap<String, usize>>,
    /// The values of `enum`, as sorted JSON.
    values: BTreeSet<String>,
    /// The same for `const`, or else for `enum`.
    listed: Option<BTreeSet<String>>,
    /// The keywords in the client's text that Confluent's registry sees, and their forms.
    compared: Vec<&'static str>,
    kinds: Vec<form::Kind>,
    /// From draft 2019-09 on, Confluent's registry ignores a default of null.
    has_default: bool,
    has_any_default: bool,
    /// Whether it has a title, a description or a default.
    is_annotated: bool,
    /// Whether `connect.type` is `bytes`.
    is_connect_bytes: bool,
    /// Whether `items` was an empty list, so that the child `items` was `additionalItems`.
    has_empty_tuple: bool,
    /// The steps for checking a value against `assertions` and the names in `children`.
    weight: usize,
}

impl JsonSchema {
    pub(crate) fn parse(json: &Json, imports: &[Import]) -> Result<JsonSchema, SchemaError> {
        let parse = |it: &Import| Json::parse(it.text).map_err(|error| error.in_import(it.name));
        let imported = imports.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let files = imports.iter().map(|import| import.name).zip(&imported);
        let read = |draft, follows_embedded, patterns: &Patterns| {
            let resources = Resources::new(json, files.clone(), draft, follows_embedded)?;
            build(&resources, patterns).map(|built| (built, resources.is_modern))
        };
        // Stored schemas may have flaws that only the draft of an embedded resource reveals.
        let read = |draft, patterns: &Patterns| {
            read(draft, true, patterns).or_else(|error| {
                match has_embedded_draft(json, 0)
                    || imported.iter().any(|it| has_embedded_draft(it, 0))
                {
                    true => read(draft, false, patterns),
                    false => Err(error),
                }
            })
        };
        let ((graph, usual), is_modern) = read(Draft::V7, &Patterns::default())?;
        // A serializer accepts no record of a schema that is invalid in its draft.
        let other = |draft| Some((draft, read(draft, &graph.patterns).ok()?.0 .1));
        let others =
            [Draft::V2019_09, Draft::V2020_12].into_iter().filter(|_| graph.depends_on_default);
        let validator = Validator { usual, others: others.filter_map(other).collect() };
        let mut identity = json.clone();
        identity.replace_numbers(|it| json::Value::Number(scientific(it).unwrap_or(it.into())));
        let fingerprint = crate::fingerprint(Format::Json, &identity.compact(true));
        Ok(JsonSchema {
            fingerprint,
            is_modern,
            root: graph.root,
            nodes: graph.nodes,
            patterns: graph.patterns,
            validator,
        })
    }
}

fn build<'a>(
    resources: &Resources<'a>,
    patterns: &Patterns,
) -> Result<(Graph<'a>, Rules), SchemaError> {
    let build = |follows_anchors| {
        let graph = Graph::build(resources, follows_anchors, patterns.clone())?;
        Rules::new(&graph).map(|rules| (graph, rules))
    };
    // Stored schemas may have flaws that only a dynamic reference reaches.
    match build(true) {
        Err(_) if !resources.dynamic.is_empty() => build(false),
        built => built,
    }
}

fn has_embedded_draft(json: &Json, depth: usize) -> bool {
    let members = json.as_object().into_iter().flatten().map(|(_, it)| it);
    let mut inner = members.chain(json.as_array().into_iter().flatten());
    (depth > 0 && json.get("$schema").is_some())
        || inner.any(|it| has_embedded_draft(it, depth + 1))
}

/// Normalizes a number, because clients reformat it: Java sends `1e3` as `1E+3`.
/// `5.0` stays distinct from `5`, because Java accepts only the latter as a length.
fn scientific(number: &str) -> Option<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
    let digits = [whole, fraction].concat();
    let digits = digits.trim_start_matches(['-', '0']);
    let significant = digits.trim_end_matches('0');
    let sign = if whole.starts_with('-') { "-" } else { "" };
    Some(match (digits, exponent) {
        ("", 0) => "0".to_string(),
        ("", _) => "0.0".to_string(),
        (_, 0) => format!("{sign}{digits}"),
        _ => {
            format!("{sign}{significant}e{}", exponent + (digits.len() - significant.len()) as i64)
        }
    })
}

impl Node {
    /// The subschema of a keyword that has only one.
    fn child(&self, keyword: &str) -> Option<usize> {
        self.named(keyword, "")
    }

    fn named(&self, keyword: &str, name: &str) -> Option<usize> {
        self.children.get(keyword)?.get(name).copied()
    }

    fn each<'a>(&'a self, keyword: &str) -> impl Iterator<Item = (&'a str, usize)> + use<'a> {
        self.children.get(keyword).into_iter().flatten().map(|(name, id)| (name.as_str(), *id))
    }

    /// The subschema for the item of an array at `position`.
    fn item(&self, position: usize) -> usize {
        let prefix = self.children.get("prefixItems").and_then(|items| items.get_index(position));
        prefix.map(|(_, id)| *id).or(self.child("items")).unwrap_or(ANYTHING)
    }
}
