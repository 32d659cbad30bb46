//! Where the schema registry is, and which credentials each of its URLs gets.
//!
//! The URLs come from the first of these that names any: `--schema-registry`, the variable, the client
//! properties, and the bootstrap hosts. Credentials that are meant for TLS never go to an `http` URL.
//! Those of a profile that no flag names go only to its own hosts, and the admin token only to brokers.

use clap::{Arg, ArgMatches};
use data_encoding::BASE64;
use hyper::Uri;
use percent_encoding::percent_decode_str;
use security::tls::{Authorities, Trust};
use security::Secret;

use crate::cli::client::credentials::{self, Properties, PROPERTIES};
use crate::cli::client::target::{self, bootstrap, host_and_port};
use crate::failure::{Exit, Failure};
use crate::input::word;

const VARIABLE: &str = "CHRONIK_SCHEMA_REGISTRY";
const PORT: u16 = 8081;
const USER_INFO: [&str; 2] = ["schema.registry.basic.auth.user.info", "basic.auth.user.info"];

#[derive(Clone)]
pub(crate) struct Address {
    /// Without credentials, and without a slash at its end.
    pub url: String,
    pub trust: Option<Trust>,
    /// The value of the header, or what to do if the registry asks for one.
    pub authorization: Result<Secret, &'static str>,
}

pub(crate) fn flag() -> Arg {
    Arg::new("schema-registry").long("schema-registry").value_name("URL").help(format!(
        "Comma-separated URLs of the schema registry [default: schema.registry.url of the client \
         properties, or port {PORT} of the bootstrap servers] [env: {VARIABLE}]"
    ))
}

/// At least one address.
pub(crate) fn all(matches: &ArgMatches) -> Result<Vec<Address>, Failure> {
    let (bootstrap, has_profile) = (bootstrap(), matches.contains_id("profile"));
    let host = |place: &str| host_and_port(place.rsplit("://").next()?.trim_end_matches('/')).ok();
    let mut hosts = Vec::from_iter(bootstrap.split(',').filter_map(host).map(|(host, _)| host));
    hosts.dedup();
    let has_tls = credentials::of_process().tls.is_some() || bootstrap.contains("https://");
    let scheme = if has_tls { "https" } else { "http" };
    let (in_file, named) = (in_file()?, named(matches)?);
    let has_file =
        matches.contains_id("command-config") || word::variable(target::FILE_VARIABLE).is_some();
    let login = Login {
        is_for_all_hosts: named.is_none() || has_profile || has_file,
        has_tls,
        file_has_https: in_file.as_ref().map(|it| it.to_ascii_lowercase().contains("https://")),
    };
    let usual = |host: &String| if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let urls =
        named.or(in_file).unwrap_or_else(|| Vec::from_iter(hosts.iter().map(usual)).join(","));
    let all = word::entries(&urls).map(|url| address(url, scheme, &hosts, &login));
    let all = all.collect::<Result<Vec<_>, _>>()?;
    Some(all).filter(|all| !all.is_empty()).ok_or_else(|| wrong_url(""))
}

/// Whether the addresses are more than a guess.
pub(crate) fn is_named(matches: &ArgMatches) -> Result<bool, Failure> {
    Ok(named(matches)?.is_some() || in_file()?.is_some())
}

fn named(matches: &ArgMatches) -> Result<Option<String>, Failure> {
    match matches.get_one::<String>("schema-registry") {
        None if !matches.contains_id("profile") => target::naming_variable(VARIABLE),
        flag => Ok(flag.cloned()),
    }
}

fn in_file() -> Result<Option<String>, Failure> {
    property(|it| Ok(it.word(&["schema.registry.url"])?.map(str::to_owned)))
}

