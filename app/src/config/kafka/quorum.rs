//! Finds out from Kafka's settings which other nodes belong to the cluster.
//!
//! The static voters of combined nodes become the list of peers, with the controller ports as Raft ports. Any other
//! sign of further nodes needs the operator, because a node that ignored it would start a cluster of its own.

use std::net::UdpSocket;

use super::{last, Entry};
use crate::config::listeners;
use crate::input::word;

pub(crate) enum Quorum<'a> {
    /// Nothing points to another node.
    Alone,
    Peers {
        voters: &'a Entry,
        /// In the form of the option `peers`.
        text: String,
        /// The host that the controller listener binds; empty for all addresses.
        host: Option<&'a str>,
    },
    /// The entry points to other nodes, but does not list the brokers.
    Unlisted {
        entry: &'a Entry,
        advice: String,
        /// Even a node that has data refuses to start.
        is_fatal: bool,
    },
}

pub(crate) fn of(entries: &[Entry]) -> Quorum<'_> {
    let find = |name| last(entries, name).filter(|it| !it.word().is_empty());
    let is_controller = find("process.roles").is_none_or(|it| it.word().contains("controller"));
    let (entry, why) = if let Some(voters) = find("controller.quorum.voters") {
        match of_voters(entries, voters).filter(|_| is_controller) {
            Some(quorum) => return quorum,
            None => {
                (voters, "it does not list this broker with the port of its controller listener")
            }
        }
    } else if let Some(entry) = find("zookeeper.connect") {
        (entry, "ZooKeeper is not used, so each broker would start a cluster of its own")
    } else {
        let names_others = |entry: &&Entry| {
            let all = Vec::from_iter(word::entries(entry.word()));
            !is_controller || !matches!(all[..], [only] if is_own(entries, only))
        };
        let lists = ["controller.quorum.bootstrap.servers", "initial.controllers"];
        match lists.into_iter().filter_map(find).find(names_others) {
            Some(entry) => {
                (entry, "it names other nodes as controllers, but does not list the brokers")
            }
            None => return Quorum::Alone,
        }
    };
    let is_fatal = entry.name.starts_with("controller.")
        && word::entries(entry.word()).count() > usize::from(is_controller);
    let advice = format!(
        "{why}; set peers=ID@HOST:PORT,ID@HOST:PORT,... with the listener of each broker, or \
         enabled=false if this is the only broker"
    );
    Quorum::Unlisted { entry, advice, is_fatal }
}

/// None unless this node is one of the voters.
fn of_voters<'a>(entries: &'a [Entry], voters: &'a Entry) -> Option<Quorum<'a>> {
    let voter = |text: &'a str| {
        let (id, address) = text.split_once('@')?;
        let (host, port) = word::without_protocol(address).rsplit_once(':')?;
        Some((id, host, port.parse::<u16>().ok()?))
    };
    let all: Vec<_> = word::entries(voters.word()).map(voter).collect::<Option<_>>()?;
    let id = last(entries, "node.id").or(last(entries, "broker.id")).map(Entry::word);
    let own = all.iter().find(|voter| Some(voter.0) == id);
    if id.is_some() && own.is_none() {
        return None;
    }
    if all.len() == 1 {
        return Some(Quorum::Alone);
    }
    let listener = controller_listener(entries);
    if listener.zip(own).is_some_and(|((_, port), own)| port != own.2) {
        return None;
    }
    let peers = Vec::from_iter(all.iter().map(|(id, host, port)| format!("{id}@{host}::{port}")));
    Some(Quorum::Peers { voters, text: peers.join(","), host: listener.map(|(host, _)| host) })
}

/// Whether `HOST:PORT`, or `ID@HOST:PORT:DIRECTORY`, is the controller listener of this node.
fn is_own(entries: &[Entry], controller: &str) -> bool {
    if let Some((id, _)) = controller.split_once('@') {
        return last(entries, "node.id").is_none_or(|own| own.word() == id);
    }
    let controller = format!("CONTROLLER://{}", word::without_protocol(controller));
    let Ok((_, host, port)) = listeners::endpoint(&controller) else { return false };
    let mut named =
        endpoints(entries, "listeners").chain(endpoints(entries, "advertised.listeners"));
    let is_local =
        || listeners::address_of(host).is_some_and(|ip| UdpSocket::bind((ip, 0)).is_ok());
    match controller_listener(entries) {
        Some((_, own)) if own != port => false,
        // On one machine, each node may have a loopback address of its own.
        Some((own, _)) if [own, host].iter().all(|it| it.starts_with("127.")) => own == host,
        _ => named.any(|it| it.1 == host) || is_local(),
    }
}

/// Its host and port.
fn controller_listener(entries: &[Entry]) -> Option<(&str, u16)> {
    let name = word::entries(last(entries, "controller.listener.names")?.word()).next()?;
    let (_, host, port) =
        endpoints(entries, "listeners").find(|it| it.0.eq_ignore_ascii_case(name))?;
    Some((host, port))
}

fn endpoints<'a>(
    entries: &'a [Entry],
    list: &str,
) -> impl Iterator<Item = (String, &'a str, u16)> + use<'a> {
    listeners::entries(last(entries, list).map_or("", Entry::word)).flat_map(listeners::endpoint)
}
