//! Reads the gauges and sums of an OpenTelemetry `MetricsData` message as Prometheus series.
//!
//! Clients are not trusted. The message is walked in place, so its size bounds the work, and the
//! limits below bound the result. Every name gets a prefix that no series of the broker has. Pure.

use std::collections::BTreeMap;

use prost::encoding::decode_varint;

use crate::metrics::Labels;

pub const PREFIX: &str = "kafka_client_";
const STANDARD_PREFIX: &str = "org.apache.kafka.";
/// For one push. Those with fewer labels are kept.
pub const SERIES_MAX: usize = 2000;
/// A series with a longer name or longer labels is dropped.
const NAME_MAX_BYTES: usize = 200;
const LABELS_MAX_BYTES: usize = 400;
/// The broker or Prometheus sets these.
const RESERVED: [&str; 7] =
    ["user", "client_id", "client_instance_id", "job", "instance", "le", "quantile"];

#[derive(Debug, PartialEq, Eq)]
pub struct Malformed;

#[derive(Debug, Default)]
pub struct Pushed {
    /// The name, the labels as they are written, and the value. Those with short labels come first.
    pub series: Vec<(String, String, f64)>,
    pub dropped: u64,
}

/// `is_wanted` gets the name of each metric as the client has it.
pub fn decode(message: &[u8], is_wanted: impl Fn(&str) -> bool) -> Result<Pushed, Malformed> {
    let (mut all, mut dropped) = (BTreeMap::new(), 0);
    let mut add = |name: &str, point: &[u8]| {
        match read_point(point)?.filter(|_| name.len() <= NAME_MAX_BYTES) {
            // Java reports NaN until it has measured something.
            Some((_, value)) if !value.is_finite() => {}
            Some((labels, value)) => _ = all.insert((labels.len(), name.to_owned(), labels), value),
            None => dropped += 1,
        }
        if all.len() > SERIES_MAX {
            all.pop_last();
            dropped += 1;
        }
        Ok(())
    };
    each(message, 1, |resource| {
        each(resource, 2, |scope| {
            each(scope, 2, |metric| read_metric(metric, &is_wanted, &mut add))
        })
    })?;
    let series = all.into_iter().map(|((_, name, labels), value)| (name, labels, value)).collect();
    Ok(Pushed { series, dropped })
}

fn read_metric(
    mut metric: &[u8],
    is_wanted: impl Fn(&str) -> bool,
    mut add: impl FnMut(&str, &[u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let (mut name, mut points, mut is_counter) = ("", &[][..], false);
    while !metric.is_empty() {
        match field(&mut metric)? {
            (1, Field::Bytes(text)) => name = str::from_utf8(text).map_err(|_| Malformed)?,
            (number @ (5 | 7), Field::Bytes(data)) => {
                let (mut rest, mut is_monotonic) = (data, false);
                while !rest.is_empty() {
                    is_monotonic |= matches!(field(&mut rest)?, (3, Field::Number(1..)));
                }
                (points, is_counter) = (data, number == 7 && is_monotonic);
            }
            _ => {}
        }
    }
    if name.is_empty() || !is_wanted(name) {
        return Ok(());
    }
    let name = PREFIX.to_owned() + &identifier(name.strip_prefix(STANDARD_PREFIX).unwrap_or(name));
    let name = if is_counter && !name.ends_with("_total") { name + "_total" } else { name };
    each(points, 1, |point| add(&name, point))
}

/// `None` if it exceeds a limit.
fn read_point(mut point: &[u8]) -> Result<Option<(String, f64)>, Malformed> {
    let (mut labels, mut value, mut size_bytes) = (BTreeMap::new(), f64::NAN, 0);
    while !point.is_empty() {
        match field(&mut point)? {
            (4, Field::Number(bits)) => value = f64::from_bits(bits),
            (6, Field::Number(bits)) => value = bits as i64 as f64,
            (7, Field::Bytes(pair)) => {
                size_bytes += 4 + pair.len();
                if size_bytes > LABELS_MAX_BYTES {
                    return Ok(None);
                }
                let (name, text) = read_attribute(pair)?;
                labels.insert(name, text);
            }
            _ => {}
        }
    }
    // Prometheus takes an empty label for a missing one.
    let labels = labels.iter().filter(|it| !it.1.is_empty()).map(|(name, it)| (&**name, &**it));
    let labels = Labels::of(&Vec::from_iter(labels)).as_str().to_owned();
    Ok((labels.len() <= LABELS_MAX_BYTES).then_some((labels, value)))
}

fn read_attribute(pair: &[u8]) -> Result<(String, String), Malformed> {
    let (mut name, mut text) = (String::new(), String::new());
    each(pair, 1, |key| {
        name = identifier(&String::from_utf8_lossy(key));
        Ok(())
    })?;
    each(pair, 2, |mut any| {
        while !any.is_empty() {
            text = match field(&mut any)? {
                (1, Field::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
                (2, Field::Number(flag)) => (flag != 0).to_string(),
                (3, Field::Number(integer)) => (integer as i64).to_string(),
                _ => continue,
            };
        }
        Ok(())
    })?;
    let is_free =
        name.starts_with(|it: char| it.is_ascii_alphabetic()) && !RESERVED.contains(&&*name);
    Ok((if is_free { name } else { format!("attribute_{name}") }, text))
}

fn identifier(text: &str) -> String {
    text.chars().map(|it| if it.is_ascii_alphanumeric() { it } else { '_' }).collect()
}

enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Calls `see` with each string or message that has this field number.
fn each<'a>(
    mut message: &'a [u8],
    number: u64,
    mut see: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !message.is_empty() {
        match field(&mut message)? {
            (found, Field::Bytes(bytes)) if found == number => see(bytes)?,
            _ => {}
        }
    }
    Ok(())
}

fn field<'a>(rest: &mut &'a [u8]) -> Result<(u64, Field<'a>), Malformed> {
    let varint = |rest: &mut &[u8]| decode_varint(rest).map_err(|_| Malformed);
    let take = |rest: &mut &'a [u8], count: u64| rest.split_off(..count as usize).ok_or(Malformed);
    let fixed = |bytes: &[u8]| bytes.iter().rev().fold(0, |all, it| all << 8 | u64::from(*it));
    let key = varint(rest)?;
    let field = match key & 7 {
        0 => Field::Number(varint(rest)?),
        1 => Field::Number(fixed(take(rest, 8)?)),
        5 => Field::Number(fixed(take(rest, 4)?)),
        2 => Field::Bytes(varint(rest).and_then(|length| take(rest, length))?),
        _ => return Err(Malformed),
    };
    Ok((key >> 3, field))
}
