//! The controller: executes the commands of `__meta` on shard 0 and publishes its images.
//!
//! A command is proposed to the `__meta` group; when it is committed, the state machine applies it,
//! the new image goes to every shard, every shard confirms that it serves it (and that the
//! partitions which the command created accept appends), and only then does the command get its response. So
//! a change is visible on every shard before the client gets its response.
//!
//! The state is stored as a snapshot file and the log after it. A snapshot of this node never includes a
//! command whose image has not been confirmed by every shard. So a group that `__meta` has created is
//! durable in the write-ahead log of its shard before there is a snapshot that includes it: after
//! that it would not be created again. A replica that lacks too much takes over the snapshot of another
//! node (`controller/snapshots.rs`).

pub(crate) mod commit_index;
pub(crate) mod levels;
pub mod offline;
pub(crate) mod opening;
pub(crate) mod quorum;
pub(crate) mod rebuild;
mod snapshots;
pub(crate) mod submission;

pub use submission::UNTRUSTED;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use metadata::{Command, Image, MetaError, Outcome, State, SubmitError, META_GROUP};
use raft::driver::ProposeError;
use raft::{Committed, Descriptor, EntryKind, Groups, Installed, Machine, Payload, Proposal};
use rt::local::{oneshot, Notify};
use rt::Dir;
use thiserror::Error;
use wal::{Index, Owner, Term};

use crate::shard::audit::Entries;
pub use snapshots::DIRECTORY;
pub(crate) use snapshots::{file_name, index_of, load, MetaArchive, Stored, SNAPSHOT_CHUNK};
use snapshots::{Arrived, Current, Taken};

/// The kind of control entry that carries a command.
pub(crate) const COMMAND: u8 = 1;
/// The outcomes that are kept for nodes that ask after they were applied here.
const OUTCOMES_KEPT: usize = 256;

/// The handle with which commands are submitted.
#[derive(Clone)]
pub struct Controller {
    inner: Rc<RefCell<Inner>>,
    changed: Notify,
    groups: Groups,
    /// This node's replica of `__meta`.
    owner: Owner,
    /// What the checkpoint held when the node started: every replica in it was created here.
    known: Arc<Image>,
}

/// The place of a command in the log of `__meta`. If another term's entry takes the index, the command
/// is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub index: Index,
    pub term: Term,
}

type CommandResult = Result<Outcome, MetaError>;

struct Inner {
    state: State,
    /// Committed entries that are not applied yet.
    committed: VecDeque<Committed>,
    /// The index of the last applied entry.
    applied: (Index, Term),
    /// Every shard has confirmed the image of this index.
    published: (Index, Term),
    /// The last `ReassignPartitions` command that this replica has proposed.
    reassigned: Option<Placed>,
    leading: bool,
    term: Term,
    /// Everything is applied that was committed before this node started.
    current: bool,
    /// It is when this entry is applied; known once a majority was asked.
    current_from: Option<Index>,
    /// Results that wait for their image to be confirmed, by index.
    results: BTreeMap<Index, (Term, CommandResult)>,
    /// The last results whose images are confirmed.
    outcomes: BTreeMap<Index, (Term, CommandResult)>,
    /// The last commands that have changed nothing, such as the repetitions of other nodes.
    ineffective: BTreeSet<Index>,
    waiting: BTreeMap<Index, (Term, oneshot::Sender<CommandResult>)>,
    commands_since_snapshot: u64,
    /// The number of commands between two snapshots.
    snapshot_threshold: u64,
    current_snapshot: Current,
    /// The one before it, or one that was made for a corrupt replica; empty if there was none since the start.
    previous_snapshot: (Index, Bytes),
    /// What has come of another node's.
    arrived: Arrived,
    taken: Taken,
    /// Resolved when this replica is current.
    ready: Vec<oneshot::Sender<()>>,
    /// Why it cannot apply all of its log.
    stuck: Option<Unreadable>,
    /// See [`Controller::corruption`].
    corruption: Option<String>,
    end: Option<End>,
    ended: Notify,
}

/// Why a node cannot go on with its metadata, whatever comes.
#[derive(Clone, Debug)]
pub enum End {
    /// The cluster has removed it.
    Removed,
    /// Its log has lost entries; the text says what to do.
    Corrupt(String),
}

/// An entry of the metadata log cannot be applied, so the following ones cannot either.
#[derive(Clone, Debug, Error)]
#[error(
    "metadata log: entry {index} cannot be applied: {reason}; if a newer release of Chronik wrote it, \
     start that one"
)]
pub struct Unreadable {
    index: Index,
    reason: String,
}

