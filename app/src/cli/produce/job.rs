//! The flags of `produce`, and the job that they describe.
//!
//! Flags that contradict each other are refused here, before a broker is asked.

use std::error::Error;

use clap::builder::{
    NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser, ValueParser,
};
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::compress::Codec;
use record_text::json::Header;
use record_text::pack::Syntax;
use record_text::partitioner::Partitioner;
use record_text::resume::{NoResume, Resume};

use crate::cli::client::connect::with_bootstrap;
use crate::cli::{output, schema};
use crate::failure::{Exit, Failure};
use crate::input::amounts;

pub(crate) fn command() -> Command {
    with_bootstrap(Command::new("produce"))
        .about("Produce each line of standard input as a record to a topic")
        .long_about(
            "Produce each line of standard input as a record to a topic, in order. The first \
             record creates the topic if the broker allows auto-creation. The command exits at \
             the end of the input, once all records are acknowledged according to --acks.\n\nThe \
             input can have byte order marks (UTF-8 or UTF-16) and LF, CRLF or CR line endings. \
             Trailing empty lines are ignored. The maximum line length is 64 MiB. On failure, the \
             command prints the line to resume from.",
        )
        .arg(
            Arg::new("topic")
                .value_name("TOPIC")
                .required_unless_present("named-topic")
                .help("The topic to produce to"),
        )
        .arg(
            Arg::new("named-topic")
                .long("topic")
                .short('t')
                .value_name("TOPIC")
                .conflicts_with("topic")
                .hide(true),
        )
        .arg(
            Arg::new("partition")
                .long("partition")
                .short('p')
                .value_name("N")
                .value_parser(number_in(0, i32::MAX.into()))
                .help("The target partition [default: by key hash, or round-robin without a key]"),
        )
        .arg(partitioner_flag())
        .args(record_flags())
        .args(input_flags())
        .args(schema::produce_flags())
        .arg(
            Arg::new("acks")
                .long("acks")
                .value_name("WHO")
                .default_value("all")
                .value_parser(["all", "1", "0"])
                .help(
                    "The required acknowledgements: all in-sync replicas (all), the leader (1), \
                       or none (0)",
                ),
        )
        .arg(
            Arg::new("compression")
                .long("compression")
                .short('z')
                .alias("compression-codec")
                .value_name("CODEC")
                .default_value("none")
                .value_parser(["none", "gzip", "snappy", "lz4", "zstd"])
                .help("The compression codec for record batches"),
        )
        .arg(output::format_flag())
}

fn partitioner_flag() -> Arg {
    let named = |name: String| {
        let found = Partitioner::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(&name));
        found.expect("clap has checked the name")
    };
    Arg::new("partitioner")
        .long("partitioner")
        .value_name("LIBRARY")
        .value_parser(PossibleValuesParser::new(Partitioner::ALL.map(Partitioner::name)).map(named))
        .ignore_case(true)
        .conflicts_with("partition")
        .help(
            "Hash keys as this client library does by default: java (murmur2), librdkafka (CRC-32) \
             or sarama (FNV-1a). Without this flag, a tombstone stops the command if the keys of a \
             compacted topic fit one of the others [default: java]",
        )
}

fn record_flags() -> [Arg; 4] {
    [
        Arg::new("key-separator")
            .long("key-separator")
            .short('k')
            .short_alias('K')
            .value_name("TEXT")
            .value_parser(NonEmptyStringValueParser::new())
            .help("The separator between key and value in each line [default: no keys]"),
        Arg::new("header")
            .long("header")
            .short('H')
            .value_name("NAME=VALUE")
            .action(ArgAction::Append)
            .value_parser(header)
            .help("Add this header to every record; can be repeated. NAME alone sets a null value"),
        Arg::new("tombstone")
            .long("tombstone")
            .short('Z')
            .alias("tombstones")
            .action(ArgAction::SetTrue)
            .help(
                "Produce empty values as tombstones (null), which delete their keys from a \
                 compacted topic",
            ),
        Arg::new("null-marker")
            .long("null-marker")
            .value_name("TEXT")
            .help("Produce null for a key or value that equals this text"),
    ]
}

fn input_flags() -> [Arg; 4] {
    [
        Arg::new("input")
            .long("input")
            .aliases(["format", "input-format"])
            .value_name("FORMAT")
            .value_parser(["text", "json"])
            .ignore_case(true)
            .help(
                "The input format. With json, each line is an object with value and optionally \
                 key, headers, partition and timestamp_ms, as printed by `consume --output json`, \
                 the HTTP API or `kcat -J` [default: text]",
            ),
        Arg::new("ignore-partitions")
            .long("ignore-partitions")
            .action(ArgAction::SetTrue)
            .help("Ignore the partition field of JSON input, and partition by key"),
        Arg::new("raw").long("raw").action(ArgAction::SetTrue).help(
            "Split the input only at LF, preserving byte order marks, CRs and trailing empty lines",
        ),
        Arg::new("from-line")
            .long("from-line")
            .value_name("N")
            .value_parser(resume)
            .help("Resume from this input line, as printed by a failed run [default: 1]"),
    ]
}

