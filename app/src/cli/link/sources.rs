//! Reads the file that describes the source of a link. It has the form of `--command-config`.

use std::path::{Path, PathBuf};

use shards::config::{LinkSource, LinkSources};

use crate::cli::client::{credentials, target};
use crate::failure::Failure;
use crate::input::{properties, text};

/// The source's quotas can name it.
const CLIENT_ID: &str = "chronik-link";

/// The directory of `link_sources_dir`.
#[derive(Debug)]
pub(crate) struct SourceFiles(pub PathBuf);

impl LinkSources for SourceFiles {
    fn load(&self, link: &str) -> Result<LinkSource, String> {
        read(&self.0.join(format!("{link}.properties"))).map_err(|failure| failure.message)
    }

    fn warnings(&self, link: &str) -> Vec<String> {
        let file = self.0.join(format!("{link}.properties"));
        credentials::Properties::read(&file, &self.0).map(|it| it.warnings()).unwrap_or_default()
    }
}

/// A relative path in the file starts at its directory.
pub(super) fn read(file: &Path) -> Result<LinkSource, Failure> {
    let (credentials, brokers) = credentials::read(file, &file.with_file_name(""))?;
    let wrong =
        |why: &str| Failure::new(crate::failure::Exit::Usage, format!("{}: {why}", file.display()));
    // With a mistyped key, the link would connect in plaintext.
    let all = properties::parse(&text::bytes(file).unwrap_or_default());
    let is_near = |name: &str| (1..=2).contains(&strsim::levenshtein(name, "securityprotocol"));
    let letters = |name: &str| name.to_lowercase().replace(['.', '_', '-'], "");
    if let Some(typo) = all.iter().find(|it| is_near(&letters(&it.name))) {
        return Err(wrong(&format!("write security.protocol in line {}", typo.line)));
    }
    let brokers = brokers?.ok_or_else(|| wrong("write a line bootstrap.servers=HOST:PORT"))?;
    let addresses = target::addresses(&brokers)?
        .split(',')
        .map(target::host_and_port)
        .collect::<Result<_, _>>();
    let addresses =
        addresses.map_err(|failure| wrong(&format!("{}; write HOST:PORT", failure.message)))?;
    Ok((addresses, client::Credentials { client_id: CLIENT_ID, ..credentials }))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_mistyped_protocol_key_is_an_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "bootstrap.servers=a:1\nsecurity.protcol=SSL\n").unwrap();
        assert!(super::read(file.path()).is_err_and(|it| it.message.contains("line 2")));
    }
}
