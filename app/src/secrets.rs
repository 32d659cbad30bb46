//! Reads the files that the security settings name, and reloads certificates and the admin token while the broker runs.
//!
//! A file is parsed completely before it replaces the old one, and only new connections use it. If it
//! is invalid, the old one stays. Runs on the main thread, then on a thread of its own.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{mpsc, Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use net::http::document::Proxy;
use security::sasl::{kerberos, Issuer, KeySet};
use security::tls::{
    Acceptor, Authorities, ClientAuth, Keystore, NodeTls, Policy, StoreError, NODE_NAME,
};
use security::{Reloadable, Secret};
use shards::config::{ExtraSecurity, ListenerOptions, LoginOptions, SecurityOptions};

use crate::config::{Config, Listener, Security};
use crate::failure::{Exit, Failure};
use crate::host::is_systemd_service;
use crate::host::mounts::Mount;
use crate::input::{text, word};

const RELOAD_EVERY: Duration = Duration::from_secs(60);
/// Nothing slows down the guessing of a token.
const TOKEN_MIN_BYTES: usize = 16;

pub const SHARED_NAME: &str =
    "the nodes of any other cluster with the same CA and the name node.chronik.internal can join";
pub const SHARED_NAME_ADVICE: &str = "give this cluster's node certificates a name of their own, as the manual's page Security describes";

/// Reloads what was made from files, if these have changed.
#[derive(Default)]
pub struct Reloader(Vec<Box<dyn FnMut() + Send>>);

/// The listeners have their configured addresses, in which the port may be 0. The gossip key is put
/// into `config`.
pub fn load(config: &mut Config) -> Result<(SecurityOptions, ExtraSecurity, Reloader), Failure> {
    let (mut reloader, usage) = (Reloader::default(), |why: String| Failure::new(Exit::Usage, why));
    if let Some(path) = &config.gossip_key_file {
        config.gossip_key = Some(shared_key(path).map_err(usage)?.reveal().to_owned());
    }
    let extra = extra(config, &mut reloader).map_err(usage)?;
    let admin_token = extra.admin_token.as_ref().map(Reloadable::current);
    let options = options(config, &mut reloader).map_err(usage)?;
    Ok((SecurityOptions { admin_token, ..options }, extra, reloader))
}

