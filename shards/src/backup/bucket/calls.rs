//! The calls with which the leader of `__meta` drives the backup, and with which any node learns how far a restore is.
//!
//! ```text
//! call 13      step       cut u64, step u8 (`cut.rs`); the answer is empty
//! call 14      follow     option<why no point was written str>: the node reads the new points; the answer is empty
//! call 35      hold       stage u8, list<stopping node i32> (`hold.rs`); the answer is empty
//! call 0x8003  standings  cut u64
//!                         answer: first unknown group u64, list<{group u64, term u64, is noted u8, is empty u8}>
//! call 0x8004  upload     cut u64, newest point u64, its checksum u32, list<group u64>
//!                         answer: 0, list<pack>, list<{group u64, state}>, list<{group u64, bytes u64, reason str}>
//!                                 | 1, why not str | 2 the node has another catalog
//! call 0x8005  progress   restore u64
//!                         answer: list<filled group u64>, bytes u64, all bytes u64, option<problem str>, list<note str>
//! ```
//! Numbers are little-endian; `shards/backup/FORMAT.md` has packs and states. A node without a bucket gives no answer.
//! All of them go to shard 0.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::format::{
    read_all, write_list, write_text, FormatError, Kind, PartitionState, Reference,
};
use backup::Catalog;
use bytes::{BufMut, Bytes};
use metadata::NodeId;
use replication::Place;
use wal::{FieldError, Fields, GroupId, Term};

use super::cut::{self, Standing, Step};
use super::fill::Progress;
use super::upload::{self, Behind, Report};
use super::{hold, view, Bucket};
use crate::backup::last_point::{self, LAST_POINT};
use crate::cluster::membership::decides;
use crate::shard::feature::Call;
use crate::shard::{Broker, META_SHARD};

const STEP: u16 = 13;
const FOLLOW: u16 = 14;
const HOLD: u16 = 35;
const STANDINGS: u16 = 0x8003;
const UPLOAD: u16 = 0x8004;
const PROGRESS: u16 = 0x8005;
pub(crate) const CALLS: &[Call] = crate::calls! { broker, body;
    STEP, Meta => answer(&broker, STEP, &body).await;
    FOLLOW, Meta => answer(&broker, FOLLOW, &body).await;
    LAST_POINT, Meta => last_point::respond(&broker, &body).await;
    HOLD, Meta => answer(&broker, HOLD, &body).await;
    STANDINGS, Meta => answer(&broker, STANDINGS, &body).await;
    UPLOAD, Meta => answer(&broker, UPLOAD, &body).await;
    PROGRESS, Meta => answer(&broker, PROGRESS, &body).await;
};

const PATIENCE: Duration = Duration::from_secs(5);
/// For the requests that an upload has begun when its time is over.
const LAST_REQUESTS: Duration = Duration::from_secs(900);
/// How often a caller looks whether the node is still there.
const LIFE_CHECK: Duration = Duration::from_millis(200);
/// An answer has room for this many states, and for the partitions that are behind then.
const STATES_MAX: usize = 100_000;
/// Of the partitions that are behind, only the first ones have a reason.
const REASONS_MAX: usize = 8;

/// The replicas of a node.
pub(crate) struct Standings {
    /// It has created no replica of this group or a later one.
    pub first_unknown: GroupId,
    pub replicas: BTreeMap<GroupId, Standing>,
}

/// Why a node has uploaded nothing.
pub(crate) enum NoUpload {
    Failed(String),
    OtherCatalog,
}

pub(crate) async fn step(broker: &Broker, node: NodeId, cut: u64, step: Step) -> bool {
    let question = [&cut.to_le_bytes()[..], &[step as u8]].concat();
    ask(broker, node, STEP, question, cut::PAUSE_MAX).await.is_some()
}

pub(crate) async fn follow(broker: &Broker, node: NodeId, failure: Option<&str>) {
    let mut question = Vec::new();
    write_optional(&mut question, failure);
    ask(broker, node, FOLLOW, question, PATIENCE).await;
}

