//! Revoked certificates: the entries of all revocation lists that were read (RFC 5280, section 5).
//!
//! A list can only take trust away, and comes from the operator. So every entry counts, whatever the
//! list's signature, dates, scope and extensions are, and a list that is overdue or missing locks
//! nobody out. An entry names an issuer and a serial number, so authorities with the same name share
//! their lists. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::der::{Values, FIRST, INTEGER, SEQUENCE};
use super::fields::{take_extensions, take_serial, take_time};
use super::fields::{Certificate, Extension, Name, Signed};
use super::parts::{parts, Content, Doubt, Part, Unread};
use super::Authorities;

const REASON: &[u8] = &[0x55, 0x1d, 21];
const DELTA_INDICATOR: &[u8] = &[0x55, 0x1d, 27];
const DISTRIBUTION_POINT: &[u8] = &[0x55, 0x1d, 28];
const CERTIFICATE_ISSUER: &[u8] = &[0x55, 0x1d, 29];
const AUTHORITY_KEY: &[u8] = &[0x55, 0x1d, 35];
const UNDERSTOOD: [&[u8]; 5] =
    [REASON, DELTA_INDICATOR, DISTRIBUTION_POINT, CERTIFICATE_ISSUER, AUTHORITY_KEY];
/// The reason with which a delta list ends a certificate's suspension.
const REMOVE_FROM_CRL: &[u8] = &[0x0a, 1, 8];
const DIRECTORY_NAME: u8 = FIRST + 4;

/// Serial numbers by issuer.
type Entries = BTreeMap<Name, BTreeSet<Vec<u8>>>;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Revocations {
    revoked: Arc<Entries>,
    /// The entries with [`REMOVE_FROM_CRL`]. They revoke nothing, and cancel no entry of another list.
    released: Arc<Entries>,
    /// The newest complete list of each scope.
    pub(super) lists: BTreeMap<Scope, List>,
}

/// A list succeeds another one if these are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope {
    issuer: Name,
    is_delta: bool,
    /// The values of the extensions, or nothing.
    distribution_point: Vec<u8>,
    authority_key: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct List {
    der: Arc<[u8]>,
    pub issuer: String,
    pub issued_s: u64,
    pub next_update_s: Option<u64>,
    /// An indirect list also has entries for these issuers.
    others: BTreeSet<Name>,
    has_unknown_critical: bool,
}

impl Revocations {
    /// Takes all entries that can be read, also from a list that breaks off.
    pub fn read(file: &[u8]) -> (Revocations, Vec<Unread>) {
        let mut all = Revocations::default();
        let unread = Vec::from_iter(parts(file).iter().filter_map(|part| all.add_part(part)));
        (all, unread)
    }

    /// Whether there is neither a list nor an entry.
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty() && self.revoked.is_empty()
    }

    /// The entries of both.
    pub fn with(&self, other: &Revocations) -> Revocations {
        if self.is_empty() {
            return other.clone();
        }
        let mut all = self.clone();
        let pairs = [(&mut all.revoked, &other.revoked), (&mut all.released, &other.released)];
        for (entries, more) in pairs {
            for (issuer, serials) in more.iter() {
                Arc::make_mut(entries).entry(issuer.clone()).or_default().extend(serials.clone());
            }
        }
        other.lists.iter().for_each(|(scope, list)| all.keep_newer(scope.clone(), list.clone()));
        all
    }

    /// The entries and lists of the issuers that have no list in `other`.
    pub(super) fn without_issuers_of(&self, other: &Revocations) -> Revocations {
        let is_kept = |issuer: &Name| other.lists.keys().all(|it| it.issuer != *issuer);
        let mut kept = self.clone();
        kept.lists
            .retain(|scope, _| is_kept(&scope.issuer) && self.revoked.contains_key(&scope.issuer));
        for entries in [&mut kept.revoked, &mut kept.released] {
            Arc::make_mut(entries).retain(|issuer, _| is_kept(issuer));
        }
        kept
    }

    pub(super) fn revokes(&self, certificate: &Certificate<'_>) -> bool {
        self.revoked.get(&certificate.issuer).is_some_and(|it| it.contains(certificate.serial))
    }

    pub(super) fn add_part(&mut self, part: &Part) -> Option<Unread> {
        let (doubt, consequence) = match &part.content {
            Content::List(der) => match self.add_list(der) {
                Some(()) => return None,
                None => (Doubt::Corrupt, "which is malformed; fetch it again"),
            },
            Content::Malformed(_, der) | Content::Cut(_, der) | Content::Binary(der) => {
                self.add_list(der);
                (Doubt::Corrupt, "which may hide revocations; fetch the lists again")
            }
            Content::Remains { .. } => {
                (Doubt::Corrupt, "which may hide revocations; restore that line")
            }
            Content::Other(_) | Content::Text => {
                (Doubt::Unknown, "which is not read; check that no list is missing, and remove it")
            }
            Content::Certificate(..) | Content::Key(..) => {
                (Doubt::None, "which revokes nothing; remove it")
            }
        };
        Some(part.unread(doubt, consequence))
    }

    /// None if the list is incomplete or malformed. The entries before the fault are added anyway.
    fn add_list(&mut self, der: &[u8]) -> Option<()> {
        let mut fields = Values(der).enter(SEQUENCE)?.enter(SEQUENCE)?;
        // `openssl ca` writes version 1 by default, which has no such field.
        let (_version, _algorithm) = (fields.take(INTEGER), fields.take(SEQUENCE)?);
        let (encoded_issuer, issued_s) = (fields.take(SEQUENCE)?, take_time(&mut fields)?);
        let mut list = List {
            der: der.into(),
            issuer: Name::shown(encoded_issuer),
            issued_s,
            next_update_s: take_time(&mut fields),
            others: BTreeSet::new(),
            has_unknown_critical: false,
        };
        let issuer = Name::of(encoded_issuer);
        self.add_entries(fields.enter(SEQUENCE).unwrap_or_default(), issuer.clone(), &mut list)?;
        let extensions = take_extensions(&mut Values(fields.take(FIRST).unwrap_or_default()))?;
        Signed::parse(der).filter(|_| fields.0.is_empty())?;
        list.has_unknown_critical |= extensions.iter().any(is_unknown_critical);
        let value = |id| extensions.iter().find(|it| it.id == id).map(|it| it.value.to_vec());
        let scope = Scope {
            issuer,
            is_delta: value(DELTA_INDICATOR).is_some(),
            distribution_point: value(DISTRIBUTION_POINT).unwrap_or_default(),
            authority_key: value(AUTHORITY_KEY).unwrap_or_default(),
        };
        self.keep_newer(scope, list);
        Some(())
    }

    fn add_entries(
        &mut self,
        mut all: Values<'_>,
        mut issuer: Name,
        list: &mut List,
    ) -> Option<()> {
        while !all.0.is_empty() {
            let mut entry = Values(all.take(SEQUENCE)?);
            let (serial, _revoked_s) = (take_serial(&mut entry)?, take_time(&mut entry)?);
            let extensions = take_extensions(&mut entry)?;
            list.has_unknown_critical |= extensions.iter().any(is_unknown_critical);
            // The issuer that one entry names holds for the following ones too (section 5.3.3).
            if let Some(named) = extensions.iter().find(|it| it.id == CERTIFICATE_ISSUER) {
                let mut names = Values(named.value).enter(SEQUENCE)?;
                let (_, name) = std::iter::from_fn(|| names.take_any())
                    .find(|(tag, _)| *tag == DIRECTORY_NAME)?;
                issuer = Name::of(Values(name).take(SEQUENCE)?);
                list.others.insert(issuer.clone());
            }
            let is_released =
                extensions.iter().any(|it| (it.id, it.value) == (REASON, REMOVE_FROM_CRL));
            let entries = if is_released { &mut self.released } else { &mut self.revoked };
            Arc::make_mut(entries).entry(issuer.clone()).or_default().insert(serial.to_vec());
        }
        Some(())
    }

    fn keep_newer(&mut self, scope: Scope, list: List) {
        let age = |it: &List| (it.issued_s, it.next_update_s);
        if self.lists.get(&scope).is_none_or(|kept| age(kept) <= age(&list)) {
            self.lists.insert(scope, list);
        }
    }
}

