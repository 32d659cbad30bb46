//! Chooses the data folder of an installation: the systemd unit and the image each have a default
//! folder, which `data_dir` in the file replaces.
//!
//! An installation may have its records in the default folder while its file names another one: a
//! unit or image that sets `CHRONIK_DATA_DIR` overrules the file. The node then stays where its
//! records are, and never starts empty beside them. Only looks at the folders; it changes nothing.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use wal::layout::WAL_FOLDER;

use super::{Origin, Resolved, Value};

/// Names the data folder for the case that no option does.
pub const DEFAULT_VARIABLE: &str = "CHRONIK_DEFAULT_DATA_DIR";

/// The file and the default folder of `deploy/chronik.service`. A command in a shell does not have
/// the unit's environment, and recognises the installation by its file.
const UNIT: (&str, &str) = ("/etc/chronik/chronik.toml", "/var/lib/chronik");
const KEY: &str = "data_dir";
/// A node creates the first of these before it stores anything else.
const SIGNS_OF_DATA: [&str; 3] = ["layout", "node", WAL_FOLDER];

/// Sets `data_dir` to the folder that every command uses. Returns a warning if there are records in
/// a place where the operator may not expect them.
pub fn choose(resolved: &mut Resolved, environment: &BTreeMap<String, String>) -> Option<String> {
    choose_with(resolved, environment, (Path::new(UNIT.0), Path::new(UNIT.1)))
}

fn choose_with(
    resolved: &mut Resolved,
    environment: &BTreeMap<String, String>,
    (unit_file, unit_folder): (&Path, &Path),
) -> Option<String> {
    let origin = resolved.origin(KEY).clone();
    if !matches!(origin, Origin::Default | Origin::File { .. }) {
        return None;
    }
    let variable = environment.get(DEFAULT_VARIABLE).filter(|folder| !folder.is_empty());
    let is_of_unit = resolved.file.as_ref().is_some_and(|file| is_same(file, unit_file));
    let default = variable.map(Path::new).or(is_of_unit.then_some(unit_folder))?;
    let named = resolved.config.data_dir.clone();
    let mut take_default = |why: &str| {
        resolved.derive(KEY, Value::Text(default.display().to_string()), why);
    };
    if origin == Origin::Default && variable.is_some() {
        take_default(&format!("environment {DEFAULT_VARIABLE}"));
        return None;
    }
    if is_same(&named, default) {
        return None;
    }
    let (old, new) = (default.display(), named.display());
    let has_data = match holds_data(default) {
        Ok(has_data) => has_data,
        // The start fails on this folder with the reason, which is better than an empty node.
        Err(_) if variable.is_some() => !holds_data(&named).unwrap_or(false),
        Err(error) => {
            return Some(format!(
                "{old} may hold the records of the service, and cannot be read ({error}); this \
                 command uses {new}. Run it as the user of the service"
            ))
        }
    };
    if !has_data {
        return None;
    }
    let both = holds_data(&named).unwrap_or(false);
    if origin == Origin::Default {
        // A broker that is not the service may run on ./data with this file.
        if !both {
            take_default("the folder of the systemd unit");
        }
        return None;
    }
    if both && last_write(&named) >= last_write(default) {
        return Some(format!(
            "the node uses {new}, which data_dir names ({origin}), but {old} holds data too. Empty \
             {old}: the node would return to that data if {new} were ever missing"
        ));
    }
    take_default("it holds the records, although the file names another folder");
    let (found, step) =
        if both { ("older data", "empty the new folder, ") } else { ("no data", "") };
    Some(format!(
        "data_dir names {new} ({origin}), which holds {found}, so the node keeps using {old}, which \
         holds its records. To move them: stop the broker, {step}run `cp -a {old}/. {new}/`, empty \
         {old} when that has succeeded, and start the broker. To stay, remove data_dir from the file"
    ))
}

fn is_same(one: &Path, other: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let identity = |path: &Path| path.metadata().map(|it| (it.dev(), it.ino())).ok();
    one == other || identity(one).is_some_and(|one| Some(one) == identity(other))
}