/// Tells all nodes how far the stop of these nodes is. Returns whether each has responded.
pub(crate) async fn hold(broker: &Broker, stopping: &[NodeId], stage: hold::Stage) -> bool {
    let mut question = vec![stage as u8];
    write_list(&mut question, stopping, |node, out| out.put_i32_le(node.0));
    let nodes = live_nodes(broker).into_iter();
    let calls = nodes.map(|node| ask(broker, node, HOLD, question.clone(), cut::PAUSE_MAX));
    rt::join_all(calls).await.iter().all(Option::is_some)
}

pub(crate) async fn standings(broker: &Broker, node: NodeId, cut: u64) -> Option<Standings> {
    let answer = ask(broker, node, STANDINGS, cut.to_le_bytes().to_vec(), PATIENCE).await?;
    let replica = |fields: &mut Fields<'_>| {
        let (group, term) = (GroupId(fields.u64()?), Term(fields.u64()?));
        Ok::<_, FieldError>((
            group,
            Standing { term, is_noted: fields.bool()?, is_empty: fields.bool()? },
        ))
    };
    let read = |fields: &mut Fields<'_>| {
        Ok(Standings {
            first_unknown: GroupId(fields.u64()?),
            replicas: fields.list(replica)?.into_iter().collect(),
        })
    };
    read_all(&answer, read).ok()
}

pub(crate) async fn upload(
    broker: &Broker,
    node: NodeId,
    (cut, catalog): (u64, &Catalog),
    groups: &[GroupId],
) -> Result<Report, NoUpload> {
    let mut question = [cut, catalog.number()].map(u64::to_le_bytes).concat();
    question.put_u32_le(catalog.crc);
    write_list(&mut question, groups, |group, out| out.put_u64_le(group.0));
    let patience = broker.bucket().map_or(PATIENCE, upload::time_limit) + LAST_REQUESTS;
    let answer = ask(broker, node, UPLOAD, question, patience).await;
    let state = |fields: &mut Fields<'_>| {
        Ok::<_, FormatError>((GroupId(fields.u64()?), PartitionState::read(fields)?))
    };
    let behind = |fields: &mut Fields<'_>| {
        Ok::<_, FieldError>(Behind {
            group: GroupId(fields.u64()?),
            bytes: fields.u64()?,
            reason: fields.string()?,
        })
    };
    let read = |fields: &mut Fields<'_>| match fields.u8()? {
        0 => {
            let packs = fields.list(|fields| Reference::read(Kind::Pack, fields))?;
            Ok(Ok(Report { packs, states: fields.list(state)?, behind: fields.list(behind)? }))
        }
        1 => Ok(Err(NoUpload::Failed(fields.string()?))),
        _ => Ok(Err(NoUpload::OtherCatalog)),
    };
    let outcome = answer.and_then(|answer| read_all(&answer, read).ok());
    outcome.unwrap_or_else(|| Err(NoUpload::Failed("it does not respond".to_owned())))
}

/// What all nodes that answer have done for a restore.
pub(crate) async fn progress(broker: &Broker, restore: u64) -> Progress {
    let read = |fields: &mut Fields<'_>| {
        let filled = fields.list(|fields| fields.u64().map(GroupId))?.into_iter().collect();
        let (bytes, all_bytes, problem) =
            (fields.u64()?, fields.u64()?, fields.option(Fields::string)?);
        Ok(Progress {
            restore,
            filled,
            bytes,
            all_bytes,
            problem,
            notes: fields.list(Fields::string)?,
        })
    };
    let asks = live_nodes(broker)
        .into_iter()
        .map(|node| ask(broker, node, PROGRESS, restore.to_le_bytes().to_vec(), PATIENCE));
    let mut all = Progress::default();
    for answer in rt::join_all(asks).await.into_iter().flatten() {
        all.merge(read_all(&answer, read).unwrap_or_default());
    }
    all
}

