//! Turns the security settings into the broker's options, and reads the files that they name.
//!
//! [`tls`] does so for the ports, and [`private`] for passwords and tokens. [`Reloader`] keeps all of it
//! current. What is not understood never widens access: it is a warning, or an error if the node would
//! admit somebody whom it was meant to exclude. Main thread.

mod findings;
mod port;
mod private;
mod reload;
mod stores;
mod tls;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use net::http::document::Proxy;
use security::sasl::{kerberos, Issuer, KeySet};
use security::{Reloadable, Secret};
use shards::config::{ListenerOptions, LoginOptions, SecurityOptions};

use crate::config::{Config, Listener, Security};
use crate::failure::{Exit, Failure};
use crate::input::{text, word};
use private::{check_private, shared_key};
pub(crate) use private::{secret, token, unclean_key};
pub(crate) use reload::Reloader;
pub(crate) use stores::{open_keystore, with_advice};
pub(crate) use tls::{check_tls, has_shared_name};

pub(crate) const SHARED_NAME: &str =
    "the nodes of any other cluster with the same CA and the name node.chronik.internal can join";
pub(crate) const SHARED_NAME_ADVICE: &str = "give this cluster's node certificates a name of their own, as the manual's page Security describes";

/// The listeners have their configured addresses, in which the port may be 0. The gossip key is put
/// into `config`.
pub(crate) fn load(config: &mut Config) -> Result<(SecurityOptions, Reloader), Failure> {
    let (mut reloader, usage) = (Reloader::default(), |why: String| Failure::new(Exit::Usage, why));
    if let Some(path) = &config.gossip_key_file {
        config.gossip_key = Some(shared_key(path).map_err(usage)?.reveal().to_owned());
    }
    let options = options(config, &mut reloader).map_err(usage)?;
    tls::report_unused(&config.security, &mut reloader);
    let set = &config.security;
    let files = [
        &set.admin_token_file,
        &set.initial_password_file,
        &set.delegation_key_file,
        &config.gossip_key_file,
    ];
    let files = Vec::from_iter(files.into_iter().flatten().cloned());
    reloader.report(move || files.iter().filter_map(|path| private::further_lines(path)).collect());
    Ok((options, reloader))
}

fn admin_token(path: PathBuf, reloader: &mut Reloader) -> Result<Reloadable<Secret>, String> {
    match path.is_file() {
        true => reloader.watch(vec![path.clone()], move || token(&path)),
        // A pipe can be read only once.
        false => token(&path).map(Reloadable::new),
    }
}

fn kerberos_service(set: &Security) -> Result<Arc<kerberos::Service>, String> {
    let rules = kerberos::Rules::parse(&set.kerberos_rules);
    let rules = rules.map_err(|why| format!("sasl_kerberos_principal_to_local_rules: {why}"))?;
    kerberos::load().map_err(|why| format!("GSSAPI is enabled, and {why}"))?;
    set.kerberos_keytab.iter().try_for_each(|path| check_private(path))?;
    let keytab = set.kerberos_keytab.as_ref().map(|path| format!("FILE:{}", path.display()));
    let credentials = kerberos::Credentials {
        principal: set.kerberos_principal.clone(),
        keytab,
        ticket_cache: None,
    };
    let service = kerberos::Service::new(&set.kerberos_service, credentials, rules);
    service.map(Arc::new).map_err(|why| format!("the keytab cannot be used ({why}); check sasl_kerberos_keytab and sasl_kerberos_principal"))
}

fn initial_password(set: &Security, path: &Path) -> Result<Secret, String> {
    let password = secret(path)?;
    let min = set.profile.password_min_chars;
    match set.profile.accepts_password(password.reveal()) {
        true => Ok(password),
        false => Err(at(path, format!("write a password of {min} or more characters into it"))),
    }
}

