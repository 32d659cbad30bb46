//! Snapshots of `__meta`: the files that its checkpoints name, and how a replica takes over the snapshot
//! of another node if it lacks commands that are in no log any more. On shard 0.
//!
//! A checkpoint names its snapshot file. If the snapshot was taken over, the checkpoint also names the
//! last one that this node has written itself: only the replicas in that one certainly exist here,
//! because the node may have stopped before it created the others.
//!
//! Nothing of another node's state is used before the checkpoint that names it is durable. A snapshot
//! comes in chunks. If the connection is lost, the next attempt continues where this one has ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use metadata::{Image, NodeId, State, META_GROUP};
use raft::{Archive, EntriesRead, Installed, Offer, Prepared, Wanted};
use replication::Place;
use rt::Dir;
use wal::{Fields, Index};

use super::{Controller, ControllerError, Inner};
use crate::shard::replicas::storage::FIRST_INDEX;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::{Broker, META_SHARD};

/// Where the snapshot files are, below the data directory.
pub const DIRECTORY: &str = "meta";
/// The bytes from a position on, of the snapshot that the checkpoint at an index names.
pub(crate) const SNAPSHOT_CHUNK: Rpc<(Index, u64), Bytes> = Rpc::binary(RpcId::SnapshotChunk);
/// The longest response to it.
const CHUNK_MAX_BYTES: usize = 256 << 10;
/// The time for one chunk. If it is not enough, a leader offers its snapshot again.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The snapshot that the group's checkpoint names.
pub(super) struct Current {
    index: Index,
    /// The contents of the file, for replicas that need them.
    bytes: Bytes,
    /// The last snapshot that this node has written itself; empty if there is none.
    own: String,
}

/// Snapshots of other nodes that are durable here and that no checkpoint names yet.
pub(super) type Taken = BTreeMap<Index, TakenSnapshot>;

pub(super) struct TakenSnapshot {
    bytes: Bytes,
    state: State,
    /// This node's own snapshot that the checkpoint will name too, so its file is needed until then.
    own: String,
}

/// The first chunks of a snapshot that another node has offered.
#[derive(Default)]
pub(super) struct Arrived {
    index: Index,
    bytes: BytesMut,
}

impl Arrived {
    /// Those of this snapshot. Every node has the same one at the same index.
    fn of(self, index: Index) -> Arrived {
        match self.index == index {
            true => self,
            false => Arrived { index, bytes: BytesMut::new() },
        }
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.bytes.freeze()
    }

    /// Asks for the missing chunks. After an error, a later call continues.
    async fn complete(
        &mut self,
        length: u64,
        chunk_at: impl AsyncFn(u64) -> Result<Bytes, String>,
    ) -> Result<(), String> {
        while (self.bytes.len() as u64) < length {
            let chunk = chunk_at(self.bytes.len() as u64).await?;
            if chunk.is_empty() {
                return Err(format!("it ends after {} bytes", self.bytes.len()));
            }
            self.bytes.extend_from_slice(&chunk);
        }
        Ok(())
    }
}

/// The state that a checkpoint names.
pub(crate) struct Stored {
    pub state: State,
    /// Every replica of this node that it contains was created here.
    pub known: Arc<Image>,
    pub(super) current: Current,
}

/// The files that a checkpoint names: its application bytes, as text with a space in between.
struct Names {
    snapshot: String,
    /// Only if the snapshot was taken over; see [`Current::own`].
    own: Option<String>,
}

impl Names {
    fn encode(&self) -> Bytes {
        match &self.own {
            Some(own) => format!("{} {own}", self.snapshot).into(),
            None => self.snapshot.clone().into(),
        }
    }

