//! `chronik-server acl`: create, list and delete ACLs (KIP-140, KIP-290).
//!
//! Filters are applied here, to all ACLs of the cluster. `delete` then names each ACL that it has shown,
//! so it never deletes one that was created while it waited for the confirmation.

pub(crate) mod entry;
mod explain;
mod flags;
mod selection;

use admin::acls::{self, Acl, LITERAL, MATCH};
use admin::names::USER_PREFIX;
use clap::{ArgMatches, Command};
use net::text::counted;
use shards::metadata::access::GROUP_PREFIX;

use self::entry::{document, table};
use self::flags::with_flags;
use self::selection::Selection;
use super::{ask, family, report, switch, usage};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::output::note;
use crate::cli::{confirm, progress};
use crate::failure::{Exit, Failure};

const EXAMPLES: &str = "\
Examples:
  chronik-server acl create --principal alice --producer --consumer --topic orders --group shop
  chronik-server acl create --principal bob --operation read --topic logs- --prefixed
  chronik-server acl create --principal '*' --deny --operation all --topic '*' --host 10.9.0.0/16";

pub(crate) fn command() -> Command {
    let create = with_flags(
        Command::new("create"),
        "The resource pattern type: literal or prefixed [default: literal]",
    )
    .visible_alias("add")
    .about("Create one ACL for each combination of principal, host, resource and operation")
    .after_help(EXAMPLES);
    let patterns = "The resource pattern type: literal, prefixed, any (both), or match (all \
                    patterns that apply to the name) [default: match]";
    let list = with_flags(Command::new("list"), patterns)
        .visible_alias("describe")
        .about("List all ACLs, or those that match the filter flags");
    let patterns = "The resource pattern type: literal, prefixed, any (both), or match (all \
                    patterns that apply to the name) [default: literal, if a resource is \
                    specified]";
    let delete = with_flags(Command::new("delete"), patterns)
        .visible_alias("remove")
        .about("Delete the ACLs that match the filter flags, after confirmation")
        .arg(switch("all", "Delete all ACLs if no filter flag is given"))
        .arg(switch("if-exists", "Succeed if no ACL matches"))
        .arg(confirm::flag("Delete without confirmation").aliases(["force", "no-confirm"]));
    family("acl", "Create, list and delete access control lists (ACLs)").subcommands([
        create,
        list,
        delete,
        explain::command(),
    ])
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (verb, matches) = matches.subcommand().expect("a subcommand is required");
    let own = matches.clone();
    match verb {
        "create" => {
            let acls = Selection::created(matches)?;
            in_session(move |session| create(session, own, acls))
        }
        "list" => {
            let filter = Selection::filter(matches, MATCH)?;
            in_session(move |session| list(session, own, filter))
        }
        "delete" => {
            let filter = Selection::filter(matches, LITERAL)?;
            if filter.is_everything() && !matches.get_flag("all") {
                return Err(usage("no flag says which ACLs to delete")
                    .hint("use flags such as --principal and --topic, or --all"));
            }
            in_session(move |session| delete(session, own, filter))
        }
        "explain" => explain::run(matches),
        other => unreachable!("clap knows no such subcommand: {other}"),
    }
}

async fn create(session: Session, matches: ArgMatches, acls: Vec<Acl>) -> Result<(), Failure> {
    refuse_inactive_deny(&session, &acls).await?;
    let (mut created, results) = (Vec::new(), acls::create(&session, &acls).await?);
    let outcome = keep_done(&acls, results, &mut created);
    if let Some(limit) = created.iter().find_map(|acl| limit_of(&acl.principal)) {
        note(&format!("warning: {limit}"));
    }
    warn_of_anonymous(&session).await;
    report_change(&matches, &created, "created", outcome)
}

async fn warn_of_anonymous(session: &Session) {
    if acls::exempt_anonymous(session).await.unwrap_or(false) {
        note("warning: no ACL restricts anonymous clients while User:ANONYMOUS is in super_users");
    }
}

/// Nobody would notice that the Deny denies nothing, while the Allows beside it apply.
pub(crate) async fn refuse_inactive_deny(session: &Session, acls: &[Acl]) -> Result<(), Failure> {
    let Some(deny) = acls::inactive_deny(session, acls).await? else { return Ok(()) };
    let principal = net::text::line(&deny.principal);
    let message =
        format!("a Deny for {principal} would deny nothing, because ACLs for groups are off");
    Err(Failure::new(Exit::Failed, message)
        .detail("no ACL was created")
        .hint("run `chronik-server security group-acls on` first, or deny it to each member"))
}

/// Why an ACL for this principal may match nobody.
pub(crate) fn limit_of(principal: &str) -> Option<String> {
    let shown = net::text::line(principal);
    match principal.starts_with(GROUP_PREFIX) {
        _ if principal.starts_with(USER_PREFIX) => None,
        true => Some(format!(
            "{shown} matches its members only while `chronik-server security group-acls` is on; \
             `chronik-server security groups` shows that, and the members"
        )),
        false => Some(format!(
            "{shown} matches no client of Chronik, which knows only `User:` and `Group:`"
        )),
    }
}

async fn list(session: Session, matches: ArgMatches, filter: Selection) -> Result<(), Failure> {
    let mut acls = acls::list(&session).await?;
    acls.retain(|acl| filter.contains(acl));
    warn_of_anonymous(&session).await;
    report(&matches, &table(&acls), &document(&acls));
    Ok(())
}

async fn delete(session: Session, matches: ArgMatches, filter: Selection) -> Result<(), Failure> {
    let mut acls = acls::list(&session).await?;
    let per_request = acls::deleted_at_once(acls.len());
    acls.retain(|acl| filter.contains(acl));
    if !acls.is_empty() {
        ask(&matches, &table(&acls), &format!("Delete {}?", counted(acls.len(), "ACL")))?;
    } else if !matches.get_flag("if-exists") {
        return Err(Failure::new(Exit::Failed, "no ACL matches, so none was deleted").hint(
            "`chronik-server acl list` shows them; a name that is a prefix needs --prefixed",
        ));
    }
    let (mut deleted, mut outcome) = (Vec::new(), Ok(()));
    for part in acls.chunks(per_request) {
        progress::count("ACLs", deleted.len() as u64, acls.len() as u64);
        outcome =
            acls::delete(&session, part).await.and_then(|it| keep_done(part, it, &mut deleted));
        if outcome.is_err() {
            break;
        }
    }
    report_change(&matches, &deleted, "deleted", outcome)
}

/// Adds the ACLs that have succeeded to `done`, and returns the first failure.
fn keep_done<T>(
    acls: &[Acl],
    results: Vec<Result<T, client::Error>>,
    done: &mut Vec<Acl>,
) -> Result<(), Failure> {
    done.extend(acls.iter().zip(&results).filter(|(_, it)| it.is_ok()).map(|(acl, _)| acl.clone()));
    Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
}

/// Prints what was changed, also if the rest has failed.
fn report_change(
    matches: &ArgMatches,
    acls: &[Acl],
    done: &str,
    outcome: Result<(), Failure>,
) -> Result<(), Failure> {
    if outcome.is_ok() || !acls.is_empty() {
        let rows = if acls.is_empty() { String::new() } else { table(acls) };
        report(matches, &format!("{rows}{} {done}\n", counted(acls.len(), "ACL")), &document(acls));
    }
    outcome
}
