//! Decides which passwords and tokens of the new cluster a restore deletes. Any shard.
//!
//! The new nodes have created the initial user before they knew of the backup. The restored cluster is
//! to have the users that a restart of the old one would have left.

use metadata::access::{Access, Change};
use security::sasl::Mechanism;

use crate::config::SecurityOptions;
use crate::shard::Broker;

/// The changes that take from `new` what `old` lacks.
pub(super) fn surplus(new: &Access, old: &Access, security: &SecurityOptions) -> Vec<Change> {
    // A start would create the initial user in such a cluster, and its operator has no other.
    if old.users.is_empty() && old.decoy_key.is_none() {
        return Vec::new();
    }
    let asked_for = security.initial_user.as_ref().filter(|_| security.creates_user_again);
    let stays = |user: &String| {
        asked_for.is_some_and(|(name, _)| name == user) && !old.users.contains_key(user)
    };
    // A user of the backup may lack a mechanism, for which the initial password would still work.
    let passwords = new.users.iter().filter(|(user, _)| !stays(user)).flat_map(|(user, all)| {
        let lacking = all.iter().filter(|it| old.credential(user, it.hash).is_none());
        lacking.map(|it| Change::RemoveCredential(user.clone(), it.hash))
    });
    let tokens = new.tokens.keys().filter(|id| !old.tokens.contains_key(*id));
    tokens.map(|id| Change::ExpireToken(id.clone(), None)).chain(passwords).collect()
}

/// A warning if the restore deletes users, or their passwords for one mechanism.
pub(super) fn warning(broker: &Broker, old: &Access) -> Option<String> {
    // The settings that count are those of the controller, which may be another node.
    let changes = surplus(broker.image().access(), old, &SecurityOptions::default());
    let losers = changes.into_iter().filter_map(|change| match change {
        Change::RemoveCredential(user, _) => Some(user),
        _ => None,
    });
    let (staying, deleted): (Vec<_>, Vec<_>) = losers.partition(|it| old.users.contains_key(it));
    let Some(deleted) = deleted.first() else {
        let user = staying.first()?;
        let names = old.users[user].iter().map(|it| Mechanism::Scram(it.hash).name());
        return Some(format!(
            "after the restore, {user:?} has a password only for {}: check that sasl_enabled_mechanisms has that, or PLAIN",
            Vec::from_iter(names).join(" and ")
        ));
    };
    Some(format!(
        "the restore deletes the users that its point lacks, such as {deleted:?}, except for an \
         initial user while the controller has initial_user_again: continue as a user of the backup, \
         or with the admin token"
    ))
}

#[cfg(test)]
mod tests {
    use security::sasl::{Credential, Hash};
    use security::Secret;

    use super::*;

    fn with_users(users: &[(&str, Hash)]) -> Access {
        let mut access = Access { decoy_key: Some([1; 16]), ..Access::default() };
        for (user, hash) in users {
            let credential = Credential::of_password(*hash, &Secret::new("p"), [0; 16]);
            access.apply(Change::SetCredential(user.to_string(), credential));
        }
        access
    }

    #[test]
    fn the_initial_password_stays_only_where_a_start_would_create_it() {
        let new = with_users(&[("admin", Hash::Sha512)]);
        let deletes = |old: &Access, creates_user_again| {
            let initial_user = Some(("admin".to_owned(), Secret::new("p")));
            let security =
                SecurityOptions { initial_user, creates_user_again, ..Default::default() };
            !surplus(&new, old, &security).is_empty()
        };
        for (old, expected) in [
            (Access::default(), [false, false]),
            (with_users(&[]), [true, false]),
            (with_users(&[("operator", Hash::Sha512)]), [true, false]),
            (with_users(&[("admin", Hash::Sha256)]), [true, true]),
            (with_users(&[("admin", Hash::Sha512)]), [false, false]),
        ] {
            assert_eq!([false, true].map(|again| deletes(&old, again)), expected, "{old:?}");
        }
    }
}
