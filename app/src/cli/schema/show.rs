//! `schema list` and `schema describe`.
//!
//! A schema's text is printed as the registry stores it.

use clap::{Arg, ArgMatches, Command};
use serde::Deserialize;
use serde_json::json;

use super::registry::{Reference, Registry, Version};
use super::Named;
use crate::cli::output::{list as joined, or_dash};
use crate::cli::report::Format;
use crate::cli::topic::flags::{switch, within};
use crate::failure::Failure;

#[derive(Deserialize)]
struct Config {
    #[serde(rename = "compatibilityLevel")]
    level: Option<String>,
}

pub(crate) fn list_command() -> Command {
    Command::new("list")
        .about("List all subjects, one per line")
        .arg(switch("deleted", "Include soft-deleted subjects"))
}

pub(crate) fn describe_command() -> Command {
    let id = Arg::new("id").long("id").value_name("N").value_parser(within(1..=i32::MAX));
    Command::new("describe")
        .about("Show a schema, and the versions and the compatibility level of its subject")
        .arg(
            Named::argument("subject", "The subject; its latest version by default")
                .required_unless_present("id"),
        )
        .arg(id.conflicts_with("subject").help("Show the schema with this id"))
        .arg(switch("print-schema", "Print only the text of the schema"))
}

pub(crate) fn list(matches: &ArgMatches) -> Result<(), Failure> {
    let path = format!("/subjects?deleted={}", matches.get_flag("deleted"));
    let mut names: Vec<String> = Registry::of(matches)?.get(&path)??;
    names.sort();
    let text = String::from_iter(names.iter().map(|name| or_dash(Some(name)) + "\n"));
    let subjects = Vec::from_iter(names.iter().map(|name| json!({ "name": name })));
    Format::of(matches).show(&text, &json!({ "subjects": subjects }));
    Ok(())
}

pub(crate) fn describe(matches: &ArgMatches) -> Result<(), Failure> {
    let (mut registry, id) = (Registry::of(matches)?, matches.get_one::<i32>("id").copied());
    let (found, versions, level) = match matches.get_one::<Named>("subject") {
        Some(named) => {
            let found: Version = registry.get(&named.version_path())??;
            let versions: Vec<i32> =
                registry.get(&format!("{}/versions", named.subject_path()))??;
            let path = named.subject_path().replacen("/subjects", "/config", 1);
            let config = registry.get::<Config>(&format!("{path}?defaultToGlobal=true"))?;
            (found, Some(versions), config.ok().and_then(|it| it.level))
        }
        None => (registry.get(&format!("/schemas/ids/{}", id.unwrap_or_default()))??, None, None),
    };
    let (id, references) = (found.id.or(id), found.references.as_deref().unwrap_or_default());
    let reference = |it: &Reference| format!("{}={}:{}", it.name, it.subject, it.version);
    let facts = [
        ("subject", or_dash(found.subject.as_ref())),
        ("version", or_dash(found.version)),
        ("id", or_dash(id)),
        ("type", or_dash(Some(found.format()))),
        ("references", joined(references.iter().map(reference))),
        ("versions", joined(versions.iter().flatten())),
        ("compatibility", or_dash(level.as_ref())),
    ];
    let head = match matches.get_flag("print-schema") {
        true => String::new(),
        false => {
            String::from_iter(facts.map(|(name, value)| format!("{name:<15}{value}\n"))) + "\n"
        }
    };
    let json = json!({
        "subject": found.subject,
        "version": found.version,
        "id": id,
        "type": found.format(),
        "references": references,
        "versions": versions,
        "compatibility": level,
        "schema": found.schema,
    });
    Format::of(matches).show(&format!("{head}{}\n", found.schema.trim_end()), &json);
    Ok(())
}
