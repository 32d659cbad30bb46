//! The user that a client's certificate stands for: Kafka's `ssl.principal.mapping.rules` (KIP-371).
//!
//! The subject is written as Java writes it (RFC 2253), so that the ACLs of a Kafka cluster keep their
//! meaning. Patterns are matched in linear time; they have no look-around, and their classes are ASCII.

use data_encoding::HEXLOWER;
use regex::bytes::{Regex, RegexBuilder};
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{Decode, Encode};

/// The attributes that RFC 2253 writes by name.
const KEYWORDS: [&str; 9] = ["CN", "L", "ST", "O", "OU", "C", "STREET", "DC", "UID"];

/// The first rule that matches the whole subject gives the user's name.
#[derive(Clone, Debug)]
pub struct PrincipalRules(std::sync::Arc<[Rule]>);

#[derive(Clone, Debug)]
enum Rule {
    Subject,
    Replace { pattern: Regex, replacement: String, case: fn(&str) -> String },
}

impl Default for PrincipalRules {
    fn default() -> Self {
        PrincipalRules([Rule::Subject].into())
    }
}

impl PrincipalRules {
    /// Rules are separated by commas: `DEFAULT`, or `RULE:pattern/replacement/` with an optional `L`
    /// or `U`.
    pub fn parse(mut text: &str) -> Result<PrincipalRules, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches([',', ' ']);
            if text.is_empty() {
                return Ok(PrincipalRules(rules.into()));
            }
            if let Some(rest) = text.strip_prefix("DEFAULT") {
                rules.push(Rule::Subject);
                text = rest;
                continue;
            }
            let malformed = || format!("write `{text}` as RULE:pattern/replacement/ or DEFAULT");
            let (pattern, rest) =
                text.strip_prefix("RULE:").and_then(part).ok_or_else(malformed)?;
            let (replacement, rest) = part(rest).ok_or_else(malformed)?;
            let (case, rest): (fn(&str) -> String, _) = match rest.split_at_checked(1) {
                Some(("L", rest)) => (str::to_lowercase, rest),
                Some(("U", rest)) => (str::to_uppercase, rest),
                _ => (str::to_owned, rest),
            };
            let pattern = RegexBuilder::new(&format!("^(?:{pattern})$")).unicode(false).build();
            let pattern = pattern.map_err(|error| error.to_string())?;
            let replacement = replacement_of_java(&replacement.replace("\\/", "/"));
            rules.push(Rule::Replace { pattern, replacement, case });
            text = rest;
        }
    }

    /// None if no rule matches.
    pub fn user(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Subject => Some(subject.to_owned()),
            Rule::Replace { pattern, replacement, case } => {
                let mut name = Vec::new();
                pattern.captures(subject.as_bytes())?.expand(replacement.as_bytes(), &mut name);
                Some(case(std::str::from_utf8(&name).ok()?))
            }
        })
    }
}

/// In Java `$1_a` is group 1 and a text, and here it would be the name of a group.
pub(crate) fn replacement_of_java(text: &str) -> String {
    let braced = |text: String, n| text.replace(&format!("${n}"), &format!("${{{n}}}"));
    (0..10).fold(text.to_owned(), braced)
}

/// Splits at the first slash that is not escaped.
fn part(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character| {
        let ends = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        ends
    })
}

/// The subject of a certificate, with the last encoded attribute first.
pub(super) fn subject(der: &[u8]) -> Option<String> {
    let certificate = x509_cert::Certificate::from_der(der).ok()?;
    let mut parts = Vec::new();
    for part in certificate.tbs_certificate().subject().iter_rdn() {
        parts.push(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue) -> Option<String> {
    let text = attribute.to_string();
    let (name, value) = text.split_once('=')?;
    Some(match KEYWORDS.contains(&name) {
        // Otherwise a rule would find `CN=` inside the value of another attribute.
        true => format!("{name}={}", value.replace('=', "\\=")),
        false => format!("{}=#{}", attribute.oid, HEXLOWER.encode(&attribute.value.to_der().ok()?)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::DnType;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_wins() {
        let rules = r"RULE:CN=(\w+),OU=a\/b/$1_x/U, RULE:.*CN=([^,]+),O=(.*)/$1@$2/L";
        let strict = PrincipalRules::parse(rules).unwrap();
        assert_eq!(strict.user("CN=al,OU=a/b").as_deref(), Some("AL_X"));
        assert_eq!(strict.user("C=DE,CN=Jörg,O=Shop").as_deref(), Some("jörg@shop"));
        assert_eq!(strict.user("CN=al,OU=a/bc"), None);
        let lenient = PrincipalRules::parse(&format!("{rules},DEFAULT")).unwrap();
        assert_eq!(lenient.user("CN=al").as_deref(), Some("CN=al"));
        for wrong in ["RULE:a/b", "RULE:(/b/", "RULE:a/b/X", "default"] {
            assert!(PrincipalRules::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn subjects_are_written_as_in_java() {
        let mut parameters = rcgen::CertificateParams::default();
        let name = &mut parameters.distinguished_name;
        name.push(DnType::CommonName, "alice");
        name.push(DnType::OrganizationalUnitName, "a,CN=admin");
        name.push(DnType::from_oid(&[1, 2, 840, 113549, 1, 9, 1]), "a@b");
        let made = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let expected = r"1.2.840.113549.1.9.1=#0c03614062,OU=a\,CN\=admin,CN=alice";
        assert_eq!(subject(made.der()).as_deref(), Some(expected));
    }
}