fn holds_data(folder: &Path) -> std::io::Result<bool> {
    for name in SIGNS_OF_DATA {
        match folder.join(name).symlink_metadata() {
            Ok(_) => return Ok(true),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// When a broker last wrote to a file `wal/GENERATION/SHARD/*` of this folder. Every start does.
fn last_write(folder: &Path) -> Option<SystemTime> {
    let entries =
        |folder: PathBuf| folder.read_dir().into_iter().flatten().flatten().map(|it| it.path());
    let files = entries(folder.join(WAL_FOLDER)).flat_map(entries).flat_map(entries);
    files.filter_map(|file| file.metadata().ok()?.modified().ok()).max()
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::Duration;

    use super::*;
    use crate::config::{resolve, Sources};

    /// A machine with the unit's file, its default folder `old`, and room for the folder `new`.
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

        fn write_log(&self, folder: &str, at_s: u64) {
            let logs = self.path(folder).join("wal/1/0");
            fs::create_dir_all(&logs).unwrap();
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(at_s);
            File::create(logs.join("1.wal")).unwrap().set_modified(at).unwrap();
        }

        /// The folder and the warning, with variables that name folders of this machine.
        fn choose(&self, variables: &[(&str, &str)]) -> (PathBuf, String) {
            let text = |folder| self.path(folder).display().to_string();
            let environment = variables.iter().map(|(name, it)| (name.to_string(), text(it)));
            let file = self.path("chronik.toml");
            let (environment, named) = (environment.collect(), Some(file.clone()));
            let sources = Sources { environment, file: named, ..Sources::default() };
            let mut resolved = resolve(&sources).unwrap();
            let warning =
                choose_with(&mut resolved, &sources.environment, (&file, &self.path("old")));
            (resolved.config.data_dir, warning.unwrap_or_default())
        }

        /// The choice of the service, with which a command in a shell must agree.
        fn chosen(&self) -> (PathBuf, String) {
            let of_service = self.choose(&[(DEFAULT_VARIABLE, "old")]);
            assert_eq!(self.choose(&[]), of_service);
            of_service
        }
    }

    #[test]
    fn without_the_option_the_default_folder_is_used() {
        let machine = Machine::new(None);
        assert_eq!(machine.choose(&[(DEFAULT_VARIABLE, "old")]).0, machine.path("old"));
        machine.write_log("old", 1);
        assert_eq!(machine.chosen(), (machine.path("old"), String::new()));
    }

    #[test]
    fn the_file_wins_unless_the_records_are_in_the_default_folder() {
        let machine = Machine::new(Some("new"));
        assert_eq!(machine.chosen(), (machine.path("new"), String::new()));
        machine.write_log("old", 1);
        fs::create_dir_all(machine.path("new/lost+found")).unwrap();
        let (folder, warning) = machine.chosen();
        assert_eq!(folder, machine.path("old"));
        assert!(warning.contains("holds no data") && warning.contains("cp -a"), "{warning}");
        let variables = [(DEFAULT_VARIABLE, "old"), ("CHRONIK_DATA_DIR", "third")];
        assert_eq!(machine.choose(&variables), (machine.path("third"), String::new()));
    }

    #[test]
    fn a_stale_copy_never_replaces_the_records() {
        let machine = Machine::new(Some("new"));
        machine.write_log("old", 10);
        for (copied_s, chosen) in [(9, "old"), (10, "new"), (11, "new")] {
            machine.write_log("new", copied_s);
            let (folder, warning) = machine.chosen();
            assert_eq!(folder, machine.path(chosen), "{copied_s}");
            assert!(warning.to_lowercase().contains("empty "), "{warning}");
        }
    }

    #[test]
    fn another_name_of_the_default_folder_is_no_second_folder() {
        let machine = Machine::new(Some("link"));
        machine.write_log("old", 1);
        std::os::unix::fs::symlink(machine.path("old"), machine.path("link")).unwrap();
        assert_eq!(machine.chosen(), (machine.path("link"), String::new()));
    }
}
