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

/// Each has the draft of files that name none. The first is the default, and the second to fifth are those of
/// the serializers for Java, JavaScript, Python and Go.
pub(super) const READINGS: [(Draft, Dialect); 5] = [
    (Draft::V7, Dialect::EcmaScript),
    (Draft::V7, Dialect::Java),
    (Draft::V2019_09, Dialect::EcmaScript),
    (Draft::V2020_12, Dialect::Python),
    (Draft::V2020_12, Dialect::Go),
];

impl Dialect {
    pub(super) const OTHERS: [Dialect; 3] = [Dialect::Java, Dialect::Python, Dialect::Go];

    pub(super) fn bit(self) -> u8 {
        1 << self as u8
    }
}
