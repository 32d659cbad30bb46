//! Runs the sections that are written as text, in the directory `cases`. Each line is one request:
//!
//! `COMMAND [WORD…] [NAME=VALUE…] [=> CODE] [until [!]FIELD=VALUE]`
//!
//! `v=` chooses the version. `CODE` is the first error code in Kafka's response, 0 if it is left out;
//! it proves that the case asks what it means to ask. With `until`, each broker is asked until its
//! response has such a field (or none, after `!`), and these last responses are compared. `times=`
//! repeats a request. A request with the word `aside` gets a response at the next `collect`, and
//! one with `uncompared` only waits.
//!
//! `case NAME` gives the following lines their own group, transactional ids and new topics, whose
//! names begin with what `$` stands for. The header of each file names what it cannot ask, and why.

mod consumers;
mod line;
mod logs;
mod newest;
mod share;
mod streams;
mod transactions;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Decodable;
use uuid::Uuid;

use crate::pair::{Ask, Both, Pair, KAFKA};
use crate::tree::Node;
use crate::wire::{Connection, Outcome, LIMIT};
use line::Line;

/// The longest wait for an `until`. It exceeds the expiry of transactional ids in `run.sh`.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn run(pair: &mut Pair, section: &str, text: &str) {
    crate::scripts::coordinators(pair);
    let mut sides = pair.ports().map(Side::new);
    let mut case = "";
    for text in text.lines().filter(|text| !text.is_empty() && !text.starts_with('#')) {
        if let Some(name) = text.strip_prefix("case ") {
            case = name;
            sides.iter_mut().for_each(|side| side.case = format!("{section}-{name}"));
            pair.forget_ids();
        } else {
            let expanded = text.replace('$', &sides[KAFKA].case);
            step(pair, &mut sides, &format!("{case}: {text}"), &Line::read(&expanded));
        }
    }
}

fn step(pair: &mut Pair, sides: &mut Both<Side>, what: &str, line: &Line) {
    if line.command == "topic" {
        let name = format!("{}-{}", sides[KAFKA].case, line.word(0));
        crate::scripts::create(pair, &name, line::number(line.word(1)), &line.values);
        for (side, id) in sides.iter_mut().zip(pair.topic_ids(&name)) {
            side.topics.insert(line.word(0).to_owned(), (name.clone(), id));
        }
        return;
    }
    for _ in 1..line.number("times", 1) {
        sides.iter_mut().for_each(|side| drop(side.ask(line)));
    }
    // Both at once, so that the time limits of one do not run out while the other is awaited.
    let [mut kafka, mut here] = std::thread::scope(|scope| {
        let threads = sides.each_mut().map(|side| scope.spawn(|| side.perform(line)));
        threads.map(|thread| logs::tidied(thread.join().expect(what)))
    });
    if ["share-", "streams-"].iter().any(|it| sides[KAFKA].case.starts_with(it)) {
        [&mut kafka, &mut here].into_iter().for_each(share::tidy);
    }
    let mut codes = values(&kafka, "error_code").into_iter();
    let code = codes.find(|code| code != "0").unwrap_or("0".into());
    if code != line.code || !line.is_met_by(&kafka) {
        pair.compare_values(what, "the case's expectation", code, "(not met by Kafka)".into());
    }
    if !line.has("uncompared") {
        pair.compare_trees(what, [kafka, here], !matches!(line.command, "read" | "collect"));
    }
}

/// The values of all fields whose paths end with `field`, without quotes.
fn values(response: &Node, field: &str) -> Vec<String> {
    let found = response.leaves().into_iter().filter(|(path, _)| path.ends_with(field));
    found.map(|(_, value)| value.trim_matches('"').to_owned()).collect()
}

/// An encoded request, and how its response is read.
struct Request {
    key: ApiKey,
    version: i16,
    body: BytesMut,
    decode: fn(ApiKey, i16, &mut Bytes) -> Node,
}

impl Request {
    fn new<R: Ask>(version: i16, request: R) -> Request {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).expect("a request of this version");
        let decode = |_, version, body: &mut Bytes| {
            Node::read(&format!("{:?}", R::Response::decode(body, version).expect("an answer")))
        };
        Request { key: ApiKey::try_from(R::KEY).expect("a known key"), version, body, decode }
    }

    fn send(&self, connection: &mut Connection) -> i32 {
        connection.send(self.key, self.version, &self.body)
    }

    fn receive(&self, connection: &mut Connection, id: i32) -> Result<Node, Node> {
        match connection.receive(self.key, self.version, id, LIMIT) {
            Outcome::Response(mut body) => {
                let response = (self.decode)(self.key, self.version, &mut body);
                assert!(body.is_empty(), "bytes after the answer");
                Ok(response)
            }
            other => Err(crate::pair::outcome(&other)),
        }
    }
}

