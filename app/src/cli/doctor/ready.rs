//! `chronik-server doctor --ready`: asks the broker of this machine or container whether it serves.
//!
//! It is the health check of the image, which has no HTTP client. The options say where the broker
//! listens. It opens one connection, and never touches the data directory.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStringExt;
use std::path::Path;
use std::time::Duration;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use security::tls::Trust;
use serde_json::json;

use crate::cli::client::connect::on_shard;
use crate::cli::client::http::{self, Response};
use crate::cli::report::Format;
use crate::cli::{self, options, order};
use crate::config::Config;
use crate::failure::{Exit, Failure};

const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
const DECISION_LIMIT: Duration = Duration::from_secs(20);

pub(crate) fn with_flags(command: Command) -> Command {
    let ready = Arg::new("ready").long("ready").action(ArgAction::SetTrue).help(
        "Only run a readiness check of the local broker; exit with code 1 if it is not ready",
    );
    let flags_of = Arg::new("flags-of")
        .long("flags-of")
        .value_name("PID")
        .value_parser(value_parser!(u32))
        .requires("ready")
        .help("Read the flags from this process, if it is a broker; in a container, use PID 1");
    let stoppable =
        Arg::new("stoppable").long("stoppable").action(ArgAction::SetTrue).conflicts_with("ready");
    let stoppable = stoppable
        .help("Only ask the local broker whether it may stop; exit with code 1 if it says no");
    command.arg(ready).arg(flags_of).arg(stoppable)
}

/// For a `preStop` hook. Only a refusal fails, so that a broker that hangs can be stopped.
pub(crate) fn stoppable(matches: &ArgMatches) -> Result<(), Failure> {
    let config = options::resolve(&options::sources(matches))?.config;
    let address = http_address(&config).ok_or_else(|| {
        Failure::new(Exit::Usage, "the broker has no HTTP port to ask").hint("set metrics_port")
    })?;
    let (is_refused, text) = match get(&config, address, "/health/stoppable", DECISION_LIMIT) {
        Ok(Response { status, body }) => (status == 409, body),
        Err(failure) => (false, format!("{}\n", failure.message)),
    };
    let json = json!({ "stoppable": !is_refused, "response": text.trim_end() });
    Format::of(matches).show(if is_refused { "" } else { &text }, &json);
    match is_refused {
        true => Err(Failure::new(Exit::Failed, format!("{address}: {}", text.trim_end()))),
        false => Ok(()),
    }
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let of_process = matches
        .get_one::<u32>("flags-of")
        .and_then(|process| broker_flags(&std::fs::read(format!("/proc/{process}/cmdline")).ok()?));
    let config =
        options::resolve(&options::sources(of_process.as_ref().unwrap_or(matches)))?.config;
    let (address, response) = match http_address(&config) {
        Some(address) => (address, ready(&config, address)),
        None => {
            let address = local(config.broker.bind_addr, config.broker.kafka_port);
            (address, connect(address))
        }
    };
    let (text, problems) = match &response {
        Ok(text) => (text.as_str(), problems(text).collect()),
        Err(failure) => ("", vec![failure.message.as_str()]),
    };
    let json = json!({
        "ready": response.is_ok(),
        "address": address.to_string(),
        "over_http": http_address(&config).is_some(),
        "problems": problems,
    });
    Format::of(matches).show(text, &json);
    response.map(drop)
}

/// The response of a broker that is ready.
fn ready(config: &Config, address: SocketAddr) -> Result<String, Failure> {
    match ask(config, address)? {
        Response { status: 200, body } => Ok(body),
        Response { body, .. } => {
            Err(Failure::new(Exit::Failed, format!("{address}: {}", body.trim_end())))
        }
    }
}

/// The problems in a response of [`ask`].
pub(crate) fn problems(body: &str) -> impl Iterator<Item = &str> {
    body.lines().filter_map(|line| line.strip_prefix("degraded: "))
}

