//! Draws the distribution of latencies, and writes numbers for people.
//!
//! Pure. The plot is ASCII of at most 80 columns, and is the same on a terminal and in a pipe. Its
//! rows have a logarithmic scale, so that the usual case and a stall fit into one picture.

use hdrhistogram::Histogram;

const BAR_COLUMNS: u64 = 40;
/// With more rows than this, the plot has three for each power of ten, and not six.
const ROWS_MAX: usize = 18;
/// The upper bounds of the rows from 10 to 100 microseconds.
const FINE: &[u64] = &[10, 15, 20, 30, 50, 70];
const COARSE: &[u64] = &[10, 20, 50];

/// The records that took longer than the bound of the row before, and at most `up_to_us`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub up_to_us: u64,
    pub records: u64,
}

/// The rows from the fastest record to the slowest.
pub(crate) fn rows(histogram: &Histogram<u64>) -> Vec<Row> {
    let fine = rows_at(histogram, FINE);
    if fine.len() <= ROWS_MAX {
        return fine;
    }
    rows_at(histogram, COARSE)
}

fn rows_at(histogram: &Histogram<u64>, steps: &[u64]) -> Vec<Row> {
    let bounds = (0..17).flat_map(|power| steps.iter().map(move |step| step * 10_u64.pow(power)));
    let (mut rows, mut values) = (Vec::new(), histogram.iter_recorded().peekable());
    for up_to_us in bounds {
        let within = std::iter::from_fn(|| values.next_if(|it| it.value_iterated_to() <= up_to_us));
        let records = within.map(|value| value.count_at_value()).sum();
        if records > 0 || !rows.is_empty() {
            rows.push(Row { up_to_us, records });
        }
        if values.peek().is_none() {
            break;
        }
    }
    rows
}

/// A row with any record has a mark, and only the last row reaches 100%.
pub(crate) fn draw(rows: &[Row]) -> String {
    let all = rows.iter().map(|row| row.records).sum::<u64>().max(1);
    let most = rows.iter().map(|row| row.records).max().unwrap_or_default().max(1);
    let line = |bound: &str, bar: &str, records: &str, share: &str| {
        format!("{bound:>10} |{bar:<0$} {records:>11} {share:>11}\n", BAR_COLUMNS as usize)
    };
    let (mut text, mut so_far) = (line("UP TO", "", "RECORDS", "CUMULATIVE"), 0);
    for row in rows {
        so_far += row.records;
        let bar = match row.records * BAR_COLUMNS / most {
            0 if row.records > 0 => ".".into(),
            columns => "#".repeat(columns as usize),
        };
        let bound = format!("{} ms", row.up_to_us as f64 / 1e3);
        let share = format!("{:.2}%", (so_far * 10_000 / all) as f64 / 100.0);
        text += &line(&bound, &bar, &grouped(row.records), &share);
    }
    text
}

/// `1,234,567`.
pub(crate) fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

/// Three significant digits, or a whole number.
pub(crate) fn rounded(number: f64) -> String {
    match number {
        100.0.. => grouped(number.round() as u64),
        _ if number > 0.0 => format!("{number:.0$}", (2.0 - number.log10().floor()) as usize),
        _ => "0".into(),
    }
}

/// `1.50 GiB`.
pub(crate) fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => {
            format!("{} {unit}", rounded(bytes as f64 / (1_u64 << shift) as f64))
        }
        None => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_record_among_many_is_visible() {
        let mut histogram = Histogram::<u64>::new(3).unwrap();
        for (micros, count) in [(700, 50_000), (701, 100_000), (2_000, 1)] {
            histogram.record_n(micros, count).unwrap();
        }
        let expected = [
            "     UP TO |                                             RECORDS  CUMULATIVE",
            "    0.7 ms |####################                          50,000      33.33%",
            "      1 ms |########################################     100,000      99.99%",
            "    1.5 ms |                                                   0      99.99%",
            "      2 ms |.                                                  1     100.00%",
        ];
        assert_eq!(draw(&rows(&histogram)).lines().collect::<Vec<_>>(), expected);
        histogram.record(40_000_000).unwrap();
        let rows = rows(&histogram);
        assert_eq!(
            (rows.len(), rows.last()),
            (15, Some(&Row { up_to_us: 50_000_000, records: 1 }))
        );
    }

    #[test]
    fn numbers_keep_three_digits() {
        let texts = [0.0, 0.001_234, 1.0, 12.34, 1_002_003.4].map(rounded);
        assert_eq!(texts, ["0", "0.00123", "1.00", "12.3", "1,002,003"]);
        assert_eq!([size(3 << 29), size(12)], ["1.50 GiB", "12 bytes"]);
    }
}
