//! Goes through a dead-letter topic, and returns the chosen letters in runs of bounded size.
//!
//! It ends where the topic ended at the start, so a replayed record that is rejected again does
//! not return in the same command.

use std::collections::BTreeSet;

use admin::configs::{self, Scope};
use net::text::counted;
use record_text::output::{Enough, Place};
use record_text::unread::Unread;
use serde_json::{json, Value};
use shards::config::group_settings::DEAD_LETTER_TOPIC;

use super::choice::{Choice, Span};
use super::letter::{Letter, LetterId};
use super::log::Log;
use super::mark::Mark;
use crate::cli::client::connect::Session;
use crate::cli::output::{list, note};
use crate::cli::progress;
use crate::failure::{Exit, Failure};

/// In one command, which keeps a row of its result for each.
const LETTERS_MAX: usize = 50_000;
const RUN_LETTERS_MAX: usize = 500;
/// A run ends with the letter that exceeds it.
const RUN_BYTES: usize = 4 << 20;
/// `--new` also reads this many handled offsets, to recognise repeats of their letters.
const LOOKBACK_OFFSETS: i64 = 2000;
/// After all letters.
const END: LetterId = LetterId { partition: i32::MAX, offset: i64::MAX };

pub(super) struct Scan {
    pub choice: Choice,
    pub log: Log,
    /// Only with `--new`.
    mark: Option<Mark>,
    /// Sorted, disjoint, and within the bounds of the log.
    spans: Vec<Span>,
    /// The first position that is not read, and the fetched records from there on.
    cursor: LetterId,
    unread: Option<Unread>,
    /// The letters that were named one by one, and are not found yet.
    missing: BTreeSet<LetterId>,
    chosen: usize,
    /// The group's letters that name another topic than the chosen one.
    other_topics: u64,
    /// Records that are not letters.
    malformed: u64,
    is_over_limit: bool,
}

impl Scan {
    pub(super) async fn open(session: Session, choice: Choice) -> Result<Scan, Failure> {
        let name = match &choice.dead_letter_topic {
            Some(name) => name.clone(),
            None => configured_topic(&session, &choice.group).await?,
        };
        let log = Log::open(session, &name, false).await?;
        let mut mark = None;
        if let Some(topic) = choice.topic.as_ref().filter(|_| choice.is_new_only) {
            mark = Some(Mark::load(&log, &choice.group, topic).await?);
        }
        let spans = spans(&choice, &log, mark.as_ref())?;
        let single = choice.spans.iter().filter(|it| it.first == it.last);
        Ok(Scan {
            missing: single.map(|it| it.start()).collect(),
            cursor: LetterId { partition: 0, offset: 0 },
            choice,
            log,
            mark,
            spans,
            unread: None,
            chosen: 0,
            other_topics: 0,
            malformed: 0,
            is_over_limit: false,
        })
    }

    /// The next letters, which name rising offsets of one partition. It includes some that an
    /// earlier command [has handled](Scan::is_handled).
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Letter>>, Failure> {
        while !self.is_over_limit {
            let Some(span) = self.spans_from(self.cursor).next() else {
                self.cursor = END;
                break;
            };
            progress::waiting(&format!("reading the dead letter {}", span.start()));
            self.cursor = span.start();
            let unread = match self.unread.take() {
                Some(unread) => Some(unread),
                None => self.log.read(span.partition, span.first).await?.map(Unread::in_client),
            };
            let Some(unread) = unread else {
                self.cursor.offset = self.log.bounds[&span.partition].readable.start;
                note(&format!("warning: retention has deleted the letters before {}", self.cursor));
                continue;
            };
            let run = self.take_run(unread, span)?;
            if !run.is_empty() {
                return Ok(Some(run));
            }
        }
        Ok(None)
    }

    fn take_run(&mut self, mut unread: Unread, span: Span) -> Result<Vec<Letter>, Failure> {
        let mut place = Place { next: span.first, end: Some(span.last + 1) };
        let (mut run, mut bytes, mut is_full) = (Vec::<Letter>::new(), 0, false);
        let visited = unread.visit(&mut place, &mut |record| {
            let letter = Letter::read(span.partition, record);
            self.malformed += u64::from(letter.is_none());
            let Some(letter) = letter.filter(|it| self.is_chosen(it)) else { return Ok(()) };
            let is_apart =
                |last: &Letter| last.partition != letter.partition || last.offset >= letter.offset;
            self.is_over_limit = self.chosen == LETTERS_MAX && !self.is_handled(letter.id);
            is_full = run.len() == RUN_LETTERS_MAX || bytes > RUN_BYTES;
            is_full |= self.is_over_limit || run.last().is_some_and(is_apart);
            if is_full {
                return Err(Enough);
            }
            self.chosen += usize::from(!self.is_handled(letter.id));
            self.missing.remove(&letter.id);
            bytes += letter.copy.size_bytes();
            run.push(letter);
            Ok(())
        });
        match visited {
            Err(problem) if run.is_empty() => {
                return Err(self.log.unreadable(span.partition, &problem));
            }
            // After a problem, the next call meets it again.
            _ => self.cursor.offset = place.next,
        }
        self.unread = is_full.then_some(unread);
        Ok(run)
    }

