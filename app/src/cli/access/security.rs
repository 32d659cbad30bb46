//! `chronik-server security`: the routes below `/security/`. Column names are an interface.

use clap::{Arg, ArgAction, ArgMatches, Command};
use net::text::counted;
use percent_encoding::{utf8_percent_encode, NON_ALPHANUMERIC};
use serde_json::{json, Value};
use shards::http::security::{Groups, Profile, Switch};
use shards::metrics::holdings::Holdings;

use super::{ask, family, node_tls, report, switch};
use crate::cli::client::http;
use crate::cli::confirm;
use crate::cli::output::{list, note, plain, Table};
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    let profile = Command::new("profile")
        .about("Show whether the cluster is strict, or change that")
        .arg(switch("relax", "Let nodes without the strict profile start and join"))
        .arg(switch("strict", "Undo --relax").conflicts_with("relax"));
    let groups = |flag: &'static str, help: &'static str| {
        Arg::new(flag)
            .long(flag)
            .value_name("GROUP")
            .action(ArgAction::Append)
            .requires("user")
            .help(help)
    };
    let groups = Command::new("groups")
        .about("List the stored groups of users, or change those of one user")
        .arg(
            Arg::new("user")
                .long("user")
                .value_name("USER")
                .help("The user, who need not have a password"),
        )
        .arg(groups("add", "Add the user to this group"))
        .arg(groups("remove", "Remove the user from this group"));
    let group_acls = Command::new("group-acls")
        .about("Switch on or off whether ACLs for Group:NAME apply to the members of that group")
        .arg(Arg::new("state").required(true).value_parser(["on", "off"]).help("The new state"))
        .arg(switch("dry-run", "List the ACLs and users that this affects, and change nothing"))
        .arg(confirm::flag("Switch without confirmation"));
    let holdings =
        Command::new("holdings").about("Show which users hold the state that a node limits");
    family("security", "Manage the strict profile and the groups of users").subcommands([
        profile,
        groups,
        group_acls,
        holdings,
        node_tls::command(),
    ])
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand().expect("a subcommand is required") {
        ("profile", matches) => profile(matches),
        ("groups", matches) => groups(matches),
        ("group-acls", matches) => group_acls(matches),
        ("node-tls", matches) => node_tls::run(matches),
        (_, matches) => holdings(matches),
    }
}

/// The values of these flags as a query, under the names of the flags.
pub(super) fn query(matches: &ArgMatches, flags: &[&str]) -> String {
    let values = |flag: &&str| {
        let values = matches.get_many::<String>(flag).unwrap_or_default();
        String::from_iter(values.map(|it| format!("{flag}={}&", encoded(it))))
    };
    flags.iter().map(values).collect()
}

pub(crate) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn profile(matches: &ArgMatches) -> Result<(), Failure> {
    let response = match (matches.get_flag("relax"), matches.get_flag("strict")) {
        (false, false) => http::ask("GET", "/security/profile".into()),
        (_, strict) => http::ask("POST", format!("/security/profile?strict={strict}")),
    };
    let profile: Profile = response?.document()?;
    let mut table = Table::new(&["NODE", "PROFILE"]);
    for (node, is_strict) in &profile.nodes {
        let word = is_strict.map_or("unknown", |it| if it { "strict" } else { "default" });
        table.row([node.to_string(), word.to_owned()]);
    }
    let state = match profile.cluster.as_str() {
        "strict" => "is strict, and admits only strict nodes",
        "relaxed" => "is relaxed, and admits nodes with any profile",
        _ if !profile.has_level => "cannot become strict before `chronik-server cluster upgrade`",
        _ => "is not strict; it becomes so once all its members run with the strict profile",
    };
    let protection = match profile.protection.as_str() {
        "acls" => "every node must enforce ACLs\n",
        "authentication" => "every node must authenticate its clients\n",
        "open" => "nodes without ACLs can start and join, until the format level is 13 and all members run without a listener for anonymous clients\n",
        _ => "",
    };
    report(matches, &format!("{table}\nthe cluster {state}\n{protection}"), &json!(profile));
    Ok(())
}

fn groups(matches: &ArgMatches) -> Result<(), Failure> {
    if matches.contains_id("add") || matches.contains_id("remove") {
        let mut added = matches.get_many::<String>("add").unwrap_or_default();
        if added.any(|group| group.contains(',')) {
            note("warning: a name with a comma is one group; repeat --add for several");
        }
        let path = format!("/security/groups?{}", query(matches, &["user", "add", "remove"]));
        http::ask("POST", path)?.document::<Value>()?;
    }
    let mut found: Groups = http::ask("GET", "/security/groups".into())?.document()?;
    if let Some(user) = matches.get_one::<String>("user") {
        found
            .groups
            .retain(|_, users| users.iter().any(|it| it == user.trim_start_matches("User:")));
    }
    if !found.group_acls {
        note(
            "warning: ACLs for groups do not apply before `chronik-server security group-acls on`",
        );
    }
    report(matches, &members(&found.groups), &json!(found));
    Ok(())
}

fn members(groups: &std::collections::BTreeMap<String, Vec<String>>) -> String {
    let mut table = Table::new(&["GROUP", "USERS"]);
    groups.iter().for_each(|(group, users)| table.row([group.clone(), list(users)]));
    table.to_string()
}

fn group_acls(matches: &ArgMatches) -> Result<(), Failure> {
    let state = matches.get_one::<String>("state").expect("it is required");
    let send = |dry_run: bool| -> Result<Switch, Failure> {
        let query = format!("enabled={}&dry_run={dry_run}", state == "on");
        http::ask("POST", format!("/security/group-acls?{query}"))?.document()
    };
    let plan = send(true)?;
    let verb = if plan.enabled { "begin" } else { "cease" };
    let mut effects = format!("{} would {verb} to apply\n", counted(plan.acls.len(), "ACL"));
    effects.extend(plan.acls.iter().map(|acl| format!("  {}\n", plain(acl))));
    effects += &members(&plan.groups);
    if let Some(claim) = &plan.oauth_claim {
        effects += &format!(
            "further members are the users whose OAuth token lists a group in `{}`\n",
            plain(claim)
        );
    }
    match () {
        _ if plan.before == plan.enabled => {
            report(matches, &format!("ACLs for groups are {state} already\n"), &json!(plan))
        }
        _ if matches.get_flag("dry-run") => {
            report(matches, &(effects + "nothing has been changed\n"), &json!(plan))
        }
        _ => {
            ask(matches, &effects, &format!("Switch ACLs for groups {state}?"))?;
            report(matches, &format!("ACLs for groups are {state} now\n"), &json!(send(false)?));
        }
    }
    Ok(())
}

fn holdings(matches: &ArgMatches) -> Result<(), Failure> {
    let found: Holdings = http::ask("GET", "/security/holdings".into())?.document()?;
    let mut table = Table::new(&["NODE", "LIMIT", "MAX", "USED", "USER", "HELD"]);
    for limit in &found.limits {
        let named = limit.users.iter().map(|it| (it.user.as_str(), it.amount));
        let rest = limit.used.saturating_sub(named.clone().map(|(_, amount)| amount).sum());
        for (user, held) in named.chain([("-", rest)]) {
            let [max, used, held] = [limit.max, limit.used, held].map(|it| it.to_string());
            table.row([
                limit.node_id.to_string(),
                limit.setting.clone(),
                max,
                used,
                user.to_owned(),
                held,
            ]);
        }
    }
    found.notes.iter().for_each(|text| note(&format!("warning: {text}")));
    report(matches, &table.to_string(), &json!(found));
    Ok(())
}
