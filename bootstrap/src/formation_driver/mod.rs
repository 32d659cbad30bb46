//! How this node comes to belong to a cluster: the driver of the formation protocol. On shard 0.
//!
//! The protocol itself, `formation`, is a pure state machine. Here its effects take place, in their
//! order: what it must remember is durable before anybody hears a response. It runs for as long as the
//! process, because a member responds to nodes that come late.

mod inbox;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use formation::{
    Address, Body, Cluster, Config, Decision, Effects, Formation, InitialMembers, Level, Message,
    Replaces, Stored, TICK,
};
use replication::{AskError, ClusterId, ConnectError, Network, NodeUuid, Refusal};
use rt::local::{channel, oneshot};
use rt::{Dir, Shard};
use shards::config::PeerOptions;
use shards::connections::waiting::Reason;
use shards::nodes::raft_address;
use shards::Broker;
use wal::NodeId;

use crate::census::Census;
use crate::duplicates::Applicants;
pub use crate::formation_error::FormationError;
use crate::places::Places;
use crate::registration::{self, Admitted, Qualities, Shown, Taken, Wish};
use crate::replaced_initial_members::ReplacedInitialMembers;
use crate::signs::Signs;
use crate::{findings, growth};
use inbox::Asker;
pub(crate) use inbox::{formation_handler, inbox, Inbox, Input, Inputs};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_bootstrap::formation";

/// Name of the file within the data directory that holds what the node has promised.
pub(crate) const FILE: &str = "founding";
/// For how long a response is waited for.
const ASK_LIMIT: Duration = Duration::from_secs(2);
/// The most hellos to places that may be in flight. Gossip without a key may name hundreds that do not exist.
const HELLOS_MAX: usize = 64;
/// For how long a node listens that is about to form a cluster alone. Others call a lost one more often.
pub(crate) const LISTEN_TIME: Duration = Duration::from_secs(2);
/// How often a node that has moved says so.
const TELL_TICKS: u8 = 10;
/// How often a member looks for others that it does not reach.
const LOOK_TICKS: u8 = 10;
/// For how long a node that is called by members waits until one of them says where it is.
const GREETING_LIMIT: Duration = Duration::from_secs(3);
/// How messages name the member that has greeted this node.
const CALLER: &str = "a member that knows this node";
/// For how long a node that has joined, and has no metadata yet, asks again where the members are.
const REMINDER_LIMIT: Duration = Duration::from_secs(10);

/// The cluster that this node belongs to.
pub(crate) struct Formed {
    pub cluster: Cluster,
    /// With which this node, as a member, asks others whether it still is one.
    pub request: Message,
    /// What the cluster has told this node if it has just been admitted.
    pub admitted: Option<Admitted>,
}

impl Formed {
    fn new(cluster: Cluster, mut request: Message, admitted: Option<Admitted>) -> Formed {
        request.from.cluster = Some(cluster.reference());
        Formed { cluster, request, admitted }
    }
}

/// A node that forms a cluster alone has nobody to ask whether it did so before, with a disk that it has lost.
/// The other nodes of that cluster still look for it, so it listens to them first. Returns whether one has greeted it.
async fn listen(
    shard: &Shard,
    (inbox, inputs): (&Inbox, &mut Inputs),
    (own, wish): (NodeId, Wish),
) -> Result<bool, FormationError> {
    let (mut until, mut kept, mut caller) = (shard.now() + LISTEN_TIME, Vec::new(), None);
    let mut is_greeted = false;
    loop {
        let input = match rt::either(inputs.recv(), shard.sleep_until(until)).await {
            rt::Either::Left(Some(input)) => input,
            // A process that was paused has not listened.
            rt::Either::Right(()) if shard.now() > until + LISTEN_TIME / 2 => {
                until = shard.now() + LISTEN_TIME;
                continue;
            }
            _ => break,
        };
        match input {
            Input::Member(node) if wish.replaces == Replaces::Nobody => {
                return Err(FormationError::KnownTo(node))
            }
            Input::Member(node) if caller.is_none() => {
                (caller, until) = (Some(node), shard.now() + GREETING_LIMIT)
            }
            Input::Request(message, ..) if is_greeting(&message, own) => {
                is_greeted = true;
                kept.push(Input::Found(CALLER, [address_of(&message)].into()));
            }
            // These get no response: their senders repeat them.
            Input::Request(..) | Input::OperatorRequest(..) | Input::Member(_) => {}
            // Methods of discovery report each finding only once.
            other => kept.push(other),
        }
    }
    if let Some(node) = caller.filter(|_| !is_greeted) {
        return Err(FormationError::KnownTo(node));
    }
    // The channel is empty now, so they keep their order.
    kept.into_iter().for_each(|input| inbox.send(input));
    Ok(is_greeted)
}

