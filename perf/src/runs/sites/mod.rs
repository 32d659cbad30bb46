//! A cluster with one node in each of three sites, between which links delay every packet.
//!
//! Ours is formed by gossip and prefers its leaders in fra, then in ams. Apache Kafka has the same
//! racks, links and socket buffers. Nodes and sites have the same numbers. `check` tests ours, and
//! `rows/sites.rs` measures both.

pub mod check;
pub mod links;

use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ElectLeadersRequest;

use super::cluster::{Cluster, NODES};
use super::lab::{number, Turn};
use super::seat::{Seat, SITES};
use super::subject::{Brokers, Subject};
use crate::connection::Connection;
use crate::error::{accepted, PerfError};
use crate::load::failover::Stream;
use crate::load::leaders::Leaders;
use crate::load::topics;
use links::Links;

pub(crate) const FRA: i32 = 1;
pub(crate) const AMS: i32 = 2;
pub(crate) const LON: i32 = 3;
/// From fra to the nearest other site.
pub(crate) const NEAREST_MS: u32 = 30;
pub(crate) const FARTHEST_MS: u32 = 80;
pub(crate) const ROUND_TRIPS_MS: [(i32, i32, u32); 3] =
    [(FRA, AMS, NEAREST_MS), (AMS, LON, 50), (FRA, LON, FARTHEST_MS)];
/// Of every topic.
pub(crate) const PARTITIONS: usize = 6;

const ALTER_CONFIGS_VERSION: i16 = 1;
const CREATE_TOPICS_VERSION: i16 = 5;
const ELECT_LEADERS_VERSION: i16 = 2;
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// In which a cluster must have done what it does by itself.
const LIMIT: Duration = Duration::from_secs(300);
const FILLS_MAX: usize = 10;

pub(crate) struct Sites {
    pub cluster: Cluster,
    /// Dropped after the brokers.
    pub links: Links,
    subject: Subject,
}

impl Sites {
    /// Starts the links and three brokers, and waits until they are one cluster at rest. Ours gets
    /// the flags.
    pub(crate) fn settled(turn: &Turn<'_>, flags: &[&str]) -> Result<Sites, PerfError> {
        let mut links = Links::start(&SITES.map(|site| site.host))?;
        set_delays(&mut links, true)?;
        let round_trip_ms = FARTHEST_MS.to_string();
        let flags = [flags, &["--network-round-trip-ms", &round_trip_ms]].concat();
        let seats = Seat::in_sites(links.namespaces());
        let cluster = Cluster::begun_at(seats, turn.subject, [turn.tools; NODES], &flags)?;
        let sites = Sites { cluster: cluster.settle()?, links, subject: turn.subject };
        if !turn.subject.is_kafka() {
            sites.set_default("leader.racks", "fra,ams")?;
        }
        Ok(sites)
    }

    /// Where clients reach a node.
    pub(crate) fn address(&self, node: i32) -> String {
        self.cluster.addresses().swap_remove(node as usize - 1)
    }

    /// Gives the links their round trips, or none at all.
    pub(crate) fn set_delays(&mut self, are_on: bool) -> Result<(), PerfError> {
        set_delays(&mut self.links, are_on)
    }

    /// Blocks the links of a site to the others. Clients still reach it.
    pub(crate) fn isolate(&mut self, site: i32) -> Result<(), PerfError> {
        others(site).try_for_each(|other| self.links.block(site, other))
    }

    pub(crate) fn heal(&mut self, site: i32) -> Result<(), PerfError> {
        others(site).try_for_each(|other| self.links.heal(site, other))
    }

    /// The bytes that a site has got from the others.
    pub(crate) fn received_bytes(&mut self, site: i32) -> Result<u64, PerfError> {
        others(site).map(|other| self.links.passed_bytes(other, site)).sum()
    }

    /// Creates a topic whose first replicas are in fra, and waits until they lead.
    pub(crate) fn create_in_fra(&self, name: &str) -> Result<(), PerfError> {
        let topic = requests::placed_topic(name, PARTITIONS as i32, &[FRA, AMS, LON]);
        let request = requests::create_topics([topic], 60_000);
        let response =
            Connection::open(&self.address(FRA))?.call(&request, CREATE_TOPICS_VERSION)?;
        response.topics.iter().try_for_each(|it| accepted("creating a topic", it.error_code))?;
        self.wait_until_fra_leads(name)?;
        // The topic exists, so this only waits until its leaders respond.
        topics::create(&self.address(FRA), &[name.to_owned()], PARTITIONS, 3, &[]).map(drop)
    }

