//! The numbers of records and schemas: exact for integers of 64 bits, and otherwise doubles.
//!
//! Writers print doubles with different digits, so further digits would not be meaningful.

use std::cmp::Ordering;
use std::fmt;

const INTEGER_BOUND: u128 = 1 << 64;

#[derive(Clone, Copy)]
pub(super) enum Number {
    /// Its magnitude is below [`INTEGER_BOUND`].
    Integer(i128),
    /// Any other one. It is finite.
    Double(f64),
}

impl Number {
    /// `text` has the syntax of JSON.
    pub(crate) fn parse(text: &[u8]) -> Number {
        let text = str::from_utf8(text).unwrap_or_default();
        if let Some(exact) = text.parse().ok().filter(|it: &i128| it.unsigned_abs() < INTEGER_BOUND)
        {
            return Number::Integer(exact);
        }
        let double = text.parse().unwrap_or(0.0_f64).clamp(f64::MIN, f64::MAX);
        match double.fract() == 0.0 && double.abs() < INTEGER_BOUND as f64 {
            true if double.abs() < 1e15 => Number::Integer(double as i128),
            // The shortest digits are those that the writer has meant.
            true => Number::Integer(double.to_string().parse().expect("it has no fraction")),
            false => Number::Double(double),
        }
    }

    pub(crate) fn as_double(self) -> f64 {
        match self {
            Number::Integer(exact) => exact as f64,
            Number::Double(double) => double,
        }
    }

    pub(crate) fn compare(self, other: Number) -> Ordering {
        match (self, other) {
            (Number::Integer(own), Number::Integer(other)) => own.cmp(&other),
            _ => self.as_double().total_cmp(&other.as_double()),
        }
    }

    /// Divides in decimal, where 19.99 is a multiple of 0.01. Unknown if only the division of
    /// doubles finds a multiple, because the writer may have checked it that way.
    pub(crate) fn is_multiple_of(self, factor: Number) -> Option<bool> {
        let ((digits, exponent), (divisor, scale)) = (self.decimal(), factor.decimal());
        let is_multiple = match u32::try_from(exponent - scale) {
            // The divisor has fewer than 64 factors of two or five.
            Ok(zeros) => (0..zeros.min(64)).fold(digits % divisor, |it, _| it * 10 % divisor) == 0,
            Err(_) => {
                let power = 10_u128.checked_pow(scale.abs_diff(exponent));
                power.and_then(|it| it.checked_mul(divisor)).map_or(digits, |it| digits % it) == 0
            }
        };
        let is_exact = matches!((self, factor), (Number::Integer(_), Number::Integer(_)));
        let seems_multiple = !is_exact && (self.as_double() / factor.as_double()).fract() == 0.0;
        (is_multiple || !seems_multiple).then_some(is_multiple)
    }

    /// The magnitude, as digits and a power of ten.
    fn decimal(self) -> (u128, i32) {
        let text = match self {
            Number::Integer(exact) => return (exact.unsigned_abs(), 0),
            Number::Double(double) => format!("{:e}", double.abs()),
        };
        let (mantissa, exponent) = text.split_once('e').expect("the format has an exponent");
        let digits = mantissa.replace('.', "");
        let exponent = exponent.parse::<i32>().expect("it is small") + 1 - digits.len() as i32;
        (digits.parse().expect("a double has at most 17 digits"), exponent)
    }
}

impl fmt::Display for Number {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Integer(exact) => write!(formatter, "{exact}"),
            Number::Double(double) => write!(formatter, "{double:?}"),
        }
    }
}
