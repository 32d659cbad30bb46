//! Which cluster a command talks to.

use clap::{Arg, ArgMatches, Command};

use super::credentials;
use crate::failure::{Exit, Failure};

const DEFAULT_BOOTSTRAP: &str = "localhost:9092";
pub const KAFKA_PORT: u16 = 9092;

/// The environment variable with the brokers to ask first. It is not `CHRONIK_BOOTSTRAP`, which
/// belongs to the broker's own option `bootstrap` for founding a cluster.
const VARIABLE: &str = "CHRONIK_BOOTSTRAP_SERVER";

/// Adds `--bootstrap-server` to a command and the commands below it.
pub fn with_bootstrap(command: Command) -> Command {
    command.arg(credentials::flag()).arg(
        Arg::new("bootstrap")
            .long("bootstrap-server")
            .short('b')
            .visible_alias("bootstrap")
            .value_name("HOST:PORT")
            .global(true)
            .help(format!(
                "Brokers to ask first, separated by commas [default: {DEFAULT_BOOTSTRAP}] \
                 [env: {VARIABLE}]"
            )),
    )
}

/// The value of the flag, of the environment variable, or the default.
pub fn bootstrap(matches: &ArgMatches) -> String {
    let named = matches.get_one::<String>("bootstrap").cloned();
    named.or_else(|| std::env::var(VARIABLE).ok()).unwrap_or_else(|| DEFAULT_BOOTSTRAP.into())
}

/// `host`, `host:port`, `[v6]:port` or a bare IPv6 address.
pub fn host_and_port(place: &str) -> Result<(String, u16), Failure> {
    let wrong = || {
        Failure::new(Exit::Usage, format!("`{place}` is not an address"))
            .hint("--bootstrap-server takes HOST:PORT, for example localhost:9092 or [::1]:9092")
    };
    if place.parse::<std::net::Ipv6Addr>().is_ok() {
        return Ok((place.to_owned(), KAFKA_PORT));
    }
    let (host, port) = match place.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| wrong())?),
        None => (place, KAFKA_PORT),
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    match bare.unwrap_or(host) {
        "" => Err(wrong()),
        host if bare.is_none() && host.contains([':', '/']) => Err(wrong()),
        host => Ok((host.to_owned(), port)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_in_every_form() {
        let read = |place: &str| host_and_port(place).unwrap();
        assert_eq!(read("broker1:9094"), ("broker1".into(), 9094));
        assert_eq!(read("broker1"), ("broker1".into(), 9092));
        assert_eq!(read("[::1]:9094"), ("::1".into(), 9094));
        assert_eq!(read("::1"), ("::1".into(), 9092));
        for wrong in ["broker1:http", ":9092", "http://broker1:9092", "broker1:70000", "[]:1"] {
            assert_eq!(host_and_port(wrong).unwrap_err().exit, Exit::Usage, "{wrong}");
        }
    }
}
