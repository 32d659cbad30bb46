//! The live records of the log and their places: by replica for recovery and reads, by file for
//! recycling.
//!
//! A pure state machine: [`LiveIndex::apply`] takes records in log order, both while they are
//! appended and while they are replayed, so that a replay results in the same index. Relocated
//! entries are replayed out of order, because the old file of an entry may be recycled while that
//! of its neighbours still exists. So entries are kept in an ordered map, and gaps are checked at
//! the end. `P` is the part of a record's body that a replay keeps; the running index keeps
//! nothing.
//!
//! Corrupt records are applied in order too ([`LiveIndex::lose`]): they still replace older
//! records, and their replica has lost something only if no later record replaces or repeats them.
//! If not even the number of corrupt records is known, every replica may have lost records until
//! later records prove the opposite ([`Lost`]). Without I/O; one per shard.

use std::collections::BTreeMap;

use rt::IdMap;

use crate::format::{record_bytes, RecordHeader, RecordKind};
use crate::index_map::IndexMap;
use crate::inventory::{Item, INVENTORY_ITEM_BYTES};
use crate::record::Corruption;
use crate::types::{FileSequence, HardState, Index, Location, Owner, ReplicaId, Term, LOG_ITSELF};

/// A live record with an index and a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Marked<P> {
    pub index: Index,
    pub term: Term,
    pub location: Location,
    pub payload: P,
}

/// A live entry; its index is its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry<P> {
    pub term: Term,
    pub location: Location,
    /// The record is a pointer, not the payload.
    pub pointer: bool,
    /// The record is corrupt: the entry exists, but its contents are lost.
    pub corrupt: bool,
    pub payload: P,
}

/// What a replica may have lost with corrupt records. A later record of the same kind clears its
/// part; a checkpoint clears everything except entries above it, since it contains vote and
/// membership too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lost {
    pub by: Corruption,
    pub hard_state: bool,
    pub membership: bool,
    pub checkpoint: bool,
    /// Entries up to this one may be missing, or may differ from those that were found.
    pub entries: Option<Index>,
}

impl Lost {
    /// Everything of the replica may be lost.
    fn all(by: Corruption) -> Lost {
        let entries = Some(Index(u64::MAX));
        Lost { by, hard_state: true, membership: true, checkpoint: true, entries }
    }

    fn nothing(by: Corruption) -> Lost {
        Lost { by, hard_state: false, membership: false, checkpoint: false, entries: None }
    }

    fn is_nothing(&self) -> bool {
        *self == Lost::nothing(self.by)
    }
}

/// The live records of one replica. All entries are above the checkpoint, and their terms never
/// decrease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Replica<P> {
    pub hard_state: Option<(HardState, Location)>,
    pub membership: Option<Marked<P>>,
    pub checkpoint: Option<Marked<P>>,
    pub entries: IndexMap<Entry<P>>,
    pub tombstone: Option<Location>,
    pub fence: Option<(Corruption, Location)>,
    pub lost: Option<Lost>,
}

impl<P> Default for Replica<P> {
    fn default() -> Self {
        Replica {
            hard_state: None,
            membership: None,
            checkpoint: None,
            entries: IndexMap::default(),
            tombstone: None,
            fence: None,
            lost: None,
        }
    }
}

impl<P> Replica<P> {
    /// The index up to which this replica's log reaches; `None` before its first record.
    pub(crate) fn last_index(&self) -> Option<Index> {
        let entry = self.entries.last().map(|(index, _)| index);
        entry.max(self.checkpoint.as_ref().map(|checkpoint| checkpoint.index))
    }

    /// The larger commit index of hard state and checkpoint.
    pub(crate) fn commit(&self) -> Index {
        let told = self.hard_state.map_or(Index(0), |(state, _)| state.commit);
        told.max(self.checkpoint.as_ref().map_or(Index(0), |checkpoint| checkpoint.index))
    }

