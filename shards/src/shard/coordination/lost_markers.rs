//! Settles the transactions that this shard's leaders have in doubt (`partition/doubts.rs`).
//!
//! A partition knows a producer id and no transactional id, so it asks all coordinators. A transaction
//! stays open while one that may own it does not respond. It is committed only with proof.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinators::follows_recovery;
use coordinators::transactions::outcomes::{Fate, Inquiry, LogPosition};
use coordinators::transactions::runtime::Decision;
use coordinators::transactions::{Producer, TRANSACTIONS_TOPIC};
use net::builder::Marker;
use wal::GroupId;

use super::leader_rpc::LeaderRpc;
use super::markers;
use crate::partition::doubts::Doubt;
use crate::partition::{epoch_of, PartitionRef};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Uncounted, Wire};
use crate::shard::Broker;

/// To a coordinator, which responds with one fate for each transaction.
pub(crate) const INQUIRE: LeaderRpc<Vec<OpenTransaction>, Uncounted<ReportedFate>> =
    Rpc::binary(RpcId::TransactionOutcomes);

const INTERVAL: Duration = Duration::from_secs(1);
/// Transactions in one request, so that it fits into an RPC.
const INQUIRIES_MAX: usize = 500;
/// The number of partitions that are checked before other tasks run.
const PARTITIONS_AT_ONCE: usize = 1024;

/// An [`Inquiry`] that names its partition by the Raft group.
pub(crate) struct OpenTransaction {
    group: GroupId,
    producer: Producer,
    start: LogPosition,
    may_lack_marker: bool,
}

crate::wire_struct!(OpenTransaction { group, producer, start, may_lack_marker });

/// None if only a later release knows it.
pub(crate) struct ReportedFate(Option<Fate>);

impl Wire for ReportedFate {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.0.map_or(u8::MAX, |fate| fate as u8));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(ReportedFate(Fate::from_number(reader.read()?)))
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut coordinator_epochs = BTreeMap::new();
    let mut leader_changes = 0;
    let mut doubting: Vec<PartitionRef> = Vec::new();
    loop {
        broker.shard().sleep(INTERVAL).await;
        if leader_changes != broker.nodes().leader_changes() {
            leader_changes = broker.nodes().leader_changes();
            let doubts_all = has_recovered_coordinator(&broker, &mut coordinator_epochs);
            doubting = find_doubts(&broker, doubts_all).await;
        }
        doubting.retain(|partition| partition.borrow().doubts().next().is_some());
        settle(&broker, &doubting).await;
    }
}

/// Whether a coordinator may have lost records since the last call, which has left its leader epochs.
fn has_recovered_coordinator(broker: &Broker, epochs: &mut BTreeMap<GroupId, i32>) -> bool {
    let homes = homes(broker);
    epochs.retain(|home, _| homes.contains(home));
    let mut has_recovered = false;
    for home in homes {
        let term =
            broker.cluster().led_in(home).or_else(|| Some(broker.nodes().leader_of(home)?.term));
        let Some(epoch) = term.map(epoch_of) else { continue };
        // A partition that has begun empty is a new group.
        has_recovered |=
            epochs.insert(home, epoch).is_none_or(|before| follows_recovery(before, epoch));
    }
    has_recovered
}

async fn find_doubts(broker: &Broker, doubts_all: bool) -> Vec<PartitionRef> {
    let mut doubting = Vec::new();
    for some in broker.partition_table().partitions().chunks(PARTITIONS_AT_ONCE) {
        for partition in some {
            if doubts_all {
                partition.borrow_mut().doubt_open_transactions();
            }
            if partition.borrow().doubts().next().is_some() {
                doubting.push(partition.clone());
            }
        }
        broker.shard().yield_now().await;
    }
    doubting
}

/// Makes one attempt for each doubt of these partitions.
pub(crate) async fn settle(broker: &Broker, partitions: &[PartitionRef]) {
    let mut doubts = Vec::new();
    for partition in partitions {
        doubts.extend(partition.borrow().doubts().map(|doubt| (partition.clone(), doubt)));
    }
    for some in doubts.chunks(INQUIRIES_MAX) {
        let fates = inquire(broker, some).await;
        let known = some.iter().zip(fates).filter_map(|((partition, doubt), fate)| {
            let fate = match doubt.learned {
                Some(Marker::Commit) => Some(Fate::Committed),
                Some(Marker::Abort) => Some(Fate::Aborted),
                None => fate,
            };
            Some(carry_out(broker, partition, *doubt, fate?))
        });
        rt::join_all(known.collect::<Vec<_>>()).await;
    }
}

/// The groups of `__transaction_state`.
fn homes(broker: &Broker) -> Vec<GroupId> {
    let image = broker.image();
    let partitions = image.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|it| &it.partitions);
    partitions.map(|partition| partition.group).collect()
}

