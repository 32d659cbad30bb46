//! Fetches a document over HTTPS as curl would: through a proxy, after redirects, and with the password in its URL.
//!
//! The authorities of this machine must vouch for every server. A password goes only to the host and port that it
//! stands before, and into no error. If the proxy fails, the server is tried directly.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{ACCEPT, AUTHORIZATION, LOCATION, USER_AGENT};
use hyper::Uri;
use percent_encoding::percent_decode_str;
use security::Secret;
use url::Url;

use super::http_client::{ask, connect, Response};
use crate::tls::{Transport, Trust};

const REDIRECTS_MAX: usize = 5;
/// The time and the bytes that a proxy has for its response.
const TUNNEL_LIMIT: Duration = Duration::from_secs(2);
const TUNNEL_MAX_BYTES: usize = 16 << 10;

/// What the variables `https_proxy` and `no_proxy` say.
#[derive(Clone, Debug)]
pub struct Proxy {
    pub url: Secret,
    /// Hosts and domains, separated by commas, or `*`.
    pub exceptions: String,
}

impl Proxy {
    fn serves(&self, host: &str) -> bool {
        let host = format!(".{}", host.trim_matches(['[', ']']).to_ascii_lowercase());
        let mut exceptions = self.exceptions.split([',', ' ']).filter(|it| !it.is_empty());
        !exceptions.any(|it| {
            let domain = it.trim_start_matches(['*', '.']).to_ascii_lowercase();
            it == "*" || host.ends_with(&format!(".{domain}"))
        })
    }
}

pub async fn fetch(
    shard: &rt::Shard,
    url: &str,
    proxy: Option<&Proxy>,
    limit: Duration,
) -> io::Result<Bytes> {
    let fetched = shard.timeout(limit, follow(shard, url, proxy)).await;
    fetched.unwrap_or_else(|_| Err(io::Error::other(format!("no response within {limit:?}"))))
}

async fn follow(shard: &rt::Shard, url: &str, proxy: Option<&Proxy>) -> io::Result<Bytes> {
    let trust = Trust::of_machine(shard).await?;
    let (mut uri, login) = without_login(url)?;
    let first = uri.authority().cloned();
    for _ in 0..=REDIRECTS_MAX {
        let mut request = hyper::Request::get(&uri)
            .header(ACCEPT, "application/json, */*")
            .header(USER_AGENT, concat!("chronik-server/", env!("CARGO_PKG_VERSION")));
        if let Some(login) = login.as_ref().filter(|_| uri.authority() == first.as_ref()) {
            request = request.header(AUTHORIZATION, login);
        }
        let request = request.body(Bytes::new()).map_err(io::Error::other)?;
        let (head, body) =
            ask(reach(shard, &uri, proxy, &trust).await?, request).await?.into_parts();
        let location = head.headers.get(LOCATION).and_then(|it| it.to_str().ok());
        match location.filter(|_| head.status.is_redirection()) {
            Some(location) => uri = redirected(&uri, location)?,
            None => return Response { status: head.status.as_u16(), body }.success(),
        }
    }
    Err(io::Error::other(format!("it redirects more than {REDIRECTS_MAX} times")))
}

/// The URL without its user and password, and these as the value of a header.
fn without_login(url: &str) -> io::Result<(Uri, Option<String>)> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let at = rest[..rest.find(['/', '?']).unwrap_or(rest.len())].rfind('@');
    let login = at.map(|at| Vec::from_iter(percent_decode_str(&rest[..at])));
    let login = login.map(|login| format!("Basic {}", data_encoding::BASE64.encode(&login)));
    let uri = format!("{scheme}://{}", &rest[at.map_or(0, |at| at + 1)..]).parse();
    Ok((uri.map_err(|_| io::Error::other("the URL is malformed"))?, login))
}

fn redirected(from: &Uri, location: &str) -> io::Result<Uri> {
    let url = Url::parse(&from.to_string()).and_then(|from| from.join(location));
    let url = url.map_err(|_| io::Error::other("it redirects to a malformed URL"))?;
    let uri = Some(without_login(url.as_str())?.0).filter(|uri| uri.scheme_str() == Some("https"));
    uri.ok_or_else(|| io::Error::other("it redirects to a URL without https"))
}

async fn reach(
    shard: &rt::Shard,
    uri: &Uri,
    proxy: Option<&Proxy>,
    trust: &Trust,
) -> io::Result<Transport> {
    let host = uri.host().unwrap_or_default();
    let Some(proxy) = proxy.filter(|proxy| proxy.serves(host)) else {
        return connect(shard, uri, Some(trust)).await;
    };
    let target = format!("{host}:{}", uri.port_u16().unwrap_or(443));
    let failure = match shard.timeout(TUNNEL_LIMIT, tunnel(shard, proxy, &target)).await {
        Ok(Ok(stream)) => {
            return Transport::connect(stream, host.trim_matches(['[', ']']), trust).await
        }
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };
    let direct = connect(shard, uri, Some(trust)).await;
    direct.map_err(|error| {
        io::Error::other(format!("through https_proxy: {failure}; directly: {error}"))
    })
}

async fn tunnel(shard: &rt::Shard, proxy: &Proxy, target: &str) -> io::Result<rt::Stream> {
    let (uri, login) = without_login(proxy.url.reveal())?;
    if uri.scheme_str() != Some("http") {
        return Err(io::Error::other("the URL of the proxy must begin with http://"));
    }
    let stream = connect(shard, &uri, None).await?.socket().clone();
    let login = login.map(|it| format!("Proxy-Authorization: {it}\r\n")).unwrap_or_default();
    let head = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{login}\r\n");
    stream.write_all(&mut vec![head.into()]).await?;
    let mut response = BytesMut::with_capacity(1024);
    while !response.windows(4).any(|end| end == b"\r\n\r\n") {
        if response.len() > TUNNEL_MAX_BYTES || stream.read_into(&mut response).await? == 0 {
            return Err(io::Error::other("the proxy does not respond to HTTP"));
        }
    }
    match String::from_utf8_lossy(&response)
        .split(' ')
        .nth(1)
        .and_then(|it| it.get(..3)?.parse().ok())
    {
        Some(200..300) => Ok(stream),
        status => Err(io::Error::other(format!("status {}", status.unwrap_or(0)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_lose_their_passwords_and_redirects_keep_their_encryption() {
        let (uri, login) = without_login("https://al:p%40ss@idp:8443/realm/keys?a=b@c").unwrap();
        assert_eq!(uri, "https://idp:8443/realm/keys?a=b@c");
        assert_eq!(login.as_deref(), Some("Basic YWw6cEBzcw=="));
        for (location, expected) in [
            ("/new?to=https://x", "https://idp:8443/new?to=https://x"),
            ("new", "https://idp:8443/realm/new"),
            ("../new", "https://idp:8443/new"),
            ("//cdn/keys", "https://cdn/keys"),
            ("https://cdn/keys", "https://cdn/keys"),
        ] {
            assert_eq!(redirected(&uri, location).unwrap(), expected);
        }
        assert!(redirected(&uri, "http://idp/keys").is_err());
    }

    #[test]
    fn exceptions_name_hosts_and_domains() {
        let proxy =
            |exceptions: &str| Proxy { url: Secret::new(""), exceptions: exceptions.into() };
        for exceptions in ["*", "localhost, idp.Example.com", ".example.com", "*.example.com"] {
            assert!(!proxy(exceptions).serves("idp.example.com"), "{exceptions}");
        }
        assert!(
            proxy("").serves("idp.example.com") && proxy("ample.com").serves("idp.example.com")
        );
    }
}
