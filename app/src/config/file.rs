//! Reads a TOML configuration file into flat `(key, text, line)` settings.
//!
//! Tables flatten into dotted names, and a leading `cluster.` falls away, so a key may stand at the
//! top or under `[cluster]`. Whether a key exists is the registry's business, not decided here.
//! Tables of an array, such as `[[peers]]`, stay together.

use toml::de::{DeTable, DeValue};

use crate::input::text::{FOREIGN, FOREIGN_ADVICE};
use crate::input::word;

/// One key as the file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub key: String,
    pub written: Written,
    /// 1-based.
    pub line: usize,
}

/// A key's value as the file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// A scalar, spelled out.
    Text(String),
    /// An array of tables: of each, its line and its keys.
    Tables(Vec<(usize, Vec<Setting>)>),
    /// An array without elements.
    Empty,
    /// A date, an array of scalars or another thing that no option takes.
    Other,
}

/// A file that is not TOML; `line` is 1-based where the parser knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SyntaxError {
    pub line: Option<usize>,
    pub message: String,
}

/// Flattens the TOML document `source`, in the order of its lines.
pub(crate) fn settings(source: &str) -> Result<Vec<Setting>, SyntaxError> {
    let document = DeTable::parse(source).map_err(|error| {
        let line = error.span().map(|span| line_at(source, span.start));
        let advice = line.and_then(|line| advice(source.lines().nth(line - 1)?));
        let advice = advice.map(|advice| format!("\n  hint: {advice}")).unwrap_or_default();
        SyntaxError { line, message: format!("{}{advice}", error.message()) }
    })?;
    Ok(of_table(source, document.get_ref()))
}

/// What to change in a line that is not TOML. A value that may be a secret is not shown.
fn advice(line: &str) -> Option<String> {
    if line.split('#').next()?.contains(FOREIGN) {
        return Some(format!("this line {FOREIGN_ADVICE}"));
    }
    if DeTable::parse(line).is_ok() {
        return None;
    }
    if line.contains('\u{a0}') {
        return Some("this line has a no-break space; replace it with a plain one".into());
    }
    let (name, value) = line.split_once(['=', ':'])?;
    let (name, value) = (name.trim(), word::bare(value));
    let is_secret = ["password", "key", "secret"].iter().any(|it| name.contains(it))
        || value.contains(['@', '=', '?']);
    let value = toml::Value::from(if is_secret || value.is_empty() { "..." } else { value });
    Some(format!("write {name} = {value}"))
}

fn of_table(source: &str, table: &DeTable<'_>) -> Vec<Setting> {
    let mut found = Vec::new();
    flatten(source, "", table, &mut found);
    found.sort_by_key(|setting| setting.line);
    found
}

fn flatten(source: &str, prefix: &str, table: &DeTable<'_>, found: &mut Vec<Setting>) {
    for (name, value) in table {
        let key = match prefix {
            "" => name.get_ref().to_string(),
            _ => format!("{prefix}.{}", name.get_ref()),
        };
        if let DeValue::Table(inner) = value.get_ref() {
            flatten(source, &key, inner, found);
            continue;
        }
        let key = key.strip_prefix("cluster.").unwrap_or(&key).to_string();
        let written = written(source, value.get_ref());
        found.push(Setting { key, written, line: line_at(source, name.span().start) });
    }
}

fn written(source: &str, value: &DeValue<'_>) -> Written {
    match value {
        DeValue::String(text) => Written::Text(text.to_string()),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or(Written::Other, |number| Written::Text(number.to_string())),
        DeValue::Float(number) => Written::Text(number.as_str().to_string()),
        DeValue::Boolean(value) => Written::Text(value.to_string()),
        DeValue::Array(elements) if elements.is_empty() => Written::Empty,
        DeValue::Array(elements) => {
            let table = |element: &toml::Spanned<DeValue<'_>>| match element.get_ref() {
                DeValue::Table(table) => {
                    Some((line_at(source, element.span().start), of_table(source, table)))
                }
                _ => None,
            };
            let text = |element: &toml::Spanned<DeValue<'_>>| match element.get_ref() {
                DeValue::String(text) => Some(text.to_string()),
                _ => None,
            };
            let texts: Option<Vec<_>> = elements.iter().map(text).collect();
            if let Some(texts) = texts {
                // As it is written everywhere else.
                return Written::Text(texts.join(","));
            }
            let tables: Option<Vec<_>> = elements.iter().map(table).collect();
            tables.map_or(Written::Other, Written::Tables)
        }
        _ => Written::Other,
    }
}

fn line_at(source: &str, position: usize) -> usize {
    source.as_bytes().iter().take(position).filter(|byte| **byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flat(source: &str) -> Vec<(String, Written, usize)> {
        settings(source).unwrap().into_iter().map(|s| (s.key, s.written, s.line)).collect()
    }

    fn text(text: &str) -> Written {
        Written::Text(text.into())
    }

    #[test]
    fn tables_flatten_and_the_cluster_table_is_the_top() {
        let source = "node_id = 3\n[cluster]\nkafka_port = 0x2384\n[cluster.raft]\nticks = true\n";
        assert_eq!(
            flat(source),
            [
                ("node_id".into(), text("3"), 1),
                ("kafka_port".into(), text("9092"), 3),
                ("raft.ticks".into(), text("true"), 5),
            ]
        );
    }

    #[test]
    fn what_no_option_takes_is_kept_so_that_it_can_be_named() {
        assert_eq!(flat("peers = [1, 2]\n"), [("peers".into(), Written::Other, 1)]);
        assert_eq!(flat("peers = []\n"), [("peers".into(), Written::Empty, 1)]);
    }

    #[test]
    fn tables_of_an_array_stay_together_and_know_their_lines() {
        let id = |number: &str, line| Setting { key: "id".into(), written: text(number), line };
        let tables = vec![(2, vec![id("1", 3)]), (4, vec![id("2", 5)])];
        let source = "\n[[cluster.peers]]\nid = 1\n[[cluster.peers]]\nid = 2\n";
        assert_eq!(flat(source), [("peers".into(), Written::Tables(tables), 2)]);
    }

    #[test]
    fn a_syntax_error_names_its_line() {
        let error = settings("node_id = 1\nshards = = 2\n").unwrap_err();
        assert_eq!(error.line, Some(2));
        assert!(!error.message.is_empty());
    }
}
