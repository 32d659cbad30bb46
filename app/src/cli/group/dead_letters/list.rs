//! `group dead-letters list`: shows the chosen letters as they are. It does not read their source.

use std::collections::BTreeMap;

use serde_json::{json, Value};

use super::letter::{Letter, LetterId};
use super::scan::Scan;
use crate::cli::progress;
use crate::cli::topic::results::{table, Format};
use crate::failure::Failure;

const COLUMNS: [(&str, &str); 10] = [
    ("LETTER", "letter"),
    ("TIME", "time"),
    ("REASON", "reason"),
    ("DELIVERIES", "delivery_count"),
    ("TOPIC", "topic"),
    ("PARTITION", "partition"),
    ("OFFSET", "offset"),
    ("COPY", "copy"),
    ("REPEATS", "repeats"),
    ("KEY", "key"),
];

pub(super) async fn list(mut scan: Scan, format: Format) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let worked = read_rows(&mut scan, &mut rows).await;
    progress::end();
    if worked.is_ok() || !rows.is_empty() {
        let text = if format == Format::Text { table(COLUMNS, &rows) } else { String::new() };
        format.show(&text, &scan.document(rows));
    }
    scan.end(worked)
}

async fn read_rows(scan: &mut Scan, rows: &mut Vec<Value>) -> Result<(), Failure> {
    let mut firsts = BTreeMap::new();
    while let Some(run) = scan.next().await? {
        for letter in run {
            let record =
                (letter.topic.clone(), letter.partition, letter.offset, letter.copy.digest());
            let first = *firsts.entry(record).or_insert(letter.id);
            if !scan.is_handled(letter.id) {
                rows.push(row(&letter, first));
            }
        }
    }
    Ok(())
}

fn row(letter: &Letter, first: LetterId) -> Value {
    let mut row = letter.row();
    row["time"] = json!(backup::time::format(letter.timestamp_ms));
    row["timestamp_ms"] = json!(letter.timestamp_ms);
    row["reason"] = json!(letter.reason());
    row["message"] = json!(letter.message);
    row["delivery_count"] = json!(letter.delivery_count);
    row["topic"] = json!(letter.topic);
    row["copy"] = json!(match letter.has_whole_copy() {
        true => "whole",
        false if letter.is_shortened => "shortened",
        false => "none",
    });
    row["repeats"] = json!((first != letter.id).then(|| first.to_string()));
    row["key"] = json!(letter.shown_key());
    row
}
