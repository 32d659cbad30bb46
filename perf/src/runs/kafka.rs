//! Apache Kafka beside us: its broker as a baseline, its tools as clients.
//!
//! Both run from the jars of its Maven artifacts (`perf/run` fetches them), with the heap and
//! collector flags of its own start scripts. The tools' closing lines are parsed here.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use super::lab::{run, Tools};
use super::seat::Seat;
use crate::error::PerfError;

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// For a node in a site. With -1 the kernel sizes the socket buffers, as it does for ours. A follower
/// has one Fetch under way, so only large ones fill a long link.
const BETWEEN_SITES: &str = "socket.send.buffer.bytes=-1\n\
                             socket.receive.buffer.bytes=-1\n\
                             replica.socket.receive.buffer.bytes=-1\n\
                             replica.fetch.max.bytes=8388608\n\
                             replica.fetch.response.max.bytes=67108864\n\
                             num.replica.fetchers=2\n";

pub(super) fn java(tools: &Tools, flags: &[&str]) -> Result<Command, PerfError> {
    let lib = tools.kafka_lib.as_ref().ok_or_else(|| {
        PerfError::Unfit("Kafka's jars are needed (--kafka-lib): perf/run fetches them".to_owned())
    })?;
    let mut command = Command::new("java");
    command.args(flags).arg("-cp").arg(lib.join("*")).stdin(Stdio::null());
    Ok(command)
}

/// Writes the configuration of a node that is broker and controller, and formats its log directory.
/// The node removes the files of a deleted topic at once, and not during another subject's turn.
pub(crate) fn format(
    tools: &Tools,
    directory: &Path,
    seat: &Seat,
    flush: bool,
) -> Result<(), PerfError> {
    let (port, controller, data) = (seat.port(), seat.peer_port(), directory.join("data"));
    let host = seat.host();
    let replicas = seat.nodes().min(3);
    let in_sync = replicas / 2 + 1;
    let mut text = format!(
        "process.roles=broker,controller\n\
         node.id={}\n\
         controller.quorum.voters={}\n\
         listeners=PLAINTEXT://{host}:{port},CONTROLLER://{host}:{controller}\n\
         advertised.listeners=PLAINTEXT://{host}:{port}\n\
         controller.listener.names=CONTROLLER\n\
         log.dirs={}\n\
         default.replication.factor={replicas}\n\
         min.insync.replicas={in_sync}\n\
         offsets.topic.replication.factor={replicas}\n\
         transaction.state.log.replication.factor={replicas}\n\
         transaction.state.log.min.isr={in_sync}\n\
         group.initial.rebalance.delay.ms=0\n\
         log.initial.task.delay.ms=1000\n\
         log.segment.delete.delay.ms=100\n\
         num.partitions=6\n",
        seat.node(),
        seat.voters(),
        data.display()
    );
    if let Some(site) = seat.site() {
        text.push_str(&format!("broker.rack={}\n{BETWEEN_SITES}", site.rack));
    }
    if flush {
        text.push_str("log.flush.interval.messages=1\n");
    }
    let properties = directory.join("server.properties");
    fs::write(&properties, text).map_err(PerfError::io(properties.display().to_string()))?;
    let mut command = java(tools, &["-Xmx256M", "-XX:+UseSerialGC"])?;
    command.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]).arg(&properties);
    run(&mut command).map(|_| ())
}

/// The broker, with what `kafka-server-start.sh` gives it.
pub(crate) fn broker(tools: &Tools, directory: &Path) -> Result<Command, PerfError> {
    let flags = [
        "-Xmx1G",
        "-Xms1G",
        "-server",
        "-XX:+UseG1GC",
        "-XX:MaxGCPauseMillis=20",
        "-XX:InitiatingHeapOccupancyPercent=35",
        "-XX:+ExplicitGCInvokesConcurrent",
    ];
    let mut command = java(tools, &flags)?;
    command.arg("kafka.Kafka").arg(directory.join("server.properties"));
    Ok(command)
}

