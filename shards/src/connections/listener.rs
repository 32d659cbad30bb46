//! Accepts client connections and gives each to the shard that has the fewest.
//!
//! Every shard listens on the Kafka port (SO_REUSEPORT). The kernel spreads connections by a hash,
//! which for a handful of long-lived clients is far from even; so the shard that accepts a
//! connection hands the socket over to the one with the fewest. [`ConnectionCounts`] decides
//! whether a connection is allowed. Later a connection may move again, to the shard of its
//! partitions ([`net::Moving`]).

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rt::{AcceptedStream, ListenOptions, Listener, Shard};

use crate::api::quotas;
use crate::config::{ConnectionRefusal, ListenerOptions, Options};
use crate::connections::dispatch::Service;
use crate::connections::http_port::HttpPort;
use crate::connections::limits::{Admitted, ConnectionCounts};
use crate::connections::metrics_port::{self, MetricsOnly};
use crate::connections::refusal_log::RefusalLog;
use crate::connections::users;
use crate::shard::health::{Failures, Operation};
use crate::shard::Broker;

/// The pause after a failed accept, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that are slow to authenticate take at most a quarter of `max.connections`, and at most this many on a node.
const SLOW_LOGINS_DIVISOR: u32 = 4;
const SLOW_LOGINS_MAX: u32 = 1024;

/// Binds a port for Kafka or HTTP.
pub(super) fn listen(
    shard: &Shard,
    options: &Options,
    addr: SocketAddr,
    reuse_port: bool,
) -> io::Result<Listener> {
    let port = ListenOptions { reuse_port, ..ListenOptions::new(addr) };
    shard.listen_on_all(port, options.more_addrs(addr))
}

/// Binds this shard's listeners and accepts on them until the broker stops.
pub fn open(broker: &Broker) -> io::Result<()> {
    bind(broker, broker.options().kafka_port)
}

pub(crate) fn bind(broker: &Broker, kafka_port: u16) -> io::Result<()> {
    broker.set_port(kafka_port);
    for mut options in broker.options().listeners() {
        if broker.options().security.listeners.is_empty() {
            options.advertised_port = broker.options().advertised_port.unwrap_or(kafka_port);
            options.bind.set_port(kafka_port);
        }
        let listener = listen(broker.shard(), broker.options(), options.bind, true)?;
        broker.shard().spawn(accept(broker.clone(), listener, Arc::new(options))).detach();
    }
    Ok(())
}

/// Binds the admin port, on this shard, and returns its number.
pub fn open_admin(broker: &Broker, port: u16) -> io::Result<u16> {
    let (options, service) = (broker.options(), Rc::new(Service::new(broker.clone())));
    open_http(broker, options.admin_listener(port), options.admin_connections_max, service)
}

/// The same for the metrics port.
pub fn open_metrics(broker: &Broker, port: u16) -> io::Result<u16> {
    let service = Rc::new(MetricsOnly(Rc::new(Service::new(broker.clone()))));
    let listener = broker.options().metrics_listener(port);
    open_http(broker, listener, metrics_port::CONNECTIONS_MAX, service)
}

/// The same for the HTTP port of a feature, which has the admin port's TLS.
pub fn open_of_feature(
    broker: &Broker,
    (name, address): (&str, SocketAddr),
    connections_max: usize,
    service: Rc<dyn net::Service>,
) -> io::Result<u16> {
    let demands =
        net::listener::Listener { name: name.into(), ..broker.options().admin_listener(0).1 };
    open_http(broker, (address, demands), connections_max, service)
}

fn open_http(
    broker: &Broker,
    (addr, demands): (SocketAddr, net::listener::Listener),
    connections_max: usize,
    service: Rc<dyn net::Service>,
) -> io::Result<u16> {
    let listener = listen(broker.shard(), broker.options(), addr, false)?;
    let bound = listener.local_addr().port();
    let port = HttpPort::new(broker.shard(), demands.name.clone(), connections_max);
    let accepting = accept_http(broker.clone(), listener, Rc::new(demands), port, service);
    broker.shard().spawn(accepting).detach();
    Ok(bound)
}

/// Waits for the next connection; returns none when the broker stops.
async fn next_accepted(broker: &Broker, listener: &Listener) -> Option<AcceptedStream> {
    while !broker.shutdown().has_begun() {
        match rt::either(listener.accept(), broker.shutdown().begun()).await {
            rt::Either::Left(Ok(accepted)) => return Some(accepted),
            rt::Either::Left(Err(error)) => {
                tracing::warn!("cannot accept a connection: {error}");
                broker.shard().sleep(ACCEPT_PAUSE).await;
            }
            rt::Either::Right(()) => {}
        }
    }
    None
}

