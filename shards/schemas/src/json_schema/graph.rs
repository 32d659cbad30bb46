//! Builds the nodes of all subschemas that a JSON schema can reach, in the terms of draft 2020-12.
//!
//! A queue replaces recursion, so references may form chains and cycles. Keywords that the file's
//! draft does not have are ignored, as are those beside a `$ref` before draft 2019-09.
//! `$recursiveRef` and `$dynamicRef` are resolved like `$ref`, and their other targets are noted for
//! validation.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_json::json;
use url::Url;

use super::draft::Draft::{self, V2019_09, V2020_12, V4, V6, V7};
use super::form::{grouped_keywords, kinds};
use super::pattern::Patterns;
use super::resources::{Place, Resources};
use super::{Node, ANYTHING, NOTHING};
use crate::json::{Json, Value};
use crate::limits::{at_most, check_depth, Steps};
use crate::SchemaError;

/// The most subschemas and references together.
const LINKS_MAX: usize = 7500;

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Assertion,
    /// An assertion that is a list of strings, or one string.
    Strings,
    One,
    List,
    Named,
}

/// The keywords that need no translation, each with the draft that introduced it.
const KEYWORDS: &[(Draft, Shape, &[&str])] = &[
    (V4, Shape::Assertion, &["enum", "format", "pattern", "uniqueItems", "multipleOf"]),
    (V4, Shape::Assertion, &["maximum", "exclusiveMaximum", "minimum", "exclusiveMinimum"]),
    (V4, Shape::Assertion, &["maxLength", "minLength", "maxItems", "minItems"]),
    (V4, Shape::Assertion, &["maxProperties", "minProperties"]),
    (V4, Shape::Strings, &["type", "required"]),
    (V4, Shape::One, &["not", "items", "additionalProperties"]),
    (V4, Shape::List, &["allOf", "anyOf", "oneOf"]),
    (V4, Shape::Named, &["properties", "patternProperties"]),
    (V6, Shape::Assertion, &["const"]),
    (V6, Shape::One, &["contains", "propertyNames"]),
    (V7, Shape::One, &["if", "then", "else"]),
    (V2019_09, Shape::Assertion, &["maxContains", "minContains"]),
    (V2019_09, Shape::One, &["unevaluatedItems", "unevaluatedProperties"]),
    (V2019_09, Shape::Named, &["dependentSchemas"]),
    (V2020_12, Shape::List, &["prefixItems"]),
];

/// Looks a keyword of `draft` up.
fn keyword(name: &str, draft: Draft) -> Option<(&'static str, Shape)> {
    let mut known = KEYWORDS.iter().filter(|(since, ..)| *since <= draft);
    known.find_map(|(_, shape, names)| Some((*names.iter().find(|it| **it == name)?, *shape)))
}

/// Whether draft 7 ignores a keyword of this subschema that a later draft applies.
fn has_later_keyword(json: &Json) -> bool {
    let has_reference = json.get("$ref").is_some();
    json.as_object().into_iter().flatten().any(|(name, _)| {
        ["dependentRequired", "$recursiveRef", "$dynamicRef"].contains(&name.as_str())
            || has_reference && name == "dependencies"
            || keyword(name, V2020_12).is_some() && (has_reference || keyword(name, V7).is_none())
    })
}

type Built<T> = Result<T, SchemaError>;

pub(super) struct Graph<'a> {
    pub(super) root: usize,
    pub(super) nodes: Vec<Node>,
    pub(super) patterns: Patterns,
    /// For each node, its source and its depth below the root or a reference.
    pub(super) places: Vec<(Place<'a>, usize)>,
    /// For each node, the number of its resource.
    pub(super) resources: Vec<usize>,
    /// The nodes with a dynamic reference that has several targets: those, each with its resource.
    /// `None` if one is invalid.
    pub(super) dynamic: BTreeMap<usize, Option<Vec<(usize, usize)>>>,
    /// The nodes that refer to a metaschema, which is not here.
    pub(super) unchecked: BTreeSet<usize>,
    /// Whether the readings with a later draft apply other keywords.
    pub(super) depends_on_default: bool,
    /// Whether it has `dependencies` where a reading may drop it.
    pub(super) has_dependencies: bool,
    follows_anchors: bool,
    /// The numbers of the resources.
    numbers: BTreeMap<Rc<Url>, usize>,
    /// The nodes by the address of their JSON.
    known: BTreeMap<*const Json, usize>,
    links: usize,
    steps: Steps,
}

