//! The shared encoding of all topics gives the same response as the handler for named topics.

use kafka_protocol::messages::MetadataRequest;
use rt::sim::{SimOptions, Simulation};
use shards::metadata::access::{Acl, Change, Grant, Host, Operation, Resource};
use shards::metadata::Command;

use crate::node::talk::{self, add_broker, run_client};

/// Clients may create all topics, and see those with even numbers.
fn acls() -> Command {
    let allow = |name: &str, operation| {
        let grant = Grant {
            principal: "User:*".into(),
            host: Host::parse("*").unwrap(),
            operation,
            allows: true,
        };
        Change::AddAcl(Acl {
            resource: Resource::Topic,
            is_prefix: false,
            name: name.into(),
            grant,
        })
    };
    let seen = (0..400).step_by(2).map(|number| allow(&name(number), Operation::Read));
    Command::ChangeAccess { changes: seen.chain([allow("*", Operation::Create)]).collect() }
}

fn name(number: usize) -> String {
    format!("t{number:03}")
}

#[test]
fn a_listing_is_current_and_respects_acls_in_every_version() {
    for has_acls in [false, true] {
        let sim = Simulation::new(1, SimOptions { net_fragment: false, ..SimOptions::default() });
        let options = move || {
            let mut options = talk::options(&[]);
            options.security.has_acls = has_acls;
            options
        };
        let (_, address) =
            add_broker(&sim, 1, options, async |broker| drop(broker.submit(acls()).await.unwrap()));
        sim.run_for(std::time::Duration::from_secs(3));
        run_client(&sim, address, async move |_, client| {
            let mut count = 0;
            for version in (0..=13).flat_map(|version| [version; 2]) {
                let new = count..count.max(300) + 2;
                count = new.end;
                let topics = new.map(|number| requests::new_topic(&name(number), 4, 1, &[]));
                client.call(&requests::create_topics(topics, 30_000), 4).await.unwrap();
                let seen = Vec::from_iter((0..count).step_by(1 + usize::from(has_acls)).map(name));
                let named: MetadataRequest = requests::metadata(&seen)
                    .with_include_topic_authorized_operations(version >= 8)
                    .with_include_cluster_authorized_operations((8..=10).contains(&version));
                let all = named.clone().with_topics((version == 0).then(Vec::new));
                let listed = client.call(&all, version).await.unwrap();
                assert!(listed.topics.iter().all(|topic| topic.partitions.len() == 4));
                assert!(listed == client.call(&named, version).await.unwrap(), "version {version}");
            }
        });
    }
}
