//! Defines a flag for each option of the registry, and resolves the configuration from the parsed
//! flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::output::note;
use crate::config::{
    self, data_dir, deployment, sizing, Config, Default, Key, Kind, Origin, Resolved, Sources,
    FILE_VARIABLES, KEYS,
};
use crate::directory::host_name;
use crate::failure::{Exit, Failure};
use crate::host::cgroup;
use crate::host::mounts::Mounts;
use crate::input::path;

/// The options that `-h` shows; `--help` shows all.
const COMMON: &[&str] = &[
    "node_id",
    "advertised_addr",
    "kafka_port",
    "bind_addr",
    "listeners",
    "peers",
    "discovery_srv",
    "data_dir",
    "shards",
    "num_partitions",
    "flush",
    "log_filter",
];

/// Adds `--config` and one flag for each option. Secret options get no flag.
pub(crate) fn with_options(command: Command) -> Command {
    with_options_where(command, |_| true)
}

/// The same for some of the options, by name.
pub(crate) fn with_options_where(command: Command, is_wanted: fn(&str) -> bool) -> Command {
    let file = Arg::new("config")
        .long("config")
        .visible_alias("cluster-config")
        .value_name("FILE")
        .value_parser(path::parser())
        .help("The configuration file: TOML, or Kafka's server.properties")
        .long_help(format!(
            "The configuration file: TOML, or Kafka's server.properties. `chronik-server config \
             reference` prints a template with all settings.\n[env: {}]",
            FILE_VARIABLES.join(", ")
        ));
    command.arg(file).args(keys_with_flag().filter(|key| is_wanted(key.name)).map(flag))
}

fn keys_with_flag() -> impl Iterator<Item = &'static Key> {
    KEYS.iter().filter(|key| has_flag(key))
}

/// Every user of the machine can read the flags of a process.
pub(crate) fn has_flag(key: &Key) -> bool {
    !matches!(key.kind, Kind::Secret | Kind::Password)
}

fn flag(key: &'static Key) -> Arg {
    let default = match key.default {
        Default::Is(text) => format!("[default: {text}]"),
        Default::Unset(meaning) => format!("[default: {meaning}]"),
    };
    // A flag alone switches something on.
    let is_switch = match key.kind {
        Kind::Bool | Kind::Search => true,
        Kind::Choice(words) => words.contains(&"true"),
        _ => false,
    };
    let alone = match key.name {
        // The time after which the log reports that there is no quorum.
        "bootstrap_timeout_ms" => Some("30s"),
        _ => is_switch.then_some("true"),
    };
    let argument = match alone {
        Some(value) => Arg::new(key.name).num_args(0..=1).default_missing_value(value),
        None => Arg::new(key.name),
    };
    let repeats = matches!(key.kind, Kind::Addresses(_) | Kind::Search);
    argument
        .action(if repeats { ArgAction::Append } else { ArgAction::Set })
        .long(key.flag())
        .visible_aliases(key.aliases.iter().map(|name| name.replace(['_', '.'], "-")))
        .value_name(key.kind.placeholder())
        .allow_hyphen_values(alone.is_none())
        .help_heading(key.section.title())
        .hide_short_help(!COMMON.contains(&key.name))
        .help(format!("{} {default}", key.summary()))
        .long_help(format!(
            "{}\n{default}{} [env: {}]",
            key.doc,
            key.in_cluster.map(|default| format!(" [in a cluster: {default}]")).unwrap_or_default(),
            key.variables().join(", ")
        ))
}

/// Resolves the configuration, and fits its defaults to this host.
pub(crate) fn resolve(sources: &Sources) -> Result<Resolved, Failure> {
    let mut resolved = check(sources)?;
    let is_default_dir = *resolved.origin("data_dir") == Origin::Default;
    let warning = data_dir::choose(&mut resolved, &sources.environment)?;
    resolved.warnings.extend(warning);
    resolved.unmet.extend(deployment::placeholder(&resolved.config));
    if is_default_dir {
        let mounts = Mounts::read(Path::new("/"));
        resolved.unmet.extend(deployment::unused_volume(&resolved.config, &mounts));
    }
    match data_dir::holds_data(&resolved.config.broker.data_dir).unwrap_or(true) {
        true => resolved.warnings.append(&mut resolved.unmet),
        false => resolved.doubts.append(&mut resolved.unmet),
    }
    let limits = cgroup::Limits::read(cgroup::root(sources.environment.get(cgroup::ROOT_VARIABLE)));
    // A data directory may not exist yet.
    let space = |directory: &Path| {
        let directory = std::path::absolute(directory).ok()?;
        rt::uring::space(directory.ancestors().find(|it| it.exists())?).ok()
    };
    let disk = resolved.config.data_dirs().filter_map(space).reduce(|one, other| rt::Space {
        total_bytes: one.total_bytes.min(other.total_bytes),
        available_bytes: one.available_bytes.min(other.available_bytes),
    });
    sizing::fit(&mut resolved, limits, rt::uring::Options::default().shard_count(), disk);
    Ok(resolved)
}

