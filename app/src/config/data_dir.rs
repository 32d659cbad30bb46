//! Chooses the data directory of an installation: the systemd unit and the image each have a default
//! directory, which `data_dir` in the file replaces.
//!
//! An installation may have its records in the default directory while its file names another one: a
//! unit or image that sets `CHRONIK_DATA_DIR` overrules the file. The node then stays where its
//! records are, and never starts empty beside them. If both directories hold data, nothing shows which one
//! is right: either may be a stale or incomplete copy, or come from a start by mistake. So the operator
//! must choose. Only looks at the directories; it changes nothing.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use wal::layout::WAL_DIRECTORY;

use super::{Config, Origin, Resolved, Value};
use crate::failure::{Exit, Failure};

/// Names the data directory for the case that no option does.
pub(crate) const DEFAULT_VARIABLE: &str = "CHRONIK_DEFAULT_DATA_DIR";

/// The file and the default directory of `deploy/chronik.service`. A command in a shell does not have
/// the unit's environment, and recognises the installation by its file.
const UNIT: (&str, &str) = ("/etc/chronik/chronik.toml", "/var/lib/chronik");
const KEY: &str = "data_dir";
/// A node creates the first of these before it stores anything else.
const SIGNS_OF_DATA: [&str; 3] = ["layout", "node", WAL_DIRECTORY];

impl Config {
    /// `data_dir`, then `more_data_dirs`.
    pub(crate) fn data_dirs(&self) -> impl Iterator<Item = &Path> {
        [&self.broker.data_dir]
            .into_iter()
            .chain(&self.broker.more_data_dirs)
            .map(|path| path.as_path())
    }

    /// Takes `offline_data_dirs` out of `more_data_dirs`. Returns a mistake if one is not there.
    pub(super) fn separate_offline_dirs(&mut self) -> Option<String> {
        self.broker.offline_data_dirs.sort();
        self.broker.offline_data_dirs.dedup();
        if let Some(path) =
            self.broker.offline_data_dirs.iter().find(|it| !self.broker.more_data_dirs.contains(it))
        {
            return Some(format!(
                "offline_data_dirs names {}, but more_data_dirs does not: write it as there. A node \
                 cannot run without data_dir",
                path.display()
            ));
        }
        self.broker.more_data_dirs.retain(|path| !self.broker.offline_data_dirs.contains(path));
        None
    }
}

/// Sets `data_dir` to the directory that every command uses. Returns a warning if there are records in
/// a place where the operator may not expect them.
pub(crate) fn choose(
    resolved: &mut Resolved,
    environment: &BTreeMap<String, String>,
) -> Result<Option<String>, Failure> {
    choose_with(resolved, environment, (Path::new(UNIT.0), Path::new(UNIT.1)))
}

fn choose_with(
    resolved: &mut Resolved,
    environment: &BTreeMap<String, String>,
    (unit_file, unit_directory): (&Path, &Path),
) -> Result<Option<String>, Failure> {
    let origin = resolved.origin(KEY).clone();
    if !matches!(origin, Origin::Default | Origin::File { .. }) {
        return Ok(None);
    }
    let variable = environment.get(DEFAULT_VARIABLE).filter(|directory| !directory.is_empty());
    let is_of_unit = resolved.file.as_ref().is_some_and(|file| is_same(file, unit_file));
    let Some(default) = variable.map(Path::new).or(is_of_unit.then_some(unit_directory)) else {
        return Ok(None);
    };
    let named = resolved.config.broker.data_dir.clone();
    let mut take_default = |why: &str| {
        resolved.derive(KEY, Value::Text(default.display().to_string()), why);
    };
    if origin == Origin::Default && variable.is_some() {
        take_default(&format!("environment {DEFAULT_VARIABLE}"));
        return Ok(None);
    }
    if is_same(&named, default) {
        return Ok(None);
    }
    let (old, new) = (default.display(), named.display());
    let named_has_data = holds_data(&named).unwrap_or(false);
    let default_has_data = match holds_data(default) {
        Ok(has_data) => has_data,
        // The start fails on this directory with the reason, which is better than an empty node.
        Err(_) if variable.is_some() => !named_has_data,
        Err(error) => {
            return Ok(Some(format!(
                "{old} may hold the records of the service, and cannot be read ({error}); this \
                 command uses {new}. Run it as the user of the service"
            )))
        }
    };
    match (default_has_data, named_has_data, &origin) {
        // A broker that is not the service may run on ./data with this file.
        (false, ..) | (true, true, Origin::Default) => Ok(None),
        (true, false, Origin::Default) => {
            take_default("the directory of the systemd unit");
            Ok(None)
        }
        (true, false, _) => {
            take_default("it holds the records, although the file names another directory");
            Ok(Some(format!(
                "data_dir names {new} ({origin}), which holds no data, so the node keeps using {old}, \
                 which holds its records. To move them: stop the broker, run `cp -a {old}/. {new}/`, and \
                 when that has succeeded move the contents of {old} elsewhere and start the broker. To \
                 stay, remove data_dir from the file"
            )))
        }
        (true, true, _) if variable.is_some() => Err(in_both(default, &named, &origin)),
        // Without the variable this may be a unit of the operator's own, which has always followed the file.
        (true, true, _) => Ok(Some(format!(
            "this command uses {new}, which data_dir names ({origin}), but {old} holds data too"
        ))),
    }
}

