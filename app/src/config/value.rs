//! The kinds of value an option can take: how each is written, checked and shown.
//!
//! Everything arrives as text (a flag, an environment variable, a TOML scalar spelled out) and leaves
//! as a [`Value`]. Nothing here knows an option's name; the registry pairs names with kinds.

use std::fmt;
use std::net::SocketAddr;

use shards::config::PeerOptions;
use shards::nodes::RAFT_PORT;
use wal::directories::DIRECTORIES_MAX;

use super::peers;
use crate::input::amounts::{self, Unreadable, MINUTE_MS};
use crate::input::path;

/// How an option's value is written and which values are legal. Ranges are inclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Bool,
    Integer {
        min: i64,
        max: i64,
    },
    /// A size; `512 MiB` and `536870912` are the same. `-1` is legal where `min` is negative.
    Bytes {
        min: i64,
        max: i64,
    },
    /// A time in milliseconds; `7d`, `90s` and `250ms` are understood.
    Millis {
        min: i64,
        max: i64,
    },
    /// A time in minutes; `7d` and `12h` are understood.
    Minutes {
        min: i64,
        max: i64,
    },
    /// Any text without line breaks.
    Text,
    /// A text that is never shown.
    Secret,
    /// The same, of any length: others have chosen it.
    Password,
    /// A host name or address, without a port.
    Host,
    /// Host names, separated by commas.
    Hosts,
    /// Addresses of nodes, separated by commas; with the port of those that have none.
    Addresses(u16),
    /// Raft addresses, a provider that knows them, or `true`.
    Search,
    /// An IP address and a port, with the usual one.
    Socket(u16),
    /// An IP address to listen on.
    Address,
    Path,
    /// The paths of additional data directories, separated by commas.
    Directories,
    /// One of a fixed set of words.
    Choice(&'static [&'static str]),
    /// The nodes of a cluster.
    Peers,
}

/// A checked value. Numbers are in the kind's base unit: bytes, milliseconds or minutes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Bool(bool),
    Integer(i64),
    Text(String),
    Secret(String),
    Peers(Vec<PeerOptions>),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Bool(value) => write!(f, "{value}"),
            Value::Integer(value) => write!(f, "{value}"),
            Value::Text(value) => f.write_str(&without_passwords(value)),
            Value::Secret(_) => f.write_str("(not shown)"),
            Value::Peers(value) => f.write_str(&peers::text(value)),
        }
    }
}

/// Hides what stands between `://` and the last `@` of each URL, and its query. A password may contain slashes, and
/// also spaces if the whole text is a URL.
fn without_passwords(text: &str) -> String {
    let hidden = |word: &str| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        let (user, rest) = rest.rsplit_once('@').map_or(("", rest), |it| ("(not shown)@", it.1));
        let (place, query) = rest.split_once('?').map_or((rest, ""), |it| (it.0, "?(not shown)"));
        format!("{scheme}://{user}{place}{query}")
    };
    match text.starts_with("http") {
        true => hidden(text),
        false => Vec::from_iter(text.split(' ').map(hidden)).join(" "),
    }
}

/// Shorter ones are found by trying all.
const SECRET_BYTES_MIN: usize = 16;

