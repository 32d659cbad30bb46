//! Values as shells, compose files and Docker's `--env-file` leave them.
//!
//! Docker passes the rest of a line on as it is: with its quotes, its comment and its carriage return. Pure.

const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// The protocols of Kafka, which its users write before an address.
const SCHEMES: [&str; 6] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL", "KAFKA", "TCP"];

/// The value without spaces and quotes round it, and without a comment after it.
pub(crate) fn bare(text: &str) -> &str {
    let text = text.trim();
    let uncommented = || Some(text.split_once(" #").or(text.split_once("\t#"))?.0.trim());
    within_quotes(text).or_else(uncommented).unwrap_or(text)
}

/// The same for a value that may have a `#` of its own: only a comment after quotes falls away.
pub(crate) fn unquoted(text: &str) -> &str {
    within_quotes(text.trim()).unwrap_or(text.trim())
}

fn within_quotes(text: &str) -> Option<&str> {
    let is_comment = |rest: &str| rest.is_empty() || rest.trim_start().starts_with('#');
    let quoted = QUOTES.iter().find_map(|(open, close)| {
        text.strip_prefix(*open)?.split_once(*close).filter(|(_, rest)| is_comment(rest))
    });
    quoted.map(|(value, _)| value.trim())
}

/// The entries of a list, which commas or spaces separate. JSON's `["a", "b"]` is one too.
pub(crate) fn entries(list: &str) -> impl Iterator<Item = &str> {
    let list = list.trim();
    let inner = list.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let list = inner.filter(|it| it.contains(['"', '\''])).unwrap_or(list);
    list.split(|it: char| it == ',' || it.is_whitespace()).map(bare).filter(|it| !it.is_empty())
}

/// `HOST:PORT` of `PLAINTEXT://HOST:PORT`. Other addresses stay as they are.
pub(crate) fn without_protocol(address: &str) -> &str {
    let is_kafkas = |scheme: &str| SCHEMES.iter().any(|it| it.eq_ignore_ascii_case(scheme));
    let split = address.split_once("://").filter(|(scheme, _)| is_kafkas(scheme));
    split.map_or(address, |(_, rest)| rest.trim_end_matches('/'))
}

/// A variable of this process, unless it is unset or empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    let text = std::env::var_os(name)?.to_string_lossy().into_owned();
    Some(bare(&text).to_owned()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_comments_and_line_ends_fall_away() {
        for form in ["a b", " a b\r", "\"a b\"", "'a b'\r", "“a b”", "a b # c", "\"a b\" # \"c\""]
        {
            assert_eq!(bare(form), "a b", "{form}");
        }
        for whole in ["a#b", "\"a\" \"b\"", "it's", "\"a"] {
            assert_eq!(bare(whole), whole);
        }
        assert_eq!(bare("\"a #b\""), "a #b");
    }

    #[test]
    fn lists_and_addresses_are_read_in_every_form() {
        for form in [
            "a:1,[::1]:2",
            "a:1, [::1]:2,",
            "a:1 SSL://[::1]:2/",
            "[\"plaintext://a:1\", \"[::1]:2\"]",
        ] {
            assert_eq!(Vec::from_iter(entries(form).map(without_protocol)), ["a:1", "[::1]:2"]);
        }
        assert_eq!(Vec::from_iter(entries("[::1]")), ["[::1]"]);
        assert_eq!(without_protocol("https://a:1"), "https://a:1");
    }
}
