//! Compares the keywords of two forms of one group.
//!
//! As in Confluent's registry, `format`, `contains`, `propertyNames`, `if`, `then` and `else` are
//! not compared. `patternProperties` counts only for a property that one side names, and `required`
//! only for one that the reader names.

use std::collections::BTreeSet;

use serde_json::{Number, Value};

use super::compatibility::Comparison;
use super::form::{Form, Kind};
use crate::check::{Checker, Verdict};
use crate::limits::Exceeded;
use crate::logical::parse_decimal;

impl Comparison {
    pub(super) fn keywords(&mut self, reader: Form, writer: Form) -> Verdict {
        let (mut compatible, assertions): (_, &[_]) = match reader.name() {
            "integer" if writer.name() == "number" => return self.cannot_replace(reader, writer),
            "integer" | "number" => (
                true,
                &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"],
            ),
            "string" => (true, &["maxLength", "minLength", "pattern"]),
            "enum" => (true, &["enum"]),
            "const" => (true, &["const"]),
            "not" => return self.negation(reader, writer),
            "array" => (
                self.items(reader, writer)?,
                &["maxItems", "minItems", "uniqueItems", "maxContains", "minContains"],
            ),
            "object" => (
                self.properties(reader, writer)? & self.dependencies(reader, writer)?,
                &["maxProperties", "minProperties"],
            ),
            _ => return Ok(true),
        };
        for keyword in assertions {
            compatible &= is_kept(keyword, reader, writer) || self.stricter(keyword)?;
        }
        Ok(compatible)
    }

    fn negation(&mut self, reader: Form, writer: Form) -> Verdict {
        let Some((read, written)) = reader.child("not").zip(writer.child("not")) else {
            return Ok(true);
        };
        Ok(self.attempt(written, read, &mut Vec::new())? || self.stricter("not")?)
    }

    fn properties(&mut self, reader: Form, writer: Form) -> Verdict {
        let mut compatible = true;
        let required = strings(reader.assertion("required"));
        let guaranteed = strings(writer.assertion("required"));
        for (name, read) in reader.each("properties") {
            let own = writer.named("properties", name);
            let written = self.property(writer, name)?;
            let is_present = match own {
                Some(_) => guaranteed.contains(name),
                None => written.is_none(),
            };
            let is_missed = required.contains(name) && !is_present && !read.node().has_default;
            compatible &= self.at(name, |this| {
                let rule = "the property is required for the reader only, and has no default";
                Ok(this.member("object", Some(read), written)? & this.require(!is_missed, rule)?)
            })?;
        }
        for (name, written) in writer.each("properties") {
            if reader.named("properties", name).is_none() {
                let read = self.property(reader, name)?;
                compatible &= self.at(name, |this| this.member("object", read, Some(written)))?;
            }
        }
        let forms = [reader, writer];
        let additional = forms.map(|it| it.restriction("additionalProperties"));
        compatible &= self.optional("additionalProperties", additional)?;
        let rest = forms.map(|it| unevaluated(it, "unevaluatedProperties"));
        Ok(compatible & self.optional("unevaluatedProperties", rest)?)
    }

