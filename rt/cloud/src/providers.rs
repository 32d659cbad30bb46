//! Builds the store of each provider from the settings and the environment.
//!
//! Retries and time limits are off, because the caller has its own.

use std::str::FromStr;
use std::sync::Arc;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::listing::Lister;
use crate::progress::Connector;
use crate::{Backend, Environment, Location, SettingsError};

/// The store, its lister, the path of the prefix in it, and the URL of that.
type Opened = (Arc<dyn ObjectStore>, Lister, Path, String);

pub(crate) fn open(
    location: &Location,
    environment: &Environment,
) -> Result<Opened, SettingsError> {
    let prefix = Path::parse(&location.prefix).map_err(|_| {
        SettingsError(format!(
            "object_store.prefix is {:?}, which is no path in a bucket: write names with single slashes between them",
            location.prefix
        ))
    })?;
    let is_off = |name: &str| !environment.get(name).is_some_and(|it| is_true(it));
    let (scheme, (store, lister)) = match location.backend {
        Backend::Local => return directory(location, &prefix),
        Backend::S3 => ("s3", paged(s3(location, environment)?, is_off("AWS_S3_EXPRESS"))),
        Backend::Gcs => ("gs", paged(gcs(location, environment)?.build()?, true)),
        Backend::Azure => {
            let store = azure(location, environment)?.build()?;
            ("az", paged(store, is_off("AZURE_STORAGE_USE_EMULATOR")))
        }
    };
    let url = format!("{scheme}://{}/{prefix}", bucket(location)?);
    Ok((store, lister, prefix, url))
}

fn paged(
    store: impl ObjectStore + PaginatedListStore,
    can_seek: bool,
) -> (Arc<dyn ObjectStore>, Lister) {
    let store = Arc::new(store);
    (store.clone(), Lister::Paged { store, can_seek })
}

/// As `object_store` reads a flag.
pub(crate) fn is_true(value: &str) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&&*value.trim().to_ascii_lowercase())
}

/// The S3 store with a checksum header on each upload. It is not the usual one, because some stores reject that header.
pub(crate) fn with_checksums(
    location: &Location,
    environment: &Environment,
) -> Result<Arc<dyn ObjectStore>, SettingsError> {
    let mut environment = environment.clone();
    environment.insert("AWS_CHECKSUM_ALGORITHM".to_owned(), "sha256".to_owned());
    Ok(Arc::new(s3(location, &environment)?))
}

/// Creates the directory of a prefix so that only its owner can enter it. One that exists stays as it is.
pub(crate) fn make_private(directory: &std::path::Path) -> std::io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    if directory.is_dir() {
        return Ok(());
    }
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // The store syncs only the directories that it creates itself. Those further up may be closed to this user.
    for parent in directory.ancestors().skip(1) {
        let _ = std::fs::File::open(parent).and_then(|it| it.sync_all());
    }
    Ok(())
}

fn directory(location: &Location, prefix: &Path) -> Result<Opened, SettingsError> {
    let unset = || SettingsError("object_store.path is not set: name a directory".to_owned());
    let path = location.path.as_ref().ok_or_else(unset)?;
    let unusable = |error: &dyn std::fmt::Display| {
        SettingsError(format!("object_store.path {} cannot be used: {error}", path.display()))
    };
    if path.to_string_lossy().contains("://") {
        return Err(unusable(&"it is a directory of this machine; for a bucket, set object_store.backend and object_store.bucket"));
    }
    // The directory need not exist yet, and paths of the store have no `..`.
    let absolute = std::path::absolute(path).map_err(|error| unusable(&error))?;
    let real = absolute.ancestors().find_map(|existing| {
        Some(existing.canonicalize().ok()?.join(absolute.strip_prefix(existing).ok()?))
    });
    let whole = real.unwrap_or(absolute).join(prefix.as_ref());
    let prefix = Path::from_absolute_path(&whole).map_err(|error| unusable(&error))?;
    let store = Arc::new(LocalFileSystem::new().with_fsync(true));
    Ok((store.clone(), Lister::Whole(store), prefix, whole.display().to_string()))
}

