//! The id of a member of a cluster whose settings give none.
//!
//! It is that of the data directory. A new node first tries one that follows from its name or address, so that it
//! finds its place again after the loss of its disk. If another node has that id, it draws others until the cluster
//! takes one. Runs on the main thread, while no shard runs.

use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, ToSocketAddrs};

use super::Config;

/// Nodes at one address differ in their Kafka ports.
const USUAL_PORT: u16 = 9092;

impl Config {
    /// Gives this node an id if it lacks one, and returns a sentence that says why it is this one. `stored` is the
    /// id in the data directory. May wait for DNS.
    pub(crate) fn choose_node_id(&mut self, stored: Option<i32>) -> Option<String> {
        let name = self.broker.advertised_addr.as_deref().filter(|_| self.lacks_node_id)?;
        let port = self.broker.advertised_port.unwrap_or(self.broker.kafka_port);
        let (id, source) = match stored {
            Some(id) => (id, "its data directory".to_owned()),
            None => derive(name, port, || address_of(name, self.broker.bind_addr)),
        };
        self.node_id = id;
        Some(format!("node_id is not set: this is node {id}, which follows from {source}"))
    }
}

/// Any id from 1 on but this one. Two nodes with the same id must not both take the same next one.
pub(crate) fn another_node_id(taken: i32) -> i32 {
    let draw = || (RandomState::new().hash_one(taken) % 255 + 1) as i32;
    std::iter::repeat_with(draw).find(|id| *id != taken).expect("it draws for ever")
}

/// The id, and what it follows from.
fn derive(name: &str, port: u16, address: impl FnOnce() -> Option<IpAddr>) -> (i32, String) {
    if let Some(number) = number_in(name) {
        return (number.into(), format!("the number in its name, {name}"));
    }
    let (byte, source) = match address() {
        Some(address @ IpAddr::V4(v4)) => (v4.octets()[3], format!("its address, {address}")),
        Some(address @ IpAddr::V6(v6)) => (v6.octets()[15], format!("its address, {address}")),
        None => (rt::crc32c_append(0, name.as_bytes()) as u8, format!("its name, {name}")),
    };
    match port.wrapping_sub(USUAL_PORT) {
        0 => (byte.into(), source),
        offset => (byte.wrapping_add(offset as u8).into(), format!("{source}, and port {port}")),
    }
}

/// The number at the end of a host's own label, as in `node2.example.com`.
fn number_in(name: &str) -> Option<u8> {
    let label = name.split('.').next().filter(|_| name.parse::<IpAddr>().is_err())?;
    // The random name of a container.
    if label.len() == 12 && label.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    label[label.trim_end_matches(|it: char| it.is_ascii_digit()).len()..].parse().ok()
}

/// An address that tells this machine from others.
fn address_of(name: &str, bind: IpAddr) -> Option<IpAddr> {
    let bound = Some(bind).filter(|it| !it.is_unspecified());
    name.parse().ok().or(bound).or_else(|| {
        // Many machines give their own name one of these.
        let is_common = |address: &IpAddr| match address {
            IpAddr::V4(v4) => matches!(v4.octets(), [127, 0, 0 | 1, 1]),
            IpAddr::V6(v6) => v6.is_loopback() || v6.is_unicast_link_local(),
        };
        (name, 0).to_socket_addrs().ok()?.map(|it| it.ip()).filter(|it| !is_common(it)).min()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{resolve, Sources};

    #[test]
    fn the_id_is_the_number_in_the_name_or_else_the_end_of_the_address() {
        for (name, port, id) in [
            ("node2", 9092, 2),
            ("kafka-03.dc1.example.com", 19092, 3),
            ("ip-10-0-1-23", 9092, 23),
            ("node256", 9092, 77),
            ("3fa85f645a17", 9092, 77),
            ("alpha.dc1", 9092, 77),
            ("10.0.0.77", 9092, 77),
            ("10.0.0.77", 9094, 79),
        ] {
            assert_eq!(derive(name, port, || "10.0.0.77".parse().ok()).0, id, "{name}");
        }
        assert_ne!(derive("alpha", 9092, || None).0, derive("beta", 9092, || None).0);
    }

    #[test]
    fn the_setting_comes_first_and_then_the_data_directory() {
        let chosen = |flags: &[(&str, &str)], stored| {
            let flags = flags.iter().map(|(name, text)| (name.to_string(), text.to_string()));
            let sources =
                Sources { flags: flags.collect(), host: "node2".into(), ..Sources::default() };
            let mut config = resolve(&sources).unwrap().config;
            config.choose_node_id(stored);
            config.node_id
        };
        assert_eq!(chosen(&[("join", "a")], None), 2);
        assert_eq!(chosen(&[("join", "a"), ("advertised_addr", "fd00::9")], None), 9);
        assert_eq!(chosen(&[("join", "a")], Some(7)), 7);
        assert_eq!(chosen(&[("join", "a"), ("node_id", "4")], Some(7)), 4);
        assert_eq!(chosen(&[("bootstrap", "true")], None), 1);
        assert_eq!(chosen(&[], None), 1);
    }
}
