//! How commands use TLS and SASL: a file of client properties, as for Kafka's tools or for kcat.
//!
//! It is read once, before the command connects. It may name the brokers and the schema registry too; other
//! properties are ignored, with a warning if they concern TLS or SASL.

mod sasl;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use client::Credentials;

use crate::cli::output::note;
use crate::failure::{Exit, Failure};
use crate::input::properties::{self, Property, ESCAPE_ADVICE};
use crate::input::{path, providers, text, word};

/// Only kcat has these keys, and it knows no escapes.
const OF_KCAT: [&str; 5] = [
    "sasl.username",
    "sasl.password",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
];

const CLIENT_ID: &str = "chronik-cli";

static CREDENTIALS: OnceLock<Arc<Credentials>> = OnceLock::new();
/// The file that they come from.
pub(crate) static PROPERTIES: OnceLock<Properties> = OnceLock::new();

/// The brokers of a file. The failure says why it may be meant to name some, and matters only if nothing else does.
pub(crate) type Brokers = Result<Option<String>, Failure>;

/// Reads the file for all connections of this process. A relative path in it starts at `directory`, or else at the
/// file's own directory.
pub(crate) fn load(file: &Path, directory: &Path) -> Result<Brokers, Failure> {
    let set = Properties::read(file, directory)?;
    let (credentials, brokers) = set.for_brokers()?;
    PROPERTIES.get_or_init(|| set);
    CREDENTIALS.get_or_init(|| Arc::new(credentials));
    Ok(brokers)
}

/// The same for a second cluster.
pub(crate) fn read(file: &Path, directory: &Path) -> Result<(Credentials, Brokers), Failure> {
    Properties::read(file, directory)?.for_brokers()
}

/// Those of the file, or none.
pub(crate) fn of_process() -> Arc<Credentials> {
    let plain = || Arc::new(Credentials { client_id: CLIENT_ID, ..Credentials::default() });
    CREDENTIALS.get_or_init(plain).clone()
}

#[derive(Clone)]
pub(crate) struct Properties {
    pub all: Vec<Property>,
    /// By line: why a variable cannot be resolved. That matters only if the property is used.
    unresolved: BTreeMap<usize, String>,
    pub(crate) file: PathBuf,
    directory: PathBuf,
}

impl Properties {
    pub(crate) fn read(file: &Path, directory: &Path) -> Result<Properties, Failure> {
        let empty = Properties {
            all: Vec::new(),
            unresolved: BTreeMap::new(),
            file: file.into(),
            directory: directory.into(),
        };
        let bytes = text::bytes(file).map_err(|error| empty.wrong(error.to_string()))?;
        let written = properties::parse(&bytes);
        let mut all = written.clone();
        let mut unresolved = BTreeMap::new();
        for property in &mut all {
            for value in property.value.iter_mut().chain(&mut property.literal) {
                match providers::resolved(value, &written, &file.with_file_name("")) {
                    Ok(resolved) => *value = resolved,
                    Err(why) => drop(unresolved.insert(property.line, why)),
                }
            }
        }
        Ok(Properties { all, unresolved, ..empty })
    }

    pub(crate) fn wrong(&self, reason: String) -> Failure {
        Failure::new(Exit::Usage, format!("{}: {reason}", self.file.display()))
    }

    fn for_brokers(&self) -> Result<(Credentials, Brokers), Failure> {
        let wrong = |reason| self.wrong(reason);
        Ok((self.credentials().map_err(wrong)?, self.brokers().map_err(wrong)))
    }

    /// A file that names its brokers in a form that we miss would send the command to localhost.
    fn brokers(&self) -> Result<Option<String>, String> {
        let names = ["bootstrap.servers", "metadata.broker.list", "bootstrap.server"];
        let Some(property) = self.find(&names) else {
            let is_other_file = !self.all.iter().any(|it| it.name.contains('.'));
            let is_near =
                |name: &str| ["strap", "brokers", "broker.list"].iter().any(|it| name.contains(it));
            let advice = "write a line bootstrap.servers=HOST:PORT, or add --bootstrap-server";
            return match self
                .all
                .iter()
                .find(|it| is_other_file || is_near(&it.name.to_lowercase()))
            {
                Some(stray) => Err(format!("line {} is no client property; {advice}", stray.line)),
                None if is_other_file => Err(format!("it has no properties; {advice}")),
                None => Ok(None),
            };
        };
        let brokers = self.word(&names)?.filter(|it| word::entries(it).next().is_some());
        brokers
            .map(|it| Some(it.to_owned()))
            .ok_or(format!("line {} names no broker; write HOST:PORT there", property.line))
    }

