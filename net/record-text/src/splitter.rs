//! Cuts an input into lines, however an editor saved it and in whichever chunks it arrives.
//!
//! A byte order mark is removed from the start of every line, because `cat` may have joined files.
//! UTF-16 that begins with one becomes UTF-8, and empty last lines are left out.
//! All other bytes stay. Lines end with LF or CRLF. A CR alone ends lines only in an input that
//! has no LF as far as the longest line may reach; in any other it is part of its line.
//! It reads nothing itself, and has no clock.

use std::io::BufRead;
use std::ops::Range;

use crate::input::LINE_MAX_BYTES;

pub(crate) const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const MARKS: [(&[u8], Encoding); 5] = [
    (UTF8_MARK, Encoding::Bytes),
    (b"\xff\xfe\0\0", Encoding::Utf32),
    (b"\0\0\xfe\xff", Encoding::Utf32),
    (b"\xff\xfe", Encoding::Utf16 { is_big_endian: false }),
    (b"\xfe\xff", Encoding::Utf16 { is_big_endian: true }),
];

/// What an input is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Text. An empty line is held back until a later line shows that it is not a last one.
    Saved,
    /// Text whose empty lines count at once, because somebody waits for each.
    Typed,
    /// Bytes, of which only LF has a meaning.
    Raw,
}

/// Why the input cannot be read further. All lines before were delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("line {0} is longer than {LINE_MAX_BYTES} bytes")]
    TooLong(u64),
    #[error("line {0} is not valid UTF-16, although the input begins with that byte order mark")]
    Utf16(u64),
    #[error("line 1 begins with the byte order mark of UTF-32")]
    Utf32,
    #[error("line {0} begins with the byte order mark of another encoding than line 1 has")]
    MixedEncodings(u64),
}

/// What may be wrong with an input that is taken as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    #[error("line 1 contains a CR, which stays in its record because the line ends with LF")]
    CarriageReturn,
    #[error(
        "line 1 looks like UTF-16 without a byte order mark; its bytes are written as they are"
    )]
    Utf16,
}

/// Consecutive lines without their ends. Lines are counted from 1.
#[derive(Debug)]
pub struct Block {
    first_line: u64,
    text: Vec<u8>,
    ends: Vec<usize>,
}

