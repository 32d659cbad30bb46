//! The parameters of a request that changes something: in its query, in a form or in a JSON object. Any shard.

use std::collections::BTreeMap;

use net::http::router;
use net::HttpRequest;
use serde_json::Value;

/// Names and values, as text. An error says what is wrong with them.
pub fn of(request: &HttpRequest) -> Result<Vec<(String, String)>, String> {
    let body = std::str::from_utf8(&request.body).map_err(|_| "the body is not text")?.trim();
    let mut pairs = form(&request.query)?;
    if !body.starts_with('{') {
        pairs.extend(form(body)?);
        return Ok(pairs);
    }
    let body: BTreeMap<String, Value> = serde_json::from_str(body)
        .map_err(|error| format!("the body is not a JSON object: {error}"))?;
    let text = |value: Value| value.as_str().map_or(value.to_string(), str::to_owned);
    pairs.extend(body.into_iter().map(|(name, value)| (name, text(value))));
    Ok(pairs)
}

/// A number that is not negative.
pub(crate) fn number(name: &str, value: &str) -> Result<i32, String> {
    let number = value.parse::<i32>().ok().filter(|number| *number >= 0);
    number.ok_or_else(|| format!("`{name}` is a number, not `{value}`"))
}

pub fn flag(name: &str, value: &str) -> Result<bool, String> {
    value.parse().map_err(|_| format!("`{name}` is true or false, not `{value}`"))
}

/// `a=1&b=2`.
fn form(text: &str) -> Result<Vec<(String, String)>, String> {
    let pairs = router::parameters(text).ok_or("the parameters are not UTF-8")?;
    let complete = |(name, value): (String, Option<String>)| {
        value.ok_or(format!("`{name}` is not NAME=VALUE")).map(|value| (name, value))
    };
    pairs.into_iter().map(complete).collect()
}
