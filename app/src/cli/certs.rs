//! `chronik-server certs init`: a certificate authority and certificates for a test or a small cluster.
//!
//! It never replaces a file. A later run adds what is missing, signed by the same authority.

use std::error::Error;
use std::fs::OpenOptions;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command};
use security::tls::{name_of_cluster, name_of_node, Authority, Keystore, Role, NODE_NAME};
use serde_json::{json, Value};

use super::output::{format_flag, note};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};
use crate::folder::host_name;
use crate::input::{self, amounts};
use crate::secrets::since_1970;

const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;
/// It ends the `ca.key` of every release that gives each cluster its own name.
const MARK: &str = "Each directory with this key has its own node.name.\n";
const NAME_FILE: &str = "node.name";
const DAY_MS: i64 = 24 * 60 * amounts::MINUTE_MS;
const DAYS_MAX: i64 = 3650;

pub fn command() -> Command {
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
        .arg(
            Arg::new("days")
                .long("days")
                .value_name("N")
                .default_value("825")
                .value_parser(days)
                .help(
                    "The validity period of the certificates, in days or as a duration such as 2y",
                ),
        );
    Command::new("certs")
        .about("Create TLS certificates")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(format_flag())
        .subcommand(init)
}

fn days(text: &str) -> Result<u32, Box<dyn Error + Send + Sync>> {
    let ms = amounts::millis(text, DAY_MS)?;
    match ms % DAY_MS == 0 && (1..=DAYS_MAX).contains(&(ms / DAY_MS)) {
        true => Ok((ms / DAY_MS) as u32),
        false => Err(format!("write a whole number of days from 1 to {DAYS_MAX}").into()),
    }
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let matches = matches.subcommand_matches("init").expect("the only subcommand");
    let folder = matches.get_one::<PathBuf>("dir").expect("it has a default");
    let mut files = Vec::new();
    let done = init(folder, matches, &mut files);
    // What was created before a failure stays.
    if !files.is_empty() {
        let json = json!({ "files": files.iter().map(File::json).collect::<Value>() });
        Format::of(matches).show(&files.iter().map(File::text).collect::<String>(), &json);
    }
    done.map_err(|error| Failure::new(Exit::Failed, format!("{}: {error}", folder.display())))
}

struct File {
    path: PathBuf,
    is_created: bool,
    purpose: String,
}

impl File {
    fn text(&self) -> String {
        let done = if self.is_created { "created" } else { "kept" };
        format!("{done} {}: {}\n", self.path.display(), self.purpose)
    }

    fn json(&self) -> Value {
        let path = self.path.to_string_lossy();
        json!({ "path": path, "created": self.is_created, "purpose": self.purpose })
    }
}

fn init(folder: &Path, matches: &ArgMatches, files: &mut Vec<File>) -> Result<(), Box<dyn Error>> {
    let list = |name| {
        let names = matches.get_many::<String>(name).into_iter().flatten();
        names.map(|name| name.trim()).filter(|name| !name.is_empty())
    };
    let days = *matches.get_one::<u32>("days").expect("it has a default");
    let mut hosts = vec![host_name(), "localhost".into(), "127.0.0.1".into(), "::1".into()];
    hosts.extend(list("host").map(str::to_owned));
    std::fs::create_dir_all(folder)?;
    let key = folder.join("ca.key");
    let authority = match key.exists() {
        true => Authority::of_key(&input::text::read(&key)?, since_1970())?,
        false if folder.join("ca.pem").exists() => {
            return Err("put ca.key back beside ca.pem, or name another directory with --dir".into())
        }
        false => Authority::generate(since_1970())?,
    };
    let names = cluster_names(folder)?;
    let mut write = |name: &str, mode, pem: String, purpose: &str| {
        let path = folder.join(name);
        let is_created = !path.exists();
        if is_created {
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(mode).open(&path)?;
            file.write_all(pem.as_bytes())?;
        }
        files.push(File { path, is_created, purpose: purpose.to_owned() });
        std::io::Result::Ok(())
    };
    let issue = |role| authority.issue(role, days);
    write("ca.key", PRIVATE, authority.key_pem() + MARK, "signs certificates; no broker needs it")?;
    write("ca.pem", PUBLIC, authority.certificate_pem()?, "the truststore of clients and nodes")?;
    write("server.pem", PRIVATE, issue(Role::Server(&hosts))?, "for ssl_keystore_location")?;
    write(
        NAME_FILE,
        PUBLIC,
        names.join("\n") + "\n",
        "the name of this cluster in its node certificates",
    )?;
    write(
        "node.pem",
        PRIVATE,
        authority.issue_for_node(names.clone(), days)?,
        "for raft.ssl_keystore_location",
    )?;
    for id in matches.get_many::<i32>("node").unwrap_or_default() {
        let bound = names.iter().flat_map(|name| [name.clone(), name_of_node(*id, name)]);
        let purpose = format!("for raft.ssl_keystore_location of node {id} alone");
        write(
            &format!("node-{id}.pem"),
            PRIVATE,
            authority.issue_for_node(bound.collect(), days)?,
            &purpose,
        )?;
    }
    for name in list("client") {
        let purpose = format!("the keystore of User:CN={name}");
        write(&format!("client-{name}.pem"), PRIVATE, issue(Role::Client(name))?, &purpose)?;
    }
    Ok(())
}

/// A renewed certificate must have the name that the running nodes expect. Only a new cluster gets a new one.
fn cluster_names(folder: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    let [file, certificate, key] = [NAME_FILE, "node.pem", "ca.key"].map(|name| folder.join(name));
    if file.exists() {
        let names = Vec::from_iter(
            input::text::read(&file)?.split_whitespace().map(str::to_ascii_lowercase),
        );
        let is_legal = |name: &String| {
            let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it));
            is_plain && name.ends_with(".chronik.internal")
        };
        return match !names.is_empty() && names.iter().all(is_legal) {
            true => Ok(names),
            false => Err(format!(
                "write a name such as prod.chronik.internal on each line of {NAME_FILE}"
            )
            .into()),
        };
    }
    Ok(match () {
        _ if certificate.exists() => {
            Keystore::open(&[&input::text::pem_or_binary(&certificate)?], &[])?.cluster_names()?
        }
        _ if key.exists() && !input::text::read(&key)?.contains(MARK.trim_end()) => {
            note(&format!(
                "warning: {}: if this is a new cluster, write another name into {NAME_FILE}, \
                 delete node.pem, and run this again",
                crate::secrets::SHARED_NAME
            ));
            vec![NODE_NAME.to_owned()]
        }
        _ => vec![name_of_cluster(RandomState::new().hash_one(since_1970()))],
    })
}