/// The connections end with this task, when the broker stops. They do not count towards
/// `max.connections`, so that a broker at that limit can still be observed.
async fn accept_http(
    broker: Broker,
    listener: Listener,
    demands: Rc<net::listener::Listener>,
    mut port: HttpPort,
    service: Rc<dyn net::Service>,
) {
    while let Some(accepted) = next_accepted(&broker, &listener).await {
        let (broker, demands, peer) = (broker.clone(), demands.clone(), accepted.peer_addr().ip());
        let serve = |service| -> net::LocalFuture<()> {
            Box::pin(async move {
                let (shard, network) = (broker.shard(), broker.network());
                let stream = shard.adopt(accepted);
                net::http::serve_on_listener(&demands, shard, stream, network, service).await;
            })
        };
        port.admit(peer, service.clone(), serve).await;
    }
}

async fn accept(broker: Broker, listener: Listener, options: Arc<ListenerOptions>) {
    let connections = ConnectionCounts::of(&broker);
    let mut told = RefusalLog::default();
    while let Some(accepted) = next_accepted(&broker, &listener).await {
        loop {
            let rate_max = broker.connection_limits().rate_max;
            let delay = connections.creation_delay(broker.shard().now(), rate_max);
            if delay.is_zero() {
                break;
            }
            broker.shard().sleep(delay).await;
        }
        let (here, peer) = (broker.shard().id(), accepted.peer_addr().ip());
        if !quotas::admits_connection(&broker, peer) {
            told.refused(
                peer,
                "its address exceeds its connection_creation_rate",
                broker.shard().now(),
            );
            continue;
        }
        let admitted = match connections.admit(here, peer, &broker.connection_limits()) {
            Ok(admitted) => admitted,
            Err(refusal) => {
                broker.stats().refused_connection(&refusal);
                // The limit of one address affects only the client that exceeds it.
                if matches!(refusal, ConnectionRefusal::Total { .. }) {
                    let reason = refusal.to_string();
                    Failures::failed_on_node(broker.shard(), Operation::Connect, &reason);
                }
                told.refused(peer, refusal, broker.shard().now());
                continue;
            }
        };
        serve_on_its_shard(&broker, options.clone(), Arrival::Accepted(accepted), admitted);
    }
}

/// A connection that no shard serves at the moment.
enum Arrival {
    Accepted(AcceptedStream),
    Moved(Box<net::Moving>),
}

/// Passes a connection to the shard on which it is counted.
fn serve_on_its_shard(
    broker: &Broker,
    listener: Arc<ListenerOptions>,
    arrival: Arrival,
    admitted: Admitted,
) {
    if admitted.shard == broker.shard().id() {
        return serve(broker, listener, arrival, admitted);
    }
    let taken = broker.call(admitted.shard, move |broker| {
        serve(&broker, listener, arrival, admitted);
        std::future::ready(())
    });
    broker.shard().spawn(taken).detach();
}

/// Serves one connection on this shard until it ends or moves.
fn serve(
    broker: &Broker,
    listener: Arc<ListenerOptions>,
    arrival: Arrival,
    mut admitted: Admitted,
) {
    let (demands, service) =
        (users::demands(broker, &listener), Rc::new(Service::new(broker.clone())));
    let (shard, network) = (broker.shard().clone(), broker.network().clone());
    let share = broker.connection_limits().total_max / SLOW_LOGINS_DIVISOR;
    network.allow_slow_logins((share.min(SLOW_LOGINS_MAX) / u32::from(shard.count())) as usize);
    let connection: net::LocalFuture<_> = match arrival {
        Arrival::Accepted(accepted) => {
            let stream = shard.adopt(accepted);
            Box::pin(net::serve_on_listener(demands, shard, stream, network, service))
        }
        Arrival::Moved(moving) => {
            Box::pin(net::serve_moved(demands, shard, moving, network, service))
        }
    };
    let here = broker.clone();
    let served = async move {
        if let rt::Either::Left(Some(moving)) =
            rt::either(connection, here.shutdown().begun()).await
        {
            admitted.move_to(moving.destination());
            serve_on_its_shard(&here, listener, Arrival::Moved(moving), admitted);
        }
    };
    broker.shard().spawn_for_client(served).detach();
}