    /// Whether records of the replica were lost; checked at the end of a replay.
    pub(crate) fn corruption(&self) -> Option<Corruption> {
        if self.tombstone.is_some() {
            return None;
        }
        let corrupt = self.entries.values().any(|entry| entry.corrupt);
        if let Some(lost) = self.lost.filter(|lost| corrupt || !lost.is_nothing()) {
            return Some(lost.by);
        }
        let mut expected = self.checkpoint.as_ref().map(|checkpoint| checkpoint.index.next());
        for found in self.entries.indexes() {
            let expected_here = expected.unwrap_or(found);
            if found != expected_here {
                return Some(Corruption::Gap { expected: expected_here, found });
            }
            expected = Some(found.next());
        }
        let last = self.last_index().unwrap_or_default();
        let commit = self.commit();
        (commit > last).then_some(Corruption::CommitBeyondLog { commit, last })
    }

    /// Live records in a file that no later checkpoint can replace.
    pub(crate) fn lasting_in(&self, file: FileSequence) -> u32 {
        let marks = self.membership.iter().chain(&self.checkpoint).map(|mark| mark.location);
        let state = self.hard_state.iter().map(|(_, location)| *location);
        let fence = self.fence.iter().map(|(_, location)| *location);
        let lasting = marks.chain(state).chain(fence).chain(self.tombstone);
        lasting.filter(|location| location.file == file).count() as u32
    }

    /// The places of all live records, in the order in which relocation writes them again.
    fn locations(&self) -> impl Iterator<Item = Location> + '_ {
        let state = self.hard_state.iter().map(|(_, location)| *location);
        let marks = self.membership.iter().chain(&self.checkpoint).map(|mark| mark.location);
        let entries = self.entries.values().map(|entry| entry.location);
        let fence = self.fence.iter().map(|(_, location)| *location);
        state.chain(marks).chain(entries).chain(self.tombstone).chain(fence)
    }
}

/// The live records of one file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FileLive {
    pub bytes: u64,
    /// Live records of each owner that has any.
    owners: IdMap<Owner, u32>,
}

impl FileLive {
    pub(crate) fn owners(&self) -> BTreeMap<Owner, u32> {
        self.owners.iter().map(|(owner, records)| (*owner, *records)).collect()
    }
}

/// The live records of a shard's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LiveIndex<P> {
    replicas: IdMap<Owner, Box<Replica<P>>>,
    files: Files,
    /// The first files of the log are missing, so every replica may have had older records.
    beginning_lost: Option<Corruption>,
    /// Lost records of replicas without an intact record so far.
    unmet: Vec<(Item, Location, Corruption)>,
}

/// The live records of every file that has any.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Files(BTreeMap<FileSequence, FileLive>);

impl<P> Default for LiveIndex<P> {
    fn default() -> Self {
        LiveIndex {
            replicas: IdMap::default(),
            files: Files::default(),
            beginning_lost: None,
            unmet: Vec::new(),
        }
    }
}

impl<P> LiveIndex<P> {
    pub(crate) fn replicas(&self) -> BTreeMap<&Owner, &Replica<P>> {
        self.replicas.iter().map(|(owner, replica)| (owner, &**replica)).collect()
    }

    pub(crate) fn replica(&self, owner: Owner) -> Option<&Replica<P>> {
        self.replicas.get(&owner).map(Box::as_ref)
    }

    pub(crate) fn entry(&self, owner: Owner, index: Index) -> Option<&Entry<P>> {
        self.replicas.get(&owner)?.entries.get(index)
    }

    pub(crate) fn file(&self, file: FileSequence) -> Option<&FileLive> {
        self.files.0.get(&file)
    }

    pub(crate) fn live_bytes(&self, file: FileSequence) -> u64 {
        self.files.0.get(&file).map_or(0, |live| live.bytes)
    }

