//! The constraints of RFC 5280 that webpki lacks: those on directory names, mail addresses and URIs, on policies, and on key usage.
//!
//! The constraints of each authority are checked separately. A malformed or unsupported constraint makes the path invalid. No I/O.

use super::der::{wrap, Values, BITS, FIRST, OID, SEQUENCE};
use super::failure::Refusal;
use super::fields::{Certificate, Name};

pub(super) const NAME_CONSTRAINTS: &[u8] = b"\x55\x1d\x1e";
pub(super) const POLICY_EXTENSIONS: [&[u8]; 4] =
    [POLICIES, POLICY_MAPPINGS, POLICY_CONSTRAINTS, INHIBIT_ANY_POLICY];
const POLICIES: &[u8] = b"\x55\x1d\x20";
const POLICY_MAPPINGS: &[u8] = b"\x55\x1d\x21";
const POLICY_CONSTRAINTS: &[u8] = b"\x55\x1d\x24";
const INHIBIT_ANY_POLICY: &[u8] = b"\x55\x1d\x36";
const ANY_POLICY: &[u8] = b"\x55\x1d\x20\x00";
const ALTERNATIVE_NAMES: &[u8] = b"\x55\x1d\x11";
const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
/// Bits of its first byte.
const DIGITAL_SIGNATURE: u8 = 0x80;
const CERTIFICATE_SIGNING: u8 = 0x04;
const COMMON_NAME: &[u8] = b"\x55\x04\x03";
const MAIL_ATTRIBUTE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01";
/// The tags of these kinds of names, and of `requireExplicitPolicy`.
const MAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const DIRECTORY: u8 = 0xa4;
const URI: u8 = 0x86;
const EXPLICIT_POLICY: u8 = 0x80;

/// A tag and its contents.
type GeneralName<'a> = (u8, &'a [u8]);

/// The path begins with the client's or server's own certificate, and ends with the trusted one.
pub(super) fn enforce(path: &[Certificate<'_>]) -> Result<(), Refusal> {
    for (at, certificate) in path[..path.len() - 1].iter().enumerate() {
        let usage = if at == 0 { DIGITAL_SIGNATURE } else { CERTIFICATE_SIGNING };
        allows(certificate, usage).filter(|it| *it).ok_or(Refusal::KeyUsage)?;
    }
    for (at, authority) in path.iter().enumerate().skip(1) {
        // An authority's certificate for its own new key is exempt.
        let below =
            path[..at].iter().enumerate().filter(|(at, it)| *at == 0 || it.subject != it.issuer);
        for (place, certificate) in below {
            let permits =
                permits(authority, certificate, place == 0).ok_or(Refusal::UnknownConstraint)?;
            permits.then_some(()).ok_or(Refusal::OutsideConstraints)?;
        }
    }
    let has_policy =
        has_required_policy(&path[..path.len() - 1]).ok_or(Refusal::UnknownConstraint)?;
    has_policy.then_some(()).ok_or(Refusal::LacksPolicy)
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

fn only_sequence(value: &[u8]) -> Option<Values<'_>> {
    let mut outer = Values(value);
    outer.take(SEQUENCE).filter(|_| outer.0.is_empty()).map(Values)
}

/// The inner None: it has none. The outer one: it has several, or they are malformed.
fn extension<'a>(certificate: &Certificate<'a>, id: &[u8]) -> Option<Option<&'a [u8]>> {
    let mut all = certificate.extensions()?.into_iter().filter(|it| it.id == id);
    let first = all.next();
    all.next().is_none().then_some(first.map(|it| it.value))
}

fn allows(certificate: &Certificate<'_>, usage: u8) -> Option<bool> {
    let Some(value) = extension(certificate, KEY_USAGE)? else { return Some(true) };
    Some(Values(value).take(BITS)?.get(1)? & usage != 0)
}

fn permits(
    authority: &Certificate<'_>,
    certificate: &Certificate<'_>,
    is_own: bool,
) -> Option<bool> {
    let Some(value) = extension(authority, NAME_CONSTRAINTS)? else { return Some(true) };
    let [permitted, excluded] = subtrees(value)?;
    let subject = wrap(SEQUENCE, &[certificate.encoded_subject]);
    let mut names = Vec::from_iter(
        (!certificate.encoded_subject.is_empty()).then_some((DIRECTORY, &subject[..])),
    );
    names.extend(certificate.subject.values(MAIL_ATTRIBUTE).map(|it| (MAIL, it.as_bytes())));
    let mut others =
        extension(certificate, ALTERNATIVE_NAMES)?.map_or(Some(Values(&[])), only_sequence)?;
    while !others.0.is_empty() {
        names.push(others.take_any()?);
    }
    // As in OpenSSL, if the certificate has no DNS name, a common name that looks like a host name is checked as one.
    let lacks_host = is_own && names.iter().all(|it| it.0 != DNS);
    names.retain(|it| [MAIL, DIRECTORY, URI].contains(&it.0));
    let hosts = certificate
        .subject
        .values(COMMON_NAME)
        .filter(|it| lacks_host && it.contains('.') && is_host(it));
    for (kind, name) in names.into_iter().chain(hosts.map(|it| (DNS, it.as_bytes()))) {
        let verdicts = |bases: &[GeneralName<'_>]| -> Option<Vec<bool>> {
            bases.iter().filter(|it| it.0 == kind).map(|it| is_within(kind, name, it.1)).collect()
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

/// RFC 5280, section 4.2.1.10. An empty base has all names of its kind.
fn is_within(kind: u8, name: &[u8], base: &[u8]) -> Option<bool> {
    if kind == DIRECTORY {
        return Some(
            Name::of(only_sequence(name)?.0).starts_with(&Name::of(only_sequence(base)?.0)),
        );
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

/// Policies have no effect unless an authority requires one (section 6.1). Then all certificates must share one.
fn has_required_policy(path: &[Certificate<'_>]) -> Option<bool> {
    let mut is_required = false;
    for (below, certificate) in path.iter().enumerate() {
        let Some(value) = extension(certificate, POLICY_CONSTRAINTS)? else { continue };
        let skipped = only_sequence(value)?.take(EXPLICIT_POLICY);
        is_required |= skipped
            .is_some_and(|it| !matches!(it, [count @ ..0x80] if usize::from(*count) > below));
    }
    if !is_required {
        return Some(true);
    }
    // None stands for any policy.
    let (mut shared, mut allows_any) = (None::<Vec<&[u8]>>, true);
    for certificate in path.iter().rev() {
        extension(certificate, POLICY_MAPPINGS)?.is_none().then_some(())?;
        let Some(value) = extension(certificate, POLICIES)? else { return Some(false) };
        let mut own = only_sequence(value)?
            .each(SEQUENCE)
            .map(|mut it| it.take(OID))
            .collect::<Option<Vec<_>>>()?;
        if !(allows_any && own.contains(&ANY_POLICY)) {
            own.retain(|it| {
                *it != ANY_POLICY && shared.as_ref().is_none_or(|all| all.contains(it))
            });
            shared = Some(own);
        }
        allows_any &= extension(certificate, INHIBIT_ANY_POLICY)?.is_none();
    }
    Some(shared.is_none_or(|it| !it.is_empty()))
}
