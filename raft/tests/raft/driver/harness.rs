//! Drivers over logs and links in memory, for the tests in this directory.
//!
//! A node is a driver, a journal, an archive and the machine of its group. Its fault model: a frame
//! becomes durable only when the test says so, in order. A crash loses all frames that are not
//! durable, and all memory. The archive keeps entries below checkpoints, and responds when the test
//! says so. Links keep the order of messages, and lose messages only where the test says so. Every
//! message is encoded and decoded by the transport.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use chronik_raft::driver::{
    Broken, Call, Driver, DriverOptions, Effects, Fetch, Journal, JournalError, Opened, Outgoing,
    OutgoingPayload, Placed, Response, TakeOver, TermsFetch,
};
use chronik_raft::eraftpb::{Message, MessageType};
use chronik_raft::{
    decode_checkpoint, payload_of, transport, Archive, ArchivedEntry, Committed, Descriptor,
    EntriesRead, EntryKind, Installed, Leadership, Machine, Offer, Payload, Prepared, Proposal,
    TermsRead, Wanted,
};
use wal::{
    FileSequence, FrameNumber, GroupId, HardState, Index, Location, Owner, PayloadDurable,
    RecordRef, RecoveredEntry, RecoveredReplica, ReplicaId, Term,
};

pub const GROUP: GroupId = GroupId(1);

/// A record as the journal in memory keeps it.
#[derive(Debug, Clone)]
enum Record {
    Append { owner: Owner, index: Index, term: Term, body: Bytes, location: Location },
    Truncate { owner: Owner, from: Index },
    HardState { owner: Owner, state: HardState },
    Membership { owner: Owner, index: Index, term: Term, body: Bytes },
    Checkpoint { owner: Owner, index: Index, term: Term, body: Bytes },
    Tombstone { owner: Owner },
}

/// A log in memory. In a location, the file is the frame number, and the position is that in the
/// frame.
pub struct MemoryJournal {
    /// The bytes of durable frames.
    durable: Vec<Bytes>,
    /// Frames that are being written, oldest first.
    in_flight: VecDeque<(Vec<Record>, Bytes)>,
    open_frame: (Vec<Record>, Vec<u8>),
    /// What recovery would find now.
    replicas: BTreeMap<Owner, RecoveredReplica>,
    pub failed: bool,
    /// The maximum number of records in a frame.
    pub frame_records_max: usize,
    /// The records written since the trace was last taken, as text.
    trace: Vec<String>,
}

impl Default for MemoryJournal {
    fn default() -> Self {
        MemoryJournal {
            durable: Vec::new(),
            in_flight: VecDeque::new(),
            open_frame: Default::default(),
            replicas: BTreeMap::new(),
            failed: false,
            frame_records_max: usize::MAX,
            trace: Vec::new(),
        }
    }
}

impl MemoryJournal {
    /// The frame being filled.
    fn number(&self) -> FrameNumber {
        FrameNumber((self.durable.len() + self.in_flight.len()) as u64 + 1)
    }

    /// Starts writing the frame that is being filled. `false` if it is empty.
    pub fn seal(&mut self) -> bool {
        if self.open_frame.0.is_empty() {
            return false;
        }
        let (records, bytes) = std::mem::take(&mut self.open_frame);
        self.in_flight.push_back((records, bytes.into()));
        true
    }

    /// Makes the oldest frame durable. If no frame is being written, starts with the one that is
    /// being filled.
    fn sync(&mut self) -> Option<(FrameNumber, Bytes)> {
        if self.in_flight.is_empty() && !self.seal() {
            return None;
        }
        let (records, bytes) = self.in_flight.pop_front()?;
        self.durable.push(bytes.clone());
        records.into_iter().for_each(|record| self.apply(record));
        Some((FrameNumber(self.durable.len() as u64), bytes))
    }

    fn crash(&mut self) {
        self.open_frame = Default::default();
        self.in_flight.clear();
        self.trace.clear();
    }

