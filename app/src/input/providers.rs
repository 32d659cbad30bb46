//! Resolves the variables of Kafka's built-in configuration providers (KIP-421) in a value.
//!
//! They are `${file:PATH:KEY}`, `${dir:PATH:FILE}` and `${env:NAME}`, or the aliases that
//! `config.providers.ALIAS.class` defines. Other text stays, because a password may contain `${`.

use std::path::Path;

use super::properties::{self, Property};
use super::text;

/// `all` are the properties of the value's file, and relative paths start at `directory`.
pub(crate) fn resolved(value: &str, all: &[Property], directory: &Path) -> Result<String, String> {
    let mut parts = value.split("${");
    let mut resolved = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (variable, rest) = part.split_once('}').unwrap_or_default();
        match lookup(variable, all, directory) {
            Some(Ok(value)) => resolved.extend([&value, rest]),
            Some(Err(why)) => return Err(format!("cannot resolve ${{{variable}}}: {why}")),
            None => resolved.extend(["${", part]),
        }
    }
    Ok(resolved)
}

/// `None` if it names no provider.
fn lookup(variable: &str, all: &[Property], directory: &Path) -> Option<Result<String, String>> {
    let (alias, name) = variable.split_once(':')?;
    let (path, key) = name.split_once(':').unwrap_or(("", name));
    let path = directory.join(path);
    let class = value_of(all, &format!("config.providers.{alias}.class"));
    let found = match class.as_deref().unwrap_or(alias).rsplit('.').next()? {
        "file" | "FileConfigProvider" => {
            text::bytes(&path).map(|bytes| value_of(&properties::parse(&bytes), key))
        }
        "dir" | "directory" | "DirectoryConfigProvider" => {
            text::read(&path.join(key)).map(|it| Some(it.trim_end_matches(['\r', '\n']).into()))
        }
        "env" | "EnvVarConfigProvider" => Ok(std::env::var(key).ok()),
        _ if class.is_none() && !name.contains(':') => return None,
        other => return Some(Err(format!("{other} is not supported; use file, dir or env"))),
    };
    Some(found.map_err(|it| it.to_string()).and_then(|it| it.ok_or(format!("{key} is not set"))))
}

fn value_of(all: &[Property], name: &str) -> Option<String> {
    all.iter().find(|it| it.name == name)?.value.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_is_resolved_or_named_and_other_text_stays() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("secrets"), "\u{feff}key = s3cret\r\n").unwrap();
        let all = properties::parse(
            b"config.providers.own.class=a.FileConfigProvider\nconfig.providers.v.class=a.Vault",
        );
        let resolve = |value| resolved(value, &all, directory.path());
        assert_eq!(resolve("<${file:secrets:key}${own:secrets:key}>").unwrap(), "<s3crets3cret>");
        assert_eq!(resolve("${dir:.:secrets}").unwrap(), "key = s3cret");
        assert_eq!(resolve("${env:PATH}").ok(), std::env::var("PATH").ok());
        assert_eq!(resolve("a${b}${c:d}${").unwrap(), "a${b}${c:d}${");
        for wrong in ["${file:secrets:other}", "${file:gone:key}", "${v:a}", "${vault:a:b}"] {
            assert!(resolve(wrong).unwrap_err().contains(wrong));
        }
    }
}
