//! How the list of peers is written: `[[peers]]` tables in the file, one text everywhere else.
//!
//! ```text
//! [[peers]]                            1@node1.example.com:9092:9093,2@node2.example.com:9092
//! id = 1
//! addr = "node1.example.com:9092"
//! raft_port = 9093
//! ```
//! Only the form of single entries is checked here; `cluster` checks what they say together.

use shards::config::PeerOptions;
use shards::metadata::NodeId;
use shards::nodes::raft_address;

use super::file::{Setting, Written};

/// What `--peers` and `CHRONIK_PEERS` take.
pub(crate) const FORM: &str =
    "ID@HOST:PORT, ID@HOST:PORT:RAFT_PORT or ID@HOST::RAFT_PORT, separated by commas";

/// Reads the text form.
pub(crate) fn parse(text: &str) -> Option<Vec<PeerOptions>> {
    let peer = |entry: &str| {
        let (id, address) = entry.trim().split_once('@')?;
        let (host, ports) = host_and_rest(address)?;
        let (kafka_port, raft_port) = match ports.split_once(':') {
            Some(("", raft)) => (0, port(raft)?),
            Some((kafka, raft)) => (port(kafka)?, port(raft)?),
            None => (port(ports)?, port(ports)?.checked_add(1)?),
        };
        let node = NodeId(id.trim().parse::<u8>().ok()?.into());
        Some(PeerOptions { node, host: host.to_owned(), kafka_port, raft_port })
    };
    text.split(',').map(peer).collect()
}

/// The text form; the Raft port is left out where it is the usual one.
pub(crate) fn text(peers: &[PeerOptions]) -> String {
    let entry = |peer: &PeerOptions| {
        let PeerOptions { node, host, kafka_port, raft_port } = peer;
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        match kafka_port.checked_add(1) == Some(*raft_port) {
            _ if *kafka_port == 0 => format!("{node}@{host}::{raft_port}"),
            true => format!("{node}@{host}:{kafka_port}"),
            false => format!("{node}@{host}:{kafka_port}:{raft_port}"),
        }
    };
    peers.iter().map(entry).collect::<Vec<_>>().join(",")
}

/// Reads addresses, and adds the usual port to those without one.
pub(crate) fn addresses(text: &str, usual: u16) -> Option<String> {
    let address = |entry: &str| {
        let entry = entry.trim();
        if super::value::is_host(entry) {
            return Some(raft_address(entry, usual));
        }
        let (_, number) = host_and_rest(entry)?;
        port(number).map(|_| entry.to_owned())
    };
    let addresses: Option<Vec<String>> = text.split(',').map(address).collect();
    addresses.map(|addresses| addresses.join(","))
}

/// The value of a flag that is given twice: the addresses of both. `true`, the flag alone, adds nothing.
pub(crate) fn both(first: &str, second: &str) -> Result<String, &'static str> {
    match (first, second) {
        ("true", other) | (other, "true") => Ok(other.to_owned()),
        _ if first.contains('=') || second.contains('=') => Err(
            "a provider cannot be combined with addresses or another provider; keep one of them",
        ),
        _ => Ok(format!("{first},{second}")),
    }
}

/// What is wrong in a table of the file, and in which line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableError {
    pub line: usize,
    pub message: String,
}

/// Reads the `[[peers]]` tables of the file, each with its own line.
pub(crate) fn of_tables(
    tables: &[(usize, Vec<Setting>)],
) -> Result<Vec<PeerOptions>, Vec<TableError>> {
    let (mut peers, mut errors) = (Vec::new(), Vec::new());
    for (line, fields) in tables {
        match of_table(*line, fields) {
            Ok(peer) => peers.push(peer),
            Err(error) => errors.push(error),
        }
    }
    match errors.is_empty() {
        true => Ok(peers),
        false => Err(errors),
    }
}

