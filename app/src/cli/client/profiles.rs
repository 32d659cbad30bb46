//! Saved connections, in the user's directory of configuration.
//!
//! Each profile is one file, and the file `current` names the one in use. A file is replaced in one step, so two
//! commands at once lose nothing. A profile names the files with secrets, and holds none itself.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::cli::certs::files;
use crate::failure::{Exit, Failure};
use crate::input::{path, text};

const CURRENT: &str = "current";
const NAME_MAX_BYTES: usize = 64;

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    pub bootstrap_servers: Option<String>,
    pub command_config: Option<PathBuf>,
    /// Where relative paths in the client properties start.
    pub folder: Option<PathBuf>,
    pub admin_token_file: Option<PathBuf>,
}

/// The directory with the profiles. It need not exist.
pub(crate) struct Profiles(PathBuf);

impl Profiles {
    pub(crate) fn of_user() -> Result<Profiles, Failure> {
        let in_home = || path::of_variable("HOME").map(|home| home.join(".config"));
        let base =
            path::of_variable("XDG_CONFIG_HOME").filter(|it| it.is_absolute()).or_else(in_home);
        let unknown = || {
            Failure::new(Exit::Usage, "there is no directory for profiles")
                .hint("set HOME or XDG_CONFIG_HOME")
        };
        Ok(Profiles(base.ok_or_else(unknown)?.join("chronik/profiles")))
    }

    /// In alphabetical order.
    pub(crate) fn names(&self) -> Result<Vec<String>, Failure> {
        let files = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            files => files.map_err(|error| failed(&self.0, &error))?,
        };
        let name = |file: std::fs::DirEntry| {
            Some(file.file_name().to_str()?.strip_suffix(".toml")?.to_owned())
        };
        let mut names = Vec::from_iter(files.flatten().filter_map(name).filter(|it| is_name(it)));
        names.sort();
        Ok(names)
    }

    pub(crate) fn read(&self, name: &str) -> Result<Profile, Failure> {
        let file = self.file_of(name)?;
        let text = text::read(&file).map_err(|error| match error.kind() {
            ErrorKind::NotFound => unknown(name),
            _ => failed(&file, &error),
        })?;
        let profile: Profile = toml::from_str(&text)
            .map_err(|error| Failure::new(Exit::Usage, format!("{}: {error}", file.display())))?;
        let empty = || {
            Failure::new(Exit::Usage, format!("{} names no brokers", file.display()))
                .hint("set bootstrap_servers in it")
        };
        Some(profile)
            .filter(|it| it.bootstrap_servers.is_some() || it.command_config.is_some())
            .ok_or_else(empty)
    }

    pub(crate) fn has(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.file_of(name)?.exists())
    }

    pub(crate) fn write(&self, name: &str, profile: &Profile) -> Result<(), Failure> {
        let text = toml::to_string(profile).map_err(|error| {
            Failure::new(Exit::Usage, format!("the profile cannot be saved: {error}"))
        })?;
        replace(&self.file_of(name)?, &text)
    }

    /// If it is the current one, none is afterwards.
    pub(crate) fn delete(&self, name: &str) -> Result<(), Failure> {
        let file = self.file_of(name)?;
        if self.current()?.as_deref() == Some(name) {
            self.make_current(None)?;
        }
        std::fs::remove_file(&file).map_err(|error| match error.kind() {
            ErrorKind::NotFound => unknown(name),
            _ => failed(&file, &error),
        })
    }

    /// A home that is not this user's to read has none, as for a service that runs with the HOME of root.
    pub(crate) fn current(&self) -> Result<Option<String>, Failure> {
        let file = self.0.join(CURRENT);
        match text::read(&file) {
            Ok(name) => Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty())),
            Err(_) if !file.exists() => Ok(None),
            Err(error) => Err(failed(&file, &error)),
        }
    }

    pub(crate) fn make_current(&self, name: Option<&str>) -> Result<(), Failure> {
        replace(&self.0.join(CURRENT), &format!("{}\n", name.unwrap_or_default()))
    }

    fn file_of(&self, name: &str) -> Result<PathBuf, Failure> {
        let hint = format!("use 1 to {NAME_MAX_BYTES} of the characters a-z A-Z 0-9 . _ - and begin with a letter or digit");
        let wrong = || {
            Failure::new(Exit::Usage, format!("`{name}` is not the name of a profile")).hint(hint)
        };
        is_name(name).then(|| self.0.join(format!("{name}.toml"))).ok_or_else(wrong)
    }
}

fn is_name(name: &str) -> bool {
    let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.len() <= NAME_MAX_BYTES
        && name.chars().all(is_legal)
}

fn replace(file: &Path, text: &str) -> Result<(), Failure> {
    std::fs::create_dir_all(file.with_file_name(""))
        .and_then(|()| files::write(file, 0o666, text))
        .map_err(|error| failed(file, &error))
}

fn unknown(name: &str) -> Failure {
    Failure::new(Exit::Usage, format!("there is no profile `{name}`")).hint(
        "`chronik-server profile list` shows the profiles, and `profile use --none` uses none",
    )
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("{}: {error}", path.display()))
}
