//! Requests to a schema registry, and schemas with all that they reference.
//!
//! A request blocks its thread. It goes to the first address that responds, and is repeated while the
//! registry has no leader. A deletion is sent only once.

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::ArgMatches;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use net::http_client::{self, Response};
use schemas::{Format, Import, Schema, FILES_MAX};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::address::{self, Address};
use super::{referenced, Named};
use crate::cli::client::connect::on_shard;
use crate::failure::{Exit, Failure};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);
/// In a first round over several addresses, so that one that hangs delays the others little.
const FIRST_LIMIT: Duration = Duration::from_secs(3);
/// For the election of a leader.
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const NO_REGISTRY: &str =
    "start the broker with --schema-registry-port 8081, or name the registry with \
                           --schema-registry and an http or https URL";

/// The first address is the one that has responded last.
pub(crate) struct Registry(Vec<Address>);

/// The result of a request. The inner failure says that what it names does not exist.
pub(crate) type Found<T> = Result<Result<T, Failure>, Failure>;

/// A schema in a response. A lookup by id may lack the subject, the version and the id.
#[derive(Deserialize)]
pub(crate) struct Version {
    pub subject: Option<String>,
    pub version: Option<i32>,
    pub id: Option<i32>,
    #[serde(rename = "schemaType")]
    format: Option<String>,
    #[serde(default)]
    pub schema: String,
    pub references: Option<Vec<Reference>>,
    #[serde(default, rename = "chronikRawBytes")]
    has_raw_bytes: bool,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(crate) struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

#[derive(Deserialize)]
struct Refusal {
    error_code: u32,
    message: String,
}

impl Version {
    pub(crate) fn format(&self) -> &str {
        self.format.as_deref().unwrap_or(Format::Avro.name())
    }
}

impl Registry {
    pub(crate) fn of(matches: &ArgMatches) -> Result<Registry, Failure> {
        address::all(matches).map(Registry)
    }

    pub(crate) fn get<T: DeserializeOwned>(&mut self, path: &str) -> Found<T> {
        self.ask("GET", path, None)
    }

    /// Registers a schema in the subject of this path, unless that has it already.
    pub(crate) fn register(
        &mut self,
        path: &str,
        query: &str,
        body: &Value,
    ) -> Result<Version, Failure> {
        let created: Version =
            self.ask("POST", &format!("{path}/versions?{query}"), Some(body))??;
        if created.version.is_some() {
            return Ok(created);
        }
        // Some registries return only the id.
        Ok(self.ask("POST", &format!("{path}?{query}"), Some(body))?.unwrap_or(created))
    }

