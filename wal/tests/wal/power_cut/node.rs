//! The process of the node under test: opens the log, checks what recovery returns, and does random
//! work until it is stopped.
//!
//! Assumes nothing about when it ends: the test crashes it at any await point.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use chronik_wal::inspect::{inspect, InspectOptions};
use chronik_wal::{
    FrameNumber, GroupId, HardState, Identity, Index, Owner, RecordRef, Recovered, ReplicaId, Term,
    Wal, WalError, WalOptions,
};
use rt::{Dir, Semaphore, Shard, ShardId};

use super::model::{Model, Op};
use super::staging::{follow_pointers, open_staging, place_payload, write_payload, Staging};

const GROUPS: u64 = 6;

/// The state that the node shares with the test.
pub struct Job {
    pub model: Rc<RefCell<Model>>,
    /// The options of the next start.
    pub options: Cell<WalOptions>,
    /// Whether the disk may fail.
    pub faulty: Cell<bool>,
    /// Whether the node waits for each record, so that most frames contain only one.
    pub waits_for_each: bool,
    /// The file for payloads, in this incarnation of the process.
    pub staging: RefCell<Option<Rc<Staging>>>,
}

/// Why the work ended early.
pub enum End {
    /// The log has reported an injected disk fault. The process must stop.
    Disk(String),
    Violation(String),
}

impl From<String> for End {
    fn from(violation: String) -> End {
        End::Violation(violation)
    }
}

impl From<WalError> for End {
    fn from(error: WalError) -> End {
        match &error {
            WalError::Poisoned(_) | WalError::Disk(_) => End::Disk(error.to_string()),
            other => End::Violation(other.to_string()),
        }
    }
}

pub async fn node(shard: Shard, job: Rc<Job>) {
    match work(&shard, &job).await {
        Ok(()) => {}
        Err(End::Disk(_)) if job.faulty.get() => job.model.borrow_mut().poisoned += 1,
        Err(End::Disk(violation) | End::Violation(violation)) => {
            job.model.borrow_mut().violation.get_or_insert(violation);
        }
    }
}

async fn work(shard: &Shard, job: &Job) -> Result<(), End> {
    loop {
        job.staging.take();
        let dir = shard.create_dir("/data/wal").await.map_err(WalError::from)?;
        let last = last_frame(shard, &dir).await?;
        job.model.borrow_mut().ends_with(last)?;
        let identity = Identity { node: [7; 16], shard: ShardId(0), generation: 1 };
        let (wal, recovered) = Wal::open(shard, dir, job.options.get(), identity).await?;
        job.model.borrow_mut().recovered(&recovered)?;
        let file = open_staging(shard).await.map_err(WalError::from)?;
        follow_pointers(&file, job, &recovered).await?;
        *job.staging.borrow_mut() = Some(Rc::new(Staging {
            shard: shard.clone(),
            file,
            turn: Semaphore::new(1),
            failed: Cell::new(false),
        }));
        let forgotten = job.model.borrow().forgotten.clone();
        for owner in forgotten {
            wal.forget(owner);
        }
        let looks = job.waits_for_each || shard.random().is_multiple_of(4);
        if looks || job.model.borrow().finish {
            read_back(&wal, job, &recovered).await?;
        }
        if job.model.borrow().finish {
            wal.stop().await;
            job.model.borrow_mut().finished = true;
            return Ok(());
        }
        let turns = 50 + shard.random() % 400;
        for _ in 0..turns {
            turn(shard, &wal, job).await?;
        }
        wal.stop().await;
        let mut model = job.model.borrow_mut();
        model.acknowledged = wal.durable();
        model.recycled += wal.stats().recycled_files;
        model.relocated += wal.stats().relocated_records;
    }
}

/// The last frame of the log according to `inspect`, which only reads.
async fn last_frame(shard: &Shard, dir: &Dir) -> Result<FrameNumber, End> {
    let mut last = None;
    let told = inspect(shard, dir, InspectOptions::default(), |line| {
        let number = line.strip_prefix("last frame ").and_then(|rest| rest.split(',').next());
        last = last.or(number.and_then(|number| number.parse().ok()));
    });
    told.await?;
    Ok(FrameNumber(last.ok_or_else(|| "`inspect` does not report the last frame".to_owned())?))
}

