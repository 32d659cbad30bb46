//! Writes Kafka's settings as our configuration file.

use std::collections::BTreeMap;
use std::path::Path;

use super::translation::knows;
use super::{of_environment, of_file, replaced};
use crate::config::{Kind, Mistake, Resolver, Value, KEYS};
use crate::input::text;

/// A configuration file, and a sentence for each key that it lacks. The file has those as comments too.
pub(crate) struct Converted {
    pub toml: String,
    pub notes: Vec<String>,
}

/// Converts a `server.properties`, or without one the `KAFKA_` variables. Passwords are written out.
pub(crate) fn convert(
    file: Option<&Path>,
    environment: &BTreeMap<String, String>,
) -> Result<Converted, Vec<Mistake>> {
    let unreadable = |path: &Path, error: std::io::Error| {
        vec![Mistake::Contradiction(format!("{}: cannot be read: {error}", path.display()))]
    };
    let (entries, warnings) = match file {
        Some(path) => {
            let bytes = text::bytes(path).map_err(|error| unreadable(path, error))?;
            (of_file(path, &bytes), replaced(path, &bytes))
        }
        None => (of_environment(environment), Vec::new()),
    };
    let has_settings = entries.iter().any(|it| knows(&it.name));
    let mut resolver = Resolver { environment: environment.clone(), ..Resolver::default() };
    (resolver.is_converting, resolver.warnings) = (true, warnings);
    resolver.take_kafka(entries);
    let fatal = resolver.complete_kafka_settings();
    resolver.unmet.extend(fatal);
    resolver.split_advertised_addr();
    let doubts = std::mem::take(&mut resolver.doubts);
    resolver.mistakes.extend(doubts.into_values().map(Mistake::Contradiction));
    if !has_settings && resolver.mistakes.is_empty() {
        let advice = "there is no setting of Kafka to convert; name a server.properties, or set KAFKA_ variables";
        resolver.mistakes.push(Mistake::Contradiction(advice.into()));
    }
    if !resolver.mistakes.is_empty() {
        return Err(resolver.mistakes);
    }
    let toml = written(&resolver);
    Ok(Converted { toml, notes: [resolver.warnings, resolver.unmet].concat() })
}

fn written(resolver: &Resolver) -> String {
    let mut toml = String::from("# Configuration of chronik-server, converted from Kafka's.\n");
    for key in KEYS {
        let has = |name: &str| resolver.chosen.contains_key(name);
        let is_overruled = match key.name {
            "bind_addr" | "kafka_port" => has("listeners"),
            "advertised_addr" | "advertised_port" => has("advertised_listeners"),
            _ => false,
        };
        if let Some((value, _)) = resolver.chosen.get(key.name).filter(|_| !is_overruled) {
            toml += &format!("{} = {}\n", key.in_toml(), spelled(&key.kind, value));
        }
    }
    for it in &resolver.overrides {
        toml += &format!("{} = {}\n", it.name(), spelled(&it.key.kind, &it.value));
    }
    let comment = |note: &String| format!("# {}\n", net::text::line(note));
    toml.extend(resolver.warnings.iter().map(comment));
    if !resolver.unmet.is_empty() {
        toml += "\n# A new node does not start until you have resolved these, and removed the line below them.\n";
        toml.extend(resolver.unmet.iter().map(comment));
        toml += "conversion_incomplete = true\n";
    }
    toml
}

fn spelled(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Text(text) | Value::Secret(text) => toml::Value::from(text.as_str()).to_string(),
        _ if kind.is_bare() => value.to_string(),
        _ => toml::Value::from(value.to_string()).to_string(),
    }
}
