//! Who a client is on a listener that asks for certificates.

use kafka_protocol::messages::MetadataRequest;
use security::tls::{
    Acceptor, Authorities, Authority, ClientAuth, Keystore, Role, Transport, Trust, NODE_NAME,
};
use security::Reloadable;

use super::*;

pub fn authority() -> Authority {
    Authority::generate(std::time::UNIX_EPOCH.elapsed().unwrap()).unwrap()
}

fn keystore(authority: &Authority, role: Role<'_>) -> Keystore {
    Keystore::parse(authority.issue(role, 1).unwrap().as_bytes()).unwrap()
}

pub fn trusted(authority: &Authority) -> Authorities {
    Authorities::parse(authority.certificate_pem().unwrap().as_bytes()).unwrap()
}

pub fn acceptor(ours: &Authority, clients: fn(Authorities) -> ClientAuth) -> Reloadable<Acceptor> {
    Reloadable::new(
        Acceptor::new(keystore(ours, Role::Node), &clients(trusted(ours)), &Default::default())
            .unwrap(),
    )
}

/// The topics that a client sees; none if it is not served.
async fn topics(node: &Node, trust: Trust) -> Option<Vec<String>> {
    let socket = node.shard.connect(([127, 0, 0, 1], OPEN_PORT).into()).await.unwrap();
    let mut client = Client::over(Transport::connect(socket, NODE_NAME, &trust).await.ok()?, "tls");
    let response = client.call(&MetadataRequest::default().with_topics(None), 12).await.ok()?;
    Some(response.topics.into_iter().map(|it| it.name.unwrap().to_string()).collect())
}

#[test]
fn a_requested_certificate_may_be_missing_but_not_foreign() {
    let ours = authority();
    let tls = acceptor(&ours, ClientAuth::Requested);
    run(
        |security| security.listeners[1].tls = Some(tls),
        |node| async move {
            let (mut admin, mut acls) = (node.client("admin").await, Vec::new());
            for (topic, principal) in [("a", "User:ANONYMOUS"), ("b", "User:CN=bob")] {
                admin.call(&creation(topic, 1), 7).await.unwrap();
                let mut acl = allow(Operation::Describe, Resource::Topic, topic);
                acl.grant.principal = principal.into();
                acls.push(acl);
            }
            node.set_acls(acls).await;
            for (issuer, seen) in
                [(None, Some("a")), (Some(&ours), Some("b")), (Some(&authority()), None)]
            {
                let shown = issuer.map(|it| keystore(it, Role::Client("bob")));
                let trust = Trust::new(&trusted(&ours), shown.as_ref()).unwrap();
                assert_eq!(topics(&node, trust).await, seen.map(|it| vec![it.to_owned()]));
            }
        },
    );
}

#[test]
fn changes_over_http_need_the_admin_token_if_clients_show_certificates() {
    run(
        |security| {
            security.has_acls = false;
            security.listeners.truncate(1);
            security.listeners[0].has_sasl = false;
            security.listeners[0].tls = Some(acceptor(&authority(), ClientAuth::Required));
        },
        |node| async move { assert_eq!(node.http("POST", "/admin/rebalance").await, "401") },
    );
}
