//! `chronik-server acl`: create, list and delete ACLs (KIP-140, KIP-290).
//!
//! Filters are applied here, to all ACLs of the cluster. `delete` then names each ACL that it has shown,
//! so it never deletes one that was created while it waited for the answer.

mod entry;
mod flags;
mod selection;

use clap::{ArgMatches, Command};
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use net::text::counted;
use net::{ErrorCode, StrBytes};

use self::entry::{document, table, Acl, ANY, LITERAL, MATCH};
use self::flags::with_flags;
use self::selection::Selection;
use super::{ask, family, report, switch, usage, USER_PREFIX};
use crate::cli::client::connect::{checked, in_session, no_answer, Session};
use crate::cli::output::note;
use crate::cli::{confirm, progress};
use crate::failure::{Exit, Failure};

const VERSION: i16 = 2;
/// The broker compares each filter with each ACL, and refuses a request that needs twice as many steps.
const COMPARISONS_MAX: usize = 10_000_000;

const EXAMPLES: &str = "\
Examples:
  chronik-server acl create --principal alice --producer --consumer --topic orders --group shop
  chronik-server acl create --principal bob --operation read --topic logs- --prefixed
  chronik-server acl create --principal '*' --deny --operation all --topic '*' --host 10.9.0.0/16";

pub fn command() -> Command {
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
    family("acl", "Create, list and delete access control lists (ACLs)")
        .subcommands([create, list, delete])
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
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
        other => unreachable!("clap knows no such subcommand: {other}"),
    }
}

async fn create(mut session: Session, matches: ArgMatches, acls: Vec<Acl>) -> Result<(), Failure> {
    let creations = acls.iter().map(Acl::creation).collect();
    let request = CreateAclsRequest::default().with_creations(creations);
    let results = session.any(&request, VERSION).await?.results;
    let (mut created, mut outcome) = (Vec::new(), Ok(()));
    for (place, acl) in acls.into_iter().enumerate() {
        let what = format!("an ACL of `{}` on `{}` was not created", acl.principal, acl.name);
        let result = results.get(place).ok_or_else(|| no_answer(&what));
        match result.and_then(|it| explained(&what, it.error_code, it.error_message.as_ref())) {
            Ok(()) => created.push(acl),
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
    }
    if let Some(acl) = created.iter().find(|acl| !acl.principal.starts_with(USER_PREFIX)) {
        let principal = net::text::line(&acl.principal);
        note(&format!(
            "warning: {principal} matches no client of Chronik, which knows only `User:`"
        ));
    }
    report_change(&matches, &created, "created", outcome)
}

async fn list(mut session: Session, matches: ArgMatches, filter: Selection) -> Result<(), Failure> {
    let mut acls = describe(&mut session).await?;
    acls.retain(|acl| filter.contains(acl));
    report(&matches, &table(&acls), &document(&acls));
    Ok(())
}

async fn delete(
    mut session: Session,
    matches: ArgMatches,
    filter: Selection,
) -> Result<(), Failure> {
    let mut acls = describe(&mut session).await?;
    let per_request = (COMPARISONS_MAX / acls.len().max(1)).max(1);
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
        outcome = delete_part(&mut session, part, &mut deleted).await;
        if outcome.is_err() {
            break;
        }
    }
    report_change(&matches, &deleted, "deleted", outcome)
}

async fn delete_part(
    session: &mut Session,
    acls: &[Acl],
    deleted: &mut Vec<Acl>,
) -> Result<(), Failure> {
    let request = DeleteAclsRequest::default().with_filters(acls.iter().map(Acl::filter).collect());
    let results = session.any(&request, VERSION).await?.filter_results;
    let mut outcome = Ok(());
    for (place, acl) in acls.iter().enumerate() {
        let what = format!("an ACL of `{}` on `{}` was not deleted", acl.principal, acl.name);
        let result = results.get(place).ok_or_else(|| no_answer(&what)).and_then(|result| {
            explained(&what, result.error_code, result.error_message.as_ref())?;
            let mut found = result.matching_acls.iter();
            found.try_for_each(|it| explained(&what, it.error_code, it.error_message.as_ref()))
        });
        deleted.extend(result.is_ok().then(|| acl.clone()));
        outcome = outcome.and(result);
    }
    outcome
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

/// All ACLs, sorted.
async fn describe(session: &mut Session) -> Result<Vec<Acl>, Failure> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let answer = session.any(&request, VERSION).await?;
    explained("the ACLs cannot be read", answer.error_code, answer.error_message.as_ref())?;
    let mut acls = Vec::new();
    for resource in &answer.resources {
        acls.extend(resource.acls.iter().map(|grant| Acl {
            principal: grant.principal.to_string(),
            resource: resource.resource_type,
            name: resource.resource_name.to_string(),
            pattern: resource.pattern_type,
            permission: grant.permission_type,
            operation: grant.operation,
            host: grant.host.to_string(),
        }));
    }
    acls.sort();
    Ok(acls)
}

fn explained(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    checked(what, code, message).map_err(|failure| match ErrorCode::from_code(code) {
        Some(ErrorCode::SecurityDisabled) => failure.hint(
            "this broker lets everybody do everything; ACLs apply once a listener authenticates its \
             clients, or with `acls_enabled = true` and `super_users` (docs/security.md)",
        ),
        _ => failure,
    })
}
