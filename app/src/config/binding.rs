//! Chooses where a node listens if neither `bind_addr` nor `listeners` says so. Pure.
//!
//! A node serves other machines only when a setting asks for that: by advertising a host that is
//! not loopback, or by looking for nodes that may be elsewhere. It resolves no name, so the choice
//! never changes with DNS. `admin_addr` and its like move only their own port.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use shards::config::Method;

use super::{listeners, Config, Mistake, Origin, Resolver, Value};

/// Replaces the default. The container image sets it, since a published port never reaches loopback.
pub(crate) const DEFAULT_VARIABLE: &str = "CHRONIK_DEFAULT_BIND_ADDR";

const KEY: &str = "bind_addr";
const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

type Values = [(&'static str, Option<Value>, Origin)];

impl Resolver {
    pub(super) fn choose_bind_addr(&mut self, config: &mut Config, values: &mut Values) {
        if entry(values, KEY).2 != Origin::Default || !config.security.listeners_text.is_empty() {
            return;
        }
        let is_host_name = entry(values, "advertised_addr").2 == Origin::Member;
        let why = match (self.installed_default(), local_hosts(config, is_host_name)) {
            (Some(address), _) => {
                config.broker.bind_addr = address;
                format!("environment {DEFAULT_VARIABLE}")
            }
            (None, None) => {
                config.broker.bind_addr = Ipv4Addr::UNSPECIFIED.into();
                "default with an advertised host or in a cluster".to_owned()
            }
            (None, Some(hosts)) => {
                if is_host_name {
                    // The machine's name may have an address on which the node does not listen.
                    config.broker.advertised_addr = Some("localhost".to_owned());
                    entry(values, "advertised_addr").1 = Some(Value::Text("localhost".to_owned()));
                }
                bind_loopback(config, &hosts);
                "default, for this machine only; 0.0.0.0 serves others too".to_owned()
            }
        };
        *entry(values, KEY) =
            (KEY, Some(Value::Text(config.broker.bind_addr.to_string())), Origin::Host(why));
    }

    fn installed_default(&mut self) -> Option<IpAddr> {
        let text = self.environment.get(DEFAULT_VARIABLE).filter(|it| !it.is_empty())?;
        let mistake = |_| {
            self.mistakes.push(Mistake::Illegal {
                origin: format!("environment {DEFAULT_VARIABLE}"),
                name: KEY.to_owned(),
                message: format!("{text:?} is not an IP address, such as 0.0.0.0"),
            });
        };
        text.parse().map_err(mistake).ok()
    }
}

fn entry<'a>(values: &'a mut Values, name: &str) -> &'a mut (&'static str, Option<Value>, Origin) {
    values.iter_mut().find(|it| it.0 == name).expect("it is an option")
}

/// The hosts that this node advertises, if no setting leads to another machine.
fn local_hosts(config: &Config, is_host_name: bool) -> Option<Vec<String>> {
    let endpoints =
        listeners::entries(&config.security.advertised_text).flat_map(listeners::endpoint);
    let mut own = Vec::from_iter(endpoints.map(|(_, host, _)| host.to_owned()));
    own.extend(config.broker.advertised_addr.clone().filter(|_| !is_host_name));
    let mut others = Vec::new();
    if let Some(cluster) = config.cluster() {
        own.extend(config.own_peer().filter(|_| !config.peers.is_empty()).map(|it| it.host));
        others.extend(config.peers.iter().map(|it| it.host.clone()));
        others.extend(config.gossip_bind.map(|it| it.ip().to_string()));
        let searched = match cluster.discovery.map(|it| it.method) {
            Some(Method::Addresses(addresses) | Method::AddressesOrGossip { addresses, .. }) => {
                addresses
            }
            Some(Method::Dns { .. } | Method::Provider { .. } | Method::Enrolment(_)) => {
                return None
            }
            Some(Method::Gossip(_)) | None => Vec::new(),
        };
        let addresses = searched.iter().chain(&config.join).chain(&config.gossip_join);
        others.extend(addresses.map(|it| host_of(it).to_owned()));
        // Any machine may join a node that names no address at all.
        if own.is_empty() && others.is_empty() {
            return None;
        }
    }
    own.iter().chain(&others).all(|it| is_loopback(it)).then_some(own)
}

/// The first advertised IP address becomes `bind_addr`, because gossip has only one socket.
fn bind_loopback(config: &mut Config, hosts: &[String]) {
    let mut all = Vec::new();
    for address in hosts.iter().filter_map(|it| address_in(it)).chain(LOOPBACK) {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    config.broker.bind_addr = all.remove(0);
    (config.broker.more_bind_addrs, config.is_local_by_default) = (all, true);
}

/// Whether a name or an IP address means this machine, wherever it is read (RFC 6761).
pub(super) fn is_loopback(host: &str) -> bool {
    let last_label = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    last_label.eq_ignore_ascii_case("localhost")
        || address_in(host).is_some_and(|it| it.is_loopback())
}

fn address_in(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok().map(|it: IpAddr| it.to_canonical())
}

/// Of `HOST:PORT`.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim()
}

