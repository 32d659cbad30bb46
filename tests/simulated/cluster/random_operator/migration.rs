//! A topic moves to a second cluster and back again and again, while the operator and all faults go on.
//!
//! Each move is a link, a planned promotion and an adoption by the former owner. So the operator's cluster is in turn
//! the source and the target. The second cluster has one node, which only crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::NodeId;

use super::kinds::Kind;
use super::Operator;
use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::history::Shared;
use crate::cluster::mirrors::start_other;
use crate::cluster::transactional::{Producer, INPUT};
use crate::job::Job;

const GROUP: &str = "migrating";
const PAUSE: Duration = Duration::from_millis(300);
/// For the last move, after all faults have ended.
const END_LIMIT: Duration = Duration::from_secs(300);

pub(super) struct Migration {
    other: NodeId,
    /// Gives the number of moves.
    job: Job<u64>,
}

impl Operator {
    pub(super) fn begin_migration(&mut self) {
        let (cluster, history) = (&self.stage.cluster, self.stage.history.clone());
        let (other, trusts_clocks) =
            (start_other(cluster, self.stage.nodes), !self.kinds.contains(&Kind::ClockJump));
        let addresses = vec![cluster.sim.address(other)];
        let (first, second) = cluster.ask(async move |first| {
            let second = ClusterClient { shard: first.shard.clone(), addresses };
            assert_eq!(first.create(1, INPUT, 1, 3).await, 0);
            for side in [&first, &second] {
                side.transaction_coordinator(GROUP).await;
            }
            (first.addresses, second.addresses)
        });
        let job = cluster.job(async move |client| {
            let sides = [first, second]
                .map(|addresses| ClusterClient { shard: client.shard.clone(), addresses });
            let mut mover =
                Mover { sides, history, trusts_clocks, outcomes: BTreeMap::new(), moves: 0 };
            while mover.moves < 2 || !mover.history.borrow().finish {
                if let Err(what) = mover.move_once().await {
                    mover
                        .history
                        .borrow_mut()
                        .violate(format!("LINK: in move {}, {what}", mover.moves));
                    break;
                }
            }
            mover.moves
        });
        self.migration = Some(Migration { other, job });
    }

    pub(super) fn disturb_migration(&self) {
        if let Some(Migration { other, .. }) =
            self.migration.as_ref().filter(|_| self.stage.below(0, 5) == 0)
        {
            self.note("the second cluster crashes");
            self.stage.cluster.sim.crash(*other, self.stage.kind());
            self.stage.cluster.sim.restart(*other);
        }
    }

    /// Returns the number of moves.
    pub(super) fn end_migration(&mut self) -> Result<u64, String> {
        let Some(Migration { job, .. }) = self.migration.take() else { return Ok(0) };
        self.stage.cluster.sim.run_until(|_| job.is_done(), END_LIMIT);
        self.stage.run_for(0, 0)?;
        job.take().ok_or_else(|| {
            format!("STUCK: a move does not end: {}", self.http("GET", "/links/status".to_owned()))
        })
    }
}

/// A group that can move has the same offset on both sides. Its producer must have stopped.
async fn check_group_state(source: &ClusterClient, target: &ClusterClient) -> Result<(), String> {
    let theirs = source.stable_offset(GROUP).await;
    // The first check is an old one, and the second may have begun before that commit.
    let mut checks = BTreeSet::new();
    for _ in 0..40 {
        target.shard.sleep(PAUSE).await;
        let Some(group) = target.link_status().await.and_then(|mut it| it.groups.pop()) else {
            continue;
        };
        if checks.insert(group.checked_ms) && checks.len() > 2 && group.state == "can_move" {
            let ours = target.stable_offset(GROUP).await;
            return (ours == theirs)
                .then_some(())
                .ok_or(format!("the group can move from {theirs} to {ours}"));
        }
    }
    Ok(())
}

struct Mover {
    /// The one that has the topic, and the one that is to get it.
    sides: [ClusterClient; 2],
    history: Shared,
    trusts_clocks: bool,
    /// For each value whose fate is known: whether consumers must get it.
    outcomes: BTreeMap<String, bool>,
    moves: u64,
}