/// None for a transaction whose coordinator may be among those that have not responded.
async fn inquire(broker: &Broker, doubts: &[(PartitionRef, Doubt)]) -> Vec<Option<Fate>> {
    let asked = homes(broker);
    let request = doubts.iter().map(open_transaction).collect();
    let rpcs = asked.iter().map(|home| INQUIRE.send(broker, *home, &request));
    let responses = rt::join_all(rpcs.collect::<Vec<_>>()).await;
    let fate = |place: usize| {
        let mut combined = Some(Fate::UnknownProducer);
        for response in &responses {
            match response.as_ref().and_then(|fates| fates.0.get(place)?.0) {
                None => combined = None,
                Some(Fate::UnknownProducer) => {}
                of_owner => return of_owner,
            }
        }
        combined
    };
    let mut fates: Vec<Option<Fate>> = (0..doubts.len()).map(fate).collect();
    if fates.contains(&Some(Fate::UnknownProducer)) {
        // With outdated metadata, this shard may not have asked all coordinators.
        let is_current =
            broker.shard().timeout(INTERVAL, broker.await_committed_metadata()).await.is_ok();
        if !is_current || homes(broker) != asked {
            fates.iter_mut().for_each(|it| *it = it.filter(|it| *it != Fate::UnknownProducer));
        }
    }
    fates
}

async fn carry_out(broker: &Broker, partition: &PartitionRef, doubt: Doubt, fate: Fate) {
    if !partition.borrow().has_doubt(doubt) {
        // Its marker has come meanwhile.
        return;
    }
    let marker = match fate {
        Fate::Pending => return partition.borrow_mut().dismiss(doubt),
        Fate::Committed => Marker::Commit,
        Fate::Aborted | Fate::Unproven | Fate::UnknownProducer => Marker::Abort,
    };
    let Doubt { producer, start, .. } = doubt;
    let Some(status) = partition.borrow().producers().status(producer.id) else { return };
    let coordinator_epoch = status.coordinator_epoch.max(0);
    let decision = Decision { producer, marker, coordinator_epoch, serial: 0 };
    let identity = partition.borrow().identity().clone();
    let last_offset = partition.borrow().log_end() - 1;
    // A partition without a majority must not delay the others. Its marker stays in the log.
    let _ = broker.shard().timeout(INTERVAL, markers::write(broker, partition, decision)).await;
    if partition.borrow().start_of_transaction(producer.id) == Some(start) {
        return;
    }
    let which = format!(
        "the transaction of producer {} at offsets {} to {last_offset} of {}-{}",
        producer.id, start.offset, identity.topic, identity.partition
    );
    match fate {
        Fate::Committed => tracing::warn!("{which} has lost its marker, and is committed again"),
        Fate::Aborted => tracing::warn!("{which} has lost its marker, and is aborted again"),
        _ => tracing::error!(
            "{which} is aborted, because a recovery has lost its outcome; it may have committed in \
             other partitions, so check its records with a read_uncommitted consumer"
        ),
    }
}

fn open_transaction((partition, doubt): &(PartitionRef, Doubt)) -> OpenTransaction {
    let Doubt { producer, start, may_lack_marker, .. } = *doubt;
    let group = partition.borrow().identity().owner.group;
    OpenTransaction { group, producer, start, may_lack_marker }
}

/// Runs on the shard of the coordinator. It rejects the request while it does not know all partitions.
pub(crate) async fn respond(
    broker: &Broker,
    home: &PartitionRef,
    open: Vec<OpenTransaction>,
) -> Option<Uncounted<ReportedFate>> {
    let image = broker.image();
    let inquiry = |OpenTransaction { group, producer, start, may_lack_marker }| {
        let found = image.partition_by_group(group)?;
        let partition = (found.topic.name.to_string(), found.number);
        Some(Inquiry { partition, producer, start, may_lack_marker })
    };
    let inquiries: Vec<Inquiry> = open.into_iter().map(inquiry).collect::<Option<_>>()?;
    if inquiries.len() > INQUIRIES_MAX {
        return None;
    }
    let number = home.borrow().identity().partition;
    let fates = broker.transactions().inquire(number, &inquiries).await.ok()?;
    Some(Uncounted(fates.into_iter().map(|fate| ReportedFate(Some(fate))).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let open = OpenTransaction {
            group: GroupId(7),
            producer: Producer { id: 5, epoch: 2 },
            start: LogPosition { leader_epoch: 4, offset: 6 },
            may_lack_marker: true,
        };
        INQUIRE.request.assert_bytes(
            &vec![open],
            "01000000 0700000000000000 0500000000000000 0200 04000000 \
             0600000000000000 01",
        );
        let fates = [Fate::Committed, Fate::UnknownProducer].map(|it| ReportedFate(Some(it)));
        INQUIRE.response.assert_bytes(&Uncounted(fates.into()), "02 00");
        let Uncounted(fates) = INQUIRE.response.read("09 03").unwrap();
        assert_eq!(Vec::from_iter(fates.iter().map(|it| it.0)), [None, Some(Fate::Aborted)]);
    }
}
