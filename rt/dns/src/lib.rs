//! Looks up service records with hickory-resolver, on a thread that may block. Nothing is cached here: whoever
//! asks decides when to ask again.
//!
//! The resolver needs tokio, which `rt` itself does not use.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::rr::RData;
use hickory_resolver::TokioResolver;

/// How long missing records are taken to be missing if the server does not say.
const MISSING: Duration = Duration::from_secs(1);
/// A server that does not respond in time is asked again, or another one.
const RESPONSE_LIMIT: Duration = Duration::from_secs(1);

/// The host and the port of each record, and for how long the response holds.
pub type Records = (Vec<(String, u16)>, Duration);

/// Asks `server`, or those in /etc/resolv.conf.
pub fn look_up(name: &str, server: Option<SocketAddr>) -> io::Result<Records> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let resolver = resolver(server).map_err(io::Error::other)?;
        let lookup = match resolver.srv_lookup(name).await {
            Ok(lookup) => lookup,
            Err(NetError::Dns(DnsError::NoRecordsFound(missing))) => {
                let ttl = missing.negative_ttl.map(|secs| Duration::from_secs(secs.into()));
                return Ok((Vec::new(), ttl.unwrap_or(MISSING)));
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        let mut services = Vec::new();
        for record in lookup.answers() {
            let RData::SRV(service) = &record.data else { continue };
            let mut host = service.target.to_ascii();
            if server.is_some() {
                // This machine may not know the names that the server has.
                let addresses = resolver.lookup_ip(host.as_str()).await;
                let first = addresses.ok().and_then(|addresses| addresses.iter().next());
                host = first.map_or(host, |address| address.to_string());
            }
            services.push((host, service.port));
        }
        let ttl = lookup.valid_until().saturating_duration_since(Instant::now());
        Ok((services, ttl))
    })
}

fn resolver(server: Option<SocketAddr>) -> Result<TokioResolver, NetError> {
    let mut builder = match server {
        None => TokioResolver::builder_tokio()?,
        Some(server) => {
            let config = ResolverConfig::from_parts(None, Vec::new(), vec![name_server(server)]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        }
    };
    let options = builder.options_mut();
    options.timeout = RESPONSE_LIMIT;
    // Without it some servers, such as Consul's, respond with a few of the records, and do not say so.
    options.edns0 = true;
    builder.build()
}

fn name_server(server: SocketAddr) -> NameServerConfig {
    let at_port = |mut connection: ConnectionConfig| {
        connection.port = server.port();
        connection
    };
    let connections = vec![at_port(ConnectionConfig::udp()), at_port(ConnectionConfig::tcp())];
    NameServerConfig::new(server.ip(), true, connections)
}
