//! The constraints of RFC 5280 that webpki lacks: those on directory names, mail addresses and URIs, on policies, and on key usage.
//!
//! The constraints of each authority are checked separately. A malformed or unsupported constraint makes the path invalid. No I/O.

use std::net::IpAddr;

use super::anchors::Side;
use super::certificate_policies::has_required_policy;
use super::der::{wrap, Values, BITS, FIRST, SEQUENCE};
use super::failure::Refusal;
use super::fields::{only_sequence, Certificate, GeneralName, Name, COMMON_NAME, DNS};

pub(super) const NAME_CONSTRAINTS: &[u8] = b"\x55\x1d\x1e";
const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
/// Bits of its first byte.
const DIGITAL_SIGNATURE: u8 = 0x80;
const CERTIFICATE_SIGNING: u8 = 0x04;
const NETSCAPE_TYPE: &[u8] = b"\x60\x86\x48\x01\x86\xf8\x42\x01\x01";
/// Bits of its first byte.
const NETSCAPE_CLIENT: u8 = 0x80;
const NETSCAPE_SERVER: u8 = 0x40;
const MAIL_ATTRIBUTE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01";
/// The tags of these kinds of names.
const MAIL: u8 = 0x81;
const DIRECTORY: u8 = 0xa4;
const URI: u8 = 0x86;
const ADDRESS: u8 = 0x87;

