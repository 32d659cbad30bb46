//! `chronik-server user`: create, list and delete the users of SCRAM and PLAIN, and change passwords.
//!
//! `create` never changes a user that exists. `alter` replaces every credential of a user, so that the
//! old password works with no mechanism.

pub(crate) mod password;

use admin::names::{check_new_user, user_name};
use admin::users::{self, mechanism_name, Credentials, Salted};
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::text::counted;
use security::sasl::{Hash, ITERATIONS};
use security::Secret;
use serde_json::json;

use super::{ask, family, report, switch, usage, values};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::confirm;
use crate::cli::output::{list, note, Table};
use crate::failure::{Exit, Failure};
use crate::input::amounts;

/// A login carries the name in a message of at most 1 KiB, and SCRAM may write a byte of it as three.
const NEW_NAME_MAX_BYTES: usize = 255;

pub(crate) fn command() -> Command {
    let users = || Arg::new("user").value_name("USER").value_parser(user_name);
    let with_password = |command: Command| {
        let iterations = Arg::new("iterations")
            .long("iterations")
            .value_name("N")
            .value_parser(iterations)
            .help("The SCRAM iteration count, 4096 to 16384 [default: the current count, or 4096]");
        password::with_flags(command.arg(users().required(true).help("The user name")))
            .arg(iterations)
            .after_help("If no password is specified, one is generated and printed once.")
    };
    let create = with_password(Command::new("create"))
        .about("Create a user with SCRAM credentials")
        .arg(mechanisms("Create a credential only for this mechanism [default: both]"))
        .arg(switch("if-not-exists", "Succeed if the user already exists, and leave it unchanged"));
    let alter = with_password(Command::new("alter"))
        .visible_aliases(["passwd", "update"])
        .about("Change a user's password for all of the user's SCRAM mechanisms")
        .arg(mechanisms("Add a credential for this mechanism if the user has none"))
        .arg(confirm::flag("Replace the password with a generated one without confirmation"));
    let list = Command::new("list")
        .visible_alias("describe")
        .about("List users and their SCRAM mechanisms")
        .arg(users().num_args(1..).help("The users to show [default: all]"));
    let delete = Command::new("delete")
        .about("Delete users and close their connections; their ACLs and quotas stay")
        .arg(users().num_args(1..).required(true).help("The users to delete"))
        .arg(mechanisms("Delete only the credential of this mechanism [default: both]"))
        .arg(switch("if-exists", "Succeed if a user does not exist"))
        .arg(switch("force", "Also delete the last super user that has a password"))
        .arg(confirm::flag("Delete without confirmation"));
    family("user", "Create, list and delete users, and change their passwords")
        .subcommands([create, alter, list, delete])
}

fn mechanisms(help: &'static str) -> Arg {
    Arg::new("mechanism")
        .long("mechanism")
        .value_name("SCRAM-SHA-256|SCRAM-SHA-512")
        .action(ArgAction::Append)
        .value_delimiter(',')
        .value_parser(mechanism)
        .help(help)
}

fn mechanism(text: &str) -> Result<Hash, &'static str> {
    let text = text.trim().to_ascii_uppercase().replace('_', "-");
    let known = Hash::ALL.into_iter().find(|hash| mechanism_name(*hash) == text);
    known.ok_or("write SCRAM-SHA-256 or SCRAM-SHA-512; PLAIN uses the password of either")
}

fn iterations(text: &str) -> Result<i32, &'static str> {
    let count = amounts::integer(text).ok().and_then(|count| u32::try_from(count).ok());
    let legal = count.filter(|count| ITERATIONS.contains(count));
    legal.map(|count| count as i32).ok_or("write a number from 4096 to 16384")
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (verb, matches) = matches.subcommand().expect("a subcommand is required");
    let own = matches.clone();
    match verb {
        "create" => {
            let (user, given) = (new_name(matches)?, password::given(matches)?);
            in_session(move |session| create(session, own, user, given))
        }
        "alter" => {
            let (user, given) = (values(matches, "user").remove(0), password::given(matches)?);
            in_session(move |session| alter(session, own, user, given))
        }
        "list" => in_session(move |session| list_users(session, own)),
        "delete" => in_session(move |session| delete(session, own)),
        other => unreachable!("clap knows no such subcommand: {other}"),
    }
}

