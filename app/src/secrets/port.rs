//! The TLS files of one port: its keystore, its truststore and its revocation lists.
//!
//! Each of the three reloads on its own, so that a refused file holds back no other. A revocation file
//! that is partly unreadable adds what it can, and drops nothing. Main thread, then the one that reloads.

use security::tls::{Authorities, Doubt, Expiry, Keystore, Revocations, Unread};
use security::Reloadable;

use super::at;
use super::reload::{Reloader, Watched};
use super::stores::Stores;

pub(super) const RAFT_PORT: &str = "the Raft port";

pub(super) struct Port {
    /// Such as "the admin port".
    pub name: String,
    pub stores: Stores,
    pub loaded: Loaded,
    watched: [(Part, Watched); 3],
    publish: Publish,
}

/// Makes new connections use what is loaded. If that replaces a keystore, it gets the previous one too.
type Publish = Box<dyn Fn(Option<&Keystore>, &Loaded) -> Result<(), String> + Send>;

/// What the port uses now.
#[derive(Clone)]
pub(super) struct Loaded {
    pub keystore: Keystore,
    /// None if the port asks for no certificates.
    pub trusted: Option<Authorities>,
    pub revocations: Revocations,
    /// Of the revocation file.
    pub unread: Vec<Unread>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Revocations,
    Truststore,
    Keystore,
}

/// A port's certificate that is about to be replaced.
pub(super) struct Renewal<'a, T> {
    pub keystore: &'a Keystore,
    pub in_use: T,
}

impl Port {
    /// Reads the files, and returns what `make` makes of them, now and after each change.
    pub(crate) fn open<T: Clone + Send + Sync + 'static>(
        name: String,
        stores: Stores,
        reloader: &mut Reloader,
        make: impl Fn(&Loaded, Option<Renewal<'_, T>>) -> Result<T, String> + Send + 'static,
    ) -> Result<Reloadable<T>, String> {
        let own = Vec::from_iter([&stores.certificates].into_iter().chain(&stores.key).cloned());
        // The truststore precedes the keystore, so that a certificate can arrive together with its authority.
        let watched = [
            (Part::Revocations, Watched::new(Vec::from_iter(stores.revocations.clone()))),
            (Part::Truststore, Watched::new(Vec::from_iter(stores.truststore.clone()))),
            (Part::Keystore, Watched::new(own)),
        ];
        let (keystore, trusted) = (stores.keystore()?, stores.authorities()?);
        let (revocations, unread) = stores.revocations()?;
        // A start has no earlier revocations to keep, so it would admit those in the corrupt part.
        let corrupt = unread.iter().find(|it| it.doubt == Doubt::Corrupt);
        if let Some((path, corrupt)) = stores.revocations.as_ref().zip(corrupt) {
            return Err(at(path, corrupt));
        }
        let loaded = Loaded { keystore, trusted, revocations, unread };
        let own = stores.certificates.clone();
        let value = Reloadable::new(make(&loaded, None).map_err(|why| at(&own, why))?);
        let shared = value.clone();
        let publish = Box::new(move |replaced: Option<&Keystore>, next: &Loaded| {
            let renewal = replaced.map(|keystore| Renewal { keystore, in_use: shared.current() });
            make(next, renewal).map(|new| shared.replace(new)).map_err(|why| at(&own, why))
        });
        reloader.ports.push(Port { name, stores, loaded, watched, publish });
        Ok(value)
    }

    /// Returns whether it has loaded a changed file.
    pub(crate) fn reload(&mut self) -> bool {
        let Port { stores, loaded, watched, publish, .. } = self;
        let mut has_changed = false;
        for (part, files) in watched {
            has_changed |= files.reload(|| {
                let mut next = loaded.clone();
                match part {
                    Part::Revocations => next.read_revocations(stores)?,
                    Part::Truststore => next.read_truststore(stores)?,
                    Part::Keystore => next.keystore = stores.keystore()?,
                }
                publish((*part == Part::Keystore).then_some(&loaded.keystore), &next)?;
                *loaded = next;
                Ok(())
            });
        }
        has_changed
    }
}

impl Loaded {
    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        Expiry::all(&self.keystore, self.trusted.as_ref(), &self.revocations)
    }

    /// Why a node with this truststore and these lists would refuse the certificate now.
    pub(crate) fn refusal(&self, own: &Keystore) -> Option<String> {
        self.trusted.as_ref()?.refusal(own, &self.revocations)
    }

    fn read_truststore(&mut self, stores: &Stores) -> Result<(), String> {
        let all = stores.truststore.as_ref().zip(stores.authorities()?).zip(self.trusted.as_ref());
        let ((path, found), previous) = all.expect("only a file that is set can change");
        let (trusted, gone) = found.replacing(previous);
        for issuer in gone {
            let loss = format!(
                "it no longer has a list of {issuer:?}; those revocations stay until a restart"
            );
            tracing::warn!("{}", at(path, loss));
        }
        self.trusted = Some(trusted);
        Ok(())
    }

    fn read_revocations(&mut self, stores: &Stores) -> Result<(), String> {
        let path = stores.revocations.as_ref().expect("only a file that is set can change");
        let (mut found, unread) = stores.revocations()?;
        if let Some(part) = unread.iter().find(|it| it.doubt != Doubt::None) {
            let reason = at(path, part);
            tracing::warn!("the previous file stays in use: {reason}; what can be read is added");
            found = self.revocations.with(&found);
        }
        for issuer in self.revocations.lacking_in(&found, None) {
            let loss = format!("it no longer has a list of {issuer:?}, so those revocations end");
            tracing::warn!("{}", at(path, loss));
        }
        (self.revocations, self.unread) = (found, unread);
        Ok(())
    }
}
