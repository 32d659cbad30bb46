//! The fields that relate certificates and revocation lists to each other (RFC 5280).
//!
//! This reads more than webpki and x509-cert do, such as version 1, serial numbers of any length,
//! or a UUID as an extension's id. A certificate that cannot be read cannot be matched with its revocation.
//! It decides nothing about trust. Pure.

use x509_cert::der::Decode;

use super::der::{wrap, Values, BITS, FIRST, INTEGER, OCTETS, OID, SEQUENCE, SET};

/// The field of a certificate that has its extensions.
pub(super) const EXTENSIONS: u8 = FIRST + 3;
pub(super) const COMMON_NAME: &[u8] = b"\x55\x04\x03";
/// The tag of this kind of [`GeneralName`].
pub(super) const DNS: u8 = 0x82;
const ALTERNATIVE_NAMES: &[u8] = b"\x55\x1d\x11";
const BOOLEAN: u8 = 0x01;
const TIMES: [u8; 2] = [0x17, 0x18];
/// RFC 5280 suggests 64 characters for each attribute of a name.
const NAME_SHOWN_MAX_CHARS: usize = 200;

/// A tag and its contents.
pub(super) type GeneralName<'a> = (u8, &'a [u8]);

/// A distinguished name, compared as OpenSSL and Java do: the type of a string, its case and repeated
/// spaces make no difference. A tool often encodes the same name in another way than the previous one did.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(Vec<Vec<(Vec<u8>, String)>>);

impl Name {
    pub(crate) fn of(contents: &[u8]) -> Name {
        let attribute = |mut fields: Values<'_>| {
            let kind = fields.take(OID).unwrap_or_default().to_vec();
            (kind, fields.take_any().map(normalized).unwrap_or_default())
        };
        let part = |attributes: Values<'_>| {
            let mut attributes = Vec::from_iter(attributes.each(SEQUENCE).map(attribute));
            attributes.sort();
            attributes
        };
        Name(Values(contents).each(SET).map(part).collect())
    }

    pub(crate) fn starts_with(&self, base: &Name) -> bool {
        self.0.starts_with(&base.0)
    }

    /// Those of one kind of attribute, in lower case.
    pub(crate) fn values(&self, kind: &[u8]) -> impl Iterator<Item = &str> {
        self.0.iter().flatten().filter(move |it| it.0 == kind).map(|it| it.1.as_str())
    }

    /// For messages and labels.
    pub(crate) fn shown(contents: &[u8]) -> String {
        let name = x509_cert::name::Name::from_der(&wrap(SEQUENCE, &[contents]));
        let text = name.map(|it| it.to_string()).unwrap_or_default();
        text.chars().take(NAME_SHOWN_MAX_CHARS).collect()
    }
}

fn normalized((tag, bytes): (u8, &[u8])) -> String {
    const UTF_8: u8 = 0x0c;
    const UNIVERSAL: u8 = 0x1c;
    const BMP: u8 = 0x1e;
    let of_width = |width| {
        let number = |unit: &[u8]| unit.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte));
        String::from_iter(bytes.chunks(width).map(number).filter_map(char::from_u32))
    };
    let text = match tag {
        UTF_8 => String::from_utf8_lossy(bytes).into_owned(),
        UNIVERSAL => of_width(4),
        BMP => of_width(2),
        _ => of_width(1),
    };
    Vec::from_iter(text.split_whitespace()).join(" ").to_lowercase()
}

/// A certificate or a revocation list, as its issuer has signed it.
pub(super) struct Signed<'a> {
    pub fields: &'a [u8],
    signature: &'a [u8],
    /// What follows it.
    pub rest: &'a [u8],
}

impl<'a> Signed<'a> {
    /// None unless the bytes begin with a complete one.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Signed<'a>> {
        let mut outer = Values(der);
        let mut parts = Values(outer.take(SEQUENCE)?);
        let (fields, _algorithm) = (parts.take(SEQUENCE)?, parts.take(SEQUENCE)?);
        let signature = parts.take(BITS)?.get(1..)?;
        parts.0.is_empty().then_some(Signed { fields, signature, rest: outer.0 })
    }

    /// False also for an algorithm that is not supported, such as SHA-1.
    pub(crate) fn is_by(&self, issuer: &Certificate<'_>) -> bool {
        let signed = wrap(SEQUENCE, &[self.fields]);
        let all = super::config::provider().signature_verification_algorithms.all;
        all.iter().any(|it| it.verify_signature(issuer.key, &signed, self.signature).is_ok())
    }
}