impl Controller {
    /// Creates the controller of a new cluster, or restores it from the snapshot that `checkpoint`
    /// names.
    pub(crate) async fn open(
        groups: &Groups,
        data: &Dir,
        owner: Owner,
        checkpoint: Option<(Index, Term, Bytes)>,
    ) -> Result<Controller, ControllerError> {
        let (stored, applied) = match checkpoint {
            None => (Stored::first(), (Index(0), Term(0))),
            Some((index, term, app)) => (load(data, index, &app).await?, (index, term)),
        };
        let Stored { state, known, current: current_snapshot } = stored;
        let inner = Inner {
            state,
            committed: VecDeque::new(),
            applied,
            published: applied,
            reassigned: None,
            leading: false,
            term: Term(0),
            current: false,
            current_from: None,
            results: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            ineffective: BTreeSet::new(),
            waiting: BTreeMap::new(),
            commands_since_snapshot: 0,
            snapshot_threshold: u64::MAX,
            current_snapshot,
            previous_snapshot: (Index(0), Bytes::new()),
            arrived: Arrived::default(),
            taken: Taken::new(),
            ready: Vec::new(),
            stuck: None,
            corruption: None,
            end: None,
            ended: Notify::new(),
        };
        Ok(Controller {
            inner: Rc::new(RefCell::new(inner)),
            changed: Notify::new(),
            groups: groups.clone(),
            owner,
            known,
        })
    }

    /// The part of the controller that the Raft driver calls.
    pub(crate) fn machine(&self) -> Rc<RefCell<MetaMachine>> {
        let machine = MetaMachine { inner: self.inner.clone(), changed: self.changed.clone() };
        Rc::new(RefCell::new(machine))
    }

    /// From now on a snapshot is written after so many commands.
    pub(crate) fn set_snapshot_threshold(&self, commands: u64) {
        self.inner.borrow_mut().snapshot_threshold = commands;
    }

    /// Resolves when this replica has applied everything that was committed before the node started, or
    /// cannot. With several voters it takes a majority of them.
    pub async fn ready(&self) -> Result<(), ControllerError> {
        let receiver = {
            let mut inner = self.inner.borrow_mut();
            let (sender, receiver) = rt::oneshot();
            if !inner.current && inner.stuck.is_none() {
                inner.ready.push(sender);
            }
            receiver
        };
        // The sender was used, or was dropped because there is nothing to wait for.
        let _ = receiver.await;
        let inner = self.inner.borrow();
        if let Some(end) = inner.explained_end() {
            return Err(end);
        }
        inner.stuck.clone().map_or(Ok(()), |stuck| Err(stuck.into()))
    }

    /// This replica will never be current again.
    pub fn end(&self, end: End) {
        let mut inner = self.inner.borrow_mut();
        inner.end = Some(end);
        inner.ready.clear();
        inner.ended.notify_all();
    }

    /// Resolves when this node cannot go on, with what its operator must know.
    pub async fn ended(&self) -> ControllerError {
        loop {
            let ended = self.inner.borrow().ended.clone();
            let notified = ended.notified();
            if let Some(end) = self.inner.borrow().explained_end() {
                return end;
            }
            notified.await;
        }
    }

    /// Whether this node has ended because it was removed, after it has given all its replicas away.
    pub fn has_left_as_ordered(&self, own: metadata::NodeId) -> bool {
        let inner = self.inner.borrow();
        matches!(inner.end, Some(End::Removed)) && inner.state.image().is_decommissioning(own)
    }

    /// The current metadata.
    pub fn image(&self) -> Arc<Image> {
        self.inner.borrow().state.image()
    }

    /// The current metadata with the numbers that no image shows.
    pub(crate) fn state(&self) -> State {
        self.inner.borrow().state.clone()
    }

    /// Whether the metadata reflect all entries up to this one.
    pub(crate) fn has_applied(&self, index: Index) -> bool {
        self.inner.borrow().applied.0 >= index
    }

    /// Proposes an encoded command, if this replica leads.
    pub(crate) fn propose(&self, command: &Bytes) -> Result<Placed, ProposeError> {
        let proposal = Proposal {
            kind: EntryKind::Control(COMMAND),
            descriptor: Descriptor::default(),
            payload: std::slice::from_ref(command),
        };
        let (index, term) = self.groups.propose(META_GROUP, proposal)?;
        Ok(Placed { index, term })
    }

