//! Quiesced groups: when they quiesce, and everything that must wake them.

use std::cell::RefCell;
use std::rc::Rc;

use super::harness::{owner, Net, GROUP};
use chronik_raft::driver::DriverOptions;
use rt::sim::{assert_revealed, for_seeds};
use wal::ReplicaId;

const QUIESCE_TICKS: usize = 5;
/// Enough ticks for an election and for quiescing after it.
const ROUNDS: usize = 60;

fn net() -> Net {
    let mut net =
        Net::new(3, DriverOptions { quiesce_ticks: QUIESCE_TICKS, ..DriverOptions::default() });
    net.create(&[1, 2, 3]);
    net.elect_first();
    net
}

fn pass(net: &mut Net, rounds: usize) {
    for _ in 0..rounds {
        (1..=3).for_each(|id| net.tick(id));
        net.settle();
    }
}

/// As the nodes know them that can be reached and those that cannot.
type Isolated = Rc<RefCell<Vec<u64>>>;

/// Tells a node's driver which replicas are absent.
fn tell_absences(net: &mut Net, id: u64, isolated: &Isolated) {
    let isolated = Rc::clone(isolated);
    let is_absent = move |_, other: ReplicaId| {
        let isolated = isolated.borrow();
        isolated.contains(&other.0) != isolated.contains(&id)
    };
    net.node(id).driver.note_absences(is_absent);
}

fn quiesced(net: &mut Net) -> Vec<u64> {
    (1..=3).filter(|id| net.node(*id).driver.is_quiesced(GROUP)).collect()
}

/// As when connections between the nodes end.
fn interrupt(net: &mut Net) {
    (1..=3).for_each(|id| net.node(id).driver.wake_all());
}

fn quiesced_net() -> Net {
    let mut net = net();
    pass(&mut net, ROUNDS);
    assert_eq!(quiesced(&mut net), [1, 2, 3]);
    net
}

#[test]
fn an_idle_group_exchanges_nothing_until_its_next_event() {
    let mut net = quiesced_net();
    net.trace.clear();
    pass(&mut net, 1000);
    assert_eq!(net.trace, Vec::<String>::new());
    assert!((1..=3).all(|id| !net.node(id).driver.is_ticking()));
    net.propose(1, "a").expect("it still leads");
    net.settle();
    assert_eq!(quiesced(&mut net), []);
    pass(&mut net, ROUNDS);
    assert_eq!((quiesced(&mut net), net.leader()), (vec![1, 2, 3], Some(1)));
    assert_eq!(net.committed_texts(3).len(), 1);
}

#[test]
fn a_leader_does_not_quiesce_while_a_replica_is_missing() {
    let mut net = net();
    net.isolated = vec![3];
    pass(&mut net, ROUNDS);
    assert!(!quiesced(&mut net).contains(&1));
    net.isolated.clear();
    pass(&mut net, ROUNDS);
    assert_eq!((quiesced(&mut net), net.leader()), (vec![1, 2, 3], Some(1)));
}

#[test]
fn replicas_quiesce_without_one_whose_node_is_down() {
    let mut net = net();
    let isolated = Isolated::default();
    (1..=3).for_each(|id| tell_absences(&mut net, id, &isolated));
    net.isolated = vec![3];
    net.propose(1, "a").expect("it leads");
    pass(&mut net, ROUNDS);
    assert!(!quiesced(&mut net).contains(&1), "it could be slow only");
    isolated.borrow_mut().push(3);
    pass(&mut net, ROUNDS);
    assert_eq!(quiesced(&mut net), [1, 2]);
    net.isolated.clear();
    isolated.borrow_mut().clear();
    interrupt(&mut net);
    pass(&mut net, ROUNDS);
    assert_eq!((quiesced(&mut net), net.leader().is_some()), (vec![1, 2, 3], true));
    assert_eq!(net.committed_texts(3).len(), 1);
}

/// It must find out whether it leads still.
#[test]
fn a_leader_without_a_majority_does_not_quiesce() {
    let mut net = net();
    let isolated = Isolated::default();
    tell_absences(&mut net, 1, &isolated);
    isolated.borrow_mut().extend([2, 3]);
    net.isolated = vec![1];
    pass(&mut net, ROUNDS);
    assert!(!quiesced(&mut net).contains(&1));
    assert!(!net.node(1).driver.status(GROUP).expect("it runs").is_leader);
}

#[test]
fn the_followers_of_a_lost_node_elect_another_leader() {
    let mut net = quiesced_net();
    net.isolated = vec![1];
    interrupt(&mut net);
    pass(&mut net, ROUNDS);
    let leads =
        |net: &mut Net, id| net.node(id).driver.status(GROUP).is_some_and(|it| it.is_leader);
    assert!(leads(&mut net, 2) || leads(&mut net, 3));
    assert!(!leads(&mut net, 1), "it has noticed that it is alone");
}

/// Only the restarted replica knows that there is no leader any more.
#[test]
fn a_leader_that_restarts_while_quiesced_is_replaced() {
    let mut net = quiesced_net();
    net.crash(1);
    pass(&mut net, ROUNDS);
    assert_eq!(quiesced(&mut net), [1, 2, 3]);
    let terms = (1..=3).map(|id| net.node(id).driver.status(GROUP).expect("it runs"));
    let terms: Vec<_> = terms.map(|status| (status.term, status.leader)).collect();
    assert!(terms.iter().all(|it| *it == terms[0] && it.1.is_some()), "{terms:?}");
    let leader = net.leader().expect("it was elected");
    net.propose(leader, "a").expect("it leads");
}

