//! Prints the records of a Fetch response as lines.
//!
//! It fetches nothing, and knows neither brokers nor the command line.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use net::batch::BatchError;
use net::records::Record;

use crate::json;
use crate::key::Key;
use crate::schema::Decode;
use crate::template::Template;
use crate::unread::Unread;

/// Prints records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Printer {
    pub style: Style,
    /// Whether the output is a terminal, which the bytes of a record must not control.
    pub is_terminal: bool,
    pub period: Period,
    /// Records with another key are left out.
    pub key: Option<Key>,
}

/// How a record becomes text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Style {
    Text(Template),
    Json,
}

impl Style {
    pub fn prints_keys(&self) -> bool {
        match self {
            Style::Text(template) => template.has_key(),
            Style::Json => true,
        }
    }
}

/// The timestamps that are wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Period {
    /// Older records are left out.
    pub from_ms: Option<i64>,
    /// A partition ends before its first record of this time or a later one.
    pub until_ms: Option<i64>,
}

/// What a Fetch has returned of one partition.
pub struct Fetched {
    pub partition: i32,
    pub records: Bytes,
    pub aborted: Vec<AbortedTransaction>,
}

impl Printer {
    /// Prints the records from `place` on, at most `left` of them, and advances both. If the output
    /// fails, `place` stays where it was, so it never passes a record that was not written.
    /// Text has the decoded keys and values instead of the bytes, and JSON beside.
    pub fn print(
        &self,
        topic: &str,
        fetched: Fetched,
        place: &mut Place,
        left: &mut Option<u64>,
        out: &mut dyn Write,
        mut decode: Option<Decode<'_>>,
    ) -> Result<Result<(), Enough>, Problem> {
        let mut out = BufWriter::with_capacity(256 * 1024, out);
        let origin = Origin { topic, partition: fetched.partition };
        let mut write =
            |record: &Record<'_>, decoded: Option<&[Option<String>; 2]>| match &self.style {
                Style::Text(template) => template.write(&mut out, origin, record, self.is_terminal),
                Style::Json => json::write(&mut out, origin, record, decoded, self.is_terminal),
            };
        let mut reached = *place;
        let print = |record: &Record<'_>| {
            match has_key(record, self.key.as_ref(), &mut decode) {
                Ok(true) => {}
                other => return Ok(other),
            }
            let Some(decode) = &mut decode else { return write(record, None).map(|()| Ok(true)) };
            let Ok(decoded) = decode(record) else { return Ok(Err(Enough)) };
            let mut shown = *record;
            if matches!(self.style, Style::Text(_)) {
                let [key, value] = decoded.each_ref().map(|it| it.as_deref().map(str::as_bytes));
                (shown.key, shown.value) = (key.or(record.key), value.or(record.value));
            }
            write(&shown, Some(&decoded)).map(|()| Ok(true))
        };
        let printed = Unread::in_client(fetched).each(self.period, &mut reached, left, print);
        if !matches!(printed, Err(Problem::Output(_))) {
            out.flush()?;
            *place = reached;
        }
        printed
    }
}

/// Advances `place` and `left` as [`Printer::print`] does, and gives the records to `take` instead.
/// It decodes only to compare keys.
pub fn visit(
    fetched: Fetched,
    key: Option<&Key>,
    place: &mut Place,
    left: &mut Option<u64>,
    mut decode: Option<Decode<'_>>,
    take: &mut dyn FnMut(&Record<'_>),
) -> Result<Result<(), Enough>, Problem> {
    Unread::in_client(fetched).each(Period::default(), place, left, |record| {
        let is_wanted = has_key(record, key, &mut decode);
        if matches!(is_wanted, Ok(true)) {
            take(record);
        }
        Ok(is_wanted)
    })
}

#[inline]
fn has_key(
    record: &Record<'_>,
    key: Option<&Key>,
    decode: &mut Option<Decode<'_>>,
) -> Result<bool, Enough> {
    key.map_or(Ok(true), |key| key.matches(record, decode))
}

/// The partition that a record comes from.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'a> {
    pub topic: &'a str,
    pub partition: i32,
}

