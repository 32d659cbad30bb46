//! The causes that a coordinator notes for the rebalances of both protocols.

use std::time::Duration;

use super::consumers::heartbeat;
use super::migration::join;
use super::Harness;
use crate::consumer_groups::consumer_protocol::{ConsumerHeartbeat, JOIN, LEAVE};
use crate::consumer_groups::coordinator::GroupsConfig;
use crate::consumer_groups::history::{
    Rebalance,
    Why::{self, *},
};
use crate::consumer_groups::subscription;
use crate::consumer_groups::types::*;

impl Harness {
    fn last_rebalance(&self) -> Rebalance {
        self.coordinator.portrait("g").unwrap().rebalances.remove(0)
    }

    /// Its causes, and the number of members at its end.
    fn last_causes(&self) -> (Vec<Why>, Option<usize>) {
        let last = self.last_rebalance();
        (last.causes.iter().map(|it| it.why).collect(), last.end.map(|it| it.members))
    }

    fn pass_seconds(&mut self, seconds: u64) {
        self.elapsed += Duration::from_secs(seconds);
        self.coordinator.tick(self.now());
    }

    fn join_alone(&mut self, request: Join) -> String {
        let JoinResponse { member_id, generation, .. } = self.join(request);
        let sync = Sync {
            group: "g".into(),
            generation,
            member_id: member_id.clone(),
            instance_id: None,
            protocol_type: None,
            protocol: None,
            assignments: Vec::new(),
        };
        self.coordinator.sync(self.now(), Token(1), sync);
        self.settle();
        member_id
    }
}

#[test]
fn a_classic_group_says_why_it_has_rebalanced() {
    let mut harness = Harness::new(GroupsConfig::default());
    let id = harness.join_alone(join("", &[]));
    assert_eq!(harness.last_causes(), (vec![Joined], Some(1)));
    harness.coordinator.explain("need to revoke partitions");
    harness.join_alone(join(&id, &[1]));
    assert_eq!(harness.last_causes(), (vec![Rejoined], Some(1)));
    let cause = harness.last_rebalance().causes.remove(0);
    assert_eq!(cause.client_reason.as_deref(), Some("need to revoke partitions"));
    assert_eq!(cause.member.unwrap().member_id, id);
    let mut other = join(&id, &[]);
    other.protocols[0].1 = subscription::encode(&["u"]);
    harness.join_alone(other);
    assert_eq!(harness.last_causes(), (vec![SubscriptionChanged], Some(1)));
    assert_eq!(harness.last_rebalance().causes[0].client_reason, None);
    harness.pass_seconds(11);
    assert_eq!(harness.last_causes(), (vec![SessionTimeout], Some(0)));

    harness.join_alone(Join { session_timeout_ms: 600_000, ..join("", &[]) });
    harness.coordinator.join(harness.now(), Token(2), join("", &[]));
    harness.pass_seconds(61);
    assert_eq!(harness.last_causes(), (vec![Joined, RebalanceTimeout], None));
}

#[test]
fn a_consumer_group_says_why_it_has_rebalanced() {
    let mut harness = Harness::new(GroupsConfig::default());
    let epoch = harness.send(heartbeat("a", JOIN)).unwrap().epoch;
    assert_eq!(harness.last_causes(), (vec![Joined], Some(1)));
    harness.topics.create("t");
    let epoch = harness.send(heartbeat("a", epoch)).unwrap().epoch;
    assert_eq!(harness.last_causes(), (vec![TopicsChanged], Some(1)));
    let topics = Some(["u".to_owned()].into());
    harness.send(ConsumerHeartbeat { topics, ..heartbeat("a", epoch) }).unwrap();
    assert_eq!(harness.last_causes(), (vec![SubscriptionChanged], Some(1)));
    harness.send(heartbeat("b", JOIN)).unwrap();
    harness.send(heartbeat("b", LEAVE)).unwrap();
    assert_eq!(harness.last_causes(), (vec![Joined, Left], None));
    harness.pass_seconds(46);
    assert_eq!(harness.last_causes(), (vec![Joined, Left, SessionTimeout], Some(0)));
}
