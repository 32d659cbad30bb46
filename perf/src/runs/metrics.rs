//! Reads the Prometheus metrics of a running Chronik broker.
//!
//! The broker serves HTTP on its Kafka port. The other subjects have no metrics.

use std::io::{Read, Write};

use crate::connection::connect;
use crate::error::PerfError;

/// The sum of all series whose name and labels begin with `prefix`; 0 if there is none.
pub(crate) fn sum(broker: &str, prefix: &str) -> Result<f64, PerfError> {
    let text = get(broker, "/metrics")?;
    let sum = sum_in(&text, prefix).filter(|_| text.contains("chronik_build_info"));
    sum.ok_or(PerfError::Malformed("/metrics"))
}

/// The response to a GET request, with its head.
pub(crate) fn get(broker: &str, path: &str) -> Result<String, PerfError> {
    let mut stream = connect(broker)?;
    let mut text = String::new();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {broker}\r\n\r\n")
        .and_then(|()| stream.read_to_string(&mut text))
        .map_err(PerfError::io(format!("{path} of {broker}")))?;
    Ok(text)
}

fn sum_in(text: &str, prefix: &str) -> Option<f64> {
    let series = text.lines().filter(|line| line.starts_with(prefix));
    series.map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_added_up() {
        let text = "# HELP a 7\na{shard=\"0\"} 2\na{shard=\"1\"} 3\nb 4\nc none\n";
        assert_eq!(sum_in(text, "a{"), Some(5.0));
        assert_eq!(sum_in(text, "c"), None);
    }
}
