//! The user that a Kerberos principal stands for: Kafka's `sasl.kerberos.principal.to.local.rules`.
//!
//! The rules have Kafka's meaning, so that its ACLs keep theirs. Patterns are matched in linear
//! time; they have no look-around, and their classes are ASCII. Pure.

use regex::bytes::{Regex, RegexBuilder};

use crate::tls::replacement_of_java;

/// The first rule that gives a name counts.
#[derive(Clone, Debug)]
pub struct Rules(Vec<Option<Rule>>);

/// `RULE:[components:format](filter)s/pattern/replacement/g/L`. In a list, `None` is `DEFAULT`.
#[derive(Clone, Debug)]
struct Rule {
    components: usize,
    format: String,
    filter: Option<Regex>,
    /// With the most matches to replace, where 0 is all.
    substitution: Option<(Regex, String, usize)>,
    case: fn(&str) -> String,
}

impl Rules {
    /// Rules are separated by commas.
    pub fn parse(mut text: &str) -> Result<Rules, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if text.is_empty() {
                return Ok(Rules(rules));
            }
            let malformed = format!(
                "write `{text}` as DEFAULT, or as RULE:[N:FORMAT](FILTER)s/PATTERN/REPLACEMENT/ \
                 with regular expressions and with $0 to $N in its format"
            );
            rules.push(match skip(&mut text, "DEFAULT") {
                true => None,
                false => Some(Rule::parse(&mut text).ok_or(malformed)?),
            });
        }
    }

    /// None if no rule applies, or if the name that one gives has `/` or `@`.
    pub fn user(&self, principal: &str, default_realm: &str) -> Option<String> {
        // An escaped separator could make one principal look like another.
        let (name, realm) = principal.split_once('@').filter(|_| !principal.contains('\\'))?;
        let parts = Vec::from_iter([realm].into_iter().chain(name.split('/')));
        let user = self.0.iter().find_map(|rule| match rule {
            None => (realm == default_realm).then(|| parts[1].to_owned()),
            Some(rule) => rule.apply(&parts),
        });
        user.filter(|user| parts.len() <= 3 && !user.is_empty() && !user.contains(['/', '@']))
    }
}

impl Rule {
    fn parse(text: &mut &str) -> Option<Rule> {
        let regex = |pattern: &str| RegexBuilder::new(pattern).unicode(false).build().ok();
        skip(text, "RULE:[").then_some(())?;
        let components = until(text, ':')?.parse().ok().filter(|count| (1..=2).contains(count))?;
        let format = until(text, ']')?.to_owned();
        formatted(&format, &vec![""; components + 1])?;
        let (mut filter, mut substitution) = (None, None);
        if skip(text, "(") {
            filter = Some(regex(&format!("^(?:{})$", until(text, ')')?))?);
        }
        if skip(text, "s/") {
            let (pattern, replacement) = (regex(until(text, '/')?)?, until(text, '/')?);
            let limit = usize::from(!skip(text, "g"));
            substitution = Some((pattern, replacement_of_java(replacement), limit));
        }
        skip(text, "/");
        let case: fn(&str) -> String = match () {
            _ if skip(text, "L") => str::to_lowercase,
            _ if skip(text, "U") => str::to_uppercase,
            _ => str::to_owned,
        };
        Some(Rule { components, format, filter, substitution, case })
    }

    /// `parts` are the realm, and then the components of the name.
    fn apply(&self, parts: &[&str]) -> Option<String> {
        let name = formatted(&self.format, parts).filter(|_| parts.len() == self.components + 1)?;
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(name.as_bytes())) {
            return None;
        }
        let Some((pattern, replacement, limit)) = &self.substitution else {
            return Some((self.case)(&name));
        };
        let replaced = pattern.replacen(name.as_bytes(), *limit, replacement.as_bytes());
        Some((self.case)(std::str::from_utf8(&replaced).ok()?))
    }
}

/// Replaces each `$N` with that part. None if there is no such part.
fn formatted(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut name = pieces.next()?.to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|it: char| it.is_ascii_digit());
        name += parts.get(piece[..piece.len() - rest.len()].parse::<usize>().ok()?)?;
        name += rest;
    }
    Some(name)
}

fn skip(text: &mut &str, prefix: &str) -> bool {
    text.strip_prefix(prefix).map(|rest| *text = rest).is_some()
}

fn until<'a>(text: &mut &'a str, end: char) -> Option<&'a str> {
    let (before, after) = text.split_once(end)?;
    *text = after;
    Some(before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_give_the_names_that_kafka_gives() {
        let rules = r"RULE:[1:$1@$0](.*@AD\.EXAMPLE)s/@.*///L, RULE:[2:$1-$2](app-.*)s/\./_/g,
                      RULE:[2:$1@$0](raw@.*), RULE:[1:$1](svc.*)s/svc(.*)/$1_x/U, DEFAULT";
        let rules = Rules::parse(rules).unwrap();
        for (principal, user) in [
            ("Alice@AD.EXAMPLE", Some("alice")),
            ("app/a.b.c@OTHER", Some("app-a_b_c")),
            ("svca@OTHER", Some("A_X")),
            ("bob@HOME", Some("bob")),
            ("kafka/host@HOME", Some("kafka")),
            ("bob@OTHER", None),
            // The first rule that applies decides, even if its name is not allowed.
            ("raw/host@HOME", None),
            ("bob/a/b@HOME", None),
            (r"bob\@HOME@OTHER", None),
        ] {
            assert_eq!(rules.user(principal, "HOME").as_deref(), user, "{principal}");
        }
        for wrong in
            ["RULE:[1:$2]", "RULE:[1:$1](a", "RULE:[1:$1]s/[/b/", "RULE:[1:$1]x", "default"]
        {
            assert!(Rules::parse(wrong).is_err(), "{wrong}");
        }
    }
}
