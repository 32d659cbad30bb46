//! A cluster of three brokers on this machine: of ours as it comes, or of Apache Kafka whose nodes
//! are brokers and controllers.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::lab::{Tools, Turn};
use super::seat::Seat;
use super::subject::{Brokers, Running, Subject, REST_AFTER_START};
use crate::connection::Connection;
use crate::error::PerfError;
use crate::load::leaders::Leaders;
use crate::process::Usage;

pub(crate) const NODES: usize = 3;
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// In which a cluster must have done what it does by itself.
const LIMIT: Duration = Duration::from_secs(300);

pub struct Cluster {
    nodes: Vec<Running>,
}

impl Cluster {
    /// Starts three brokers with empty data directories, and waits until they are one cluster at rest.
    pub(crate) fn settled(turn: &Turn<'_>, extra: &[&str]) -> Result<Cluster, PerfError> {
        Cluster::settled_with(turn.subject, [turn.tools; NODES], extra)
    }

    /// The same with other tools for each node.
    pub(crate) fn settled_with(
        subject: Subject,
        tools: [&Tools; NODES],
        extra: &[&str],
    ) -> Result<Cluster, PerfError> {
        Cluster::begun(subject, tools, extra)?.settle()
    }

    /// Starts three brokers with empty data directories, and returns at once.
    pub(crate) fn begun(
        subject: Subject,
        tools: [&Tools; NODES],
        extra: &[&str],
    ) -> Result<Cluster, PerfError> {
        Cluster::begun_at(Seat::all(NODES)?, subject, tools, extra)
    }

    /// The same in these places.
    pub(crate) fn begun_at(
        seats: Vec<Seat>,
        subject: Subject,
        tools: [&Tools; NODES],
        extra: &[&str],
    ) -> Result<Cluster, PerfError> {
        let begin = |(seat, tools)| Running::begin(subject, tools, seat, extra);
        let nodes = seats.into_iter().zip(tools).map(begin).collect::<Result<_, _>>()?;
        Ok(Cluster { nodes })
    }

    /// Waits until brokers that have begun are one cluster at rest.
    pub(crate) fn settle(mut self) -> Result<Cluster, PerfError> {
        for node in &mut self.nodes {
            node.wait_until_ready()?;
        }
        self.wait_for("three brokers", &[], 0, |shown| shown.brokers.len() == NODES)?;
        self.rest(REST_AFTER_START)?;
        Ok(self)
    }

    /// Where clients reach each node.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(Brokers::address).collect()
    }

    /// Waits until every node shows that all partitions of a topic have a leader, and all of their
    /// replicas in sync. Returns what the last one shows.
    pub(crate) fn wait_until_healthy(
        &self,
        topic: &str,
        partitions: usize,
    ) -> Result<Leaders, PerfError> {
        let topics = [topic.to_owned()];
        self.wait_for("all replicas in sync", &topics, partitions, Leaders::are_healthy)
    }

    fn wait_for(
        &self,
        what: &str,
        topics: &[String],
        partitions: usize,
        is_so: impl Fn(&Leaders) -> bool,
    ) -> Result<Leaders, PerfError> {
        let deadline = Instant::now() + LIMIT;
        let mut last = None;
        for node in &self.nodes {
            last = loop {
                let shown = Connection::open(&node.address())
                    .and_then(|mut open| Leaders::ask(&mut open, topics, partitions));
                match shown {
                    Ok(shown) if is_so(&shown) => break Some(shown),
                    _ if Instant::now() < deadline => thread::sleep(ASK_AGAIN),
                    shown => {
                        let what = format!("it did not show {what} within {LIMIT:?}: {shown:?}");
                        return Err(node.fault(&what));
                    }
                }
            };
        }
        Ok(last.expect("a cluster has nodes"))
    }

    /// Ends a node's process with a signal. Nodes have the numbers 1, 2, 3.
    pub(crate) fn end(&mut self, node: i32, signal: Signal) -> Result<(), PerfError> {
        self.node(node).end(signal)
    }

    /// Starts a node again that has ended, and returns at once.
    pub(crate) fn begin_again(&mut self, node: i32) -> Result<(), PerfError> {
        self.node(node).begin_again().map(drop)
    }

    pub(crate) fn node(&mut self, node: i32) -> &mut Running {
        &mut self.nodes[node as usize - 1]
    }
}

impl Brokers for Cluster {
    fn address(&self) -> String {
        self.nodes[0].address()
    }

    fn usage(&self) -> Result<Usage, PerfError> {
        let mut sum = Usage::default();
        for node in &self.nodes {
            let usage = node.usage()?;
            sum.cpu += usage.cpu;
            sum.rss_bytes += usage.rss_bytes;
            sum.rss_peak_bytes += usage.rss_peak_bytes;
            sum.written_bytes += usage.written_bytes;
        }
        Ok(sum)
    }

    fn fault(&self, what: &str) -> PerfError {
        let faults: Vec<String> =
            self.nodes.iter().map(|node| node.fault(what).to_string()).collect();
        PerfError::Late(faults.join("\n"))
    }
}
