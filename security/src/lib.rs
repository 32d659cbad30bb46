//! TLS and SASL, without Kafka's protocol and without a broker.
//!
//! Owns everything that uses a cryptographic library for connections. Callers pass the contents of
//! files, except for Kerberos. Configurations are shared by all shards, and a connection stays on one.

mod pattern;
pub mod sasl;
pub mod tls;

use subtle::ConstantTimeEq;

/// A password or a token. It is never printed, and it is compared in constant time.
#[derive(Clone)]
pub struct Secret(String, Option<std::sync::Arc<sasl::kerberos::Client>>);

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into(), None)
    }

    /// Stands for a keytab or a ticket. The released types of a client have no other place for one,
    /// so a login with this secret uses GSSAPI whatever its [`sasl::Mechanism`]. Its text is empty.
    #[doc(hidden)]
    pub fn of_kerberos(client: sasl::kerberos::Client) -> Secret {
        Secret(String::new(), Some(client.into()))
    }

    #[doc(hidden)]
    pub fn kerberos(&self) -> Option<&sasl::kerberos::Client> {
        self.1.as_deref()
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
pub struct Reloadable<T>(std::sync::Arc<std::sync::RwLock<T>>);

impl<T: Clone> Reloadable<T> {
    pub fn new(value: T) -> Reloadable<T> {
        Reloadable(std::sync::Arc::new(value.into()))
    }

    pub fn current(&self) -> T {
        self.0.read().unwrap_or_else(|poisoned| poisoned.into_inner()).clone()
    }

    pub fn replace(&self, value: T) {
        *self.0.write().unwrap_or_else(|poisoned| poisoned.into_inner()) = value;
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
