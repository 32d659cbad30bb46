//! The certificate authority in a directory, and the name of its cluster.
//!
//! Both are created once, and never replaced. Main thread.

use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use security::tls::{name_of_cluster, name_of_node, Authority, Keystore, Role, NODE_NAME};

use super::files::{Files, PRIVATE, PUBLIC};
use crate::cli::output::note;
use crate::input;
use crate::secrets::since_1970;

/// It ends the `ca.key` of every release that gives each cluster its own name.
const MARK: &str = "Each directory with this key has its own node.name.\n";
const NAME_FILE: &str = "node.name";

pub(crate) struct Issuer {
    authority: Authority,
    cluster_names: Vec<String>,
    days: u32,
}

impl Issuer {
    /// Creates the missing files of the authority. `days` is the validity period of new certificates.
    pub(crate) fn open(
        directory: &Path,
        days: u32,
        files: &mut Files,
    ) -> Result<Issuer, Box<dyn Error>> {
        std::fs::create_dir_all(directory)?;
        let [key, certificate] = ["ca.key", "ca.pem"].map(|name| directory.join(name));
        let authority = match key.exists() {
            true => Authority::of_key(&input::text::read(&key)?, since_1970())?,
            false if certificate.exists() => {
                return Err("put ca.key back beside ca.pem, or name another directory".into())
            }
            false => Authority::generate(since_1970())?,
        };
        let cluster_names = cluster_names(directory)?;
        files.create(
            &key,
            PRIVATE,
            &(authority.key_pem() + MARK),
            "signs certificates; no broker needs it",
        )?;
        files.create(
            &certificate,
            PUBLIC,
            &authority.certificate_pem()?,
            "the truststore of clients and nodes",
        )?;
        let names = cluster_names.join("\n") + "\n";
        files.create(
            &directory.join(NAME_FILE),
            PUBLIC,
            &names,
            "the name of this cluster in its node certificates",
        )?;
        Ok(Issuer { authority, cluster_names, days })
    }

    pub(crate) fn issue(&self, role: Role<'_>) -> Result<String, Box<dyn Error>> {
        Ok(self.authority.issue(role, self.days)?)
    }

    /// With an id, only that node can use it. With hosts, it serves their clients too.
    pub(crate) fn issue_for_node(
        &self,
        id: Option<i32>,
        hosts: &[&str],
    ) -> Result<String, Box<dyn Error>> {
        let mut names = self.cluster_names.clone();
        names.extend(self.cluster_names.iter().filter_map(|name| Some(name_of_node(id?, name))));
        names.extend(hosts.iter().map(|host| host.to_string()));
        Ok(self.authority.issue_for_node(names, self.days)?)
    }
}

/// A renewed certificate must have the name that the running nodes expect. Only a new cluster gets a new one.
fn cluster_names(directory: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    let [file, certificate, key] =
        [NAME_FILE, "node.pem", "ca.key"].map(|name| directory.join(name));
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