    fn decode(application: &[u8]) -> Result<Names, ControllerError> {
        let text = std::str::from_utf8(application)
            .map_err(|_| ControllerError::Corrupt("its checkpoint names no file".to_owned()))?;
        Ok(match text.split_once(' ') {
            Some((snapshot, own)) => {
                Names { snapshot: snapshot.to_owned(), own: Some(own.to_owned()) }
            }
            None => Names { snapshot: text.to_owned(), own: None },
        })
    }
}

impl Stored {
    /// The state of a cluster in which no command was executed.
    pub(crate) fn first() -> Stored {
        let state = State::new();
        let current = Current { index: FIRST_INDEX, bytes: state.snapshot(), own: String::new() };
        Stored { known: state.image(), state, current }
    }
}

/// Reads what the application bytes of the checkpoint at `index` name.
pub(crate) async fn load(
    data: &Dir,
    index: Index,
    application: &[u8],
) -> Result<Stored, ControllerError> {
    let Names { snapshot, own } = Names::decode(application)?;
    let directory = data.open_subdir(DIRECTORY).await?;
    let bytes = directory.read(&snapshot).await?;
    let state = restore(&bytes)?;
    let known = match &own {
        None => state.image(),
        Some(own) if own.is_empty() => State::new().image(),
        Some(own) => restore(&directory.read(own).await?)?.image(),
    };
    let current = Current { index, bytes, own: own.unwrap_or(snapshot) };
    Ok(Stored { state, known, current })
}

fn restore(bytes: &[u8]) -> Result<State, ControllerError> {
    State::restore(bytes).map_err(|error| ControllerError::Corrupt(error.to_string()))
}

/// The name of the snapshot that includes the log up to this entry.
pub(crate) fn file_name(index: Index) -> String {
    format!("{:020}.snapshot", index.0)
}

/// The entry in the name of a snapshot; none if it is not one.
pub(crate) fn index_of(file_name: &str) -> Option<Index> {
    file_name.strip_suffix(".snapshot")?.parse().ok().map(Index)
}

impl Controller {
    /// Writes the published state as a snapshot file and makes it the group's checkpoint.
    pub async fn snapshot(
        &self,
        data: &Dir,
        checkpointed: &impl AsyncFn(u64),
    ) -> Result<(), ControllerError> {
        let (index, term, state, version) = {
            let inner = self.inner.borrow();
            if inner.published != inner.applied {
                // The snapshot is written later, when every shard has confirmed the state.
                return Ok(());
            }
            let version = inner.state.image().version();
            (inner.applied.0, inner.applied.1, inner.state.clone(), version)
        };
        let encoding = self.groups.shard().blocking(move || state.snapshot());
        let bytes = encoding.await.map_err(std::io::Error::other)?;
        let directory = data.make_subdir(DIRECTORY).await?;
        let own = file_name(index);
        directory.replace(&own, &bytes).await?;
        let log = |error: String| ControllerError::Log(error);
        let names = Names { snapshot: own.clone(), own: None }.encode();
        let written = self.groups.checkpoint(META_GROUP, index, term, &names);
        let Some(frame) = written.map_err(|error| log(error.to_string()))? else {
            // The newer state of another node has replaced this one.
            return Ok(());
        };
        let durable = self.groups.wait_durable(frame).await;
        durable.map_err(|error| log(error.to_string()))?;
        if !self.inner.borrow_mut().checkpointed(Current { index, bytes, own }) {
            return Ok(());
        }
        checkpointed(version).await;
        for entry in directory.list().await? {
            if !self.inner.borrow().needs(&entry.name) {
                directory.unlink(&entry.name).await?;
            }
        }
        Ok(())
    }

    /// The response to [`SNAPSHOT_CHUNK`]; none if this node has newer snapshots by now. The last but one is kept
    /// for those who have begun to fetch it.
    pub(crate) fn snapshot_chunk(&self, index: Index, position: u64) -> Option<Bytes> {
        let inner = self.inner.borrow();
        let current = (inner.current_snapshot.index, &inner.current_snapshot.bytes);
        let (before, older) = &inner.previous_snapshot;
        let known = [current, (*before, older)];
        let (_, bytes) = known.into_iter().find(|(known, _)| *known == index)?;
        let position = usize::try_from(position).ok().filter(|from| *from <= bytes.len())?;
        let end = bytes.len().min(position + CHUNK_MAX_BYTES);
        Some(bytes.slice(position..end))
    }

