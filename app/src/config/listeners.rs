//! Reads `listeners`, `advertised_listeners` and `listener_security_protocol_map`, in Kafka's syntax.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

use shards::metadata::RAFT_ENDPOINT;

use super::security::Security;

const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    /// In capitals.
    pub name: String,
    pub protocol: &'static str,
    pub bind: SocketAddr,
    pub advertised: Option<(String, u16)>,
}

impl Listener {
    pub(crate) fn has_tls(&self) -> bool {
        self.protocol.ends_with("SSL")
    }

    pub(crate) fn has_sasl(&self) -> bool {
        self.protocol.starts_with("SASL")
    }
}

/// Empty if `listeners` is not set. The error is the first mistake.
pub(crate) fn parse(set: &Security) -> Result<Vec<Listener>, String> {
    let mut listeners: Vec<Listener> = Vec::new();
    for entry in entries(&set.listeners_text) {
        let (name, host, port) = endpoint(entry)?;
        let address = match host {
            "" => Ipv4Addr::UNSPECIFIED.into(),
            "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => address_of(host).ok_or_else(|| format!("listeners: the host of `{entry}` has no address; write an IP address there, and the name in advertised_listeners"))?,
        };
        if name == RAFT_ENDPOINT {
            return Err(format!("listeners: the name {name} is reserved; choose another one"));
        }
        if listeners.iter().any(|it| it.name == name || (port != 0 && it.bind.port() == port)) {
            return Err(format!("listeners: give `{entry}` a name and a port of its own"));
        }
        let (protocol, bind) =
            (protocol(&name, &set.protocol_map)?, SocketAddr::new(address, port));
        listeners.push(Listener { name, protocol, bind, advertised: None });
    }
    for entry in entries(&set.advertised_text) {
        let (name, host, port) = endpoint(entry)?;
        if port == 0 || host.parse().is_ok_and(|it: IpAddr| it.is_unspecified()) {
            return Err(format!(
                "advertised_listeners: replace `{entry}` with an address that clients can reach"
            ));
        }
        let listener = listeners.iter_mut().find(|it| it.name == name && it.advertised.is_none());
        let unknown =
            || format!("advertised_listeners: name {name} once here, and once in listeners");
        listener.ok_or_else(unknown)?.advertised = Some((host_or_own(host), port));
    }
    Ok(listeners)
}

/// The listeners of a node that only advertises some: the first at `bind`, and each other one at its advertised port.
pub(crate) fn implied(advertised: &str, bind: SocketAddr) -> String {
    let listener = |(place, (name, _, port)): (usize, (String, &str, u16))| {
        format!(
            "{name}://{}",
            SocketAddr::new(bind.ip(), if place == 0 { bind.port() } else { port })
        )
    };
    let mut endpoints = Vec::from_iter(entries(advertised).flat_map(endpoint));
    endpoints.sort_by_key(|(_, _, port)| *port != bind.port());
    Vec::from_iter(endpoints.into_iter().enumerate().map(listener)).join(",")
}

/// As in Kafka, an advertised listener without a host has the name of the machine.
pub(crate) fn host_or_own(host: &str) -> String {
    match host {
        "" => crate::directory::host_name(),
        _ => host.to_owned(),
    }
}

/// IPv4 comes first, as in Java.
pub(crate) fn address_of(host: &str) -> Option<IpAddr> {
    (host, 0).to_socket_addrs().ok()?.map(|it| it.ip()).min_by_key(IpAddr::is_ipv6)
}

pub(crate) fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

pub(crate) fn endpoint(entry: &str) -> Result<(String, &str, u16), String> {
    let parts = || {
        let (name, address) = entry.split_once("://").filter(|(name, _)| !name.is_empty())?;
        let (host, port) = address.rsplit_once(':')?;
        Some((name.to_ascii_uppercase(), host.trim_matches(['[', ']']), port.parse().ok()?))
    };
    parts().ok_or_else(|| format!("write the listener `{entry}` as NAME://HOST:PORT"))
}

/// The protocols of the listeners in a list, without those that are malformed.
pub(crate) fn protocols(list: &str, map: &str) -> Vec<&'static str> {
    entries(list).flat_map(endpoint).flat_map(|(name, ..)| protocol(&name, map)).collect()
}

pub(crate) fn protocol(name: &str, map: &str) -> Result<&'static str, String> {
    let mut wanted = name;
    for entry in entries(map) {
        let malformed =
            || format!("listener_security_protocol_map: write `{entry}` as NAME:PROTOCOL");
        let (listener, protocol) = entry.split_once(':').ok_or_else(malformed)?;
        if listener.trim().eq_ignore_ascii_case(name) {
            wanted = protocol.trim();
        }
    }
    PROTOCOLS.into_iter().find(|known| known.eq_ignore_ascii_case(wanted)).ok_or_else(|| {
        let known = PROTOCOLS.join(", ");
        format!("add {name}:PROTOCOL to listener_security_protocol_map, with one of {known}")
    })
}
