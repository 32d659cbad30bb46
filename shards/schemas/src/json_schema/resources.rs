//! Finds the target of a `$ref` among a schema and its imports.
//!
//! A reference matches an `$id`, an anchor, or the name of an import, either as written or relative
//! to the referring file. URLs are only names here; nothing is ever fetched.

use std::collections::BTreeMap;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use url::Url;

use super::draft::Draft;
use super::reading::Keywords;
use crate::json::{Json, Value};
use crate::limits::{at_most, check_name, NAME_MAX_BYTES};
use crate::SchemaError;

/// The base of files that have no `$id`.
const BASE: &str = "schema:///";
const IDS_MAX: usize = 40_000;
/// The keywords whose values are data, in which `$id` means nothing.
const DATA: [&str; 4] = ["const", "default", "enum", "examples"];

/// A JSON value, with what is needed to read it as a schema.
#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) json: &'a Json,
    pub(super) draft: Draft,
    /// Otherwise its file has the default.
    pub(super) names_draft: bool,
    /// Whether a resource within it may name another draft.
    follows_embedded: bool,
    /// The name of the import, or `None` in the root.
    file: Option<&'a str>,
    /// The URL of the resource that it belongs to.
    pub(super) base: Rc<Url>,
    /// The same, if its own `$id` is ignored.
    outer_base: Rc<Url>,
}

impl<'a> Place<'a> {
    /// A value within this one.
    pub(super) fn inner(&self, json: &'a Json) -> Place<'a> {
        let mut place = Place { json, outer_base: self.base.clone(), ..self.clone() };
        let has_id = json.get("$id").or(json.get("id")).is_some_and(|it| it.as_str().is_some());
        if let Some(own) = draft(json).filter(|_| has_id && self.follows_embedded) {
            (place.draft, place.names_draft) = (own, true);
        }
        if let Some(url) = place.id().and_then(|id| self.join(id.split('#').next()?)) {
            place.base = Rc::new(url);
        }
        place
    }

    pub(super) fn invalid(&self, reason: impl std::fmt::Display) -> SchemaError {
        let error = self.json.invalid(reason);
        self.file.map_or(error.clone(), |name| error.in_import(name))
    }

    /// The name is empty for a `$recursiveAnchor`.
    pub(super) fn dynamic_anchor(&self) -> Option<&'a str> {
        match self.json.get("$recursiveAnchor").map(|it| &it.value) {
            Some(Value::Bool(true)) => Some(""),
            _ => self.json.get("$dynamicAnchor")?.as_str(),
        }
    }

    fn id(&self) -> Option<&'a str> {
        let old = self.json.get("id").filter(|_| self.draft == Draft::V4);
        old.or(self.json.get("$id"))?.as_str().filter(|id| id.len() <= NAME_MAX_BYTES)
    }

    fn join(&self, reference: &str) -> Option<Url> {
        check_name(reference).ok()?;
        self.base.join(reference).ok().filter(|url| check_name(url.as_str()).is_ok())
    }
}

pub(super) struct Resources<'a> {
    pub(super) root: Place<'a>,
    /// Whether the root names draft 2019-09 or 2020-12, and not just the latest draft.
    pub(super) is_modern: bool,
    pub(super) drops_dependencies: bool,
    by_name: BTreeMap<&'a str, Place<'a>>,
    /// The URL of an anchor has a fragment.
    by_url: BTreeMap<String, Place<'a>>,
    /// The places with a dynamic anchor, by its name.
    pub(super) dynamic: BTreeMap<&'a str, Vec<Place<'a>>>,
    ids: usize,
}

