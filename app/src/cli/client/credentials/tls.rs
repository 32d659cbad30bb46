//! The `ssl.*` client properties of Java and of librdkafka, with files or with inline PEM.

use std::path::Path;

use security::tls::{Authorities, Keystore, Trust};
use security::Secret;

use super::Properties;
use crate::input::text;
use crate::secrets::{open_keystore, parsed, with_advice};

const PASSWORDS: &[&str] =
    &["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"];
const TRUSTED_FILE: &[&str] = &["ssl.truststore.location", "ssl.ca.location"];
const TRUSTED_PEM: &[&str] = &["ssl.truststore.certificates", "ssl.ca.pem"];
const CHAIN_FILE: &[&str] = &["ssl.keystore.location", "ssl.certificate.location"];
const CHAIN_PEM: &[&str] = &["ssl.keystore.certificate.chain", "ssl.certificate.pem"];
const KEY_FILE: &[&str] = &["ssl.key.location"];
const KEY_PEM: &[&str] = &["ssl.keystore.key", "ssl.key.pem"];
const NAME_CHECK: &[&str] = &["ssl.endpoint.identification.algorithm"];
/// The content of a store shows its type.
const TYPES: &[&str] = &["ssl.keystore.type", "ssl.truststore.type"];

pub(super) const KEYS: &[&[&str]] = &[
    PASSWORDS,
    TRUSTED_FILE,
    TRUSTED_PEM,
    CHAIN_FILE,
    CHAIN_PEM,
    KEY_FILE,
    KEY_PEM,
    NAME_CHECK,
    TYPES,
];

impl Properties {
    pub(crate) fn tls(&self) -> Result<Trust, String> {
        let algorithm = self.word(NAME_CHECK)?.unwrap_or("none");
        let skips_name = self.find(NAME_CHECK).is_some() && algorithm.eq_ignore_ascii_case("none");
        self.tls_with(if skips_name { Trust::of_brokers_with_any_name } else { Trust::of_brokers })
    }

    pub(crate) fn tls_with(
        &self,
        trust: fn(&Authorities, Option<&Keystore>) -> std::io::Result<Trust>,
    ) -> Result<Trust, String> {
        PASSWORDS.iter().try_for_each(|it| self.check_resolved(&[it]))?;
        self.refuse(&["ssl.crl.location", "ssl.engine.factory.class"])?;
        // Java and kcat read a backslash differently, and each password is tried.
        let written = PASSWORDS.iter().filter_map(|it| self.find(&[it]));
        let mut passwords =
            Vec::from_iter(written.flat_map(|it| [&it.value, &it.literal]).flatten());
        passwords.dedup();
        let passwords = Vec::from_iter(passwords.into_iter().map(Secret::new));
        let of_machine = || Authorities::of_machine().map_err(|error| error.to_string());
        let trusted = match (self.path(TRUSTED_FILE)?, self.pem(TRUSTED_PEM)?) {
            _ if self.word(TRUSTED_FILE)? == Some("probe") => of_machine()?,
            (Some(path), _) if path.is_dir() => authorities_in(&path)?,
            (Some(path), _) => parsed(&path, |file| Authorities::open(file, &passwords))?,
            (_, Some(pem)) => {
                Authorities::parse(&pem).map_err(|it| self.at(TRUSTED_PEM, &it.to_string()))?
            }
            _ => of_machine()?,
        };
        trust(&trusted, self.keystore(&passwords)?.as_ref()).map_err(|error| error.to_string())
    }

    fn keystore(&self, passwords: &[Secret]) -> Result<Option<Keystore>, String> {
        let key = self.path(KEY_FILE)?;
        let chain = self.path(CHAIN_FILE)?;
        let mut parts = Vec::from_iter(self.pem(KEY_PEM)?.into_iter().chain(self.pem(CHAIN_PEM)?));
        if parts.is_empty() {
            let opened = chain.map(|it| open_keystore(&it, key.as_deref(), passwords)).transpose();
            return opened.map_err(|(why, is_locked)| with_advice(why, is_locked, PASSWORDS[0]));
        }
        for path in key.iter().chain(&chain) {
            parts.push(parsed(path, |file| Ok(file.to_vec()))?);
        }
        let opened = Keystore::open(&Vec::from_iter(parts.iter().map(Vec::as_slice)), passwords);
        opened.map(Some).map_err(|it| self.at(&[KEY_PEM, CHAIN_PEM].concat(), &it.to_string()))
    }

    /// Restores the line breaks, which continued lines of a properties file lose.
    fn pem(&self, names: &[&str]) -> Result<Option<Vec<u8>>, String> {
        let line = |part: &str| match part.split_once(' ') {
            Some(("BEGIN" | "END", _)) => format!("\n-----{part}-----\n"),
            _ => part.split_whitespace().collect(),
        };
        let value = self.value(names)?.filter(|it| !it.is_empty());
        Ok(value.map(|it| String::from_iter(it.split("-----").map(line)).into()))
    }
}

/// The PEM certificates among the files of a directory, such as `/etc/ssl/certs`.
fn authorities_in(directory: &Path) -> Result<Authorities, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
    let mut all = Vec::new();
    for entry in directory.read_dir().map_err(failed)? {
        let path = Some(entry.map_err(failed)?.path()).filter(|path| path.is_file());
        let pem = path.and_then(|path| text::pem_or_binary(&path).ok());
        let pem = pem.filter(|pem| String::from_utf8_lossy(pem).contains("-----BEGIN "));
        all.extend(pem.filter(|pem| Authorities::parse(pem).is_ok()));
    }
    Authorities::parse(&all.join(&b'\n')).map_err(failed)
}