/// Also the source of credentials for other services of AWS.
pub(crate) fn s3(
    location: &Location,
    environment: &Environment,
) -> Result<AmazonS3, SettingsError> {
    use AmazonS3ConfigKey as Key;
    let set = |name: &str| environment.get(name).filter(|value| !value.is_empty());
    let mut builder = AmazonS3Builder::new()
        .with_client_options(client())
        .with_http_connector(Connector)
        .with_retry(once());
    // AWS_REGION comes after AWS_DEFAULT_REGION, and replaces it.
    for (key, value) in variables(environment, "AWS_") {
        builder = builder.with_config(key, value);
    }
    if let Some(server) = set("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        builder = builder.with_metadata_endpoint(server.trim_end_matches('/'));
    }
    if let Some(endpoint) = endpoint(location)? {
        builder = builder.with_config(Key::S3Endpoint, endpoint);
    }
    if let Some(region) = &location.region {
        builder = builder.with_region(region);
    }
    let has = |keys: &[Key]| keys.iter().all(|key| builder.get_config_value(key).is_some());
    let sources: [&[Key]; 5] = [
        &[Key::AccessKeyId],
        &[Key::SecretAccessKey],
        &[Key::WebIdentityTokenFile, Key::RoleArn],
        &[Key::ContainerCredentialsRelativeUri],
        &[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile],
    ];
    let is_disabled =
        set("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if is_disabled && !sources.into_iter().any(has) {
        return Err(SettingsError(
            "there are no credentials for AWS, and AWS_EC2_METADATA_DISABLED forbids asking this machine: set \
             AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod or task a role"
                .to_owned(),
        ));
    }
    Ok(builder.with_bucket_name(bucket(location)?).build()?)
}

fn gcs(
    location: &Location,
    environment: &Environment,
) -> Result<GoogleCloudStorageBuilder, SettingsError> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_client_options(client())
        .with_http_connector(Connector)
        // Bulk deletes use the JSON API, which an endpoint for the XML API lacks.
        .with_disable_bulk_delete(true)
        .with_retry(once());
    for (key, value) in variables(environment, "GOOGLE_") {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = endpoint(location)? {
        builder = builder.with_base_url(endpoint);
    }
    Ok(builder.with_bucket_name(bucket(location)?))
}

fn azure(
    location: &Location,
    environment: &Environment,
) -> Result<MicrosoftAzureBuilder, SettingsError> {
    let mut builder = MicrosoftAzureBuilder::new()
        .with_client_options(client())
        .with_http_connector(Connector)
        .with_retry(once());
    for (key, value) in variables(environment, "AZURE_") {
        builder = builder.with_config(key, value);
    }
    if let Some(server) = environment.get("IDENTITY_ENDPOINT") {
        builder = builder.with_config(AzureConfigKey::MsiEndpoint, server);
    }
    if let Some(endpoint) = endpoint(location)? {
        builder = builder.with_endpoint(endpoint.to_owned());
    }
    Ok(builder.with_container_name(bucket(location)?))
}

/// The variables with this prefix that the provider knows, by name. Empty ones count as unset.
fn variables<'a, K: FromStr>(
    environment: &'a Environment,
    prefix: &'a str,
) -> impl Iterator<Item = (K, &'a str)> {
    let set =
        environment.iter().filter(move |(name, it)| name.starts_with(prefix) && !it.is_empty());
    set.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.trim())))
}

fn bucket(location: &Location) -> Result<&str, SettingsError> {
    let is_legal = |it: char| it.is_ascii_alphanumeric() || ['-', '.', '_'].contains(&it);
    match location.bucket.as_deref() {
        Some(name) if name.chars().all(is_legal) => Ok(name),
        Some(name) => Err(SettingsError(format!(
            "object_store.bucket is {name:?}: write the name of the bucket alone, and a directory in it as \
             object_store.prefix"
        ))),
        None => Err(SettingsError(
            "object_store.bucket is not set: name the bucket there, or in S3_BUCKET".to_owned(),
        )),
    }
}

fn endpoint(location: &Location) -> Result<Option<&str>, SettingsError> {
    let is_url = |text: &str| {
        let uri = text.parse::<hyper::Uri>().ok().filter(|it| it.host().is_some());
        let has_scheme = uri.is_some_and(|it| matches!(it.scheme_str(), Some("http" | "https")));
        has_scheme && reqwest::Url::parse(text).is_ok()
    };
    match location.endpoint.as_deref() {
        Some(text) if !is_url(text) => Err(SettingsError(
            "object_store.endpoint is no URL: write it as https://HOST or http://HOST:PORT"
                .to_owned(),
        )),
        endpoint => Ok(endpoint.map(|it| it.trim_end_matches('/'))),
    }
}

/// An operator who writes `http://` in an endpoint has chosen that.
#[allow(deprecated, reason = "the other provider takes minutes to compile")]
fn client() -> ClientOptions {
    // This fails only if a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    ClientOptions::new().with_timeout_disabled().with_allow_http(true)
}

fn once() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

impl From<object_store::Error> for SettingsError {
    fn from(error: object_store::Error) -> SettingsError {
        let said = crate::errors::said(&error, &error.to_string());
        SettingsError(match said.contains("No CA certificates") {
            true => "this host has no CA certificates, which the client of the object store needs also for \
                     http://: install the package ca-certificates, or name a PEM file in SSL_CERT_FILE"
                .to_owned(),
            false => format!("the settings of the object store are incomplete or wrong: {said}"),
        })
    }
}
