//! Dates, times and decimals as text, in both directions.
//!
//! Times follow RFC 3339. A function returns `None` if the value has no such text, or if the text
//! would lose digits; nothing is ever rounded.

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Timelike};
use num_bigint::{BigInt, Sign};

/// The most digits of a decimal. Converting one takes quadratic time.
pub(crate) const DIGITS_MAX: usize = 1000;
pub(crate) const SECOND_NS: i128 = 1_000_000_000;
pub(crate) const DAY_NS: i128 = 86_400 * SECOND_NS;
/// The years 1 to 9999, in seconds since 1970.
const SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;

/// What a number of nanoseconds since 1970, or since midnight, stands for.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Time {
    Date,
    OfDay,
    Utc,
    Local,
}

impl Time {
    pub(crate) fn print(self, ns: i128) -> Option<String> {
        let seconds = ns.div_euclid(SECOND_NS).try_into().ok().filter(|it| SECONDS.contains(it))?;
        let time = DateTime::from_timestamp(seconds, ns.rem_euclid(SECOND_NS) as u32)?.naive_utc();
        match self {
            Time::Date => Some(time.date().to_string()),
            Time::OfDay => (0..DAY_NS).contains(&ns).then(|| time.time().to_string()),
            Time::Utc => Some(format!("{time:?}Z")),
            Time::Local => Some(format!("{time:?}")),
        }
    }

    pub(crate) fn parse(self, text: &str) -> Option<i128> {
        let time = match self {
            Time::Date => text.parse::<NaiveDate>().ok()?.and_time(NaiveTime::MIN),
            Time::OfDay => DateTime::UNIX_EPOCH.date_naive().and_time(text.parse().ok()?),
            Time::Utc => zoned(text)?.naive_utc(),
            Time::Local => text.parse::<NaiveDateTime>().ok()?,
        };
        // chrono drops digits after the ninth, and a leap second would become the next second.
        let fraction = text.split_once('.').unwrap_or_default().1.bytes();
        let is_exact = fraction.take_while(u8::is_ascii_digit).skip(9).all(|digit| digit == b'0');
        let ns = Some(i128::from(time.nanosecond())).filter(|ns| is_exact && *ns < SECOND_NS)?;
        Some(i128::from(time.and_utc().timestamp()) * SECOND_NS + ns)
    }

    /// Describes the text of a time that is counted in `unit_ns`, for errors.
    pub(crate) fn expected(self, unit_ns: i128) -> String {
        let example = match self {
            Time::Date => return "a date like \"2024-05-17\"".to_string(),
            Time::OfDay => "a time like \"09:30:00.250\"",
            Time::Utc => "a timestamp like \"2024-05-17T09:30:00.250Z\"",
            Time::Local => "a timestamp like \"2024-05-17T09:30:00.250\"",
        };
        format!("{example} with at most {} decimal places", (SECOND_NS / unit_ns).ilog10())
    }
}

/// RFC 3339, whose offset may also be written `+0100` or `+01`, as in ISO 8601.
fn zoned(text: &str) -> Option<DateTime<FixedOffset>> {
    let parse = |text: &str| DateTime::parse_from_rfc3339(text).ok();
    let (rest, minutes) = text.split_at_checked(text.len().checked_sub(2)?)?;
    parse(text)
        .or_else(|| parse(&format!("{rest}:{minutes}")))
        .or_else(|| parse(&format!("{text}:00")))
}

/// Prints `unscaled` divided by ten to the power of `scale`, as a JSON number.
pub(crate) fn print_decimal(unscaled: &BigInt, scale: usize) -> String {
    let sign = if unscaled.sign() == Sign::Minus { "-" } else { "" };
    let digits = format!("{:0>1$}", unscaled.magnitude().to_string(), scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    format!("{sign}{whole}{}{fraction}", if scale == 0 { "" } else { "." })
}

/// The reverse of [`print_decimal`], for a number of at most `precision` digits.
pub(crate) fn parse_decimal(text: &str, precision: usize, scale: usize) -> Option<BigInt> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or(("", mantissa), |rest| ("-", rest));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some(BigInt::ZERO);
    }
    let trailing = digits.len() - digits.trim_end_matches('0').len();
    let zeros = (scale + trailing).checked_add_signed(exponent.parse::<i16>().ok()?.into())?;
    let zeros = zeros.checked_sub(fraction.len())?;
    let fits = significant.len() + zeros <= precision;
    fits.then(|| format!("{sign}{significant}{}", "0".repeat(zeros)).parse().ok())?
}