fn in_both(default: &Path, named: &Path, origin: &Origin) -> Failure {
    let (old, new) = (default.display(), named.display());
    let message =
        format!("two directories hold data: {new}, which data_dir names ({origin}), and the default directory {old}");
    Failure::new(Exit::DataDirectory, message)
        .detail("`chronik-server inspect --data-dir DIRECTORY` shows the topics and offsets in each")
        .hint(
            "name the one with this node's records in CHRONIK_DATA_DIR, or move the contents of the other \
             one elsewhere. Delete nothing until the broker serves all records",
        )
}

pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let identity = |path: &Path| path.metadata().map(|it| (it.dev(), it.ino())).ok();
    one == other || identity(one).is_some_and(|one| Some(one) == identity(other))
}

pub(crate) fn holds_data(directory: &Path) -> std::io::Result<bool> {
    for name in SIGNS_OF_DATA {
        match directory.join(name).symlink_metadata() {
            Ok(_) => return Ok(true),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;
    use crate::config::{resolve, Sources};

    /// A machine with the unit's file, its default directory `old`, and space for the directory `new`.
    struct Machine(tempfile::TempDir);

    impl Machine {
        fn new(file_names: Option<&str>) -> Machine {
            let machine = Machine(tempfile::tempdir().unwrap());
            let line = file_names.map(|name| format!("data_dir = {:?}\n", machine.path(name)));
            fs::write(machine.path("chronik.toml"), line.unwrap_or_default()).unwrap();
            fs::create_dir(machine.path("old")).unwrap();
            fs::write(machine.path("old/lock"), "").unwrap();
            machine
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn write_log(&self, directory: &str) {
            fs::create_dir_all(self.path(directory).join("wal/1/0")).unwrap();
        }

        /// The directory and the warning, or no directory and the refusal. The variables name directories of this machine.
        fn choose(&self, variables: &[(&str, &str)]) -> (PathBuf, String) {
            let text = |directory| self.path(directory).display().to_string();
            let environment = variables.iter().map(|(name, it)| (name.to_string(), text(it)));
            let file = self.path("chronik.toml");
            let (environment, named) = (environment.collect(), Some(file.clone()));
            let sources = Sources { environment, file: named, ..Sources::default() };
            let mut resolved = resolve(&sources).unwrap();
            if *resolved.origin(KEY) == Origin::Default {
                // The real ./data has records once a broker has run in this checkout.
                resolved.config.broker.data_dir = self.path("data");
            }
            match choose_with(&mut resolved, &sources.environment, (&file, &self.path("old"))) {
                Ok(warning) => (resolved.config.broker.data_dir, warning.unwrap_or_default()),
                Err(failure) => (PathBuf::new(), failure.to_string()),
            }
        }

        /// The choice of the service, with which a command in a shell must agree.
        fn chosen(&self) -> (PathBuf, String) {
            let of_service = self.choose(&[(DEFAULT_VARIABLE, "old")]);
            assert_eq!(self.choose(&[]), of_service);
            of_service
        }
    }

    #[test]
    fn without_the_option_the_default_directory_is_used() {
        let machine = Machine::new(None);
        assert_eq!(machine.choose(&[(DEFAULT_VARIABLE, "old")]).0, machine.path("old"));
        machine.write_log("old");
        assert_eq!(machine.chosen(), (machine.path("old"), String::new()));
    }

    #[test]
    fn the_file_wins_unless_the_records_are_in_the_default_directory() {
        let machine = Machine::new(Some("new"));
        assert_eq!(machine.chosen(), (machine.path("new"), String::new()));
        machine.write_log("old");
        fs::create_dir_all(machine.path("new/lost+found")).unwrap();
        let (directory, warning) = machine.chosen();
        assert_eq!(directory, machine.path("old"));
        assert!(warning.contains("holds no data") && warning.contains("cp -a"), "{warning}");
        let variables = [(DEFAULT_VARIABLE, "old"), ("CHRONIK_DATA_DIR", "third")];
        assert_eq!(machine.choose(&variables), (machine.path("third"), String::new()));
    }

    #[test]
    fn the_operator_chooses_if_both_directories_hold_data() {
        let machine = Machine::new(Some("new"));
        machine.write_log("old");
        machine.write_log("new");
        let (directory, refusal) = machine.choose(&[(DEFAULT_VARIABLE, "old")]);
        assert!(
            directory == Path::new("") && refusal.contains("two directories hold data"),
            "{refusal}"
        );
        let variables = [(DEFAULT_VARIABLE, "old"), ("CHRONIK_DATA_DIR", "old")];
        assert_eq!(machine.choose(&variables), (machine.path("old"), String::new()));
        let (directory, warning) = machine.choose(&[]);
        assert!(
            directory == machine.path("new") && warning.contains("holds data too"),
            "{warning}"
        );
    }

    #[test]
    fn another_name_of_the_default_directory_is_no_second_directory() {
        let machine = Machine::new(Some("link"));
        machine.write_log("old");
        std::os::unix::fs::symlink(machine.path("old"), machine.path("link")).unwrap();
        assert_eq!(machine.chosen(), (machine.path("link"), String::new()));
    }
}
