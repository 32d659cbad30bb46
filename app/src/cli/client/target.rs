//! Which cluster a command talks to, and with which credentials.
//!
//! The brokers come from the first of these that names any: `-b`, `--profile`, `CHRONIK_BOOTSTRAP_SERVER`, the client
//! properties, the profile in the environment, the current profile, and localhost. Only `--profile` sends the credentials
//! of a profile to other brokers than its own.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::{Arg, ArgMatches, Command};

use super::credentials;
use super::profiles::{Profile, Profiles};
use crate::cli::output::note;
use crate::failure::{Exit, Failure};
use crate::input::{path, word};

const DEFAULT_BOOTSTRAP: &str = "localhost:9092";
pub(crate) const KAFKA_PORT: u16 = 9092;

/// It is not `CHRONIK_BOOTSTRAP`, which belongs to the broker's own option `bootstrap` for forming a cluster.
const BROKERS_VARIABLE: &str = "CHRONIK_BOOTSTRAP_SERVER";
pub(crate) const FILE_VARIABLE: &str = "CHRONIK_COMMAND_CONFIG";
const PROFILE_VARIABLE: &str = "CHRONIK_PROFILE";
const TOKEN_VARIABLE: &str = "CHRONIK_ADMIN_TOKEN_FILE";

static TARGET: OnceLock<Target> = OnceLock::new();

struct Target {
    brokers: String,
    admin_token_file: Option<PathBuf>,
}

/// Adds the flags that name a cluster to a command and the commands below it.
pub(crate) fn with_bootstrap(command: Command) -> Command {
    let brokers = format!(
        "Comma-separated bootstrap servers [default: {DEFAULT_BOOTSTRAP}] [env: \
         {BROKERS_VARIABLE}]"
    );
    let file = format!(
        "A client properties file with bootstrap, TLS and SASL settings, in the format of Kafka's \
         tools or kcat [env: {FILE_VARIABLE}]"
    );
    let profile =
        format!("A connection profile saved by `profile create` [env: {PROFILE_VARIABLE}]");
    let profile = Arg::new("profile").long("profile").value_name("NAME").help(profile);
    command.args(
        [file_flag().help(file), brokers_flag().help(brokers), profile].map(|it| it.global(true)),
    )
}

pub(crate) fn brokers_flag() -> Arg {
    let flag = Arg::new("bootstrap").long("bootstrap-server").short('b').value_name("HOST:PORT");
    flag.visible_alias("bootstrap").aliases(["bootstrap-servers", "brokers"])
}

pub(crate) fn file_flag() -> Arg {
    Arg::new("command-config")
        .long("command-config")
        .value_name("FILE")
        .value_parser(path::parser())
}

/// Finds the brokers and reads the credentials, if the command has the flags of [`with_bootstrap`].
pub(crate) fn choose(program: &Command, matches: &ArgMatches) -> Result<(), Failure> {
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
    let variable =
        if flag.is_none() && reads_variables { naming_variable(BROKERS_VARIABLE)? } else { None };
    let file = matches.get_one::<PathBuf>("command-config").cloned();
    let file = file.or_else(|| path::of_variable(FILE_VARIABLE).filter(|_| reads_variables));
    let in_file =
        file.as_deref().map_or(Ok(Ok(None)), |file| credentials::load(file, Path::new("")))?;
    let has_flag = flag.is_some();
    let named = match flag.or(variable) {
        None if reads_variables => in_file.clone()?,
        named => named,
    };
    let profile = match profile_flag {
        Some(name) => Some(Profiles::of_user()?.read(&name)?),
        None if named.is_none() => usual_profile()?,
        None => None,
    };
    let Profile { bootstrap_servers, command_config, folder: directory, admin_token_file } =
        profile.unwrap_or_default();
    let of_profile = command_config.filter(|_| file.is_none());
    let in_profile = of_profile
        .map_or(Ok(Ok(None)), |it| credentials::load(&it, &directory.unwrap_or_default()))?;
    let passed_profile =
        word::variable(PROFILE_VARIABLE).filter(|_| named.is_some() && reads_variables);
    let brokers = named.or(bootstrap_servers).map_or(in_profile, |it| Ok(Some(it)))?;
    let in_file = in_file.ok().flatten().filter(|it| Some(it) != brokers.as_ref());
    let passed = in_file
        .map(|it| format!("bootstrap.servers ({it})"))
        .or(passed_profile.map(|it| format!("profile {it}")));
    if let (false, Some(used), Some(passed)) = (has_flag, &brokers, passed) {
        note(&format!("warning: this command goes to {used}, and not to {passed}"));
    }
    let token =
        path::of_variable(TOKEN_VARIABLE).filter(|_| reads_variables || admin_token_file.is_none());
    let target = Target {
        brokers: addresses(brokers.as_deref().unwrap_or(DEFAULT_BOOTSTRAP))?,
        admin_token_file: token.or(admin_token_file),
    };
    TARGET.get_or_init(|| target);
    Ok(())
}

/// An empty one is probably a script's mistake, which must not send the command to another cluster.
pub(crate) fn naming_variable(name: &str) -> Result<Option<String>, Failure> {
    match word::variable(name) {
        None if std::env::var_os(name).is_some() => {
            Err(Failure::new(Exit::Failed, format!("{name} is set, but empty"))
                .hint("give it a value, or unset it"))
        }
        value => Ok(value),
    }
}

/// That of the environment, or the current one.
fn usual_profile() -> Result<Option<Profile>, Failure> {
    if let Some(name) = naming_variable(PROFILE_VARIABLE)? {
        return Profiles::of_user()?.read(&name).map(Some);
    }
    let Ok(profiles) = Profiles::of_user() else { return Ok(None) };
    profiles.current()?.map(|name| profiles.read(&name)).transpose()
}

/// The brokers to ask first, separated by commas.
pub(crate) fn bootstrap() -> String {
    TARGET.get().expect("the target is chosen before a command runs").brokers.clone()
}

/// The file with the token for changes over HTTP.
pub(crate) fn admin_token_file() -> Option<&'static Path> {
    TARGET.get()?.admin_token_file.as_deref()
}

/// A list of brokers as people write it, with only a comma between each two.
pub(crate) fn addresses(list: &str) -> Result<String, Failure> {
    let entries = Vec::from_iter(word::entries(word::bare(list)).map(word::without_protocol));
    match entries.is_empty() {
        true => Err(Failure::new(Exit::Usage, "the list of brokers is empty")
            .hint("--bootstrap-server takes HOST:PORT")),
        false => Ok(entries.join(",")),
    }
}

/// `host`, `host:port`, `[v6]:port` or a bare IPv6 address.
pub(crate) fn host_and_port(place: &str) -> Result<(String, u16), Failure> {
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