/// This node is among them.
pub(crate) fn live_nodes(broker: &Broker) -> Vec<NodeId> {
    broker.image().brokers().map(|it| it.id).filter(|node| broker.nodes().is_alive(*node)).collect()
}

async fn ask(
    broker: &Broker,
    node: NodeId,
    kind: u16,
    question: Vec<u8>,
    patience: Duration,
) -> Option<Bytes> {
    if node == broker.node_id() {
        return broker
            .call(META_SHARD, async move |broker| answer(&broker, kind, &question).await)
            .await;
    }
    let call = broker.nodes().network()?.call(
        node,
        Place::Shard(META_SHARD),
        kind,
        question.into(),
        patience,
    );
    let gone = async {
        while broker.nodes().is_alive(node) {
            broker.shard().sleep(LIFE_CHECK).await;
        }
    };
    match rt::either(call, gone).await {
        rt::Either::Left(answer) => answer.ok(),
        rt::Either::Right(()) => None,
    }
}

async fn answer(broker: &Broker, kind: u16, question: &[u8]) -> Option<Bytes> {
    let bucket = broker.bucket().filter(|it| it.is_started.get())?;
    let (mut fields, mut out) = (Fields::new(question), Vec::new());
    if kind == FOLLOW {
        view::note_cycle(broker, fields.option(Fields::string).ok()?).await;
        // The view has the error.
        let _ = view::refresh(broker, bucket, false).await;
        return Some(Bytes::new());
    }
    if kind == HOLD {
        let stage = *hold::Stage::ALL.get(usize::from(fields.u8().ok()?))?;
        let stopping = fields.list(|fields| fields.i32().map(NodeId)).ok()?;
        hold_here(broker, stopping, stage).await;
        return Some(Bytes::new());
    }
    let id = fields.u64().ok()?;
    match kind {
        STEP => {
            let steps =
                [Step::Pause, Step::NoteOffsets, Step::NoteRecords, Step::Resume, Step::NoteState];
            let step = *steps.get(usize::from(fields.u8().ok()?).checked_sub(1)?)?;
            let take = move |broker: Broker| async move {
                let bucket = broker.bucket()?;
                let is_taken = cut::take(&broker, bucket, id, step).await;
                if step == Step::Resume {
                    hold::keep_commits_paused(&broker, bucket).await;
                }
                Some(is_taken)
            };
            broker.call_all(take).await.iter().all(|it| *it == Some(true)).then_some(())?;
        }
        STANDINGS => write_standings(broker, id, &mut out).await?,
        UPLOAD => {
            let (number, crc) = (fields.u64().ok()?, fields.u32().ok()?);
            let groups = fields.list(|fields| fields.u64().map(GroupId)).ok()?;
            write_report(upload_here(broker, bucket, (id, number, crc), groups).await, &mut out);
        }
        _ => write_progress(broker, id, &mut out).await,
    }
    Some(out.into())
}

async fn hold_here(broker: &Broker, stopping: Vec<NodeId>, stage: hold::Stage) {
    let of_shard = move |broker: Broker| {
        let stopping = stopping.clone();
        async move {
            if let Some(bucket) = broker.bucket() {
                hold::take(&broker, bucket, stopping, stage).await;
            }
        }
    };
    broker.call_all(of_shard).await;
}

async fn write_standings(broker: &Broker, cut: u64, out: &mut Vec<u8>) -> Option<()> {
    let of_shard = move |broker: Broker| async move {
        // Before the replicas are listed: a shard opens them before it uses their image.
        let first_unknown = broker.image().next_group();
        Some((first_unknown, cut::standings(&broker, broker.bucket()?, cut).await))
    };
    let (firsts, replicas): (Vec<_>, Vec<_>) =
        broker.call_all(of_shard).await.into_iter().collect::<Option<_>>()?;
    out.put_u64_le(firsts.into_iter().max()?.0);
    write_list(out, &replicas.concat(), |(group, standing), out| {
        out.put_u64_le(group.0);
        out.put_u64_le(standing.term.0);
        out.put_slice(&[standing.is_noted.into(), standing.is_empty.into()]);
    });
    Some(())
}

