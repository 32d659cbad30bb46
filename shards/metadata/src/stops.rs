//! The nodes that have permission to stop, and those in maintenance mode. Part of the state
//! machine of `__meta`, on shard 0.
//!
//! The controller decides whether a stop is safe. This only guarantees that two decisions cannot
//! overlap. A grant has no time, because clocks may differ: the controller ends it when it expires.
//!
//! ```text
//! step:     0 grant:  list<node i32>, forced u8
//!           1 expire: node i32, version u64
//!           2 resume: list<node i32>
//!           3 begin maintenance: list<node i32>
//! snapshot: list<{node i32, version u64, forced u8}>, list<node i32 in maintenance>
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wal::{FieldError, Fields};

use super::codec::{DecodeError, Writer};
use super::command::{read_assignment, write_assignment, Outcome};
use super::ids::NodeId;
use super::image::Image;
use super::state::State;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stops {
    pub grants: BTreeMap<NodeId, StopGrant>,
    pub maintenance: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopGrant {
    /// The version of the image in which it was given or last renewed.
    pub version: u64,
    /// An operator has overridden the checks.
    pub is_forced: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopStep {
    /// Changes nothing if it is not forced and [`Stops::rival`] finds a node.
    Grant { nodes: Vec<NodeId>, is_forced: bool },
    /// Ends a grant, unless it has been renewed since that version.
    Expire { node: NodeId, version: u64 },
    /// Ends the grants and the maintenance of these nodes.
    Resume { nodes: Vec<NodeId> },
    /// Needs no grant, because the nodes may be down.
    BeginMaintenance { nodes: Vec<NodeId> },
}

impl Image {
    pub fn stops(&self) -> &Stops {
        &self.stops
    }
}

impl Stops {
    /// A node whose grant must end before these nodes get one. A grant can always be renewed.
    pub fn rival(&self, nodes: &[NodeId]) -> Option<NodeId> {
        let is_renewal = nodes.iter().all(|node| self.grants.contains_key(node));
        self.grants.keys().copied().find(|holder| !is_renewal && !nodes.contains(holder))
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.grants.remove(&node);
        self.maintenance.remove(&node);
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.list(&self.grants, |out, (node, grant)| {
            out.i32(node.0);
            out.u64(grant.version);
            out.bool(grant.is_forced);
        });
        out.list(&self.maintenance, |out, node| out.i32(node.0));
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Stops, FieldError> {
        let grants = fields.list(|fields| {
            let node = NodeId(fields.i32()?);
            Ok::<_, FieldError>((
                node,
                StopGrant { version: fields.u64()?, is_forced: fields.bool()? },
            ))
        })?;
        let maintenance = BTreeSet::from_iter(read_assignment(fields)?);
        Ok(Stops { grants: BTreeMap::from_iter(grants), maintenance })
    }
}

impl StopStep {
    pub(super) fn write(&self, out: &mut Writer) {
        match self {
            StopStep::Grant { nodes, is_forced } => {
                out.u8(0);
                write_assignment(out, nodes);
                out.bool(*is_forced);
            }
            StopStep::Expire { node, version } => {
                out.u8(1);
                out.i32(node.0);
                out.u64(*version);
            }
            StopStep::Resume { nodes } => {
                out.u8(2);
                write_assignment(out, nodes);
            }
            StopStep::BeginMaintenance { nodes } => {
                out.u8(3);
                write_assignment(out, nodes);
            }
        }
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<StopStep, DecodeError> {
        Ok(match fields.u8()? {
            0 => StopStep::Grant { nodes: read_assignment(fields)?, is_forced: fields.bool()? },
            1 => StopStep::Expire { node: NodeId(fields.i32()?), version: fields.u64()? },
            2 => StopStep::Resume { nodes: read_assignment(fields)? },
            3 => StopStep::BeginMaintenance { nodes: read_assignment(fields)? },
            found => return Err(DecodeError::Kind { what: "step of a stop", found }),
        })
    }
}

impl State {
    pub(super) fn take_stop_step(&mut self, step: StopStep) -> Outcome {
        let mut stops = Stops::clone(&self.image.stops);
        let exists = |node: &NodeId| self.image.broker(*node).is_some();
        match step {
            StopStep::Grant { nodes, is_forced: false } if stops.rival(&nodes).is_some() => {}
            StopStep::Grant { nodes, is_forced } => {
                let grant = StopGrant { version: self.image.version + 1, is_forced };
                stops.grants.extend(nodes.into_iter().filter(exists).map(|node| (node, grant)));
            }
            StopStep::BeginMaintenance { nodes } => {
                stops.maintenance.extend(nodes.into_iter().filter(exists))
            }
            StopStep::Expire { node, version } => {
                stops.grants.retain(|holder, grant| (*holder, grant.version) != (node, version));
            }
            StopStep::Resume { nodes } => nodes.into_iter().for_each(|node| stops.forget(node)),
        }
        if stops != *self.image.stops {
            self.change().stops = Arc::new(stops);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::Command;

    /// Applies a step through the log and a snapshot. Returns the nodes with a grant.
    fn take(state: &mut State, step: StopStep) -> Vec<i32> {
        let entry = Command::Stop(step).encode(7);
        state.apply(Command::decode(&entry).unwrap().1, 7).unwrap();
        assert_eq!(State::restore(&state.snapshot()).as_ref(), Ok(&*state));
        state.image.stops.grants.keys().map(|node| node.0).collect()
    }

    #[test]
    fn grants_exclude_each_other_and_maintenance_outlasts_them() {
        let state = &mut State::new();
        for node in [1, 2, 3].map(NodeId) {
            let command = Command::RegisterBroker {
                node,
                node_uuid: Uuid::max(),
                endpoints: vec![],
                rack: None,
            };
            state.apply(command, 0).unwrap();
        }
        let grant = |node, is_forced| StopStep::Grant { nodes: vec![NodeId(node)], is_forced };
        take(state, StopStep::BeginMaintenance { nodes: [1, 3, 4].map(NodeId).into() });
        assert_eq!(take(state, grant(1, false)), [1]);
        let version = state.image.version;
        assert_eq!(take(state, grant(2, false)), [1]);
        assert_eq!(take(state, grant(1, false)), [1]);
        assert_eq!(take(state, StopStep::Expire { node: NodeId(1), version }), [1]);
        assert_eq!(take(state, grant(3, true)), [1, 3]);
        assert_eq!(take(state, StopStep::Expire { node: NodeId(1), version: version + 1 }), [3]);
        assert_eq!(state.image.stops.maintenance, [NodeId(1), NodeId(3)].into());
        state.apply(Command::UnregisterBroker { node: NodeId(3) }, 0).unwrap();
        take(state, StopStep::Resume { nodes: vec![NodeId(1)] });
        assert_eq!(*state.image.stops, Stops::default());
    }
}
