//! ListGroups (key 16), versions 0 to 5. KIP-518 (state filter, 4), KIP-848 (type filter, 5).
//!
//! A broker lists the groups that it coordinates. Filters ignore case; unknown states and types
//! match nothing.

use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::Listing;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use super::{code, wire, Groups};
use crate::api::names::text;

pub(crate) async fn handle<G: Groups>(
    groups: &G,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let call = |coordinators: Coordinators| async move { coordinators.list().await };
    let mut all = Vec::new();
    for outcome in groups.on_all_coordinators(call).await {
        match outcome {
            Ok(listed) => all.extend(listed),
            Err(error) => return ListGroupsResponse::default().with_error_code(code(error)),
        }
    }
    let (mut types, mut states) = (filter(&request.types_filter), filter(&request.states_filter));
    all.retain(|group| types(group.kind) && states(group.state));
    all.sort_by(|a, b| a.group.cmp(&b.group));
    ListGroupsResponse::default().with_groups(all.into_iter().map(shown).collect())
}

/// An empty filter matches everything. It may be long, so it is searched once for each value.
fn filter(wanted: &[StrBytes]) -> impl FnMut(&'static str) -> bool + '_ {
    let mut known = std::collections::BTreeMap::new();
    move |value| {
        let is_wanted =
            || wanted.is_empty() || wanted.iter().any(|it| it.eq_ignore_ascii_case(value));
        *known.entry(value).or_insert_with(is_wanted)
    }
}

fn shown(group: Listing) -> ListedGroup {
    ListedGroup::default()
        .with_group_id(GroupId(wire(group.group)))
        .with_protocol_type(wire(group.protocol_type))
        .with_group_state(text(group.state))
        .with_group_type(text(group.kind))
}
