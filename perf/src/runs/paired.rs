//! Decides whether paired measurements of A and B differ by more than their noise.
//!
//! It applies a two-sided paired t-test at 95% to the logarithms of the ratios, or to the
//! differences if a value is not positive. It assumes that the rounds are independent.

use std::fmt;

use super::record::Record;
use super::subject::Subject;

/// The 97.5% quantiles of Student's t for 1 to 10 degrees of freedom.
const T_QUANTILES: [f64; 10] =
    [12.7062, 4.3027, 3.1824, 2.7764, 2.5706, 2.4469, 2.3646, 2.3060, 2.2622, 2.2281];
/// By chance, six rounds have the same sign with a probability of 1/32, which is below 5%.
const SIGN_TEST_ROUNDS_MIN: usize = 6;
/// A smaller standard deviation, relative to the mean, is only a rounding error.
const DEVIATION_MIN: f64 = 1e-9;

/// Where B lies, relative to A.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Higher,
    Lower,
    WithinNoise,
    Equal,
    TooFewRounds,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Higher => "higher",
            Verdict::Lower => "lower",
            Verdict::WithinNoise => "within the noise",
            Verdict::Equal => "equal in every round",
            Verdict::TooFewRounds => "too few rounds",
        })
    }
}

#[derive(Debug)]
pub struct Estimate {
    /// If true, `a` and `b` are geometric means and `change` is B/A. Otherwise they are arithmetic
    /// means and `change` is B - A.
    pub is_ratio: bool,
    pub a: f64,
    pub b: f64,
    pub change: f64,
    /// The 95% confidence interval of `change`, unless the rounds show no variance.
    pub interval: Option<[f64; 2]>,
    pub verdict: Verdict,
}

impl Estimate {
    /// Takes the finite values of A and B in each round. Returns `None` if there is no round.
    pub fn of(rounds: &[[f64; 2]]) -> Option<Estimate> {
        if rounds.is_empty() {
            return None;
        }
        let is_ratio = rounds.iter().flatten().all(|value| *value > 0.0);
        let transform = |value: f64| if is_ratio { value.ln() } else { value };
        let restore = |value: f64| if is_ratio { value.exp() } else { value };
        let count = rounds.len() as f64;
        let mean_of = |side: usize| {
            restore(rounds.iter().map(|round| transform(round[side])).sum::<f64>() / count)
        };

        let changes: Vec<f64> = rounds.iter().map(|[a, b]| transform(*b) - transform(*a)).collect();
        let mean = changes.iter().sum::<f64>() / count;
        let interval = margin(&changes, mean).map(|margin| [mean - margin, mean + margin]);
        let verdict = match interval {
            Some([low, high]) if low <= 0.0 && high >= 0.0 => Verdict::WithinNoise,
            None if rounds.len() > 1 && mean == 0.0 => Verdict::Equal,
            // A coarse figure can repeat its value although it is noisy, so only the sign counts.
            None if rounds.len() < SIGN_TEST_ROUNDS_MIN => Verdict::TooFewRounds,
            _ if mean > 0.0 => Verdict::Higher,
            _ => Verdict::Lower,
        };
        Some(Estimate {
            is_ratio,
            a: mean_of(0),
            b: mean_of(1),
            change: restore(mean),
            interval: interval.map(|bounds| bounds.map(restore)),
            verdict,
        })
    }
}

/// The ratio of two subjects' results in the rounds of a row, with its interval, for a table.
pub(super) fn ratio(
    records: &[Record],
    (row, figure): (&str, &str),
    [ours, theirs]: [Subject; 2],
) -> Option<String> {
    let values = |subject: Subject| {
        let own = records
            .iter()
            .filter(move |record| record.row == row && record.subject == subject.name());
        own.filter_map(|record| record.figures.get(figure).copied())
    };
    let rounds = Vec::from_iter(values(theirs).zip(values(ours)).map(<[f64; 2]>::from));
    let Estimate { change, interval, .. } = Estimate::of(&rounds).filter(|found| found.is_ratio)?;
    let interval = interval.map(|[low, high]| format!(" ({low:.2} to {high:.2})"));
    Some(format!("{change:.2}{}", interval.unwrap_or_default()))
}