    /// Live bytes of each file that has any.
    pub(crate) fn live_by_file(&self) -> impl Iterator<Item = u64> + '_ {
        self.files.0.values().map(|live| live.bytes)
    }

    /// The size of the longest live record.
    pub(crate) fn longest_bytes(&self) -> u64 {
        let locations = self.replicas.values().flat_map(|replica| replica.locations());
        locations.map(|location| record_bytes(location.length as usize) as u64).max().unwrap_or(0)
    }

    /// Whether the record whose body lies at `location` is live.
    pub(crate) fn is_live(&self, header: &RecordHeader, location: Location) -> bool {
        let Some(replica) = self.replicas.get(&header.owner) else { return false };
        let live = match header.kind {
            RecordKind::Append | RecordKind::Relocated | RecordKind::Pointer => {
                replica.entries.get(header.index).map(|entry| entry.location)
            }
            RecordKind::HardState => replica.hard_state.map(|(_, location)| location),
            RecordKind::Membership => replica.membership.as_ref().map(|mark| mark.location),
            RecordKind::Checkpoint => replica.checkpoint.as_ref().map(|mark| mark.location),
            RecordKind::Tombstone => replica.tombstone,
            RecordKind::Fence => replica.fence.map(|(_, location)| location),
            RecordKind::Truncate => None,
        };
        live == Some(location)
    }

    /// Applies the next record of the log. `body` is the whole body for kinds whose body the log
    /// defines, and empty for the others (hard state, fence).
    pub(crate) fn apply(
        &mut self,
        header: &RecordHeader,
        location: Location,
        body: &[u8],
        payload: P,
    ) where
        P: Default,
    {
        let owner = header.owner;
        let replica = match self.replicas.get_mut(&owner) {
            Some(replica) => replica,
            None => {
                self.meet(header);
                self.replicas.entry(owner).or_default()
            }
        };
        if replica.tombstone.is_none() {
            replica.apply(&mut self.files, header, location, body, payload);
        } else if header.kind == RecordKind::Tombstone {
            let old = replica.tombstone.replace(location);
            self.files.replace(owner, old, location);
        }
    }

    /// The first intact record of a replica: earlier ones may be lost.
    fn meet(&mut self, header: &RecordHeader)
    where
        P: Default,
    {
        let owner = header.owner;
        if self.replicas.contains_key(&owner) {
            return;
        }
        let mut replica =
            Replica { lost: self.beginning_lost.map(Lost::all), ..Replica::default() };
        self.unmet.retain(|(item, location, corruption)| {
            let this = item.is_of(owner.group);
            if this {
                let lost = item.header(owner, header.index);
                replica.lose(&mut self.files, &lost, *location, *corruption);
            }
            !this
        });
        self.replicas.insert(owner, Box::new(replica));
    }

    /// Whether a checkpoint at this index and term contradicts the entries above it.
    pub(crate) fn conflicts(&self, owner: Owner, index: Index, term: Term) -> bool {
        let Some(replica) = self.replicas.get(&owner) else { return false };
        replica.entries.after(index).is_some_and(|entry| entry.term < term)
    }

    /// Applies the next record of the log if its header is intact and its body is corrupt.
    pub(crate) fn lose(&mut self, header: &RecordHeader, location: Location, corruption: Corruption)
    where
        P: Default,
    {
        self.meet(header);
        let replica = self.replicas.entry(header.owner).or_default();
        if replica.tombstone.is_none() {
            replica.lose(&mut self.files, header, location, corruption);
        }
    }

    /// Applies the next record of the log if it is known only from an inventory.
    pub(crate) fn lose_item(&mut self, item: &Item, location: Location, corruption: Corruption)
    where
        P: Default,
    {
        let group = |owner: &Owner, replica: &Replica<P>| {
            let this = *owner != LOG_ITSELF && item.is_of(owner.group);
            (this && replica.tombstone.is_none()).then_some(*owner)
        };
        let owner = match item.of_log {
            true => Some(LOG_ITSELF),
            false => self.replicas.iter().filter_map(|it| group(it.0, it.1)).max(),
        };
        let Some(owner) = owner else {
            // A replica may have been created there, and the metadata may contain it.
            self.unmet.push((*item, location, corruption));
            self.doubt_log(corruption);
            return;
        };
        let replica = self.replicas.entry(owner).or_default();
        let header = item.header(owner, replica.last_index().unwrap_or_default());
        replica.lose(&mut self.files, &header, location, corruption);
    }

    /// Any replica may have lost records at this place of the log.
    pub(crate) fn doubt_all(&mut self, corruption: Corruption) {
        for replica in self.replicas.values_mut().filter(|replica| replica.tombstone.is_none()) {
            replica.lost = Some(Lost::all(corruption));
        }
        self.doubt_log(corruption);
    }

    /// The first files of the log are missing. Only before its first record.
    pub(crate) fn lose_beginning(&mut self, corruption: Corruption) {
        self.beginning_lost = Some(corruption);
        self.doubt_log(corruption);
    }

    /// A replica that the log does not know may have had records in the lost part.
    fn doubt_log(&mut self, corruption: Corruption) {
        self.replicas.entry(LOG_ITSELF).or_default().lost = Some(Lost::all(corruption));
    }

    /// Removes corrupt entries after their replicas were fenced durably. Otherwise their files
    /// could never be recycled.
    pub(crate) fn drop_corrupt(&mut self) {
        for (owner, replica) in &mut self.replicas {
            replica.drop_corrupt(&mut self.files, *owner);
        }
    }

    /// Forgets a removed replica, so that its tombstone is removed together with its file.
    pub(crate) fn forget(&mut self, owner: Owner) -> bool {
        match self.replicas.get(&owner).and_then(|replica| replica.tombstone) {
            Some(location) => {
                self.replicas.remove(&owner);
                self.files.release(owner, Some(location));
                true
            }
            None => false,
        }
    }

    /// Separates the bodies that the replay has kept from the running index.
    pub(crate) fn without_payloads(self) -> LiveIndex<()> {
        let bare = |mark: Marked<P>| Marked {
            index: mark.index,
            term: mark.term,
            location: mark.location,
            payload: (),
        };
        let strip = |entry: Entry<P>| Entry {
            term: entry.term,
            location: entry.location,
            pointer: entry.pointer,
            corrupt: entry.corrupt,
            payload: (),
        };
        let replicas = self.replicas.into_iter().map(|(owner, replica)| {
            let entries = replica.entries.into_entries();
            let replica = Replica {
                hard_state: replica.hard_state,
                membership: replica.membership.map(bare),
                checkpoint: replica.checkpoint.map(bare),
                entries: entries.map(|(index, entry)| (index, strip(entry))).collect(),
                tombstone: replica.tombstone,
                fence: replica.fence,
                lost: replica.lost,
            };
            (owner, Box::new(replica))
        });
        LiveIndex { replicas: replicas.collect(), files: self.files, ..LiveIndex::default() }
    }
}