    fn body(&self, location: Location) -> Bytes {
        let bytes = &self.durable[location.file.0 as usize - 1];
        let start = location.position as usize;
        bytes.slice(start..start + location.length as usize)
    }

    fn payload(&self, entry: &Committed) -> Bytes {
        match &entry.payload {
            Payload::Bytes(bytes) => bytes.clone(),
            Payload::Wal { .. } => payload_of(&self.body(entry.location)),
        }
    }

    /// What recovery would find of a replica.
    pub fn recovered(&self, owner: Owner) -> RecoveredReplica {
        self.replicas.get(&owner).cloned().unwrap_or_default()
    }

    fn apply(&mut self, record: Record) {
        let replicas = &mut self.replicas;
        match record {
            Record::Append { owner, index, term, body, location } => {
                let entries = &mut replicas.entry(owner).or_default().entries;
                entries.retain(|entry| entry.index < index);
                let prefix = body.slice(..body.len().min(wal::PREFIX_BYTES));
                entries.push(RecoveredEntry { index, term, prefix, location, pointer: false });
            }
            Record::Truncate { owner, from } => {
                replicas.entry(owner).or_default().entries.retain(|entry| entry.index < from);
            }
            Record::HardState { owner, state } => {
                replicas.entry(owner).or_default().hard_state = state;
            }
            Record::Membership { owner, index, term, body } => {
                replicas.entry(owner).or_default().membership = Some((index, term, body));
            }
            Record::Checkpoint { owner, index, term, body } => {
                let replica = replicas.entry(owner).or_default();
                replica.checkpoint = Some((index, term, body));
                replica.entries.retain(|entry| entry.index > index);
            }
            Record::Tombstone { owner } => {
                let tombstone = true;
                replicas.insert(owner, RecoveredReplica { tombstone, ..Default::default() });
            }
        }
    }

    /// The term of a durable entry; `None` if there is none. Entries below the checkpoint always
    /// count as durable.
    fn durable_term(&self, owner: Owner, index: Index) -> Option<Term> {
        let replica = self.replicas.get(&owner)?;
        let entry = replica.entries.iter().find(|entry| entry.index == index);
        let checkpoint = replica.checkpoint.as_ref().filter(|(at, ..)| *at >= index);
        entry.map(|entry| entry.term).or(checkpoint.map(|(_, term, _)| *term))
    }

    /// The term and vote that recovery would find, in the hard state or the checkpoint.
    fn durable_vote(&self, owner: Owner) -> (Term, ReplicaId) {
        let replica = self.recovered(owner);
        let checkpoint = replica.checkpoint.as_ref().map(|(_, _, body)| {
            let (head, _) = chronik_raft::decode_checkpoint(body).expect("our own checkpoint");
            (head.hard_state.term, head.hard_state.vote)
        });
        let record = (replica.hard_state.term, replica.hard_state.vote);
        record.max(checkpoint.unwrap_or_default())
    }
}

