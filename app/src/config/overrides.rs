//! TLS and SASL options for one listener: `listener.name.NAME.OPTION`, as in Kafka.
//!
//! An override replaces the option of that name on its listener, whichever source has set either. Store passwords
//! are added instead, because each is tried on every file.

use super::listeners::Listener;
use super::{reading, registry, Config, Key, Mistake, Origin, Resolver, Security, Target, Value};

pub(crate) const OPTIONS: [&str; 20] = [
    "ssl_keystore_location",
    "ssl_key_location",
    "ssl_keystore_password",
    "ssl_keystore_password_file",
    "ssl_key_password",
    "ssl_key_password_file",
    "ssl_truststore_location",
    "ssl_truststore_password",
    "ssl_truststore_password_file",
    "ssl_client_auth",
    "ssl_principal_mapping_rules",
    "ssl_enabled_protocols",
    "ssl_cipher_suites",
    "ssl_crl_location",
    "sasl_enabled_mechanisms",
    "sasl_kerberos_service_name",
    "sasl_kerberos_keytab",
    "sasl_kerberos_principal",
    "sasl_kerberos_principal_to_local_rules",
    REAUTH,
];

const REAUTH: &str = "connections_max_reauth_ms";
/// Kafka puts one of these after the listener's name, where a setting belongs to a mechanism.
const MECHANISMS: [&str; 5] =
    ["_plain", "_scram_sha_256", "_scram_sha_512", "_oauthbearer", "_gssapi"];

#[derive(Clone)]
pub(crate) struct Override {
    /// In the form of [`plain`].
    listener: String,
    pub key: &'static Key,
    pub value: Value,
    pub origin: Origin,
}

/// The listener and the option in a name. Dots, dashes and underscores are alike, and case does not matter.
pub(crate) fn split(name: &str, options: &[&str]) -> Option<(String, &'static Key)> {
    let name = plain(name);
    let rest = name.strip_prefix("listener_name_")?;
    options.iter().find_map(|option| {
        let listener = rest.strip_suffix(option)?.strip_suffix('_')?;
        Some((listener.to_owned(), registry::find(option)?))
    })
}

/// Whether what [`split`] returns as the listener is this one, with or without a mechanism.
pub(crate) fn names(prefix: &str, listener: &str) -> bool {
    let rest = prefix.strip_prefix(&plain(listener));
    rest.is_some_and(|rest| rest.is_empty() || MECHANISMS.contains(&rest))
}

/// A name in lower case, with an underscore for each separator.
pub(crate) fn plain(name: &str) -> String {
    name.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_")
}

impl Resolver {
    /// Replaces an earlier override of this option on this listener.
    pub(super) fn choose_override(
        &mut self,
        (listener, key): (String, &'static Key),
        text: &str,
        origin: Origin,
        is_exact: bool,
    ) {
        let name = format!("listener.name.{listener}.{}", key.name);
        let read = reading::read(key, text, is_exact, &self.environment);
        self.unmet.extend(read.doubt.map(|doubt| format!("{origin}: `{name}`: {doubt}")));
        self.overrides.retain(|it| it.name() != name);
        match key.kind.parse(&read.text) {
            Ok(value) => self.overrides.push(Override { listener, key, value, origin }),
            Err(message) => {
                self.mistakes.push(Mistake::Illegal { origin: origin.to_string(), name, message })
            }
        }
    }
}

/// The security settings of one listener.
pub(crate) fn applied(config: &Config, listener: &Listener, overrides: &[Override]) -> Security {
    let mut own = config.clone();
    // As in Kafka, only an override makes a listener with SASL ask for certificates.
    if listener.protocol != "SSL" {
        own.security.client_auth = "none".into();
    }
    // Beside a listener A_GSSAPI, the Kerberos settings under that name are not meant for A.
    let is_of_another = |it: &Override| {
        let is_exact = |other: &Listener| plain(&other.name) == it.listener;
        it.key.name != REAUTH
            && !is_exact(listener)
            && config.security.listeners.iter().any(is_exact)
    };
    let meant = overrides.iter().filter(|it| it.applies_to(listener) && !is_of_another(it));
    let mut overrides = Vec::from_iter(meant);
    if overrides.iter().any(|it| it.key.name == "ssl_keystore_location") {
        own.security.key = None;
    }
    // Of the session limits of several mechanisms, the shortest comes last. 0 is no limit.
    let limit = |it: &Override| (it.key.name == REAUTH).then(|| it.value.number::<u64>());
    overrides.sort_by_key(|it| std::cmp::Reverse(limit(it).map(|ms| ms.wrapping_sub(1))));
    for Override { key, value, .. } in overrides {
        if let Target::Field(set) = key.target {
            set(&mut own, value);
        }
    }
    own.security
}

/// A sentence for each override that applies to no listener.
pub(crate) fn unused(listeners: &[Listener], overrides: &[Override]) -> Vec<String> {
    let sentence = |it: &Override| {
        let protocol = if it.key.name.starts_with("ssl_") { "TLS" } else { "SASL" };
        let (origin, name) = (&it.origin, it.name());
        format!(
            "{origin}: `{name}` names no listener with {protocol}; correct the name, or remove it"
        )
    };
    let is_unused = |it: &&Override| !listeners.iter().any(|listener| it.applies_to(listener));
    overrides.iter().filter(is_unused).map(sentence).collect()
}

impl Override {
    /// As the configuration file writes it.
    pub(crate) fn name(&self) -> String {
        format!("listener.name.{}.{}", self.listener, self.key.name)
    }

    fn applies_to(&self, listener: &Listener) -> bool {
        let is_named = match self.key.name == REAUTH || self.key.name.contains("kerberos") {
            true => names(&self.listener, &listener.name),
            false => self.listener == plain(&listener.name),
        };
        match self.key.name.starts_with("ssl_") {
            true => is_named && listener.has_tls(),
            false => is_named && listener.has_sasl(),
        }
    }
}

impl std::fmt::Debug for Override {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} = {}", self.name(), self.value)
    }
}
