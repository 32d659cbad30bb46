//! When the certificates and revocation lists of a port expire, and from when that deserves a warning.
//!
//! Health, the metrics, `config check` and `doctor` all ask here. The time is an argument. Pure.

use std::time::Duration;

use super::fields::Certificate;
use super::{Authorities, Keystore, Revocations};

/// The earliest warning, however long something lives.
const NOTICE_MAX_S: u64 = 30 * 86_400;
/// A certificate is due in the last fifth of its life. cert-manager, certbot and step renew when a
/// third is left, and SPIRE at half, so a certificate that they renew on schedule never is.
const CERTIFICATE_SHARE: u64 = 5;
/// A list is due later, because its successor appears later: at Vault when a sixth of its life is left,
/// and at Microsoft's authority an eleventh. An overdue list locks nobody out.
const LIST_SHARE: u64 = 12;
/// A larger truststore is a bundle of public authorities, some of which have always expired. There only
/// the issuers of the own chain are ever due, or the warning would never end, and hide the next one.
const OWN_AUTHORITIES_MAX: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiring {
    /// Of a keystore.
    Certificate,
    /// Of a truststore.
    Authority,
    RevocationList,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub what: Expiring,
    /// The issuer, for a list.
    pub subject: String,
    /// In Unix seconds.
    pub expires_s: u64,
    /// From when it should be renewed. None if its renewal is loaded too, or is not up to the operator.
    due_s: Option<u64>,
}

impl Expiry {
    /// Everything that a port has loaded, with the earliest expiry first. Only a port with a truststore
    /// uses the lists.
    pub fn all(own: &Keystore, trusted: Option<&Authorities>, lists: &Revocations) -> Vec<Expiry> {
        Expiry::of(Some(own), trusted, lists)
    }

    /// The same for a client, which need not have a certificate.
    pub(super) fn of(
        own: Option<&Keystore>,
        trusted: Option<&Authorities>,
        lists: &Revocations,
    ) -> Vec<Expiry> {
        let of = |what, it: &Certificate<'_>| Expiry::new(what, it.shown(), it.validity_s);
        let own = Vec::from_iter(own.into_iter().flat_map(Keystore::parsed));
        let mut all = Vec::from_iter(own.iter().map(|it| of(Expiring::Certificate, it)));
        let issuers = Vec::from_iter(own.into_iter().map(|it| it.issuer));
        if let Some(trusted) = trusted {
            let authorities = Vec::from_iter(trusted.parsed());
            for old in &authorities {
                let expiry = of(Expiring::Authority, old);
                let is_renewed = authorities.iter().any(|new| {
                    (&new.subject, new.key) == (&old.subject, old.key)
                        && new.validity_s.1 > old.validity_s.1
                });
                let matters =
                    authorities.len() <= OWN_AUTHORITIES_MAX || issuers.contains(&old.subject);
                all.push(Expiry {
                    due_s: expiry.due_s.filter(|_| matters && !is_renewed),
                    ..expiry
                });
            }
            for list in trusted.revocations.with(lists).lists.into_values() {
                let validity_s = list.next_update_s.map(|until_s| (list.issued_s, until_s));
                all.extend(
                    validity_s.map(|it| Expiry::new(Expiring::RevocationList, list.issuer, it)),
                );
            }
        }
        all.sort_by_key(|it| it.expires_s);
        all.dedup();
        all
    }

    fn new(what: Expiring, subject: String, (from_s, expires_s): (u64, u64)) -> Expiry {
        let share = if what == Expiring::RevocationList { LIST_SHARE } else { CERTIFICATE_SHARE };
        let notice_s = NOTICE_MAX_S.min(expires_s.saturating_sub(from_s) / share);
        Expiry { what, subject, expires_s, due_s: Some(expires_s - notice_s) }
    }

    pub fn is_due(&self, now_s: u64) -> bool {
        self.due_s.is_some_and(|due_s| due_s <= now_s)
    }

    /// A sentence without a full stop.
    pub fn describe(&self, now_s: u64) -> String {
        let what = match self.what {
            Expiring::Certificate => "the certificate",
            Expiring::Authority => "the trusted certificate",
            Expiring::RevocationList => "the revocation list of",
        };
        let verb = if self.expires_s < now_s { "expired" } else { "expires" };
        let time =
            x509_cert::der::DateTime::from_unix_duration(Duration::from_secs(self.expires_s));
        let time = time.map(|it| it.to_string()).unwrap_or_default();
        format!("{what} {:?} {verb} at {time}", self.subject)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notice_follows_the_lifetime_up_to_a_month() {
        const HOUR_S: u64 = 3600;
        for (what, lifetime_h, quiet_h, due_h) in [
            (Expiring::Certificate, 24, 8, 4),
            (Expiring::Certificate, 90 * 24, 30 * 24, 18 * 24),
            (Expiring::Authority, 3650 * 24, 31 * 24, 30 * 24),
            (Expiring::RevocationList, 72, 12, 6),
        ] {
            let expiry = Expiry::new(what, String::new(), (0, lifetime_h * HOUR_S));
            let is_due = |left_h| expiry.is_due((lifetime_h - left_h) * HOUR_S);
            assert_eq!([quiet_h, due_h, 0].map(is_due), [false, true, true], "{lifetime_h} hours");
        }
    }
}