impl Journal for MemoryJournal {
    fn append(&mut self, record: RecordRef<'_>) -> Result<Placed, JournalError> {
        if self.failed {
            return Err(JournalError::Failed("the test broke it".into()));
        }
        if self.open_frame.0.len() >= self.frame_records_max {
            self.seal();
        }
        let frame = self.number();
        let (records, bytes) = &mut self.open_frame;
        let position = bytes.len() as u32;
        let mut put = |slices: &[&[u8]]| {
            slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
            Bytes::from(slices.concat())
        };
        let (record, text) = match record {
            RecordRef::Append { owner, index, term, body, .. } => {
                let body = put(body);
                let (position, length) = (u64::from(position), body.len() as u32);
                let location = Location { file: FileSequence(frame.0), position, length };
                let text = format!("append {index}/{term} {}", text(&payload_of(&body)));
                (Record::Append { owner, index, term, body, location }, text)
            }
            RecordRef::Truncate { owner, from, term: _ } => {
                (Record::Truncate { owner, from }, format!("truncate from {from}"))
            }
            RecordRef::HardState { owner, state } => {
                let HardState { term, vote, commit } = state;
                let text = format!("hard state term {term} vote {vote} commit {commit}");
                (Record::HardState { owner, state }, text)
            }
            RecordRef::Membership { owner, index, term, body } => {
                let body = put(body);
                (Record::Membership { owner, index, term, body }, format!("membership {index}"))
            }
            RecordRef::Checkpoint { owner, index, term, body }
            | RecordRef::First { owner, index, term, body } => {
                let body = put(body);
                (
                    Record::Checkpoint { owner, index, term, body },
                    format!("checkpoint {index}/{term}"),
                )
            }
            RecordRef::Tombstone { owner } => (Record::Tombstone { owner }, "tombstone".into()),
            other @ RecordRef::Pointer { .. } => panic!("the driver does not write {other:?}"),
        };
        let length = bytes.len() as u32 - position;
        records.push(record);
        self.trace.push(text.trim_end().to_string());
        let location =
            Location { file: FileSequence(frame.0), position: u64::from(position), length };
        Ok(Placed { frame, position, location })
    }

    fn append_pointer(
        &mut self,
        record: RecordRef<'_>,
        _: PayloadDurable,
    ) -> Result<Placed, JournalError> {
        panic!("the groups of this test have no staging area: {record:?}")
    }
}

/// A payload as scenarios show it.
pub fn text(bytes: &[u8]) -> String {
    match bytes.len() {
        0 => String::new(),
        1..=40 => format!("{:?}", String::from_utf8_lossy(bytes)),
        long => format!("{long} bytes"),
    }
}

/// A machine that records all calls.
#[derive(Default)]
pub struct Recorder {
    pub committed: Vec<Committed>,
    pub leadership: Option<Leadership>,
    pub truncations: Vec<Index>,
    pub persisted: Index,
    /// The last switch to another replica's data.
    pub installed: Option<(Index, Term)>,
    trace: Vec<String>,
}

impl Machine for Recorder {
    fn leadership(&mut self, leadership: Leadership) {
        let Leadership { term, leader, is_leader, first_index } = leadership;
        self.leadership = Some(leadership);
        self.trace.push(match (is_leader, leader, first_index) {
            (true, _, Some(first)) => format!("leads term {term} from {first}"),
            (true, _, None) => "leads without a first index".into(),
            (false, Some(leader), _) => format!("follows {leader} in term {term}"),
            (false, None, _) => format!("no leader in term {term}"),
        });
    }

    fn truncated(&mut self, from: Index) {
        self.truncations.push(from);
        self.trace.push(format!("truncated from {from}"));
    }

    fn committed(&mut self, entries: &mut Vec<Committed>) {
        for entry in entries.drain(..) {
            let last = self.committed.last().map(|last| last.index);
            let expected = last.or(self.installed.map(|(index, _)| index)).map(Index::next);
            assert!(expected.is_none_or(|expected| expected == entry.index), "{entry:?}");
            let payload = match &entry.payload {
                Payload::Bytes(bytes) => text(bytes),
                Payload::Wal { prefix } => format!("in the log {}", text(prefix)),
            };
            let Committed { index, term, .. } = entry;
            let line = format!("committed {index}/{term} {payload}");
            self.trace.push(line.trim_end().to_string());
            self.committed.push(entry);
        }
    }

    fn persisted(&mut self, index: Index) {
        self.persisted = index;
        self.trace.push(format!("persisted {index}"));
    }

    fn installed(&mut self, installed: Installed) {
        let Installed { index, term, application } = installed;
        self.committed.clear();
        self.installed = Some((index, term));
        self.trace.push(format!("installed {index}/{term} {}", text(&application)));
    }
}