#[test]
fn a_replica_that_is_fenced_or_removed_wakes_the_others() {
    for removed in [false, true] {
        let mut net = quiesced_net();
        let node = net.node(1);
        match removed {
            true => drop(node.driver.remove(&mut node.journal, owner(1)).expect("it works")),
            false => node.driver.fence(owner(1), "a test".into()),
        }
        net.iterate(1);
        pass(&mut net, ROUNDS);
        assert!(matches!(net.leader(), Some(2 | 3)));
    }
    let mut net = quiesced_net();
    net.node(2).driver.fence(owner(2), "a test".into());
    net.iterate(2);
    pass(&mut net, 2);
    assert!(!quiesced(&mut net).contains(&1), "it does not know that it has lost a follower");
}

/// Followers may quiesce while their leader does not, because another replica is missing.
#[test]
fn a_leader_that_ends_wakes_followers_that_quiesce_without_it() {
    let mut net = net();
    net.isolated = vec![3];
    pass(&mut net, ROUNDS);
    assert_eq!(quiesced(&mut net), [2]);
    net.node(1).driver.fence(owner(1), "a test".into());
    net.iterate(1);
    net.isolated.clear();
    pass(&mut net, ROUNDS);
    assert!(matches!(net.leader(), Some(2 | 3)));
}

/// What a follower has accepted before its node failed is void.
#[test]
fn a_leader_does_not_quiesce_on_an_acceptance_from_before_a_failure() {
    let mut net = net();
    let mut rounds = 0;
    // Until the leader has the acceptance of one follower, while that of the other one is on its way.
    while rounds < ROUNDS {
        rounds += 1;
        (1..=3).for_each(|id| net.tick(id));
        net.iterate(1);
        while net.deliver() {}
        if quiesced(&mut net) == [2, 3] {
            break;
        }
        net.settle();
    }
    assert_eq!(quiesced(&mut net), [2, 3]);
    net.iterate(2);
    while net.deliver() {}
    net.crash(2);
    net.node(1).driver.wake_all();
    net.iterate(3);
    while net.deliver() {}
    assert!(!quiesced(&mut net).contains(&1), "the other follower has accepted an earlier offer");
}

#[test]
fn a_leader_whose_disk_stalls_transfers_leadership_although_it_is_quiesced() {
    let mut net = quiesced_net();
    net.node(1).driver.set_stalled(true);
    assert!(net.node(1).driver.is_ticking(), "the end of the stall must be noticed");
    pass(&mut net, 5);
    assert!(matches!(net.leader(), Some(2 | 3)));
}

/// Faults hit a group that is mostly quiesced: nodes restart, or are isolated for long. Whenever a majority is
/// connected, it has a leader that commits.
fn run(seed: u64, is_deaf: bool) -> Result<usize, String> {
    let (mut net, mut state, mut quiescences) = (net(), seed + 1, 0);
    let isolated = Isolated::default();
    (1..=3).for_each(|id| tell_absences(&mut net, id, &isolated));
    let mut random = |below: u64| {
        state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (state >> 33) % below
    };
    for step in 0..30 {
        let node = 1 + random(3);
        match random(5) {
            0 => net.isolated = vec![node],
            1 => net.isolated.clear(),
            2 => {
                net.crash(node);
                tell_absences(&mut net, node, &isolated);
            }
            3 => {
                // The beginning of a change is lost with the connections.
                let _ = net.propose(node, "lost");
                net.iterate(node);
                net.links.clear();
            }
            _ => {}
        }
        isolated.borrow_mut().clone_from(&net.isolated);
        if !is_deaf {
            interrupt(&mut net);
        }
        pass(&mut net, 5 + random(ROUNDS as u64) as usize);
        if random(2) == 0 {
            continue;
        }
        pass(&mut net, ROUNDS);
        let connected: Vec<u64> = (1..=3).filter(|id| !net.isolated.contains(id)).collect();
        quiescences += usize::from(quiesced(&mut net) == connected);
        let text = format!("entry {step}");
        let mut leads = connected.iter().filter(|id| net.propose(**id, &text).is_ok());
        if leads.next().is_none() {
            return Err(format!("step {step}: {connected:?} have no leader"));
        }
        pass(&mut net, 5);
        for id in connected {
            if !net.committed_texts(id).iter().any(|(_, committed)| *committed == text) {
                return Err(format!("step {step}: {id} lacks the last entry"));
            }
        }
    }
    net.violations.first().map_or(Ok(quiescences), |violation| Err(violation.clone()))
}

#[test]
fn a_majority_always_has_a_leader() {
    let quiescences = for_seeds("-p chronik-raft --test raft a_majority_always", 40, |seed| {
        run(seed, false).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"))
    });
    assert!(quiescences.iter().sum::<usize>() >= 100, "{quiescences:?}");
    assert_revealed("deaf", 40, &["have no leader", "lacks the last entry"], |seed| {
        run(seed, true).map(drop)
    });
}
