//! An operator's request about the formation (`POST /cluster/init`, `POST /cluster/join`), on its way to the
//! formation driver and in it. On shard 0.

use std::collections::BTreeSet;
use std::time::Duration;

use formation::{Body, Effects, Formation, Message, Phase};
use replication::{LocalFuture, Network};
use rt::local::oneshot;
use shards::connections::operator_requests::OperatorRequest;
use shards::nodes::{raft_address, RAFT_PORT};
use shards::operator_requests::{OperatorRequestHandler, Outcome};

use crate::formation_driver::{Driver, Inbox, Input};

const ASK_LIMIT: Duration = Duration::from_secs(5);

impl OperatorRequestHandler for Inbox {
    fn init(&self) -> LocalFuture<Outcome> {
        self.submit(OperatorRequest::Init)
    }

    fn join(&self, address: String) -> LocalFuture<Outcome> {
        self.submit(OperatorRequest::Join(address))
    }
}

impl Inbox {
    fn submit(&self, request: OperatorRequest) -> LocalFuture<Outcome> {
        let (sender, receiver) = rt::oneshot();
        self.send(Input::OperatorRequest(request, sender));
        let ends = || Err("this node is about to end: its log says why".to_owned());
        Box::pin(async move { receiver.await.unwrap_or_else(|_| ends()) })
    }
}

impl Driver {
    pub(crate) fn handle_operator_request(
        &mut self,
        request: OperatorRequest,
        machine: &mut Formation,
        sender: oneshot::Sender<Outcome>,
    ) -> Effects {
        let mut effects = Effects::default();
        let outcome = match request {
            OperatorRequest::Init if machine.is_held() => {
                effects = machine.release();
                Ok("the founding has begun: `chronik-server cluster status` shows how far it is"
                    .to_owned())
            }
            OperatorRequest::Init => Err(why_not(machine)),
            OperatorRequest::Join(address) => {
                let address = with_port(address);
                if let Some(cluster) = machine.cluster() {
                    let body = Body::Invite { cluster: cluster.clone() };
                    let invitation = machine.message(self.node, body);
                    let asking = invite(self.network.clone(), address, invitation, sender);
                    self.shard.spawn(asking).detach();
                    return effects;
                }
                match machine.is_held() && machine.only_join() {
                    true => {
                        self.places.found("`cluster join`", BTreeSet::from([address.clone()]));
                        effects = machine.look_again();
                        Ok(format!("this node joins the cluster of {address} as soon as it can"))
                    }
                    false => Err(why_not(machine)),
                }
            }
        };
        let _ = sender.send(outcome);
        effects
    }
}

/// Why a node does not wait for a request.
fn why_not(machine: &Formation) -> String {
    let status = machine.status();
    match status.phase {
        Phase::Member(_) | Phase::Joining(_) => {
            format!("node {} belongs to a cluster already", status.node)
        }
        _ => format!(
            "node {} does not wait for orders, since `bootstrap` is not \"manual\": {}",
            status.node,
            status.to_string().trim_end()
        ),
    }
}

async fn invite(
    network: Network,
    address: String,
    invitation: Message,
    sender: oneshot::Sender<Outcome>,
) {
    let asked = network.ask(&address, invitation.encode(), ASK_LIMIT).await;
    let response = asked.map(|reply| (reply.peer.node, Message::decode(&reply.body)));
    let outcome = match response {
        Ok((node, Ok(Message { body: Body::Admit, .. }))) => {
            Ok(format!("node {node} joins this cluster"))
        }
        Ok((node, Ok(Message { from, .. }))) if from.cluster == invitation.from.cluster => {
            Ok(format!("node {node} belongs to this cluster already"))
        }
        Ok((node, Ok(_))) => Err(format!(
            "node {node} does not wait for an invitation: start it with `bootstrap = \"manual\"`, or with \
             `join` and the address of a node of this cluster"
        )),
        Ok((node, Err(error))) => Err(format!("node {node} gave a malformed response: {error}")),
        Err(error) if error.is_of_node() => Err(format!("{address}: {error}")),
        Err(error) => Err(match network.identify(&address).await {
            Some(foreign) => format!("{address} {foreign}"),
            None => format!("{address}: {error}"),
        }),
    };
    let _ = sender.send(outcome);
}

/// `HOST` or `HOST:PORT`; an IPv6 address with a port has brackets.
fn with_port(address: String) -> String {
    let has_port = match address.rfind(']') {
        Some(end) => address[end..].contains(':'),
        None => address.matches(':').count() == 1,
    };
    match has_port {
        true => address,
        false => raft_address(address.trim_matches(['[', ']']), RAFT_PORT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_without_a_port_get_the_usual_one() {
        for (text, full) in [
            ("node1", "node1:9093"),
            ("node1:7000", "node1:7000"),
            ("10.0.0.1", "10.0.0.1:9093"),
            ("::1", "[::1]:9093"),
            ("[::1]", "[::1]:9093"),
            ("[::1]:7000", "[::1]:7000"),
        ] {
            assert_eq!(with_port(text.to_owned()), full);
        }
    }
}
