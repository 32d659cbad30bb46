//! Reads keystores, truststores and revocation lists, with the passwords that the settings give.
//!
//! An error names the file, and says what to change. Main thread, or the one that reloads.

use std::io;
use std::path::{Path, PathBuf};

use security::tls::{Authorities, Doubt, Keystore, Revocations, StoreError, Unread};
use security::Secret;

use super::private::{check_private, secret};
use super::{at, parsed, since_1970};
use crate::config::Security;
use crate::input::{text, word};

/// Where the files of a port are, and the passwords that may open them.
pub(super) struct Stores {
    pub certificates: PathBuf,
    pub key: Option<PathBuf>,
    /// None if the port asks for no certificates.
    pub truststore: Option<PathBuf>,
    pub revocations: Option<PathBuf>,
    passwords: Vec<String>,
    password_files: Vec<PathBuf>,
}

impl Stores {
    pub(crate) fn of(
        set: &Security,
        (keystore, key): (&Option<PathBuf>, &Option<PathBuf>),
        truststore: Option<PathBuf>,
    ) -> Option<Stores> {
        let (certificates, key) = match keystore.clone()? {
            // A TLS secret of Kubernetes.
            directory if directory.is_dir() => {
                (directory.join("tls.crt"), key.clone().or(Some(directory.join("tls.key"))))
            }
            file => (file, key.clone()),
        };
        Some(Stores {
            certificates,
            key,
            truststore,
            revocations: set.revocations.clone(),
            passwords: set.store_passwords.clone(),
            password_files: set.store_password_files.clone(),
        })
    }

    /// Fails if nothing can be read: an empty file is what a failed download leaves.
    pub(crate) fn revocations(&self) -> Result<(Revocations, Vec<Unread>), String> {
        let Some(path) = &self.revocations else { return Ok(Default::default()) };
        if path.is_dir() {
            return Err(at(path, "it is a directory; join its lists into one file with `cat`"));
        }
        match parsed(path, |file| Ok(Revocations::read(file)))? {
            (lists, _) if lists.is_empty() => {
                Err(at(path, "it must contain certificate revocation lists, as PEM, DER or PKCS#7"))
            }
            read => Ok(read),
        }
    }

    pub(crate) fn authorities(&self) -> Result<Option<Authorities>, String> {
        let Some(path) = &self.truststore else { return Ok(None) };
        let passwords = self.passwords()?;
        let opened =
            text::pem_or_binary(path).and_then(|file| Authorities::open(&file, &passwords));
        let trusted = opened.map_err(|error| {
            with_advice(at(path, &error), is_locked(&error), "ssl_truststore_password_file")
        })?;
        match trusted.unread().iter().find(|it| it.doubt == Doubt::Corrupt) {
            Some(corrupt) => Err(at(path, corrupt)),
            None => Ok(Some(trusted)),
        }
    }

    fn passwords(&self) -> Result<Vec<Secret>, String> {
        let in_files = self.password_files.iter().map(|path| secret(path));
        // Quotes round a password may belong to it or not, and each is tried.
        let unquoted =
            self.passwords.iter().filter(|it| word::bare(it) != *it).map(|it| word::bare(it));
        let written = self.passwords.iter().map(String::as_str).chain(unquoted);
        written.map(|text| Ok(Secret::new(text))).chain(in_files).collect()
    }

    pub(crate) fn keystore(&self) -> Result<Keystore, String> {
        let key = self.key.as_ref().unwrap_or(&self.certificates);
        let keystore = open_keystore(&self.certificates, self.key.as_deref(), &self.passwords()?)
            .map_err(|(reason, is_locked)| {
            with_advice(reason, is_locked, "ssl_keystore_password_file")
        })?;
        if !keystore.is_encrypted {
            check_private(key)?;
        }
        match keystore.expires_s < since_1970().as_secs() {
            true => Err(at(&self.certificates, "its certificate has expired; renew it")),
            false => Ok(keystore),
        }
    }
}

/// The error names the files, and says whether the right password is missing.
pub(crate) fn open_keystore(
    certificates: &Path,
    key: Option<&Path>,
    passwords: &[Secret],
) -> Result<Keystore, (String, bool)> {
    let paths = Vec::from_iter(key.into_iter().chain([certificates]));
    let read = |path: &&Path| text::pem_or_binary(path).map_err(|error| (at(path, error), false));
    let files: Vec<Vec<u8>> = paths.iter().map(read).collect::<Result<_, _>>()?;
    Keystore::open(&Vec::from_iter(files.iter().map(Vec::as_slice)), passwords).map_err(|error| {
        let names = Vec::from_iter(paths.iter().map(|path| path.display().to_string()));
        (format!("{}: {error}", names.join(" with ")), is_locked(&error))
    })
}

fn is_locked(error: &io::Error) -> bool {
    let error = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(error, Some(StoreError::NoPassword | StoreError::WrongPassword))
}

pub(crate) fn with_advice(reason: String, is_locked: bool, setting: &str) -> String {
    match is_locked {
        true => format!("{reason}: give its password in {setting}"),
        false => reason,
    }
}
