//! Which ids give way on a node with two coordinators and room for about 1,750 ids.

use net::builder::Marker;
use rt::Instant;

use super::super::coordinator::Coordinator;
use super::super::{records, Producer, TransactionError};
use super::*;
use crate::{partition_of, Now};

const LIMIT_BYTES: u64 = 1 << 20;
const ANYONE: User = User::ANONYMOUS;

struct Node {
    ids: NodeIds,
    coordinators: [Coordinator; 2],
    now: Now,
}

impl Node {
    fn new() -> Node {
        Node::replaying(&Default::default(), LIMIT_BYTES)
    }

    fn replaying(before: &[Coordinator; 2], limit_bytes: u64) -> Node {
        let allowance = Allowance::default();
        allowance.set_max(limit_bytes);
        let (ids, now) = (NodeIds::new(allowance), Now { mono: Instant::ZERO, wall_ms: 1 << 40 });
        let coordinators = before.each_ref().map(|before| {
            let mut found = BTreeMap::new();
            for (key, value) in &before.records {
                match records::decode_with_user(key, value.as_deref()).unwrap() {
                    (id, Some(state)) => found.insert(id, state),
                    (id, None) => found.remove(&id),
                };
            }
            let mut coordinator = Coordinator::restore(now, found);
            coordinator.count_in(&ids.allowance);
            coordinator.give_way_in(ids.clone());
            coordinator
        });
        Node { ids, coordinators, now }
    }

    fn home(&mut self, id: &str) -> &mut Coordinator {
        &mut self.coordinators[partition_of(id, 2) as usize]
    }

    fn init(&mut self, user: User, id: &str) -> Result<Producer, TransactionError> {
        self.now.wall_ms += 1;
        let (now, home) = (self.now, self.home(id));
        home.spare_id = Some(1);
        let outcome = home.init(now, (id, user), 60_000, None);
        home.give_way(now);
        outcome
    }

    fn init_all(&mut self, user: User, ids: &[String]) {
        ids.iter().for_each(|id| assert!(self.init(user, id).is_ok(), "{id}"));
    }

    fn has_all(&mut self, ids: &[String]) -> bool {
        ids.iter().all(|id| self.home(id).transactions().contains_key(id))
    }
}

/// Flink's ids: one for each of eight writers and each checkpoint.
fn checkpoints(job: &str, numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.flat_map(|it| (0..8).map(move |writer| format!("{job}-{writer}-{it}"))).collect()
}

/// Names without numbers, so each is a family of its own.
fn words(count: usize) -> Vec<String> {
    let letter = |digit: u8| char::from(digit - b'0' + b'k');
    (0..count).map(|it| it.to_string().bytes().map(letter).collect()).collect()
}

#[test]
fn a_job_evicts_only_its_own_old_checkpoints() {
    let mut node = Node::new();
    let others = [words(3), checkpoints("billing", 0..20), checkpoints("job-1", 0..3)].concat();
    node.init_all(ANYONE, &others);
    let [open, prepared] = ["job-2-0-9001", "job-2-0-9002"].map(|id| {
        let (producer, now) = (node.init(ANYONE, id).unwrap(), node.now);
        node.home(id).add(now, (id, producer), &[("t".into(), 0)], 1000).unwrap();
        (id, producer)
    });
    let now = node.now;
    node.home(prepared.0).end(now, prepared, Marker::Commit, false).unwrap();
    node.init_all(ANYONE, &checkpoints("job-2", 0..500));
    // The order of use outlasts a clock that is set back.
    node.now.wall_ms -= YOUNG_MS;
    node.init_all(ANYONE, &checkpoints("job-2", 500..1000));
    assert!(node.has_all(&others) && node.has_all(&[open.0.into(), prepared.0.into()]));
    assert!(node.has_all(&checkpoints("job-2", 900..1000)));
    assert!(!node.has_all(&checkpoints("job-2", 0..1)));
    let Expired { early, young } = node.ids.expired();
    assert!(early > 6000 && young == early, "{early} {young}");
    node.coordinators.iter_mut().for_each(Coordinator::retire);
    assert!(node.ids.lock().ids.is_empty() && node.ids.allowance.used() == 0);
}

#[test]
fn ids_with_random_numbers_are_one_family() {
    let mut node = Node::new();
    let others = checkpoints("job", 0..2);
    let uuid = |it: u128| uuid::Uuid::from_u128(it.wrapping_mul(u128::MAX / 0x9e37_79b9));
    let ids = Vec::from_iter((0..4000).map(|it| format!("job-{}-0", uuid(it))));
    node.init_all(ANYONE, &[&others[..], &ids].concat());
    assert!(node.has_all(&others) && node.has_all(&ids[3000..]));
}

#[test]
fn the_user_that_holds_most_gives_way_also_after_a_restart() {
    let (mut first, ids) = (Node::new(), words(5000));
    let others = checkpoints("job", 0..30);
    first.init_all(User::named("User:bob"), &others);
    first.init_all(User::named("User:eve"), &ids[..2500]);
    let mut next = Node::replaying(&first.coordinators, LIMIT_BYTES);
    next.init_all(User::named("User:eve"), &ids[2500..]);
    assert!(next.has_all(&others) && next.has_all(&ids[3500..]));
}

#[test]
fn unrelated_ids_without_a_user_never_give_way() {
    let mut node = Node::new();
    let refusal = words(3000).iter().find_map(|id| node.init(ANYONE, id).err());
    assert_eq!(refusal, Some(TransactionError::NodeIsFull));
    assert_eq!(node.ids.expired(), Expired::default());
}

#[test]
fn a_node_above_its_limit_lets_new_ids_retry_and_spares_an_id_that_is_used() {
    let mut first = Node::new();
    first.init_all(ANYONE, &checkpoints("job", 0..220));
    let mut next = Node::replaying(&first.coordinators, LIMIT_BYTES / 2);
    let now = next.now;
    assert_eq!(next.init(ANYONE, "new"), Err(TransactionError::Loading));
    while next.home("new").give_way(now) {}
    let due = next.ids.lock().due.first().map(|(_, stamp)| *stamp).expect("of the other one");
    let used = [next.ids.lock().ids[&due].id.to_string()];
    next.init_all(ANYONE, &used);
    next.coordinators.iter_mut().for_each(|it| while it.give_way(now) {});
    next.init_all(ANYONE, &["new".into()]);
    assert!(next.has_all(&used) && next.has_all(&checkpoints("job", 120..220)));
    assert_eq!(next.ids.allowance.refusals(), 0);
}

#[test]
fn the_stored_hash_of_a_user_is_stable() {
    assert_eq!(User::named("a"), User(0xaf63_dc4c_8601_ec8c));
}
