//! The user that a client's certificate stands for: Kafka's `ssl.principal.mapping.rules` (KIP-371).
//!
//! The subject is written as Java writes it (RFC 2253), so that the ACLs of a Kafka cluster keep their
//! meaning. The rules give a subject Kafka's name or none.

use data_encoding::HEXLOWER;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::Encode;

use super::fields::Certificate;
use crate::pattern::{skip, Case, Substitution};

/// The attributes that RFC 2253 writes by name.
const KEYWORDS: [&str; 9] = ["CN", "L", "ST", "O", "OU", "C", "STREET", "DC", "UID"];

/// The first rule that matches the whole subject gives the user's name.
#[derive(Clone, Debug)]
pub struct PrincipalRules(std::sync::Arc<[Rule]>);

#[derive(Clone, Debug)]
enum Rule {
    Subject,
    Replace(Box<Substitution>, Case),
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
            text = text.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if text.is_empty() {
                return Ok(PrincipalRules(rules.into()));
            }
            if skip(&mut text, "DEFAULT") {
                rules.push(Rule::Subject);
                continue;
            }
            let malformed = || format!("write `{text}` as RULE:pattern/replacement/ or DEFAULT");
            let (pattern, rest) =
                text.strip_prefix("RULE:").and_then(part).ok_or_else(malformed)?;
            let (replacement, rest) = part(rest).ok_or_else(malformed)?;
            text = rest;
            let substitution = Substitution::parse(pattern, replacement)?;
            // Kafka escapes such a text once more if it takes it for a reference.
            let mut escaped = replacement.split("\\$").skip(1);
            if escaped.any(|after| after.starts_with(|it: char| it.is_ascii_digit())) {
                return Err(format!("remove the backslash before `$` from `{replacement}`"));
            }
            rules.push(Rule::Replace(substitution.into(), Case::parse(&mut text)));
        }
    }

    /// None if no rule matches.
    pub fn user(&self, subject: &str) -> Option<String> {
        for rule in self.0.iter() {
            let Rule::Replace(substitution, case) = rule else { return Some(subject.to_owned()) };
            if substitution.pattern.matches(subject).ok()? {
                // As in Kafka, the search begins again, so `RULE:.*/a/` gives `aa`.
                return case.apply(substitution.apply(subject, true).ok()?).ok();
            }
        }
        None
    }

    /// The first thing that a rule does although its author hardly means it.
    pub fn surprise(&self) -> Option<&'static str> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Subject => None,
            Rule::Replace(substitution, _) => substitution.surprise(true),
        })
    }

    /// Whether a rule follows `DEFAULT`, which matches every subject.
    pub fn has_unreachable(&self) -> bool {
        self.0.iter().rev().skip(1).any(|rule| matches!(rule, Rule::Subject))
    }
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

pub(super) fn subject(der: &[u8]) -> Option<String> {
    written_subject(&Certificate::parse(der)?.decoded_subject()?)
}

/// With the last encoded attribute first.
pub(crate) fn written_subject(subject: &x509_cert::name::Name) -> Option<String> {
    let mut parts = Vec::new();
    for part in subject.iter_rdn() {
        parts.push(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue) -> Option<String> {
    let text = attribute.to_string();
    let (name, _) = text.split_once('=')?;
    Some(match KEYWORDS.contains(&name) {
        true => format!("{name}={}", escaped(str::from_utf8(attribute.value.value()).ok()?)),
        false => format!("{}=#{}", attribute.oid, HEXLOWER.encode(&attribute.value.to_der().ok()?)),
    })
}

/// Java leaves control characters as they are. Here they get their number, so that no name has any.
fn escaped(value: &str) -> String {
    let inner =
        value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    String::from_iter(value.char_indices().map(|(at, character)| match character {
        // Without `=`, a rule would find `CN=` inside the value of another attribute.
        ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => format!("\\{character}"),
        ' ' if !inner.contains(&at) => "\\ ".to_owned(),
        '\0'..='\x1f' | '\x7f' => format!("\\{:02x}", u32::from(character)),
        _ => character.to_string(),
    }))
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
