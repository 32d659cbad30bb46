//! Members of the consumer protocol under random events: responses get lost, members leave or fall silent,
//! the topic is created again, and a successor takes over from a compacted log.
//!
//! No partition ever has two owners, and in the end each has one. `tests/differential` compares the
//! single steps with Apache Kafka.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;

use super::Harness;
use crate::consumer_groups::consumer_protocol::{
    ConsumerHeartbeat, ConsumerResponse, Partitions, AWAY, JOIN, LEAVE,
};
use crate::consumer_groups::coordinator::GroupsConfig;
use crate::consumer_groups::types::GroupError;

const MEMBERS: usize = 4;

#[derive(Clone, Default)]
struct Client {
    incarnation: u32,
    epoch: i32,
    owned: Partitions,
}

/// A full heartbeat of a member of `g` that reads `t` and owns nothing.
pub(crate) fn heartbeat(member_id: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: "g".to_owned(),
        member_id: member_id.to_owned(),
        epoch,
        rebalance_timeout_ms: Some(300_000),
        topics: Some(["t".to_owned()].into()),
        owned: Some(Partitions::new()),
        ..ConsumerHeartbeat::default()
    }
}

impl Harness {
    pub(super) fn send(
        &mut self,
        request: ConsumerHeartbeat,
    ) -> Result<ConsumerResponse, GroupError> {
        self.coordinator.consumer_heartbeat(self.now(), request)
    }

    /// Member 0 is static, and member 1 subscribes by a regular expression.
    fn beat(&mut self, number: usize, client: &Client) -> Client {
        let request = ConsumerHeartbeat {
            group: "g".to_owned(),
            member_id: format!("{number}-{}", client.incarnation),
            epoch: client.epoch,
            instance_id: (number == 0).then(|| "static".to_owned()),
            rebalance_timeout_ms: Some(300_000),
            topics: (number != 1).then(|| ["t".to_owned()].into()),
            regex: (number == 1).then(|| "t.*".to_owned()),
            owned: Some(client.owned.clone()),
            ..ConsumerHeartbeat::default()
        };
        match self.coordinator.consumer_heartbeat(self.now(), request) {
            Ok(response) if response.epoch > JOIN => {
                Client { epoch: response.epoch, owned: response.assignment.unwrap(), ..*client }
            }
            left => Client {
                incarnation: client.incarnation + u32::from(left.is_ok() && number == 0),
                ..Client::default()
            },
        }
    }

    /// Removes the records that are replaced by one of the first `percent` of the log.
    pub(super) fn compact_and_take_over(&mut self, percent: usize) {
        self.settle();
        let (rest, mut keys) =
            (self.log.split_off(self.log.len() * percent / 100), BTreeSet::new());
        self.log.reverse();
        self.log.retain(|record| keys.insert(record.encode().0));
        self.log.reverse();
        self.log.extend(rest);
        let before = self.live();
        self.coordinator = self.reloaded(0);
        self.coordinator.loaded(self.now());
        assert_eq!(self.live(), before);
    }
}

proptest! {
    #[test]
    fn each_partition_has_one_owner(events in prop::collection::vec((0..24, 0..MEMBERS), 0..150)) {
        check(&events);
    }
}

fn check(events: &[(i32, usize)]) {
    let (mut harness, mut clients) =
        (Harness::new(GroupsConfig::default()), vec![Client::default(); MEMBERS]);
    let calm = (0..4 * MEMBERS).map(|turn| (i32::MAX, turn % MEMBERS));
    for (event, number) in events.iter().copied().chain(calm) {
        match event {
            0..=3 => drop(harness.beat(number, &clients[number])),
            4..=5 => {
                clients[number].epoch = if number == 0 && event == 4 { AWAY } else { LEAVE };
                clients[number] = harness.beat(number, &clients[number]);
            }
            6 => harness.topics.create("t"),
            7..=8 => harness.compact_and_take_over(25 * (number + 1)),
            9 => {
                clients[number].owned.clear();
                for other in
                    (0..2 * MEMBERS).map(|turn| turn % MEMBERS).filter(|other| *other != number)
                {
                    clients[other] = harness.beat(other, &clients[other]);
                    harness.elapsed += Duration::from_secs(8);
                    harness.coordinator.tick(harness.now());
                }
            }
            _ => clients[number] = harness.beat(number, &clients[number]),
        }
        let owned = || clients.iter().flat_map(|client| &client.owned);
        assert_eq!(owned().collect::<BTreeSet<_>>().len(), owned().count(), "two owners");
    }
    let mut sizes: Vec<usize> = clients.iter().map(|client| client.owned.len()).collect();
    sizes.sort_unstable();
    assert_eq!((sizes, harness.coordinator.list()[0].state), (vec![1, 2, 2, 2], "Stable"));
    let rebalances = harness.coordinator.portrait("g").unwrap().rebalances;
    assert!(rebalances.iter().all(|it| it.end.is_some()), "{rebalances:?}");
}