/// One broker, and the ids that it has chosen.
#[derive(Default)]
struct Side {
    port: u16,
    connection: Option<Connection>,
    aside: Option<(Request, Connection, i32)>,
    case: String,
    topics: BTreeMap<String, (String, Uuid)>,
    /// Ids of producers and classic members, and the last member epoch, by [`Side::name`].
    ids: BTreeMap<String, String>,
    cluster_id: String,
    /// The next epoch of each share session.
    session_epochs: RefCell<BTreeMap<String, i32>>,
}

impl Side {
    fn new(port: u16) -> Side {
        Side { port, ..Side::default() }
    }

    fn perform(&mut self, line: &Line) -> Node {
        if line.command == "collect" {
            let (request, mut connection, id) = self.aside.take().expect("a request aside");
            return request.receive(&mut connection, id).unwrap_or_else(|outcome| outcome);
        }
        if line.has("aside") {
            let (request, mut connection) = (self.build_request(line), self.connect());
            let id = request.send(&mut connection);
            self.aside = Some((request, connection, id));
            return Node::List(Vec::new());
        }
        let response = self.poll(line, |response| line.is_met_by(&logs::tidied(response.clone())));
        self.remember(line, &response);
        if matches!(line.command, "init" | "commit" | "abort") {
            // The markers are written after the response.
            let text = format!("transaction by={}", line.text("by", "x"));
            self.poll(&Line::read(&text), |response| {
                !values(response, "transaction_state").concat().starts_with("Prepare")
            });
        }
        response
    }

    fn remember(&mut self, line: &Line, response: &Node) {
        let (who, field) = match line.command {
            "init" => (line.text("by", "x"), "producer_id"),
            "join" => (line.word(0), "member_id"),
            "beat" | "share-beat" => ("last", "member_epoch"),
            "streams-beat" if values(response, "error_code") == ["0"] => {
                let epoch = values(response, "member_epoch").concat();
                return drop(self.ids.insert(self.name(&format!("epoch-{}", line.word(0))), epoch));
            }
            "cluster" => return self.cluster_id = values(response, "cluster_id").concat(),
            _ => return,
        };
        let id = values(response, field).into_iter().next();
        if let Some(id) = id.filter(|id| !id.is_empty() && id != "-1") {
            self.ids.insert(self.name(who), id);
        }
    }

    fn poll(&mut self, line: &Line, is_done: impl Fn(&Node) -> bool) -> Node {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let response = self.ask(line);
            if is_done(&response) || Instant::now() > deadline {
                return response;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn ask(&mut self, line: &Line) -> Node {
        let request = self.build_request(line);
        let mut connection = self.connection.take().unwrap_or_else(|| self.connect());
        let id = request.send(&mut connection);
        let response = request.receive(&mut connection, id);
        self.connection = response.is_ok().then_some(connection);
        response.unwrap_or_else(|outcome| outcome)
    }

    fn build_request(&self, line: &Line) -> Request {
        let kinds = [
            transactions::build_request,
            logs::build_request,
            consumers::build_request,
            newest::build_request,
            share::build_request,
            streams::build_request,
        ];
        kinds.iter().find_map(|kind| kind(self, line)).expect("a known command")
    }

    fn connect(&self) -> Connection {
        Connection::open(self.port).expect("the broker takes connections")
    }

    fn name(&self, short: &str) -> String {
        format!("{}-{short}", self.case)
    }

    /// The name and id of the topic that was last created under this letter, or unknown ones.
    fn topic(&self, letter: &str) -> (String, Uuid) {
        self.topics.get(letter).cloned().unwrap_or((self.name(letter), Uuid::from_u128(77)))
    }

    /// Makes one entry for each topic of a list such as `t01,u2`.
    fn each<T>(&self, list: &str, entry: impl Fn(&str, Uuid, Vec<i32>) -> T) -> Vec<T> {
        let one = |item: &str| {
            let (name, id) = self.topic(&item[..1]);
            entry(&name, id, item[1..].bytes().map(|digit| i32::from(digit - b'0')).collect())
        };
        list.split_terminator(',').map(one).collect()
    }

    /// The id of the producer `by=`; one that no broker has given out if it has had no `init`.
    fn producer(&self, line: &Line) -> i64 {
        let known = self.ids.get(&self.name(line.text("by", "x")));
        line.number("producer", known.map_or(900_000, |id| line::number(id)))
    }

    fn transactional_id(&self, line: &Line) -> String {
        line.text("id", &self.name(line.text("by", "x"))).to_owned()
    }

    fn group<'a>(&'a self, line: &'a Line) -> &'a str {
        line.text("group", &self.case)
    }

    /// The id that the broker gave to a classic member, or else the name itself.
    fn member<'a>(&'a self, name: &'a str) -> &'a str {
        self.ids.get(&self.name(name)).map_or(name, String::as_str)
    }
}
