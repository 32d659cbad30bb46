//! Keeps a new node that has the id of a running member from replacing that member later. On shard 0.
//!
//! A member that reboots looks like one that has lost its disk. So the applicant notes in its data directory that it was
//! rejected, and then never asks to replace anybody. A container may get a new directory at each start, so the members
//! that reject it also note its address. `cluster remove --replace` overrides both.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use formation::Sender;
use replication::{Conflict, ConflictKind};
use rt::{Dir, Instant, Mutation};
use shards::nodes::raft_address;
use shards::Broker;
use uuid::Uuid;
use wal::NodeId;

/// The reason in the `Waits` response to a duplicate.
pub(crate) const REASON: &str =
    "it was rejected while that node was running, so it cannot replace it";
/// On an applicant: the node id with which it was rejected.
pub(crate) const REJECTED_FILE: &str = "rejected";
/// On a member: one line for each rejected address, which begins with the UUID of the member that has the id.
pub(crate) const DUPLICATES_FILE: &str = "duplicates";
/// The most applicants and addresses that a member remembers.
const REMEMBERED_MAX: usize = 256;

/// When each applicant first asked for the id of a member that seemed to be running.
#[derive(Clone, Default)]
pub(crate) struct Applicants(Rc<RefCell<BTreeMap<Uuid, Instant>>>);

impl Applicants {
    /// Whether an applicant has run at the same time as the member with its id, or has the address of one that did.
    /// The member's own address is never held against an applicant, because its replacement will have it too.
    pub(crate) async fn is_duplicate(
        &self,
        broker: &Broker,
        from: &Sender,
        member: Uuid,
        is_elsewhere: bool,
    ) -> bool {
        let Some(network) = broker.nodes().network() else { return false };
        if broker.shard().is_mutated(Mutation::RefusedNodeReplacesMember) {
            return false;
        }
        let since = self.first_seen(broker, from);
        let has_overlapped = since.is_some_and(|it| network.has_responded_since(from.node, it));
        let address = raft_address(&from.address.host, from.address.raft_port);
        let line = format!("{member} {address:?}");
        let is_listed = is_elsewhere
            && look_up(broker.directories().first(), line, has_overlapped).await.unwrap_or_else(
                |error| {
                    tracing::warn!(
                        "cannot use the file `{DUPLICATES_FILE}` of the data directory: {error}"
                    );
                    false
                },
            );
        if has_overlapped || is_listed {
            let address = address.replace(char::is_control, " ");
            let node = from.node;
            if broker.network().refusal_lines.allows(broker.shard().now()) {
                tracing::warn!("another machine at {address} has the id of node {node}: give it an unused node_id");
            }
            network.note_conflict(Conflict { kind: ConflictKind::DuplicateId, node, address });
        }
        has_overlapped || is_listed
    }

    fn first_seen(&self, broker: &Broker, from: &Sender) -> Option<Instant> {
        let mut seen = self.0.borrow_mut();
        if broker.nodes().is_alive(from.node) && !seen.contains_key(&from.uuid) {
            if seen.len() == REMEMBERED_MAX {
                seen.pop_first();
            }
            seen.insert(from.uuid, broker.shard().now());
        }
        seen.get(&from.uuid).copied()
    }
}

/// Whether the file of duplicates has a line. If it does not, `adds` appends the line.
async fn look_up(data: &Dir, line: String, adds: bool) -> io::Result<bool> {
    let text = match data.exists(DUPLICATES_FILE).await? {
        true => String::from_utf8_lossy(&data.read(DUPLICATES_FILE).await?).into_owned(),
        false => String::new(),
    };
    let mut lines: Vec<&str> = text.lines().collect();
    let is_listed = lines.contains(&line.as_str());
    if adds && !is_listed {
        lines.push(&line);
        let newest = &lines[lines.len().saturating_sub(REMEMBERED_MAX)..];
        data.replace(DUPLICATES_FILE, newest.join("\n").as_bytes()).await?;
    }
    Ok(is_listed)
}

/// On an applicant: a member has responded with [`REASON`].
pub(crate) async fn note_rejection(data: &Dir, node: NodeId) -> io::Result<()> {
    data.replace(REJECTED_FILE, node.to_string().as_bytes()).await
}

pub(crate) async fn was_rejected(data: &Dir, node: NodeId) -> io::Result<bool> {
    Ok(data.exists(REJECTED_FILE).await?
        && data.read(REJECTED_FILE).await? == node.to_string().as_bytes())
}