/// Applies a record to its replica and to the counts of the files.
impl<P> Replica<P> {
    fn apply(
        &mut self,
        files: &mut Files,
        header: &RecordHeader,
        location: Location,
        body: &[u8],
        payload: P,
    ) {
        let (owner, index, term) = (header.owner, header.index, header.term);
        let mark = |payload| Marked { index, term, location, payload };
        self.clear_doubt(header);
        match header.kind {
            RecordKind::Append => {
                self.cut(files, owner, index);
                self.insert(files, header, location, payload);
            }
            RecordKind::Pointer => {
                if !header.relocated {
                    self.cut(files, owner, index);
                }
                self.insert(files, header, location, payload);
            }
            RecordKind::Relocated => self.insert(files, header, location, payload),
            RecordKind::Truncate => self.cut(files, owner, index),
            RecordKind::HardState => {
                let state = HardState { term, vote: vote_of(body), commit: index };
                let old = self.hard_state.replace((state, location));
                files.replace(owner, old.map(|(_, location)| location), location);
            }
            RecordKind::Membership => {
                let old = self.membership.replace(mark(payload));
                files.replace(owner, old.map(|mark| mark.location), location);
            }
            RecordKind::Checkpoint => {
                let old = self.checkpoint.replace(mark(payload));
                files.replace(owner, old.map(|mark| mark.location), location);
                self.drop_below(files, owner, index, term);
            }
            RecordKind::Tombstone => {
                for old in self.locations() {
                    files.release(owner, Some(old));
                }
                *self = Replica { tombstone: Some(location), ..Replica::default() };
                files.hold(owner, location);
            }
            RecordKind::Fence => {
                files.release(owner, self.fence.take().map(|(_, location)| location));
                match Corruption::decode(body).unwrap_or(Some(Corruption::FoundBefore)) {
                    Some(corruption) => {
                        self.fence = Some((corruption, location));
                        files.hold(owner, location);
                    }
                    // An operator has accepted the loss, so the remaining records are valid.
                    None => self.drop_corrupt(files, owner),
                }
            }
        }
    }