type Generation = BTreeMap<Index, ArchivedEntry>;

/// The archive of a node: entries below its checkpoint. They are written before the checkpoint, so
/// they survive crashes. Data taken over from another replica is a new generation; the checkpoint
/// names the generation that is valid.
#[derive(Default)]
pub struct Shelf {
    generations: RefCell<BTreeMap<u64, Generation>>,
    current: Cell<u64>,
    /// The archives of all nodes.
    others: Shelves,
}

type Shelves = Rc<RefCell<BTreeMap<u64, Weak<Shelf>>>>;

impl Shelf {
    fn entries(&self) -> RefMut<'_, Generation> {
        let current = self.current.get();
        RefMut::map(self.generations.borrow_mut(), |all| all.entry(current).or_default())
    }

    /// What the machine writes into a checkpoint.
    fn application(generation: u64) -> Bytes {
        generation.to_string().into()
    }

    /// Switches to the generation that the valid checkpoint names.
    fn switch(&self, application: &[u8]) {
        let text = std::str::from_utf8(application).ok();
        self.current.set(text.and_then(|text| text.parse().ok()).unwrap_or(0));
    }
}

impl Archive for Shelf {
    fn start(&self) -> Index {
        let first = self.entries().keys().next().copied();
        first.map_or(START.0, Index::previous)
    }

    fn read(&self, wanted: Wanted) -> EntriesRead {
        let Wanted { from, last, max_bytes } = wanted;
        let (mut found, mut sum_bytes) = (Vec::new(), 0);
        for entry in self.entries().range(from..=last).map(|(_, entry)| entry) {
            sum_bytes += entry.payload.len() as u64;
            if sum_bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Box::pin(std::future::ready(Ok(found)))
    }

    fn terms(&self) -> TermsRead {
        let mut terms: Vec<(Term, Index)> = Vec::new();
        for (index, entry) in self.entries().iter() {
            if terms.last().is_none_or(|(last, _)| *last < entry.term) {
                terms.push((entry.term, *index));
            }
        }
        Box::pin(std::future::ready(Ok(terms)))
    }

    fn offer(&self, checkpoint: Index) -> Option<(Index, Bytes)> {
        Some((checkpoint, checkpoint.0.to_string().into()))
    }

    fn take_over(&self, offer: Offer) -> Prepared {
        assert_eq!(offer.manifest, offer.index.0.to_string());
        let from =
            self.others.borrow()[&offer.from.0].upgrade().expect("nodes keep their archives");
        let copied: Generation =
            from.entries().range(..=offer.index).map(|(at, entry)| (*at, entry.clone())).collect();
        if offer.index != START.0 && !copied.contains_key(&offer.index) {
            return Box::pin(std::future::ready(Err(
                "the other replica now has different data".to_owned()
            )));
        }
        let generation = self.current.get() + 1;
        self.generations.borrow_mut().insert(generation, copied);
        Box::pin(std::future::ready(Ok(Shelf::application(generation))))
    }
}

/// The checkpoint with which every group begins.
const START: (Index, Term) = (Index(5), Term(5));

/// The output of a future that is ready at once.
fn response_of<T>(mut future: impl Future<Output = T> + Unpin) -> T {
    match std::pin::Pin::new(&mut future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(response) => response,
        Poll::Pending => panic!("this future must be ready at once"),
    }
}

/// A node.
pub struct Node {
    pub driver: Driver,
    pub journal: MemoryJournal,
    pub machine: Rc<RefCell<Recorder>>,
    archive: Rc<Shelf>,
    /// Reads of the archive that have no response yet.
    fetches: VecDeque<Fetch>,
    terms: VecDeque<TermsFetch>,
    take_overs: VecDeque<TakeOver>,
    options: DriverOptions,
    seed: u64,
    pub broken: Broken,
}

/// Nodes and the links between them.
pub struct Net {
    pub nodes: BTreeMap<u64, Node>,
    /// Messages and calls that claimed too early that something was durable.
    pub violations: Vec<String>,
    pub links: VecDeque<Bytes>,
    /// If not empty, these nodes can only reach each other, and so can all other nodes.
    pub isolated: Vec<u64>,
    /// These nodes receive nothing.
    pub deaf: Vec<u64>,
    pub trace: Vec<String>,
    /// How many payloads were read from a log to be sent.
    pub read_to_send: usize,
}

pub fn generator(seed: u64) -> Box<dyn FnMut() -> u64> {
    let mut state = seed;
    Box::new(move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed ^ (mixed >> 27)
    })
}

