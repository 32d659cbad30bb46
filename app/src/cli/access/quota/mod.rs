//! `chronik-server quota`: create, list and delete the quotas of clients (KIP-546).
//!
//! `create` replaces the limits that it names and keeps the others. `delete` is about exactly the
//! entity that it names: the quotas of a user with a client id outlast those of the user alone.

mod entity;

use admin::quotas::{self, Useless};
use admin::rates::{Rate, OF_ADDRESSES, RATES};
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::text::counted;
use serde_json::{json, Value};

use self::entity::{with_flags, Entity};
use super::{ask, family, report, switch, usage};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::confirm;
use crate::cli::output::Table;
use crate::failure::{Exit, Failure};

/// One limit of one entity.
struct Quota {
    entity: Entity,
    rate: String,
    limit: f64,
}

pub(crate) fn command() -> Command {
    let flag = |rate: &Rate| Arg::new(rate.name).long(rate.flag()).alias(rate.name);
    let limits = RATES.iter().map(|rate| {
        let limit = flag(rate).value_name(rate.placeholder).value_parser(rate.parse);
        limit.allow_negative_numbers(true).help(rate.help).help_heading("Limits")
    });
    let create = with_flags(Command::new("create"), true)
        .visible_aliases(["set", "alter"])
        .about("Set quotas for a user, client ID or IP address, leaving its other quotas unchanged")
        .args(limits)
        .after_help(
            "Example:\n  chronik-server quota create --user alice --producer-byte-rate 10MB",
        );
    let list = with_flags(Command::new("list"), false)
        .visible_alias("describe")
        .about("List all quotas, or those of a user, client ID or IP address");
    let only = RATES.iter().map(|rate| {
        flag(rate).action(ArgAction::SetTrue).help("Delete this quota").help_heading("Limits")
    });
    let delete = with_flags(Command::new("delete"), true)
        .about("Delete all or selected quotas of a user, client ID or IP address")
        .arg(switch("if-exists", "Succeed if there is no such quota"))
        .arg(confirm::flag("Delete without confirmation"))
        .args(only);
    family("quota", "Create, list and delete client quotas").subcommands([create, list, delete])
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (verb, matches) = matches.subcommand().expect("a subcommand is required");
    let (own, entity) = (matches.clone(), Entity::read(matches));
    match verb {
        "create" => {
            let quotas = new_quotas(matches, &entity)?;
            in_session(move |session| async move {
                alter(&session, &entity, &quotas, false).await?;
                report_change(&own, &quotas, "set");
                Ok(())
            })
        }
        "list" => in_session(move |session| async move {
            let mut quotas = describe(&session).await?;
            quotas.retain(|quota| quota.entity.includes(&entity));
            report(&own, &table(&quotas), &document(&quotas));
            Ok(())
        }),
        "delete" => in_session(move |session| delete(session, own, entity)),
        other => unreachable!("clap knows no such subcommand: {other}"),
    }
}

fn new_quotas(matches: &ArgMatches, entity: &Entity) -> Result<Vec<Quota>, Failure> {
    quotas::check_new_entity(&entity.parts()).map_err(|useless| match useless {
        Useless::Name(error) => error.into(),
        Useless::Wildcard(_) => usage(useless.to_string())
            .hint("--default-user and --default-client-id apply to everybody"),
    })?;
    let fits = |rate: &Rate| (rate.name == OF_ADDRESSES) == entity.is_address();
    let possible = RATES.iter().filter(|rate| fits(rate)).map(|rate| format!("--{}", rate.flag()));
    let hint = format!("use {}", Vec::from_iter(possible).join(", "));
    let mut quotas = Vec::new();
    for rate in RATES {
        let Some(limit) = matches.get_one::<f64>(rate.name).copied() else { continue };
        if !fits(rate) {
            let owner = if entity.is_address() { "a user or a client id" } else { "an address" };
            return Err(usage(format!("--{} is a limit of {owner}", rate.flag())).hint(hint));
        }
        quotas.push(Quota { entity: entity.clone(), rate: rate.name.into(), limit });
    }
    match quotas.is_empty() {
        true => Err(usage("a quota needs a limit").hint(hint)),
        false => Ok(quotas),
    }
}

async fn delete(session: Session, matches: ArgMatches, entity: Entity) -> Result<(), Failure> {
    let only = Vec::from_iter(RATES.iter().map(|it| it.name).filter(|it| matches.get_flag(it)));
    let mut quotas = describe(&session).await?;
    quotas.retain(|it| it.entity == entity && (only.is_empty() || only.contains(&&*it.rate)));
    if !quotas.is_empty() {
        ask(&matches, &table(&quotas), &format!("Delete {}?", counted(quotas.len(), "quota")))?;
        alter(&session, &entity, &quotas, true).await?;
    } else if !matches.get_flag("if-exists") {
        return Err(Failure::new(Exit::Failed, "there is no such quota, so none was deleted")
            .hint(
                "`chronik-server quota list` shows them; name the user and the client id of one",
            ));
    }
    report_change(&matches, &quotas, "deleted");
    Ok(())
}

async fn alter(
    session: &Session,
    entity: &Entity,
    quotas: &[Quota],
    removes: bool,
) -> Result<(), Failure> {
    let limits = quotas.iter().map(|it| (it.rate.clone(), (!removes).then_some(it.limit)));
    quotas::alter(session, &entity.parts(), &Vec::from_iter(limits)).await
}

/// All quotas, sorted.
async fn describe(session: &Session) -> Result<Vec<Quota>, Failure> {
    let mut quotas = Vec::new();
    for entry in quotas::list(session).await? {
        let entity = Entity::of_parts(entry.entity);
        quotas.extend(entry.limits.into_iter().map(|(rate, limit)| Quota {
            entity: entity.clone(),
            rate,
            limit,
        }));
    }
    quotas.sort_by_cached_key(|quota| (quota.entity.cells(), quota.rate.clone()));
    Ok(quotas)
}

fn report_change(matches: &ArgMatches, quotas: &[Quota], done: &str) {
    let rows = if quotas.is_empty() { String::new() } else { table(quotas) };
    let text = format!("{rows}{} {done}\n", counted(quotas.len(), "quota"));
    report(matches, &text, &document(quotas));
}

fn table(quotas: &[Quota]) -> String {
    let mut table = Table::new(&["USER", "CLIENT-ID", "IP", "QUOTA", "LIMIT"]);
    for quota in quotas {
        let [user, client_id, ip] = quota.entity.cells();
        table.row([user, client_id, ip, quota.rate.clone(), quota.limit.to_string()]);
    }
    table.to_string()
}

fn document(quotas: &[Quota]) -> Value {
    let each = quotas.iter().map(|quota| {
        let [user, client_id, ip] = quota.entity.fields();
        // A whole number has no `.0`, so that programs can read it as an integer.
        let whole = quota.limit as i64;
        let limit = if whole as f64 == quota.limit { json!(whole) } else { json!(quota.limit) };
        json!({"user": user, "client_id": client_id, "ip": ip, "quota": quota.rate, "limit": limit})
    });
    json!({"quotas": Vec::from_iter(each)})
}
