//! Clients of the schema registry on all nodes at once. An id never means two schemas, and an acknowledged one stays.
//!
//! The simulated operator runs them under all its faults. `bucket/schemas.rs` has restores, and `mirrors/schemas.rs` links.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rt::sim::{assert_revealed, Link};
use rt::Mutation;
use serde_json::{json, Value};
use shards::config::{Options, SchemaRegistryOptions};

use crate::cluster::client::ClusterClient;
use crate::cluster::faults::Stage;
use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const PORT: u16 = 8081;
const TIMEOUT: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(100);

pub fn with_registry(options: Options) -> Options {
    let address = (Ipv4Addr::UNSPECIFIED, PORT).into();
    let registry = SchemaRegistryOptions {
        address,
        connections_max: 64,
        needs_admin_token: false,
        max_bytes: 64 << 20,
    };
    options.with_schema_registry(Some(registry))
}

/// What the clients were told.
#[derive(Clone, Default)]
pub struct Book(Rc<RefCell<Told>>);

#[derive(Default)]
struct Told {
    /// The name of the schema of each id that was ever given.
    names: BTreeMap<i64, String>,
    /// The ids that must be served.
    kept: Vec<i64>,
}

fn schema(name: &str) -> Value {
    json!({ "schema": json!({ "type": "record", "name": name, "fields": [] }).to_string() })
}

impl ClusterClient {
    /// The status and the body. None without a response, or with one that says to try again.
    pub async fn registry(
        &self,
        node: usize,
        (method, path): (&str, &str),
        body: &Value,
    ) -> Option<(u16, Value)> {
        let (address, body) = (SocketAddr::new(self.addresses[node - 1], PORT), body.to_string());
        let head = format!(
            "{method} {path} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}",
            body.len()
        );
        let asking = async {
            let (stream, mut response) = (self.shard.connect(address).await.ok()?, BytesMut::new());
            stream.write_all(&mut vec![Bytes::from(format!("{head}\r\n\r\n{body}"))]).await.ok()?;
            while stream.read_into(&mut response).await.ok()? > 0 {}
            let response = String::from_utf8_lossy(&response);
            Some((
                response.get(9..12)?.parse().ok()?,
                serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?,
            ))
        };
        self.shard.timeout(TIMEOUT, asking).await.ok()?.filter(|(status, _)| *status < 500)
    }

    /// Repeats a request at any node until it gets a response.
    pub async fn any_registry(&self, request: (&str, &str), body: &Value) -> (u16, Value) {
        loop {
            match self.registry(self.any_node(), request, body).await {
                Some(response) => return response,
                None => self.shard.sleep(PAUSE).await,
            }
        }
    }
}

impl Book {
    /// Registers a schema of this name under the subject of this name. The error is a violation.
    pub async fn register(
        &self,
        client: &ClusterClient,
        node: usize,
        name: &str,
    ) -> Result<Option<i64>, String> {
        let path = format!("/subjects/{name}/versions");
        let Some((status, body)) = client.registry(node, ("POST", &path), &schema(name)).await
        else {
            return Ok(None);
        };
        let id = body["id"]
            .as_i64()
            .filter(|_| body["version"] == 1)
            .ok_or(format!("SCHEMA: {name} gets {status} {body}"))?;
        match self.0.borrow_mut().names.insert(id, name.to_owned()).filter(|other| other != name) {
            Some(other) => Err(format!("TWO SCHEMAS: {other} and {name} have the id {id}")),
            None => Ok(Some(id)),
        }
    }

    /// Registers so many new schemas, which must stay.
    pub async fn add(&self, client: &ClusterClient, count: usize) -> Result<Vec<i64>, String> {
        let mut ids = Vec::new();
        while ids.len() < count {
            match self
                .register(client, client.any_node(), &format!("N{}", client.shard.random()))
                .await?
            {
                Some(id) => ids.push(id),
                None => client.shard.sleep(PAUSE).await,
            }
        }
        self.0.borrow_mut().kept.extend(&ids);
        Ok(ids)
    }

    /// Whether the response for an id has its schema.
    fn judge(&self, id: i64, (status, body): (u16, Value), may_lack: bool) -> Result<(), String> {
        let name = &self.0.borrow().names[&id];
        match body["schema"].as_str() {
            Some(text) if text.contains(&format!("\"{name}\"")) => Ok(()),
            Some(text) => Err(format!("TWO SCHEMAS: the id {id} of {name} is served as {text}")),
            None if may_lack && status == 404 => Ok(()),
            None => Err(format!("LOST: the id {id} of {name} gets {status} {body}")),
        }
    }

    /// Asks for every id that was ever given.
    pub async fn audit(&self, client: &ClusterClient) -> Result<(), String> {
        let ids = Vec::from_iter(self.0.borrow().names.keys().copied());
        for id in ids {
            let response =
                client.any_registry(("GET", &format!("/schemas/ids/{id}")), &Value::Null).await;
            self.judge(id, response, !self.0.borrow().kept.contains(&id))?;
        }
        Ok(())
    }

    /// A disaster may have lost these.
    pub fn give_up(&self, ids: &[i64]) {
        self.0.borrow_mut().kept.retain(|id| !ids.contains(id));
    }

