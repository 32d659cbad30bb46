//! The way of a metadata change: to the leader of `__meta`, wherever that is, and back to the node that
//! was asked, once that node serves the outcome. On shard 0.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use metadata::access::Change;
use metadata::balancing::BalanceStep;
use metadata::{
    Assignment, Command, GroupId, NodeId, Outcome, StandByStep, SubmitError, META_GROUP,
};
use net::audit::Origin;
use raft::driver::ProposeError;
use replication::{CallError, Place};
use rt::Instant;
use wal::{FieldError, Fields, Index, Term};

use super::{levels, Controller, Inner, Placed};
use crate::shard::audit::Entries;
use crate::shard::leaders::leader_moves::LeaderMove;
use crate::shard::{Broker, META_SHARD};

/// The kind of the call to the leader. `node_requests.rs` lists its bytes.
pub(crate) const PROPOSE: u16 = 1;

/// For how long a leader is looked for. It is only this long when a majority of the nodes is gone.
const LEADER_LIMIT: Duration = Duration::from_secs(10);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// For how long the leader is given to carry the command out.
const LEADER_PATIENCE: Duration = Duration::from_secs(30);

/// Why a node with an open Raft port refuses what would give a stranger rights.
pub const UNTRUSTED: &str =
    "clients of this cluster must authenticate, and nodes do not: set raft.ssl_keystore_location on \
     all nodes, or raft.trusted_network = true on the members if only nodes can reach the Raft port";

/// What the connection on which a command has arrived proves about its sender.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    Trusted,
    /// It has proved less than clients must.
    Distrusted,
}

/// Why the leader of `__meta` did not take a command.
#[derive(Debug)]
pub(crate) enum Unplaced {
    /// Nothing was appended: try again, perhaps elsewhere.
    NotLeader,
    /// Nothing was appended: the leader takes such a command only from a node that has authenticated.
    Untrusted,
    /// What became of it is not known, or it can never be taken.
    Failed(SubmitError),
}

pub(crate) async fn submit(
    broker: &Broker,
    origin: Origin,
    command: Bytes,
) -> Result<Outcome, SubmitError> {
    let (controller, shard, nodes) = (broker.controller(), broker.shard(), broker.nodes());
    let checked = levels::check(broker, &command).await?;
    let entries = Entries::begin(&origin, &checked, &controller.image());
    let (reassigns, until) = (is_reassignment(&checked), shard.now() + LEADER_LIMIT);
    let unsent = loop {
        let leader = match propose(&controller, &command, reassigns) {
            Ok(placed) => return controller.audited_outcome(placed, entries).await,
            Err(ProposeError::TooLarge) => break SubmitError::TooLarge,
            Err(ProposeError::NotLeader { leader }) if nodes.network().is_some() => leader,
            Err(error) => break SubmitError::Unavailable(error.to_string()),
        };
        let node = leader.and_then(|id| broker.cluster().node_of(META_GROUP, id));
        if let Some(node) = node.filter(|node| *node != broker.node_id()) {
            match propose_at(broker, node, command.clone(), LEADER_PATIENCE).await {
                Ok(placed) => return controller.audited_outcome(placed, entries).await,
                Err(Unplaced::Failed(error)) => {
                    let failed = Err(error);
                    entries.settle(&failed);
                    return failed;
                }
                Err(Unplaced::NotLeader) => {}
                Err(Unplaced::Untrusted) => {
                    if let Err(error) = take_the_lead(broker, until).await {
                        break error;
                    }
                }
            }
        }
        if shard.now() >= until {
            let reason = "this node cannot reach its leader; a majority of the nodes must run, \
                          and reach each other. In a large cluster only the voters count, which `cluster status` names";
            break SubmitError::Unavailable(reason.to_owned());
        }
        shard.sleep(PAUSE).await;
    };
    // No log has the command, so it cannot take effect later.
    entries.discard();
    Err(unsent)
}