pub fn owner(node: u64) -> Owner {
    Owner { group: GROUP, replica: ReplicaId(node) }
}

impl Net {
    /// Creates nodes 1 to `count`, without groups.
    pub fn new(count: u64, options: DriverOptions) -> Net {
        let others = Shelves::default();
        let node = |id: u64| Node {
            driver: Driver::new(options, generator(id)),
            journal: MemoryJournal::default(),
            machine: Rc::default(),
            archive: Rc::new(Shelf { others: others.clone(), ..Shelf::default() }),
            fetches: VecDeque::new(),
            terms: VecDeque::new(),
            take_overs: VecDeque::new(),
            options,
            seed: id,
            broken: Broken::default(),
        };
        let nodes: BTreeMap<u64, Node> = (1..=count).map(|id| (id, node(id))).collect();
        others
            .borrow_mut()
            .extend(nodes.iter().map(|(id, node)| (*id, Rc::downgrade(&node.archive))));
        Net {
            nodes,
            links: VecDeque::new(),
            isolated: Vec::new(),
            deaf: Vec::new(),
            violations: Vec::new(),
            trace: Vec::new(),
            read_to_send: 0,
        }
    }

    /// Creates the group on every voter, at 5/5.
    pub fn create(&mut self, voters: &[u64]) {
        voters.iter().for_each(|id| self.create_on(*id, voters));
    }

    /// Creates the group on one node. Without voters, it is a replica that is added later.
    pub fn create_on(&mut self, id: u64, voters: &[u64]) {
        let replicas: Vec<ReplicaId> = voters.iter().copied().map(ReplicaId).collect();
        let start = if voters.is_empty() { (Index(0), Term(0)) } else { START };
        let node = self.node(id);
        let machine = node.machine.clone();
        node.driver
            .create(&mut node.journal, owner(id), &replicas, start, machine)
            .expect("a new group");
        node.driver.set_archive(GROUP, node.archive.clone());
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node of the test")
    }

    pub fn propose(&mut self, id: u64, payload: &str) -> Result<(Index, Term), String> {
        let payload = [Bytes::copy_from_slice(payload.as_bytes())];
        let descriptor = Descriptor { records: 1, ..Descriptor::default() };
        let proposal = Proposal { kind: EntryKind::Data, descriptor, payload: &payload };
        self.node(id).driver.propose(GROUP, &proposal).map_err(|error| error.to_string())
    }

    /// Runs one iteration of a node's driver and carries out its effects.
    pub fn iterate(&mut self, id: u64) {
        let node = self.node(id);
        node.driver.iterate(&mut node.journal).expect("the journal works");
        self.effects(id);
    }

    /// Makes the oldest frame durable, without an iteration.
    pub fn sync(&mut self, id: u64) -> bool {
        let node = self.node(id);
        let Some((frame, bytes)) = node.journal.sync() else { return false };
        node.driver.durable(frame, &bytes);
        self.trace.push(format!("{id} durable {frame}"));
        self.effects(id);
        true
    }

