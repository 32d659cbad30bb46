//! Splits a file into the certificates, keys and revocation lists that were joined in it.
//!
//! They can be PEM, DER or PKCS#7, in any mixture and with nothing between them. Every byte belongs
//! to a part, except for blanks and comments, so a caller can name what it does not use. A PEM
//! reader of a library skips all that it does not know. Pure.

use data_encoding::BASE64_NOPAD;

use super::der::{Values, FIRST, INTEGER, OID, SEQUENCE, SET};
use super::fields::{Certificate, Signed};

const BEGIN: &[u8] = b"-----BEGIN ";
const DASHES: &[u8] = b"-----";
const LABEL_MAX_BYTES: usize = 64;
/// Of the line before a BEGIN. Without a limit, a file of one line would be read again for each block.
const PREFIX_MAX_BYTES: usize = 256;
/// Under any other label, OpenSSL does not trust a certificate either.
const LABELS: [&str; 5] =
    ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE", "PKCS7", "CMS"];
const KEY_LABELS: [&str; 4] =
    ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY"];
/// PEM has 64 characters in a line, and MIME has 76.
const BASE64_LINE_MIN_BYTES: usize = 60;
const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";

/// A part of a file that has no effect. The text says where it is, and leaves out the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Unread {
    pub doubt: Doubt,
    pub text: String,
}

/// Whether a part that has no effect could have been meant to exclude somebody.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// No, because it is understood.
    None,
    /// It may stand in the place of a revocation list, as a web server's error page does.
    Unknown,
    /// It looks like a corrupt revocation list or trust setting.
    Corrupt,
}

pub(super) struct Part {
    /// Where it begins, counted from 1.
    line: usize,
    pub content: Content,
}

pub(super) enum Content {
    /// With OpenSSL's trust settings, which are empty if it has none.
    Certificate(Vec<u8>, Vec<u8>),
    /// Anything else that is signed and could be a revocation list.
    List(Vec<u8>),
    Key(String, Vec<u8>),
    /// A block with this label, of a kind that is not read.
    Other(String),
    /// A block that has its end line, and not what its label says. With its decoded bytes.
    Malformed(String, Vec<u8>),
    /// A block that breaks off, with the bytes before that.
    Cut(String, Vec<u8>),
    Binary(Vec<u8>),
    /// The lines of a block whose first line is missing or changed.
    Remains {
        is_of_list: bool,
    },
    /// Other lines, unless OpenSSL has written them to describe a revocation list.
    Text,
}

impl Part {
    pub(crate) fn unread(&self, doubt: Doubt, consequence: &str) -> Unread {
        let what = match &self.content {
            Content::Certificate(..) => "a certificate".into(),
            Content::List(_) => "a revocation list".into(),
            Content::Key(..) => "a private key".into(),
            Content::Other(label) => format!("the block {label:?}"),
            Content::Malformed(label, _) => format!("the malformed block {label:?}"),
            Content::Cut(label, _) => format!("the incomplete block {label:?}"),
            Content::Binary(bytes) => format!("{} bytes of unknown or truncated data", bytes.len()),
            Content::Remains { .. } => "a block without a valid BEGIN line".into(),
            Content::Text => "text outside a block".into(),
        };
        Unread { doubt, text: format!("line {} has {what}, {consequence}", self.line) }
    }
}

pub(super) fn parts(file: &[u8]) -> Vec<Part> {
    let (mut parts, mut line) = (Vec::new(), 1);
    let mut add = |bytes: &[u8], contents: Vec<Content>| {
        let lines = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == b'\n').count();
        let first = line + lines(bytes) - lines(bytes.trim_ascii_start());
        parts.extend(contents.into_iter().map(|content| Part { line: first, content }));
        line += lines(bytes);
    };
    let (mut gap, mut position) = (0, 0);
    while position < file.len() {
        let (before, rest) = (&file[gap..position], &file[position..]);
        let Some((contents, length)) = block(before, rest).or_else(|| unmixed(rest)) else {
            position += 1;
            continue;
        };
        assert!(length > 0, "each part takes bytes of the file");
        add(before, Vec::from_iter(between(before)));
        add(&rest[..length], contents);
        position += length;
        gap = position;
    }
    add(&file[gap..], Vec::from_iter(between(&file[gap..])));
    parts
}

/// Editors leave byte order marks and non-breaking spaces, and DOS ends a file with Ctrl-Z.
fn is_blank(byte: &u8) -> bool {
    byte.is_ascii_whitespace() || !byte.is_ascii() || *byte == 0x1a
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/".contains(byte)
}

fn lines(text: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    text.split(|byte| b"\r\n".contains(byte))
}

fn is_comment(line: &[u8]) -> bool {
    line.iter().find(|byte| !is_blank(byte)) == Some(&b'#')
}