/// The closing line of `kafka-producer-perf-test`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct ProducerResult {
    pub mb_per_s: f64,
    pub average_ms: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
}

/// `1000000 records sent, 99 records/sec (9.9 MB/sec), 1.0 ms avg latency, … 2 ms 50th, … 9 ms
/// 99th, …`: only the closing line has percentiles.
pub(super) fn producer_result(line: &str) -> Option<ProducerResult> {
    let part = |end: &str| {
        let part = line.split(", ").find_map(|part| part.strip_suffix(end))?;
        part.rsplit([' ', '(']).next()?.parse::<f64>().ok()
    };
    Some(ProducerResult {
        mb_per_s: part(" MB/sec)")?,
        average_ms: part(" ms avg latency")?,
        p50_ms: part(" ms 50th")?,
        p99_ms: part(" ms 99th")?,
    })
}

/// The column `fetch.MB.sec` of `kafka-consumer-perf-test`, which leaves out the time for joining the group.
pub(super) fn consumer_mb_per_s(line: &str) -> Option<f64> {
    line.split(", ").nth(8)?.parse().ok()
}

/// What `kafka-e2e-latency` prints at its end, in whole milliseconds but for the average.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct EndToEndResult {
    pub average_ms: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
}

/// Runs `kafka-e2e-latency` with acks=all.
pub(crate) fn end_to_end(
    tools: &Tools,
    broker: &str,
    topic: &str,
    records: u64,
    record_bytes: usize,
) -> Result<EndToEndResult, PerfError> {
    let mut command = java(tools, &["-Xmx512M"])?;
    command.arg("org.apache.kafka.tools.EndToEndLatency").args([broker, topic]);
    command.args([&records.to_string(), "all", &record_bytes.to_string()]);
    let text = run(&mut command)?;
    end_to_end_result(&text).ok_or_else(|| {
        PerfError::Codec(format!("kafka-e2e-latency printed no percentiles:\n{text}"))
    })
}

/// `Avg latency: 1.28 ms`, then `Percentiles: 50th = 0, 99th = 8, 99.9th = 16`.
fn end_to_end_result(text: &str) -> Option<EndToEndResult> {
    let number = |label: &str| {
        let (_, rest) = text.split_once(label)?;
        let end = rest.find([',', ' ', '\n']).unwrap_or(rest.len());
        rest[..end].parse::<f64>().ok()
    };
    Some(EndToEndResult {
        average_ms: number("Avg latency: ")?,
        p50_ms: number("50th = ")?,
        p99_ms: number(" 99th = ")?,
        p999_ms: number("99.9th = ")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_producers_closing_line_is_told_from_the_others() {
        let progress = "62476 records sent, 12495.2 records/sec (12.20 MB/sec), 1893.5 ms avg \
                        latency, 3210.0 ms max latency.";
        let closing = "1000000 records sent, 117885.2 records/sec (115.12 MB/sec), 212.41 ms avg \
                       latency, 553.00 ms max latency, 210 ms 50th, 353 ms 95th, 396 ms 99th, 540 \
                       ms 99.9th.";
        assert_eq!(producer_result(progress), None);
        let expected =
            ProducerResult { mb_per_s: 115.12, average_ms: 212.41, p50_ms: 210.0, p99_ms: 396.0 };
        assert_eq!(producer_result(closing), Some(expected));
    }

    #[test]
    fn end_to_end_percentiles_are_found() {
        let text =
            "0\t12.3\nAvg latency: 1.2814 ms\n\nPercentiles: 50th = 0, 99th = 8, 99.9th = 16\n";
        let expected =
            EndToEndResult { average_ms: 1.2814, p50_ms: 0.0, p99_ms: 8.0, p999_ms: 16.0 };
        assert_eq!(end_to_end_result(text), Some(expected));
        assert_eq!(end_to_end_result("Avg latency: 1.2814 ms"), None);
    }
}
