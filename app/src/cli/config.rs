//! `chronik-server config`: the reference of all options, a check of what is set, and the conversion of Kafka's.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::json;

use super::options;
use super::output::{format_flag, is_json, note, print, print_json};
use super::standalone::validation;
use crate::config::{self, listing, reference, Origin, Resolved, Value, KEYS};
use crate::failure::Failure;
use crate::input::path;

pub(crate) fn command() -> Command {
    let check = Command::new("check")
        .about("Validate the configuration file, environment variables and flags")
        .long_about(
            "Validate the configuration file, environment variables and flags as `standalone` \
             reads them, and the files and data directories that they name. Changes nothing, and \
             works while the broker runs. Prints each configured setting and its source.",
        )
        .arg(
            Arg::new("all")
                .long("all")
                .action(ArgAction::SetTrue)
                .help("Include settings that have their default value"),
        )
        .arg(Arg::new("this-host").long("this-host").action(ArgAction::SetTrue).help(
            "Fail if the node cannot start on this host. Without this flag, that is only a \
             warning if none of its data directories exists",
        ));
    let file = Arg::new("file").value_name("FILE").value_parser(path::parser());
    let convert = Command::new("convert")
        .about("Convert Kafka's server.properties or KAFKA_ variables, and print the Chronik TOML")
        .arg(file.clone().help(
            "The server.properties file to convert [default: the KAFKA_ environment variables]",
        ))
        .arg(
            file.id("config")
                .long("config")
                .conflicts_with("file")
                .help("The file to convert, as an alternative to the FILE argument"),
        );
    Command::new("config")
        .about("Show, validate and convert the broker configuration")
        .arg(format_flag())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(
            Command::new("reference").about("Print all settings and their defaults as a TOML file"),
        )
        .subcommand(options::with_options(check))
        .subcommand(convert)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("reference", matches)) => {
            match is_json(matches) {
                true => print_json(&reference_json()),
                false => print(&reference()),
            }
            Ok(())
        }
        Some(("convert", matches)) => convert(matches),
        Some(("check", matches)) => check(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}

fn check(matches: &ArgMatches) -> Result<(), Failure> {
    let mut resolved = options::resolve(&options::sources(matches))?;
    options::refuse_doubts(&resolved)?;
    crate::config::check_confirmed(&resolved)?;
    resolved
        .warnings
        .extend(validation::dry_run(resolved.config.clone(), matches.get_flag("this-host"))?);
    let warnings = Vec::from_iter(resolved.warnings.iter().chain(resolved.sizing.warnings()));
    for warning in &warnings {
        note(&format!("warning: {warning}"));
    }
    let (file, all) =
        (resolved.file.as_ref().map(|path| path.display().to_string()), matches.get_flag("all"));
    if is_json(matches) {
        print_json(
            &json!({"file": file, "settings": settings_json(&resolved, all), "warnings": warnings}),
        );
    } else {
        let file = file.map(|file| format!("file {file}, ")).unwrap_or_default();
        print(&format!("# valid: {file}environment and flags\n{}", listing(&resolved, all)));
    }
    Ok(())
}

fn convert(matches: &ArgMatches) -> Result<(), Failure> {
    let file = matches.get_one::<PathBuf>("file").or(matches.get_one("config"));
    let converted = config::convert(file.map(PathBuf::as_path), &options::environment());
    let converted = converted.map_err(|mistakes| options::refusal(&mistakes))?;
    if is_json(matches) {
        print_json(&json!({"toml": converted.toml, "warnings": converted.notes}));
        return Ok(());
    }
    print(&converted.toml);
    // On a terminal the comments of the file have just said the same.
    if !std::io::stdout().is_terminal() {
        converted.notes.iter().for_each(|it| note(&format!("warning: {it}")));
    }
    Ok(())
}

pub(super) fn settings_json(resolved: &Resolved, all: bool) -> Vec<serde_json::Value> {
    let shown = resolved.values.iter().filter(|(_, _, origin)| all || *origin != Origin::Default);
    let setting = |(name, value, origin): &(&str, Option<Value>, Origin)| json!({"name": name, "value": value.as_ref().map(value_json), "source": origin.to_string()});
    let overrides = resolved.overrides.iter();
    let overrides =
        overrides.map(|it| setting(&(&it.name(), Some(it.value.clone()), it.origin.clone())));
    shown.map(setting).chain(overrides).collect()
}

fn reference_json() -> serde_json::Value {
    let setting = |key: &config::Key| {
        json!({
            "name": key.name,
            "flag": options::has_flag(key).then(|| format!("--{}", key.flag())),
            "variables": key.variables(),
            "default": key.default_value().as_ref().map(value_json),
            "takes": key.kind.legal(),
            "description": key.doc,
        })
    };
    json!({"settings": Vec::from_iter(KEYS.iter().map(setting))})
}

/// Secrets are hidden, as in the text.
fn value_json(value: &Value) -> serde_json::Value {
    match value {
        Value::Bool(value) => json!(value),
        Value::Integer(value) => json!(value),
        other => json!(other.to_string()),
    }
}