/// Whether a member of a cluster looks for this node, as for a member that it has lost.
fn is_greeting(message: &Message, own: NodeId) -> bool {
    message.body == Body::Hello
        && message.from.cluster.is_some()
        && message.to == own
        && message.from.node != own
}

fn address_of(message: &Message) -> String {
    raft_address(&message.from.address.host, message.from.address.raft_port)
}

/// What the node remembers of a formation.
pub(crate) async fn stored(data: &Dir) -> Result<Option<Stored>, FormationError> {
    if !data.exists(FILE).await? {
        return Ok(None);
    }
    let stored = Stored::decode(&data.read(FILE).await?);
    stored.map(Some).map_err(|error| FormationError::Corrupt(error.to_string()))
}

/// What a node knows when it begins to look for others.
pub(crate) struct Knowledge {
    pub config: Config,
    pub stored: Option<Stored>,
    pub places: Places,
    /// A member that has metadata needs nobody to tell it where the others are.
    pub has_metadata: bool,
    pub wish: Wish,
    pub qualities: Qualities,
    /// The node gives up if another one has its id, and tries again with another.
    pub may_change_id: bool,
    /// The setting `cluster_id`: the node only joins.
    pub pinned: Option<ClusterId>,
}

/// Talks to the other nodes until this one belongs to a cluster, however long that takes, and responds to
/// them for the rest of the process's life.
pub(crate) async fn form(
    shard: &Shard,
    data: &Dir,
    network: &Network,
    mut knowledge: Knowledge,
    (inbox, mut inputs): (Inbox, Inputs),
    reason: &Reason,
) -> Result<Formed, FormationError> {
    prefer_joining(shard, (&inbox, &mut inputs), &mut knowledge).await?;
    let Knowledge { config, stored, places, has_metadata, wish, qualities, may_change_id, pinned } =
        knowledge;
    let is_new = stored.is_none();
    let (own, uuid, initial_members) = (config.node, config.uuid, config.initial_members);
    let (listed, contacts) = (listed_others(&config), places.contacts());
    contacts.add(listed.values().map(|peer| raft_address(&peer.host, peer.raft_port)));
    let known = stored.as_ref().and_then(Stored::cluster);
    let joined = known.filter(|cluster| !cluster.names(own, uuid)).cloned();
    let census = Census::new((own, NodeUuid(uuid.into_bytes())), places.own().to_owned());
    let signs = Signs::new(shard.now(), is_new && !forms_alone(&config), pinned);
    let (mut machine, effects) = Formation::start(config, stored)?;
    machine.set_barred(signs.bar_formation(shard.now()));
    let request = machine.message(own, Body::Admit);
    let formed = |cluster, admitted| Formed::new(cluster, request.clone(), admitted);
    let (decided, decision) = rt::oneshot();
    let driver = Driver {
        node: own,
        shard: shard.clone(),
        data: data.clone(),
        network: network.clone(),
        listed,
        may_change_id: may_change_id && is_new,
        places,
        census,
        hellos: Rc::default(),
        greeted: String::new(),
        until_look: 0,
        replaced: ReplacedInitialMembers::default(),
        inbox,
        decided: Some(decided),
        broker: None,
        until_told: 0,
        taken: Taken::default(),
        applicants: Applicants::default(),
        signs,
        reason: reason.clone(),
    };
    shard.spawn(driver.run(machine, effects, inputs)).detach();
    if let Some(cluster) = joined {
        if has_metadata || initial_members == InitialMembers::Listed {
            return Ok(formed(cluster, None));
        }
        contacts.add(addresses_of(&cluster));
        let application = (request.clone(), wish, qualities);
        let reminded = registration::ask((shard, data), network, &contacts, application, reason);
        // The members may need this one to decide anything.
        let reminded = shard.timeout(REMINDER_LIMIT, reminded).await.ok().transpose()?;
        return Ok(formed(cluster, reminded));
    }
    match decision.await.expect("the driver runs for as long as the shard")? {
        Decision::Form(cluster) => Ok(formed(cluster, None)),
        Decision::Join { cluster, .. } => {
            tracing::info!(target: LOG_TARGET, "The cluster {} exists: node {own} joins it", cluster.nodes());
            contacts.add(addresses_of(&cluster));
            let request = (request.clone(), wish, qualities);
            let admitted =
                registration::ask((shard, data), network, &contacts, request, reason).await?;
            Ok(formed(cluster, Some(admitted)))
        }
    }
}

