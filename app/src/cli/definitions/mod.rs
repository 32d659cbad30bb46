//! `chronik-server export`, `diff` and `apply`: a cluster's definitions as TOML files.
//!
//! `apply` reads all files, compares them with the cluster, has the changes validated and asks, before it makes the
//! first one. After a question it does that again. It keeps no state of its own, so each run begins with what the cluster has.

mod compare;
mod execute;
mod export;
mod files;
mod guards;
mod model;
mod parse;
mod plan;
mod state;
#[cfg_attr(not(feature = "schema-registry"), path = "subjects/absent.rs")]
mod subjects;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command};
use net::text::{counted, line};

use self::execute::Run;
use self::model::{fail_on, Definitions, Kind};
use self::plan::Plan;
use self::subjects::Registrar;
use super::client::connect::{in_session, with_bootstrap, Session};
use super::output::{self, format_flag, note};
use super::report::Format;
use super::topic::flags::{many, switch};
use super::{confirm, Entry};
use crate::failure::{Exit, Failure};
use crate::input::path;

pub(crate) const COMMANDS: &[Entry] =
    &[(export_command, export::run), (diff_command, diff), (apply_command, apply)];

fn export_command() -> Command {
    let prefix = Arg::new("prefix").long("prefix").value_name("PREFIX").action(ArgAction::Append);
    with_kinds(Command::new("export"))
        .about("Print the topics, ACLs, quotas, groups and schemas as a file for `apply`")
        .arg(prefix.help("Export only the names with this prefix; can be repeated"))
}

fn diff_command() -> Command {
    with_files(Command::new("diff"))
        .about("Show what `apply --prune` would change; exit with 6 if that is anything")
}

fn apply_command() -> Command {
    with_files(Command::new("apply")).about("Make the cluster match files of definitions").args([
        switch("prune", "Delete and reset what the files omit, within the scope that they declare"),
        switch("dry-run", "Show the changes and have the cluster validate them, but make none"),
        switch("allow-lockout", "Go on although you would lose the right to change ACLs"),
        confirm::flag("Delete records and schemas without confirmation"),
    ])
}

fn with_files(command: Command) -> Command {
    let files = Arg::new("files").value_name("PATH").num_args(1..).required(true);
    let help = "TOML files, directories with such files, or - for standard input";
    with_kinds(command).args([files.value_parser(path::parser()).help(help), format_flag()])
}

fn with_kinds(command: Command) -> Command {
    let kinds = |name, help| {
        let flag = Arg::new(name).long(name).value_name("KINDS").value_delimiter(',').help(help);
        flag.action(ArgAction::Append).value_parser(Kind::ALL.map(Kind::word))
    };
    with_bootstrap(command)
        .arg(kinds("only", "Work only on these comma-separated kinds"))
        .arg(kinds("skip", "Work on all kinds but these").hide_possible_values(true))
        .args(subjects::flags())
}

fn selected(matches: &ArgMatches) -> Vec<Kind> {
    let (only, skipped) = (many::<String>(matches, "only"), many::<String>(matches, "skip"));
    let has = |words: &[String], kind: &Kind| words.iter().any(|it| it == kind.word());
    Kind::ALL
        .into_iter()
        .filter(|it| (only.is_empty() || has(&only, it)) && !has(&skipped, it))
        .collect()
}

fn unread(kind: Kind, failure: Failure) -> Failure {
    failure.detail(format!("the {0} were not read; `--skip {0}` omits them", kind.word()))
}

/// Why a cluster can have none of a kind.
fn lack(kind: Kind) -> &'static str {
    match kind {
        Kind::Acl => "ACLs are disabled in this cluster",
        Kind::UserGroup => "this cluster does not store groups of users",
        Kind::Subject => "no schema registry is named, and none responds at its default address",
        Kind::Group => "this cluster cannot list the configurations of groups",
        Kind::Topic | Kind::Quota => "this cluster lacks the feature",
    }
}

fn diff(matches: &ArgMatches) -> Result<(), Failure> {
    let (definitions, matches) =
        (parse::read(&many::<PathBuf>(matches, "files"))?, matches.clone());
    in_session(async move |session| {
        let empty = Plan { prunes: true, ..Plan::default() };
        let (mut plan, _) = compared(&session, &matches, &definitions, empty).await?;
        fail_on(std::mem::take(&mut plan.problems))?;
        let losses = guards::losses(&session, &plan).await;
        plan.warnings.extend(losses.into_iter().map(|it| it.sentence));
        let format = Format::of(&matches);
        preview(&plan, format);
        if plan.changes.is_empty() {
            format.show("the cluster matches the files\n", &plan.json());
            return Ok(());
        }
        format.show(&format!("{}\n", plan.summary()), &plan.json());
        output::finish().and(Err(Failure::silent(Exit::Drift)))
    })
}

