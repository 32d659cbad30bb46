//! The values of topic and broker configurations, as people write them. Pure.
//!
//! Brokers take only plain numbers, so sizes and lengths of time are converted here. The end of the name tells the
//! unit. Whether the setting exists, and whether its value is in range, is left to the broker.

use crate::amounts::{self, Unreadable, MINUTE_MS};

/// The ends of the names of sizes.
const SIZES: [&str; 4] = [".bytes", ".bytes.per.second", ".buffer.size", ".throttled.rate"];
/// The ends of the names of times, each with its unit in milliseconds.
const TIMES: [(&str, i64); 4] =
    [(".ms", 1), (".seconds", 1_000), (".minutes", MINUTE_MS), (".hours", 60 * MINUTE_MS)];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadValue {
    #[error(transparent)]
    Amount(#[from] Unreadable),
    #[error("`{value}` is not a whole number of {unit}, which this setting counts")]
    Fraction { value: String, unit: &'static str },
}

/// The value without a unit.
pub fn for_broker(name: &str, value: &str) -> Result<String, BadValue> {
    // kafka-configs writes a list in brackets.
    if name.ends_with("cleanup.policy") || name == "compression.type" {
        return Ok(value.trim_matches(['[', ']']).to_ascii_lowercase());
    }
    if name.contains("retention.") && amounts::means_no_limit(value) {
        return Ok("-1".into());
    }
    // This one is a double, and Kafka's value for no limit is far beyond 64 bits.
    let is_double = name == "log.cleaner.io.max.bytes.per.second" && value.parse::<f64>().is_ok();
    if SIZES.iter().any(|end| name.ends_with(end)) && !is_double {
        return Ok(amounts::bytes(value.trim_end_matches("/s"))?.to_string());
    }
    if name.ends_with(".messages") {
        return Ok(amounts::integer(value)?.to_string());
    }
    let Some((end, unit_ms)) = TIMES.into_iter().find(|(end, _)| name.ends_with(end)) else {
        return Ok(value.into());
    };
    match amounts::millis(value, unit_ms)? {
        ms if ms % unit_ms == 0 => Ok((ms / unit_ms).to_string()),
        _ => Err(BadValue::Fraction { value: value.into(), unit: &end[1..] }),
    }
}
