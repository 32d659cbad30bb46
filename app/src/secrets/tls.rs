//! TLS of the listeners, the HTTP ports and the Raft port, made from the files that the settings name.
//!
//! Each function adds its port to the reloader. An error names the file. Main thread.

use std::path::PathBuf;

use security::tls::{Acceptor, Authorities, ClientAuth, NodeTls, Policy, NODE_NAME};
use security::Reloadable;

use super::port::{Loaded, Port, Renewal, RAFT_PORT};
use super::stores::Stores;
use super::{at, since_1970, Reloader};
use crate::config::{Config, Listener, Security};

/// None if the port has no TLS.
type Opened<T> = Option<Result<Reloadable<T>, String>>;

/// Whether this node accepts the name that the nodes of all clusters once shared.
pub(crate) fn has_shared_name(config: &Config) -> bool {
    let tls = node_tls(config, &mut Reloader::default()).and_then(Result::ok);
    tls.is_some_and(|tls| tls.current().names().iter().any(|name| name == NODE_NAME))
}

/// Reads the files of all ports. Returns their faults and warnings, and a sentence on what expires next.
pub(crate) fn check_tls(config: &Config) -> (Vec<String>, Option<String>) {
    let (set, reloader) = (&config.security, &mut Reloader::default());
    let listeners = set.listeners.iter().map(|it| listener_tls(config, it, reloader));
    let mut ports = Vec::from_iter(listeners);
    ports.extend([admin_tls(set, reloader), metrics_tls(set, reloader)]);
    let of_nodes = node_tls(config, reloader).and_then(Result::err);
    let mut faults =
        Vec::from_iter(ports.into_iter().flatten().filter_map(Result::err).chain(of_nodes));
    if faults.is_empty() {
        report_unused(set, reloader);
    }
    faults.dedup();
    faults.extend(reloader.warnings());
    let expiries = reloader.ports.iter().flat_map(|it| it.loaded.expiries());
    (faults, expiries.min_by_key(|it| it.expires_s).map(|it| it.describe(since_1970().as_secs())))
}

/// Reports the settings that restrict no port. Call it when the reloader has all ports.
pub(super) fn report_unused(set: &Security, reloader: &mut Reloader) {
    let asking = reloader.ports.iter().filter(|it| it.loaded.trusted.is_some());
    let used = Vec::from_iter(asking.flat_map(|it| &it.stores.revocations));
    let all = || set.by_listener.values().chain([set]);
    let lists = all().flat_map(|it| &it.revocations).filter(|it| !used.contains(it));
    let why =
        "ssl_crl_location has no effect, because no port with this file asks for certificates; \
               set ssl_client_auth, or remove it";
    let mut unused = Vec::from_iter(lists.map(|path| at(path, why)));
    // If no listener asks for certificates, the settings have a warning of their own.
    if set.by_listener.values().any(|it| it.client_auth != "none") {
        let is_used =
            |path| reloader.ports.iter().any(|it| it.stores.truststore.as_ref() == Some(path));
        let idle = all().flat_map(|it| &it.truststore).filter(|it| !is_used(it));
        let why =
            "it has no effect, because no listener with this truststore asks for certificates";
        unused.extend(idle.map(|path| at(path, why)));
    }
    let restricts = !(set.protocols.is_empty() && set.cipher_suites.is_empty());
    if restricts && reloader.ports.iter().all(|it| it.name == RAFT_PORT) {
        let why =
            "ssl_enabled_protocols and ssl_cipher_suites have no effect, because no listener or \
                   HTTP port has TLS";
        unused.push(why.into());
    }
    let suites = all().filter_map(|it| Some(it.tls_policy().ok()?.unused_suites().join(", ")));
    let why = |names| {
        format!("ssl_cipher_suites: these are not implemented, or their version of TLS is disabled: {names}")
    };
    unused.extend(suites.filter(|names| !names.is_empty()).map(why));
    reloader.report(move || unused.clone());
}

pub(super) fn listener_tls(
    config: &Config,
    listener: &Listener,
    reloader: &mut Reloader,
) -> Opened<Acceptor> {
    let set = config.security.of(listener);
    let trusted = set.truststore.clone().filter(|_| set.client_auth != "none");
    let stores =
        Stores::of(set, (&set.keystore, &set.key), trusted).filter(|_| listener.has_tls())?;
    let host = listener.advertised.clone().map(|it| it.0).or(config.broker.advertised_addr.clone());
    let mode = match set.client_auth.as_str() {
        "required" => ClientAuth::Required,
        _ => ClientAuth::Requested,
    };
    let name = format!("the listener {}", listener.name);
    let path = stores.certificates.clone();
    let opened = open_acceptor(name, set, stores, mode, reloader);
    if let (Ok(tls), Some(host)) = (opened.clone(), host) {
        let warning =
            format!("clients will refuse {}: add the advertised name {host} to it", path.display());
        let lacks_name = move || !tls.current().keystore.is_valid_for(&host);
        reloader.report(move || Vec::from_iter(lacks_name().then(|| warning.clone())));
    }
    Some(opened)
}

