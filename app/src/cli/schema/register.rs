//! `schema create` and `schema check`: send a schema file to the registry, which alone judges it.
//!
//! The file may be saved in any of the ways that `input::text` reads, and keeps its line numbers.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde::de::IgnoredAny;
use serde::Deserialize;
use serde_json::{json, Value};

use super::registry::{Registry, Version};
use super::{referenced, Named};
use crate::cli::output::{note, or_dash};
use crate::cli::report::Format;
use crate::cli::topic::flags::{many, switch};
use crate::failure::{Exit, Failure};
use crate::input::{path, text};

#[derive(Deserialize)]
pub(crate) struct Verdict {
    pub is_compatible: bool,
    pub messages: Option<Vec<String>>,
}

pub(crate) fn create_command() -> Command {
    let subject = Named::argument("subject", "The subject, usually TOPIC-value or TOPIC-key");
    with_schema(Command::new("create").arg(subject.value_name("SUBJECT").required(true))).about(
        "Register a schema as the next version of a subject, unless the subject has it already",
    )
}

pub(crate) fn check_command() -> Command {
    let help = "The subject; by default, its compatibility level chooses the versions to compare";
    with_schema(Command::new("check").arg(Named::argument("subject", help).required(true)))
        .about("Check whether a schema is compatible with a subject; exit with 1 if it is not")
}

fn with_schema(command: Command) -> Command {
    let reference = |text: &str| {
        let (name, named) =
            text.split_once('=').ok_or("write NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
        Named::parse(named).map(|named| (name.to_owned(), named))
    };
    command.args([
        Arg::new("file")
            .value_name("FILE")
            .required(true)
            .value_parser(path::parser())
            .help("The schema file, or - for standard input"),
        Arg::new("type")
            .long("type")
            .value_name("TYPE")
            .value_parser(["avro", "protobuf", "json"])
            .ignore_case(true)
            .help("The type of the schema [default: by the extension .avsc, .proto or .json]"),
        Arg::new("reference")
            .long("reference")
            .value_name("NAME=SUBJECT[:VERSION]")
            .action(ArgAction::Append)
            .value_parser(reference)
            .help("A registered schema that this one uses under this type name, import path or URL; can be repeated"),
        switch("normalize", "Normalize the schema, so that the order of its parts does not count"),
    ])
}

pub(crate) fn create(matches: &ArgMatches) -> Result<(), Failure> {
    let named = matches.get_one::<Named>("subject").expect("it is required");
    if named.version.is_some() {
        let failure = Failure::new(Exit::Usage, "the registry chooses the number of a new version");
        return Err(failure.hint(format!("name only the subject `{}`", named.subject)));
    }
    let (mut registry, body, query) = request(matches, named)?;
    let created = registry.register(&named.subject_path(), &query, &body)?;
    let (subject, Version { version, id, .. }) = (&named.subject, created);
    let text = format!(
        "the schema is version {} of subject {subject}, with id {}\n",
        or_dash(version),
        or_dash(id)
    );
    Format::of(matches).show(&text, &json!({ "subject": subject, "version": version, "id": id }));
    Ok(())
}

pub(crate) fn check(matches: &ArgMatches) -> Result<(), Failure> {
    let named = matches.get_one::<Named>("subject").expect("it is required");
    let (mut registry, body, query) = request(matches, named)?;
    let path = match named.version {
        Some(_) => named.version_path(),
        None => format!("{}/versions", named.subject_path()),
    };
    let verdict: Verdict = registry.ask(
        "POST",
        &format!("/compatibility{path}?verbose=true&{query}"),
        Some(&body),
    )??;
    let (mut is_compatible, mut problems) =
        (verdict.is_compatible, verdict.messages.unwrap_or_default());
    // `create` accepts an older version of the subject too, and changes nothing.
    if !is_compatible && named.version.is_none() {
        let lookup = format!("{}?{query}", named.subject_path());
        if let Ok(known) = registry.ask::<Version>("POST", &lookup, Some(&body))? {
            note(&format!(
                "warning: this is the older version {} of {named}",
                or_dash(known.version)
            ));
            (is_compatible, problems) = (true, Vec::new());
        }
    }
    if is_compatible && registry.get::<IgnoredAny>(&path)?.is_err() {
        note(&format!(
            "warning: {named} does not exist, so every valid schema is compatible with it"
        ));
    }
    let text = if is_compatible {
        format!("the schema is compatible with {named}\n")
    } else {
        String::new()
    };
    let json =
        json!({ "subject": named.subject, "compatible": is_compatible, "problems": problems });
    Format::of(matches).show(&text, &json);
    let failure = Failure::new(Exit::Failed, format!("the schema is incompatible with {named}"));
    is_compatible.then_some(()).ok_or_else(|| problems.iter().fold(failure, Failure::detail))
}

/// The registry, and the body and the query of a request with the schema.
fn request(matches: &ArgMatches, subject: &Named) -> Result<(Registry, Value, String), Failure> {
    let file = matches.get_one::<PathBuf>("file").expect("it is required");
    let schema =
        if file.as_os_str() == "-" { text::read_from(std::io::stdin()) } else { text::read(file) };
    let schema = schema
        .map_err(|error| Failure::new(Exit::Usage, format!("{}: {error}", file.display())))?;
    let given = matches.get_one::<String>("type").map(|it| it.to_ascii_uppercase());
    let format = given.as_deref().or_else(|| format_of(file, &schema)).ok_or_else(|| {
        Failure::new(Exit::Usage, format!("{}: the type of this schema is unknown", file.display()))
            .hint("add --type avro, --type protobuf or --type json")
    })?;
    let (mut registry, mut references) = (Registry::of(matches)?, Vec::new());
    for (name, named) in many::<(String, Named)>(matches, "reference") {
        let meant =
            Named { subject: referenced(&subject.subject, &named.subject), ..named.clone() };
        let found: Version = registry.get(&meant.version_path())??;
        references
            .push(json!({ "name": name, "subject": named.subject, "version": found.version }));
    }
    let body = json!({ "schemaType": format, "schema": schema, "references": references });
    Ok((registry, body, format!("normalize={}", matches.get_flag("normalize"))))
}

/// Avro schemas are often saved as `.json` too, and some texts are valid in both formats.
pub(crate) fn format_of(file: &Path, schema: &str) -> Option<&'static str> {
    let has = |name: &str| schema.contains(&format!("\"{name}\""));
    match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" | "avro" => Some("AVRO"),
        "proto" => Some("PROTOBUF"),
        "json" => match (
            has("record") && has("fields"),
            has("$schema") || has("object") || has("properties"),
        ) {
            (true, false) => Some("AVRO"),
            (false, true) => Some("JSON"),
            _ => None,
        },
        _ => None,
    }
}