    fn effects(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).expect("a node of the test");
        let written = std::mem::take(&mut node.journal.trace);
        let Effects { calls, messages, payloads, fetches, terms, take_overs, responses } =
            node.driver.take_effects();
        assert!(payloads.is_empty(), "the groups of this test have no staging area");
        node.fetches.extend(fetches);
        node.terms.extend(terms);
        node.take_overs.extend(take_overs);
        for (machine, call) in calls {
            self.violations.extend(judge_call(&node.journal, id, &call));
            if let Call::Installed(installed) = &call {
                node.archive.switch(&installed.application);
            }
            call.make(&machine);
        }
        responses.into_iter().for_each(Response::give);
        let told = std::mem::take(&mut node.machine.borrow_mut().trace);
        self.trace.extend(written.into_iter().map(|line| format!("{id} writes {line}")));
        self.trace.extend(told.into_iter().map(|line| format!("{id} {line}")));
        for message in messages {
            self.violations.extend(judge_message(&node.journal, &message));
            let is_read = |payload: &&_| matches!(payload, OutgoingPayload::Wal(..));
            self.read_to_send += message.payloads.iter().filter(is_read).count();
            let (text, frame) = encode(&node.journal, &node.archive, message);
            self.trace.push(text);
            self.links.push_back(frame);
        }
    }

    /// Delivers one message; `false` if there is none.
    pub fn deliver(&mut self) -> bool {
        let Some(frame) = self.links.pop_front() else { return false };
        let route = transport::route(&frame).expect("our own frame");
        let is_blocked =
            self.isolated.contains(&route.from.0) != self.isolated.contains(&route.to.0);
        if is_blocked || self.deaf.contains(&route.to.0) {
            return true;
        }
        let incoming = transport::decode(&frame).unwrap_or_else(|error| {
            let tail = &self.trace[self.trace.len().saturating_sub(40)..];
            panic!("our own frame is refused: {error}\n{}", tail.join("\n"))
        });
        if let Some(node) = self.nodes.get_mut(&route.to.0) {
            node.driver.receive(incoming, None);
        }
        true
    }

    /// Whether the archive of a node has a pending request.
    pub fn is_asked(&mut self, id: u64) -> bool {
        !self.node(id).fetches.is_empty()
    }

    /// Lets the archive of a node respond to its oldest request. `false` if there is none.
    pub fn respond(&mut self, id: u64) -> bool {
        let node = self.node(id);
        if let Some(TermsFetch { owner, terms }) = node.terms.pop_front() {
            node.driver.terms_read(owner, response_of(terms));
            self.trace.push(format!("{id} reads terms"));
            return true;
        }
        if let Some(TakeOver { owner, index, prepared }) = node.take_overs.pop_front() {
            node.driver.taken_over(owner, index, response_of(prepared));
            self.trace.push(format!("{id} has prepared a snapshot at {index}"));
            return true;
        }
        let Some(Fetch { owner, from, entries }) = node.fetches.pop_front() else { return false };
        node.driver.fetched(owner, from, response_of(entries));
        self.trace.push(format!("{id} reads back from {from}"));
        true
    }

    /// The index of the newest checkpoint that a node has written.
    pub fn checkpoint_of(&mut self, id: u64) -> Index {
        let archive = self.node(id).archive.clone();
        let last = archive.entries().keys().next_back().copied();
        last.unwrap_or_default()
    }

    /// Retention: removes entries before `first` from the archive, if a durable checkpoint has
    /// passed them. Always keeps one entry.
    pub fn forget_before(&mut self, id: u64, first: Index) {
        let node = self.node(id);
        let checkpoint = node.journal.recovered(owner(id)).checkpoint.map(|(index, ..)| index);
        let first = first.min(checkpoint.unwrap_or_default());
        let mut entries = node.archive.entries();
        while entries.len() > 1 && entries.first_key_value().is_some_and(|(at, _)| *at < first) {
            entries.pop_first();
        }
    }

    /// Moves the entries up to `index` from the machine to the archive, and writes a checkpoint
    /// there.
    pub fn checkpoint(&mut self, id: u64, index: Index) {
        let node = self.node(id);
        let term = {
            let machine = node.machine.borrow();
            let entry = machine.committed.iter().find(|entry| entry.index == index);
            entry.expect("the machine has received it").term
        };
        for entry in node.machine.borrow().committed.iter().filter(|entry| entry.index <= index) {
            let Committed { index, term, kind, descriptor, .. } = *entry;
            let payload = node.journal.payload(entry);
            let archived = ArchivedEntry { index, term, kind, descriptor, payload };
            let known = node.archive.entries().insert(index, archived.clone());
            assert!(
                known.is_none_or(|known| known == archived),
                "{archived:?} was archived with other contents before"
            );
        }
        let application = Shelf::application(node.archive.current.get());
        let driver = &mut node.driver;
        let written = driver.checkpoint(&mut node.journal, GROUP, (index, term), &application);
        written.expect("the journal works");
    }

    /// Runs iterations and delivers messages until nothing is left to do.
    pub fn settle(&mut self) {
        for _ in 0..10_000 {
            let ids: Vec<u64> = self.nodes.keys().copied().collect();
            let mut idle = true;
            for id in ids {
                if self.node(id).driver.is_ready() {
                    self.iterate(id);
                    idle = false;
                }
                idle &= !self.sync(id) && !self.respond(id);
            }
            while self.deliver() {
                idle = false;
            }
            if idle {
                return;
            }
        }
        panic!("the nodes still have work after 10,000 steps");
    }

    /// Lets every group on a node tick once.
    pub fn tick(&mut self, id: u64) {
        for _ in 0..chronik_raft::driver::TICK_SLOTS {
            self.node(id).driver.tick();
        }
    }

    /// The node loses everything that was not durable, and starts again from its log.
    pub fn crash(&mut self, id: u64) -> Vec<Result<Opened, String>> {
        let node = self.node(id);
        node.journal.crash();
        node.seed += 1000;
        node.driver = Driver::new(node.options, generator(node.seed));
        node.driver.set_broken(node.broken);
        node.machine = Rc::default();
        node.fetches.clear();
        node.terms.clear();
        node.take_overs.clear();
        let checkpoint = node.journal.recovered(owner(id)).checkpoint;
        let application = checkpoint.map(|(_, _, body)| decode_checkpoint(&body).expect("ours").1);
        node.archive.switch(&application.unwrap_or_default());
        let open = |(owner, replica): (&Owner, &RecoveredReplica)| {
            let machine = node.machine.clone();
            node.driver.open(*owner, replica, machine).map_err(|error| error.to_string())
        };
        let opened = node.journal.replicas.iter().map(open).collect();
        node.driver.set_archive(GROUP, node.archive.clone());
        opened
    }

    /// The payloads that a node's machine has received. Those that are only in the log are read.
    pub fn committed_texts(&mut self, id: u64) -> Vec<(Index, String)> {
        let node = self.node(id);
        let machine = node.machine.borrow();
        let text =
            |entry: &Committed| String::from_utf8_lossy(&node.journal.payload(entry)).into_owned();
        let data = machine.committed.iter().filter(|entry| entry.kind == EntryKind::Data);
        data.map(|entry| (entry.index, text(entry))).collect()
    }

    pub fn leader(&mut self) -> Option<u64> {
        let leads = |node: &Node| node.driver.status(GROUP).is_some_and(|status| status.is_leader);
        self.nodes.iter().find(|(_, node)| leads(node)).map(|(id, _)| *id)
    }
}

