//! HTTP requests of commands to a broker, on its Kafka port or admin port.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST};
use rt::Shard;
use security::tls::{explain, Authorities, Transport, Trust};
use serde::de::DeserializeOwned;

use super::connect::{bootstrap, host_and_port, on_shard, CONNECT_LIMIT};
use crate::failure::{Exit, Failure};

const ANSWER_LIMIT: Duration = Duration::from_secs(70);
const NO_BROKER: &str = "name a running broker with --bootstrap-server HOST:PORT";
const NO_HTTP: &str = "this command uses HTTP: if http_on_kafka_port is false, or the listener has TLS or SASL, name \
                       the admin port with --bootstrap-server; if that has TLS, write https://HOST:PORT, and name \
                       its authority in SSL_CERT_FILE";
const WRONG_PORT: &str = "this command needs the admin port: name it with --bootstrap-server, as \
                          https://HOST:PORT if it has TLS. A node without one needs admin_port, \
                          unless its Kafka port serves HTTP";
/// No port has this route, and each kind of port says so in its own words.
const PROBE_PATH: &str = "/health/port";
/// How a node begins its answer that can do nothing before its cluster has a majority.
pub const WAITS: &str = "this node does not serve yet";

pub struct Answer {
    pub status: u16,
    pub body: String,
}

impl Answer {
    /// The body as a document of our routes. Any other body is the broker's reason for a refusal.
    pub fn document<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_str(&self.body).map_err(|_| self.refusal())
    }

    pub fn refusal(&self) -> Failure {
        // A broker always gives a reason, and never as HTML.
        if self.body.trim_start().chars().next().is_none_or(|first| first == '<') {
            let message = format!("the response (HTTP {}) is not from a broker", self.status);
            return Failure::new(Exit::Failed, message).hint(WRONG_PORT);
        }
        Failure::new(if self.status == 400 { Exit::Usage } else { Exit::Failed }, self.body.trim())
    }

    /// Adds a hint to the refusal if the broker's release lacks the route or a parameter.
    pub fn recent_document<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        self.document().map_err(|_| self.recent_refusal())
    }

    /// Only a broker's own words prove an older release, because any HTTP server can send 404.
    pub(crate) fn recent_refusal(&self) -> Failure {
        let of_old = ["try /metrics", "only GET is supported", "this request has no parameters"];
        match of_old.iter().any(|start| self.body.starts_with(start)) {
            true => {
                self.refusal().hint("the broker runs an older release: upgrade the cluster first")
            }
            false => self.refusal(),
        }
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
pub fn ask(method: &'static str, path: String) -> Result<Answer, Failure> {
    let bootstrap = bootstrap();
    on_shard(async move |shard| of_any(&shard, &bootstrap, method, &path).await)
}

/// Sends a request without a body. With `tls_name`, the authorities of this machine must vouch for that name.
pub async fn request(
    shard: &Shard,
    address: SocketAddr,
    tls_name: Option<&str>,
    method: &str,
    path: &str,
) -> std::io::Result<Answer> {
    let socket = shard.connect(address).await?;
    let stream = match tls_name {
        Some(name) => {
            let trust = Trust::of_brokers(&Authorities::of_machine()?, None)?;
            let connected = Transport::connect(socket, name, &trust).await;
            connected.map_err(|error| std::io::Error::other(explain(&error)))?
        }
        None => socket.into(),
    };
    let mut request =
        hyper::Request::builder().method(method).uri(path).header(HOST, address.to_string());
    request = request.header(CONNECTION, "close").header(CONTENT_LENGTH, 0);
    if let Some(value) = if method == "GET" { None } else { authorization()? } {
        request = request.header(AUTHORIZATION, value);
    }
    let request = request.body(Bytes::new()).map_err(std::io::Error::other)?;
    let response = net::http_client::ask(stream, request).await.map_err(|error| {
        std::io::Error::other(format!("{address} does not respond to HTTP requests ({error})"))
    })?;
    Ok(Answer {
        status: response.status().as_u16(),
        body: String::from_utf8_lossy(response.body()).into_owned(),
    })
}

/// The header with the admin token, if the environment or the profile names a file with one.
fn authorization() -> std::io::Result<Option<String>> {
    let Some(path) = super::target::admin_token_file() else {
        return Ok(None);
    };
    let token = crate::secrets::token(path)
        .map_err(|reason| std::io::Error::other(format!("the admin token: {reason}")))?;
    Ok(Some(format!("Bearer {}", token.reveal())))
}

/// Sends a request to the first of the bootstrap brokers that answers HTTP. So one list can name the Kafka listener and
/// the admin port of a secured broker.
pub async fn of_any(
    shard: &Shard,
    bootstrap: &str,
    method: &str,
    path: &str,
) -> Result<Answer, Failure> {
    if method != "GET" {
        // A token that cannot be read is not the fault of a broker.
        authorization().map_err(|error| Failure::new(Exit::Failed, error.to_string()))?;
    }
    let mut tried = Failure::new(Exit::Failed, "no broker has responded").hint(NO_BROKER);
    for place in bootstrap.split(',').map(str::trim).filter(|place| !place.is_empty()) {
        let secure = place.strip_prefix("https://");
        let bare = secure.or(place.strip_prefix("http://")).unwrap_or(place);
        let (host, port) = host_and_port(bare.trim_end_matches('/'))?;
        let tls_name = secure.map(|_| host.as_str());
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
            let limit = if method == "GET" { CONNECT_LIMIT } else { ANSWER_LIMIT };
            let ask = async |method: &str, path: &str| {
                let asked = shard.timeout(limit, request(shard, address, tls_name, method, path));
                let silence =
                    |_| std::io::Error::other(format!("no response within {} s", limit.as_secs()));
                asked.await.map_err(silence)?
            };
            // Probe first, so that a metrics or registry port never receives the admin token.
            match ask("GET", if method == "GET" { path } else { PROBE_PATH }).await {
                Ok(answer) => match answer.other_port() {
                    Some(port) => {
                        tried.message = "no admin port has responded".into();
                        tried = tried.detail(format!("{place} is {port}")).hint(WRONG_PORT);
                        break;
                    }
                    None if method == "GET" => return Ok(answer),
                    None => {}
                },
                Err(error) => {
                    tried = tried.detail(format!("{place}: {error}")).hint(NO_HTTP);
                    break;
                }
            }
            // From here on the request may take effect, so no other broker is asked.
            match ask(method, path).await {
                Ok(answer) if answer.body.starts_with(WAITS) => {
                    tried = tried.detail(format!("{place}: {}", answer.body.trim_end()));
                    break;
                }
                Ok(answer) => return Ok(answer),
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
    Err(tried)
}

async fn reach(shard: &Shard, address: SocketAddr) -> std::io::Result<()> {
    let connected = shard.timeout(CONNECT_LIMIT, shard.connect(address)).await;
    connected.map_err(|_| std::io::Error::other("no response"))?.map(drop)
}

/// The document at a path, if a broker returns it.
pub async fn read<T: DeserializeOwned>(shard: &Shard, bootstrap: &str, path: &str) -> Option<T> {
    of_any(shard, bootstrap, "GET", path).await.ok()?.document().ok()
}