    fn drop_corrupt(&mut self, files: &mut Files, owner: Owner) {
        self.lost = None;
        if self.entries.values().all(|entry| !entry.corrupt) {
            return;
        }
        for entry in self.entries.values().filter(|entry| entry.corrupt) {
            files.release(owner, Some(entry.location));
        }
        let entries = std::mem::take(&mut self.entries).into_entries();
        self.entries = entries.filter(|(_, entry)| !entry.corrupt).collect();
    }

    /// What an intact record proves about earlier corrupt ones.
    fn clear_doubt(&mut self, header: &RecordHeader) {
        let Some(mut lost) = self.lost else { return };
        let upto = |last: Index| lost.entries.map(|entries| entries.min(last));
        match header.kind {
            RecordKind::HardState => lost.hard_state = false,
            RecordKind::Membership => lost.membership = false,
            RecordKind::Checkpoint => {
                lost = Lost { entries: lost.entries, ..Lost::nothing(lost.by) };
                lost.entries = lost.entries.filter(|entries| *entries > header.index);
            }
            RecordKind::Truncate => lost.entries = upto(header.index.previous()),
            RecordKind::Append | RecordKind::Pointer if !header.relocated => {
                // Two consecutive entries of one term come from the log of the same leader, so the
                // entries up to the first of them are those of that log.
                let before = header.index.previous();
                let proven = self.term_of(before) == Some(header.term);
                lost.entries = upto(before).filter(|_| !proven);
            }
            _ => {}
        }
        let covered = self.checkpoint.as_ref().map(|mark| mark.index);
        lost.entries = lost.entries.filter(|entries| Some(*entries) > covered);
        self.lost = Some(lost);
    }

    /// The term of an intact entry, or of the checkpoint.
    fn term_of(&self, index: Index) -> Option<Term> {
        let entry = self.entries.get(index).filter(|entry| !entry.corrupt);
        let checkpoint = self.checkpoint.as_ref().filter(|mark| mark.index == index);
        entry.map(|entry| entry.term).or(checkpoint.map(|mark| mark.term))
    }

    /// Like `apply`, for a record whose body is corrupt. If it is a relocated copy, the original
    /// may still exist in an older file.
    fn lose(
        &mut self,
        files: &mut Files,
        header: &RecordHeader,
        at: Location,
        corruption: Corruption,
    ) where
        P: Default,
    {
        let (owner, index, again) = (header.owner, header.index, header.relocated);
        let mut lost = self.lost.unwrap_or(Lost::nothing(corruption));
        match header.kind {
            RecordKind::Append | RecordKind::Pointer | RecordKind::Relocated => {
                let again = again || header.kind == RecordKind::Relocated;
                if !again {
                    self.cut(files, owner, index);
                }
                if self.entries.get(index).is_none() {
                    self.insert(files, header, at, P::default());
                    if let Some(entry) = self.entries.get_mut(index) {
                        entry.corrupt = true;
                    }
                }
            }
            RecordKind::Truncate => self.cut(files, owner, index),
            RecordKind::HardState => lost.hard_state |= !again || self.hard_state.is_none(),
            RecordKind::Membership => lost.membership |= !again || self.membership.is_none(),
            RecordKind::Checkpoint => lost.checkpoint |= !again || self.checkpoint.is_none(),
            RecordKind::Tombstone => {
                let tombstone = RecordHeader { kind: RecordKind::Tombstone, ..*header };
                self.apply(files, &tombstone, Location { length: 0, ..at }, &[], P::default());
                return;
            }
            // It may have been any entry, and an existing entry remains valid.
            RecordKind::Fence if !again || self.fence.is_none() => lost = Lost::all(corruption),
            RecordKind::Fence => {}
        }
        self.lost = Some(lost);
    }

