//! Writes Kafka's settings as our configuration file.

use std::collections::BTreeMap;
use std::path::Path;

use super::resolving::VOTERS_ADVICE;
use super::translation::translate;
use super::{of_environment, of_file};
use crate::config::{Kind, Mistake, Resolver, Value, KEYS};
use crate::input::text;

/// A configuration file, and a sentence for each key that it lacks. The file has those as comments too.
pub struct Converted {
    pub toml: String,
    pub notes: Vec<String>,
}

/// Converts a `server.properties`, or without one the `KAFKA_` variables. Passwords are written out.
pub fn convert(
    file: Option<&Path>,
    environment: &BTreeMap<String, String>,
) -> Result<Converted, Vec<Mistake>> {
    let unreadable = |path: &Path, error: std::io::Error| {
        vec![Mistake::Contradiction(format!("{}: cannot be read: {error}", path.display()))]
    };
    let entries = match file {
        Some(path) => of_file(path, &text::bytes(path).map_err(|error| unreadable(path, error))?),
        None => of_environment(environment),
    };
    let translation = translate(&entries);
    let mut resolver = Resolver {
        environment: environment.clone(),
        mistakes: translation.mistakes,
        ..Resolver::default()
    };
    for setting in translation.settings {
        resolver.choose_written(setting.key, &setting.text, setting.origin, true);
    }
    resolver.split_advertised_addr();
    resolver.mistakes.extend(resolver.doubts.into_values().map(Mistake::Contradiction));
    if resolver.chosen.is_empty()
        && resolver.mistakes.is_empty()
        && !entries.iter().any(|it| super::translation::knows(&it.name))
    {
        let advice = "there is no setting of Kafka to convert; name a server.properties, or set KAFKA_ variables";
        resolver.mistakes.push(Mistake::Contradiction(advice.into()));
    }
    if !resolver.mistakes.is_empty() {
        return Err(resolver.mistakes);
    }
    let voters = translation.voters.map(|origin| (origin, VOTERS_ADVICE.to_owned()));
    let notes = voters
        .into_iter()
        .chain(translation.notes)
        .map(|(origin, note)| format!("{origin}: {note}"));
    let notes = Vec::from_iter(notes);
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
    toml.extend(notes.iter().map(|note| format!("# {}\n", net::text::line(note))));
    Ok(Converted { toml, notes })
}

fn spelled(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Text(text) | Value::Secret(text) => toml::Value::from(text.as_str()).to_string(),
        _ if kind.is_bare() => value.to_string(),
        _ => toml::Value::from(value.to_string()).to_string(),
    }
}
