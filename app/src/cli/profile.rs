//! `chronik-server profile`: saves the brokers and credentials of a cluster under a name.
//!
//! It connects to nothing. `client::target` says when a profile is used.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgGroup, ArgMatches, Command};
use serde_json::{json, Value};

use super::client::profiles::{Profile, Profiles};
use super::client::{credentials, target};
use super::output::{format_flag, is_json, or_dash, print, print_json, Table};
use super::topic::flags::switch;
use crate::failure::{Exit, Failure};
use crate::input::path;

pub(crate) fn command() -> Command {
    let name =
        || Arg::new("name").value_name("NAME").required(true).help("The name of the profile");
    let token = Arg::new("admin-token-file")
        .long("admin-token-file")
        .value_name("FILE")
        .value_parser(path::parser());
    let create = Command::new("create")
        .about("Create a connection profile")
        .arg(name())
        .arg(target::brokers_flag().help("Comma-separated bootstrap servers"))
        .arg(target::file_flag().help(
            "A client properties file for TLS and SASL; the profile stores its path, not its \
             contents",
        ))
        .arg(token.help("A file with the admin token for HTTP requests that modify the cluster"))
        .arg(switch("use", "Make the new profile the current one"))
        .arg(switch("replace", "Overwrite an existing profile with the same name"))
        .group(
            ArgGroup::new("cluster")
                .args(["bootstrap", "command-config"])
                .required(true)
                .multiple(true),
        );
    let choose = Command::new("use")
        .about("Set the current profile, which commands use when no broker is specified")
        .arg(name().required(false).required_unless_present("none"))
        .arg(switch("none", "Clear the current profile").conflicts_with("name"));
    Command::new("profile")
        .about("Manage connection profiles")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(format_flag())
        .subcommand(create)
        .subcommand(Command::new("list").about("List connection profiles"))
        .subcommand(choose)
        .subcommand(
            Command::new("delete")
                .about("Delete a profile, but not the files that it refers to")
                .arg(name()),
        )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let profiles = Profiles::of_user()?;
    let (action, matches) = matches.subcommand().expect("a command is required");
    if action == "list" {
        return list(&profiles, is_json(matches));
    }
    let name = matches.get_one::<String>("name").map(String::as_str);
    let done = match (action, name) {
        ("create", Some(name)) => create(&profiles, name, matches)?,
        ("delete", Some(name)) => {
            profiles.delete(name).map(|()| format!("deleted profile {name}"))?
        }
        (_, Some(name)) => {
            profiles.read(name)?;
            profiles.make_current(Some(name))?;
            format!("commands that name no brokers now use profile {name}")
        }
        (_, None) => profiles.make_current(None).map(|()| "no profile is in use".to_owned())?,
    };
    match is_json(matches) {
        true => print_json(&json!({"name": name, "current": profiles.current()?})),
        false => print(&format!("{done}\n")),
    }
    Ok(())
}

fn create(profiles: &Profiles, name: &str, matches: &ArgMatches) -> Result<String, Failure> {
    if profiles.has(name)? && !matches.get_flag("replace") {
        return Err(Failure::new(Exit::Failed, format!("profile `{name}` already exists"))
            .hint("add --replace to replace it"));
    }
    let absolute = |path: &Path| {
        let found = path.metadata().and_then(|_| std::path::absolute(path));
        found.map_err(|error| Failure::new(Exit::Usage, format!("{}: {error}", path.display())))
    };
    let file = |id: &str| matches.get_one::<PathBuf>(id).map(|path| absolute(path)).transpose();
    let command_config = file("command-config")?;
    let profile = Profile {
        bootstrap_servers: matches
            .get_one::<String>("bootstrap")
            .map(|it| target::addresses(it))
            .transpose()?,
        folder: command_config.as_ref().map(|_| absolute(Path::new("."))).transpose()?,
        command_config,
        admin_token_file: file("admin-token-file")?,
    };
    let in_file = profile
        .command_config
        .as_deref()
        .map(|file| credentials::load(file, Path::new("")))
        .transpose()?;
    let Some(brokers) =
        profile.bootstrap_servers.clone().map_or(in_file.unwrap_or(Ok(None)), |it| Ok(Some(it)))?
    else {
        return Err(Failure::new(Exit::Usage, "the client properties name no brokers")
            .hint("add --bootstrap-server HOST:PORT"));
    };
    for address in target::addresses(&brokers)?.split(',') {
        let address =
            address.strip_prefix("https://").or(address.strip_prefix("http://")).unwrap_or(address);
        target::host_and_port(address.trim_end_matches('/'))?;
    }
    profiles.write(name, &profile)?;
    if matches.get_flag("use") {
        profiles.make_current(Some(name))?;
        return Ok(format!("saved profile {name}, which commands that name no brokers now use"));
    }
    Ok(format!("saved profile {name}; use it with --profile {name}, or `chronik-server profile use {name}`"))
}

fn list(profiles: &Profiles, as_json: bool) -> Result<(), Failure> {
    let current = profiles.current()?;
    let (mut table, mut all) =
        (Table::new(&["PROFILE", "CURRENT", "BROKERS", "COMMAND-CONFIG"]), Vec::<Value>::new());
    for name in profiles.names()? {
        let (profile, is_current) = (profiles.read(&name)?, current.as_ref() == Some(&name));
        let [file, token] = [profile.command_config, profile.admin_token_file]
            .map(|it| it.map(|it| it.display().to_string()));
        let brokers = profile.bootstrap_servers;
        all.push(json!({"name": name, "bootstrap_servers": brokers, "command_config": file, "admin_token_file": token}));
        table.row([
            name,
            if is_current { "yes" } else { "no" }.into(),
            or_dash(brokers),
            or_dash(file),
        ]);
    }
    match as_json {
        true => print_json(&json!({"profiles": all, "current": current})),
        false => print(&table.to_string()),
    }
    Ok(())
}
