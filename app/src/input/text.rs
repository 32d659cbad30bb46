//! Text files as editors save them: in UTF-8, or in UTF-16 with a byte order mark, and with any line end.
//!
//! The result is UTF-8 whose lines end with LF, so line numbers are those that the editor shows.
//! Only the byte order mark selects an encoding. The remains of another encoding, or of joined
//! files, are refused, because they would become part of a key or a password.

use std::io::{self, Read};
use std::path::Path;

/// Settings, keys and certificates are far smaller.
pub(crate) const FILE_MAX_BYTES: u64 = 16 << 20;

/// Stands for a byte that is not UTF-8. Unicode reserves this code point for a program's internal use.
pub(crate) const FOREIGN: char = '\u{fdd0}';
pub(crate) const FOREIGN_ADVICE: &str = "has a byte that is not UTF-8; save the file as UTF-8";
const NUL_ADVICE: &str =
    "has a NUL byte, as UTF-16 without a byte order mark has; save the file as UTF-8";

/// The text of a file. The error names the line that cannot be read.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_from(open(path)?)
}

/// The same from any input.
pub(crate) fn read_from(input: impl Read) -> io::Result<String> {
    let text = decode(&bounded(input)?);
    check_lines(&text, |line| stray(line).or(line.contains(FOREIGN).then_some(FOREIGN_ADVICE)))?;
    Ok(text)
}

/// The bytes of a text file, for a format that allows other bytes than UTF-8, as in its comments.
pub(crate) fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = binary(path)?;
    let text = decode(&bytes);
    check_lines(&text, stray)?;
    // Only UTF-16 has NUL bytes that are no stray characters.
    if bytes.contains(&0) {
        check_lines(&text, appended_setting)?;
    }
    Ok(bytes)
}

/// A file of keys, certificates or revocation lists. PEM in UTF-16 becomes UTF-8. All else stays as
/// it is, because PEM and DER may be joined in one file.
pub(crate) fn pem_or_binary(path: &Path) -> io::Result<Vec<u8>> {
    const BEGIN: &str = "-----BEGIN ";
    /// How each attribute of an issuer's name begins in DER: the object identifier 2.5.4.
    const NAME_ATTRIBUTE: &[u8] = b"\x06\x03\x55\x04";
    let bytes = binary(path)?;
    let text = decode(&bytes);
    if bytes.iter().take(2).any(|byte| *byte == 0) && text.replace('\0', "").contains(BEGIN) {
        return Err(invalid(format!("line 1 {NUL_ADVICE}")));
    }
    // Decoding would hide what was appended in ASCII or DER, such as a revocation list.
    let has = |sign: &[u8]| bytes.windows(sign.len()).any(|window| window == sign);
    let is_utf_16 = text.contains(BEGIN) && !has(BEGIN.as_bytes()) && !has(NAME_ATTRIBUTE);
    Ok(if is_utf_16 { text.into_bytes() } else { bytes })
}

/// The content of any file that is not too large.
pub(crate) fn binary(path: &Path) -> io::Result<Vec<u8>> {
    bounded(open(path)?)
}

/// The text of these bytes, with [`FOREIGN`] for those that cannot be decoded.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // In a well-formed text, the replacement character is the author's own.
    match is_malformed {
        true => text.replace(char::REPLACEMENT_CHARACTER, &FOREIGN.to_string()),
        false => text,
    }
}

/// If the form of the path explains why there is no such file, the error says so.
fn open(path: &Path) -> io::Result<std::fs::File> {
    super::path::check(path).map_err(|form| io::Error::new(io::ErrorKind::InvalidInput, form))?;
    std::fs::File::open(path)
}

fn bounded(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes)?;
    match bytes.len() as u64 > FILE_MAX_BYTES {
        true => Err(invalid(format!("the file is larger than {} MiB", FILE_MAX_BYTES >> 20))),
        false => Ok(bytes),
    }
}

/// Fails at the first line for which there is advice.
fn check_lines(text: &str, advice: fn(&str) -> Option<&'static str>) -> io::Result<()> {
    match text.lines().zip(1_usize..).find_map(|(line, number)| Some((number, advice(line)?))) {
        Some((number, advice)) => Err(invalid(format!("line {number} {advice}"))),
        None => Ok(()),
    }
}