/// Submits reassignments that the controller has planned by itself, from an image that it has taken since its last
/// `await`. Fails if that image may lack another reassignment, which these would overwrite.
pub(crate) async fn reassign(
    broker: &Broker,
    partitions: Vec<(GroupId, Assignment)>,
) -> Result<Outcome, SubmitError> {
    let controller = broker.controller();
    let Inner { published: (index, term), reassigned, .. } = *controller.inner.borrow();
    // An entry of this term follows all that earlier leaders have proposed.
    let is_current = broker.groups().status(META_GROUP).is_some_and(|it| it.term == term)
        && reassigned.is_none_or(|it| it.term < term || it.index <= index);
    if !is_current {
        return Err(SubmitError::Unavailable("earlier changes are not applied yet".to_owned()));
    }
    let command = Command::MoveReplicas { partitions }.encode(broker.shard().wall_ms());
    let placed = propose(&controller, &command, true);
    controller.outcome(placed.map_err(|error| SubmitError::Unavailable(error.to_string()))?).await
}

fn is_reassignment(command: &Command) -> bool {
    matches!(command, Command::MoveReplicas { .. } | Command::Balance(BalanceStep::Begin { .. }))
}

fn propose(
    controller: &Controller,
    command: &Bytes,
    reassigns: bool,
) -> Result<Placed, ProposeError> {
    let placed = controller.propose(command)?;
    if reassigns {
        controller.inner.borrow_mut().reassigned = Some(placed);
    }
    Ok(placed)
}

/// A node that has authorized its client needs no trust of others if it leads `__meta` itself.
async fn take_the_lead(broker: &Broker, until: Instant) -> Result<(), SubmitError> {
    let left = until.saturating_since(broker.shard().now());
    if broker.options().security.is_restricted() {
        let here = LeaderMove { group: META_GROUP, to: broker.node_id(), is_kept: false };
        let has_moved = broker.move_leaders(&[here], left).await.iter().all(Result::is_ok);
        if has_moved || broker.shard().now() + PAUSE < until {
            return Ok(());
        }
    }
    Err(SubmitError::Unavailable(format!(
        "ask the node that leads the metadata, because {UNTRUSTED}"
    )))
}

/// Whether the command can give somebody rights, or take them away.
fn needs_trust(command: &Command) -> bool {
    let is_harmless = |it: &Change| matches!(it, Change::SetQuota(..) | Change::SetDecoyKey(_));
    match command {
        Command::ChangeAccess { changes } => !changes.iter().all(is_harmless),
        Command::AdmitNode { .. }
        | Command::StandBy { step: StandByStep::Admit, .. }
        | Command::Policy(_) => true,
        Command::Found { .. }
        | Command::RegisterBroker { .. }
        | Command::UnregisterBroker { .. }
        | Command::CreateTopics { .. }
        | Command::DeleteTopics { .. }
        | Command::CreatePartitions { .. }
        | Command::AlterConfigs { .. }
        | Command::AllocateProducerIds { .. }
        | Command::SetFeatureLevel { .. }
        | Command::ReserveEpochs { .. }
        | Command::MoveReplicas { .. }
        | Command::FinishMove { .. }
        | Command::Drain { .. }
        | Command::KeepOnly { .. }
        | Command::SetFormatLevel { .. }
        | Command::ReplaceNode { .. }
        | Command::RenewReplica { .. }
        | Command::RevivePartitions { .. }
        | Command::StandBy { .. }
        | Command::LimitMoves { .. }
        | Command::OnShards { .. }
        | Command::Restore { .. }
        | Command::MarkBackup { .. }
        | Command::Link { .. }
        | Command::Stop(_)
        | Command::Balance(_)
        | Command::Retention(_)
        | Command::Provisional { .. } => false,
    }
}

