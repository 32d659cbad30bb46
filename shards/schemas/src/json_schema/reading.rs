//! The ways in which Confluent's serializers read a schema. A record is valid if one of them accepts the whole of it.

use super::draft::Draft;

/// The meaning of patterns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Dialect {
    #[default]
    EcmaScript,
    Java,
    Python,
    Go,
}

/// The keywords that a validator applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Keywords {
    /// The draft of the files that name none.
    pub default: Draft,
    /// Whether it ignores `dependencies` from draft 2019-09 on, which has replaced that keyword.
    pub drops_dependencies: bool,
}

impl Keywords {
    pub(super) const USUAL: Keywords = Keywords { default: Draft::V7, drops_dependencies: false };
    pub(super) const JAVASCRIPT: Keywords = Keywords { default: Draft::V2019_09, ..Self::USUAL };
    pub(super) const GO: Keywords = Keywords { default: Draft::V2020_12, ..Self::USUAL };
    pub(super) const PYTHON: Keywords = Keywords { drops_dependencies: true, ..Self::GO };
}

/// The default, and those of the serializers for Java, JavaScript, Python and Go.
pub(super) const READINGS: [(Keywords, Dialect); 5] = [
    (Keywords::USUAL, Dialect::EcmaScript),
    (Keywords::USUAL, Dialect::Java),
    (Keywords::JAVASCRIPT, Dialect::EcmaScript),
    (Keywords::PYTHON, Dialect::Python),
    (Keywords::GO, Dialect::Go),
];

impl Dialect {
    pub(super) const OTHERS: [Dialect; 3] = [Dialect::Java, Dialect::Python, Dialect::Go];

    pub(super) fn bit(self) -> u8 {
        1 << self as u8
    }
}
