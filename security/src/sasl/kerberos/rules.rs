//! The user that a Kerberos principal stands for: Kafka's `sasl.kerberos.principal.to.local.rules`.
//!
//! The rules have Kafka's meaning, so that its ACLs keep theirs: a principal gets Kafka's name or
//! none. Pure.

use crate::pattern::{skip, until, Case, Pattern, Substitution, Undecided};

/// The first rule that gives a name counts.
#[derive(Clone, Debug)]
pub struct Rules(Vec<Option<Rule>>);

/// `RULE:[components:format](filter)s/pattern/replacement/g/L`. In a list, `None` is `DEFAULT`.
#[derive(Clone, Debug)]
struct Rule {
    components: usize,
    format: String,
    filter: Option<Pattern>,
    /// With whether it replaces all matches.
    substitution: Option<(Substitution, bool)>,
    case: Case,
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
            rules.push(match skip(&mut text, "DEFAULT") {
                true => None,
                false => Some(Rule::parse(&mut text)?),
            });
        }
    }

    /// The first thing that a rule does although its author hardly means it.
    pub fn surprise(&self) -> Option<&'static str> {
        let mut all = self.0.iter().flatten().flat_map(|rule| &rule.substitution);
        all.find_map(|(substitution, is_global)| substitution.surprise(*is_global))
    }

    /// None if no rule applies, or if the name that one gives has `/` or `@`.
    pub fn user(&self, principal: &str, default_realm: &str) -> Option<String> {
        // An escaped separator could make one principal look like another.
        let (name, realm) = principal.split_once('@').filter(|_| !principal.contains('\\'))?;
        let parts = Vec::from_iter([realm].into_iter().chain(name.split('/')));
        let user = self.0.iter().find_map(|rule| match rule {
            None => (realm == default_realm).then(|| Ok(parts[1].to_owned())),
            Some(rule) => rule.apply(&parts).transpose(),
        });
        let is_principal = parts.len() <= 3 && !realm.contains(['/', '@']);
        user?.ok().filter(|user| is_principal && !user.is_empty() && !user.contains(['/', '@']))
    }
}

impl Rule {
    fn parse(text: &mut &str) -> Result<Rule, String> {
        let written = *text;
        let malformed = || {
            format!(
                "write `{written}` as DEFAULT, or as RULE:[N:FORMAT](FILTER)s/PATTERN/REPLACEMENT/ \
                 with regular expressions and with $0 to $N in its format"
            )
        };
        let (components, format) = Rule::head(text).ok_or_else(malformed)?;
        let (mut filter, mut substitution) = (None, None);
        if skip(text, "(") {
            filter = Some(Pattern::parse(until(text, ')').ok_or_else(malformed)?)?);
        }
        if skip(text, "s/") {
            let (pattern, by) = until(text, '/').zip(until(text, '/')).ok_or_else(malformed)?;
            substitution = Some((Substitution::parse(pattern, by)?, skip(text, "g")));
        }
        skip(text, "/");
        Ok(Rule { components, format, filter, substitution, case: Case::parse(text) })
    }

    /// Takes `RULE:[components:format]`.
    fn head(text: &mut &str) -> Option<(usize, String)> {
        skip(text, "RULE:[").then_some(())?;
        let components = until(text, ':')?.parse().ok().filter(|count| (1..=2).contains(count))?;
        let format = until(text, ']')?;
        formatted(format, &vec![""; components + 1]).map(|_| (components, format.to_owned()))
    }

    /// `parts` are the realm, and then the components of the name.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, Undecided> {
        let name = formatted(&self.format, parts).filter(|_| parts.len() == self.components + 1);
        let Some(mut name) = name else { return Ok(None) };
        if !self.filter.as_ref().map_or(Ok(true), |filter| filter.matches(&name))? {
            return Ok(None);
        }
        if let Some((substitution, is_global)) = &self.substitution {
            name = substitution.apply(&name, *is_global)?;
        }
        self.case.apply(name).map(Some)
    }
}

/// Replaces each `$N` with that part. None if there is no such part.
fn formatted(format: &str, parts: &[&str]) -> Option<String> {
    let mut chunks = format.split('$');
    let mut name = chunks.next()?.to_owned();
    for chunk in chunks {
        let rest = chunk.trim_start_matches(|it: char| it.is_ascii_digit());
        name += parts.get(chunk[..chunk.len() - rest.len()].parse::<usize>().ok()?)?;
        name += rest;
    }
    Some(name)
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
