//! `kafka-producer-perf-test` in a JVM that stays running between loads.
//!
//! A new JVM compiles its code for many seconds, on the cores that it shares with the broker.
//! `WarmProducer.java` runs the unchanged tool again and again in one JVM. It is started from its
//! source, which needs a JDK.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use super::kafka::{self, ProducerResult};
use super::lab::Tools;
use crate::error::PerfError;

const SOURCE: &str = include_str!("WarmProducer.java");
const TOOL: &str = "kafka-producer-perf-test";

/// Call [`begin`](Self::begin) and [`finish`](Self::finish) in turns. Dropping it ends the JVM.
pub(crate) struct JavaProducer {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    began: Instant,
    worked: Duration,
}

impl JavaProducer {
    pub(crate) fn start(tools: &Tools) -> Result<JavaProducer, PerfError> {
        let source = tools.work.join("WarmProducer.java");
        // Another JVM may be reading the file.
        if !fs::read_to_string(&source).is_ok_and(|found| found == SOURCE) {
            fs::write(&source, SOURCE).map_err(PerfError::io(source.display().to_string()))?;
        }
        let mut command = kafka::java(tools, &["-Xmx512M"])?;
        command.arg(source).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().map_err(PerfError::io(format!("starting {TOOL}")))?;
        let input = child.stdin.take().expect("it is piped");
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        Ok(JavaProducer { child, input, output, began: Instant::now(), worked: Duration::ZERO })
    }

    /// Begins a load, and returns at once.
    pub(crate) fn begin(&mut self, arguments: &[String]) -> Result<(), PerfError> {
        self.began = Instant::now();
        writeln!(self.input, "{}", arguments.join("\t")).map_err(PerfError::io(TOOL))
    }

    /// Waits for the end of the load.
    pub(crate) fn finish(&mut self) -> Result<ProducerResult, PerfError> {
        self.result(kafka::producer_result)
    }

    /// Runs `kafka-consumer-perf-test` in this JVM, and returns its MB/s.
    pub(crate) fn consume(&mut self, arguments: &[String]) -> Result<f64, PerfError> {
        self.begin(&[&["consume".to_owned()], arguments].concat())?;
        self.result(kafka::consumer_mb_per_s)
    }

    /// Waits for the end of a tool, and returns the last line that `parse` understands.
    fn result<T>(&mut self, parse: fn(&str) -> Option<T>) -> Result<T, PerfError> {
        let mut printed = Vec::new();
        for line in (&mut self.output).lines() {
            match line.map_err(PerfError::io(TOOL))? {
                line if line == "done" => break,
                line => printed.push(line),
            }
        }
        self.worked += self.began.elapsed();
        printed.iter().rev().find_map(|line| parse(line)).ok_or_else(|| {
            let printed = printed.join("\n");
            PerfError::Codec(format!("{TOOL} printed no result (it needs a JDK):\n{printed}"))
        })
    }

    /// The duration of all its loads.
    pub(crate) fn worked(&self) -> Duration {
        self.worked
    }
}

impl Drop for JavaProducer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