/// Where the broker with this configuration serves HTTP, if it does so on a known port. With TLS, only the metrics port counts.
pub(crate) fn http_address(config: &Config) -> Option<SocketAddr> {
    let admin = config.broker.admin_port.filter(|_| config.security.admin_keystore.is_none());
    let admin = admin.map(|port| local(config.admin_ip(), port));
    let kafka = config
        .broker
        .http_on_kafka_port
        .then(|| local(config.broker.bind_addr, config.broker.kafka_port));
    let metrics = config.broker.metrics_port.map(|port| local(config.metrics_ip(), port));
    metrics.into_iter().chain(admin).chain(kafka).find(|address| address.port() > 0)
}

/// `GET /health/ready`.
pub(crate) fn ask(config: &Config, address: SocketAddr) -> Result<Response, Failure> {
    get(config, address, "/health/ready", RESPONSE_LIMIT)
}

/// `GET /health`, which shows an unauthenticated client the kinds of the problems.
pub(crate) fn ask_kinds(config: &Config, address: SocketAddr) -> Result<Response, Failure> {
    get(config, address, "/health", RESPONSE_LIMIT)
}

fn get(
    config: &Config,
    address: SocketAddr,
    path: &'static str,
    limit: Duration,
) -> Result<Response, Failure> {
    let (set, is_metrics) = (&config.security, config.broker.metrics_port == Some(address.port()));
    // The broker may not have loaded a renewed certificate yet, so its files cannot vouch for it.
    let trust = (is_metrics && set.metrics_stores().0.is_some()).then(Trust::unverified);
    let trust = trust.transpose().map_err(|why| Failure::new(Exit::Failed, why.to_string()))?;
    let tls = trust.map(|it| ("localhost".to_owned(), it));
    on_shard(move |shard| async move {
        let port = http::Port { shard: &shard, address, tls };
        let request = port.request("GET", path, None);
        response_or_failure(address, shard.timeout(limit, request).await)
    })
}

/// With TLS or SASL and no HTTP port, an open Kafka port is all that can be seen without a login.
fn connect(address: SocketAddr) -> Result<String, Failure> {
    on_shard(move |shard| async move {
        response_or_failure(address, shard.timeout(RESPONSE_LIMIT, shard.connect(address)).await)
            .map(drop)
    })?;
    Ok(format!("{address} accepts connections; set metrics_port to check more than that\n"))
}

fn response_or_failure<T>(
    address: SocketAddr,
    outcome: Result<std::io::Result<T>, rt::Elapsed>,
) -> Result<T, Failure> {
    let reason = match outcome {
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("{address} does not respond"),
    };
    Err(Failure::new(Exit::Failed, reason))
}

fn local(bound: IpAddr, port: u16) -> SocketAddr {
    match bound {
        ip if ip.is_unspecified() => SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port),
        ip => SocketAddr::new(ip, port),
    }
}

/// The flags in a command line that runs the broker, directly or below an init program.
fn broker_flags(command_line: &[u8]) -> Option<ArgMatches> {
    let words = command_line.strip_suffix(b"\0")?.split(|byte| *byte == 0);
    let words = words.map(|word| OsString::from_vec(word.to_vec()));
    let words = words.skip_while(|word| !Path::new(word).ends_with("chronik-server"));
    let program = cli::command();
    let words = order::command_first(&program, words.collect()).ok()?;
    let (command, flags) = program.try_get_matches_from(words).ok()?.remove_subcommand()?;
    (command == "standalone").then_some(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_found_below_an_init_program_and_on_both_sides_of_the_command() {
        let port = |line: &str| {
            let matches = broker_flags(format!("{}\0", line.replace(' ', "\0")).as_bytes())?;
            Some(matches.get_one::<String>("kafka_port").cloned().unwrap_or_default())
        };
        for line in [
            "chronik-server standalone --kafka-port 7",
            "/sbin/docker-init -- /usr/local/bin/chronik-server --kafka-port=7 standalone",
            "chronik-server --kafka-port 7",
            "chronik-server --kafka-port 7 --bootstrap standalone",
        ] {
            assert_eq!(port(line).as_deref(), Some("7"), "{line}");
        }
        assert_eq!(port("sh start.sh --kafka-port 7"), None);
        assert_eq!(port("chronik-server topic list"), None);
    }
}
