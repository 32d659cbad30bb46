//! Names the security settings that are legal, and can have no effect on this node. Pure.
//!
//! None of them admits anybody, so they only cause warnings. A setting with its default value is not
//! named, because Kafka's files often spell those out.

use security::sasl::{kerberos, Mechanism};
use security::tls::PrincipalRules;

use super::listeners::Listener;
use super::Security;

/// The attributes that a subject has by name. Java writes all others as numbers.
const ATTRIBUTES: [&str; 9] = ["CN", "L", "ST", "O", "OU", "C", "STREET", "DC", "UID"];

pub(super) fn warnings(set: &Security) -> Vec<String> {
    let mut found = Vec::from_iter(unused(set));
    let rules = certificate_rules(set);
    if rules.iter().any(PrincipalRules::has_unreachable) {
        found.push("ssl_principal_mapping_rules: the rules after DEFAULT have no effect; make DEFAULT the last one".into());
    }
    let surprise = rules.iter().find_map(PrincipalRules::surprise);
    found.extend(surprise.map(|it| format!("ssl_principal_mapping_rules: {it}")));
    let surprise =
        with_sasl(set).find_map(|it| kerberos::Rules::parse(&it.kerberos_rules).ok()?.surprise());
    found.extend(surprise.map(|it| format!("sasl_kerberos_principal_to_local_rules: {it}")));
    if set.user_claim.starts_with(['$', '[']) {
        found.push("sasl_oauthbearer_sub_claim_name is not read as a path, so tokens are refused; write the name of a top-level claim".into());
    }
    found.extend(set.super_users.iter().filter_map(|entry| {
        let why = never_matches(entry.strip_prefix("User:")?, set, &rules)?;
        Some(format!("super_users: `{entry}` is unlikely to match a client, because {why}"))
    }));
    found
}

/// The settings that no listener uses.
fn unused(set: &Security) -> impl Iterator<Item = String> + use<> {
    let anywhere =
        |is_set: fn(&Security) -> bool| set.by_listener.values().chain([set]).any(is_set);
    let offers = |wanted: fn(&Mechanism) -> bool| {
        with_sasl(set).any(|it| it.mechanisms().iter().flatten().any(wanted))
    };
    let sasl = (with_sasl(set).next().is_some(), "no listener has SASL");
    let kerberos = (with_sasl(set).any(Security::has_kerberos), "no listener offers GSSAPI");
    let oauth = (offers(|it| *it == Mechanism::OauthBearer), "no listener offers OAUTHBEARER");
    let scram = (offers(|it| matches!(it, Mechanism::Scram(_))), "no listener offers SCRAM");
    let certificates =
        (!certificate_rules(set).is_empty(), "no port knows its clients by their certificates");
    let acls = (set.has_acls(), "ACLs are disabled, so every client may do everything");
    let all = [
        (
            "sasl_enabled_mechanisms",
            set.mechanisms != "SCRAM-SHA-512" && set.mechanisms != "GSSAPI",
            sasl,
        ),
        ("connections_max_reauth_ms", set.reauth_ms > 0, sasl),
        ("sasl_kerberos_keytab", anywhere(|it| it.kerberos_keytab.is_some()), kerberos),
        ("sasl_kerberos_principal", anywhere(|it| it.kerberos_principal.is_some()), kerberos),
        (
            "sasl_kerberos_principal_to_local_rules",
            anywhere(|it| it.kerberos_rules != "DEFAULT"),
            kerberos,
        ),
        ("sasl_oauthbearer_expected_issuer", !set.issuer.is_empty(), oauth),
        ("sasl_oauthbearer_expected_audience", !set.audiences.is_empty(), oauth),
        ("sasl_oauthbearer_allow_unverified_audience", set.allows_any_audience, oauth),
        ("sasl_oauthbearer_sub_claim_name", set.user_claim != "sub", oauth),
        ("delegation_token_secret_key_file", set.delegation_key_file.is_some(), scram),
        (
            "ssl_principal_mapping_rules",
            anywhere(|it| it.principal_rules != "DEFAULT"),
            certificates,
        ),
        ("super_users", !set.super_users.is_empty(), acls),
    ];
    let unused = all.into_iter().filter(|(_, is_set, (is_used, _))| *is_set && !is_used);
    unused.map(|(name, _, (_, why))| format!("{name} has no effect, because {why}"))
}

fn with_sasl(set: &Security) -> impl Iterator<Item = &Security> {
    set.listeners.iter().filter(|it| it.has_sasl()).map(|it| set.of(it))
}

/// Those of each port on which a certificate names the user.
fn certificate_rules(set: &Security) -> Vec<PrincipalRules> {
    let names_users = |it: &&Listener| !it.has_sasl() && set.of(it).client_auth != "none";
    let listeners = set.listeners.iter().filter(names_users).map(|it| set.of(it));
    let all = listeners.chain(set.admin_truststore.as_ref().map(|_| set));
    all.flat_map(Security::principal_rules).collect()
}