    pub(crate) fn ask<T: DeserializeOwned>(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Found<T> {
        let (until, is_repeatable) = (Instant::now() + TIMEOUT, method != "DELETE");
        let body = Bytes::from(body.map(Value::to_string).unwrap_or_default());
        let mut response = self.send(method, path, &body, is_repeatable)?;
        while (response.status >= 500 || response.status == 429)
            && is_repeatable
            && Instant::now() < until
        {
            std::thread::sleep(RETRY_PAUSE);
            self.0.rotate_left(1);
            response = self.send(method, path, &body, is_repeatable)?;
        }
        let Address { url, authorization, .. } = &self.0[0];
        let foreign = || {
            Failure::new(Exit::Failed, format!("{url} does not respond like a schema registry"))
                .detail(format!("{response:?}"))
                .hint(NO_REGISTRY)
        };
        if response.status == 200 {
            return serde_json::from_slice(&response.body).map(Ok).map_err(|_| foreign());
        }
        let refusal = serde_json::from_slice::<Refusal>(&response.body).ok();
        let failure = refusal.as_ref().map(|Refusal { error_code, message }| {
            Failure::new(Exit::Failed, format!("schema registry: {message} (error {error_code})"))
        });
        match (response.status, failure) {
            (404, Some(failure)) => {
                Ok(Err(failure.hint("`chronik-server schema list` shows the subjects")))
            }
            (401, failure) => Err(failure
                .unwrap_or_else(foreign)
                .hint(*authorization.as_ref().err().unwrap_or(&"check the user and the password"))),
            (_, failure) => Err(failure.unwrap_or_else(foreign)),
        }
    }

    fn send(
        &mut self,
        method: &str,
        path: &str,
        body: &Bytes,
        is_repeatable: bool,
    ) -> Result<Response, Failure> {
        let mut failure =
            Failure::new(Exit::Failed, "the schema registry cannot be reached").hint(NO_REGISTRY);
        let count = self.0.len();
        let hasty = if count > 1 && is_repeatable { count } else { 0 };
        for attempt in 0..hasty + count {
            let limit = if attempt < hasty { FIRST_LIMIT } else { RESPONSE_LIMIT };
            let Address { url, trust, authorization } = self.0[0].clone();
            let mut request = hyper::Request::builder().method(method).uri(format!("{url}{path}"));
            request = request.header(ACCEPT, MEDIA_TYPE).header(CONTENT_TYPE, MEDIA_TYPE);
            if let Ok(secret) = authorization {
                request = request.header(AUTHORIZATION, secret.reveal());
            }
            let request = request.body(body.clone());
            let request =
                request.map_err(|error| Failure::new(Exit::Usage, format!("{url}: {error}")))?;
            let send = async move |shard| {
                Ok(http_client::send(&shard, request, trust.as_ref(), limit).await)
            };
            match on_shard(send)? {
                Ok(response) => return Ok(response),
                Err(_) if attempt < hasty => {}
                Err(error) => {
                    failure = failure.detail(format!("{url}: {}", security::tls::explain(&error)))
                }
            }
            if !is_repeatable {
                return Err(failure.hint(
                    "the change may have been made: look at the state before you repeat it",
                ));
            }
            self.0.rotate_left(1);
        }
        Err(Failure { is_disconnect: true, ..failure })
    }

    /// The id and the parsed schema of a path. A schema that is invalid counts as one that does not exist.
    pub(crate) fn load(&mut self, path: &str) -> Found<(Option<i32>, Schema)> {
        let mut imports = Vec::new();
        let root = match self.with_imports(path, 0, &mut imports)? {
            Ok(root) => root,
            Err(failure) => return Ok(Err(failure)),
        };
        let unusable =
            |why: String| Failure::new(Exit::Failed, format!("the schema cannot be used: {why}"));
        let Some(format) = Format::named(root.format()) else {
            return Ok(Err(unusable(format!("its type is {}", root.format()))));
        };
        let imports = Vec::from_iter(imports.iter().map(|(name, text)| Import { name, text }));
        let parsed = Schema::parse(format, &root.schema, &imports);
        Ok(parsed
            .map(|it| (root.id, it.with_raw_bytes(root.has_raw_bytes)))
            .map_err(|error| unusable(error.to_string())))
    }

    /// Adds the name and the text of each import to `imports`, dependencies first.
    fn with_imports(
        &mut self,
        path: &str,
        depth: usize,
        imports: &mut Vec<(String, String)>,
    ) -> Found<Version> {
        if imports.len() + depth >= FILES_MAX {
            let text = format!("the schema has more than {FILES_MAX} files with its references");
            return Ok(Err(Failure::new(Exit::Failed, text)));
        }
        let found = self.get::<Version>(path)?;
        let Ok(Version { subject: referrer, references: Some(references), .. }) = &found else {
            return Ok(found);
        };
        for Reference { name, subject, version } in references {
            if imports.iter().all(|(other, _)| other != name) {
                let subject = referenced(referrer.as_deref().unwrap_or_default(), subject);
                let path = Named { subject, version: Some(version.to_string()) }.version_path();
                match self.with_imports(&format!("{path}?deleted=true"), depth + 1, imports)? {
                    Ok(import) => imports.push((name.clone(), import.schema)),
                    missing => return Ok(missing),
                }
            }
        }
        Ok(found)
    }
}
