//! `chronik-server cluster clients`: the users and client ids that load the cluster most.
//!
//! Any node sums the rates of all (`/cluster/clients`). Column names are an interface.

use clap::{value_parser, Arg, ArgMatches, Command};
use serde_json::json;
use shards::metrics::clients::{ClientLoad, ClientLoads};

use crate::cli::client::http;
use crate::cli::output::{list, note, or_dash, Table};
use crate::cli::report::Format;
use crate::failure::Failure;

/// The values of `--sort`, in the order of [`rates`].
const RATES: [&str; 5] = ["in", "out", "requests", "errors", "throttled"];

pub(crate) fn command() -> Command {
    let sort = Arg::new("sort").long("sort").value_name("RATE").value_parser(RATES);
    let limit =
        Arg::new("limit").long("limit").value_name("N").value_parser(value_parser!(u32).range(1..));
    Command::new("clients")
        .about("List the users and client ids that load the cluster most")
        .long_about(
            "List the users and client ids that load the cluster most. Rates are for each second, \
             over the last 10 to 20 seconds, and summed over all nodes.",
        )
        .arg(
            sort.help("Order by one rate [default: bytes in and out, plus 1 KiB for each request]"),
        )
        .arg(limit.default_value("20").help("The maximum number of clients to list"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let mut loads: ClientLoads = http::ask("GET", "/cluster/clients".to_owned())?.document()?;
    let sort = matches.get_one::<String>("sort");
    if let Some(rate) = RATES.iter().position(|name| sort.is_some_and(|sort| sort == name)) {
        loads.clients.sort_by(|left, right| rates(right)[rate].total_cmp(&rates(left)[rate]));
    }
    loads.clients.truncate(*matches.get_one::<u32>("limit").expect("it has a default") as usize);
    let mut table = Table::new(&[
        "USER",
        "CLIENT",
        "CONNECTIONS",
        "BYTES-IN/S",
        "BYTES-OUT/S",
        "REQUESTS/S",
        "ERRORS/S",
        "THROTTLED",
        "SOFTWARE",
    ]);
    for client in &loads.clients {
        let names = [&client.user, &client.client_id]
            .map(|name| or_dash(Some(name).filter(|name| !name.is_empty())));
        let rates = rates(client)
            .into_iter()
            .zip([0, 0, 1, 1, 2])
            .map(|(rate, decimals)| format!("{rate:.decimals$}"));
        table.row(
            names
                .into_iter()
                .chain([client.connections.to_string()])
                .chain(rates)
                .chain([list(&client.software)]),
        );
    }
    loads.notes.iter().for_each(|text| note(&format!("warning: {text}")));
    Format::of(matches).show(&table.to_string(), &json!(loads));
    Ok(())
}

fn rates(client: &ClientLoad) -> [f64; 5] {
    [
        client.bytes_in_per_second,
        client.bytes_out_per_second,
        client.requests_per_second,
        client.errors_per_second,
        client.throttled_seconds_per_second,
    ]
}
