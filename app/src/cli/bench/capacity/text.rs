//! The results of `bench report` for a terminal. The summary comes last, where it stays visible.
//!
//! Pure. Names from the brokers are escaped.

use super::results::{percent, Bottleneck, Grid, Results};
use crate::cli::output::Table;

pub(crate) fn of(results: &Results) -> String {
    let mut parts = vec![format!("{}\n", results.workload())];
    parts
        .extend(results.hardware_tables().map(|(title, grid)| format!("{title}\n{}", table(grid))));
    for series in &results.series {
        let Bottleneck { kind, evidence, advice } = &series.bottleneck;
        let resources = series
            .resources
            .iter()
            .map(|used| vec![used.name.clone(), percent(used.share), used.usage.clone()]);
        let lines =
            [evidence.clone()].into_iter().chain(series.waits()).chain([advice.to_string()]);
        parts.extend([
            format!("{}\n{}", series.title(), table(series.latencies())),
            table((&["Resource at the peak", "Share", "Use"], resources.collect())),
            format!("Bottleneck: {}\n{}", kind.name(), indented(lines)),
            format!(
                "The same workload with Kafka's tools, from one producer:\n{}",
                indented(series.commands.clone())
            ),
        ]);
    }
    parts.push(format!("Summary\n{}", table(results.summary())));
    parts.extend(results.all_notes().map(|note| format!("Note: {}\n", net::text::line(note))));
    parts.join("\n")
}

fn indented(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().map(|line| format!("  {}\n", net::text::line(&line))).collect()
}

fn table((headings, rows): Grid) -> String {
    let mut table = Table::new(headings);
    rows.into_iter().for_each(|row| table.row(row));
    indented(table.to_string().lines().map(str::to_owned))
}
