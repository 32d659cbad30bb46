//! The console behind a reverse proxy: what `console_url` changes. Pure.
//!
//! Every path is served both with and without the URL's path before it. So the proxy may keep or
//! remove that prefix, and clients that come to the node directly need not know it.

use hyper::header::{HOST, ORIGIN};
use net::http::site::Visit;
use shards::config::Options;

/// What the pages put before their paths. It has no slash at its end.
pub(crate) fn prefix(options: &Options) -> &str {
    options.console_url.as_ref().map_or("", |url| &url.path)
}

/// The path without the prefix. None if it is not one of the console's.
pub(crate) fn own_path<'p>(options: &Options, path: &'p str) -> Option<&'p str> {
    let is_own = |path: &&str| path.starts_with("/api/") || super::files::serves(path);
    let rest = path.strip_prefix(prefix(options)).map(|it| if it.is_empty() { "/" } else { it });
    rest.filter(is_own).or(Some(path).filter(is_own))
}

/// The path of the JSON interface as the sender of a request sees it.
pub(crate) fn api_path(options: &Options, visit: &Visit) -> String {
    let (path, host) = (visit.head.uri.path(), visit.header(HOST.as_str()).unwrap_or_default());
    let authority = options.console_url.as_ref().and_then(|url| url.origin.split_once("://"));
    let is_proxied = own_path(options, path) != Some(path)
        || has_proxy_origin(options, visit)
        || authority.is_some_and(|(_, authority)| authority.eq_ignore_ascii_case(host));
    format!("{}{}", if is_proxied { prefix(options) } else { "" }, super::API)
}

/// Whether a page that was loaded from the proxy has sent the request.
pub(crate) fn has_proxy_origin(options: &Options, visit: &Visit) -> bool {
    let both = options.console_url.as_ref().zip(visit.header(ORIGIN.as_str()));
    both.is_some_and(|(url, origin)| url.origin.eq_ignore_ascii_case(origin))
}
