//! How commands use TLS and SASL: a file of client properties, as for Kafka's tools or for kcat.
//!
//! It is read once, before the command connects. Other properties in it are ignored.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::{value_parser, Arg, ArgMatches};
use net::client::{Client, ClientError};
use security::sasl::Mechanism;
use security::tls::{explain, Authorities, Transport, Trust};
use security::Secret;

use crate::failure::{Exit, Failure};
use crate::secrets::{open_keystore, parsed, with_advice};

const FLAG: &str = "command-config";
const VARIABLE: &str = "CHRONIK_COMMAND_CONFIG";

static CREDENTIALS: OnceLock<Credentials> = OnceLock::new();

#[derive(Default)]
struct Credentials {
    tls: Option<Trust>,
    sasl: Option<(Mechanism, String, Secret)>,
}

pub fn flag() -> Arg {
    let help = format!(
        "Client properties for TLS and SASL, as for Kafka's tools or kcat [env: {VARIABLE}]"
    );
    Arg::new(FLAG)
        .long(FLAG)
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .global(true)
        .help(help)
}

/// Reads the file that the flag or the environment names, if there is one.
pub fn load(matches: &ArgMatches) -> Result<(), Failure> {
    let variable = || std::env::var_os(VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from);
    let Some(path) = matches.get_one::<PathBuf>(FLAG).cloned().or_else(variable) else {
        return Ok(());
    };
    let read = parsed(&path, |bytes| {
        parse(&String::from_utf8_lossy(bytes)).map_err(std::io::Error::other)
    });
    let read = read.map_err(|reason| Failure::new(Exit::Usage, reason))?;
    CREDENTIALS.get_or_init(|| read);
    Ok(())
}

/// Connects to `host` at one of its addresses, and logs in.
pub async fn connect(
    shard: &rt::Shard,
    host: &str,
    address: SocketAddr,
) -> Result<Client, ClientError> {
    let Credentials { tls, sasl } = CREDENTIALS.get_or_init(Credentials::default);
    let stream = shard.connect(address).await?;
    let failed = |error| ClientError::Login(format!("TLS with {address}: {}", explain(&error)));
    let transport = match tls {
        Some(trust) => Transport::connect(stream, host, trust).await.map_err(failed)?,
        None => stream.into(),
    };
    let mut client = Client::over(transport, "chronik-cli");
    if let Some((mechanism, user, password)) = sasl {
        client.log_in(shard, *mechanism, user, password).await?;
    }
    Ok(client)
}

fn parse(text: &str) -> Result<Credentials, String> {
    let text = text.replace("\\\r\n", "").replace("\\\n", "");
    let lines = text.lines().filter_map(|line| line.split_once('='));
    let set = Properties(lines.map(|(name, value)| (name.trim(), value.trim())).collect());
    let protocol = set.first(&["security.protocol"]).unwrap_or_default().to_ascii_uppercase();
    let (tls, sasl) = match protocol.as_str() {
        "PLAINTEXT" => (None, None),
        "SSL" => (Some(set.tls()?), None),
        "SASL_PLAINTEXT" => (None, Some(set.sasl()?)),
        "SASL_SSL" => (Some(set.tls()?), Some(set.sasl()?)),
        _ => {
            return Err("set security.protocol to PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into())
        }
    };
    Ok(Credentials { tls, sasl })
}

struct Properties<'a>(BTreeMap<&'a str, &'a str>);

impl Properties<'_> {
    fn first(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.0.get(name).copied())
    }

    fn tls(&self) -> Result<Trust, String> {
        let names = ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"];
        let passwords =
            Vec::from_iter(names.iter().filter_map(|it| self.first(&[it])).map(Secret::new));
        let trusted = match self.first(&["ssl.truststore.location", "ssl.ca.location"]) {
            Some(path) => parsed(Path::new(path), |file| Authorities::open(file, &passwords))?,
            None => Authorities::of_machine().map_err(|error| error.to_string())?,
        };
        let key = self.first(&["ssl.key.location"]).map(Path::new);
        let own = self.first(&["ssl.keystore.location", "ssl.certificate.location"]).map(|path| {
            open_keystore(Path::new(path), key, &passwords).map_err(|(reason, is_locked)| {
                with_advice(reason, is_locked, "ssl.keystore.password")
            })
        });
        Trust::of_brokers(&trusted, own.transpose()?.as_ref()).map_err(|error| error.to_string())
    }

    fn sasl(&self) -> Result<(Mechanism, String, Secret), String> {
        let mechanism =
            self.first(&["sasl.mechanism", "sasl.mechanisms"]).and_then(Mechanism::named);
        let mechanism =
            mechanism.ok_or("set sasl.mechanism to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")?;
        let field = |name: &str| {
            let in_jaas = || {
                let quoted = self.first(&["sasl.jaas.config"])?.split_once(&format!("{name}="))?.1;
                quoted.split(quoted.chars().next().filter(|it| "'\"".contains(*it))?).nth(1)
            };
            self.first(&[&format!("sasl.{name}")])
                .or_else(in_jaas)
                .ok_or(format!("set sasl.{name}"))
        };
        Ok((mechanism, field("username")?.to_owned(), Secret::new(field("password")?)))
    }
}