    /// Waits until all replicas of a topic are in sync, and those in fra lead. Kafka is asked for
    /// that, because by itself it looks at its leaders only every five minutes.
    pub(crate) fn wait_until_fra_leads(&self, topic: &str) -> Result<(), PerfError> {
        self.cluster.wait_until_healthy(topic, PARTITIONS)?;
        self.wait_until(&format!("fra leads {topic}"), || {
            let leads = self.shown_by(FRA, topic)?.are_led_by(FRA);
            if !leads && self.subject.is_kafka() {
                let all = ElectLeadersRequest::default().with_topic_partitions(None);
                Connection::open(&self.address(FRA))?.call(&all, ELECT_LEADERS_VERSION)?;
            }
            Ok(leads)
        })
    }

    /// Starts a stream of numbered records. It never asks for leaders in the site that will be lost,
    /// where the response could be stale.
    pub(crate) fn stream(&self, topic: &str, rate: f64, lost: i32) -> Result<Stream, PerfError> {
        let asked = others(lost).map(|node| self.address(node)).collect();
        let stream = Stream::start(asked, topic, PARTITIONS, rate)?;
        stream.wait_for_all()?;
        Ok(stream)
    }

    /// Writes records of 1 KiB to the leaders that a node names, until `records` are acknowledged.
    pub(crate) fn fill(
        &self,
        turn: &mut Turn<'_>,
        node: i32,
        topic: &str,
        records: u64,
    ) -> Result<(), PerfError> {
        let mut left = records;
        // The records for a leader that has moved are refused.
        for _ in 0..FILLS_MAX {
            // Kafka works on one request of a connection at a time, which takes a round trip or two.
            let flags = format!(
                "--topic {topic} --producers 12 --in-flight 2 --batch-size 1000000 --warm-up 0 \
                 --duration 3600 --records {left}"
            );
            let flags: Vec<&str> = flags.split(' ').collect();
            let report = turn.loadgen(&self.address(node), &flags)?;
            let written = number(&report, "/produced/records_total");
            left = left.saturating_sub(written.ok_or(PerfError::Malformed("loadgen"))? as u64);
            if left == 0 {
                return Ok(());
            }
        }
        Err(self.cluster.fault(&format!("{left} of {records} records were refused")))
    }

    /// What a node says of a topic.
    pub(crate) fn shown_by(&self, node: i32, topic: &str) -> Result<Leaders, PerfError> {
        let mut connection = Connection::open_for(&self.address(node), LIMIT)?;
        Leaders::ask(&mut connection, &[topic.to_owned()], PARTITIONS)
    }

    /// Waits until a condition holds. One that fails does not hold yet.
    pub(crate) fn wait_until(
        &self,
        what: &str,
        mut holds: impl FnMut() -> Result<bool, PerfError>,
    ) -> Result<(), PerfError> {
        let deadline = Instant::now() + LIMIT;
        loop {
            match holds() {
                Ok(true) => return Ok(()),
                _ if Instant::now() < deadline => thread::sleep(ASK_AGAIN),
                last => {
                    let why = last.err().map(|error| format!(": {error}")).unwrap_or_default();
                    return Err(self.cluster.fault(&format!("not within {LIMIT:?}: {what}{why}")));
                }
            }
        }
    }

    /// Sets a configuration for the whole cluster.
    fn set_default(&self, name: &'static str, value: &'static str) -> Result<(), PerfError> {
        let request = requests::set_config(requests::ALL_BROKERS, name, value);
        let response =
            Connection::open(&self.address(FRA))?.call(&request, ALTER_CONFIGS_VERSION)?;
        let what = format!("setting {name} for the cluster");
        response.responses.iter().try_for_each(|it| accepted(&what, it.error_code))
    }
}

impl Drop for Sites {
    /// An orderly stop could wait for a site that is gone.
    fn drop(&mut self) {
        for node in [FRA, AMS, LON] {
            self.cluster.node(node).kill();
        }
    }
}

/// The two sites beside this one.
pub(crate) fn others(site: i32) -> impl Iterator<Item = i32> {
    [FRA, AMS, LON].into_iter().filter(move |other| *other != site)
}

fn set_delays(links: &mut Links, are_on: bool) -> Result<(), PerfError> {
    let set = |(a, b, ms)| links.set_round_trip(a, b, if are_on { ms } else { 0 });
    ROUND_TRIPS_MS.into_iter().try_for_each(set)
}
