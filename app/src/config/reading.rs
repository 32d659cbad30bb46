//! Turns the value of an option, as somebody wrote it, into the plain form that its kind parses.
//!
//! Where a release has read a text otherwise, and records or the identity of a node depend on it, the old reading
//! stays and gets a doubt: `config check` and a new node refuse it, and a node with data only warns.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Key, Kind};
use crate::input::amounts::{self, Unreadable, MINUTE_MS};
use crate::input::path::{self, Meaning};
use crate::input::word;
use crate::{logging, secrets};

/// Clients, other nodes or a bucket depend on these, and any text is a legal one.
const IDENTITIES: [&str; 5] =
    ["initial_user", "cluster_name", "rack", "object_store.prefix", "gossip.key"];
/// A `#` may be part of these.
const FREE_TEXTS: [&str; 5] = [
    "super_users",
    "initial_user",
    "ssl_principal_mapping_rules",
    "sasl_oauthbearer_expected_issuer",
    "sasl_oauthbearer_expected_audience",
];
/// All nodes must read these files alike.
const SHARED_KEYS: [&str; 2] = ["gossip.key_file", "delegation_token_secret_key_file"];

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reading {
    pub text: String,
    /// Why it is ambiguous, what to write, and how it is read.
    pub doubt: Option<String>,
    /// The port after an advertised host.
    pub port: Option<u16>,
}

fn clear(text: impl Into<String>) -> Reading {
    Reading { text: text.into(), ..Reading::default() }
}

fn doubtful(text: impl Into<String>, doubt: String) -> Reading {
    Reading { doubt: Some(doubt), ..clear(text) }
}

/// Whether a variable with this text sets nothing.
pub(super) fn is_blank(key: &Key, text: &str) -> bool {
    // Without its directory or its secret a node would start empty or open, so only nothing at all leaves those out.
    let is_vital = IDENTITIES.contains(&key.name)
        || matches!(key.kind, Kind::Path | Kind::Directories | Kind::Password);
    text.is_empty() || (word::bare(text).is_empty() && !is_vital)
}

/// The value without what a shell would have removed.
pub(super) fn bare<'a>(key: &Key, written: &'a str) -> &'a str {
    match FREE_TEXTS.contains(&key.name) || matches!(key.kind, Kind::Path | Kind::Directories) {
        true => word::unquoted(written),
        false => word::bare(written),
    }
}

/// `is_exact` says that quotes and comments are part of the value.
pub(super) fn read(
    key: &Key,
    written: &str,
    is_exact: bool,
    environment: &BTreeMap<String, String>,
) -> Reading {
    let written = written.trim();
    let text = if is_exact { written } else { bare(key, written) };
    let list = || Vec::from_iter(word::entries(text).map(word::without_protocol)).join(",");
    match (key.name, key.kind) {
        (name, _) if IDENTITIES.contains(&name) && text != written => doubtful(
            written,
            "it is ambiguous whether the quotes or the comment belong to the value, and they are read as part \
             of it; remove them, or set it in the TOML file to keep them"
                .into(),
        ),
        (name, _) if SHARED_KEYS.contains(&name) => shared_key(one_path(written, environment)),
        ("log_filter", _) => log_filter(text),
        ("super_users", _) if text.contains(", User:") && !text.contains(",User:") => doubtful(
            text,
            "it is ambiguous whether the comma belongs to a name, and it is read as part of one; separate users with `;`".into(),
        ),
        ("super_users", _) => clear(text.replace(",User:", ";User:")),
        ("bind_addr" | "admin_addr" | "metrics_addr" | "schema_registry_addr" | "raft.bind_addr", _) if text.eq_ignore_ascii_case("localhost") => clear("127.0.0.1"),
        ("log_cleaner_dedupe_buffer_size", _) => clear(amounts::bytes(text).map_or(text.into(), |it| it.to_string())),
        ("advertised_addr", _) => advertised(word::without_protocol(text)),
        (_, Kind::Password) => clear(written),
        (_, Kind::Path) => one_path(written, environment),
        (_, Kind::Directories) => directories(written, environment),
        (_, Kind::Millis { .. } | Kind::Minutes { .. }) => time(text),
        (_, Kind::Search) if text.contains('=') => clear(text),
        (_, Kind::Hosts | Kind::Addresses(_) | Kind::Search) if !text.is_empty() => clear(list()),
        (_, Kind::Peers) => clear(peers(text)),
        _ => clear(text),
    }
}

