//! The way of a metadata change: to the leader of `__meta`, wherever that is, and back to the node that
//! was asked, once that node serves the outcome. On shard 0.

use std::time::Duration;

use bytes::Bytes;
use metadata::access::Change;
use metadata::balancing::BalanceStep;
use metadata::{
    Assignment, Command, GroupId, NodeId, Outcome, StandByStep, SubmitError, META_GROUP,
};
use net::audit::Origin;
use raft::driver::ProposeError;
use replication::{Place, RpcTransportError};
use rt::Instant;

use super::{levels, Controller, Inner, Placed};
use crate::shard::audit::Entries;
use crate::shard::leaders::leader_moves::LeaderMove;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcError, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};

/// The request is a command as the log has it, and the response comes when the leader's shards serve the
/// outcome. The outcome is not sent, because the sender applies the same entry and gets the same result.
pub(crate) const PROPOSE: Rpc<Bytes, Result<Placed, Unplaced>> = Rpc::binary(RpcId::Propose);

/// For how long a leader is looked for. It is only this long when a majority of the nodes is gone.
const LEADER_LIMIT: Duration = Duration::from_secs(10);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// For how long the leader is given to carry the command out.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a node with an open Raft port refuses what would give an unauthenticated peer rights.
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
            match propose_at(broker, node, command.clone(), LEADER_TIMEOUT).await {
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
    let command = Command::ReassignPartitions { partitions }.encode(broker.shard().wall_ms());
    let placed = propose(&controller, &command, true);
    controller.outcome(placed.map_err(|error| SubmitError::Unavailable(error.to_string()))?).await
}

fn is_reassignment(command: &Command) -> bool {
    matches!(
        command,
        Command::ReassignPartitions { .. } | Command::Balance(BalanceStep::Begin { .. })
    )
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
        Command::FormCluster { .. }
        | Command::RegisterBroker { .. }
        | Command::UnregisterBroker { .. }
        | Command::CreateTopics { .. }
        | Command::DeleteTopics { .. }
        | Command::CreatePartitions { .. }
        | Command::AlterConfigs { .. }
        | Command::AllocateProducerIds { .. }
        | Command::SetFeatureLevel { .. }
        | Command::ReserveEpochs { .. }
        | Command::ReassignPartitions { .. }
        | Command::FinishReassignment { .. }
        | Command::Decommission { .. }
        | Command::KeepOnly { .. }
        | Command::SetFormatLevel { .. }
        | Command::ReplaceNode { .. }
        | Command::RenewReplica { .. }
        | Command::RecoverPartitions { .. }
        | Command::StandBy { .. }
        | Command::LimitReassignments { .. }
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

/// Has another node propose a command, for as long as `timeout` lasts.
async fn propose_at(
    broker: &Broker,
    node: NodeId,
    command: Bytes,
    timeout: Duration,
) -> Result<Placed, Unplaced> {
    let Some(network) = broker.nodes().network() else { return Err(Unplaced::NotLeader) };
    let place = Place::Shard(META_SHARD);
    let error = match PROPOSE.send(network, node, place, &command, timeout).await {
        Ok(placed) => return placed,
        Err(RpcError::Malformed(error)) => {
            SubmitError::Unavailable(format!("node {node} gave a malformed response: {error}"))
        }
        Err(RpcError::Transport(RpcTransportError::Long(..))) => SubmitError::TooLarge,
        Err(RpcError::Transport(error)) if error.is_unsent() => return Err(Unplaced::NotLeader),
        Err(RpcError::Transport(RpcTransportError::Timeout { .. })) => SubmitError::TimedOut,
        Err(RpcError::Transport(error)) => SubmitError::Unavailable(error.to_string()),
    };
    Err(Unplaced::Failed(error))
}

impl Wire for Result<Placed, Unplaced> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Ok(Placed { index, term }) => (0_u8, *index, *term).encode(out),
            Err(Unplaced::NotLeader) => out.push(1),
            Err(Unplaced::Failed(SubmitError::TooLarge)) => out.push(2),
            Err(Unplaced::Failed(error)) => (3_u8, error.to_string()).encode(out),
            Err(Unplaced::Untrusted) => (4_u8, UNTRUSTED.to_owned()).encode(out),
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>()? {
            0 => Ok(Placed { index: reader.read()?, term: reader.read()? }),
            1 => Err(Unplaced::NotLeader),
            2 => Err(Unplaced::Failed(SubmitError::TooLarge)),
            4 => Err(Unplaced::Untrusted),
            _ => Err(Unplaced::Failed(SubmitError::Unavailable(reader.read()?))),
        })
    }
}

#[cfg(test)]
mod tests {
    use wal::{Index, Term};

    use super::*;

    fn read_back(placed: Result<Placed, Unplaced>) -> Result<Result<Placed, Unplaced>, Malformed> {
        Reader::new(&placed.to_bytes()).read()
    }

    #[test]
    fn places_are_read_back() {
        let placed = Placed { index: Index(3), term: Term(8) };
        assert!(matches!(read_back(Ok(placed)), Ok(Ok(read)) if read == placed));
        let failed = Unplaced::Failed(SubmitError::Unavailable("full".to_owned()));
        let read = read_back(Err(failed));
        let Ok(Err(Unplaced::Failed(SubmitError::Unavailable(text)))) = read else { panic!() };
        assert!(text.contains("full"));
    }

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let response = &PROPOSE.response;
        response.assert_bytes(
            &Ok(Placed { index: Index(3), term: Term(8) }),
            "00 0300000000000000 0800000000000000",
        );
        response.assert_bytes(&Err(Unplaced::NotLeader), "01");
        response.assert_bytes(&Err(Unplaced::Failed(SubmitError::TooLarge)), "02");
        let with_text = |tag: u8, text: &str| {
            [&[tag][..], &(text.len() as u32).to_le_bytes(), text.as_bytes()].concat()
        };
        let encoded = |unplaced| Err::<Placed, Unplaced>(unplaced).to_bytes();
        assert_eq!(encoded(Unplaced::Untrusted), with_text(4, UNTRUSTED));
        assert_eq!(
            encoded(Unplaced::Failed(SubmitError::TimedOut)),
            with_text(3, &SubmitError::TimedOut.to_string())
        );
        let unknown = response.read("09 03000000 6e6577");
        assert!(
            matches!(unknown, Ok(Err(Unplaced::Failed(SubmitError::Unavailable(it)))) if it == "new")
        );
    }
}
