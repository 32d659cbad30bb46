//! The results of `bench report` as one HTML page, with its plots as inline SVG.
//!
//! Pure. The page has no script, and loads nothing. All text passes through [`escaped`].

use super::results::{percent, Bottleneck, Grid, Point, Results, Series, MIB};

const HEAD: &str = include_str!("head.html");
/// The plot's area within its picture of 720 by 320.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 696.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 272.0;

pub(crate) fn of(results: &Results) -> String {
    let mut page = format!("{HEAD}{}{}", tag("p", &results.workload()), table(results.summary()));
    page.extend(results.all_notes().map(|note| tag("aside", note)));
    for compared in
        results.series.chunk_by(|left, right| left.replication_factor == right.replication_factor)
    {
        page += &tag("h2", &format!("Replication factor {}", compared[0].replication_factor));
        page += &plot(compared);
        page.extend(compared.iter().map(details));
    }
    page.extend(results.hardware_tables().map(|(title, grid)| tag("h2", title) + &table(grid)));
    page + "</body>\n</html>\n"
}

fn details(series: &Series) -> String {
    let Bottleneck { kind, evidence, advice } = &series.bottleneck;
    let bars = series.resources.iter().map(|used| {
        let bar = format!(
            "<td><progress value='{:.2}'></progress> {}</td>",
            used.share,
            percent(used.share)
        );
        format!("<tr>{}{bar}{}</tr>", tag("td", &used.name), tag("td", &used.usage))
    });
    [
        tag("h3", &series.title()),
        format!(
            "<p><b>Bottleneck: {}.</b> {}</p>",
            kind.name(),
            escaped(&format!("{evidence} {advice}"))
        ),
        framed(&["Resource at the peak", "Share of its limit", "Use"], bars),
        tag("p", &series.waits().unwrap_or_default()),
        table(series.latencies()),
        tag("p", "The same workload with Kafka's tools, from one producer:"),
        tag("pre", &series.commands.join("\n")),
    ]
    .concat()
}

/// Latency on a logarithmic scale against throughput, with a colour for each cluster.
fn plot(compared: &[Series]) -> String {
    let points = compared.iter().flat_map(Series::curve);
    let most = points.clone().map(|point| point.bytes_per_second / MIB).fold(0.01, f64::max);
    let decade = 10f64.powf((most / 8.0).log10().floor());
    let tick = [1.0, 2.0, 5.0]
        .map(|factor| factor * decade)
        .into_iter()
        .find(|tick| most / tick <= 8.0)
        .unwrap_or(10.0 * decade);
    let ticks = (most / tick).ceil();
    let power = |ms: f64| ms.max(0.01).log10();
    let low = points.clone().map(|point| power(point.p50_ms)).fold(f64::MAX, f64::min).floor();
    let high = points.map(|point| power(point.p99_ms)).fold(low + 1.0, f64::max).ceil();
    let x = |rate: f64| LEFT + (RIGHT - LEFT) * rate / (tick * ticks);
    let y = |power: f64| BOTTOM - (BOTTOM - TOP) * (power - low) / (high - low);
    let mut svg = String::from(
        "<svg viewBox='0 0 720 320' role='img' aria-label='Produce latency against throughput'>\
         <text x='380' y='314'>Throughput, MiB/s</text><text transform='translate(12 142) rotate(-90)'>Latency, ms</text>",
    );
    for rate in (0..=ticks as u32).map(|step| f64::from(step) * tick) {
        svg += &format!(
            "<path d='M{0:.1} {TOP}V{BOTTOM}'/><text x='{0:.1}' y='290'>{1}</text>",
            x(rate),
            rate as f32
        );
    }
    for power in low as i32..=high as i32 {
        svg += &format!(
            "<path d='M{LEFT} {0:.1}H{RIGHT}'/><text class='y' x='56' y='{0:.1}' dy='4'>{1}</text>",
            y(power.into()),
            10f64.powi(power)
        );
    }
    let mut legend = String::new();
    for (colour, series) in compared.iter().enumerate() {
        for quantile in ["p50", "p99"] {
            let ms = |point: &Point| if quantile == "p50" { point.p50_ms } else { point.p99_ms };
            let places =
                series.curve().map(|point| (x(point.bytes_per_second / MIB), y(power(ms(point)))));
            let line: String = places.clone().map(|(x, y)| format!("{x:.1},{y:.1} ")).collect();
            let dots: String =
                places.map(|(x, y)| format!("<circle cx='{x:.1}' cy='{y:.1}' r='3'/>")).collect();
            svg +=
                &format!("<g class='c{colour} {quantile}'><polyline points='{line}'/>{dots}</g>");
        }
        legend += &format!("<b class='c{colour}'>{}</b> · ", escaped(&series.cluster));
    }
    format!("<figure>{svg}</svg><figcaption>{legend}The solid line is the p99, and the dashed line the median.</figcaption></figure>\n")
}

fn table((headings, rows): Grid) -> String {
    let row = |cells: &Vec<String>| {
        format!("<tr>{}</tr>", cells.iter().map(|cell| tag("td", cell)).collect::<String>())
    };
    framed(headings, rows.iter().map(row))
}

fn framed(headings: &[&str], rows: impl Iterator<Item = String>) -> String {
    let headings: String = headings.iter().map(|heading| tag("th", heading)).collect();
    format!("<div><table><tr>{headings}</tr>{}</table></div>\n", rows.collect::<String>())
}

fn tag(name: &str, text: &str) -> String {
    format!("<{name}>{}</{name}>\n", escaped(text))
}

/// For the content of an element. No text goes into an attribute.
fn escaped(text: &str) -> String {
    net::text::lines(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
