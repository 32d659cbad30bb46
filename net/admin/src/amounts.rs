//! Numbers, sizes and lengths of time, as people, Kubernetes, Go and Java write them.
//!
//! Pure. A text has one meaning or is refused: nothing is guessed. Fractions are rounded to the nearest byte or
//! millisecond.
//!
//! Lengths of time share the reader of numbers with sizes. jiff's parser would read `1,000s` as one second, and
//! refuses `1.5d` and the `2147483647h` by which Kafka's files mean no limit.

/// Why a text is not an amount.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("`{0}` is not a whole number")]
    Number(String),
    #[error("`{0}` is not a size; write 1048576, 512Mi, 1.5 GiB or 20 GB")]
    Size(String),
    #[error("`{0}` is not a length of time; write 250ms, 90s, 1h30m or 7 days")]
    Time(String),
    #[error("`{0}` is ambiguous, because a comma can mark a fraction or thousands; write a point, or leave it out")]
    Comma(String),
    #[error("`{0}` is ambiguous, because months differ in length; write days, such as 180d")]
    Months(String),
    #[error("`{text}` is ambiguous, because `M` can mean months or minutes; write days (180d) or minutes (6m)")]
    CapitalM {
        text: String,
        /// Its value if `M` means minutes.
        as_minutes: i64,
    },
}

impl Unreadable {
    pub fn is_ambiguous(&self) -> bool {
        matches!(self, Unreadable::Comma(_) | Unreadable::Months(_) | Unreadable::CapitalM { .. })
    }
}

pub const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 86_400_000;

/// A letter alone is a power of 1,024, as for Java and Docker.
const SIZES: &[(&str, i64)] = &[
    ("b byte bytes", 1),
    ("k ki kib kibibyte kibibytes", 1 << 10),
    ("m mi mib mebibyte mebibytes", 1 << 20),
    ("g gi gib gibibyte gibibytes", 1 << 30),
    ("t ti tib tebibyte tebibytes", 1 << 40),
    ("p pi pib pebibyte pebibytes", 1 << 50),
    ("kb kilobyte kilobytes", 1_000),
    ("mb megabyte megabytes", 1_000_000),
    ("gb gigabyte gigabytes", 1_000_000_000),
    ("tb terabyte terabytes", 1_000_000_000_000),
    ("pb petabyte petabytes", 1_000_000_000_000_000),
];

const TIMES: &[(&str, i64)] = &[
    ("ms msec msecs millis millisecond milliseconds", 1),
    ("s sec secs second seconds", 1_000),
    ("m min mins minute minutes", MINUTE_MS),
    ("h hr hrs hour hours", 60 * MINUTE_MS),
    ("d day days", DAY_MS),
    ("w wk wks week weeks", 7 * DAY_MS),
    ("y yr yrs year years", 365 * DAY_MS),
];

/// A whole number: `1000000`, `1_000_000`, `1,000,000`, or `1e+06` as Helm writes it.
pub fn integer(text: &str) -> Result<i64, Unreadable> {
    let wrong = || Unreadable::Number(text.into());
    match terms(text)?.ok_or_else(wrong)?.as_slice() {
        [(number, "")] => number.whole().ok_or_else(wrong),
        _ => Err(wrong()),
    }
}

/// A size in bytes.
pub fn bytes(text: &str) -> Result<i64, Unreadable> {
    let wrong = || Unreadable::Size(text.into());
    let size = match terms(text)?.ok_or_else(wrong)?.as_slice() {
        [(number, "")] => number.whole(),
        [(number, unit)] => factor(SIZES, unit).and_then(|factor| number.times(factor)),
        _ => None,
    };
    size.ok_or_else(wrong)
}

