//! Reserves the ports of this broker before any shard listens on them.
//!
//! Every shard listens on the same port with SO_REUSEPORT, so a second broker that was started by
//! mistake would silently share it. Therefore the port is first bound *without* SO_REUSEPORT, which
//! fails if another process uses it. Then this socket gets the option and never listens, so that
//! the shards can bind the port while the claim reserves it.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

use crate::config::Config;
use crate::failure::{Exit, Failure};

/// How long the claim waits for a port in use. After a process that used io_uring was killed, the
/// kernel closes its sockets with a delay, so an immediate restart would find the port in use.
const TIMEOUT: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 3_000 });
const PAUSE: Duration = Duration::from_millis(10);

/// What a port is for, which decides where an operator changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    Kafka,
    Raft,
    Admin,
    Metrics,
    SchemaRegistry,
}

impl Use {
    fn change(self) -> &'static str {
        match self {
            Use::Kafka => "choose another port with --kafka-port, or in listeners",
            Use::Admin => "choose another admin_port",
            Use::Metrics => "choose another metrics_port",
            Use::SchemaRegistry => "choose another schema_registry_port",
            Use::Raft => {
                "choose another raft_port for this node in [[peers]], on every node; without such a \
                 list, set raft.port"
            }
        }
    }
}

/// A reserved port. Dropped when every shard listens.
#[derive(Debug)]
pub(crate) struct PortClaim {
    sockets: Vec<Socket>,
    address: SocketAddr,
}

impl PortClaim {
    /// Reserves a port of this node, on all of its addresses.
    pub(crate) fn of(
        config: &Config,
        address: SocketAddr,
        purpose: Use,
    ) -> Result<PortClaim, Failure> {
        let mut claim = PortClaim::new(address.ip(), address.port(), purpose)?;
        for &ip in
            config.broker.more_bind_addrs.iter().filter(|_| address.ip() == config.broker.bind_addr)
        {
            claim.sockets.extend(PortClaim::new(ip, claim.address.port(), purpose)?.sockets);
        }
        Ok(claim)
    }

    /// Reserves `port` (0: any free one) on `bind`. The wildcard 0.0.0.0 includes IPv6 if this
    /// machine supports it.
    fn new(bind: IpAddr, port: u16, purpose: Use) -> Result<PortClaim, Failure> {
        let plain = SocketAddr::new(bind, port);
        let wanted = SocketAddr::new(dual_stack(bind), port);
        let deadline = Instant::now() + TIMEOUT;
        let claimed = loop {
            match claim(wanted) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    if Instant::now() >= deadline {
                        break Err(error);
                    }
                    std::thread::sleep(PAUSE);
                }
                claimed => break claimed,
            }
        };
        let (socket, address) = claimed.map_err(|error| refused(plain, purpose, &error))?;
        Ok(PortClaim { sockets: vec![socket], address })
    }

    /// The address that the shards must bind: the reserved port, on `[::]` if it is dual-stack.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Fails if two listeners would need the same port.
pub(super) fn check_distinct(config: &Config) -> Result<(), Failure> {
    let all = tcp_addresses(config);
    for (place, &(address, purpose)) in all.iter().enumerate() {
        let (ip, port) = (address.ip(), address.port());
        let overlaps = |other: IpAddr| other == ip || other.is_unspecified() || ip.is_unspecified();
        if port != 0 && all[..place].iter().any(|(it, _)| it.port() == port && overlaps(it.ip())) {
            let message = format!("the configuration uses port {port} twice");
            return Err(Failure::new(Exit::Machine, message).hint(purpose.change()));
        }
    }
    Ok(())
}

fn tcp_addresses(config: &Config) -> Vec<(SocketAddr, Use)> {
    let mut all =
        vec![(SocketAddr::new(config.broker.bind_addr, config.broker.kafka_port), Use::Kafka)];
    all.extend(config.security.listeners.iter().skip(1).map(|it| (it.bind, Use::Kafka)));
    all.extend(config.own_peer().map(|it| ((config.raft_ip(), it.raft_port).into(), Use::Raft)));
    all.extend(http_ports(config));
    all
}

/// Fails if an address does not belong to this host. It binds no configured port.
pub(super) fn check_addresses(config: &Config) -> Result<(), Failure> {
    for (address, purpose) in tcp_addresses(config) {
        claim(SocketAddr::new(address.ip(), 0))
            .map_err(|error| refused(address, purpose, &error))?;
    }
    let Some(gossip) = config.gossip_bind.filter(|_| config.own_peer().is_some()) else {
        return Ok(());
    };
    claim(SocketAddr::new(gossip.ip(), 0)).map(drop).map_err(|error| {
        Failure::new(
            Exit::Machine,
            bootstrap::FormationError::GossipPort(gossip, error).to_string(),
        )
    })
}