    fn insert(&mut self, files: &mut Files, header: &RecordHeader, location: Location, payload: P) {
        if self.checkpoint.as_ref().is_some_and(|mark| header.index <= mark.index) {
            return;
        }
        let pointer = header.kind == RecordKind::Pointer;
        let entry = Entry { term: header.term, location, pointer, corrupt: false, payload };
        let old = self.entries.insert(header.index, entry);
        files.replace(header.owner, old.map(|entry| entry.location), location);
    }

    /// Cuts the entries from `from` on.
    fn cut(&mut self, files: &mut Files, owner: Owner, from: Index) {
        while let Some(last) = self.entries.pop_from(from) {
            files.release(owner, Some(last.location));
        }
    }

    /// Removes the records that a checkpoint replaces: entries up to it, and all later entries if
    /// they continue with a lower term, because that log never contained the checkpoint's entry.
    fn drop_below(&mut self, files: &mut Files, owner: Owner, index: Index, term: Term) {
        while let Some(first) = self.entries.pop_up_to(index) {
            files.release(owner, Some(first.location));
        }
        self.entries.release_memory();
        if self.entries.first().is_some_and(|(_, entry)| entry.term < term) {
            self.cut(files, owner, index.next());
        }
    }
}

impl Files {
    fn replace(&mut self, owner: Owner, old: Option<Location>, new: Location) {
        // Nearly every commit index replaces one in the same file.
        if old.is_some_and(|old| (old.file, old.length) == (new.file, new.length)) {
            return;
        }
        self.release(owner, old);
        self.hold(owner, new);
    }

    fn hold(&mut self, owner: Owner, location: Location) {
        let file = self.0.entry(location.file).or_default();
        file.bytes += log_bytes(location);
        *file.owners.entry(owner).or_default() += 1;
    }

    fn release(&mut self, owner: Owner, location: Option<Location>) {
        let Some(location) = location else { return };
        let file = self.0.get_mut(&location.file);
        let file = file.expect("the file of a live record is counted");
        file.bytes -= log_bytes(location);
        let count = file.owners.get_mut(&owner).expect("a live record's owner is counted");
        *count -= 1;
        if *count == 0 {
            file.owners.remove(&owner);
        }
        if file.owners.is_empty() {
            assert_eq!(file.bytes, 0, "a file without live records has no live bytes");
            self.0.remove(&location.file);
        }
    }
}

/// The space that a copy of a record needs: its own size, and its item in the next inventory.
pub(crate) fn log_bytes(location: Location) -> u64 {
    (record_bytes(location.length as usize) + INVENTORY_ITEM_BYTES) as u64
}