impl Block {
    pub(crate) fn starting_at(first_line: u64) -> Block {
        Block { first_line, text: Vec::new(), ends: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The number of the line after its last.
    pub fn next_line(&self) -> u64 {
        self.first_line + self.ends.len() as u64
    }

    /// Its lines from this one on, with their numbers.
    pub(crate) fn lines_from(&self, line: u64) -> impl Iterator<Item = (u64, &[u8])> {
        (line.max(self.first_line)..self.next_line()).map(|number| {
            let index = (number - self.first_line) as usize;
            let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
            (number, &self.text[start..self.ends[index]])
        })
    }

    fn size_bytes(&self) -> usize {
        self.text.len() + self.ends.len()
    }

    pub(crate) fn push(&mut self, line: &[u8]) {
        self.text.extend_from_slice(line);
        self.ends.push(self.text.len());
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Unknown,
    Bytes,
    Utf16 {
        is_big_endian: bool,
    },
    /// The text ends where the input stopped being UTF-16.
    BrokenUtf16,
    Utf32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ends {
    Unknown,
    LineFeed,
    CarriageReturn,
}

/// Call [`Splitter::push`] with one or more chunks, then [`Splitter::take`] until its block is empty,
/// and so on.
#[derive(Debug)]
pub struct Splitter {
    kind: Kind,
    encoding: Encoding,
    ends: Ends,
    /// The beginning of a byte order mark or of a character.
    undecoded: Vec<u8>,
    text: Vec<u8>,
    /// `text[start..scanned]` begins the next line and has no line end; `start <= scanned <= text.len()`.
    start: usize,
    scanned: usize,
    /// The last line ended with a CR, to which an LF may belong.
    is_after_cr: bool,
    is_finished: bool,
    delivered_lines: u64,
    held_lines: u64,
    doubt: Option<Doubt>,
}

impl Splitter {
    pub fn new(kind: Kind) -> Splitter {
        let (encoding, ends) = match kind {
            Kind::Raw => (Encoding::Bytes, Ends::LineFeed),
            Kind::Saved | Kind::Typed => (Encoding::Unknown, Ends::Unknown),
        };
        Splitter {
            kind,
            encoding,
            ends,
            undecoded: Vec::new(),
            text: Vec::new(),
            start: 0,
            scanned: 0,
            is_after_cr: false,
            is_finished: false,
            delivered_lines: 0,
            held_lines: 0,
            doubt: None,
        }
    }

    /// Adds a chunk of the input. An empty one ends it.
    pub fn push(&mut self, chunk: &[u8]) {
        self.text.drain(..self.start);
        (self.start, self.scanned) = (0, self.scanned - self.start);
        self.is_finished |= chunk.is_empty();
        if self.encoding == Encoding::Bytes {
            return self.text.extend_from_slice(chunk);
        }
        self.undecoded.extend_from_slice(chunk);
        if self.encoding == Encoding::Unknown {
            self.read_mark();
        }
        match self.encoding {
            Encoding::Bytes => self.text.append(&mut self.undecoded),
            Encoding::Utf16 { is_big_endian } => self.decode(is_big_endian),
            Encoding::Unknown | Encoding::BrokenUtf16 | Encoding::Utf32 => {}
        }
    }

    /// The complete lines that were not yet taken, up to about `max_bytes`.
    pub fn take(&mut self, max_bytes: usize) -> Result<Block, Unreadable> {
        self.choose_ends();
        let text = Vec::with_capacity((self.text.len() - self.scanned).min(max_bytes));
        let mut block = Block { first_line: self.delivered_lines + 1, text, ends: Vec::new() };
        let mut is_mixed = false;
        while block.size_bytes() < max_bytes {
            let Some((mut line, next)) = self.next_line() else { break };
            if self.kind != Kind::Raw {
                while self.text[line.clone()].starts_with(UTF8_MARK) {
                    line.start += UTF8_MARK.len();
                }
                is_mixed = self.has_foreign_mark(&self.text[line.clone()]);
                if is_mixed {
                    break;
                }
            }
            if line.is_empty() && self.kind == Kind::Saved {
                self.held_lines += 1;
            } else if self.held_lines > 0 {
                self.held_lines -= 1;
                block.push(&[]);
                continue;
            } else {
                block.push(&self.text[line]);
            }
            self.is_after_cr = self.text[next - 1] == b'\r';
            (self.start, self.scanned) = (next, next);
        }
        if self.delivered_lines == 0 && self.kind != Kind::Raw {
            self.doubt = block.lines_from(1).next().and_then(|(_, line)| doubt(line));
        }
        self.delivered_lines += block.ends.len() as u64;
        let line = self.delivered_lines + self.held_lines + 1;
        match self.encoding {
            _ if !block.is_empty() => Ok(block),
            _ if is_mixed => Err(Unreadable::MixedEncodings(line)),
            _ if self.is_too_long() => Err(Unreadable::TooLong(line)),
            Encoding::BrokenUtf16 => Err(Unreadable::Utf16(line)),
            Encoding::Utf32 => Err(Unreadable::Utf32),
            _ => Ok(block),
        }
    }

    /// Whether the input so far ends with a CR, and only what follows can tell if that ends a line.
    pub fn is_undecided(&self) -> bool {
        self.ends == Ends::Unknown && self.text.last() == Some(&b'\r')
    }

    /// Lets a CR end lines, because nothing follows one for now.
    pub fn end_lines_at_cr(&mut self) {
        (self.ends, self.scanned) = (Ends::CarriageReturn, self.start);
    }

    /// Returns the doubt about the first line once, after that line was taken.
    pub fn take_doubt(&mut self) -> Option<Doubt> {
        self.doubt.take()
    }

    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// The size of the text that was pushed and not yet taken.
    pub fn backlog_bytes(&self) -> u64 {
        (self.text.len() - self.start) as u64
    }

    fn read_mark(&mut self) {
        let begun = self.undecoded.as_slice();
        let may_follow = |mark: &[u8]| mark.len() > begun.len() && mark.starts_with(begun);
        if !self.is_finished && MARKS.iter().any(|(mark, _)| may_follow(mark)) {
            return;
        }
        let found = MARKS.into_iter().find(|(mark, _)| begun.starts_with(mark));
        let (mark, encoding) = found.unwrap_or((b"", Encoding::Bytes));
        self.encoding = encoding;
        self.undecoded.drain(..mark.len());
    }

    /// Whether a decoded line is the start of a file in another encoding.
    #[inline]
    fn has_foreign_mark(&self, line: &[u8]) -> bool {
        let Encoding::Utf16 { is_big_endian } = self.encoding else {
            // The mark alone could be binary data, so a character of ASCII must follow it.
            return matches!(line, [0xff, 0xfe, 1..=0x7f, 0, ..] | [0xfe, 0xff, 0, 1..=0x7f, ..]);
        };
        let start = String::from_utf8_lossy(&line[..line.len().min(8)]);
        let bytes = if is_big_endian { u16::to_be_bytes } else { u16::to_le_bytes };
        start.starts_with('\u{fffe}')
            || start.encode_utf16().flat_map(bytes).take(3).eq(UTF8_MARK.iter().copied())
    }

    fn decode(&mut self, is_big_endian: bool) {
        let unit = |pair: &[u8; 2]| match is_big_endian {
            true => u16::from_be_bytes(*pair),
            false => u16::from_le_bytes(*pair),
        };
        let mut decoded_bytes = 0;
        for character in char::decode_utf16(self.undecoded.as_chunks::<2>().0.iter().map(unit)) {
            let Ok(character) = character else { break };
            decoded_bytes += 2 * character.len_utf16();
            self.text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        self.undecoded.drain(..decoded_bytes);
        // A character has at most four bytes, so fewer may be one that the next chunk completes.
        if self.undecoded.len() >= 4 || self.is_finished && !self.undecoded.is_empty() {
            self.encoding = Encoding::BrokenUtf16;
        }
    }

    fn choose_ends(&mut self) {
        if self.ends != Ends::Unknown {
            return;
        }
        if self.scan() {
            self.ends = Ends::LineFeed;
        } else if self.is_finished || self.is_too_long() || self.encoding == Encoding::BrokenUtf16 {
            self.end_lines_at_cr();
        }
    }

    /// The next complete line in `text`, and where the one after it starts.
    fn next_line(&mut self) -> Option<(Range<usize>, usize)> {
        if self.is_after_cr && self.text.get(self.start) == Some(&b'\n') {
            (self.start, self.scanned, self.is_after_cr) = (self.start + 1, self.start + 1, false);
            // The input paused inside its first CRLF.
            if self.delivered_lines + self.held_lines == 1 {
                self.ends = Ends::LineFeed;
            }
        }
        let has_end = self.scan();
        let is_last =
            self.is_finished && self.start < self.scanned && self.encoding != Encoding::BrokenUtf16;
        if !(has_end || is_last) || self.is_too_long() {
            return None;
        }
        let has_cr =
            self.kind != Kind::Raw && self.text[self.start..self.scanned].last() == Some(&b'\r');
        Some((self.start..self.scanned - usize::from(has_cr), self.scanned + usize::from(has_end)))
    }

    /// Advances `scanned` to the next line end. False if there is none yet.
    fn scan(&mut self) -> bool {
        let mut rest = &self.text[self.scanned..];
        self.scanned += match self.ends {
            Ends::CarriageReturn => {
                rest.iter().position(|it| matches!(it, b'\r' | b'\n')).unwrap_or(rest.len())
            }
            // This search of the standard library takes many bytes at a time.
            Ends::LineFeed | Ends::Unknown => {
                let all = rest;
                let skipped = rest.skip_until(b'\n').unwrap_or_default();
                skipped - usize::from(all[..skipped].last() == Some(&b'\n'))
            }
        };
        self.scanned < self.text.len()
    }

    fn is_too_long(&self) -> bool {
        self.scanned - self.start > LINE_MAX_BYTES
    }
}

fn doubt(line: &[u8]) -> Option<Doubt> {
    let is_wide = |zero: usize| {
        line.as_chunks::<2>().0.iter().all(|pair| pair[zero] == 0 && pair[1 - zero] != 0)
    };
    match line.len() >= 4 && (is_wide(0) || is_wide(1)) {
        true => Some(Doubt::Utf16),
        false => line.contains(&b'\r').then_some(Doubt::CarriageReturn),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(splitter: &mut Splitter, lines: &mut Vec<Vec<u8>>) -> Result<(), Unreadable> {
        loop {
            let block = splitter.take(crate::input::BATCH_BYTES)?;
            if block.is_empty() {
                return Ok(());
            }
            for (number, line) in block.lines_from(0) {
                lines.push(line.to_vec());
                assert_eq!(number, lines.len() as u64);
            }
        }
    }

    fn cut(kind: Kind, input: &[u8], chunk_bytes: usize) -> (Vec<Vec<u8>>, Result<(), Unreadable>) {
        let (mut splitter, mut lines) = (Splitter::new(kind), Vec::new());
        let ended = input.chunks(chunk_bytes).chain([[].as_slice()]).try_for_each(|chunk| {
            splitter.push(chunk);
            drain(&mut splitter, &mut lines)
        });
        (lines, ended)
    }

    fn check(kind: Kind, input: &[u8], lines: &[&[u8]], ended: Result<(), Unreadable>) {
        for chunk_bytes in 1..=input.len() + 1 {
            let found = cut(kind, input, chunk_bytes);
            assert_eq!(found.0, lines, "{} in pieces of {chunk_bytes}", input.escape_ascii());
            assert_eq!(found.1, ended);
        }
    }

    #[test]
    fn every_way_to_save_a_file_gives_the_same_lines() {
        // The UTF-16 of the second and third character contains the bytes of LF and CR.
        let lines = ["", "a\u{10a}\u{d0d}", "", "", "😀 b"];
        for end in ["\n", "\r\n", "\r"] {
            for last_ends in 0..4 {
                let plain = lines.join(end) + &end.repeat(last_ends);
                let marked = format!("\u{feff}{plain}");
                let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
                let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
                for input in [plain.into_bytes(), marked.into_bytes(), little, big] {
                    check(Kind::Saved, &input, &lines.map(str::as_bytes), Ok(()));
                }
            }
        }
    }

    #[test]
    fn joined_files_lose_their_marks_unless_their_encodings_differ() {
        let joined = "\u{feff}a\r\n\u{feff}\u{feff}b\u{feff}\r\n\u{feff}";
        let little = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        let big = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
        let encodings = [|text: &str| Vec::from(text), little, big];
        for (index, first) in encodings.iter().enumerate() {
            check(Kind::Saved, &first(joined), &[b"a", "b\u{feff}".as_bytes()], Ok(()));
            for (_, second) in encodings.iter().enumerate().filter(|(other, _)| *other != index) {
                let input = [first("\u{feff}a\n"), second("\u{feff}bc\n")].concat();
                check(Kind::Saved, &input, &[b"a"], Err(Unreadable::MixedEncodings(2)));
            }
        }
        check(Kind::Raw, b"a\n\xef\xbb\xbfb", &[b"a", b"\xef\xbb\xbfb"], Ok(()));
        check(Kind::Saved, b"a\n\xff\xfe\x80\x81", &[b"a", b"\xff\xfe\x80\x81"], Ok(()));
    }

    #[test]
    fn other_bytes_stay() {
        check(Kind::Saved, b"a\rb\nc\rd\r\n\xe9\n \n", &[b"a\rb", b"c\rd", b"\xe9", b" "], Ok(()));
        check(Kind::Saved, b"\xef\xbb", &[b"\xef\xbb"], Ok(()));
        check(Kind::Saved, b"\xff\n\0", &[b"\xff", b"\0"], Ok(()));
        check(Kind::Saved, b"", &[], Ok(()));
        check(Kind::Typed, b"a\n\n", &[b"a", b""], Ok(()));
        check(Kind::Raw, b"\xff\xfea\r\n\rb\r\n\n", &[b"\xff\xfea\r", b"\rb\r", b""], Ok(()));
        assert_eq!(doubt(b"a\rb"), Some(Doubt::CarriageReturn));
        assert_eq!((doubt(b"a\0b\0\r\0"), doubt(b"abcd")), (Some(Doubt::Utf16), None));
    }

    #[test]
    fn what_cannot_be_read_is_refused_after_the_lines_before_it() {
        check(Kind::Saved, b"\xff\xfea\0\n\0\n\0\0\xd8b\0\n\0", &[b"a"], Err(Unreadable::Utf16(3)));
        check(Kind::Saved, b"\xff\xfea\0\r\0b\0c", &[b"a"], Err(Unreadable::Utf16(2)));
        check(Kind::Saved, b"\xff\xfe\0\0a\0\0\0", &[], Err(Unreadable::Utf32));
        let long = [b"a\r".as_slice(), &vec![b'b'; LINE_MAX_BYTES + 1]].concat();
        assert_eq!(
            cut(Kind::Saved, &long, 1 << 20),
            (vec![b"a".to_vec()], Err(Unreadable::TooLong(2)))
        );
    }

    #[test]
    fn a_line_is_delivered_without_the_next_chunk() {
        let (mut splitter, mut lines) = (Splitter::new(Kind::Saved), Vec::new());
        splitter.push(b"a\r");
        drain(&mut splitter, &mut lines).unwrap();
        assert!(lines.is_empty() && splitter.is_undecided());
        splitter.end_lines_at_cr();
        drain(&mut splitter, &mut lines).unwrap();
        assert_eq!(lines, [b"a"]);
        splitter.push(b"\nb\rc\n");
        drain(&mut splitter, &mut lines).unwrap();
        assert_eq!(lines, [b"a".as_slice(), b"b\rc"]);
    }
}
