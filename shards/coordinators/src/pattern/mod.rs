//! Regular expressions from clients, which select topics (KIP-848) or transactional ids (KIP-1152).
//!
//! They have the syntax of RE2/J, which Kafka uses, and matching takes linear time. Pure.

mod re2;

use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::WhichCaptures;

/// The memory that a compiled expression may take, and what each byte of its text adds to that.
const SIZE_MAX_BYTES: usize = 256 << 10;
const SIZE_PER_BYTE: usize = 32;

/// An expression that must match a whole name. No limit counts its memory, so drop it before the shard does
/// other work.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    /// `None` if the expression is invalid or too large.
    pub fn new(expression: &str) -> Option<Pattern> {
        Pattern::compile(expression, false)
    }

    /// The same for the names of topics. They are ASCII, so classes such as `\pL` are far smaller.
    pub(crate) fn of_topics(expression: &str) -> Option<Pattern> {
        Pattern::compile(expression, true)
    }

    fn compile(expression: &str, is_ascii: bool) -> Option<Pattern> {
        let translated = format!(r"\A(?:{})\z", re2::translate(expression, is_ascii)?);
        let config = Regex::config()
            .nfa_size_limit(Some(SIZE_MAX_BYTES + SIZE_PER_BYTE * expression.len()))
            .which_captures(WhichCaptures::Implicit)
            // These engines keep memory that `memory_usage` does not count.
            .hybrid(false)
            .onepass(false)
            .backtrack(false)
            .auto_prefilter(false);
        Regex::builder().configure(config).build(&translated).ok().map(Pattern)
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// The names that one expression includes and another does not exclude.
pub struct Selection(Pattern, Pattern);

impl Selection {
    pub fn new(included: &str, excluded: &str) -> Result<Selection, String> {
        let compile = |expression: &str| {
            let mistake = || {
                format!("`{expression:.100}` is not a regular expression, or is too large; `.*` matches all names")
            };
            Pattern::new(expression).ok_or_else(mistake)
        };
        Ok(Selection(compile(included)?, compile(excluded)?))
    }

    pub fn has(&self, name: &str) -> bool {
        !name.is_empty() && self.0.matches(name) && !self.1.matches(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/clients/java.sh` holds the same table against RE2/J.
    #[test]
    fn expressions_mean_what_they_mean_in_re2j() {
        for line in include_str!("cases.txt").lines().filter(|line| !line.starts_with("# ")) {
            let fields: Vec<&str> = line.split('\t').collect();
            let (expression, verdict, names) = (fields[0], fields[1], &fields[2..]);
            let pattern = Pattern::new(expression);
            assert_eq!(pattern.is_some(), verdict != "invalid", "{line}");
            let topics = Pattern::of_topics(expression);
            assert_eq!(topics.is_some(), verdict != "invalid", "{line}");
            for name in names {
                let expected = verdict == "matches";
                assert_eq!(pattern.as_ref().unwrap().matches(name), expected, "{line}: {name}");
                let as_topic = topics.as_ref().unwrap().matches(name);
                assert!(!name.is_ascii() || as_topic == expected, "{line}: {name}");
            }
        }
    }

    #[test]
    fn a_long_list_of_names_fits_and_a_bomb_does_not() {
        let names = Vec::from_iter((0..1500).map(|number| format!("{number}-shop.orders.eu")));
        assert!(Pattern::of_topics(&names.join("|")).unwrap().matches("1499-shop.orders.eu"));
        assert!(Pattern::of_topics(r"\pL{1,249}").unwrap().matches("orders"));
        assert!(Pattern::of_topics("((a{1000}){1000}){1000}").is_none());
        assert!(Pattern::new(&r"\pL".repeat(10_000)).is_none());
    }
}
