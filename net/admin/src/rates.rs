//! What a quota can limit, and how people write each limit.
//!
//! The flag of a rate is Kafka's name for it, with dashes. Pure.

use crate::amounts::{self, Unreadable};

/// The protocol carries a limit as a double, which is exact up to here.
const BYTES_MAX: i64 = 1 << 53;

pub struct Rate {
    /// Kafka's name.
    pub name: &'static str,
    pub placeholder: &'static str,
    pub help: &'static str,
    pub parse: fn(&str) -> Result<f64, BadLimit>,
}

/// The only rate of addresses, and no rate of users or client ids.
pub const OF_ADDRESSES: &str = "connection_creation_rate";

pub const RATES: &[Rate] = &[
    Rate {
        name: "producer_byte_rate",
        placeholder: "SIZE",
        help: "The produce quota per node in bytes per second, such as 10MB or 512KiB/s",
        parse: bytes,
    },
    Rate {
        name: "consumer_byte_rate",
        placeholder: "SIZE",
        help: "The fetch quota per node in bytes per second",
        parse: bytes,
    },
    Rate {
        name: "request_percentage",
        placeholder: "PERCENT",
        help: "The request time quota per node, as a percentage of one core",
        parse: |text| fraction(text.trim().trim_end_matches('%')),
    },
    Rate {
        name: "controller_mutation_rate",
        placeholder: "N",
        help: "The maximum number of partitions created or deleted per second",
        parse: |text| fraction(per_second(text)),
    },
    Rate {
        name: OF_ADDRESSES,
        placeholder: "N",
        help: "The maximum number of new connections per second from an IP address to each node",
        parse: |text| whole(amounts::integer(per_second(text))?, i32::MAX.into()),
    },
];

impl Rate {
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }
}

/// Why a text is not a limit.
#[derive(Debug, thiserror::Error)]
pub enum BadLimit {
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("it is ambiguous, because a small `b` can mean bits; write bytes, such as 10MB/s")]
    Bits,
    #[error("write a number, such as 50 or 0.5")]
    Number,
    #[error("a quota is above 0; `quota delete` removes one")]
    NotPositive,
    #[error("this quota is at most {0}")]
    Above(i64),
}

fn bytes(text: &str) -> Result<f64, BadLimit> {
    if ["Kb/s", "Mb/s", "Gb/s"].iter().any(|unit| text.trim().ends_with(unit)) {
        return Err(BadLimit::Bits);
    }
    whole(amounts::bytes(per_second(text))?, BYTES_MAX)
}

fn per_second(text: &str) -> &str {
    let text = text.trim();
    ["/s", "/sec", "/second"].iter().find_map(|unit| text.strip_suffix(unit)).unwrap_or(text)
}

fn whole(number: i64, max: i64) -> Result<f64, BadLimit> {
    match number {
        ..=0 => Err(BadLimit::NotPositive),
        _ if number > max => Err(BadLimit::Above(max)),
        _ => Ok(number as f64),
    }
}

fn fraction(text: &str) -> Result<f64, BadLimit> {
    let number = match amounts::integer(text) {
        Ok(number) => number as f64,
        Err(error) if error.is_ambiguous() => return Err(error.into()),
        Err(_) => {
            text.trim().parse().ok().filter(|it: &f64| it.is_finite()).ok_or(BadLimit::Number)?
        }
    };
    Some(number).filter(|number| *number > 0.0).ok_or(BadLimit::NotPositive)
}
