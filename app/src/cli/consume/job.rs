//! The flags of `consume`, and the job that they describe.
//!
//! Flags that contradict each other are refused here, before a broker is asked.

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use record_text::key::Key;
use record_text::output::{Format, Period, Style};
use record_text::template::{NoTemplate, Template};

use super::filter::{key_argument, key_encoding_flag, key_of};
use crate::cli::client::connect::with_bootstrap;
use crate::cli::produce::number_in;
use crate::cli::{output, schema};
use crate::failure::{Exit, Failure};
use crate::input::{amounts, moment};

const READ_COMMITTED: &str = "read_committed";

pub(crate) fn command() -> Command {
    let topics =
        |name| Arg::new(name).value_name("TOPIC").value_delimiter(',').action(ArgAction::Append);
    with_bootstrap(Command::new("consume"))
        .about("Consume records from topics and print them to standard output")
        .long_about(
            "Consume records from topics and print them to standard output, starting at the \
             latest offset by default. Offsets are committed only with --group or --share-group. Ctrl-C exits with \
             code 0.\n\nTIME is a date (2026-03-01 or 2026-03-01T14:30:00Z; UTC by default), \
             milliseconds since the Unix epoch, or a duration before now (15m, 2h).",
        )
        .arg(topics("topic").required_unless_present("named-topic").help("The topics to consume"))
        .arg(topics("named-topic").long("topic").short('t').hide(true))
        .args(start_flags())
        .group(ArgGroup::new("start").args(["from-beginning", "offset", "last", "from"]))
        .args(end_flags())
        .args(source_flags())
        .arg(key_argument().long("key").allow_hyphen_values(true).help(
            "Print only the records with exactly this key, which alone count for --last and \
             --count. Starts at the earliest offset unless another flag sets the start. With \
             --decode, KEY can be the JSON of a key that has a schema",
        ))
        .arg(key_encoding_flag())
        .args(style_flags())
        .args(schema::consume_flags())
        .arg(output::format_flag().help(
            "The output format: text, or one JSON object per record and line [default: text]",
        ))
}

fn start_flags() -> [Arg; 4] {
    [
        switch("from-beginning").help(
            "Start at the earliest offset; with --group, only in partitions without a committed \
             offset",
        ),
        Arg::new("offset")
            .long("offset")
            .short('o')
            .value_name("N")
            .allow_negative_numbers(true)
            .value_parser(offset)
            .help("Start at this offset of --partition; -N is equivalent to --last N"),
        Arg::new("last")
            .long("last")
            .alias("tail")
            .value_name("N")
            .value_parser(number_in(0, i64::MAX))
            .help("Start with the last N records of each partition; add -e to stop after them"),
        time("from")
            .aliases(["from-time", "since"])
            .help("Start at the first record at or after this time"),
    ]
}

fn end_flags() -> [Arg; 3] {
    [
        switch("until-end").short('e').help("Stop at the current end offset of each partition"),
        time("until").alias("until-time").help(
            "Stop each partition before its first record at or after this time. Starts at the \
             earliest offset unless another flag sets the start",
        ),
        Arg::new("count")
            .long("count")
            .short('n')
            .short_alias('c')
            .visible_alias("max-messages")
            .alias("num")
            .value_name("N")
            .value_parser(number_in(1, i64::MAX))
            .help("Stop after N records"),
    ]
}

fn source_flags() -> [Arg; 5] {
    [
        Arg::new("partition")
            .long("partition")
            .short('p')
            .value_name("N")
            .value_parser(number_in(0, i32::MAX.into()))
            .help("Consume only this partition"),
        Arg::new("group")
            .long("group")
            .short('g')
            .short_alias('G')
            .value_name("GROUP")
            .value_parser(NonEmptyStringValueParser::new())
            .help(
                "Join this consumer group, resume from its committed offsets, and commit the \
                 offsets of printed records",
            ),
        Arg::new("share-group")
            .long("share-group")
            .value_name("GROUP")
            .value_parser(NonEmptyStringValueParser::new())
            .conflicts_with_all(["group", "partition", "until-end", "until"])
            .help("Join this share group, and accept each record once it is printed"),
        Arg::new("isolation-level")
            .long("isolation-level")
            .value_name("LEVEL")
            .value_parser([READ_COMMITTED, "read_uncommitted"])
            .default_value("read_uncommitted")
            .help(
                "The isolation level; read_committed skips aborted transactions and waits for \
                 open ones",
            ),
        switch("read-committed")
            .conflicts_with("isolation-level")
            .help("Equivalent to --isolation-level read_committed"),
    ]
}

