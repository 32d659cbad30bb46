//! The validation of a resolved configuration, which `standalone` and `config check` both run.
//!
//! A refusal that follows from the settings, or from the secrets and certificates that they name, belongs
//! in [`validate`]. One that could differ on another machine belongs in [`validate_host`].
//! Nothing here takes a lock or a configured port, so it works beside a running node. Main thread.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;

use rt::preflight::Severity;
use shards::config::{BucketOptions, Options, SecurityOptions, Settings};
use shards::metadata::NodeId;

use super::{force, port, run};
use crate::cli::client::connect::on_shard;
use crate::config::Config;
use crate::directory::DataDirectory;
use crate::failure::{Exit, Failure};
use crate::host::backend::{self, Backend};
use crate::offline_dirs::{self, Probe};
use crate::secrets::{self, Reloader};
use crate::{additional_directories, logging};

/// What a start needs, and gets only from [`validate`].
pub(super) struct Validated {
    pub security: SecurityOptions,
    pub reloader: Reloader,
    pub bucket: Option<BucketOptions>,
    pub warnings: Vec<String>,
}

/// Fails as a start would, and changes no file. Returns warnings.
///
/// A pipeline checks a file on another machine, which has none of the data directories. A finding about
/// such a machine is only a warning, unless the caller says that the node runs on it.
pub(crate) fn dry_run(mut config: Config, is_own_host: bool) -> Result<Vec<String>, Failure> {
    let Validated { mut warnings, security, .. } = validate(&mut config)?;
    let offline = config.broker.offline_data_dirs.iter().map(|path| path.as_path());
    let is_elsewhere = !is_own_host && config.data_dirs().chain(offline).all(is_absent);
    match dry_run_on_host(config, security, is_own_host) {
        Ok(more) => warnings.extend(more),
        Err(failure) if is_elsewhere => warnings.push(format!(
            "this host has none of the data directories, and a start on it would fail: {}",
            [vec![failure.message], failure.details].concat().join("; ")
        )),
        Err(failure) => return Err(failure),
    }
    Ok(warnings)
}

/// A path that this user may not look at could exist.
fn is_absent(path: &Path) -> bool {
    let kinds = [ErrorKind::NotFound, ErrorKind::NotADirectory];
    path.symlink_metadata().is_err_and(|error| kinds.contains(&error.kind()))
}

fn dry_run_on_host(
    mut config: Config,
    security: SecurityOptions,
    is_own_host: bool,
) -> Result<Vec<String>, Failure> {
    // A start does this too, and warns if it fails.
    let _ = rt::raise_open_files();
    let (_, mut warnings) = validate_host(&mut config, Probe::Read)?;
    let offline = config.broker.offline_data_dirs.iter();
    warnings.extend(offline.map(|it| format!("the data directory {} is offline", it.display())));
    // A start applies the remaining rules while it locks and opens the directories.
    for path in config.data_dirs() {
        match DataDirectory::check(path)? {
            Some(failure) if is_own_host => return Err(failure),
            doubt => warnings.extend(doubt.map(|it| it.message)),
        }
    }
    choose_node_id(&mut config);
    warnings.extend(compare_with_last_start(&config, security)?);
    let options = identity_options(&config);
    on_shard(async move |shard| {
        let checked = bootstrap::check_data_dirs(&shard, &options).await;
        let is_member = checked.map_err(|error| run::refused(&options, &error))?;
        match config.force_bootstrap && !is_member {
            true => {
                Err(Failure::new(Exit::DataDirectory, bootstrap::AloneError::NoCluster.to_string()))
            }
            false => Ok(warnings),
        }
    })
}

/// Fails if the cluster has demanded more security. Returns what a restart would break.
pub(super) fn compare_with_last_start(
    config: &Config,
    security: SecurityOptions,
) -> Result<Vec<String>, Failure> {
    let options = Options { security, ..identity_options(config) };
    let profile = config.security.profile;
    on_shard(async move |shard| {
        let changes = bootstrap::compare_with_last_start(&shard, &options, profile).await;
        changes.map_err(|error| run::refused(&options, &error))
    })
}