impl Kind {
    /// The word that help and the reference use for a value of this kind.
    pub(crate) fn placeholder(&self) -> &'static str {
        match self {
            Kind::Bool => "true|false",
            Kind::Integer { .. } => "N",
            Kind::Bytes { .. } => "BYTES",
            Kind::Millis { .. } => "MS",
            Kind::Minutes { .. } => "MINUTES",
            Kind::Text | Kind::Secret | Kind::Password => "TEXT",
            Kind::Host => "HOST",
            Kind::Hosts => "HOST,...",
            Kind::Addresses(_) => "HOST:PORT,...",
            Kind::Search => "HOST:PORT,...|PROVIDER",
            Kind::Socket(_) => "ADDRESS[:PORT]",
            Kind::Address => "ADDRESS",
            Kind::Path => "PATH",
            Kind::Directories => "PATH,...",
            Kind::Choice(_) => "WORD",
            Kind::Peers => "ID@HOST:PORT,...",
        }
    }

    /// Which values are legal, for people.
    pub(crate) fn legal(&self) -> String {
        match *self {
            Kind::Bool => "true or false".into(),
            Kind::Integer { min, max } => range("an integer", min, max, ""),
            Kind::Bytes { min, max } => {
                range("a size in bytes (or 64 KiB, 512 MiB, 1 GiB)", min, max, "")
            }
            Kind::Millis { min, max } => {
                range("a time in milliseconds (or 250ms, 10s, 5m, 7d)", min, max, "")
            }
            Kind::Minutes { min, max } => range("a time in minutes (or 12h, 7d)", min, max, ""),
            Kind::Text => "text on one line".into(),
            Kind::Password => "a text without line breaks".into(),
            Kind::Secret => format!("a text of at least {SECRET_BYTES_MIN} characters"),
            Kind::Host => "a host name or IP address, without a port".into(),
            Kind::Hosts => "host names, separated by commas".into(),
            Kind::Addresses(port) => format!(
                "HOST or HOST:PORT, separated by commas; the port is {port} if it is left out"
            ),
            Kind::Search => {
                "HOST or HOST:PORT, separated by commas, or `provider=NAME KEY=VALUE`".into()
            }
            Kind::Socket(port) => format!("an IP address, with a port unless it is {port}"),
            Kind::Address => "an IP address of this machine, such as 0.0.0.0 or ::1".into(),
            Kind::Path => "a path".into(),
            Kind::Directories => {
                format!(
                    "a list of 1 to {} paths with a comma between each two",
                    DIRECTORIES_MAX - 1
                )
            }
            Kind::Choice(words) => format!("one of: {}", words.join(", ")),
            Kind::Peers => peers::FORM.into(),
        }
    }

    /// Parses `text`. The error is a sentence without the option's name, naming what is legal.
    pub(crate) fn parse(&self, text: &str) -> Result<Value, String> {
        let text = text.trim();
        let check_path = |text: &str| path::check(text.as_ref()).map_err(|form| form.to_string());
        match self {
            Kind::Path => check_path(text)?,
            Kind::Directories => text.split(',').try_for_each(check_path)?,
            _ => {}
        }
        let parsed = match *self {
            Kind::Bool => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "y" | "on" | "enabled" | "1" => Some(Value::Bool(true)),
                "false" | "no" | "n" | "off" | "disabled" | "0" => Some(Value::Bool(false)),
                _ => None,
            },
            Kind::Integer { min, max } => bounded(amounts::integer(text), min, max)?,
            Kind::Bytes { min, max } => {
                bounded(no_limit(text).map_or_else(|| amounts::bytes(text), Ok), min, max)?
            }
            Kind::Millis { min, max } => bounded(time(text, 1), min, max)?,
            Kind::Minutes { min, max } => bounded(time(text, MINUTE_MS), min, max)?,
            Kind::Secret => (text.len() >= SECRET_BYTES_MIN && is_line(text))
                .then(|| Value::Secret(text.into())),
            Kind::Password => is_line(text).then(|| Value::Secret(text.into())),
            Kind::Text | Kind::Path => is_line(text).then(|| Value::Text(text.into())),
            Kind::Directories => (text.split(',').all(|path| is_line(path.trim()))
                && text.split(',').count() < DIRECTORIES_MAX)
                .then(|| Value::Text(text.into())),
            Kind::Host => is_host(text).then(|| Value::Text(text.into())),
            Kind::Hosts => {
                text.split(',').all(|host| is_host(host.trim())).then(|| Value::Text(text.into()))
            }
            Kind::Addresses(port) => peers::addresses(text, port).map(Value::Text),
            Kind::Search if text.contains('=') => is_line(text).then(|| Value::Text(text.into())),
            Kind::Search if text == "true" => Some(Value::Text(text.into())),
            Kind::Search => peers::addresses(text, RAFT_PORT).map(Value::Text),
            Kind::Socket(port) => {
                let alone = || Some(SocketAddr::new(text.parse().ok()?, port));
                let server = text.parse().ok().or_else(alone);
                server.map(|server| Value::Text(server.to_string()))
            }
            Kind::Address => text
                .trim_matches(['[', ']'])
                .parse::<std::net::IpAddr>()
                .ok()
                .map(|address| Value::Text(address.to_string())),
            Kind::Choice(words) => words
                .iter()
                .find(|word| word.eq_ignore_ascii_case(text))
                .map(|word| Value::Text((*word).into())),
            Kind::Peers => peers::parse(text).map(Value::Peers),
        };
        let shown = || match self {
            Kind::Secret | Kind::Password => "it".to_owned(),
            _ => format!("`{}`", without_passwords(text)),
        };
        parsed.ok_or_else(|| format!("{} is not {}", shown(), self.legal()))
    }

    /// True when a TOML file writes this kind without quotes.
    pub(crate) fn is_bare(&self) -> bool {
        matches!(
            self,
            Kind::Bool
                | Kind::Integer { .. }
                | Kind::Bytes { .. }
                | Kind::Millis { .. }
                | Kind::Minutes { .. }
        )
    }
}