    fn is_chosen(&mut self, letter: &Letter) -> bool {
        if letter.group != self.choice.group.as_bytes() || !self.choice.admits(letter) {
            return false;
        }
        let is_other = self.choice.topic.as_ref().is_some_and(|it| *it != letter.topic);
        self.other_topics += u64::from(is_other && !self.is_handled(letter.id));
        !is_other
    }

    /// Whether an earlier `replay --new` has replayed or reported the letter.
    pub(super) fn is_handled(&self, id: LetterId) -> bool {
        self.mark.as_ref().is_some_and(|it| id.offset < it.offsets[&id.partition])
    }

    /// Takes back the letters from this one on, because the command stops before them.
    pub(super) fn stop_at(&mut self, id: LetterId) {
        (self.cursor, self.unread) = (id, None);
    }

    /// With `--new`, stores that all letters so far are handled.
    pub(super) async fn commit(&mut self) -> Result<(), Failure> {
        let Some(mark) = &mut self.mark else { return Ok(()) };
        let passed = self.log.bounds.range(..=self.cursor.partition).map(|(number, bounds)| {
            let is_current = *number == self.cursor.partition;
            (*number, if is_current { self.cursor.offset } else { bounds.readable.end })
        });
        mark.advance(&self.log, passed.collect()).await
    }

    fn spans_from(&self, from: LetterId) -> impl Iterator<Item = Span> {
        let ahead = move |it: &&Span| (it.partition, it.last) >= (from.partition, from.offset);
        let cut = move |it: &Span| Span { first: it.start().max(from).offset, ..*it };
        self.spans.iter().filter(ahead).map(cut)
    }

    /// The value of `--letters` for the positions that are not read.
    fn remaining(&self) -> Option<String> {
        let spans = Vec::from_iter(self.spans_from(self.cursor));
        (!spans.is_empty()).then(|| list(spans))
    }

    fn not_found(&self) -> Vec<String> {
        self.missing.range(..self.cursor).map(LetterId::to_string).collect()
    }

    /// The JSON result with these rows.
    pub(super) fn document(&self, rows: Vec<Value>) -> Value {
        let mut document = json!({
            "group": self.choice.group,
            "dead_letter_topic": self.log.topic,
            "topic": self.choice.topic,
            "other_topics": self.other_topics,
            "malformed": self.malformed,
            "not_found": self.not_found(),
            "remaining": self.remaining(),
        });
        document["letters"] = Value::Array(rows);
        document
    }

    /// Tells what was left out. Fails unless all chosen letters were read and `worked` is `Ok`.
    pub(super) fn end(&self, worked: Result<(), Failure>) -> Result<(), Failure> {
        if self.other_topics > 0 {
            note(&format!("left out: {} of other topics", counted(self.other_topics, "letter")));
        }
        if self.malformed > 0 {
            let records = counted(self.malformed, "record");
            note(&format!("left out: {records} without the headers of a letter"));
        }
        let failed = |message| Err(Failure::new(Exit::Failed, message));
        let mut result = worked;
        if result.is_ok() && self.is_over_limit {
            result = failed(format!("one command handles at most {LETTERS_MAX} letters"));
        }
        let not_found = self.not_found();
        if !not_found.is_empty() {
            let text = format!("no letter of this group and choice is at {}", list(not_found));
            result = result.map_err(|it| it.detail(&text)).and_then(|()| failed(text));
        }
        result.map_err(|failure| match self.remaining() {
            None => failure,
            Some(_) if self.mark.is_some() => failure.detail("to continue, run `replay --new`"),
            Some(rest) => failure.detail(format!("to continue, choose --letters {rest}")),
        })
    }
}

async fn configured_topic(session: &Session, group: &str) -> Result<String, Failure> {
    let hint = "check the group's name, or name the topic with --dead-letter-topic";
    let described = configs::describe(session, Scope::Group(group), false).await;
    let topic = described?.remove(DEAD_LETTER_TOPIC).and_then(|it| it.value);
    topic.filter(|it| !it.is_empty()).ok_or_else(|| {
        Failure::new(Exit::Failed, format!("group `{group}` has no dead-letter topic")).hint(hint)
    })
}

/// The positions to read.
fn spans(choice: &Choice, log: &Log, mark: Option<&Mark>) -> Result<Vec<Span>, Failure> {
    let mut wanted = choice.spans.clone();
    if wanted.is_empty() {
        wanted.extend(log.bounds.keys().map(|&partition| {
            let first = mark.map_or(0, |it| it.offsets[&partition] - LOOKBACK_OFFSETS);
            Span { partition, first, last: i64::MAX }
        }));
    }
    wanted.sort_unstable();
    let mut spans = Vec::<Span>::new();
    for Span { partition, first, last } in wanted {
        let Some(bounds) = log.bounds.get(&partition) else {
            let message = format!("topic `{}` has no partition {partition}", log.topic);
            return Err(Failure::new(Exit::Failed, message)
                .hint("--letters takes the column LETTER of `group dead-letters list`"));
        };
        let (first, last) = (first.max(bounds.readable.start), last.min(bounds.readable.end - 1));
        match spans.last_mut() {
            _ if first > last => {}
            Some(it) if it.partition == partition && first <= it.last + 1 => {
                it.last = it.last.max(last);
            }
            _ => spans.push(Span { partition, first, last }),
        }
    }
    Ok(spans)
}