/// Checks that all bodies can be read unchanged, even if their records were moved.
async fn read_back(wal: &Wal, job: &Job, recovered: &Recovered) -> Result<(), End> {
    for (owner, replica) in &recovered.replicas {
        for entry in &replica.entries {
            let body = wal.read(entry.location).await;
            let body = body?;
            let model = job.model.borrow();
            let entries = &model.head[owner].entries;
            let expected = entries.iter().find(|expected| expected.0 == entry.index.0);
            if Some(&body[..]) != expected.map(|entry| entry.2.as_slice()) {
                return Err(format!("{owner} entry {} has another body", entry.index).into());
            }
        }
    }
    Ok(())
}

/// Runs one iteration like a driver: appends a few records of one or several replicas, and sometimes
/// waits.
async fn turn(shard: &Shard, wal: &Wal, job: &Job) -> Result<(), End> {
    let random = |below: u64| shard.random() % below;
    for _ in 0..if job.waits_for_each { 1 } else { 1 + random(4) } {
        // Groups with low numbers are busy. The others are idle, so their state must be relocated
        // repeatedly.
        let group = random(GROUPS).min(random(GROUPS));
        let (owner, op) = choose(shard, job, group);
        if append(wal, job, owner, op)?.is_none() {
            relieve(shard, wal, job)?;
        }
    }
    match random(8) {
        waits if job.waits_for_each || waits < 3 => {
            let newest = wal.newest();
            wal.wait_durable(newest).await?;
            job.model.borrow_mut().acknowledge(newest);
        }
        3 => shard.sleep(Duration::from_millis(random(25))).await,
        _ => shard.yield_now().await,
    }
    while let Ok(Ok(frame)) = shard.timeout(Duration::ZERO, wal.next_durable()).await {
        job.model.borrow_mut().acknowledge(frame.number);
    }
    Ok(())
}

/// Makes space in the log, like the flush rounds of the broker.
fn relieve(shard: &Shard, wal: &Wal, job: &Job) -> Result<(), End> {
    for owner in wal.oldest_live_owners(2) {
        let (commit, last, term) = {
            let model = job.model.borrow();
            let replica = &model.head[&owner];
            let last = replica.last();
            (replica.commit(), last, replica.term_at(last))
        };
        let state = HardState { commit: Index(last), ..job.model.borrow().head[&owner].hard_state };
        if last > commit {
            append(wal, job, owner, Op::HardState(state))?;
        }
        let body = body(shard, 40);
        append(wal, job, owner, Op::Checkpoint { index: last, term, body })?;
    }
    if shard.random().is_multiple_of(2) {
        wal.nothing_to_flush();
    }
    Ok(())
}

fn body(shard: &Shard, most: u64) -> Vec<u8> {
    let length = shard.random() % most;
    let byte = shard.random() as u8;
    (0..length).map(|place| byte.wrapping_add(place as u8)).collect()
}