/// The parser of a flag that is a whole number, an `i64` from `min` to `max`.
pub(crate) fn number_in(min: i64, max: i64) -> ValueParser {
    ValueParser::new(move |text: &str| -> Result<i64, Box<dyn Error + Send + Sync>> {
        match amounts::integer(text)? {
            number if number < min => Err(format!("the least is {min}").into()),
            number if number > max => Err(format!("the most is {max}").into()),
            number => Ok(number),
        }
    })
}

#[derive(Debug, thiserror::Error)]
#[error("a header needs a name; write NAME=VALUE")]
struct NoName;

/// `NAME=VALUE` as for kcat, or `NAME:VALUE` as for rpk.
fn header(text: &str) -> Result<Header, NoName> {
    let pair = text.split_once('=').or_else(|| text.split_once(':'));
    match pair.map_or((text, None), |(name, value)| (name, Some(value))) {
        ("", _) => Err(NoName),
        (name, value) => Ok((name.into(), value.map(Vec::from))),
    }
}

fn resume(text: &str) -> Result<Resume, NoResume> {
    match amounts::integer(text) {
        Ok(line @ 1..) => Ok(Resume::at(line as u64)),
        _ => Resume::parse(text),
    }
}

/// Where records go, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub topic: String,
    pub partition: Option<i32>,
    pub acks: i16,
    pub codec: Codec,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    pub target: Target,
    /// Only if the user has named one.
    pub partitioner: Option<Partitioner>,
    pub syntax: Syntax,
    pub headers: Vec<Header>,
    pub is_raw: bool,
    pub from: Resume,
}

impl Job {
    pub(super) fn may_have_keys(&self) -> bool {
        !matches!(self.syntax, Syntax::Text { separator: None, .. })
    }

    pub(super) fn may_have_tombstones(&self) -> bool {
        self.may_have_keys()
            && !matches!(
                self.syntax,
                Syntax::Text { null_marker: None, is_empty_value_null: false, .. }
            )
    }

    pub(crate) fn read(matches: &ArgMatches) -> Result<Job, Failure> {
        let text = |name| matches.get_one::<String>(name);
        let target = Target {
            topic: text("topic").or(text("named-topic")).cloned().unwrap_or_default(),
            partition: matches.get_one::<i64>("partition").map(|number| *number as i32),
            acks: match text("acks").map(String::as_str) {
                Some("0") => 0,
                Some("1") => 1,
                _ => -1,
            },
            codec: text("compression")
                .and_then(|name| Codec::from_name(name))
                .unwrap_or(Codec::None),
        };
        Ok(Job {
            target,
            partitioner: matches.get_one("partitioner").copied(),
            syntax: syntax(matches)?,
            headers: matches.get_many("header").into_iter().flatten().cloned().collect(),
            is_raw: matches.get_flag("raw"),
            from: matches.get_one("from-line").cloned().unwrap_or(Resume::at(1)),
        })
    }
}

fn syntax(matches: &ArgMatches) -> Result<Syntax, Failure> {
    let bytes = |name| matches.get_one::<String>(name).map(|text| text.clone().into_bytes());
    let (separator, null_marker) = (bytes("key-separator"), bytes("null-marker"));
    let is_empty_value_null = matches.get_flag("tombstone");
    let ignores_partitions = matches.get_flag("ignore-partitions");
    let is_json = bytes("input").is_some_and(|format| format.eq_ignore_ascii_case(b"json"));
    match is_json {
        true if separator.is_some() || null_marker.is_some() || is_empty_value_null => {
            Err(Failure::new(
                Exit::Usage,
                "--key-separator, --tombstone and --null-marker do not apply to JSON lines",
            )
            .hint("leave them out; a line such as {\"key\":\"k\",\"value\":null} is a tombstone"))
        }
        true => Ok(Syntax::Json { ignores_partitions }),
        false if ignores_partitions => {
            Err(Failure::new(Exit::Usage, "--ignore-partitions applies only to JSON lines")
                .hint("add --input json, or leave it out"))
        }
        false => Ok(Syntax::Text { separator, null_marker, is_empty_value_null }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(line: &str) -> Option<Job> {
        let matches =
            command().try_get_matches_from(["produce"].into_iter().chain(line.split(' ')));
        Job::read(&matches.ok()?).ok()
    }

    #[test]
    fn the_command_line_says_how_to_write() {
        let plain = job("t").unwrap();
        assert_eq!((plain.target.acks, plain.target.codec), (-1, Codec::None));
        assert_eq!(job("--topic t"), Some(plain));
        let asked = job("t --acks 0 -z zstd -p 3 -H a=b:c -H d:e -H f --from-line 1_000").unwrap();
        let Target { acks, codec, partition, .. } = asked.target;
        assert_eq!(
            (acks, codec, partition, asked.from),
            (0, Codec::Zstd, Some(3), Resume::at(1000))
        );
        let headers = [("a", Some("b:c")), ("d", Some("e")), ("f", None)];
        assert_eq!(asked.headers, headers.map(|(name, value)| (name.into(), value.map(Vec::from))));
        for wrong in [
            "--acks 2",
            "-H =v",
            "--from-line 0",
            "--input json -k :",
            "--ignore-partitions",
            "-p 3e9",
            "--partitioner go",
            "--partitioner sarama -p 1",
        ] {
            assert_eq!(job(&format!("t {wrong}")), None, "{wrong}");
        }
    }
}
