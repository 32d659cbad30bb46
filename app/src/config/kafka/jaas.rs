//! Decides which JAAS lines of Kafka's file are the broker's own, and what it would miss in them.
//!
//! The same file has the logins of metrics reporters, of tiered storage and of other clients that run
//! inside Kafka. Those never become the broker's. No value of an option is returned in a message. Pure.

use security::sasl::Mechanism;

use super::node::Node;
use super::{last, Entry};
use crate::config::overrides::plain;
use crate::input::properties::{jaas_option, jaas_options};

/// The options of Java's Kerberos module, and ours.
const OF_KERBEROS: [(&str, &str); 3] = [
    ("keyTab", "sasl_kerberos_keytab"),
    ("principal", "sasl_kerberos_principal"),
    ("serviceName", "sasl_kerberos_service_name"),
];
/// Its other options. They concern the broker's own tickets, of which it needs none.
const OF_TICKETS: &str = "useKeyTab storeKey doNotPrompt isInitiator refreshKrb5Config debug useTicketCache \
                          ticketCache renewTGT useFirstPass tryFirstPass storePass clearPass client";

/// The options of Kafka's and Strimzi's OAuth validators that refuse tokens or decide who their user
/// is, each with the option that takes its place.
const OF_OAUTH: [(&str, Option<&str>); 8] = [
    ("oauth.username.claim", Some("sasl_oauthbearer_sub_claim_name")),
    ("unsecuredValidatorPrincipalClaimName", Some("sasl_oauthbearer_sub_claim_name")),
    ("oauth.groups.claim", Some("sasl_oauthbearer_groups_claim_name")),
    ("oauth.groups.claim.delimiter", None),
    ("oauth.username.prefix", None),
    ("oauth.custom.claim.check", None),
    ("oauth.introspection.endpoint.uri", None),
    ("unsecuredValidatorRequiredScope", None),
];

/// A line with the broker's own keys.
pub(super) struct KerberosLogin<'a> {
    /// None: it applies to the whole node.
    pub(super) listener: Option<&'a str>,
    line: &'a str,
}

impl<'a> KerberosLogin<'a> {
    /// None for any other of the `entries`.
    pub(super) fn of(entry: &'a Entry, entries: &[Entry]) -> Option<KerberosLogin<'a>> {
        let prefix = entry.name.strip_suffix("sasl.jaas.config")?;
        let line = entry.value.as_deref()?;
        let first = line.split_whitespace().next()?;
        let listener = match prefix.strip_suffix("gssapi.").unwrap_or(prefix) {
            "" => None,
            prefix => Some(prefix.strip_prefix("listener.name.")?.strip_suffix('.')?),
        };
        let is_named = |it: &Mechanism| plain(prefix).ends_with(&format!("_{}_", plain(it.name())));
        let is_own = prefix.ends_with("gssapi.")
            // Kafka's broker ignores a line without the mechanism, so that may be a client's.
            || (!Mechanism::ALL.iter().any(is_named) && names_service(line, entries));
        (is_own && first.ends_with("Krb5LoginModule")).then_some(KerberosLogin { listener, line })
    }

    /// Our options, with their values.
    pub(super) fn settings(&self) -> impl Iterator<Item = (&'static str, String)> + '_ {
        let found = OF_KERBEROS.iter().filter_map(|it| Some((it.1, jaas_option(self.line, it.0)?)));
        // Java then accepts each principal of the keytab, as we do without the option.
        found.filter(|(_, value)| value != "*")
    }

    /// The options that Java's module does not have either, and further modules.
    pub(super) fn unread(&self) -> Vec<&str> {
        let is_known = |name: &&str| {
            OF_KERBEROS.iter().any(|it| it.0 == *name)
                || OF_TICKETS.split(' ').any(|it| it == *name)
        };
        let options = jaas_options(self.line).map(|(name, _)| name).filter(|it| !is_known(it));
        let words = self.line.split([' ', '\t', ';']).skip(1);
        options.chain(words.filter(|it| it.ends_with("LoginModule"))).collect()
    }
}

/// Whether the line's principal can be that of the broker's service.
fn names_service(line: &str, entries: &[Entry]) -> bool {
    let Some(principal) = jaas_option(line, "principal").filter(|it| it != "*") else {
        return jaas_option(line, "keyTab").is_some();
    };
    let in_file = || Some(last(entries, "sasl.kerberos.service.name")?.word().to_owned());
    let service = jaas_option(line, "serviceName").or_else(in_file);
    principal.split_once('/').is_some_and(|(own, _)| service.is_none_or(|it| it == own))
}

/// Whether ignoring the line of an OAuth listener would admit more tokens, or under other names.
pub(super) fn checks_tokens(line: &str, node: &Node) -> bool {
    let is_lost = |name: &str, value: &str| {
        let found = OF_OAUTH.iter().find(|it| it.0 == name);
        found.is_some_and(|(_, ours)| ours.is_none_or(|it| !node.has(it) && node.text(it) != value))
    };
    jaas_options(line).any(|(name, value)| is_lost(name, &value))
}
