//! `schema delete`: deletes a subject or one version, after a confirmation.
//!
//! The registry deletes permanently only what is soft-deleted, so `--permanent` takes both steps.

use clap::{ArgMatches, Command};
use serde::de::IgnoredAny;
use serde_json::json;

use super::registry::{Registry, Version};
use super::Named;
use crate::cli::confirm;
use crate::cli::output::list;
use crate::cli::report::Format;
use crate::cli::topic::flags::switch;
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    Command::new("delete")
        .about(
            "Delete a subject or one of its versions; records stay readable unless it is permanent",
        )
        .arg(Named::argument("subject", "The subject; all its versions by default").required(true))
        .arg(switch(
            "permanent",
            "Also remove the schemas, so that their records can no longer be decoded",
        ))
        .arg(switch("if-exists", "Succeed if the subject or version does not exist"))
        .arg(confirm::flag("Delete without confirmation"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let mut named = matches.get_one::<Named>("subject").expect("it is required").clone();
    let (mut registry, is_permanent) = (Registry::of(matches)?, matches.get_flag("permanent"));
    let all = registry.get(&format!("{}/versions?deleted={is_permanent}", named.subject_path()))?;
    // For an unknown subject, the registry may return a version of another context.
    let found = match named.version.as_deref().filter(|_| all.is_ok()) {
        None => all,
        Some(version) => {
            let with_deleted = is_permanent && !matches!(version, "latest" | "-1");
            let found = registry
                .get::<Version>(&format!("{}?deleted={with_deleted}", named.version_path()))?;
            found.map(|it| Vec::from_iter(it.version))
        }
    };
    let (text, versions): (_, Vec<i32>) = match found {
        Err(_) if matches.get_flag("if-exists") => {
            (format!("{named} does not exist\n"), Vec::new())
        }
        Err(failure) => return Err(failure),
        Ok(versions) => {
            // `latest` could mean another version by the time of the deletion.
            named.version = named.version.map(|_| list(&versions));
            if !confirm::is_given(matches) {
                ask(&named, versions.len(), is_permanent)?;
            }
            delete(&mut registry, &named, is_permanent)?;
            (
                format!("{named} deleted{}\n", if is_permanent { " permanently" } else { "" }),
                versions,
            )
        }
    };
    let json = json!({ "subject": named.subject, "versions": versions, "permanent": is_permanent });
    Format::of(matches).show(&text, &json);
    Ok(())
}

fn ask(named: &Named, versions: usize, is_permanent: bool) -> Result<(), Failure> {
    let effect = match is_permanent {
        true => "can then no longer be decoded, unless another subject has the same schema",
        false => "stay readable, but producers may fail",
    };
    let loss = format!("records written with {} {effect}", net::text::counted(versions, "schema"));
    let refusal = Failure::new(Exit::Failed, format!("{named}: {loss}"))
        .detail("nothing was deleted")
        .hint("`--yes` deletes it without asking");
    confirm::ask(&format!("Delete {named}? The {loss}."), refusal)
}

fn delete(registry: &mut Registry, named: &Named, is_permanent: bool) -> Result<(), Failure> {
    let path = if named.version.is_some() { named.version_path() } else { named.subject_path() };
    // What is soft-deleted already counts as missing.
    let mut deleted = registry.ask::<IgnoredAny>("DELETE", &path, None)?;
    if is_permanent {
        deleted = registry.ask("DELETE", &format!("{path}?permanent=true"), None)?;
    }
    deleted.map(drop)
}
