//! Checks a schema against the metaschema, and records against the schema, with boon.
//!
//! boon cannot be interrupted, and alternatives can make it take exponential time. So a record
//! first goes through a dry run that visits every subschema that boon might, and counts the steps.
//! `format` is an annotation, as in draft 2020-12.

use boon::{
    CompileError, Compiler, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError,
};
use indexmap::IndexSet;
use serde_json::{json, Map, Value};

use super::graph::{keyword, Graph, Shape};
use super::keywords::is_multiple;
use super::pattern::Patterns;
use super::{JsonSchema, Node, ANYTHING, NOTHING};
use crate::checker::JSON_STEP;
use crate::json::{self, Json};
use crate::limits::{at_most, check_depth, Exceeded, Steps, DEPTH_MAX};
use crate::walk::SLICE_STEPS;
use crate::{DataError, SchemaError};

const URL: &str = "schema:///flat";
/// A level of a record often takes a property, an alternative and a reference. Without
/// optimisation, boon needs 20 KiB of stack for each.
const RECURSION_MAX: usize = if cfg!(debug_assertions) { 72 } else { 3 * DEPTH_MAX };

pub(super) struct Compiled {
    schemas: Schemas,
    root: SchemaIndex,
}

pub(super) fn compile(graph: &Graph) -> Result<Compiled, SchemaError> {
    let mut shared = IndexSet::new();
    let nodes = graph.nodes.iter().map(|node| flatten(node, &graph.patterns, &mut shared));
    let mut nodes: Map<_, _> = nodes.enumerate().map(|(id, node)| (id.to_string(), node)).collect();
    nodes.insert(NOTHING.to_string(), false.into());
    nodes.extend(
        shared.iter().enumerate().map(|(at, it)| (format!("p{at}"), json!({ "pattern": it }))),
    );
    let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
    // The default loader reads files.
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler.set_default_draft(boon::Draft::V2020_12);
    let document = Value::Object([("$defs".to_string(), nodes.into())].into_iter().collect());
    compiler.add_resource(URL, document).map_err(|error| explain(graph, error))?;
    let mut compile = |id: usize| {
        compiler
            .compile(&format!("{URL}#/$defs/{id}"), &mut schemas)
            .map_err(|it| explain(graph, it))
    };
    // boon searches its queue linearly, and leaves first keep that queue short.
    (0..graph.nodes.len()).rev().try_for_each(|id| compile(id).map(drop))?;
    let root = compile(graph.root)?;
    Ok(Compiled { schemas, root })
}

/// A `pattern` becomes a reference to its position in `shared`, so that boon compiles it once.
fn flatten<'a>(node: &Node, patterns: &'a Patterns, shared: &mut IndexSet<&'a str>) -> Value {
    let link = |id: usize| match id {
        ANYTHING | NOTHING => Value::Bool(id == ANYTHING),
        _ => json!({ "$ref": format!("#/$defs/{id}") }),
    };
    let mut flat = translate_bounds(node.assertions.clone());
    for name in node.children.keys() {
        let children = node.each(name);
        let value = match keyword(name, boon::Draft::V2020_12) {
            _ if *name == "patternProperties" => {
                children.filter_map(|(it, id)| Some((patterns.translated(it)?, link(id)))).collect()
            }
            Some((_, Shape::List)) => children.map(|(_, id)| link(id)).collect(),
            Some((_, Shape::Named)) => children.map(|(key, id)| (key, link(id))).collect(),
            _ => link(node.child(name).unwrap_or(ANYTHING)),
        };
        flat.insert(name.to_string(), value);
    }
    // Without all patterns, it is unknown which properties are additional.
    if node.each("patternProperties").any(|(it, _)| patterns.translated(it).is_none()) {
        flat.insert("additionalProperties".to_string(), true.into());
    }
    if let Some(pattern) = node.assertions.get("pattern").and_then(Value::as_str) {
        flat.remove("pattern");
        if let Some(translated) = patterns.translated(pattern) {
            let position = shared.insert_full(translated).0;
            flat.insert("$ref".to_string(), format!("#/$defs/p{position}").into());
        }
    }
    flat.into()
}

fn translate_bounds(mut assertions: Map<String, Value>) -> Map<String, Value> {
    // In draft 4, these are flags on the other bound.
    for (flag, bound) in [("exclusiveMaximum", "maximum"), ("exclusiveMinimum", "minimum")] {
        if let Some(is_exclusive) = assertions.get(flag).and_then(Value::as_bool) {
            assertions.remove(flag);
            let moved = is_exclusive.then(|| assertions.remove(bound)).flatten();
            assertions.extend(moved.map(|bound| (flag.to_string(), bound)));
        }
    }
    // Confluent's registry accepts negative counts, and the metaschema does not.
    for (name, value) in &mut assertions {
        let is_count =
            matches!(name.get(3..), Some("Length" | "Items" | "Properties" | "Contains"));
        if is_count && value.as_i64().is_some_and(i64::is_negative) {
            *value = 0.into();
        }
    }
    assertions
}

/// Traces an error in the flat document back to the client's text.
fn explain(graph: &Graph, error: CompileError) -> SchemaError {
    let CompileError::ValidationError { src, .. } = &error else {
        return SchemaError::invalid(None, error);
    };
    let cause = deepest(src);
    let location = cause.instance_location.to_string();
    let mut tokens = location.split('/').skip(2);
    let id = tokens.next().and_then(|id| id.parse().ok()).unwrap_or(ANYTHING);
    let (place, name) = (&graph.places[id].0, tokens.next().unwrap_or_default());
    let place = place.json.get(name).map_or(place.clone(), |json| place.inner(json));
    place.invalid(format_args!("{name:?} is invalid: {}", cause.kind))
}