/// Half the width of the confidence interval of the mean, unless the values have no variance.
fn margin(values: &[f64], mean: f64) -> Option<f64> {
    if values.len() < 2 {
        return None;
    }
    let count = values.len() as f64;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    let deviation = (squares / (count - 1.0)).sqrt();
    let varies = deviation > DEVIATION_MIN * mean.abs();
    varies.then(|| t_quantile(values.len() - 1) * deviation / count.sqrt())
}

fn t_quantile(degrees: usize) -> f64 {
    T_QUANTILES.get(degrees - 1).copied().unwrap_or_else(|| {
        // The Cornish-Fisher expansion around the normal distribution's quantile.
        let degrees = degrees as f64;
        1.959_964 + 2.372_272 / degrees + 2.822_499 / degrees.powi(2) + 2.555_85 / degrees.powi(3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(rounds: &[[f64; 2]]) -> Estimate {
        Estimate::of(rounds).unwrap()
    }

    #[track_caller]
    fn assert_near(found: &[f64], expected: &[f64]) {
        let is_near = found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 5e-4);
        assert!(is_near, "{found:?} is not {expected:?}");
    }

    #[test]
    fn quantiles_match_the_published_table() {
        let found = [1, 10, 11, 20, 30, 120].map(t_quantile);
        assert_near(&found, &[12.706, 2.228, 2.201, 2.086, 2.042, 1.980]);
    }

    #[test]
    fn ratios_use_the_geometric_mean() {
        // The base-2 logarithms of the ratios are 1, 2 and 3, so the margin is 4.3027 / sqrt(3).
        let found = estimate(&[[1.0, 2.0], [10.0, 40.0], [100.0, 800.0]]);
        assert!(found.is_ratio);
        assert_near(&[found.a, found.b, found.change], &[10.0, 40.0, 4.0]);
        assert_near(&found.interval.unwrap().map(f64::log2), &[-0.4842, 4.4842]);
        assert_eq!(found.verdict, Verdict::WithinNoise);
    }

    #[test]
    fn pairing_finds_a_small_change_under_a_large_drift() {
        let rounds = [[100.0, 102.0], [200.0, 206.0], [50.0, 51.5], [400.0, 416.0]];
        assert_eq!(estimate(&rounds).verdict, Verdict::Higher);
        assert_eq!(estimate(&rounds.map(|[a, b]| [b, a])).verdict, Verdict::Lower);
    }

    #[test]
    fn values_that_are_not_positive_are_compared_by_difference() {
        // Student's sleep data, whose paired t-test gives 1.58, from 0.7001 to 2.4599.
        let a = [0.7, -1.6, -0.2, -1.2, -0.1, 3.4, 3.7, 0.8, 0.0, 2.0];
        let b = [1.9, 0.8, 1.1, 0.1, -0.1, 4.4, 5.5, 1.6, 4.6, 3.4];
        let rounds: Vec<[f64; 2]> = a.into_iter().zip(b).map(Into::into).collect();
        let found = estimate(&rounds);
        assert!(!found.is_ratio);
        assert_near(&[found.a, found.b, found.change], &[0.75, 2.33, 1.58]);
        assert_near(&found.interval.unwrap(), &[0.7001, 2.4599]);
        assert_eq!(found.verdict, Verdict::Higher);
    }

    #[test]
    fn rounds_without_variance_get_no_interval() {
        assert!(Estimate::of(&[]).is_none());
        for (rounds, verdict) in [
            (vec![[1.0, 9.0]], Verdict::TooFewRounds),
            (vec![[1.0, 1.0]], Verdict::TooFewRounds),
            (vec![[0.0, 0.0]; 2], Verdict::Equal),
            (vec![[3.0, 3.0], [4.0, 4.0]], Verdict::Equal),
            (vec![[1.0, 3.0]; 5], Verdict::TooFewRounds),
            (vec![[1.0, 3.0]; 6], Verdict::Higher),
            (vec![[1.0, 0.0]; 6], Verdict::Lower),
        ] {
            let found = estimate(&rounds);
            assert_eq!((found.interval, found.verdict), (None, verdict), "{rounds:?}");
        }
    }
}