fn address(
    written: &str,
    scheme: &str,
    brokers: &[String],
    login: &Login,
) -> Result<Address, Failure> {
    let (given_scheme, rest) = written.split_once("://").unwrap_or(("", written));
    let (user_info, rest) = rest.rsplit_once('@').map_or((None, rest), |(a, b)| (Some(a), b));
    let url = match given_scheme.to_ascii_lowercase() {
        given if !given.is_empty() => format!("{given}://{rest}"),
        _ if rest.ends_with(']') || !rest.contains([':', '/']) => {
            format!("{scheme}://{rest}:{PORT}")
        }
        _ => format!("{scheme}://{rest}"),
    };
    let uri =
        url.parse::<Uri>().ok().filter(|it| matches!(it.scheme_str(), Some("http" | "https")));
    let host = uri.as_ref().filter(|it| it.query().is_none()).and_then(|uri| {
        // A port that is no number would count as none.
        uri.host()
            .filter(|host| uri.port().is_some() || uri.authority().is_some_and(|it| it == *host))
    });
    let host = host.ok_or_else(|| wrong_url(&url))?.trim_matches(['[', ']']);
    let is_secure = url.starts_with("https");
    let authorization = match user_info {
        Some(user_info) => Ok(basic(&percent_decode_str(user_info).decode_utf8_lossy())),
        None => login.header(is_secure, brokers.iter().any(|it| it.eq_ignore_ascii_case(host)))?,
    };
    let trust = is_secure.then(trust).transpose()?;
    Ok(Address { url: url.trim_end_matches('/').into(), trust, authorization })
}

/// What decides where the credentials of the client properties may go.
struct Login {
    is_for_all_hosts: bool,
    /// Whether the brokers are reached with TLS.
    has_tls: bool,
    /// None if the file names no registry.
    file_has_https: Option<bool>,
}

impl Login {
    fn header(
        &self,
        is_secure: bool,
        is_broker: bool,
    ) -> Result<Result<Secret, &'static str>, Failure> {
        let own = property(|it| Ok(it.value(&USER_INFO)?.map(|it| basic(word::unquoted(it)))))?;
        let (header, needs_tls) =
            match (own, crate::cli::client::http::user(), target::admin_token_file()) {
                (Some(own), ..) => (own, self.file_has_https.unwrap_or(self.has_tls)),
                (_, Some(user), _) => (user, self.has_tls),
                (.., Some(path)) if is_broker => {
                    let token = crate::secrets::token(path);
                    let token = token.map_err(|why| {
                        Failure::new(Exit::Failed, format!("the admin token: {why}"))
                    })?;
                    (Secret::new(format!("Bearer {}", token.reveal())), self.has_tls)
                }
                _ => {
                    return Ok(Err(
                        "set basic.auth.user.info=USER:PASSWORD in the file of --command-config",
                    ))
                }
            };
        Ok(if needs_tls && !is_secure {
            Err("your credentials are meant for TLS, so they were not sent: use an https URL, or set both \
                 schema.registry.url and basic.auth.user.info in the client properties")
        } else if !is_broker && !self.is_for_all_hosts {
            Err("the credentials of a profile go to another host only with --profile")
        } else {
            Ok(header)
        })
    }
}

fn basic(user_info: &str) -> Secret {
    Secret::new(format!("Basic {}", BASE64.encode(user_info.as_bytes())))
}

/// The properties `schema.registry.ssl.*`, or else those for the brokers with hostname verification,
/// or else this machine's authorities.
fn trust() -> Result<Trust, Failure> {
    let own = property(|file| {
        let mut own = file.clone();
        own.all.retain(|it| it.name.starts_with("schema.registry.ssl."));
        own.all.iter_mut().for_each(|it| it.name = it.name.replacen("schema.registry.", "", 1));
        if own.all.is_empty() && credentials::of_process().tls.is_some() {
            return file.tls_with(Trust::of_brokers).map(Some);
        }
        (!own.all.is_empty()).then(|| own.tls()).transpose()
    })?;
    let of_machine = || Trust::of_brokers(&Authorities::of_machine()?, None);
    let trust = own.map_or_else(of_machine, Ok);
    trust.map_err(|error| Failure::new(Exit::Failed, error.to_string()))
}

/// Reads from the client properties, if there are any.
fn property<T>(
    read: impl FnOnce(&Properties) -> Result<Option<T>, String>,
) -> Result<Option<T>, Failure> {
    PROPERTIES.get().map_or(Ok(None), |file| read(file).map_err(|reason| file.wrong(reason)))
}

fn wrong_url(url: &str) -> Failure {
    Failure::new(Exit::Usage, format!("`{url}` is not the URL of a schema registry"))
        .hint("write it like http://localhost:8081")
}