/// Whether `[]` in a file leaves the option unset.
pub(super) fn may_be_list(key: &Key) -> bool {
    match key.kind {
        Kind::Directories | Kind::Hosts | Kind::Addresses(_) | Kind::Search => true,
        Kind::Text => !IDENTITIES.contains(&key.name),
        _ => false,
    }
}

fn time(text: &str) -> Reading {
    match amounts::millis(text, 1) {
        Err(error @ Unreadable::CapitalM { as_minutes, .. }) => doubtful(
            format!("{as_minutes}ms"),
            format!("{error}. It is read as {} minutes", as_minutes / MINUTE_MS),
        ),
        _ => clear(text),
    }
}

fn log_filter(text: &str) -> Reading {
    let filter = logging::with_known_levels(text);
    match logging::unknown_word(&filter) {
        None => clear(filter),
        Some(word) => {
            let doubt = format!(
                "`{word}` is ambiguous, because it is neither a level (error, warn, info, debug, trace, off) nor a \
                 part of the broker. It is read as the name of a part, so it logs nothing"
            );
            doubtful(filter, doubt)
        }
    }
}

fn advertised(text: &str) -> Reading {
    let split =
        text.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let split =
        split.and_then(|(host, port)| Some((host, port.parse().ok().filter(|port| *port != 0)?)));
    let (host, port) = split.map_or((text, None), |(host, port)| (host, Some(port)));
    Reading { port, ..clear(host.trim_matches(['[', ']'])) }
}

fn peers(text: &str) -> String {
    let peer = |entry: &str| match entry.split_once('@') {
        Some((id, address)) => format!("{id}@{}", word::without_protocol(address)),
        None => entry.to_owned(),
    };
    let text = text.replace(" @", "@");
    Vec::from_iter(word::entries(&text).map(peer)).join(",")
}

fn one_path(written: &str, environment: &BTreeMap<String, String>) -> Reading {
    match path::meaning(written, &|name| environment.get(name).cloned()) {
        Meaning::Clear(path) => clear(path),
        Meaning::AlsoLiteral(other) => doubtful(
            written,
            format!(
                "`{written}` is ambiguous: it can mean {other}, but it also exists under exactly this name, and is \
                 read so; write the full path of the one that you mean"
            ),
        ),
        Meaning::Unknown(reason) => doubtful(
            written,
            format!("`{written}` is ambiguous, because {reason}, and is read as it is written; write the plain path"),
        ),
    }
}

fn directories(written: &str, environment: &BTreeMap<String, String>) -> Reading {
    // Quotes round the whole list stand before its first path and after its last one.
    let is_in_use =
        written.split(',').any(|it| it.contains(['"', '\'', '#']) && Path::new(it.trim()).exists());
    let list = if is_in_use || !written.contains(',') { written } else { word::unquoted(written) };
    let each = list.split(',').map(str::trim).filter(|it| !it.is_empty());
    let each = Vec::from_iter(each.map(|it| one_path(it, environment)));
    let text = Vec::from_iter(each.iter().map(|it| it.text.as_str())).join(",");
    Reading { doubt: each.into_iter().find_map(|it| it.doubt), ..clear(text) }
}

fn shared_key(file: Reading) -> Reading {
    let doubt = "it is ambiguous whether a byte order mark or a carriage return in the file belongs to the key, and it is \
                 read as part of it; save the file as plain UTF-8 with LF on all nodes";
    match secrets::unclean_key(Path::new(&file.text)).is_some() {
        true => doubtful(file.text, doubt.into()),
        false => file,
    }
}
