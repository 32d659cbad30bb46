//! `chronik-server certs init`: a certificate authority and certificates for a test or a small cluster.
//!
//! It never replaces a file. A later run adds what is missing, signed by the same authority.

pub(super) mod files;
pub(super) mod issuer;

use std::error::Error;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command};
use security::tls::{Keystore, Role};

use self::files::{Files, PRIVATE};
use self::issuer::Issuer;
use super::output::format_flag;
use crate::directory::host_name;
use crate::failure::Failure;
use crate::input::{self, amounts};

const DAY_MS: i64 = 24 * 60 * amounts::MINUTE_MS;
const DAYS_MAX: i64 = 3650;

pub(crate) fn command() -> Command {
    let list = |name| {
        Arg::new(name).long(name).value_name("NAME").action(ArgAction::Append).value_delimiter(',')
    };
    let init = Command::new("init")
        .about("Create a certificate authority (CA), and broker and client certificates")
        .after_help(
            "Existing files are kept. To renew a certificate, delete it and run this again.",
        )
        .arg(
            Arg::new("dir")
                .long("dir")
                .value_name("DIR")
                .default_value("certs")
                .value_parser(input::path::parser())
                .help("The output directory"),
        )
        .arg(list("host").help(
            "Broker host names and IP addresses, in addition to this host's name and localhost",
        ))
        .arg(
            list("client")
                .help("Clients to issue certificates for, each with the principal User:CN=NAME"),
        )
        .arg(
            list("node")
                .value_name("ID")
                .value_parser(clap::value_parser!(i32).range(0..))
                .help("Node ids to issue certificates for, each of which only that node can use"),
        )
        .arg(days_flag());
    Command::new("certs")
        .about("Create TLS certificates")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(format_flag())
        .subcommand(init)
}

pub(super) fn days_flag() -> Arg {
    Arg::new("days")
        .long("days")
        .value_name("N")
        .default_value("825")
        .value_parser(days)
        .help("The validity period of the certificates, in days or as a duration such as 2y")
}

fn days(text: &str) -> Result<u32, Box<dyn Error + Send + Sync>> {
    let ms = amounts::millis(text, DAY_MS)?;
    match ms % DAY_MS == 0 && (1..=DAYS_MAX).contains(&(ms / DAY_MS)) {
        true => Ok((ms / DAY_MS) as u32),
        false => Err(format!("write a whole number of days from 1 to {DAYS_MAX}").into()),
    }
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let matches = matches.subcommand_matches("init").expect("the only subcommand");
    let directory = matches.get_one::<PathBuf>("dir").expect("it has a default");
    let mut files = Files::default();
    let done = init(directory, matches, &mut files);
    files.report(matches, directory, done.map(|()| String::new()))
}

fn init(directory: &Path, matches: &ArgMatches, files: &mut Files) -> Result<(), Box<dyn Error>> {
    let list = |name| {
        let names = matches.get_many::<String>(name).into_iter().flatten();
        names.map(|name| name.trim()).filter(|name| !name.is_empty())
    };
    let days = *matches.get_one::<u32>("days").expect("it has a default");
    let mut hosts = vec![host_name(), "localhost".into(), "127.0.0.1".into(), "::1".into()];
    hosts.extend(list("host").map(str::to_owned));
    let issuer = Issuer::open(directory, days, files)?;
    let mut write = |name: &str, pem: String, purpose: &str| {
        files.create(&directory.join(name), PRIVATE, &pem, purpose)
    };
    write("server.pem", issuer.issue(Role::Server(&hosts))?, "for ssl_keystore_location")?;
    write("node.pem", issuer.issue_for_node(None, &[])?, "for raft.ssl_keystore_location")?;
    for id in matches.get_many::<i32>("node").unwrap_or_default() {
        let purpose = format!("for raft.ssl_keystore_location of node {id} alone");
        write(&format!("node-{id}.pem"), issuer.issue_for_node(Some(*id), &[])?, &purpose)?;
    }
    for name in list("client") {
        let purpose = format!("the keystore of User:CN={name}");
        write(&format!("client-{name}.pem"), issuer.issue(Role::Client(name))?, &purpose)?;
    }
    check_hosts(&directory.join("server.pem"), list("host"))
}

/// A keystore that was kept may lack a host.
fn check_hosts<'a>(
    path: &Path,
    hosts: impl Iterator<Item = &'a str>,
) -> Result<(), Box<dyn Error>> {
    for host in hosts {
        let keystore = Keystore::open(&[&input::text::pem_or_binary(path)?], &[])?;
        if !keystore.is_valid_for(&host.replace('*', "any")) {
            let host = net::text::line(host);
            return Err(format!(
                "server.pem is not valid for {host}: delete it, and run this again with all hosts"
            )
            .into());
        }
    }
    Ok(())
}