pub(super) fn admin_tls(set: &Security, reloader: &mut Reloader) -> Opened<Acceptor> {
    http_tls("the admin port", set, (&set.admin_keystore, &set.admin_key), reloader)
}

pub(super) fn metrics_tls(set: &Security, reloader: &mut Reloader) -> Opened<Acceptor> {
    http_tls("the metrics port", set, set.metrics_stores(), reloader)
}

fn http_tls(
    name: &str,
    set: &Security,
    own: (&Option<PathBuf>, &Option<PathBuf>),
    reloader: &mut Reloader,
) -> Opened<Acceptor> {
    let stores = Stores::of(set, own, set.admin_truststore.clone())?;
    Some(open_acceptor(name.into(), set, stores, ClientAuth::Requested, reloader))
}

fn open_acceptor(
    name: String,
    set: &Security,
    stores: Stores,
    mode: fn(Authorities) -> ClientAuth,
    reloader: &mut Reloader,
) -> Result<Reloadable<Acceptor>, String> {
    let warning = format!(
        "ssl_cipher_suites: no suite of TLS 1.2 fits the key of {name}, so such clients cannot connect; an RSA key \
         needs one with ECDHE_RSA, and any other key one with ECDHE_ECDSA"
    );
    let policy = set.tls_policy()?;
    let opened = Port::open(name, stores, reloader, acceptor(policy.clone(), mode))?;
    let tls = opened.clone();
    let lacks_suite = move || policy.lacks_suite_for(&tls.current().keystore);
    reloader.report(move || Vec::from_iter(lacks_suite().then(|| warning.clone())));
    Ok(opened)
}

fn acceptor(
    policy: Policy,
    mode: fn(Authorities) -> ClientAuth,
) -> impl Fn(&Loaded, Option<Renewal<'_, Acceptor>>) -> Result<Acceptor, String> {
    move |loaded, _| {
        let clients = loaded.trusted.clone().map_or(ClientAuth::None, mode);
        let policy = policy.clone().revoking(&loaded.revocations);
        Acceptor::new(loaded.keystore.clone(), &clients, &policy).map_err(|it| it.to_string())
    }
}

pub(super) fn node_tls(config: &Config, reloader: &mut Reloader) -> Opened<NodeTls> {
    let set = &config.security;
    let trusted = Some(set.node_truststore.clone()?);
    let stores = Stores::of(set, (&set.node_keystore, &set.node_key), trusted)?;
    let (names, mode) = (set.node_names.clone(), set.node_mode);
    let id = (!config.lacks_node_id).then_some(config.node_id);
    let opened = Port::open(RAFT_PORT.into(), stores, reloader, move |loaded, renewal| {
        let trusted = loaded.trusted.clone().expect("the Raft port has a truststore");
        let policy = Policy::default().revoking(&loaded.revocations);
        let tls = NodeTls::new(loaded.keystore.clone(), trusted, &names, &policy);
        let tls = tls.map_err(|error| error.to_string())?.with_mode(mode);
        if let Some(Renewal { keystore, in_use }) = renewal {
            let refusal =
                loaded.refusal(&loaded.keystore).filter(|_| loaded.refusal(keystore).is_none());
            check_renewal(&in_use, &tls, id, refusal)?;
        }
        Ok(tls)
    });
    if let Ok(tls) = opened.clone() {
        let warning = |(id, other)| {
            format!(
                "other nodes will refuse node {id}, since its certificate is bound to node {other}"
            )
        };
        reloader
            .report(move || Vec::from_iter(id.zip(other_node(&tls.current(), id)).map(warning)));
    }
    Some(opened)
}

/// A node to which the certificate is bound, unless the node `id` may use it.
fn other_node(tls: &NodeTls, id: Option<i32>) -> Option<i32> {
    let bound = tls.own_ids();
    bound.first().copied().filter(|_| id.is_some_and(|id| !bound.contains(&id)))
}

/// Fails if the other nodes would refuse the new certificate, which shows only when they next connect.
fn check_renewal(
    previous: &NodeTls,
    new: &NodeTls,
    id: Option<i32>,
    refusal: Option<String>,
) -> Result<(), String> {
    let names = previous.names();
    let (fault, advice) = if !new.names().iter().any(|name| names.contains(name)) {
        let fault = format!("it lacks the cluster's name {}", names.join(" or "));
        (fault, "to change the name, give it both")
    } else if let Some(other) = other_node(new, id) {
        (format!("it is bound to node {other}"), "use this node's certificate")
    } else if let Some(cause) = refusal {
        return Err(format!(
            "the other nodes would refuse it, since {cause}; a change of the truststore must reach all nodes first"
        ));
    } else {
        return Ok(());
    };
    Err(format!("{fault}, so the other nodes would refuse it; {advice}"))
}
