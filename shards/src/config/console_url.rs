//! The URL under which a reverse proxy publishes the console. Pure.
//!
//! Its path has only characters that need no escaping in a URL, in HTML or in a cookie.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleUrl {
    /// As browsers write it: in lower case, and without a default port.
    pub origin: String,
    /// Without a port or brackets.
    pub host: String,
    /// Empty, or with a slash at the start and none at the end.
    pub path: String,
}

impl ConsoleUrl {
    /// None unless the text is `http://` or `https://`, a host, and optionally a port and a path.
    pub fn parse(text: &str) -> Option<ConsoleUrl> {
        let (scheme, rest) = text.split_once("://")?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (scheme, authority) = (scheme.to_ascii_lowercase(), authority.to_ascii_lowercase());
        let default_port = match scheme.as_str() {
            "http" => 80,
            "https" => 443,
            _ => return None,
        };
        let (name, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((name, port)) => (name, port.parse::<u16>().ok()?),
            None => (authority.as_str(), default_port),
        };
        let in_brackets = name.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let ipv6 = in_brackets.filter(|it| it.parse::<std::net::Ipv6Addr>().is_ok());
        let host = ipv6.or(is_plain(name).then_some(name))?.to_owned();
        let path = path.strip_suffix('/').unwrap_or(path).to_owned();
        let port = if port == default_port { String::new() } else { format!(":{port}") };
        let origin = format!("{scheme}://{name}{port}");
        path.split('/').skip(1).all(is_plain).then(|| ConsoleUrl {
            origin,
            host,
            path: path.clone(),
        })
    }
}

fn is_plain(word: &str) -> bool {
    let is_unreserved = |it: char| it.is_ascii_alphanumeric() || "-._~".contains(it);
    !["", ".", ".."].contains(&word) && word.chars().all(is_unreserved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_normalised_as_in_a_browser() {
        for (text, expected) in [
            ("HTTPS://Ops.example:443/a/B/", ["https://ops.example", "ops.example", "/a/B"]),
            ("http://ops.example:443/", ["http://ops.example:443", "ops.example", ""]),
            ("http://[::1]/kafka", ["http://[::1]", "::1", "/kafka"]),
        ] {
            let ConsoleUrl { origin, host, path } = ConsoleUrl::parse(text).unwrap();
            assert_eq!([origin, host, path], expected);
        }
        for rest in ["", "/a", "a:b", "u@a", "a//b", "a/../b", "a/b?c", "a/b;c", "a/\"", "[a]"] {
            assert_eq!(ConsoleUrl::parse(&format!("http://{rest}")), None, "{rest}");
        }
    }
}