impl<'a> Graph<'a> {
    /// Without `follows_anchors`, it lacks the subschemas that only a dynamic reference reaches. `patterns` are
    /// those that are compiled already.
    pub(super) fn build(
        resources: &Resources<'a>,
        follows_anchors: bool,
        patterns: Patterns,
    ) -> Built<Graph<'a>> {
        let nothing = Node {
            children: [("not", [(String::new(), ANYTHING)].into())].into(),
            ..Node::default()
        };
        let mut graph = Graph {
            root: ANYTHING,
            nodes: vec![Node::default(), nothing],
            patterns,
            places: vec![(resources.root.clone(), 0); 2],
            resources: vec![usize::MAX; 2],
            dynamic: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            depends_on_default: false,
            has_dependencies: false,
            follows_anchors,
            numbers: BTreeMap::new(),
            known: BTreeMap::new(),
            links: 0,
            steps: Steps::default(),
        };
        graph.root = graph.enqueue(resources.root.clone(), 1)?;
        while let Some((place, depth)) = graph.places.get(graph.nodes.len()).cloned() {
            let node = Builder { graph: &mut graph, place, depth, node: Node::default() };
            let node = node.build(resources)?;
            graph.nodes.push(node);
        }
        Ok(graph)
    }

    fn enqueue(&mut self, place: Place<'a>, depth: usize) -> Built<usize> {
        check_depth(depth)?;
        self.links += 1;
        at_most(self.links, LINKS_MAX, "subschemas and references")?;
        match place.json.value {
            Value::Bool(accepts) => return Ok(if accepts { ANYTHING } else { NOTHING }),
            Value::Object(_) => {}
            _ => return Err(place.invalid("a schema must be an object or a boolean")),
        }
        let id = *self.known.entry(place.json).or_insert(self.places.len());
        if id == self.places.len() {
            let resource = self.resource(&place);
            self.resources.push(resource);
            self.places.push((place, depth));
        }
        Ok(id)
    }

    fn resource(&mut self, place: &Place<'a>) -> usize {
        let next = self.numbers.len();
        *self.numbers.entry(place.base.clone()).or_insert(next)
    }
}

struct Builder<'a, 'b> {
    graph: &'b mut Graph<'a>,
    place: Place<'a>,
    depth: usize,
    node: Node,
}

