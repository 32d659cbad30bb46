//! Which ids give way on a node with two coordinators and space for about 1,750 ids.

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
        let state_limit = StateLimit::default();
        state_limit.set_max(limit_bytes);
        let known = before.iter().flat_map(|it| it.transactions().values());
        let wall_ms = known.map(|it| it.updated_ms).max().unwrap_or(1 << 40);
        let (ids, now) = (NodeIds::new(state_limit), Now { mono: Instant::ZERO, wall_ms });
        let coordinators = before.each_ref().map(|before| {
            let mut found = BTreeMap::new();
            for (key, value) in &before.records {
                match records::decode(key, value.as_deref()).unwrap() {
                    (id, Some(state)) => found.insert(id, state),
                    (id, None) => found.remove(&id),
                };
            }
            let mut coordinator = Coordinator::restore(now, found);
            coordinator.count_in(&ids.state_limit);
            coordinator.join_eviction(ids.clone());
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
        home.evict_idle_ids(now);
        outcome
    }

    fn init_all(&mut self, user: User, ids: &[String]) {
        ids.iter().for_each(|id| assert!(self.init(user, id).is_ok(), "{id}"));
    }

    /// One transaction for each id, without a new epoch.
    fn commit_all(&mut self, ids: &[String]) {
        for id in ids {
            self.now.wall_ms += 1;
            let (now, home) = (self.now, self.home(id));
            let writer = (id.as_str(), home.transactions()[id].producer);
            home.add(now, writer, &[], 1000).unwrap();
            home.end(now, writer, Marker::Commit, false).unwrap();
            home.complete(now, id);
            home.evict_idle_ids(now);
        }
    }

    /// Initialises unrelated ids until one is refused.
    fn fill(&mut self, user: User) {
        let refusal = words(3000).iter().find_map(|id| self.init(user, id).err());
        assert_eq!(refusal, Some(TransactionError::NodeIsFull));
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
    assert!(node.ids.lock().ids.is_empty() && node.ids.state_limit.used() == 0);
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
    node.fill(ANYONE);
    assert_eq!(node.ids.expired(), Expired::default());
}

fn workers(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|it| format!("payments-{it}")).collect()
}

#[test]
fn ids_in_repeated_use_stay_also_after_a_restart() {
    for restarts in [false, true] {
        let mut node = Node::new();
        let (busy, restarted) = (workers(0..150), workers(150..300));
        for id in busy.chunks(1) {
            node.init_all(ANYONE, id);
            node.commit_all(&[id, id].concat());
        }
        node.init_all(ANYONE, &[&restarted[..], &restarted].concat());
        if restarts {
            node = Node::replaying(&node.coordinators, LIMIT_BYTES);
        }
        node.init_all(ANYONE, &workers(300..3000));
        assert!(node.has_all(&workers(0..300)) && !node.has_all(&workers(300..301)));
    }
}

#[test]
fn ids_that_no_new_one_has_replaced_stay_also_after_a_restart() {
    for restarts in [false, true] {
        let mut node = Node::new();
        node.init_all(ANYONE, &workers(0..150));
        node.commit_all(&workers(0..150));
        for checkpoint in checkpoints("job", 0..20).chunks(8) {
            node.init_all(ANYONE, checkpoint);
            node.commit_all(checkpoint);
        }
        if restarts {
            node = Node::replaying(&node.coordinators, LIMIT_BYTES);
        }
        node.fill(ANYONE);
        assert!(node.has_all(&workers(0..150)) && node.has_all(&checkpoints("job", 8..20)));
        assert_eq!(node.ids.expired().early, 60, "the job's family keeps 100");
    }
}

#[test]
fn an_older_release_shows_repeated_use_by_the_epoch() {
    let mut node = Node::new();
    let usages = [(); 2].map(|()| {
        node.init(ANYONE, "a").unwrap();
        let (key, value) =
            records::encode("a", node.home("a").transactions().get("a"), Default::default());
        records::decode(&key, value.as_deref()).unwrap().1.unwrap().1.usage
    });
    assert_eq!(usages, [Usage::Unknown, Usage::Repeated]);
}

