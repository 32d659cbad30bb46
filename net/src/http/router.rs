//! Finds the route of an HTTP request, and decodes its parameters. Pure.
//!
//! The operators' paths and the console share it. Each has its own table and its own form of errors.

use percent_encoding::percent_decode_str;

pub struct Route<H> {
    /// `GET` includes `HEAD`.
    pub method: &'static str,
    /// At most one of its segments is `{name}`, which matches any that is not empty.
    pub path: &'static str,
    pub handler: H,
}

/// The route, and the encoded name in the path. Otherwise the methods of the path: none if it is unknown.
pub fn find<'r, 'p, H>(
    routes: impl IntoIterator<Item = &'r Route<H>>,
    method: &str,
    path: &'p str,
) -> Result<(&'r Route<H>, &'p str), Vec<&'static str>> {
    let (method, mut methods) = (if method == "HEAD" { "GET" } else { method }, Vec::new());
    for route in routes {
        match name_in(route.path, path) {
            Some(name) if route.method == method => return Ok((route, name)),
            Some(_) => methods.push(route.method),
            None => {}
        }
    }
    Err(methods)
}

fn name_in<'p>(pattern: &str, path: &'p str) -> Option<&'p str> {
    let Some((before, after)) = pattern.split_once("{name}") else {
        return (path == pattern).then_some("");
    };
    let name = path.strip_prefix(before)?.strip_suffix(after)?;
    (!name.is_empty() && !name.contains('/')).then_some(name)
}

/// The names of a query or a form, each with its value if it has a `=`. None if one is not UTF-8.
pub fn parameters(text: &str) -> Option<Vec<(String, Option<String>)>> {
    let parameter = |pair: &str| match pair.split_once('=') {
        Some((name, value)) => Some((decoded(name)?, Some(decoded(value)?))),
        None => Some((decoded(pair)?, None)),
    };
    text.replace('+', " ").split('&').filter(|pair| !pair.is_empty()).map(parameter).collect()
}

/// A part of an address without its escapes. None if it is not UTF-8.
pub fn decoded(text: &str) -> Option<String> {
    percent_decode_str(text).decode_utf8().ok().map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded() {
        let found = parameters("address=%5B::1%5D%3A9093&&a+b=%C3%B6%26&flag").unwrap();
        let found = Vec::from_iter(found.iter().map(|(name, value)| (&**name, value.as_deref())));
        assert_eq!(found, [("address", Some("[::1]:9093")), ("a b", Some("ö&")), ("flag", None)]);
        assert_eq!(parameters("a=%FF"), None);
    }
}