pub(super) struct Certificate<'a> {
    pub signed: Signed<'a>,
    pub is_version_one: bool,
    pub serial: &'a [u8],
    pub issuer: Name,
    pub subject: Name,
    pub encoded_subject: &'a [u8],
    /// When it becomes valid and when it expires, in Unix seconds.
    pub validity_s: (u64, u64),
    pub key: &'a [u8],
    pub key_algorithm: &'a [u8],
    after_key: Values<'a>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let signed = Signed::parse(der)?;
        let mut fields = Values(signed.fields);
        let is_version_one = fields.take(FIRST).is_none_or(|it| it == [INTEGER, 1, 0]);
        let (serial, _algorithm) = (take_serial(&mut fields)?, fields.take(SEQUENCE)?);
        let (issuer, mut validity) = (fields.take(SEQUENCE)?, Values(fields.take(SEQUENCE)?));
        let (subject, mut key) = (fields.take(SEQUENCE)?, Values(fields.take(SEQUENCE)?));
        let key_algorithm = key.take(SEQUENCE)?;
        Some(Certificate {
            signed,
            is_version_one,
            serial,
            issuer: Name::of(issuer),
            subject: Name::of(subject),
            encoded_subject: subject,
            validity_s: (take_time(&mut validity)?, take_time(&mut validity)?),
            key: key.take(BITS)?.get(1..)?,
            key_algorithm,
            after_key: fields,
        })
    }

    /// None if they are malformed.
    pub(crate) fn extensions(&self) -> Option<Vec<Extension<'a>>> {
        let mut fields = self.after_key;
        let _unique_ids = [0x81, 0x82].map(|tag| fields.take(tag));
        let all = take_extensions(&mut Values(fields.take(EXTENSIONS).unwrap_or_default()))?;
        fields.0.is_empty().then_some(all)
    }

    /// The inner None: it has none. The outer one: it has several, or they are malformed.
    pub(crate) fn extension(&self, id: &[u8]) -> Option<Option<&'a [u8]>> {
        let mut all = self.extensions()?.into_iter().filter(|it| it.id == id);
        let first = all.next();
        all.next().is_none().then_some(first.map(|it| it.value))
    }

    /// None if they are malformed.
    pub(crate) fn alternative_names(&self) -> Option<Vec<GeneralName<'a>>> {
        let mut list =
            self.extension(ALTERNATIVE_NAMES)?.map_or(Some(Values(&[])), only_sequence)?;
        let all = Vec::from_iter(std::iter::from_fn(|| list.take_any()));
        list.0.is_empty().then_some(all)
    }

    /// As a root is, and an authority's certificate for its own new key.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// None if it is malformed.
    pub(crate) fn decoded_subject(&self) -> Option<x509_cert::name::Name> {
        x509_cert::name::Name::from_der(&wrap(SEQUENCE, &[self.encoded_subject])).ok()
    }

    pub(crate) fn shown(&self) -> String {
        Name::shown(self.encoded_subject)
    }
}

/// The values in a sequence that nothing follows.
pub(super) fn only_sequence(value: &[u8]) -> Option<Values<'_>> {
    let mut outer = Values(value);
    outer.take(SEQUENCE).filter(|_| outer.0.is_empty()).map(Values)
}

/// Without leading zeros, on whose number some authorities disagree with themselves.
pub(super) fn take_serial<'a>(fields: &mut Values<'a>) -> Option<&'a [u8]> {
    let number = fields.take(INTEGER)?;
    Some(&number[number.iter().take_while(|byte| **byte == 0).count()..])
}

/// In Unix seconds. A time before 1970 is 0.
pub(super) fn take_time(fields: &mut Values<'_>) -> Option<u64> {
    let encoded = TIMES.into_iter().find_map(|tag| Some(wrap(tag, &[fields.take(tag)?])))?;
    Some(x509_cert::time::Time::from_der(&encoded).map_or(0, |it| it.to_unix_duration().as_secs()))
}

pub(super) struct Extension<'a> {
    pub id: &'a [u8],
    pub is_critical: bool,
    pub value: &'a [u8],
}

/// The extensions that follow, if any do. None if they are malformed.
pub(super) fn take_extensions<'a>(fields: &mut Values<'a>) -> Option<Vec<Extension<'a>>> {
    let (mut list, mut all) = (Values(fields.take(SEQUENCE).unwrap_or_default()), Vec::new());
    while !list.0.is_empty() {
        let mut fields = Values(list.take(SEQUENCE)?);
        let (id, critical) = (fields.take(OID)?, fields.take(BOOLEAN));
        let is_critical = critical.is_some_and(|it| it != [0]);
        all.push(Extension { id, is_critical, value: fields.take(OCTETS)? });
    }
    fields.0.is_empty().then_some(all)
}