/// The mistakes of all sources become one failure.
pub(crate) fn check(sources: &Sources) -> Result<Resolved, Failure> {
    config::resolve(sources).map_err(|mistakes| refusal(&mistakes))
}

/// Fails if a value is ambiguous, or if a new node has a setting that cannot take effect.
pub(crate) fn refuse_doubts(resolved: &Resolved) -> Result<(), Failure> {
    match resolved.doubts.is_empty() {
        true => Ok(()),
        false => Err(refusal(&resolved.doubts)),
    }
}

pub(crate) fn refusal(mistakes: &[impl ToString]) -> Failure {
    let message = match mistakes.len() {
        1 => "the configuration has a mistake".to_string(),
        count => format!("the configuration has {count} mistakes"),
    };
    mistakes.iter().fold(Failure::new(Exit::Usage, message), |failure, mistake| {
        failure.detail(mistake.to_string().replace('\n', "\n  "))
    })
}

/// Adds `--data-dir`, `--more-data-dirs` and `--config`, for commands that work on the directory of a stopped broker.
pub(crate) fn with_directory(command: Command) -> Command {
    command
        .arg(
            Arg::new("data-dir")
                .long("data-dir")
                .value_name("DIR")
                .help("The data directory [default: ./data] [env: CHRONIK_DATA_DIR]"),
        )
        .arg(
            Arg::new("more-data-dirs").long("more-data-dirs").value_name("PATH,...").help(
                "The node's additional data directories, if any [env: CHRONIK_MORE_DATA_DIRS]",
            ),
        )
        .arg(
            Arg::new("config")
                .long("config")
                .value_name("FILE")
                .value_parser(path::parser())
                .help("The configuration file that specifies the data directory"),
        )
}

/// The configuration for such a command. Fails if the data directory does not exist.
pub(crate) fn of_directory(matches: &ArgMatches) -> Result<Config, Failure> {
    let flag =
        |name: &str| Some((name.replace('-', "_"), matches.get_one::<String>(name)?.clone()));
    let sources = Sources {
        flags: ["data-dir", "more-data-dirs"].into_iter().filter_map(flag).collect(),
        environment: environment(),
        file: matches.get_one::<PathBuf>("config").cloned(),
        host: host_name(),
    };
    let mut resolved = check(&sources)?;
    if let Some(warning) = data_dir::choose(&mut resolved, &sources.environment)? {
        note(&format!("warning: {warning}"));
    }
    let config = resolved.config;
    let missing = config.data_dirs().find(|path| !path.is_dir()).map(Path::to_owned);
    match missing {
        None => Ok(config),
        Some(path) => {
            let message = format!("there is no data directory {}", path.display());
            let hint = "--data-dir and --more-data-dirs name the directories of a broker, whose disks must all work";
            Err(Failure::new(Exit::DataDirectory, message).hint(hint))
        }
    }
}

pub(crate) fn environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// The flags, the environment and the file name, as they were when the process started.
pub(crate) fn sources(matches: &ArgMatches) -> Sources {
    let flags = keys_with_flag().flat_map(|key| {
        let texts = matches.try_get_many::<String>(key.name).ok().flatten().into_iter().flatten();
        texts.map(|text| (key.name.to_string(), text.clone()))
    });
    Sources {
        flags: flags.collect(),
        environment: environment(),
        file: matches.get_one::<PathBuf>("config").cloned(),
        host: host_name(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use shards::config::Method;

    use super::*;
    use crate::secrets::load;

    #[test]
    fn the_gossip_key_comes_from_a_private_file_and_never_from_a_flag() {
        let (key, file) = ("0123456789abcdef", tempfile::NamedTempFile::new().unwrap());
        std::fs::write(&file, format!("{key}\n")).unwrap();
        let parse = |flag, value| {
            let command = with_options(Command::new("test"));
            let member = ["test", "--node-id=1", "--bootstrap-expect=3", "--gossip-join=a"];
            command.try_get_matches_from(member.into_iter().chain([flag, value]))
        };
        assert!(!parse("--gossip-key", key).unwrap_err().to_string().contains(key));
        let matches = parse("--gossip-key-file", file.path().to_str().unwrap()).unwrap();
        let flags = sources(&matches).flags;
        let sources = Sources { flags, host: "one".into(), ..Sources::default() };
        let mut config = config::resolve(&sources).unwrap().config;
        assert!(load(&mut config).is_ok());
        let method = config.cluster().unwrap().discovery.unwrap().method;
        assert!(matches!(method, Method::Gossip(gossip) if gossip.key.as_deref() == Some(key)));
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o644)).unwrap();
        assert!(load(&mut config).is_err());
    }
}