/// The configured ports that serve only HTTP.
pub(super) fn http_ports(config: &Config) -> impl Iterator<Item = (SocketAddr, Use)> + use<> {
    let all = [
        (config.admin_ip(), config.broker.admin_port, Use::Admin),
        (config.metrics_ip(), config.broker.metrics_port, Use::Metrics),
        (config.schema_registry_ip(), config.schema_registry_port, Use::SchemaRegistry),
    ];
    all.into_iter().filter_map(|(ip, port, purpose)| Some((SocketAddr::new(ip, port?), purpose)))
}

/// The address to bind, so that a wildcard includes IPv6 if this machine supports it.
pub(crate) fn dual_stack(ip: IpAddr) -> IpAddr {
    match ip.is_unspecified() && has_ipv6() {
        true => Ipv6Addr::UNSPECIFIED.into(),
        false => ip,
    }
}

/// Whether this machine supports IPv6. Containers often disable it.
fn has_ipv6() -> bool {
    is_own(Ipv6Addr::UNSPECIFIED.into())
}

/// Whether this machine has an address.
pub(super) fn is_own(ip: IpAddr) -> bool {
    claim(SocketAddr::new(ip, 0)).is_ok()
}

fn claim(address: SocketAddr) -> io::Result<(Socket, SocketAddr)> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    // Connections of an earlier broker in TIME_WAIT must not keep this one from starting.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    // Without this listen, a second claim could still succeed: with SO_REUSEADDR alone, two sockets
    // can bind the same port if neither listens.
    socket.listen(1)?;
    let bound = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    drop(socket);
    let socket = Socket::new(Domain::for_address(bound), Type::STREAM, None)?;
    if bound.is_ipv6() {
        socket.set_only_v6(!bound.ip().is_unspecified())?;
    }
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.bind(&bound.into())?;
    Ok((socket, bound))
}

fn refused(address: SocketAddr, purpose: Use, error: &io::Error) -> Failure {
    let failure = Failure::new(Exit::Machine, format!("cannot listen on {address}: {error}"));
    match error.kind() {
        io::ErrorKind::AddrInUse => failure.hint(format!(
            "another process uses port {}; stop it, or {}",
            address.port(),
            purpose.change()
        )),
        io::ErrorKind::AddrNotAvailable => {
            failure.hint("--bind-addr must be an address of this machine, or 0.0.0.0 for all")
        }
        io::ErrorKind::PermissionDenied => {
            failure.hint("ports below 1024 need CAP_NET_BIND_SERVICE; choose another port")
        }
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    /// Listens like a shard.
    fn shard(address: SocketAddr) -> Socket {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.set_reuse_port(true).unwrap();
        socket.bind(&address.into()).unwrap();
        socket.listen(16).unwrap();
        socket
    }

    #[test]
    fn shards_share_a_claimed_port_and_a_second_broker_is_refused() {
        let claim = PortClaim::new(LOOPBACK, 0, Use::Kafka).unwrap();
        let address = claim.address();
        assert_ne!(address.port(), 0);
        let _shards = [shard(address), shard(address)];
        drop(claim);
        let refused = PortClaim::new(LOOPBACK, address.port(), Use::Kafka).unwrap_err();
        assert_eq!(refused.exit, Exit::Machine);
        assert!(refused.to_string().contains("--kafka-port"), "{refused}");
        let refused = PortClaim::new(LOOPBACK, address.port(), Use::Raft).unwrap_err();
        assert!(refused.to_string().contains("another raft_port"), "{refused}");
    }

    #[test]
    fn the_wildcard_accepts_ipv4_and_ipv6() {
        let claim = PortClaim::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0, Use::Kafka).unwrap();
        let _shard = shard_dual(claim.address());
        let port = claim.address().port();
        drop(claim);
        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        if has_ipv6() {
            std::net::TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
        }
    }

    fn shard_dual(address: SocketAddr) -> Socket {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None).unwrap();
        if address.is_ipv6() {
            socket.set_only_v6(false).unwrap();
        }
        socket.set_reuse_port(true).unwrap();
        socket.bind(&address.into()).unwrap();
        socket.listen(16).unwrap();
        socket
    }

    #[test]
    fn an_address_of_another_machine_is_refused_with_a_hint() {
        let refused = PortClaim::new("192.0.2.1".parse().unwrap(), 0, Use::Kafka).unwrap_err();
        assert!(refused.to_string().contains("--bind-addr"), "{refused}");
    }
}
