//! The flags that choose letters, which `list` and `replay` share.

use std::fmt;

use clap::{Arg, ArgAction, ArgMatches};

use super::letter::{Letter, LetterId};
use crate::cli::group::{names, one_group};
use crate::cli::topic::flags::{many, switch};
use crate::input::moment;

/// The flags that narrow the choice.
pub(super) const FILTERS: [&str; 4] = ["letters", "from", "until", "reason"];

pub(super) struct Choice {
    pub group: String,
    /// Instead of the one in the group's configuration.
    pub dead_letter_topic: Option<String>,
    pub topic: Option<String>,
    /// Empty for all positions.
    pub spans: Vec<Span>,
    pub is_new_only: bool,
    from_ms: Option<i64>,
    until_ms: Option<i64>,
    reason: Option<String>,
}

/// The offsets `first..=last` of a partition of the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub partition: i32,
    pub first: i64,
    pub last: i64,
}

#[derive(Debug, thiserror::Error)]
#[error("write a letter as `list` shows it, such as 0:7, or a range such as 0:7-12 or 0:7-")]
struct NoSpan;

pub(super) fn flags() -> [Arg; 7] {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let time = |name, help| flag(name, "TIME", help).value_parser(moment::parse);
    [
        one_group(),
        flag("letters", "IDS", "Only these letters, as `list` shows them: 0:7,1:3-12,2:40-")
            .alias("letter")
            .value_delimiter(',')
            .action(ArgAction::Append)
            .value_parser(span),
        time("from", "Only letters written at or after this time, such as 2h or 2026-03-01T14:30Z"),
        time("until", "Only letters written before this time"),
        flag("reason", "REASON", "Only letters with this reason")
            .value_parser(["rejected", "exhausted"]),
        switch(
            "new",
            "Only letters that no `replay --new` has handled. The consumer group \
             GROUP.replay.TOPIC stores the progress",
        )
        .requires("topic")
        .conflicts_with_all(FILTERS),
        flag("dead-letter-topic", "TOPIC", "The topic with the letters [default: the group's]"),
    ]
}

impl Choice {
    pub(super) fn read(matches: &ArgMatches) -> Choice {
        let text = |name| matches.get_one::<String>(name).cloned();
        Choice {
            group: names(matches).remove(0),
            dead_letter_topic: text("dead-letter-topic"),
            topic: text("topic"),
            spans: many(matches, "letters"),
            is_new_only: matches.get_flag("new"),
            from_ms: matches.get_one("from").copied(),
            until_ms: matches.get_one("until").copied(),
            reason: text("reason"),
        }
    }

    /// Whether the letter has the chosen time and reason.
    pub(super) fn admits(&self, letter: &Letter) -> bool {
        self.from_ms.is_none_or(|it| letter.timestamp_ms >= it)
            && self.until_ms.is_none_or(|it| letter.timestamp_ms < it)
            && self.reason.as_ref().is_none_or(|it| it == letter.reason())
    }
}

impl Span {
    pub(super) fn start(self) -> LetterId {
        LetterId { partition: self.partition, offset: self.first }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.start(), self.last)
    }
}

fn span(text: &str) -> Result<Span, NoSpan> {
    let (partition, offsets) = text.trim().split_once(':').ok_or(NoSpan)?;
    let number = |it: &str| it.parse::<i64>().ok().filter(|it| *it >= 0).ok_or(NoSpan);
    let (first, last) = match offsets.split_once('-') {
        None => (number(offsets)?, number(offsets)?),
        Some((first, "")) => (number(first)?, i64::MAX),
        Some((first, last)) => (number(first)?, number(last)?),
    };
    let partition = number(partition)?.try_into().or(Err(NoSpan))?;
    (first <= last).then_some(Span { partition, first, last }).ok_or(NoSpan)
}
