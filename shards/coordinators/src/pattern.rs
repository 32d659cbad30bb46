//! Regular expressions from clients, which select topics (KIP-848) or transactional ids (KIP-1152).
//!
//! As in RE2, which Kafka uses, matching takes linear time. Classes such as `\w` are ASCII. Pure.

use regex::bytes::{Regex, RegexBuilder};

/// The memory that a compiled expression may take, and as much again for its cache.
const SIZE_MAX_BYTES: usize = 256 << 10;

/// An expression that must match a whole name.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    /// `None` if the expression is invalid or too large.
    pub fn new(expression: &str) -> Option<Pattern> {
        let compile = |text: &str| {
            RegexBuilder::new(text)
                .unicode(false)
                .size_limit(SIZE_MAX_BYTES)
                .dfa_size_limit(SIZE_MAX_BYTES)
                .build()
                .ok()
        };
        // `a)(b` would be valid within parentheses.
        compile(expression)?;
        compile(&format!("^(?:{expression})$")).map(Pattern)
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}