    /// Makes the snapshot of another node durable beside the present one. Returns the application
    /// bytes of the checkpoint that switches to it.
    pub(super) async fn keep(
        &self,
        data: &Dir,
        index: Index,
        bytes: Bytes,
    ) -> Result<Bytes, ControllerError> {
        let state = restore(&bytes)?;
        let names = {
            let mut inner = self.inner.borrow_mut();
            // From now on, neither file is removed.
            let own = inner.current_snapshot.own.clone();
            let taken = TakenSnapshot { bytes: bytes.clone(), state, own: own.clone() };
            inner.taken.insert(index, taken);
            Names { snapshot: file_name(index), own: Some(own) }
        };
        let directory = data.make_subdir(DIRECTORY).await?;
        directory.replace(&names.snapshot, &bytes).await?;
        Ok(names.encode())
    }
}

impl Inner {
    /// This node's own snapshot is durable, and so is the checkpoint that names it. False if the
    /// state of another node has replaced it since.
    fn checkpointed(&mut self, current: Current) -> bool {
        if current.index < self.current_snapshot.index {
            return false;
        }
        self.taken = self.taken.split_off(&current.index.next());
        let Current { index, bytes, .. } = std::mem::replace(&mut self.current_snapshot, current);
        self.previous_snapshot = (index, bytes);
        self.commands_since_snapshot = 0;
        true
    }

    /// Whether a checkpoint names this file or may do so soon.
    fn needs(&self, file: &str) -> bool {
        let file = file.strip_suffix(".tmp").unwrap_or(file);
        let Current { index, own, .. } = &self.current_snapshot;
        let is_current = file == own || file_name(*index) == file;
        let mut taken = self.taken.iter();
        is_current || taken.any(|(at, taken)| file_name(*at) == file || taken.own == file)
    }

    /// An entry is not in the log any more, because the state of another node includes it.
    pub(super) fn skip(&mut self, index: Index) {
        if index > self.applied.0 {
            // That state comes next, and also includes all entries that wait.
            self.committed.clear();
        }
    }

    /// The group's checkpoint names the state of another node. It takes the place of this one.
    ///
    /// # Panics
    /// If [`MetaArchive`] has not prepared it.
    pub(super) fn switch(&mut self, installed: Installed) {
        let Installed { index, term, application } = installed;
        let taken = self.taken.remove(&index).expect("the archive has prepared it");
        let TakenSnapshot { bytes, state, .. } = taken;
        let names = Names::decode(&application).expect("the archive has encoded it");
        let own = names.own.expect("it was taken over");
        self.current_snapshot = Current { index, bytes, own };
        self.taken.clear();
        self.state = state;
        self.applied = (index, term);
        // The new state includes them.
        self.committed.clear();
        // The next checkpoint says that the replicas in this state exist, so it is due at once.
        self.commands_since_snapshot = self.snapshot_threshold;
        self.note_current();
    }
}

/// The archive of `__meta`. It has no entries, only the state after them.
pub(crate) struct MetaArchive(pub Broker);

impl Archive for MetaArchive {
    fn start(&self) -> Index {
        Index(u64::MAX)
    }