fn apply(matches: &ArgMatches) -> Result<(), Failure> {
    let unchanged = |failure: Failure| failure.detail("nothing was changed");
    let definitions = parse::read(&many::<PathBuf>(matches, "files")).map_err(unchanged)?;
    let (matches, format) = (matches.clone(), Format::of(matches));
    in_session(async move |session| {
        let Checked { mut plan, mut registrar, .. } =
            approved(&session, &matches, &definitions).await.map_err(unchanged)?;
        if plan.changes.is_empty() {
            format.show("nothing to change\n", &plan.json());
            return Ok(());
        }
        if matches.get_flag("dry-run") {
            format.show(&format!("{}; nothing was changed\n", plan.summary()), &plan.json());
            return Ok(());
        }
        let run = Run::new(&session, &plan, false);
        let outcome = run.apply(&mut registrar).await;
        let done = run.done.into_inner();
        done.iter().for_each(|index| plan.changes[*index].is_done = true);
        let all = counted(plan.changes.len(), "change");
        let text = if outcome.is_ok() { format!("{all} applied\n") } else { String::new() };
        format.show(&text, &plan.json());
        outcome.map_err(|it| {
            it.detail(format!("{} of {all} applied; another run makes the rest", done.len()))
        })
    })
}

/// A plan that has passed all checks.
struct Checked {
    plan: Plan,
    registrar: Option<Registrar>,
    /// The names that need a confirmation.
    at_stake: BTreeSet<String>,
}

/// The plan, once it was confirmed.
async fn approved(
    session: &Session,
    matches: &ArgMatches,
    definitions: &Definitions,
) -> Result<Checked, Failure> {
    let shown = checked(session, matches, definitions).await?;
    preview(&shown.plan, Format::of(matches));
    if shown.at_stake.is_empty() || matches.get_flag("dry-run") || confirm::is_given(matches) {
        return Ok(shown);
    }
    let refusal = Failure::new(Exit::Failed, "the changes were not confirmed");
    confirm::ask("Apply the changes?", refusal.hint("`--yes` makes them without asking"))?;
    // The confirmation may have taken any time.
    let fresh = checked(session, matches, definitions).await?;
    if !fresh.plan.has_changes_of(&shown.plan) || !fresh.at_stake.is_subset(&shown.at_stake) {
        return Err(Failure::new(Exit::Failed, "the cluster has changed since the plan was shown")
            .hint("run the command again, to see the new plan"));
    }
    Ok(fresh)
}

async fn checked(
    session: &Session,
    matches: &ArgMatches,
    definitions: &Definitions,
) -> Result<Checked, Failure> {
    let prunes = matches.get_flag("prune");
    if prunes && !Kind::ALL.iter().any(|it| definitions.scope.has(*it)) {
        return Err(Failure::new(Exit::Usage, "--prune needs a scope, and no file declares one")
            .hint(
            "add a table [scope] with the names that the files own, such as topics = [\"pay-*\"]",
        ));
    }
    let empty = Plan { prunes, may_validate: true, ..Plan::default() };
    let (mut plan, mut registrar) = compared(session, matches, definitions, empty).await?;
    let mut problems = std::mem::take(&mut plan.problems);
    problems.extend(compare::protected_topics(&plan));
    fail_on(problems)?;
    Run::new(session, &plan, true).check().await?;
    registrar.iter_mut().try_for_each(|it| it.check(&plan.changes))?;
    let risk = guards::check_access(session, &plan, matches.get_flag("allow-lockout")).await?;
    let shows_losses = matches.get_flag("dry-run") || !confirm::is_given(matches);
    let losses = if shows_losses { guards::losses(session, &plan).await } else { Vec::new() };
    let mut at_stake = BTreeSet::new();
    for stake in losses.into_iter().chain(risk) {
        plan.warnings.push(stake.sentence);
        at_stake.extend(stake.names);
    }
    Ok(Checked { plan, registrar, at_stake })
}

async fn compared(
    session: &Session,
    matches: &ArgMatches,
    definitions: &Definitions,
    mut plan: Plan,
) -> Result<(Plan, Option<Registrar>), Failure> {
    let mut registrar = None;
    for kind in selected(matches).into_iter().filter(|it| definitions.concern(*it)) {
        let compared = match kind {
            Kind::Topic => compare::topics(session, definitions, &mut plan).await,
            Kind::Group => compare::groups(session, definitions, &mut plan).await,
            Kind::Acl => compare::acls(session, definitions, &mut plan).await,
            Kind::Quota => compare::quotas(session, definitions, &mut plan).await,
            Kind::UserGroup => compare::user_groups(session, definitions, &mut plan).await,
            Kind::Subject => {
                let has_topic = state::has_schemas_topic(session).await?;
                Registrar::compare(matches, has_topic, definitions, &mut plan)
                    .map(|it| registrar = Some(it))
            }
        };
        compared.map_err(|failure| unread(kind, failure))?;
    }
    Ok((plan, registrar))
}

fn preview(plan: &Plan, format: Format) {
    format.preview(&plan.text());
    plan.notes().iter().for_each(|it| note(&format!("warning: {}", line(it))));
}