fn new_name(matches: &ArgMatches) -> Result<String, Failure> {
    let name: String = values(matches, "user").remove(0);
    check_new_user(&name)?;
    if name.len() > NEW_NAME_MAX_BYTES {
        return Err(usage(format!("the name of a user has at most {NEW_NAME_MAX_BYTES} bytes")));
    }
    Ok(name)
}

async fn create(
    session: Session,
    matches: ArgMatches,
    user: String,
    given: Option<Secret>,
) -> Result<(), Failure> {
    let mut found = users::describe_newest(&session, std::slice::from_ref(&user)).await?;
    match found.remove(&user) {
        Some(old) if matches.get_flag("if-not-exists") => {
            report_user(&matches, &user, "exists", &old, None);
            Ok(())
        }
        Some(_) => Err(Failure::new(Exit::Failed, format!("user `{user}` already exists"))
            .detail("its password was not changed")
            .hint("`user alter` changes the password; use --if-not-exists to ignore this")),
        None => set_password(session, &matches, &user, Credentials::new(), given).await,
    }
}

async fn alter(
    session: Session,
    matches: ArgMatches,
    user: String,
    given: Option<Secret>,
) -> Result<(), Failure> {
    let mut found = users::describe_newest(&session, std::slice::from_ref(&user)).await?;
    let old = found.remove(&user).ok_or_else(|| unknown(&user))?;
    if given.is_none() {
        let stake = format!("No flag gives a password, so user {user} gets a generated one.");
        ask(&matches, &stake, "Replace the password?")?;
    }
    set_password(session, &matches, &user, old, given).await
}

/// Sets the credentials that the user has, and those that the flags name.
async fn set_password(
    session: Session,
    matches: &ArgMatches,
    user: &str,
    mut all: Credentials,
    given: Option<Secret>,
) -> Result<(), Failure> {
    let result = if all.is_empty() { "created" } else { "changed" };
    let named: Vec<Hash> = values(matches, "mechanism");
    for hash in if named.is_empty() && all.is_empty() { Hash::ALL.into() } else { named } {
        all.entry(hash).or_insert(*ITERATIONS.start() as i32);
    }
    let is_generated = given.is_none();
    let password = given.unwrap_or_else(|| Secret::new(password::random_text(session.shard())));
    let min = users::password_min_chars(&session, user).await?;
    if password.reveal().chars().count() < min {
        let message = format!("the cluster demands a password of at least {min} characters");
        return Err(usage(message).hint("give a longer one, or none to generate one"));
    }
    for (done, (hash, before)) in all.iter().enumerate() {
        let iterations = matches.get_one("iterations").copied().unwrap_or(*before);
        let salted = Salted::new(&password, *hash, iterations, session.shard().entropy());
        users::set(&session, user, salted).await.map_err(|failure| match done {
            0 => failure,
            _ => failure.detail("the other mechanism has the new password already").hint(format!(
                "set both with `user alter {user} --mechanism {}`",
                mechanism_name(*hash)
            )),
        })?;
    }
    report_user(matches, user, result, &all, is_generated.then_some(&password));
    Ok(())
}

fn report_user(
    matches: &ArgMatches,
    user: &str,
    result: &str,
    credentials: &Credentials,
    generated: Option<&Secret>,
) {
    let mechanisms = Vec::from_iter(credentials.keys().copied().map(mechanism_name));
    let password = generated.map(Secret::reveal);
    let mut text = format!("user {} {result}: {}\n", net::text::line(user), list(&mechanisms));
    text.extend(password.map(|password| format!("password: {password}\n")));
    let json =
        json!({"name": user, "result": result, "mechanisms": mechanisms, "password": password});
    report(matches, &text, &json);
    if generated.is_some() {
        note(
            "This password was generated and is not shown again. To choose one, use \
             --password-file or --password-stdin.",
        );
    }
}