fn of_table(line: usize, fields: &[Setting]) -> Result<PeerOptions, TableError> {
    let (mut id, mut address, mut raft) = (None, None, None);
    for field in fields {
        let wrong = |legal: &str| {
            let message = format!("`{}` must be {legal}", field.key);
            TableError { line: field.line, message }
        };
        let text = match &field.written {
            Written::Text(text) => text.as_str(),
            _ => "",
        };
        match field.key.as_str() {
            "id" => {
                let number = text.parse::<u8>().map_err(|_| wrong("an integer from 0 to 255"))?;
                id = Some(NodeId(number.into()));
            }
            "addr" => {
                let found = host_and_rest(text).and_then(|(host, rest)| Some((host, port(rest)?)));
                let legal = "a host and the Kafka port, such as \"node1.example.com:9092\"";
                address = Some(found.ok_or_else(|| wrong(legal))?);
            }
            "raft_port" => {
                raft = Some(port(text).ok_or_else(|| wrong("an integer from 1 to 65535"))?);
            }
            unknown => {
                let message = format!(
                    "`{unknown}` is unknown; a peer has id, addr and raft_port, and other settings \
                     stand above the first [[peers]]"
                );
                return Err(TableError { line: field.line, message });
            }
        }
    }
    let error = |message: &str| TableError { line, message: message.to_owned() };
    let node = id.ok_or_else(|| error("this peer needs an `id` from 0 to 255"))?;
    let (host, kafka_port) = address
        .ok_or_else(|| error("this peer needs an `addr`, such as \"node1.example.com:9092\""))?;
    let raft_port = raft.or(kafka_port.checked_add(1));
    let raft_port = raft_port.ok_or_else(|| error("this peer needs a `raft_port`"))?;
    Ok(PeerOptions { node, host: host.to_owned(), kafka_port, raft_port })
}

/// Splits `HOST:…`; an IPv6 address stands in brackets.
fn host_and_rest(text: &str) -> Option<(&str, &str)> {
    let (host, rest) = match text.trim().strip_prefix('[') {
        Some(text) => text.split_once("]:")?,
        None => text.trim().split_once(':')?,
    };
    super::value::is_host(host).then_some((host, rest))
}

fn port(text: &str) -> Option<u16> {
    text.trim().parse().ok().filter(|port| *port > 0)
}

#[cfg(test)]
mod tests {
    use shards::nodes::RAFT_PORT;

    use super::*;

    fn peer(node: i32, host: &str, kafka_port: u16, raft_port: u16) -> PeerOptions {
        PeerOptions { node: NodeId(node), host: host.to_owned(), kafka_port, raft_port }
    }

    #[test]
    fn the_text_form_is_read_as_it_is_written() {
        let peers = [peer(1, "a", 9092, 9093), peer(0, "::1", 9092, 7000), peer(255, "c.d", 1, 2)];
        let written = "1@a:9092,0@[::1]:9092:7000,255@c.d:1";
        assert_eq!(text(&peers), written);
        assert_eq!(parse(written).as_deref(), Some(peers.as_slice()));
        assert_eq!(text(&parse("1@[::1]::9093").unwrap()), "1@[::1]::9093");
        assert_eq!(parse(" 1@a:9092:9093 "), Some(vec![peer(1, "a", 9092, 9093)]));
    }

    #[test]
    fn a_raft_address_may_lack_its_port() {
        let read = |text: &str| addresses(text, RAFT_PORT);
        assert_eq!(read("a, b:7000").as_deref(), Some("a:9093,b:7000"));
        assert_eq!(read("::1,[::1]:7000").as_deref(), Some("[::1]:9093,[::1]:7000"));
        for text in ["", "a,", "a:0", "a:b", "http://a:9093"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn malformed_entries_are_refused() {
        for text in [
            "",
            "a:9092",
            "1@a",
            "1@:9092",
            "256@a:9092",
            "1@a:0",
            "1@a:65535",
            "1@::1:9092",
            "1@a:9092,",
            "1@a:1:2:3",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
