//! TLS and SASL, without Kafka's protocol and without a broker.
//!
//! Owns everything that uses a cryptographic library for connections. Callers pass the contents of
//! files, except for Kerberos. Configurations are shared by all shards, and a connection stays on one.

mod pattern;
pub mod sasl;
pub mod tls;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use subtle::ConstantTimeEq;

/// A password or a token. It is never printed, and it is compared in constant time.
#[derive(Clone)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into())
    }

    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        self.0.as_bytes().ct_eq(other.0.as_bytes()).into()
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(not shown)")
    }
}

/// A value that all shards read, and that is replaced when its file changes.
pub struct Reloadable<T>(Arc<Versioned<T>>);

struct Versioned<T> {
    value: RwLock<T>,
    /// It rises after each replacement.
    version: AtomicU64,
}

impl<T: Clone> Reloadable<T> {
    pub fn new(value: T) -> Reloadable<T> {
        Reloadable(Arc::new(Versioned { value: value.into(), version: 1.into() }))
    }

    pub fn current(&self) -> T {
        self.0.value.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn replace(&self, value: T) {
        *self.0.value.write().unwrap_or_else(PoisonError::into_inner) = value;
        self.0.version.fetch_add(1, Ordering::Release);
    }

    /// Never 0. Asking for it takes no lock.
    fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }
}

impl<T> Clone for Reloadable<T> {
    fn clone(&self) -> Self {
        Reloadable(self.0.clone())
    }
}

impl<T> std::fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(not shown)")
    }
}