    fn read(&self, _: Wanted) -> EntriesRead {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn offer(&self, checkpoint: Index) -> Option<(Index, Bytes)> {
        let controller = self.0.controller();
        let inner = controller.inner.borrow();
        let Current { index, bytes, .. } = &inner.current_snapshot;
        let length = (bytes.len() as u64).to_le_bytes();
        (*index == checkpoint).then(|| (checkpoint, Bytes::copy_from_slice(&length)))
    }

    fn take_over(&self, offer: Offer) -> Prepared {
        let broker = self.0.clone();
        Box::pin(async move {
            let arrived = std::mem::take(&mut broker.controller().inner.borrow_mut().arrived);
            let mut arrived = arrived.of(offer.index);
            let fetched = fetch(&broker, &offer, &mut arrived).await;
            if let Err(error) = fetched {
                broker.controller().inner.borrow_mut().arrived = arrived;
                return Err(error);
            }
            let bytes = arrived.into_bytes();
            let kept =
                broker.controller().keep(broker.directories().first(), offer.index, bytes).await;
            kept.map_err(|error| error.to_string())
        })
    }
}

/// Fetches a snapshot from the node that offers it.
async fn fetch(broker: &Broker, offer: &Offer, arrived: &mut Arrived) -> Result<(), String> {
    let node = broker.cluster().node_of(META_GROUP, offer.from);
    let node = node.ok_or_else(|| format!("no node has replica {}", offer.from))?;
    let length = Fields::new(&offer.manifest).u64().map_err(|error| error.to_string())?;
    fetch_from(broker, node, (offer.index, length), arrived).await
}

/// Fetches the missing chunks of a node's snapshot at this index, which has this length.
pub(super) async fn fetch_from(
    broker: &Broker,
    node: NodeId,
    (index, length): (Index, u64),
    arrived: &mut Arrived,
) -> Result<(), String> {
    let network = broker.nodes().network().ok_or("this node has no peers")?;
    let chunk_at = async |position| {
        let place = Place::Shard(META_SHARD);
        let chunk =
            SNAPSHOT_CHUNK.send(network, node, place, &(index, position), CHUNK_TIMEOUT).await;
        chunk.map_err(|error| error.to_string())
    };
    let done = arrived.complete(length, chunk_at).await;
    done.map_err(|error| format!("the snapshot of node {node}: {error}"))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn a_snapshot_continues_after_a_lost_connection() {
        rt::sim::run(1, |_| async {
            let whole = Bytes::from_static(b"a snapshot in chunks");
            let asked = RefCell::new(Vec::new());
            let lost_at = |lost: u64| {
                let (whole, asked) = (&whole, &asked);
                async move |position: u64| {
                    asked.borrow_mut().push(position);
                    let from = position as usize;
                    let chunk = whole.slice(from..whole.len().min(from + 8));
                    if position == lost {
                        Err("lost".to_owned())
                    } else {
                        Ok(chunk)
                    }
                }
            };
            let (index, length) = (Index(5), whole.len() as u64);
            let mut arrived = Arrived::default().of(index);
            assert!(arrived.complete(length, lost_at(8)).await.is_err());
            let mut arrived = arrived.of(index);
            assert_eq!(arrived.complete(length, lost_at(99)).await, Ok(()));
            assert_eq!((&arrived.bytes[..], asked.take()), (&whole[..], vec![0, 8, 8, 16]));
            assert!(arrived.of(Index(6)).bytes.is_empty(), "another snapshot begins anew");
        });
    }

    #[test]
    fn a_checkpoint_names_one_snapshot_or_two() {
        for own in [None, Some(String::new()), Some(file_name(Index(5)))] {
            let names = Names { snapshot: file_name(Index(77)), own: own.clone() };
            let read = Names::decode(&names.encode()).expect("its own text");
            assert_eq!((read.snapshot, read.own), (names.snapshot, own));
        }
        assert!(Names::decode(&[0xff]).is_err());
    }

    #[test]
    fn the_rpc_keeps_its_bytes() {
        SNAPSHOT_CHUNK.request.assert_bytes(&(Index(7), 256), "0700000000000000 0001000000000000");
        SNAPSHOT_CHUNK.response.assert_bytes(&Bytes::from_static(b"ab"), "6162");
    }
}