pub(super) fn validate(config: &mut Config) -> Result<Validated, Failure> {
    logging::check(&config.log_filter)?;
    let ((security, reloader), bucket) = (secrets::load(config)?, config.open_bucket()?);
    check_settings(config, &security)?;
    if config.force_bootstrap {
        force::own_peer(config)?;
    }
    port::check_distinct(config)?;
    let mut warnings = reloader.warnings();
    if security.profile.refuses_openings && secrets::has_shared_name(config) {
        warnings.push(format!("{}: {}", secrets::SHARED_NAME, secrets::SHARED_NAME_ADVICE));
    }
    let lack = config.lack_of_http_users().filter(|_| security.profile.http_needs_user);
    warnings.extend(lack.map(|it| format!("{}: {}", it.found, it.change)));
    let has_port = config.broker.admin_port.or(config.schema_registry_port).is_some();
    if has_port && security.http_needs_certificate() && config.security.admin_truststore.is_none() {
        warnings.push(
            "the listeners require a client certificate, so no user can sign in over HTTP without one: \
             set admin_ssl_truststore_location, or http_password_alone = true"
                .to_owned(),
        );
    }
    Ok(Validated { security, reloader, bucket, warnings })
}

/// Returns the I/O backend, and warnings.
pub(super) fn validate_host(
    config: &mut Config,
    probe: Probe,
) -> Result<(Backend, Vec<String>), Failure> {
    config.security.audit_file.iter().try_for_each(|path| crate::audit_log::check(path))?;
    let backend = Backend::choose(config.io_backend).map_err(|it| backend::refusal(&it))?;
    preflight()?;
    // IPv6 may be disabled.
    config.broker.more_bind_addrs.retain(|ip| port::is_own(*ip));
    port::check_addresses(config)?;
    offline_dirs::leave_out_unusable(config, probe);
    Ok((backend, additional_directories::check(config)?))
}

fn check_settings(config: &Config, security: &SecurityOptions) -> Result<(), Failure> {
    // A cordoned directory may be offline: a failing disk is the usual reason for both.
    let mut config = config.clone();
    config.broker.more_data_dirs.append(&mut config.broker.offline_data_dirs);
    let address = SocketAddr::new(config.broker.bind_addr, config.broker.kafka_port);
    let settings = run::settings(&config, security, address)?;
    settings.check_cordoned().map_err(|error| Failure::new(Exit::Usage, error.to_string()))
}

/// Refuses to start if shards cannot run on this machine. The error lists all reasons.
fn preflight() -> Result<(), Failure> {
    let mut failure = Failure::new(Exit::Machine, "this machine cannot run the broker");
    for finding in rt::preflight::limits_and_cpus() {
        let text = format!("{}: {}", finding.what, finding.detail);
        match finding.severity {
            Severity::Error => failure = failure.detail(format!("{text}; {}", finding.hint)),
            Severity::Warning => tracing::warn!("{text}; {}", finding.hint),
            Severity::Info => {}
        }
    }
    match failure.details.is_empty() {
        true => Ok(()),
        false => Err(failure.hint("`chronik-server doctor` checks again")),
    }
}

/// Gives the node an id if it lacks one, and says why it is this one.
pub(super) fn choose_node_id(config: &mut Config) -> Option<String> {
    // If the file is missing the directory is new, and `bootstrap` reports a corrupt one.
    let identity =
        std::fs::read(config.broker.data_dir.join(bootstrap::IDENTITY_FILE)).unwrap_or_default();
    config.choose_node_id(bootstrap::Identity::node_id_in(&identity))
}

/// `config.broker` with the node and the cluster with which the data directories must agree.
pub(super) fn identity_options(config: &Config) -> Options {
    // A forced bootstrap creates a cluster with a new id.
    let cluster_id = config.cluster_id.as_deref().filter(|_| !config.force_bootstrap);
    Options {
        cluster: config.cluster(),
        cluster_id: cluster_id.and_then(shards::nodes::ClusterId::parse),
        settings: Settings::new(NodeId(config.node_id)),
        ..config.broker.clone()
    }
}