    /// The subschema for a property, or `None` if the object is open. An object with patterns
    /// counts as closed to other names.
    fn property<'a>(&mut self, object: Form<'a>, name: &str) -> Result<Option<Form<'a>>, Exceeded> {
        if let Some(own) = object.named("properties", name) {
            return Ok(Some(own));
        }
        let mut closed = None;
        for (pattern, form) in object.each("patternProperties") {
            if object.schema.patterns.matches(pattern, name, &mut self.check.steps)? != Some(false)
            {
                return Ok(Some(form));
            }
            closed = Some(Form::new(object.schema, super::NOTHING));
        }
        let rest = unevaluated(object, "unevaluatedProperties");
        let rest = rest.filter(|it| it.kind != Kind::Anything);
        Ok(object.restriction("additionalProperties").or(rest).or(closed))
    }

    fn dependencies(&mut self, reader: Form, writer: Form) -> Verdict {
        let counts = |keyword| reader.has("dependencies") || reader.has(keyword);
        let mut compatible = true;
        let lists = reader.assertion("dependentRequired").filter(|_| counts("dependentRequired"));
        for (name, read) in lists.and_then(Value::as_object).into_iter().flatten() {
            let written = writer.assertion("dependentRequired").and_then(|it| it.get(name));
            compatible &= strings(Some(read)).is_subset(&strings(written))
                || self.at(name, |this| this.stricter("dependency"))?;
        }
        for (name, read) in reader.each("dependentSchemas").filter(|_| counts("dependentSchemas")) {
            let forms = [Some(read), writer.named("dependentSchemas", name)];
            compatible &= self.at(name, |this| this.optional("dependency", forms))?;
        }
        Ok(compatible)
    }

    fn items(&mut self, reader: Form, writer: Form) -> Verdict {
        let arrays = [reader, writer].map(Items::new);
        let mut compatible = self.optional("items", arrays.map(|it| it.all))?;
        for position in (0usize..).map(|it| it.to_string()) {
            let [read, written] = [reader, writer].map(|it| it.named("prefixItems", &position));
            if read.or(written).is_none() {
                break;
            }
            let read = read.or(arrays[0].beyond_prefix());
            let written = written.or(arrays[1].beyond_prefix());
            compatible &= self.at(&position, |this| this.member("array", read, written))?;
        }
        let keyword = if reader.schema.is_modern { "items" } else { "additionalItems" };
        compatible &= self.optional(keyword, arrays.map(|it| it.additional))?;
        Ok(compatible & self.optional("unevaluatedItems", arrays.map(|it| it.unevaluated))?)
    }

    /// Compares a property or an item. `None` stands for an open `container`.
    fn member(&mut self, container: &str, read: Option<Form>, written: Option<Form>) -> Verdict {
        match (read, written) {
            (None, _) => Ok(true),
            (Some(read), None) => self.require(
                read.kind == Kind::Anything,
                format_args!(
                    "the reader restricts this, but the writer's {container} is open and allows \
                     any value"
                ),
            ),
            (Some(read), Some(written)) if read.kind == Kind::Nothing => {
                let holds = self.attempt(read, written, &mut Vec::new())?;
                let rule = "the writer allows this, but the reader's";
                self.require(holds, format_args!("{rule} {container} is closed"))
            }
            (Some(read), Some(written)) => self.reads(read, written),
        }
    }

    /// Compares the reader's and the writer's subschema of a keyword that the reader may drop.
    fn optional(&mut self, keyword: &str, forms: [Option<Form>; 2]) -> Verdict {
        match forms {
            [None, _] => Ok(true),
            [Some(_), None] => self.stricter(keyword),
            [Some(read), Some(written)] => self.at(keyword, |this| this.reads(read, written)),
        }
    }

    fn stricter(&mut self, keyword: &str) -> Verdict {
        self.fail(format_args!("the reader's {keyword} is stricter than the writer's"))
    }
}

/// The subschemas of an array that apply to more than one position.
#[derive(Clone, Copy)]
struct Items<'a> {
    all: Option<Form<'a>>,
    additional: Option<Form<'a>>,
    unevaluated: Option<Form<'a>>,
}

impl<'a> Items<'a> {
    fn new(array: Form<'a>) -> Items<'a> {
        let items = array.restriction("items");
        let (all, additional) = match array.schema.is_modern {
            _ if array.named("prefixItems", "0").is_some() => (None, items),
            true if items.is_some_and(|it| it.kind == Kind::Nothing) => (None, items),
            true => (items, None),
            false if !array.node().has_empty_tuple => (array.child("items"), None),
            false => (None, items),
        };
        Items { all, additional, unevaluated: unevaluated(array, "unevaluatedItems") }
    }

    fn beyond_prefix(self) -> Option<Form<'a>> {
        self.additional.or(self.unevaluated.filter(|it| it.kind != Kind::Anything))
    }
}

fn unevaluated<'a>(form: Form<'a>, keyword: &str) -> Option<Form<'a>> {
    form.child(keyword).filter(|_| form.has(keyword))
}

/// Whether the reader leaves the assertion as it is, loosens it, or drops it.
fn is_kept(keyword: &str, reader: Form, writer: Form) -> bool {
    let [read, written] = [reader, writer].map(|it| it.assertion(keyword));
    match keyword {
        "enum" => writer.node().values.is_subset(&reader.node().values),
        "const" | "pattern" => read.is_none() || read == written,
        "uniqueItems" => read != Some(&Value::Bool(true)) || read == written,
        "multipleOf" => read.and_then(Value::as_number).is_none_or(|factor| {
            written
                .and_then(Value::as_number)
                .is_some_and(|it| it == factor || is_multiple(it, factor))
        }),
        _ => match [reader, writer].map(|it| bound(it, keyword)) {
            [None, _] => true,
            [Some(_), None] => false,
            [read, written] if keyword.starts_with("max") || keyword == "exclusiveMaximum" => {
                read >= written
            }
            [read, written] => read <= written,
        },
    }
}

fn bound(form: Form, keyword: &str) -> Option<f64> {
    let given = form.assertion(keyword).and_then(Value::as_f64);
    match keyword {
        "maxContains" | "minContains" if !(form.schema.is_modern && form.has("contains")) => None,
        "minContains" => given.or(Some(1.0)),
        _ => given,
    }
}

pub(super) fn strings(list: Option<&Value>) -> BTreeSet<&str> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Divides the numbers as the decimals that they were written as.
pub(super) fn is_multiple(number: &Number, factor: &Number) -> bool {
    let plain = factor.as_f64().unwrap_or_default().to_string();
    let scale = plain.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let scaled = |it: &Number| i128::try_from(parse_decimal(&it.to_string(), 38, scale)?).ok();
    scaled(number).zip(scaled(factor)).is_some_and(|(it, factor)| it.checked_rem(factor) == Some(0))
}