/// A new node that would form a cluster alone only joins if its cluster id is pinned, or a member greets it.
async fn prefer_joining(
    shard: &Shard,
    channel: (&Inbox, &mut Inputs),
    knowledge: &mut Knowledge,
) -> Result<(), FormationError> {
    let Knowledge { config, stored, wish, pinned, .. } = knowledge;
    let would_form = forms_alone(config) && stored.is_none();
    if would_form && (pinned.is_some() || listen(shard, channel, (config.node, *wish)).await?) {
        config.initial_members = InitialMembers::Others;
    }
    Ok(())
}

/// The other nodes in the list.
fn listed_others(config: &Config) -> BTreeMap<NodeId, PeerOptions> {
    let others = config.peers.iter().filter(|peer| peer.node != config.node).cloned();
    let options = |formation::Peer { node, address: Address { host, kafka_port, raft_port } }| {
        (node, PeerOptions { node, host, kafka_port, raft_port })
    };
    others.map(options).collect()
}

fn forms_alone(config: &Config) -> bool {
    let is_alone = match config.initial_members {
        InitialMembers::Listed => config.peers.len() == 1,
        initial_members => initial_members == InitialMembers::Expected(1),
    };
    is_alone && !config.manual
}

/// Where the initial members were when the cluster was formed.
fn addresses_of(cluster: &Cluster) -> impl Iterator<Item = String> + '_ {
    let address =
        |member: &formation::Member| raft_address(&member.address.host, member.address.raft_port);
    cluster.members.iter().map(address)
}

pub(crate) struct Driver {
    pub node: NodeId,
    pub shard: Shard,
    data: Dir,
    pub network: Network,
    listed: BTreeMap<NodeId, PeerOptions>,
    /// Until it has promised anything.
    may_change_id: bool,
    /// Of nodes that are not listed.
    pub places: Places,
    /// Empty unless the service records say who forms the cluster.
    census: Census,
    /// Each hello to a place holds a reference until it gets a response.
    hellos: Rc<()>,
    /// Where the latest one went.
    greeted: String,
    /// Ticks until a member looks for others that have moved.
    until_look: u8,
    replaced: ReplacedInitialMembers,
    inbox: Inbox,
    decided: Option<oneshot::Sender<Result<Decision, FormationError>>>,
    /// Once this node serves.
    broker: Option<Broker>,
    /// Ticks until this node repeats its new address to the others.
    until_told: u8,
    taken: Taken,
    applicants: Applicants,
    signs: Signs,
    /// Why clients are not served yet, until the cluster is known.
    reason: Reason,
}

impl Driver {
    async fn run(
        mut self,
        mut machine: Formation,
        mut effects: Effects,
        mut inputs: channel::Receiver<Input>,
    ) {
        let mut asker = None;
        let mut tick_at = self.shard.now() + TICK;
        loop {
            if let Err(error) = self.carry_out(effects, asker.take()).await {
                // What cannot be remembered must not be promised: the node takes part no more.
                match self.decided.take() {
                    Some(decided) => drop(decided.send(Err(error.into()))),
                    None => {
                        let message = format!("the file `{FILE}` cannot be written: {error}");
                        shards::disk_failure::stop(&message, &error)
                    }
                }
                return;
            }
            effects = match rt::either(inputs.recv(), self.shard.sleep_until(tick_at)).await {
                rt::Either::Left(Some(Input::Failed(_, error)))
                    if self.may_change_id && has_same_id(&error) =>
                {
                    // It ends here, because a vote would make the id final.
                    return self.give_up(FormationError::IdInUse(self.node));
                }
                rt::Either::Left(Some(input)) => self.take(input, &mut machine, &mut asker),
                rt::Either::Left(None) => return,
                rt::Either::Right(()) => {
                    tick_at = self.shard.now() + TICK;
                    self.note_members(&mut machine);
                    // A member that once joined has no decision to wait for, and reports its own reasons.
                    if self.decided.is_some() && !self.inbox.is_member() {
                        self.tell_reason(&machine);
                    }
                    self.forget_moved();
                    self.tell_address(&machine);
                    self.look_for_members(&machine);
                    self.update(&mut machine);
                    machine.tick()
                }
            };
        }
    }

