//! Replaces the names of topics, groups, users and hosts in a report.
//!
//! A log line can name what no longer exists, so a list of names would not do. Instead a word stays
//! only if it is a number, or if this program has it among its own texts and the report does not show
//! it as a name, and no log line quotes it. The same word always gets the same replacement.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};

use serde_json::Value;
use shards::metadata::is_internal;

use crate::logging::levels::ORDER;

/// Their values are names, in metrics, log lines and objects.
const LABELS: [&str; 9] = [
    "topic",
    "group",
    "user",
    "principal",
    "client_id",
    "host",
    "link",
    "rack",
    "transactional_id",
];
/// A shorter word could be part of the program's texts by chance.
const PART_MIN_BYTES: usize = 6;

/// `names` are those that the nodes know.
pub(crate) fn replace(report: &mut Value, names: &[String]) -> std::io::Result<()> {
    let mut names = BTreeSet::from_iter(names.iter().flat_map(|it| words(it)).map(str::to_owned));
    let mut unknown = BTreeSet::new();
    each_text(report, "", &mut |key, text| {
        unknown.extend(words(text).map(str::to_owned));
        let labelled = LABELS.iter().flat_map(|label| values_of(label, text));
        let named = labelled.chain(LABELS.contains(&key).then_some(&**text));
        let named = named.filter(|it| *it != "(other)");
        names.extend(named.flat_map(words).map(str::to_owned));
    });
    names.extend(unknown.iter().filter(|it| it.parse::<IpAddr>().is_ok()).cloned());
    remove_own_words(&mut unknown)?;
    // Some names of metrics are put together at run time.
    let is_own = |word: &str| word.starts_with("chronik_") || ORDER.contains(&word);
    unknown.retain(|it| !is_own(it) && !is_number(it));
    names.retain(|it| !is_internal(it) && !["__meta", "User"].contains(&&**it));
    let mut numbers = BTreeMap::new();
    each_text(report, "", &mut |key, text| {
        let mut replaced = String::new();
        for (part, is_word) in parts(text) {
            // A partition is the name of its topic with a number.
            let topic = part.rsplit_once('-').filter(|it| names.contains(it.0) && is_number(it.1));
            let name = topic.filter(|_| !names.contains(part)).map_or(part, |it| it.0);
            let (before, rest) = text.split_at(part.as_ptr() as usize - text.as_ptr() as usize);
            let rest = &rest[part.len()..];
            let is_label = rest.starts_with("=\"");
            // Most numbers in a sample are no names.
            let label = before.strip_suffix("=\"").unwrap_or_default();
            let is_named = LABELS.iter().any(|it| label.ends_with(it));
            let is_name =
                names.contains(name) && (is_named || !is_number(name) || key != "samples");
            let is_name = is_name || key == "log" && is_quoted(before, part, rest);
            if is_word && !is_label && (is_name || unknown.contains(name)) {
                let next = numbers.len() + 1;
                let number = numbers.entry(name.to_owned()).or_insert(next);
                replaced += &format!("name{number}{}", &part[name.len()..]);
            } else {
                replaced += part;
            }
        }
        *text = replaced;
    });
    Ok(())
}

/// The compiler joins short texts, so a long word also counts as a part of another.
fn remove_own_words(unknown: &mut BTreeSet<String>) -> std::io::Result<()> {
    let mut long = HashMap::<_, Vec<String>>::new();
    for word in unknown.iter().filter(|it| it.len() >= PART_MIN_BYTES) {
        long.entry(word.as_bytes()[..PART_MIN_BYTES].to_owned()).or_default().push(word.clone());
    }
    let program = std::fs::read("/proc/self/exe")?;
    // The names of functions, in either of Rust's encodings, are in no message.
    let is_symbol = |it: &str| it.contains("_ZN") || it.starts_with("_R");
    let is_text = |it: &&str| it.len() >= PART_MIN_BYTES && !is_symbol(it);
    let texts = program.split(|it| *it == 0).flat_map(<[u8]>::utf8_chunks).map(|it| it.valid());
    for word in texts.filter(is_text).flat_map(words) {
        unknown.remove(word);
        for (at, start) in word.as_bytes().windows(PART_MIN_BYTES).enumerate() {
            let is_here = |it: &&String| word.as_bytes()[at..].starts_with(it.as_bytes());
            long.get(start)
                .into_iter()
                .flatten()
                .filter(is_here)
                .for_each(|it| _ = unknown.remove(it));
        }
    }
    Ok(())
}

/// A log line has names in quotes. The keys and the action of a JSON audit line are the program's own.
fn is_quoted(before: &str, word: &str, after: &str) -> bool {
    let is_inside = before.replace("\\\"", "").matches(['"', '`']).count() % 2 == 1;
    let is_action = before.ends_with("\"action\":\"") && after.starts_with('"');
    let is_key = before.ends_with('"') && after.starts_with("\":") && before.contains("{\"");
    is_inside
        && !is_action
        && !is_key
        && word != "User"
        && (!is_number(word) || !before.ends_with(':'))
}

/// `key` is that of the nearest object around the text.
pub(super) fn each_text(value: &mut Value, key: &str, see: &mut impl FnMut(&str, &mut String)) {
    match value {
        Value::String(text) => see(key, text),
        Value::Array(items) => items.iter_mut().for_each(|it| each_text(it, key, see)),
        Value::Object(members) => members.iter_mut().for_each(|(key, it)| each_text(it, key, see)),
        _ => {}
    }
}

/// What follows `label=`, in quotes or up to the next space.
fn values_of<'a>(label: &'a str, text: &'a str) -> impl Iterator<Item = &'a str> {
    let rests =
        text.match_indices(label).filter_map(|(at, _)| text[at + label.len()..].strip_prefix('='));
    rests.filter_map(|rest| match rest.strip_prefix('"') {
        Some(quoted) => quoted.split('"').next(),
        None => rest.split(' ').next(),
    })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    parts(text).filter(|it| it.1).map(|it| it.0)
}

/// The text in parts, each with whether it is a word. An IP address is one word.
fn parts(mut rest: &str) -> impl Iterator<Item = (&str, bool)> {
    let is_letter = |it: char| it.is_alphanumeric() || it == '_';
    std::iter::from_fn(move || {
        let run = |is_part: &dyn Fn(char) -> bool| {
            rest.split(|it| !is_part(it)).next().unwrap_or_default()
        };
        let address = run(&|it| it.is_ascii_hexdigit() || it == ':');
        let is_address = address.len() > 4 && address.parse::<Ipv6Addr>().is_ok();
        let first = rest.chars().next()?;
        let length = match is_letter(first) {
            _ if is_address => address.len(),
            true => run(&|it| is_letter(it) || it == '-' || it == '.')
                .trim_end_matches(['-', '.'])
                .len(),
            false => first.len_utf8(),
        };
        let part;
        (part, rest) = rest.split_at(length);
        Some((part, is_address || is_letter(first)))
    })
}

/// Also a time, or a number with a short unit.
fn is_number(word: &str) -> bool {
    let digits = word.trim_end_matches(|it: char| it.is_alphabetic());
    let is_numeric = word.parse::<IpAddr>().is_err()
        && digits.starts_with(|it: char| it.is_ascii_digit())
        && digits.chars().all(|it| it.is_ascii_digit() || ".-Te".contains(it));
    is_numeric && word.len() - digits.len() <= 3
}
