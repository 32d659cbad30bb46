//! What an operator should know about the TLS files in use: the parts that stay unread, can have no
//! effect or expire soon.
//!
//! Each warning names a file, so ports that share their files give equal ones. Reads no file.

use std::path::Path;

use security::tls::{Expiring, Unread};

use super::port::{Loaded, Port, RAFT_PORT};
use super::{at, since_1970};

/// A bundle of public authorities can have hundreds of similar findings.
const SHOWN_MAX: usize = 10;

pub(super) fn of_ports(ports: &[Port]) -> Vec<String> {
    let mut all = Vec::new();
    for port in ports {
        let (stores, loaded) = (&port.stores, &port.loaded);
        let files = [
            (Some(&stores.certificates), of_keystore(port)),
            (stores.truststore.as_ref(), of_truststore(loaded)),
            (stores.revocations.as_ref(), of_revocations(port, ports)),
        ];
        for (path, findings) in files {
            all.extend(path.map(|path| shown(path, findings)).unwrap_or_default());
        }
    }
    all
}

fn shown(path: &Path, mut findings: Vec<String>) -> Vec<String> {
    if findings.len() > SHOWN_MAX {
        let more = findings.split_off(SHOWN_MAX).len();
        findings.push(format!("it has {more} more findings"));
    }
    findings.into_iter().map(|finding| at(path, finding)).collect()
}

fn of_keystore(Port { name, loaded, .. }: &Port) -> Vec<String> {
    let mut all = texts(loaded.keystore.unread());
    if let Some(cause) = (name == RAFT_PORT).then(|| loaded.refusal(&loaded.keystore)).flatten() {
        all.push(format!("other nodes with the same files will refuse it, since {cause}"));
    }
    all.extend(due(loaded, Expiring::Certificate, "renew it"));
    all
}

fn of_truststore(loaded: &Loaded) -> Vec<String> {
    let Some(trusted) = &loaded.trusted else { return Vec::new() };
    let mut all = trusted.findings(&loaded.revocations);
    all.extend(due(loaded, Expiring::Authority, "add its successor, and then remove it"));
    if loaded.revocations.is_empty() {
        // The truststore can have lists too.
        all.extend(due(loaded, Expiring::RevocationList, "fetch a new one"));
    }
    all
}

fn of_revocations(port: &Port, ports: &[Port]) -> Vec<String> {
    let (lists, mut all) = (&port.loaded.revocations, texts(&port.loaded.unread));
    if port.loaded.trusted.is_none() {
        return all;
    }
    let (sharing, others): (Vec<&Port>, Vec<&Port>) =
        ports.iter().partition(|it| it.stores.revocations == port.stores.revocations);
    all.extend(lists.doubts(&Vec::from_iter(sharing.iter().flat_map(|it| &it.loaded.trusted))));
    for Port { name, loaded, .. } in others {
        let trusted = loaded.trusted.iter();
        for issuer in trusted.flat_map(|it| lists.lacking_in(&loaded.revocations, Some(it))) {
            all.push(format!(
                "the list of {issuer:?} does not apply to {name}, which trusts that authority; \
                 add the list to that port's ssl_crl_location"
            ));
        }
    }
    all.extend(due(&port.loaded, Expiring::RevocationList, "fetch a new one"));
    all
}

fn due(loaded: &Loaded, what: Expiring, advice: &str) -> Vec<String> {
    let now_s = since_1970().as_secs();
    let due = loaded.expiries().into_iter().filter(|it| it.what == what && it.is_due(now_s));
    due.map(|it| format!("{}; {advice}", it.describe(now_s))).collect()
}

fn texts(unread: &[Unread]) -> Vec<String> {
    unread.iter().map(Unread::to_string).collect()
}