/// The path begins with the client's or server's own certificate, and ends with the trusted one.
/// `common_host` is the host name that is accepted because it is the common name.
pub(super) fn enforce(
    path: &[Certificate<'_>],
    side: Side,
    common_host: Option<&str>,
) -> Result<(), Refusal> {
    let trusted = path.len() - 1;
    for (at, certificate) in path.iter().enumerate() {
        let usage = if at == 0 { DIGITAL_SIGNATURE } else { CERTIFICATE_SIGNING };
        allows(certificate, KEY_USAGE, usage).then_some(()).ok_or(Refusal::KeyUsage)?;
    }
    let usage = if side == Side::Client { NETSCAPE_CLIENT } else { NETSCAPE_SERVER };
    allows(&path[0], NETSCAPE_TYPE, usage).then_some(()).ok_or(Refusal::NetscapeType)?;
    let demand = |verdict: Option<bool>, refusal| {
        verdict.ok_or(Refusal::UnknownConstraint)?.then_some(()).ok_or(refusal)
    };
    for at in 1..path.len() {
        let verdict = permits(&path[at], &path[..at], at == trusted, common_host);
        demand(verdict, Refusal::OutsideConstraints)?;
    }
    demand(has_required_policy(&path[..trusted]), Refusal::LacksPolicy)
}

/// The value of name constraints without those that [`enforce`] has. The inner None: nothing is left.
pub(super) fn left_to_webpki(value: &[u8]) -> Option<Option<Vec<u8>>> {
    let mut lists = Vec::new();
    for (tag, bases) in [FIRST, FIRST + 1].into_iter().zip(subtrees(value)?) {
        let left = bases.iter().filter(|it| ![MAIL, DIRECTORY, URI].contains(&it.0));
        let left =
            Vec::from_iter(left.flat_map(|(kind, it)| wrap(SEQUENCE, &[&wrap(*kind, &[it])])));
        if !left.is_empty() {
            lists.extend(wrap(tag, &[&left]));
        }
    }
    Some((!lists.is_empty()).then(|| wrap(SEQUENCE, &[&lists])))
}

/// The permitted and the excluded ones. None also if one has a minimum or a maximum.
fn subtrees(value: &[u8]) -> Option<[Vec<GeneralName<'_>>; 2]> {
    let (mut lists, mut both) = (only_sequence(value)?, [Vec::new(), Vec::new()]);
    for (tag, bases) in [FIRST, FIRST + 1].into_iter().zip(&mut both) {
        let mut list = Values(lists.take(tag).unwrap_or_default());
        while !list.0.is_empty() {
            let mut subtree = Values(list.take(SEQUENCE)?);
            bases.push(subtree.take_any().filter(|_| subtree.0.is_empty())?);
        }
    }
    lists.0.is_empty().then_some(both)
}

/// Whether the certificate lacks the extension, or has that bit in it.
fn allows(certificate: &Certificate<'_>, id: &[u8], bit: u8) -> bool {
    let has_bit =
        |value| Values(value).take(BITS).and_then(|it| it.get(1)).is_some_and(|it| it & bit != 0);
    certificate.extension(id).is_some_and(|it| it.is_none_or(has_bit))
}

fn permits(
    authority: &Certificate<'_>,
    below: &[Certificate<'_>],
    is_trusted: bool,
    common_host: Option<&str>,
) -> Option<bool> {
    let Some(value) = authority.extension(NAME_CONSTRAINTS)? else { return Some(true) };
    let [permitted, excluded] = subtrees(value)?;
    let mut names = names_of(&below[0])?;
    for certificate in below[1..].iter().filter(|it| !it.is_self_issued()) {
        names.extend(names_of(certificate)?);
    }
    names.extend(common_host.map(|it| (DNS, it.trim_end_matches('.').into())));
    // Java ignores the constraints of a trusted authority, so it admits a user such as `CN=jane.doe`.
    if !is_trusted {
        names.extend(hosts_in_subject(&below[0])?);
    }
    for (kind, name) in &names {
        let verdicts = |bases: &[GeneralName<'_>]| -> Option<Vec<bool>> {
            bases.iter().filter(|it| it.0 == *kind).map(|it| is_within(*kind, name, it.1)).collect()
        };
        let permitting = verdicts(&permitted)?;
        if verdicts(&excluded)?.contains(&true)
            || !(permitting.is_empty() || permitting.contains(&true))
        {
            return Some(false);
        }
    }
    Some(true)
}

/// Those that webpki does not check, each with its kind.
fn names_of(certificate: &Certificate<'_>) -> Option<Vec<(u8, Vec<u8>)>> {
    let mut names = certificate.alternative_names()?;
    names.retain(|it| [MAIL, DIRECTORY, URI].contains(&it.0));
    // Java skips these beside alternative names. They are part of the principal, so OpenSSL's rule applies.
    names.extend(certificate.subject.values(MAIL_ATTRIBUTE).map(|it| (MAIL, it.as_bytes())));
    let subject = Some(certificate.encoded_subject).filter(|it| !it.is_empty());
    let subject = subject.map(|it| (DIRECTORY, wrap(SEQUENCE, &[it])));
    Some(names.into_iter().map(|(kind, it)| (kind, it.to_vec())).chain(subject).collect())
}

/// The common names that are an address or a host name with a dot, unless there is an alternative name of that kind.
fn hosts_in_subject(certificate: &Certificate<'_>) -> Option<Vec<(u8, Vec<u8>)>> {
    let others = certificate.alternative_names()?;
    let hosts = certificate.subject.values(COMMON_NAME).filter_map(|name| match name.parse() {
        Ok(IpAddr::V4(it)) => Some((ADDRESS, it.octets().to_vec())),
        Ok(IpAddr::V6(it)) => Some((ADDRESS, it.octets().to_vec())),
        // Java takes no name with an underscore for that of a host.
        Err(_) => {
            (is_host(name) && name.contains('.') && !name.contains('_')).then(|| (DNS, name.into()))
        }
    });
    Some(hosts.filter(|(kind, _)| others.iter().all(|it| it.0 != *kind)).collect())
}

/// RFC 5280, section 4.2.1.10. An empty base has all names of its kind.
fn is_within(kind: u8, name: &[u8], base: &[u8]) -> Option<bool> {
    if kind == DIRECTORY {
        return Some(
            Name::of(only_sequence(name)?.0).starts_with(&Name::of(only_sequence(base)?.0)),
        );
    }
    if kind == ADDRESS {
        let (network, mask) = base.split_at(base.len() / 2);
        let mut bytes = name.iter().zip(network).zip(mask);
        let is_inside = bytes.all(|((name, network), mask)| (name ^ network) & mask == 0);
        return Some(base.len() == 2 * name.len() && is_inside);
    }
    let [name, base] = [name, base].map(|it| String::from_utf8_lossy(it).to_ascii_lowercase());
    let host = match kind {
        _ if base.is_empty() => return Some(true),
        DNS => {
            return Some(
                name == base || name.ends_with(&format!(".{}", base.trim_start_matches('.'))),
            )
        }
        MAIL if base.contains('@') => return Some(name == base),
        MAIL => name.rsplit_once('@')?.1,
        _ => {
            let (scheme, rest) = name.split_once(':')?;
            let authority = rest
                .strip_prefix("//")
                .filter(|_| !scheme.is_empty())?
                .split(['/', '?', '#'])
                .next()?;
            authority.rsplit('@').next()?.split(':').next()?
        }
    };
    // Any other spelling, such as an escape or a final dot, could avoid an exclusion.
    is_host(host).then(|| if base.starts_with('.') { host.ends_with(&base) } else { host == base })
}

fn is_host(text: &str) -> bool {
    let is_legal = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
    text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_legal))
}
