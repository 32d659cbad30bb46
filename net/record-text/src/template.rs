//! Format strings, as kcat has them: which fields of a record are printed, and what stands between.
//!
//! Keys, values and headers are printed unchanged, except on a terminal.

use std::io::{self, Write};

use net::records::Record;

use crate::output::{Format, Origin, Problem};

/// The text of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
    /// What stands for a null key or value.
    null: Vec<u8>,
    /// What stands for the null value of a header.
    null_header: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeySize,
    Value,
    ValueSize,
    BinaryValueSize,
    Headers,
}

/// Why a text is not a format string.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoTemplate {
    #[error(
        "`%{0}` is not a field; write %t %p %o %T %k %K %s %S %R %h, or %% for a percent sign"
    )]
    Field(String),
    #[error(r"`\{0}` is not an escape; write \n \r \t \0 \xNN, or \\ for a backslash")]
    Escape(String),
}

impl Template {
    /// Reads a format string. Like kcat, it prints nothing for null and adds no line end.
    pub fn parse(format: &str) -> Result<Template, NoTemplate> {
        let mut template =
            Template { parts: Vec::new(), null: Vec::new(), null_header: "NULL".into() };
        let mut rest = format.chars();
        while let Some(next) = rest.next() {
            match next {
                '%' => template.parts.push(field(rest.next())?),
                '\\' => template.push_text(&[escape(&mut rest)?]),
                other => template.push_text(other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        Ok(template)
    }

    /// One line for each record: topic, position, headers, key and value, as far as they are wanted.
    /// It prints `null` for null, like Kafka's own tool.
    pub fn columns(format: &Format, has_topic: bool, has_headers: bool) -> Template {
        let mut template =
            Template { parts: Vec::new(), null: "null".into(), null_header: "null".into() };
        let columns = [
            (has_topic, Part::Topic, "\t"),
            (format.position, Part::Partition, "\t"),
            (format.position, Part::Offset, "\t"),
            (format.position, Part::Timestamp, "\t"),
            (has_headers, Part::Headers, "\t"),
            (format.separator.is_some(), Part::Key, format.separator.as_deref().unwrap_or("")),
            (true, Part::Value, "\n"),
        ];
        for (_, part, after) in columns.into_iter().filter(|(is_wanted, ..)| *is_wanted) {
            template.parts.push(part);
            template.push_text(after.as_bytes());
        }
        template
    }

    /// Prints `marker` for all that is null.
    pub fn with_null(self, marker: &str) -> Template {
        Template { null: marker.into(), null_header: marker.into(), ..self }
    }

    pub(crate) fn has_key(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Key | Part::KeySize))
    }

    fn push_text(&mut self, bytes: &[u8]) {
        match self.parts.last_mut() {
            Some(Part::Text(text)) => text.extend_from_slice(bytes),
            _ => self.parts.push(Part::Text(bytes.to_vec())),
        }
    }

    #[inline]
    pub(crate) fn write(
        &self,
        out: &mut impl Write,
        origin: Origin<'_>,
        record: &Record<'_>,
        is_terminal: bool,
    ) -> Result<(), Problem> {
        let size = |field: Option<&[u8]>| field.map_or(-1, |bytes| bytes.len() as i32);
        for part in &self.parts {
            match part {
                Part::Text(text) => match text[..] {
                    // The usual separator needs no call of memcpy.
                    [byte] => out.write_all(&[byte]),
                    _ => out.write_all(text),
                },
                Part::Value => data(out, record.value.unwrap_or(&self.null), is_terminal),
                Part::Key => data(out, record.key.unwrap_or(&self.null), is_terminal),
                Part::Topic => out.write_all(origin.topic.as_bytes()),
                Part::Partition => write!(out, "{}", origin.partition),
                Part::Offset => write!(out, "{}", record.offset),
                Part::Timestamp => write!(out, "{}", record.timestamp),
                Part::KeySize => write!(out, "{}", size(record.key)),
                Part::ValueSize => write!(out, "{}", size(record.value)),
                Part::BinaryValueSize => out.write_all(&size(record.value).to_be_bytes()),
                Part::Headers => {
                    self.write_headers(out, record, is_terminal)?;
                    Ok(())
                }
            }?;
        }
        Ok(())
    }

    fn write_headers(
        &self,
        out: &mut impl Write,
        record: &Record<'_>,
        is_terminal: bool,
    ) -> Result<(), Problem> {
        for (index, header) in record.headers().enumerate() {
            let header = header?;
            if index > 0 {
                out.write_all(b",")?;
            }
            data(out, header.key, is_terminal)?;
            out.write_all(b"=")?;
            data(out, header.value.unwrap_or(&self.null_header), is_terminal)?;
        }
        Ok(())
    }
}

fn field(letter: Option<char>) -> Result<Part, NoTemplate> {
    Ok(match letter {
        Some('t') => Part::Topic,
        Some('p') => Part::Partition,
        Some('o') => Part::Offset,
        Some('k') => Part::Key,
        Some('K') => Part::KeySize,
        Some('h') => Part::Headers,
        Some('R') => Part::BinaryValueSize,
        // The second letters are those of rpk.
        Some('T' | 'd') => Part::Timestamp,
        Some('s' | 'v') => Part::Value,
        Some('S' | 'V') => Part::ValueSize,
        Some('%') => Part::Text(b"%".to_vec()),
        other => return Err(NoTemplate::Field(other.into_iter().collect())),
    })
}

/// The byte that the characters after a backslash stand for.
fn escape(rest: &mut std::str::Chars<'_>) -> Result<u8, NoTemplate> {
    match rest.next() {
        Some('n') => Ok(b'\n'),
        Some('r') => Ok(b'\r'),
        Some('t') => Ok(b'\t'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = rest.take(2).collect();
            let is_whole = digits.len() == 2 && !digits.starts_with('+');
            let byte = u8::from_str_radix(&digits, 16).ok().filter(|_| is_whole);
            byte.ok_or_else(|| NoTemplate::Escape(format!("x{digits}")))
        }
        other => Err(NoTemplate::Escape(other.into_iter().collect())),
    }
}

#[inline(always)]
fn data(out: &mut impl Write, bytes: &[u8], is_terminal: bool) -> io::Result<()> {
    match is_terminal {
        true => escaped(out, bytes),
        false => out.write_all(bytes),
    }
}

#[cold]
fn escaped(out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    for chunk in bytes.utf8_chunks() {
        write!(out, "{}{}", net::text::lines(chunk.valid()), chunk.invalid().escape_ascii())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use net::records::DecompressedRecords;

    use super::*;

    fn printed(template: &Template, value: Option<&[u8]>, is_terminal: bool) -> Vec<u8> {
        let headers = [("a", Some(b"1".as_slice())), ("b", None)];
        let batch =
            BatchBuilder::new().base_offset(5).record_with_headers(7, Some(b"k"), value, &headers);
        let records = DecompressedRecords::new(&batch.build().unwrap(), 1 << 20).unwrap();
        let (record, mut out) = (records.iter().next().unwrap().unwrap(), Vec::new());
        template
            .write(&mut out, Origin { topic: "t", partition: 2 }, &record, is_terminal)
            .unwrap();
        out
    }

    #[test]
    fn fields_and_escapes_are_those_of_kcat() {
        let template = Template::parse(r"%t %p %o %T %k %K %s %S %h%%\t\x41\\%R\n").unwrap();
        assert_eq!(
            printed(&template, Some(b"vw"), false),
            b"t 2 5 7 k 1 vw 2 a=1,b=NULL%\tA\\\0\0\0\x02\n"
        );
        let template = Template::parse("%s|%S|%h").unwrap();
        assert_eq!(printed(&template, None, false), b"|-1|a=1,b=NULL");
        assert_eq!(printed(&template.with_null("-"), None, false), b"-|-1|a=1,b=-");
        for wrong in ["%", "%q", "\\", r"\q", r"\x4", r"\x+4", r"\xé"] {
            assert!(Template::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_record_cannot_control_a_terminal() {
        let (template, value) = (Template::parse("%s").unwrap(), b"\x1b[2J\x9b\t\xc3\xa9");
        assert_eq!(printed(&template, Some(value), true), "\\u{1b}[2J\\x9b\té".as_bytes());
        assert_eq!(printed(&template, Some(value), false), value);
    }
}