/// Checks that everything that a machine is told is durable on its node.
fn judge_call(journal: &MemoryJournal, id: u64, call: &Call) -> Option<String> {
    let owner = owner(id);
    match call {
        Call::Committed(entries) => entries.iter().find_map(|entry| {
            let durable = journal.durable_term(owner, entry.index);
            let checkpoint = journal.recovered(owner).checkpoint.map(|(index, ..)| index);
            let below = checkpoint.is_some_and(|checkpoint| entry.index <= checkpoint);
            (!below && durable != Some(entry.term))
                .then(|| format!("{id} committed {} before it was durable", entry.index))
        }),
        Call::Persisted(index) => journal
            .durable_term(owner, *index)
            .is_none()
            .then(|| format!("{id} persisted {index} before it was durable")),
        Call::Leadership(leadership) => {
            let (term, _) = journal.durable_vote(owner);
            (leadership.is_leader && term < leadership.term)
                .then(|| format!("{id} leads term {} before it is durable", leadership.term))
        }
        Call::Installed(Installed { index, .. }) => {
            let checkpoint = journal.recovered(owner).checkpoint.map(|(index, ..)| index);
            (checkpoint != Some(*index)).then(|| format!("{id} installed {index} too early"))
        }
        Call::Truncated(_) => None,
    }
}