    fn tell_reason(&self, machine: &Formation) {
        let (status, now) = (machine.status(), self.shard.now());
        let signs = self
            .signs
            .summary(now)
            .filter(|_| !status.joins || self.signs.is_pinned())
            .unwrap_or_default();
        let is_listed = |node| self.listed.contains_key(&node);
        let findings = findings::of_formation(&status, &self.places, is_listed, &signs, now);
        let text = format!("{status}{}", self.places.summary());
        self.reason.set_with(format!("{}{signs}", text.trim_end()), findings);
    }

    fn give_up(&mut self, error: FormationError) {
        if let Some(decided) = self.decided.take() {
            let _ = decided.send(Err(error));
        }
    }

    /// Takes note of what an input says about a cluster that may exist already.
    fn look_for_signs(&mut self, input: &Input) {
        let now = self.shard.now();
        match input {
            Input::Member(node) => self.signs.called_by(*node, now),
            Input::Taken => self.signs.refused(now),
            Input::StandsAlone(node) => self.signs.stands_alone(*node),
            Input::Heard(_, Some((node, _))) => self.signs.on_response(*node),
            Input::Failed(_, error) if registration::is_too_old(error) => self.signs.refused(now),
            Input::Failed(address, AskError::Connect(error)) if error.is_refused_by_machine() => {
                let is_there =
                    |peer: &&PeerOptions| raft_address(&peer.host, peer.raft_port) == *address;
                let peer = self.listed.values().find(is_there).filter(|_| self.decided.is_some());
                let Some(peer) = peer.cloned() else { return };
                let (shard, inbox) = (self.shard.clone(), self.inbox.clone());
                let looking = async move {
                    if growth::serves(&shard, &peer).await {
                        inbox.send(Input::StandsAlone(peer.node));
                    }
                };
                self.shard.spawn(looking).detach();
            }
            _ => {}
        }
    }

    /// Has the metadata decide about a node that asks to be admitted.
    fn admit(&self, message: Message, machine: &Formation, sender: Asker, shown: Shown) {
        let wish = match message.body {
            Body::Apply { replaces, stands_by } => Wish { replaces, stands_by },
            _ => Wish { replaces: Replaces::Nobody, stands_by: false },
        };
        let response = machine.message(message.from.node, Body::Admit);
        if let Some(broker) = self.broker.clone() {
            let member = (broker, self.applicants.clone());
            self.shard
                .spawn(registration::respond(member, (message.from, wish, shown), response, sender))
                .detach();
        }
    }

    fn take(
        &mut self,
        input: Input,
        machine: &mut Formation,
        asker: &mut Option<Asker>,
    ) -> Effects {
        self.look_for_signs(&input);
        machine.set_barred(self.signs.bar_formation(self.shard.now()));
        if let Input::Response(message) | Input::Request(message, ..) = &input {
            self.note_address(message);
        }
        match input {
            Input::Response(message) => return machine.receive(message),
            Input::Request(
                message @ Message { body: Body::Admit | Body::Apply { .. }, .. },
                sender,
                shown,
            ) => self.admit(message, machine, sender, shown),
            Input::Request(message, sender, _) => {
                self.note_sender(&message, machine);
                *asker = Some(sender);
                return machine.receive(message);
            }
            Input::Taken if self.taken.is_certain(&self.shard) => {
                self.give_up(FormationError::Taken(self.node))
            }
            // A greeting may follow.
            Input::Member(node) if machine.is_held() && self.taken.is_certain(&self.shard) => {
                self.give_up(FormationError::KnownTo(node));
            }
            Input::Taken | Input::Member(_) | Input::StandsAlone(_) => {}
            Input::OperatorRequest(request, sender) => {
                return self.handle_operator_request(request, machine, sender)
            }
            Input::Heard(place, node) => {
                self.census.on_response(&place, node, self.shard.now());
                self.places.on_response(place, node, self.shard.now());
                self.note_found();
            }
            Input::Failed(address, error) if self.decided.is_some() => {
                self.places.faults.note(&self.shard, &self.network, &address, &error);
            }
            Input::Failed(..) => {}
            Input::Gossips(address) => self.places.gossips(&address),
            Input::Read(reading) => {
                self.census.read(reading);
                self.update(machine);
            }
            Input::Missed(method, reason) => self.places.missed(method, reason),
            Input::Found(method, addresses) => {
                self.places.found(method, addresses);
                // The former address of a node that has moved would overrule its registration.
                self.note_found();
                self.update(machine);
                return machine.look_again();
            }
            Input::Joined(sender) => {
                *asker = Some(sender);
                return machine.joined();
            }
            Input::Serving(broker) => {
                self.broker = Some(broker);
                self.note_found();
            }
        }
        Effects::default()
    }

