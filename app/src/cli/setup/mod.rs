//! `chronik-server setup`: all files of a secured cluster, and a profile for its administrator.
//!
//! ```text
//! nodes.toml                the plan
//! certs/                    the authority, and the administrator's credentials
//! nodes/HOST/chronik.toml   with certs/ beside it, all that this node needs
//! ```
//! It connects to nothing. A later run adds what is missing, and replaces no configuration.

mod plan;

use std::error::Error;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command};

use self::plan::{Entry, Node, Plan};
use super::access::user::password::random_text;
use super::certs::days_flag;
use super::certs::files::{self, Files, PRIVATE, PUBLIC};
use super::certs::issuer::Issuer;
use super::client::connect::on_shard;
use super::client::profiles::{Profile, Profiles};
use super::output::{format_flag, note};
use super::topic::flags::switch;
use crate::config::is_host;
use crate::failure::{Exit, Failure};
use crate::input::{path, text};
use crate::secrets;

const PLAN_FILE: &str = "nodes.toml";
const PROPERTIES: &str = "certs/admin-java.properties";

pub(crate) fn command() -> Command {
    let directory =
        Arg::new("directory").value_name("DIRECTORY").required(true).value_parser(path::parser());
    let hosts =
        Arg::new("hosts").long("hosts").value_name("[ID@]HOST[:PORT]").action(ArgAction::Append);
    let domain = |text: &str| is_host(text).then(|| text.to_owned()).ok_or("write a domain name");
    let domain =
        Arg::new("discovery-srv").long("discovery-srv").value_name("DOMAIN").value_parser(domain);
    let raft_port = Arg::new("raft-port")
        .long("raft-port")
        .value_name("PORT")
        .value_parser(clap::value_parser!(u16).range(1..));
    Command::new("setup")
        .about("Create the configuration, keys and client profile of a secured cluster")
        .after_help("Run it again with further hosts to add nodes, or with --renew for new certificates.")
        .arg(directory.help("The output directory, whose name is also that of the profile"))
        .arg(hosts.value_delimiter(',').value_parser(Entry::parse).help("The nodes, as clients and other nodes reach them"))
        .arg(domain.help("Let the nodes find each other by the SRV records of this domain, and not by a peer list"))
        .arg(raft_port.help("The Raft port of all nodes [default: the Kafka port plus one]"))
        .arg(switch("renew", "Replace the keys and certificates of all nodes"))
        .arg(days_flag())
        .arg(format_flag())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let directory = matches.get_one::<PathBuf>("directory").expect("it is required");
    let plan = plan(directory, matches)?;
    let (profiles, (name, profile)) = (Profiles::of_user()?, profile(directory, &plan)?);
    if profiles.has(&name)?
        && profiles
            .read(&name)?
            .command_config
            .is_none_or(|it| Some(&it) != profile.command_config.as_ref() && it.exists())
    {
        return Err(Failure::new(
            Exit::Failed,
            format!("the profile `{name}` belongs to another cluster"),
        )
        .hint("choose another name for the directory, or run `chronik-server profile delete`"));
    }
    let secrets = on_shard(async |shard| Ok([(); 2].map(|()| random_text(&shard))))?;
    let mut files = Files::default();
    let done = write_all(directory, &plan, secrets, matches, &mut files).and_then(|()| {
        profiles.write(&name, &profile).map_err(|it| it.message)?;
        Ok(next_steps(directory, &plan, &name))
    });
    files.report(matches, directory, done)
}

/// The stored plan, with the hosts of the flags.
fn plan(directory: &Path, matches: &ArgMatches) -> Result<Plan, Failure> {
    let (file, usage) = (directory.join(PLAN_FILE), |why: String| Failure::new(Exit::Usage, why));
    let unreadable = |error: &dyn Error| usage(format!("{}: {error}", file.display()));
    let domain = matches.get_one::<String>("discovery-srv").cloned();
    let raft_port = matches.get_one::<u16>("raft-port").copied();
    let mut plan = match file.exists() {
        true => toml::from_str(&text::read(&file).map_err(|it| unreadable(&it))?)
            .map_err(|it| unreadable(&it))?,
        false if matches.get_flag("renew") => {
            return Err(usage(format!(
                "{} does not exist, so there is nothing to renew",
                file.display()
            )))
        }
        false => Plan { discovery_srv: domain.clone(), raft_port, ..Plan::default() },
    };
    if domain.is_some() && domain != plan.discovery_srv
        || raft_port.is_some() && raft_port != plan.raft_port
    {
        return Err(usage("this cluster was set up with another way to find its nodes".into())
            .hint(
            "leave out --discovery-srv and --raft-port, or name a new directory for a new cluster",
        ));
    }
    let entries = Vec::from_iter(matches.get_many("hosts").unwrap_or_default());
    for Node { id, host, .. } in plan.left_out(&entries) {
        note(&format!("warning: {host} stays node {id}; to correct a host before the first start, delete the directory"));
    }
    plan.add(&entries).map_err(usage)?;
    match plan.nodes.is_empty() {
        true => {
            Err(usage("a new cluster needs its hosts".into()).hint("add --hosts node1,node2,node3"))
        }
        false => Ok(plan),
    }
}