fn options(config: &Config, reloader: &mut Reloader) -> Result<SecurityOptions, String> {
    let set = &config.security;
    let admin_token =
        set.admin_token_file.clone().map(|path| admin_token(path, reloader)).transpose()?;
    let metrics_tls = tls::metrics_tls(set, reloader).transpose()?;
    let offering = set.listeners.iter().filter(|it| it.has_sasl() && set.of(it).has_kerberos());
    let services = offering.map(|it| Ok((it.name.clone(), kerberos_service(set.of(it))?)));
    let kerberos = services.collect::<Result<_, String>>()?;
    let listeners = set.listeners.iter().map(|it| listener(config, it, reloader));
    let logins = set.listeners.iter().map(|it| Ok((it.name.clone(), login(set.of(it), it)?)));
    let password =
        set.initial_password_file.as_deref().map(|it| initial_password(set, it)).transpose()?;
    Ok(SecurityOptions {
        profile: set.profile,
        listeners: listeners.collect::<Result<_, _>>()?,
        principal_rules: set.principal_rules()?,
        mechanisms: set.all_mechanisms()?,
        session_max: session_max(set),
        logins: logins.collect::<Result<_, String>>()?,
        initial_user: password.map(|password| (set.initial_user.clone(), password)),
        kerberos,
        issuer: issuer(config, reloader)?,
        groups_claim: set.groups_claim.clone(),
        key_set_url: Some(set.key_set_url.clone()).filter(|url| !url.is_empty()),
        proxy: proxy(),
        delegation_key: set.delegation_key_file.as_deref().map(shared_key).transpose()?,
        has_acls: set.has_acls(),
        super_users: set.super_users.clone(),
        allows_without_acl: set.allows_without_acl,
        admin_token,
        admin_tls: tls::admin_tls(set, reloader).transpose()?,
        metrics_tls,
        node_tls: tls::node_tls(config, reloader).transpose()?,
        trusts_network: set.trusts_network,
        lowers_security: set.lowers_security,
        http: set.http,
        creates_user_again: set.creates_user_again,
    })
}

fn login(own: &Security, listener: &Listener) -> Result<LoginOptions, String> {
    Ok(LoginOptions {
        principal_rules: own.principal_rules()?,
        mechanisms: if listener.has_sasl() { own.mechanisms()? } else { Vec::new() },
        session_max: session_max(own),
    })
}

fn session_max(set: &Security) -> Option<Duration> {
    (set.reauth_ms > 0).then(|| Duration::from_millis(set.reauth_ms))
}

fn listener(
    config: &Config,
    listener: &Listener,
    reloader: &mut Reloader,
) -> Result<ListenerOptions, String> {
    let (host, port) = listener.advertised.clone().unzip();
    Ok(ListenerOptions {
        name: listener.name.clone(),
        bind: listener.bind,
        advertised_host: host.or(config.broker.advertised_addr.clone()),
        advertised_port: port.unwrap_or(listener.bind.port()),
        tls: tls::listener_tls(config, listener, reloader).transpose()?,
        has_sasl: listener.has_sasl(),
    })
}

fn issuer(config: &Config, reloader: &mut Reloader) -> Result<Option<Issuer>, String> {
    let set = &config.security;
    let keys = match set.key_set_url.strip_prefix("file:").map(PathBuf::from) {
        Some(path) => key_set(path, reloader)?,
        None if set.key_set_url.is_empty() => return Ok(None),
        // The broker fetches them.
        None => Reloadable::new(KeySet::default()),
    };
    let (name, user_claim) = (set.issuer.clone(), set.user_claim.clone());
    Ok(Some(Issuer { name, audiences: set.audiences.clone(), keys, user_claim }))
}

fn key_set(path: PathBuf, reloader: &mut Reloader) -> Result<Reloadable<KeySet>, String> {
    let read = |path: &Path, parse: fn(&[u8]) -> std::io::Result<KeySet>| {
        text::read(path).and_then(|text| parse(text.as_bytes())).map_err(|error| at(path, error))
    };
    // A start needs a key. Later, a set without one withdraws them all.
    read(&path, KeySet::parse)?;
    let file = path.clone();
    let keys = reloader.watch(vec![path.clone()], move || read(&file, KeySet::of_issuer))?;
    let loaded = keys.clone();
    reloader.report(move || loaded.current().unread().iter().map(|it| at(&path, it)).collect());
    Ok(keys)
}

fn proxy() -> Option<Proxy> {
    let variable =
        |name: &str| word::variable(name).or_else(|| word::variable(&name.to_uppercase()));
    let url = Secret::new(variable("https_proxy")?);
    Some(Proxy { url, exceptions: variable("no_proxy").unwrap_or_default() })
}

pub(crate) fn since_1970() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

pub(crate) fn parsed<T>(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> io::Result<T>,
) -> Result<T, String> {
    text::pem_or_binary(path).and_then(|bytes| parse(&bytes)).map_err(|error| at(path, error))
}

fn at(path: &Path, reason: impl std::fmt::Display) -> String {
    format!("{}: {reason}", path.display())
}