fn style_flags() -> [Arg; 5] {
    [
        Arg::new("key-separator")
            .long("key-separator")
            .short('k')
            .short_alias('K')
            .value_name("TEXT")
            .help("Print the key and this separator before each value"),
        switch("position").help(
            "Prefix each record with its tab-separated partition, offset and timestamp; with \
             multiple topics, the topic comes first",
        ),
        switch("headers")
            .alias("print-headers")
            .help("Print the headers as NAME=VALUE,NAME=VALUE and a tab before key and value"),
        Arg::new("format")
            .long("format")
            .short('f')
            .value_name("FORMAT")
            .allow_hyphen_values(true)
            .value_parser(format)
            .conflicts_with_all(["key-separator", "position", "headers"])
            .help(
                "Print each record with this kcat-style format string: %t topic, %p partition, %o \
                 offset, %T timestamp, %k key, %s value, %h headers, %K key size, %S value size, \
                 and \\n, \\t, \\xNN. No newline is appended",
            ),
        Arg::new("null-marker").long("null-marker").value_name("TEXT").help(
            "Print this text for a null key or value [default: null, and nothing with --format]",
        ),
    ]
}

fn switch(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

fn time(name: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .value_name("TIME")
        .allow_hyphen_values(true)
        .value_parser(moment::parse)
}

/// A number, or one of the words of kcat, rpk and Kafka's own tool.
fn offset(text: &str) -> Result<Start, amounts::Unreadable> {
    Ok(match text {
        "beginning" | "start" | "earliest" => Start::Beginning,
        "end" | "latest" => Start::End,
        _ => match amounts::integer(text)? {
            offset @ 0.. => Start::Offset(offset),
            back => Start::Last(back.saturating_neg()),
        },
    })
}

fn format(text: &str) -> Result<Style, NoTemplate> {
    match text {
        // As for rpk.
        "json" => Ok(Style::Json),
        _ => Template::parse(text).map(Style::Text),
    }
}

/// Where a partition is read from, unless a group has an offset for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Beginning,
    End,
    Offset(i64),
    /// This number of records before the end.
    Last(i64),
    /// Milliseconds since 1970.
    Time(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    /// Sorted, and each once.
    pub topics: Vec<String>,
    pub partition: Option<i32>,
    pub group: Option<String>,
    pub share_group: Option<String>,
    pub reads_committed: bool,
    pub start: Start,
    pub until_end: bool,
    pub period: Period,
    pub key: Option<Key>,
    pub count: Option<u64>,
    pub style: Style,
}

impl Job {
    pub(crate) fn read(matches: &ArgMatches) -> Result<Job, Failure> {
        let number = |name| matches.get_one::<i64>(name).copied();
        let names = |name| matches.get_many::<String>(name).into_iter().flatten();
        let mut topics: Vec<String> =
            names("topic").chain(names("named-topic")).map(|it| it.trim().into()).collect();
        topics.sort();
        topics.dedup();
        let period = Period { from_ms: number("from"), until_ms: number("until") };
        let key = key_of(matches)?;
        let is_search = period.until_ms.is_some() || key.is_some();
        let usual = match matches.get_flag("from-beginning") || is_search {
            true => Start::Beginning,
            false => Start::End,
        };
        let start = matches.get_one("offset").copied().or(number("last").map(Start::Last));
        let level = matches.get_one::<String>("isolation-level");
        let job = Job {
            style: style(matches, topics.len())?,
            topics,
            partition: number("partition").map(|number| number as i32),
            group: matches.get_one("group").cloned(),
            share_group: matches.get_one("share-group").cloned(),
            reads_committed: matches.get_flag("read-committed")
                || level.is_some_and(|level| level == READ_COMMITTED),
            start: start.or(period.from_ms.map(Start::Time)).unwrap_or(usual),
            until_end: matches.get_flag("until-end"),
            period,
            key,
            count: number("count").map(|count| count as u64),
        };
        job.check().map(|()| job)
    }

    fn check(&self) -> Result<(), Failure> {
        let wrong = |message: &str, hint: &str| Err(Failure::new(Exit::Usage, message).hint(hint));
        let is_placed = !matches!(self.start, Start::Beginning | Start::End);
        if self.key.is_some() && (self.group.is_some() || self.share_group.is_some()) {
            return wrong(
                "with --key, a group would skip all other records for good",
                "leave out --group and --share-group; --key reads all partitions without them",
            );
        }
        if self.group.is_some() && (is_placed || self.partition.is_some()) {
            return wrong(
                "a group chooses partitions and offsets itself, so --partition, --offset, --last and --from do not apply",
                "move the group with `chronik-server group reset-offsets`, or leave out --group",
            );
        }
        if self.share_group.is_some() && (self.start != Start::End || self.reads_committed) {
            return wrong(
                "the start and the isolation level of a share group are configurations of the group",
                "`chronik-server group config GROUP share.auto.offset.reset=earliest` or `share.isolation.level=read_committed` sets them",
            );
        }
        if matches!(self.start, Start::Offset(_)) && self.partition.is_none() {
            return wrong(
                "--offset needs --partition",
                "each partition has offsets of its own; name one with --partition N",
            );
        }
        if self.period.from_ms.zip(self.period.until_ms).is_some_and(|(from, until)| from >= until)
        {
            return wrong(
                "--from is not before --until",
                "a length of time counts back from now: --from 2h --until 1h",
            );
        }
        Ok(())
    }
}

fn style(matches: &ArgMatches, topics: usize) -> Result<Style, Failure> {
    let separator = matches.get_one("key-separator").cloned();
    let columns = Format { separator, position: matches.get_flag("position") };
    let (has_headers, marker) =
        (matches.get_flag("headers"), matches.get_one::<String>("null-marker"));
    let template = match matches.get_one::<Style>("format") {
        Some(Style::Text(_)) if output::is_json(matches) => {
            return Err(Failure::new(
                Exit::Usage,
                "--format and --output json both say how to print",
            )
            .hint("leave one of them out"));
        }
        Some(Style::Text(template)) => template.clone(),
        None if !output::is_json(matches) => {
            Template::columns(&columns, columns.position && topics > 1, has_headers)
        }
        // JSON has every field, so the flags that add one are fulfilled.
        _ => return Ok(Style::Json),
    };
    Ok(Style::Text(match marker {
        Some(marker) => template.with_null(marker),
        None => template,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(line: &str) -> Option<Job> {
        let matches =
            command().try_get_matches_from(["consume"].into_iter().chain(line.split(' ')));
        Job::read(&matches.ok()?).ok()
    }

    #[test]
    fn the_command_line_says_what_to_read() {
        let asked = job("t --offset 3 -p 0 -e -n 2").unwrap();
        assert_eq!((asked.start, asked.partition), (Start::Offset(3), Some(0)));
        assert_eq!((asked.until_end, asked.count), (true, Some(2)));
        assert_eq!(job("b a,b --topic c").unwrap().topics, ["a", "b", "c"]);
        for (flags, start) in [
            ("-e", Start::End),
            ("-o -5", Start::Last(5)),
            ("--last 1_000", Start::Last(1000)),
            ("-o beginning -g g", Start::Beginning),
            ("--until -2h", Start::Beginning),
            ("--key k", Start::Beginning),
            ("--key k -o end", Start::End),
            ("--from 1970-01-02", Start::Time(86_400_000)),
        ] {
            assert_eq!(job(&format!("t {flags}")).unwrap().start, start, "{flags}");
        }
    }

    #[test]
    fn flags_that_contradict_each_other_are_refused() {
        let lines = "--offset 3|--offset 3 -p 0 --from-beginning|--last 1 --from 1h|--from 1h --until 2h|-g g -p 0|\
                     -g g --last 1|-f %s -k :|-f %s --output json|-f %q|-n 0|--key k -g g|\
                     --key k --share-group g|--key-encoding hex|--key k --key-encoding hex";
        for flags in lines.split('|') {
            assert_eq!(job(&format!("t {flags}")), None, "{flags}");
        }
    }
}