fn range(what: &str, min: i64, max: i64, unit: &str) -> String {
    match (min, max) {
        (i64::MIN, i64::MAX) => what.to_string(),
        (min, i64::MAX) => format!("{what} of at least {min}{unit}"),
        (min, max) => format!("{what} from {min} to {max}{unit}"),
    }
}

/// None if it is no such number. An ambiguous one has a message of its own.
fn bounded(read: Result<i64, Unreadable>, min: i64, max: i64) -> Result<Option<Value>, String> {
    match read {
        Err(error) if error.is_ambiguous() => Err(error.to_string()),
        read => Ok(read.ok().filter(|value| (min..=max).contains(value)).map(Value::Integer)),
    }
}

/// A length of time in whole units. Words for "no limit" are -1.
fn time(text: &str, unit_ms: i64) -> Result<i64, Unreadable> {
    let ms =
        no_limit(text).map_or_else(|| amounts::millis(text, unit_ms), |it| Ok(it * unit_ms))?;
    (ms % unit_ms == 0).then_some(ms / unit_ms).ok_or_else(|| Unreadable::Time(text.into()))
}

fn no_limit(text: &str) -> Option<i64> {
    amounts::means_no_limit(text).then_some(-1)
}

fn is_line(text: &str) -> bool {
    !text.is_empty() && !text.contains(['\n', '\r', '\0'])
}

pub(crate) fn is_host(text: &str) -> bool {
    if text.parse::<std::net::IpAddr>().is_ok() {
        return true;
    }
    !text.is_empty()
        && text.len() <= 253
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANY_BYTES: Kind = Kind::Bytes { min: 0, max: i64::MAX };
    const ANY_MILLIS: Kind = Kind::Millis { min: -1, max: i64::MAX };

    #[test]
    fn sizes_and_times_take_units() {
        for (text, expected) in
            [("512", 512), ("64 KiB", 65_536), ("1GiB", 1 << 30), ("2kb", 2_000), ("1_000", 1_000)]
        {
            assert_eq!(ANY_BYTES.parse(text), Ok(Value::Integer(expected)), "{text}");
        }
        for (text, expected) in
            [("250ms", 250), ("10s", 10_000), ("7d", 604_800_000), ("-1", -1), ("5 m", 300_000)]
        {
            assert_eq!(ANY_MILLIS.parse(text), Ok(Value::Integer(expected)), "{text}");
        }
        let minutes = Kind::Minutes { min: 1, max: i64::MAX };
        assert_eq!(minutes.parse("7d"), Ok(Value::Integer(10_080)));
    }

    #[test]
    fn values_outside_their_range_or_unit_are_refused_with_what_is_legal() {
        let port = Kind::Integer { min: 0, max: 65_535 };
        let message = port.parse("70000").unwrap_err();
        assert_eq!(message, "`70000` is not an integer from 0 to 65535");
        for text in ["", "12parsecs", "99999999999999 TiB", "1.5s", "-5"] {
            assert!(ANY_BYTES.parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn hosts_carry_no_port_and_addresses_are_numeric() {
        assert!(Kind::Host.parse("node1.example.com").is_ok());
        assert!(Kind::Host.parse("::1").is_ok());
        assert!(Kind::Host.parse("node1:9092").is_err());
        assert!(Kind::Hosts.parse("node1, node1.example.com").is_ok());
        assert!(Kind::Hosts.parse("node1,").is_err());
        assert_eq!(Kind::Address.parse("[::]"), Ok(Value::Text("::".into())));
        assert!(Kind::Address.parse("localhost").is_err());
    }

    #[test]
    fn words_are_matched_without_case_and_kept_in_their_own_spelling() {
        let flush = Kind::Choice(&["always", "relaxed"]);
        assert_eq!(flush.parse("Always"), Ok(Value::Text("always".into())));
        assert_eq!(flush.parse("never").unwrap_err(), "`never` is not one of: always, relaxed");
    }
}