    /// A member that greets this node is one that it can join.
    fn note_sender(&mut self, request: &Message, machine: &mut Formation) {
        self.places.called(&request.from, self.shard.now());
        if is_greeting(request, self.node) {
            self.note_found();
            if self.decided.is_some() && machine.only_join() {
                self.places.found(CALLER, [address_of(request)].into());
            }
        }
    }

    /// Tells the protocol what is known about the nodes, and what is not.
    fn update(&self, machine: &mut Formation) {
        let now = self.shard.now();
        let (mut gaps, (named, reasons)) = (self.places.gaps(now), self.census.view(now));
        gaps.unknown.extend(reasons);
        machine.set_gaps(gaps);
        machine.set_named(named);
        machine.set_barred(self.signs.bar_formation(now));
    }

    /// The others look for this node where it has registered. If it has moved, the leader of the metadata must
    /// be told before it can send them; only with them can this node register itself. And a member that is
    /// not heard may look for this node where its list has the initial member with the same id.
    fn tell_address(&mut self, machine: &Formation) {
        let Some(broker) = &self.broker else { return };
        let image = broker.controller().image();
        let request = machine.message(self.node, Body::Admit);
        let Address { host, raft_port, .. } = &request.from.address;
        let registered = image.broker(self.node).and_then(|own| own.raft_endpoint());
        let has_moved = registered.is_some_and(|at| (&at.host, at.port) != (host, *raft_port));
        self.until_told = self.until_told.saturating_sub(1);
        if self.until_told > 0
            || !has_moved && registration::is_initial_member(broker, request.from.uuid)
        {
            return;
        }
        self.until_told = TELL_TICKS;
        let is_told = |node| node != self.node && (has_moved || !broker.nodes().is_alive(node));
        for peer in broker.nodes().peers(&image).into_iter().filter(|peer| is_told(peer.node)) {
            self.ask(peer.address, request.encode());
        }
    }

    /// Members say no hello any more. One that is not reached may have moved, or have lost its data directory and with it
    /// the addresses of the others.
    fn look_for_members(&mut self, machine: &Formation) {
        let Some(broker) = &self.broker else { return };
        let image = broker.image();
        self.replaced.forget_decommissioning(&image);
        self.until_look = self.until_look.saturating_sub(1);
        if self.until_look > 0 {
            return;
        }
        self.until_look = LOOK_TICKS;
        let hello = machine.message(self.node, Body::Hello).encode();
        let places = self.places.unreached(|node| broker.nodes().is_alive(node));
        let peers = broker.nodes().peers(&image);
        let replaced = machine.cluster().map(|it| self.replaced.update(it, &image, &peers));
        for (node, address) in replaced.into_iter().flatten() {
            self.ask(address, machine.message(node, Body::Hello).encode());
        }
        let is_lost = |node| image.member(node).is_some() && !broker.nodes().is_alive(node);
        for peer in peers.into_iter().filter(|peer| is_lost(peer.node)) {
            if broker.replaces_nodes() {
                self.ask(peer.address, machine.message(peer.node, Body::Hello).encode());
            }
        }
        self.greet(places, &hello);
    }

    /// A member that has moved cannot register its address while the others look for it at the former one.
    fn note_address(&self, message: &Message) {
        if let Some(broker) = self.broker.as_ref().filter(|_| message.from.cluster.is_some()) {
            let (node, uuid) = (message.from.node, Some(NodeUuid(message.from.uuid.into_bytes())));
            let peer = replication::Peer { node, uuid, address: address_of(message) };
            broker.nodes().note_address(&broker.controller().image(), peer);
        }
    }

    /// The place where a member was found would overrule the address that it has registered since.
    fn forget_moved(&mut self) {
        let Some(image) = self.broker.as_ref().map(|it| it.controller().image()) else { return };
        let endpoint = |node| image.broker(node)?.raft_endpoint();
        if self.places.forget_moved(|node| endpoint(node).map(|at| raft_address(&at.host, at.port)))
        {
            self.note_found();
        }
    }