/// Proposes a command of another node, and waits until this node serves the outcome.
pub(crate) async fn propose_here(
    broker: &Broker,
    command: Bytes,
    caller: Caller,
) -> Result<Placed, Unplaced> {
    let controller = broker.controller();
    let checked = levels::check(broker, &command).await.map_err(Unplaced::Failed)?;
    if caller == Caller::Distrusted && needs_trust(&checked) {
        return Err(Unplaced::Untrusted);
    }
    if let Command::UnregisterBroker { node } | Command::ReplaceNode { node, .. } = checked {
        // The node that was asked may have lost only its own connection to that one.
        if broker.nodes().is_alive(node) {
            let reason = format!("broker {node} is alive; stop it before you unregister it");
            return Err(Unplaced::Failed(SubmitError::Unavailable(reason)));
        }
    }
    let reassigns = is_reassignment(&checked);
    let placed = propose(&controller, &command, reassigns).map_err(|error| match error {
        ProposeError::TooLarge => Unplaced::Failed(SubmitError::TooLarge),
        ProposeError::NotLeader { .. } => Unplaced::NotLeader,
        error => Unplaced::Failed(SubmitError::Unavailable(error.to_string())),
    })?;
    match controller.outcome(placed).await {
        // A refusal is an outcome too.
        Ok(_) | Err(SubmitError::Refused(_)) => Ok(placed),
        Err(error) => Err(Unplaced::Failed(error)),
    }
}

/// Has another node propose a command, for as long as `patience` lasts.
async fn propose_at(
    broker: &Broker,
    node: NodeId,
    command: Bytes,
    patience: Duration,
) -> Result<Placed, Unplaced> {
    let Some(network) = broker.nodes().network() else { return Err(Unplaced::NotLeader) };
    let place = Place::Shard(META_SHARD);
    match network.call(node, place, PROPOSE, command, patience).await {
        Ok(answer) => decode_placed(&answer).unwrap_or_else(|error| {
            let error = format!("node {node} gave a malformed response: {error}");
            Err(Unplaced::Failed(SubmitError::Unavailable(error)))
        }),
        Err(CallError::Long(..)) => Err(Unplaced::Failed(SubmitError::TooLarge)),
        Err(error) if error.is_unsent() => Err(Unplaced::NotLeader),
        Err(CallError::Timeout { .. }) => Err(Unplaced::Failed(SubmitError::TimedOut)),
        Err(error) => Err(Unplaced::Failed(SubmitError::Unavailable(error.to_string()))),
    }
}

pub(crate) fn encode_placed(placed: Result<Placed, Unplaced>) -> Bytes {
    let mut out = BytesMut::new();
    match placed {
        Ok(Placed { index, term }) => {
            out.put_u8(0);
            out.put_u64_le(index.0);
            out.put_u64_le(term.0);
        }
        Err(Unplaced::NotLeader) => out.put_u8(1),
        Err(Unplaced::Failed(SubmitError::TooLarge)) => out.put_u8(2),
        Err(Unplaced::Failed(error)) => put_text(&mut out, 3, &error.to_string()),
        Err(Unplaced::Untrusted) => put_text(&mut out, 4, UNTRUSTED),
    }
    out.freeze()
}

fn put_text(out: &mut BytesMut, kind: u8, text: &str) {
    out.put_u8(kind);
    out.put_u32_le(text.len() as u32);
    out.put_slice(text.as_bytes());
}

fn decode_placed(bytes: &[u8]) -> Result<Result<Placed, Unplaced>, FieldError> {
    let mut fields = Fields::new(bytes);
    Ok(match fields.u8()? {
        0 => Ok(Placed { index: Index(fields.u64()?), term: Term(fields.u64()?) }),
        1 => Err(Unplaced::NotLeader),
        2 => Err(Unplaced::Failed(SubmitError::TooLarge)),
        4 => Err(Unplaced::Untrusted),
        _ => Err(Unplaced::Failed(SubmitError::Unavailable(fields.string()?))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_read_back() {
        let placed = Placed { index: Index(3), term: Term(8) };
        assert!(
            matches!(decode_placed(&encode_placed(Ok(placed))), Ok(Ok(read)) if read == placed)
        );
        let failed = Unplaced::Failed(SubmitError::Unavailable("full".to_owned()));
        let read = decode_placed(&encode_placed(Err(failed)));
        let Ok(Err(Unplaced::Failed(SubmitError::Unavailable(text)))) = read else { panic!() };
        assert!(text.contains("full"));
    }
}
