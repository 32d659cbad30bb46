//! Text files as editors save them: with a byte order mark, in UTF-16, and with any line end.
//!
//! The result is UTF-8 whose lines end with LF, so line numbers are those that the editor shows.

use std::io::{self, Read};
use std::path::Path;

/// Settings, keys and certificates are far smaller.
pub(crate) const FILE_MAX_BYTES: u64 = 16 << 20;

/// Stands for a byte that is not UTF-8. Unicode reserves this code point for a program's internal use.
pub(crate) const FOREIGN: char = '\u{fdd0}';
pub(crate) const FOREIGN_ADVICE: &str = "has a byte that is not UTF-8; save the file as UTF-8";

/// The text of a file. The error names the line of a byte that is not UTF-8.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_from(std::fs::File::open(path)?)
}

/// The same from any input.
pub(crate) fn read_from(input: impl Read) -> io::Result<String> {
    let text = decode(&bytes_from(input)?, |_| FOREIGN);
    match text.lines().position(|line| line.contains(FOREIGN)) {
        Some(index) => Err(invalid(format!("line {} {FOREIGN_ADVICE}", index + 1))),
        None => Ok(text),
    }
}

/// A file of keys, certificates or revocation lists. PEM in UTF-16 becomes UTF-8. All else stays as
/// it is, because PEM and DER may be joined in one file.
pub(crate) fn pem_or_binary(path: &Path) -> io::Result<Vec<u8>> {
    const BEGIN: &str = "-----BEGIN ";
    let bytes = bytes(path)?;
    let text = decode(&bytes, |_| '?');
    let is_utf_16 = text.contains(BEGIN) && !String::from_utf8_lossy(&bytes).contains(BEGIN);
    Ok(if is_utf_16 { text.into_bytes() } else { bytes })
}

/// The content of a file that is not too large.
pub(crate) fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    bytes_from(std::fs::File::open(path)?)
}

fn bytes_from(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes)?;
    match bytes.len() as u64 > FILE_MAX_BYTES {
        true => Err(invalid(format!("the file is larger than {} MiB", FILE_MAX_BYTES >> 20))),
        false => Ok(bytes),
    }
}

/// `foreign` gives the character for each byte that is not UTF-8.
pub(crate) fn decode(bytes: &[u8], foreign: fn(u8) -> char) -> String {
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => of_utf_16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => of_utf_16(bytes, u16::from_be_bytes),
        _ => of_utf_8(bytes, foreign),
    };
    // Files that `cat` has joined have a mark at the start of later lines too, and DOS ends a file with Ctrl-Z.
    let text = text.replace("\r\n", "\n").replace('\r', "\n").replace("\n\u{feff}", "\n");
    text.trim_start_matches('\u{feff}').trim_end_matches('\x1a').to_owned()
}

fn of_utf_8(bytes: &[u8], foreign: fn(u8) -> char) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|byte| foreign(*byte)));
    }
    text
}

fn of_utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    // Half a unit at the end becomes a lone surrogate, which is no character.
    let units = bytes.chunks(2).map(|pair| pair.try_into().map_or(0xd800, unit));
    char::decode_utf16(units).map(|it| it.unwrap_or(FOREIGN)).collect()
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_save_a_text_gives_the_same_one() {
        let clean = "größe = 1\n\nb = 2\n";
        for end in ["\n", "\r\n", "\r"] {
            for mark in ["", "\u{feff}"] {
                let text = format!("{mark}{}", clean.replace('\n', end));
                let utf_16 =
                    |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
                for saved in
                    [text.clone().into_bytes(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)]
                {
                    assert_eq!(decode(&saved, |_| FOREIGN), clean, "{saved:?}");
                }
            }
        }
    }

    #[test]
    fn a_foreign_byte_is_named_by_its_line_and_an_endless_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"a\r\ngr\xf6\xdfe\r\n").unwrap();
        assert!(read(file.path()).unwrap_err().to_string().starts_with("line 2 has"));
        assert!(read(Path::new("/dev/zero")).unwrap_err().to_string().contains("16 MiB"));
    }
}