async fn upload_here(
    broker: &Broker,
    bucket: &Bucket,
    (cut, number, crc): (u64, u64, u32),
    groups: Vec<GroupId>,
) -> Result<Report, NoUpload> {
    let is_meant = |catalog: &Arc<Catalog>| (catalog.number(), catalog.crc) == (number, crc);
    let failed = |error: backup::Error| NoUpload::Failed(error.to_string());
    let mut catalog = bucket.view().catalog.filter(is_meant);
    for anew in [false, true] {
        if catalog.is_none() {
            let (newest, _) = view::refresh(broker, bucket, anew).await.map_err(failed)?;
            catalog = Some(newest).filter(is_meant);
        }
    }
    let (catalog, groups): (_, Arc<[GroupId]>) =
        (catalog.ok_or(NoUpload::OtherCatalog)?, groups.into());
    let of_shard = move |broker: Broker| {
        let own = groups
            .iter()
            .copied()
            .filter(|group| broker.shard_of(*group) == broker.shard().id())
            .collect();
        let catalog = catalog.clone();
        async move {
            upload::run(&broker, broker.bucket().expect("all shards have one"), cut, &catalog, own)
                .await
        }
    };
    let mut all = Report::default();
    for report in broker.call_all(of_shard).await {
        let report = report.map_err(failed)?;
        all.packs.extend(report.packs);
        all.states.extend(report.states);
        all.behind.extend(report.behind);
    }
    let surplus = all.states.split_off(all.states.len().min(STATES_MAX)).into_iter();
    let reason = format!("more than {STATES_MAX} partitions of its leader have changed");
    all.behind.extend(surplus.map(|(group, _)| Behind { group, bytes: 0, reason: reason.clone() }));
    upload::put_losses_first(&mut all.behind);
    all.behind.iter_mut().skip(REASONS_MAX).for_each(|behind| behind.reason.clear());
    Ok(all)
}

fn write_report(outcome: Result<Report, NoUpload>, out: &mut Vec<u8>) {
    match outcome {
        Ok(Report { packs, states, behind }) => {
            out.put_u8(0);
            write_list(out, &packs, Reference::write);
            write_list(out, &states, |(group, state), out| {
                out.put_u64_le(group.0);
                state.write(out);
            });
            write_list(out, &behind, |behind, out| {
                out.put_u64_le(behind.group.0);
                out.put_u64_le(behind.bytes);
                write_text(out, &behind.reason);
            });
        }
        Err(NoUpload::Failed(reason)) => {
            out.put_u8(1);
            write_text(out, &reason);
        }
        Err(NoUpload::OtherCatalog) => out.put_u8(2),
    }
}

async fn write_progress(broker: &Broker, restore: u64, out: &mut Vec<u8>) {
    let of_shard =
        move |broker: Broker| async move { Some(broker.bucket()?.progress.borrow().clone()) };
    let mut all = Progress::default();
    let shards = broker.call_all(of_shard).await.into_iter().flatten();
    shards.filter(|it| it.restore == restore).for_each(|progress| all.merge(progress));
    let setback =
        broker.bucket().and_then(|it| it.setback.borrow().clone()).filter(|(id, _)| *id == restore);
    all.problem = all.problem.or(setback.filter(|_| decides(broker)).map(|(_, problem)| problem));
    write_list(out, &Vec::from_iter(all.filled), |group, out| out.put_u64_le(group.0));
    out.put_u64_le(all.bytes);
    out.put_u64_le(all.all_bytes);
    write_optional(out, all.problem.as_deref());
    write_list(out, &all.notes, |note, out| write_text(out, note));
}

fn write_optional(out: &mut Vec<u8>, text: Option<&str>) {
    out.put_u8(text.is_some().into());
    text.iter().for_each(|text| write_text(out, text));
}