impl<'a> Resources<'a> {
    pub(super) fn new(
        json: &'a Json,
        imports: impl Iterator<Item = (&'a str, &'a Json)>,
        Keywords { default, drops_dependencies }: Keywords,
        follows_embedded: bool,
    ) -> Result<Resources<'a>, SchemaError> {
        let base = Rc::new(Url::parse(BASE).expect("the constant is a URL"));
        let outside = Place {
            json,
            draft: draft(json).unwrap_or(default),
            names_draft: draft(json).is_some(),
            follows_embedded,
            file: None,
            outer_base: base.clone(),
            base,
        };
        let root = outside.inner(json);
        let dialect = json.get("$schema").and_then(Json::as_str).unwrap_or_default();
        let mut resources = Resources {
            is_modern: draft(json) >= Some(Draft::V2019_09) && dialect.contains("/draft/"),
            drops_dependencies,
            root: root.clone(),
            by_name: BTreeMap::new(),
            by_url: BTreeMap::new(),
            dynamic: BTreeMap::new(),
            ids: 0,
        };
        resources.add(root.base.as_str(), &root);
        resources.scan(&root)?;
        for (name, json) in imports {
            let name = name.trim_end_matches('#');
            let base = root.join(name).or(outside.join(name)).map_or(outside.base.clone(), Rc::new);
            let file = Place {
                json,
                draft: draft(json).unwrap_or(default),
                names_draft: draft(json).is_some(),
                file: Some(name),
                base: base.clone(),
                ..outside.clone()
            };
            let file = file.inner(json);
            resources.add(base.as_str(), &file);
            resources.scan(&file)?;
            resources.by_name.insert(name, file);
        }
        Ok(resources)
    }

    pub(super) fn resolve(&self, from: &Place<'a>, reference: &str) -> Option<Place<'a>> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        let url =
            if address.is_empty() { Some(Url::clone(&from.base)) } else { from.join(address) };
        // Before draft 2019-09, an `$id` beside the reference should not count, but some rely on it.
        let is_old = from.draft < Draft::V2019_09 && !address.is_empty();
        let outer = Place { base: from.outer_base.clone(), ..from.clone() };
        let mut urls = [is_old.then(|| outer.join(address)).flatten(), url].into_iter().flatten();
        let by_url = urls.find_map(|url| self.by_url.get(url.as_str()));
        // Generators give subschemas an `$id`, and still mean the file by `#`.
        let by_name = match address {
            "" => from.file.map_or(Some(&self.root), |name| self.by_name.get(name)),
            _ => self.by_name.get(address).or(self.by_name.get(address.trim_start_matches("./"))),
        };
        // Files can have equal URLs, so a file's own definitions come first.
        let is_foreign = address.is_empty() && by_url.is_some_and(|it| it.file != from.file);
        let by_url = by_url.filter(|_| !is_foreign);
        let find = |fragment: &str| {
            by_url.into_iter().chain(by_name).find_map(|resource| self.within(resource, fragment))
        };
        // Confluent's registry also finds the members of `definitions` under `$defs`.
        find(&fragment)
            .or_else(|| find(&format!("/definitions/{}", fragment.strip_prefix("/$defs/")?)))
    }

    fn within(&self, resource: &Place<'a>, fragment: &str) -> Option<Place<'a>> {
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.by_url.get(&format!("{}#{fragment}", resource.base)).cloned();
        }
        fragment.split('/').skip(1).try_fold(resource.clone(), |place, token| {
            let json = match &place.json.value {
                Value::Array(items) => items.get(token.parse::<usize>().ok()?),
                _ => place.json.get(&token.replace("~1", "/").replace("~0", "~")),
            };
            Some(place.inner(json?))
        })
    }

    /// Registers the ids and anchors at and below `place`.
    fn scan(&mut self, place: &Place<'a>) -> Result<(), SchemaError> {
        let anchors = ["$anchor", "$dynamicAnchor"].map(|key| place.json.get(key)?.as_str());
        let old_anchor = place.id().and_then(|id| Some(id.split_once('#')?.1));
        for anchor in anchors.into_iter().chain([old_anchor]).flatten() {
            self.add(&format!("{}#{anchor}", place.base), place);
        }
        if let Some(name) = place.dynamic_anchor() {
            self.dynamic.entry(name).or_default().push(place.clone());
        }
        if place.id().is_some() {
            self.add(place.base.as_str(), place);
        }
        at_most(self.ids, IDS_MAX, "ids and anchors")?;
        let members = place.json.as_object().into_iter().flatten();
        let members = members.filter(|(key, _)| !DATA.contains(&key.as_str())).map(|(_, it)| it);
        let mut inner = members.chain(place.json.as_array().into_iter().flatten());
        inner.try_for_each(|json| self.scan(&place.inner(json)))
    }

    /// The first definition of a URL counts.
    fn add(&mut self, url: &str, place: &Place<'a>) {
        self.ids += 1;
        self.by_url.entry(url.to_string()).or_insert_with(|| place.clone());
    }
}

fn draft(file: &Json) -> Option<Draft> {
    file.get("$schema").and_then(Json::as_str).and_then(Draft::from_url)
}