    /// One new schema: through two nodes at once, or to be deleted for good. A third node must know it at once.
    async fn step(&self, client: &ClusterClient) -> Result<(), String> {
        let (name, nodes) =
            (format!("N{}", client.shard.random()), 1 + usize::from(client.one_in(3)));
        let ids =
            rt::join_all((0..nodes).map(|_| self.register(client, client.any_node(), &name))).await;
        let ids =
            Vec::from_iter(ids.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten());
        let Some(id) = ids.first().copied() else { return Ok(()) };
        if ids.iter().any(|other| *other != id) {
            return Err(format!("SCHEMA: version 1 of {name} has the ids {ids:?}"));
        }
        let path = format!("/schemas/ids/{id}");
        if let Some(response) =
            client.registry(client.any_node(), ("GET", &path), &Value::Null).await
        {
            self.judge(id, response, false)?;
        }
        if ids.len() < nodes || !client.one_in(3) {
            self.0.borrow_mut().kept.push(id);
            return Ok(());
        }
        for query in ["", "?permanent=true"] {
            client
                .registry(
                    client.any_node(),
                    ("DELETE", &format!("/subjects/{name}{query}")),
                    &Value::Null,
                )
                .await;
        }
        Ok(())
    }

    /// Two clients, which end with the others of the stage. The topic is compacted all the time.
    pub fn start(stage: &Stage, pause_max_ms: u64) -> Book {
        let (book, first) = (Book::default(), Book::default());
        let added = stage.cluster.ask(async move |client| {
            let added = first.add(&client, 1).await.map(|_| first);
            client.set(1, "_schemas", "segment.ms", "1500").await;
            client.set(1, "_schemas", "min.cleanable.dirty.ratio", "0.01").await;
            added
        });
        book.0.swap(&added.unwrap().0);
        for _ in 0..2 {
            let book = book.clone();
            stage.add_client(move |client, history| {
                let book = book.clone();
                async move {
                    while !history.borrow().finish {
                        if let Err(what) = book.step(&client).await {
                            history.borrow_mut().violate(what);
                        }
                        client
                            .shard
                            .sleep(Duration::from_millis(client.shard.random() % pause_max_ms))
                            .await;
                    }
                }
            });
        }
        book
    }

    /// After all faults: every id is served, and new ones are given. Returns their number.
    pub fn finish(&self, stage: &Stage) -> Result<usize, String> {
        let book = self.clone();
        let audit = stage
            .cluster
            .job(async move |client| book.add(&client, 1).await.and(book.audit(&client).await));
        stage.cluster.sim.run_until(|_| audit.is_done(), Duration::from_secs(600));
        audit.take().ok_or("STUCK: the schema registry does not respond")??;
        Ok(self.0.borrow().names.len())
    }
}

fn three(seed: u64) -> Cluster {
    Cluster::with_options(seed, &[Duration::ZERO; 3], |node, nodes| {
        with_registry(options(node, nodes))
    })
}

fn under_faults(seed: u64, mutation: Option<Mutation>) -> Result<usize, String> {
    let stage = Stage::on(three(seed), 3, 3);
    stage.history.borrow_mut().is_light = true;
    mutation.into_iter().for_each(|it| stage.cluster.sim.mutate(it));
    let book = Book::start(&stage, 60);
    (0..4).try_for_each(|_| stage.round())?;
    stage.settle()?;
    book.finish(&stage)
}

#[test]
fn an_id_means_one_schema_under_races_and_failovers() {
    let counts = for_seeds(2, |seed| {
        under_faults(seed, None).unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
    assert!(counts.iter().sum::<usize>() > 10 * counts.len(), "{counts:?}");
}

#[test]
#[ignore = "long: it runs until several seeds have revealed the fault"]
fn mutation_stale_registry_write() {
    let mutation = Mutation::StaleRegistryWrite;
    assert_revealed(mutation, 20, &["TWO SCHEMAS", "SCHEMA"], |seed| {
        under_faults(seed, Some(mutation)).map(drop)
    });
}

#[test]
fn a_distant_node_gets_its_turn_beside_a_busy_leader() {
    let (cluster, book) = (three(1), Book::default());
    cluster.await_starts(1);
    cluster.link(|_, _| Some(Link::with_round_trip(Duration::from_millis(20))));
    cluster.ask(async move |client| {
        client.acquainted(3).await;
        book.add(&client, 1).await.unwrap();
        let leader = client.leaders(1, "_schemas").await[0];
        let register = async |node| {
            book.register(&client, node, &format!("N{}", client.shard.random())).await.unwrap()
        };
        let busy = rt::join_all((0..3).map(async |_| while register(leader).await.is_some() {}));
        let distant = async {
            for _ in 0..5 {
                assert!(register(1 + leader % 3).await.is_some());
            }
        };
        assert!(matches!(rt::either(busy, distant).await, rt::Either::Right(())));
    });
}

#[test]
fn a_node_without_a_majority_serves_known_ids_and_says_that_it_fails() {
    let (cluster, book) = (three(2), Book::default());
    cluster.await_starts(1);
    let id = cluster.ask(async move |client| {
        client.acquainted(3).await;
        let id = book.add(&client, 1).await.unwrap()[0];
        client.shard.sleep(Duration::from_secs(2)).await;
        id
    });
    [2, 3].into_iter().for_each(|node| cluster.crash(node, rt::sim::CrashKind::Kill));
    cluster.ask(async move |client| {
        client.shows(1, "/health", "the schema registry of node 1 needs attention").await;
        let status = async |id| {
            client
                .registry(1, ("GET", &format!("/schemas/ids/{id}")), &Value::Null)
                .await
                .map(|it| it.0)
        };
        assert_eq!((status(id).await, status(id + 1).await), (Some(200), None));
    });
}
