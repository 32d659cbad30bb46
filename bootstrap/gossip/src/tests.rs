//! What unauthenticated senders can send.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::BufMut;
use foca::{Codec as _, Header, Message, State};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rt::sim::{SimOptions, Simulation};
use rt::{Instant, Shard};
use uuid::Uuid;
use wal::NodeId;

use crate::codec::Codec;
use crate::driver::{run, Options};
use crate::envelope::Envelope;
use crate::gossip::{Effects, Gossip, Target, Timing, NODES_MAX};
use crate::member::Member;

const ROUNDS: u64 = 150;
const CLUSTER: &str = "chronik";

fn member(node: u32) -> Member {
    let uuid = Uuid::from_u128(node.into());
    Member::new(NodeId(node as i32), uuid, 5, format!("10.0.0.{node}"), [7946, 9093])
}

fn gossip(node: u8) -> Gossip {
    Gossip::new(member(node.into()), None, CLUSTER, node.into())
}

/// What node `from` sends to `to`: the message, and these nodes in the same state.
fn datagram(
    envelope: &mut Envelope,
    [from, to]: [u32; 2],
    message: Message<Member>,
    nodes: &[Member],
    state: State,
) -> Vec<u8> {
    let (mut codec, mut content) = (Codec::new(Uuid::nil(), Rc::default()), Vec::new());
    let is_announced = message == Message::Announce;
    let header = Header { src: member(from), src_incarnation: 0, dst: member(to), message };
    codec.encode_header(&header, &mut content).unwrap();
    if !is_announced {
        content.put_u16(nodes.len() as u16);
    }
    for node in nodes {
        let update = foca::Member::new(node.clone(), 0, state);
        codec.encode_member(&update, &mut content).unwrap();
    }
    envelope.wrap(&content, 0)
}

fn envelope(sender: u32) -> Envelope {
    Envelope::new(None, CLUSTER, member(sender).uuid, 5)
}

fn address(node: u8) -> std::net::SocketAddr {
    ([10, 0, 0, node], 7946).into()
}

/// Lets three nodes talk for a while, and returns all that they have sent.
fn conversation() -> Vec<Vec<u8>> {
    let mut nodes = [gossip(1), gossip(2), gossip(3)];
    let (mut flight, mut sent) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let now = Instant::from_nanos(round * 20_000_000);
        for (from, node) in (1..).zip(&mut nodes) {
            let mut effects = vec![node.tick(now)];
            effects.extend((round == 0).then(|| node.call(address(1), now)));
            let sends = effects.into_iter().flat_map(|effects: Effects| effects.send);
            flight.extend(sends.map(|(to, datagram)| (from, to, datagram)));
        }
        // The third one ends. The others notice it within two seconds.
        let living = if round < ROUNDS / 3 { 3 } else { 2 };
        for (from, to, datagram) in std::mem::take(&mut flight) {
            sent.push(datagram.clone());
            let to = (1..=living).find(|node| to == Target::Address(address(*node)));
            let Some(to) = to else { continue };
            let receiver = &mut nodes[usize::from(to) - 1];
            let effects = receiver.receive(&datagram, address(from), now).expect("good");
            flight.extend(effects.send.into_iter().map(|(next, datagram)| (to, next, datagram)));
        }
    }
    let left: Vec<_> = nodes[0].members().map(|member| member.node.0).collect();
    assert_eq!(left, [2]);
    sent
}

#[test]
fn corrupt_datagrams_do_no_harm() {
    let sent = conversation();
    let kinds = sent.len();
    assert!(kinds > 50, "{kinds} datagrams");
    let (mut node, mut random) = (gossip(9), SmallRng::seed_from_u64(1));
    for round in 0..20_000 {
        let mut datagram = sent[random.random_range(0..sent.len())].clone();
        for _ in 0..random.random_range(0..4) {
            let place = random.random_range(0..datagram.len());
            datagram[place] = random.random();
        }
        datagram.truncate(random.random_range(datagram.len() / 2..=datagram.len()));
        let now = Instant::from_nanos(round * 1_000_000);
        // A refusal is as good as an effect.
        let _ = node.receive(&datagram, address(1), now);
        node.tick(now);
    }
    let now = Instant::from_nanos(60_000_000_000);
    assert_eq!(node.call(address(1), now).send.len(), 1, "it still works");
}