#[test]
fn a_producer_recovers_from_an_ordinary_expiry_but_not_from_an_early_one() {
    let (mut node, id) = (Node::new(), "payments-0");
    let recover = |node: &mut Node, producer| {
        let (now, home) = (node.now, node.home(id));
        assert!(!home.transactions().contains_key(id));
        home.spare_id = Some(2);
        home.init(now, (id, ANYONE), 60_000, Some(producer))
    };
    let (first, now) = (node.init(ANYONE, id).unwrap(), node.now);
    node.home(id).expire(now, 0);
    let second = recover(&mut node, first).unwrap();
    node.init_all(ANYONE, &workers(1..3000));
    let mut next = Node::replaying(&node.coordinators, LIMIT_BYTES);
    assert_eq!(recover(&mut next, second), Err(TransactionError::Fenced));
}

#[test]
fn a_user_whose_ids_are_all_in_repeated_use_locks_out_nobody_else() {
    let (mut first, eve) = (Node::new(), User::named("User:eve"));
    let is_refused = |id: &String| first.init(eve, id).and_then(|_| first.init(eve, id)).is_err();
    assert!(words(3000).iter().any(is_refused));
    let mut next = Node::replaying(&first.coordinators, LIMIT_BYTES);
    next.init_all(User::named("User:bob"), &workers(0..50));
    for user in [eve, ANYONE] {
        assert_eq!(next.init(user, "new"), Err(TransactionError::NodeIsFull));
    }
    next.coordinators.iter_mut().for_each(Coordinator::retire);
    assert!(next.ids.lock().user_bytes.is_empty());
}

#[test]
fn ids_that_a_failover_has_brought_leave_the_reserve_to_small_users() {
    let (mut first, [eve, bob]) = (Node::new(), ["User:eve", "User:bob"].map(User::named));
    let is_refused = |id: &String| first.init(eve, id).and_then(|_| first.init(eve, id)).is_err();
    assert!(words(3000).iter().any(is_refused));
    let (limit_bytes, partitions) = (LIMIT_BYTES * 2 / 3, [("t".into(), 0)]);
    let mut next = Node::replaying(&first.coordinators, limit_bytes);
    let (producer, now) = (next.init(bob, "new").unwrap(), next.now);
    next.home("new").add(now, ("new", producer), &partitions, 1000).unwrap();
    // Many small users still get only an eighth.
    let before = next.ids.state_limit.used();
    let is_refused = |id: &String| (0..2).any(|_| next.init(User::named(id), id).is_err());
    assert!(workers(0..1000).iter().any(is_refused));
    assert!(next.ids.state_limit.used() - before <= limit_bytes / 8);
}

#[test]
fn a_node_above_its_limit_lets_new_ids_retry_and_spares_an_id_that_is_used() {
    let mut first = Node::new();
    first.init_all(ANYONE, &checkpoints("job", 0..220));
    let mut next = Node::replaying(&first.coordinators, LIMIT_BYTES / 2);
    let now = next.now;
    assert_eq!(next.init(ANYONE, "new"), Err(TransactionError::Loading));
    while next.home("new").evict_idle_ids(now) {}
    let due = next.ids.lock().due.first().map(|(_, stamp)| *stamp).expect("of the other one");
    let used = [next.ids.lock().ids[&due].id.to_string()];
    next.init_all(ANYONE, &used);
    next.coordinators.iter_mut().for_each(|it| while it.evict_idle_ids(now) {});
    next.init_all(ANYONE, &["new".into()]);
    assert!(next.has_all(&used) && next.has_all(&checkpoints("job", 120..220)));
    assert_eq!(next.ids.state_limit.refusals(), 0);
}

#[test]
fn the_stored_hash_of_a_user_is_stable() {
    assert_eq!(User::named("a"), User(0xaf63_dc4c_8601_ec8c));
}
