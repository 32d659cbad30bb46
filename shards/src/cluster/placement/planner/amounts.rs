//! What a partition costs a node, and what a node has or should have in all. Pure; any thread.
//!
//! The planner also uses [`Amounts`] for values that are relative to a node's share.

use std::fmt;
use std::ops::Index;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amounts {
    /// Those of clients' topics.
    pub replicas: f64,
    /// They are counted apart, so that many small ones do not stand in for those of clients' topics.
    pub internal_replicas: f64,
    pub bytes: f64,
    /// Bytes per second that clients produce and fetch at its leaders.
    pub traffic: f64,
    pub leaders: f64,
}

/// A field of [`Amounts`] that the balancer evens out. The number of leaders only decides ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quantity {
    Replicas,
    InternalReplicas,
    Bytes,
    Traffic,
}

impl Amounts {
    pub(crate) fn zip(self, other: Amounts, combine: impl Fn(f64, f64) -> f64) -> Amounts {
        Amounts {
            replicas: combine(self.replicas, other.replicas),
            internal_replicas: combine(self.internal_replicas, other.internal_replicas),
            bytes: combine(self.bytes, other.bytes),
            traffic: combine(self.traffic, other.traffic),
            leaders: combine(self.leaders, other.leaders),
        }
    }

    pub(crate) fn times(self, factor: f64) -> Amounts {
        self.zip(self, |amount, _| amount * factor)
    }

    pub(crate) fn total(all: impl Iterator<Item = Amounts>) -> Amounts {
        all.fold(Amounts::default(), |total, one| total.zip(one, |left, right| left + right))
    }

    pub(crate) fn sum_of(self, quantities: &[Quantity]) -> f64 {
        quantities.iter().map(|quantity| self[*quantity]).sum()
    }
}

impl Index<Quantity> for Amounts {
    type Output = f64;

    fn index(&self, quantity: Quantity) -> &f64 {
        match quantity {
            Quantity::Replicas => &self.replicas,
            Quantity::InternalReplicas => &self.internal_replicas,
            Quantity::Bytes => &self.bytes,
            Quantity::Traffic => &self.traffic,
        }
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Quantity::Replicas => "replicas",
            Quantity::InternalReplicas => "replicas of internal topics",
            Quantity::Bytes => "stored bytes",
            Quantity::Traffic => "leader traffic",
        })
    }
}