async fn list_users(session: Session, matches: ArgMatches) -> Result<(), Failure> {
    let names: Vec<String> = values(&matches, "user");
    let users = users::describe(&session, &names).await?;
    if let Some(name) = names.iter().find(|name| !users.contains_key(*name)) {
        return Err(unknown(name));
    }
    let (mut table, mut json) = (Table::new(&["USER", "MECHANISMS", "ITERATIONS"]), Vec::new());
    for (name, credentials) in &users {
        let mechanisms = credentials.keys().copied().map(mechanism_name);
        table.row([name.clone(), list(mechanisms), list(credentials.values())]);
        let each = credentials.iter().map(|(hash, iterations)| {
            json!({"mechanism": mechanism_name(*hash), "iterations": iterations})
        });
        json.push(json!({"name": name, "credentials": Vec::from_iter(each)}));
    }
    report(&matches, &table.to_string(), &json!({"users": json}));
    Ok(())
}

async fn delete(session: Session, matches: ArgMatches) -> Result<(), Failure> {
    let (names, only): (Vec<String>, Vec<Hash>) =
        (values(&matches, "user"), values(&matches, "mechanism"));
    let users = users::describe_newest(&session, &names).await?;
    let (mut doomed, mut table) = (Vec::new(), Table::new(&["USER", "MECHANISM"]));
    for name in &names {
        let all = users.get(name).into_iter().flat_map(Credentials::keys).copied();
        let hashes = Vec::from_iter(all.filter(|hash| only.is_empty() || only.contains(hash)));
        if hashes.is_empty() && !matches.get_flag("if-exists") {
            let failure = match users.contains_key(name) {
                true => unknown_as(format!("user `{name}` has no credential of this mechanism")),
                false => unknown(name),
            };
            return Err(failure.detail("nothing was deleted"));
        }
        hashes.iter().for_each(|hash| table.row([name.clone(), mechanism_name(*hash).into()]));
        doomed.push((name, hashes));
    }
    let whole = doomed
        .iter()
        .filter(|(name, hashes)| users.get(*name).is_some_and(|it| it.len() == hashes.len()));
    let whole = Vec::from_iter(whole.map(|(name, _)| name.as_str()));
    if !matches.get_flag("force") && users::are_last_super_users(&session, &whole).await? {
        return Err(Failure::new(Exit::Failed, "no super user with a password would be left")
            .detail("nothing was deleted")
            .hint("create another user of super_users first, or add --force if an administrator can still log in"));
    }
    let count: usize = doomed.iter().map(|(_, hashes)| hashes.len()).sum();
    if count > 0 {
        ask(&matches, &table.to_string(), &format!("Delete {}?", counted(count, "credential")))?;
    }
    let (mut text, mut json, mut outcome) = (String::new(), Vec::new(), Ok(()));
    for (name, hashes) in doomed {
        let mut gone = Vec::new();
        for hash in &hashes {
            if outcome.is_ok() {
                outcome = users::remove(&session, name, *hash).await;
                gone.extend(outcome.is_ok().then_some(mechanism_name(*hash)));
            }
        }
        let shown = net::text::line(name);
        let (result, line) = match gone.len() {
            0 if hashes.is_empty() => ("missing", format!("user {shown}: nothing to delete\n")),
            0 => continue,
            all if all == users[name].len() => ("deleted", format!("user {shown} deleted\n")),
            _ => ("changed", format!("user {shown}: {} deleted\n", list(&gone))),
        };
        text += &line;
        json.push(json!({"name": name, "result": result, "mechanisms": gone}));
    }
    report(&matches, &text, &json!({"users": json}));
    outcome
}

fn unknown(user: &str) -> Failure {
    unknown_as(format!("user `{user}` does not exist"))
}

fn unknown_as(message: String) -> Failure {
    Failure::new(Exit::Failed, message).hint("`chronik-server user list` shows the users")
}