fn is_unknown_critical(extension: &Extension<'_>) -> bool {
    extension.is_critical && !UNDERSTOOD.contains(&extension.id)
}

/// What an operator should know about the lists. Each sentence leaves out the file's name.
impl Revocations {
    /// The lists that may not do what they were meant to, on the ports with these truststores.
    pub fn doubts(&self, truststores: &[&Authorities]) -> Vec<String> {
        let trusted = Vec::from_iter(truststores.iter().flat_map(|it| it.parsed()));
        let doubt = |(scope, list): (&Scope, &List)| {
            let doubts = self.doubts_of(scope, list, &trusted).into_iter();
            Vec::from_iter(doubts.map(|doubt| format!("the list of {:?} {doubt}", list.issuer)))
        };
        self.lists.iter().flat_map(doubt).collect()
    }

    fn doubts_of(
        &self,
        scope: &Scope,
        list: &List,
        trusted: &[Certificate<'_>],
    ) -> Vec<&'static str> {
        let covers = |name: &Name| *name == scope.issuer || list.others.contains(name);
        let signed = Signed::parse(&list.der).expect("only complete lists are kept");
        let namesakes = Vec::from_iter(trusted.iter().filter(|it| it.subject == scope.issuer));
        let has_base = self.lists.keys().any(|it| it.issuer == scope.issuer && !it.is_delta);
        let stays_suspended =
            (self.released.get(&scope.issuer).zip(self.revoked.get(&scope.issuer)))
                .is_some_and(|(released, revoked)| !released.is_disjoint(revoked));
        let all = [
            (
                !trusted.iter().any(|it| covers(&it.subject) || covers(&it.issuer)),
                "is from an authority that no truststore has, so it has no effect unless clients \
                 send that authority in their chains; remove it, or add the authority",
            ),
            (
                !namesakes.is_empty() && !namesakes.iter().any(|it| signed.is_by(it)),
                "is damaged, signed with SHA-1, or from another authority than the trusted one of \
                 that name; its entries count, but check that it is the right list",
            ),
            (
                scope.is_delta && !has_base,
                "is a delta list, and the earlier revocations are missing; add its base list",
            ),
            (
                scope.is_delta && stays_suspended,
                "releases a certificate that another list revokes; it stays revoked until you \
                 replace that list",
            ),
            (
                list.has_unknown_critical,
                "has an unknown critical extension, which is ignored; its entries count",
            ),
        ];
        all.into_iter().filter(|(applies, _)| *applies).map(|(_, doubt)| doubt).collect()
    }

    /// The issuers that revoke something here, and have no list in `other`. With `trusted`, only those
    /// that it has.
    pub fn lacking_in(&self, other: &Revocations, trusted: Option<&Authorities>) -> Vec<String> {
        let is_trusted =
            |name: &Name| trusted.is_none_or(|it| it.parsed().any(|it| it.subject == *name));
        let mut issuers = Vec::new();
        for (Scope { issuer, .. }, list) in &self.lists {
            let has_list = other.lists.keys().any(|it| it.issuer == *issuer);
            if self.revoked.contains_key(issuer) && !has_list && is_trusted(issuer) {
                issuers.push(list.issuer.clone());
            }
        }
        issuers.dedup();
        issuers
    }
}
