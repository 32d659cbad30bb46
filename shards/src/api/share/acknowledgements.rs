//! Reads ShareFetch and ShareAcknowledge into one form, and checks their acknowledgements. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use coordinators::consumer_groups::consumer_protocol::PartitionId;
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use net::{ErrorCode, StrBytes};

use crate::api::errors::Refusal;
use crate::queues::delivery::ResponseBudget;
use crate::queues::window::{Acknowledgement, Verdict, Wanted};

/// A request of a share session.
pub(crate) struct ShareRequest {
    pub group: StrBytes,
    pub member: StrBytes,
    pub epoch: i32,
    /// Each partition that has acknowledgements, once.
    pub acknowledged: Vec<(PartitionId, Result<Vec<Acknowledgement>, ErrorCode>)>,
    /// None for a ShareAcknowledge.
    pub fetch: Option<Fetch>,
}

pub(crate) struct Fetch {
    pub named: Vec<PartitionId>,
    pub forgotten: BTreeSet<PartitionId>,
    pub budget: ResponseBudget,
    pub max_wait: Duration,
}

/// The first and last offset, and either one type or one for each offset.
type Batch<'a> = (i64, i64, &'a [i8]);

/// The two APIs have different types with the same fields.
macro_rules! share_request {
    ($body:expr, $fetch:expr) => {{
        let mut batches = std::collections::BTreeMap::<PartitionId, Vec<Batch<'_>>>::new();
        for topic in &$body.topics {
            for partition in
                topic.partitions.iter().filter(|it| !it.acknowledgement_batches.is_empty())
            {
                let own = partition.acknowledgement_batches.iter();
                let own =
                    own.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
                batches.entry((topic.topic_id, partition.partition_index)).or_default().extend(own);
            }
        }
        let checked = |(partition, it): (_, Vec<_>)| {
            (partition, read(&it, $body.is_renew_ack).ok_or(ErrorCode::InvalidRequest))
        };
        ShareRequest {
            group: $body.group_id.clone().unwrap_or_default().0,
            member: $body.member_id.clone().unwrap_or_default(),
            epoch: $body.share_session_epoch,
            acknowledged: batches.into_iter().map(checked).collect(),
            fetch: $fetch,
        }
    }};
}

impl ShareRequest {
    pub(crate) fn of_fetch(body: &ShareFetchRequest) -> Result<ShareRequest, Refusal> {
        let limits = [body.max_wait_ms, body.min_bytes, body.max_bytes, body.max_records];
        if body.is_renew_ack && limits != [0; 4] {
            let message =
                "With IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let wanted = Wanted {
            records: body.max_records.into(),
            is_exact: body.share_acquire_mode == 1,
            range_records: body.batch_size.into(),
        };
        let named = body
            .topics
            .iter()
            .flat_map(|it| it.partitions.iter().map(|one| (it.topic_id, one.partition_index)));
        let mut forgotten = BTreeSet::new();
        for topic in &body.forgotten_topics_data {
            forgotten.extend(topic.partitions.iter().map(|number| (topic.topic_id, *number)));
        }
        let fetch = Fetch {
            named: named.collect(),
            forgotten,
            budget: ResponseBudget {
                wanted,
                bytes: body.max_bytes.max(0) as usize,
                is_empty: true,
            },
            max_wait: Duration::from_millis(body.max_wait_ms.max(0) as u64),
        };
        Ok(share_request!(body, Some(fetch)))
    }

    pub(crate) fn of_acknowledge(body: &ShareAcknowledgeRequest) -> ShareRequest {
        share_request!(body, None)
    }
}

/// `None` if the batches are not ascending, or have a wrong type or number of types.
fn read(batches: &[Batch<'_>], may_renew: bool) -> Option<Vec<Acknowledgement>> {
    use Verdict::{Accept, Gap, Reject, Release, Renew};
    let verdicts = &[Gap, Accept, Release, Reject, Renew][..4 + usize::from(may_renew)];
    let mut all = Vec::<Acknowledgement>::new();
    for &(first, last, types) in batches {
        let (end, previous) = (last.checked_add(1)?, all.last().map_or(0, |(it, _)| it.end));
        (previous <= first && first < end).then_some(())?;
        let each = if types.len() == 1 {
            end - first
        } else {
            (types.len() as i64 == end - first).then_some(1)?
        };
        for (from, kind) in types.iter().enumerate().map(|(at, kind)| (first + at as i64, kind)) {
            let verdict = *verdicts.get(usize::try_from(*kind).ok()?)?;
            match all.last_mut().filter(|(offsets, it)| offsets.end == from && *it == verdict) {
                Some((offsets, _)) => offsets.end = from + each,
                None => all.push((from..from + each, verdict)),
            }
        }
    }
    Some(all)
}