#[test]
fn nobody_can_name_more_nodes_than_are_accepted() {
    let (mut node, mut known, now) = (gossip(1), envelope(2), Instant::from_nanos(1));
    let invented: Vec<Member> = (1_000..3_000).map(member).collect();
    for some in invented.chunks(20) {
        let named = datagram(&mut known, [2, 1], Message::Gossip, some, State::Alive);
        node.receive(&named, address(2), now).expect("the sender is known");
    }
    let count = node.members().count();
    assert!((NODES_MAX / 2..=NODES_MAX).contains(&count), "{count} nodes");
    // Who is known is heard, whatever else it says; others are not.
    let asked = datagram(&mut known, [2, 1], Message::Ping(7), &invented[1_980..], State::Alive);
    assert_eq!(node.receive(&asked, address(2), now).unwrap().send.len(), 1, "the answer");
    let lost = datagram(&mut known, [2, 1], Message::Gossip, &invented[..1], State::Down);
    assert_eq!(node.receive(&lost, address(2), now).unwrap().lost, invented[..1]);
    let unauthenticated = datagram(&mut envelope(3), [3, 1], Message::Announce, &[], State::Alive);
    assert!(node.receive(&unauthenticated, address(3), now).is_err());
    // Whose frame names somebody else counts for nobody.
    let forged = datagram(&mut envelope(2), [3, 1], Message::Announce, &[], State::Alive);
    assert!(node.receive(&forged, address(3), now).is_err());
}

#[test]
fn a_node_that_comes_and_goes_is_forgotten_once() {
    let (mut node, mut known, now) = (gossip(1), envelope(2), Instant::from_nanos(1));
    for generation in 0..1_000 {
        let lost = Member { generation, ..member(9) };
        let named = datagram(&mut known, [2, 1], Message::Gossip, &[lost], State::Down);
        node.receive(&named, address(2), now).expect("the sender is known");
    }
    assert!(node.timers() < 10, "{} timers", node.timers());
}

/// Datagrams that wait when a node begins to receive them: the socket is always ready.
#[test]
fn a_flood_does_not_hold_up_the_shard() {
    const FLOOD: u32 = 200;
    let sim = Simulation::new(1, SimOptions::default());
    // How often another task had run when each node was found.
    let turns = Rc::new(RefCell::new(Vec::new()));
    let seen = turns.clone();
    sim.add_node("node1", 1, move |shard| flooded(shard, seen.clone()));
    sim.add_node("node2", 1, |shard| async move {
        let socket = shard.datagrams(([0; 4], 7946).into()).expect("a free port");
        let target = shard.resolve("node1", 7946).await.expect("its name")[0];
        for sender in 100..100 + FLOOD {
            let one =
                datagram(&mut envelope(sender), [sender, 1], Message::Announce, &[], State::Alive);
            socket.send_to(&one, target).expect("the node is there");
        }
        std::future::pending().await
    });
    sim.run_for(Duration::from_secs(2));
    let turns = turns.borrow();
    // Nobody responds for them, so they are lost later.
    assert!(turns.len() >= FLOOD as usize, "{} were found", turns.len());
    let run = turns[FLOOD as usize - 1] - turns[0];
    assert!(run >= FLOOD / 4, "the other task has run {run} times during the flood");
}

async fn flooded(shard: Shard, seen: Rc<RefCell<Vec<u32>>>) {
    let socket = shard.datagrams(([0; 4], 7946).into()).expect("a free port");
    shard.sleep(Duration::from_secs(1)).await;
    let turns = Rc::new(Cell::new(0));
    let (other, count) = (shard.clone(), turns.clone());
    let work = async move {
        for turn in 1..10_000 {
            count.set(turn);
            other.yield_now().await;
        }
    };
    shard.spawn(work).detach();
    let cluster_name = CLUSTER.to_owned();
    let options =
        Options { own: member(1), cluster_name, key: None, join: Vec::new(), timing: Timing::NEAR };
    run(shard, socket, options, move |_| seen.borrow_mut().push(turns.get())).await;
}