    /// What became of a command, once every shard of this node serves it.
    pub(crate) async fn outcome(&self, placed: Placed) -> Result<Outcome, SubmitError> {
        let lost = || SubmitError::Unavailable("its leader changed meanwhile".to_owned());
        let receiver = {
            let mut inner = self.inner.borrow_mut();
            if placed.index <= inner.published.0 {
                let known = inner.outcomes.get(&placed.index);
                let known = known.filter(|(term, _)| *term == placed.term);
                return known.map_or(Err(lost()), |(_, result)| Ok(result.clone()?));
            }
            let (sender, receiver) = rt::oneshot();
            inner.waiting.insert(placed.index, (placed.term, sender));
            receiver
        };
        Ok(receiver.await.map_err(|_| lost())??)
    }

    /// As [`Controller::outcome`], and ends the command's entries in the audit log.
    pub(crate) async fn audited_outcome(
        &self,
        placed: Placed,
        entries: Entries,
    ) -> Result<Outcome, SubmitError> {
        let outcome = self.outcome(placed).await;
        match outcome.is_ok() && self.inner.borrow().ineffective.contains(&placed.index) {
            true => entries.discard(),
            false => entries.settle(&outcome),
        }
        outcome
    }

    /// A majority has said that everything that was committed before this node started stands up to here
    /// in the log. A leader knows it by itself, when it has committed in its own term.
    pub(crate) fn note_commit_index(&self, index: Index) {
        self.inner.borrow_mut().current_from = Some(index);
        self.inner.borrow_mut().note_current();
        self.changed.notify_one();
    }

    /// See [`Controller::ready`].
    pub fn is_current(&self) -> bool {
        self.inner.borrow().current
    }

    /// Whether the image of every shard includes an entry of this term, and so all earlier ones. A hanging disk delays that.
    pub(crate) fn has_published(&self, term: Term) -> bool {
        self.is_current() && self.inner.borrow().published.1 == term
    }

    /// Publishes images and writes snapshots, as long as the shard runs.
    ///
    /// `install` returns when every shard has the image. `checkpointed` gets the version of the
    /// image in the last snapshot: no start begins with an older one.
    ///
    /// # Panics
    /// If a running node cannot apply a committed entry: its state would differ from that of the
    /// other nodes.
    pub(crate) async fn run(
        self,
        data: Dir,
        install: impl AsyncFn(Arc<Image>, Arc<Image>),
        checkpointed: impl AsyncFn(u64),
    ) {
        loop {
            self.changed.notified().await;
            if let Err(stuck) = self.apply_committed().await {
                let mut inner = self.inner.borrow_mut();
                assert!(!inner.current, "{stuck}");
                inner.stuck = Some(stuck);
                return inner.ready.clear();
            }
            // Until then the state may be an old one: a shard that took it for the truth would remove
            // groups that were created since.
            if !self.inner.borrow().current {
                continue;
            }
            self.publish(&install).await;
            if self.inner.borrow().is_snapshot_due()
                && let Err(error) = self.snapshot(&data, &checkpointed).await
            {
                tracing::warn!("cannot write a snapshot of the metadata: {error}");
            }
        }
    }

    async fn apply_committed(&self) -> Result<(), Unreadable> {
        loop {
            let Some(entry) = self.inner.borrow_mut().committed.pop_front() else { return Ok(()) };
            let unreadable = |reason| Unreadable { index: entry.index, reason };
            let command = match entry.kind {
                EntryKind::Control(COMMAND) => {
                    let Some(payload) = self.payload(&entry).await.map_err(unreadable)? else {
                        self.inner.borrow_mut().skip(entry.index);
                        continue;
                    };
                    let command = Command::decode(&payload);
                    Some(command.map_err(|error| unreadable(error.to_string()))?)
                }
                _ => None,
            };
            self.inner.borrow_mut().apply(&entry, command);
        }
    }

    /// None if a checkpoint has passed the entry: that of another node's state, since an own one waits
    /// for the entry's application.
    async fn payload(&self, entry: &Committed) -> Result<Option<Bytes>, String> {
        if let Payload::Bytes(bytes) = &entry.payload {
            return Ok(Some(bytes.clone()));
        }
        let read = self.groups.read_payload(self.owner, entry.index).await;
        let read = read.map_err(|error| error.to_string())?;
        let inner = self.inner.borrow();
        let is_replaced = !inner.taken.is_empty() || inner.applied.0 >= entry.index;
        assert!(read.is_some() || is_replaced, "metadata entry {} is missing", entry.index);
        Ok(read)
    }

    async fn publish(&self, install: &impl AsyncFn(Arc<Image>, Arc<Image>)) {
        let (image, upto, results) = {
            let mut inner = self.inner.borrow_mut();
            let results = std::mem::take(&mut inner.results);
            (inner.state.image(), inner.applied, results)
        };
        install(image, self.known.clone()).await;
        let mut inner = self.inner.borrow_mut();
        inner.published = upto;
        inner.respond(results);
    }
}

