//! Finds the records in a text: single objects, and documents of the form `{"records":[…]}`.
//!
//! It checks the syntax, and leaves the meaning of each record to [`Input`](super::Input).

use memchr::memmem::Finder;

use super::{raw, NoRecord};
use crate::splitter::{Block, UTF8_MARK};

/// The records of a text, each as it was written.
#[derive(Debug, Default)]
pub struct Listed<'a> {
    pub records: Vec<&'a [u8]>,
    /// The text is one document that has no other field than `records`.
    pub is_request: bool,
    /// The text has a response of the HTTP API, which may lack records.
    pub has_response: bool,
}

impl<'a> Listed<'a> {
    /// Lists at most `records_max` records. White space and byte order marks may surround the
    /// objects. The column of a syntax error counts bytes from the start of the text.
    pub fn of(text: &'a [u8], records_max: usize) -> Result<Listed<'a>, NoRecord> {
        let (mut listed, mut rest, mut is_first) = (Listed::default(), text, true);
        while !raw::skip_blanks(rest).is_empty() && listed.records.len() < records_max {
            let object;
            (object, rest) = raw::next_value(text, rest)?;
            let document = Document::of(object)?;
            listed.is_request = is_first && document.as_ref().is_some_and(|it| !it.is_response);
            match document {
                Some(Document { records, is_response }) => {
                    let remaining = records_max - listed.records.len();
                    listed.records.extend(raw::items(records).take(remaining));
                    listed.has_response |= is_response;
                }
                None => listed.records.push(object),
            }
            is_first = false;
        }
        Ok(listed)
    }
}

struct Document<'a> {
    records: &'a [u8],
    is_response: bool,
}

impl Document<'_> {
    /// None for an object without `records`.
    fn of(object: &[u8]) -> Result<Option<Document<'_>>, NoRecord> {
        if !object.starts_with(b"{") {
            return Err(NoRecord::NoObject);
        }
        let (mut records, mut other, mut is_response) = (None, None, false);
        for (name, value) in raw::members(object) {
            is_response |= raw::is_named(name, "cursor");
            if !raw::is_named(name, "records") {
                other = other.or(Some(name));
            } else if records.replace(value).is_some() {
                return Err(NoRecord::Repeated("records"));
            }
        }
        match (records, other) {
            (None, _) => Ok(None),
            // Later releases may add fields to a response.
            (Some(_), Some(name)) if !is_response => Err(raw::unknown(name)),
            (Some(records @ [b'[', ..]), _) => Ok(Some(Document { records, is_response })),
            _ => Err(NoRecord::Wrong { field: "records", expected: "an array" }),
        }
    }
}

/// Gives each record of a document a line and a line number of its own, so that a document can fill
/// several batches and a failed run can resume within it.
#[derive(Debug, Default)]
pub struct Unpacker {
    lines: u64,
    has_added_lines: bool,
}

impl Unpacker {
    /// Takes the blocks of an input in their order.
    pub fn unpack(&mut self, block: &Block) -> Block {
        let mut unpacked = Block::starting_at(self.lines + 1);
        // A mark within a line follows a file that lacks its last line end.
        let signs = [Finder::new(b"\"records\""), Finder::new(UTF8_MARK)];
        for (_, line) in block.lines_from(0) {
            let may_have_several = signs.iter().any(|sign| sign.find(line).is_some());
            match may_have_several.then(|| Listed::of(line, usize::MAX)) {
                Some(Ok(listed)) if listed.records.is_empty() => unpacked.push(&[]),
                Some(Ok(listed)) => {
                    self.has_added_lines |= listed.records.len() > 1;
                    listed.records.iter().for_each(|record| unpacked.push(record));
                }
                Some(Err(_)) | None => unpacked.push(line),
            }
        }
        self.lines = unpacked.next_line() - 1;
        unpacked
    }

    /// Whether its line numbers differ from those of the input.
    pub fn has_added_lines(&self) -> bool {
        self.has_added_lines
    }
}
