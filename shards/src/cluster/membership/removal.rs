//! Whether a node still belongs to the cluster: it may have been removed while it was away or isolated. On shard 0.

use metadata::META_GROUP;
use uuid::Uuid;

use crate::shard::Broker;

/// Whether the node with this UUID is a member, with the consent of a majority. `None` if this node does not
/// lead `__meta`.
pub async fn has_member(broker: &Broker, node: Uuid) -> Option<bool> {
    let commit_index = broker.groups().read_index(META_GROUP).await.ok()?;
    let (controller, image) = (broker.controller(), broker.controller().image());
    // Older metadata could lack a node that has just been admitted.
    if !controller.has_applied(commit_index) || !image.is_formed() {
        return None;
    }
    let is_member = image.members().any(|member| member.uuid == node);
    Some(is_member)
}