/// A length of time in milliseconds. A number alone counts in units of `bare_ms`.
pub fn millis(text: &str, bare_ms: i64) -> Result<i64, Unreadable> {
    let wrong = || Unreadable::Time(text.into());
    let spelled = without_iso_marks(text.trim());
    let terms = terms(spelled.as_deref().unwrap_or(text))?.ok_or_else(wrong)?;
    if let [(number, "")] = terms.as_slice() {
        return number.whole().and_then(|count| count.checked_mul(bare_ms)).ok_or_else(wrong);
    }
    let (mut sum, mut larger, mut has_capital_m) = (0_i64, i64::MAX, false);
    for (number, unit) in &terms {
        if ["mo", "mon", "month", "months"].iter().any(|it| it.eq_ignore_ascii_case(unit)) {
            return Err(Unreadable::Months(text.into()));
        }
        // After hours or days it can only mean minutes.
        has_capital_m |= *unit == "M" && larger > DAY_MS;
        larger = factor(TIMES, unit).filter(|factor| *factor < larger).ok_or_else(wrong)?;
        let part = number.times(larger).filter(|part| *part >= 0 || terms.len() == 1);
        sum = part.and_then(|part| sum.checked_add(part)).ok_or_else(wrong)?;
    }
    match has_capital_m {
        true => Err(Unreadable::CapitalM { text: text.into(), as_minutes: sum }),
        false => Ok(sum),
    }
}

/// A length of time that must have a unit, in milliseconds. It is not negative.
pub fn span_ms(text: &str) -> Result<i64, Unreadable> {
    let is_bare = integer(text).is_ok_and(|count| count != 0);
    Some(millis(text, 1)?).filter(|ms| *ms >= 0 && !is_bare).ok_or(Unreadable::Time(text.into()))
}

/// Whether it is a word for what settings write as -1.
pub fn means_no_limit(text: &str) -> bool {
    ["forever", "infinite", "unlimited"].iter().any(|it| it.eq_ignore_ascii_case(text))
}

/// Spells a duration of ISO 8601 in our units: `P1DT30M` as `1D30min`.
fn without_iso_marks(text: &str) -> Option<String> {
    let text = text.to_ascii_uppercase();
    let rest = text.strip_prefix('P')?;
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    let spelled = date.replace('M', "mo") + &time.replace('M', "min");
    spelled.ends_with(|it: char| it.is_ascii_alphabetic()).then_some(spelled)
}

fn factor(units: &[(&str, i64)], unit: &str) -> Option<i64> {
    let has = |names: &str| names.split(' ').any(|name| name.eq_ignore_ascii_case(unit));
    units.iter().find(|(names, _)| has(names)).map(|(_, factor)| *factor)
}

