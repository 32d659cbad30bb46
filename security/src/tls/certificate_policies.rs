//! Whether a path has a certificate policy, if one of its authorities requires that (RFC 5280, section 6.1).
//!
//! As in Java, any policy will do. So the last level of the RFC's tree is enough: the set of policies that the
//! next certificate may name. Pure.

use std::collections::BTreeSet;

use super::der::{Values, INTEGER, OID, SEQUENCE};
use super::fields::{only_sequence, Certificate};

pub(super) const POLICY_EXTENSIONS: [&[u8]; 4] = [POLICIES, MAPPINGS, CONSTRAINTS, INHIBIT_ANY];
const POLICIES: &[u8] = b"\x55\x1d\x20";
const MAPPINGS: &[u8] = b"\x55\x1d\x21";
const CONSTRAINTS: &[u8] = b"\x55\x1d\x24";
const INHIBIT_ANY: &[u8] = b"\x55\x1d\x36";
const ANY: &[u8] = b"\x55\x1d\x20\x00";
/// The tags of the two policy constraints.
const REQUIRE_EXPLICIT: u8 = 0x80;
const INHIBIT_MAPPING: u8 = 0x81;

type Policies<'a> = BTreeSet<&'a [u8]>;

/// The path begins with the client's or server's own certificate, and lacks the trusted one. None if a
/// constraint is malformed. Malformed policies or mappings count as no policy.
pub(super) fn has_required_policy(path: &[Certificate<'_>]) -> Option<bool> {
    let mut expected = Policies::from([ANY]);
    // The number of certificates after which a policy is required, mappings end, and `anyPolicy` ends.
    let [mut explicit, mut mapping, mut any] = [usize::MAX; 3];
    for (at, certificate) in path.iter().enumerate().rev() {
        let is_exempt = at > 0 && certificate.is_self_issued();
        expected = valid(certificate, &expected, any > 0 || is_exempt).unwrap_or_default();
        if at > 0 {
            expected = mapped(certificate, expected, mapping > 0).unwrap_or_default();
        }
        if !is_exempt {
            [explicit, mapping, any] = [explicit, mapping, any].map(|it| it.saturating_sub(1));
        }
        if let Some(value) = certificate.extension(CONSTRAINTS)? {
            let mut fields = only_sequence(value)?;
            explicit = explicit.min(fields.take(REQUIRE_EXPLICIT).map_or(Some(usize::MAX), count)?);
            mapping = mapping.min(fields.take(INHIBIT_MAPPING).map_or(Some(usize::MAX), count)?);
            fields.0.is_empty().then_some(())?;
        }
        if let Some(value) = certificate.extension(INHIBIT_ANY)? {
            any = any.min(count(Values(value).take(INTEGER)?)?);
        }
    }
    Some(explicit > 0 || !expected.is_empty())
}

/// Those of the certificate that its issuer expects.
fn valid<'a>(
    certificate: &Certificate<'a>,
    expected: &Policies<'a>,
    allows_any: bool,
) -> Option<Policies<'a>> {
    let list = only_sequence(certificate.extension(POLICIES)??)?.each(SEQUENCE);
    let mut own = list.map(|mut it| it.take(OID)).collect::<Option<Policies<'a>>>()?;
    let has_any = own.remove(ANY);
    own.retain(|it| expected.contains(ANY) || expected.contains(it));
    if has_any && allows_any {
        own.extend(expected.iter().copied());
    }
    Some(own)
}

/// The names that these policies have below the authority.
fn mapped<'a>(
    authority: &Certificate<'a>,
    valid: Policies<'a>,
    allows_mapping: bool,
) -> Option<Policies<'a>> {
    let Some(value) = authority.extension(MAPPINGS)? else { return Some(valid) };
    let (mut kept, mut added) = (valid.clone(), Policies::new());
    for mut pair in only_sequence(value)?.each(SEQUENCE) {
        let mut take = || pair.take(OID).filter(|it| *it != ANY);
        let (above, below) = (take()?, take()?);
        kept.remove(above);
        if allows_mapping && (valid.contains(above) || valid.contains(ANY)) {
            added.insert(below);
        }
    }
    kept.extend(added);
    Some(kept)
}

/// None if the integer is negative or empty.
fn count(integer: &[u8]) -> Option<usize> {
    let append = |sum: usize, byte: &u8| sum.saturating_mul(256).saturating_add((*byte).into());
    (*integer.first()? < 0x80).then(|| integer.iter().fold(0, append))
}