/// The first of the causes that lie deepest in the value.
fn deepest<'a, 's, 'v>(error: &'a ValidationError<'s, 'v>) -> &'a ValidationError<'s, 'v> {
    let causes = error.causes.iter().rev().map(deepest);
    causes.max_by_key(|cause| cause.instance_location.tokens.len()).unwrap_or(error)
}

impl JsonSchema {
    pub(crate) fn validate(&self, json: &Json) -> Result<(), DataError> {
        self.validate_within(json, &mut Steps::default())
    }

    pub(crate) fn validate_within(&self, json: &Json, steps: &mut Steps) -> Result<(), DataError> {
        let slice = steps.spent() / (SLICE_STEPS / JSON_STEP);
        DryRun { schema: self, steps, recursion: 0, slice }.visit(self.root, json, 1)?;
        let value = json.to_serde();
        let Err(mut error) = self.compiled.schemas.validate(&value, self.compiled.root) else {
            return Ok(());
        };
        if !confirm(&mut error) {
            return Ok(());
        }
        let cause = deepest(&error);
        let tokens = cause.instance_location.tokens.iter().rev();
        Err(tokens.fold(DataError::invalid(&cause.kind), |error, token| match token {
            boon::InstanceToken::Prop(name) => error.within(name),
            boon::InstanceToken::Item(position) => error.within(position),
        }))
    }
}

/// boon divides in binary, where 19.99 is no multiple of 0.01. This removes such causes, and
/// returns whether the error still holds.
fn confirm(error: &mut ValidationError) -> bool {
    let before = error.causes.len();
    error.causes.retain_mut(confirm);
    let removed = before - error.causes.len();
    match &error.kind {
        ErrorKind::MultipleOf { got, want } => !is_multiple(got, want),
        ErrorKind::AnyOf | ErrorKind::Contains => removed == 0,
        ErrorKind::OneOf(None) => removed != 1,
        ErrorKind::MinContains { got, want } => got.len() + removed < *want,
        _ => removed == 0 || removed < before,
    }
}

struct DryRun<'a> {
    schema: &'a JsonSchema,
    steps: &'a mut Steps,
    recursion: usize,
    /// The thread yields when this changes, as with [`crate::Budget::yielding`].
    slice: usize,
}

impl DryRun<'_> {
    fn visit(&mut self, id: usize, json: &Json, depth: usize) -> Result<(), Exceeded> {
        let (node, patterns) = (&self.schema.nodes[id], &self.schema.patterns);
        check_depth(depth)?;
        let slice = self.steps.spent() / (SLICE_STEPS / JSON_STEP);
        if std::mem::replace(&mut self.slice, slice) != slice {
            std::thread::yield_now();
        }
        self.recursion += 1;
        at_most(self.recursion, RECURSION_MAX, "levels of subschemas for one value")?;
        // An error holds its whole path.
        self.steps.spend(node.weight + 1 + depth / 4 + node.assertions.len() / 2)?;
        for keyword in ["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas"]
        {
            node.each(keyword).try_for_each(|(_, id)| self.visit(id, json, depth))?;
        }
        match &json.value {
            json::Value::String(text) => {
                self.steps.spend(text.len() / 128)?;
                if let Some(pattern) = node.assertions.get("pattern").and_then(Value::as_str) {
                    patterns.matches(pattern, text, self.steps)?;
                }
            }
            json::Value::Array(items) => self.visit_array(node, json, items, depth + 1)?,
            json::Value::Object(members) => {
                members
                    .iter()
                    .try_for_each(|(name, it)| self.visit_member(node, name, it, depth + 1))?;
            }
            _ => {}
        }
        self.recursion -= 1;
        Ok(())
    }

    fn visit_array(
        &mut self,
        node: &Node,
        array: &Json,
        items: &[Json],
        depth: usize,
    ) -> Result<(), Exceeded> {
        self.steps.spend(items.len() / 8)?;
        if node.assertions.get("uniqueItems") == Some(&Value::Bool(true)) {
            // boon's hash ignores how arrays nest, so all items that have arrays may collide.
            let text = array.compact(false);
            let colliding = items.len().min(text.matches('[').count());
            self.steps.spend(text.len() / 8 + text.len().saturating_mul(colliding) / 512)?;
        }
        for (position, item) in items.iter().enumerate() {
            let ids =
                [Some(node.item(position)), node.child("contains"), node.child("unevaluatedItems")];
            for id in ids.into_iter().flatten().filter(|id| *id != ANYTHING) {
                self.visit(id, item, depth)?;
            }
        }
        Ok(())
    }

    fn visit_member(
        &mut self,
        node: &Node,
        name: &str,
        json: &Json,
        depth: usize,
    ) -> Result<(), Exceeded> {
        self.steps.spend_on(name)?;
        let mut ids = self.schema.property(node, name, self.steps)?;
        ids.extend(node.child("unevaluatedProperties"));
        ids.into_iter().try_for_each(|id| self.visit(id, json, depth))?;
        let Some(id) = node.child("propertyNames") else { return Ok(()) };
        self.visit(id, &Json { line: json.line, value: json::Value::String(name.into()) }, depth)
    }
}
