//! HTTP requests of commands to a broker, on its Kafka port or admin port.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::BASE64;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST};
use rt::Shard;
use security::sasl::Mechanism;
use security::tls::{explain, Authorities, Transport, Trust};
use security::Secret;
use serde::de::DeserializeOwned;

use super::connect::{bootstrap, host_and_port, on_shard, CONNECT_LIMIT};
use super::credentials;
use crate::failure::{Exit, Failure};

const RESPONSE_LIMIT: Duration = Duration::from_secs(70);
const NO_BROKER: &str = "name a running broker with --bootstrap-server HOST:PORT";
const NO_HTTP: &str = "this command uses HTTP: if http_on_kafka_port is false, or the listener has TLS or SASL, name \
                       the admin port with --bootstrap-server; if that has TLS, write https://HOST:PORT, and name \
                       its authority in --command-config or SSL_CERT_FILE";
const WRONG_PORT: &str = "this command needs the admin port: name it with --bootstrap-server, as \
                          https://HOST:PORT if it has TLS. A node without one needs admin_port, \
                          unless its Kafka port serves HTTP";
/// No port serves this route, and each kind of port says so in its own words.
const PROBE_PATH: &str = "/health/port";
/// How a node begins its response that can do nothing before its cluster has a majority.
pub(crate) const WAITS: &str = "this node does not serve yet";

pub(crate) struct Response {
    pub status: u16,
    pub body: String,
}

impl Response {
    /// The body as a document of our routes. Any other body is the broker's reason for a refusal.
    pub(crate) fn document<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_str(&self.body).map_err(|_| self.refusal())
    }

    pub(crate) fn refusal(&self) -> Failure {
        // A broker always gives a reason, and never as HTML.
        if self.body.trim_start().chars().next().is_none_or(|first| first == '<') {
            let message = format!("the response (HTTP {}) is not from a broker", self.status);
            return Failure::new(Exit::Failed, message).hint(WRONG_PORT);
        }
        Failure::new(if self.status == 400 { Exit::Usage } else { Exit::Failed }, self.body.trim())
    }

    fn is_of_waiting_node(&self) -> bool {
        self.status == 503
            && (self.body.starts_with(WAITS) || self.body.contains(r#""status":"waiting""#))
    }

    /// What has responded, if that is not a port with the admin API.
    fn other_port(&self) -> Option<&'static str> {
        match self.body.trim_start() {
            _ if self.status < 400 => None,
            body if body.starts_with("the metrics port serves") => Some("the metrics port"),
            body if body.starts_with("{\"error_code\"") => Some("the port of a schema registry"),
            _ => None,
        }
    }
}

/// Like [`of_any`], for a command that does not run on a shard.
pub(crate) fn ask(method: &'static str, path: String) -> Result<Response, Failure> {
    let bootstrap = bootstrap();
    on_shard(async move |shard| of_any(&shard, &bootstrap, method, &path).await)
}

/// An HTTP port of a broker.
pub(crate) struct Port<'a> {
    pub shard: &'a Shard,
    pub address: SocketAddr,
    /// With the name that its certificate must have.
    pub tls: Option<(String, Trust)>,
}

impl Port<'_> {
    /// Sends a request without a body.
    pub(crate) async fn request(
        &self,
        method: &str,
        path: &str,
        authorization: Option<&Secret>,
    ) -> io::Result<Response> {
        let (address, socket) = (self.address, self.shard.connect(self.address).await?);
        let stream = match &self.tls {
            Some((name, trust)) => {
                let connected = Transport::connect(socket, name, trust).await;
                connected.map_err(|error| io::Error::other(explain(&error)))?
            }
            None => socket.into(),
        };
        let mut request =
            hyper::Request::builder().method(method).uri(path).header(HOST, address.to_string());
        request = request.header(CONNECTION, "close").header(CONTENT_LENGTH, 0);
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value.reveal());
        }
        let request = request.body(Bytes::new()).map_err(io::Error::other)?;
        let response = net::http_client::ask(stream, request).await.map_err(|error| {
            io::Error::other(format!("{address} does not respond to HTTP requests ({error})"))
        })?;
        Ok(Response {
            status: response.status().as_u16(),
            body: String::from_utf8_lossy(response.body()).into_owned(),
        })
    }

    /// Tries each proof until one is not refused. A refused request has changed nothing.
    async fn ask(
        &self,
        limit: Duration,
        (method, path): (&str, &str),
        proofs: &[Secret],
    ) -> io::Result<Response> {
        let mut proofs = proofs.iter();
        loop {
            let asked = self.shard.timeout(limit, self.request(method, path, proofs.next())).await;
            let response = asked.map_err(|_| {
                io::Error::other(format!("no response within {} s", limit.as_secs()))
            })??;
            if ![401, 403].contains(&response.status) || proofs.len() == 0 {
                return Ok(response);
            }
        }
    }

    /// Returns the response to a GET, or else that to a probe, with the proofs for the request. The probe
    /// comes first, so that only an admin port receives a secret, and only one that it needs.
    async fn begin(
        &self,
        (method, path): (&str, &str),
        token: Option<Secret>,
    ) -> io::Result<(Response, Vec<Secret>)> {
        let is_private = self.tls.is_some() || self.address.ip().is_loopback();
        let mut proofs =
            Vec::from_iter(user().filter(|_| is_private).into_iter().chain(token.clone()));
        if method != "GET" || !proofs.is_empty() {
            let probe = self.ask(CONNECT_LIMIT, ("GET", PROBE_PATH), &[]).await?;
            if probe.status != 401
                && !(path.starts_with("/security/") && probe.other_port().is_none())
            {
                proofs = Vec::from_iter(token.filter(|_| method != "GET"));
            }
            if method != "GET" {
                return Ok((probe, proofs));
            }
        }
        Ok((self.ask(CONNECT_LIMIT, (method, path), &proofs).await?, proofs))
    }
}