fn profile(directory: &Path, plan: &Plan) -> Result<(String, Profile), Failure> {
    let dir = directory.canonicalize().or_else(|_| std::path::absolute(directory));
    let dir = dir
        .map_err(|error| Failure::new(Exit::Usage, format!("{}: {error}", directory.display())))?;
    let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let profile = Profile {
        bootstrap_servers: Some(plan.bootstrap_servers()),
        command_config: Some(dir.join(PROPERTIES)),
        admin_token_file: Some(dir.join("certs/admin-token")),
        folder: Some(dir),
    };
    Ok((name, profile))
}

fn write_all(
    directory: &Path,
    plan: &Plan,
    [password, token]: [String; 2],
    matches: &ArgMatches,
    files: &mut Files,
) -> Result<(), Box<dyn Error>> {
    let certs = directory.join("certs");
    if directory.join(PLAN_FILE).exists() && !certs.join("ca.key").exists() {
        return Err("put certs/ca.key back, because the nodes trust no other authority".into());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(&certs)?;
    let issuer = Issuer::open(&certs, *matches.get_one("days").expect("it has a default"), files)?;
    files::write(&directory.join(PLAN_FILE), PUBLIC, &toml::to_string(plan)?)?;
    files.create(
        &certs.join("admin.password"),
        PRIVATE,
        &(password + "\n"),
        "the password of the user admin",
    )?;
    files.create(
        &certs.join("admin-token"),
        PRIVATE,
        &(token + "\n"),
        "for a recovery, when no user can sign in",
    )?;
    let password = secrets::secret(&certs.join("admin.password"))?;
    let [java, librdkafka] =
        properties(password.reveal(), &certs.join("ca.pem").canonicalize()?.to_string_lossy());
    files.create(
        &directory.join(PROPERTIES),
        PRIVATE,
        &java,
        "lets Java clients and Kafka's tools log in as admin",
    )?;
    files.create(
        &certs.join("admin.properties"),
        PRIVATE,
        &librdkafka,
        "the same for kcat and librdkafka",
    )?;
    plan.nodes.iter().try_for_each(|node| {
        write_node(directory, (plan, node), &issuer, matches.get_flag("renew"), files)
    })
}

fn write_node(
    directory: &Path,
    (plan, node): (&Plan, &Node),
    issuer: &Issuer,
    renews: bool,
    files: &mut Files,
) -> Result<(), Box<dyn Error>> {
    let (own, id) = (directory.join("nodes").join(plan.directory(node)), node.id);
    DirBuilder::new().recursive(true).mode(0o700).create(own.join("certs"))?;
    for (name, mode) in [
        ("certs/ca.pem", PUBLIC),
        ("certs/admin.password", PRIVATE),
        ("certs/admin-token", PRIVATE),
    ] {
        let (copy, original) = (own.join(name), text::read(&directory.join(name))?);
        if original.trim().is_empty() {
            return Err(format!("{name} is empty; put it back from a node's directory").into());
        }
        match text::read(&copy) {
            Ok(old) if old == original => {}
            Ok(_) => files.replace(
                &copy,
                mode,
                &original,
                &format!("it differed from {name}, whose copy it is"),
            )?,
            Err(_) => files::write(&copy, mode, &original)?,
        }
    }
    files.create(
        &own.join("chronik.toml"),
        PUBLIC,
        &plan.configuration(node),
        &format!("the configuration of node {id}"),
    )?;
    let keystore =
        issuer.issue_for_node(Some(id.into()), &[&node.host, "localhost", "127.0.0.1", "::1"])?;
    let write = if renews { Files::replace } else { Files::create };
    Ok(write(
        files,
        &own.join("certs/node.pem"),
        PRIVATE,
        &keystore,
        &format!("the key and certificate of node {id}"),
    )?)
}

/// The client properties for Java and for librdkafka.
fn properties(password: &str, authority: &str) -> [String; 2] {
    let common = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n";
    // JAAS unescapes what the properties file has unescaped.
    let quoted = password.replace('\\', r"\\\\").replace('"', r#"\\""#);
    // Java reads the file as Latin-1.
    let unit = |it: u16| match u8::try_from(it) {
        Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{it:04x}"),
    };
    let escaped = String::from_iter(authority.encode_utf16().map(unit));
    [
        format!(
            "{common}ssl.truststore.type=PEM\nssl.truststore.location={escaped}\nsasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required username=\"admin\" password=\"{quoted}\";\n"
        ),
        format!("{common}ssl.ca.location={authority}\nsasl.username=admin\nsasl.password={password}\n"),
    ]
}

fn next_steps(directory: &Path, plan: &Plan, profile: &str) -> String {
    let records = match plan.records() {
        records if records.is_empty() => records,
        records => format!("\nPublish these DNS records:\n{records}"),
    };
    format!(
        "{records}\nCopy each directory in {} to its host, and run `chronik-server standalone --config chronik.toml` in it.\n\
         A running node loads a renewed certificate within a minute. Then try `chronik-server cluster status --profile {profile}`.\n",
        directory.join("nodes").display()
    )
}
