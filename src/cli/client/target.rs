//! Which cluster a command talks to, and with which credentials.
//!
//! The brokers come from the first of these that names any: `-b`, `--profile`, `CHRONIK_BOOTSTRAP_SERVER`, the client
//! properties, the profile in the environment, the current profile, and localhost. The credentials of the current
//! profile go to its own brokers only.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::{Arg, ArgMatches, Command};

use super::credentials;
use super::profiles::{Profile, Profiles};
use crate::cli::output::note;
use crate::failure::{Exit, Failure};
use crate::input::{path, word};

const DEFAULT_BOOTSTRAP: &str = "localhost:9092";
pub const KAFKA_PORT: u16 = 9092;

/// It is not `CHRONIK_BOOTSTRAP`, which belongs to the broker's own option `bootstrap` for founding a cluster.
const BROKERS_VARIABLE: &str = "CHRONIK_BOOTSTRAP_SERVER";
const FILE_VARIABLE: &str = "CHRONIK_COMMAND_CONFIG";
const PROFILE_VARIABLE: &str = "CHRONIK_PROFILE";
const TOKEN_VARIABLE: &str = "CHRONIK_ADMIN_TOKEN_FILE";

static TARGET: OnceLock<Target> = OnceLock::new();

struct Target {
    brokers: String,
    admin_token_file: Option<PathBuf>,
}

/// Adds the flags that name a cluster to a command and the commands below it.
pub fn with_bootstrap(command: Command) -> Command {
    let brokers = format!(
        "Brokers to ask first, separated by commas [default: {DEFAULT_BOOTSTRAP}] [env: {BROKERS_VARIABLE}]"
    );
    let file = format!("Client properties for the brokers, TLS and SASL, as for Kafka's tools or kcat [env: {FILE_VARIABLE}]");
    let profile = format!("A connection that `profile create` has saved [env: {PROFILE_VARIABLE}]");
    let profile = Arg::new("profile").long("profile").value_name("NAME").help(profile);
    command.args(
        [file_flag().help(file), brokers_flag().help(brokers), profile].map(|it| it.global(true)),
    )
}

pub fn brokers_flag() -> Arg {
    let flag = Arg::new("bootstrap").long("bootstrap-server").short('b').value_name("HOST:PORT");
    flag.visible_alias("bootstrap").aliases(["bootstrap-servers", "brokers"])
}

pub fn file_flag() -> Arg {
    Arg::new("command-config")
        .long("command-config")
        .value_name("FILE")
        .value_parser(path::parser())
}

/// Finds the brokers and reads the credentials, if the command has the flags of [`with_bootstrap`].
pub fn choose(program: &Command, matches: &ArgMatches) -> Result<(), Failure> {
    let (mut command, mut matches, mut has_flags) = (program, matches, false);
    while let Some((name, below)) = matches.subcommand() {
        (command, matches) = (command.find_subcommand(name).expect("clap has found it"), below);
        has_flags |= command.get_arguments().any(|flag| flag.get_id() == "profile");
    }
    if !has_flags {
        return Ok(());
    }
    let flag = matches.get_one::<String>("bootstrap").cloned();
    let profile_flag = matches.get_one::<String>("profile").cloned();
    // An explicit profile stands for all that the variables would say.
    let reads_variables = profile_flag.is_none();
    let variable = word::variable(BROKERS_VARIABLE).filter(|_| reads_variables);
    let file = matches.get_one::<PathBuf>("command-config").cloned();
    let file = file.or_else(|| path::of_variable(FILE_VARIABLE).filter(|_| reads_variables));
    let in_file =
        file.as_deref().map(|file| credentials::load(file, Path::new(""))).transpose()?.flatten();
    if let (None, Some(used), Some(other)) = (&flag, &variable, &in_file) {
        if used != other {
            note(&format!("warning: this command goes to {used}, since {BROKERS_VARIABLE} overrules bootstrap.servers ({other})"));
        }
    }
    let named = flag.or(variable).or(in_file.filter(|_| reads_variables));
    let profile = match profile_flag.or_else(|| word::variable(PROFILE_VARIABLE)) {
        Some(name) => Some(Profiles::of_user()?.read(&name)?),
        None if named.is_none() => current_profile()?,
        None => None,
    };
    let Profile { bootstrap_servers, command_config, folder, admin_token_file } =
        profile.unwrap_or_default();
    let of_profile = command_config.filter(|_| file.is_none());
    let in_profile =
        of_profile.map(|it| credentials::load(&it, &folder.unwrap_or_default())).transpose()?;
    let brokers = named.or(bootstrap_servers).or(in_profile.flatten());
    let token =
        path::of_variable(TOKEN_VARIABLE).filter(|_| reads_variables || admin_token_file.is_none());
    let target = Target {
        brokers: addresses(brokers.as_deref().unwrap_or(DEFAULT_BOOTSTRAP))?,
        admin_token_file: token.or(admin_token_file),
    };
    TARGET.get_or_init(|| target);
    Ok(())
}

fn current_profile() -> Result<Option<Profile>, Failure> {
    let Ok(profiles) = Profiles::of_user() else { return Ok(None) };
    profiles.current()?.map(|name| profiles.read(&name)).transpose()
}

/// The brokers to ask first, separated by commas.
pub fn bootstrap() -> String {
    TARGET.get().expect("the target is chosen before a command runs").brokers.clone()
}

/// The file with the token for changes over HTTP.
pub fn admin_token_file() -> Option<&'static Path> {
    TARGET.get()?.admin_token_file.as_deref()
}

/// A list of brokers as people write it, with only a comma between each two.
pub fn addresses(list: &str) -> Result<String, Failure> {
    let entries = Vec::from_iter(word::entries(word::bare(list)).map(word::without_protocol));
    match entries.is_empty() {
        true => Err(Failure::new(Exit::Usage, "the list of brokers is empty")
            .hint("--bootstrap-server takes HOST:PORT")),
        false => Ok(entries.join(",")),
    }
}

/// `host`, `host:port`, `[v6]:port` or a bare IPv6 address.
pub fn host_and_port(place: &str) -> Result<(String, u16), Failure> {
    let wrong = || {
        Failure::new(Exit::Usage, format!("`{place}` is not an address"))
            .hint("--bootstrap-server takes HOST:PORT, for example localhost:9092 or [::1]:9092")
    };
    if place.parse::<std::net::Ipv6Addr>().is_ok() {
        return Ok((place.to_owned(), KAFKA_PORT));
    }
    let (host, port) = match place.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| wrong())?),
        None => (place, KAFKA_PORT),
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    match bare.unwrap_or(host) {
        "" => Err(wrong()),
        host if bare.is_none() && host.contains([':', '/']) => Err(wrong()),
        host => Ok((host.to_owned(), port)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_in_every_form() {
        let read = |place: &str| host_and_port(place).unwrap();
        assert_eq!(read("broker1:9094"), ("broker1".into(), 9094));
        assert_eq!(read("broker1"), ("broker1".into(), 9092));
        assert_eq!(read("[::1]:9094"), ("::1".into(), 9094));
        assert_eq!(read("::1"), ("::1".into(), 9092));
        for wrong in ["broker1:http", ":9092", "http://broker1:9092", "broker1:70000", "[]:1"] {
            assert_eq!(host_and_port(wrong).unwrap_err().exit, Exit::Usage, "{wrong}");
        }
    }
}