/// The advice for a line with a character that no editor shows.
fn stray(line: &str) -> Option<&'static str> {
    if line.contains('\0') {
        Some(NUL_ADVICE)
    } else if line.starts_with('\u{feff}') {
        Some("begins with a stray byte order mark, as joined files have; remove it")
    } else if line.ends_with('\x1a') {
        Some("ends with Ctrl-Z, which `copy` on Windows appends; remove it, or use `copy /b`")
    } else {
        None
    }
}

/// The advice for a line of UTF-16 that is really `key=value` in UTF-8, as `echo … >>` appends it.
/// Each pair of its bytes reads as one Asian character, so the setting would be ignored.
fn appended_setting(line: &str) -> Option<&'static str> {
    let has_equals_byte = line.encode_utf16().any(|unit| unit.to_le_bytes().contains(&b'='));
    (has_equals_byte && !line.contains(|character: char| character.is_ascii()))
        .then_some("is UTF-8 within a file in UTF-16; save the whole file as UTF-8")
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    fn saved(content: &[u8]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        file
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_same_one() {
        let clean = "größe = 1\n\nb = \u{fffd}\n";
        for end in ["\n", "\r\n", "\r"] {
            let plain = clean.replace('\n', end);
            let marked = format!("\u{feff}{plain}");
            for content in [
                utf_16(&marked, u16::to_le_bytes),
                utf_16(&marked, u16::to_be_bytes),
                marked.into_bytes(),
                plain.into_bytes(),
            ] {
                assert_eq!(read_from(&content[..]).unwrap(), clean, "{content:?}");
            }
        }
    }

    #[test]
    fn a_stray_character_is_refused_with_its_line() {
        for (content, expected) in [
            (utf_16("größe = 1\n", u16::to_le_bytes), "line 1 has a NUL byte"),
            (utf_16("größe = 1\n", u16::to_be_bytes), "line 1 has a NUL byte"),
            // What `>>` of Windows PowerShell makes of a file in UTF-8.
            ([b"a\n".to_vec(), utf_16("b\r\n", u16::to_le_bytes)].concat(), "line 2 has a NUL"),
            ("\u{feff}a\r\n\u{feff}b\r\n".into(), "line 2 begins with a stray byte order mark"),
            ("a\r\n\x1a".into(), "line 2 ends with Ctrl-Z"),
            ("secret\x1a".into(), "line 1 ends with Ctrl-Z"),
        ] {
            let file = saved(&content);
            for error in [read(file.path()).unwrap_err(), bytes(file.path()).unwrap_err()] {
                assert!(error.to_string().starts_with(expected), "{error}");
            }
        }
    }

    #[test]
    fn a_setting_that_was_appended_to_utf_16_is_refused() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let marked = utf_16("\u{feff}a=1\r\n# 好\r\n", order);
            assert_eq!(bytes(saved(&marked).path()).unwrap(), marked);
            for appended in ["b=2\n", "log.retention.hours=720\r\n", "# größe\nb = 2"] {
                let file = saved(&[&marked, appended.as_bytes()].concat());
                let error = bytes(file.path()).unwrap_err().to_string();
                assert!(error.starts_with("line 3 is UTF-8 within"), "{error}");
            }
        }
    }

    #[test]
    fn pem_in_utf_16_needs_its_mark_and_hides_no_appended_block() {
        let pem = "-----BEGIN X509 CRL-----\n";
        let opened = |content: &[u8]| pem_or_binary(saved(content).path());
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let marked = utf_16(&format!("\u{feff}{pem}"), order);
            assert_eq!(opened(&marked).unwrap(), pem.as_bytes());
            for appended in [pem.as_bytes(), b"\x30\x09\x06\x03\x55\x04\x03\x0c\x02CA"] {
                let joined = [&marked[..], appended].concat();
                assert_eq!(opened(&joined).unwrap(), joined);
            }
            assert!(opened(&marked[2..]).unwrap_err().to_string().contains("save the file as"));
        }
    }

    #[test]
    fn a_foreign_byte_is_named_by_its_line_and_an_endless_file_is_refused() {
        let file = saved(b"a\r\ngr\xf6\xdfe\r\n");
        assert!(read(file.path()).unwrap_err().to_string().starts_with("line 2 has"));
        assert!(read(Path::new("/dev/zero")).unwrap_err().to_string().contains("16 MiB"));
    }
}
