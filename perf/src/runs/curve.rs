//! The plot of latency against load, from the results of the row `load-curve`.
//!
//! It has a panel for each percentile and a line for each broker. All panels have the same
//! logarithmic scale.

use std::fmt::Write;

use super::plot;
use super::record::{self, Record};
use super::rows::load_curve::{PERCENTS, ROW};
use super::subject::Subject;

const PANELS: [(&str, &str); 3] = [("p50", "median"), ("p99", "p99"), ("p999", "p99.9")];
const SUBJECTS: [Subject; 2] = [Subject::Chronik, Subject::Kafka];
const PANEL_WIDTH: f64 = 300.0;
const TOP: f64 = 70.0;
const BOTTOM: f64 = 290.0;

pub(super) fn picture(records: &[Record]) -> String {
    let median = |subject: Subject, figure: &str| {
        Some(record::spread(records, ROW.name, subject.name(), figure)?.median)
    };
    let all = ROW.figures[1..]
        .iter()
        .flat_map(|figure| SUBJECTS.map(|subject| median(subject, figure.name)));
    let (low, high) = all.flatten().fold((0, 1), |(low, high), ms| {
        let decade = ms.max(1e-3).log10().floor() as i32;
        (decade.min(low), (decade + 1).max(high))
    });
    let y_of =
        |ms: f64| BOTTOM - (ms.log10() - f64::from(low)) / f64::from(high - low) * (BOTTOM - TOP);
    let peak_mb_s = median(Subject::Chronik, "mb_s").unwrap_or_default();
    let mut out =
        plot::begin("Latency from producer to consumer, ms", 3 * PANEL_WIDTH as usize, 320);
    for (x, subject) in [660.0, 780.0].into_iter().zip(SUBJECTS) {
        label(&mut out, (x, 20.0), plot::colour(subject), &format!("● {}", subject.title()));
    }
    for (place, (percentile, title)) in (0..).zip(PANELS) {
        let left = f64::from(place) * PANEL_WIDTH;
        let x_of = |percent: u32| left + f64::from(percent) * 3.4;
        label(&mut out, (x_of(50), TOP - 15.0), "black", title);
        for ms in (low..=high).map(|decade| 10_f64.powi(decade)) {
            let (x, y) = (left + 55.0, y_of(ms));
            let _ = writeln!(out, r##"<path d="M{x} {y:.1}h230" stroke="#ddd"/>"##);
            label(&mut out, (x - 20.0, y + 4.0), "black", &ms.to_string());
        }
        for percent in PERCENTS {
            let load = format!("{:.0} MB/s", peak_mb_s * f64::from(percent) / 100.0);
            label(&mut out, (x_of(percent), BOTTOM + 18.0), "black", &load);
        }
        for subject in SUBJECTS {
            let colour = plot::colour(subject);
            let mut points = String::new();
            for percent in PERCENTS {
                let Some(ms) = median(subject, &format!("{percent}_{percentile}_ms")) else {
                    continue;
                };
                let (x, y) = (x_of(percent), y_of(ms));
                let _ = writeln!(out, r#"<circle cx="{x:.1}" cy="{y:.1}" r="4" fill="{colour}"/>"#);
                let _ = write!(points, "{x:.1},{y:.1} ");
            }
            let _ = writeln!(
                out,
                r#"<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>"#
            );
        }
    }
    out + "</svg>\n"
}

fn label(out: &mut String, (x, y): (f64, f64), colour: &str, text: &str) {
    let _ = writeln!(
        out,
        r#"<text x="{x:.1}" y="{y:.1}" text-anchor="middle" fill="{colour}">{text}</text>"#
    );
}