    fn note_found(&self) {
        if let Some(broker) = &self.broker {
            broker.nodes().note_found(self.places.peers());
        }
    }

    /// Who belongs to the cluster is a matter of its metadata once there are some.
    fn note_members(&self, machine: &mut Formation) {
        let Some(image) = self.broker.as_ref().map(Broker::image) else { return };
        if self.broker.as_ref().is_some_and(Broker::replaces_nodes) {
            machine.welcome_successors();
        }
        if image.is_formed() {
            machine.set_members(image.members().map(|it| (it.node, it.uuid)).collect());
        }
    }

    async fn carry_out(&mut self, effects: Effects, asker: Option<Asker>) -> io::Result<()> {
        let Effects { persist, reply, send, hello, log, decision } = effects;
        if let Some(stored) = persist {
            self.may_change_id = false;
            self.data.replace(FILE, &stored.encode()).await?;
        }
        if let Some(asker) = asker {
            // Whoever asked may have gone.
            let _ = asker.send(reply.map(|reply| reply.encode()));
        }
        for (node, message) in send {
            let listed =
                self.listed.get(&node).map(|peer| raft_address(&peer.host, peer.raft_port));
            if let Some(address) = listed.or_else(|| self.places.address_of(node).cloned()) {
                self.ask(address, message.encode());
            }
        }
        if let Some(hello) = hello {
            let mut places = self.places.others();
            places.extend(self.census.former());
            self.greet(places, &hello.encode());
        }
        for line in log {
            match line.level {
                Level::Info => tracing::info!(target: LOG_TARGET, "{}", line.text),
                Level::Warn => tracing::warn!(target: LOG_TARGET, "{}", line.text),
                Level::Error => tracing::error!(target: LOG_TARGET, "{}", line.text),
            }
        }
        if let Some((decision, decided)) = decision.and_then(|it| Some((it, self.decided.take()?)))
        {
            let _ = decided.send(Ok(decision));
        }
        Ok(())
    }

    /// Says hello at places where nodes may be, in turn if there are too many.
    fn greet(&mut self, places: impl IntoIterator<Item = String>, hello: &Bytes) {
        let remaining = HELLOS_MAX.saturating_sub(Rc::strong_count(&self.hellos) - 1);
        let (greeted, next): (Vec<_>, Vec<_>) =
            places.into_iter().partition(|place| *place <= self.greeted);
        for place in next.into_iter().chain(greeted).take(remaining) {
            self.greeted.clone_from(&place);
            let (asking, held) = (self.asking(place, hello.clone()), self.hellos.clone());
            let asking = async move {
                asking.await;
                drop(held);
            };
            self.shard.spawn(asking).detach();
        }
    }

    fn ask(&self, address: String, request: Bytes) {
        self.shard.spawn(self.asking(address, request)).detach();
    }

    /// Sends one message; its response, if one comes, is another input.
    fn asking(&self, address: String, request: Bytes) -> impl Future<Output = ()> + 'static {
        let (network, inbox) = (self.network.clone(), self.inbox.inputs.clone());
        async move {
            let response = network.ask(&address, request, ASK_LIMIT).await;
            let who = match &response {
                Ok(reply) => Some(Some((reply.peer.node, reply.peer.uuid))),
                Err(AskError::Myself) => Some(None),
                Err(_) => None,
            };
            if let Some(who) = who {
                let _ = inbox.send_now(Input::Heard(address.clone(), who));
            }
            match response {
                Ok(reply) => match Message::decode(&reply.body) {
                    Ok(message) => drop(inbox.send_now(Input::Response(message))),
                    Err(error) => {
                        tracing::warn!(target: LOG_TARGET, "{address} gave a malformed response: {error}")
                    }
                },
                Err(error) if registration::is_taken(&error) => drop(inbox.send_now(Input::Taken)),
                Err(AskError::Myself) => {}
                Err(error) => {
                    tracing::debug!(target: LOG_TARGET, "{address} does not respond: {error}");
                    let _ = inbox.send_now(Input::Failed(address, error));
                }
            }
        }
    }
}

fn has_same_id(error: &AskError) -> bool {
    matches!(error, AskError::Connect(ConnectError::Refused { refusal: Refusal::SameId, .. }))
}