/// The columns before the value of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Format {
    pub separator: Option<String>,
    pub position: bool,
}

/// The position of the command in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub next: i64,
    /// Where to stop, if anywhere.
    pub end: Option<i64>,
}

impl Place {
    pub fn is_done(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

/// Reading ends without a failure: the reader of the output has gone, or all records are printed.
pub struct Enough;

/// Why records were not printed.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error("standard output: {0}")]
    Output(#[from] io::Error),
    #[error("a batch cannot be read: {0}")]
    Batch(#[from] BatchError),
    #[error("a record cannot be read: {0}")]
    Record(#[from] net::records::RecordError),
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use net::compress::Codec;

    use super::*;

    impl Format {
        fn print(
            &self,
            fetched: Fetched,
            place: &mut Place,
            left: &mut Option<u64>,
            out: &mut dyn Write,
        ) -> Result<Result<(), Enough>, Problem> {
            let style = Style::Text(Template::columns(self, false, false));
            let printer =
                Printer { style, is_terminal: false, period: Period::default(), key: None };
            printer.print("", fetched, place, left, out, None)
        }
    }

    fn two_batches() -> bytes::Bytes {
        let batch = |base, codec| {
            let builder = BatchBuilder::new().base_offset(base).codec(codec);
            let builder = builder.record(7, Some(b"k"), Some(b"a")).record(8, None, Some(b"b"));
            builder.build().unwrap().bytes
        };
        let mut bytes = batch(10, Codec::None).to_vec();
        bytes.extend_from_slice(&batch(12, Codec::Zstd));
        bytes.into()
    }

    fn printed(place: &mut Place, left: &mut Option<u64>, bytes: bytes::Bytes) -> String {
        let format = Format { separator: Some("=".into()), position: true };
        let mut out = Vec::new();
        let _ = format.print(fetched(bytes), place, left, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    fn fetched(records: bytes::Bytes) -> Fetched {
        Fetched { partition: 4, records, aborted: Vec::new() }
    }

    #[test]
    fn the_place_stays_if_the_output_fails() {
        let mut place = Place { next: 10, end: None };
        let mut full = [0; 3];
        let mut out = full.as_mut_slice();
        let ended =
            Format::default().print(fetched(two_batches()), &mut place, &mut None, &mut out);
        assert!(matches!(ended, Err(Problem::Output(_))));
        assert_eq!(place.next, 10);
    }

    #[test]
    fn a_period_leaves_out_older_records_and_ends_at_a_newer_one() {
        let offsets = |period| {
            let style = Style::Text(Template::parse("%o ").unwrap());
            let (mut place, mut out) = (Place { next: 0, end: None }, Vec::new());
            let printer = Printer { style, is_terminal: false, period, key: None };
            let _ =
                printer.print("t", fetched(two_batches()), &mut place, &mut None, &mut out, None);
            (String::from_utf8(out).unwrap(), place.next)
        };
        assert_eq!(offsets(Period { from_ms: Some(8), until_ms: None }), ("11 13 ".into(), 14));
        assert_eq!(offsets(Period { from_ms: None, until_ms: Some(8) }), ("10 ".into(), 11));
    }

    #[test]
    fn records_are_printed_from_the_start_offset_to_the_end() {
        let mut place = Place { next: 11, end: Some(13) };
        let lines = printed(&mut place, &mut None, two_batches());
        assert_eq!(lines, "4\t11\t8\tnull=b\n4\t12\t7\tk=a\n");
        assert_eq!(place.next, 13);
    }

    #[test]
    fn the_count_and_an_incomplete_batch_end_the_output() {
        let mut place = Place { next: 0, end: None };
        assert_eq!(printed(&mut place, &mut Some(1), two_batches()), "4\t10\t7\tk=a\n");
        assert_eq!(place.next, 11);
        let bytes = two_batches();
        let cut = bytes.slice(..bytes.len() - 1);
        let mut place = Place { next: 0, end: None };
        assert_eq!(printed(&mut place, &mut None, cut).lines().count(), 2);
        assert_eq!(place.next, 12);
    }
}