    fn credentials(&self) -> Result<Credentials, String> {
        let names = ["security.protocol"];
        let protocol = self.word(&names)?.map(str::to_ascii_uppercase);
        // Only once, because a link reads its file for each session.
        static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        for warning in self.warnings() {
            if WARNED.lock().is_ok_and(|mut it| it.insert(warning.clone())) {
                note(&format!("warning: {warning}"));
            }
        }
        let (tls, sasl) = match protocol.as_deref().unwrap_or("PLAINTEXT") {
            "PLAINTEXT" => (None, None),
            "SSL" => (Some(self.tls()?), None),
            "SASL_PLAINTEXT" => (None, Some(self.sasl()?)),
            "SASL_SSL" => (Some(self.tls()?), Some(self.sasl()?)),
            _ => {
                return Err(self.at(
                    &names,
                    "set security.protocol to PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                ))
            }
        };
        Ok(Credentials { client_id: CLIENT_ID, tls, sasl })
    }

    /// Names the TLS and SASL settings that have no effect.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let known = [tls::KEYS, sasl::KEYS].concat().concat();
        let mut own = self
            .all
            .iter()
            .filter(|it| has_prefix(it, &["ssl.", "sasl.", "enable.ssl.", "https.", "oauth."]));
        let unused =
            own.clone().filter(|it| !known.contains(&&*key(it)) && !sasl::selects_oauth(it));
        let unused = unused.map(key).chain(self.unused_jaas_options().map(str::to_owned));
        let mut all = Vec::from_iter(
            unused.map(|name| format!("{name}, which is not supported and has no effect")),
        );
        if self.word(&["security.protocol"]) == Ok(None) && own.next().is_some() {
            all.push("no security.protocol, so its TLS and SASL settings have no effect".into());
        }
        let line = |it| net::text::line(&format!("{} sets {it}", self.file.display())).into_owned();
        all.iter().map(line).collect()
    }

    /// For settings without which the client would trust other brokers, or be somebody else.
    fn refuse(&self, names: &[&str]) -> Result<(), String> {
        match names.iter().find(|it| self.word(&[it]) != Ok(None)) {
            Some(name) => Err(self.at(&[name], &format!("{name} is not supported; remove it"))),
            None => Ok(()),
        }
    }

    /// The first of these that is set.
    fn find(&self, names: &[&str]) -> Option<&Property> {
        names.iter().find_map(|name| self.all.iter().rfind(|it| key(it) == *name))
    }

    fn check_resolved(&self, names: &[&str]) -> Result<(), String> {
        let why = self.find(names).and_then(|it| self.unresolved.get(&it.line));
        why.map_or(Ok(()), |why| Err(self.at(names, why)))
    }

    pub(crate) fn value(&self, names: &[&str]) -> Result<Option<&str>, String> {
        self.check_resolved(names)?;
        let Some(property) = self.find(names) else { return Ok(None) };
        let literal =
            property.literal.as_deref().filter(|_| OF_KCAT.contains(&property.name.as_str()));
        literal.or(property.value.as_deref()).map(Some).ok_or_else(|| self.at(names, ESCAPE_ADVICE))
    }

    pub(crate) fn word(&self, names: &[&str]) -> Result<Option<&str>, String> {
        Ok(self.value(names)?.map(word::bare).filter(|it| !it.is_empty()))
    }

    fn path(&self, names: &[&str]) -> Result<Option<PathBuf>, String> {
        Ok(self.value(names)?.filter(|it| !it.is_empty()).map(|it| self.located(it)))
    }

    fn located(&self, written: &str) -> PathBuf {
        let named = path::meant(written);
        let (first, beside) =
            (self.directory.join(&named), self.file.with_file_name("").join(&named));
        if !first.exists() && beside.exists() {
            beside
        } else {
            first
        }
    }

    /// The advice, after the line of the key if the file has it.
    fn at(&self, names: &[&str], advice: &str) -> String {
        self.find(names).map_or(advice.into(), |it| format!("line {}: {advice}", it.line))
    }
}

/// A name may also be spelled as a variable.
fn key(property: &Property) -> String {
    property.name.replace(['_', '-'], ".").to_ascii_lowercase()
}

fn has_prefix(property: &Property, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|it| key(property).starts_with(it))
}