/// The numbers of a text, each with the letters after it. None if it has another form.
fn terms(text: &str) -> Result<Option<Vec<(Decimal, &str)>>, Unreadable> {
    let (mut terms, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() || terms.is_empty() {
        let (number, after) = rest.split_at(length_of_number(rest));
        let Some(number) = without_commas(number) else {
            return Err(Unreadable::Comma(text.into()));
        };
        let Some(number) = Decimal::parse(&number) else { return Ok(None) };
        let after = after.trim_start();
        let letters = after.find(|it: char| !it.is_ascii_alphabetic()).unwrap_or(after.len());
        terms.push((number, &after[..letters]));
        rest = after[letters..].trim_start();
    }
    Ok(Some(terms))
}

fn length_of_number(text: &str) -> usize {
    let bytes = text.as_bytes();
    let belongs = |at: usize| match bytes[at] {
        b'0'..=b'9' | b'_' | b'.' | b',' | b'+' | b'-' => true,
        b'e' | b'E' => bytes.get(at + 1).is_some_and(|it| b"+-0123456789".contains(it)),
        _ => false,
    };
    (0..bytes.len()).find(|at| !belongs(*at)).unwrap_or(bytes.len())
}

/// Two commas or more, with three digits after each, can only mark thousands.
fn without_commas(number: &str) -> Option<String> {
    let groups: Vec<&str> = number.split(',').skip(1).collect();
    let marks_thousands = groups.len() > 1 && groups.iter().all(|group| group.len() == 3);
    (groups.is_empty() || marks_thousands).then(|| number.replace([',', '_'], ""))
}

/// `digits` times ten to the power of `exponent`.
#[derive(Clone, Copy, Debug)]
struct Decimal {
    digits: i128,
    exponent: i32,
    /// It looks like `1.000`, which is a thousand in many countries.
    may_mark_thousands: bool,
}

impl Decimal {
    fn parse(text: &str) -> Option<Decimal> {
        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if !fraction.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        Some(Decimal {
            digits: format!("{whole}{fraction}").parse().ok()?,
            exponent: exponent.parse::<i32>().ok()?.checked_sub(fraction.len() as i32)?,
            may_mark_thousands: fraction == "000" && number == text,
        })
    }

    /// None if it has a fraction.
    fn whole(self) -> Option<i64> {
        let divisor = 10_i128.checked_pow(self.exponent.min(0).unsigned_abs())?;
        self.times(1).filter(|_| self.digits % divisor == 0)
    }

    /// None if the product is too large, or if it would be rounded to zero, which often switches something off.
    fn times(self, factor: i64) -> Option<i64> {
        let product =
            self.digits.checked_mul(factor.into()).filter(|_| !self.may_mark_thousands)?;
        let power = 10_i128.checked_pow(self.exponent.unsigned_abs())?;
        let rounded = match self.exponent >= 0 {
            true => product.checked_mul(power)?,
            false => product.checked_add(product.signum() * power / 2)? / power,
        };
        i64::try_from(rounded).ok().filter(|rounded| *rounded != 0 || product == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_every_form() {
        for (forms, size) in [
            (
                "1073741824|1Gi|1 GiB|1g|1G|1024Mi|1.073741824e+09|1,073,741,824|1_073_741_824",
                1 << 30,
            ),
            ("1.5Gi|1536 mebibytes| 1.5 GiB ", 3 << 29),
            ("2kb|2 KB|2e3|2000.0|2000 bytes|+2000", 2_000),
            ("-1", -1),
            ("9223372036854775807", i64::MAX),
        ] {
            forms.split('|').for_each(|form| assert_eq!(bytes(form), Ok(size), "{form}"));
        }
        for wrong in [
            "",
            "Gi",
            "1.5",
            "1.000",
            "1.000 MB",
            "1 Gi 2 Mi",
            "0.1b",
            "1e40",
            "9000000 TiB",
            "1-2",
        ] {
            assert_eq!(bytes(wrong), Err(Unreadable::Size(wrong.into())));
        }
        for doubtful in ["1,5 GB", "1,000", "1,00,000"] {
            assert!(bytes(doubtful).unwrap_err().is_ambiguous(), "{doubtful}");
        }
    }

    #[test]
    fn times_are_read_in_every_form() {
        for (forms, ms) in [
            (
                "5400000|90m|90 min|1h30m|1H30M|1h 30m 0s|1.5h|1 hour 30 minutes|PT1H30M|pt90m",
                5_400_000,
            ),
            ("7d|7D|7 days|1w|168h0m0s|P7D|6.048e+08", 7 * DAY_MS),
            ("250ms|250MS|0.25s", 250),
        ] {
            forms.split('|').for_each(|form| assert_eq!(millis(form, 1), Ok(ms), "{form}"));
        }
        assert_eq!(millis("2", MINUTE_MS), Ok(120_000));
        for wrong in ["", "h", "1h30", "30m1h", "1h-5m", "P", "P7", "5 parsecs", "0.1ms"] {
            assert_eq!(millis(wrong, 1), Err(Unreadable::Time(wrong.into())));
        }
        for doubtful in ["6M", "6 M", "1y6M", "6 months", "P6M"] {
            assert!(millis(doubtful, 1).unwrap_err().is_ambiguous(), "{doubtful}");
        }
    }

    #[test]
    fn a_span_has_a_unit_and_no_sign() {
        assert_eq!((span_ms("2s"), span_ms("0")), (Ok(2_000), Ok(0)));
        assert!(span_ms("2").is_err() && span_ms("-2s").is_err());
    }
}
