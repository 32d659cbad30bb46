//! Finds environment variables that are meant for this program, and that name no option.
//!
//! Other programs may use our prefix, so such a variable is only a warning. One about retention or
//! security stops a new node, because the node would delete or expose what its operator means to protect.

use super::registry::{self, Key, Section};
use super::Resolver;

const PREFIX: &str = "CHRONIK";
/// The words of options that decide what is deleted.
const OF_RETENTION: [&str; 7] =
    ["retention", "cleanup", "compaction", "cleanable", "history", "expiration", "delete"];
/// The words of options that decide who may do what.
const OF_SECURITY: [&str; 15] = [
    "ssl",
    "tls",
    "sasl",
    "scram",
    "oauth",
    "kerberos",
    "security",
    "acl",
    "acls",
    "authorizer",
    "keystore",
    "truststore",
    "super",
    "password",
    "token",
];
/// The options of other sections that keep somebody out.
const OF_ACCESS: [&str; 4] = ["bind_addr", "console_read_only", "gossip.key", "gossip.key_file"];

impl Resolver {
    /// `name` is a variable that sets no option.
    pub(super) fn judge_unknown_variable(&mut self, name: &str) {
        let Some((prefix, rest)) = name.split_once('_') else { return };
        let option = rest.to_ascii_lowercase();
        let meant = registry::nearest(&option).and_then(registry::find);
        let matters = meant.is_some_and(is_protective) || has_protective_word(&option);
        // With another prefix, only the exact name of an option shows that it is meant for us.
        let is_exact = meant.is_some_and(|key| key.name.replace('.', "_") == option);
        if prefix != PREFIX && !is_exact {
            return;
        }
        let advice = match meant {
            Some(key) => format!("; did you mean {}?", key.variables().remove(0)),
            None if matters => "; correct or remove it".to_owned(),
            None => String::new(),
        };
        // Scripts and compose files leave variables empty where nothing is to be set.
        let is_set = self.environment.get(name).is_some_and(|text| !text.trim().is_empty());
        let findings = if matters && is_set { &mut self.unmet } else { &mut self.warnings };
        findings.push(format!("environment variable {name} is not an option{advice}"));
    }
}

/// Whether a variable's first word is our prefix, with at most one mistake.
pub(super) fn has_our_prefix(name: &str) -> bool {
    let is_near = |word: &str| strsim::damerau_levenshtein(&word.to_ascii_uppercase(), PREFIX) <= 1;
    name.split_once('_').is_some_and(|(word, _)| is_near(word))
}

fn is_protective(key: &Key) -> bool {
    key.section == Section::Security
        || OF_ACCESS.contains(&key.name)
        || has_protective_word(key.name)
}

fn has_protective_word(option: &str) -> bool {
    option.split(['_', '.']).any(|word| OF_RETENTION.contains(&word) || OF_SECURITY.contains(&word))
}