fn choose(shard: &Shard, job: &Job, group: u64) -> (Owner, Op) {
    let random = |below: u64| shard.random() % below;
    let model = job.model.borrow();
    let of_group = |owner: &&Owner| owner.group == GroupId(group);
    let newest = model.head.keys().filter(of_group).map(|owner| owner.replica.0).max();
    let mut owner = Owner { group: GroupId(group), replica: ReplicaId(newest.unwrap_or(1)) };
    if model.head.get(&owner).is_some_and(|replica| replica.tombstone) {
        owner.replica = ReplicaId(owner.replica.0 + 1);
    }
    let Some(replica) = model.head.get(&owner) else {
        // A new replica begins with a checkpoint.
        return (owner, Op::Checkpoint { index: 5, term: 5, body: body(shard, 200) });
    };
    let term = replica.hard_state.term.0.max(5);
    let (first, last, commit) = (replica.first(), replica.last(), replica.commit());
    let state = HardState { term: Term(term), ..replica.hard_state };
    let long = job.options.get().file_bytes / 7;
    let size = if random(if job.waits_for_each { 2 } else { 20 }) == 0 { long } else { 900 };
    let append = |index| Op::Append { index, term, body: body(shard, size) };
    if random(6) == 0 {
        drop(model);
        let (pointer, prefix) = (place_payload(shard, job), body(shard, 300));
        return (owner, Op::Point { index: last + 1, term, pointer, prefix });
    }
    let op = match random(100) {
        0..=54 => append(last + 1),
        55..=58 if last > commit => append(commit + 1 + random(last - commit)),
        59..=60 if last > commit => Op::Truncate { from: commit + 1 + random(last - commit) },
        61..=72 => {
            Op::HardState(HardState { commit: Index(commit + random(last - commit + 1)), ..state })
        }
        73..=79 => {
            let (term, vote) = (Term(term + 1), ReplicaId(random(4)));
            Op::HardState(HardState { term, vote, ..state })
        }
        80..=84 => Op::Membership { index: commit, term, body: body(shard, 60) },
        85..=95 if commit >= first => {
            let index = first + random(commit - first + 1);
            Op::Checkpoint { index, term: replica.term_at(index), body: body(shard, 200) }
        }
        // A snapshot that replaces the log.
        96 => {
            let index = last + 1 + random(9);
            Op::Checkpoint { index, term, body: body(shard, 200) }
        }
        97 if random(4) == 0 => Op::Tombstone,
        _ => append(last + 1),
    };
    (owner, op)
}

/// Like [`append`], for an entry whose payload is outside of the log.
fn append_pointer(wal: &Wal, job: &Job, owner: Owner, op: Op) -> Result<Option<()>, End> {
    let Op::Point { index, term, pointer, prefix } = &op else {
        return Err("not a pointer".to_owned().into());
    };
    let (index, term) = (Index(*index), Term(*term));
    let (pointer, prefix): (_, &[&[u8]]) = (*pointer, &[prefix]);
    let written = write_payload(job, &pointer);
    let record = RecordRef::Pointer { owner, index, term, pointer, prefix };
    match wal.append_pointer(record, written) {
        Ok(placed) => {
            job.model.borrow_mut().push(placed.frame, owner, op);
            Ok(Some(()))
        }
        Err(WalError::Exhausted) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// `None` if there is no space for data.
fn append(wal: &Wal, job: &Job, owner: Owner, op: Op) -> Result<Option<()>, End> {
    if matches!(op, Op::Point { .. }) {
        return append_pointer(wal, job, owner, op);
    }
    let record = |body: &[&[u8]], place: &mut dyn FnMut(RecordRef<'_>)| match &op {
        Op::Append { index, term, .. } => place(RecordRef::Append {
            owner,
            index: Index(*index),
            term: Term(*term),
            body,
            tail: None,
        }),
        Op::Truncate { from } => {
            place(RecordRef::Truncate { owner, from: Index(*from), term: Term(0) })
        }
        Op::HardState(state) => place(RecordRef::HardState { owner, state: *state }),
        Op::Membership { index, term, .. } => {
            place(RecordRef::Membership { owner, index: Index(*index), term: Term(*term), body })
        }
        Op::Checkpoint { index, term, .. } => {
            place(RecordRef::Checkpoint { owner, index: Index(*index), term: Term(*term), body })
        }
        Op::Tombstone => place(RecordRef::Tombstone { owner }),
        Op::Point { .. } => {}
    };
    let bytes: &[u8] = match &op {
        Op::Append { body, .. } | Op::Membership { body, .. } | Op::Checkpoint { body, .. } => body,
        _ => &[],
    };
    let (left, right) = bytes.split_at(bytes.len() / 3);
    let mut placed = None;
    record(&[left, right], &mut |record| placed = Some(wal.append(record)));
    match placed {
        Some(Ok(placed)) => {
            let mut model = job.model.borrow_mut();
            if matches!(op, Op::Tombstone) {
                model.forgotten.insert(owner);
            }
            model.push(placed.frame, owner, op);
            Ok(Some(()))
        }
        Some(Err(WalError::Exhausted)) => Ok(None),
        Some(Err(error)) => Err(error.into()),
        None => Err("no record was made".to_owned().into()),
    }
}