/// The PEM block with which `rest` begins, and its length.
fn block(before: &[u8], rest: &[u8]) -> Option<(Vec<Content>, usize)> {
    let after = rest.strip_prefix(BEGIN)?;
    let label_bytes =
        after.windows(DASHES.len()).take(LABEL_MAX_BYTES).position(|it| it == DASHES)?;
    let label = String::from_utf8_lossy(&after[..label_bytes]).into_owned();
    // Text before BEGIN is how an operator disables a certificate. A list can only take trust away, so it still counts.
    let prefix = lines(&before[before.len().saturating_sub(PREFIX_MAX_BYTES)..]).next_back();
    let prefix = prefix.unwrap_or_default();
    let is_first = prefix.len() < PREFIX_MAX_BYTES && prefix.iter().all(is_blank);
    if !is_first && (is_comment(prefix) || !label.contains("CRL")) {
        return None;
    }
    let body = &after[label_bytes + DASHES.len()..];
    // DER begins with a character of Base64, and may follow a block that breaks off.
    let is_body = |(index, byte): &(usize, &u8)| {
        (is_base64(byte) || is_blank(byte) || **byte == b'=') && binary(&body[*index..]).is_none()
    };
    let (body, tail) = body.split_at(body.iter().enumerate().take_while(is_body).count());
    let digits = Vec::from_iter(body.iter().copied().filter(is_base64));
    let der = BASE64_NOPAD
        .decode(&digits)
        .or_else(|_| BASE64_NOPAD.decode(&digits[..digits.len() / 4 * 4]))
        .unwrap_or_default();
    Some(match tail.strip_prefix(format!("-----END {label}-----").as_bytes()) {
        Some(tail) => (contents_of(label, der), rest.len() - tail.len()),
        None if is_read(&label) => (vec![Content::Cut(label, der)], rest.len() - tail.len()),
        None => (vec![Content::Other(label)], rest.len() - tail.len()),
    })
}

fn is_read(label: &str) -> bool {
    LABELS.contains(&label) || KEY_LABELS.contains(&label) || label.contains("CRL")
}

/// Windows labels a list or a PKCS#7 file as a certificate, so the bytes decide.
fn contents_of(label: String, der: Vec<u8>) -> Vec<Content> {
    if !is_read(&label) {
        return vec![Content::Other(label)];
    }
    if KEY_LABELS.contains(&label.as_str()) {
        return vec![Content::Key(label, der)];
    }
    let Some((mut contents, length)) = binary(&der) else {
        return vec![Content::Malformed(label, der)];
    };
    let is_certificate = |it: &Content| matches!(it, Content::Certificate(..));
    match (&mut contents[..], &der[length..]) {
        (all, _) if label.contains("CRL") && all.iter().any(is_certificate) => {
            return vec![Content::Malformed(label, der)]
        }
        (_, []) => {}
        ([Content::Certificate(_, settings)], rest) => *settings = rest.to_vec(),
        _ => return vec![Content::Malformed(label, der)],
    }
    contents
}

/// Like [`binary`], unless the next part begins inside: any bytes can complete a truncated signature.
fn unmixed(bytes: &[u8]) -> Option<(Vec<Content>, usize)> {
    let (contents, length) = binary(bytes)?;
    let begins_next = |start: usize| {
        bytes[start..].starts_with(BEGIN)
            || binary(&bytes[start..]).is_some_and(|(_, next)| start + next >= length)
    };
    (!(1..length).any(begins_next)).then_some((contents, length))
}

/// The certificate, list or PKCS#7 bundle with which the bytes begin, and its length.
fn binary(bytes: &[u8]) -> Option<(Vec<Content>, usize)> {
    signed(bytes).map(|(content, length)| (vec![content], length)).or_else(|| bundle(bytes))
}

fn signed(bytes: &[u8]) -> Option<(Content, usize)> {
    let der = bytes[..bytes.len() - Signed::parse(bytes)?.rest.len()].to_vec();
    let length = der.len();
    Some(match Certificate::parse(&der).is_some() {
        true => (Content::Certificate(der, Vec::new()), length),
        false => (Content::List(der), length),
    })
}

/// RFC 2315, section 9.1.
fn bundle(bytes: &[u8]) -> Option<(Vec<Content>, usize)> {
    let mut outer = Values(bytes);
    let mut typed = Values(outer.take(SEQUENCE)?);
    typed.take(OID).filter(|kind| *kind == SIGNED_DATA)?;
    let mut fields = Values(Values(typed.take(FIRST)?).take(SEQUENCE)?);
    let _before = (fields.take(INTEGER)?, fields.take(SET)?, fields.take(SEQUENCE)?);
    let mut contents = Vec::new();
    for mut members in [FIRST, FIRST + 1].map(|tag| fields.take(tag).unwrap_or_default()) {
        while !members.is_empty() {
            let (content, length) = signed(members)?;
            contents.push(content);
            members = &members[length..];
        }
    }
    let _signers = fields.take(SET)?;
    Some((contents, bytes.len() - outer.0.len()))
}

/// What lies between two blocks.
fn between(bytes: &[u8]) -> Option<Content> {
    // One such byte ends a string of C, and DER has many.
    if bytes.iter().filter(|byte| byte.is_ascii_control() && !is_blank(byte)).count() > 1 {
        return Some(Content::Binary(bytes.trim_ascii_start().to_vec()));
    }
    let text = || lines(bytes).filter(|line| !is_comment(line));
    let is_of_block = |line: &[u8]| {
        let line = line.trim_ascii();
        let is_encoded = line.iter().all(is_base64) && !line.iter().all(u8::is_ascii_hexdigit);
        line.starts_with(BEGIN)
            || line.starts_with(b"-----END ")
            || (is_encoded && line.len() >= BASE64_LINE_MIN_BYTES)
    };
    if text().any(is_of_block) {
        let is_label = |line: &[u8]| line.windows(7).any(|it| it == b" CRL---");
        return Some(Content::Remains { is_of_list: text().any(is_label) });
    }
    // `openssl crl -text` indents all but these lines.
    let known = ["Certificate Revocation List", "Revoked Certificates", "No Revoked", "issuer="];
    let is_news = |line: &[u8]| {
        !line.iter().all(|byte| is_blank(byte) || *byte == 0)
            && !line[0].is_ascii_whitespace()
            && !known.iter().any(|start| line.starts_with(start.as_bytes()))
    };
    text().any(is_news).then_some(Content::Text)
}
