//! A simulated node with SASL and ACLs, a super user `admin`, and a user `alice` without any ACL.

mod certificates;
mod filters;
mod http;
mod logins;
mod matrix;
mod moving;
mod quotas;
mod tokens;
mod turns;
mod users;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::CreateTopicsRequest;
use net::client::{Client, ClientError};
use rt::sim::{SimOptions, Simulation};
use security::sasl::{Credential, Hash, Mechanism};
use security::Secret;
use shards::config::{ListenerOptions, Options, Profile, SecurityOptions};
use shards::metadata::access::{Acl, Change, Grant, Host, Operation, Resource};
use shards::metadata::Command;

use crate::node::talk::{connect, PORT};

const SCRAM: Mechanism = Mechanism::Scram(Hash::Sha512);
const SECOND: Duration = Duration::from_secs(1);
/// A second listener, without SASL.
const OPEN_PORT: u16 = 9094;
const ADMIN_PORT: u16 = 9644;

struct Node {
    shard: rt::Shard,
    broker: shards::Broker,
}

fn run<F: std::future::Future<Output = ()> + 'static>(
    adjust: impl FnOnce(&mut SecurityOptions) + 'static,
    test: impl FnOnce(Node) -> F + 'static,
) {
    run_on_shards(1, adjust, test);
}

fn run_on_shards<F: std::future::Future<Output = ()> + 'static>(
    shards: u16,
    adjust: impl FnOnce(&mut SecurityOptions),
    test: impl FnOnce(Node) -> F + 'static,
) {
    run_with(Profile::DEFAULT, shards, adjust, test);
}

/// The test runs on shard 0.
fn run_with<F: std::future::Future<Output = ()> + 'static>(
    profile: Profile,
    shards: u16,
    adjust: impl FnOnce(&mut SecurityOptions),
    test: impl FnOnce(Node) -> F + 'static,
) {
    let mut options = options(adjust);
    options.security.profile = profile;
    let (options, test) = (Arc::new(options), Cell::new(Some(test)));
    let (sim, is_over) = (Simulation::new(1, SimOptions::default()), Rc::new(Cell::new(false)));
    let seen = is_over.clone();
    sim.add_node("node", shards, move |shard| {
        let test = (shard.id().0 == 0).then(|| test.take()).flatten();
        let (options, is_over) = (options.clone(), is_over.clone());
        async move {
            let node = start(shard, &options).await;
            let Some(test) = test else { return std::future::pending().await };
            Box::pin(test(node)).await;
            is_over.set(true);
        }
    });
    assert!(sim.run_until(|_| seen.get(), 86_400 * SECOND), "the test hangs");
}

async fn start(shard: rt::Shard, options: &Arc<Options>) -> Node {
    let broker = bootstrap::start(&shard, options, |_| {}).await.unwrap();
    let node = Node { shard, broker };
    let credential = Credential::of_password(Hash::Sha512, &Secret::new("alice"), [1; 16]);
    if node.shard.id().0 == 0 {
        node.change(vec![Change::SetCredential("alice".into(), credential)]).await;
    }
    node
}

fn options(adjust: impl FnOnce(&mut SecurityOptions)) -> Options {
    let mut options = crate::node::talk::options(&[]);
    options.admin_port = Some(ADMIN_PORT);
    let listener = |name: &str, port| ListenerOptions {
        name: name.into(),
        bind: ([0, 0, 0, 0], port).into(),
        advertised_host: Some(name.to_lowercase()),
        advertised_port: port,
        tls: None,
        has_sasl: port == PORT,
    };
    options.security = SecurityOptions {
        listeners: vec![listener("OUTSIDE", PORT), listener("INSIDE", OPEN_PORT)],
        mechanisms: vec![Mechanism::Plain, SCRAM],
        initial_user: Some(("admin".into(), Secret::new("admin"))),
        has_acls: true,
        super_users: vec!["User:admin".into()],
        ..SecurityOptions::default()
    };
    adjust(&mut options.security);
    options
}

impl Node {
    async fn connect(&self, port: u16) -> Client {
        connect(&self.shard, ([127, 0, 0, 1], port).into()).await
    }

    /// The password of each user is the name.
    async fn log_in(&self, client: &mut Client, user: &str) -> Result<i64, ClientError> {
        client.log_in(&self.shard, SCRAM, user, &Secret::new(user)).await
    }

    async fn client(&self, user: &str) -> Client {
        let mut client = self.connect(PORT).await;
        self.log_in(&mut client, user).await.unwrap();
        client
    }

    /// The status of the response from the admin port.
    async fn http(&self, method: &str, path: &str) -> String {
        let stream = self.shard.connect(([127, 0, 0, 1], ADMIN_PORT).into()).await.unwrap();
        let head = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n\r\n");
        let _ = stream.write_all(&mut vec![head.into()]).await;
        let mut response = bytes::BytesMut::new();
        while stream.read_into(&mut response).await.is_ok_and(|bytes| bytes > 0) {}
        String::from_utf8_lossy(&response).split(' ').nth(1).unwrap_or("none").to_owned()
    }

    async fn change(&self, changes: Vec<Change>) {
        self.broker.submit(Command::ChangeAccess { changes }).await.unwrap();
    }

    /// Replaces all ACLs.
    async fn set_acls(&self, acls: impl IntoIterator<Item = Acl>) {
        let image = self.broker.image();
        let old = image.access().acls.iter().map(Change::RemoveAcl);
        self.change(old.chain(acls.into_iter().map(Change::AddAcl)).collect()).await;
    }
}

/// An ACL for alice.
fn allow(operation: Operation, resource: Resource, name: &str) -> Acl {
    let grant = Grant {
        principal: "User:alice".into(),
        host: Host::parse("*").unwrap(),
        operation,
        allows: true,
    };
    Acl { resource, is_prefix: false, name: name.into(), grant }
}

fn creation(name: &'static str, partitions: i32) -> CreateTopicsRequest {
    requests::create_topics([requests::new_topic(name, partitions, 1, &[])], 60_000)
}

fn batch(value_bytes: usize) -> net::builder::BatchBuilder {
    net::builder::BatchBuilder::new().record(0, None, Some(&vec![0; value_bytes]))
}

/// Reads the topic `t` from its beginning.
fn fetch() -> kafka_protocol::messages::FetchRequest {
    requests::fetch(crate::node::talk::TOPIC, 0, 0, 1 << 20)
}

/// The same, but it waits for records as long as it can.
fn endless_fetch() -> kafka_protocol::messages::FetchRequest {
    fetch().with_min_bytes(1).with_max_wait_ms(i32::MAX)
}