/// The metadata cannot be read or written.
#[derive(Debug, Error)]
pub enum ControllerError {
    #[error("metadata snapshot: {0}")]
    Io(#[from] std::io::Error),
    #[error("the metadata snapshot is damaged: {0}")]
    Corrupt(String),
    #[error("metadata log: {0}")]
    Log(String),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error(
        "this node was removed from the cluster {0}: to let it join as a new node, move its data directory aside, \
         and start it with an empty data directory"
    )]
    Removed(String),
    #[error("{0}")]
    LogCorrupt(String),
}

/// The state machine that the Raft driver calls.
pub(crate) struct MetaMachine {
    inner: Rc<RefCell<Inner>>,
    changed: Notify,
}

impl Machine for MetaMachine {
    fn leadership(&mut self, change: raft::Leadership) {
        let mut inner = self.inner.borrow_mut();
        if inner.leading && !change.is_leader {
            // Dropping the senders tells the submitters that the outcome is unknown.
            inner.waiting.clear();
        }
        inner.leading = change.is_leader;
        inner.term = change.term;
    }

    /// Whoever waits for a command that was taken back hears of it when another entry has its index.
    fn truncated(&mut self, _: Index) {}

    fn persisted(&mut self, _: Index) {}

    fn committed(&mut self, entries: &mut Vec<Committed>) {
        self.inner.borrow_mut().committed.extend(entries.drain(..));
        self.changed.notify_one();
    }

    fn installed(&mut self, installed: Installed) {
        self.inner.borrow_mut().switch(installed);
        self.changed.notify_one();
    }
}

impl Inner {
    fn explained_end(&self) -> Option<ControllerError> {
        Some(match self.end.clone()? {
            End::Removed => ControllerError::Removed(self.state.image().cluster_id()),
            End::Corrupt(reason) => ControllerError::LogCorrupt(reason),
        })
    }

    fn is_snapshot_due(&self) -> bool {
        self.commands_since_snapshot >= self.snapshot_threshold
    }

    /// Applies one committed entry: a command and its time.
    fn apply(&mut self, entry: &Committed, command: Option<(i64, Command)>) {
        if entry.index <= self.applied.0 {
            // The state of another node, which includes it, has come while the entry was read.
            return;
        }
        if let Some((now_ms, command)) = command {
            // Each deleted partition keeps a tombstone in a write-ahead log until the next
            // snapshot.
            self.commands_since_snapshot += 1 + deleted_partitions(&command, &self.state.image());
            if matches!(command, Command::KeepOnly { .. }) {
                // Nodes that join begin with other voters than this log did. A snapshot names the right ones.
                self.commands_since_snapshot += self.snapshot_threshold;
            }
            let version = self.state.image().version();
            let result = self.state.apply(command, now_ms);
            if self.state.image().version() == version {
                self.ineffective.insert(entry.index);
            }
            if self.ineffective.len() > OUTCOMES_KEPT {
                self.ineffective.pop_first();
            }
            self.results.insert(entry.index, (entry.term, result));
        }
        self.applied = (entry.index, entry.term);
        self.note_current();
    }

    fn note_current(&mut self) {
        let (index, term) = self.applied;
        let leads = self.leading && term == self.term;
        if self.current || !(leads || self.current_from.is_some_and(|from| from <= index)) {
            return;
        }
        self.current = true;
        for sender in self.ready.drain(..) {
            let _ = sender.send(());
        }
    }

    /// Responds to whoever waits for an entry that is published.
    fn respond(&mut self, mut results: BTreeMap<Index, (Term, CommandResult)>) {
        let later = self.waiting.split_off(&Index(self.published.0 .0 + 1));
        for (index, (term, sender)) in std::mem::replace(&mut self.waiting, later) {
            // Dropping a sender says that another entry took the place of the command.
            let result = results.get(&index).filter(|(of, _)| *of == term);
            if let Some((_, result)) = result {
                let _ = sender.send(result.clone());
            }
        }
        self.outcomes.append(&mut results);
        while self.outcomes.len() > OUTCOMES_KEPT {
            self.outcomes.pop_first();
        }
    }
}

fn deleted_partitions(command: &Command, image: &Image) -> u64 {
    let Command::DeleteTopics { topics } = command else { return 0 };
    let topics = topics.iter().filter_map(|id| image.topic_by_id(*id));
    topics.map(|topic| topic.partitions.len() as u64).sum()
}
