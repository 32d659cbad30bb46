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
use std::sync::{Arc, OnceLock};

use indexmap::IndexMap;
use serde_json::{Map, Value};

use crate::json::{self, Json};
use crate::{DataError, Format, Import, SchemaError};
use graph::Graph;
use pattern::{Patterns, Variants};
use reading::Keywords;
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
    /// Those of the default reading.
    rules: Arc<Rules>,
    /// As in [`Graph`].
    depends_on_default: bool,
    has_dependencies: bool,
    /// They are kept only if one of those two is set.
    files: Option<Files>,
    /// Most schemas are parsed only to be stored or compared, and never need it.
    validator: OnceLock<Validator>,
}

struct Files {
    root: Json,
    /// Each with the name of its reference.
    imports: Vec<(String, Json)>,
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
    pub(crate) fn parse(json: Json, imports: &[Import]) -> Result<JsonSchema, SchemaError> {
        let parse = |it: &Import| match Json::parse(it.text) {
            Ok(json) => Ok((it.name.to_owned(), json)),
            Err(error) => Err(error.in_import(it.name)),
        };
        let imports = imports.iter().map(parse).collect::<Result<_, _>>()?;
        let mut identity = json.clone();
        identity.replace_numbers(|it| json::Value::Number(scientific(it).unwrap_or(it.into())));
        let fingerprint = crate::fingerprint(Format::Json, &identity.compact(true));
        let files = Files { root: json, imports };
        let Read { graph, rules, is_modern } = files.read(Keywords::USUAL, &Patterns::default())?;
        let Graph { root, nodes, patterns, depends_on_default, has_dependencies, .. } = graph;
        Ok(JsonSchema {
            fingerprint,
            is_modern,
            root,
            nodes,
            patterns,
            rules: Arc::new(rules),
            depends_on_default,
            has_dependencies,
            files: (depends_on_default || has_dependencies).then_some(files),
            validator: OnceLock::new(),
        })
    }

    /// The first call builds the other readings.
    pub(crate) fn validate(&self, record: &[u8]) -> Result<(), DataError> {
        self.validator.get_or_init(|| self.new_validator()).validate(record)
    }

    pub(crate) fn new_validator(&self) -> Validator {
        let (mut patterns, mut others) = (self.patterns.clone(), Vec::new());
        let mut has_dependencies = self.has_dependencies;
        // Python's comes last, because only a later draft may reach a `dependencies`.
        for keywords in [Keywords::JAVASCRIPT, Keywords::GO, Keywords::PYTHON] {
            let differs = match keywords.drops_dependencies {
                true => has_dependencies,
                false => self.depends_on_default,
            };
            let Some(files) = self.files.as_ref().filter(|_| differs) else { continue };
            // A serializer accepts no record of a schema that is invalid in its draft.
            let Ok(Read { graph, rules, .. }) = files.read(keywords, &patterns) else { continue };
            has_dependencies |= graph.has_dependencies;
            patterns = graph.patterns;
            others.push((keywords, rules));
        }
        let (variants, patterns_bytes) = (Variants::new(&patterns), patterns.size_bytes());
        Validator { usual: self.rules.clone(), others, variants, patterns_bytes }
    }
}

struct Read<'a> {
    graph: Graph<'a>,
    rules: Rules,
    is_modern: bool,
}

impl Files {
    /// `patterns` are those that are compiled already.
    fn read(&self, keywords: Keywords, patterns: &Patterns) -> Result<Read<'_>, SchemaError> {
        let imports = self.imports.iter().map(|(name, json)| (name.as_str(), json));
        let read = |follows_embedded| {
            let resources = Resources::new(&self.root, imports.clone(), keywords, follows_embedded);
            build(&resources?, patterns)
        };
        let mut files = imports.clone().map(|it| it.1).chain([&self.root]);
        // Stored schemas may have flaws that only the draft of an embedded resource reveals.
        match read(true) {
            Err(_) if files.any(|it| has_embedded_draft(it, 0)) => read(false),
            read => read,
        }
    }
}

fn build<'a>(resources: &Resources<'a>, patterns: &Patterns) -> Result<Read<'a>, SchemaError> {
    let build = |follows_anchors| {
        let graph = Graph::build(resources, follows_anchors, patterns.clone())?;
        Rules::new(&graph).map(|rules| Read { graph, rules, is_modern: resources.is_modern })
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
