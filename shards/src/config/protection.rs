//! The security settings that [`SecurityOptions`] has no field for. All shards share them.

use std::collections::BTreeMap;
use std::sync::Arc;

use security::sasl::kerberos;
use security::tls::Acceptor;
use security::{Reloadable, Secret};

use super::SecurityOptions;

/// Under the strict profile, our commands and the console refuse a shorter password.
pub const PASSWORD_MIN_CHARS: u8 = 12;

#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// `security_profile = "strict"`.
    pub is_strict: bool,
    /// It replaces [`SecurityOptions::admin_token`].
    pub admin_token: Option<Reloadable<Secret>>,
    pub metrics_tls: Option<Reloadable<Acceptor>>,
    /// By the name of each listener that offers GSSAPI.
    pub kerberos: BTreeMap<String, Arc<kerberos::Service>>,
    /// The claim of an OAuth token that lists its user's groups.
    pub groups_claim: Option<String>,
}

impl Protection {
    /// The default, unless the process has given [`rt::Shard::common`] another one before the start.
    pub fn of(shard: &rt::Shard) -> Arc<Protection> {
        shard.common(Arc::default)
    }

    pub fn admin_token(&self, security: &SecurityOptions) -> Option<Secret> {
        self.admin_token.as_ref().map(Reloadable::current).or_else(|| security.admin_token.clone())
    }
}
