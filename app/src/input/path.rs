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

/// A form in which other programs take a path. Read literally, it would name another place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unsupported {
    #[error("a URL is not a path; remove `file://`")]
    Url,
    #[error("a backslash does not escape a space in a path; remove it")]
    EscapedSpace,
    #[error("`$$` may stand for one `$` or for two; write the full path, and create it first")]
    DoubleDollar,
}

/// Reads the value of a flag.
pub(crate) fn parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(of_system).try_map(|path| check(&path).map(|()| path))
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
    let exists = || may_exist(Path::new(text));
    match expanded(text, variable) {
        Meaning::Clear(path) if path != text && exists() => Meaning::AlsoLiteral(path),
        Meaning::Unknown(_) if exists() => Meaning::Clear(text.into()),
        meaning => meaning,
    }
}

/// Refuses an expanded path that has an unsupported form, unless it exists.
pub(crate) fn check(path: &Path) -> Result<(), Unsupported> {
    let text = path.to_string_lossy();
    let forms = [
        ("file://", Unsupported::Url),
        ("\\ ", Unsupported::EscapedSpace),
        ("$$", Unsupported::DoubleDollar),
    ];
    match forms.into_iter().find(|(sign, _)| text.contains(*sign)) {
        Some((_, form)) if !may_exist(path) => Err(form),
        _ => Ok(()),
    }
}

/// A directory that cannot be searched may hold it.
fn may_exist(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

fn expanded(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Meaning {
    if word::unquoted(text) == text.trim() && text.contains(" # ") {
        return Meaning::Unknown("` # ` may begin a comment".into());
    }
    if text.contains("$$") {
        return Meaning::Unknown("`$$` may stand for one `$` or for two".into());
    }
    // A variable that is missing by mistake would select another data directory.
    if text.contains("${") && text.contains(":-") {
        return Meaning::Unknown("`${NAME:-default}` is not expanded".into());
    }
    let text = word::unquoted(text);
    let value = |name: &str| variable(name).filter(|value| !value.is_empty());
    let required = |name: &str| value(name).map(Some).ok_or(());
    match shellexpand::full_with_context(text, || value("HOME"), required) {
        Ok(path) if text.starts_with('~') && path.starts_with('~') => {
            Meaning::Unknown("`~` stands for another user's home, or $HOME is not set".into())
        }
        Ok(path) => Meaning::Clear(path.into_owned()),
        Err(unset) => Meaning::Unknown(format!("${} is not set", unset.var_name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Meaning {
        meaning(text, &|name| (name == "HOME").then(|| "/home/a".into()))
    }

    #[test]
    fn a_path_is_expanded_as_by_a_shell() {
        let forms = "~/my data|\"~/my data\"|$HOME/my data\r|${HOME}/my data|'~/my data' # c";
        for form in forms.split('|') {
            assert_eq!(read(form), Meaning::Clear("/home/a/my data".into()), "{form}");
        }
        assert_eq!(read("/a~ #1/b$"), Meaning::Clear("/a~ #1/b$".into()));
        assert_eq!(read("$DISK/data"), Meaning::Unknown("$DISK is not set".into()));
        for doubtful in ["~bob/data", "/data # the fast disk", "/data$$", "${DISK:-/a}/b"] {
            assert!(matches!(read(doubtful), Meaning::Unknown(_)), "{doubtful}");
        }
        assert!(matches!(meaning("~/data", &|_| None), Meaning::Unknown(_)));
    }

    #[test]
    fn a_url_and_escapes_are_refused() {
        assert_eq!(check(&meant("~/backup$$")), Err(Unsupported::DoubleDollar));
        assert_eq!(check(&meant("file:///home/a/my data")), Err(Unsupported::Url));
        assert_eq!(check(&meant("/home/a/my\\ data")), Err(Unsupported::EscapedSpace));
    }

    #[test]
    fn a_path_that_exists_means_itself() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["$HOME", "$DISK", "a # 1", "a\\ b"] {
            let path = directory.path().join(name);
            std::fs::create_dir(&path).unwrap();
            assert_eq!(meant(path.to_str().unwrap()), path);
            assert_eq!(check(&path), Ok(()));
        }
    }
}