fn extra(config: &Config, reloader: &mut Reloader) -> Result<ExtraSecurity, String> {
    let set = &config.security;
    let admin_token = set.admin_token_file.clone().map(|path| match path.is_file() {
        true => reloader.watch(vec![path.clone()], move || token(&path)),
        // A pipe can be read only once.
        false => token(&path).map(Reloadable::new),
    });
    let offering = set.listeners.iter().filter(|it| it.has_sasl() && set.of(it).has_kerberos());
    let services = offering.map(|it| Ok((it.name.clone(), kerberos_service(set.of(it))?)));
    Ok(ExtraSecurity {
        profile: set.profile,
        admin_token: admin_token.transpose()?,
        metrics_tls: http_tls(set, set.metrics_stores(), reloader).transpose()?,
        kerberos: services.collect::<Result<_, String>>()?,
        groups_claim: set.groups_claim.clone(),
    })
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

/// Whether this node accepts the name that the nodes of all clusters once shared.
pub fn has_shared_name(config: &Config) -> bool {
    let tls = node_tls(config, &mut Reloader::default()).and_then(Result::ok);
    tls.is_some_and(|tls| tls.current().names().iter().any(|name| name == NODE_NAME))
}

fn options(config: &Config, reloader: &mut Reloader) -> Result<SecurityOptions, String> {
    let set = &config.security;
    let listeners = set.listeners.iter().map(|it| listener(config, it, reloader));
    let logins = set.listeners.iter().map(|it| Ok((it.name.clone(), login(set.of(it), it)?)));
    let password =
        set.initial_password_file.as_deref().map(|it| initial_password(set, it)).transpose()?;
    Ok(SecurityOptions {
        listeners: listeners.collect::<Result<_, _>>()?,
        principal_rules: set.principal_rules()?,
        mechanisms: set.all_mechanisms()?,
        session_max: session_max(set),
        logins: logins.collect::<Result<_, String>>()?,
        initial_user: password.map(|password| (set.initial_user.clone(), password)),
        issuer: issuer(config, reloader)?,
        key_set_url: Some(set.key_set_url.clone()).filter(|url| !url.is_empty()),
        proxy: proxy(),
        delegation_key: set.delegation_key_file.as_deref().map(shared_key).transpose()?,
        has_acls: set.has_acls(),
        super_users: set.super_users.clone(),
        allows_without_acl: set.allows_without_acl,
        admin_token: None,
        admin_tls: http_tls(set, (&set.admin_keystore, &set.admin_key), reloader).transpose()?,
        node_tls: node_tls(config, reloader).transpose()?,
        trusts_network: set.trusts_network,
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
    let set = config.security.of(listener);
    let (host, port) = listener.advertised.clone().unzip();
    let host = host.or(config.advertised_addr.clone());
    let own = Stores::of(set, &set.keystore, &set.key).filter(|_| listener.has_tls());
    let tls = own.map(|own| {
        let trusted = set.truststore.clone().filter(|_| set.client_auth != "none");
        let mode = if set.client_auth == "required" {
            ClientAuth::Required
        } else {
            ClientAuth::Requested
        };
        let (host, policy) = (host.clone(), set.tls_policy()?);
        reloader.watch(own.files(trusted.as_deref()), move || {
            let trusted = trusted.as_deref().map(|it| own.authorities(it)).transpose()?;
            let keystore = own.keystore()?;
            if let Some(host) = host.as_ref().filter(|host| !keystore.is_valid_for(host)) {
                tracing::warn!(
                    "clients will refuse {}: add the advertised name {host} to it",
                    own.certificates.display()
                );
            }
            Acceptor::with_policy(
                keystore,
                &trusted.map_or(ClientAuth::None, mode),
                &own.revoking(&policy)?,
            )
            .map_err(|error| at(&own.certificates, error))
        })
    });
    Ok(ListenerOptions {
        name: listener.name.clone(),
        bind: listener.bind,
        advertised_host: host,
        advertised_port: port.unwrap_or(listener.bind.port()),
        tls: tls.transpose()?,
        has_sasl: listener.has_sasl(),
    })
}

fn issuer(config: &Config, reloader: &mut Reloader) -> Result<Option<Issuer>, String> {
    let set = &config.security;
    let keys = match set.key_set_url.strip_prefix("file:").map(PathBuf::from) {
        Some(path) => reloader.watch(vec![path.clone()], move || key_set(&path))?,
        None if set.key_set_url.is_empty() => return Ok(None),
        // The broker fetches them.
        None => Reloadable::new(KeySet::default()),
    };
    let (name, user_claim) = (set.issuer.clone(), set.user_claim.clone());
    Ok(Some(Issuer { name, audiences: set.audiences.clone(), keys, user_claim }))
}

fn key_set(path: &Path) -> Result<KeySet, String> {
    text::read(path)
        .and_then(|text| KeySet::parse(text.as_bytes()))
        .map_err(|error| at(path, error))
}

fn proxy() -> Option<Proxy> {
    let variable =
        |name: &str| word::variable(name).or_else(|| word::variable(&name.to_uppercase()));
    let url = Secret::new(variable("https_proxy")?);
    Some(Proxy { url, exceptions: variable("no_proxy").unwrap_or_default() })
}

fn node_tls(
    config: &Config,
    reloader: &mut Reloader,
) -> Option<Result<Reloadable<NodeTls>, String>> {
    let set = &config.security;
    let own = Stores::of(set, &set.node_keystore, &set.node_key)?;
    let (trusted, names) = (set.node_truststore.clone()?, set.node_names.clone());
    let (id, mode) = ((!config.lacks_node_id).then_some(config.node_id), set.node_mode);
    let in_use: Mutex<Option<(NodeTls, bool)>> = Mutex::default();
    Some(reloader.watch(own.files(Some(&trusted)), move || {
        let (keystore, policy) = (own.keystore()?, own.revoking(&Policy::default())?);
        let authorities = own.authorities(&trusted)?;
        let is_issued = authorities.have_issued(&keystore);
        let tls = NodeTls::with_policy(keystore, authorities, &names, &policy)
            .map_err(|error| at(&own.certificates, error))?
            .with_mode(mode);
        let mut in_use = in_use.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((previous, was_issued)) = &*in_use {
            check_renewal(previous, &tls, id, *was_issued && !is_issued)
                .map_err(|why| at(&own.certificates, why))?;
        }
        *in_use = Some((tls.clone(), is_issued));
        Ok(tls)
    }))
}

/// Fails if the other nodes would refuse the new certificate, which shows only when they next connect.
fn check_renewal(
    previous: &NodeTls,
    new: &NodeTls,
    id: Option<i32>,
    has_lost_issuer: bool,
) -> Result<(), String> {
    let (names, bound) = (previous.names(), new.own_ids());
    let (fault, advice) = if !new.names().iter().any(|name| names.contains(name)) {
        let fault = format!("it lacks the cluster's name {}", names.join(" or "));
        (fault, "to change the name, give it both")
    } else if id.is_some_and(|id| !bound.is_empty() && !bound.contains(&id)) {
        (format!("it is bound to node {}", bound[0]), "use this node's certificate")
    } else if has_lost_issuer {
        let fault = "it is not valid yet, or the truststore lacks its authority".to_owned();
        (fault, "add a new authority to the truststores of all nodes first")
    } else {
        return Ok(());
    };
    Err(format!("{fault}, so the other nodes would refuse it; {advice}"))
}

fn http_tls(
    set: &Security,
    (keystore, key): (&Option<PathBuf>, &Option<PathBuf>),
    reloader: &mut Reloader,
) -> Option<Result<Reloadable<Acceptor>, String>> {
    let (own, trusted, policy) =
        (Stores::of(set, keystore, key)?, set.admin_truststore.clone(), set.tls_policy());
    Some(reloader.watch(own.files(trusted.as_deref()), move || {
        let trusted = trusted.as_deref().map(|it| own.authorities(it)).transpose()?;
        let clients = trusted.map_or(ClientAuth::None, ClientAuth::Requested);
        Acceptor::with_policy(own.keystore()?, &clients, &own.revoking(&policy.clone()?)?)
            .map_err(|error| at(&own.certificates, error))
    }))
}

/// Where a key and its certificates are, and the passwords that may open them and a truststore.
struct Stores {
    certificates: PathBuf,
    key: Option<PathBuf>,
    passwords: Vec<String>,
    password_files: Vec<PathBuf>,
    revocations: Option<PathBuf>,
}

impl Stores {
    fn of(set: &Security, keystore: &Option<PathBuf>, key: &Option<PathBuf>) -> Option<Stores> {
        let (certificates, key) = match keystore.clone()? {
            // A TLS secret of Kubernetes.
            folder if folder.is_dir() => {
                (folder.join("tls.crt"), key.clone().or(Some(folder.join("tls.key"))))
            }
            file => (file, key.clone()),
        };
        let (passwords, password_files) =
            (set.store_passwords.clone(), set.store_password_files.clone());
        Some(Stores {
            certificates,
            key,
            passwords,
            password_files,
            revocations: set.revocations.clone(),
        })
    }

    fn files(&self, truststore: Option<&Path>) -> Vec<PathBuf> {
        let own =
            [&self.certificates].into_iter().chain(&self.key).chain(&self.revocations).cloned();
        own.chain(truststore.map(Path::to_owned)).collect()
    }

    fn revoking(&self, policy: &Policy) -> Result<Policy, String> {
        let read = |path| parsed(path, |file| policy.clone().revoking(file));
        self.revocations.as_deref().map_or_else(|| Ok(policy.clone()), read)
    }

    fn passwords(&self) -> Result<Vec<Secret>, String> {
        let in_files = self.password_files.iter().map(|path| secret(path));
        // Quotes round a password may belong to it or not, and each is tried.
        let unquoted =
            self.passwords.iter().filter(|it| word::bare(it) != *it).map(|it| word::bare(it));
        let written = self.passwords.iter().map(String::as_str).chain(unquoted);
        written.map(|text| Ok(Secret::new(text))).chain(in_files).collect()
    }

    fn keystore(&self) -> Result<Keystore, String> {
        let key = self.key.as_ref().unwrap_or(&self.certificates);
        let keystore = open_keystore(&self.certificates, self.key.as_deref(), &self.passwords()?)
            .map_err(|(reason, is_locked)| {
            with_advice(reason, is_locked, "ssl_keystore_password_file")
        })?;
        if !keystore.is_encrypted {
            check_private(key)?;
        }
        match keystore.expires_s < since_1970().as_secs() {
            true => Err(at(&self.certificates, "its certificate has expired; renew it")),
            false => Ok(keystore),
        }
    }

    fn authorities(&self, path: &Path) -> Result<Authorities, String> {
        let passwords = self.passwords()?;
        let opened =
            text::pem_or_binary(path).and_then(|file| Authorities::open(&file, &passwords));
        opened.map_err(|error| {
            with_advice(at(path, &error), is_locked(&error), "ssl_truststore_password_file")
        })
    }
}

/// The error names the files, and says whether the right password is missing.
pub fn open_keystore(
    certificates: &Path,
    key: Option<&Path>,
    passwords: &[Secret],
) -> Result<Keystore, (String, bool)> {
    let paths = Vec::from_iter(key.into_iter().chain([certificates]));
    let read = |path: &&Path| text::pem_or_binary(path).map_err(|error| (at(path, error), false));
    let files: Vec<Vec<u8>> = paths.iter().map(read).collect::<Result<_, _>>()?;
    Keystore::open(&Vec::from_iter(files.iter().map(Vec::as_slice)), passwords).map_err(|error| {
        let names = Vec::from_iter(paths.iter().map(|path| path.display().to_string()));
        (format!("{}: {error}", names.join(" with ")), is_locked(&error))
    })
}

fn is_locked(error: &io::Error) -> bool {
    let error = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(error, Some(StoreError::NoPassword | StoreError::WrongPassword))
}

pub fn with_advice(reason: String, is_locked: bool, setting: &str) -> String {
    match is_locked {
        true => format!("{reason}: give its password in {setting}"),
        false => reason,
    }
}

impl Reloader {
    /// Looks at the files every minute, and whenever something is sent to the result.
    pub fn start(mut self) -> io::Result<mpsc::Sender<()>> {
        let (sender, asked) = mpsc::channel();
        if !self.0.is_empty() {
            std::thread::Builder::new().name("reload".into()).spawn(move || {
                while asked.recv_timeout(RELOAD_EVERY) != Err(mpsc::RecvTimeoutError::Disconnected)
                {
                    self.0.iter_mut().for_each(|reload| reload());
                }
            })?;
        }
        Ok(sender)
    }

    pub fn add(&mut self, reload: impl FnMut() + Send + 'static) {
        self.0.push(Box::new(reload));
    }

    fn watch<T: Clone + Send + Sync + 'static>(
        &mut self,
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T, String> + Send + 'static,
    ) -> Result<Reloadable<T>, String> {
        let names = Vec::from_iter(files.iter().map(|it| it.display().to_string())).join(" and ");
        let contents = move || Vec::from_iter(files.iter().map(|it| std::fs::read(it).ok()));
        let mut loaded = contents();
        let value = Reloadable::new(make()?);
        let shared = value.clone();
        self.0.push(Box::new(move || {
            let found = contents();
            match (found != loaded).then(&make) {
                None => {}
                Some(Ok(new)) => {
                    shared.replace(new);
                    loaded = found;
                    tracing::info!("reloaded {names}");
                }
                Some(Err(reason)) => tracing::warn!("the previous file stays in use: {reason}"),
            }
        }));
        Ok(value)
    }
}

pub fn token(path: &Path) -> Result<Secret, String> {
    first_line(path, TOKEN_MIN_BYTES)
}

/// A password in a file.
pub fn secret(path: &Path) -> Result<Secret, String> {
    first_line(path, 1)
}

/// A key that all nodes must read alike, whichever release they run.
fn shared_key(path: &Path) -> Result<Secret, String> {
    check_private(path)?;
    unclean_key(path).map_or_else(|| token(path), |key| Ok(Secret::new(key)))
}

/// The key as release 26be897 reads it, with a byte order mark or a carriage return, if it has one. A pipe is not touched.
pub fn unclean_key(path: &Path) -> Option<String> {
    let bytes = path.is_file().then(|| text::bytes(path).ok())??;
    let line = std::str::from_utf8(&bytes).ok()?.lines().next()?;
    let is_clean = text::decode(&bytes, char::from).lines().next() == Some(line);
    (!is_clean && line.len() >= TOKEN_MIN_BYTES).then(|| line.to_owned())
}

fn first_line(path: &Path, min_bytes: usize) -> Result<Secret, String> {
    check_private(path)?;
    let text = text::read(path).map_err(|error| at(path, error))?;
    let line = text.lines().find(|line| !line.is_empty());
    line.filter(|line| line.len() >= min_bytes).map(Secret::new).ok_or_else(|| {
        at(path, format!("write a secret of {min_bytes} or more characters into it"))
    })
}

pub fn since_1970() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

pub fn parsed<T>(path: &Path, parse: impl FnOnce(&[u8]) -> io::Result<T>) -> Result<T, String> {
    text::pem_or_binary(path).and_then(|bytes| parse(&bytes)).map_err(|error| at(path, error))
}

fn check_private(path: &Path) -> Result<(), String> {
    let mode = path.metadata().map_err(|error| at(path, error))?.permissions().mode();
    let is_mounted = || Mount::of(path).is_some_and(|it| is_for_secrets(&it, is_systemd_service()));
    match mode & 0o006 {
        0 => Ok(()),
        0o004 if is_mounted() => Ok(()),
        _ => Err(at(path, "all users have access to this secret; run `chmod o-rw` on it")),
    }
}

/// Kubernetes and Docker mount secrets read-only and readable by all users of the container, and
/// `chmod` cannot change that. `ProtectSystem` makes a service's view of the system's folders
/// read-only too, but every user of the machine can read those.
fn is_for_secrets(mount: &Mount, is_service: bool) -> bool {
    let is_of_system = ["/", "/etc", "/usr"].iter().any(|it| mount.point == Path::new(it));
    mount.has_option("ro") && !(is_service && is_of_system)
}

fn at(path: &Path, reason: impl std::fmt::Display) -> String {
    format!("{}: {reason}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_mount_excuses_the_mode_of_a_secret_unless_it_is_that_of_protect_system() {
        let excuses = |point: &str, option: &str, is_service| {
            let options = vec![option.to_owned()];
            is_for_secrets(&Mount { point: point.into(), options, ..Mount::default() }, is_service)
        };
        assert!(excuses("/etc/chronik/secrets", "ro", false));
        assert!(excuses("/run/credentials/chronik.service", "ro", true));
        assert!(!excuses("/etc/chronik/secrets", "rw", false));
        assert!(!excuses("/etc", "ro", true));
    }
}