/// The vote in a hard state's body (FORMAT.md, "Hard state").
fn vote_of(body: &[u8]) -> ReplicaId {
    let mut vote = [0; 8];
    if let Some(bytes) = body.get(..8) {
        vote.copy_from_slice(bytes);
    }
    ReplicaId(u64::from_le_bytes(vote))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::GroupId;

    const OWNER: Owner = Owner { group: GroupId(1), replica: ReplicaId(2) };

    /// Applies records given as (kind, index, term), each in a place of its own in `file`.
    fn apply(index: &mut LiveIndex<()>, file: u64, records: &[(RecordKind, u64, u64)]) {
        for (place, (kind, at, term)) in records.iter().enumerate() {
            let header = RecordHeader {
                kind: *kind,
                relocated: false,
                owner: OWNER,
                index: Index(*at),
                term: Term(*term),
                body_length: 8,
                body_crc: 0,
            };
            let position = 4096 + place as u64 * 64;
            let location = Location { file: FileSequence(file), position, length: 8 };
            index.apply(&header, location, &[0; 8], ());
        }
    }

    fn entries(index: &LiveIndex<()>) -> Vec<(u64, u64)> {
        let replica = index.replica(OWNER).expect("a replica");
        replica.entries.iter().map(|(index, entry)| (index.0, entry.term.0)).collect()
    }

    use RecordKind::{Append, Checkpoint, HardState, Relocated, Tombstone, Truncate};

    #[test]
    fn append_and_truncate_cut_and_relocated_does_not() {
        let mut index = LiveIndex::default();
        apply(&mut index, 1, &[(Append, 6, 5), (Append, 7, 5), (Append, 8, 5), (Append, 7, 6)]);
        assert_eq!(entries(&index), [(6, 5), (7, 6)]);
        apply(&mut index, 2, &[(Append, 8, 6), (Relocated, 6, 5)]);
        assert_eq!(entries(&index), [(6, 5), (7, 6), (8, 6)]);
        apply(&mut index, 3, &[(Truncate, 7, 6)]);
        assert_eq!(entries(&index), [(6, 5)]);
        assert_eq!(index.live_bytes(FileSequence(1)), 0, "what was cut or moved lives no more");
        assert_eq!(index.live_bytes(FileSequence(2)), 64);
    }

    #[test]
    fn a_relocated_entry_comes_back_before_its_neighbours() {
        let mut index = LiveIndex::default();
        apply(&mut index, 2, &[(Append, 8, 5), (Append, 9, 5), (Relocated, 6, 5)]);
        let gap = Corruption::Gap { expected: Index(7), found: Index(8) };
        assert_eq!(index.replica(OWNER).and_then(|replica| replica.corruption()), Some(gap));
        apply(&mut index, 3, &[(Relocated, 7, 5)]);
        assert_eq!(entries(&index), [(6, 5), (7, 5), (8, 5), (9, 5)]);
        assert_eq!(index.replica(OWNER).and_then(|replica| replica.corruption()), None);
    }

    #[test]
    fn a_checkpoint_drops_what_it_covers_and_a_log_of_a_lower_term() {
        let mut index = LiveIndex::default();
        apply(&mut index, 1, &[(Append, 6, 5), (Append, 7, 5), (Append, 8, 5)]);
        apply(&mut index, 2, &[(Checkpoint, 7, 5), (Relocated, 6, 5)]);
        assert_eq!(entries(&index), [(8, 5)]);
        assert!(index.conflicts(OWNER, Index(7), Term(9)));
        assert!(!index.conflicts(OWNER, Index(8), Term(9)));
        apply(&mut index, 3, &[(Checkpoint, 7, 9)]);
        assert_eq!(entries(&index), []);
        assert_eq!(index.replica(OWNER).map(Replica::commit), Some(Index(7)));
    }

    #[test]
    fn a_commit_beyond_the_log_is_corruption() {
        let mut index = LiveIndex::default();
        apply(&mut index, 1, &[(Checkpoint, 5, 5), (Append, 6, 5), (HardState, 7, 5)]);
        let corruption = Corruption::CommitBeyondLog { commit: Index(7), last: Index(6) };
        assert_eq!(index.replica(OWNER).and_then(|replica| replica.corruption()), Some(corruption));
    }

    #[test]
    fn a_tombstone_ends_everything() {
        let mut index = LiveIndex::default();
        apply(&mut index, 1, &[(Append, 6, 5), (HardState, 6, 5), (Tombstone, 0, 0)]);
        apply(&mut index, 2, &[(Append, 7, 5)]);
        assert_eq!(entries(&index), []);
        assert_eq!(index.live_bytes(FileSequence(1)), 64, "the tombstone itself");
        assert!(index.forget(OWNER));
        assert_eq!(index, LiveIndex::default());
    }
}
