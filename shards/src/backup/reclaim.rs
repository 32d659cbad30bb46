//! Makes this cluster the owner of its prefix again, at an operator's request. On shard 0 of any node.
//!
//! It writes a claim with the cluster's own last catalog, which fences the other writer. Nothing is deleted: that
//! writer's restore points stay in the history, and it can reclaim the prefix in turn.

use std::sync::Arc;

use backup::format::{Quality, Summary};
use backup::Catalog;

use super::documents::Reclaimed;
use super::restore_request::{self, Refusal, Wish};
use super::{driver, liveness};
use crate::backup::bucket::ownership::{self, Ownership};
use crate::backup::bucket::{view, Bucket};
use crate::shard::Broker;

pub(crate) async fn carry_out(
    broker: &Broker,
    bucket: &Bucket,
    wish: &Wish,
) -> Result<Reclaimed, Refusal> {
    restore_request::await_metadata(broker).await?;
    let (store, mark, image) = (bucket.store(), ownership::mark(broker), broker.image());
    let (newest, ownership) = view::refresh(broker, bucket, true).await?;
    let own = match ownership {
        Ownership::Own => {
            let (url, from_point) = (store.url(), Some(newest.number()));
            return Ok(Reclaimed { url, was_owner: true, from_point, displaced_point: None });
        }
        // The operator says that this is all that is left.
        Ownership::Incomplete => Some(Catalog::clone(&newest)).filter(|it| it.number() > 0),
        Ownership::Orphaned => {
            return Err(Refusal::Never(bucket.problem(broker).unwrap_or_default()))
        }
        Ownership::Foreign | Ownership::Diverged => {
            ownership::last_own(broker, store, &newest).await?
        }
    };
    if image.restore().is_some_and(|it| it.topic.is_none())
        || (ownership == Ownership::Foreign && own.is_none())
    {
        return Err(Refusal::Never(format!(
            "{} has no backup of this cluster: restore the one that it has, or set another object_store.prefix",
            store.url()
        )));
    }
    if ownership == Ownership::Diverged && own.is_none() && !wish.accepts_loss {
        return Err(Refusal::Never(format!(
            "{} has only the other writer's backup, which a new one would replace after the history period: set another \
             object_store.prefix, or add --accept-loss",
            store.url()
        )));
    }
    let is_collected = own.as_ref().is_none_or(|it| it.number() < newest.summary.oldest);
    let lacks_objects = is_collected || ownership == Ownership::Incomplete;
    if lacks_objects && !wish.accepts_loss && ownership::may_need_old_objects(broker).await {
        return Err(Refusal::Never(format!(
            "{} lacks this cluster's last restore point, so tiered or restored records may stay unreadable: put the \
             objects there, or add --accept-loss",
            store.url()
        )));
    }
    if newest.number() > 0 && !wish.takes_over {
        liveness::require_silence(broker, bucket, &newest)?;
    }
    let from_point = own.as_ref().map(Catalog::number);
    let (own, mut before) = (own.unwrap_or_default(), Catalog::clone(&newest));
    // Until the next consistent restore point, a restore must not choose one of the other writer.
    (before.summary.consistent, before.summary.consistent_ms) =
        (own.summary.consistent, own.summary.consistent_ms);
    let mut changes = own.as_changes();
    changes.adoptions = newest.adoptions.iter().copied().chain([newest.number() + 1]).collect();
    let reason = "the cluster has reclaimed its backup".to_owned();
    let summary =
        Summary { quality: Quality::Claim, reason, ..driver::summary(broker, bucket, &newest) };
    let claim =
        ownership::append(broker, (store, &mark), &before, (summary, changes), true).await?;
    tracing::warn!("this cluster has reclaimed {} with point {}", store.url(), claim.number());
    view::publish(broker, bucket, Arc::new(claim)).await;
    let displaced_point = (ownership != Ownership::Incomplete).then_some(newest.number());
    Ok(Reclaimed { url: store.url(), was_owner: false, from_point, displaced_point })
}
