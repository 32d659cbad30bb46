//! Paths that no shell has expanded: `~/data`, `$HOME/data`, `"/my data"`.
//!
//! A path that exists as it is written always means itself, so no new reading leads away from data.

use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};

use super::word;

/// What a written path stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Clear(String),
    /// It exists as it is written, but a shell would have made this of it.
    AlsoLiteral(String),
    /// It cannot be expanded, for this reason.
    Unknown(String),
}

/// Reads the value of a flag.
pub(crate) fn parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(of_system)
}

/// The path in a variable of this process, unless it is unset or empty.
pub(crate) fn of_variable(name: &str) -> Option<PathBuf> {
    let written = std::env::var_os(name).filter(|_| word::variable(name).is_some())?;
    Some(of_system(written.into()))
}

fn of_system(written: PathBuf) -> PathBuf {
    written.to_str().map(meant).unwrap_or(written)
}

/// With the variables of this process. A path whose meaning is not clear stays as it is.
pub(crate) fn meant(text: &str) -> PathBuf {
    match meaning(text, &|name| std::env::var(name).ok()) {
        Meaning::Clear(path) => path.into(),
        Meaning::AlsoLiteral(_) | Meaning::Unknown(_) => text.into(),
    }
}

pub(crate) fn meaning(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Meaning {
    // A folder that cannot be searched may hold it.
    let is_absent = |error: std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
    let exists = || !Path::new(text).symlink_metadata().is_err_and(is_absent);
    match expanded(text, variable) {
        Meaning::Clear(path) if path != text && exists() => Meaning::AlsoLiteral(path),
        Meaning::Unknown(_) if exists() => Meaning::Clear(text.into()),
        meaning => meaning,
    }
}

fn expanded(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Meaning {
    if word::unquoted(text) == text.trim() && text.contains(" # ") {
        return Meaning::Unknown("` # ` may begin a comment".into());
    }
    let text = word::unquoted(text).replace("\\ ", " ");
    let text = text.strip_prefix("file://").filter(|it| it.starts_with('/')).unwrap_or(&text);
    let text = match text.strip_prefix('~') {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("${{HOME}}{rest}"),
        Some(_) => return Meaning::Unknown("`~` may stand for the home of another user".into()),
        None => text.to_owned(),
    };
    let mut parts = text.split('$');
    let mut path = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_of_name = |it: char| it.is_ascii_alphanumeric() || it == '_';
        let braced = part.strip_prefix('{').and_then(|it| it.split_once('}'));
        let (name, rest) = braced.unwrap_or_else(|| {
            part.split_at(part.find(|it| !is_of_name(it)).unwrap_or(part.len()))
        });
        match variable(name).filter(|value| !value.is_empty()) {
            _ if name.is_empty() => path += &format!("${part}"),
            Some(value) => path += &(value + rest),
            None => return Meaning::Unknown(format!("${name} is not set")),
        }
    }
    Meaning::Clear(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Meaning {
        meaning(text, &|name| (name == "HOME").then(|| "/home/a".into()))
    }

    #[test]
    fn a_path_is_expanded_as_by_a_shell() {
        let forms = "~/my data|\"~/my data\"|$HOME/my data\r|${HOME}/my\\ data|file:///home/a/my data|'~/my data' # c";
        for form in forms.split('|') {
            assert_eq!(read(form), Meaning::Clear("/home/a/my data".into()), "{form}");
        }
        assert_eq!(read("/a~ #1/b$"), Meaning::Clear("/a~ #1/b$".into()));
        assert_eq!(read("$DISK/data"), Meaning::Unknown("$DISK is not set".into()));
        for doubtful in ["~bob/data", "/data # the fast disk"] {
            assert!(matches!(read(doubtful), Meaning::Unknown(_)), "{doubtful}");
        }
    }

    #[test]
    fn a_path_that_exists_means_itself() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["$HOME", "$DISK", "a # 1"] {
            let path = folder.path().join(name);
            std::fs::create_dir(&path).unwrap();
            assert_eq!(meant(path.to_str().unwrap()), path);
        }
    }
}
