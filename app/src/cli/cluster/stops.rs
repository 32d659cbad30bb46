//! `chronik-server cluster allow-stop` and `cluster resume`: the permission to stop a node, and
//! maintenance mode.
//!
//! The controller decides (`/cluster/allow-stop`). Neither command stops or starts a process.

use std::time::{Duration, Instant};

use clap::{value_parser, Arg, ArgAction, ArgGroup, ArgMatches, Command};
use percent_encoding::{utf8_percent_encode, NON_ALPHANUMERIC};
use serde_json::json;
use shards::http::documents::{Resumed, Verbatim};
use shards::stops::StopDecision;

use crate::cli::client::http;
use crate::cli::output::{list, plain};
use crate::cli::report::Format;
use crate::cli::{duration, progress};
use crate::failure::{Exit, Failure};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) fn allow_command() -> Command {
    let switch =
        |name, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let wait = Arg::new("wait").long("wait").value_name("TIME").value_parser(duration::seconds);
    with_nodes(Command::new("allow-stop"))
        .about("Ask the controller whether a node or rack may stop now")
        .long_about(
            "Ask the controller whether a node or rack may stop now. Exits with code 1 if the stop \
             would take availability that waiting would preserve. Otherwise no other node is \
             allowed to stop until these have restarted and caught up, or for ten minutes. The \
             command does not stop anything.",
        )
        .arg(switch("maintenance", "Also keep all leaderships off the nodes until `cluster resume`"))
        .arg(wait.default_value("0").help("Keep asking for this long, such as 10m; the default unit is seconds"))
        .arg(switch("force", "Allow the stop even if it takes availability"))
        .arg(switch("dry-run", "Only check, and reserve nothing").conflicts_with("maintenance"))
}

pub(crate) fn resume_command() -> Command {
    with_nodes(Command::new("resume"))
        .about("End the maintenance mode of a node or rack, and its permission to stop")
}

fn with_nodes(command: Command) -> Command {
    command
        .arg(
            Arg::new("node")
                .value_name("NODE")
                .value_parser(value_parser!(u32))
                .help("The id of the node"),
        )
        .arg(Arg::new("rack").long("rack").value_name("RACK").help("All nodes of this rack"))
        .group(ArgGroup::new("nodes").args(["node", "rack"]).required(true))
}

pub(crate) fn allow(matches: &ArgMatches) -> Result<(), Failure> {
    let method = if matches.get_flag("dry-run") { "GET" } else { "POST" };
    let flags = ["force", "maintenance"].map(|name| format!("{name}={}", matches.get_flag(name)));
    let path = format!("/cluster/allow-stop?{}&{}", selection(matches), flags.join("&"));
    let wait: Duration = *matches.get_one("wait").expect("it has a default");
    let began = Instant::now();
    let decision = loop {
        let response = http::ask(method, path.clone());
        let is_denied =
            response.as_ref().is_ok_and(|response| matches!(response.status, 401 | 403));
        let decision = response.and_then(|response| response.document::<Verbatim<StopDecision>>());
        match decision {
            _ if is_denied || began.elapsed() >= wait => break decision?,
            Ok(decision) if !decision.allowed => {
                progress::waiting(&plain(&decision.reasons.join("; ")))
            }
            // The node that is asked may be the one that has just been restarted.
            Err(failure) if failure.exit != Exit::Usage => {
                progress::waiting(&plain(&failure.message))
            }
            decided => break decided?,
        }
        std::thread::sleep(RETRY_PAUSE);
    };
    let nodes = named(&decision.nodes);
    if !decision.allowed {
        Format::of(matches).show("", &json!(decision));
        let failure = Failure::new(Exit::Failed, format!("{nodes} should not stop now"))
            .hint("--wait keeps asking, and --force overrides this; `cluster resume` withdraws the permission of another node");
        return Err(decision
            .reasons
            .iter()
            .fold(failure, |failure, reason| failure.detail(reason.as_str())));
    }
    let mut text = match decision.expires_in_ms {
        Some(ms) => format!("{nodes} may stop within the next {} minutes\n", ms / 60_000),
        None => format!("{nodes} may stop now, without a grant\n"),
    };
    text.extend(
        decision
            .reasons
            .iter()
            .chain(&decision.notes)
            .map(|line| format!("warning: {}\n", plain(line))),
    );
    if matches.get_flag("maintenance") {
        text += "maintenance mode is on until `cluster resume`\n";
    }
    Format::of(matches).show(&text, &json!(decision));
    Ok(())
}

pub(crate) fn resume(matches: &ArgMatches) -> Result<(), Failure> {
    let path = format!("/cluster/resume?{}", selection(matches));
    let response: Verbatim<Resumed> = http::ask("POST", path)?.document()?;
    Format::of(matches).show(&format!("resumed {}\n", named(&response.resumed)), &json!(response));
    Ok(())
}

fn selection(matches: &ArgMatches) -> String {
    match matches.get_one::<String>("rack") {
        Some(rack) => format!("rack={}", utf8_percent_encode(rack, NON_ALPHANUMERIC)),
        None => {
            format!("node={}", matches.get_one::<u32>("node").expect("one of the two is required"))
        }
    }
}

fn named(nodes: &[i32]) -> String {
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, list(nodes))
}
