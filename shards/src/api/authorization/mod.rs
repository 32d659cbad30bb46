//! Authorization, as a layer around the handlers. It runs only if ACLs are enabled.
//!
//! `table.rs` says what each API needs. Before the handler runs, a screen removes from the request what
//! the caller may not touch. Afterwards it adds the denials to the response, and removes from it what the
//! caller may not see. A request without a row or without a screen closes its connection.
//!
//! Produce, Fetch, ShareFetch and ShareAcknowledge encode their own responses, so their handlers ask the [`Caller`] themselves.
//! So do those of streams groups.
//!
//! Unknown topic ids pass a screen. So a handler must resolve ids before it first waits, with the same image.

/// A message with these fields, and defaults in all others.
macro_rules! message {
    ($kind:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}

/// The verdict that has the handler's response to this API changed.
macro_rules! amend {
    ($api:ident, |$response:ident| $change:expr) => {
        Verdict::Amend(Box::new(move |response| {
            if let net::ResponseKind::$api($response) = response {
                $change
            }
        }))
    };
}

mod caller;
mod cluster;
mod explanation;
mod groups;
mod records;
mod review;
mod share;
mod table;
mod topics;
mod transactions;

pub use caller::{visible_topics, Caller};
pub use explanation::{explain, ExplainRequest, Explanation};
pub(super) use review::review;

use net::{LocalFuture, Request, RequestKind, Response, ResponseKind};

use super::{error_codes, quotas, response_memory};
use crate::shard::Broker;

enum Verdict {
    /// The handler responds.
    Pass,
    /// The handler responds to what is left of the request, and this completes its response.
    Amend(Box<dyn FnOnce(&mut ResponseKind)>),
    /// The handler does not run.
    Refuse(Box<ResponseKind>),
    Close,
}

impl Verdict {
    fn refuse(response: impl Into<ResponseKind>) -> Verdict {
        Verdict::Refuse(Box::new(response.into()))
    }
}

/// Starts to handle a request, as far as its client is allowed to make it. Its time is charged
/// even if it is denied.
pub(crate) fn respond(broker: Broker, request: Request) -> LocalFuture<Response> {
    response_memory::reserve(broker, request, |broker, request| {
        quotas::charge_time(broker, request, authorize)
    })
}

fn authorize(broker: Broker, mut request: Request) -> LocalFuture<Response> {
    let Some(caller) = Caller::of(&broker, &request) else {
        return quotas::charge_mutations(broker, request);
    };
    let reply = match screen(caller, &mut request.body) {
        Verdict::Pass => return quotas::charge_mutations(broker, request),
        Verdict::Amend(amend) => {
            let responding = quotas::charge_mutations(broker, request);
            return Box::pin(async move {
                let Response::Message(mut response) = responding.await else {
                    return Response::Close { reason: "a response cannot be filtered" };
                };
                amend(&mut response);
                Response::Message(response)
            });
        }
        Verdict::Refuse(response) => {
            error_codes::each(&response, &mut |code| {
                broker.stats().count_error(&request.context, request.api_key, code)
            });
            Response::Message(*response)
        }
        Verdict::Close => Response::Close { reason: "the request is not authorized" },
    };
    Box::pin(std::future::ready(reply))
}

fn screen(caller: Caller, body: &mut RequestKind) -> Verdict {
    use RequestKind as Q;
    let Some(needs) = table::needs(caller.api) else { return Verdict::Close };
    match body {
        Q::Produce(_) | Q::Fetch(_) | Q::ShareFetch(_) | Q::ShareAcknowledge(_) => Verdict::Pass,
        Q::StreamsGroupHeartbeat(_) | Q::StreamsGroupDescribe(_) => Verdict::Pass,
        Q::Metadata(q) => topics::metadata(caller, q),
        Q::DescribeTopicPartitions(q) => topics::describe_partitions(caller, q),
        Q::CreateTopics(q) => topics::create(caller, q),
        Q::DeleteTopics(q) => topics::delete(caller, q),
        Q::CreatePartitions(q) => topics::create_partitions(caller, q),
        Q::ListOffsets(q) => topics::list_offsets(caller, q),
        Q::OffsetForLeaderEpoch(q) => topics::offset_for_epoch(caller, q),
        Q::DeleteRecords(q) => topics::delete_records(caller, q),
        Q::DescribeProducers(q) => topics::describe_producers(caller, q),
        Q::FindCoordinator(q) => groups::find_coordinator(caller, q),
        Q::JoinGroup(_) | Q::SyncGroup(_) | Q::Heartbeat(_) | Q::LeaveGroup(_) => {
            groups::membership(caller, body)
        }
        Q::ConsumerGroupHeartbeat(q) => groups::consumer_heartbeat(caller, q),
        Q::ConsumerGroupDescribe(q) => groups::consumer_describe(caller, q),
        Q::DescribeGroups(q) => groups::describe(caller, q),
        Q::ListGroups(_) => groups::list(caller),
        Q::DeleteGroups(q) => groups::delete(caller, q),
        Q::OffsetCommit(q) => groups::commit(caller, q),
        Q::OffsetFetch(q) if caller.version < 8 => groups::fetch_of_one(caller, q),
        Q::OffsetFetch(q) => groups::fetch_of_several(caller, q),
        Q::OffsetDelete(q) => groups::delete_offsets(caller, q),
        Q::ShareGroupHeartbeat(q) => share::heartbeat(caller, q),
        Q::ShareGroupDescribe(q) => share::describe(caller, q),
        Q::DescribeShareGroupOffsets(q) => share::describe_offsets(caller, q),
        Q::AlterShareGroupOffsets(q) => share::alter_offsets(caller, q),
        Q::DeleteShareGroupOffsets(q) => share::delete_offsets(caller, q),
        Q::InitProducerId(q) => transactions::init(caller, q),
        Q::AddPartitionsToTxn(q) => transactions::add_partitions(caller, q),
        Q::AddOffsetsToTxn(q) => transactions::add_offsets(caller, q),
        Q::TxnOffsetCommit(q) => transactions::commit(caller, q),
        Q::EndTxn(q) => transactions::end(caller, q),
        Q::WriteTxnMarkers(q) => transactions::write_markers(caller, q),
        Q::DescribeTransactions(q) => transactions::describe(caller, q),
        Q::ListTransactions(_) => transactions::list(caller),
        Q::DescribeConfigs(q) => cluster::describe_configs(caller, q),
        Q::AlterConfigs(q) => cluster::alter_configs(caller, q),
        Q::IncrementalAlterConfigs(q) => cluster::alter_configs_incrementally(caller, q),
        Q::DescribeCluster(_) => cluster::describe(caller),
        Q::ElectLeaders(q) => cluster::elect_leaders(caller, q),
        _ if needs.is_empty() => Verdict::Pass,
        _ if needs.len() > 1 => Verdict::Close,
        _ if caller.may_use_cluster() => Verdict::Pass,
        _ => cluster::refusal(body),
    }
}

/// Removes the items that are not allowed, and returns them.
fn take_denied<T>(
    items: &mut Vec<T>,
    mut is_allowed: impl FnMut(&T) -> bool,
) -> std::vec::IntoIter<T> {
    items.extract_if(.., |item| !is_allowed(item)).collect::<Vec<_>>().into_iter()
}