impl Mover {
    async fn move_once(&mut self) -> Result<(), String> {
        let [source, target] = self.sides.clone();
        self.write(&source).await;
        self.follow(&target).await;
        self.write(&source).await;
        check_group_state(&source, &target).await?;
        self.promote(&target).await;
        let (theirs, ours) =
            (source.committed_records(INPUT, 0).await, target.committed_records(INPUT, 0).await);
        if !ours.starts_with(&theirs)
            || ours[theirs.len()..].iter().any(|(_, value)| !value.starts_with("probe"))
        {
            return Err(format!("the source has {theirs:?}, and the target {ours:?}"));
        }
        for (value, is_committed) in &self.outcomes {
            if ours.iter().filter(|(_, it)| it == value).count() != usize::from(*is_committed) {
                return Err(format!(
                    "{value:?} was committed: {is_committed}, and the target has {ours:?}"
                ));
            }
        }
        // A failback recognises the older offsets of a group by their time.
        let (theirs, ours) = (source.stable_offset(GROUP).await, target.stable_offset(GROUP).await);
        if ours != theirs && self.trusts_clocks {
            return Err(format!("the group has stopped at {theirs}, and continues at {ours}"));
        }
        let status = target.link_status().await.ok_or("the link is gone")?;
        let of_groups = status.groups.iter().filter(|_| self.trusts_clocks).map(|it| &it.problem);
        let mut problems = status.mirrors.iter().map(|it| &it.problem).chain(of_groups).flatten();
        if let Some(problem) = problems.find(|it| it.contains("link acknowledge")) {
            return Err(format!("nothing is lost, but the status says: {problem}"));
        }
        while target.link_status().await.is_some() {
            target.link("delete", "").await;
        }
        tracing::warn!("== move {} has ended", self.moves);
        self.sides.swap(0, 1);
        self.moves += 1;
        Ok(())
    }

    /// Some transactions with records and an offset. The last one may be left to its timeout.
    async fn write(&mut self, client: &ClusterClient) {
        let mut producer = Producer::start(client, GROUP, true).await;
        for _ in 0..1 + client.shard.random() % 3 {
            let (value, commits) = (format!("record {}", client.shard.random()), !client.one_in(3));
            let offset =
                client.committed_records(INPUT, 0).await.last().map_or(0, |(offset, _)| offset + 1);
            let sent = producer.send(INPUT, &[(String::new(), Some(value.clone()))]).await;
            if sent.is_err()
                || producer.send_offset(GROUP, offset).await.is_err()
                || client.one_in(6)
            {
                self.outcomes.insert(value, false);
                return;
            }
            match producer.end(commits).await {
                Ok(()) => self.outcomes.insert(value, commits),
                Err(_) => return,
            };
        }
    }

    /// An adoption is refused if it takes too long, and a stale broker of the source can stop a mirror.
    async fn follow(&self, target: &ClusterClient) {
        loop {
            let status = target.link_status().await;
            match status.as_ref().and_then(|it| it.mirrors.first()).map(|it| it.state.as_str()) {
                Some("following" | "promoting" | "promoted") => return,
                Some("stopped") => drop(target.link("resume", "").await),
                Some("adopting") => {}
                _ => drop(target.link("create", "&topics=input&adopt=true").await),
            }
            target.shard.sleep(PAUSE).await;
        }
    }

    /// A producer that has moved early tries all the time.
    async fn promote(&mut self, target: &ClusterClient) {
        loop {
            let value = format!("probe {}", target.shard.random());
            let batch =
                BatchBuilder::new().record(0, None, Some(value.as_bytes())).build().unwrap();
            let response =
                target.ask(target.any_node(), &produce_request(INPUT, 0, batch.bytes), 9).await;
            self.outcomes.extend(
                response.is_ok_and(|it| requests::produced(&it).0 == 0).then_some((value, true)),
            );
            match target.try_promotion("").await {
                Ok(promotion) if promotion.waiting.is_none() => return,
                Ok(promotion) => {
                    tracing::warn!("== move {} waits: {:?}", self.moves, promotion.waiting)
                }
                Err(_) => self.follow(target).await,
            }
            target.shard.sleep(PAUSE).await;
        }
    }
}
