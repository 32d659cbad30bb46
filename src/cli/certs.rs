//! `chronik-server certs init`: a certificate authority and certificates for a test or a small cluster.
//!
//! It never replaces a file. A later run adds what is missing, signed by the same authority.

use std::error::Error;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use security::tls::{Authority, Role};

use super::output::print;
use crate::failure::{Exit, Failure};
use crate::folder::host_name;
use crate::secrets::since_1970;

const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

pub fn command() -> Command {
    let list = |name| {
        Arg::new(name).long(name).value_name("NAME").action(ArgAction::Append).value_delimiter(',')
    };
    let init = Command::new("init")
        .about("Create a certificate authority, and certificates for brokers and clients")
        .after_help(
            "Existing files are kept. To renew a certificate, delete it and run this again.",
        )
        .arg(
            Arg::new("dir")
                .long("dir")
                .value_name("FOLDER")
                .default_value("certs")
                .value_parser(value_parser!(PathBuf))
                .help("The folder for the files"),
        )
        .arg(
            list("host")
                .help("Names and addresses of brokers, besides this machine's name and localhost"),
        )
        .arg(list("client").help("Clients that get a certificate, as principal User:CN=NAME"))
        .arg(
            Arg::new("days")
                .long("days")
                .value_name("N")
                .default_value("825")
                .value_parser(value_parser!(u32).range(1..=3650))
                .help("How long the certificates are valid"),
        );
    Command::new("certs")
        .about("Create certificates for TLS")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(init)
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let matches = matches.subcommand_matches("init").expect("the only subcommand");
    let folder = matches.get_one::<PathBuf>("dir").expect("it has a default");
    init(folder, matches)
        .map_err(|error| Failure::new(Exit::Failed, format!("{}: {error}", folder.display())))
}

fn init(folder: &Path, matches: &ArgMatches) -> Result<(), Box<dyn Error>> {
    let list = |name| matches.get_many::<String>(name).into_iter().flatten();
    let days = *matches.get_one::<u32>("days").expect("it has a default");
    let mut hosts = vec![host_name(), "localhost".into(), "127.0.0.1".into(), "::1".into()];
    hosts.extend(list("host").cloned());
    std::fs::create_dir_all(folder)?;
    let key = folder.join("ca.key");
    let authority = match key.exists() {
        true => Authority::of_key(&std::fs::read_to_string(key)?, since_1970())?,
        false if folder.join("ca.pem").exists() => {
            return Err("put ca.key back beside ca.pem, or name another folder with --dir".into())
        }
        false => Authority::generate(since_1970())?,
    };
    let write = |name: &str, mode, pem: String, purpose: &str| {
        let path = folder.join(name);
        let done = if path.exists() {
            "kept"
        } else {
            OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&path)?
                .write_all(pem.as_bytes())?;
            "created"
        };
        print(&format!("{done} {}: {purpose}\n", path.display()));
        std::io::Result::Ok(())
    };
    let issue = |role| authority.issue(role, days);
    write("ca.key", PRIVATE, authority.key_pem(), "signs certificates; no broker needs it")?;
    write("ca.pem", PUBLIC, authority.certificate_pem()?, "the truststore of clients and nodes")?;
    write("server.pem", PRIVATE, issue(Role::Server(&hosts))?, "for ssl_keystore_location")?;
    write("node.pem", PRIVATE, issue(Role::Node)?, "for raft.ssl_keystore_location")?;
    for name in list("client") {
        let purpose = format!("the keystore of User:CN={name}");
        write(&format!("client-{name}.pem"), PRIVATE, issue(Role::Client(name))?, &purpose)?;
    }
    Ok(())
}