#[cfg(test)]
mod tests {
    use super::DEFAULT_VARIABLE;
    use crate::config::{resolve, Config, Mistake, Sources};

    fn with(settings: &str, installed: &str) -> Result<Config, Vec<Mistake>> {
        let flags = settings.split_whitespace().filter_map(|it| it.split_once('='));
        let sources = Sources {
            flags: flags.map(|(name, text)| (name.to_owned(), text.to_owned())).collect(),
            environment: [(DEFAULT_VARIABLE.to_owned(), installed.to_owned())].into(),
            host: "node7".to_owned(),
            ..Sources::default()
        };
        resolve(&sources).map(|it| it.config)
    }

    fn bound(settings: &str, installed: &str) -> String {
        let config = with(settings, installed).unwrap_or_else(|it| panic!("{settings}: {it:?}"));
        let all = [config.broker.bind_addr].into_iter().chain(config.broker.more_bind_addrs);
        Vec::from_iter(all.map(|it| it.to_string())).join(" ")
    }

    #[test]
    fn a_node_stays_on_loopback_while_no_setting_leads_elsewhere() {
        for settings in [
            "",
            "kafka_port=1 admin_port=2 metrics_port=3 metrics_addr=0.0.0.0",
            "advertised_addr=localhost",
            "advertised_addr=Kafka.LocalHost.",
            "advertised_listeners=PLAINTEXT://127.0.0.1:9092",
            "peers=1@localhost:9192,2@127.0.0.1:9292,3@[::1]:9392 node_id=1",
            "peers=1@a:9092,2@b:9092 enabled=false",
            "join=localhost:9093,[::1]:9193,127.0.0.1",
            "retry_join=localhost:9093,127.0.0.1:9193 bootstrap_expect=3",
            "gossip.bind=127.0.0.1:7947 gossip.join=localhost bootstrap_expect=3",
            "bootstrap=true advertised_addr=localhost",
        ] {
            assert_eq!(bound(settings, ""), "127.0.0.1 ::1", "{settings}");
        }
        assert_eq!(bound("advertised_addr=127.0.0.5", ""), "127.0.0.5 127.0.0.1 ::1");
        assert_eq!(bound("peers=1@[::1]:9192,2@[::1]:9292 node_id=2", ""), "::1 127.0.0.1");
    }

    #[test]
    fn a_host_or_a_search_for_nodes_opens_the_ports() {
        for settings in [
            "advertised_addr=kafka.example",
            "advertised_addr=localhost.example",
            "advertised_listeners=PLAINTEXT://:9092",
            "listeners=PLAINTEXT://:9092 advertised_addr=localhost",
            "bootstrap=true",
            "bootstrap=manual",
            "join=node1",
            "join=localhost,10.0.0.1",
            "join=localhost advertised_addr=node7",
            "join=node1 advertised_addr=localhost",
            "peers=1@localhost:9092,2@b:9092 node_id=1",
            "retry_join=localhost:9093,node1:9093 bootstrap_expect=3",
            "gossip.bind=0.0.0.0:7946 gossip.join=localhost bootstrap_expect=3",
            "discovery_srv=chronik.example",
            "discovery=http://localhost:2379/v2/keys/a",
        ] {
            assert_eq!(bound(settings, ""), "0.0.0.0", "{settings}");
        }
    }

    #[test]
    fn a_node_on_loopback_does_not_advertise_the_name_of_its_machine() {
        let advertised =
            |settings, installed| with(settings, installed).unwrap().broker.advertised_addr;
        assert_eq!(advertised("join=localhost", "").unwrap(), "localhost");
        assert_eq!(advertised("join=localhost bind_addr=0.0.0.0", "").unwrap(), "node7");
        assert_eq!(advertised("join=localhost", "0.0.0.0").unwrap(), "node7");
    }

    #[test]
    fn an_installation_changes_only_the_default() {
        assert_eq!(bound("advertised_addr=localhost", "0.0.0.0"), "0.0.0.0");
        assert_eq!(bound("bind_addr=127.0.0.1", "0.0.0.0"), "127.0.0.1");
        assert_eq!(bound("listeners=PLAINTEXT://10.0.0.1:1", "0.0.0.0"), "10.0.0.1");
        assert!(with("", "all").unwrap_err()[0].to_string().contains(DEFAULT_VARIABLE));
    }
}