/// Why no client gets this name. A stored user or a token could have any, which is unusual.
fn never_matches(name: &str, set: &Security, rules: &[PrincipalRules]) -> Option<String> {
    let is_subject = name.contains('=');
    let mapped = Vec::from_iter(rules.iter().map(|it| it.user(name)));
    let is_unmapped = mapped.iter().any(|it| it.as_deref() == Some(name));
    let only_kerberos = |it: &Security| it.mechanisms().is_ok_and(|others| others.is_empty());
    let has_only_kerberos = rules.is_empty()
        && with_sasl(set).any(Security::has_kerberos)
        && with_sasl(set).all(only_kerberos);
    let why = match name {
        "" => "it has no name",
        "*" => "it is no wildcard here",
        _ if name.starts_with([' ', '"', '\'']) => "the space or the quote is part of the name",
        _ if name.contains("User:") || name.contains("Group:") || (name.contains(',') && !is_subject) => {
            "it is read as one name; separate users with `;`"
        }
        _ if name.contains(['@', '/']) && has_only_kerberos => {
            "Kerberos users have no realm and no host; write the name that sasl_kerberos_principal_to_local_rules gives"
        }
        _ if !is_subject => return None,
        _ if rules.is_empty() => "no port knows its clients by their certificates",
        _ if is_unmapped && !is_rfc_2253(name) => {
            "a subject is written like CN=alice,OU=Sales,O=Shop, without spaces round `,` and `=`, and with \
             numbers for attributes such as emailAddress"
        }
        _ if is_unmapped || mapped.contains(&None) => return None,
        _ => {
            let user = mapped.into_iter().flatten().next()?;
            return Some(format!("ssl_principal_mapping_rules maps that subject to `{user}`"));
        }
    };
    Some(why.into())
}

/// Whether the attributes are named as Java names them. keytool and OpenSSL print them otherwise.
fn is_rfc_2253(subject: &str) -> bool {
    let plain = subject.replace("\\\\", "").replace("\\,", "").replace("\\+", "");
    plain.split([',', '+']).all(|part| {
        part.split_once('=').is_some_and(|(name, value)| {
            let is_number = name.starts_with(|it: char| it.is_ascii_digit());
            (ATTRIBUTES.contains(&name) || is_number) && !value.starts_with(' ')
        })
    })
}

#[cfg(test)]
mod tests {
    use crate::config::security::tests::with;

    const SASL: &str = "listeners=SASL_PLAINTEXT://:1";
    const KERBEROS: &str = "listeners=SASL_PLAINTEXT://:1 sasl_enabled_mechanisms=GSSAPI";
    const TLS: &str = "listeners=SSL://:1 ssl_keystore_location=a ssl_truststore_location=a ssl_client_auth=required";

    #[test]
    fn a_setting_that_can_have_no_effect_is_named() {
        let mapped = format!("{TLS} ssl_principal_mapping_rules=RULE:^CN=([^,]*).*$/$1/");
        for (node, setting, expected) in [
            ("", "sasl_enabled_mechanisms=PLAIN", "no listener has SASL"),
            (SASL, "sasl_kerberos_keytab=a", "no listener offers GSSAPI"),
            (KERBEROS, "sasl_kerberos_keytab=a", ""),
            (SASL, "sasl_oauthbearer_expected_audience=a", "no listener offers OAUTHBEARER"),
            (SASL, "ssl_principal_mapping_rules=RULE:a/b/", "by their certificates"),
            (TLS, "ssl_principal_mapping_rules=RULE:a/b/,DEFAULT", ""),
            (TLS, "ssl_principal_mapping_rules=DEFAULT,RULE:a/b/", "after DEFAULT"),
            (TLS, "ssl_principal_mapping_rules=RULE:.*/guest/", "appears twice"),
            (TLS, "ssl_principal_mapping_rules=RULE:^.*/guest/,RULE:(.*)/$1/L", ""),
            (
                KERBEROS,
                "sasl_kerberos_principal_to_local_rules=RULE:[1:$1]s/.*/a/g",
                "appears twice",
            ),
            (KERBEROS, "sasl_kerberos_principal_to_local_rules=RULE:[1:$1]s/.*/a/", ""),
            (
                KERBEROS,
                "sasl_kerberos_principal_to_local_rules=RULE:[1:$1]s/(a)/\\1/",
                "write `$1`",
            ),
            (SASL, "acls_enabled=false super_users=User:a", "ACLs are disabled"),
            (SASL, "super_users=User:*", "no wildcard"),
            (SASL, "super_users=User:a,b", "separate users"),
            (SASL, "super_users=User:a@b.c", ""),
            (KERBEROS, "super_users=User:a@B.C", "no realm"),
            (SASL, "super_users=User:CN=a", "by their certificates"),
            (TLS, "super_users=User:CN=a\\,b,O=c", ""),
            (TLS, "super_users=User:/CN=a/O=b", "is written like"),
            (TLS, "super_users=User:emailAddress=a,CN=b", "is written like"),
            (&mapped, "super_users=User:CN=a,O=b", "that subject to `a`"),
            (&mapped, "super_users=User:a", ""),
        ] {
            let config = with(&format!("{node} {setting}")).unwrap();
            let said = super::warnings(&config.security).concat();
            assert!(
                said.contains(expected) && said.is_empty() == expected.is_empty(),
                "{setting}: {said}"
            );
        }
        assert!(!super::is_rfc_2253("CN=a, O=b") && !super::is_rfc_2253("CN = a"));
    }
}