/// Checks that everything that a message promises is durable on its sender.
fn judge_message(journal: &MemoryJournal, outgoing: &Outgoing) -> Option<String> {
    let Message { to, term, index, reject, .. } = outgoing.message;
    let kind = outgoing.message.msg_type();
    let (durable_term, durable_vote) = journal.durable_vote(outgoing.from);
    let line = describe(&outgoing.message);
    match kind {
        MessageType::MsgRequestPreVote | MessageType::MsgRequestPreVoteResponse => None,
        _ if term > durable_term.0 => Some(format!("{line}: the term is not durable")),
        MessageType::MsgRequestVoteResponse if !reject => {
            let kept = term < durable_term.0 || durable_vote.0 == to;
            (!kept).then(|| format!("{line}: the vote is not durable"))
        }
        MessageType::MsgAppendResponse if !reject => {
            // A later Ready of the same iteration may have truncated the entry; then the term is higher.
            let kept = index == 0 || journal.durable_term(outgoing.from, Index(index)).is_some();
            (!kept && term == durable_term.0).then(|| format!("{line}: the entry is not durable"))
        }
        _ => None,
    }
}

/// A message as a line of the trace, and as bytes.
fn encode(journal: &MemoryJournal, archive: &Shelf, outgoing: Outgoing) -> (String, Bytes) {
    let Outgoing { from, message, payloads } = outgoing;
    let payloads: Vec<Vec<Bytes>> = payloads
        .into_iter()
        .map(|payload| match payload {
            OutgoingPayload::Memory(slices) => slices,
            OutgoingPayload::Wal(index, term) => {
                let replica = journal.recovered(from);
                let logged = replica.entries.iter().find(|entry| entry.index == index);
                let logged = logged.filter(|entry| entry.term == term);
                let logged = logged.map(|entry| payload_of(&journal.body(entry.location)));
                let archived = || archive.entries()[&index].payload.clone();
                vec![logged.unwrap_or_else(archived)]
            }
        })
        .collect();
    let frame = transport::encode(from.group, &message, &payloads).concat();
    (describe(&message), frame.into())
}

fn describe(message: &Message) -> String {
    let Message { from, to, term, index, log_term, commit, reject, .. } = message;
    let kind = format!("{:?}", message.msg_type());
    let kind = kind.trim_start_matches("Msg");
    let mut line = format!("{from}->{to} {kind} term {term}");
    match message.msg_type() {
        MessageType::MsgAppend => {
            let entries: Vec<String> = message
                .entries
                .iter()
                .map(|entry| format!("{}/{}", entry.index, entry.term))
                .collect();
            line += &format!(" after {index}/{log_term} [{}] commit {commit}", entries.join(" "));
        }
        MessageType::MsgAppendResponse | MessageType::MsgRequestVote => {
            line += &format!(" index {index}");
        }
        MessageType::MsgHeartbeat => line += &format!(" commit {commit}"),
        _ => {}
    }
    if *reject {
        line += " rejected";
    }
    line
}
