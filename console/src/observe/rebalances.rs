//! Puts the causes of rebalances into words, each with what to do if it happens often.
//!
//! The sentences have no text from clients, which has fields of its own. Pure.

use serde_json::{json, Value};
use shards::coordinators::consumer_groups::history::{Cause, Rebalance, Why};

pub(crate) fn described(rebalances: &[Rebalance]) -> Value {
    let one = |it: &Rebalance| {
        json!({
            "time_ms": it.time_ms,
            "duration_ms": it.end.map(|end| (end.time_ms - it.time_ms).max(0)),
            "generation": it.end.map(|end| end.generation),
            "members": it.end.map(|end| end.members),
            "causes": it.causes.iter().map(cause).collect::<Value>(),
            "more_causes": it.more_causes,
        })
    };
    rebalances.iter().map(one).collect()
}

fn cause(cause: &Cause) -> Value {
    let ((kind, text), member) = (words(cause.why), cause.member.as_ref());
    json!({
        "kind": kind,
        "text": text,
        "advice": advice(cause.why),
        "member_id": member.map(|it| &it.member_id),
        "client_id": member.map(|it| &it.client_id),
        "host": member.map(|it| it.host.trim_start_matches('/')),
        "client_reason": cause.client_reason,
    })
}

fn words(why: Why) -> (&'static str, &'static str) {
    match why {
        Why::Joined => ("joined", "A member joined."),
        Why::Left => ("left", "A member left."),
        Why::Removed => ("removed", "An administrator removed a member."),
        Why::Returned => ("returned", "A static member came back, and needed a new assignment."),
        Why::Rejoined => ("rejoined", "A member asked for a new assignment."),
        Why::SessionTimeout => ("session_timeout", "A member stopped sending heartbeats."),
        Why::RebalanceTimeout => {
            ("rebalance_timeout", "A member took too long in the rebalance, and was removed.")
        }
        Why::SubscriptionChanged => ("subscription_changed", "A member changed its subscription."),
        Why::AssignorChanged => ("assignor_changed", "The members chose another assignor."),
        Why::TopicsChanged => {
            ("topics_changed", "A subscribed topic was created or deleted, or got more partitions.")
        }
        Why::TooLarge => ("too_large", "The group has exceeded a limit of its size."),
    }
}

fn advice(why: Why) -> Option<&'static str> {
    Some(match why {
        Why::Left => {
            "Consumers leave when they close, and when they do not poll within \
             `max.poll.interval.ms`. With `group.instance.id`, a restart causes no rebalance. \
             Share groups have neither setting."
        }
        Why::Rejoined => {
            "This is usual after a topic has changed, and as the second round of a cooperative \
             rebalance."
        }
        Why::SessionTimeout => {
            "Its process has died or paused, or its network has failed. If it only pauses, raise \
             `session.timeout.ms`, or the group's `consumer.session.timeout.ms` for KIP-848."
        }
        Why::RebalanceTimeout => {
            "It was probably busy with records. Lower `max.poll.records`, or raise \
             `max.poll.interval.ms`."
        }
        Why::TooLarge => {
            "Run fewer members, or raise `group.max.size` or `max.message.bytes` of \
             `__consumer_offsets`."
        }
        _ => return None,
    })
}
