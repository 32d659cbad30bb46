//! `measure`: runs rows against the null broker, Chronik and Apache Kafka, writes tables, compares
//! two binaries, and prints the figures of one broker alone. `perf/run` builds and calls it.

mod compare;
mod session;

use std::path::PathBuf;
use std::process::ExitCode;

use chronik_perf::runs::kernel_setting::KernelSetting;
use chronik_perf::runs::lab::Tools;
use chronik_perf::runs::record::{self, Record};
use chronik_perf::runs::rows::{self, Row, ELSEWHERE, ROWS};
use chronik_perf::runs::sites::{check, links::Links};
use chronik_perf::runs::subject::Subject;
use chronik_perf::runs::{report, table};
use chronik_perf::{figures, PerfError};
use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};

use session::Session;

/// The exit code with which a step of `.ci/run` says that this machine cannot run it.
const NOT_CHECKED: u8 = 77;

fn main() -> ExitCode {
    let matches = command().get_matches();
    let done = match matches.subcommand() {
        Some(("run", matches)) => run(matches),
        Some(("compare", matches)) => compare::run(matches),
        Some(("uses-kafka", matches)) => {
            compare::row(matches).map(|row| println!("{}", compare::uses_kafka(row)))
        }
        Some(("table", matches)) => write_pages(matches),
        Some(("figures", matches)) => tools(matches).and_then(|tools| {
            let _congestion = steady()?;
            figures::print(&tools, scale(matches))
        }),
        Some(("check-sites", matches)) => {
            if let Err(error) = Links::check_machine() {
                println!("NOT CHECKED: a cluster over three sites: {error}");
                return ExitCode::from(NOT_CHECKED);
            }
            tools(matches).and_then(|tools| check::run_all(&tools))
        }
        _ => {
            for Row { name, alias, title, how, target, .. } in ROWS {
                let alias = alias.map(|alias| format!(" (also {alias})")).unwrap_or_default();
                println!("{name}{alias}: {title}\n      {how}\n      target: {target}");
            }
            for (name, why) in ELSEWHERE {
                println!("{name}: not a row of its own: {why}");
            }
            Ok(())
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn directory(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name("PATH").value_parser(value_parser!(PathBuf)).help(help)
}

fn scale_option(default: &'static str) -> Arg {
    Arg::new("scale")
        .long("scale")
        .default_value(default)
        .value_parser(parse_scale)
        .help("Part of the full amount of records and seconds")
}

fn parse_scale(text: &str) -> Result<f64, &'static str> {
    let scale = text.parse().ok().filter(|it: &f64| it.is_finite() && *it > 0.0);
    scale.ok_or("expected a number above 0, such as 0.25")
}

fn rounds_option(default: &'static str) -> Arg {
    Arg::new("rounds")
        .long("rounds")
        .default_value(default)
        .value_parser(value_parser!(u32).range(1..))
}

fn warm_up_option() -> Arg {
    Arg::new("warm-up")
        .long("warm-up")
        .value_name("SECONDS")
        .value_parser(value_parser!(u64))
        .help("How long Kafka and its producer work before they count; default: 60 times --scale")
}

fn command() -> Command {
    let names = Subject::ALL.map(Subject::name).join(", ");
    let subjects = Arg::new("subjects").long("subjects").value_delimiter(',');
    let subjects = subjects.action(ArgAction::Append).help(format!("Only these: {names}"));
    let page = directory("page", "The manual's page, whose figures the results replace");
    let places = [
        directory("server", "The broker's binary; default: beside this one"),
        directory("other-server", "The binary of the subject chronik-other"),
        directory("kafka-lib", "The folder of Apache Kafka's jars"),
        directory(
            "work",
            "Where the data folders are made; default: perf-data beside the binaries",
        ),
    ];
    Command::new("measure")
        .about("Measures brokers and writes tables of the results.")
        .subcommand_required(true)
        .max_term_width(100)
        .subcommand(Command::new("rows").about("Lists the rows"))
        .subcommand(
            Command::new("run")
                .about("Runs rows: every subject once per round, in turns")
                .arg(
                    Arg::new("row")
                        .required(true)
                        .action(ArgAction::Append)
                        .help("Or `all`, or `report`"),
                )
                .arg(rounds_option("5"))
                .arg(subjects)
                .arg(warm_up_option())
                .arg(page.clone())
                .arg(directory("out", "Where results are appended").required(true))
                .arg(scale_option("1"))
                .args(places.clone()),
        )
        .subcommands(compare_commands(&places[2..]))
        .subcommand(
            Command::new("table")
                .about("Writes the page and the plots of a folder of results")
                .arg(directory("out", "The folder").required(true))
                .arg(page),
        )
        .subcommand(
            Command::new("check-sites")
                .about("Tests a cluster over three sites, one of which is killed and cut off")
                .args(places.clone()),
        )
        .subcommand(
            Command::new("figures")
                .about("Idle cost, start to first produce, the stall that a burst causes")
                .arg(scale_option("1"))
                .args(places),
        )
}

fn compare_commands(places: &[Arg]) -> [Command; 2] {
    let row = Arg::new("row").value_name("ROW").required(true);
    let binary = |name: &'static str, help: &'static str| {
        Arg::new(name).required(true).value_parser(value_parser!(PathBuf)).help(help)
    };
    let compare = Command::new("compare")
        .about("Compares two binaries on one row, and says whether they differ beyond the noise")
        .arg(row.clone())
        .arg(binary("A", "The broker binary that is the baseline"))
        .arg(binary("B", "The broker binary that is compared with it"))
        .args([rounds_option("6"), scale_option("0.15"), warm_up_option()])
        .arg(directory("out", "Where raw results are appended"))
        .args(places);
    // With this, perf/run finds out whether it must fetch Kafka's jars.
    [compare, Command::new("uses-kafka").hide(true).arg(row)]
}

/// `None` also if the subcommand has no such option.
fn path<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a PathBuf> {
    matches.try_get_one(name).ok().flatten()
}

fn scale(matches: &ArgMatches) -> f64 {
    *matches.get_one("scale").expect("it has a default")
}

fn rounds(matches: &ArgMatches) -> u32 {
    *matches.get_one("rounds").expect("it has a default")
}

fn tools(matches: &ArgMatches) -> Result<Tools, PerfError> {
    let program = std::env::current_exe().map_err(PerfError::io("this program"))?;
    let work = path(matches, "work").cloned();
    let work = work.unwrap_or_else(|| program.with_file_name("perf-data"));
    std::fs::create_dir_all(&work).map_err(PerfError::io(work.display().to_string()))?;
    let (server, lib) = (path(matches, "server").cloned(), path(matches, "kafka-lib").cloned());
    let other_server = path(matches, "other-server").cloned();
    Ok(Tools { other_server, ..Tools::beside(&program, server, lib, work) })
}

fn steady() -> Result<KernelSetting, PerfError> {
    KernelSetting::steady_congestion().map_err(PerfError::io("TCP congestion control"))
}

fn run(matches: &ArgMatches) -> Result<(), PerfError> {
    let tools = tools(matches)?;
    // Results are stored under the name by which their row was asked for.
    let mut chosen: Vec<(&Row, &str, Vec<Subject>)> = Vec::new();
    for name in matches.get_many::<String>("row").into_iter().flatten() {
        match name.as_str() {
            "all" => chosen.extend(ROWS.iter().map(|row| (row, row.name, row.subjects.to_vec()))),
            "report" => chosen.extend(report::rows().map(|(row, usual)| (row, row.name, usual))),
            name => {
                let row = rows::row(name)?;
                let name = row.spelling(name).expect("it was found by this name");
                chosen.push((row, name, row.subjects.to_vec()));
            }
        }
    }
    let mut subjects = Vec::new();
    for name in matches.get_many::<String>("subjects").into_iter().flatten() {
        let subject = Subject::named(name);
        subjects.push(subject.ok_or_else(|| PerfError::Unfit(format!("no subject {name}")))?);
    }
    subjects.iter().try_for_each(|subject| tools.server_of(*subject).map(drop))?;
    let out = path(matches, "out").expect("it is required");
    let mut session = Session::new(&tools, matches)?;
    for (row, name, usual) in chosen {
        let wanted = |subject: &Subject| match subjects.is_empty() {
            true => usual.contains(subject) && tools.server_of(*subject).is_ok(),
            false => subjects.contains(subject) && row.suits(*subject),
        };
        let mut asked: Vec<_> = Subject::ALL.into_iter().filter(wanted).collect();
        if asked.is_empty() {
            println!("{}: not a question to any of these", row.name);
        }
        let mut count = rounds(matches);
        if matches.get_many::<String>("row").into_iter().flatten().eq(["report"]) {
            (count, session.scale) = report::effort(row, count, scale(matches));
        }
        session.warm_up(row, &asked)?;
        for round in 1..=count {
            for subject in &asked {
                let record = session.ask(row, *subject, &format!("round {round} {subject}"))?;
                record::append(out, &Record { row: name.to_owned(), ..record })?;
            }
            // No subject always follows the same one.
            asked.reverse();
        }
    }
    write_pages(matches)
}

fn write_pages(matches: &ArgMatches) -> Result<(), PerfError> {
    let out = path(matches, "out").expect("it is required");
    table::write(out)?;
    path(matches, "page").map_or(Ok(()), |page| report::write(out, page))
}