/// The header with the admin token, if the environment or the profile names a file with one.
fn token() -> Result<Option<Secret>, Failure> {
    let token = super::target::admin_token_file().map(crate::secrets::token).transpose();
    let token =
        token.map_err(|why| Failure::new(Exit::Failed, format!("the admin token: {why}")))?;
    Ok(token.map(|token| Secret::new(format!("Bearer {}", token.reveal()))))
}

/// The header with the password or the OAuth token of the client properties.
pub(crate) fn user() -> Option<Secret> {
    Some(Secret::new(match credentials::of_process().sasl.as_ref()? {
        client::Login::Kerberos(_) => return None,
        client::Login::Password { mechanism: Mechanism::OauthBearer, password: token, .. } => {
            format!("Bearer {}", token.reveal())
        }
        client::Login::Password { user, password, .. } => {
            format!("Basic {}", BASE64.encode(format!("{user}:{}", password.reveal()).as_bytes()))
        }
    }))
}

/// The authorities of this machine, and those and the certificate of the client properties.
fn trust() -> io::Result<Trust> {
    match credentials::PROPERTIES.get().filter(|_| credentials::of_process().tls.is_some()) {
        Some(set) => set
            .tls_with(|it, own| Trust::of_brokers(&it.with_those_of_machine()?, own))
            .map_err(io::Error::other),
        None => Trust::of_brokers(&Authorities::of_machine()?, None),
    }
}

/// Sends a request to the first of the bootstrap brokers that serves HTTP. So one list can name the Kafka listener and
/// the admin port of a secured broker.
pub(crate) async fn of_any(
    shard: &Shard,
    bootstrap: &str,
    method: &str,
    path: &str,
) -> Result<Response, Failure> {
    // A token that cannot be read is not the fault of a broker, and most reads need none.
    let token = token().or_else(|failure| if method == "GET" { Ok(None) } else { Err(failure) })?;
    let mut tried = Failure::new(Exit::Failed, "no broker has responded").hint(NO_BROKER);
    let mut waiting = None;
    for place in bootstrap.split(',').map(str::trim).filter(|place| may_serve_http(place)) {
        let secure = place.strip_prefix("https://");
        let bare = secure.or(place.strip_prefix("http://")).unwrap_or(place);
        let (host, port) = host_and_port(bare.trim_end_matches('/'))?;
        let addresses = match shard.resolve(&host, port).await {
            Ok(addresses) => addresses,
            Err(error) => {
                tried = tried.detail(format!("{place}: {error}"));
                continue;
            }
        };
        for address in addresses {
            if let Err(reason) = reach(shard, address).await {
                tried = tried.detail(format!("{place}: {reason}"));
                continue;
            }
            let begun = async {
                let tls = secure.map(|_| trust()).transpose()?.map(|trust| (host.clone(), trust));
                let port = Port { shard, address, tls };
                io::Result::Ok((port.begin((method, path), token.clone()).await?, port))
            };
            let (proofs, port) = match begun.await {
                Ok(((response, proofs), port)) => match response.other_port() {
                    Some(port) => {
                        tried.message = "no admin port has responded".into();
                        tried = tried.detail(format!("{place} is {port}")).hint(WRONG_PORT);
                        break;
                    }
                    None if method == "GET" && response.is_of_waiting_node() => {
                        waiting.get_or_insert(response);
                        break;
                    }
                    None if method == "GET" => return Ok(response),
                    None => (proofs, port),
                },
                Err(error) => {
                    tried = tried.detail(format!("{place}: {error}")).hint(NO_HTTP);
                    break;
                }
            };
            // From here on the request may take effect, so no other broker is asked.
            match port.ask(RESPONSE_LIMIT, (method, path), &proofs).await {
                Ok(response) if response.body.starts_with(WAITS) => {
                    tried = tried.detail(format!("{place}: {}", response.body.trim_end()));
                    break;
                }
                Ok(response) => return Ok(response),
                Err(error) => {
                    let hint =
                        "the change may have been made: look at the state before you repeat it";
                    return Err(
                        Failure::new(Exit::Failed, format!("broker {place}: {error}")).hint(hint)
                    );
                }
            }
        }
    }
    waiting.ok_or(tried)
}

/// Beside an admin port with TLS, a bare address is a listener, which would log a failed handshake.
pub(crate) fn may_serve_http(place: &str) -> bool {
    let has_tls = credentials::of_process().tls.is_some() && bootstrap().contains("https://");
    !place.is_empty() && (place.contains("://") || !has_tls)
}

async fn reach(shard: &Shard, address: SocketAddr) -> io::Result<()> {
    let connected = shard.timeout(CONNECT_LIMIT, shard.connect(address)).await;
    connected.map_err(|_| io::Error::other("no response"))?.map(drop)
}

/// The document at a path, if a broker returns it.
pub(crate) async fn read<T: DeserializeOwned>(
    shard: &Shard,
    bootstrap: &str,
    path: &str,
) -> Option<T> {
    of_any(shard, bootstrap, "GET", path).await.ok()?.document().ok()
}