impl<'a> Builder<'a, '_> {
    fn build(mut self, resources: &Resources<'a>) -> Built<Node> {
        let (json, draft) = (self.place.json, self.place.draft);
        self.graph.depends_on_default |= !self.place.names_draft && has_later_keyword(json);
        self.graph.has_dependencies |=
            json.get("dependencies").is_some() && (draft >= V2019_09 || !self.place.names_draft);
        let is_dropped = |name: &str| {
            name == "dependencies" && draft >= V2019_09 && resources.drops_dependencies
        };
        if draft >= V2019_09 || json.get("$ref").is_none() {
            for (name, value) in
                json.as_object().into_iter().flatten().filter(|it| !is_dropped(it.0))
            {
                self.member(name, value, resources.is_modern)?;
            }
        }
        for (since, name) in [(V4, "$ref"), (V2019_09, "$recursiveRef"), (V2020_12, "$dynamicRef")]
        {
            if let Some(reference) = json.get(name).filter(|_| since <= draft) {
                let target = self.target(resources, reference)?;
                if name != "$ref" {
                    self.note_other_targets(resources, reference, target)?;
                }
                self.node.children.entry("allOf").or_default().insert(name.to_string(), target);
            }
        }
        self.prepare_comparison(resources.is_modern);
        let mut node = self.node;
        let names = node.children.values().flatten().map(|(name, _)| 8 + name.len());
        let assertions = node.assertions.values().map(|it| it.to_string().len());
        node.weight = 1 + names.chain(assertions).sum::<usize>() / 128;
        self.graph.steps.spend(8 * node.weight)?;
        Ok(node)
    }

    /// Notes what the rules of compatibility need besides the keywords' meaning.
    fn prepare_comparison(&mut self, is_modern: bool) {
        let Place { json, draft, .. } = self.place;
        let node = &mut self.node;
        let is_compared = |name: &&str| match *name {
            "format" | "dependencies" | "additionalItems" => !is_modern,
            "then" | "else" if is_modern => false,
            "properties" | "patternProperties" if is_modern => node.children.contains_key(name),
            "dependentRequired" => is_modern,
            _ => keyword(name, if is_modern { draft } else { draft.min(V7) }).is_some(),
        };
        let written = grouped_keywords().filter(|name| json.get(name).is_some());
        node.compared = written.filter(is_compared).collect();
        node.kinds = kinds(node, is_modern && draft >= V2019_09);
        let values = node.assertions.get("enum").and_then(|it| it.as_array());
        node.values = values.into_iter().flatten().map(|it| it.to_string()).collect();
        let constant = node.assertions.get("const").map(|it| [it.to_string()].into());
        node.listed = constant.or(values.map(|_| node.values.clone()));
        node.has_any_default = json.get("default").is_some();
        node.has_default =
            json.get("default").is_some_and(|it| !(is_modern && matches!(it.value, Value::Null)));
        node.is_annotated =
            node.has_default || json.get("title").or(json.get("description")).is_some();
        node.is_connect_bytes = json.get("connect.type").and_then(Json::as_str) == Some("bytes");
        node.has_empty_tuple =
            json.get("items").and_then(Json::as_array).is_some_and(<[_]>::is_empty);
    }

    fn member(&mut self, name: &str, value: &'a Json, is_modern: bool) -> Built<()> {
        let (json, draft) = (self.place.json, self.place.draft);
        let has_tuples = draft < V2020_12 || !is_modern;
        let is_tuple = has_tuples && json.get("items").and_then(Json::as_array).is_some();
        let (name, shape) = match name {
            "items" if is_tuple => ("prefixItems", Shape::List),
            "additionalItems" if is_tuple => ("items", Shape::One),
            "dependencies" => return self.dependencies(value),
            "dependentRequired" if draft >= V2019_09 => return self.dependencies(value),
            _ => match keyword(name, draft) {
                Some(known) => known,
                None => return Ok(()),
            },
        };
        match (shape, &value.value) {
            (Shape::Strings, Value::Array(items)) => {
                self.node.assertions.insert(name.to_string(), self.strings(name, items)?);
                Ok(())
            }
            (Shape::Assertion | Shape::Strings, _) => {
                if let ("pattern", Some(pattern)) = (name, value.as_str()) {
                    self.graph.patterns.add(pattern, &self.place.inner(value))?;
                }
                self.node.assertions.insert(name.to_string(), value.to_serde());
                Ok(())
            }
            (Shape::One, _) => self.child(name, "", value),
            (Shape::List, Value::Array(items)) => {
                if items.is_empty() && ["anyOf", "oneOf"].contains(&name) {
                    self.node.children.entry(name).or_default().insert("0".to_string(), NOTHING);
                }
                let mut items = items.iter().enumerate();
                items.try_for_each(|(position, item)| self.child(name, &position.to_string(), item))
            }
            (Shape::Named, Value::Object(members)) => {
                members.iter().try_for_each(|(key, member)| self.child(name, key, member))
            }
            (Shape::List, _) => Err(self.invalid(value, name, "an array of schemas")),
            (Shape::Named, _) => Err(self.invalid(value, name, "an object")),
        }
    }

    fn dependencies(&mut self, value: &'a Json) -> Built<()> {
        let members =
            value.as_object().ok_or_else(|| self.invalid(value, "dependencies", "an object"))?;
        for (name, dependency) in members {
            let Some(names) = dependency.as_array() else {
                self.child("dependentSchemas", name, dependency)?;
                continue;
            };
            let names = self.strings(name, names)?;
            let required = self.node.assertions.entry("dependentRequired").or_insert(json!({}));
            required[name] = names;
        }
        Ok(())
    }

    fn child(&mut self, keyword: &'static str, key: &str, json: &'a Json) -> Built<()> {
        let place = self.place.inner(json);
        if keyword == "patternProperties" {
            self.graph.patterns.add(key, &place)?;
        }
        let id = self.graph.enqueue(place, self.depth + 1)?;
        self.node.children.entry(keyword).or_default().insert(key.to_string(), id);
        Ok(())
    }

    fn target(&mut self, resources: &Resources<'a>, json: &'a Json) -> Built<usize> {
        let reference = json.as_str().ok_or_else(|| self.invalid(json, "$ref", "a string"))?;
        self.graph.steps.spend(reference.len())?;
        match resources.resolve(&self.place, reference) {
            Some(target) => self.graph.enqueue(target, 1),
            // A value that is itself a schema is not validated.
            None if is_in_metaschema(reference) => {
                self.graph.unchecked.insert(self.graph.nodes.len());
                Ok(ANYTHING)
            }
            None => Err(self.place.inner(json).invalid(format_args!(
                "the $ref {reference:?} is unknown: define it, or add a reference with this name"
            ))),
        }
    }

    /// A reference is dynamic only if it names the dynamic anchor of its target.
    fn note_other_targets(
        &mut self,
        resources: &Resources<'a>,
        json: &Json,
        id: usize,
    ) -> Built<()> {
        let name = json.as_str().and_then(|it| it.split_once('#')).map(|it| it.1);
        let anchor = self.graph.places[id].0.dynamic_anchor().filter(|it| Some(*it) == name);
        let places = anchor.and_then(|it| resources.dynamic.get(it)).filter(|it| it.len() > 1);
        let (Some(places), graph) = (places, &mut *self.graph) else { return Ok(()) };
        let follows = graph.follows_anchors;
        let target = |it: &Place<'a>| Ok((graph.resource(it), graph.enqueue(it.clone(), 1)?));
        let targets = follows.then(|| places.iter().map(target).collect::<Built<_>>());
        graph.dynamic.insert(graph.nodes.len(), targets.transpose()?);
        Ok(())
    }

    /// Drops repetitions, which Confluent's registry accepts and the metaschema does not.
    fn strings(&self, name: &str, items: &'a [Json]) -> Built<serde_json::Value> {
        let string =
            |it: &'a Json| it.as_str().ok_or_else(|| self.invalid(it, name, "an array of strings"));
        Ok(items.iter().map(string).collect::<Built<BTreeSet<_>>>()?.into_iter().collect())
    }

    fn invalid(&self, json: &'a Json, name: &str, expected: &str) -> SchemaError {
        self.place.inner(json).invalid(format_args!("{name:?} must be {expected}"))
    }
}

fn is_in_metaschema(reference: &str) -> bool {
    let address = reference.split('#').next().unwrap_or_default();
    let parent = address.split_once("/meta/").map(|(draft, _)| format!("{draft}/schema"));
    Draft::from_url(parent.as_deref().unwrap_or(address)).is_some()
}
